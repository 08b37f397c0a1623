#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "storage/kv/expiry_journal.h"
#include "storage/lmdb/kv_lmdb_internal.h"

/* The write transaction of kv_lmdb.c.
 *
 * Writing. What decides the speed is pages, not keys, and the caller brings sorted runs of one range.
 * For each range the transaction keeps one cursor, which finds the next key without a new descent
 * while it stays on the leaf; one search says whether the key exists (for the counts), what its
 * expiry was (for the index), and is the place to write. Keys beyond the range's last are appended, so
 * that ordered loads leave full pages.
 *
 * Damage. LMDB edits pages using the offsets in them, so every page that a change will touch is checked before
 * (lmdb_look_before(), lmdb_pages.h). If one is damaged, the transaction ends with ERR_UNREADABLE and nothing was
 * changed; but new data cannot be written to the store any more, so the store is condemned: it tells its owner,
 * and by a mark in its folder the next process. If there is a fault in spite of the check, LMDB's state in memory
 * may be wrong: so the process reports it and ends (write_lost()). */
static void write_forget(struct kv_write *write)
{
    for (size_t i = 0; i < write->touched_count; i++)
        write->ranges[write->touched[i]]->cursor = NULL; /* closed with the transaction */
    write->touched_count = 0;
    write->changes.count = 0;
    write->expiry = write->pieces = NULL;
    write->deferred = NULL;
    write->lifted.leaf = NULL;
    buffer_reset(&write->lifted.entries, KV_PAGE_SIZE);
    write->txn = NULL;
}

void lmdb_abort(struct kv_write *write)
{
    if (write == NULL || write->txn == NULL) return;
    mdb_txn_abort(write->txn);
    write_forget(write);
    pthread_mutex_unlock(&write->kv->writer);
}

