#include "server/http/json_answer.h"

#include "base/base64.h"
#include "base/text.h"
#include "cluster/codec/json_quote.h"
#include "cluster/codec/resp_answer.h"

static enum err write_value(struct buffer *out, struct bytes *rest, int depth);

static bool take(struct bytes *rest, struct answer_piece *piece_out)
{
    return resp_format(RESP_EXACT)->take(rest, piece_out);
}

/* Text that is mostly control characters is not meant to be read, and would be six times as long. */
static bool is_readable(struct bytes bytes)
{
    enum { SOME = 64 };
    size_t controls = 0;
    for (size_t i = 0; i < bytes.size; i++)
        controls += bytes.at[i] < ' ' || bytes.at[i] == 0x7f;
    return controls <= SOME + bytes.size / 4 && text_is_utf8(bytes);
}

static enum err write_bytes(struct buffer *out, struct bytes bytes)
{
    if (is_readable(bytes)) return json_quote(out, bytes);
    TRY(buffer_append(out, "{\"base64\":\"", 11));
    TRY(base64_append(out, bytes, false));
    return buffer_append(out, "\"}", 2);
}

/* RESP writes finite numbers as JSON does, and only these end with a digit. */
static enum err write_real(struct buffer *out, struct bytes text)
{
    uint8_t last = text.at[text.size - 1];
    if (last < '0' || last > '9') return json_quote(out, text);
    return buffer_append(out, text.at, text.size);
}

static enum err write_array(struct buffer *out, struct bytes *rest, int64_t count, int depth)
{
    TRY(buffer_append(out, "[", 1));
    for (int64_t i = 0; i < count; i++) {
        if (i > 0) TRY(buffer_append(out, ",", 1));
        TRY(write_value(out, rest, depth + 1));
    }
    return buffer_append(out, "]", 1);
}

/* ERR_MISMATCH: a name is no text. */
static enum err write_object(struct buffer *out, struct bytes *rest, int64_t pairs, int depth)
{
    TRY(buffer_append(out, "{", 1));
    for (int64_t i = 0; i < pairs; i++) {
        struct answer_piece name;
        if (!take(rest, &name)) return ERR_INVALID;
        if ((name.type != ANSWER_BYTES && name.type != ANSWER_STATUS) || !is_readable(name.text))
            return ERR_MISMATCH;
        if (i > 0) TRY(buffer_append(out, ",", 1));
        TRY(json_quote(out, name.text));
        TRY(buffer_append(out, ":", 1));
        TRY(write_value(out, rest, depth + 1));
    }
    return buffer_append(out, "}", 1);
}

static enum err write_map(struct buffer *out, struct bytes *rest, int64_t pairs, int depth)
{
    struct bytes all = *rest;
    size_t before = buffer_view(out).size;
    enum err err = write_object(out, rest, pairs, depth);
    if (err != ERR_MISMATCH) return err;
    *rest = all;
    out->size = out->head + before;
    TRY(buffer_append(out, "[", 1));
    for (int64_t i = 0; i < pairs; i++) {
        if (i > 0) TRY(buffer_append(out, ",", 1));
        TRY(write_array(out, rest, 2, depth));
    }
    return buffer_append(out, "]", 1);
}

/* Only those of scripts may be deeper. A map may be written twice, so the work doubles with each level. */
static enum err write_value(struct buffer *out, struct bytes *rest, int depth)
{
    enum { DEPTH_MAX = 8 };
    struct answer_piece piece;
    if (depth > DEPTH_MAX || !take(rest, &piece)) return ERR_INVALID;
    switch (piece.type) {
    case ANSWER_NOTHING:
        return buffer_append(out, "null", 4);
    case ANSWER_INTEGER:
        return buffer_printf(out, "%lld", (long long)piece.number);
    case ANSWER_REAL:
        return write_real(out, piece.text);
    case ANSWER_STATUS:
    case ANSWER_BYTES:
        return write_bytes(out, piece.text);
    case ANSWER_ARRAY:
    case ANSWER_SET:
        return write_array(out, rest, piece.number, depth);
    case ANSWER_MAP:
        return write_map(out, rest, piece.number, depth);
    case ANSWER_ERROR:
        break;
    }
    TRY(buffer_append(out, "{\"error\":", 9));
    TRY(json_quote(out, piece.text));
    return buffer_append(out, "}", 1);
}

enum err json_answer(struct buffer *out, struct bytes *rest)
{
    return write_value(out, rest, 0);
}
