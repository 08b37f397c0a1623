#include "resp/answer.h"

#include <stdio.h>

#include "base/codec.h"
#include "base/decimal.h"
#include "resp/reply.h"

enum { ARRAY_HEADER_MAX = 24 };

struct answer_failure answer_failure_of(enum answer_error error, const char *text)
{
    struct answer_failure failure = {.error = error};
    (void)snprintf(failure.text, sizeof failure.text, "%s", text);
    return failure;
}

/* A word that is left out is the one before it. */
static const struct {
    const char *word, *exact, *own;
} words[] = {
    [ANSWER_SOUND] = {.word = "OK"},
    [ANSWER_WRONG] = {.word = "ERR"},
    [ANSWER_DAMAGED] = {.word = "ERR", .exact = "DAMAGED"},
    [ANSWER_FAILED] = {.word = "ERR", .exact = "FAILED"},
    [ANSWER_NO_ROOM] = {.word = "OOM"},
    [ANSWER_AGAIN] = {.word = "TRYAGAIN"},
    [ANSWER_DISCARDED] = {.word = "EXECABORT"},
    [ANSWER_SEVERAL_RANGES] = {.word = "CROSSSLOT"},
    [ANSWER_UNAVAILABLE] = {.word = "CLUSTERDOWN"},
    [ANSWER_UNKNOWN] = {.word = "UNKNOWN"},
    [ANSWER_NUMBER_OLD] = {.word = "SEQOLD"},
    [ANSWER_CLIENT_EXPIRED] = {.word = "SESSIONEXPIRED"},
    [ANSWER_MOVED] = {.word = "MOVED"},
    [ANSWER_OWNED] = {.word = "OWNED"},
    [ANSWER_FENCED] = {.word = "FENCED"},
    [ANSWER_WRONG_TYPE] = {.word = "WRONGTYPE"},
    [ANSWER_BAD_OBJECT] = {.word = "INVALIDOBJ"},
    [ANSWER_KEY_EXISTS] = {.word = "BUSYKEY"},
    [ANSWER_NO_GROUP] = {.word = "NOGROUP"},
    [ANSWER_GROUP_EXISTS] = {.word = "BUSYGROUP"},
    [ANSWER_JOB_FAILED] = {.word = "JOBFAILED"},
    [ANSWER_NO_SCRIPT] = {.word = "NOSCRIPT"},
    [ANSWER_NOT_BUSY] = {.word = "NOTBUSY"},
    [ANSWER_NOT_KNOWN] = {.word = "NOAUTH"},
    [ANSWER_UNBLOCKED] = {.word = "UNBLOCKED"},
    [ANSWER_NOT_IN_MODE] = {.word = "ERR NOTINMODE"},
    [ANSWER_OVER_RATE] = {.word = "QUOTA"},
    [ANSWER_READ_ONLY] = {.word = "READONLY"},
    [ANSWER_LOADING] = {.word = "LOADING"},
    [ANSWER_BUSY] = {.word = "BUSY"},
    [ANSWER_TOO_LARGE] = {.word = "ERR", .own = "TOOLARGE"},
    [ANSWER_TOO_MANY_KEYS] = {.word = "OOM", .own = "TOOMANYKEYS"},
    [ANSWER_TOO_MANY_BUCKETS] = {.word = "ERR", .own = "TOOMANYBUCKETS"},
    [ANSWER_OVER_QUOTA] = {.word = "OOM", .own = "OVERQUOTA"},
    [ANSWER_BAD_KEY] = {.word = "ERR", .own = "BADKEY"},
    [ANSWER_BAD_CONDITION] = {.word = "ERR", .own = "BADCONDITION"},
    [ANSWER_BUCKET_GONE] = {.word = "ERR", .own = "BUCKETGONE"},
    [ANSWER_FORBIDDEN] = {.word = "NOPERM"},
};

const char *answer_word(enum answer_error error)
{
    return words[error].word;
}

const char *answer_exact_word(enum answer_error error)
{
    return words[error].exact != NULL ? words[error].exact : answer_word(error);
}

const char *answer_own_word(enum answer_error error)
{
    return words[error].own != NULL ? words[error].own : answer_exact_word(error);
}

const struct answer_format *resp_format(int dialect)
{
    static const struct answer_format formats[] = {
        {2, answer_word},
        {3, answer_word},
        {3, answer_exact_word},
        {3, answer_own_word},
    };
    return &formats[dialect >= 3 && dialect <= RESP_VERSIONED ? dialect - 2 : 0];
}

enum answer_error answer_error_of(struct bytes text, struct bytes *rest_out)
{
    /* backwards: ERR is also the beginning of a later one */
    for (enum answer_error error = ANSWER_ERROR_LAST; error >= ANSWER_WRONG; error--) {
        struct bytes word = bytes_of_text(answer_own_word(error));
        if (!bytes_have_prefix(text, word)) continue;
        if (text.size == word.size || text.at[word.size] != ' ') continue;
        *rest_out = bytes_of(text.at + word.size + 1, text.size - word.size - 1);
        return error;
    }
    *rest_out = text;
    return ANSWER_WRONG;
}

enum answer_error answer_discard_cause(struct bytes text)
{
    struct bytes because = bytes_of_text(DISCARDED_BECAUSE);
    if (answer_error_of(text, &text) != ANSWER_DISCARDED || !bytes_have_prefix(text, because))
        return ANSWER_SOUND;
    return answer_error_of(bytes_skip(text, because.size), &text);
}

