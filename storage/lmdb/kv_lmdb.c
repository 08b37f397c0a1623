#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/file.h"
#include "base/logger.h"
#include "base/prefetch.h"
#include "base/progress.h"
#include "storage/folder/in_place.h"
#include "storage/lmdb/kv_lmdb_internal.h"

/* The bottom store on LMDB. docs/formats/store.md describes the databases.
 *
 * Flags. MDB_NOTLS, because a snapshot here belongs to an object, not to a thread; MDB_NORDAHEAD,
 * because reads are random. Nothing else: without syncs a power cut can leave the file damaged, and
 * writing through the map wrote 4.6 times more.
 *
 * Growing the map. mdb_env_set_mapsize moves the map, so no transaction may be active in the process.
 * `active` counts the snapshots in use. Growing waits for it to be zero and only then keeps new ones out
 * (-1) for the short time the call takes; it never makes a new snapshot wait for an old one, so a
 * thread that holds one may take another without a deadlock. Waiting has a limit: if there are always readers,
 * the write fails with ERR_FULL, as it would on a full disk, and is repeated later.
 *
 * Only one open in a process. Closing a second descriptor of LMDB's lock file would drop the locks of the
 * first (they are POSIX locks); flock() on the folder, which is per descriptor, refuses the
 * second open, in this process as in any other.
 *
 * Damage. LMDB trusts the pages it walks. What it notices (MDB_CORRUPTED and its like), an assertion of its own
 * that fails, a fault (fault.h) and keys out of order are all reported to the caller as ERR_UNREADABLE. A damaged
 * value is found by kv_value_decode(): ERR_CORRUPT. There remains a key that is not found although it was stored:
 * because of a page in the place of another, an older page, a changed key or pointer. To detect that, each range
 * has a sum over its entries, kept in the transaction of the data, that a walk of the range must arrive at
 * (kv_check.h). Meta values have a checksum.
 *
 * After a bad page LMDB refuses all other reads in the same transaction. So a snapshot goes on in a second
 * transaction, and keeps the first one, which holds the pages that were borrowed (read_again()). kv_lmdb_write.c
 * says what a write does. */

enum { AT_LONG_NAME = -1 }; /* no code of LMDB's or of the system's */

struct cursor {
    MDB_cursor *lmdb;
    struct kv_read *read;
    MDB_val key; /* of the last one that was read; of size 0: none */
    uint8_t name[KEY_NAME_MAX]; /* that is looked for, among long keys */
    struct kv_skim skim;
    MDB_val stored; /* of the last one */
    struct buffer plain; /* the value that it stands on, if that is compressed */
    struct lmdb_walk walk;
    struct lmdb_long_walk *long_walk; /* NULL: it has met no long key yet */
    bool in_long; /* it stands on the key of that walk, and `key` on some name with its head */
    uint16_t range;
    bool lost;
    bool has_new_page; /* the last entry began a leaf, or its value has pages of its own */
    volatile bool arrived; /* it stands on the entry whose value is being read */
};

enum err lmdb_err(int code)
{
    switch (code) {
    case MDB_SUCCESS:
        return OK;
    case MDB_NOTFOUND:
        return ERR_NOT_FOUND;
    case MDB_KEYEXIST:
        return ERR_EXISTS;
    case MDB_MAP_FULL:
        return ERR_FULL;
    case MDB_TXN_FULL:
        return ERR_TOO_LARGE;
    case MDB_BAD_VALSIZE:
        return ERR_INVALID;
    case MDB_VERSION_MISMATCH:
        return ERR_MISMATCH;
    case MDB_READERS_FULL:
        return ERR_BUSY;
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND:
    case MDB_PANIC:
    case MDB_INVALID:
    case MDB_PAGE_FULL:
    case MDB_CURSOR_FULL:
    case MDB_INCOMPATIBLE:
    case MDB_BAD_TXN:
    case MDB_BAD_DBI:
        return ERR_UNREADABLE;
    default:
        return code > 0 ? err_from_errno(code) : ERR_IO;
    }
}

/* ---- snapshots and the growing map */

static void snapshot_enter(struct kv *kv)
{
    int active = atomic_load(&kv->active);
    for (;;) {
        if (active >= 0) {
            if (atomic_compare_exchange_weak(&kv->active, &active, active + 1)) return;
            continue;
        }
        pthread_mutex_lock(&kv->lock);
        while (atomic_load(&kv->active) < 0)
            pthread_cond_wait(&kv->changed, &kv->lock);
        pthread_mutex_unlock(&kv->lock);
        active = atomic_load(&kv->active);
    }
}

static void snapshot_leave(struct kv *kv)
{
    int before = atomic_fetch_sub(&kv->active, 1);
    ASSERT(before >= 1);
    if (before == 1 && atomic_load(&kv->grow_waits)) {
        pthread_mutex_lock(&kv->lock);
        pthread_cond_broadcast(&kv->changed);
        pthread_mutex_unlock(&kv->lock);
    }
}

