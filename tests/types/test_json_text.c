#include <criterion/criterion.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/buffer.h"
#include "base/prng.h"
#include "types/json/text.h"

static struct work *work;
static void *spare;

static void begin(void)
{
    work = work_begin(0, &spare);
}

static void end(void)
{
    work_end(work, &spare);
    free(spare);
}

TestSuite(json_text, .init = begin, .fini = end);

static void expect_bytes(struct bytes found, const char *expected)
{
    cr_expect(bytes_equal(found, bytes_of_text(expected)), "%.*s instead of %s", (int)found.size,
        found.at, expected);
}

/* Also expects that canonical text is neither changed nor copied. */
static void expect_canonical(const char *input, const char *expected)
{
    struct json_parsed parsed;
    cr_assert(json_parse(work, bytes_of_text(input), &parsed), "%s: %s", input, parsed.error);
    expect_bytes(parsed.text, expected);
    cr_assert(json_parse(work, bytes_of_text(expected), &parsed));
    cr_expect(parsed.text.at == (const uint8_t *)expected && parsed.text.size == strlen(expected),
        "%s", expected);
}

static void expect_refused(const char *input, const char *error)
{
    struct json_parsed parsed;
    cr_expect_not(json_parse(work, bytes_of_text(input), &parsed), "%s", input);
    cr_expect_str_eq(parsed.error, error, "%s: %s", input, parsed.error);
}

Test(json_text, blanks_and_needless_escapes_go)
{
    expect_canonical(
        " { \"b\" : [ 1 ,\ttrue , null ] ,\r\n\"a\" : { } } ", "{\"b\":[1,true,null],\"a\":{}}");
    expect_canonical("\"\\u0041\\/\\u00e9\\u20AC\\ud83d\\ude00 \\u007f\"", "\"A/é€😀 \x7f\"");
    expect_canonical("\"\\u000A\\u001F\\u0000\\u0022\\u005c\\b\\f\\r\\t\"",
        "\"\\n\\u001f\\u0000\\\"\\\\\\b\\f\\r\\t\"");
}

