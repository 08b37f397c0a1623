#ifndef BASE_BYTES_H
#define BASE_BYTES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* A borrowed range of bytes. Never owns; passed by value. */
struct bytes {
    const uint8_t *at;
    size_t size;
};

/* Views of `size` bytes, and of a text without its final NUL. */
static inline struct bytes bytes_of(const void *at, size_t size)
{
    return (struct bytes){.at = at, .size = size};
}

static inline struct bytes bytes_of_text(const char *text)
{
    return (struct bytes){.at = (const uint8_t *)text, .size = strlen(text)};
}

/* The bytes behind the first `count`; there must be as many. */
static inline struct bytes bytes_skip(struct bytes bytes, size_t count)
{
    return bytes_of(bytes.at + count, bytes.size - count);
}

/* Takes the first `count` bytes off *rest, which must have as many, and returns them. */
static inline struct bytes bytes_take(struct bytes *rest, size_t count)
{
    struct bytes taken = bytes_of(rest->at, count);
    *rest = bytes_skip(*rest, count);
    return taken;
}

/* Below 0, 0 or above 0, as memcmp(); a prefix sorts first. This is the order of keys everywhere in the program. */
static inline int bytes_compare(struct bytes a, struct bytes b)
{
    size_t shared = a.size < b.size ? a.size : b.size;
    int order = shared == 0 ? 0 : memcmp(a.at, b.at, shared);
    if (order != 0) return order;
    return (a.size > b.size) - (a.size < b.size);
}

/* Comparisons of content; any of them may be empty. */
static inline bool bytes_equal(struct bytes a, struct bytes b)
{
    return a.size == b.size && (a.size == 0 || memcmp(a.at, b.at, a.size) == 0);
}

static inline bool bytes_have_prefix(struct bytes a, struct bytes prefix)
{
    return a.size >= prefix.size && (prefix.size == 0 || memcmp(a.at, prefix.at, prefix.size) == 0);
}

/* Comparisons that ignore the case of ASCII letters. */
bool bytes_equal_nocase(struct bytes a, struct bytes b);

static inline bool bytes_is_word(struct bytes text, const char *word)
{
    return text.size == strlen(word) && bytes_equal_nocase(text, bytes_of_text(word));
}

/* Without blanks and tabs at either end. */
struct bytes bytes_trim(struct bytes text);
/* Digits only, at most `max`; else false. */
bool bytes_decimal(struct bytes text, uint64_t max, uint64_t *value_out);
/* Strict decimal as Redis's string2ll: no spaces, no plus, no leading zeros; false if not or out of range. */
bool bytes_integer(struct bytes text, int64_t *value_out);
/* Writes two lower-case digits for each byte, and a NUL. */
void bytes_hex(struct bytes bytes, char *text_out);
/* The inverse of bytes_hex(). Returns false unless the text is two lower-case digits for each of `size` bytes; a part
 * of the output may then be written. */
bool bytes_from_hex(struct bytes text, uint8_t *bytes_out, size_t size);
/* Returns the value of a hexadecimal digit in either case, or -1. */
int bytes_hex_digit(uint8_t byte);

/* Returns the key's hash tag as in Redis Cluster, or the whole key if it has none. */
static inline struct bytes bytes_hash_tag(struct bytes key)
{
    const uint8_t *open = key.size == 0 ? NULL : memchr(key.at, '{', key.size);
    if (open == NULL) return key;
    size_t left = key.size - (size_t)(open + 1 - key.at);
    const uint8_t *close = left == 0 ? NULL : memchr(open + 1, '}', left);
    if (close == NULL || close == open + 1) return key;
    return bytes_of(open + 1, (size_t)(close - open - 1));
}

/* Copies the bytes to `to`, and returns the place behind them. */
static inline void *bytes_put(void *to, struct bytes bytes)
{
    if (bytes.size > 0) memcpy(to, bytes.at, bytes.size);
    return (uint8_t *)to + bytes.size;
}

/* Writes the number's decimal digits, at most 20, so that they end at `end`. Returns where they begin. */
static inline char *decimal_before(char *end, uint64_t number)
{
    do {
        *--end = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    return end;
}

/* Little-endian scalars at any alignment: the byte order of every disk and wire format of ours. */
static inline uint16_t load_u16(const void *at)
{
    uint16_t v;
    memcpy(&v, at, sizeof v);
    return v;
}
static inline uint32_t load_u32(const void *at)
{
    uint32_t v;
    memcpy(&v, at, sizeof v);
    return v;
}
static inline uint64_t load_u64(const void *at)
{
    uint64_t v;
    memcpy(&v, at, sizeof v);
    return v;
}
static inline void store_u16(void *at, uint16_t v)
{
    memcpy(at, &v, sizeof v);
}
static inline void store_u32(void *at, uint32_t v)
{
    memcpy(at, &v, sizeof v);
}
static inline void store_u64(void *at, uint64_t v)
{
    memcpy(at, &v, sizeof v);
}
/* The same in big-endian, for keys: their memcmp order is then that of the numbers. */
static inline uint16_t load_u16_be(const void *at)
{
    return __builtin_bswap16(load_u16(at));
}
static inline uint64_t load_u64_be(const void *at)
{
    return __builtin_bswap64(load_u64(at));
}
static inline void store_u16_be(void *at, uint16_t v)
{
    store_u16(at, __builtin_bswap16(v));
}
static inline void store_u64_be(void *at, uint64_t v)
{
    store_u64(at, __builtin_bswap64(v));
}

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "formats are little-endian");

/* The smallest multiple of `unit` that is not below `value`. */
static inline size_t round_up(size_t value, size_t unit)
{
    return (value + unit - 1) / unit * unit;
}

/* As bytes_compare(), without a call: for strings that are mostly short. */
static inline int bytes_compare_short(struct bytes a, struct bytes b)
{
    size_t shared = a.size < b.size ? a.size : b.size, word = sizeof(uint64_t);
    for (size_t at = 0; shared >= word; at += word) {
        size_t from = at + word < shared ? at : shared - word;
        uint64_t a_word = load_u64_be(a.at + from), b_word = load_u64_be(b.at + from);
        if (a_word != b_word) return a_word < b_word ? -1 : 1;
        if (from + word == shared) return (a.size > b.size) - (a.size < b.size);
    }
    for (size_t at = 0; at < shared; at++) {
        if (a.at[at] != b.at[at]) return a.at[at] < b.at[at] ? -1 : 1;
    }
    return (a.size > b.size) - (a.size < b.size);
}

#endif
