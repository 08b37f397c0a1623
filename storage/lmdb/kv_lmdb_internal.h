#ifndef STORAGE_LMDB_KV_LMDB_INTERNAL_H
#define STORAGE_LMDB_KV_LMDB_INTERNAL_H

#include <lmdb.h>
#include <pthread.h>
#include <stdatomic.h>

#include "base/array.h"
#include "storage/kv/compression.h"
#include "storage/kv/fault.h"
#include "storage/kv/kv.h"
#include "storage/lmdb/lmdb_pages.h"

/* Between kv_lmdb.c (opening, reading, the map) and kv_lmdb_write.c. The name of a key is what LMDB has in its
 * place: the key itself, unless it is long (kv_lmdb_long.c). */

enum {
    FORMAT = 2,
    READERS_MAX = 510,
    KEY_PIECE = KV_KEY_HEAD,
    KEY_PIECES_MAX = (KEY_SIZE_MAX_STORED + KEY_PIECE - 1) / KEY_PIECE,
    KEY_DIGEST = 20,
    KEY_NAME_MAX = KEY_PIECE + KEY_DIGEST, /* LMDB's 511 less the front of an expiry key */
    EXPIRY_FRONT = 10,
    INLINE_MAX = 1000, /* larger values have pages of their own; LMDB decides near 2 KiB */
    WRITERS_MAX = 8,
    COUNT_NAME = 4,
    GROW_WAIT_S = 10,
    META_FRONT = 4,
    META_MAX = 64 << 10,
    FREE_LISTS = 0, /* the MDB_dbi of LMDB's lists of free pages */
};
#define SUM_FORMAT "sum/%05u"
#define SAVED_FORMAT "saved/%05u"
/* In the store's folder: the last process ended because of damage, and this says where. */
#define MARK_FILE "damaged"
#define GIB (UINT64_C(1) << 30)

/* databases that are not of one range; behind the ranges in kv.unreadable */
enum other {
    OTHER_META,
    OTHER_EXPIRY,
    OTHER_COUNTS,
    OTHER_PIECES,
    OTHER_MARKERS,
    OTHER_BLOCKS,
    OTHER_MAIN,
    OTHER_FREE,
    OTHERS
};

/* what the write transaction knows of a range it has touched */
struct range_write {
    MDB_cursor *cursor; /* NULL: not in this transaction yet */
    struct lmdb_tree tree; /* as the transaction found it */
    size_t last_size; /* at least as great as the last key of the range; 0: the range is empty */
    uint8_t last[KEY_NAME_MAX];
    uint64_t sum; /* of the range, as it will be committed */
    int64_t saved; /* by compression, likewise */
    bool has_saved; /* the store has that number */
    bool sum_changed;
    bool sum_lost; /* a damaged value went, and nobody knows what it had added: count anew */
    uint16_t bucket; /* the bucket that `keys` is about: neighbours in key order share it */
    int64_t keys; /* came and went, not yet in kv_write.changes */
    int64_t expiring; /* the same of keys that expire */
};

struct count_change {
    uint16_t range;
    uint16_t bucket;
    int64_t by;
};

/* Entries that a write transaction has taken out, so that it adds keys only at the end of a leaf. */
struct lifted {
    const uint8_t *leaf; /* of the last inserts, as the transaction found it */
    uint32_t inserts;
    uint16_t range;
    struct buffer entries; /* u16 size of the name | u32 of the value | name | value */
};

/* A thread's, kept for its next transaction. */
struct kv_write {
    struct kv_front front;
    struct kv *kv;
    bool owned;
    pthread_t owner;
    MDB_txn *txn; /* NULL: no transaction */
    enum err failed; /* why it is gone */
    MDB_cursor *expiry;
    MDB_cursor *pieces;
    struct buffer *deferred; /* kv_ops.defer_expiry(); NULL: the index is changed at once */
    struct lifted lifted;
    struct decompressor decompressor; /* for marker_follow() */
    bool replaced; /* by the last put or del */
    struct lmdb_tree others[OTHERS]; /* as range_write.tree */
    struct range_write **ranges; /* by id; allocated at first use, kept */
    uint16_t *touched; /* ids of the ranges with a cursor */
    size_t touched_count;
    ARRAY(struct count_change) changes; /* in order of time */
};

