#include "sim/search_draw.h"

#include <ctype.h>
#include <math.h>
#include <stdio.h>

#include "base/check.h"

enum {
    TEXTS = 1 << MODEL_TITLE | 1 << MODEL_BODY,
    TAGS = 1 << MODEL_COLOUR | 1 << MODEL_LABELS,
    NUMBERS = 1 << MODEL_PRICE | 1 << MODEL_SIZES,
    ARRAYS = 1 << MODEL_BODY | 1 << MODEL_LABELS | 1 << MODEL_SIZES,
    INDEXABLE = (1 << MODEL_PADDING) - 1,
};

static const char *const key_prefixes[] = {"a:", "ab:", "c:"};
static const char *const tags[] = {"red", "Red", "green", "dark red", "blue", "grey", "true"};

#define ONE_OF(prng, array) (array)[prng_below(prng, sizeof(array) / sizeof *(array))]

static uint32_t below(struct prng *prng, uint32_t bound)
{
    return (uint32_t)prng_below(prng, bound);
}

static bool one_in(struct prng *prng, uint32_t odds)
{
    return below(prng, odds) == 0;
}

static bool has(uint32_t set, enum model_field field)
{
    return (set >> field & 1) != 0;
}

/* The set must not be empty. */
static enum model_field draw_field(struct prng *prng, uint32_t set)
{
    for (;;) {
        enum model_field field = below(prng, MODEL_FIELDS);
        if (has(set, field)) return field;
    }
}

struct corpus corpus_draw(struct prng *prng)
{
    struct corpus corpus = {.json_share = below(prng, 5)};
    corpus.keys = one_in(prng, 10) ? MODEL_DOCUMENTS_MAX / 3 : 3 + below(prng, 12);
    /* only long vectors get codes */
    corpus.dimensions = one_in(prng, 5) ? MODEL_DIMENSIONS_MAX : 2 + below(prng, 4);
    return corpus;
}

static void end_word(struct buffer *out)
{
    ASSERT(buffer_append(out, "", 1) == OK);
}

void words_add(struct buffer *out, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    buffer_vprintf(out, format, arguments);
    va_end(arguments);
    end_word(out);
}

static void split_at_blanks(struct buffer *out, size_t from)
{
    for (size_t i = from; i < out->size; i++) {
        if (out->at[i] == ' ') out->at[i] = '\0';
    }
    end_word(out);
}

/* Appends the words that blanks separate. */
__attribute__((format(printf, 2, 3))) static void add_several(
    struct buffer *out, const char *format, ...)
{
    size_t before = out->size;
    va_list arguments;
    va_start(arguments, format);
    buffer_vprintf(out, format, arguments);
    va_end(arguments);
    split_at_blanks(out, before);
}

void words_add_command(struct buffer *out, const char *format, ...)
{
    size_t before = out->size;
    va_list arguments;
    va_start(arguments, format);
    buffer_vprintf(out, format, arguments);
    va_end(arguments);
    split_at_blanks(out, before);
    words_add(out, "\n");
}

/* ---- values ---- */

/* The first words are the most frequent. */
static const char *draw_word(struct prng *prng, uint32_t first)
{
    return model_words[first + below(prng, 1 + below(prng, MODEL_WORDS - first))].text;
}

static void put_text(struct prng *prng, struct buffer *out)
{
    static const char *const gaps[] = {" ", " ", " ", ", ", "-", ". ", "/"};
    for (uint32_t left = one_in(prng, 12) ? 0 : 1 + below(prng, 8); left > 0; left--) {
        const char *word = draw_word(prng, 0);
        const char *gap = left > 1 ? ONE_OF(prng, gaps) : "";
        buffer_printf(out, "%c%s%s", one_in(prng, 8) ? toupper(word[0]) : word[0], word + 1, gap);
    }
}

static void put_tags(struct prng *prng, struct buffer *out)
{
    static const char *const gaps[] = {",", " , ", ";"};
    for (uint32_t left = one_in(prng, 12) ? 0 : 1 + below(prng, 2); left > 0; left--) {
        buffer_puts(out, ONE_OF(prng, tags));
        if (left > 1) buffer_puts(out, ONE_OF(prng, gaps));
    }
}