enum answer_error answer_error_in(struct bytes answer, struct bytes *text_out)
{
    struct answer_piece piece;
    bool failed = reply_take(&answer, &piece) && piece.type == ANSWER_ERROR;
    return failed ? answer_error_of(piece.text, text_out) : ANSWER_SOUND;
}

static __attribute__((format(printf, 3, 0))) void write_error(
    struct answer *answer, const char *word, const char *format, va_list arguments)
{
    char text[1024];
    vsnprintf(text, sizeof text, format, arguments);
    resp_error(answer->out, "%s %s", word, text);
}

bool answer_error(struct answer *answer, enum answer_error error, const char *format, ...)
{
    va_list arguments;
    ASSERT(error != ANSWER_SOUND);
    va_start(arguments, format);
    write_error(answer, answer->format->word(error), format, arguments);
    va_end(arguments);
    answer->error = error;
    return false;
}

void answer_error_as(struct answer *answer, const char *word, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    write_error(answer, word, format, arguments);
    va_end(arguments);
    answer->error = ANSWER_WRONG;
}

void answer_boolean(struct answer *answer, bool value)
{
    if (answer->format->version < 3) {
        answer_integer(answer, value);
    } else {
        codec_put_bytes(answer->out, bytes_of_text(value ? "#t\r\n" : "#f\r\n"));
    }
}

void answer_decimal(struct answer *answer, uint64_t number)
{
    char text[DECIMAL_MAX];
    answer_bytes(answer, bytes_of(text, decimal_unsigned(number, text)));
}

void answer_real(struct answer *answer, struct bytes text)
{
    if (answer->format->version < 3) {
        answer_bytes(answer, text);
        return;
    }
    codec_put_u8(answer->out, ',');
    codec_put_bytes(answer->out, text);
    codec_put_bytes(answer->out, bytes_of_text("\r\n"));
}

/* The place is counted from the live start: a buffer may slide its content when it grows. */
size_t answer_array_begin(struct answer *answer)
{
    struct buffer *out = answer->out;
    static const char room[ARRAY_HEADER_MAX] = {0};
    size_t place = out->size - out->head;
    if (buffer_append(out, room, sizeof room) != OK) return SIZE_MAX;
    return place;
}

static void put_header(struct answer *answer, size_t place, char type, uint64_t count)
{
    struct buffer *out = answer->out;
    char header[ARRAY_HEADER_MAX] = {type};
    if (place == SIZE_MAX) return;
    size_t size = 1 + decimal_unsigned(count, header + 1);
    header[size++] = '\r';
    header[size++] = '\n';
    uint8_t *at = out->at + out->head + place;
    size_t body = out->size - out->head - place - ARRAY_HEADER_MAX;
    memcpy(at, header, size);
    memmove(at + size, at + ARRAY_HEADER_MAX, body);
    out->size -= ARRAY_HEADER_MAX - size;
}

void answer_array_end(struct answer *answer, size_t place, uint64_t count)
{
    put_header(answer, place, '*', count);
}

void answer_map_end(struct answer *answer, size_t place, uint64_t pairs)
{
    bool native = answer->format->version >= 3;
    put_header(answer, place, native ? '%' : '*', native ? pairs : 2 * pairs);
}

void answer_back(struct answer *answer, size_t size)
{
    enum { SPARE_MAX = 1 << 20 };
    struct buffer *out = answer->out;
    ASSERT(size <= answer_size(answer));
    answer->error = ANSWER_SOUND;
    answer->script_error = false;
    answer->is_cut &= size > answer->cut_from;
    out->size = out->head + size;
    if (out->capacity - out->size < SPARE_MAX) return;
    /* what was taken back was long: its memory is for others */
    struct buffer kept = {0};
    if (size > 0 && buffer_append(&kept, out->at + out->head, size) != OK) return;
    buffer_deinit(out);
    *out = kept;
}

void answer_in_dialect(struct answer *answer, struct bytes written)
{
    struct answer_piece piece;
    for (struct bytes rest = written; reply_take(&rest, &piece); written = rest) {
        if (piece.type == ANSWER_MAP) {
            answer_map(answer, (uint64_t)piece.number);
        } else if (piece.type == ANSWER_SET) {
            answer_set(answer, (uint64_t)piece.number);
        } else if (piece.type == ANSWER_REAL) {
            answer_real(answer, piece.text);
        } else if (piece.type == ANSWER_INTEGER && answer->format->version < 3) {
            answer_integer(answer, piece.number); /* it may have been a boolean */
        } else if (piece.type == ANSWER_BYTES && answer->format->version < 3) {
            answer_bytes(answer, piece.text); /* or a big number, or verbatim */
        } else if (piece.type == ANSWER_NOTHING && piece.number == 0) {
            answer_null(answer); /* the other kinds of nothing are of all dialects */
        } else {
            answer_again(answer, bytes_of(written.at, written.size - rest.size));
        }
    }
    answer_again(answer, written);
}

bool answer_insert(struct answer *answer, size_t place, struct bytes front)
{
    struct buffer *out = answer->out;
    if (buffer_reserve(out, front.size) == NULL) {
        answer_back(answer, place);
        return false;
    }
    uint8_t *at = out->at + out->head + place;
    memmove(at + front.size, at, answer_size(answer) - place);
    memcpy(at, front.at, front.size);
    buffer_wrote(out, front.size);
    return true;
}
