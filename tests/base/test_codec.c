#include <criterion/criterion.h>
#include <signal.h>

#include "base/codec.h"

static const uint8_t sample[] = {
    1, 2, 0, 3, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0x80, 2, 0, 0, 0, 'h', 'i'};

static void put_sample(struct buffer *out)
{
    codec_put_u8(out, 1);
    codec_put_u16(out, 2);
    codec_put_u32(out, 3);
    codec_put_u64(out, UINT64_C(1) << 63 | 4);
    codec_put_text(out, bytes_of_text("hi"));
}

static bool get_sample(struct codec_reader *in)
{
    return codec_get_u8(in) == 1 && codec_get_u16(in) == 2 && codec_get_u32(in) == 3 &&
        codec_get_u64(in) == (UINT64_C(1) << 63 | 4) &&
        bytes_equal(codec_get_text(in), bytes_of_text("hi"));
}

Test(codec, growing_and_fixed_buffers_get_the_same_little_endian_bytes)
{
    struct buffer growing = {0}, fixed = BUFFER_ON_STACK(sizeof sample);
    put_sample(&growing);
    put_sample(&fixed);
    cr_assert(bytes_equal(buffer_view(&growing), bytes_of(sample, sizeof sample)));
    cr_assert(bytes_equal(buffer_view(&fixed), bytes_of(sample, sizeof sample)));
    buffer_deinit(&growing);
}

Test(codec, overflow_of_a_fixed_buffer_stops_the_process, .signal = SIGABRT)
{
    struct buffer fixed = BUFFER_ON_STACK(sizeof sample - 1);
    put_sample(&fixed);
}

Test(codec, every_truncation_fails_the_reader)
{
    for (size_t size = 0; size <= sizeof sample; size++) {
        struct codec_reader in = {.rest = bytes_of(sample, size)};
        cr_assert_eq(get_sample(&in), size == sizeof sample);
        cr_assert_eq(in.failed, size < sizeof sample);
        cr_assert_eq(codec_at_end(&in), size == sizeof sample);
    }
}

Test(codec, a_failed_reader_stays_failed_and_returns_zeros)
{
    struct codec_reader in = {.rest = bytes_of(sample, 3)};
    cr_assert_eq(codec_get_u32(&in), 0);
    cr_assert_eq(codec_get_u8(&in), 0);
    cr_assert_eq(codec_get_bytes(&in, 0).size, 0);
    cr_assert(in.failed);
}

Test(codec, a_string_must_fit_and_have_no_nul)
{
    struct buffer out = BUFFER_ON_STACK(4);
    char string[4] = "old";
    codec_put_string(&out, "new", sizeof string);
    struct codec_reader fits = {.rest = buffer_view(&out)}, too_long = fits;
    struct codec_reader with_nul = {.rest = bytes_of("\2a\0", 3)};
    codec_get_string(&too_long, sizeof string - 1, string);
    codec_get_string(&with_nul, sizeof string, string);
    cr_assert(too_long.failed && with_nul.failed);
    cr_assert_str_eq(string, "old");
    codec_get_string(&fits, sizeof string, string);
    cr_assert(codec_at_end(&fits));
    cr_assert_str_eq(string, "new");
}
