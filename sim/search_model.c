#include "sim/search_model.h"

#include <ctype.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "resp/reply.h"
#include "sim/sim_command.h"

/* The order among equal sort keys is free. So a result is right if it matches, comes once, and has the sort key that
 * the model has at its rank. */

const char *const model_field_names[MODEL_FIELDS] = {
    "title", "body", "colour", "labels", "price", "sizes", "place", "vector", "padding"};

const struct model_word model_words[MODEL_WORDS] = {{"the", "the"}, {"and", "and"}, {"of", "of"},
    {"run", "run"}, {"running", "run"}, {"cat", "cat"}, {"cats", "cat"}, {"city", "citi"},
    {"cities", "citi"}, {"jumped", "jump"}, {"jumping", "jump"}, {"car", "car"}, {"cars", "car"},
    {"cart", "cart"}, {"runs", "run"}, {"ran", "ran"}, {"happy", "happi"}, {"happiness", "happi"},
    {"try", "tri"}, {"tries", "tri"}, {"tri", "tri"}, {"jump", "jump"}, {"carts", "cart"},
    {"cast", "cast"}, {"casting", "cast"}, {"ring", "ring"}, {"rings", "ring"}, {"sing", "sing"},
    {"singing", "sing"}, {"dog", "dog"}, {"dogs", "dog"}, {"connect", "connect"},
    {"connected", "connect"}, {"connection", "connect"}, {"w1", "w1"}, {"w2", "w2"}, {"w10", "w10"},
    {"w11", "w11"}, {"w12", "w12"}, {"w20", "w20"}, {"w21", "w21"}, {"w100", "w100"},
    {"x_y", "x_y"}, {"zebra", "zebra"}, {"zebras", "zebra"}, {"quartz", "quartz"},
    {"apple", "appl"}, {"apples", "appl"}};

static bool has(uint32_t set, uint32_t member)
{
    return (set >> member & 1) != 0;
}

/* ---- documents ---- */

/* Takes a JSON value off the front, with the comma or colon behind it. No string has an escape. */
static struct bytes take_json(struct bytes *rest)
{
    bool is_quoted = false;
    size_t size = 0;
    for (int depth = 0; size < rest->size; size++) {
        uint8_t byte = rest->at[size];
        if (byte == '"') is_quoted = !is_quoted;
        if (is_quoted) continue;
        if (depth == 0 && (byte == ',' || byte == ':')) break;
        depth += (byte == '[') - (byte == ']');
    }
    struct bytes value = bytes_take(rest, size);
    if (rest->size > 0) *rest = bytes_skip(*rest, 1);
    return value;
}

/* Strips quotes or brackets. */
static struct bytes inside(struct bytes json)
{
    return bytes_of(json.at + 1, json.size - 2);
}

/* An iterator over the values of a field. */
struct values {
    struct bytes rest, text;
    bool is_json, is_done, is_quoted;
};

static struct values values_of(const struct model_document *document, enum model_field field)
{
    struct values values = {.rest = document->fields[field], .is_json = document->json.at != NULL};
    values.is_done = values.rest.at == NULL;
    if (!values.is_done && values.is_json && values.rest.at[0] == '[')
        values.rest = inside(values.rest);
    return values;
}

static bool next_value(struct values *values)
{
    if (values->is_done) return false;
    values->text =
        values->is_json ? take_json(&values->rest) : bytes_take(&values->rest, values->rest.size);
    values->is_quoted = values->is_json && values->text.size > 0 && values->text.at[0] == '"';
    if (values->is_quoted) values->text = inside(values->text);
    values->is_done = values->rest.size == 0;
    return true;
}

/* NAN: the text is no number. */
static double number_of(struct bytes text)
{
    char room[64] = "", *end;
    if (text.size == 0 || text.size >= sizeof room) return NAN;
    bytes_put(room, text);
    double number = strtod(room, &end);
    return *end == '\0' ? number : NAN;
}

/* Takes what precedes the separator off the front, and the separator. */
static struct bytes take_until(struct bytes *rest, char separator)
{
    const uint8_t *end = rest->size > 0 ? memchr(rest->at, separator, rest->size) : NULL;
    struct bytes part = bytes_take(rest, end != NULL ? (size_t)(end - rest->at) : rest->size);
    if (end != NULL) *rest = bytes_skip(*rest, 1);
    return part;
}

