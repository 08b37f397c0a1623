#include "cluster/codec/resp_answer.h"

#include <stdio.h>

#include "base/check.h"
#include "cluster/codec/resp.h"

enum { ARRAY_HEADER_MAX = 24, VERBATIM_PREFIX_SIZE = 4 /* "txt:" */ };

static void null_2(struct buffer *out)
{
    resp_null(out, 2);
}

static void null_3(struct buffer *out)
{
    resp_null(out, 3);
}

static void null_array_2(struct buffer *out)
{
    resp_null_array(out, 2);
}

static void null_array_3(struct buffer *out)
{
    resp_null_array(out, 3);
}

static void map_2(struct buffer *out, uint64_t pairs)
{
    resp_map(out, 2, pairs);
}

static void map_3(struct buffer *out, uint64_t pairs)
{
    resp_map(out, 3, pairs);
}

static void set_3(struct buffer *out, uint64_t count)
{
    resp_set(out, 3, count);
}

static void push_3(struct buffer *out, uint64_t count)
{
    resp_push(out, 3, count);
}

static void verbatim_3(struct buffer *out, struct bytes text)
{
    resp_verbatim(out, 3, text);
}

static void real_3(struct buffer *out, struct bytes text)
{
    uint8_t *at = buffer_reserve(out, text.size + 3);
    if (at == NULL) return;
    at[0] = ',';
    memcpy(at + 1, text.at, text.size);
    at[text.size + 1] = '\r';
    at[text.size + 2] = '\n';
    buffer_wrote(out, text.size + 3);
}

/* The place is counted from the live start: a buffer may slide its content when it grows. */
static size_t array_begin(struct buffer *out)
{
    static const char room[ARRAY_HEADER_MAX] = {0};
    size_t place = out->size - out->head;
    if (buffer_append(out, room, sizeof room) != OK) return SIZE_MAX;
    return place;
}

static void array_end(struct buffer *out, size_t place, uint64_t count)
{
    char header[ARRAY_HEADER_MAX];
    if (place == SIZE_MAX) return;
    int size = snprintf(header, sizeof header, "*%llu\r\n", (unsigned long long)count);
    ASSERT(size > 0 && size < ARRAY_HEADER_MAX);
    uint8_t *at = out->at + out->head + place;
    size_t body = out->size - out->head - place - ARRAY_HEADER_MAX;
    memcpy(at, header, (size_t)size);
    memmove(at + size, at + ARRAY_HEADER_MAX, body);
    out->size -= (size_t)(ARRAY_HEADER_MAX - size);
}

static void error(struct buffer *out, const char *word, const char *text)
{
    resp_error(out, "%s %s", word, text);
}

static bool begins(struct bytes answer)
{
    static const char types[] = "+-:$*_#,(!=%~";
    return answer.size > 0 && memchr(types, answer.at[0], sizeof types - 1) != NULL;
}

static bool number_of(struct bytes digits, int64_t *number_out)
{
    uint64_t number;
    bool negative = digits.size > 0 && digits.at[0] == '-';
    if (negative) digits = bytes_of(digits.at + 1, digits.size - 1);
    /* the least one has no positive of its own */
    if (!bytes_decimal(digits, (uint64_t)INT64_MAX + negative, &number)) return false;
    *number_out = (int64_t)(negative ? 0 - number : number);
    return true;
}

/* The bytes behind the line that says how many there are. */
static bool take_bytes(struct bytes *rest, size_t line, struct answer_piece *piece)
{
    size_t left = rest->size - line;
    if (piece->number == -1) {
        piece->type = ANSWER_NOTHING;
        return true;
    }
    if (piece->number < 0 || left < 2 || (uint64_t)piece->number > left - 2) return false;
    piece->text = bytes_of(rest->at + line, (size_t)piece->number);
    return memcmp(piece->text.at + piece->text.size, "\r\n", 2) == 0;
}

static bool take(struct bytes *rest, struct answer_piece *piece_out)
{
    const uint8_t *end = rest->size == 0 ? NULL : memchr(rest->at, '\r', rest->size);
    if (end == NULL || end == rest->at || end + 1 == rest->at + rest->size || end[1] != '\n')
        return false;
    size_t line = (size_t)(end - rest->at) + 2, size = line;
    struct answer_piece piece = {.text = bytes_of(rest->at + 1, line - 3)};
    bool sound = true;
    switch (rest->at[0]) {
    case '+':
        piece.type = ANSWER_STATUS;
        break;
    case '-':
        piece.type = ANSWER_ERROR;
        break;
    case '_':
        piece.type = ANSWER_NOTHING;
        break;
    case ':':
        piece.type = ANSWER_INTEGER;
        sound = number_of(piece.text, &piece.number);
        break;
    case '*':
        piece.type = ANSWER_ARRAY;
        sound = number_of(piece.text, &piece.number) && piece.number >= -1;
        if (piece.number == -1) piece.type = ANSWER_NOTHING;
        break;
    case '~':
    case '%':
        piece.type = rest->at[0] == '~' ? ANSWER_SET : ANSWER_MAP;
        sound = number_of(piece.text, &piece.number) && piece.number >= 0;
        break;
    case ',':
        piece.type = ANSWER_REAL;
        sound = piece.text.size > 0;
        break;
    case '$':
        piece.type = ANSWER_BYTES;
        sound = number_of(piece.text, &piece.number) && take_bytes(rest, line, &piece);
        if (piece.type == ANSWER_BYTES) size += (size_t)piece.number + 2;
        break;
    /* these three are read as what version 2 has for them */
    case '=':
        piece.type = ANSWER_BYTES;
        sound = number_of(piece.text, &piece.number) && piece.number >= VERBATIM_PREFIX_SIZE &&
            take_bytes(rest, line, &piece);
        if (!sound) break;
        size += piece.text.size + 2;
        piece.text = bytes_skip(piece.text, VERBATIM_PREFIX_SIZE);
        piece.number = (int64_t)piece.text.size;
        break;
    case '(':
        piece.type = ANSWER_BYTES;
        piece.number = (int64_t)piece.text.size;
        break;
    case '#':
        piece.type = ANSWER_INTEGER;
        piece.number = bytes_equal(piece.text, bytes_of_text("t"));
        sound = piece.number == 1 || bytes_equal(piece.text, bytes_of_text("f"));
        break;
    default:
        sound = false;
        break;
    }
    if (!sound) return false;
    *rest = bytes_of(rest->at + size, rest->size - size);
    *piece_out = piece;
    return true;
}

#define COMMON                                                                                     \
    .status = resp_simple, .integer = resp_integer, .bytes = resp_bulk, .array = resp_array,       \
    .array_begin = array_begin, .array_end = array_end, .error = error, .begins = begins,          \
    .take = take

#define RESP_3                                                                                     \
    .null = null_3, .null_array = null_array_3, .map = map_3, .set = set_3, .real = real_3,        \
    .verbatim = verbatim_3, .push = push_3, .nests_pairs = true, COMMON

const struct answer_format *resp_format(int dialect)
{
    static const struct answer_format formats[] = {
        {.null = null_2,
            .null_array = null_array_2,
            .map = map_2,
            .set = resp_array,
            .push = resp_array,
            .real = resp_bulk,
            .verbatim = resp_bulk,
            .word = answer_word,
            COMMON},
        {.word = answer_word, RESP_3},
        {.word = answer_exact_word, RESP_3},
        {.word = answer_own_word, RESP_3},
    };
    return &formats[dialect >= 3 && dialect <= RESP_VERSIONED ? dialect - 2 : 0];
}