void lmdb_condemn(struct kv *kv)
{
    static const char sentence[] = "a damaged page of " FAULT_FILE " was met by a write\n";
    if (lmdb_failure(kv) != OK) return;
    int mark = openat(kv->folder_fd, MARK_FILE, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    /* when the whole disk has failed, a page that cannot be read says nothing about the store */
    bool has_disk = mark >= 0 || (errno != EIO && errno != EROFS);
    atomic_store(&kv->failure, has_disk ? ERR_UNREADABLE : ERR_IO);
    if (mark < 0) return; /* it will be met again */
    (void)!write(mark, sentence, sizeof sentence - 1); /* that it is there says enough */
    (void)fsync(mark);
    close(mark);
}

enum err lmdb_failure(const struct kv *kv)
{
    return atomic_load(&kv->failure);
}

/* After a fault within LMDB's changes: see the head of this file. */
_Noreturn static void write_lost(struct kv *kv)
{
    enum { EXIT_DAMAGED = 3 };
    char sentence[4400];
    lmdb_condemn(kv);
    int size = snprintf(sentence, sizeof sentence,
        "duramen: %s/" FAULT_FILE ": a damaged page was found during a write; run duramen verify\n",
        kv->folder);
    (void)!write(STDERR_FILENO, sentence, (size_t)size);
    _exit(EXIT_DAMAGED);
}

/* Before every change: are the pages sound that LMDB is going to edit? */
int lmdb_look_before(struct kv_write *write, uint32_t database, struct lmdb_tree *tree,
    struct bytes key, bool removes)
{
    struct fault_guard guard;
    fault_steps_anew();
    if (FAULT_CAUGHT(&guard)) {
        lmdb_note_unreadable(write->kv, database);
        return MDB_CORRUPTED;
    }
    enum err err = lmdb_tree_path(&write->kv->pages, tree, key, removes);
    fault_guard_end(&guard);
    if (err == OK) return MDB_SUCCESS;
    lmdb_note_unreadable(write->kv, database);
    return MDB_CORRUPTED;
}

int lmdb_look_before_other(struct kv_write *write, enum other other, struct bytes key, bool removes)
{
    return lmdb_look_before(write, write->kv->range_count + other, &write->others[other], key, removes);
}

/* A database as the transaction found it. Its record is written anew when it is changed. */
static int tree_load(struct kv_write *write, uint32_t database, struct lmdb_tree *tree_out)
{
    char text[16];
    lmdb_database_name(write->kv, database, text);
    MDB_val name = val_of(bytes_of_text(text)), record = {0};
    int code = lmdb_look_before_other(write, OTHER_MAIN, bytes_of_val(name), false);
    if (code == MDB_SUCCESS) code = lmdb_entry_get(write->txn, write->kv->main, &name, &record);
    if (code != MDB_SUCCESS) return code == MDB_NOTFOUND ? MDB_CORRUPTED : code;
    lmdb_tree_named(bytes_of_val(record), tree_out);
    return MDB_SUCCESS;
}

/* To the next entry, maybe after a removal: then nothing is left of the key that *key_out is, to compare with. */
int lmdb_move_on(MDB_cursor *cursor, MDB_val *key_out, MDB_val *stored_out)
{
    *key_out = (MDB_val){0};
    return lmdb_cursor_move(cursor, key_out, stored_out, MDB_NEXT);
}

static int meta_write(struct kv_write *write, const char *name, struct bytes value)
{
    MDB_val key = val_of(bytes_of_text(name));
    MDB_val stored = {.mv_size = META_FRONT + value.size};
    int code = lmdb_look_before_other(write, OTHER_META, bytes_of_val(key), false);
    if (code == MDB_SUCCESS)
        code = mdb_put(write->txn, write->kv->meta, &key, &stored, MDB_RESERVE);
    if (code != MDB_SUCCESS) return code;
    uint8_t *at = stored.mv_data;
    store_u32(at, lmdb_meta_checksum(name, value));
    if (value.size > 0) memcpy(at + META_FRONT, value.at, value.size);
    return MDB_SUCCESS;
}

/* Ends the transaction because of `code` and says what the caller should know. */
static enum err write_fail(struct kv_write *write, int code, bool committing)
{
    enum err err = lmdb_err(code);
    struct kv *kv = write->kv;
    /* what LMDB says of a write that was cut short */
    if (code == EIO && lmdb_lacks_blocks(kv)) err = ERR_FULL;
    if (!committing) mdb_txn_abort(write->txn);
    write_forget(write);
    if (err == ERR_UNREADABLE) lmdb_condemn(kv);
    if (err == ERR_FULL && (code == MDB_MAP_FULL ? lmdb_map_grow(kv) : lmdb_lend(kv)))
        err = ERR_AGAIN;
    pthread_mutex_unlock(&kv->writer);
    write->failed = err;
    return err;
}

static enum err write_give_up(struct kv_write *write, enum err err)
{
    lmdb_abort(write);
    return write->failed = err;
}

/* The caller's, from earlier or new; kv->writer is held. */
static struct kv_write *write_of_thread(struct kv *kv)
{
    pthread_t self = pthread_self();
    struct kv_write *unused = NULL;
    for (int i = 0; i < WRITERS_MAX; i++) {
        struct kv_write *write = &kv->writes[i];
        if (write->owned && pthread_equal(write->owner, self)) return write;
        if (!write->owned && unused == NULL) unused = write;
    }
    /* more threads than were ever meant to write: a program error */
    ASSERT(unused != NULL);
    unused->kv = kv;
    if (unused->ranges == NULL) unused->ranges = calloc(kv->range_count, sizeof(void *));
    if (unused->touched == NULL) unused->touched = calloc(kv->range_count, sizeof(uint16_t));
    if (unused->ranges == NULL || unused->touched == NULL) return NULL;
    unused->owner = self;
    unused->owned = true;
    return unused;
}

/* Looks at what every transaction touches: the heads, the free pages, and where the small databases are. */
static int trees_load(struct kv_write *write)
{
    struct kv *kv = write->kv;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) {
        lmdb_note_unreadable(kv, kv->range_count + OTHER_FREE);
        return MDB_CORRUPTED;
    }
    MDB_val name = val_of(bytes_of_text("meta")), record;
    enum err err = mdb_get(write->txn, kv->main, &name, &record) == MDB_SUCCESS
        ? lmdb_pages_begin(&kv->pages, kv->file, record.mv_data, mdb_txn_id(write->txn) - 1)
        : ERR_UNREADABLE;
    fault_guard_end(&guard);
    if (err != OK) {
        lmdb_note_unreadable(kv, kv->range_count + OTHER_FREE);
        return MDB_CORRUPTED;
    }
    lmdb_tree_main(&kv->pages, &write->others[OTHER_MAIN]);
    int code = MDB_SUCCESS;
    for (int other = 0; other < OTHER_MAIN && code == MDB_SUCCESS; other++)
        code = tree_load(write, kv->range_count + (uint32_t)other, &write->others[other]);
    return code;
}

static int change_begin(struct kv *kv, MDB_txn **txn_out)
{
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(kv);
    int code = mdb_txn_begin(kv->env, NULL, 0, txn_out);
    fault_guard_end(&guard);
    return code;
}