static void add_word(struct model_document *document, enum model_field field, uint8_t word)
{
    ASSERT(document->word_counts[field] < MODEL_TEXT_WORDS_MAX);
    document->words[field][document->word_counts[field]++] = word;
}

/* MODEL_WORDS: it is none of them. */
static uint8_t find_word(struct bytes text)
{
    uint8_t word = 0;
    int first = tolower(text.at[0]);
    while (word < MODEL_WORDS &&
        (model_words[word].text[0] != first || !bytes_is_word(text, model_words[word].text)))
        word++;
    return word;
}

static void split_words(struct model_document *document, enum model_field field)
{
    for (struct values values = values_of(document, field); next_value(&values);) {
        for (struct bytes rest = values.text; rest.size > 0;) {
            size_t size = 0;
            while (size < rest.size && (isalnum(rest.at[size]) || rest.at[size] == '_'))
                size++;
            uint8_t word = size > 0 ? find_word(bytes_of(rest.at, size)) : 0;
            if (word >= MODEL_STOP_WORDS) add_word(document, field, word);
            rest = bytes_skip(rest, size > 0 ? size : 1);
        }
        add_word(document, field, MODEL_WORDS);
    }
}

/* MODEL_FIELDS: there is none with this name. */
static enum model_field find_field(struct bytes name)
{
    enum model_field field = 0;
    while (field < MODEL_FIELDS && !bytes_equal(name, bytes_of_text(model_field_names[field])))
        field++;
    return field;
}

static bool take_text(struct bytes *reply, struct bytes *text_out)
{
    struct answer_piece piece;
    if (!command_take(reply, ANSWER_BYTES, &piece)) return false;
    *text_out = piece.text;
    return true;
}

/* -1: the next piece has another type. */
static int64_t take_number(struct bytes *reply, enum answer_type type)
{
    struct answer_piece piece;
    return command_take(reply, type, &piece) ? piece.number : -1;
}

static bool read_document(struct bytes *reply, struct model_document *document)
{
    struct answer_piece content;
    *document = (struct model_document){0};
    if (take_number(reply, ANSWER_ARRAY) != 2 || !take_text(reply, &document->key) ||
        !reply_take(reply, &content))
        return false;
    if (content.type == ANSWER_BYTES) {
        document->json = content.text;
        for (struct bytes rest = inside(content.text); rest.size > 0;) {
            enum model_field field = find_field(inside(take_json(&rest)));
            struct bytes value = take_json(&rest);
            if (field == MODEL_FIELDS) return false;
            if (!bytes_is_word(value, "null")) document->fields[field] = value;
        }
    } else if (content.type != ANSWER_ARRAY) {
        return false;
    }
    for (int64_t i = 0; content.type == ANSWER_ARRAY && i < content.number; i += 2) {
        struct bytes name;
        if (!take_text(reply, &name) || find_field(name) == MODEL_FIELDS ||
            !take_text(reply, &document->fields[find_field(name)]))
            return false;
    }
    split_words(document, MODEL_TITLE);
    split_words(document, MODEL_BODY);
    return true;
}

bool census_read(struct bytes reply, struct census *census_out)
{
    struct answer_piece name;
    if (take_number(&reply, ANSWER_ARRAY) != 2) return false;
    census_out->indexes = reply;
    for (int64_t left = take_number(&reply, ANSWER_ARRAY); left != 0; left--) {
        if (left < 0 || !reply_take(&reply, &name)) return false;
    }
    census_out->indexes.size -= reply.size;
    int64_t count = take_number(&reply, ANSWER_ARRAY);
    if (count < 0 || count > MODEL_DOCUMENTS_MAX) return false;
    census_out->count = (uint32_t)count;
    for (uint32_t i = 0; i < census_out->count; i++) {
        if (!read_document(&reply, &census_out->documents[i])) return false;
    }
    return true;
}

/* Returns the number of elements, and writes the first MODEL_DIMENSIONS_MAX. */
static size_t read_vector(const struct model_document *document, float *vector_out)
{
    struct bytes blob = document->fields[MODEL_VECTOR];
    size_t count = 0, room = MODEL_DIMENSIONS_MAX * sizeof(float);
    if (document->json.at == NULL) {
        memcpy(vector_out, blob.at, blob.size < room ? blob.size : room);
        return blob.size % sizeof(float) == 0 ? blob.size / sizeof(float) : 0;
    }
    for (struct values values = values_of(document, MODEL_VECTOR); next_value(&values); count++) {
        if (count < MODEL_DIMENSIONS_MAX) vector_out[count] = (float)number_of(values.text);
    }
    return count;
}

