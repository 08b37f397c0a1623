#ifndef TYPES_JSON_SCAN_H
#define TYPES_JSON_SCAN_H

#include "types/json/text.h"

/* What the readers of texts and of paths share. Private to this folder. */

enum { JSON_BYTES_PER_STEP = 64 };

static inline bool json_is_digit(uint8_t byte)
{
    return byte >= '0' && byte <= '9';
}

/* Sixteen bytes, which the compiler compares at once. Those from 0x80 on are negative. */
typedef int8_t json_block __attribute__((vector_size(16)));

static inline json_block json_block_at(const uint8_t *at)
{
    json_block block;
    memcpy(&block, at, sizeof block);
    return block;
}

/* Returns a bit for each byte of a comparison's result, the first one lowest. */
static inline uint32_t json_block_bits(json_block result)
{
#ifdef __SSE2__
    typedef char chars __attribute__((vector_size(16)));
    return (uint32_t)__builtin_ia32_pmovmskb128((chars)result);
#else
    const uint64_t tops = 0x8080808080808080, gather = 0x0002040810204081;
    uint64_t halves[2];
    memcpy(halves, &result, sizeof halves);
    return (uint32_t)((halves[0] & tops) * gather >> 56 | (halves[1] & tops) * gather >> 56 << 8);
#endif
}

/* ---- number.c ---- */

/* Returns the size of the number in JSON's syntax that `text` begins with, or 0. Sets *canonical_out if it is easy
 * to see that the number is canonical. `canonical_out` may be NULL. */
size_t json_number_size(struct bytes text, bool *canonical_out);

/* ---- text.c ---- */

enum { JSON_CHARACTER_MAX = 6 };

/* Takes an escape with its backslash off *rest. Returns NULL, or what is wrong with the last byte taken. */
const char *json_escape_take(struct bytes *rest, uint32_t *code_out);
/* Writes a character as canonical strings have it, and returns its size. */
size_t json_character_write(uint32_t code, uint8_t at[JSON_CHARACTER_MAX]);

struct json_place {
    uint32_t key;
    uint32_t offset; /* of a member in its object's text */
};

/* Sorts by key, then by name, and else keeps the order. `places` has room for twice `count`. */
void json_places_sort(
    struct work *work, struct bytes object, struct json_place *places, size_t count);
/* Lists the `count` members of an object in an order that depends only on their names. Room is needed as above. */
void json_places_list(
    struct work *work, struct bytes object, struct json_place *places, size_t count);
int json_places_compare(struct bytes object, struct json_place left, struct json_place right);

#endif
