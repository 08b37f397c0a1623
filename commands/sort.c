#include "commands/families.h"
#include "commands/sliced.h"
#include "exec/call/score.h"
#include "modules/acl/rights.h"

/* SORT: the elements of a list, a set or a sorted set, in the order of their own or of other keys' values. ALPHA
 * compares bytes, not by a locale: all nodes must come to the same order. */

/* Names a value for each element: "before*after", the string of that key with the element for the star;
 * "before*after->field", a field of that hash; or "#", the element itself. */
struct pattern {
    enum { PATTERN_NOTHING, PATTERN_ITSELF, PATTERN_STRING, PATTERN_FIELD } kind;
    struct bytes before, after, field;
};

struct sort {
    struct call *call;
    struct work *work;
    bool descending, alpha;
    bool unsorted; /* BY without a star */
    int64_t offset, limit; /* below 0: from the first, and all */
    struct pattern by;
    struct pattern *gets;
    uint32_t get_count;
    const struct bytes *destination; /* NULL: the result is answered */
};

/* An element and what it is sorted by: the number, then the text, then where it was. */
struct row {
    struct bytes element;
    double number;
    struct bytes text;
    uint32_t index;
};

/* ---- patterns ---- */

static struct pattern pattern_of(struct bytes text)
{
    const uint8_t *star = text.size == 0 ? NULL : memchr(text.at, '*', text.size);
    if (star == NULL)
        return (struct pattern){.kind = argument_is(text, "#") ? PATTERN_ITSELF : PATTERN_NOTHING};
    struct bytes before = bytes_of(text.at, (size_t)(star - text.at));
    struct bytes after = bytes_skip(text, before.size + 1);
    for (size_t i = 0; i + 2 < after.size; i++) {
        if (after.at[i] == '-' && after.at[i + 1] == '>') {
            return (struct pattern){
                PATTERN_FIELD, before, bytes_of(after.at, i), bytes_skip(after, i + 2)};
        }
    }
    return (struct pattern){.kind = PATTERN_STRING, .before = before, .after = after};
}

/* An error is answered, or the work has ended. */
static bool has_failed(const struct sort *sort)
{
    return sort->call->answer.error != ANSWER_SOUND || work_error(sort->work) != OK;
}

/* False: no key can have this name, or has_failed(). */
static bool key_of(const struct sort *sort, const struct pattern *pattern, struct bytes element,
    struct bytes *key_out)
{
    const struct bytes pieces[] = {pattern->before, element, pattern->after};
    size_t size = arguments_size(3, pieces);
    uint8_t *at = size <= KEY_SIZE_MAX ? work_take(sort->work, size) : NULL;
    if (at == NULL) return false;
    *key_out = bytes_of(at, size);
    for (size_t i = 0; i < 3; at += pieces[i++].size) {
        if (pieces[i].size > 0) memcpy(at, pieces[i].at, pieces[i].size);
    }
    if (sort->destination == NULL) call_note_derived(sort->call, *key_out);
    return true;
}

/* False: there is no such value, or has_failed(). */
static bool look_up(const struct sort *sort, const struct pattern *pattern, struct bytes element,
    struct bytes *value_out)
{
    enum { BYTES_PER_STEP = 64 };
    struct bytes key;
    struct value value;
    struct element field;
    if (pattern->kind == PATTERN_ITSELF) *value_out = element;
    if (pattern->kind == PATTERN_ITSELF || pattern->kind == PATTERN_NOTHING)
        return pattern->kind == PATTERN_ITSELF;
    if (!key_of(sort, pattern, element, &key) ||
        !work_spend(sort->work, STEPS_TO_OPEN + key.size / BYTES_PER_STEP) ||
        !call_reaches(sort->call, key) || call_get_any(sort->call, key, &value) != OK ||
        !work_spend(sort->work, value.bytes.size / BYTES_PER_STEP))
        return false;
    if (value_type(value.flags) != (pattern->kind == PATTERN_FIELD ? TYPE_HASH : TYPE_STRING))
        return false;
    if (pattern->kind == PATTERN_STRING) {
        if (!call_read_whole(sort->call, key, &value)) return false;
        *value_out = value.bytes;
        return true;
    }
    struct collection *hash = call_open_value(sort->call, key, &value);
    if (hash == NULL || !collection_find(hash, pattern->field, &field)) return false;
    *value_out = field.value;
    return true;
}

/* ---- arguments ---- */