static double draw_number(struct prng *prng)
{
    double number = below(prng, 12) - 3.0;
    return one_in(prng, 4) ? number + 0.5 : number;
}

static double draw_degrees(struct prng *prng, double middle)
{
    return middle + (below(prng, 200) - 100.0) / 100;
}

/* Places lie on both sides of the prime meridian, where geohashes differ in their first bit. */
enum { LONGITUDE = 0, LATITUDE = 45 };

static void draw_vector(struct prng *prng, uint32_t dimensions, float *vector_out)
{
    for (uint32_t i = 0; i < dimensions; i++) {
        float element = (float)(4 * prng_double(prng) - 2);
        uint8_t bytes[sizeof element];
        memcpy(bytes, &element, sizeof element);
        for (size_t j = 0; j < sizeof element; j++)
            bytes[j] = bytes[j] != 0 ? bytes[j] : 1;
        memcpy(&vector_out[i], bytes, sizeof element);
    }
}

static void put_vector(struct prng *prng, uint32_t dimensions, bool is_json, struct buffer *out)
{
    float vector[MODEL_DIMENSIONS_MAX];
    draw_vector(prng, dimensions, vector);
    if (!is_json) ASSERT(buffer_append(out, vector, dimensions * sizeof *vector) == OK);
    for (uint32_t i = 0; is_json && i < dimensions; i++) { /* none is 0 */
        int quarters = (int)(4 * vector[i]) | 1;
        buffer_printf(out, "%s%s%d.%d", i == 0 ? "[" : ",", quarters < 0 ? "-" : "",
            (int)fabs(quarters / 4.0), (quarters & 2) != 0 ? 75 : 25);
    }
    if (is_json) buffer_puts(out, "]");
}

static void put_scalar(struct prng *prng, enum model_field field, bool is_json, struct buffer *out)
{
    bool is_quoted = is_json && !has(NUMBERS, field);
    if (is_quoted) buffer_puts(out, "\"");
    if (has(TEXTS, field)) put_text(prng, out);
    if (has(TAGS, field)) put_tags(prng, out);
    if (has(NUMBERS, field)) buffer_printf(out, "%g", draw_number(prng));
    if (field == MODEL_PLACE) {
        buffer_printf(out, "%g,", draw_degrees(prng, LONGITUDE));
        buffer_printf(out, "%g", draw_degrees(prng, LATITUDE));
    }
    /* a few documents are long enough for pages */
    if (field == MODEL_PADDING) buffer_printf(out, "%0*d", one_in(prng, 20) ? 1500 : 1, 7);
    if (is_quoted) buffer_puts(out, "\"");
}

static void put_value(struct prng *prng, const struct corpus *corpus, enum model_field field,
    bool is_json, struct buffer *out)
{
    bool is_bad = one_in(prng, 50);
    if (is_json && one_in(prng, 30)) {
        buffer_puts(out, has(TAGS, field) && one_in(prng, 2) ? "true" : "null");
    } else if (field == MODEL_VECTOR) {
        put_vector(prng, corpus->dimensions - is_bad, is_json, out);
    } else if (is_bad && (has(NUMBERS, field) || field == MODEL_PLACE)) {
        buffer_puts(out, is_json ? "\"many\"" : "many");
    } else if (is_bad && is_json && has(TEXTS, field)) {
        buffer_puts(out, "17");
    } else if (is_json && has(ARRAYS, field) && one_in(prng, 2)) {
        for (uint32_t i = 0, count = 1 + below(prng, 3); i < count; i++) {
            buffer_puts(out, i == 0 ? "[" : ",");
            put_scalar(prng, field, true, out);
        }
        buffer_puts(out, "]");
    } else {
        put_scalar(prng, field, is_json, out);
    }
}

/* ---- writes ---- */

/* Most keys keep their type, until RENAME or COPY brings the other. */
struct key {
    char name[12];
    bool is_json;
};

