#include "modules/search/core/pipeline_internal.h"

#include "modules/search/core/words.h"

/* A pipeline is read twice, since PARAMS and DIALECT may come last: the query needs them, and the steps need the names
 * of the query's distances.
 *
 * As in Redis, LIMIT is no step of its own if there is a SORTBY or LIMIT since the last GROUPBY. It changes that one,
 * and a sort without any limit returns 10 rows. */

enum { STEPS_MAX = 256, SORTED_DEFAULT = 10 };

static struct bytes without_at(struct bytes name)
{
    return name.size > 0 && name.at[0] == '@' ? bytes_skip(name, 1) : name;
}

/* ---- parsing ---- */

void cursor_options_parse(struct arguments *arguments, struct cursor_options *options)
{
    for (;;) {
        if (arguments_accept(arguments, "count")) {
            options->count = arguments_integer(arguments, "COUNT", UINT32_MAX);
        } else if (arguments_accept(arguments, "maxidle")) {
            options->idle_ms = arguments_integer(arguments, "MAXIDLE", INT64_MAX);
        } else {
            return;
        }
    }
}

static void add_step(struct pipeline *pipeline, struct step step)
{
    if (pipeline->steps.count == STEPS_MAX) {
        (void)search_refuse(
            pipeline->search, "A pipeline cannot have more than %d steps", STEPS_MAX);
    }
    struct step *added = WORK_ADD(pipeline->search->work, &pipeline->steps);
    if (added != NULL) *added = step;
}

/* Returns the last SORTBY or LIMIT since the last GROUPBY, or NULL. */
static struct step *last_limit(const struct pipeline *pipeline)
{
    for (size_t i = pipeline->steps.count; i-- > 0 && pipeline->steps.at[i].kind != STEP_GROUP;)
        if (pipeline->steps.at[i].kind >= STEP_SORT) return &pipeline->steps.at[i];
    return NULL;
}

static void parse_limit(struct pipeline *pipeline, struct arguments *arguments)
{
    uint64_t offset = arguments_integer(arguments, "LIMIT", INT64_MAX);
    uint64_t most = arguments_integer(arguments, "LIMIT", INT64_MAX);
    if (most == 0 && offset > 0) {
        (void)search_refuse(
            pipeline->search, "The `offset` of the LIMIT must be 0 when `num` is 0");
    }
    if (last_limit(pipeline) == NULL) add_step(pipeline, (struct step){.kind = STEP_LIMIT});
    struct step *step = last_limit(pipeline);
    if (step == NULL) return;
    step->offset = offset;
    step->most = most;
}

static void parse_keys(struct arguments *arguments, const char *option, struct step *step)
{
    for (struct arguments list = arguments_list(arguments, option); arguments_left(&list);) {
        struct bytes name = arguments_text(&list, option);
        struct column_use key = {.name = without_at(name)};
        if (key.name.size == name.size) {
            (void)search_refuse(list.search,
                "Bad arguments for %s: Unknown property `%.*s`. Did you mean `@%.*s`?", option,
                SHOWN(name), SHOWN(name));
        }
        if (step->kind == STEP_SORT && !arguments_accept(&list, "asc"))
            key.is_descending = arguments_accept(&list, "desc");
        struct column_use *added = WORK_ADD(list.search->work, &step->keys);
        if (added != NULL) *added = key;
    }
}

static void parse_sort(struct pipeline *pipeline, struct arguments *arguments)
{
    struct step step = {.kind = STEP_SORT, .most = SORTED_DEFAULT};
    struct step *earlier = last_limit(pipeline);
    if (earlier != NULL && earlier->kind == STEP_LIMIT) {
        step.offset = earlier->offset;
        step.most = earlier->most;
        *earlier = (struct step){.kind = STEP_LIMIT, .most = INT64_MAX};
    }
    parse_keys(arguments, "SORTBY", &step);
    if (step.keys.count == 0)
        (void)search_refuse(pipeline->search, "Bad arguments for SORTBY: Expected a property");
    if (arguments_accept(arguments, "max")) {
        uint64_t most = arguments_integer(arguments, "MAX", INT64_MAX);
        if (most > 0) step.most = most;
    }
    pipeline->is_counted = true;
    add_step(pipeline, step);
}

