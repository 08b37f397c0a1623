#include "base/check.h"
#include "types/hll.h"

/* Any bytes as a HyperLogLog: they are refused, or its string is read as the same registers. So that dense ones need
 * not be guessed, the bytes are also repeated to one's size. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_string(struct bytes string)
{
    uint8_t room[HLL_DENSE_SIZE];
    struct hll hll = {0}, again = {0};
    int64_t count;
    if (!hll_is_one(string)) return;
    ASSERT(!hll_cached_count(string, &count) || count >= 0);
    bool is_sound = hll_merge(&hll, string) == OK;
    ASSERT(hll_is_dense(string) || hll_runs_add_up(string) == is_sound);
    if (!is_sound) return;
    count = hll_count(&hll);
    ASSERT(hll_is_dense(string) || hll_count_sparse(string) == count);
    ASSERT(count >= 0 || count == INT64_MIN);
    (void)hll_add(&hll, string);
    ASSERT(!hll_add(&hll, string));
    struct bytes written = hll_encode(&hll, string, room);
    ASSERT(hll_is_one(written) && !hll_cached_count(written, &count));
    ASSERT(hll_is_dense(written) || written.size <= HLL_SPARSE_MAX);
    ASSERT(hll_merge(&again, written) == OK);
    ASSERT(memcmp(hll.registers, again.registers, HLL_REGISTERS) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t dense[HLL_DENSE_SIZE] = "HYLL";
    try_string(bytes_of(data, size));
    for (size_t i = HLL_HEADER; size > 0 && i < sizeof dense; i++)
        dense[i] = data[i % size];
    try_string(bytes_of(dense, sizeof dense));
    return 0;
}