static struct key draw_key(struct prng *prng, const struct corpus *corpus)
{
    uint32_t number = below(prng, corpus->keys);
    struct key key = {.is_json = number % 4 < corpus->json_share};
    snprintf(key.name, sizeof key.name, "%s%u", ONE_OF(prng, key_prefixes), number);
    return key;
}

static void add_document(
    struct prng *prng, const struct corpus *corpus, struct key key, struct buffer *out)
{
    add_several(out, key.is_json ? "JSON.SET %s $" : "HSET %s", key.name);
    enum model_field certain = below(prng, MODEL_FIELDS);
    const char *gap = "{";
    for (enum model_field field = 0; field < MODEL_FIELDS; field++) {
        if (field != certain && one_in(prng, 5)) continue;
        if (key.is_json) buffer_printf(out, "%s\"%s\":", gap, model_field_names[field]);
        if (!key.is_json) words_add(out, "%s", model_field_names[field]);
        put_value(prng, corpus, field, key.is_json, out);
        if (!key.is_json) end_word(out);
        gap = ",";
    }
    if (key.is_json) words_add(out, "}");
    words_add(out, "\n");
}

/* Short lifetimes end while a search runs, and long ones during a fault. */
static uint32_t draw_lifetime_ms(struct prng *prng)
{
    return 1 + below(prng, one_in(prng, 2) ? 40 : 2000);
}

static void add_edit(
    struct prng *prng, const struct corpus *corpus, struct key key, struct buffer *out)
{
    enum model_field field = below(prng, MODEL_FIELDS);
    const char *name = model_field_names[field];
    uint32_t dice = below(prng, 10);
    if (dice < 4) {
        add_several(out, key.is_json ? "JSON.SET %s $.%s" : "HSET %s %s", key.name, name);
        put_value(prng, corpus, field, key.is_json, out);
        end_word(out);
        words_add(out, "\n");
    } else if (dice < 6) {
        words_add_command(out, key.is_json ? "JSON.DEL %s $.%s" : "HDEL %s %s", key.name, name);
    } else if (dice < 7) {
        words_add_command(
            out, key.is_json ? "JSON.NUMINCRBY %s $.price 1" : "HINCRBY %s price 1", key.name);
    } else if (key.is_json) {
        words_add_command(out, "JSON.ARRAPPEND %s $.sizes %g", key.name, draw_number(prng));
    } else if (one_in(prng, 6)) {
        words_add_command(out, "HPERSIST %s FIELDS 1 %s", key.name, name);
    } else {
        words_add_command(
            out, "HPEXPIRE %s %u FIELDS 1 %s", key.name, draw_lifetime_ms(prng), name);
    }
}

void write_draw(struct prng *prng, const struct corpus *corpus, struct buffer *out)
{
    struct key key = draw_key(prng, corpus), other = draw_key(prng, corpus);
    uint32_t dice = below(prng, 100);
    if (dice < 40) {
        add_document(prng, corpus, key, out);
    } else if (dice < 72) {
        add_edit(prng, corpus, key, out);
    } else if (dice < 82) {
        words_add_command(out, "PEXPIRE %s %u", key.name, draw_lifetime_ms(prng));
    } else if (dice < 86) {
        words_add_command(out, "PERSIST %s", key.name);
    } else if (dice < 92) {
        words_add_command(out, dice < 90 ? "DEL %s" : "UNLINK %s", key.name);
    } else if (dice < 98) {
        words_add_command(
            out, dice < 95 ? "RENAME %s %s" : "COPY %s %s REPLACE", key.name, other.name);
    } else {
        words_add_command(out, "SET %s string PX 300", key.name);
    }
}

/* ---- schemas ---- */

/* Each member is in the subset with these odds against. */
static uint32_t draw_subset(struct prng *prng, uint32_t set, uint32_t odds)
{
    for (enum model_field field = 0; field < MODEL_FIELDS; field++) {
        if (!one_in(prng, odds)) set &= ~(1u << field);
    }
    return set;
}