enum err lmdb_write_begin(struct kv *kv, struct kv_write **write_out)
{
    ASSERT(!kv->read_only);
    pthread_mutex_lock(&kv->writer);
    struct kv_write *write = write_of_thread(kv);
    if (write == NULL) {
        pthread_mutex_unlock(&kv->writer);
        return ERR_NOMEM;
    }
    ASSERT(write->txn == NULL);
    int code = change_begin(kv, &write->txn);
    if (code != MDB_SUCCESS) {
        write->txn = NULL;
        pthread_mutex_unlock(&kv->writer);
        /* a commit that failed at its last step leaves LMDB unsure of what is on the disk */
        if (code == MDB_PANIC) return ERR_IO;
        return lmdb_err(code);
    }
    write->failed = OK;
    code = trees_load(write);
    if (code != MDB_SUCCESS) return write_fail(write, code, false);
    *write_out = write;
    return OK;
}

static enum err write_range(struct kv_write *write, uint16_t range, struct range_write **out)
{
    ASSERT(range < write->kv->range_count);
    struct range_write *state = write->ranges[range];
    if (state != NULL && state->cursor != NULL) {
        *out = state;
        return OK;
    }
    if (state == NULL) {
        state = write->ranges[range] = calloc(1, sizeof *state);
        if (state == NULL) return write_give_up(write, ERR_NOMEM);
    }
    int code = tree_load(write, range, &state->tree);
    if (code == MDB_SUCCESS)
        code = mdb_cursor_open(write->txn, write->kv->ranges[range], &state->cursor);
    if (code != MDB_SUCCESS) {
        state->cursor = NULL;
        return write_fail(write, code, false);
    }
    write->touched[write->touched_count++] = range;
    state->sum_changed = false;
    state->keys = state->expiring = 0;
    state->saved = (int64_t)lmdb_saved_read(write->txn, write->kv, range);
    state->has_saved = state->saved != 0;
    enum err err = lmdb_sum_read(write->txn, write->kv, range, &state->sum);
    state->sum_lost = err == ERR_CORRUPT;
    if (err != OK && err != ERR_CORRUPT) return write_give_up(write, err);
    MDB_val last = {0}, ignored;
    /* the cursor will write from where it stands */
    memset(state->last, UINT8_MAX, KEY_NAME_MAX);
    code = lmdb_look_before(write, range, &state->tree, bytes_of(state->last, KEY_NAME_MAX), false);
    if (code == MDB_SUCCESS) code = lmdb_cursor_move(state->cursor, &last, &ignored, MDB_LAST);
    state->last_size = 0;
    if (code == MDB_SUCCESS) {
        state->last_size = last.mv_size < KEY_NAME_MAX ? last.mv_size : KEY_NAME_MAX;
        memcpy(state->last, last.mv_data, state->last_size);
    } else if (code != MDB_NOTFOUND) {
        return write_fail(write, code, false);
    }
    *out = state;
    return OK;
}

static void sum_add(struct range_write *state, struct bytes key, uint64_t version)
{
    state->sum += kv_entry_sum(key, version);
    state->sum_changed = true;
}

/* `stored` is what was there and is about to go. Returns its value, with the flags VALUE_LOST if it is damaged. */
static struct value sum_remove(
    struct range_write *state, uint16_t range, struct bytes key, struct bytes stored)
{
    struct value value;
    if (lmdb_decode(range, key, val_of(stored), &value) == OK) {
        state->sum -= kv_entry_sum(key, value.version);
        state->saved -= compression_saving(&value);
    } else {
        state->sum_lost = true;
        value = (struct value){.flags = VALUE_LOST};
    }
    state->sum_changed = true;
    return value;
}

/* What the range adds up to now. */
static int sum_recount(struct range_write *state)
{
    MDB_val name, stored;
    state->sum = 0;
    int code = lmdb_cursor_move(state->cursor, &name, &stored, MDB_FIRST);
    while (code == MDB_SUCCESS) {
        state->sum += kv_entry_sum(bytes_of_val(name), kv_value_version(bytes_of_val(stored)));
        code = lmdb_cursor_move(state->cursor, &name, &stored, MDB_NEXT);
    }
    return code == MDB_NOTFOUND ? MDB_SUCCESS : code;
}

static int sums_write(struct kv_write *write)
{
    for (size_t i = 0; i < write->touched_count; i++) {
        uint16_t range = write->touched[i];
        struct range_write *state = write->ranges[range];
        if (!state->sum_changed) continue;
        int code = state->sum_lost ? sum_recount(state) : MDB_SUCCESS;
        if (code != MDB_SUCCESS) return code;
        char name[32];
        uint8_t sum[8];
        snprintf(name, sizeof name, SUM_FORMAT, (unsigned)range);
        store_u64(sum, state->sum);
        code = meta_write(write, name, bytes_of(sum, sizeof sum));
        if (code == MDB_SUCCESS && (state->has_saved || state->saved > 0)) {
            snprintf(name, sizeof name, SAVED_FORMAT, (unsigned)range);
            store_u64(sum, state->saved > 0 ? (uint64_t)state->saved : 0);
            code = meta_write(write, name, bytes_of(sum, sizeof sum));
        }
        if (code != MDB_SUCCESS) return code;
    }
    return MDB_SUCCESS;
}