struct kv {
    struct kv_front front;
    MDB_env *env;
    MDB_dbi meta;
    MDB_dbi expiry;
    MDB_dbi counts;
    MDB_dbi pieces;
    bool has_pieces; /* else it is read only, and of a version without long keys */
    MDB_dbi markers;
    bool has_markers; /* likewise */
    MDB_dbi blocks;
    bool has_blocks; /* likewise */
    MDB_dbi main; /* LMDB's own: a record for each of the others */
    MDB_dbi *ranges;
    struct lmdb_pages pages; /* for the write transaction */
    struct compression *compression;
    uint32_t range_count;
    bool read_only;
    int folder_fd, file, direct_file;
    char *folder;
    _Atomic enum err failure;
    atomic_bool *
        unreadable; /* by range id, then OTHERS: has pages that cannot be read, and that was said */
    pthread_mutex_t
        writer; /* held from the begin of a write transaction to its end, map growth included */
    struct kv_write writes[WRITERS_MAX];

    /* under `writer` */
    uint64_t
        reserved; /* behind its last page the file has blocks up to this offset, as far as is known */
    uint64_t lent; /* bytes given up for a transaction that is being repeated, */
    uint32_t lends; /* and how often it was */
    uint64_t loose; /* bytes that are left to the disk for the next one, which may need as many */
    bool loosened; /* since the last one they were */
    uint64_t room; /* what reserve() said last */
    _Atomic uint64_t size; /* of all pages, when room was last reserved */
    _Atomic uint64_t ahead; /* blocks that the file had behind its end then */
    _Atomic uint64_t available; /* those, and the free space of the disk then */

    atomic_int active; /* snapshots in use; -1 while the map moves */
    atomic_bool grow_waits;
    pthread_mutex_t lock;
    pthread_cond_t changed;
};

/* The root page of a range's tree in the snapshot with the id `txn`. */
struct lmdb_root {
    uint64_t txn, page;
    uint16_t depth;
};

struct kv_read {
    struct kv_front front;
    struct kv *kv;
    MDB_txn *txn;
    MDB_txn *
        spoiled; /* the first of this snapshot, if a bad page was met in it: holds what was borrowed */
    bool active;
    struct decompressor decompressor;
    long waits; /* of the thread, at the last lmdb_has_waited() */
    struct lmdb_pages pages; /* for lmdb_get_batch(); without a map: not known for this snapshot */
    struct lmdb_root roots[]; /* by range: as lmdb_get_batch() found them last */
};

/* The same bytes in LMDB's form and back; nothing is copied. */
static inline MDB_val val_of(struct bytes bytes)
{
    return (MDB_val){.mv_size = bytes.size, .mv_data = (void *)(uintptr_t)bytes.at};
}

static inline struct bytes bytes_of_val(MDB_val val)
{
    return bytes_of(val.mv_data, val.mv_size);
}

/* Makes a value plain that has passed its checksum; as compression_unpack(). */
static inline enum err lmdb_unpack(
    struct kv_read *read, struct buffer *scratch, struct value *value)
{
    if (!value->is_compressed) return OK;
    return compression_unpack(read->kv->compression, &read->decompressor, scratch, value);
}

/* LMDB's or the system's error as ours. */
enum err lmdb_err(int code);
/* The name of a database in LMDB. `database`: a range, or range_count + enum other. */
void lmdb_database_name(const struct kv *kv, uint32_t database, char name[16]);
/* A page of this database cannot be read: logged and counted the first time. `database` as above. */
void lmdb_note_unreadable(struct kv *kv, uint32_t database);
/* What a read came to, after which its snapshot can go on. `database` as above. */
enum err lmdb_read_result(struct kv_read *read, uint32_t database, int code);
/* Doubles the map; no write transaction may be open. False: it cannot grow now. */
bool lmdb_map_grow(struct kv *kv);

/* Call for each lookup, and each page of a walk. Any of them may wait for a slow disk, so a few count as a long loop
 * (base/progress.h). It calls back, so call it before FAULT_CAUGHT(). */
void lmdb_count_access(void);
/* A read-only mdb_txn_begin(), mdb_cursor_open(), mdb_get() and mdb_cursor_get(), which return MDB_CORRUPTED after a
 * fault (fault.h). */
