#include "modules/search/command.h"
#include "modules/search/core/match.h"

/* FT.SEARCH and FT.TAGVALS. */

enum { RESULTS_MAX = 1'000'000, RESULTS_DEFAULT = 10 };

struct returned {
    struct bytes path, name;
};

struct request {
    struct query_options options;
    struct ranking ranking;
    uint64_t offset;
    bool has_content, returns_none, with_sort_keys, with_payloads;
    ARRAY(struct returned) fields; /* none: all */
};

/* ---- options ---- */

static struct bytes without_at(struct bytes name)
{
    if (name.size > 1 && name.at[0] == '@') (void)bytes_take(&name, 1);
    return name;
}

static void parse_return(struct arguments *arguments, struct request *request)
{
    struct arguments list = arguments_list(arguments, "RETURN");
    request->fields.count = 0;
    request->returns_none = list.count == 0;
    while (arguments_left(&list)) {
        struct returned field = {.path = arguments_text(&list, "RETURN")};
        field.name = list.count > 1 && arguments_accept(&list, "as") ? arguments_text(&list, "AS")
                                                                     : field.path;
        if (WORK_ROOM(list.search->work, &request->fields, 1))
            request->fields.at[request->fields.count++] = field;
    }
}

static void parse_limit(struct arguments *arguments, struct request *request)
{
    request->offset = arguments_integer(arguments, "LIMIT", INT64_MAX);
    uint64_t count = arguments_integer(arguments, "LIMIT", INT64_MAX);
    if (count > RESULTS_MAX)
        (void)search_refuse(arguments->search, "LIMIT exceeds maximum of %d", RESULTS_MAX);
    if (request->offset > RESULTS_MAX)
        (void)search_refuse(arguments->search, "OFFSET exceeds maximum of %d", RESULTS_MAX);
    request->ranking.most = count > 0 ? request->offset + count : 0;
}

static void parse_option(struct arguments *arguments, struct request *request)
{
    static const char *const lacking[] = {
        "summarize", "highlight", "explainscore", "payload", "expander", "format", NULL};
    if (arguments_accept(arguments, "nocontent")) {
        request->has_content = false;
    } else if (arguments_accept(arguments, "withscores")) {
        request->ranking.needs_scores = true;
    } else if (arguments_accept(arguments, "withsortkeys")) {
        request->with_sort_keys = true;
    } else if (arguments_accept(arguments, "withpayloads")) {
        request->with_payloads = true;
    } else if (arguments_accept(arguments, "return")) {
        parse_return(arguments, request);
    } else if (arguments_accept(arguments, "limit")) {
        parse_limit(arguments, request);
    } else if (arguments_accept(arguments, "sortby")) {
        request->ranking.sort_by = without_at(arguments_text(arguments, "SORTBY"));
        request->ranking.is_descending =
            !arguments_accept(arguments, "asc") && arguments_accept(arguments, "desc");
    } else if (!arguments_accept(arguments, "withcount") &&
        !arguments_accept(arguments, "withoutcount") &&
        !query_option_parse(arguments, &request->options) &&
        !query_filter_parse(arguments, &request->options) &&
        !arguments_refuse_lacking(arguments, lacking)) {
        (void)search_refuse(arguments->search, "Unknown argument `%.*s`", SHOWN(arguments->at[0]));
    }
}

/* ---- the reply ---- */

struct content {
    const struct search_call *running;
    struct answer *answer;
    uint64_t count;
};

static void add_cell(struct content *content, struct bytes name, struct cell cell)
{
    const struct search_call *running = content->running;
    if (cell.kind == CELL_ABSENT || call_too_long(running->call, running->reply_at)) return;
    answer_bytes(content->answer, name);
    answer_cell(content->answer, &cell);
    content->count++;
}

static void add_field(void *ctx, struct bytes name, struct bytes value)
{
    add_cell(ctx, name, cell_of_text(value));
}

/* Redis returns a sortable number of a hash as it has parsed it. */
static struct cell returned_cell(struct hit *hit, struct bytes path)
{
    const struct field *field = schema_find(&hit->index->schema, path);
    bool is_parsed = field != NULL && field->type == FIELD_NUMERIC &&
        (field->flags & FIELD_SORTABLE) != 0 && hit->index->schema.type == TYPE_HASH;
    struct cell text = hit_get_text(hit, path), number = is_parsed ? hit_get(hit, path) : text;
    char room[NUMBER_TEXT_MAX];
    double shown;
    /* unless that would lose digits */
    return number.kind == CELL_NUMBER && number_parse(number_text(number.number, room), &shown) &&
            shown == number.number
        ? number
        : text;
}

static void answer_content(
    const struct search_call *running, const struct request *request, struct hit *hit)
{
    struct answer *answer = &running->call->answer;
    struct content content = {.running = running, .answer = answer};
    size_t place = answer_array_begin(answer);
    for (size_t i = 0; i < request->fields.count; i++) {
        add_cell(
            &content, request->fields.at[i].name, returned_cell(hit, request->fields.at[i].path));
    }
    if (request->fields.count == 0) {
        for (size_t i = 0; i < hit->query->distances.count; i++) {
            add_cell(&content, hit->query->distances.at[i]->name,
                hit_get(hit, hit->query->distances.at[i]->name));
        }
        /* Redis also returns the field that it sorts by, under its name in the schema. */
        struct bytes sort_by = request->ranking.sort_by;
        const struct field *field =
            sort_by.at != NULL ? schema_find(&hit->index->schema, sort_by) : NULL;
        if (field != NULL && !bytes_equal(field->name, field->path))
            add_cell(&content, field->name, returned_cell(hit, field->name));
        hit_each_field(hit, add_field, &content);
    }
    answer_map_end(answer, place, content.count);
}