/* `rest`: what a long key has behind its head, if it is added. */
static int expiry_change(
    struct kv_write *write, struct kv_expiry expiry, struct bytes rest, bool add)
{
    if (write->deferred != NULL && !lmdb_is_long(expiry.key)) {
        expiry_journal_note(write->deferred, expiry, add);
        return MDB_SUCCESS;
    }
    uint8_t name[EXPIRY_FRONT + KEY_NAME_MAX];
    MDB_val entry = lmdb_expiry_name(name, expiry), stored = val_of(rest);
    if (rest.size > INLINE_MAX) write->others[OTHER_EXPIRY].has_overflow = true;
    if (write->expiry == NULL) {
        int code = mdb_cursor_open(write->txn, write->kv->expiry, &write->expiry);
        if (code != MDB_SUCCESS) return code;
    }
    int code = lmdb_look_before_other(write, OTHER_EXPIRY, bytes_of_val(entry), !add);
    if (code != MDB_SUCCESS) return code;
    /* most new entries are the latest, and appending them leaves full pages */
    bool may_be_last = add && write->others[OTHER_EXPIRY].high.size == 0;
    code = may_be_last ? mdb_cursor_put(write->expiry, &entry, &stored, MDB_APPEND) : MDB_KEYEXIST;
    if (code == MDB_KEYEXIST)
        code = add ? mdb_cursor_put(write->expiry, &entry, &stored, MDB_NOOVERWRITE)
                   : lmdb_cursor_move(write->expiry, &entry, &stored, MDB_SET);
    if (code == MDB_SUCCESS) write->ranges[expiry.range]->expiring += add ? 1 : -1;
    if (code == MDB_SUCCESS && !add) code = mdb_cursor_del(write->expiry, 0);
    return code == MDB_NOTFOUND || code == MDB_KEYEXIST ? MDB_SUCCESS : code;
}

void lmdb_defer_expiry(struct kv_write *write, struct buffer *changes)
{
    write->deferred = changes;
}

enum err lmdb_change_expiry(struct kv_write *write, struct kv_expiry expiry, bool adds)
{
    if (write->txn == NULL) return write->failed;
    ASSERT(write->deferred == NULL && !lmdb_is_long(expiry.key));
    struct range_write *state;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    enum err err = write_range(write, expiry.range, &state);
    int code = err == OK ? expiry_change(write, expiry, bytes_of(NULL, 0), adds) : MDB_SUCCESS;
    fault_guard_end(&guard);
    return code == MDB_SUCCESS ? err : write_fail(write, code, false);
}

/* Brings the index from the old expiry of a key (0: none) to the new one. */
static int expiry_move(struct kv_write *write, uint16_t range, struct bytes key, struct bytes rest,
    int64_t old_ms, int64_t new_ms)
{
    if (old_ms == new_ms) return MDB_SUCCESS;
    if (old_ms > 0) {
        int code = expiry_change(write, (struct kv_expiry){old_ms, range, key}, rest, false);
        if (code != MDB_SUCCESS) return code;
    }
    if (new_ms <= 0) return MDB_SUCCESS;
    return expiry_change(write, (struct kv_expiry){new_ms, range, key}, rest, true);
}

/* write_range(), with no entry lifted. */
static enum err write_whole_range(struct kv_write *write, uint16_t range, struct range_write **out)
{
    TRY(write_range(write, range, out));
    int code = lmdb_put_back(write, NULL);
    return code == MDB_SUCCESS ? OK : write_fail(write, code, false);
}

enum err lmdb_repack(
    struct kv_write *write, uint16_t range, struct bytes first, struct bytes last, size_t most)
{
    if (write->txn == NULL) return write->failed;
    ASSERT(!lmdb_is_long(first) && !lmdb_is_long(last) && bytes_compare(first, last) <= 0);
    struct range_write *state;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    enum err err = write_whole_range(write, range, &state);
    int code = err == OK ? lmdb_lift_leaves(write, range, first, last, most) : MDB_SUCCESS;
    fault_guard_end(&guard);
    return code == MDB_SUCCESS ? err : write_fail(write, code, false);
}

/* ---- changes of keys ---- */

