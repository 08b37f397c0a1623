#include "resp/reply.h"

enum { VERBATIM_PREFIX_SIZE = 4 /* "txt:" */ };

/* What follows an element's type byte. */
enum shape {
    SHAPE_INVALID,
    SHAPE_LINE, /* text up to CRLF */
    SHAPE_INTEGER,
    SHAPE_STRING, /* a size, then so many bytes and CRLF */
    SHAPE_AGGREGATE, /* a count, then so many elements, or pairs of them */
};

static const struct grammar {
    enum shape shape;
    enum answer_type type;
    int64_t least; /* size or count; -1 is a null of RESP2 */
    bool stream_only; /* reply_take() refuses it */
} grammars[256] = {
    ['+'] = {.shape = SHAPE_LINE, .type = ANSWER_STATUS},
    ['-'] = {.shape = SHAPE_LINE, .type = ANSWER_ERROR},
    ['_'] = {.shape = SHAPE_LINE, .type = ANSWER_NOTHING},
    [','] = {.shape = SHAPE_LINE, .type = ANSWER_REAL},
    ['('] = {.shape = SHAPE_LINE, .type = ANSWER_BYTES},
    ['#'] = {.shape = SHAPE_LINE, .type = ANSWER_INTEGER},
    [':'] = {.shape = SHAPE_INTEGER, .type = ANSWER_INTEGER, .least = INT64_MIN},
    ['$'] = {.shape = SHAPE_STRING, .type = ANSWER_BYTES, .least = -1},
    ['='] = {.shape = SHAPE_STRING, .type = ANSWER_BYTES, .least = VERBATIM_PREFIX_SIZE},
    ['!'] = {.shape = SHAPE_STRING, .type = ANSWER_ERROR, .stream_only = true},
    ['*'] = {.shape = SHAPE_AGGREGATE, .type = ANSWER_ARRAY, .least = -1},
    ['~'] = {.shape = SHAPE_AGGREGATE, .type = ANSWER_SET},
    ['%'] = {.shape = SHAPE_AGGREGATE, .type = ANSWER_MAP},
    ['>'] = {.shape = SHAPE_AGGREGATE, .type = ANSWER_ARRAY, .stream_only = true},
    ['|'] = {.shape = SHAPE_AGGREGATE, .type = ANSWER_MAP, .stream_only = true},
};

/* The first line of an element. */
struct header {
    struct answer_piece piece; /* its text is the line between type byte and CRLF */
    enum shape shape; /* a null is SHAPE_LINE in either version */
    size_t size; /* of the whole line */
};

/* Reads the sign and digits behind the type byte. Returns the offset at which they end; 0: they are no int64_t. */
static inline size_t parse_number(struct bytes input, int64_t *number_out)
{
    enum { SAFE_DIGITS = 18 }; /* so many cannot overflow */
    bool negative = input.at[1] == '-';
    size_t first = negative || input.at[1] == '+' ? 2 : 1, end = first;
    uint64_t number = 0;
    for (; end < input.size && input.at[end] >= '0' && input.at[end] <= '9'; end++)
        number = number * 10 + (uint64_t)(input.at[end] - '0');
    *number_out = (int64_t)(negative ? 0 - number : number);
    if (end - first <= SAFE_DIGITS) return end == first ? 0 : end;
    return bytes_integer(bytes_of(input.at + 1, end - 1), number_out) ? end : 0;
}

/* Reads the line at the front of `input`. False: it is incomplete or malformed. Inlined, because
 * the load generator runs this for each element. */
static inline __attribute__((always_inline)) bool parse_header(
    struct bytes input, struct header *header)
{
    if (input.size < strlen("_\r\n")) return false;
    const struct grammar *grammar = &grammars[input.at[0]];
    int64_t number = 0;
    size_t end = 0;
    if (grammar->shape == SHAPE_LINE) {
        const uint8_t *found = memchr(input.at, '\r', input.size);
        if (found != NULL) end = (size_t)(found - input.at);
    } else if (grammar->shape != SHAPE_INVALID) {
        end = parse_number(input, &number);
    }
    if (end == 0 || end + 2 > input.size || memcmp(input.at + end, "\r\n", 2) != 0) return false;
    bool null = number == -1 && grammar->shape != SHAPE_INTEGER;
    *header = (struct header){
        .piece = {null ? ANSWER_NOTHING : grammar->type, number, bytes_of(input.at + 1, end - 1)},
        .shape = null ? SHAPE_LINE : grammar->shape,
        .size = end + 2};
    return number >= grammar->least;
}

bool reply_begins(struct bytes bytes)
{
    static const char types[] = "+-:$*_#,(!=%~";
    return bytes.size > 0 && memchr(types, bytes.at[0], sizeof types - 1) != NULL;
}

