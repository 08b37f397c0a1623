#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "exec/call/refuse.h"
#include "exec/call/waiter.h"
#include "exec/call/busy.h"
#include "exec/dispatch/block.h"
#include "exec/dispatch/transaction.h"
#include "modules/acl/rights.h"
#include "modules/changefeed/changefeed.h"
#include "modules/directory/own.h"
#include "modules/pubsub/messages.h"
#include "server/redis/command.h"
#include "server/redis/tracking.h"
#include "server/security/login.h"

/* Connections: who is there, how it speaks, where it looks.
 *
 * Passwords are verified on another thread. While that lasts the session is blocked: it parses nothing
 * more, and the reply is written from the loop when the answer is there. */

#define WRONG_PASSWORD "invalid username-password pair or user is disabled."

static struct login_client login_client_of(struct session *session)
{
    return (struct login_client){
        session->server, &session->conn.stream, &session->auth, session->address, &session->client};
}

void session_log_in(struct session *session)
{
    struct login_client client = login_client_of(session);
    if (session->server->op.users_unsure) return;
    struct user *user = login_without_password(&client);
    client_set_user(&session->client, user);
    /* without a seat it can still say that it is another */
    if (user != NULL) (void)seat_take(&session->seat, user);
}

void session_refuse(
    struct session *session, uint32_t argc, const struct bytes *argv, const char *error)
{
    if (session->tracker != NULL) session->tracker->taken++;
    op_refuse(&session->client, argc, argv, error);
}

/* What follows it would mean something else without it: it would run outside its transaction, or in another bucket. */
static bool is_never_too_many(const struct command *command)
{
    return command != NULL &&
        command_has(command, COMMAND_NO_AUTH | COMMAND_IN_MULTI | COMMAND_SELECTS);
}

bool session_admit(struct session *session, uint32_t argc, const struct bytes *argv, bool *done_out)
{
    struct user *user = session->client.user;
    struct answer_failure failure;
    enum rate_verdict verdict = rate_take(user, session->server->now_ns);
    bool seated = seat_take(&session->seat, user);
    *done_out = verdict != RATE_FAR_OVER;
    if (verdict == RATE_FAR_OVER) return false;
    if (seated && verdict == RATE_WITHIN) return true;
    if (op_sets_state(&session->client, argc, argv)) return true;
    const struct command *command = command_find(argv[0]);
    if (seated ? is_never_too_many(command)
               : command != NULL && command_has(command, COMMAND_NO_AUTH))
        return true;
    failure = seated ? rate_refusal(user) : seat_refusal(user);
    char text[sizeof failure.text + 16];
    snprintf(text, sizeof text, "%s %s", answer_word(failure.error), failure.text);
    session_refuse(session, argc, argv, text);
    return false;
}

void connection_reset(struct session *session)
{
    transaction_discard(&session->client);
    own_forget_all(&session->client);
    client_unsubscribe_all(&session->client);
    tracking_stop(session);
    changefeed_unwatch(&session->client);
    session->flags &= ~(uint32_t)(SESSION_REPLY_OFF | SESSION_REPLY_SKIP | SESSION_REPLY_SKIP_NEXT);
    session->flags &= ~(uint32_t)SESSION_NO_EVICT;
    session->client.no_touch = false;
    session->client.takes_stale = false;
    session->client.direct = session->server->config.redis_cluster == REDIS_CLUSTER_YES;
    session->client.bucket = session->client.database = 0;
    session->client.select_refused = false;
    session->client.dialect = 2;
    session->name[0] = 0;
    monitor_end(session);
}

/* PING, ECHO, QUIT, RESET, READONLY, READWRITE */