/* Returns the name that Redis gives to a reducer without AS. */
static struct bytes generated_alias(struct bytes function, struct arguments given)
{
    struct work *work = given.search->work;
    struct byte_array alias = {};
    append_bytes(work, &alias, bytes_of_text("__generated_alias"));
    append_bytes(work, &alias, function);
    for (size_t i = 0; i < given.count; i++) {
        if (i > 0) append_bytes(work, &alias, bytes_of_text(","));
        append_bytes(work, &alias, without_at(given.at[i]));
    }
    return text_lower(work, byte_array_view(&alias));
}

static void parse_group(struct pipeline *pipeline, struct arguments *arguments)
{
    struct step step = {.kind = STEP_GROUP};
    parse_keys(arguments, "GROUPBY", &step);
    while (arguments_accept(arguments, "reduce")) {
        struct bytes function = arguments_text(arguments, "REDUCE");
        struct arguments given = arguments_list(arguments, "REDUCE");
        struct reduction *added = WORK_ADD(pipeline->search->work, &step.reductions);
        if (added == NULL) return;
        *added = (struct reduction){.reducer = reducer_parse(function, given),
            .alias = arguments_accept(arguments, "as") ? arguments_text(arguments, "AS")
                                                       : generated_alias(function, given)};
    }
    pipeline->is_counted = true;
    add_step(pipeline, step);
}

static void parse_expression(
    struct pipeline *pipeline, struct arguments *arguments, enum step_kind kind)
{
    struct bytes text = arguments_text(arguments, kind == STEP_APPLY ? "APPLY" : "FILTER");
    bool has_alias = kind == STEP_APPLY && arguments_accept(arguments, "as");
    struct bytes alias = has_alias ? arguments_text(arguments, "AS") : text;
    add_step(pipeline, (struct step){.kind = kind, .text = text, .alias = alias});
}

static void parse_load(struct pipeline *pipeline, struct arguments *arguments)
{
    struct step step = {.kind = STEP_LOAD};
    if (arguments_accept(arguments, "*")) {
        pipeline->loads_all = true;
    } else {
        step.loaded = arguments_list(arguments, "LOAD");
    }
    add_step(pipeline, step);
}

bool pipeline_parse(struct arguments arguments, struct pipeline *pipeline_out)
{
    static const char *const lacking[] = {"withschema", "format", "withscores", "withpayloads",
        "withsortkeys", "explainscore", "highlight", "summarize", "expander", NULL};
    struct pipeline pipeline = {.search = arguments.search, .options = QUERY_OPTIONS_DEFAULT};
    while (arguments_left(&arguments)) {
        if (arguments_accept(&arguments, "load")) {
            parse_load(&pipeline, &arguments);
        } else if (arguments_accept(&arguments, "apply")) {
            parse_expression(&pipeline, &arguments, STEP_APPLY);
        } else if (arguments_accept(&arguments, "filter")) {
            parse_expression(&pipeline, &arguments, STEP_FILTER);
        } else if (arguments_accept(&arguments, "groupby")) {
            parse_group(&pipeline, &arguments);
        } else if (arguments_accept(&arguments, "sortby")) {
            parse_sort(&pipeline, &arguments);
        } else if (arguments_accept(&arguments, "limit")) {
            parse_limit(&pipeline, &arguments);
        } else if (arguments_accept(&arguments, "addscores")) {
            pipeline.adds_scores = true;
        } else if (arguments_accept(&arguments, "withcount")) {
            pipeline.is_counted = true;
        } else if (arguments_accept(&arguments, "withcursor")) {
            pipeline.has_cursor = true;
            cursor_options_parse(&arguments, &pipeline.cursor);
        } else if (!arguments_accept(&arguments, "withoutcount") &&
            !query_option_parse(&arguments, &pipeline.options) &&
            !arguments_refuse_lacking(&arguments, lacking)) {
            (void)search_refuse(
                arguments.search, "Unknown argument `%.*s`", SHOWN(arguments.at[0]));
        }
    }
    *pipeline_out = pipeline;
    return search_ok(arguments.search);
}