struct model_schema schema_draw(struct prng *prng, const struct corpus *corpus)
{
    static const char *const prefixes[] = {"", "", "a", "a", "a:", "ab:", "c:"};
    static const double weights[] = {1, 1, 2, 0.5, 3.5};
    struct model_schema schema = {.dimensions = corpus->dimensions};
    schema.is_json = below(prng, 4) < corpus->json_share;
    schema.is_hnsw = one_in(prng, 2);
    schema.prefixes[0] = ONE_OF(prng, prefixes);
    if (one_in(prng, 2)) schema.prefixes[1] = ONE_OF(prng, key_prefixes);
    schema.fields = INDEXABLE & ~draw_subset(prng, INDEXABLE, 4);
    schema.fields |= 1u << draw_field(prng, INDEXABLE);
    schema.no_stem = draw_subset(prng, TEXTS, 4);
    schema.sortable = draw_subset(prng, TEXTS | TAGS | NUMBERS, 3);
    schema.case_sensitive = draw_subset(prng, TAGS, 4);
    schema.index_empty = draw_subset(prng, TEXTS | TAGS, 3);
    schema.index_missing = draw_subset(prng, INDEXABLE, 3);
    for (enum model_field field = 0; field < MODEL_TEXTS; field++)
        schema.weights[field] = ONE_OF(prng, weights);
    if (one_in(prng, 3)) schema.separator = ';';
    schema.metric = below(prng, MODEL_METRICS);
    return schema;
}

static void print_field(
    const struct model_schema *schema, enum model_field field, struct buffer *out)
{
    static const char *const metrics[MODEL_METRICS] = {"L2", "IP", "COSINE"};
    if (schema->is_json) add_several(out, "$.%s AS", model_field_names[field]);
    words_add(out, "%s", model_field_names[field]);
    if (has(TEXTS, field)) add_several(out, "TEXT WEIGHT %g", schema->weights[field]);
    if (has(TAGS, field)) words_add(out, "TAG");
    if (has(TAGS, field) && schema->separator != 0)
        add_several(out, "SEPARATOR %c", schema->separator);
    if (has(NUMBERS, field)) words_add(out, "NUMERIC");
    if (field == MODEL_PLACE) words_add(out, "GEO");
    if (field == MODEL_VECTOR) {
        add_several(out, "VECTOR %s 6 TYPE FLOAT32 DIM %u DISTANCE_METRIC %s",
            schema->is_hnsw ? "HNSW" : "FLAT", schema->dimensions, metrics[schema->metric]);
    }
    if (has(schema->no_stem, field)) words_add(out, "NOSTEM");
    if (has(schema->case_sensitive, field)) words_add(out, "CASESENSITIVE");
    if (has(schema->index_empty, field)) words_add(out, "INDEXEMPTY");
    if (has(schema->index_missing, field)) words_add(out, "INDEXMISSING");
    if (has(schema->sortable, field)) words_add(out, "SORTABLE");
}

void schema_print(const struct model_schema *schema, const char *index, uint32_t fields,
    bool alters, struct buffer *out)
{
    if (alters) {
        add_several(out, "FT.ALTER %s SCHEMA ADD", index);
    } else {
        int count = schema->prefixes[1] != NULL ? 2 : 1;
        add_several(
            out, "FT.CREATE %s ON %s PREFIX %d", index, schema->is_json ? "JSON" : "HASH", count);
        for (int i = 0; i < count; i++)
            words_add(out, "%s", schema->prefixes[i]);
        words_add(out, "SCHEMA");
    }
    for (enum model_field field = 0; field < MODEL_FIELDS; field++) {
        if (has(fields, field)) print_field(schema, field, out);
    }
    words_add(out, "\n");
}

/* ---- queries ---- */

struct drawing {
    struct prng *prng;
    const struct model_schema *schema;
    struct model_query *query;
    uint32_t fields;
    bool has_only_words; /* so that the model knows the scores */
};

static struct model_clause *add_children(
    struct model_query *query, struct model_clause *parent, uint32_t count)
{
    parent->first = query->clause_count;
    parent->count = (uint8_t)count;
    query->clause_count += parent->count;
    ASSERT(query->clause_count <= MODEL_CLAUSES_MAX);
    return &query->clauses[parent->first];
}