static void run_ping(struct call *call)
{
    if (call->argc > 2) {
        reply_wrong_arity(call);
    } else if (client_is_in_subscribed_mode(call->client)) {
        answer_array(&call->answer, 2);
        answer_text(&call->answer, "pong");
        answer_bytes(&call->answer, call->argc == 2 ? call->argv[1] : bytes_of("", 0));
    } else if (!call->in_exec && !call->client->takes_stale && !call->client->is_sentinel &&
        host_leader_is_busy(call->host, call->bucket)) {
        answer_error(&call->answer, ANSWER_BUSY, BUSY_TEXT);
    } else if (call->argc == 2) {
        answer_bytes(&call->answer, call->argv[1]);
    } else {
        answer_status(&call->answer, "PONG");
    }
}

static void run_echo(struct call *call)
{
    answer_bytes(&call->answer, call->argv[1]);
}

static void run_quit(struct call *call)
{
    call_session(call)->flags |= SESSION_CLOSE_AFTER;
    reply_ok(call);
}

static void run_reset(struct call *call)
{
    connection_reset(call_session(call));
    seat_leave(&call_session(call)->seat);
    client_set_user(call->client, NULL);
    session_log_in(call_session(call));
    answer_status(&call->answer, "RESET");
}

/* READONLY has the variant true, READWRITE false. */
static void run_read_mode(struct call *call)
{
    call->client->takes_stale = call->command->variant != 0;
    reply_ok(call);
}

/* AUTH, HELLO */

struct hello {
    int version; /* 0: as it is */
    bool named;
    bool greets; /* HELLO; else AUTH, which answers OK */
    char name[sizeof((struct session *)NULL)->name];
};

static void reply_hello(struct call *call)
{
    const struct server_config *config = &call_server(call)->config;
    answer_map(&call->answer, call->client->is_sentinel ? 6 : 7);
    reply_text_field(call, "server", "redis");
    reply_text_field(call, "version", op_redis_version(call->host));
    reply_integer_field(call, "proto", call->client->dialect);
    reply_integer_field(call, "id", (int64_t)call->client->id);
    reply_text_field(call, "mode", server_redis_mode(config, call->client));
    if (!call->client->is_sentinel) reply_text_field(call, "role", "master");
    answer_text(&call->answer, "modules");
    answer_array(&call->answer, 0);
}

/* What AUTH and HELLO do once the password (if any) is settled. */
static void finish_hello(struct call *call, const struct hello *hello)
{
    struct session *session = call_session(call);
    if (!hello->greets) {
        reply_ok(call);
        return;
    }
    if (hello->named) memcpy(session->name, hello->name, sizeof session->name);
    if (!session->client.known) {
        answer_error(&call->answer, ANSWER_NOT_KNOWN,
            "HELLO must be called with the client already authenticated, otherwise the "
            "HELLO "
            "AUTH <user> <pass> option can be used to authenticate the client and select the RESP "
            "protocol version at the same time");
        return;
    }
    if (hello->version != 0) session->client.dialect = hello->version;
    call->answer.format = resp_format(session->client.dialect);
    reply_hello(call);
}

static void conclude(
    struct call *call, const struct hello *hello, enum auth_result result, struct user *user)
{
    switch (result) {
    case AUTH_OK:
        if (!seat_take(&call_session(call)->seat, user)) {
            answer_error(&call->answer, ANSWER_OVER_RATE, "%s", seat_refusal(user).text);
            break;
        }
        rights_switch_user(call->client, user);
        finish_hello(call, hello);
        break;
    case AUTH_LIMITED:
        reply_error(call, "too many failed authentications from this address; try again later");
        break;
    case AUTH_BUSY:
        reply_error(call, "too many passwords are being checked; try again");
        break;
    case AUTH_WRONG:
    case AUTH_WAIT:
        answer_error_as(&call->answer, "WRONGPASS", WRONG_PASSWORD);
        break;
    }
}

struct waiting_auth {
    struct session *session;
    struct hello hello;
};

static void on_auth_done(void *ctx, enum auth_result result, struct user *user)
{
    struct waiting_auth *waiting = ctx;
    struct session *session = waiting->session;
    if ((session->flags & SESSION_CLOSING) == 0) {
        struct call call = client_call(&session->client, NULL, 0, NULL);
        size_t before = answer_size(&call.answer);
        conclude(&call, &waiting->hello, result, user);
        client_relay(&session->client, before);
        client_unblock(&session->client);
    }
    free(waiting);
}