/* False: has_failed(). */
static bool read_options(struct sort *sort)
{
    struct call *call = sort->call;
    sort->gets = work_take(sort->work, call->argc / 2 * sizeof *sort->gets);
    for (uint32_t i = 2; i < call->argc && !has_failed(sort); i++) {
        struct bytes word = call->argv[i];
        uint32_t left = call->argc - i - 1;
        if (argument_is(word, "asc") || argument_is(word, "desc")) {
            sort->descending = argument_is(word, "desc");
        } else if (argument_is(word, "alpha")) {
            sort->alpha = true;
        } else if (left >= 2 && argument_is(word, "limit")) {
            if (!integer_argument(call, call->argv[++i], &sort->offset) ||
                !integer_argument(call, call->argv[++i], &sort->limit))
                return false;
        } else if (left >= 1 && argument_is(word, "store") &&
            command_has(call->command, COMMAND_WRITE)) {
            sort->destination = &call->argv[++i];
        } else if (left >= 1 && argument_is(word, "by")) {
            sort->by = pattern_of(call->argv[++i]);
            if (sort->by.kind == PATTERN_NOTHING || sort->by.kind == PATTERN_ITSELF)
                sort->unsorted = true;
        } else if (left >= 1 && argument_is(word, "get")) {
            sort->gets[sort->get_count++] = pattern_of(call->argv[++i]);
        } else {
            reply_syntax_error(call);
        }
    }
    if (sort->get_count == 0 && !has_failed(sort))
        sort->gets[sort->get_count++] = (struct pattern){.kind = PATTERN_ITSELF};
    return !has_failed(sort);
}

/* ---- sorting ---- */

/* The next `count` of a walk. NULL: the work has ended. */
static struct row *take_rows(const struct sort *sort, struct collection *source, uint64_t count)
{
    struct element element;
    struct row *rows =
        work_spend(sort->work, count) ? work_take(sort->work, count * sizeof *rows) : NULL;
    bool list = collection_type(source) == TYPE_LIST;
    for (uint32_t i = 0; rows != NULL && i < count; i++) {
        rows[i] = (struct row){.element = bytes_of("", 0), .index = i};
        if (collection_next(source, &element))
            rows[i].element = list ? element.value : element.member;
    }
    return has_failed(sort) ? NULL : rows;
}

static void weigh(const struct sort *sort, struct row *row)
{
    enum { DIGITS_PER_STEP = 16 };
    struct bytes weight = bytes_of("", 0);
    bool found = look_up(sort, &sort->by, row->element, &weight);
    row->text = sort->alpha ? weight : row->element;
    if (sort->alpha) {
        row->number = found; /* what is missing comes before what is empty */
    } else if (found && work_spend(sort->work, 1 + weight.size / DIGITS_PER_STEP) &&
        !score_parse(weight, &row->number)) {
        answer_error(
            &sort->call->answer, ANSWER_WRONG, "One or more scores can't be converted into double");
    }
}

static int compare_weights(const struct row *a, const struct row *b)
{
    if (a->number != b->number) return a->number < b->number ? -1 : 1;
    return bytes_compare(a->text, b->text);
}

static int unless_equal(int order, const struct row *a, const struct row *b)
{
    return order != 0 ? order : (a->index > b->index) - (a->index < b->index);
}

static int ascending(const void *left, const void *right)
{
    return unless_equal(compare_weights(left, right), left, right);
}

static int descending(const void *left, const void *right)
{
    return unless_equal(compare_weights(right, left), left, right);
}

/* The `count` rows from `first` on of the result. NULL: has_failed(). */
static struct row *result_rows(
    const struct sort *sort, struct collection *source, uint64_t first, uint64_t count)
{
    uint64_t all = collection_count(source);
    if (sort->unsorted && collection_type(source) != TYPE_SET) {
        collection_walk(
            source, sort->descending ? all - 1 - first : first, sort->descending ? WALK_BACK : 0);
        return take_rows(sort, source, count);
    }
    collection_walk(source, 0, 0);
    struct row *rows = take_rows(sort, source, sort->unsorted ? first + count : all);
    if (rows == NULL || sort->unsorted) return rows == NULL ? NULL : rows + first;
    size_t bytes = 0;
    for (struct row *row = rows; row < rows + all; row++) {
        weigh(sort, row);
        if (has_failed(sort)) return NULL;
        bytes += row->text.size;
    }
    bool sorted = sort_within(
        sort->work, rows, all, sizeof *rows, bytes, sort->descending ? descending : ascending);
    return sorted ? rows + first : NULL;
}

/* ---- the result ---- */