/* `key` is a name; `rest` as in expiry_change(). */
static enum err put_entry(struct kv_write *write, uint16_t range, struct bytes key,
    struct bytes rest, const struct value *given, struct buffer *room)
{
    struct range_write *state;
    struct value whole = *given, *value = &whole;
    bool renews = value_lacks_bytes(given);
    /* a renewal is lost unless the key is there */
    if (renews) TRY(kv_value_renew(value, &(struct value){.flags = VALUE_LOST}, room));
    TRY(write_range(write, range, &state));
    int code = lmdb_put_back(write, range == write->lifted.range ? &key : NULL);
    if (code == MDB_SUCCESS) code = lmdb_look_before(write, range, &state->tree, key, false);
    if (code != MDB_SUCCESS) return write_fail(write, code, false);
    if (given->bytes.size > INLINE_MAX) state->tree.has_overflow = true;
    MDB_val name = val_of(key);
    MDB_val place = {.mv_size = kv_value_size(value)};
    int64_t old_ms = 0;
    bool beyond = bytes_compare(key, bytes_of(state->last, state->last_size)) > 0;
    /* with MDB_RESERVE and MDB_NOOVERWRITE, `place` comes back as the old value if there is one */
    code = mdb_cursor_put(state->cursor, &name, &place,
        MDB_RESERVE | (beyond ? (unsigned)MDB_APPEND : (unsigned)MDB_NOOVERWRITE));
    if (code == MDB_KEYEXIST && beyond) {
        /* only if the range's last key is longer than we ever write: a damaged page */
        beyond = false;
        place = (MDB_val){.mv_size = kv_value_size(value)};
        code = mdb_cursor_put(state->cursor, &name, &place, MDB_RESERVE | MDB_NOOVERWRITE);
    }
    write->replaced = code == MDB_KEYEXIST;
    if (code == MDB_KEYEXIST) {
        old_ms = kv_value_indexed(bytes_of_val(place));
        struct value old = sum_remove(state, range, key, bytes_of_val(place));
        if (renews && kv_value_renew(value, &old, room) != OK)
            return write_give_up(write, ERR_NOMEM);
        code = lmdb_markers_follow(write, range, key, &old, value);
        place = (MDB_val){.mv_size = kv_value_size(value)};
        if (code == MDB_SUCCESS)
            code = mdb_cursor_put(state->cursor, &name, &place, MDB_RESERVE | MDB_CURRENT);
    } else if (code == MDB_SUCCESS) {
        code = lmdb_count_change(write, range, key, 1);
        if (code == MDB_SUCCESS) code = lmdb_markers_follow(write, range, key, NULL, value);
    }
    if (code != MDB_SUCCESS) return write_fail(write, code, false);
    kv_value_encode(place.mv_data, range, key, value);
    sum_add(state, key, value->version);
    state->saved += compression_saving(value);
    if (beyond) {
        state->last_size = key.size;
        memcpy(state->last, key.at, key.size);
    }
    code = expiry_move(write, range, key, rest, old_ms, value->is_unindexed ? 0 : value->expires_ms);
    if (code == MDB_SUCCESS && !beyond && !write->replaced) code = lmdb_lift_rest_of_leaf(write, range);
    return code == MDB_SUCCESS ? OK : write_fail(write, code, false);
}

static enum err put_long(struct kv_write *write, uint16_t range, struct bytes key,
    const struct value *value, struct buffer *room)
{
    struct lmdb_path path;
    uint8_t name[KEY_NAME_MAX];
    struct bytes rest = bytes_of(key.at + KEY_PIECE, key.size - KEY_PIECE);
    lmdb_path_init(&path, range, key);
    TRY(put_entry(write, range, lmdb_path_name(&path, name), rest, value, room));
    int code = write->replaced ? MDB_SUCCESS : lmdb_pieces_add(write, &path);
    return code == MDB_SUCCESS ? OK : write_fail(write, code, false);
}

enum err lmdb_put_packed(
    struct kv_write *write, uint16_t range, struct bytes key, const struct value *value)
{
    if (write->txn == NULL) return write->failed;
    ASSERT(key.size > 0);
    if (key.size > KEY_SIZE_MAX_STORED) return write_give_up(write, ERR_TOO_LARGE);
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    struct buffer room = {0}; /* for the bytes of a renewal */
    enum err err = lmdb_is_long(key)
        ? put_long(write, range, key, value, &room)
        : put_entry(write, range, key, bytes_of(NULL, 0), value, &room);
    fault_guard_end(&guard);
    buffer_deinit(&room);
    return err;
}

