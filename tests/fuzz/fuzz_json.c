#include "base/check.h"
#include "base/text.h"
#include "types/json/text.h"

/* Any bytes as JSON: they are refused with a reason, or give a text that parses to itself without a copy. The functions
 * for canonical text must stay within any bytes. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_value(struct work *work, struct bytes value)
{
    enum json_kind kind = json_text_kind(value);
    struct json_parsed parsed;
    ASSERT(json_parse(work, value, &parsed) && parsed.text.at == value.at &&
        parsed.text.size == value.size);
    if (kind == JSON_IS_STRING)
        ASSERT(bytes_equal(json_quote(work, json_unquote(work, value)), value));
    if (kind == JSON_IS_INTEGER || kind == JSON_IS_FLOAT) {
        struct json_number number;
        uint8_t room[JSON_NUMBER_MAX];
        ASSERT(json_number_read(value, &number) && number.is_integer == (kind == JSON_IS_INTEGER));
        ASSERT(bytes_equal(bytes_of(room, json_number_write(number, room)), value));
    }
    struct bytes children = json_text_children(value), name, child;
    while (kind >= JSON_IS_ARRAY &&
        json_text_next(&children, kind == JSON_IS_OBJECT ? &name : NULL, &child))
        check_value(work, child);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void *spare;
    struct work *work = work_begin(0, &spare);
    struct bytes input = bytes_of(data, size), front = bytes_of(data, size / 2);
    struct json_parsed parsed;
    work_lift_limits(work);
    if (json_parse(work, input, &parsed)) {
        ASSERT(text_is_utf8(input) && parsed.depth <= JSON_DEPTH_MAX);
        check_value(work, parsed.text);
    } else {
        ASSERT(parsed.error[0] != '\0');
    }
    ASSERT(json_text_size(input) <= size && json_unquote(work, input).size <= size);
    (void)json_text_equal(work, front, bytes_skip(input, front.size), true);
    work_end(work, &spare);
    return 0;
}
