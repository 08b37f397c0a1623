#include "base/hash.h"
#include "base/text.h"
#include "types/json/scan.h"

/* One pass checks the input and makes it canonical. Nothing is written before the first byte that must change. From
 * then on the result is `out`, followed by the input from `unwritten` on. See
 * docs/decisions/0097-json-has-a-parser-of-its-own.md.
 *
 * Each function takes the place where it begins to read, and returns the place behind what it has read, or NULL. */

enum {
    INPUT_MAX = UINT32_MAX / 5, /* offsets have 32 bits, and 1e15 grows to 18 bytes */
    NAMES_REMEMBERED = 64,
    CHARGE_BYTES = 16 << 10,
    STEPS_TO_CONVERT = 3,
};

struct room {
    uint8_t *at;
    size_t capacity;
};

struct parser {
    struct work *work;
    const uint8_t *begin, *end, *unwritten, *charged;
    struct room out, places, members;
    size_t size; /* of `out` */
    struct json_parsed *result;
};

static const uint8_t *refuse(struct parser *parser, const uint8_t *at, const char *why)
{
    size_t line = 1;
    const uint8_t *line_begin = parser->begin;
    for (const uint8_t *byte = parser->begin; byte < at; byte++) {
        if (*byte != '\n') continue;
        line++;
        line_begin = byte + 1;
    }
    snprintf(parser->result->error, sizeof parser->result->error, "%s at line %zu column %zu", why,
        line, (size_t)(at - line_begin) + (at < parser->end));
    return NULL;
}

static struct bytes span(const uint8_t *from, const uint8_t *to)
{
    return bytes_of(from, (size_t)(to - from));
}

static inline bool charge(struct parser *parser, const uint8_t *at)
{
    size_t size = (size_t)(at - parser->charged);
    if (size < CHARGE_BYTES) return true;
    parser->charged = at;
    return work_spend(parser->work, size / JSON_BYTES_PER_STEP);
}

/* Makes the room at least so large, and keeps its first `kept` bytes. */
static bool reserve(struct parser *parser, struct room *room, size_t size, size_t kept)
{
    if (size <= room->capacity) return true;
    size_t capacity = size + room->capacity;
    uint8_t *at = work_take(parser->work, capacity);
    if (at == NULL) return false;
    bytes_put(at, bytes_of(room->at, kept));
    *room = (struct room){at, capacity};
    return true;
}

/* Puts `text` in the place of the input from `from` to `to`. `out` always has room for the rest of the input, and for
 * one more block, so that short pieces are copied without a call. */
static inline const uint8_t *replace(
    struct parser *parser, const uint8_t *from, const uint8_t *to, struct bytes text)
{
    struct bytes kept = span(parser->unwritten, from);
    size_t size = parser->size + kept.size + text.size, rest = (size_t)(parser->end - to);
    size_t needed = size + rest + sizeof(json_block);
    if (needed > parser->out.capacity &&
        !reserve(parser, &parser->out, needed + needed / 16, parser->size))
        return NULL;
    ASSERT(parser->out.at != NULL);
    uint8_t *at = parser->out.at + parser->size;
    if (kept.size <= sizeof(json_block) && rest >= sizeof(json_block)) {
        memcpy(at, kept.at, sizeof(json_block));
    } else {
        bytes_put(at, kept);
    }
    bytes_put(at + kept.size, text);
    parser->size = size;
    return parser->unwritten = to;
}

static bool is_blank(uint8_t byte)
{
    return byte == ' ' || byte == '\n' || byte == '\t' || byte == '\r';
}

static const uint8_t *skip_blanks(const struct parser *parser, const uint8_t *at)
{
    while (at < parser->end && is_blank(*at))
        at++;
    return at;
}

static const uint8_t *drop_blanks(struct parser *parser, const uint8_t *at, const char *if_none)
{
    const uint8_t *next = skip_blanks(parser, at);
    if (next == parser->end) return refuse(parser, next, if_none);
    return next == at ? at : replace(parser, at, next, bytes_of("", 0));
}

/* Returns the next byte that is not blank. `at` may be NULL. */
static inline const uint8_t *next_token(
    struct parser *parser, const uint8_t *at, const char *if_none)
{
    return at == NULL || (at < parser->end && *at > ' ') ? at : drop_blanks(parser, at, if_none);
}

/* ---- scalars ---- */

static const uint8_t *read_escape(struct parser *parser, const uint8_t *at)
{
    struct bytes rest = span(at, parser->end);
    uint8_t room[JSON_CHARACTER_MAX];
    uint32_t code;
    const char *why = json_escape_take(&rest, &code);
    if (why != NULL) return refuse(parser, rest.at - 1, why);
    if (!charge(parser, at)) return NULL;
    if (at[1] != 'u' && at[1] != '/') return rest.at;
    struct bytes text = bytes_of(room, json_character_write(code, room));
    return bytes_equal(text, span(at, rest.at)) ? rest.at : replace(parser, at, rest.at, text);
}