static bool has_bad_value(const struct model_schema *schema, const struct model_document *document,
    enum model_field field)
{
    float vector[MODEL_DIMENSIONS_MAX];
    if (field == MODEL_VECTOR) return read_vector(document, vector) != schema->dimensions;
    for (struct values values = values_of(document, field); next_value(&values);) {
        bool is_numeric = field == MODEL_PRICE || field == MODEL_SIZES;
        if (field < MODEL_TEXTS && values.is_json && !values.is_quoted) return true;
        if (is_numeric && isnan(number_of(values.text))) return true;
        if (field == MODEL_PLACE && isnan(number_of(take_until(&values.text, ',')))) return true;
    }
    return false;
}

bool model_indexes(const struct model_schema *schema, const struct model_document *document)
{
    bool is_covered = false;
    for (int i = 0; i < 2 && schema->prefixes[i] != NULL; i++)
        is_covered |= bytes_have_prefix(document->key, bytes_of_text(schema->prefixes[i]));
    if (!is_covered || schema->is_json != (document->json.at != NULL)) return false;
    for (enum model_field field = 0; field < MODEL_FIELDS; field++) {
        if (has(schema->fields, field) && document->fields[field].at != NULL &&
            has_bad_value(schema, document, field))
            return false;
    }
    return true;
}

/* ---- matching ---- */

struct match {
    const struct model_document *document;
    double score, distance;
    bool is_returned;
    /* Its sort key: */
    bool is_last;
    double number;
    char text[MODEL_TEXT_WORDS_MAX * 12];
};

struct trial {
    const struct model_schema *schema;
    const struct model_query *query;
    const struct model_document *documents[MODEL_DOCUMENTS_MAX]; /* those of the index */
    uint32_t count;
    double mean_length;
    struct term {
        uint64_t words[MODEL_TEXTS]; /* the set that the clause matches in each field */
        double idf;
    } terms[MODEL_CLAUSES_MAX];
    struct match matches[MODEL_DOCUMENTS_MAX];
    uint32_t match_count;
    bool is_borderline;
    char *reason;
};

static bool are_within_edits(const char *left, const char *right, int edits)
{
    while (*left != '\0' && *left == *right)
        left++, right++;
    if (*left == '\0' || *right == '\0') return strlen(left) + strlen(right) <= (size_t)edits;
    return edits > 0 &&
        (are_within_edits(left + 1, right + 1, edits - 1) ||
            are_within_edits(left + 1, right, edits - 1) ||
            are_within_edits(left, right + 1, edits - 1));
}

static bool matches_word(const struct model_clause *clause, struct model_word word, bool is_stemmed)
{
    size_t size = strlen(word.text), given = strlen(clause->text);
    if (clause->kind == MODEL_PREFIX) return strncmp(word.text, clause->text, given) == 0;
    if (clause->kind == MODEL_SUFFIX)
        return size >= given && strcmp(word.text + size - given, clause->text) == 0;
    if (clause->kind == MODEL_FUZZY)
        return are_within_edits(word.text, clause->text, clause->edits);
    if (strcmp(word.text, clause->text) == 0) return true;
    if (!is_stemmed) return false;
    const char *stem = model_words[find_word(bytes_of_text(clause->text))].stem;
    return strcmp(word.text, stem) == 0 || (size >= 4 && strcmp(word.stem, stem) == 0);
}

static bool term_has(const struct term *term, enum model_field field, uint8_t word)
{
    return (term->words[field] >> word & 1) != 0;
}

/* Returns the sum of the fields' weights over the term's occurrences. No weight is 0. */
static double frequency_of(
    const struct trial *trial, const struct term *term, const struct model_document *document)
{
    double frequency = 0;
    for (enum model_field field = 0; field < MODEL_TEXTS; field++) {
        for (uint8_t i = 0; i < document->word_counts[field]; i++) {
            if (term_has(term, field, document->words[field][i]))
                frequency += trial->schema->weights[field];
        }
    }
    return frequency;
}

