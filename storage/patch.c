#include "storage/patch.h"

#include "base/check.h"
#include "base/hash.h"

/*   patch  varint number | varint age | u32 checksum | u16 size of the edits | edits
 *          or, for a renewal: varint number | 0 | varint version of the base
 *   edit   varint bytes of the base to keep | varint bytes to drop | varint bytes to add | those bytes
 *
 * What is left of the base after the last edit is kept.
 *
 * The encoder looks for what a command does to a value: it overwrites a few bytes in some places, such as counts, and
 * inserts or removes items in one place. Any other change gives a correct patch too, but a longer one. */

enum { WORD = 8, BLOCK = 64, FIXED_SIZE = 6 };

static uint32_t checksum_of(struct bytes value)
{
    return (uint32_t)hash64(0, value);
}

/* ---- encoding ---- */

typedef uint64_t word_pair __attribute__((vector_size(2 * WORD), aligned(1), may_alias));

static inline bool same_block(const uint8_t *a, const uint8_t *b)
{
    const word_pair *x = (const word_pair *)a, *y = (const word_pair *)b;
    word_pair difference = (x[0] ^ y[0]) | (x[1] ^ y[1]) | (x[2] ^ y[2]) | (x[3] ^ y[3]);
    return (difference[0] | difference[1]) == 0;
}

/* These two return how many of `most` bytes are equal: from `a` and `b` on, and in front of them. */

static size_t same_after(const uint8_t *a, const uint8_t *b, size_t most)
{
    size_t same = 0;
    while (same + BLOCK <= most && same_block(a + same, b + same))
        same += BLOCK;
    for (; same + WORD <= most; same += WORD) {
        uint64_t difference = load_u64(a + same) ^ load_u64(b + same);
        if (difference != 0) return same + (size_t)__builtin_ctzll(difference) / 8;
    }
    while (same < most && a[same] == b[same])
        same++;
    return same;
}

static size_t same_before(const uint8_t *a, const uint8_t *b, size_t most)
{
    size_t same = 0;
    while (same + BLOCK <= most && same_block(a - same - BLOCK, b - same - BLOCK))
        same += BLOCK;
    for (; same + WORD <= most; same += WORD) {
        uint64_t difference = load_u64(a - same - WORD) ^ load_u64(b - same - WORD);
        if (difference != 0) return same + (size_t)__builtin_clzll(difference) / 8;
    }
    while (same < most && *(a - same - 1) == *(b - same - 1))
        same++;
    return same;
}

/* Returns where a whole word is equal again, from `at` on; `end` if nowhere before that. */
static size_t next_same_word(const uint8_t *a, const uint8_t *b, size_t at, size_t end)
{
    while (at + WORD <= end) {
        uint64_t difference = load_u64(a + at) ^ load_u64(b + at);
        if (difference == 0) return at;
        at += WORD - (size_t)__builtin_clzll(difference) / 8;
    }
    return end;
}

size_t patch_encode(
    uint8_t *at, size_t room, uint64_t number, uint64_t age, struct bytes base, struct bytes value)
{
    ASSERT(age > 0);
    if (room > UINT16_MAX) room = UINT16_MAX;
    if (room < varint_size(number) + varint_size(age) + FIXED_SIZE) return 0;
    size_t fixed = varint_put(at, number);
    fixed += varint_put(at + fixed, age);
    size_t size = fixed + FIXED_SIZE, shared = base.size < value.size ? base.size : value.size;
    size_t tail = same_before(base.at + base.size, value.at + value.size, shared);
    shared -= tail;
    for (size_t done = 0; done < base.size - tail || done < value.size - tail;) {
        size_t first = done + same_after(base.at + done, value.at + done, shared - done);
        size_t end = next_same_word(base.at, value.at, first, shared);
        bool is_last = end == shared;
        size_t dropped = (is_last ? base.size - tail : end) - first;
        size_t added = (is_last ? value.size - tail : end) - first;
        size_t head = varint_size(first - done) + varint_size(dropped) + varint_size(added);
        if (size + head + added > room) return 0;
        size += varint_put(at + size, first - done);
        size += varint_put(at + size, dropped);
        size += varint_put(at + size, added);
        memcpy(at + size, value.at + first, added);
        size += added;
        if (is_last) break;
        done = end;
    }
    store_u32(at + fixed, checksum_of(value));
    store_u16(at + fixed + sizeof(uint32_t), (uint16_t)(size - fixed - FIXED_SIZE));
    return size;
}

