#include "commands/json.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "exec/call/refuse.h"
#include "exec/call/score.h"
#include "types/json/narrow.h"

bool reply_not_document(struct call *call)
{
    return answer_error(&call->answer, ANSWER_WRONG_TYPE, "Existing key has wrong Redis type");
}

bool reply_wrong_kind(struct call *call, const char *expected)
{
    return answer_error(
        &call->answer, ANSWER_WRONG_TYPE, "wrong type of path value - expected %s", expected);
}

struct collection *document_open(struct call *call, struct bytes key)
{
    size_t mark = answer_size(&call->answer);
    struct collection *document = call_open(call, key, TYPE_JSON);
    if (call->answer.error == ANSWER_WRONG_TYPE) {
        answer_back(&call->answer, mark);
        reply_not_document(call);
    }
    return document;
}

/* ---- paths ---- */

struct bytes path_or_root(const struct call *call, uint32_t at)
{
    return at < call->argc ? call->argv[at] : bytes_of_text(".");
}

bool path_argument(struct call *call, struct bytes argument, struct selection *selection_out)
{
    char error[JSON_PATH_ERROR_SIZE];
    struct work *work = call_work(call);
    if (work == NULL) return false;
    *selection_out = (struct selection){
        .path = json_path_parse(work, argument, error), .is_legacy = json_path_is_legacy(argument)};
    return selection_out->path != NULL || refuse(call, error);
}

bool selection_find(struct call *call, struct selection *selection, size_t most)
{
    char error[JSON_PATH_ERROR_SIZE];
    selection->matches.count = 0;
    return !collection_exists(selection->document) ||
        json_path_select(selection->document, selection->path, most, &selection->matches, error) ||
        refuse(call, error);
}

bool selection_has(const struct selection *selection, struct json_node *node, uint32_t kinds)
{
    return (kinds >> json_kind(selection->document, node) & 1) != 0;
}

/* ---- values and indexes ---- */

bool value_argument(struct call *call, struct bytes argument, struct json_parsed *value_out)
{
    struct work *work = call_work(call);
    return work != NULL &&
        (json_parse(work, argument, value_out) || refuse(call, value_out->error));
}

bool index_argument(struct call *call, struct bytes argument, int64_t *index_out)
{
    return bytes_integer(argument, index_out) || refuse(call, "Couldn't parse as integer");
}

uint64_t nearest_item(int64_t index, uint64_t count)
{
    if (index < 0) index += (int64_t)count;
    if (index < 0 || count == 0) return 0;
    return (uint64_t)index < count ? (uint64_t)index : count - 1;
}

void reply_json_number(struct call *call, struct bytes text)
{
    struct json_number number = {0};
    (void)json_number_read(text, &number);
    if (number.is_integer && number.integer <= INT64_MAX) {
        answer_integer(&call->answer, (int64_t)number.integer);
    } else if (number.is_integer) {
        answer_real(&call->answer, text);
    } else {
        answer_score(call, number.real);
    }
}

/* ---- FPHA ---- */

/* Returns whether the text begins with an array that has only numbers. */
static bool begins_numbers(struct bytes text)
{
    size_t size = 1;
    if (text.at[0] != '[') return false;
    while (size < text.size && strchr("0123456789-.e,", text.at[size]) != NULL)
        size++;
    return size > 1 && size < text.size && text.at[size] == ']';
}

/* Writes such an array, in no more bytes than it had. NULL: an error. */
static uint8_t *round_items(
    struct call *call, const struct float_format *format, struct bytes array, uint8_t *at)
{
    enum { STEPS_TO_ROUND = 64 };
    struct bytes item;
    uint8_t separator = '[';
    for (struct bytes rest = json_text_children(array); json_text_next(&rest, NULL, &item);) {
        uint8_t shortest[JSON_NUMBER_MAX];
        struct json_number number;
        if (!work_spend(call_work(call), STEPS_TO_ROUND)) return NULL;
        if (json_number_read(item, &number) && !number.is_integer) {
            double rounded = narrow_round(*format, number.real);
            if (fabs(rounded) > narrow_max(*format)) {
                refuse(call, "value out of range for the FPHA type");
                return NULL;
            }
            number.real = narrow_shortest(*format, rounded);
            size_t size = json_number_write(number, shortest);
            if (size <= item.size) item = bytes_of(shortest, size);
        }
        *at++ = separator;
        at = bytes_put(at, item);
        separator = ',';
    }
    *at++ = ']';
    return at;
}

bool round_arrays(struct call *call, struct bytes format_name, struct bytes *text)
{
    static const char *const names[] = {"fp16", "bf16", "fp32", "fp64", NULL};
    static const struct float_format formats[] = {{5, 10}, {8, 7}, {8, 23}};
    int index = argument_index(format_name, names);
    if (index < 0) return refuse(call, "invalid FPHA type");
    if (index == sizeof formats / sizeof *formats) return true; /* floats are doubles anyway */
    uint8_t *start = work_take(call_work(call), text->size), *at = start;
    for (struct bytes rest = *text; at != NULL && rest.size > 0;) {
        bool rounds = begins_numbers(rest);
        struct bytes piece =
            bytes_take(&rest, rounds || *rest.at == '"' ? json_text_size(rest) : 1);
        if (!work_spend(call_work(call), 1)) return false;
        at = rounds ? round_items(call, &formats[index], piece, at) : bytes_put(at, piece);
    }
    if (at != NULL) *text = bytes_of(start, (size_t)(at - start));
    return at != NULL;
}
