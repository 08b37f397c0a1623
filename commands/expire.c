#include "commands/expiry.h"
#include "commands/families.h"

/* Expiry. A key's expiry is an absolute time of the node that leads its range, fixed when the command
 * is evaluated. Setting it is mostly a renewal, which copies no value (storage/patch.h). */

static void run_expire(struct call *call)
{
    uint32_t unit = call->command->variant;
    struct value value;
    uint32_t options = 0;
    int64_t when;
    int64_t base = (unit & EXPIRY_ABSOLUTE) != 0 ? 0 : node_now_ms(call->node);
    if (!parse_expire_options(call, 3, call->argc, &options)) return;
    if (!integer_argument(call, call->argv[2], &when)) return;
    /* a time in the past is legal, and deletes; one that does not fit is not */
    bool fits = true;
    if ((unit & EXPIRY_SECONDS) != 0) fits = !__builtin_mul_overflow(when, 1000, &when);
    if (fits) fits = when <= INT64_MAX - base;
    if (!fits) {
        reply_error(call, "invalid expire time in '%s' command", call->command->name);
        return;
    }
    when += base;
    enum err found = call_get_header(call, call->argv[1], &value);
    if (found == ERR_REPLIED) return;
    if (found == ERR_NOT_FOUND || !expire_allowed(options, value.expires_ms, when)) {
        answer_integer(&call->answer, 0);
        return;
    }
    if (when <= call_expiry_ms(call)) {
        if (!expire_now(call)) return;
    } else {
        if (!call_set_expiry(call, call->argv[1], &value, when)) return;
        call_notify(call, NOTIFY_GENERIC, "expire", call->argv[1]);
    }
    answer_integer(&call->answer, 1);
}

/* -2: no such key, -1: no expiry. Seconds are rounded to the nearest. */
static void run_ttl(struct call *call)
{
    uint32_t unit = call->command->variant;
    struct value value;
    enum err found = call_get_header(call, call->argv[1], &value);
    if (found == ERR_REPLIED) return;
    int64_t answer = -1;
    if (found == ERR_NOT_FOUND) {
        answer = -2;
    } else if (value.expires_ms != 0) {
        answer = value.expires_ms;
        if ((unit & EXPIRY_ABSOLUTE) == 0) answer -= node_now_ms(call->node);
        if (answer < 0) answer = 0;
        if ((unit & EXPIRY_SECONDS) != 0) answer = answer / 1000 + (answer % 1000 >= 500);
    }
    answer_integer(&call->answer, answer);
}

static void run_persist(struct call *call)
{
    struct value value;
    enum err found = call_get_header(call, call->argv[1], &value);
    if (found == ERR_REPLIED) return;
    bool persists = found == OK && value.expires_ms != 0;
    if (persists && !call_set_expiry(call, call->argv[1], &value, 0)) return;
    if (persists) call_notify(call, NOTIFY_GENERIC, "persist", call->argv[1]);
    answer_integer(&call->answer, persists);
}

/* Tells the clock that EXPIREAT is judged by: seconds and microseconds. */
static void run_time(struct call *call)
{
    int64_t now_ms = node_now_ms(call->node);
    answer_array(&call->answer, 2);
    answer_decimal(&call->answer, (uint64_t)now_ms / 1000);
    answer_decimal(&call->answer, (uint64_t)now_ms % 1000 * 1000);
}

const struct command commands_expire[] = {
    {"expire", -3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(WRITE), run_expire,
        "key seconds [NX|XX|GT|LT]", "1.0.0", "O(1)", "Set a key's time to live in seconds",
        .variant = EXPIRY_SECONDS, .kind = KIND_HEADER},
    {"expireat", -3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(WRITE), run_expire,
        "key time [NX|XX|GT|LT]", "1.2.0", "O(1)",
        "Set the expiration for a key as a UNIX timestamp",
        .variant = EXPIRY_SECONDS | EXPIRY_ABSOLUTE, .kind = KIND_HEADER},
    {"expiretime", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_ttl, "key", "7.0.0", "O(1)",
        "Get the expiration Unix timestamp for a key", .variant = EXPIRY_SECONDS | EXPIRY_ABSOLUTE,
        .kind = KIND_HEADER},
    {"persist", 2, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(WRITE), run_persist, "key", "2.2.0",
        "O(1)", "Remove the expiration from a key", .kind = KIND_HEADER},
    {"pexpire", -3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(WRITE), run_expire,
        "key ms [NX|XX|GT|LT]", "2.6.0", "O(1)", "Set a key's time to live in milliseconds",
        .kind = KIND_HEADER},
    {"pexpireat", -3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(WRITE), run_expire,
        "key time-ms [NX|XX|GT|LT]", "2.6.0", "O(1)",
        "Set the expiration for a key as a UNIX timestamp specified in milliseconds",
        .variant = EXPIRY_ABSOLUTE, .kind = KIND_HEADER},
    {"pexpiretime", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_ttl, "key", "7.0.0", "O(1)",
        "Get the expiration Unix timestamp for a key in milliseconds", .variant = EXPIRY_ABSOLUTE,
        .kind = KIND_HEADER},
    {"pttl", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_ttl, "key", "2.6.0", "O(1)",
        "Get the time to live for a key in milliseconds", .kind = KIND_HEADER},
    {"time", 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_SCRIPT, NO_KEYS, run_time, "", "2.6.0",
        "O(1)", "Return the current server time", .group = "server"},
    {"ttl", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_ttl, "key", "1.0.0", "O(1)",
        "Get the time to live for a key in seconds", .variant = EXPIRY_SECONDS,
        .kind = KIND_HEADER},
    {.name = NULL},
};
