#ifndef STORAGE_KV_RANGE_CHECK_H
#define STORAGE_KV_RANGE_CHECK_H

#include "base/stored.h"
#include "storage/effect.h"
#include "storage/memtable/memtable.h"

/* A check of how the keys of one range fit together. Storage does not know what keys mean, so the layer that does
 * supplies a checker (modules/restore/structure.h), and the scrub and `duramen verify` pass it what they read
 * anyway. */

struct range_finding {
    uint16_t bucket; /* as it is stored */
    /* Either a key whose content is broken: */
    struct bytes key; /* without its bucket */
    uint64_t version;
    const char *problem; /* for people */
    /* or, if this is not 0, the number of records in the bucket that belong to no key. */
    uint64_t orphans;
    struct bytes
        index; /* if `at` is not NULL, this search index differs; the key may then be empty */
};

/* A range of a stopped node's store, which has exactly the state after some entry. */
struct range_reader {
    const struct kv_ops *ops;
    struct kv_read *read;
    uint16_t range;
    int64_t now_ms; /* no key that expires later has been removed for that reason */
    bool (*goes_on)(void *ctx); /* gets the check's `ctx` every few milliseconds */
};

/* Gets the id of a large value that has pages in the bucket, but neither a key nor a GC task. */
typedef void range_ownerless_fn(void *ctx, uint16_t bucket, const uint8_t id[VALUE_ID_SIZE]);

/* The caller sets the first four fields and zeroes the rest. It may be used again after end(). */
struct range_check {
    size_t *memory; /* bytes that the checker may still take; several checks may share them */
    void *ctx;
    void (*found)(void *ctx, const struct range_finding *finding);
    range_ownerless_fn *ownerless; /* may be NULL; called only by end() */
    /* the checker's own */
    void *state;
    bool failed, allows_orphans;
    bool is_copy[STORED_NO_OWNER + 1][2]; /* by owner and staged: a layout change is filling it */
};

struct range_checker {
    /* Takes each entry of a data range in order, with the key as it is stored. */
    void (*add)(struct range_check *check, struct bytes key, const struct value *value);
    /* Frees the check's memory. If all entries were added (`whole`), it first reports what only the end shows. False:
     * memory was short, so not everything was checked. */
    bool (*end)(struct range_check *check, bool whole);
    /* May be called after the last add(): reports what only lookups show. Returns NULL, or what it has left out. */
    const char *(*compare)(struct range_check *check, const struct range_reader *reader);
};

/* What `duramen verify` allows its checks. */
enum { RANGE_CHECK_MEMORY = 256 << 20 };
#define RANGE_CHECK_INCOMPLETE                                                                     \
    "note: the structure of some collections was not checked, as that would take too much memory"

enum { RANGE_KEY_TEXT_SIZE = 420, RANGE_FINDING_TEXT_SIZE = 600 };
/* Writes the start of a client's key as printable ASCII without quotes, and returns `at`. */
const char *range_key_text(struct bytes key, char at[RANGE_KEY_TEXT_SIZE]);
/* Writes the finding as a sentence without a full stop, and returns `at`. */
const char *range_finding_text(
    const struct range_finding *finding, uint16_t range, char at[RANGE_FINDING_TEXT_SIZE]);

#endif