static void answer_sort_key(struct answer *answer, struct work *work, const struct cell *key)
{
    char room[NUMBER_TEXT_MAX];
    struct byte_array text = {0};
    if (key->kind != CELL_NUMBER && key->kind != CELL_TEXT) {
        answer_null(answer);
        return;
    }
    append_bytes(work, &text, bytes_of_text(key->kind == CELL_NUMBER ? "#" : "$"));
    append_bytes(
        work, &text, key->kind == CELL_NUMBER ? number_text(key->number, room) : key->text);
    answer_bytes(answer, byte_array_view(&text));
}

static uint64_t values_of_result(const struct request *request)
{
    return 1 + (uint64_t)request->ranking.needs_scores + request->with_payloads +
        request->with_sort_keys + request->has_content;
}

/* RESP 2 has the values of a result without their names. Returns `is_wanted`. */
static bool begin_value(struct answer *answer, bool is_wanted, const char *name)
{
    if (is_wanted && answer->format->version >= 3) answer_status(answer, name);
    return is_wanted;
}

static void answer_result(const struct search_call *running, const struct request *request,
    const struct ranked *ranked, struct hit *hit)
{
    struct answer *answer = &running->call->answer;
    bool is_map = answer->format->version >= 3;
    if (is_map) answer_map(answer, values_of_result(request) + 1);
    if (begin_value(answer, true, "id")) answer_bytes(answer, hit_key(hit));
    if (begin_value(answer, request->ranking.needs_scores, "score"))
        answer_number(answer, ranked->score);
    if (begin_value(answer, request->with_payloads, "payload")) answer_null(answer);
    if (begin_value(answer, request->with_sort_keys, "sortkey"))
        answer_sort_key(answer, hit->index->search->scratch, &ranked->sort_key);
    if (begin_value(answer, request->has_content, "extra_attributes"))
        answer_content(running, request, hit);
    if (begin_value(answer, is_map, "values")) answer_array(answer, 0);
}

static void find(struct search_call *running)
{
    struct call *call = running->call;
    struct search *search = &running->search;
    struct answer *answer = &call->answer;
    struct request request = {
        .options = QUERY_OPTIONS_DEFAULT, .ranking.most = RESULTS_DEFAULT, .has_content = true};
    struct query query;
    struct catalog_entry *entry = search_call_find(running, call->argv[1], NULL);
    for (struct arguments arguments = search_call_arguments(running, 3);
        arguments_left(&arguments);)
        parse_option(&arguments, &request);
    request.has_content &= !request.returns_none;
    struct index *index = search_call_open(running, entry, request.options.timeout_ms);
    if (index == NULL ||
        !query_parse(search, &index->schema, call->argv[2], &request.options, &query))
        return;
    struct bytes sort_by = request.ranking.sort_by;
    if (sort_by.at != NULL && !hit_has_property(index, &query, sort_by)) {
        (void)search_refuse(search, "Property `%.*s` not loaded nor in schema", SHOWN(sort_by));
        return;
    }
    struct ranked_list list = request.ranking.most > 0
        ? query_rank(index, &query, &request.ranking)
        : (struct ranked_list){.total = query_count(index, &query)};
    uint64_t count = list.count > request.offset ? list.count - request.offset : 0;
    if (answer->format->version >= 3) {
        answer_results_begin(answer);
        answer_array(answer, count);
    } else {
        answer_array(answer, 1 + count * values_of_result(&request));
        answer_integer(answer, (int64_t)list.total);
    }
    for (size_t i = request.offset; i < list.count && !search_call_overflows(running); i++) {
        struct scratch_mark mark = scratch_mark(search);
        struct hit hit = {.index = index, .query = &query, .number = list.at[i].number};
        answer_result(running, &request, &list.at[i], &hit);
        scratch_release(search, mark);
    }
    if (!search_call_overflows(running) && answer->format->version >= 3)
        answer_results_end(answer, list.total);
}

void run_search(struct call *call)
{
    search_call_run(call, find);
}

/* ---- FT.TAGVALS ---- */

struct tags {
    struct work *work;
    struct name_list list;
};

static bool add_tag(void *ctx, struct bytes tag)
{
    struct tags *tags = ctx;
    struct bytes *added = WORK_ADD(tags->work, &tags->list);
    if (added != NULL) *added = work_copy(tags->work, tag);
    return added != NULL;
}

static void list_tags(struct search_call *running)
{
    struct call *call = running->call;
    struct tags tags = {.work = running->search.work};
    struct index *index =
        search_call_open(running, search_call_find(running, call->argv[1], NULL), 0);
    if (index == NULL) return;
    const struct field *field = schema_find(&index->schema, call->argv[2]);
    if (field == NULL || field->type != FIELD_TAG) {
        (void)search_refuse(&running->search, field == NULL ? "No such field" : "Not a tag field");
        return;
    }
    values_each_tag(index, field, add_tag, &tags);
    answer_set(&call->answer, tags.list.count);
    for (size_t i = 0; i < tags.list.count && !search_call_overflows(running); i++)
        answer_bytes(&call->answer, tags.list.at[i]);
}

void run_tagvals(struct call *call)
{
    search_call_run(call, list_tags);
}