/* Looks all values up before anything is answered, since that may fail. One that is missing has no address. */
static struct bytes *result_values(const struct sort *sort, const struct row *rows, uint64_t count)
{
    struct bytes *values = work_spend(sort->work, count * sort->get_count)
        ? work_take(sort->work, count * sort->get_count * sizeof *values)
        : NULL;
    if (values == NULL) return NULL;
    for (uint64_t i = 0; i < count * sort->get_count && !has_failed(sort); i++) {
        struct bytes value;
        bool found = look_up(
            sort, &sort->gets[i % sort->get_count], rows[i / sort->get_count].element, &value);
        values[i] = !found ? bytes_of(NULL, 0) : value.size > 0 ? value : bytes_of("", 0);
    }
    return has_failed(sort) ? NULL : values;
}

static void store_values(const struct sort *sort, const struct bytes *values, uint64_t count)
{
    struct collection *list = call_create(sort->call, *sort->destination, TYPE_LIST, 0);
    for (uint64_t i = 0; i < count && !has_failed(sort); i++)
        collection_insert(list, i, values[i]);
    if (count > 0) call_notify(sort->call, NOTIFY_LIST, "sortstore", *sort->destination);
    if (list != NULL) answer_integer(&sort->call->answer, (int64_t)count);
}

static void answer_values(const struct sort *sort, const struct bytes *values, uint64_t count)
{
    struct call *call = sort->call;
    size_t mark = answer_size(&call->answer);
    answer_array(&call->answer, count);
    for (uint64_t i = 0; i < count; i++) {
        if (values[i].at == NULL) {
            answer_null(&call->answer);
        } else if (!reply_element(call, mark, &(struct element){.value = values[i]}, SHOW_VALUE)) {
            return;
        }
    }
}

static bool names_keys(const struct pattern *pattern)
{
    return pattern->kind == PATTERN_STRING || pattern->kind == PATTERN_FIELD;
}

static bool derives_keys(const struct sort *sort)
{
    bool derives = names_keys(&sort->by);
    for (uint32_t i = 0; i < sort->get_count; i++)
        derives = derives || names_keys(&sort->gets[i]);
    return derives;
}

/* SORT counts as a write, so its own key is not tracked by name. If its derived keys are tracked, that one must be. */
static void note_source(const struct sort *sort)
{
    if (derives_keys(sort) && sort->destination == NULL &&
        command_has(sort->call->command, COMMAND_WRITE))
        call_note_derived(sort->call, sort->call->argv[1]);
}

/* ---- in slices: only without patterns that name keys, since a build must know all its sources ---- */

enum stage { GATHER, SORT_ROWS, STORE_ROWS, STAGES };

static bool gather_rows(
    const struct sort *sort, struct collection *source, struct progress *progress)
{
    struct element element;
    uint8_t type = collection_type(source);
    if (type == TYPE_ZSET) collection_walk(source, progress->position, 0);
    if (type != TYPE_ZSET) progress_walk(progress, source);
    while (progress_next(sort->call, progress, source, &element)) {
        struct row row = {.element = type == TYPE_LIST ? element.value : element.member};
        if (!sort->unsorted) weigh(sort, &row);
        if (has_failed(sort) ||
            !progress_add(sort->call, progress, collection_count(source),
                (struct scored){row.element, row.number}))
            return false;
    }
    return !progress->paused;
}

/* Returns a value of the result, which begins with row `first`. Rows are ascending, and equal ones are identical. */
static struct bytes value_at(
    const struct sort *sort, const struct progress *progress, uint64_t first, uint64_t index)
{
    uint64_t row = first + index / sort->get_count;
    if (sort->gets[index % sort->get_count].kind == PATTERN_NOTHING) return bytes_of(NULL, 0);
    return progress->rows[sort->descending ? progress->count - 1 - row : row].member;
}

static void run_stage(const struct sort *sort, struct collection *source, struct progress *progress,
    uint64_t first, uint64_t count)
{
    struct call *call = sort->call;
    bool ended = true;
    if (progress->stage == GATHER) {
        ended = gather_rows(sort, source, progress);
    } else if (progress->stage == SORT_ROWS) {
        ended = sort->unsorted || progress_sort(call, progress, compare_scored);
    } else if (sort->destination != NULL) {
        struct collection *list = build_target(call, *sort->destination, TYPE_LIST);
        for (; list != NULL && progress->position < count && build_goes_on(call, 0);
            progress->position++) {
            collection_insert(
                list, progress->position, value_at(sort, progress, first, progress->position));
        }
        ended = progress->position == count;
    }
    if (ended) progress_advance(progress);
    if (progress->stage == STAGES) build_finish(call, sort->destination == NULL);
}