/* ---- binding ---- */

struct binder {
    struct properties properties; /* must be the first member */
    struct pipeline *pipeline;
    const struct index *index;
    struct columns *columns;
    bool is_grouped;
};

/* Returns the number of columns if none has the name. */
static uint32_t find_column(const struct binder *binder, struct bytes name)
{
    const struct columns *columns = binder->columns;
    uint32_t i = 0;
    while (i < columns->count &&
        (columns->at[i].source == FROM_JSON_VALUES || columns->at[i].is_hidden ||
            !bytes_equal(columns->at[i].name, name)))
        i++;
    (void)search_spend(binder->pipeline->search, 1 + i / 8);
    return i;
}

static uint32_t add_column(struct binder *binder, struct column column)
{
    struct column *added = WORK_ADD(binder->pipeline->search->work, binder->columns);
    if (added == NULL) return 0;
    *added = column;
    return (uint32_t)binder->columns->count - 1;
}

/* The first column with a name keeps it. */
static uint32_t name_column(
    struct binder *binder, struct bytes name, struct bytes path, enum column_source source)
{
    uint32_t found = find_column(binder, name);
    if (found < binder->columns->count) return found;
    if (source != FROM_STEP && bytes_equal(path, bytes_of_text("__key"))) source = FROM_KEY;
    return add_column(binder, (struct column){.name = name, .path = path, .source = source});
}

static uint32_t bind_property(struct properties *properties, struct bytes name)
{
    struct binder *binder = (struct binder *)properties;
    uint32_t found = find_column(binder, name);
    if (found < binder->columns->count) return found;
    const struct schema *schema = &binder->index->schema;
    bool loads_all = binder->pipeline->loads_all;
    if (binder->is_grouped ||
        !(schema_find(schema, name) != NULL || (loads_all && schema->type == TYPE_HASH) ||
            bytes_equal(name, bytes_of_text("__key")))) {
        return search_refuse(binder->pipeline->search, "Property `%.*s` not loaded nor in %s",
            SHOWN(name), binder->is_grouped ? "pipeline" : "schema");
    }
    return name_column(binder, name, name, loads_all ? FROM_PROPERTY : FROM_SORTABLE);
}

/* Like bind_property(), but a property of a JSON document gives all its values rather than the first. */
static uint32_t bind_values(struct binder *binder, struct bytes name)
{
    uint32_t bound = bind_property(&binder->properties, name);
    if (binder->index->schema.type != TYPE_JSON || !search_ok(binder->pipeline->search))
        return bound;
    struct column column = binder->columns->at[bound];
    const struct field *field = schema_find(&binder->index->schema, column.path);
    bool is_path = field != NULL || bytes_have_prefix(column.path, bytes_of_text("$"));
    if (column.is_assigned || !is_path) return bound;
    if (field != NULL) column.path = field->path;
    column.source = FROM_JSON_VALUES;
    return add_column(binder, column);
}

/* Earlier steps may have used the field in lower case, but a LOAD gives it as the document has it. */
static void hide_lower_case(struct binder *binder, struct bytes name)
{
    uint32_t found = find_column(binder, name);
    if (found == binder->columns->count) return;
    struct column *column = &binder->columns->at[found];
    column->is_hidden = column->source == FROM_SORTABLE && !column->is_assigned &&
        field_sorts_in_lower_case(schema_find(&binder->index->schema, name));
}