static const uint8_t *read_beyond_ascii(struct parser *parser, const uint8_t *at)
{
    while (at < parser->end && *at >= 0x80) {
        size_t size = text_character(span(at, parser->end));
        if (size == 0) return refuse(parser, at, "invalid UTF-8");
        at += size;
        if (!charge(parser, at)) return NULL;
    }
    return at;
}

static const uint8_t *read_string(struct parser *parser, const uint8_t *at)
{
    for (at++; at != NULL;) {
        if (parser->end - at >= (ptrdiff_t)sizeof(json_block)) {
            json_block block = json_block_at(at);
            uint32_t stops = json_block_bits((block == '"') | (block == '\\') | (block < ' '));
            at += stops == 0 ? sizeof block : (size_t)__builtin_ctz(stops);
            if (stops == 0) continue;
        }
        if (at == parser->end) return refuse(parser, at, "EOF while parsing a string");
        if (*at == '"') return at + 1;
        if (*at < ' ') {
            return refuse(
                parser, at, "control character (\\u0000-\\u001F) found while parsing a string");
        }
        at = *at == '\\'  ? read_escape(parser, at)
            : *at >= 0x80 ? read_beyond_ascii(parser, at)
                          : at + 1;
    }
    return NULL;
}

static const uint8_t *read_number(struct parser *parser, const uint8_t *at)
{
    bool canonical = false;
    size_t size = json_number_size(span(at, parser->end), &canonical);
    if (canonical) return at + size;
    if (size == 0) return refuse(parser, at, "invalid number");
    struct json_number number;
    uint8_t room[JSON_NUMBER_MAX];
    if (!json_number_read(bytes_of(at, size), &number))
        return refuse(parser, at + size - 1, "number out of range");
    if (!work_spend(parser->work, STEPS_TO_CONVERT)) return NULL;
    struct bytes text = bytes_of(room, json_number_write(number, room));
    return bytes_equal(text, bytes_of(at, size)) ? at + size : replace(parser, at, at + size, text);
}

static const uint8_t *read_word(struct parser *parser, const uint8_t *at, const char *word)
{
    for (; *word != '\0'; word++, at++) {
        if (at == parser->end) return refuse(parser, at, "EOF while parsing a value");
        if (*at != (uint8_t)*word) return refuse(parser, at, "expected ident");
    }
    return at;
}

/* ---- names that occur twice ---- */

static size_t offset_of(const struct parser *parser, const uint8_t *at)
{
    return parser->size + (size_t)(at - parser->unwritten);
}

/* Returns the result from `offset` on, as far as it stands for the input before `at`. Empty: the work has ended. */
static inline struct bytes result_from(struct parser *parser, size_t offset, const uint8_t *at)
{
    if (offset >= parser->size) return span(parser->unwritten + (offset - parser->size), at);
    if (replace(parser, at, at, bytes_of("", 0)) == NULL) return bytes_of("", 0);
    return bytes_of(parser->out.at + offset, parser->size - offset);
}

/* Hashes of an object's first names. They show for nearly all objects that no name occurs twice. */
struct names {
    size_t count;
    bool may_repeat;
    uint64_t bits[4];
    uint32_t hashes[NAMES_REMEMBERED];
};

static void remember(struct names *names, struct bytes name)
{
    size_t index = names->count++;
    names->may_repeat |= index == NAMES_REMEMBERED;
    if (names->may_repeat) return;
    uint32_t hash = (uint32_t)hash64(0, name);
    uint64_t bit = (uint64_t)1 << hash % 64, *bits = &names->bits[hash / 64 % 4];
    for (size_t i = 0; (*bits & bit) != 0 && i < index; i++)
        names->may_repeat |= names->hashes[i] == hash;
    *bits |= bit;
    names->hashes[index] = hash;
}

/* In the object that began at `offset` and ends at `at`, puts each name's last member in its first one's place. */
static const uint8_t *drop_repeated(
    struct parser *parser, size_t offset, const uint8_t *at, size_t count)
{
    struct bytes object = result_from(parser, offset, at);
    if (!reserve(parser, &parser->places, 2 * count * sizeof(struct json_place), 0)) return NULL;
    struct json_place *places = (void *)parser->places.at;
    json_places_list(parser->work, object, places, count);
    if (work_error(parser->work) != OK) return NULL;
    size_t unique = 0;
    for (size_t first = 0, next = 1; first < count; first = next++) {
        while (next < count && json_places_compare(object, places[first], places[next]) == 0)
            next++;
        places[unique++] = (struct json_place){places[first].offset, places[next - 1].offset};
    }
    if (unique == count) return at;
    json_places_sort(parser->work, object, places, unique);
    if (!reserve(parser, &parser->members, object.size, 0) || work_error(parser->work) != OK)
        return NULL;
    uint8_t *end = parser->members.at;
    for (size_t i = 0; i < unique; i++) {
        struct bytes rest = bytes_skip(object, places[i].offset), name, value;
        if (json_text_next(&rest, &name, &value))
            end = bytes_put(end, span(name.at, value.at + value.size));
        *end++ = i + 1 < unique ? ',' : '}';
    }
    if (replace(parser, at, at, bytes_of("", 0)) == NULL) return NULL;
    struct bytes members = span(parser->members.at, end);
    bytes_put(parser->out.at + offset + 1, members);
    parser->size = offset + 1 + members.size;
    return at;
}

