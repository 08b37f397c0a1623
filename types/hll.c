#include "types/hll.h"

#include <math.h>

/* Strings are not changed in place, as Redis does it, but unpacked and written anew: the whole is stored anyway, every
 * run is checked before one is used, and the cost of an element does not grow with the string. */

enum {
    INDEX_BITS = 14,
    RANK_MAX = 64 - INDEX_BITS + 1, /* that a hash gives; a foreign string may have up to 63 */
    ENCODING_AT = 4,
    CACHE_AT = 8,
    DENSE = 0,
    SPARSE = 1,
    LONG_ZEROS = 0x40,
    VALUES = 0x80,
    SHORT_ZEROS_MAX = 64,
    VALUES_MAX = 4,
    SPARSE_VALUE_MAX = 32,
};

#define MAGIC "HYLL"
#define STALE (UINT64_C(1) << 63)

bool hll_is_one(struct bytes string)
{
    if (string.size < HLL_HEADER || !bytes_have_prefix(string, bytes_of_text(MAGIC))) return false;
    return hll_is_dense(string) ? string.size == HLL_DENSE_SIZE : string.at[ENCODING_AT] == SPARSE;
}

bool hll_is_dense(struct bytes string)
{
    return string.at[ENCODING_AT] == DENSE;
}

bool hll_cached_count(struct bytes string, int64_t *count_out)
{
    uint64_t cache = load_u64(string.at + CACHE_AT);
    if ((cache & STALE) != 0) return false;
    *count_out = (int64_t)cache;
    return true;
}

void hll_cache_count(uint8_t *string, int64_t count)
{
    store_u64(string + CACHE_AT, (uint64_t)count);
}

/* ---- reading ---- */

static void raise_to(uint8_t *place, uint32_t rank)
{
    *place = (uint8_t)(rank > *place ? rank : *place);
}

static void merge_dense(struct hll *hll, const uint8_t *at)
{
    for (uint8_t *four = hll->registers; four < hll->registers + HLL_REGISTERS;
        four += 4, at += 3) {
        uint32_t bits = load_u16(at) | (uint32_t)at[2] << 16;
        raise_to(four, bits & 63);
        raise_to(four + 1, bits >> 6 & 63);
        raise_to(four + 2, bits >> 12 & 63);
        raise_to(four + 3, bits >> 18);
    }
    hll->dense = true;
}

enum err hll_merge(struct hll *hll, struct bytes string)
{
    uint32_t index = 0;
    if (hll_is_dense(string)) {
        merge_dense(hll, string.at + HLL_HEADER);
        return OK;
    }
    for (size_t i = HLL_HEADER; i < string.size; i++) {
        uint32_t code = string.at[i], run = (code & (code >= VALUES ? 3 : 63)) + 1;
        if (code >= LONG_ZEROS && code < VALUES) {
            if (++i == string.size) return ERR_CORRUPT;
            run = ((code & 63) << 8 | string.at[i]) + 1;
        }
        if (run > HLL_REGISTERS - index) return ERR_CORRUPT;
        for (uint32_t k = 0; code >= VALUES && k < run; k++)
            raise_to(&hll->registers[index + k], (code >> 2 & 31) + 1);
        index += run;
    }
    return index == HLL_REGISTERS ? OK : ERR_CORRUPT;
}

/* ---- adding ---- */

/* Appleby's MurmurHash64A, with Redis' seed. */
static uint64_t murmur(struct bytes bytes)
{
    const uint64_t factor = UINT64_C(0xc6a4a7935bd1e995);
    uint64_t hash = UINT64_C(0xadc83b19) ^ bytes.size * factor, tail = 0;
    for (; bytes.size >= 8; bytes = bytes_skip(bytes, 8)) {
        uint64_t word = load_u64(bytes.at) * factor;
        hash = (hash ^ (word ^ word >> 47) * factor) * factor;
    }
    if (bytes.size > 0) {
        memcpy(&tail, bytes.at, bytes.size);
        hash = (hash ^ tail) * factor;
    }
    hash = (hash ^ hash >> 47) * factor;
    return hash ^ hash >> 47;
}

static uint8_t rank_of(uint64_t hash)
{
    return (uint8_t)(__builtin_ctzll(hash >> INDEX_BITS | UINT64_C(1) << (RANK_MAX - 1)) + 1);
}

bool hll_add(struct hll *hll, struct bytes element)
{
    uint64_t hash = murmur(element);
    uint8_t *place = &hll->registers[hash % HLL_REGISTERS];
    if (rank_of(hash) <= *place) return false;
    *place = rank_of(hash);
    return true;
}

struct hll_place hll_place_of(struct bytes element)
{
    uint64_t hash = murmur(element);
    uint32_t bit = (uint32_t)(hash % HLL_REGISTERS) * 6;
    return (struct hll_place){HLL_HEADER + bit / 8, bit % 8 > 2 ? 2 : 1, bit % 8, rank_of(hash)};
}

