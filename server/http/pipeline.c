/* POST /resp: the body has commands in RESP, and the response their replies in RESP 3. The dashboard uses it.
 *
 * The request is a connection that lasts for these commands. They run one after the other, and other clients run
 * between them. /txn cannot serve a console: its list is a transaction, which holds the loop and gathers a spread
 * bucket, and its JSON cannot tell a hash with the field "error" from an error.
 *
 * The whole body is checked before its first command runs. After a command that may have changed something, no failure
 * is a 503. */

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "exec/wire/versioned.h"
#include "modules/acl/user_limits.h"
#include "resp/reply.h"
#include "server/http/internal.h"
#include "server/security/audit_commands.h"

enum { ARGUMENTS_MAX = 1 << 16 }; /* of all commands together */
enum { SLICE_NS = 200000 }; /* of a turn of the loop */

/* One command of the body. */
struct step {
    struct bytes *argv; /* owned; the arguments are in the body */
    uint32_t argc;
    const struct command *command; /* NULL: unknown, or with a wrong number of arguments */
};

/* ---- kinds of commands ---- */

/* `names` ends with NULL. The name of a container stands for all its subcommands. */
static bool is_among(const struct command *command, const char *const *names)
{
    for (; command != NULL && *names != NULL; names++) {
        size_t size = strlen(*names);
        if (strncmp(command->name, *names, size) != 0) continue;
        if (command->name[size] == '\0' || command->name[size] == '|') return true;
    }
    return false;
}

static bool is_named(const struct command *command, const char *name)
{
    return is_among(command, (const char *const[]){name, NULL});
}

/* Other commands may use their client's RESP session, so a new one is refused until it is listed. */
static bool works_without_session(const struct command *command)
{
    static const char *const names[] = {"acl", "bgsave", "bucket", "client|help", "client|kill",
        "client|list", "client|pause", "client|unblock", "client|unpause",
        "cluster|countkeysinslot", "cluster|getkeysinslot", "cluster|help", "cluster|keyslot",
        "cluster|myid", "command", "config", "discard", "duramen.page", "echo", "exec", "function",
        "info", "job", "lastsave", "latency", "lolwut", "memory", "module", "multi", "own.check",
        "own.info", "ping", "pubsub", "role", "save", "script", "slowlog", "time", "watch", NULL};
    return command_is_of_keys(command) || command_has(command, COMMAND_PUBLISHES) ||
        is_among(command, names);
}

/* Returns whether the command may remove or replace data that it does not spell out, or disturb other clients. */
static bool is_destructive(const struct step *step)
{
    static const char *const names[] = {"acl|deluser", "acl|setuser", "bucket|drop", "bucket|set",
        "client|kill", "client|pause", "client|unblock", "config|resetstat", "config|set", "expire",
        "expireat", "function|load", "function|restore", "getex", "hexpire", "hexpireat", "hgetex",
        "hpexpire", "hpexpireat", "job|cancel", "job|define", "job|run", "job|submit",
        "latency|reset", "migration", "move", "pexpire", "pexpireat", "restore", "slowlog|reset",
        "swapdb", NULL};
    uint32_t skipped;
    struct key_list keys;
    if (step->command == NULL) return false;
    const struct command *inner = command_inner(step->command, step->argc, step->argv, &skipped);
    if (inner == NULL) return false;
    if (command_has(inner, COMMAND_REMOVES) || is_among(inner, names)) return true;
    if (is_named(inner, "acl|log")) return arguments_have(step->argc, step->argv, 2, "reset");
    if (is_named(inner, "xadd")) {
        return arguments_have(step->argc, step->argv, 2, "maxlen") ||
            arguments_have(step->argc, step->argv, 2, "minid");
    }
    /* a source and a destination, as in RENAME and SUNIONSTORE */
    return command_keys(step->command, step->argc, step->argv, &keys) && keys.runs[1].count > 0 &&
        (keys.runs[0].access == ACCESS_OVERWRITE || keys.runs[1].access == ACCESS_OVERWRITE);
}

static bool may_change(const struct step *step)
{
    return step->command != NULL &&
        (command_has(step->command, COMMAND_WRITE | COMMAND_PUBLISHES | COMMAND_ADMIN) ||
            is_named(step->command, "bucket"));
}