enum err lmdb_put(
    struct kv_write *write, uint16_t range, struct bytes key, const struct value *value)
{
    struct buffer packed = {0};
    struct value stored = compression_pack(write->kv->compression, range, value, &packed);
    enum err err = lmdb_put_packed(write, range, key, &stored);
    buffer_deinit(&packed);
    return err;
}

/* Removes the entry the cursor of the range stands on. */
static int remove_current(
    struct kv_write *write, uint16_t range, MDB_cursor *cursor, struct bytes key, MDB_val stored)
{
    int code = lmdb_look_before(write, range, &write->ranges[range]->tree, key, true);
    if (code != MDB_SUCCESS) return code;
    struct value old = sum_remove(write->ranges[range], range, key, bytes_of_val(stored));
    int64_t old_ms = kv_value_indexed(bytes_of_val(stored));
    code = expiry_move(write, range, key, bytes_of(NULL, 0), old_ms, 0);
    if (code == MDB_SUCCESS) code = lmdb_markers_follow(write, range, key, &old, NULL);
    if (code == MDB_SUCCESS) code = lmdb_count_change(write, range, key, -1);
    return code == MDB_SUCCESS ? mdb_cursor_del(cursor, 0) : code;
}

static int remove_named(struct kv_write *write, uint16_t range, struct bytes key)
{
    struct range_write *state = write->ranges[range];
    MDB_val name = val_of(key), stored;
    int code = lmdb_look_before(write, range, &state->tree, key, true);
    if (code == MDB_SUCCESS) code = lmdb_cursor_move(state->cursor, &name, &stored, MDB_SET);
    if (code == MDB_NOTFOUND) return MDB_SUCCESS;
    write->replaced = true;
    return code == MDB_SUCCESS ? remove_current(write, range, state->cursor, key, stored) : code;
}

static int remove_long(struct kv_write *write, uint16_t range, struct bytes key)
{
    struct lmdb_path path;
    uint8_t name[KEY_NAME_MAX];
    lmdb_path_init(&path, range, key);
    int code = lmdb_pieces_remove(write, &path);
    return code == MDB_SUCCESS ? remove_named(write, range, lmdb_path_name(&path, name)) : code;
}

/* For clearing: removes the key that the range's cursor stands on, or one with the same head, for a name does not say
 * what pieces its key has. Then *name and *stored are the first entry that is left from there on. */
static int remove_first(struct kv_write *write, uint16_t range, MDB_val *name, MDB_val *stored)
{
    MDB_cursor *cursor = write->ranges[range]->cursor;
    write->ranges[range]->tree.is_swept = true;
    if (!lmdb_is_long(bytes_of_val(*name))) {
        int code = remove_current(write, range, cursor, bytes_of_val(*name), *stored);
        /* after a removal the cursor stands before the entry that followed */
        return code == MDB_SUCCESS ? lmdb_move_on(cursor, name, stored) : code;
    }
    struct lmdb_long_walk walk;
    int code = lmdb_long_first(write, range, bytes_of_val(*name), &walk);
    if (code == MDB_SUCCESS)
        code = remove_long(write, range, walk.path.key);
    else if (code ==
        MDB_CORRUPTED) /* it goes all the same, and lmdb_pieces_sweep() takes what is left */
        code = remove_current(write, range, cursor, bytes_of_val(*name), *stored);
    MDB_val next = val_of(bytes_of(walk.key, KEY_PIECE));
    if (code == MDB_SUCCESS) code = lmdb_cursor_move(cursor, &next, stored, MDB_SET_RANGE);
    if (code == MDB_SUCCESS) *name = next;
    return code;
}

static enum err del_entry(struct kv_write *write, uint16_t range, struct bytes key)
{
    struct range_write *state;
    TRY(write_range(write, range, &state));
    int code = lmdb_put_back(write, range == write->lifted.range && !lmdb_is_long(key) ? &key : NULL);
    if (code == MDB_SUCCESS)
        code = lmdb_is_long(key) ? remove_long(write, range, key) : remove_named(write, range, key);
    return code == MDB_SUCCESS ? OK : write_fail(write, code, false);
}

enum err lmdb_del(struct kv_write *write, uint16_t range, struct bytes key)
{
    if (write->txn == NULL) return write->failed;
    write->replaced = false;
    if (key.size == 0 || key.size > KEY_SIZE_MAX_STORED) return OK; /* none was ever stored */
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    enum err err = del_entry(write, range, key);
    fault_guard_end(&guard);
    return err;
}

enum err lmdb_mark(struct kv_write *write, uint16_t range, struct bytes key)
{
    if (write->txn == NULL) return write->failed;
    ASSERT(range < write->kv->range_count);
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    int code = lmdb_put_back(write, NULL);
    if (code == MDB_SUCCESS) code = lmdb_markers_add(write, range, key);
    fault_guard_end(&guard);
    return code == MDB_SUCCESS ? OK : write_fail(write, code, false);
}

