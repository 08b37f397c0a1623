#include "types/hll.h"

#include <math.h>

#include "base/check.h"
#include "types/murmur.h"

/* A few elements are added to the string as it is. For many, and for unions, it is unpacked into a struct hll.
 * Loops over all registers or runs take several at a time, in the bytes of a word or a vector. */

enum {
    INDEX_BITS = 14,
    RANK_MAX = 64 - INDEX_BITS + 1, /* that a hash gives; a foreign string may have up to 63 */
    RANKS = 64,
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
#define EACH_BYTE UINT64_C(0x0101010101010101)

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

/* Sixteen registers, in the vectors that every x86-64 and arm64 has. */
typedef uint64_t two_words __attribute__((vector_size(16)));
typedef int8_t sixteen __attribute__((vector_size(16)));

/* `at` is preceded by the header, so each word may begin two bytes early. */
static void merge_dense(struct hll *hll, const uint8_t *at)
{
    for (size_t index = 0; index < HLL_REGISTERS; index += 16, at += 12) {
        two_words bits = {load_u64(at - 2), load_u64(at + 4)};
        bits = (bits >> 16 & 0xffffff) | bits >> 40 << 32;
        bits = (bits & UINT64_C(0x00000fff00000fff)) | (bits << 4 & UINT64_C(0x0fff00000fff0000));
        bits = (bits & UINT64_C(0x003f003f003f003f)) | (bits << 2 & UINT64_C(0x3f003f003f003f00));
        sixteen ranks = (sixteen)bits, old;
        memcpy(&old, hll->registers + index, sizeof old);
        old ^= (old ^ ranks) & (ranks > old);
        memcpy(hll->registers + index, &old, sizeof old);
    }
    hll->dense = true;
}

/* Equal registers of a sparse string. */
struct run {
    uint32_t size; /* in the string; 0: the string ends before or within the run */
    uint32_t length, value;
};

static inline struct run run_in(struct bytes string, size_t offset)
{
    if (offset >= string.size) return (struct run){0};
    uint32_t code = string.at[offset];
    if ((code & (VALUES | LONG_ZEROS)) != LONG_ZEROS) {
        uint32_t has_value = 0 - (code >> 7); /* a branch would often be mispredicted */
        return (struct run){
            1, (code & 63 & ~(has_value & 60)) + 1, ((code >> 2 & 31) + 1) & has_value};
    }
    if (offset + 1 == string.size) return (struct run){0};
    return (struct run){2, ((code & 63) << 8 | string.at[offset + 1]) + 1, 0};
}

enum err hll_merge(struct hll *hll, struct bytes string)
{
    uint32_t index = 0;
    if (hll_is_dense(string)) {
        merge_dense(hll, string.at + HLL_HEADER);
        return OK;
    }
    for (size_t offset = HLL_HEADER; offset < string.size;) {
        struct run run = run_in(string, offset);
        if (run.size == 0 || run.length > HLL_REGISTERS - index) return ERR_CORRUPT;
        raise_to(&hll->registers[index], run.value);
        for (uint32_t k = 1; k < (run.value != 0 ? run.length : 0); k++)
            raise_to(&hll->registers[index + k], run.value);
        index += run.length;
        offset += run.size;
    }
    return index == HLL_REGISTERS ? OK : ERR_CORRUPT;
}

/* A position in a sparse string. */
struct position {
    size_t offset, previous; /* of a run, and of the one before it, if there is one */
    uint32_t index; /* of the run's first register */
};

/* Moves on to the run that has this register, or as far as there are runs. */
static struct position seek_run(struct bytes string, struct position at, uint32_t index)
{
    for (;;) {
        while (at.offset + 8 <= string.size) {
            uint64_t codes = load_u64(string.at + at.offset);
            if ((codes & ~(codes >> 1) & LONG_ZEROS * EACH_BYTE) != 0) break;
            uint64_t lengths = codes & (63 * EACH_BYTE - (codes >> 7 & EACH_BYTE) * 60);
            lengths = (lengths + (lengths >> 8)) & UINT64_C(0x00ff00ff00ff00ff);
            uint32_t length = 8 + (uint32_t)(lengths * UINT64_C(0x0001000100010001) >> 48);
            if (at.index + length > index) break;
            at = (struct position){at.offset + 8, at.offset + 7, at.index + length};
        }
        struct run run;
        do {
            run = run_in(string, at.offset);
            if (run.size == 0 || at.index + run.length > index) return at;
            at = (struct position){at.offset + run.size, at.offset, at.index + run.length};
        } while (run.size == 1);
    }
}

bool hll_runs_add_up(struct bytes string)
{
    struct position end = seek_run(string, (struct position){.offset = HLL_HEADER}, HLL_REGISTERS);
    return end.offset == string.size && end.index == HLL_REGISTERS;
}

/* ---- adding ---- */

static uint64_t murmur(struct bytes bytes)
{
    return murmur64(UINT64_C(0xadc83b19), bytes); /* Redis' seed */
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

/* Returns the size of the run's code, which is none for a length of 0. */
static size_t put_run(uint8_t *at, uint32_t value, uint32_t length)
{
    size_t size = 0;
    if (length == 0) return 0;
    if (length > SHORT_ZEROS_MAX) at[size++] = (uint8_t)(LONG_ZEROS | (length - 1) >> 8);
    at[size++] = (uint8_t)((value != 0 ? VALUES | (value - 1) << 2 : 0) | (length - 1));
    return size;
}

/* Joins neighbours with one value, among the next few runs. Returns the string's new size. */
static size_t join_runs(uint8_t *string, size_t size, size_t offset)
{
    enum { RUNS = 5 }; /* the three pieces of a split run, and one at each side */
    for (int i = 0; i < RUNS && offset < size; i++) {
        struct run run = run_in(bytes_of(string, size), offset);
        struct run next = run_in(bytes_of(string, size), offset + run.size);
        if (run.value == 0 || run.value != next.value || run.length + next.length > VALUES_MAX) {
            offset += run.size;
            continue;
        }
        (void)put_run(string + offset + 1, run.value, run.length + next.length);
        memmove(string + offset, string + offset + 1, --size - offset);
    }
    return size;
}

enum hll_added hll_add_sparse(uint8_t string[HLL_SPARSE_MAX], size_t *size, struct bytes element)
{
    uint64_t hash = murmur(element);
    uint32_t index = hash % HLL_REGISTERS, rank = rank_of(hash);
    struct bytes old = bytes_of(string, *size);
    struct position at = seek_run(old, (struct position){HLL_HEADER, HLL_HEADER, 0}, index);
    struct run run = run_in(old, at.offset);
    ASSERT(run.size != 0 && index - at.index < run.length);
    if (rank <= run.value) return HLL_UNCHANGED;
    if (rank > SPARSE_VALUE_MAX) return HLL_DOES_NOT_FIT;
    uint8_t pieces[5];
    size_t used = put_run(pieces, run.value, index - at.index);
    used += put_run(pieces + used, rank, 1);
    used += put_run(pieces + used, run.value, at.index + run.length - index - 1);
    if (old.size - run.size + used > HLL_SPARSE_MAX) return HLL_DOES_NOT_FIT;
    memmove(
        string + at.offset + used, string + at.offset + run.size, old.size - at.offset - run.size);
    memcpy(string + at.offset, pieces, used);
    *size = join_runs(string, old.size - run.size + used, at.previous);
    hll_outdate_count(string);
    return HLL_CHANGED;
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

static int64_t estimate_from(const uint32_t with_rank[RANKS])
{
    const double all = HLL_REGISTERS, alpha = 0.721347520444481703680; /* 1 / (2 ln 2) */
    double sum = all * tau((all - with_rank[RANK_MAX]) / all);
    for (size_t rank = RANK_MAX - 1; rank >= 1; rank--)
        sum = (sum + with_rank[rank]) / 2;
    sum += all * sigma(with_rank[0] / all);
    double estimate = sum > 0 ? alpha * all * all / sum : INFINITY;
    /* only registers that were made up give more; Redis answers this then */
    return estimate < 0x1p63 ? llround(estimate) : INT64_MIN;
}

int64_t hll_count(const struct hll *hll)
{
    /* neighbours often have one rank, and in one table each would wait for the one before */
    uint32_t tables[4][RANKS] = {0};
    for (const uint8_t *at = hll->registers; at < hll->registers + HLL_REGISTERS; at += 4) {
        tables[0][at[0]]++;
        tables[1][at[1]]++;
        tables[2][at[2]]++;
        tables[3][at[3]]++;
    }
    for (size_t rank = 0; rank < RANKS; rank++)
        tables[0][rank] += tables[1][rank] + tables[2][rank] + tables[3][rank];
    return estimate_from(tables[0]);
}

int64_t hll_count_sparse(struct bytes string)
{
    uint32_t with_rank[RANKS] = {0};
    for (size_t offset = HLL_HEADER; offset < string.size;) {
        struct run run = run_in(string, offset);
        ASSERT(run.size != 0);
        with_rank[run.value] += run.length;
        offset += run.size;
    }
    return estimate_from(with_rank);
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
        size += put_run(at + size, value, run);
        if (value > SPARSE_VALUE_MAX || size > HLL_SPARSE_MAX) return 0;
        index += run;
    }
    return size;
}

static void encode_dense(const struct hll *hll, uint8_t *at)
{
    for (size_t index = 0; index < HLL_REGISTERS; index += 8, at += 6) {
        uint64_t bits = load_u64(hll->registers + index);
        bits = (bits & UINT64_C(0x003f003f003f003f)) | (bits & UINT64_C(0x3f003f003f003f00)) >> 2;
        bits = (bits & UINT64_C(0x00000fff00000fff)) | (bits & UINT64_C(0x0fff00000fff0000)) >> 4;
        store_u32(at, (uint32_t)(bits | bits >> 32 << 24));
        store_u16(at + 4, (uint16_t)(bits >> 40));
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