static void set_text(struct model_clause *clause, const char *text)
{
    snprintf(clause->text, sizeof clause->text, "%s", text);
}

static void draw_words(const struct drawing *drawing, struct model_clause *clause)
{
    static const enum model_clause_kind kinds[] = {MODEL_WORD, MODEL_WORD, MODEL_WORD, MODEL_WORD,
        MODEL_PHRASE, MODEL_PHRASE, MODEL_PREFIX, MODEL_SUFFIX, MODEL_FUZZY};
    struct prng *prng = drawing->prng;
    const char *word = draw_word(prng, MODEL_STOP_WORDS);
    clause->kind = ONE_OF(prng, kinds);
    clause->texts = one_in(prng, 2) ? 0 : draw_subset(prng, drawing->fields & TEXTS, 2);
    clause->edits = one_in(prng, 4) ? 2 : 1;
    size_t part = 2 + below(prng, (uint32_t)strlen(word) - 1);
    set_text(clause, clause->kind == MODEL_SUFFIX ? word + strlen(word) - part : word);
    if (clause->kind == MODEL_PREFIX) clause->text[part] = '\0';
    if (clause->kind != MODEL_PHRASE) return;
    struct model_clause *words = add_children(drawing->query, clause, 2);
    for (uint8_t i = 0; i < clause->count; i++) {
        words[i] = (struct model_clause){.kind = MODEL_WORD, .texts = clause->texts};
        set_text(&words[i], model_words[MODEL_STOP_WORDS + below(prng, 6)].text);
    }
}

static double draw_radius(struct prng *prng, const struct model_schema *schema)
{
    double share = (1 + below(prng, 100)) / 50.0;
    return schema->metric == MODEL_L2 ? 2.5 * share * schema->dimensions : share;
}

static void draw_leaf(const struct drawing *drawing, struct model_clause *clause)
{
    struct prng *prng = drawing->prng;
    const struct model_schema *schema = drawing->schema;
    enum model_field field = clause->field =
        draw_field(prng, drawing->fields & (drawing->has_only_words ? TEXTS : INDEXABLE));
    bool may_be_newer = drawing->query->dialect == 2 && !drawing->has_only_words;
    if (may_be_newer && has(schema->index_missing, field) && one_in(prng, 3)) {
        clause->kind = MODEL_MISSING;
    } else if (may_be_newer && has(schema->index_empty, field) && one_in(prng, 3)) {
        clause->kind = MODEL_EMPTY;
    } else if (has(TEXTS, field)) {
        draw_words(drawing, clause);
    } else if (has(TAGS, field)) {
        clause->kind = one_in(prng, 4) ? MODEL_TAG_PREFIX : MODEL_TAG;
        set_text(clause, ONE_OF(prng, tags));
        if (clause->kind == MODEL_TAG_PREFIX) clause->text[2] = '\0';
    } else if (has(NUMBERS, field)) {
        double low = draw_number(prng);
        clause->kind = MODEL_RANGE;
        clause->low = one_in(prng, 5) ? -INFINITY : low;
        clause->high = one_in(prng, 5) ? INFINITY : low + (double)below(prng, 8);
        clause->excludes_low = one_in(prng, 4);
        clause->excludes_high = one_in(prng, 4);
    } else if (field == MODEL_PLACE) {
        clause->kind = MODEL_NEAR;
        clause->longitude = draw_degrees(prng, LONGITUDE);
        clause->latitude = draw_degrees(prng, LATITUDE);
        clause->radius = 10 + below(prng, 150);
    } else {
        ASSERT(may_be_newer);
        clause->kind = MODEL_VECTOR_RANGE;
        clause->radius = draw_radius(prng, schema);
    }
}