static double length_of(const struct model_schema *schema, const struct model_document *document)
{
    double length = 0;
    for (enum model_field field = 0; field < MODEL_TEXTS; field++) {
        for (uint8_t i = 0; has(schema->fields, field) && i < document->word_counts[field]; i++) {
            if (document->words[field][i] != MODEL_WORDS)
                length += fmax(1, floor(schema->weights[field]));
        }
    }
    return length;
}

static void expand_terms(struct trial *trial, uint8_t at, bool is_verbatim)
{
    const struct model_clause *clause = &trial->query->clauses[at];
    struct term *term = &trial->terms[at];
    for (uint8_t i = 0; i < clause->count; i++)
        expand_terms(trial, clause->first + i, is_verbatim || clause->kind == MODEL_PHRASE);
    if (clause->kind < MODEL_WORD || clause->kind > MODEL_FUZZY) return;
    uint32_t fields = clause->texts != 0 ? clause->texts : trial->schema->fields;
    *term = (struct term){0};
    for (enum model_field field = 0; field < MODEL_TEXTS; field++) {
        bool is_stemmed = !is_verbatim && !has(trial->schema->no_stem, field);
        for (int word = MODEL_STOP_WORDS; has(fields, field) && word < MODEL_WORDS; word++) {
            term->words[field] |= (uint64_t)matches_word(clause, model_words[word], is_stemmed)
                << word;
        }
    }
    double found = 0;
    for (uint32_t i = 0; i < trial->count; i++)
        found += frequency_of(trial, term, trial->documents[i]) > 0;
    term->idf = log(1 + (trial->count - found + 0.5) / (found + 0.5));
}

static bool has_phrase(const struct trial *trial, const struct model_clause *phrase,
    const struct model_document *document)
{
    for (enum model_field field = 0; field < MODEL_TEXTS; field++) {
        for (int start = 0; start + phrase->count <= document->word_counts[field]; start++) {
            int i = 0;
            while (i < phrase->count &&
                term_has(
                    &trial->terms[phrase->first + i], field, document->words[field][start + i]))
                i++;
            if (i == phrase->count) return true;
        }
    }
    return false;
}

/* An iterator over the tags of a field, other than the empty one. */
struct tags {
    struct values values;
    char separator;
    bool keeps_case;
    char text[32];
};

static struct tags tags_of(const struct model_schema *schema, const struct model_document *document,
    enum model_field field)
{
    struct tags tags = {.values = values_of(document, field),
        .separator = schema->separator,
        .keeps_case = has(schema->case_sensitive, field)};
    if (tags.separator == 0 && !schema->is_json) tags.separator = ',';
    return tags;
}

static void copy_text(char *to, size_t room, struct bytes text, bool keeps_case)
{
    ASSERT(text.size < room);
    for (size_t i = 0; i < text.size; i++)
        to[i] = (char)(keeps_case ? text.at[i] : tolower(text.at[i]));
    to[text.size] = '\0';
}

static bool next_tag(struct tags *tags)
{
    while (tags->values.text.size == 0) {
        if (!next_value(&tags->values)) return false;
    }
    struct bytes tag = bytes_trim(take_until(&tags->values.text, tags->separator));
    copy_text(tags->text, sizeof tags->text, tag, tags->keeps_case);
    return true;
}

static bool has_tag(const struct model_schema *schema, const struct model_clause *clause,
    const struct model_document *document)
{
    struct tags tags = tags_of(schema, document, clause->field);
    char wanted[sizeof clause->text];
    copy_text(wanted, sizeof wanted, bytes_of_text(clause->text), tags.keeps_case);
    while (next_tag(&tags)) {
        if (strncmp(tags.text, wanted, strlen(wanted) + (clause->kind == MODEL_TAG)) == 0)
            return true;
    }
    return false;
}

static double distance_of(const struct trial *trial, const struct model_document *document)
{
    float vector[MODEL_DIMENSIONS_MAX] = {0};
    double product = 0, own_square = 0, given_square = 0;
    (void)read_vector(document, vector);
    for (uint32_t i = 0; i < trial->schema->dimensions; i++) {
        double own = vector[i], given = trial->query->vector[i];
        product += own * given;
        own_square += own * own;
        given_square += given * given;
    }
    if (trial->schema->metric == MODEL_L2) return own_square - 2 * product + given_square;
    return 1 - product / (trial->schema->metric == MODEL_IP ? 1 : sqrt(own_square * given_square));
}

/* Floats have rounded the product's distances. */
static bool are_close(double left, double right)
{
    return fabs(left - right) <= 1e-4 + 1e-5 * fabs(left);
}