/* Doubles the map; no write transaction may be open. */
bool lmdb_map_grow(struct kv *kv)
{
    MDB_envinfo info;
    mdb_env_info(kv->env, &info);
    if (info.me_mapsize > SIZE_MAX / 2) return false;
    size_t size = info.me_mapsize * 2;

    struct timespec limit;
    clock_gettime(CLOCK_MONOTONIC, &limit);
    limit.tv_sec += GROW_WAIT_S;
    bool waited_out = false;
    atomic_store(&kv->grow_waits, true);
    pthread_mutex_lock(&kv->lock);
    int none = 0;
    while (!atomic_compare_exchange_strong(&kv->active, &none, -1) && !waited_out) {
        none = 0;
        waited_out =
            pthread_cond_clockwait(&kv->changed, &kv->lock, CLOCK_MONOTONIC, &limit) == ETIMEDOUT;
    }
    bool shut = atomic_load(&kv->active) == -1;
    pthread_mutex_unlock(&kv->lock);
    atomic_store(&kv->grow_waits, false);
    if (!shut) return false;

    /* mdb_env_set_mapsize gives up the old map first, and cannot go back: so ask before whether
     * there is room for the new one */
    void *room = mmap(NULL, size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    bool grows = room != MAP_FAILED;
    if (grows) {
        munmap(room, size);
        int code = mdb_env_set_mapsize(kv->env, size);
        ASSERT(code == MDB_SUCCESS);
    }

    pthread_mutex_lock(&kv->lock);
    atomic_store(&kv->active, 0);
    pthread_cond_broadcast(&kv->changed);
    pthread_mutex_unlock(&kv->lock);
    if (grows) log_info("the store's memory map was enlarged", "bytes=%zu", size);
    return grows;
}

/* ---- what may meet a damaged page */

static const char *const other_names[OTHERS] = {
    "meta", "expiry", "counts", "pieces", "markers", "blocks", "main", "free"};

void lmdb_database_name(const struct kv *kv, uint32_t database, char name[16])
{
    if (database < kv->range_count)
        snprintf(name, 16, "r%05u", (unsigned)database);
    else
        snprintf(name, 16, "%s", other_names[database - kv->range_count]);
}

void lmdb_note_unreadable(struct kv *kv, uint32_t database)
{
    if (atomic_exchange(&kv->unreadable[database], true)) return;
    char name[16];
    lmdb_database_name(kv, database, name);
    log_error("pages of the store are damaged or cannot be read; run duramen verify",
        "file=%s/" FAULT_FILE " database=%s", kv->folder, name);
}

/* LMDB calls this when its own assertion fails, and must not go on. */
static void on_lmdb_assert(MDB_env *env, const char *message)
{
    (void)env;
    fault_raise(message);
}

int lmdb_txn_begin(MDB_env *env, MDB_txn **txn_out)
{
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return MDB_CORRUPTED;
    int code = mdb_txn_begin(env, NULL, MDB_RDONLY, txn_out);
    fault_guard_end(&guard);
    return code;
}

static int txn_renew(MDB_txn *txn)
{
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return MDB_CORRUPTED;
    int code = mdb_txn_renew(txn);
    fault_guard_end(&guard);
    return code;
}

void lmdb_count_access(void)
{
    enum { ACCESSES_PER_REPORT = 4 };
    static thread_local unsigned accesses;
    if (++accesses % ACCESSES_PER_REPORT == 0) progress_report();
}

int lmdb_entry_get(MDB_txn *txn, MDB_dbi database, MDB_val *key, MDB_val *stored)
{
    lmdb_count_access();
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return MDB_CORRUPTED;
    int code = mdb_get(txn, database, key, stored);
    fault_guard_end(&guard);
    return code;
}

int lmdb_cursor_new(MDB_txn *txn, MDB_dbi database, MDB_cursor **cursor_out)
{
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return MDB_CORRUPTED;
    MDB_stat ignored;
    /* reads the database's record, which opening a cursor would do with memory in its hands */
    int code = mdb_stat(txn, database, &ignored);
    if (code == MDB_SUCCESS) code = mdb_cursor_open(txn, database, cursor_out);
    fault_guard_end(&guard);
    return code;
}

/* Keys that do not rise come from pages in a circle or in disorder, and a walk over them need not end. */
static int check_order(struct bytes before, MDB_val key, MDB_cursor_op move)
{
    if (move != MDB_NEXT && move != MDB_SET_RANGE) return MDB_SUCCESS;
    int order = bytes_compare(bytes_of_val(key), before);
    return order < 0 || (order == 0 && move == MDB_NEXT) ? MDB_CORRUPTED : MDB_SUCCESS;
}

/* With MDB_NEXT *key is where the cursor was. */
int lmdb_cursor_move(MDB_cursor *cursor, MDB_val *key, MDB_val *stored, MDB_cursor_op move)
{
    lmdb_count_access();
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return MDB_CORRUPTED;
    struct bytes before = bytes_of_val(*key);
    int code = mdb_cursor_get(cursor, key, stored, move);
    if (code == MDB_SUCCESS) code = check_order(before, *key, move);
    fault_guard_end(&guard);
    return code;
}

/* ---- reading */

static enum err lmdb_read_begin(struct kv *kv, struct kv_read **read_out)
{
    struct kv_read *read = calloc(1, sizeof *read + kv->range_count * sizeof *read->roots);
    if (read == NULL) return ERR_NOMEM;
    read->kv = kv;
    read->decompressor.values.folder = kv->folder;
    snapshot_enter(kv);
    int code = lmdb_txn_begin(kv->env, &read->txn);
    if (code != MDB_SUCCESS) {
        snapshot_leave(kv);
        free(read);
        return lmdb_err(code);
    }
    read->active = true;
    *read_out = read;
    return OK;
}

/* Back to one transaction. */
static void forget_spoiled(struct kv_read *read)
{
    if (read->spoiled == NULL) return;
    mdb_txn_abort(read->txn);
    read->txn = read->spoiled;
    read->spoiled = NULL;
}

static void lmdb_read_reset(struct kv_read *read)
{
    if (!read->active) return;
    forget_spoiled(read);
    mdb_txn_reset(read->txn);
    read->active = false;
    value_arena_reset(&read->decompressor.values);
    read->pages.map = NULL; /* it may move now */
    snapshot_leave(read->kv);
}

static enum err lmdb_read_renew(struct kv_read *read)
{
    lmdb_read_reset(read);
    snapshot_enter(read->kv);
    int code = txn_renew(read->txn);
    if (code != MDB_SUCCESS) {
        snapshot_leave(read->kv);
        return lmdb_err(code);
    }
    read->active = true;
    return OK;
}

static void lmdb_read_end(struct kv_read *read)
{
    if (read == NULL) return;
    forget_spoiled(read);
    mdb_txn_abort(read->txn);
    if (read->active) snapshot_leave(read->kv);
    decompressor_deinit(&read->decompressor);
    free(read);
}

static struct decompressor *lmdb_decompressor(struct kv_read *read)
{
    return &read->decompressor;
}

/* The transaction has met a bad page: what is asked next is read in another. Without one (no room for readers) the
 * rest of this snapshot answers errors. */
static void read_again(struct kv_read *read)
{
    MDB_txn *again;
    if (read->spoiled != NULL) {
        mdb_txn_reset(read->txn);
        (void)!txn_renew(read->txn); /* as above */
    } else if (lmdb_txn_begin(read->kv->env, &again) == MDB_SUCCESS) {
        read->spoiled = read->txn;
        read->txn = again;
    }
}

/* What a read came to. `database` as in lmdb_note_unreadable(). */
static enum err read_result(struct kv_read *read, uint32_t database, int code)
{
    enum err err = lmdb_err(code);
    if (err != ERR_UNREADABLE) return err;
    /* a transaction that was spoiled before says nothing of this database */
    if (code != MDB_BAD_TXN) lmdb_note_unreadable(read->kv, database);
    read_again(read);
    return err;
}

/* A large value that is not in memory is read ahead of its checksum, not by a page fault for each 4 KiB. */
static void value_ahead(MDB_val stored)
{
    enum { LARGE = 32 << 10, STEP = 128 << 10 };
    if (stored.mv_size < LARGE) return;
    uint8_t *at = lmdb_memory_page(stored.mv_data);
    const uint8_t *end = (uint8_t *)stored.mv_data + stored.mv_size;
    /* of a longer piece the system reads only the begin */
    for (; at < end; at += STEP)
        (void)madvise(at, end - at < STEP ? (size_t)(end - at) : STEP, MADV_WILLNEED);
}

/* The value an entry has; its checksum reads every byte of it. */
enum err lmdb_decode(uint16_t range, struct bytes key, MDB_val stored, struct value *value_out)
{
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return ERR_CORRUPT;
    value_ahead(stored);
    enum err err = kv_value_decode(range, key, bytes_of_val(stored), value_out);
    if (err != OK) *value_out = (struct value){.version = kv_value_version(bytes_of_val(stored))};
    fault_guard_end(&guard);
    return err;
}

static enum err lmdb_get(
    struct kv_read *read, uint16_t range, struct bytes key, struct value *value_out)
{
    ASSERT(read->active);
    ASSERT(range < read->kv->range_count);
    uint8_t at[KEY_NAME_MAX];
    MDB_val name = val_of(lmdb_name(key, at)), stored;
    int code = lmdb_entry_get(read->txn, read->kv->ranges[range], &name, &stored);
    if (code != MDB_SUCCESS) return read_result(read, range, code);
    TRY(lmdb_decode(range, bytes_of_val(name), stored, value_out));
    return lmdb_unpack(read, NULL, value_out);
}

enum err lmdb_read_result(struct kv_read *read, uint32_t database, int code)
{
    return read_result(read, database, code);
}

static enum err lmdb_has(
    struct kv_read *read, uint16_t range, struct bytes key, int64_t *expires_ms_out)
{
    ASSERT(read->active);
    ASSERT(range < read->kv->range_count);
    uint8_t at[KEY_NAME_MAX];
    MDB_val name = val_of(lmdb_name(key, at)), stored;
    int code = lmdb_entry_get(read->txn, read->kv->ranges[range], &name, &stored);
    if (code != MDB_SUCCESS) return read_result(read, range, code);
    if (expires_ms_out != NULL) *expires_ms_out = kv_value_expires(bytes_of_val(stored));
    return OK;
}

/* A meta value is stored behind u32 crc32c of its name and itself. */
uint32_t lmdb_meta_checksum(const char *name, struct bytes value)
{
    return crc32c(crc32c(0, name, strlen(name)), value.at, value.size);
}

static enum err meta_read(
    MDB_txn *txn, const struct kv *kv, const char *name, struct bytes *value_out)
{
    MDB_val key = val_of(bytes_of_text(name)), stored;
    int code = lmdb_entry_get(txn, kv->meta, &key, &stored);
    if (code != MDB_SUCCESS) return lmdb_err(code);
    if (stored.mv_size < META_FRONT || stored.mv_size > META_MAX) return ERR_CORRUPT;
    struct bytes value =
        bytes_of((const uint8_t *)stored.mv_data + META_FRONT, stored.mv_size - META_FRONT);
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return ERR_CORRUPT;
    bool is_sound = load_u32(stored.mv_data) == lmdb_meta_checksum(name, value);
    fault_guard_end(&guard);
    if (!is_sound) return ERR_CORRUPT;
    *value_out = value;
    return OK;
}

static enum err lmdb_meta_get(struct kv_read *read, const char *name, struct bytes *value_out)
{
    ASSERT(read->active);
    enum err err = meta_read(read->txn, read->kv, name, value_out);
    if (err != ERR_UNREADABLE) return err;
    return read_result(read, read->kv->range_count + OTHER_META, MDB_CORRUPTED);
}

enum err lmdb_sum_read(MDB_txn *txn, const struct kv *kv, uint16_t range, uint64_t *sum_out)
{
    char name[32];
    struct bytes value;
    *sum_out = 0;
    snprintf(name, sizeof name, SUM_FORMAT, (unsigned)range);
    enum err err = meta_read(txn, kv, name, &value);
    if (err == ERR_NOT_FOUND) return OK; /* nothing was ever written to the range */
    if (err == OK && value.size != sizeof *sum_out) err = ERR_CORRUPT;
    if (err == OK) *sum_out = load_u64(value.at);
    return err;
}

uint64_t lmdb_saved_read(MDB_txn *txn, const struct kv *kv, uint16_t range)
{
    char name[32];
    struct bytes value = {0};
    snprintf(name, sizeof name, SAVED_FORMAT, (unsigned)range);
    return meta_read(txn, kv, name, &value) == OK && value.size == 8 ? load_u64(value.at) : 0;
}

static enum err lmdb_sum(struct kv_read *read, uint16_t range, uint64_t *sum_out)
{
    ASSERT(read->active);
    return lmdb_sum_read(read->txn, read->kv, range, sum_out);
}

static enum err lmdb_cursor_open(struct kv_read *read, uint16_t range, void **cursor_out)
{
    ASSERT(read->active);
    ASSERT(range < read->kv->range_count);
    struct cursor *cursor = calloc(1, sizeof *cursor);
    if (cursor == NULL) return ERR_NOMEM;
    cursor->read = read;
    cursor->range = range;
    int code = lmdb_cursor_new(read->txn, read->kv->ranges[range], &cursor->lmdb);
    if (code != MDB_SUCCESS) {
        free(cursor);
        return read_result(read, range, code);
    }
    *cursor_out = cursor;
    return OK;
}

/* The checksum reads every byte, so a walk waits for memory. LMDB fills a page from its end: the
 * entries that follow lie below this one, mostly. Only a hint, to addresses that may be anything. */
static void entry_prefetch(MDB_val key, MDB_val stored, size_t skim)
{
    enum { AHEAD = 4, LINE = 64, LARGE = 1024 };
    size_t size = key.mv_size + stored.mv_size;
    if (size > LARGE || (skim != 0 && stored.mv_size > skim)) return;
    uintptr_t at = (uintptr_t)key.mv_data - AHEAD * size;
    for (size_t line = 0; line < 2 * size; line += LINE)
        prefetch_line((const void *)(at + line));
}

/* Whether a walk has just come to the key's page: it is the one that the page names first. For pages in the map. */
static bool begins_page(const uint8_t *key)
{
    enum { PAGE = 4096, FIRST = 16, NODE_FRONT = 8 };
    size_t offset = (uintptr_t)key % PAGE;
    return load_u16(key - offset + FIRST) + (size_t)NODE_FRONT == offset;
}

/* A walk that skims reads the front of each entry of a leaf, and then mostly the next page of the file. */
static void leaf_prefetch(const uint8_t *key)
{
    enum { PAGE = 4096, LOWER = 12, FIRST = 16, NODES_MANY = 16, NODES_MAX = 64 };
    const uint8_t *page = key - (uintptr_t)key % PAGE;
    for (size_t at = FIRST; at < load_u16(page + LOWER) && at < FIRST + 2 * NODES_MAX; at += 2)
        prefetch_line(page + load_u16(page + at) + CACHE_LINE / 4);
    bool is_dense = load_u16(page + LOWER) >= FIRST + 2 * NODES_MANY; /* most lines have a front */
    prefetch_bytes(page + PAGE, is_dense ? PAGE - 1 : 0);
}

static __attribute__((noinline)) void go_on(struct cursor *cursor)
{
    const struct kv_read *read = cursor->read;
    lmdb_walk_on(&cursor->walk, read->txn, read->kv, cursor->range, bytes_of_val(cursor->key));
}

/* A page could not be read or makes no sense: the cursor does not come behind it. */
static enum err cursor_failed(struct cursor *cursor, int code)
{
    enum err err = read_result(cursor->read, cursor->range, code);
    cursor->lost = err == ERR_UNREADABLE;
    return err;
}

static inline __attribute__((always_inline)) enum err read_value(
    struct cursor *cursor, struct bytes name, MDB_val stored, struct value *value_out)
{
    struct bytes bytes = bytes_of_val(stored);
    cursor->stored = stored;
    if (cursor->skim.size != 0 && kv_value_skim(&cursor->skim, bytes, value_out)) return OK;
    value_ahead(stored);
    enum err err = kv_value_decode(cursor->range, name, bytes, value_out);
    if (err == OK) err = lmdb_unpack(cursor->read, &cursor->plain, value_out);
    if (err != OK) *value_out = (struct value){.version = kv_value_version(bytes)};
    return err;
}

/* Within a section, and inline for each kind of move, since walks are judged by each nanosecond. *err_out is the
 * value's. AT_LONG_NAME: nothing is read yet. */
static inline __attribute__((always_inline)) int read_entry(struct cursor *cursor,
    MDB_cursor_op move, struct bytes *key_out, struct value *value_out, enum err *err_out)
{
    MDB_val stored = {0};
    struct bytes before = bytes_of_val(cursor->key);
    int code = mdb_cursor_get(cursor->lmdb, &cursor->key, &stored, move);
    if (code != MDB_SUCCESS) return code;
    if (cursor->key.mv_size == 0 || cursor->key.mv_size > KEY_NAME_MAX) return MDB_CORRUPTED;
    bool other_page = move != MDB_NEXT || begins_page(cursor->key.mv_data);
    if (other_page && check_order(before, cursor->key, move) != MDB_SUCCESS) return MDB_CORRUPTED;
    cursor->has_new_page = other_page || stored.mv_size > KV_PAGE_SIZE / 2;
    if (other_page && cursor->walk.next-- == 0) go_on(cursor);
    if (other_page && cursor->skim.size != 0) leaf_prefetch(cursor->key.mv_data);
    if (lmdb_is_long(bytes_of_val(cursor->key))) return AT_LONG_NAME;
    cursor->arrived = true;
    if (move == MDB_NEXT) entry_prefetch(cursor->key, stored, cursor->skim.size);
    *key_out = bytes_of_val(cursor->key);
    *err_out = read_value(cursor, *key_out, stored, value_out);
    return MDB_SUCCESS;
}

/* The cursor has come to a long name: to the first key with its head that is not below `from`. */
static int enter_long(struct cursor *cursor, struct bytes from)
{
    const struct kv *kv = cursor->read->kv;
    if (cursor->key.mv_size != KEY_NAME_MAX || !kv->has_pieces) return MDB_CORRUPTED;
    if (cursor->long_walk == NULL) cursor->long_walk = calloc(1, sizeof *cursor->long_walk);
    struct lmdb_long_walk *walk = cursor->long_walk;
    if (walk == NULL) return ENOMEM;
    if (walk->pieces == NULL) {
        int code = lmdb_cursor_new(mdb_cursor_txn(cursor->lmdb), kv->pieces, &walk->pieces);
        if (code != MDB_SUCCESS) return code;
    }
    struct bytes head = bytes_of(cursor->key.mv_data, KEY_PIECE);
    return lmdb_long_seek(walk, cursor->range, bytes_have_prefix(from, head) ? from : head);
}

/* As read_entry(), after a move of the walk through long keys that came to `code`. */
static int read_long(struct cursor *cursor, int code, struct bytes *key_out,
    struct value *value_out, enum err *err_out)
{
    uint8_t *at = cursor->name;
    cursor->in_long = false;
    while (code == MDB_NOTFOUND) {
        cursor->key = val_of(bytes_of(at, lmdb_behind_head(bytes_of_val(cursor->key), at)));
        code = cursor->key.mv_size == 0
            ? MDB_NOTFOUND
            : read_entry(cursor, MDB_SET_RANGE, key_out, value_out, err_out);
        if (code != AT_LONG_NAME) return code;
        code = enter_long(cursor, bytes_of(NULL, 0));
    }
    if (code != MDB_SUCCESS) return code;
    const struct lmdb_path *path = &cursor->long_walk->path;
    MDB_val name = val_of(lmdb_path_name(path, at)), stored = {0};
    code = mdb_get(mdb_cursor_txn(cursor->lmdb), mdb_cursor_dbi(cursor->lmdb), &name, &stored);
    /* a value that is missing is a damaged one: its name was changed */
    if (code != MDB_SUCCESS && code != MDB_NOTFOUND) return code;
    cursor->in_long = cursor->arrived = true;
    *key_out = path->key;
    *err_out = read_value(cursor, bytes_of_val(name), stored, value_out);
    return MDB_SUCCESS;
}

/* A fault is one of the value, or of pages on the way to it. */
static enum err cursor_fault(struct cursor *cursor)
{
    return cursor->arrived ? ERR_CORRUPT : cursor_failed(cursor, MDB_CORRUPTED);
}

static enum err lmdb_cursor_seek(
    void *ctx, struct bytes from, struct bytes *key_out, struct value *value_out)
{
    struct cursor *cursor = ctx;
    struct fault_guard guard;
    enum err err;
    if (cursor->lost) return ERR_UNREADABLE;
    uint8_t lowest[KEY_PIECE + 1];
    cursor->key = val_of(lmdb_is_long(from) ? lmdb_lowest_name(from, lowest) : from);
    cursor->walk = (struct lmdb_walk){.next = 1};
    cursor->arrived = cursor->in_long = false;
    lmdb_count_access();
    if (FAULT_CAUGHT(&guard)) return cursor_fault(cursor);
    int code =
        read_entry(cursor, from.size == 0 ? MDB_FIRST : MDB_SET_RANGE, key_out, value_out, &err);
    if (code == AT_LONG_NAME)
        code = read_long(cursor, enter_long(cursor, from), key_out, value_out, &err);
    fault_guard_end(&guard);
    return code == MDB_SUCCESS ? err : cursor_failed(cursor, code);
}

static enum err lmdb_cursor_next(void *ctx, struct bytes *key_out, struct value *value_out)
{
    struct cursor *cursor = ctx;
    struct fault_guard guard;
    enum err err;
    if (cursor->lost) return ERR_UNREADABLE;
    cursor->arrived = false;
    if (cursor->has_new_page) lmdb_count_access();
    if (FAULT_CAUGHT(&guard)) return cursor_fault(cursor);
    int code = cursor->in_long
        ? read_long(cursor, lmdb_long_next(cursor->long_walk), key_out, value_out, &err)
        : read_entry(cursor, MDB_NEXT, key_out, value_out, &err);
    if (code == AT_LONG_NAME)
        code = read_long(cursor, enter_long(cursor, bytes_of(NULL, 0)), key_out, value_out, &err);
    fault_guard_end(&guard);
    return code == MDB_SUCCESS ? err : cursor_failed(cursor, code);
}

static void lmdb_cursor_skim(void *ctx, struct kv_skim skim)
{
    ((struct cursor *)ctx)->skim = skim;
}

static enum err lmdb_cursor_check(void *ctx, size_t size)
{
    struct cursor *cursor = ctx;
    struct value value;
    ASSERT(cursor->arrived);
    if (cursor->stored.mv_size > size) return OK;
    struct bytes name =
        cursor->in_long ? bytes_of(cursor->name, KEY_NAME_MAX) : bytes_of_val(cursor->key);
    return lmdb_decode(cursor->range, name, cursor->stored, &value);
}

static void lmdb_cursor_close(void *ctx)
{
    struct cursor *cursor = ctx;
    if (cursor == NULL) return;
    mdb_cursor_close(cursor->lmdb);
    if (cursor->long_walk != NULL) mdb_cursor_close(cursor->long_walk->pieces);
    free(cursor->long_walk);
    buffer_deinit(&cursor->plain);
    free(cursor);
}

static enum err lmdb_behind(struct kv_read *read, uint16_t range, struct bytes key,
    uint8_t at[KEY_SIZE_MAX_STORED], size_t *size_out)
{
    ASSERT(read->active);
    return read_result(
        read, range, lmdb_walk_behind(read->txn, read->kv, range, key, at, size_out));
}

MDB_val lmdb_expiry_name(uint8_t at[EXPIRY_FRONT + KEY_NAME_MAX], struct kv_expiry expiry)
{
    ASSERT(expiry.key.size <= KEY_NAME_MAX);
    store_u64_be(at, (uint64_t)expiry.ms);
    store_u16_be(at + 8, expiry.range);
    if (expiry.key.size > 0) memcpy(at + EXPIRY_FRONT, expiry.key.at, expiry.key.size);
    return (MDB_val){.mv_size = EXPIRY_FRONT + expiry.key.size, .mv_data = at};
}

static enum err lmdb_expired(struct kv_read *read, struct kv_expiry from, int64_t until,
    bool (*each)(void *ctx, uint16_t range, struct bytes key, int64_t expires_ms), void *ctx)
{
    ASSERT(read->active);
    uint32_t database = read->kv->range_count + OTHER_EXPIRY;
    MDB_cursor *cursor;
    int code = lmdb_cursor_new(read->txn, read->kv->expiry, &cursor);
    if (code != MDB_SUCCESS) return read_result(read, database, code);
    uint8_t start[EXPIRY_FRONT + KEY_NAME_MAX], long_key[KEY_SIZE_MAX_STORED];
    if (from.ms < 1) from = (struct kv_expiry){.ms = 1};
    from.key = lmdb_name(from.key, long_key);
    MDB_val name = lmdb_expiry_name(start, from), stored;
    code = lmdb_cursor_move(cursor, &name, &stored, MDB_SET_RANGE);
    while (code == MDB_SUCCESS) {
        const uint8_t *at = name.mv_data;
        if (name.mv_size < EXPIRY_FRONT || name.mv_size > EXPIRY_FRONT + KEY_NAME_MAX) {
            code = MDB_CORRUPTED;
            break;
        }
        int64_t expires_ms = (int64_t)load_u64_be(at);
        struct bytes key = bytes_of(at + EXPIRY_FRONT, name.mv_size - EXPIRY_FRONT);
        if (expires_ms > until) break;
        if (lmdb_is_long(key)) code = lmdb_long_join(&key, stored, long_key);
        if (code != MDB_SUCCESS || !each(ctx, load_u16_be(at + 8), key, expires_ms)) break;
        code = lmdb_cursor_move(cursor, &name, &stored, MDB_NEXT);
    }
    mdb_cursor_close(cursor);
    return code == MDB_NOTFOUND ? OK : read_result(read, database, code);
}

/* ---- opening */

static size_t map_size_for(const struct kv *kv, uint64_t wanted)
{
    if (wanted > 0) return round_up((size_t)wanted, 4096);
    struct statvfs status;
    uint64_t size = 0;
    if (fstatvfs(kv->folder_fd, &status) == 0) size = (uint64_t)status.f_blocks * status.f_frsize;
    return (size_t)((size / GIB + 1) * GIB);
}

static int env_map(MDB_env *env, const char *folder, unsigned flags)
{
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return MDB_CORRUPTED;
    int code = mdb_env_open(env, folder, flags, 0600);
    fault_guard_end(&guard);
    return code;
}

static enum err env_open(struct kv *kv, const struct kv_config *config)
{
    unsigned flags = MDB_NOTLS | MDB_NORDAHEAD | (config->read_only ? MDB_RDONLY : 0);
    size_t map_size = map_size_for(kv, config->map_size);
    if (!config->read_only) TRY(lmdb_allocate_lock_file(kv));
    fault_setup();
    for (;;) {
        int code = mdb_env_create(&kv->env);
        if (code != MDB_SUCCESS) return lmdb_err(code);
        code = mdb_env_set_assert(kv->env, on_lmdb_assert);
        if (code == MDB_SUCCESS) code = mdb_env_set_mapsize(kv->env, map_size);
        if (code == MDB_SUCCESS) code = mdb_env_set_maxdbs(kv->env, config->ranges + OTHER_MAIN);
        if (code == MDB_SUCCESS) code = mdb_env_set_maxreaders(kv->env, READERS_MAX);
        if (code == MDB_SUCCESS) code = env_map(kv->env, config->folder, flags);
        if (code == MDB_SUCCESS) return OK;
        mdb_env_close(kv->env);
        kv->env = NULL;
        /* the address space may be limited (ulimit -v, containers) */
        if (code != ENOMEM || config->map_size > 0 || map_size <= (64 << 20)) {
            log_error("cannot open the store", "path=%s reason=\"%s\"", config->folder,
                mdb_strerror(code));
            return lmdb_err(code);
        }
        map_size /= 2;
    }
}

static int format_check(struct kv *kv, MDB_txn *txn, bool create)
{
    uint8_t format[4];
    store_u32(format, FORMAT);
    MDB_val name = val_of(bytes_of_text("format"));
    MDB_val value = {.mv_size = sizeof format, .mv_data = format}, stored;
    if (create) return mdb_put(txn, kv->meta, &name, &value, 0);
    int code = mdb_get(txn, kv->meta, &name, &stored);
    if (code != MDB_SUCCESS) return code;
    bool ours = stored.mv_size == 4 && load_u32(stored.mv_data) == FORMAT;
    return ours ? MDB_SUCCESS : MDB_VERSION_MISMATCH;
}

/* The order that LMDB has by itself. It searches a page whose count of entries is damaged for ever. */
static int compare_keys(const MDB_val *a, const MDB_val *b)
{
    fault_step();
    return bytes_compare(bytes_of_val(*a), bytes_of_val(*b));
}

static int database_in(MDB_txn *txn, const char *name, unsigned create, MDB_dbi *handle_out)
{
    int code = mdb_dbi_open(txn, name, create, handle_out);
    return code == MDB_SUCCESS ? mdb_set_compare(txn, *handle_out, compare_keys) : code;
}

/* For a database that older versions did not have. */
static int newer_database_in(
    MDB_txn *txn, enum other other, unsigned create, MDB_dbi *handle_out, bool *exists_out)
{
    int code = database_in(txn, other_names[other], create, handle_out);
    *exists_out = code == MDB_SUCCESS;
    return code == MDB_NOTFOUND ? MDB_SUCCESS : code;
}

static int databases_in(struct kv *kv, MDB_txn *txn, unsigned create, bool *lacks_last_out)
{
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return MDB_CORRUPTED;
    int code = database_in(txn, NULL, 0, &kv->main);
    if (code == MDB_SUCCESS) code = database_in(txn, "meta", create, &kv->meta);
    if (code == MDB_SUCCESS) code = format_check(kv, txn, create != 0);
    if (code == MDB_SUCCESS) code = database_in(txn, "expiry", create, &kv->expiry);
    if (code == MDB_SUCCESS) code = database_in(txn, "counts", create, &kv->counts);
    for (uint32_t range = 0; range < kv->range_count && code == MDB_SUCCESS; range++) {
        char name[16];
        lmdb_database_name(kv, range, name);
        fault_steps_anew(); /* each is a search of its own */
        code = database_in(txn, name, create, &kv->ranges[range]);
        *lacks_last_out = code == MDB_NOTFOUND && range > 0 && range + 1 == kv->range_count;
    }
    if (code == MDB_SUCCESS)
        code = newer_database_in(txn, OTHER_PIECES, create, &kv->pieces, &kv->has_pieces);
    if (code == MDB_SUCCESS)
        code = newer_database_in(txn, OTHER_MARKERS, create, &kv->markers, &kv->has_markers);
    if (code == MDB_SUCCESS)
        code = newer_database_in(txn, OTHER_BLOCKS, create, &kv->blocks, &kv->has_blocks);
    fault_guard_end(&guard);
    return code;
}

static int database_add(struct kv *kv, uint32_t database)
{
    MDB_txn *txn;
    MDB_dbi handle;
    char name[16];
    lmdb_database_name(kv, database, name);
    int code = mdb_txn_begin(kv->env, NULL, 0, &txn);
    if (code != MDB_SUCCESS) return code;
    code = mdb_dbi_open(txn, name, MDB_CREATE, &handle);
    if (code == MDB_SUCCESS) return mdb_txn_commit(txn);
    mdb_txn_abort(txn);
    return code;
}

/* They are made in one transaction, so a file has all of them or none: one that misses some is not ours, or damaged,
 * and is not filled up with empty ones. But for the last one, if the caller says that it may be missing,
 * and those of pieces, markers and blocks, which older versions did not have. */
static enum err databases_open(struct kv *kv, bool grows)
{
    MDB_txn *txn;
    MDB_stat stat;
    bool lacks_last = false;
    int code = lmdb_txn_begin(kv->env, &txn);
    if (code != MDB_SUCCESS) return lmdb_err(code);
    bool fresh = mdb_env_stat(kv->env, &stat) == MDB_SUCCESS && stat.ms_entries == 0;
    if (fresh && !kv->read_only) {
        mdb_txn_abort(txn);
        code = mdb_txn_begin(kv->env, NULL, 0, &txn);
        if (code != MDB_SUCCESS) return lmdb_err(code);
    }
    code = databases_in(kv, txn, fresh && !kv->read_only ? MDB_CREATE : 0, &lacks_last);
    if (code != MDB_SUCCESS) {
        mdb_txn_abort(txn);
        if (lacks_last && grows) {
            code = database_add(kv, kv->range_count - 1);
            return code == MDB_SUCCESS ? databases_open(kv, false) : lmdb_err(code);
        }
        if (code != MDB_NOTFOUND) return lmdb_err(code);
        return fresh ? ERR_NOT_FOUND : lacks_last ? ERR_GAP : ERR_CORRUPT;
    }
    if (!(kv->has_pieces && kv->has_markers && kv->has_blocks) && !kv->read_only) {
        mdb_txn_abort(txn);
        enum other missing = !kv->has_pieces ? OTHER_PIECES : !kv->has_markers ? OTHER_MARKERS : OTHER_BLOCKS;
        code = database_add(kv, kv->range_count + missing);
        return code == MDB_SUCCESS ? databases_open(kv, false) : lmdb_err(code);
    }
    /* in a read transaction too this is what keeps the handles */
    return lmdb_err(mdb_txn_commit(txn));
}

/* Left by write_lost(). */
static enum err mark_check(struct kv *kv)
{
    char sentence[4400] = "";
    int mark = openat(kv->folder_fd, MARK_FILE, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    if (mark < 0) return errno == ENOENT ? OK : err_from_errno(errno);
    ssize_t size = read(mark, sentence, sizeof sentence - 1);
    close(mark);
    sentence[size > 0 ? strcspn(sentence, "\n") : 0] = '\0';
    log_error("the store was found damaged before; restore a backup or, if duramen verify finds "
              "nothing now, delete the file that marks it",
        "mark=%s/" MARK_FILE " said=\"%s\"", kv->folder, sentence);
    return ERR_CORRUPT;
}

/* Makes the file before LMDB does, which would give it the pages of this machine's memory. */
static enum err file_prepare(const struct kv *kv)
{
    bool made = false;
    int file = openat(kv->folder_fd, FAULT_FILE, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (file < 0) return err_from_errno(errno);
    enum err err = lmdb_pages_create(file, &made);
    close(file);
    /* what was said of another one: older programs took its pages for damaged */
    if (made) (void)unlinkat(kv->folder_fd, MARK_FILE, 0);
    return err;
}

static enum err folder_prepare(struct kv *kv, const struct kv_config *config)
{
    kv->folder = strdup(config->folder);
    if (kv->folder == NULL) return ERR_NOMEM;
    bool make = config->create && !config->read_only;
    if (make && mkdir(config->folder, 0700) != 0 && errno != EEXIST) return err_from_errno(errno);
    kv->folder_fd = file_open_folder(AT_FDCWD, config->folder);
    if (kv->folder_fd < 0) return err_from_errno(errno);
    if (flock(kv->folder_fd, LOCK_EX | LOCK_NB) != 0)
        return errno == EWOULDBLOCK ? ERR_BUSY : err_from_errno(errno);
    if (!make && faccessat(kv->folder_fd, FAULT_FILE, F_OK, 0) != 0) return err_from_errno(errno);
    if (make) in_place_mark(kv->folder_fd);
    if (make) TRY(file_prepare(kv));
    return kv->read_only ? OK : mark_check(kv);
}

static void lmdb_close(struct kv *kv)
{
    if (kv == NULL) return;
    ASSERT(atomic_load(&kv->active) == 0);
    compression_close(kv->compression);
    if (kv->env != NULL) mdb_env_close(kv->env);
    if (kv->folder_fd >= 0) close(kv->folder_fd);
    if (kv->direct_file >= 0) close(kv->direct_file);
    for (int i = 0; i < WRITERS_MAX; i++)
        lmdb_write_free(&kv->writes[i]);
    pthread_mutex_destroy(&kv->writer);
    pthread_cond_destroy(&kv->changed);
    pthread_mutex_destroy(&kv->lock);
    free(kv->ranges);
    free(kv->unreadable);
    free(kv->folder);
    free(kv);
}

/* After a power cut the names of its files must be there, and its own. */
static enum err sync_names(const struct kv *kv)
{
    return fsync(kv->folder_fd) == 0 ? file_sync_folder(kv->folder_fd, "..")
                                     : err_from_errno(errno);
}

static enum err lmdb_open(const struct kv_config *config, struct kv **kv_out)
{
    ASSERT(config->ranges >= 1 && config->ranges <= UINT16_MAX + 1u);
    TRY(lmdb_long_setup());
    struct kv *kv = calloc(1, sizeof *kv);
    if (kv == NULL) return ERR_NOMEM;
    kv->folder_fd = kv->direct_file = -1;
    kv->read_only = config->read_only;
    kv->range_count = config->ranges;
    pthread_mutex_init(&kv->writer, NULL);
    pthread_mutex_init(&kv->lock, NULL);
    pthread_cond_init(&kv->changed, NULL);
    kv->ranges = calloc(config->ranges, sizeof *kv->ranges);
    kv->unreadable = calloc(config->ranges + OTHERS, sizeof *kv->unreadable);
    enum err err =
        kv->ranges == NULL || kv->unreadable == NULL ? ERR_NOMEM : folder_prepare(kv, config);
    if (err == OK) err = env_open(kv, config);
    if (err == OK) {
        /* slots of processes that died; on failure they only cost file space */
        int dead = 0;
        (void)mdb_reader_check(kv->env, &dead);
        (void)mdb_env_get_fd(kv->env, &kv->file); /* an open environment has one */
        kv->direct_file = openat(kv->folder_fd, "data.mdb", O_RDONLY | O_DIRECT | O_CLOEXEC);
        err = databases_open(kv, config->grows && !config->read_only);
    }
    if (err == OK)
        err = compression_open(&kv_lmdb, kv, COMPRESSION_DICTIONARY_SIZE, &kv->compression);
    if (err == OK && config->create && !config->read_only) err = sync_names(kv);
    if (err != OK) {
        lmdb_close(kv);
        return err == ERR_UNREADABLE ? ERR_CORRUPT : err;
    }
    *kv_out = kv;
    return OK;
}

static struct compression *lmdb_compression(struct kv *kv)
{
    return kv->compression;
}

const struct kv_ops kv_lmdb = {
    .name = "lmdb",
    .open = lmdb_open,
    .close = lmdb_close,
    .compression = lmdb_compression,
    .read_begin = lmdb_read_begin,
    .read_reset = lmdb_read_reset,
    .read_renew = lmdb_read_renew,
    .read_end = lmdb_read_end,
    .decompressor = lmdb_decompressor,
    .get = lmdb_get,
    .get_batch = lmdb_get_batch,
    .probe = lmdb_probe,
    .random_key = lmdb_random_key,
    .is_in_memory = lmdb_is_in_memory,
    .fetch = lmdb_fetch,
    .read_ahead = lmdb_read_ahead,
    .direct_file = lmdb_direct_file,
    .has_waited = lmdb_has_waited,
    .has = lmdb_has,
    .has_marker = lmdb_has_marker,
    .count = lmdb_count,
    .counts = lmdb_counts,
    .meta_get = lmdb_meta_get,
    .sum = lmdb_sum,
    .size = lmdb_size,
    .cursor_open = lmdb_cursor_open,
    .cursor_seek = lmdb_cursor_seek,
    .cursor_next = lmdb_cursor_next,
    .cursor_close = lmdb_cursor_close,
    .cursor_skim = lmdb_cursor_skim,
    .cursor_check = lmdb_cursor_check,
    .behind = lmdb_behind,
    .expired = lmdb_expired,
    .block_get = lmdb_block_get,
    .block_seek = lmdb_block_seek,
    .block_admit = lmdb_block_admit,
    .block_damaged = lmdb_block_damaged,
    .write_begin = lmdb_write_begin,
    .put = lmdb_put,
    .put_packed = lmdb_put_packed,
    .del = lmdb_del,
    .mark = lmdb_mark,
    .replaced = lmdb_replaced,
    .defer_expiry = lmdb_defer_expiry,
    .change_expiry = lmdb_change_expiry,
    .clear = lmdb_clear,
    .range_reset = lmdb_range_reset,
    .repack = lmdb_repack,
    .scatter = lmdb_scatter,
    .block_put = lmdb_block_put,
    .block_del = lmdb_block_del,
    .meta_put = lmdb_meta_put,
    .meta_del = lmdb_meta_del,
    .commit = lmdb_commit,
    .abort = lmdb_abort,
    .stats = lmdb_stats,
    .growth = lmdb_growth,
    .available = lmdb_available,
    .reserve = lmdb_reserve,
    .release = lmdb_release,
    .give_back = lmdb_give_back,
    .failure = lmdb_failure,
};