int lmdb_txn_begin(MDB_env *env, MDB_txn **txn_out);
int lmdb_cursor_new(MDB_txn *txn, MDB_dbi database, MDB_cursor **cursor_out);
int lmdb_entry_get(MDB_txn *txn, MDB_dbi database, MDB_val *key, MDB_val *stored);
int lmdb_cursor_move(MDB_cursor *cursor, MDB_val *key, MDB_val *stored, MDB_cursor_op move);
/* The value of an entry; ERR_CORRUPT fills in its version as stored. */
enum err lmdb_decode(uint16_t range, struct bytes key, MDB_val stored, struct value *value_out);
/* Number of keys of a bucket, or with `bucket` NULL of the keys of the range that expire; the range's sum. 0 if
 * there is no record. */
int lmdb_count_get(
    MDB_txn *txn, const struct kv *kv, uint16_t range, const uint16_t *bucket, uint64_t *count_out);
enum err lmdb_sum_read(MDB_txn *txn, const struct kv *kv, uint16_t range, uint64_t *sum_out);
/* Bytes that compression saves in a range. It serves only estimates, so a damaged record counts as 0. */
uint64_t lmdb_saved_read(MDB_txn *txn, const struct kv *kv, uint16_t range);
/* The keys of records in the databases of counts and of expiry (docs/formats/store.md), written to `at`;
 * expiry.key is a name. */
MDB_val lmdb_count_name(uint8_t at[COUNT_NAME], uint16_t range, const uint16_t *bucket);
MDB_val lmdb_expiry_name(uint8_t at[EXPIRY_FRONT + KEY_NAME_MAX], struct kv_expiry expiry);
/* CRC-32C of name and value. */
uint32_t lmdb_meta_checksum(const char *name, struct bytes value);

/* A cursor that goes from leaf to leaf. At first `next` is 1, for the leaf where it begins. */
struct lmdb_walk {
    unsigned next; /* leaves until lmdb_walk_on() is due */
    unsigned
        ahead; /* leaves that it asks the disk for at a time; 0: it does not wait for the disk */
    unsigned rest; /* then: leaves between two looks whether it does; 0: none yet */
    long waits; /* of the thread, at the last look */
};
/* In kv_lmdb_walk.c: asks the disk for the leaves after the one of `key`, which the walk has just come to. */
void lmdb_walk_on(
    struct lmdb_walk *walk, MDB_txn *txn, const struct kv *kv, uint16_t range, struct bytes key);
/* kv_ops of the same names */
void lmdb_get_batch(
    struct kv_read *read, struct kv_lookup *lookups, size_t count, const struct kv_gate *gate);
void lmdb_read_ahead(
    struct kv_read *read, uint32_t tree, const struct kv_ahead *keys, size_t count, bool waits);
void lmdb_probe(struct kv_read *read, uint32_t tree, struct bytes from, uint64_t count,
    const struct kv_gate *gate);
struct bytes lmdb_random_key(struct kv_read *read, uint16_t range, struct bytes low,
    struct bytes high, struct prng *prng, const struct kv_gate *gate);
double lmdb_scatter(struct kv_read *read, uint16_t range, uint16_t bucket);
int lmdb_direct_file(const struct kv *kv);
void lmdb_fetch(const struct kv *kv, struct kv_extent extent, bool waits);
bool lmdb_has_waited(struct kv_read *read);
/* kv_ops.behind */
int lmdb_walk_behind(MDB_txn *txn, const struct kv *kv, uint16_t range, struct bytes key,
    uint8_t at[KEY_SIZE_MAX_STORED], size_t *size_out);

/* ---- long keys, in kv_lmdb_long.c */

/* A long key, or only a head, with the digests of what comes before each of its pieces. */
struct lmdb_path {
    struct bytes key;
    uint16_t range;
    unsigned last; /* the level of its last piece; that of the head is 0 */
    uint8_t digests[KEY_PIECES_MAX][KEY_DIGEST];
};

/* Goes through the keys of one head, in order. */
struct lmdb_long_walk {
    MDB_cursor *pieces; /* the caller's */
    MDB_val entry; /* where that stands */
    struct lmdb_path path; /* of `key` */
    uint8_t key[KEY_SIZE_MAX_STORED];
};

/* Before the first of these is used. */
enum err lmdb_long_setup(void) MUST_CHECK;
/* It borrows the key. */
void lmdb_path_init(struct lmdb_path *path, uint16_t range, struct bytes key);
/* These write the name of a long key to `at`. */
struct bytes lmdb_path_name(const struct lmdb_path *path, uint8_t at[KEY_NAME_MAX]);
struct bytes lmdb_long_name(struct bytes key, uint8_t at[KEY_NAME_MAX]);
/* Within a guarded section: to the first key that is not below `from` and has its head, which a name of the range must
 * have; to the next one. MDB_NOTFOUND: there is no more with this head. */