/* ---- the body ---- */

/* Takes a command of at most `most` arguments off *rest. The caller frees step_out->argv, also after an error.
 * ERR_INVALID, ERR_TOO_LARGE, ERR_NOMEM. */
static enum err take_step(struct bytes *rest, uint32_t most, struct step *step_out)
{
    struct answer_piece piece;
    *step_out = (struct step){0};
    if (!reply_take(rest, &piece) || piece.type != ANSWER_ARRAY || piece.number < 1)
        return ERR_INVALID;
    if (piece.number > most) return ERR_TOO_LARGE;
    step_out->argc = (uint32_t)piece.number;
    step_out->argv = calloc(step_out->argc, sizeof *step_out->argv);
    if (step_out->argv == NULL) return ERR_NOMEM;
    for (uint32_t i = 0; i < step_out->argc; i++) {
        if (!reply_take(rest, &piece) || piece.type != ANSWER_BYTES) return ERR_INVALID;
        step_out->argv[i] = piece.text;
    }
    step_out->command = command_resolve(step_out->argc, step_out->argv, NULL);
    return OK;
}

static bool refuse_command(struct request *request, const char *name, const char *why)
{
    (void)snprintf(request->message, sizeof request->message, "'%s' %s", name, why);
    return request_fail(request, 400, "needs_connection", request->message);
}

/* False: the outcome is decided. */
static bool check_step(struct request *request, const struct step *step, bool is_last)
{
    const struct command *command = step->command;
    if (command == NULL) return true; /* the dispatcher has the error */
    if (is_last && is_named(command, "watch"))
        return refuse_command(request, "watch", "ends with the request; send its transaction too");
    if (command_may_block(command, step->argc, step->argv)) {
        return refuse_command(request, command->name,
            "cannot wait over HTTP; use the form that does not block, or `duramen cli`");
    }
    return works_without_session(command) ||
        refuse_command(request, command->name, "needs a Redis connection; use `duramen cli`");
}

/* A dry run gets its reply here. False: the outcome is decided. */
static bool check_body(struct request *request, bool is_dry)
{
    struct bytes rest = buffer_view(&request->body);
    uint32_t arguments = 0;
    bool in_multi = false;
    do {
        struct step step;
        enum err err = take_step(&rest, ARGUMENTS_MAX - arguments, &step);
        bool is_good = err == OK && check_step(request, &step, rest.size == 0);
        if (is_good && is_dry) buffer_printf(&request->value, ":%d\r\n", is_destructive(&step));
        free(step.argv);
        if (err == ERR_NOMEM) request->outcome = outcome_err(err);
        if (err == ERR_TOO_LARGE)
            request_fail(request, 413, "too_large", "a request has at most 65536 arguments in all");
        if (err == ERR_INVALID)
            request_fail(request, 400, "bad_resp", "the body must be RESP arrays of bulk strings");
        if (!is_good) return false;
        arguments += step.argc;
        if (is_among(step.command, (const char *const[]){"multi", "exec", "discard", NULL}))
            in_multi = is_named(step.command, "multi");
    } while (rest.size > 0);
    return !in_multi ||
        refuse_command(request, "multi", "ends with the request; send all up to its EXEC at once");
}

/* ---- running ---- */

static bool has_condition(const struct request *request)
{
    return request->head->if_match.at != NULL || request->head->if_none_match.at != NULL;
}

/* The first command has run. If it has watched a key, that key's version is the ETag, and the subject of conditions. */
static void compare_version(struct request *request)
{
    const struct http_head *head = request->head;
    const struct watched_key *key = request->commands.client.watched;
    bool wanted = true, unwanted = false;
    if (key == NULL || key->next != NULL) {
        if (has_condition(request))
            request_fail(request, 412, "precondition_failed", "WATCH has failed");
        return;
    }
    request->pipeline.version = key->version;
    if ((head->if_match.at != NULL &&
            versions_match(head->if_match, key->version, false, &wanted) != OK) ||
        (head->if_none_match.at != NULL &&
            versions_match(head->if_none_match, key->version, true, &unwanted) != OK)) {
        request_fail(
            request, 400, "bad_condition", "a condition must be \"*\" or a list of \"version\"");
    } else if (!wanted || unwanted) {
        request_fail(request, 412, "precondition_failed", "the key has another version");
        request->outcome.version = key->version;
    }
}