Test(json_text, numbers_have_one_spelling)
{
    static const char *const cases[][2] = {{"18446744073709551615", "18446744073709551615"},
        {"18446744073709551616", "1.8446744073709552e19"},
        {"-9223372036854775808", "-9223372036854775808"},
        {"-9223372036854775809", "-9.223372036854776e18"}, {"-0", "-0.0"}, {"0e9", "0.0"},
        {"3.00", "3.0"}, {"1.50", "1.5"}, {"1E+2", "100.0"}, {"1e15", "1000000000000000.0"},
        {"10000000000000000.0", "1e16"}, {"1e23", "1e23"}, {"1e-5", "0.00001"},
        {"0.000001", "1e-6"}, {"0.10000000000000001", "0.1"},
        {"0.30000000000000004", "0.30000000000000004"},
        {"9007199254740993.0", "9007199254740992.0"},
        {"9007199254740993.001", "9007199254740994.0"}, {"4.9e-324", "5e-324"},
        {"1e-99999999999999999999", "0.0"}, {"1.7976931348623157e308", "1.7976931348623157e308"}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        expect_canonical(cases[i][0], cases[i][1]);
    char tie[1100];
    snprintf(tie, sizeof tie, "9007199254740993.%01000d", 1);
    expect_canonical(tie, "9007199254740994.0");
}

Test(json_text, floats_agree_with_the_c_library)
{
    struct prng prng;
    prng_init(&prng, 1);
    for (int i = 0; i < 20000; i++) {
        char text[64] = "", written[JSON_NUMBER_MAX + 1] = "";
        double real = ldexp(1 + prng_double(&prng),
            (int)prng_below(&prng, i % 2 ? 2000 : 60) - (i % 2 ? 1000 : 30));
        for (int places = 14; strtod(text, NULL) != real; places++)
            snprintf(text, sizeof text, "%.*e", places, real);
        struct json_number number;
        cr_assert(
            json_number_read(bytes_of_text(text), &number) && number.real == real, "%s", text);
        json_number_write(number, (uint8_t *)written);
        /* a long double tells apart all numbers of 17 digits */
        cr_assert(strtold(written, NULL) == strtold(text, NULL), "%s instead of %s", written, text);
    }
}

Test(json_text, a_float_is_left_alone_only_if_it_would_be_written_so)
{
    struct prng prng;
    prng_init(&prng, 2);
    for (int i = 0; i < 20000; i++) {
        char text[64], written[JSON_NUMBER_MAX + 1] = "";
        int scale = (int)prng_below(&prng, 22) - 6;
        snprintf(text, sizeof text, "%.*Lf", 16 + i % 2 - scale,
            prng_next(&prng) * 0x1p-64L * powl(10, scale));
        struct json_number number;
        cr_assert(json_number_read(bytes_of_text(text), &number));
        json_number_write(number, (uint8_t *)written);
        struct json_parsed parsed;
        cr_assert(json_parse(work, bytes_of_text(text), &parsed) &&
                bytes_equal(parsed.text, bytes_of_text(written)),
            "%s", text);
    }
}

Test(json_text, the_last_value_of_a_name_takes_the_first_place)
{
    expect_canonical("{\"a\":1,\"b\":2,\"\\u0061\":[3]}", "{\"a\":[3],\"b\":2}");
    expect_canonical("[1,{\"a\":{\"x\":1,\"x\":2},\"b\":0,\"b\":{\"y\":1, \"y\":2}},2]",
        "[1,{\"a\":{\"x\":2},\"b\":{\"y\":2}},2]");
    struct buffer input = {0}, expected = {0};
    for (int i = 0; i < 60000; i++) {
        (void)buffer_printf(&input, "%c\"%d\":%d", i == 0 ? '{' : ',', i % 20000, i);
        if (i < 20000)
            (void)buffer_printf(&expected, "%c\"%d\":%d", i == 0 ? '{' : ',', i, i + 40000);
    }
    cr_assert(buffer_append(&input, "}", 2) == OK && buffer_append(&expected, "}", 2) == OK);
    expect_canonical((char *)input.at, (char *)expected.at);
    cr_expect_lt(work_steps(work), 600000);
    buffer_deinit(&input);
    buffer_deinit(&expected);
}

Test(json_text, errors_say_what_and_where)
{
    static const char *const cases[][2] = {{"", "EOF while parsing a value at line 1 column 0"},
        {"x", "expected value at line 1 column 1"}, {"\f1", "expected value at line 1 column 1"},
        {"nul1", "expected ident at line 1 column 4"},
        {"1 2", "trailing characters at line 1 column 3"},
        {"[1,\n 2,]", "trailing comma at line 2 column 4"},
        {"[1", "EOF while parsing a list at line 1 column 2"},
        {"[1}", "expected `,` or `]` at line 1 column 3"},
        {"{1:2}", "key must be a string at line 1 column 2"},
        {"{\"a\" 1}", "expected `:` at line 1 column 6"},
        {"{\"a\":1]", "expected `,` or `}` at line 1 column 7"},
        {"01", "invalid number at line 1 column 1"}, {"1.", "invalid number at line 1 column 1"},
        {"1e309", "number out of range at line 1 column 5"},
        {"\"a", "EOF while parsing a string at line 1 column 2"},
        {"\"\\x\"", "invalid escape at line 1 column 3"},
        {"\"\\ud800\"", "lone leading surrogate in hex escape at line 1 column 7"},
        {"\"\\ud800\\u0041\"", "lone leading surrogate in hex escape at line 1 column 13"},
        {"\"\\udc00\"", "lone trailing surrogate in hex escape at line 1 column 7"},
        {"\"\xc0\x80\"", "invalid UTF-8 at line 1 column 2"},
        {"\"more than a block \xed\xa0\x80 from either end\"", "invalid UTF-8 at line 1 column 20"},
        {"\"\t\"",
            "control character (\\u0000-\\u001F) found while parsing a string at line 1 column 2"}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        expect_refused(cases[i][0], cases[i][1]);
}

Test(json_text, nesting_is_limited)
{
    char text[2 * JSON_DEPTH_MAX + 3] = "";
    struct json_parsed parsed;
    memset(text, '[', JSON_DEPTH_MAX + 1);
    memset(text + JSON_DEPTH_MAX + 1, ']', JSON_DEPTH_MAX + 1);
    expect_refused(text, "recursion limit exceeded at line 1 column 129");
    cr_expect(json_parse(work, json_text_children(bytes_of_text(text)), &parsed));
    cr_expect_eq(parsed.depth, JSON_DEPTH_MAX);
}

Test(json_text, skipping_is_not_misled_by_strings_at_any_alignment)
{
    for (int pad = 0; pad < 40; pad++) {
        char text[200];
        int size = snprintf(text, 100, "[\"%*s\\\\\",{\"]\\\"}\":\"\\\\\\\"[\"},[]]", pad, "");
        snprintf(text + size, 100, ",\"%*s]\"]", pad, "");
        cr_expect_eq(json_text_size(bytes_of_text(text)), (size_t)size, "%s", text);
        cr_expect_eq(json_text_size(bytes_of_text(text + 1)), (size_t)pad + 4, "%s", text);
    }
}

Test(json_text, quoting_is_reversible)
{
    struct bytes string = bytes_of("a\"\\\n\0é", 7), quoted = json_quote(work, string);
    expect_bytes(quoted, "\"a\\\"\\\\\\n\\u0000é\"");
    cr_expect(bytes_equal(json_unquote(work, quoted), string));
}

static bool equal(const char *left, const char *right, bool by_value)
{
    return json_text_equal(work, bytes_of_text(left), bytes_of_text(right), by_value);
}

Test(json_text, equality_ignores_the_order_of_members)
{
    cr_expect(equal(
        "{\"a\":[1,{\"x\":1,\"y\":2}],\"b\":2}", "{\"b\":2,\"a\":[1,{\"y\":2,\"x\":1}]}", false));
    cr_expect_not(equal("{\"a\":1,\"b\":2}", "{\"b\":1,\"a\":2}", true));
    cr_expect_not(equal("{\"a\":1}", "{\"b\":1}", true));
    cr_expect_not(equal("{\"a\":1}", "{\"a\":1,\"b\":1}", true));
    cr_expect_not(equal("[1,2]", "[2,1]", true));
    cr_expect_not(equal("[1]", "[1,1]", true));
    cr_expect(equal("[3]", "[3.0]", true));
    cr_expect_not(equal("[3]", "[3.0]", false));
    cr_expect_not(equal("9007199254740993", "9007199254740992.0", true));
}