struct bytes patch_encode_renewal(uint8_t at[PATCH_RENEWAL_MAX], size_t size, uint64_t version)
{
    size_t end = varint_put(at, size);
    at[end++] = 0;
    return bytes_of(at, end + varint_put(at + end, version));
}

/* ---- decoding ---- */

enum err patch_next(struct bytes *rest, struct patch *patch_out)
{
    struct patch patch = {0};
    if (rest->size == 0) return ERR_NOT_FOUND;
    if (!varint_take(rest, &patch.number) || !varint_take(rest, &patch.age)) return ERR_CORRUPT;
    if (patch_is_renewal(&patch)) {
        *patch_out = patch;
        return varint_take(rest, &patch_out->renewed) ? OK : ERR_CORRUPT;
    }
    if (rest->size < FIXED_SIZE) return ERR_CORRUPT;
    const uint8_t *fixed = bytes_take(rest, FIXED_SIZE).at;
    size_t size = load_u16(fixed + sizeof(uint32_t));
    if (size > rest->size) return ERR_CORRUPT;
    patch.checksum = load_u32(fixed);
    patch.edits = bytes_take(rest, size);
    *patch_out = patch;
    return OK;
}

struct effect patch_put(
    const struct effect *effect, const struct patch *patch, uint8_t at[EFFECT_KEY_MAX])
{
    ASSERT(effect_is_patch(effect));
    struct effect put = *effect;
    put.kind = EFFECT_PUT;
    put.value = bytes_of("", 0);
    if (effect->kind == EFFECT_PATCH_KEY) return put;
    ASSERT(effect->key.size + PATCH_NUMBER_SIZE <= EFFECT_KEY_MAX);
    memcpy(at, effect->key.at, effect->key.size);
    store_u64_be(at + effect->key.size, patch->number);
    put.key = bytes_of(at, effect->key.size + PATCH_NUMBER_SIZE);
    return put;
}

/* Moves bytes from the front of *from to the end of the result. False: they are not there. */
static bool take_into(uint8_t *at, size_t *size, struct bytes *from, uint64_t count)
{
    if (count > from->size) return false;
    if (count > 0) memcpy(at + *size, bytes_take(from, count).at, count);
    *size += count;
    return true;
}

enum err patch_apply(const struct patch *patch, struct bytes base, struct buffer *out)
{
    size_t size = out->size = 0;
    uint8_t *at = buffer_reserve(out, base.size + patch->edits.size + 1);
    if (at == NULL) return ERR_NOMEM;
    for (struct bytes edits = patch->edits; edits.size > 0;) {
        uint64_t kept, dropped, added;
        if (!varint_take(&edits, &kept) || !varint_take(&edits, &dropped) ||
            !varint_take(&edits, &added) || !take_into(at, &size, &base, kept) ||
            dropped > base.size || !take_into(at, &size, &edits, added))
            return ERR_CORRUPT;
        base = bytes_skip(base, dropped);
    }
    (void)take_into(at, &size, &base, base.size);
    bool is_sound = patch_is_renewal(patch) ? size == patch->number
                                            : checksum_of(bytes_of(at, size)) == patch->checksum;
    if (size > VALUE_SIZE_MAX || !is_sound) return ERR_CORRUPT;
    buffer_wrote(out, size);
    return OK;
}

size_t patched_keys_size(struct bytes effects)
{
    size_t size = 0;
    for (struct effect effect; effect_next(&effects, &effect) == OK;) {
        uint64_t result;
        if (effect.kind == EFFECT_PATCH_KEY && varint_take(&effect.value, &result))
            size += result < VALUE_SIZE_MAX ? result : VALUE_SIZE_MAX;
    }
    return size;
}