static double kilometres_to(const struct model_clause *clause, struct bytes place)
{
    const double radian = 3.14159265358979323846 / 180, earth_km = 6372.8;
    double east = (number_of(take_until(&place, ',')) - clause->longitude) * radian;
    double latitude = number_of(place) * radian, from = clause->latitude * radian;
    double haversine =
        pow(sin((latitude - from) / 2), 2) + cos(latitude) * cos(from) * pow(sin(east / 2), 2);
    return 2 * earth_km * asin(sqrt(haversine));
}

static bool matches_value(struct trial *trial, const struct model_clause *clause, struct bytes text)
{
    if (clause->kind == MODEL_EMPTY) return text.size == 0;
    if (clause->kind == MODEL_NEAR) {
        double beyond_km = kilometres_to(clause, text) - clause->radius;
        trial->is_borderline |= fabs(beyond_km) < 0.01;
        return beyond_km <= 0;
    }
    double number = number_of(text);
    return (clause->excludes_low ? number > clause->low : number >= clause->low) &&
        (clause->excludes_high ? number < clause->high : number <= clause->high);
}

/* Returns the document's score, or -1 if the clause does not match it. */
static double score_of(struct trial *trial, uint8_t at, const struct model_document *document)
{
    const double k1 = 1.2, b = 0.75;
    const struct model_clause *clause = &trial->query->clauses[at];
    bool is_present = document->fields[clause->field].at != NULL, is_match = false;
    double score = 0;
    int matching = 0;
    for (uint8_t i = 0; i < clause->count; i++) {
        double part = score_of(trial, clause->first + i, document);
        matching += part >= 0;
        score += fmax(part, 0);
    }
    switch (clause->kind) {
    case MODEL_ALL:
    case MODEL_OPTIONAL:
        return score;
    case MODEL_AND:
        return matching == clause->count ? score : -1;
    case MODEL_OR:
        return matching > 0 ? score : -1;
    case MODEL_NOT:
        return matching == 0 ? 0 : -1;
    case MODEL_PHRASE:
        return has_phrase(trial, clause, document) ? score : -1;
    case MODEL_WORD:
    case MODEL_PREFIX:
    case MODEL_SUFFIX:
    case MODEL_FUZZY: {
        double frequency = frequency_of(trial, &trial->terms[at], document);
        if (frequency == 0) return -1;
        double damping = k1 * (1 - b + b * length_of(trial->schema, document) / trial->mean_length);
        return trial->terms[at].idf * frequency * (k1 + 1) / (frequency + damping);
    }
    case MODEL_TAG:
    case MODEL_TAG_PREFIX:
        return has_tag(trial->schema, clause, document) ? 0 : -1;
    case MODEL_MISSING:
        return is_present ? -1 : 0;
    case MODEL_EMPTY:
    case MODEL_RANGE:
    case MODEL_NEAR:
        for (struct values values = values_of(document, clause->field); next_value(&values);)
            is_match |= matches_value(trial, clause, values.text);
        return is_match ? 0 : -1;
    case MODEL_VECTOR_RANGE: {
        double distance = is_present ? distance_of(trial, document) : INFINITY;
        trial->is_borderline |= are_close(clause->radius, distance);
        return distance <= clause->radius ? 0 : -1;
    }
    }
    UNREACHABLE();
}

/* ---- ranking ---- */

/* The model knows the scores of words only. */
static bool knows_scores(const struct model_query *query)
{
    for (uint8_t i = 0; i < query->clause_count; i++) {
        enum model_clause_kind kind = query->clauses[i].kind;
        if (kind == MODEL_ALL || kind == MODEL_NOT || kind == MODEL_OPTIONAL || kind > MODEL_FUZZY)
            return false;
    }
    return query->nearest == 0;
}

static int by_key(const void *left, const void *right)
{
    const struct match *one = left, *other = right;
    if (one->is_last != other->is_last) return one->is_last - other->is_last;
    if (one->number != other->number) return one->number < other->number ? -1 : 1;
    return strcmp(one->text, other->text);
}

static int by_key_descending(const void *left, const void *right)
{
    const struct match *one = left, *other = right;
    return one->is_last == other->is_last ? -by_key(one, other) : by_key(one, other);
}

