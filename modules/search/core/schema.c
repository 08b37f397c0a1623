#include "modules/search/core/schema.h"

const char *const field_type_names[FIELD_TYPES] = {"TEXT", "TAG", "NUMERIC", "GEO", "VECTOR"};
const char *const field_flag_names[FIELD_FLAGS] = {"SORTABLE", "UNF", "NOSTEM", "NOINDEX",
    "CASESENSITIVE", "WITHSUFFIXTRIE", "INDEXEMPTY", "INDEXMISSING"};
const char *const index_option_names[INDEX_OPTIONS] = {
    "NOOFFSETS", "NOHL", "NOFIELDS", "NOFREQS", "MAXTEXTFIELDS"};

/* Takes the next argument if it is one of the names whose bit is `allowed`. Returns its position, or -1. */
static int accept_name(
    struct arguments *arguments, const char *const *names, int count, uint32_t allowed)
{
    for (int i = 0; i < count && arguments->count > 0; i++) {
        if ((allowed >> i & 1) == 0 ||
            !bytes_equal_nocase(arguments->at[0], bytes_of_text(names[i])))
            continue;
        (void)arguments_text(arguments, names[i]);
        return i;
    }
    return -1;
}

const struct field *schema_find(const struct schema *schema, struct bytes name)
{
    for (size_t i = 0; i < schema->fields.count; i++) {
        if (bytes_equal(schema->fields.at[i].name, name)) return &schema->fields.at[i];
    }
    return NULL;
}

size_t schema_first_prefix(const struct schema *schema, struct bytes key)
{
    size_t i = 0;
    while (i < schema->prefixes.count && !bytes_have_prefix(key, schema->prefixes.at[i]))
        i++;
    return i;
}

static void parse_separator(struct arguments *arguments, struct field *field)
{
    struct bytes separator = arguments_text(arguments, "SEPARATOR");
    if (separator.size == 1) {
        field->separator = separator.at[0];
    } else {
        (void)search_refuse(arguments->search,
            "Tag separator must be a single character. Got `%.*s`", SHOWN(separator));
    }
}

/* Returns whether a field begins here: its name or path, and then AS or a type. */
static bool begins_field(struct arguments rest)
{
    if (rest.count < 2) return false;
    (void)arguments_text(&rest, "SCHEMA");
    return arguments_accept(&rest, "as") ||
        accept_name(&rest, field_type_names, FIELD_TYPES, UINT32_MAX) >= 0;
}

static void parse_field_options(struct arguments *arguments, struct field *field)
{
    enum { ANY = FIELD_SORTABLE | FIELD_UNF | FIELD_NOINDEX | FIELD_INDEXMISSING };
    enum { OF_STRINGS = ANY | FIELD_WITHSUFFIXTRIE | FIELD_INDEXEMPTY };
    static const uint32_t allowed[FIELD_TYPES] = {[FIELD_TEXT] = OF_STRINGS | FIELD_NOSTEM,
        [FIELD_TAG] = OF_STRINGS | FIELD_CASESENSITIVE,
        [FIELD_NUMERIC] = ANY,
        [FIELD_GEO] = ANY,
        [FIELD_VECTOR] = FIELD_INDEXMISSING};
    while (arguments_left(arguments)) {
        int flag = accept_name(arguments, field_flag_names, FIELD_FLAGS, allowed[field->type]);
        if (flag >= 0) {
            field->flags |= 1u << flag;
        } else if (begins_field(*arguments)) {
            return; /* it may be named `weight` */
        } else if (field->type == FIELD_TEXT && arguments_accept(arguments, "weight")) {
            field->weight = arguments_real(arguments, "weight");
            if (!(field->weight >= 0 && field->weight <= UINT32_MAX)) {
                (void)search_refuse(
                    arguments->search, "Bad arguments for weight: it must be from 0 to 2^32");
            }
        } else if (field->type == FIELD_TAG && arguments_accept(arguments, "separator")) {
            parse_separator(arguments, field);
        } else {
            if (field->type == FIELD_TEXT)
                (void)arguments_refuse_lacking(arguments, (const char *const[]){"phonetic", NULL});
            return;
        }
    }
}

