#include <criterion/criterion.h>
#include <stdint.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/prng.h"
#include "base/ring.h"

Test(array, keeps_what_was_added)
{
    ARRAY(uint64_t) array = {0};
    for (uint64_t i = 0; i < 1000; i++) {
        uint64_t *added = ARRAY_ADD(&array);
        cr_assert_not_null(added);
        *added = i * i;
    }
    cr_assert_eq(array.count, 1000);
    for (uint64_t i = 0; i < 1000; i++)
        cr_assert_eq(array.at[i], i * i);
    free(array.at);
}

Test(array, lower_bound_is_the_first_element_not_below_the_key)
{
    struct row {
        uint64_t other;
        uint16_t key;
    } rows[] = {{.key = 2}, {.key = 4}, {.key = 4}, {.key = 6}};
    const size_t expected[] = {0, 0, 0, 1, 1, 3, 3, 4};
    for (uint16_t key = 0; key < 8; key++)
        cr_assert_eq(ARRAY_LOWER_BOUND(rows, 4, struct row, key, key), expected[key]);
    cr_assert_eq(ARRAY_LOWER_BOUND(NULL, 0, struct row, key, 1), 0);
}

Test(array, makes_room_for_many)
{
    ARRAY(uint16_t) array = {0};
    cr_assert_not_null(ARRAY_ADD(&array));
    cr_assert(ARRAY_ROOM(&array, 1000));
    cr_assert_geq(array.capacity, 1001);
    const uint16_t *at = array.at;
    cr_assert(ARRAY_ROOM(&array, 1000));
    cr_assert_eq(array.at, at);
    cr_assert_not(ARRAY_ROOM(&array, SIZE_MAX));
    cr_assert_not(ARRAY_ROOM(&array, SIZE_MAX / 2 + 1));
    cr_assert_eq(array.at, at);
    free(array.at);
}

Test(array, stays_as_it_was_without_memory)
{
    /* no object can have so many bytes, whether their number fits in a size_t or not */
    static const size_t sizes[] = {SIZE_MAX / 16 + 1, SIZE_MAX / 8 + 2, SIZE_MAX};
    char text[] = "abcd";
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        size_t capacity = 4;
        cr_assert_eq(array_grow(text, &capacity, 1, sizes[i]), text);
        cr_assert_eq(ring_grow(text, 2, &capacity, 1, sizes[i]), text);
        cr_assert_eq(capacity, 4);
        cr_assert_str_eq(text, "abcd");
    }
}

Test(array, says_that_there_is_no_memory)
{
    struct huge {
        uint8_t bytes[PTRDIFF_MAX / 8]; /* clang allows no larger type */
    };
    ARRAY(struct huge) array = {.count = 8, .capacity = 8};
    cr_assert_null(ARRAY_ADD(&array));
    cr_assert(array.count == 8 && array.capacity == 8);
    RING(struct huge) ring = {.count = 8, .capacity = 8};
    cr_assert_null(RING_ADD(&ring));
    cr_assert(ring.count == 8 && ring.capacity == 8);
}

Test(ring, gives_back_in_order)
{
    RING(uint32_t) ring = {0};
    struct prng prng;
    uint32_t next = 0, oldest = 0;
    prng_init(&prng, 1);
    for (int step = 0; step < 100000; step++) {
        /* longer and shorter by turns, so that it grows from every place of its first element */
        if (step % 5000 == 0) cr_assert(RING_ROOM(&ring, ring.count + 7));
        bool adds = prng_below(&prng, 100) < (step / 1000 % 2 == 0 ? 60 : 45);
        if (adds) {
            uint32_t *added = RING_ADD(&ring);
            cr_assert_not_null(added);
            *added = next++;
        } else if (RING_FIRST(&ring) != NULL) {
            cr_assert_eq(*RING_FIRST(&ring), oldest);
            RING_DROP(&ring);
            oldest++;
        }
        cr_assert_eq(ring.count, next - oldest);
        if (ring.count == 0) continue;
        size_t index = (size_t)prng_below(&prng, ring.count);
        cr_assert_eq(*RING_AT(&ring, index), oldest + index);
    }
    cr_assert_gt(ring.capacity, 1000);
    free(ring.at);
}