static void authenticate(
    struct call *call, const struct hello *hello, struct bytes name, struct bytes password)
{
    struct server *server = call_server(call);
    struct login_client client = login_client_of(call_session(call));
    if (!users_are_used(call->host) && login_is_open(server) && call->in_exec) {
        bool exists = bytes_equal(name, bytes_of_text(ACL_DEFAULT_NAME));
        conclude(call, hello, exists ? AUTH_OK : AUTH_WRONG, login_default(server));
        return;
    }
    if (call->in_exec) {
        reply_error(call, "AUTH is not possible inside a transaction");
        return;
    }
    struct waiting_auth *waiting = malloc(sizeof *waiting);
    if (waiting == NULL) {
        reply_error(call, "out of memory");
        return;
    }
    *waiting = (struct waiting_auth){.session = call_session(call), .hello = *hello};
    struct login_claim claim = {.name = name, .password = password};
    struct user *user;
    enum auth_result result = login_with_password(&client, claim, on_auth_done, waiting, &user);
    if (result == AUTH_WAIT) {
        client_block(call->client);
        return;
    }
    free(waiting);
    conclude(call, hello, result, user);
}

static void run_auth(struct call *call)
{
    struct hello hello = {0};
    if (call->argc > 3) {
        reply_syntax_error(call);
        return;
    }
    if (call->argc == 2 && user_needs_no_password(call->host, login_default(call_server(call)))) {
        reply_error(call,
            "AUTH <password> called without any password configured for the "
            "default user. Are you sure your configuration is correct?");
        return;
    }
    bool with_user = call->argc == 3;
    authenticate(call, &hello, with_user ? call->argv[1] : bytes_of_text(ACL_DEFAULT_NAME),
        call->argv[with_user ? 2 : 1]);
}

/* Printable, no space; an empty name takes the name away. */
static bool text_valid(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        if (text.at[i] < '!' || text.at[i] > '~') return false;
    }
    return true;
}

static bool client_name_valid(struct call *call, struct bytes name)
{
    enum { MOST = sizeof((struct session *)NULL)->name - 1 };
    if (!text_valid(name))
        return refuse(call, "Client names cannot contain spaces, newlines or special characters.");
    if (name.size > MOST)
        return reply_error(call, "Client names cannot be longer than %d bytes.", (int)MOST);
    return true;
}

static void set_text(char *target, size_t size, struct bytes text)
{
    ASSERT(text.size < size);
    memset(target, 0, size);
    memcpy(target, text.at, text.size);
}

static void run_hello(struct call *call)
{
    struct hello hello = {.greets = true};
    const struct bytes *login = NULL; /* user and password */
    if (call->argc >= 2) {
        int64_t version;
        if (!bounded_argument(call, call->argv[1], INT64_MIN, INT64_MAX,
                "Protocol version is not an integer or out of range", &version))
            return;
        if (version < 2 || version > 3) {
            answer_error_as(&call->answer, "NOPROTO", "unsupported protocol version");
            return;
        }
        hello.version = (int)version;
    }
    for (uint32_t i = 2; i < call->argc; i++) {
        uint32_t more = call->argc - 1 - i;
        if (argument_is(call->argv[i], "auth") && more >= 2) {
            login = &call->argv[i + 1];
            i += 2;
        } else if (argument_is(call->argv[i], "setname") && more >= 1) {
            if (!client_name_valid(call, call->argv[i + 1])) return;
            hello.named = true;
            set_text(hello.name, sizeof hello.name, call->argv[i + 1]);
            i++;
        } else {
            reply_error(call, "Syntax error in HELLO option '%.*s'", QUOTED(call->argv[i]));
            return;
        }
    }
    if (login != NULL) {
        authenticate(call, &hello, login[0], login[1]);
    } else {
        finish_hello(call, &hello);
    }
}

/* CLIENT */

