#include "sim/sim_command.h"

#include <stdio.h>

#include "base/check.h"
#include "modules/lua/catalog.h"
#include "resp/reply.h"
#include "resp/resp.h"

bool operation_writes(const struct operation *operation)
{
    switch (operation->kind) {
    case HISTORY_GET:
    case EXPIRING_GET:
    case PRESENT:
        return false;
    default:
        return true;
    }
}

/* ---- commands ---- */

struct words {
    const char *name, *several; /* for one key and for several */
    bool values; /* each key is followed by what is written */
    const char *option; /* at the end; NULL: none */
};

static struct words words_of(const struct operation *operation)
{
    static const struct words words[][2] = {
        [HISTORY_GET] = {{"GET", "MGET", false, NULL}},
        [HISTORY_SET] = {{"SET", "MSET", true, NULL}},
        [HISTORY_SETNX] = {{"SETNX", NULL, true, NULL}, {"SET", NULL, true, "NX"}},
        [HISTORY_CAS] = {{"SET", NULL, true, NULL}},
        [HISTORY_INCR] = {{"INCRBY", NULL, false, NULL}},
        [HISTORY_APPEND] = {{"APPEND", NULL, true, NULL}},
        [HISTORY_DEL] = {{"DEL", "DEL", false, NULL}, {"UNLINK", "UNLINK", false, NULL}},
        [HISTORY_GETSET] = {{"GETSET", NULL, true, NULL}, {"SET", NULL, true, "GET"}},
        [NOISE] = {{"SET", NULL, true, NULL}},
        [EXPIRING_SET] = {{"SET", NULL, true, NULL}},
        [EXPIRING_GET] = {{"GET", NULL, false, NULL}},
        [PRESENT] = {{"EXISTS", "EXISTS", false, NULL}, {"TOUCH", "TOUCH", false, NULL}},
        [REMOVE] = {{"DEL", "DEL", false, NULL}, {"UNLINK", "UNLINK", false, NULL}},
    };
    ASSERT(operation->kind < sizeof words / sizeof words[0] && operation->form < 2);
    return words[operation->kind][operation->form];
}

static void write_word(struct buffer *out, const char *word)
{
    resp_bulk(out, bytes_of_text(word));
}

static void write_number(struct buffer *out, int64_t number)
{
    char text[24];
    snprintf(text, sizeof text, "%lld", (long long)number);
    write_word(out, text);
}

static void write_once(struct buffer *out, const struct operation *operation)
{
    if (operation->sequence == 0) return;
    write_word(out, "DURAMEN.ONCE");
    write_word(out, operation->client);
    write_number(out, (int64_t)operation->sequence);
}

static void write_job(struct buffer *out, const struct operation *operation)
{
    resp_array(out, operation->sequence > 0 ? 11 : 8);
    write_once(out, operation);
    write_word(out, "JOB");
    write_word(out, operation->form == INCR_RUN ? "RUN" : "SUBMIT");
    write_word(out, "add");
    write_word(out, "KEYS");
    write_number(out, 1);
    write_word(out, operation->keys[0]);
    write_word(out, "ARGS");
    write_number(out, operation->delta);
}

static void write_lua(struct buffer *out, const struct operation *operation)
{
    char sha[SCRIPT_SHA_SIZE + 1];
    script_sha(bytes_of_text(INCR_LUA), sha);
    resp_array(out, operation->sequence > 0 ? 8 : 5);
    write_once(out, operation);
    write_word(out, operation->form == INCR_EVAL ? "EVAL" : "EVALSHA");
    write_word(out, operation->form == INCR_EVAL ? INCR_LUA : sha);
    write_number(out, operation->form != INCR_UNDECLARED);
    write_word(out, operation->keys[0]);
    write_number(out, operation->delta);
}

