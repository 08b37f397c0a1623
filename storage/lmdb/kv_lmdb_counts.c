#include <errno.h>

#include "storage/lmdb/kv_lmdb_internal.h"

/* The numbers of keys. A write transaction collects their changes, and stores them when it commits. */

/* ---- reading ---- */

/* Name in the database of counts: u16 range, u16 bucket, both big-endian; the range alone names the number of
 * its keys that expire. */
MDB_val lmdb_count_name(uint8_t at[COUNT_NAME], uint16_t range, const uint16_t *bucket)
{
    store_u16_be(at, range);
    if (bucket != NULL) store_u16_be(at + 2, *bucket);
    return (MDB_val){.mv_size = bucket == NULL ? 2 : COUNT_NAME, .mv_data = at};
}

int lmdb_count_get(
    MDB_txn *txn, const struct kv *kv, uint16_t range, const uint16_t *bucket, uint64_t *count_out)
{
    uint8_t name[COUNT_NAME];
    MDB_val key = lmdb_count_name(name, range, bucket), stored;
    int code = lmdb_entry_get(txn, kv->counts, &key, &stored);
    *count_out = 0;
    if (code == MDB_NOTFOUND) return MDB_SUCCESS;
    if (code != MDB_SUCCESS) return code;
    if (stored.mv_size != sizeof(uint64_t)) return MDB_CORRUPTED;
    *count_out = load_u64(stored.mv_data);
    return MDB_SUCCESS;
}

enum err lmdb_count(struct kv_read *read, uint16_t range, uint16_t bucket, uint64_t *count_out)
{
    ASSERT(read->active);
    int code = lmdb_count_get(read->txn, read->kv, range, &bucket, count_out);
    return lmdb_read_result(read, read->kv->range_count + OTHER_COUNTS, code);
}

enum err lmdb_counts(struct kv_read *read, uint16_t range,
    void (*each)(void *ctx, uint16_t bucket, uint64_t count), void *ctx)
{
    ASSERT(read->active);
    uint32_t database = read->kv->range_count + OTHER_COUNTS;
    MDB_cursor *cursor;
    int code = lmdb_cursor_new(read->txn, read->kv->counts, &cursor);
    if (code != MDB_SUCCESS) return lmdb_read_result(read, database, code);
    uint8_t front[COUNT_NAME];
    MDB_val key = lmdb_count_name(front, range, NULL), stored;
    struct bytes prefix = bytes_of(front, 2);
    code = lmdb_cursor_move(cursor, &key, &stored, MDB_SET_RANGE);
    while (code == MDB_SUCCESS && bytes_have_prefix(bytes_of_val(key), prefix)) {
        const uint8_t *at = key.mv_data;
        if (key.mv_size == COUNT_NAME && stored.mv_size == sizeof(uint64_t))
            each(ctx, load_u16_be(at + 2), load_u64(stored.mv_data));
        code = lmdb_cursor_move(cursor, &key, &stored, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    return code == MDB_NOTFOUND ? OK : lmdb_read_result(read, database, code);
}

/* ---- writing ---- */

static int changes_add(struct kv_write *write, uint16_t range, uint16_t bucket, int64_t by)
{
    struct count_change *change = ARRAY_ADD(&write->changes);
    if (change == NULL) return ENOMEM;
    *change = (struct count_change){.range = range, .bucket = bucket, .by = by};
    return MDB_SUCCESS;
}

int lmdb_count_change(struct kv_write *write, uint16_t range, struct bytes key, int64_t by)
{
    if (key.size < 2) return MDB_SUCCESS;
    struct range_write *state = write->ranges[range];
    uint16_t bucket = load_u16_be(key.at);
    int code = MDB_SUCCESS;
    if (state->keys != 0 && state->bucket != bucket) {
        code = changes_add(write, range, state->bucket, state->keys);
        state->keys = 0;
    }
    state->bucket = bucket;
    state->keys += by;
    return code;
}

int lmdb_counts_drop(struct kv_write *write, uint16_t range)
{
    struct range_write *state = write->ranges[range];
    state->keys = state->expiring = 0;
    size_t kept = 0;
    for (size_t i = 0; i < write->changes.count; i++) {
        if (write->changes.at[i].range != range) write->changes.at[kept++] = write->changes.at[i];
    }
    write->changes.count = kept;
    MDB_cursor *cursor;
    int code = mdb_cursor_open(write->txn, write->kv->counts, &cursor);
    if (code != MDB_SUCCESS) return code;
    uint8_t front[COUNT_NAME];
    MDB_val name = lmdb_count_name(front, range, NULL), stored;
    struct bytes prefix = bytes_of(front, 2);
    code = lmdb_cursor_move(cursor, &name, &stored, MDB_SET_RANGE);
    while (code == MDB_SUCCESS && bytes_have_prefix(bytes_of_val(name), prefix)) {
        code = lmdb_look_before_other(write, OTHER_COUNTS, bytes_of_val(name), true);
        if (code == MDB_SUCCESS) code = mdb_cursor_del(cursor, 0);
        name = (MDB_val){0}; /* its bytes are gone */
        if (code == MDB_SUCCESS) code = lmdb_cursor_move(cursor, &name, &stored, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    return code == MDB_NOTFOUND ? MDB_SUCCESS : code;
}

static int count_store(
    struct kv_write *write, uint16_t range, const uint16_t *bucket, int64_t delta)
{
    uint64_t count;
    if (delta == 0) return MDB_SUCCESS;
    int code = lmdb_count_get(write->txn, write->kv, range, bucket, &count);
    if (code != MDB_SUCCESS) return code;
    if (delta < 0 && count < (uint64_t)-delta) return MDB_CORRUPTED;
    count += (uint64_t)delta;
    uint8_t name[COUNT_NAME], stored[8];
    store_u64(stored, count);
    MDB_val key = lmdb_count_name(name, range, bucket);
    MDB_val value = {.mv_size = sizeof stored, .mv_data = stored};
    code = lmdb_look_before_other(write, OTHER_COUNTS, bytes_of_val(key), count == 0);
    if (code != MDB_SUCCESS) return code;
    code = count > 0 ? mdb_put(write->txn, write->kv->counts, &key, &value, 0)
                     : mdb_del(write->txn, write->kv->counts, &key, NULL);
    return code == MDB_NOTFOUND ? MDB_SUCCESS : code;
}

int lmdb_counts_write(struct kv_write *write)
{
    int code = MDB_SUCCESS;
    for (size_t i = 0; i < write->touched_count && code == MDB_SUCCESS; i++) {
        uint16_t range = write->touched[i];
        struct range_write *state = write->ranges[range];
        if (state->keys != 0) code = changes_add(write, range, state->bucket, state->keys);
        state->keys = 0;
        if (code == MDB_SUCCESS) code = count_store(write, range, NULL, state->expiring);
        state->expiring = 0;
    }
    for (size_t i = 0; i < write->changes.count && code == MDB_SUCCESS; i++) {
        const struct count_change *change = &write->changes.at[i];
        code = count_store(write, change->range, &change->bucket, change->by);
    }
    return code;
}
