#ifndef STORAGE_TALLY_H
#define STORAGE_TALLY_H

#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/err.h"

/* A number of keys for every bucket of every range. Only buckets that were ever touched take memory. */

enum {
    TALLY_BLOCK = 256
}; /* buckets: their numbers are far apart, so one array of all would be large */

struct tally {
    uint32_t ranges; /* highest range id + 1 */
    size_t bytes; /* in use */
    int64_t **
        blocks[(UINT16_MAX + 1) / TALLY_BLOCK]; /* then by bucket, then by range; NULL: all are 0 */
};

/* All numbers are 0. `ranges`: highest range id + 1. */
void tally_init(struct tally *tally, uint32_t ranges);
void tally_deinit(struct tally *tally);
/* The numbers of a bucket, by range, which the caller may change; they stay the tally's. NULL: no memory. */
int64_t *tally_bucket(struct tally *tally, uint16_t bucket);
/* The same, or NULL if tally_bucket() has never returned them: then all are 0. */
static inline int64_t *tally_find(const struct tally *tally, uint32_t bucket)
{
    int64_t **block = tally->blocks[bucket / TALLY_BLOCK];
    return block != NULL ? block[bucket % TALLY_BLOCK] : NULL;
}
/* Every command asks about some buckets that have never had a key. */
static inline int64_t tally_get(const struct tally *tally, uint16_t range, uint16_t bucket)
{
    const int64_t *keys = tally_find(tally, bucket);
    if (keys == NULL) return 0;
    ASSERT(range < tally->ranges);
    return __atomic_load_n(&keys[range], __ATOMIC_RELAXED);
}
/* Adds all numbers of `other`, which has as many ranges. ERR_NOMEM. */
enum err tally_add(struct tally *tally, const struct tally *other) MUST_CHECK;
/* Sets all numbers of a range to 0. */
void tally_drop(struct tally *tally, uint16_t range);

#endif
