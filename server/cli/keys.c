#define _GNU_SOURCE
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/text.h"
#include "cluster/codec/resp_answer.h"
#include "server/cli/operator.h"
#include "server/http/json_answer.h"
#include "storage/effect.h"

/* The commands on keys: `duramen get` and `duramen set`.
 *
 * An address may be a node's RESP or its HTTP door, so each command states its request in both protocols (struct call),
 * and a probe finds out which one is spoken. The probe changes nothing, so a node that is dead, hangs or is none is
 * passed over safely. A write that was sent goes to another node only if the first says that it was not applied. */

enum { TIMEOUT_S = 3, REPLY_TIMEOUT_S = 30, WORDS_MAX = 5 };

enum outcome {
    OUTCOME_DONE,
    OUTCOME_ABSENT,
    OUTCOME_REFUSED, /* as any node would */
    OUTCOME_UNAVAILABLE, /* certainly not applied; another node may do better */
    OUTCOME_UNKNOWN,
};

struct call {
    const char *words[WORDS_MAX + 1]; /* over RESP; ends with NULL */
    struct client_request http; /* its `answer` and `detail` take the result of either protocol */
    bool writes;
    struct remote_context context;
    struct remote remote; /* to the node that is asked */
    bool advised; /* the reason why a node was passed over says what to do */
};

/* Notes why a node did not do it. */
static enum outcome fail(struct call *call, enum outcome outcome, const char *what, const char *why)
{
    char *detail = call->http.detail;
    snprintf(detail, sizeof call->http.detail, "%.96s %s", call->http.node, what);
    size_t used = strlen(detail);
    snprintf(detail + used, sizeof call->http.detail - used, "%.300s", why);
    detail[strcspn(detail, "\r\n")] = '\0';
    return outcome;
}

static const char *silence(FILE *stream)
{
    return !ferror(stream) ? "it closed the connection"
                           : strerror(errno == EAGAIN ? ETIMEDOUT : errno);
}

static bool begins(const char *text, const char *prefix)
{
    return bytes_have_prefix(bytes_of_text(text), bytes_of_text(prefix));
}

static enum outcome resp_error(struct operator_input *input, struct call *call, const char *line)
{
    /* a node with --redis-cluster yes names the key's leader instead of forwarding */
    if (begins(line, "-MOVED ")) (void)operator_add_node(input, bytes_of_text(strrchr(line, ' ')));
    if (begins(line, "-NOAUTH ") || begins(line, "-WRONGPASS ")) {
        return fail(
            call, OUTCOME_REFUSED, "wants its password; ", client_advice(&input->login, false));
    }
    if (begins(line, "-NOPERM ")) {
        char what[256];
        snprintf(what, sizeof what, "answered %.*s; ", (int)strcspn(line + 1, "\r\n"), line + 1);
        return fail(call, OUTCOME_REFUSED, what, client_advice(&input->login, true));
    }
    bool again =
        begins(line, "-CLUSTERDOWN ") || begins(line, "-TRYAGAIN ") || begins(line, "-MOVED ");
    enum outcome outcome = again ? OUTCOME_UNAVAILABLE : OUTCOME_REFUSED;
    return fail(call, begins(line, "-UNKNOWN ") ? OUTCOME_UNKNOWN : outcome, "answered ", line + 1);
}

static bool resp_send(struct call *call, const char *const *words)
{
    size_t count = 0;
    while (words[count] != NULL)
        count++;
    struct buffer request = {0};
    buffer_printf(&request, "*%zu\r\n", count);
    for (size_t i = 0; i < count; i++)
        buffer_printf(&request, "$%zu\r\n%s\r\n", strlen(words[i]), words[i]);
    bool sent = !request.failed && remote_send_all(&call->remote, buffer_view(&request));
    buffer_deinit(&request);
    return sent;
}

