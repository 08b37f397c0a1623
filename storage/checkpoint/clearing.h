#ifndef STORAGE_CHECKPOINT_CLEARING_H
#define STORAGE_CHECKPOINT_CLEARING_H

#include "storage/kv/expiry_journal.h"
#include "storage/kv/range_table.h"

/* The first steps of a checkpoint: they remove the stored keys of the buckets that were flushed.
 *
 * Keys go in their own order, and the expiry index has another, so each key would rewrite a page of the index. A large
 * flush therefore first sweeps its entries out of the index, in one pass. After a crash the WAL repeats the flush. */

struct cleared_bucket {
    uint16_t range, bucket;
    uint64_t keys; /* in the store */
};

/* The progress of the removal. A step changes a copy, which takes effect once its transaction is committed. */
struct clearing_position {
    enum { CLEARING_NEW, CLEARING_SWEEPS, CLEARING_SWEPT, CLEARING_DIRECT } phase;
    size_t done; /* buckets */
    uint64_t swept, removed; /* entries of the index; keys */
    int64_t ms; /* the next entry of the sweep */
    uint16_t range, key_size;
    uint8_t key[KEY_SIZE_MAX_STORED];
};

struct clearing {
    struct kv *kv;
    struct range_table *table;
    struct expiry_journal *journal;
    ARRAY(struct cleared_bucket) buckets; /* in order of bucket and range */
    uint64_t keys; /* of all of them */
};

/* `stored` has the store's numbers of keys. */
void clearing_start(
    struct clearing *clearing, const struct memtable *memtable, const struct tally *stored);
/* Returns the work that is done at this position, or with NULL the total work, in units of one put. */
uint64_t clearing_work(const struct clearing *clearing, const struct clearing_position *at);
/* The two halves of a step that changes about `weight` pages. */
void clearing_read(
    struct clearing *clearing, struct clearing_position *at, struct kv_read *read, uint64_t weight);
enum err clearing_write(struct clearing *clearing, struct clearing_position *at,
    struct kv_write *write, uint64_t weight) MUST_CHECK;

#endif