bool reply_take(struct bytes *rest, struct answer_piece *piece_out)
{
    struct header header;
    if (!parse_header(*rest, &header)) return false;
    struct answer_piece piece = header.piece;
    struct bytes behind = bytes_skip(*rest, header.size);
    uint8_t mark = rest->at[0];
    if (grammars[mark].stream_only || (mark == ',' && piece.text.size == 0)) return false;
    if (header.shape == SHAPE_STRING) {
        size_t size = (size_t)piece.number;
        if (size + 2 > behind.size || memcmp(behind.at + size, "\r\n", 2) != 0) return false;
        piece.text = bytes_skip(bytes_of(behind.at, size), mark == '=' ? VERBATIM_PREFIX_SIZE : 0);
        behind = bytes_skip(behind, size + 2);
    } else if (mark == '#') {
        piece.number = bytes_equal(piece.text, bytes_of_text("t"));
        if (piece.number == 0 && !bytes_equal(piece.text, bytes_of_text("f"))) return false;
    }
    if (piece.type == ANSWER_BYTES) piece.number = (int64_t)piece.text.size;
    *rest = behind;
    *piece_out = piece;
    return true;
}

bool reply_skip_elements(struct bytes *rest, uint64_t count)
{
    struct answer_piece piece;
    for (; count > 0; count--) {
        if (!reply_take(rest, &piece)) return false;
        if (piece.type == ANSWER_ARRAY || piece.type == ANSWER_SET) count += (uint64_t)piece.number;
        if (piece.type == ANSWER_MAP) count += 2 * (uint64_t)piece.number;
    }
    return true;
}

/* A reply is a tree of elements; reading it depth first needs only one number, how many elements are
 * still to come: a leaf takes one away, an aggregate of n takes one away and adds n. An attribute
 * (RESP3 '|') announces something beside the reply, so it takes none away. False: the count is absurd. */
static bool count_element(struct reply_parser *parser, char mark, const struct header *header)
{
    const struct answer_piece *piece = &header->piece;
    struct reply *reply = &parser->reply;
    /* behind an attribute, the last element left is the reply itself */
    bool top = !parser->busy || (reply->type == '|' && parser->pending == 1);
    if (!parser->busy) {
        parser->busy = true;
        parser->pending = 1;
        parser->pushed = mark == '>';
    }
    if (top) *reply = (struct reply){.type = mark, .number = piece->number, .text = piece->text};
    if (mark != '|') parser->pending--;
    if (header->shape == SHAPE_STRING) {
        reply->strings += !top;
        reply->bytes += (uint64_t)piece->number;
        parser->in_body = true;
        parser->body_left = (uint64_t)piece->number;
    } else if (header->shape == SHAPE_AGGREGATE) {
        if (piece->number > INT32_MAX) return false;
        parser->pending += (uint64_t)piece->number * (piece->type == ANSWER_MAP ? 2 : 1);
    } else if (piece->type == ANSWER_NOTHING) {
        if (top) *reply = (struct reply){.type = '_', .text = piece->text};
        reply->nulls += !top;
    }
    return true;
}

/* Skips string bytes; false: not followed by CRLF. */
static bool skip_body(struct reply_parser *parser, struct bytes input, size_t *at)
{
    size_t left = input.size - *at;
    if (left <= parser->body_left) {
        *at += left;
        parser->body_left -= left;
        return true;
    }
    *at += (size_t)parser->body_left;
    parser->body_left = 0;
    if (input.size - *at < 2) return true;
    if (input.at[*at] != '\r' || input.at[*at + 1] != '\n') return false;
    *at += 2;
    parser->in_body = false;
    return true;
}

enum reply_result reply_parse(
    struct reply_parser *parser, struct bytes input, size_t *consumed_out, struct reply *reply_out)
{
    size_t at = 0;
    while (at < input.size) {
        if (parser->in_body) {
            if (!skip_body(parser, input, &at)) return REPLY_BROKEN;
            if (parser->in_body) break;
        } else {
            struct header header;
            struct bytes rest = bytes_skip(input, at);
            if (!parse_header(rest, &header)) {
                bool incomplete = memchr(rest.at, '\n', rest.size) == NULL;
                if (incomplete && rest.size <= REPLY_LINE_MAX) break;
                return REPLY_BROKEN;
            }
            if (!count_element(parser, (char)rest.at[0], &header)) return REPLY_BROKEN;
            at += header.size;
        }
        if (parser->in_body || parser->pending > 0) continue;
        parser->busy = false;
        if (parser->pushed) continue;
        *reply_out = parser->reply;
        *consumed_out = at;
        return REPLY_DONE;
    }
    *consumed_out = at;
    return REPLY_MORE;
}
