#ifndef TYPES_COLLECTION_CHECK_H
#define TYPES_COLLECTION_CHECK_H

#include "storage/kv/range_check.h"

/* Checks the structure of the collections of one range: every value can be decoded, every page and string that a
 * collection refers to exists exactly once, the counts in headers and pages agree with the leaves, and every *part* (a
 * page or long string) belongs to a collection or waits for garbage collection. The records of search indexes are
 * stored among the parts, and are ignored. Pure.
 *
 * The caller adds all keys, then all parts, then all GC tasks (*chores*), each sorted by bucket and key. The store and
 * a backup have this order, so the check needs one sequential pass and no lookups. Buckets with higher numbers may
 * follow in the same way, as the staged ones do. */

struct collection_check_config {
    /* Bytes that the check may still take; several checks may share them. It needs about 100 for each large collection,
     * and 60 for each part of one collection at a time. */
    size_t *memory;
    void *ctx;
    void (*found)(void *ctx, const struct range_finding *finding);
    range_ownerless_fn *ownerless; /* may be NULL */
};

struct collection_check;

/* NULL: no memory. */
struct collection_check *collection_check_new(const struct collection_check_config *config);
void collection_check_free(struct collection_check *check);

/* `bucket` is always the bucket of the collection's key. */
void collection_check_key(
    struct collection_check *check, uint16_t bucket, struct bytes key, const struct value *value);
void collection_check_part(
    struct collection_check *check, uint16_t bucket, struct bytes key, struct bytes part);
void collection_check_chore(
    struct collection_check *check, uint16_t bucket, struct bytes key, const struct value *chore);
/* Reports what only the end shows; orphans only if `orphans` is set. False: memory was short, so some collections were
 * not checked. What was reported is true either way. */
bool collection_check_end(struct collection_check *check, bool orphans);

#endif