static void run_client_id(struct call *call)
{
    answer_integer(&call->answer, (int64_t)call->client->id);
}

static void run_client_getname(struct call *call)
{
    if (call_session(call)->name[0] == 0) {
        answer_null(&call->answer);
    } else {
        answer_text(&call->answer, call_session(call)->name);
    }
}

static void run_client_setname(struct call *call)
{
    if (!client_name_valid(call, call->argv[2])) return;
    set_text(call_session(call)->name, sizeof call_session(call)->name, call->argv[2]);
    reply_ok(call);
}

static void run_client_setinfo(struct call *call)
{
    struct session *session = call_session(call);
    struct bytes option = call->argv[2], text = call->argv[3];
    bool name = argument_is(option, "lib-name");
    if (!name && !argument_is(option, "lib-ver")) {
        reply_error(call, "Unrecognized option '%.*s'", QUOTED(option));
        return;
    }
    const char *label = name ? "lib-name" : "lib-ver";
    if (!text_valid(text)) {
        reply_error(call, "%s cannot contain spaces, newlines or special characters.", label);
        return;
    }
    size_t most = (name ? sizeof session->lib_name : sizeof session->lib_version) - 1;
    if (text.size > most) text.size = most; /* for show only: a part of it serves */
    set_text(name ? session->lib_name : session->lib_version, most + 1, text);
    if (name) call->client->refuses_new_fields = bytes_have_prefix(text, bytes_of_text("go-redis"));
    reply_ok(call);
}

