#ifndef STORAGE_PATCH_H
#define STORAGE_PATCH_H

#include "base/buffer.h"
#include "base/stored.h"
#include "base/varint.h"
#include "storage/effect.h"

/* Patches: a shorter encoding, in the WAL, for puts that change a few bytes of a value. A patch names the version of
 * the value that it applies to, its *base*, and has a checksum of its result. Pure codec; the layout is in
 * docs/formats/collections.md, and the reasons are in docs/decisions/0080-the-log-has-patches-of-pages.md.
 *
 * The value of an EFFECT_PATCH is a run of patches. The key of each is the effect's key followed by the patch's number,
 * as u64 big-endian. A patched page has no flags and no expiry.
 *
 * The value of an EFFECT_PATCH_KEY is one patch, whose number is the size of its result. The effect has the key, and
 * the result's flags and expiry. A *renewal* is such a patch that keeps the bytes, so nobody has to read them. */

enum { PATCH_PAGE_MAX = 4096, PATCH_NUMBER_SIZE = 8, PATCH_RENEWAL_MAX = 1 + 2 * VARINT_MAX };

/* Returns whether a value of this size in this bucket may be the result of a patch. Small keys never are. */
static inline bool patch_may_give(uint16_t bucket, size_t size)
{
    enum { KEY_VALUE_MIN = 256 };
    uint16_t kind = stored_decode(bucket).kind;
    return kind == NODE_PART_BUCKETS || (kind == NODE_KEY_BUCKETS && size >= KEY_VALUE_MIN);
}

struct patch {
    uint64_t number;
    uint64_t age; /* the index of the entry, less the version of the base; 0: this is a renewal */
    uint64_t renewed; /* the version of a renewal's base */
    uint32_t checksum;
    struct bytes edits;
};

static inline bool patch_is_renewal(const struct patch *patch)
{
    return patch->age == 0;
}

/* Returns the version of the base, for a patch in the entry with this index. */
static inline uint64_t patch_base(const struct patch *patch, uint64_t index)
{
    return patch_is_renewal(patch) ? patch->renewed : index - patch->age;
}

/* Writes the patch that turns `base` into `value`. Returns its size; 0: it does not fit into `room` bytes, or into
 * 64 KiB. */
size_t patch_encode(
    uint8_t *at, size_t room, uint64_t number, uint64_t age, struct bytes base, struct bytes value);
/* Writes the renewal of a value of `size` bytes. It names the version itself, so it may move to another entry. */
struct bytes patch_encode_renewal(uint8_t at[PATCH_RENEWAL_MAX], size_t size, uint64_t version);
/* Takes a patch off the front of an effect's value. ERR_NOT_FOUND at the end; ERR_CORRUPT. */
enum err patch_next(struct bytes *rest, struct patch *patch_out) MUST_CHECK;
/* Returns the put that a patch of this effect stands for, without its value. Its key may be in `at`. The effect is from
 * effect_next(). */
struct effect patch_put(
    const struct effect *effect, const struct patch *patch, uint8_t at[EFFECT_KEY_MAX]);
/* Replaces the content of `out` with the patched value. ERR_CORRUPT: the patch does not fit this base, or the checksum
 * differs. ERR_NOMEM. */
enum err patch_apply(const struct patch *patch, struct bytes base, struct buffer *out) MUST_CHECK;
/* Returns the bytes of all values that the EFFECT_PATCH_KEYs among these effects produce. */
size_t patched_keys_size(struct bytes effects);

#endif
