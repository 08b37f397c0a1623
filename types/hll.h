#ifndef TYPES_HLL_H
#define TYPES_HLL_H

#include "base/bytes.h"
#include "base/err.h"

/* HyperLogLog (Flajolet and others 2007) in strings as Redis has them, with its hash function and its estimator (Ertl
 * 2017): counts are equal to Redis', and the strings go from one to the other. Pure.
 *
 * A string is "HYLL" | u8 1 if sparse, 0 if dense | 3 unused | u64 cached count, stale if its highest bit is set |
 * registers. Dense: 6 bits each, lowest first. Sparse: runs of equal ones,
 *   00nnnnnn           n + 1 zeros
 *   01nnnnnn nnnnnnnn  the same
 *   1vvvvvnn           n + 1 times v + 1 */

enum {
    HLL_REGISTERS = 1 << 14,
    HLL_HEADER = 16,
    HLL_SPARSE_MAX = 3000, /* the size limit of a sparse string */
    HLL_DENSE_SIZE = HLL_HEADER + HLL_REGISTERS * 6 / 8,
};

/* Zero-initialised it is empty. */
struct hll {
    alignas(64) uint8_t registers[HLL_REGISTERS];
    bool dense; /* write the dense encoding, however few registers are used */
};

/* Returns whether the string has a HyperLogLog header. All other functions take only such strings. */
bool hll_is_one(struct bytes string);
bool hll_is_dense(struct bytes string);
/* False: the cached count is stale. */
bool hll_cached_count(struct bytes string, int64_t *count_out);
/* Stores the count in the header of such a string. */
void hll_cache_count(uint8_t *string, int64_t count);

/* Merges a string into `hll`, which becomes dense if the string is. ERR_CORRUPT: the runs do not add up, and `hll` is
 * invalid. */
enum err hll_merge(struct hll *hll, struct bytes string) MUST_CHECK;
/* True: a register has changed. */
bool hll_add(struct hll *hll, struct bytes element);
/* For adding to a dense string in place: the bytes that have the element's register, and its value. */
struct hll_place {
    uint32_t offset, size; /* one or two bytes */
    uint8_t shift, rank;
};
struct hll_place hll_place_of(struct bytes element);
/* Changes these bytes. True: the register was lower, and the header needs hll_outdate_count(). */
bool hll_raise(struct hll_place place, uint8_t at[2]);
void hll_outdate_count(uint8_t *string);
int64_t hll_count(const struct hll *hll);

/* Returns whether the runs of a sparse string cover each register once. The next two take only such strings. */
bool hll_runs_add_up(struct bytes string);
int64_t hll_count_sparse(struct bytes string);
/* Edits the runs of a string of *size bytes. One that the element does not fit into stays as it is. */
enum hll_added { HLL_UNCHANGED, HLL_CHANGED, HLL_DOES_NOT_FIT };
enum hll_added hll_add_sparse(uint8_t string[HLL_SPARSE_MAX], size_t *size, struct bytes element);

/* Encodes `hll` into `room`, with a stale cached count. `old` is the string that it replaces, or empty. */
struct bytes hll_encode(const struct hll *hll, struct bytes old, uint8_t room[HLL_DENSE_SIZE]);

#endif