static void run_client_unblock(struct call *call)
{
    int64_t id;
    bool fails = call->argc == 4 && argument_is(call->argv[3], "error");
    if (call->argc > 4) {
        reply_wrong_subcommand(call);
    } else if (call->argc == 4 && !fails && !argument_is(call->argv[3], "timeout")) {
        reply_error(call, "CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
    } else if (integer_argument(call, call->argv[2], &id)) {
        struct session *session = session_find(call_server(call), (uint64_t)id);
        answer_integer(&call->answer, session != NULL && block_unblock(&session->client, fails));
    }
}

static void run_client_reply(struct call *call)
{
    struct session *session = call_session(call);
    if (argument_is(call->argv[2], "on")) {
        session->flags &= ~(uint32_t)(SESSION_REPLY_OFF | SESSION_REPLY_SKIP);
        reply_ok(call);
    } else if (argument_is(call->argv[2], "off")) {
        session->flags |= SESSION_REPLY_OFF;
    } else if (argument_is(call->argv[2], "skip")) {
        if ((session->flags & SESSION_REPLY_OFF) == 0) session->flags |= SESSION_REPLY_SKIP_NEXT;
    } else {
        reply_syntax_error(call);
    }
}

/* Replies to an ON or OFF. Returns the new state, which after a syntax error is the old one. */
static bool take_switch(struct call *call, bool was_on)
{
    bool on = argument_is(call->argv[2], "on"), is_valid = on || argument_is(call->argv[2], "off");
    (is_valid ? reply_ok : reply_syntax_error)(call);
    return is_valid ? on : was_on;
}

/* No client is evicted anyway. */
static void run_client_no_evict(struct call *call)
{
    struct session *session = call_session(call);
    bool on = take_switch(call, (session->flags & SESSION_NO_EVICT) != 0);
    session->flags &= ~(uint32_t)SESSION_NO_EVICT;
    if (on) session->flags |= SESSION_NO_EVICT;
}

static void run_client_no_touch(struct call *call)
{
    call->client->no_touch = take_switch(call, call->client->no_touch);
}

/* No client is redirected because of this: the node forwards its commands. */
static void run_client_capa(struct call *call)
{
    if (arguments_have(call->argc, call->argv, 2, "redirect"))
        call_session(call)->flags |= SESSION_TAKES_REDIRECT;
    reply_ok(call);
}

const struct command commands_connection[] = {
    {"auth", -2, COMMAND_FAST | COMMAND_NO_AUTH | COMMAND_LOADING | COMMAND_NO_MULTI, NO_KEYS,
        run_auth, "[user] password", "1.0.0", "O(1)", "Authenticate to the server",
        .allow_busy = true},
    {CONTAINER_ROW("client", "2.4.0", "Commands for connections"), .kind = KIND_CLIENT},
    {"client|capa", -3, COMMAND_LOADING, NO_KEYS, run_client_capa, "(REDIRECT|capability)...",
        "8.0.0", "O(1)", "Declare the capabilities of the client"},
    {"client|getname", 2, COMMAND_LOADING, NO_KEYS, run_client_getname, "", "2.6.9", "O(1)",
        "Get the current connection name"},
    {HELP_ROW("client|help", "5.0.0")},
    {"client|id", 2, COMMAND_LOADING, NO_KEYS, run_client_id, "", "5.0.0", "O(1)",
        "Get the id of this connection"},
    {"client|no-evict", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_client_no_evict, "ON|OFF",
        "7.0.0", "O(1)", "Set a flag that only CLIENT LIST shows"},
    {"client|no-touch", 3, COMMAND_LOADING, NO_KEYS, run_client_no_touch, "ON|OFF", "7.2.0", "O(1)",
        "Do not count the reads of this connection for eviction"},
    /* what it does to EXEC's one reply nobody could say */
    {"client|reply", 3, COMMAND_LOADING | COMMAND_NO_MULTI | COMMAND_SETS_STATE, NO_KEYS,
        run_client_reply, "ON|OFF|SKIP", "3.2.0", "O(1)",
        "Turn the replies on this connection on or off"},
    {"client|setinfo", 4, COMMAND_LOADING, NO_KEYS, run_client_setinfo, "(LIB-NAME|LIB-VER) text",
        "7.2.0", "O(1)", "Report the name or version of the client's library",
        .allow_busy_sentinel = true},
    {"client|setname", 3, COMMAND_LOADING, NO_KEYS, run_client_setname, "name", "2.6.9", "O(1)",
        "Set the current connection name", .allow_busy_sentinel = true},
    {"client|unblock", -3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_client_unblock,
        "client-id [TIMEOUT|ERROR]", "5.0.0", "O(N) with N connections",
        "End the wait of a client of this node"},
    {"echo", 2, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_SCRIPT, NO_KEYS, run_echo, "text",
        "1.0.0", "O(1)", "Echo the given string"},
    {"hello", -1, COMMAND_FAST | COMMAND_NO_AUTH | COMMAND_LOADING, NO_KEYS, run_hello,
        "[protocol [AUTH user password] [SETNAME name]]", "6.0.0", "O(1)",
        "Choose the protocol version, and optionally log in", .allow_busy = true},
    {"ping", -1, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_SCRIPT | COMMAND_SUBSCRIBED, NO_KEYS,
        run_ping, "[text]", "1.0.0", "O(1)", "Ping the server", .allow_busy_sentinel = true},
    {"quit", -1,
        COMMAND_FAST | COMMAND_NO_AUTH | COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_SETS_STATE |
            COMMAND_SUBSCRIBED,
        NO_KEYS, run_quit, "", "1.0.0", "O(1)", "Close the connection", .allow_busy = true},
    {"readonly", 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_SETS_STATE, NO_KEYS, run_read_mode, "",
        "3.0.0", "O(1)", "Allow stale reads from the local replica on this connection",
        .categories = "@fast @connection", .group = "cluster", .variant = true},
    {"readwrite", 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_SETS_STATE, NO_KEYS, run_read_mode,
        "", "3.0.0", "O(1)", "Make reads linearizable again after READONLY",
        .categories = "@fast @connection", .group = "cluster"},
    {"reset", 1,
        COMMAND_FAST | COMMAND_NO_AUTH | COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_SETS_STATE |
            COMMAND_SUBSCRIBED,
        NO_KEYS, run_reset, "", "6.2.0", "O(1)", "Reset the connection"},
    {.name = NULL},
};