bool hll_raise(struct hll_place place, uint8_t at[2])
{
    int bits = load_u16(at), old = bits >> place.shift & 63;
    if (place.rank <= old) return false;
    store_u16(at, (uint16_t)(bits + ((place.rank - old) << place.shift)));
    return true;
}

void hll_outdate_count(uint8_t *string)
{
    store_u64(string + CACHE_AT, load_u64(string + CACHE_AT) | STALE);
}

/* ---- counting: algorithm 6 of Ertl's paper, whose order of operations decides how the result is rounded ---- */

/* What the share of empty registers stands for. */
static double sigma(double share)
{
    double weight = 1, sum = share, before;
    if (share == 1) return INFINITY;
    do {
        share *= share;
        before = sum;
        sum += share * weight;
        weight += weight;
    } while (sum != before);
    return sum;
}

/* Likewise for those that are full; `share` is that of the others. */
static double tau(double share)
{
    double weight = 1, sum = 1 - share, before;
    if (share == 0 || share == 1) return 0;
    do {
        share = sqrt(share);
        before = sum;
        weight /= 2;
        sum -= (1 - share) * (1 - share) * weight;
    } while (sum != before);
    return sum / 3;
}

int64_t hll_count(const struct hll *hll)
{
    const double all = HLL_REGISTERS, alpha = 0.721347520444481703680; /* 1 / (2 ln 2) */
    uint32_t with_rank[64] = {0};
    for (const uint8_t *at = hll->registers; at < hll->registers + HLL_REGISTERS; at += 8) {
        bool empty = load_u64(at) == 0;
        if (empty) with_rank[0] += 8;
        for (size_t i = 0; !empty && i < 8; i++)
            with_rank[at[i]]++;
    }
    double sum = all * tau((all - with_rank[RANK_MAX]) / all);
    for (size_t rank = RANK_MAX - 1; rank >= 1; rank--)
        sum = (sum + with_rank[rank]) / 2;
    sum += all * sigma(with_rank[0] / all);
    double estimate = sum > 0 ? alpha * all * all / sum : INFINITY;
    /* only registers that were made up give more; Redis answers this then */
    return estimate < 0x1p63 ? llround(estimate) : INT64_MIN;
}

/* ---- writing ---- */

/* How many registers from this one on have its value, as far as one run can say it. */
static uint32_t run_at(const struct hll *hll, uint32_t index)
{
    uint8_t value = hll->registers[index];
    uint32_t end = index;
    while (value == 0 && end + 8 <= HLL_REGISTERS && load_u64(hll->registers + end) == 0)
        end += 8;
    while (end < HLL_REGISTERS && hll->registers[end] == value &&
        (value == 0 || end - index < VALUES_MAX))
        end++;
    return end - index;
}

/* Returns the string's size; 0: it cannot be sparse. */
static size_t encode_sparse(const struct hll *hll, uint8_t *at)
{
    size_t size = HLL_HEADER;
    for (uint32_t index = 0; index < HLL_REGISTERS;) {
        uint32_t value = hll->registers[index], run = run_at(hll, index);
        if (value != 0) {
            at[size++] = (uint8_t)(VALUES | (value - 1) << 2 | (run - 1));
        } else {
            if (run > SHORT_ZEROS_MAX) at[size++] = (uint8_t)(LONG_ZEROS | (run - 1) >> 8);
            at[size++] = (uint8_t)(run - 1);
        }
        if (value > SPARSE_VALUE_MAX || size > HLL_SPARSE_MAX) return 0;
        index += run;
    }
    return size;
}

static void encode_dense(const struct hll *hll, uint8_t *at)
{
    for (const uint8_t *four = hll->registers; four < hll->registers + HLL_REGISTERS; four += 4) {
        *at++ = (uint8_t)(four[0] | four[1] << 6);
        *at++ = (uint8_t)(four[1] >> 2 | four[2] << 4);
        *at++ = (uint8_t)(four[2] >> 4 | four[3] << 2);
    }
}

struct bytes hll_encode(const struct hll *hll, struct bytes old, uint8_t room[HLL_DENSE_SIZE])
{
    static const uint8_t fresh[HLL_HEADER] = MAGIC;
    size_t size = hll->dense ? 0 : encode_sparse(hll, room);
    if (size == 0) encode_dense(hll, room + HLL_HEADER);
    memcpy(room, old.size > 0 ? old.at : fresh, HLL_HEADER);
    room[ENCODING_AT] = size == 0 ? DENSE : SPARSE;
    hll_outdate_count(room);
    return bytes_of(room, size == 0 ? HLL_DENSE_SIZE : size);
}
