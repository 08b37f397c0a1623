#include "cluster/codec/resp_answer.h"

#include <stdio.h>

#include "base/check.h"
#include "cluster/codec/reply.h"
#include "cluster/codec/resp.h"

enum { ARRAY_HEADER_MAX = 24 };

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

#define COMMON                                                                                     \
    .status = resp_simple, .integer = resp_integer, .bytes = resp_bulk, .array = resp_array,       \
    .array_begin = array_begin, .array_end = array_end, .error = error, .begins = begins,          \
    .take = reply_take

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
