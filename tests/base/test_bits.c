#include <criterion/criterion.h>

#include "base/bits.h"
#include "base/prng.h"

enum { SIZE_MOST = 200, SHIFTS = 3 };

static uint8_t combined(enum bits_operation operation, uint8_t result, uint8_t source)
{
    const int all[] = {[BITS_AND] = result & source,
        [BITS_OR] = result | source,
        [BITS_XOR] = result ^ source,
        [BITS_NOT] = ~source,
        [BITS_ONLY_SOURCE] = source & ~result,
        [BITS_ONLY_RESULT] = result & ~source};
    return (uint8_t)all[operation];
}

static void compare_with_bytes(size_t shift, size_t size, struct prng *prng)
{
    uint8_t room[SHIFTS + SIZE_MOST], *at = room + shift, before[SIZE_MOST + 1],
                                      result[SIZE_MOST + 1];
    uint64_t count = 0;
    for (size_t i = 0; i < sizeof before; i++)
        before[i] = (uint8_t)prng_next(prng);
    for (size_t i = 0; i < size; i++) {
        at[i] = (uint8_t)prng_next(prng);
        for (int bit = 0; bit < 8; bit++)
            count += at[i] >> bit & 1;
    }
    cr_assert_eq(bits_count(bytes_of(at, size)), count);
    for (enum bits_operation operation = BITS_AND; operation <= BITS_ONLY_RESULT; operation++) {
        memcpy(result, before, sizeof result);
        bits_combine(operation, result, bytes_of(at, size));
        for (size_t i = 0; i < sizeof result; i++) {
            if (result[i] != (i < size ? combined(operation, before[i], at[i]) : before[i]))
                cr_assert_fail("operation %d, byte %zu of %zu", operation, i, size);
        }
    }
    for (int byte = 0; byte <= UINT8_MAX; byte += UINT8_MAX) {
        memset(room, byte, sizeof room);
        cr_assert_eq(bits_skip(bytes_of(at, size), (uint8_t)byte), size);
        for (size_t i = size; i-- > 0;) {
            at[i] ^= (uint8_t)(1 << i % 8);
            if (bits_skip(bytes_of(at, size), (uint8_t)byte) != i)
                cr_assert_fail("byte %zu of %zu", i, size);
            at[i] = (uint8_t)byte;
        }
    }
}

static void compare_all(void)
{
    struct prng prng;
    prng_init(&prng, 1);
    for (size_t shift = 0; shift < SHIFTS; shift++) {
        for (size_t size = 0; size <= SIZE_MOST; size++)
            compare_with_bytes(shift, size, &prng);
    }
}

Test(bits, vectors_agree_with_single_bytes)
{
    compare_all();
}

Test(bits, so_do_the_instructions_of_older_processors)
{
    bits_use_baseline();
    compare_all();
}