/* The replies to HELLO, to the command that reads a collection, and to QUIT: the second becomes the answer, as JSON. */
static enum outcome take_collection(
    struct operator_input *input, struct call *call, struct bytes rest)
{
    struct buffer *answer = &call->http.answer;
    struct answer_piece piece = {0};
    bool greeted = json_answer(answer, &rest) == OK;
    struct bytes first = rest;
    buffer_reset(answer, 0);
    if (greeted && resp_format(3)->take(&first, &piece) && piece.type == ANSWER_ERROR) {
        char line[1024];
        snprintf(line, sizeof line, "-%.*s", (int)piece.text.size, (const char *)piece.text.at);
        return resp_error(input, call, line);
    }
    if (!greeted || json_answer(answer, &rest) != OK)
        return fail(call, OUTCOME_UNKNOWN, "broke its answer off", "");
    return piece.number == 0 ? OUTCOME_ABSENT : OUTCOME_DONE;
}

/* GET has found a key of another type: reads it into what HTTP would answer. This ends the connection. */
static enum outcome resp_collection(struct operator_input *input, struct call *call, FILE *stream)
{
    enum { PIECE = 64 << 10 };
    const char *key = call->words[1];
    const char *const type[] = {"TYPE", key, NULL}, *const hello[] = {"HELLO", "3", NULL},
                      *const quit[] = {"QUIT", NULL};
    const char *const reads[][WORDS_MAX + 2] = {{"+hash\r", "HGETALL", key},
        {"+set\r", "SMEMBERS", key}, {"+list\r", "LRANGE", key, "0", "-1"},
        {"+zset\r", "ZRANGE", key, "0", "-1", "WITHSCORES"},
        {"+stream\r", "XRANGE", key, "-", "+"}};
    char line[1024];
    if (!resp_send(call, type) || fgets(line, sizeof line, stream) == NULL)
        return fail(call, OUTCOME_UNKNOWN, "did not answer: ", silence(stream));
    if (line[0] == '-') return resp_error(input, call, line);
    size_t i = 0;
    while (!begins(line, reads[i][0])) {
        if (++i == sizeof reads / sizeof *reads)
            return fail(call, OUTCOME_REFUSED, "has changed the key meanwhile; ask again", "");
    }
    struct buffer replies = {0};
    bool more = resp_send(call, hello) && resp_send(call, reads[i] + 1) && resp_send(call, quit);
    for (void *room; more && (room = buffer_reserve(&replies, PIECE)) != NULL;) {
        size_t size = fread(room, 1, PIECE, stream);
        buffer_wrote(&replies, size);
        more = size == PIECE;
    }
    enum outcome outcome = take_collection(input, call, buffer_view(&replies));
    buffer_deinit(&replies);
    return outcome;
}

/* Sends one command, and reads a reply that is a status, an error or a string. */
static enum outcome resp_exchange(
    struct operator_input *input, struct call *call, FILE *stream, const char *const *words)
{
    char line[1024];
    if (!resp_send(call, words))
        return fail(call, OUTCOME_UNAVAILABLE, "did not take all of the request", "");
    if (fgets(line, sizeof line, stream) == NULL)
        return fail(call, OUTCOME_UNKNOWN, "did not answer: ", silence(stream));
    if (begins(line, "+OK\r")) return OUTCOME_DONE;
    if (begins(line, "-WRONGTYPE ") && !call->writes) return resp_collection(input, call, stream);
    if (line[0] == '-') return resp_error(input, call, line);
    if (begins(line, "$-1\r")) return OUTCOME_ABSENT;
    uint64_t size;
    struct bytes header = text_without_end(bytes_of_text(line + 1));
    if (line[0] != '$' || !bytes_decimal(header, VALUE_SIZE_MAX, &size))
        return fail(call, OUTCOME_UNKNOWN, "gave no reply to this command", "");
    void *value = buffer_reserve(&call->http.answer, size + 2);
    if (value == NULL || fread(value, size + 2, 1, stream) != 1)
        return fail(call, OUTCOME_UNKNOWN, "broke its answer off: ", silence(stream));
    buffer_wrote(&call->http.answer, size);
    return OUTCOME_DONE;
}

