#include "server/http/json_answer.h"

#include "base/text.h"
#include "resp/reply.h"

static enum err write_value(struct json_writer *json, struct bytes *rest, int depth);

/* Text that is mostly control characters is not meant to be read, and would be six times as long. */
static bool is_readable(struct bytes bytes)
{
    enum { SOME = 64 };
    size_t controls = 0;
    for (size_t i = 0; i < bytes.size; i++)
        controls += bytes.at[i] < ' ' || bytes.at[i] == 0x7f;
    return controls <= SOME + bytes.size / 4 && text_is_utf8(bytes);
}

static void write_bytes(struct json_writer *json, struct bytes bytes)
{
    if (is_readable(bytes)) {
        json_put_string(json, NULL, bytes);
        return;
    }
    json_begin_object(json, NULL);
    json_put_base64(json, "base64", bytes);
    json_end(json);
}

/* RESP writes finite numbers as JSON does, and only these end with a digit. */
static void write_real(struct json_writer *json, struct bytes text)
{
    uint8_t last = text.at[text.size - 1];
    (last >= '0' && last <= '9' ? json_put_raw : json_put_string)(json, NULL, text);
}

static enum err write_array(struct json_writer *json, struct bytes *rest, int64_t count, int depth)
{
    json_begin_array(json, NULL);
    for (int64_t i = 0; i < count; i++)
        TRY(write_value(json, rest, depth + 1));
    json_end(json);
    return OK;
}

/* Returns whether all names of a map are text. `rest` begins with the first name. */
static bool has_readable_names(struct bytes rest, int64_t pairs)
{
    struct answer_piece piece;
    for (int64_t i = 0; i < pairs && reply_take(&rest, &piece); i++) {
        if ((piece.type != ANSWER_BYTES && piece.type != ANSWER_STATUS) || !is_readable(piece.text))
            return false;
        if (!reply_skip_elements(&rest, 1)) break; /* write_object() reports it */
    }
    return true;
}

static enum err write_object(struct json_writer *json, struct bytes *rest, int64_t pairs, int depth)
{
    json_begin_object(json, NULL);
    for (int64_t i = 0; i < pairs; i++) {
        struct answer_piece name;
        if (!reply_take(rest, &name)) return ERR_INVALID;
        json_put_name(json, name.text);
        TRY(write_value(json, rest, depth + 1));
    }
    json_end(json);
    return OK;
}

static enum err write_map(struct json_writer *json, struct bytes *rest, int64_t pairs, int depth)
{
    if (has_readable_names(*rest, pairs)) return write_object(json, rest, pairs, depth);
    json_begin_array(json, NULL);
    for (int64_t i = 0; i < pairs; i++)
        TRY(write_array(json, rest, 2, depth));
    json_end(json);
    return OK;
}

static enum err write_value(struct json_writer *json, struct bytes *rest, int depth)
{
    /* COMMAND DOCS needs 15. A map that becomes pairs takes two of the JSON writer's 64 levels. */
    enum { DEPTH_MAX = 24 };
    struct answer_piece piece;
    if (json->out->failed) return ERR_NOMEM;
    if (depth > DEPTH_MAX || !reply_take(rest, &piece)) return ERR_INVALID;
    switch (piece.type) {
    case ANSWER_NOTHING:
        json_put_null(json, NULL);
        break;
    case ANSWER_INTEGER:
        json_put_int(json, NULL, piece.number);
        break;
    case ANSWER_REAL:
        write_real(json, piece.text);
        break;
    case ANSWER_STATUS:
    case ANSWER_BYTES:
        write_bytes(json, piece.text);
        break;
    case ANSWER_ARRAY:
    case ANSWER_SET:
        return write_array(json, rest, piece.number, depth);
    case ANSWER_MAP:
        return write_map(json, rest, piece.number, depth);
    case ANSWER_ERROR:
        json_begin_object(json, NULL);
        json_put_string(json, "error", piece.text);
        json_end(json);
        break;
    }
    return OK;
}

enum err json_answer(struct json_writer *json, const char *name, struct bytes *rest)
{
    if (name != NULL) json_put_name(json, bytes_of_text(name));
    TRY(write_value(json, rest, 0));
    return json->out->failed ? ERR_NOMEM : OK;
}

enum err json_answer_value(struct buffer *out, struct bytes reply)
{
    struct bytes rest = reply;
    struct answer_piece piece;
    if (reply_take(&rest, &piece) && piece.type == ANSWER_BYTES)
        return buffer_append(out, piece.text.at, piece.text.size);
    return json_answer(&(struct json_writer){.out = out}, NULL, &reply);
}