/* `room` is the number of clauses that it may add below this one, at least 2. */
static void draw_clause(const struct drawing *drawing, struct model_clause *clause, uint32_t room)
{
    static const enum model_clause_kind kinds[] = {
        MODEL_AND, MODEL_OR, MODEL_AND, MODEL_OR, MODEL_NOT, MODEL_NOT, MODEL_OPTIONAL};
    struct prng *prng = drawing->prng;
    if (room < 6 || one_in(prng, 2)) {
        draw_leaf(drawing, clause);
        return;
    }
    clause->kind = drawing->has_only_words ? kinds[below(prng, 2)] : ONE_OF(prng, kinds);
    uint32_t count = clause->kind > MODEL_OR ? 1 : room >= 9 && one_in(prng, 4) ? 3 : 2;
    struct model_clause *children = add_children(drawing->query, clause, count);
    for (uint32_t i = 0; i < count; i++)
        draw_clause(drawing, &children[i], (room - count) / (count > 1 ? count : 2));
}

void query_draw(struct prng *prng, const struct model_schema *schema, uint32_t fields,
    struct model_query *query_out)
{
    struct model_query *query = query_out;
    *query = (struct model_query){.clause_count = 1, .limit = MODEL_DOCUMENTS_MAX};
    query->dialect = one_in(prng, 3) && (fields & ~(1u << MODEL_VECTOR)) != 0 ? 1 : 2;
    if (query->dialect == 1) fields &= ~(1u << MODEL_VECTOR);
    struct drawing drawing = {
        prng, schema, query, fields, (fields & TEXTS) != 0 && one_in(prng, 3)};
    if (!one_in(prng, 8)) draw_clause(&drawing, query->clauses, MODEL_CLAUSES_MAX - 1);
    if (has(fields, MODEL_VECTOR)) draw_vector(prng, schema->dimensions, query->vector);
    query->is_verbatim = one_in(prng, 6);
    if ((fields & TAGS) != 0 && one_in(prng, 25)) {
        query->command = MODEL_TAG_VALUES;
        query->field = draw_field(prng, fields & TAGS);
        return;
    }
    if (has(fields, MODEL_VECTOR) && one_in(prng, 4)) query->nearest = 1 + below(prng, 12);
    if (has(fields, MODEL_PRICE) && one_in(prng, 8)) {
        query->command = MODEL_GROUP_BY_PRICE;
        return;
    }
    uint32_t sortable = fields & (1 << MODEL_TITLE | 1 << MODEL_PRICE);
    query->is_sorted = sortable != 0 && one_in(prng, 3);
    if (query->is_sorted) query->field = draw_field(prng, sortable);
    query->is_descending = one_in(prng, 2);
    query->has_scores = one_in(prng, 2);
    query->has_content = one_in(prng, 5);
    if (query->has_content || one_in(prng, 2)) query->limit = below(prng, 6);
    if (query->limit > 0 && one_in(prng, 4)) query->offset = below(prng, 4);
}

static void print_clause(const struct model_query *query, uint8_t at, struct buffer *out);

static void print_words(
    const struct model_query *query, const struct model_clause *clause, struct buffer *out)
{
    static const char *const fields[] = {"", "@title:", "@body:", "@title|body:"};
    const char *marks = clause->edits == 2 ? "%%" : "%";
    buffer_puts(out, fields[clause->texts]);
    if (clause->kind == MODEL_PHRASE) {
        const struct model_clause *words = &query->clauses[clause->first];
        buffer_printf(out, "\"%s %s\"", words[0].text, words[1].text);
    } else if (clause->kind == MODEL_FUZZY) {
        buffer_printf(out, "%s%s%s", marks, clause->text, marks);
    } else {
        buffer_printf(out, "%s%s%s", clause->kind == MODEL_SUFFIX ? "*" : "", clause->text,
            clause->kind == MODEL_PREFIX ? "*" : "");
    }
}

/* In dialect 1, a field's name or a minus reaches as far as it can. */
static void print_children(
    const struct model_query *query, const struct model_clause *clause, struct buffer *out)
{
    for (uint8_t i = 0; i < clause->count; i++) {
        bool is_bare =
            query->dialect == 2 && query->clauses[clause->first + i].kind >= MODEL_PHRASE;
        if (i > 0) buffer_puts(out, clause->kind == MODEL_OR ? " | " : " ");
        if (!is_bare) buffer_puts(out, "(");
        print_clause(query, clause->first + i, out);
        if (!is_bare) buffer_puts(out, ")");
    }
}