static void bind_load(struct binder *binder, struct arguments loaded)
{
    if (binder->is_grouped)
        (void)search_refuse(binder->pipeline->search, "LOAD cannot be applied after GROUPBY");
    while (arguments_left(&loaded)) {
        struct bytes path = without_at(arguments_text(&loaded, "LOAD"));
        struct bytes name = arguments_accept(&loaded, "as") ? arguments_text(&loaded, "AS") : path;
        hide_lower_case(binder, name);
        name_column(binder, name, path, FROM_PROPERTY);
    }
}

static void add_result(struct binder *binder, struct bytes name)
{
    if (find_column(binder, name) < binder->columns->count) {
        (void)search_refuse(
            binder->pipeline->search, "Property `%.*s` specified more than once", SHOWN(name));
    }
    add_column(binder, (struct column){.name = name});
}

static void bind_group(struct binder *binder, struct step *step)
{
    for (size_t i = 0; i < step->keys.count; i++)
        step->keys.at[i].column = bind_values(binder, step->keys.at[i].name);
    for (size_t i = 0; i < step->reductions.count; i++) {
        struct reduction *reduction = &step->reductions.at[i];
        const struct reducer *reducer = &reduction->reducer;
        if (reducer->value.at != NULL) {
            struct bytes name = without_at(reducer->value);
            reduction->value = reducer->kind == REDUCER_TOLIST
                ? bind_values(binder, name)
                : bind_property(&binder->properties, name);
        }
        if (reducer->order.at != NULL)
            reduction->order = bind_property(&binder->properties, without_at(reducer->order));
    }
    binder->columns = work_take_zeroed(binder->pipeline->search->work, 1, sizeof *binder->columns);
    binder->is_grouped = true;
    if (binder->columns == NULL) return;
    for (size_t i = 0; i < step->keys.count; i++)
        add_result(binder, step->keys.at[i].name);
    for (size_t i = 0; i < step->reductions.count; i++)
        add_result(binder, step->reductions.at[i].alias);
}

static void bind_step(struct binder *binder, struct step *step)
{
    struct pipeline *pipeline = binder->pipeline;
    step->columns = binder->columns;
    switch (step->kind) {
    case STEP_LOAD:
        bind_load(binder, step->loaded);
        break;
    case STEP_APPLY:
    case STEP_FILTER:
        step->expression = expression_parse(
            pipeline->search, step->text, pipeline->options.parameters, &binder->properties);
        if (step->kind == STEP_FILTER) break;
        step->assigned = name_column(binder, step->alias, step->alias, FROM_STEP);
        if (search_ok(pipeline->search)) binder->columns->at[step->assigned].is_assigned = true;
        break;
    case STEP_GROUP:
        bind_group(binder, step);
        break;
    case STEP_SORT:
        for (size_t i = 0; i < step->keys.count; i++)
            step->keys.at[i].column = bind_property(&binder->properties, step->keys.at[i].name);
        break;
    case STEP_LIMIT:
        break;
    }
}

const struct columns *pipeline_bind(struct pipeline *pipeline, const struct index *index,
    const struct query *query, const struct columns **first_out)
{
    struct search *search = pipeline->search;
    struct binder binder = {.properties.bind = bind_property,
        .pipeline = pipeline,
        .index = index,
        .columns = work_take_zeroed(search->work, 1, sizeof *binder.columns)};
    if (binder.columns == NULL) return NULL;
    *first_out = binder.columns;
    if (pipeline->adds_scores) {
        add_column(
            &binder, (struct column){.name = bytes_of_text("__score"), .source = FROM_SCORE});
    }
    for (size_t i = 0; i < query->distances.count; i++) {
        struct bytes name = query->distances.at[i]->name;
        name_column(&binder, name, name, FROM_PROPERTY);
    }
    for (size_t i = 0; i < pipeline->steps.count && search_ok(search); i++)
        bind_step(&binder, &pipeline->steps.at[i]);
    if (pipeline->loads_all && !binder.is_grouped)
        add_column(&binder, (struct column){.source = FROM_ALL_FIELDS});
    return search_ok(search) ? binder.columns : NULL;
}