static void sort_by_field(struct trial *trial, enum model_field field, bool is_descending)
{
    bool keeps_case = trial->schema->is_json || !has(trial->schema->sortable, field);
    for (struct match *match = trial->matches; match < trial->matches + trial->match_count;
        match++) {
        struct values values = values_of(match->document, field);
        match->is_last = !next_value(&values);
        match->number = !match->is_last && field == MODEL_PRICE ? number_of(values.text) : 0;
        if (field != MODEL_PRICE)
            copy_text(match->text, sizeof match->text, values.text, keeps_case);
    }
    qsort(trial->matches, trial->match_count, sizeof *trial->matches,
        is_descending ? by_key_descending : by_key);
}

static void find_matches(struct trial *trial)
{
    const struct model_query *query = trial->query;
    bool is_by_score = knows_scores(query);
    expand_terms(trial, 0, query->is_verbatim);
    for (uint32_t i = 0; i < trial->count; i++) {
        const struct model_document *document = trial->documents[i];
        struct match match = {.document = document, .score = score_of(trial, 0, document)};
        if (match.score < 0 || (query->nearest > 0 && document->fields[MODEL_VECTOR].at == NULL))
            continue;
        if (query->nearest > 0) match.number = match.distance = distance_of(trial, document);
        if (is_by_score) match.number = -match.score;
        trial->matches[trial->match_count++] = match;
    }
    qsort(trial->matches, trial->match_count, sizeof *trial->matches, by_key);
    if (query->nearest > 0 && trial->match_count > query->nearest) {
        const struct match *first_cut = &trial->matches[query->nearest];
        trial->is_borderline |= are_close(first_cut[-1].distance, first_cut->distance);
        trial->match_count = query->nearest;
    }
    if (query->is_sorted) sort_by_field(trial, query->field, query->is_descending);
}

/* ---- replies ---- */

__attribute__((format(printf, 2, 3))) static bool object(
    const struct trial *trial, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(trial->reason, MODEL_REASON_SIZE, format, arguments);
    va_end(arguments);
    return false;
}

static bool has_right_content(
    const struct trial *trial, const struct match *match, struct bytes *reply)
{
    const struct model_document *document = match->document;
    const struct model_query *query = trial->query;
    int missing = (document->json.at != NULL) + (query->nearest > 0);
    for (enum model_field field = 0; document->json.at == NULL && field < MODEL_FIELDS; field++)
        missing += document->fields[field].at != NULL;
    for (int64_t left = take_number(reply, ANSWER_ARRAY); left > 0; left -= 2) {
        struct answer_piece piece;
        struct bytes name;
        if (!take_text(reply, &name) || !reply_take(reply, &piece)) return false;
        struct bytes value = piece.text;
        enum model_field field = find_field(name);
        if (query->is_sorted && field == query->field) { /* it may be normalised, or JSON's null */
            missing -= document->json.at == NULL;
        } else if (piece.type != ANSWER_BYTES) {
            return false;
        } else if (bytes_is_word(name, MODEL_DISTANCE)) {
            missing -= are_close(match->distance, number_of(value));
        } else {
            if (!bytes_equal(
                    value, field < MODEL_FIELDS ? document->fields[field] : document->json))
                return false;
            missing--;
        }
    }
    return missing == 0;
}

static bool has_right_result(struct trial *trial, uint32_t rank, struct bytes *reply)
{
    const struct match *ranked = &trial->matches[rank];
    struct match *match = trial->matches, *end = match + trial->match_count;
    struct bytes key, score;
    if (!take_text(reply, &key)) return object(trial, "a key is missing");
    while (match < end && !bytes_equal(match->document->key, key))
        match++;
    int size = (int)key.size;
    if (match == end || match->is_returned)
        return object(trial, "%.*s does not match, or comes twice", size, key.at);
    match->is_returned = true;
    if (match->is_last != ranked->is_last || !are_close(match->number, ranked->number) ||
        strcmp(match->text, ranked->text) != 0) {
        return object(trial, "rank %u has %.*s (%g) instead of %.*s (%g)", rank, size, key.at,
            match->number, (int)ranked->document->key.size, ranked->document->key.at,
            ranked->number);
    }
    if (trial->query->has_scores &&
        (!take_text(reply, &score) ||
            (knows_scores(trial->query) && !are_close(match->score, number_of(score)))))
        return object(trial, "the score of %.*s must be %.9g", size, key.at, match->score);
    return !trial->query->has_content || has_right_content(trial, match, reply) ||
        object(trial, "the content of %.*s is wrong", size, key.at);
}

