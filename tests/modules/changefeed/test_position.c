#include <criterion/criterion.h>

#include "base/prng.h"
#include "modules/changefeed/change.h"

/* Positions as text. */

enum { MANY = 2048 };

static struct place written[MANY], found[MANY];

/* Indexes from `least` on, at most `spread` apart; every `inside`th is inside its entry. */
static struct buffer text_of(uint16_t count, uint64_t least, uint64_t spread, uint32_t inside)
{
    struct prng prng;
    struct buffer text = {0};
    prng_init(&prng, least + count);
    for (uint32_t i = 0; i < count; i++) {
        written[i] = (struct place){.index = least + prng_below(&prng, spread),
            .effect = i % inside == 1 ? (uint32_t)prng_below(&prng, 1 << 20) : 0};
    }
    position_write(&text,
        &(struct position){.cluster = 0xfedcba98,
            .bucket = 1023,
            .generation = 7,
            .first = 1,
            .count = count,
            .places = written});
    cr_assert_leq(text.size, position_size_max(count));
    return text;
}

Test(position, is_read_as_it_was_written)
{
    static const uint16_t counts[] = {1, 2, 64, MANY};
    for (uint32_t i = 0; i < 4 * 57; i++) {
        uint16_t count = counts[i % 4];
        struct buffer text = text_of(count, 1 + i % 3, UINT64_C(1) << i / 4, 2 + i % 7);
        struct position position = {.places = found};
        cr_assert(position_read(buffer_view(&text), count, &position), "%u", i);
        cr_assert(position.cluster == 0xfedcba98 && position.bucket == 1023);
        cr_assert(position.generation == 7 && position.first == 1 && position.count == count);
        for (uint32_t k = 0; k < count; k++)
            cr_assert(found[k].index == written[k].index && found[k].effect == written[k].effect);
        buffer_deinit(&text);
    }
}

Test(position, is_short_after_a_billion_writes)
{
    struct buffer text = text_of(64, 1000000000 / 64, 16000, 64);
    cr_assert_leq(text.size, 200);
    buffer_deinit(&text);
}

Test(position, of_more_ranges_than_there_are_is_only_recognised)
{
    struct buffer text = text_of(64, 5, 5, 64);
    struct position position = {.places = NULL};
    cr_assert(position_read(buffer_view(&text), 16, &position));
    cr_assert_eq(position.count, 64);
    buffer_deinit(&text);
}

Test(position, that_is_cut_short_or_mistyped_is_none)
{
    struct buffer text = text_of(16, 1000, 100, 5);
    struct position position = {.places = found};
    for (size_t i = 0; i < text.size; i++) {
        uint8_t right = text.at[i];
        cr_assert_not(position_read(bytes_of(text.at, i), 16, &position));
        for (unsigned wrong = 0; wrong < 256; wrong++) {
            text.at[i] = (uint8_t)wrong;
            cr_assert_eq(position_read(buffer_view(&text), 16, &position), wrong == right);
        }
        text.at[i] = right;
    }
    buffer_deinit(&text);
}
