#include "base/check.h"
#include "modules/search/core/expression.h"

/* An expression of FT.AGGREGATE. It is refused with a reason, fails with one, or has a value that equals its copy. The
 * first letter of a property chooses its kind; the text is the expression itself, as is the parameter $self. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct bytes input;

static uint32_t bind_name(struct properties *properties, struct bytes name)
{
    (void)properties;
    return name.at[0] % 5;
}

static struct cell get_value(struct properties *properties, uint32_t number)
{
    static const struct cell items[] = {{.kind = CELL_NUMBER, .number = 2}, {.kind = CELL_NULL}};
    const struct cell cells[] = {{.kind = CELL_ABSENT}, {.kind = CELL_NULL}, cell_of_number(1.7e9),
        cell_of_text(input), {.kind = CELL_ARRAY, .items = items, .count = 2}};
    (void)properties;
    return cells[number];
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void *spare[2];
    input = bytes_of(data, size);
    struct bytes parameters[] = {bytes_of_text("self"), input};
    struct properties properties = {bind_name, get_value};
    /* low limits, so that the work ends at all kinds of places */
    struct work_limits limits = {
        .steps = size % 8 == 0 ? size : 1 << 14, .bytes = 1 << 20, .string_size = 1 << 20};
    struct search_store store = {};
    struct search search;
    struct cell value;
    char error[SEARCH_ERROR_SIZE];
    bool is_ready = search_begin(&search, &store, &limits, spare);
    ASSERT(is_ready);
    const struct expression *expression =
        expression_parse(&search, input, (struct arguments){&search, parameters, 2}, &properties);
    if (expression == NULL) {
        ASSERT(search.error[0] != '\0' || search_error(&search) == ERR_FULL);
    } else if (expression_evaluate(&search, expression, &properties, &value, error)) {
        struct cell copy = cell_copy(search.work, &value);
        ASSERT(!search_ok(&search) ||
            (cell_compare(&value, &copy) == 0 && cell_hash(1, &value) == cell_hash(1, &copy)));
    } else {
        ASSERT(error[0] != '\0' || search_error(&search) == ERR_FULL);
    }
    search_end(&search);
    return 0;
}