int lmdb_long_seek(struct lmdb_long_walk *walk, uint16_t range, struct bytes from);
int lmdb_long_next(struct lmdb_long_walk *walk);
/* What lies between the head of `key` and all names with it; written to `at`. */
struct bytes lmdb_lowest_name(struct bytes key, uint8_t at[KEY_PIECE + 1]);
/* Writes the lowest key that is above all with the head of `key` to `at`; its size, 0: there is none. */
size_t lmdb_behind_head(struct bytes key, uint8_t *at);
/* From the name *key and what the key has behind its head, which lies in the map, to the key; written to `at`. */
int lmdb_long_join(struct bytes *key, MDB_val rest, uint8_t at[KEY_SIZE_MAX_STORED]);
/* In a write transaction: the pieces of a key come and go; the first key with the head of a name. */
int lmdb_pieces_add(struct kv_write *write, const struct lmdb_path *path);
int lmdb_pieces_remove(struct kv_write *write, const struct lmdb_path *path);
int lmdb_long_first(
    struct kv_write *write, uint16_t range, struct bytes name, struct lmdb_long_walk *walk_out);
bool lmdb_has_long_keys(struct kv_write *write, uint16_t range);
/* A bucket, or with no bytes the range, has lost its keys: removes the pieces that damage has left. */
int lmdb_pieces_sweep(struct kv_write *write, uint16_t range, struct bytes bucket);
/* In kv_lmdb_write.c: whether the pages are sound that LMDB is going to edit for this entry. */
int lmdb_look_before_other(
    struct kv_write *write, enum other other, struct bytes key, bool removes);

static inline bool lmdb_is_long(struct bytes key_or_name)
{
    return key_or_name.size > KEY_PIECE;
}

/* It borrows from `key` or from `at`. */
static inline struct bytes lmdb_name(struct bytes key, uint8_t at[KEY_NAME_MAX])
{
    return lmdb_is_long(key) ? lmdb_long_name(key, at) : key;
}

/* In kv_lmdb_counts.c: notes keys that came or went in the bucket of `key`; forgets all counts of a range, those of
 * this transaction included; stores what was noted. */
int lmdb_count_change(struct kv_write *write, uint16_t range, struct bytes key, int64_t by);
int lmdb_counts_drop(struct kv_write *write, uint16_t range);
int lmdb_counts_write(struct kv_write *write);

/* In kv_lmdb_markers.c, within a guarded section: as marker_follow(), and makes the change; as kv_ops.mark(); removes
 * up to `limit` markers of a bucket, or with no bytes of the range, that has lost its keys. */
int lmdb_markers_follow(struct kv_write *write, uint16_t range, struct bytes name,
    const struct value *before, const struct value *after);
int lmdb_markers_add(struct kv_write *write, uint16_t range, struct bytes key);
int lmdb_markers_sweep(
    struct kv_write *write, uint16_t range, struct bytes bucket, uint32_t limit, bool *done_out);
/* kv_ops.has_marker */
enum err lmdb_has_marker(
    struct kv_read *read, uint16_t range, struct bytes key, struct bytes owner);

/* kv_ops of the same names, in kv_lmdb_counts.c */
enum err lmdb_count(struct kv_read *read, uint16_t range, uint16_t bucket, uint64_t *count_out);
enum err lmdb_counts(struct kv_read *read, uint16_t range,
    void (*each)(void *ctx, uint16_t bucket, uint64_t count), void *ctx);

/* In kv_lmdb_write.c: as lmdb_look_before_other(), for any database; MDB_NEXT that may follow a removal. */
int lmdb_look_before(
    struct kv_write *write, uint32_t database, struct lmdb_tree *tree, struct bytes key, bool removes);
int lmdb_move_on(MDB_cursor *cursor, MDB_val *key_out, MDB_val *stored_out);

/* In kv_lmdb_lift.c, within a guarded section. Call after an insert, with the range's cursor on it. */
int lmdb_lift_rest_of_leaf(struct kv_write *write, uint16_t range);
/* Lifts all entries from `first` to the end of the leaf of `last`, unless they have more than `most` bytes. */
int lmdb_lift_leaves(
    struct kv_write *write, uint16_t range, struct bytes first, struct bytes last, size_t most);
