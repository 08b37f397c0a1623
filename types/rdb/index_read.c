#include "base/text.h"
#include "types/rdb/codec.h"
#include "types/score_text.h"

/* Turns the definitions that Redis' search module saves into the arguments of FT.CREATE. A feature that Duramen lacks
 * becomes its argument too, so that the parser of that command refuses it by name.
 *
 * An index has its fields before its options, and FT.CREATE has them last. */

enum { VERSION_HAS_CAPACITY = 23 };
enum { HAS_STOP_WORDS = 8, HAS_SYNONYMS = 256 };
enum { TEXT = 1, NUMERIC = 2, GEO = 4, TAG = 8, VECTOR = 16, GEOSHAPE = 32 };

struct words {
    struct buffer bytes;
    uint32_t count;
};

struct definition {
    struct reader *reader;
    struct work *work;
    uint16_t version;
    struct words options, fields;
};

static void add(struct words *words, struct bytes word)
{
    codec_put_text(&words->bytes, word);
    words->count++;
}

/* Adds each word of the text. */
__attribute__((format(printf, 2, 3))) static void add_all(
    struct words *words, const char *format, ...)
{
    char text[256];
    TEXT_FORMAT(text, sizeof text, format);
    for (struct bytes rest = bytes_of_text(text), word; text_next_word(&rest, " ", &word);)
        add(words, word);
}

static enum module_field next_tag(const struct definition *self)
{
    return self->reader->rest.size > 0 ? self->reader->rest.at[0] : FIELD_END;
}

static uint64_t take_number(struct definition *self)
{
    uint64_t tag = reader_length(self->reader);
    reader_expect(self->reader, tag == FIELD_SIGNED || tag == FIELD_UNSIGNED);
    return reader_length(self->reader);
}

static struct bytes take_name(struct definition *self)
{
    struct bytes name = module_read_string(self->reader, self->work);
    if (name.size > 0 && name.at[name.size - 1] == '\0') name.size--;
    return name;
}

/* `names` has a word for each number from 0 on. */
static const char *take_choice(struct definition *self, const char *const *names, uint64_t count)
{
    uint64_t number = take_number(self);
    reader_expect(self->reader, number < count);
    return names[number < count ? number : 0];
}

/* A number that is left out by FT.CREATE if it is 1. */
static void take_factor(struct definition *self, struct words *words, const char *option)
{
    char text[SCORE_TEXT_MAX];
    double factor = module_read_double(self->reader);
    reader_expect(self->reader, !__builtin_isnan(factor));
    if (factor == 1 || self->reader->err != OK) return;
    add_all(words, "%s", option);
    add(words, score_text(factor, text));
}

static void take_vector(struct definition *self)
{
    enum { FLAT = 0, TIERED = 2, HNSW = 1 };
    static const char *const types[] = {
        "FLOAT32", "FLOAT64", "BFLOAT16", "FLOAT16", "INT8", "UINT8"};
    static const char *const metrics[] = {"L2", "IP", "COSINE"};
    (void)take_number(self); /* the size in bytes */
    uint64_t algorithm = take_number(self);
    reader_expect(self->reader, algorithm == FLAT || algorithm == TIERED);
    if (algorithm == TIERED && take_number(self) != HNSW) {
        add_all(&self->fields, "SVS-VAMANA 0");
        return;
    }
    if (algorithm == TIERED) (void)take_number(self); /* a threshold */
    add_all(&self->fields, algorithm == FLAT ? "FLAT 6" : "HNSW 12");
    add_all(&self->fields, "TYPE %s", take_choice(self, types, sizeof types / sizeof *types));
    add_all(&self->fields, "DIM %llu", (unsigned long long)take_number(self));
    add_all(&self->fields, "DISTANCE_METRIC %s",
        take_choice(self, metrics, sizeof metrics / sizeof *metrics));
    (void)take_number(self); /* whether the path gives several vectors */
    if (algorithm == FLAT) return;
    if (self->version == VERSION_HAS_CAPACITY) (void)take_number(self);
    add_all(&self->fields, "M %llu", (unsigned long long)take_number(self));
    add_all(&self->fields, "EF_CONSTRUCTION %llu", (unsigned long long)take_number(self));
    add_all(&self->fields, "EF_RUNTIME %llu", (unsigned long long)take_number(self));
}

static void take_tag(struct definition *self)
{
    enum { IS_CASE_SENSITIVE = 1 };
    uint64_t flags = take_number(self);
    struct bytes separator = take_name(self);
    if (separator.size > 0) {
        add_all(&self->fields, "SEPARATOR");
        add(&self->fields, separator);
    }
    if ((flags & IS_CASE_SENSITIVE) != 0) add_all(&self->fields, "CASESENSITIVE");
}

/* A string follows each field: the name of the next one, or the type of the keys. */
static void skip_tuning(struct definition *self)
{
    for (enum module_field tag;
        (tag = next_tag(self)) != FIELD_STRING && self->reader->err == OK;) {
        if (tag == FIELD_FLOAT || tag == FIELD_DOUBLE) {
            (void)reader_bytes(self->reader, 1 + (tag == FIELD_FLOAT ? 4 : 8));
        } else {
            (void)take_number(self);
        }
    }
}

