#include <criterion/criterion.h>

#include "base/prng.h"
#include "types/hll.h"

/* Edits of sparse strings, against the same elements in unpacked registers. */

static void expect_registers(struct bytes string, const struct hll *expected)
{
    struct hll found = {0};
    cr_assert_eq(hll_merge(&found, string), OK);
    cr_assert_arr_eq(found.registers, expected->registers, HLL_REGISTERS);
}

/* Elements whose registers are below `most`: a low one makes neighbours, whose runs are split and joined. */
static void add_in_place(uint64_t seed, uint32_t most, int count)
{
    uint8_t string[HLL_DENSE_SIZE], room[HLL_DENSE_SIZE];
    struct hll hll = {0};
    struct prng prng;
    prng_init(&prng, seed);
    size_t size = hll_encode(&hll, bytes_of("", 0), string).size;
    while (count > 0) {
        uint64_t number = prng_next(&prng);
        struct bytes element = bytes_of(&number, sizeof number);
        if ((hll_place_of(element).offset - HLL_HEADER) * 8 / 6 >= most) continue;
        enum hll_added added = hll_add_sparse(string, &size, element);
        if (added == HLL_DOES_NOT_FIT) break;
        cr_assert_eq(added == HLL_CHANGED, hll_add(&hll, element));
        if (count-- % 16 != 0) continue;
        expect_registers(bytes_of(string, size), &hll);
        cr_assert(hll_runs_add_up(bytes_of(string, size)));
        cr_assert_eq(hll_count_sparse(bytes_of(string, size)), hll_count(&hll));
        size_t least = hll_encode(&hll, bytes_of("", 0), room).size;
        cr_assert_leq(size, least + least / 20, "equal neighbours are joined");
    }
    cr_assert(count == 0 || size + 3 > HLL_SPARSE_MAX);
    expect_registers(bytes_of(string, size), &hll);
    hll.dense = true;
    expect_registers(hll_encode(&hll, bytes_of("", 0), room), &hll);
}

Test(hll, a_sparse_string_is_edited_until_it_is_full)
{
    for (uint64_t seed = 1; seed <= 4; seed++) {
        add_in_place(seed, HLL_REGISTERS, 3000);
        add_in_place(seed, 300, 1500);
    }
}

Test(hll, runs_that_do_not_add_up_are_found)
{
    uint8_t string[HLL_DENSE_SIZE] = {0};
    struct hll hll = {0};
    for (int i = 0; i < 700; i++)
        (void)hll_add(&hll, bytes_of(&i, sizeof i));
    size_t size = hll_encode(&hll, bytes_of("", 0), string).size;
    for (size_t other = HLL_HEADER; other < size + 20; other++)
        cr_assert_eq(hll_runs_add_up(bytes_of(string, other)), other == size);
    for (size_t i = HLL_HEADER; i < size; i++) {
        string[i] ^= (uint8_t)(1 << i % 8);
        struct bytes changed = bytes_of(string, size);
        cr_assert_eq(hll_runs_add_up(changed), hll_merge(&hll, changed) == OK);
        string[i] ^= (uint8_t)(1 << i % 8);
    }
}
