#include <ctype.h>
#include <stdckdint.h>
#include <stdio.h>

#include "base/check.h"
#include "base/progress.h"
#include "exec/call/backpressure.h"
#include "exec/call/refuse.h"

/* The arguments and replies that families of commands share. */

bool integer_argument(struct call *call, struct bytes argument, int64_t *value_out)
{
    if (bytes_integer(argument, value_out)) return true;
    reply_not_integer(call);
    return false;
}

bool bounded_argument(struct call *call, struct bytes argument, int64_t min, int64_t max,
    const char *complaint, int64_t *value_out)
{
    bool integer = bytes_integer(argument, value_out);
    if (integer && *value_out >= min && *value_out <= max) return true;
    if (complaint != NULL) {
        reply_error(call, "%s", complaint);
    } else if (integer) {
        reply_error(call, "value is out of range, value must between %lld and %lld", (long long)min,
            (long long)max);
    } else {
        reply_not_integer(call);
    }
    return false;
}

bool count_argument(struct call *call, struct bytes argument, int64_t *count_out)
{
    return bounded_argument(
        call, argument, 0, INT64_MAX, "value is out of range, must be positive", count_out);
}

bool timeout_ms_argument(struct call *call, struct bytes argument, int64_t *ms_out)
{
    if (!bytes_integer(argument, ms_out))
        return refuse(call, "timeout is not an integer or out of range");
    if (*ms_out < 0) return refuse(call, "timeout is negative");
    return *ms_out <= INT64_MAX - node_now_ms(call->node) ||
        refuse(call, "timeout is out of range");
}

bool expiry_argument(struct call *call, struct bytes amount, uint32_t unit, int64_t *expires_ms_out)
{
    int64_t when;
    if (!integer_argument(call, amount, &when)) return false;
    bool fits = when > 0 && !((unit & EXPIRY_SECONDS) != 0 && when > INT64_MAX / 1000);
    if (fits && (unit & EXPIRY_SECONDS) != 0) when *= 1000;
    if (fits && (unit & EXPIRY_ABSOLUTE) == 0) {
        fits = !ckd_add(&when, when, node_now_ms(call->node));
    }
    if (!fits) return reply_error(call, "invalid expire time in '%s' command", call->command->name);
    *expires_ms_out = when;
    return true;
}

void reply_ok(struct call *call)
{
    answer_status(&call->answer, "OK");
}

void reply_syntax_error(struct call *call)
{
    reply_error(call, "syntax error");
}

void reply_not_integer(struct call *call)
{
    reply_error(call, "value is not an integer or out of range");
}

void reply_wrong_arity(struct call *call)
{
    reply_error(call, "wrong number of arguments for '%s' command", call->command->name);
}

void reply_wrong_type(struct call *call)
{
    answer_error(&call->answer, ANSWER_WRONG_TYPE, "%s", WRONG_TYPE_TEXT);
}

void reply_no_memory(struct call *call)
{
    answer_error(&call->answer, ANSWER_FAILED, "out of memory");
}

void reply_unreadable(struct call *call, enum err err)
{
    if (err == ERR_CORRUPT) {
        answer_error(
            &call->answer, ANSWER_DAMAGED, "the stored value is damaged: it fails its checksum");
    } else {
        answer_error(&call->answer, ANSWER_DAMAGED, "the value cannot be read: %s", err_text(err));
    }
}

void reply_no_room(struct call *call)
{
    call->abort = true;
    answer_error(&call->answer, ANSWER_NO_ROOM, "no space for this write; nothing was changed");
}

/* Writes the name of the command in upper case; of a subcommand, that of its container. */
static void container_name(const struct command *command, char name_out[COMMAND_NAME_MAX + 1])
{
    size_t size = strcspn(command->name, "|");
    for (size_t i = 0; i < size; i++)
        name_out[i] = (char)toupper((unsigned char)command->name[i]);
    name_out[size] = '\0';
}

void reply_wrong_subcommand(struct call *call)
{
    char name[COMMAND_NAME_MAX + 1];
    container_name(call->command, name);
    reply_error(call, "unknown subcommand or wrong number of arguments for '%.*s'. Try %s HELP.",
        QUOTED(call->argv[1]), name);
}

/* Answers a line of HELP: the name in upper case, and the text. */
static void reply_usage(struct call *call, const char *name, const char *text)
{
    char line[512];
    snprintf(line, sizeof line, "%.*s%s%s", (int)strcspn(name, "|"), name, text[0] != 0 ? " " : "",
        text);
    for (size_t i = 0; i < strcspn(name, "|"); i++)
        line[i] = (char)toupper((unsigned char)line[i]);
    answer_status(&call->answer, line);
}

void reply_help(struct call *call)
{
    const char *name = call->command->name;
    const struct command *container = command_find(bytes_of(name, strcspn(name, "|")));
    uint32_t count;
    const struct command *table = command_table(&count);
    answer_array(&call->answer, 1 + 2 * (uint64_t)container->subcommands);
    reply_usage(call, name, "<subcommand> [<arg> [value] [opt] ...]. Subcommands are:");
    for (const struct command *row = table; row < table + count; row++) {
        if (!command_is_subcommand_of(row, container)) continue;
        reply_usage(call, strchr(row->name, '|') + 1, row->syntax);
        reply_usage(call, "   ", row->summary);
    }
}

bool client_reply_is_too_long(const struct op_client *client, size_t size)
{
    enum { ALWAYS_FITS = 1 << 10 };
    /* a versioned answer has one value, and its door looks for room */
    return size > ALWAYS_FITS && !client_is_versioned(client) &&
        size > client->host->answer_max(client->host->ctx);
}

bool call_too_long(struct call *call, size_t mark)
{
    progress_count(host_scratch(call->host)->items++);
    if (call->answer.is_cut) return true;
    if (!call_would_be_too_long(call, answer_size(&call->answer) - mark)) return false;
    call->answer.cut_from = mark;
    return call->answer.is_cut = true;
}

bool call_would_be_too_long(const struct call *call, size_t size)
{
    if (!client_reply_is_too_long(call->client, size)) return false;
    client_note_long_reply(call->client, size);
    return true;
}

void call_refuse_long(struct call *call, size_t mark)
{
    client_note_long_reply(call->client, answer_size(&call->answer) - mark);
    answer_back(&call->answer, mark);
    answer_error(&call->answer, ANSWER_TOO_LARGE,
        "the reply is longer than the limit of %llu bytes: " RAISE_REPLY_LIMIT
        ", or ask for less at a time; nothing was changed",
        (unsigned long long)call->host->answer_max(call->host->ctx));
}