static void take_field(struct definition *self)
{
    enum { SORTABLE = 1, UNF = 32 };
    /* in an order that Redis accepts too */
    static const struct {
        uint64_t bit;
        const char *words;
    } options[] = {{2, "NOSTEM"}, {8, "PHONETIC dm:en"}, {64, "WITHSUFFIXTRIE"},
        {256, "INDEXEMPTY"}, {512, "INDEXMISSING"}, {SORTABLE, "SORTABLE"}, {SORTABLE | UNF, "UNF"},
        {4, "NOINDEX"}};
    struct words *words = &self->fields;
    struct bytes name = take_name(self);
    if (take_number(self) != 0) {
        add(words, take_name(self));
        add_all(words, "AS");
    }
    add(words, name);
    uint64_t type = take_number(self), bits = take_number(self);
    (void)take_number(self); /* its position among the sortable fields */
    if (type == TEXT) {
        add_all(words, "TEXT");
        (void)take_number(self);
        take_factor(self, words, "WEIGHT");
    } else if (type == TAG) {
        add_all(words, "TAG");
        take_tag(self);
    } else if (type == VECTOR) {
        add_all(words, "VECTOR");
        take_vector(self);
    } else {
        reader_expect(self->reader, type == NUMERIC || type == GEO || type == GEOSHAPE);
        add_all(words, type == NUMERIC ? "NUMERIC" : type == GEO ? "GEO" : "GEOSHAPE");
    }
    skip_tuning(self);
    for (size_t i = 0; i < sizeof options / sizeof *options; i++) {
        if ((bits & options[i].bit) == options[i].bit) add_all(words, "%s", options[i].words);
    }
}

static void take_list(struct definition *self, const char *option)
{
    uint64_t count = take_number(self);
    add_all(&self->options, "%s %llu", option, (unsigned long long)count);
    for (uint64_t i = 0; i < count && self->reader->err == OK; i++)
        add(&self->options, take_name(self));
}

/* False: its number is unknown. */
static bool take_language(struct definition *self)
{
    static const char *const by_number[] = {"english", "arabic", "basque", "catalan", "chinese",
        "danish", "dutch", "finnish", "french", "german", "greek", "hindi", "hungarian", "italian",
        "indonesian", "irish", "lithuanian", "nepali", "norwegian", "portuguese", "romanian",
        "russian", "spanish", "swedish", "tamil", "turkish", "armenian", "serbian", "yiddish"};
    uint64_t number = take_number(self);
    if (number >= sizeof by_number / sizeof *by_number) return false;
    if (number != 0) add_all(&self->options, "LANGUAGE %s", by_number[number]);
    return true;
}

/* Returns as take_language(). */
static bool take_rule(struct definition *self)
{
    static const char *const optional[] = {
        "FILTER", "LANGUAGE_FIELD", "SCORE_FIELD", "PAYLOAD_FIELD"};
    add_all(&self->options, "ON");
    add(&self->options, take_name(self));
    take_list(self, "PREFIX");
    for (size_t i = 0; i < sizeof optional / sizeof *optional; i++) {
        if (take_number(self) == 0) continue;
        add_all(&self->options, "%s", optional[i]);
        add(&self->options, take_name(self));
    }
    take_factor(self, &self->options, "SCORE");
    bool knows_language = take_language(self);
    if (self->version > VERSION_HAS_CAPACITY) (void)take_number(self);
    return knows_language;
}

const char *module_read_index(struct reader *reader, struct work *work, uint16_t version,
    struct buffer *name_out, struct buffer *definition_out)
{
    struct definition self = {.reader = reader, .work = work, .version = version};
    codec_put_bytes(name_out, take_name(&self));
    uint64_t flags = take_number(&self);
    for (uint64_t left = take_number(&self); left > 0 && reader->err == OK; left--)
        take_field(&self);
    bool knows_language = take_rule(&self);
    if ((flags & HAS_STOP_WORDS) != 0) take_list(&self, "STOPWORDS");
    bool has_synonyms = reader->err == OK && (flags & HAS_SYNONYMS) != 0;
    if (has_synonyms) reader_fail(reader, ERR_UNSUPPORTED);
    int64_t timeout = (int64_t)take_number(&self);
    if (timeout > 0) add_all(&self.options, "TEMPORARY %lld", (long long)timeout);
    add_all(&self.options, "SCHEMA");
    codec_put_u32(definition_out, self.options.count + self.fields.count);
    codec_put_bytes(definition_out, buffer_view(&self.options.bytes));
    if (self.fields.count > 0) codec_put_bytes(definition_out, buffer_view(&self.fields.bytes));
    if (self.options.bytes.failed || self.fields.bytes.failed) definition_out->failed = true;
    buffer_deinit(&self.options.bytes);
    buffer_deinit(&self.fields.bytes);
    for (uint64_t left = take_number(&self); left > 0 && reader->err == OK; left--)
        codec_put_text(definition_out, take_name(&self));
    if (has_synonyms) return "Duramen does not support synonyms";
    if (reader->err != OK) return "Duramen cannot read its definition";
    return knows_language
        ? NULL
        : "Duramen cannot read which LANGUAGE it has, so create it with FT.CREATE";
}