/* ---- containers ---- */

static const uint8_t *read_value(struct parser *parser, const uint8_t *at, uint32_t depth);

static const uint8_t *read_array(struct parser *parser, const uint8_t *at, uint32_t depth)
{
    static const char cut_off[] = "EOF while parsing a list";
    at = next_token(parser, at + 1, cut_off);
    if (at != NULL && *at == ']') return at + 1;
    while (at != NULL) {
        at = next_token(parser, read_value(parser, at, depth), cut_off);
        if (at == NULL) break;
        if (*at == ']') return at + 1;
        if (*at != ',') return refuse(parser, at, "expected `,` or `]`");
        at = next_token(parser, at + 1, "EOF while parsing a value");
        if (at != NULL && *at == ']') return refuse(parser, at, "trailing comma");
    }
    return NULL;
}

static const uint8_t *read_member(
    struct parser *parser, const uint8_t *at, uint32_t depth, struct names *names)
{
    if (*at != '"')
        return refuse(parser, at, *at == '}' ? "trailing comma" : "key must be a string");
    size_t offset = offset_of(parser, at);
    at = read_string(parser, at);
    if (at == NULL) return NULL;
    remember(names, result_from(parser, offset, at));
    at = next_token(parser, at, "EOF while parsing an object");
    if (at == NULL) return NULL;
    if (*at != ':') return refuse(parser, at, "expected `:`");
    at = next_token(parser, at + 1, "EOF while parsing a value");
    return at == NULL ? NULL : read_value(parser, at, depth);
}

static const uint8_t *read_object(struct parser *parser, const uint8_t *at, uint32_t depth)
{
    static const char cut_off[] = "EOF while parsing an object";
    size_t offset = offset_of(parser, at);
    struct names names;
    memset(&names, 0, offsetof(struct names, hashes));
    at = next_token(parser, at + 1, cut_off);
    if (at != NULL && *at == '}') return at + 1;
    while (at != NULL) {
        at = next_token(parser, read_member(parser, at, depth, &names), cut_off);
        if (at == NULL) break;
        if (*at == '}')
            return names.may_repeat ? drop_repeated(parser, offset, at + 1, names.count) : at + 1;
        if (*at != ',') return refuse(parser, at, "expected `,` or `}`");
        at = next_token(parser, at + 1, "EOF while parsing a value");
    }
    return NULL;
}

static const uint8_t *read_value(struct parser *parser, const uint8_t *at, uint32_t depth)
{
    if (!charge(parser, at)) return NULL;
    switch (*at) {
    case '"':
        return read_string(parser, at);
    case 't':
        return read_word(parser, at, "true");
    case 'f':
        return read_word(parser, at, "false");
    case 'n':
        return read_word(parser, at, "null");
    case '[':
    case '{':
        if (depth++ == JSON_DEPTH_MAX) return refuse(parser, at, "recursion limit exceeded");
        if (depth > parser->result->depth) parser->result->depth = depth;
        return *at == '[' ? read_array(parser, at, depth) : read_object(parser, at, depth);
    }
    return *at == '-' || json_is_digit(*at) ? read_number(parser, at)
                                            : refuse(parser, at, "expected value");
}

bool json_parse(struct work *work, struct bytes input, struct json_parsed *out)
{
    if (input.size == 0) input = bytes_of("", 0);
    struct parser parser = {
        .work = work, .begin = input.at, .end = input.at + input.size, .result = out};
    out->text = bytes_of("", 0);
    out->depth = 0;
    out->error[0] = '\0';
    if (input.size > INPUT_MAX)
        return text_refuse(out->error, sizeof out->error, "the text is too long");
    parser.unwritten = parser.charged = skip_blanks(&parser, input.at);
    const uint8_t *at = next_token(&parser, parser.unwritten, "EOF while parsing a value");
    if (at != NULL) at = read_value(&parser, at, 0);
    if (at == NULL) return false;
    if (skip_blanks(&parser, at) < parser.end)
        return refuse(&parser, skip_blanks(&parser, at), "trailing characters") != NULL;
    out->text = result_from(&parser, 0, at);
    return work_spend(work, (size_t)(at - parser.charged) / JSON_BYTES_PER_STEP);
}
