#ifndef STORAGE_KV_MARKER_H
#define STORAGE_KV_MARKER_H

#include "storage/kv/compression.h"

/* Markers are an index of the bottom store. They tell a write whether the key that it overwrites has pages or a chore
 * to remove, so that it need not read the old value (docs/decisions/0093-markers-spare-the-old-value.md).
 *
 * Two kinds of records have a marker: the header of a large value, and the chore for the expiring fields of a hash,
 * whose value is that hash's key. Both implementations of kv_ops change a marker in the transaction of its record. */

enum {
    FIELD_EXPIRY_KEY_SIZE = 2 + 16, /* cluster/node/chore.h */
    MARKER_FRONT = 4, /* range and bucket */
    MARKER_KEY_MAX = 64,
};

/* u16 range | u16 bucket | the beginning of the client's key | u64 hash of the record's key */
struct marker {
    size_t size; /* 0: none */
    uint8_t at[MARKER_FRONT + MARKER_KEY_MAX + sizeof(uint64_t)];
};

static inline struct bytes marker_bytes(const struct marker *marker)
{
    return bytes_of(marker->at, marker->size);
}

/* Returns whether a record with this stored key and these flags has a marker. */
bool marker_is_needed(struct bytes key, uint8_t flags);
/* Returns the client's key that such a record belongs to. */
struct bytes marker_owner(struct bytes key, const struct value *plain);
struct marker marker_of(uint16_t range, struct bytes key, struct bytes owner);

struct marker_change {
    struct marker removed, added;
};

/* Finds what changes when `after` replaces `before` under a key. Both are as stored, and NULL for no value. A damaged
 * one has the flags VALUE_LOST. ERR_NOMEM. */
enum err marker_follow(const struct compression *compression, struct decompressor *decompressor,
    uint16_t range, struct bytes key, const struct value *before, const struct value *after,
    struct marker_change *change_out) MUST_CHECK;

#endif