void command_write(
    struct buffer *out, const struct history *history, const struct operation *operation)
{
    if (operation->kind == HISTORY_INCR && operation->form != INCR_COMMAND) {
        (operation->form >= INCR_EVAL ? write_lua : write_job)(out, operation);
        return;
    }
    struct words words = words_of(operation);
    uint32_t count = operation->key_count;
    bool number = operation->kind == HISTORY_INCR;
    bool once = operation->sequence > 0, expires = operation->expires_ms > 0;
    resp_array(out,
        1 + count * (words.values ? 2u : 1u) + (words.option != NULL) + number +
            (expires ? 2u : 0u) + (once ? 3u : 0u));
    write_once(out, operation);
    write_word(out, count > 1 ? words.several : words.name);
    for (uint32_t i = 0; i < count; i++) {
        write_word(out, operation->keys[i]);
        if (words.values) resp_bulk(out, history_bytes(history, operation->arguments[i]));
    }
    if (number) write_number(out, operation->delta);
    if (words.option != NULL) write_word(out, words.option);
    if (expires) {
        write_word(out, "PX");
        write_number(out, operation->expires_ms);
    }
    ASSERT(!out->failed);
}

void command_write_words(struct buffer *out, const char *const *words)
{
    uint32_t count = 0;
    while (words[count] != NULL)
        count++;
    resp_array(out, count);
    for (uint32_t i = 0; i < count; i++)
        write_word(out, words[i]);
    ASSERT(!out->failed);
}

/* ---- answers ---- */

bool command_take(struct bytes *answer, enum answer_type type, struct answer_piece *piece_out)
{
    struct bytes rest = *answer;
    if (!reply_take(&rest, piece_out) || piece_out->type != type) return false;
    *answer = rest;
    return true;
}

enum answer_error command_take_error(struct bytes *answer, struct bytes *text_out)
{
    struct answer_piece piece;
    if (!command_take(answer, ANSWER_ERROR, &piece)) return ANSWER_SOUND;
    return answer_error_of(piece.text, text_out);
}

static bool read_value(struct history *history, struct bytes *answer, history_value *value_out)
{
    struct answer_piece piece;
    *value_out = HISTORY_NONE;
    if (command_take(answer, ANSWER_NOTHING, &piece)) return true;
    if (!command_take(answer, ANSWER_BYTES, &piece)) return false;
    *value_out = history_intern(history, piece.text);
    return *value_out != HISTORY_NONE;
}

/* OK, or nothing if a condition does not hold. */
static bool read_status(struct bytes *answer, bool conditional, int64_t *answer_out)
{
    struct answer_piece piece;
    *answer_out = command_take(answer, ANSWER_STATUS, &piece);
    if (*answer_out != 0) return bytes_equal(piece.text, bytes_of_text("OK"));
    return conditional && command_take(answer, ANSWER_NOTHING, &piece);
}

static bool read_number(struct bytes *answer, int64_t *number_out)
{
    struct answer_piece piece;
    if (!command_take(answer, ANSWER_INTEGER, &piece)) return false;
    *number_out = piece.number;
    return true;
}

static bool read_values(struct history *history, const struct operation *operation,
    struct bytes *answer, struct operation_result *result)
{
    struct answer_piece piece;
    if (operation->key_count > 1 &&
        (!command_take(answer, ANSWER_ARRAY, &piece) || piece.number != operation->key_count))
        return false;
    for (uint32_t i = 0; i < operation->key_count; i++) {
        if (!read_value(history, answer, &result->results[i])) return false;
    }
    return true;
}

bool command_read(struct history *history, const struct operation *operation, struct bytes *answer,
    struct operation_result *result_out)
{
    struct operation_result *result = result_out;
    *result = (struct operation_result){0};
    switch (operation->kind) {
    case HISTORY_GET:
    case HISTORY_GETSET:
    case EXPIRING_GET:
        return read_values(history, operation, answer, result);
    case HISTORY_SETNX:
        return operation->form == 0 ? read_number(answer, &result->answer)
                                    : read_status(answer, true, &result->answer);
    case HISTORY_INCR:
    case HISTORY_APPEND:
    case HISTORY_DEL:
    case PRESENT:
    case REMOVE:
        return read_number(answer, &result->answer);
    default:
        return read_status(answer, false, &result->answer);
    }
}
