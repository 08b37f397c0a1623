#include "cluster/net/packing.h"

#include <criterion/criterion.h>

static struct buffer frame, packed, unpacked;

static void stop(void)
{
    buffer_deinit(&frame);
    buffer_deinit(&packed);
    buffer_deinit(&unpacked);
}

static void put(uint16_t type, uint32_t group, const void *body, size_t size)
{
    cr_assert(message_put(&frame, type, group, bytes_of(body, size), bytes_of(NULL, 0)));
}

static enum err unpack(const void *at, size_t size)
{
    buffer_deinit(&unpacked);
    return packing_unpack(bytes_of(at, size), &unpacked);
}

static void round_trip(void)
{
    cr_assert(packing_pack(buffer_view(&frame), &packed));
    cr_assert_leq(packed.size, frame.size);
    cr_assert_eq(unpack(packed.at, packed.size), OK);
    cr_assert(bytes_equal(buffer_view(&unpacked), buffer_view(&frame)));
}

TestSuite(packing, .fini = stop);

Test(packing, a_raft_reply_has_these_bytes)
{
    const uint64_t reply[] = {6, 2, 300, 0, 0, 0, 0};
    const uint8_t expected[] = {1, 64, 56, 7, 6, 2, 0xac, 2, 0, 0, 0, 0};
    put(1, 64, reply, sizeof reply);
    round_trip();
    cr_assert(bytes_equal(buffer_view(&packed), bytes_of(expected, sizeof expected)));
}

Test(packing, bodies_of_any_size_and_words_of_any_width_come_back)
{
    uint64_t words[20];
    for (unsigned shift = 0; shift < 64; shift++) {
        for (size_t i = 0; i < 20; i++)
            words[i] = (UINT64_MAX >> shift) + i / 3;
        for (size_t size = 0; size <= sizeof words; size++)
            put(UINT16_MAX, UINT32_MAX, words, size);
        round_trip();
        stop();
    }
}

Test(packing, a_cut_or_senseless_message_is_refused)
{
    const uint64_t words[] = {1000, UINT64_MAX};
    put(300, 300, words, sizeof words);
    round_trip();
    for (size_t size = 1; size < packed.size; size++)
        cr_assert_eq(unpack(packed.at, size), ERR_CORRUPT, "%zu bytes", size);
    cr_assert_eq(unpack("\0\1\0\0", 4), ERR_CORRUPT, "type 0");
    cr_assert_eq(unpack("\1\1\7\1\0", 5), ERR_CORRUPT, "a word in a body of 7 bytes");
}

Test(packing, the_unpacked_frame_is_bounded)
{
    while (frame.size < PACKING_FRAME_MAX)
        put(1, 1, NULL, 0);
    round_trip();
    cr_assert_eq(buffer_append(&packed, "\1\1\0\0", 4), OK);
    cr_assert_eq(unpack(packed.at, packed.size), ERR_CORRUPT);
}