bool lmdb_replaced(const struct kv_write *write)
{
    return write->replaced;
}

/* Keys of the range that expire, as the transaction has it; more than there are if nobody knows. */
static uint64_t expiring_now(struct kv_write *write, uint16_t range)
{
    uint64_t stored;
    if (lmdb_count_get(write->txn, write->kv, range, NULL, &stored) != MDB_SUCCESS)
        return UINT64_MAX;
    return stored + (uint64_t)write->ranges[range]->expiring;
}

/* If one value has pages of its own, drop_entries() reads every leaf, in one step. Removing the keys one by one reads
 * all pages of their values too, which costs little more only if most values are small. */
static bool clears_in_steps(struct kv_write *write, uint16_t range, uint32_t limit)
{
    enum { PAGES_PER_VALUE = 4 };
    MDB_stat stat;
    return mdb_stat(write->txn, write->kv->ranges[range], &stat) == MDB_SUCCESS &&
        stat.ms_entries > limit && stat.ms_overflow_pages > 0 &&
        stat.ms_overflow_pages <= PAGES_PER_VALUE * stat.ms_entries;
}

/* LMDB frees the pages without looking at them. */
static int drop_entries(struct kv_write *write, uint16_t range)
{
    struct range_write *state = write->ranges[range];
    state->last_size = 0;
    state->sum = 0;
    state->saved = 0;
    state->sum_changed = true;
    state->sum_lost = false;
    if (lmdb_tree_whole(&write->kv->pages, &state->tree) == OK)
        return mdb_drop(write->txn, write->kv->ranges[range], 0);
    lmdb_note_unreadable(write->kv, range);
    return MDB_CORRUPTED;
}

/* Empties a range at once if all of it is in the bucket and nothing of it is in another database. */
static int clear_whole(struct kv_write *write, uint16_t range, struct range_write *state,
    struct bytes bucket, bool *done_out)
{
    MDB_stat entries;
    MDB_val first, last, ignored;
    *done_out = false;
    if (expiring_now(write, range) > 0 || lmdb_has_long_keys(write, range)) return MDB_SUCCESS;
    int code = lmdb_cursor_move(state->cursor, &first, &ignored, MDB_FIRST);
    if (code == MDB_NOTFOUND) return MDB_SUCCESS;
    if (code != MDB_SUCCESS) return code;
    if (!bytes_have_prefix(bytes_of_val(first), bucket)) return MDB_SUCCESS;
    code = lmdb_cursor_move(state->cursor, &last, &ignored, MDB_LAST);
    if (code != MDB_SUCCESS) return code;
    if (!bytes_have_prefix(bytes_of_val(last), bucket)) return MDB_SUCCESS;
    code = mdb_stat(write->txn, write->kv->ranges[range], &entries);
    if (code == MDB_SUCCESS)
        code = lmdb_count_change(write, range, bucket, -(int64_t)entries.ms_entries);
    if (code != MDB_SUCCESS) return code;
    *done_out = true;
    return drop_entries(write, range);
}

static enum err clear_bucket(
    struct kv_write *write, uint16_t range, uint16_t bucket, uint32_t limit, bool *done_out)
{
    struct range_write *state;
    TRY(write_whole_range(write, range, &state));
    uint8_t prefix[2];
    store_u16_be(prefix, bucket);
    struct bytes front = bytes_of(prefix, sizeof prefix);
    bool done = false;
    int code = MDB_SUCCESS;
    if (!clears_in_steps(write, range, limit)) code = clear_whole(write, range, state, front, &done);
    if (code != MDB_SUCCESS) return write_fail(write, code, false);

    MDB_val name = val_of(front), stored;
    if (!done) code = lmdb_look_before(write, range, &state->tree, front, true);
    if (!done && code == MDB_SUCCESS)
        code = lmdb_cursor_move(state->cursor, &name, &stored, MDB_SET_RANGE);
    for (uint32_t removed = 0; !done && code == MDB_SUCCESS; removed++) {
        struct bytes key = bytes_of_val(name);
        done = !bytes_have_prefix(key, front);
        if (done || removed == limit) break;
        code = remove_first(write, range, &name, &stored);
    }
    done = code == MDB_NOTFOUND || (done && code == MDB_SUCCESS);
    if (done) code = lmdb_pieces_sweep(write, range, front);
    if (done && code == MDB_SUCCESS) code = lmdb_markers_sweep(write, range, front, limit, &done);
    if (code != MDB_SUCCESS) return write_fail(write, code, false);
    *done_out = done;
    return OK;
}

