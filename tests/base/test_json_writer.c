#include "base/json_writer.h"

#include <criterion/criterion.h>
#include <math.h>

static void expect(struct buffer *out, const char *text)
{
    cr_assert(bytes_equal(buffer_view(out), bytes_of_text(text)), "%.*s", (int)out->size, out->at);
    buffer_deinit(out);
}

Test(json_writer, commas_and_brackets_follow_the_nesting)
{
    struct buffer out = {0};
    struct json_writer json = json_begin_document(&out);
    json_begin_array(&json, "a");
    json_begin_object(&json, NULL);
    json_end(&json);
    json_put_bool(&json, NULL, true);
    json_begin_array(&json, NULL);
    json_end(&json);
    json_end(&json);
    json_put_name(&json, bytes_of("\"\0", 2));
    json_begin_object(&json, NULL);
    json_put_text(&json, "b", NULL);
    json_put_raw(&json, "c", bytes_of_text("1e3"));
    json_end(&json);
    cr_assert_eq(json_end_document(&json), OK);
    expect(&out, "{\"a\":[{},true,[]],\"\\\"\\u0000\":{\"b\":null,\"c\":1e3}}\n");
}

Test(json_writer, numbers_are_exact_and_always_valid)
{
    struct buffer out = {0};
    struct json_writer json = {.out = &out};
    json_begin_array(&json, NULL);
    json_put_int(&json, NULL, INT64_MIN);
    json_put_int(&json, NULL, 0);
    json_put_uint(&json, NULL, UINT64_MAX);
    json_put_uint_or_null(&json, NULL, false, 1);
    json_put_real(&json, NULL, 0.5, 3);
    json_put_real(&json, NULL, NAN, 1);
    json_end(&json);
    expect(&out, "[-9223372036854775808,0,18446744073709551615,null,0.500,null]");
}

Test(json_writer, bytes_that_are_not_utf8_go_into_another_member)
{
    struct buffer out = {0};
    struct json_writer json = json_begin_document(&out);
    json_put_bytes(&json, "key", bytes_of_text("\xc3\xa4"));
    json_put_bytes(&json, "value", bytes_of_text("\xff"));
    json_end(&json);
    expect(&out, "{\"key\":\"\xc3\xa4\",\"value_base64\":\"/w==\"}");
}

Test(json_writer, a_failed_append_is_reported_at_the_end)
{
    struct buffer out = {0};
    struct json_writer json = json_begin_document(&out);
    cr_assert_null(buffer_reserve(&out, SIZE_MAX));
    json_put_uint(&json, "a", 1);
    cr_assert_eq(json_end_document(&json), ERR_NOMEM);
    buffer_deinit(&out);
}