static void print_clause(const struct model_query *query, uint8_t at, struct buffer *out)
{
    const struct model_clause *clause = &query->clauses[at];
    const char *field = model_field_names[clause->field];
    switch (clause->kind) {
    case MODEL_ALL:
        buffer_puts(out, "*");
        return;
    case MODEL_NOT:
    case MODEL_OPTIONAL:
        buffer_puts(out, clause->kind == MODEL_NOT ? "-" : "~");
        [[fallthrough]];
    case MODEL_AND:
    case MODEL_OR:
        print_children(query, clause, out);
        return;
    case MODEL_PHRASE:
    case MODEL_WORD:
    case MODEL_PREFIX:
    case MODEL_SUFFIX:
    case MODEL_FUZZY:
        print_words(query, clause, out);
        return;
    case MODEL_TAG:
    case MODEL_TAG_PREFIX:
        buffer_printf(out, "@%s:{", field);
        for (const char *letter = clause->text; *letter != '\0'; letter++)
            buffer_printf(out, "%s%c", *letter == ' ' ? "\\" : "", *letter);
        buffer_puts(out, clause->kind == MODEL_TAG ? "}" : "*}");
        return;
    case MODEL_EMPTY:
        buffer_printf(out, has(TAGS, clause->field) ? "@%s:{\"\"}" : "@%s:\"\"", field);
        return;
    case MODEL_MISSING:
        buffer_printf(out, "ismissing(@%s)", field);
        return;
    case MODEL_RANGE:
        buffer_printf(out, "@%s:[%s%g %s%g]", field, clause->excludes_low ? "(" : "", clause->low,
            clause->excludes_high ? "(" : "", clause->high);
        return;
    case MODEL_NEAR:
        buffer_printf(
            out, "@%s:[%g %g %g km]", field, clause->longitude, clause->latitude, clause->radius);
        return;
    case MODEL_VECTOR_RANGE:
        buffer_printf(out, "@%s:[VECTOR_RANGE %g $blob]", field, clause->radius);
        return;
    }
    UNREACHABLE();
}

void query_print(const struct model_query *query, const struct model_schema *schema,
    const char *index, struct buffer *out)
{
    if (query->command == MODEL_TAG_VALUES) {
        words_add_command(out, "FT.TAGVALS %s %s", index, model_field_names[query->field]);
        return;
    }
    bool is_search = query->command == MODEL_SEARCH;
    bool is_filter = query->nearest > 0 && query->clauses[0].kind != MODEL_ALL;
    add_several(out, "%s %s", is_search ? "FT.SEARCH" : "FT.AGGREGATE", index);
    if (is_filter) buffer_puts(out, "(");
    print_clause(query, 0, out);
    if (is_filter) buffer_puts(out, ")");
    if (query->nearest > 0)
        buffer_printf(out, "=>[KNN %u @vector $blob AS " MODEL_DISTANCE "]", query->nearest);
    end_word(out);
    if (query->is_verbatim) words_add(out, "VERBATIM");
    if (!is_search) add_several(out, "GROUPBY 1 @price REDUCE COUNT 0 AS count");
    if (is_search && !query->has_content) words_add(out, "NOCONTENT");
    if (query->has_scores) words_add(out, "WITHSCORES");
    if (query->is_sorted) {
        add_several(out, "SORTBY %s %s", model_field_names[query->field],
            query->is_descending ? "DESC" : "ASC");
    }
    if (is_search) add_several(out, "LIMIT %u %u", query->offset, query->limit);
    if (query->vector[0] != 0) {
        add_several(out, "PARAMS 2 blob");
        ASSERT(buffer_append(out, query->vector, schema->dimensions * sizeof(float)) == OK);
        end_word(out);
    }
    words_add_command(out, "DIALECT %u", query->dialect);
}
