#ifndef STORAGE_PATCH_H
#define STORAGE_PATCH_H

#include "storage/effect.h"

/* Patches: a shorter encoding, in the WAL, for puts that change a few bytes of a page. A patch names the version of
 * the value that it applies to, its *base*, and has a checksum of its result. Pure codec; the layout is in
 * docs/formats/collections.md, and the reasons are in docs/decisions/0080-the-log-has-patches-of-pages.md.
 *
 * The value of an EFFECT_PATCH is a run of patches. The key of each is the effect's key followed by the patch's number,
 * as u64 big-endian. A patched value has no flags and no expiry. */

enum { PATCH_VALUE_MAX = 4096, PATCH_NUMBER_SIZE = 8 };

struct patch {
    uint64_t number;
    uint64_t age; /* the index of the entry, less the version of the base; at least 1 */
    uint32_t checksum;
    struct bytes edits;
};

/* Writes the patch that turns `base` into `value`, neither of more than PATCH_VALUE_MAX bytes. Returns its size; 0: it
 * does not fit into `room` bytes. */
size_t patch_encode(
    uint8_t *at, size_t room, uint64_t number, uint64_t age, struct bytes base, struct bytes value);
/* Takes a patch off the front of an effect's value. ERR_NOT_FOUND at the end; ERR_CORRUPT. */
enum err patch_next(struct bytes *rest, struct patch *patch_out) MUST_CHECK;
/* Writes the key of the patched value to `at`. The effect is from effect_next(). */
struct bytes patch_key(
    const struct effect *effect, const struct patch *patch, uint8_t at[EFFECT_KEY_MAX]);
/* Writes the patched value to `at`. False: the patch does not fit this base, or the checksum differs. */
bool patch_apply(const struct patch *patch, struct bytes base, uint8_t at[PATCH_VALUE_MAX],
    struct bytes *value_out);

#endif
