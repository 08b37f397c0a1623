#define _GNU_SOURCE
#include "storage/lmdb/kv_lmdb_internal.h"

/* Full leaves. LMDB splits a leaf in the middle, unless the new key is its last. So keys that arrive in order would
 * leave leaves half empty whenever some other key follows them, such as one of another bucket. So a write transaction
 * takes the following entries out, and puts them back as the new keys pass them. */

enum { LIFT_AFTER = 8, LIFTED_FRONT = 6 };

int lmdb_put_back(struct kv_write *write, const struct bytes *name)
{
    struct lifted *lifted = &write->lifted;
    int code = MDB_SUCCESS;
    while (code == MDB_SUCCESS && buffer_view(&lifted->entries).size > 0) {
        uint8_t *at = lifted->entries.at + lifted->entries.head;
        MDB_val key = {load_u16(at), at + LIFTED_FRONT};
        MDB_val stored = {load_u32(at + 2), at + LIFTED_FRONT + key.mv_size};
        if (name != NULL && bytes_compare(bytes_of_val(key), *name) > 0) break;
        size_t size = LIFTED_FRONT + key.mv_size + stored.mv_size;
        fault_steps_anew();
        code = mdb_cursor_put(write->ranges[lifted->range]->cursor, &key, &stored, MDB_NOOVERWRITE);
        buffer_consume(&lifted->entries, size);
    }
    return code;
}

static bool is_below(MDB_val key, struct bytes high)
{
    return high.size == 0 || bytes_compare(bytes_of_val(key), high) < 0;
}

/* Lifts the entries before `high`, as far as they fit into `most` bytes. The range's cursor has just moved to the first
 * one, with the result `code`. Damage nearby only leaves entries in place. */
static int lift(struct kv_write *write, uint16_t range, int code, MDB_val key, MDB_val stored,
    struct bytes high, size_t most)
{
    struct range_write *state = write->ranges[range];
    struct buffer *entries = &write->lifted.entries;
    struct lmdb_tree tree = state->tree;
    ASSERT(buffer_view(entries).size == 0);
    write->lifted.range = range;
    for (; code == MDB_SUCCESS && is_below(key, high);
        code = lmdb_move_on(state->cursor, &key, &stored)) {
        size_t size = LIFTED_FRONT + key.mv_size + stored.mv_size;
        uint8_t *at =
            buffer_view(entries).size + size <= most ? buffer_reserve(entries, size) : NULL;
        if (at == NULL ||
            lmdb_look_before(write, range, &tree, bytes_of_val(key), true) != MDB_SUCCESS)
            break;
        store_u16(at, (uint16_t)key.mv_size);
        store_u32(at + 2, (uint32_t)stored.mv_size);
        memcpy(
            mempcpy(at + LIFTED_FRONT, key.mv_data, key.mv_size), stored.mv_data, stored.mv_size);
        buffer_wrote(entries, size);
        code = mdb_cursor_del(state->cursor, 0);
        if (code != MDB_SUCCESS) return code;
    }
    return code == MDB_NOTFOUND ? MDB_SUCCESS : code;
}

/* A cursor that passes the entries before `high` ends on the leaf that begins there. */
static bool is_next_leaf_sound(struct kv_write *write, uint16_t range, struct bytes high)
{
    struct lmdb_tree tree = write->ranges[range]->tree;
    return high.size == 0 || lmdb_look_before(write, range, &tree, high, false) == MDB_SUCCESS;
}

int lmdb_lift_rest_of_leaf(struct kv_write *write, uint16_t range)
{
    struct range_write *state = write->ranges[range];
    struct lifted *lifted = &write->lifted;
    lifted->inserts = lifted->leaf == state->tree.leaf ? lifted->inserts + 1 : 1;
    lifted->leaf = state->tree.leaf;
    if (lifted->inserts != LIFT_AFTER || buffer_view(&lifted->entries).size > 0 ||
        !is_next_leaf_sound(write, range, state->tree.high))
        return MDB_SUCCESS;
    MDB_val key, stored = {0};
    int code = lmdb_move_on(state->cursor, &key, &stored);
    return lift(write, range, code, key, stored, state->tree.high, KV_PAGE_SIZE);
}

int lmdb_lift_leaves(
    struct kv_write *write, uint16_t range, struct bytes first, struct bytes last, size_t most)
{
    struct range_write *state = write->ranges[range];
    int code = lmdb_look_before(write, range, &state->tree, last, false);
    struct bytes high = state->tree.high;
    if (code == MDB_SUCCESS) code = lmdb_look_before(write, range, &state->tree, first, true);
    if (code != MDB_SUCCESS || !is_next_leaf_sound(write, range, high)) return code;
    MDB_val key = val_of(first), stored = {0};
    size_t size = 0;
    for (code = lmdb_cursor_move(state->cursor, &key, &stored, MDB_SET_RANGE);
        code == MDB_SUCCESS && is_below(key, high);
        code = lmdb_cursor_move(state->cursor, &key, &stored, MDB_NEXT)) {
        size += LIFTED_FRONT + key.mv_size + stored.mv_size;
        if (size > most) return MDB_SUCCESS;
    }
    if (code != MDB_SUCCESS && code != MDB_NOTFOUND) return code;
    if (size == 0 || buffer_reserve(&write->lifted.entries, size) == NULL) return MDB_SUCCESS;
    key = val_of(first);
    code = lmdb_cursor_move(state->cursor, &key, &stored, MDB_SET_RANGE);
    return lift(write, range, code, key, stored, high, most);
}
