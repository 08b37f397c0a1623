#include "storage/kv/marker.h"

#include "base/check.h"
#include "base/stored.h"

/* Markers are in the order of the clients' keys, not of their hashes. So writes of keys that are named unlike the
 * collections all search the same leaf, however many markers there are. */

static bool is_client_key(struct bytes key)
{
    return stored_decode_key(key).kind == NODE_KEY_BUCKETS;
}

bool marker_is_needed(struct bytes key, uint8_t flags)
{
    if (key.size < 2 || flags == VALUE_LOST) return false;
    if (is_client_key(key)) return (flags & VALUE_LARGE) != 0;
    return stored_decode_key(key).kind == NODE_CHORE_BUCKETS &&
        key.size == 2 + FIELD_EXPIRY_KEY_SIZE;
}

struct bytes marker_owner(struct bytes key, const struct value *plain)
{
    return is_client_key(key) ? bytes_skip(key, 2) : plain->bytes;
}

struct marker marker_of(uint16_t range, struct bytes key, struct bytes owner)
{
    ASSERT(key.size >= 2);
    size_t size = owner.size < MARKER_KEY_MAX ? owner.size : MARKER_KEY_MAX;
    struct marker marker = {.size = MARKER_FRONT + size + sizeof(uint64_t)};
    store_u16_be(marker.at, range);
    memcpy(marker.at + 2, key.at, 2);
    if (size > 0) memcpy(marker.at + MARKER_FRONT, owner.at, size);
    store_u64(marker.at + MARKER_FRONT + size, hash64(0, key));
    return marker;
}

static enum err marker_of_stored(const struct compression *compression,
    struct decompressor *decompressor, uint16_t range, struct bytes key, struct value value,
    struct marker *marker_out)
{
    struct buffer scratch = {0};
    enum err err = OK;
    if (value.is_compressed && !is_client_key(key))
        err = compression_unpack(compression, decompressor, &scratch, &value);
    if (err == OK) *marker_out = marker_of(range, key, marker_owner(key, &value));
    buffer_deinit(&scratch);
    /* the marker of an unreadable chore stays, which only costs a read */
    return err == ERR_CORRUPT ? OK : err;
}

enum err marker_follow(const struct compression *compression, struct decompressor *decompressor,
    uint16_t range, struct bytes key, const struct value *before, const struct value *after,
    struct marker_change *change_out)
{
    struct marker *removed = &change_out->removed, *added = &change_out->added;
    removed->size = added->size = 0;
    if (after != NULL && marker_is_needed(key, after->flags))
        TRY(marker_of_stored(compression, decompressor, range, key, *after, added));
    if (before == NULL) return OK;
    if (marker_is_needed(key, before->flags)) {
        TRY(marker_of_stored(compression, decompressor, range, key, *before, removed));
        if (bytes_equal(marker_bytes(removed), marker_bytes(added)))
            removed->size = added->size = 0;
    } else if (before->flags == VALUE_LOST && key.size >= 2 && is_client_key(key)) {
        *removed = marker_of(range, key, marker_owner(key, before));
    }
    return OK;
}