/* False: the request runs again, or the outcome is decided. */
static bool submit_step(struct request *request)
{
    struct pipeline_request *pipeline = &request->pipeline;
    struct bytes body = buffer_view(&request->body), rest = bytes_skip(body, pipeline->offset);
    struct op_client *client = request_client(request);
    /* the request itself has paid for its first command */
    if (pipeline->offset > 0 &&
        rate_take(request->user, request->http->server->now_ns) != RATE_WITHIN) {
        request_defer(request);
        return false;
    }
    struct step step;
    enum err err = take_step(&rest, ARGUMENTS_MAX, &step);
    ASSERT(err == OK || err == ERR_NOMEM);
    bool writes = may_change(&step) && (!client->multi.is_open || is_named(step.command, "exec"));
    if (err != OK) {
        request->outcome = outcome_err(err);
    } else if (pipeline->offset == 0 && has_condition(request) &&
        !(is_named(step.command, "watch") && step.argc == 2)) {
        request_fail(request, 400, "bad_condition",
            "with a condition, the first command must be WATCH of one key");
    } else if (request_submit(request, step.argc, step.argv, writes)) {
        pipeline->offset = body.size - rest.size;
    }
    free(step.argv);
    return request->commands.submitted;
}

/* False: the outcome is decided. */
static bool take_reply(struct request *request)
{
    struct buffer *reply = &request->commands.reply, *all = &request->value;
    bool is_first = all->size == 0;
    request->pipeline.has_written |= request->commands.writes;
    if (reply->failed) {
        request->outcome = outcome_err(ERR_NOMEM);
    } else if (is_first) {
        *all = *reply; /* a large reply is not copied */
        *reply = (struct buffer){0};
        compare_version(request);
    } else if (request_has_room(request, all->size + reply->size, reply->size)) {
        struct bytes bytes = buffer_view(reply);
        if (buffer_append(all, bytes.at, bytes.size) != OK)
            request->outcome = outcome_err(ERR_NOMEM);
    }
    request_count_bytes(request);
    return request->outcome.status == 0;
}

static void succeed(struct request *request)
{
    request->outcome = outcome_page(request);
    if (request->outcome.status != 200) return;
    request->outcome.type = "application/octet-stream";
    request->outcome.version = request->pipeline.version;
    request->outcome.whatever_it_takes = request->pipeline.has_written;
}

/* False: the request runs again, or the outcome is decided. */
static bool begin(struct request *request)
{
    struct parameter dry = {.name = "dry_run"};
    if (request_query(request, &dry, 1) != OK || (dry.found && !parameter_is(&dry, "yes")))
        return request_fail(request, 400, "bad_query", "this path takes only ?dry_run=yes");
    if (request->head->client.at != NULL || request->head->sequence.at != NULL) {
        return request_fail(request, 400, "bad_sequence",
            "Duramen-Client and Duramen-Sequence are for a single key; send DURAMEN.ONCE instead");
    }
    if (!request_has_bucket(request, NULL) || !check_body(request, dry.found)) return false;
    if (dry.found) {
        succeed(request);
        return false;
    }
    struct op_client *client = request_client(request);
    client->bucket = request->bucket;
    client->generation = node_bucket_generation(request->http->server->node);
    client->dialect = 3;
    client->name = audit_console_name;
    client->no_touch = true; /* a look at all keys must not change which ones are evicted */
    connection_of(request)->ends_with_client = true; /* JOB WAIT may take a day */
    return true;
}

void request_run_pipeline(struct request *request)
{
    struct server *server = request->http->server;
    struct pipeline_request *pipeline = &request->pipeline;
    if (!pipeline->has_begun) pipeline->has_begun = begin(request);
    if (!pipeline->has_begun) return;
    uint64_t until_ns = server_clock_ns(server) + SLICE_NS;
    while ((request->commands.submitted || submit_step(request)) && request_has_reply(request) &&
        take_reply(request)) {
        if (pipeline->offset == request->body.size) {
            succeed(request);
            return;
        }
        request->began_ns =
            server->now_ns; /* the node's response times are those of single commands */
        if (server_clock_ns(server) >= until_ns) {
            request_retry(request);
            return;
        }
    }
}