static bool has_right_results(struct trial *trial, struct bytes reply)
{
    const struct model_query *query = trial->query;
    if (take_number(&reply, ANSWER_ARRAY) < 1 ||
        take_number(&reply, ANSWER_INTEGER) != trial->match_count)
        return object(trial, "the total must be %u", trial->match_count);
    for (uint32_t rank = query->offset;
        rank < trial->match_count && rank < query->offset + query->limit; rank++) {
        if (!has_right_result(trial, rank, &reply)) return false;
    }
    return reply.size == 0 || object(trial, "there are too many results");
}

/* Each row is [price, its value or null, count, its value]. */
static bool has_right_groups(struct trial *trial, struct bytes reply)
{
    uint32_t counted = 0;
    sort_by_field(trial, MODEL_PRICE, false);
    int64_t rows = take_number(&reply, ANSWER_ARRAY) - 1;
    if (take_number(&reply, ANSWER_INTEGER) != rows) return object(trial, "the total is wrong");
    for (; rows > 0; rows--) {
        struct answer_piece price;
        struct bytes name, count;
        if (take_number(&reply, ANSWER_ARRAY) != 4 || !take_text(&reply, &name) ||
            !reply_take(&reply, &price) || !take_text(&reply, &name) || !take_text(&reply, &count))
            return object(trial, "a group has another form");
        uint32_t members = 0;
        for (struct match *match = trial->matches; match < trial->matches + trial->match_count;
            match++) {
            bool is_member = price.type == ANSWER_NOTHING
                ? match->is_last
                : !match->is_last && match->number == number_of(price.text);
            members += is_member && !match->is_returned;
            match->is_returned |= is_member;
        }
        if (members != number_of(count)) return object(trial, "a group must count %u", members);
        counted += members;
    }
    return counted == trial->match_count || object(trial, "a group is missing");
}

static bool is_listed(struct bytes list, const char *tag)
{
    for (struct answer_piece piece; reply_take(&list, &piece);) {
        if (bytes_equal(piece.text, bytes_of_text(tag))) return true;
    }
    return false;
}

static bool is_in_use(struct trial *trial, struct bytes tag)
{
    for (uint32_t i = 0; i < trial->count; i++) {
        struct tags tags = tags_of(trial->schema, trial->documents[i], trial->query->field);
        while (next_tag(&tags)) {
            if (bytes_equal(tag, bytes_of_text(tags.text))) return true;
        }
    }
    return tag.size == 0 && has(trial->schema->index_empty, trial->query->field);
}

static bool has_right_tags(struct trial *trial, struct bytes reply)
{
    if (take_number(&reply, ANSWER_ARRAY) < 0) return object(trial, "it must be a list");
    for (uint32_t i = 0; i < trial->count; i++) {
        struct tags tags = tags_of(trial->schema, trial->documents[i], trial->query->field);
        while (next_tag(&tags)) {
            if (!is_listed(reply, tags.text)) return object(trial, "'%s' is missing", tags.text);
        }
    }
    for (struct answer_piece tag; reply_take(&reply, &tag);) {
        if (!is_in_use(trial, tag.text))
            return object(trial, "no document has '%.*s'", (int)tag.text.size, tag.text.at);
    }
    return true;
}

enum model_verdict model_judge(const struct census *census, const struct model_schema *schema,
    const struct model_query *query, struct bytes reply, char reason_out[MODEL_REASON_SIZE])
{
    struct trial trial = {.schema = schema, .query = query, .reason = reason_out};
    for (const struct model_document *document = census->documents;
        document < census->documents + census->count; document++) {
        if (!model_indexes(schema, document)) continue;
        trial.documents[trial.count++] = document;
        trial.mean_length += length_of(schema, document);
    }
    if (trial.count > 0) trial.mean_length /= trial.count;
    if (query->command != MODEL_TAG_VALUES) find_matches(&trial);
    if (trial.is_borderline) return MODEL_ABSTAINS;
    bool is_right = query->command == MODEL_SEARCH ? has_right_results(&trial, reply)
        : query->command == MODEL_TAG_VALUES       ? has_right_tags(&trial, reply)
                                                   : has_right_groups(&trial, reply);
    return is_right ? MODEL_AGREES : MODEL_DIFFERS;
}