static enum outcome over_resp(struct operator_input *input, struct call *call, FILE *stream)
{
    struct timeval timeout = {.tv_sec = REPLY_TIMEOUT_S};
    (void)setsockopt(call->remote.fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
    const char *user = input->login.access.user, *password = input->login.password;
    if (user != NULL || password[0] != '\0') {
        const char *const as_user[] = {"AUTH", user, password, NULL},
                          *const as_default[] = {"AUTH", password, NULL};
        enum outcome outcome =
            resp_exchange(input, call, stream, user != NULL ? as_user : as_default);
        /* as over HTTP, a password that is not needed does no harm */
        if (outcome != OUTCOME_DONE && strstr(call->http.detail, "without any password") == NULL)
            return outcome == OUTCOME_REFUSED ? outcome : OUTCOME_UNAVAILABLE;
    }
    return resp_exchange(input, call, stream, call->words);
}

static enum outcome over_http(struct call *call)
{
    struct client_request *http = &call->http;
    enum err err = client_send(http);
    if (err == OK) return OUTCOME_DONE;
    if (!http->sent || http->status == 503 || http->status == 429) return OUTCOME_UNAVAILABLE;
    if (err == ERR_CLOSED || http->status == 504) return OUTCOME_UNKNOWN;
    return http->status == 404 && !call->writes ? OUTCOME_ABSENT : OUTCOME_REFUSED;
}

/* Any web server refuses the probe, and has no /kv/; only a node does it in these words. */
static bool is_node_over_http(FILE *stream)
{
    char rest[2048];
    rest[fread(rest, 1, sizeof rest - 1, stream)] = '\0';
    return strstr(rest, "\r\n\r\n{\"error\":{\"code\":\"") != NULL;
}

static ssize_t read_remote(void *remote, char *at, size_t capacity)
{
    return remote_receive(remote, at, capacity);
}

/* `stream` reads from the call's connection. */
static enum outcome ask_door(struct operator_input *input, struct call *call, FILE *stream)
{
    char line[256];
    enum outcome outcome = OUTCOME_UNAVAILABLE;
    (void)!remote_send_all(&call->remote, bytes_of_text(CLIENT_PROBE)); /* the answer tells */
    int first = getc(stream);
    bool late = first == EOF && ferror(stream) && errno == EAGAIN;
    const char *reason = silence(stream);
    bool known = (first == '-' || first == 'H') && fgets(line, sizeof line, stream) != NULL;
    if (known && first == '-' && (begins(line, "ERR unknown") || begins(line, "NOAUTH ")))
        return over_resp(input, call, stream);
    if (known && begins(line, "TTP/1.") && is_node_over_http(stream)) return over_http(call);
    /* a port may take both kinds, so an error that is about something else stands */
    bool other = known && first == '-' && strstr(line, "TLS") == NULL;
    if (!late && !other && remote_refused(&call->remote, call->http.node, call->http.detail)) {
        call->advised = true;
    } else if (first == EOF) {
        fail(call, outcome, "did not answer: ", reason);
    } else if (known && first == '-' && begins(line, "ERR ")) {
        fail(call, outcome, "answered ", line);
    } else {
        fail(call, outcome, "is neither the RESP nor the HTTP address of a node", "");
    }
    return outcome;
}

static enum outcome ask_node(struct operator_input *input, struct call *call)
{
    struct client_request *http = &call->http;
    enum err err = remote_open(&call->remote, &call->context, http->node, TIMEOUT_S, http->detail);
    if (err == ERR_PERMISSION) call->advised = true;
    if (err != OK) return OUTCOME_UNAVAILABLE;
    FILE *stream = fopencookie(&call->remote, "r", (cookie_io_functions_t){.read = read_remote});
    enum outcome outcome = stream != NULL
        ? ask_door(input, call, stream)
        : fail(call, OUTCOME_UNAVAILABLE, "cannot be reached: ", err_text(ERR_NOMEM));
    if (stream != NULL) fclose(stream);
    remote_close(&call->remote);
    return outcome;
}

/* Tries the nodes in turn, prints the result, and returns the exit code. `query`: of the HTTP request. */
static int perform(const struct command_line *line, struct call *call, const char *query)
{
    struct operator_input *input = line->values;
    struct client_request *http = &call->http;
    struct buffer failures = {0};
    char path[64 + KEY_ROOM] = "/kv/";
    struct bytes key = bytes_of_text(line->words[0]);
    if (key.size > KEY_SIZE_MAX || !client_path_add(path, sizeof path, key))
        subcommand_refuse(line, "the key is over the limit of %d bytes", KEY_SIZE_MAX);
    snprintf(path + strlen(path), sizeof path - strlen(path), "%s", query);
    signal(SIGPIPE, SIG_IGN);
    http->path = path;
    http->what = line->command->name;
    http->login = operator_login(input);
    bool ready = remote_context_init(&call->context, &input->login.access, http->detail);
    enum outcome outcome = ready ? OUTCOME_UNAVAILABLE : OUTCOME_REFUSED;
    for (size_t i = 0; i < input->node_count && outcome == OUTCOME_UNAVAILABLE; i++) {
        http->node = input->nodes[i];
        buffer_reset(&http->answer, 0);
        outcome = ask_node(input, call);
        if (outcome == OUTCOME_UNKNOWN && !call->writes) outcome = OUTCOME_UNAVAILABLE;
        buffer_printf(&failures, "%s%s", i > 0 ? "; " : "", http->detail);
    }
    if (outcome == OUTCOME_DONE) {
        struct bytes shown = call->writes ? bytes_of_text("OK") : buffer_view(&http->answer);
        if (shown.size > 0) fwrite(shown.at, 1, shown.size, stdout);
        putchar('\n');
    } else if (outcome == OUTCOME_UNKNOWN) {
        cli_complain("it is not known whether the write was applied (%s); read the key to find out",
            http->detail);
    } else if (outcome == OUTCOME_UNAVAILABLE) {
        cli_complain("%.*s%s", (int)failures.size, (const char *)failures.at,
            call->advised ? "" : "; name a running node with --node HOST:PORT");
    } else {
        cli_complain("%s", outcome == OUTCOME_ABSENT ? "there is no such key" : http->detail);
    }
    remote_context_deinit(&call->context);
    buffer_deinit(&failures);
    buffer_deinit(&http->answer);
    return outcome == OUTCOME_DONE ? CLI_DONE : outcome == OUTCOME_ABSENT ? CLI_ABSENT : CLI_FAILED;
}

static int run_get(const struct command_line *line)
{
    struct call call = {.words = {"GET", line->words[0]}};
    return perform(line, &call, "");
}

static int run_set(const struct command_line *line)
{
    const struct operator_input *input = line->values;
    char ttl[24], query[32];
    snprintf(ttl, sizeof ttl, "%llu", (unsigned long long)input->ttl_ms);
    snprintf(query, sizeof query, "?ttl_ms=%s", ttl);
    struct call call = {
        .words = {"SET", line->words[0], line->words[1], input->ttl_ms > 0 ? "PX" : NULL, ttl},
        .http = {.put = bytes_of_text(line->words[1])},
        .writes = true};
    return perform(line, &call, input->ttl_ms > 0 ? query : "");
}

#define DOOR_OPTIONS                                                                               \
    {"node", "HOST:PORT[,...]", .fallback = "127.0.0.1:7379",                                      \
        "RESP or HTTP addresses of nodes, or ports of this machine, tried in turn; also "          \
        "DURAMEN_NODE",                                                                            \
        .variable = "DURAMEN_NODE", .take = operator_take_resp_nodes},                             \
        LOGIN_OPTIONS

static const struct option_spec get_options[] = {DOOR_OPTIONS, {0}};
static const struct option_spec set_options[] = {DOOR_OPTIONS,
    {"ttl", "TIME", OPTION_MILLIS, INPUT(ttl_ms), "", "the key expires after so long, like 60s",
        .least = 1, .most = UINT64_C(100) * 365 * 86400 * 1000},
    {0}};

const struct subcommand cli_get = {"get", "print the value of a key", run_get,
    OPERATOR(get_options), "KEY", 1, 1, .missing = "which key? write: get KEY",
    .doc = "Prints the value of a key, and a line end; a hash, list, set or sorted set as "
           "JSON.\vExit code 5: there is no such key. A key "
           "that begins with - stands behind --."};

const struct subcommand cli_set = {"set", "store a value under a key", run_set,
    OPERATOR(set_options), "KEY VALUE", 2, 2,
    .missing = "which key, and which value? write: set KEY VALUE",
    .doc = "Stores a value under a key, and prints OK once it is durable.\vA write whose outcome "
           "is not known is not sent to another node: the exit code is 1, and the message says so. "
           "A key or value that begins with - and is no number stands behind --."};