/* For `count` values from row `first` on. True: a build does the work. */
static bool sort_in_slices(
    const struct sort *sort, struct collection *source, uint64_t first, uint64_t count)
{
    struct call *call = sort->call;
    struct progress *progress = call_build(call);
    if (progress == NULL) {
        return !sort->unsorted &&
            call_build_if_long(call, collection_count(source) * 2 * STEPS_TO_FIND);
    }
    if (call->build != NULL) {
        run_stage(sort, source, progress, first, count);
    } else if (sort->destination != NULL) {
        if (count > 0) call_notify(call, NOTIFY_LIST, "sortstore", *sort->destination);
        call_store_build(call, *sort->destination, NULL);
        if (!has_failed(sort)) answer_integer(&call->answer, (int64_t)count);
    } else {
        struct bytes *values = work_take(sort->work, count * sizeof *values);
        for (uint64_t i = 0; values != NULL && i < count; i++)
            values[i] = value_at(sort, progress, first, i);
        if (values != NULL) answer_values(sort, values, count);
    }
    return true;
}

static void run_sort(struct call *call)
{
    const uint32_t types = 1 << TYPE_LIST | 1 << TYPE_SET | 1 << TYPE_ZSET;
    struct sort sort = {
        .call = call, .work = call_work(call), .limit = -1, .by = {.kind = PATTERN_ITSELF}};
    if (sort.work == NULL || !read_options(&sort)) return;
    note_source(&sort);
    struct collection *source = call_open_among(call, call->argv[1], types);
    if (source == NULL) return;
    /* what is stored, or seen by a script, does not depend on the order in which a set happens to be */
    if (sort.unsorted && (sort.destination != NULL || call->in_script) &&
        collection_type(source) == TYPE_SET) {
        sort.unsorted = false;
        sort.alpha = true;
        sort.by.kind = PATTERN_ITSELF;
    }
    uint64_t all = collection_count(source), first = sort.offset < 0 ? 0 : (uint64_t)sort.offset;
    if (first > all) first = all;
    uint64_t count = (uint64_t)sort.limit < all - first ? (uint64_t)sort.limit : all - first;
    if (sort.unsorted && collection_type(source) == TYPE_SET) sort.descending = false;
    if (!derives_keys(&sort) && sort_in_slices(&sort, source, first, count * sort.get_count))
        return;
    struct row *rows = result_rows(&sort, source, first, count);
    struct bytes *values = rows == NULL ? NULL : result_values(&sort, rows, count);
    if (values != NULL) {
        (sort.destination != NULL ? store_values : answer_values)(
            &sort, values, count * sort.get_count);
    }
}

/* Stored data decides which keys a pattern leads to, so a pattern needs permission to read all keys. */
static bool check_sort(const struct permission_check *check)
{
    if (!rights_check_specs(check)) return false;
    for (uint32_t i = 2; i + 1 < check->attempt.argc; i++) {
        struct bytes word = check->attempt.argv[i], pattern = check->attempt.argv[i + 1];
        bool by = argument_is(word, "by"), names = by || argument_is(word, "get");
        if (names && pattern.size > 0 && memchr(pattern.at, '*', pattern.size) != NULL)
            return rights_check_any_key(check, by ? "BY" : "GET", i);
        i += names || argument_is(word, "store");
    }
    return true;
}

#define OF_ALL "O(N*log(N)) where N is the number of elements"

const struct command commands_sort[] = {
    {"sort", -2, COMMAND_WRITE, SPECS(KEY_AT(1, READ), KEY_OPTION(NULL, 2, OVERWRITE, .last = 0)),
        run_sort,
        "key [BY pattern] [LIMIT offset count] [GET pattern]... [ASC|DESC] [ALPHA] [STORE target]",
        "1.0.0", OF_ALL, "Sort the elements of a list, set or sorted set, and get or store them",
        .kind = KIND_SORT, .check_permissions = check_sort, .find_keys = find_store_key,
        .categories = "@write @set @sortedset @list @slow @dangerous"},
    {"sort_ro", -2, COMMAND_READ, ONE_KEY(READ), run_sort,
        "key [BY pattern] [LIMIT offset count] [GET pattern]... [ASC|DESC] [ALPHA]", "7.0.0",
        OF_ALL, "Sort the elements of a list, set or sorted set", .kind = KIND_SORT,
        .check_permissions = check_sort,
        .categories = "@read @set @sortedset @list @slow @dangerous"},
    {.name = NULL},
};