/* Puts back the lifted entries up to `name`, or with NULL all. No other change may see the range without them. */
int lmdb_put_back(struct kv_write *write, const struct bytes *name);

/* kv_ops of the same names, in kv_lmdb_blocks.c */
enum err lmdb_block_get(struct kv_read *read, uint64_t number, struct bytes *block_out);
enum err lmdb_block_seek(struct kv_read *read, uint64_t *number);
const uint8_t *lmdb_block_admit(
    struct kv_read *read, struct bytes part, enum kv_page_kind kind, const struct kv_gate *gate);
void lmdb_block_damaged(struct kv *kv, bool condemns);
/* There, within a guarded section: stores a block, or with NULL deletes it. */
int lmdb_block_change(struct kv_write *write, uint64_t number, const struct bytes *block);
/* In kv_lmdb_walk.c: makes read->pages known. False: the main database cannot be read. */
bool lmdb_find_map(struct kv_read *read);
/* In kv_lmdb_write.c: the store takes no more writes, nor does the next process that opens it. */
void lmdb_condemn(struct kv *kv);

/* kv_ops of the same names, in kv_lmdb_write.c */
enum err lmdb_repack(
    struct kv_write *write, uint16_t range, struct bytes first, struct bytes last, size_t most);
enum err lmdb_block_put(struct kv_write *write, uint64_t number, struct bytes block);
enum err lmdb_block_del(struct kv_write *write, uint64_t number);
enum err lmdb_write_begin(struct kv *kv, struct kv_write **write_out);
enum err lmdb_put(
    struct kv_write *write, uint16_t range, struct bytes key, const struct value *value);
enum err lmdb_put_packed(
    struct kv_write *write, uint16_t range, struct bytes key, const struct value *value);
enum err lmdb_del(struct kv_write *write, uint16_t range, struct bytes key);
enum err lmdb_mark(struct kv_write *write, uint16_t range, struct bytes key);
bool lmdb_replaced(const struct kv_write *write);
enum err lmdb_clear(
    struct kv_write *write, uint16_t range, uint16_t bucket, uint32_t limit, bool *done_out);
enum err lmdb_range_reset(struct kv_write *write, uint16_t range, uint32_t limit, bool *done_out);
enum err lmdb_meta_put(struct kv_write *write, const char *name, struct bytes value);
enum err lmdb_meta_del(struct kv_write *write, const char *name);
void lmdb_defer_expiry(struct kv_write *write, struct buffer *changes);
enum err lmdb_change_expiry(struct kv_write *write, struct kv_expiry expiry, bool adds);
enum err lmdb_commit(struct kv_write *write);
void lmdb_abort(struct kv_write *write);
enum err lmdb_failure(const struct kv *kv);
/* Bytes that the folder's file system has left; 0 if it does not say. */
uint64_t lmdb_disk_free(const struct kv *kv);
/* Allocates the first page of the lock file, which LMDB writes through a map, where a full disk raises SIGBUS. The
 * only error is ERR_FULL: LMDB reports all others itself. */
enum err lmdb_allocate_lock_file(const struct kv *kv) MUST_CHECK;
/* kv_ops of the same names, in kv_lmdb_space.c */
uint64_t lmdb_available(const struct kv *kv);
uint64_t lmdb_growth(const struct kv *kv, uint64_t entries, uint64_t bytes);
uint64_t lmdb_reserve(struct kv *kv, uint64_t wanted);
enum err lmdb_give_back(struct kv *kv, uint64_t *place, uint64_t most, uint64_t *given_out);
void lmdb_release(struct kv *kv, uint64_t kept);
void lmdb_stats(struct kv *kv, struct kv_stats *stats_out);
enum err lmdb_size(struct kv_read *read, uint16_t range, uint64_t *bytes_out);
/* The file can get no more blocks, whether the disk is full or a quota is used up. kv->writer is held. */
bool lmdb_lacks_blocks(struct kv *kv);
/* After a transaction that found no room on the disk, kv->writer still held: gives the file system some of the blocks
 * that are kept for this. False: there are none left. True: repeat the transaction; it writes the same pages, and so
 * each attempt comes further. */
bool lmdb_lend(struct kv *kv);
/* After a transaction that found its room: kv->writer still held. */
void lmdb_lent(struct kv *kv);

/* Frees a thread's kv_write when the store is closed. */
void lmdb_write_free(struct kv_write *write);

#endif
