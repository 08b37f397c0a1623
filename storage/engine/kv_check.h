#ifndef STORAGE_ENGINE_KV_CHECK_H
#define STORAGE_ENGINE_KV_CHECK_H

#include "storage/kv/kv.h"
#include "storage/kv/range_check.h"

/* Is everything that was stored still there, and can it be found? Walks a single snapshot of a store and checks the
 * order of keys, the checksums of values, the sum of each range, the count of each bucket, and that a search finds the
 * first and last key of each page. If a complete walk finds no damage, a key
 * that is not found was not stored. Used when a node starts and by `duramen verify`. */

struct kv_check {
    const struct kv_ops *ops;
    struct kv *kv;
    struct kv_read *read;
    uint32_t ranges; /* highest range id */
    bool expiry; /* the index by expiry and the markers, too */
    size_t
        value_max; /* values that are larger are not read, where the store can do that; 0: all are */
    void *ctx;
    /* Called for each damage. `missing`: keys may be missing or old; else only one value is damaged, and reading it
     * returns an error. */
    void (*found)(void *ctx, bool missing, const char *sentence);
    /* The key of a damaged value; before found(). May be NULL. */
    void (*unreadable_value)(void *ctx, uint16_t range, struct bytes key);
    /* Each sound value, in order; and the end of a range that could be walked. Both may be NULL. */
    void (*visit)(void *ctx, uint16_t range, struct bytes key, const struct value *value);
    void (*visited)(void *ctx, uint16_t range);
    /* Called every 4096 values or 1 MiB; false stops the walk. May be NULL. */
    bool (*go_on)(void *ctx, uint16_t range, uint64_t values);

    /* The result. */
    uint64_t values;
    uint64_t *versions; /* highest seen by range id, if the caller gives the room; zeroed by it */
    uint64_t unreadable;
    uint64_t findings; /* both kinds */
    bool complete;
};

enum { KV_CHECK_FINDINGS_MAX = 1000 };

/* Walks the store and fills in the result. OK, or ERR_CORRUPT if found() was called. */
enum err kv_check(struct kv_check *check) MUST_CHECK;

#endif