static void parse_field(struct arguments *arguments, struct schema *schema)
{
    struct search *search = arguments->search;
    struct field field = {.path = arguments_text(arguments, "SCHEMA"),
        .number = (uint16_t)schema->fields.count,
        .weight = 1};
    field.name = arguments_accept(arguments, "as") ? arguments_text(arguments, "AS") : field.path;
    (void)arguments_refuse_lacking(arguments, (const char *const[]){"geoshape", NULL});
    if (arguments->count == 0)
        (void)search_refuse(search, "Field `%.*s` does not have a type", SHOWN(field.name));
    int type = accept_name(arguments, field_type_names, FIELD_TYPES, UINT32_MAX);
    if (type < 0) {
        (void)search_refuse(search, "Invalid field type for field `%.*s`", SHOWN(field.name));
        return;
    }
    field.type = (enum field_type)type;
    if (field.type == FIELD_TAG && schema->type == TYPE_HASH) field.separator = ',';
    if (field.type == FIELD_VECTOR) (void)vector_type_parse(arguments, &field.vector);
    parse_field_options(arguments, &field);
    if ((field.flags & FIELD_SORTABLE) != 0 &&
        (field.type == FIELD_NUMERIC || (field.flags & FIELD_CASESENSITIVE) != 0 ||
            schema->type == TYPE_JSON))
        field.flags |= FIELD_UNF;
    if ((field.flags & FIELD_NOINDEX) != 0 && (field.flags & FIELD_INDEXMISSING) != 0) {
        (void)search_refuse(
            search, "Field `%.*s` cannot have both NOINDEX and INDEXMISSING", SHOWN(field.name));
    }
    if (schema->fields.count == FIELDS_MAX)
        (void)search_refuse(search, "Schema is limited to %d fields", (int)FIELDS_MAX);
    if (field.type == FIELD_TEXT && schema->text_fields == TEXT_FIELDS_MAX)
        (void)search_refuse(search, "Schema is limited to %d TEXT fields", (int)TEXT_FIELDS_MAX);
    if (!search_ok(search) || !WORK_ROOM(search->work, &schema->fields, 1)) return;
    if (field.type == FIELD_TEXT) {
        ASSERT(schema->text_fields < TEXT_FIELDS_MAX);
        field.text_number = (uint8_t)schema->text_fields++;
        if ((field.flags & FIELD_NOSTEM) == 0) schema->stemmed |= (text_mask)1 << field.text_number;
    }
    schema->fields.at[schema->fields.count++] = field;
}

static void parse_option(struct arguments *arguments, struct schema *schema)
{
    static const char *const lacking[] = {
        "language_field", "score_field", "payload_field", "temporary", "indexall", NULL};
    struct search *search = arguments->search;
    int option = accept_name(arguments, index_option_names, INDEX_OPTIONS, UINT32_MAX);
    if (option >= 0) {
        schema->options |= 1u << option;
    } else if (arguments_accept(arguments, "on")) {
        schema->type = arguments_accept(arguments, "json") ? TYPE_JSON : TYPE_HASH;
        if (schema->type == TYPE_HASH && !arguments_accept(arguments, "hash"))
            (void)search_refuse(search, "Invalid rule type: ON takes HASH or JSON");
    } else if (arguments_accept(arguments, "prefix")) {
        struct arguments prefixes = arguments_list(arguments, "PREFIX");
        if (prefixes.count > 0) schema->prefixes = prefixes;
    } else if (arguments_accept(arguments, "filter")) {
        schema->filter = arguments_text(arguments, "FILTER");
    } else if (arguments_accept(arguments, "language")) {
        schema->language = language_find(search, arguments_text(arguments, "LANGUAGE"));
    } else if (arguments_accept(arguments, "score")) {
        schema->score = arguments_real(arguments, "SCORE");
        if (schema->score < 0 || schema->score > 1)
            (void)search_refuse(search, "Invalid score: it must be from 0 to 1");
    } else if (arguments_accept(arguments, "stopwords")) {
        schema->stop_words = stop_words_of(arguments_list(arguments, "STOPWORDS"));
    } else if (arguments_accept(arguments, "skipinitialscan")) {
        schema->skips_existing = true;
    } else if (!arguments_refuse_lacking(arguments, lacking)) {
        (void)search_refuse(search, "Unknown argument `%.*s`", SHOWN(arguments->at[0]));
    }
}

bool schema_parse(struct arguments arguments, struct schema *schema_out)
{
    static const struct bytes any_key = {(const uint8_t *)"", 0};
    struct search *search = arguments.search;
    *schema_out = (struct schema){.arguments = arguments,
        .type = TYPE_HASH,
        .prefixes = {search, &any_key, 1},
        .language = "english",
        .score = 1};
    while (arguments_left(&arguments) && !bytes_is_word(arguments.at[0], "schema"))
        parse_option(&arguments, schema_out);
    if (!arguments_accept(&arguments, "schema")) return search_refuse(search, "No schema found");
    if (arguments.count == 0) return search_refuse(search, "Fields arguments are missing");
    while (arguments_left(&arguments))
        parse_field(&arguments, schema_out);
    return search_ok(search);
}