enum err lmdb_clear(
    struct kv_write *write, uint16_t range, uint16_t bucket, uint32_t limit, bool *done_out)
{
    if (write->txn == NULL) return write->failed;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    enum err err = clear_bucket(write, range, bucket, limit, done_out);
    fault_guard_end(&guard);
    return err;
}

static enum err reset_range(struct kv_write *write, uint16_t range, uint32_t limit, bool *done_out)
{
    struct range_write *state;
    TRY(write_whole_range(write, range, &state));
    MDB_val name = {0}, stored;
    int code = lmdb_look_before(write, range, &state->tree, bytes_of_val(name), true);
    if (code == MDB_SUCCESS) code = lmdb_cursor_move(state->cursor, &name, &stored, MDB_FIRST);
    uint64_t expiring = expiring_now(write, range) - (uint64_t)state->expiring;
    bool long_keys = lmdb_has_long_keys(write, range);
    for (uint32_t removed = 0; code == MDB_SUCCESS; removed++) {
        if (expiring + (uint64_t)state->expiring == 0 && !long_keys) break;
        if (removed == limit) {
            *done_out = false;
            return OK;
        }
        code = remove_first(write, range, &name, &stored);
    }
    if (code == MDB_NOTFOUND) code = lmdb_pieces_sweep(write, range, bytes_of(NULL, 0));
    if (code == MDB_SUCCESS) code = drop_entries(write, range);
    if (code == MDB_SUCCESS) code = lmdb_counts_drop(write, range);
    if (code == MDB_SUCCESS)
        code = lmdb_markers_sweep(write, range, bytes_of(NULL, 0), limit, done_out);
    return code == MDB_SUCCESS ? OK : write_fail(write, code, false);
}

enum err lmdb_range_reset(struct kv_write *write, uint16_t range, uint32_t limit, bool *done_out)
{
    if (write->txn == NULL) return write->failed;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    enum err err = reset_range(write, range, limit, done_out);
    fault_guard_end(&guard);
    return err;
}

static enum err change_block(struct kv_write *write, uint64_t number, const struct bytes *block)
{
    if (write->txn == NULL) return write->failed;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    int code = lmdb_block_change(write, number, block);
    fault_guard_end(&guard);
    return code == MDB_SUCCESS ? OK : write_fail(write, code, false);
}

enum err lmdb_block_put(struct kv_write *write, uint64_t number, struct bytes block)
{
    return change_block(write, number, &block);
}

enum err lmdb_block_del(struct kv_write *write, uint64_t number)
{
    return change_block(write, number, NULL);
}

enum err lmdb_meta_put(struct kv_write *write, const char *name, struct bytes value)
{
    if (write->txn == NULL) return write->failed;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    int code = meta_write(write, name, value);
    fault_guard_end(&guard);
    return code == MDB_SUCCESS ? OK : write_fail(write, code, false);
}

enum err lmdb_meta_del(struct kv_write *write, const char *name)
{
    if (write->txn == NULL) return write->failed;
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    MDB_val key = val_of(bytes_of_text(name));
    int code = lmdb_look_before_other(write, OTHER_META, bytes_of_val(key), true);
    if (code == MDB_SUCCESS) code = mdb_del(write->txn, write->kv->meta, &key, NULL);
    fault_guard_end(&guard);
    return code == MDB_SUCCESS || code == MDB_NOTFOUND ? OK : write_fail(write, code, false);
}

enum err lmdb_commit(struct kv_write *write)
{
    if (write->txn == NULL) return write->failed;
    TRY(compression_save(write->kv->compression, write));
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) write_lost(write->kv);
    int code = lmdb_put_back(write, NULL);
    if (code == MDB_SUCCESS) code = lmdb_counts_write(write);
    if (code == MDB_SUCCESS) code = sums_write(write);
    bool committing = code == MDB_SUCCESS;
    if (committing) code = mdb_txn_commit(write->txn);
    fault_guard_end(&guard);
    if (code != MDB_SUCCESS) return write_fail(write, code, committing);
    write_forget(write);
    compression_committed(write->kv->compression);
    lmdb_lent(write->kv);
    pthread_mutex_unlock(&write->kv->writer);
    return OK;
}

void lmdb_write_free(struct kv_write *write)
{
    ASSERT(write->txn == NULL);
    for (uint32_t range = 0; write->ranges != NULL && range < write->kv->range_count; range++)
        free(write->ranges[range]);
    free(write->ranges);
    free(write->touched);
    free(write->changes.at);
    buffer_deinit(&write->lifted.entries);
    decompressor_deinit(&write->decompressor);
}
