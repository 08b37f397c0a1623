#include "cli/client/prompt_show.h"

#include <stdio.h>

#include "base/escape.h"
#include "base/text.h"
#include "cli/common/key_text.h"
#include "resp/reply.h"
#include "server/http/json_answer.h"

enum { DEPTH_MAX = 128 };

/* How many values follow as its parts. */
static uint64_t parts_of(const struct answer_piece *piece)
{
    if (piece->type == ANSWER_MAP) return 2 * (uint64_t)piece->number;
    return piece->type == ANSWER_ARRAY || piece->type == ANSWER_SET ? (uint64_t)piece->number : 0;
}

static bool is_aggregate(const struct answer_piece *piece)
{
    return piece->type == ANSWER_ARRAY || piece->type == ANSWER_SET || piece->type == ANSWER_MAP;
}

struct bytes show_skip(struct bytes *rest)
{
    struct bytes error = {0};
    struct answer_piece piece;
    for (uint64_t left = 1; left > 0 && reply_take(rest, &piece); left += parts_of(&piece) - 1) {
        if (piece.type == ANSWER_ERROR && error.at == NULL) error = piece.text;
    }
    return error;
}

/* Quotes and backslashes need no escape where there are no quotes around them. */
static void put_unquoted(struct buffer *out, struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.at[i] == '"' || text.at[i] == '\\') {
            buffer_printf(out, "%c", text.at[i]);
        } else {
            escape_bytes(out, bytes_of(text.at + i, 1));
        }
    }
}

static void put_report(struct buffer *out, struct bytes text)
{
    for (struct bytes line; text_line(&text, &line);) {
        put_unquoted(out, text_without_end(line));
        buffer_printf(out, "\n");
    }
}

static void put_scalar(struct buffer *out, const struct answer_piece *piece, uint8_t mark)
{
    if (mark == '#') {
        buffer_printf(out, piece->number != 0 ? "(true)" : "(false)");
    } else if (piece->type == ANSWER_NOTHING) {
        buffer_printf(out, "(nil)");
    } else if (piece->type == ANSWER_INTEGER) {
        buffer_printf(out, "(integer) %lld", (long long)piece->number);
    } else if (piece->type == ANSWER_BYTES && mark != '(') {
        buffer_printf(out, "\"");
        escape_bytes(out, piece->text);
        buffer_printf(out, "\"");
    } else {
        if (piece->type == ANSWER_ERROR) buffer_printf(out, "(error) ");
        if (piece->type == ANSWER_REAL) buffer_printf(out, "(double) ");
        if (mark == '(') buffer_printf(out, "(big number) ");
        put_unquoted(out, piece->text);
    }
}

static bool put_typed(struct buffer *out, struct bytes *rest, int indent, int depth);

static bool put_parts(
    struct buffer *out, struct bytes *rest, const struct answer_piece *piece, int indent, int depth)
{
    bool map = piece->type == ANSWER_MAP, set = piece->type == ANSWER_SET, good = true;
    int digits = snprintf(NULL, 0, "%lld", (long long)piece->number), inner = indent + digits + 2;
    if (piece->number == 0) buffer_printf(out, "(empty %s)", map ? "hash" : set ? "set" : "array");
    for (int64_t i = 0; good && i < piece->number; i++) {
        if (i > 0) buffer_printf(out, "\n%*s", indent, "");
        buffer_printf(out, "%*lld%c ", digits, (long long)i + 1, map ? '#' : set ? '~' : ')');
        good = put_typed(out, rest, inner, depth + 1);
        if (!map || !good) continue;
        struct bytes ahead = *rest;
        struct answer_piece value;
        if (reply_take(&ahead, &value) && parts_of(&value) > 0) {
            buffer_printf(out, " =>\n%*s", inner, "");
        } else {
            buffer_printf(out, " => ");
        }
        good = put_typed(out, rest, inner, depth + 1);
    }
    return good;
}

/* The first line goes on where `out` ends, further ones begin in column `indent`. The last has no end. */
static bool put_typed(struct buffer *out, struct bytes *rest, int indent, int depth)
{
    struct answer_piece piece;
    uint8_t mark = rest->size > 0 ? rest->at[0] : 0;
    if (depth > DEPTH_MAX || !reply_take(rest, &piece)) return false;
    if (is_aggregate(&piece)) return put_parts(out, rest, &piece, indent, depth);
    put_scalar(out, &piece, mark);
    return true;
}

static bool put_lines(struct buffer *out, struct bytes reply, bool hex)
{
    for (struct answer_piece piece; reply.size > 0;) {
        if (!reply_take(&reply, &piece)) return false;
        if (parts_of(&piece) > 0) continue;
        if (piece.type == ANSWER_INTEGER) {
            buffer_printf(out, "%lld", (long long)piece.number);
        } else if (piece.type == ANSWER_BYTES) {
            key_text_put(out, piece.text, hex ? FORM_HEX : FORM_BYTES);
        } else if (piece.type != ANSWER_NOTHING && !is_aggregate(&piece)) {
            if (hex) put_unquoted(out, piece.text);
            if (!hex) key_text_put(out, piece.text, FORM_BYTES);
        }
        buffer_printf(out, "\n");
    }
    return true;
}

bool show_reply(struct buffer *out, struct bytes reply, enum show_style style)
{
    struct bytes rest = reply;
    struct answer_piece piece;
    if (style == SHOW_RAW || style == SHOW_HEX) return put_lines(out, reply, style == SHOW_HEX);
    if (!reply_take(&rest, &piece)) return false;
    /* RESP 3 marks reports as such */
    if (piece.type == ANSWER_BYTES && style != SHOW_JSON &&
        (style == SHOW_TEXT || reply.at[0] == '=')) {
        put_report(out, piece.text);
        return true;
    }
    struct json_writer json = {.out = out};
    bool good =
        style == SHOW_JSON ? json_answer(&json, NULL, &reply) == OK : put_typed(out, &reply, 0, 0);
    buffer_printf(out, "\n");
    return good;
}
