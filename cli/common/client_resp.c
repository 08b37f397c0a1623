#define _GNU_SOURCE
#include "cli/common/client_resp.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>

#include "base/check.h"
#include "base/text.h"
#include "resp/resp.h"
#include "server/observe/probe.h"

/* A node that was stopped, or whose machine has frozen, still takes connections and then says nothing. So each
 * connection begins with PROBE_REQUEST, before anything is sent that could not be sent elsewhere afterwards. Later a
 * silence may be honest work; a second connection tells the one from the other. */

enum { PATIENCE_S = 30, HANGS_AFTER_S = 3, PIECE = 64 << 10, REPLY_SIZE_MAX = 1 << 30 };

static void set_code(struct client_resp *resp, const char *code)
{
    snprintf(resp->code, sizeof resp->code, "%s", code);
}

enum client_outcome client_resp_fail(
    struct client_resp *resp, enum client_outcome outcome, const char *format, ...)
{
    size_t used = (size_t)snprintf(resp->detail, sizeof resp->detail, "%s ", resp->node);
    TEXT_FORMAT(resp->detail + used, sizeof resp->detail - used, format);
    for (char *at = resp->detail; *at != '\0'; at++) {
        if ((unsigned char)*at < ' ' || *at == 0x7f) *at = ' ';
    }
    set_code(resp,
        outcome == CLIENT_UNAVAILABLE   ? "unreachable"
            : outcome == CLIENT_UNKNOWN ? "unknown"
                                        : "");
    resp->advised = resp->is_busy = false;
    return outcome;
}

void client_resp_close(struct client_resp *resp)
{
    if (resp->open) remote_close(&resp->remote);
    remote_context_deinit(&resp->context);
    buffer_deinit(&resp->in);
    resp->open = resp->pushed = false;
    resp->parser = (struct reply_parser){0};
    resp->parsed = 0;
    resp->reply = (struct bytes){0};
}

enum err client_resp_fill(struct client_resp *resp, int timeout_ms)
{
    struct pollfd wanted = {.fd = resp->remote.fd, .events = POLLIN};
    if (!resp->remote.buffered && poll(&wanted, 1, timeout_ms) <= 0) return ERR_AGAIN;
    void *room = buffer_reserve(&resp->in, PIECE);
    errno = room == NULL ? ENOMEM : 0;
    ssize_t got = room == NULL ? -1 : remote_receive(&resp->remote, room, PIECE);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) return ERR_AGAIN;
    if (got == 0) errno = 0;
    if (got <= 0) return ERR_CLOSED;
    buffer_wrote(&resp->in, (size_t)got);
    return OK;
}

static bool has(struct bytes bytes, const char *text)
{
    return bytes.size > 0 && memmem(bytes.at, bytes.size, text, strlen(text)) != NULL;
}

static bool begins(struct bytes bytes, const char *text)
{
    return bytes_have_prefix(bytes, bytes_of_text(text));
}

/* Any web server refuses the probe; only a node does it in these words. */
static bool is_node_over_http(struct bytes answer)
{
    return begins(answer, "HTTP/1.") && has(answer, "\r\n\r\n{\"error\":{\"code\":\"");
}

static bool says_enough(struct bytes answer)
{
    enum { ENOUGH = 2048 };
    if (answer.size == 0) return false;
    if (answer.at[0] == 'H') return answer.size > ENOUGH || is_node_over_http(answer);
    return answer.size > ENOUGH || answer.at[0] != '-' || has(answer, "\n");
}

static enum client_door probe(struct client_resp *resp, unsigned timeout_s)
{
    (void)!remote_send_all(&resp->remote, bytes_of_text(PROBE_REQUEST)); /* the answer tells */
    enum err err = OK;
    double until_s = cli_now_s() + timeout_s, left_s;
    while (err != ERR_CLOSED && !says_enough(buffer_view(&resp->in)) &&
        (left_s = until_s - cli_now_s()) > 0)
        err = client_resp_fill(resp, (int)(left_s * 1000) + 1);
    struct bytes answer = buffer_view(&resp->in), rest = answer, line = {0};
    if (answer.size == 0 && err != ERR_CLOSED) {
        client_resp_fail(resp, CLIENT_UNAVAILABLE, "did not answer within %u s", timeout_s);
        return DOOR_NONE;
    }
    resp->is_busy = has(answer, PROBE_BUSY);
    if (begins(answer, "-ERR unknown") || begins(answer, "-NOAUTH ") ||
        begins(answer, "-TRYAGAIN "))
        return DOOR_RESP;
    if (is_node_over_http(answer)) return DOOR_HTTP;
    (void)text_line(&rest, &line);
    /* a port may take both kinds, so an error that is about something else stands */
    bool refuses = begins(line, "-ERR ") && !has(line, "TLS");
    if (!refuses && remote_refused(&resp->remote, resp->node, resp->detail)) {
        set_code(resp, "tls");
        resp->advised = true;
    } else if (begins(line, "-ERR ")) {
        client_resp_fail(
            resp, CLIENT_UNAVAILABLE, "answered %.*s", (int)line.size - 1, line.at + 1);
    } else if (answer.size == 0) {
        client_resp_fail(resp, CLIENT_UNAVAILABLE,
            "closed the connection without an answer, as the peer address of a node does; give the "
            "node's RESP or HTTP address (its --listen or --http) with --node");
        resp->advised = true;
    } else {
        client_resp_fail(
            resp, CLIENT_UNAVAILABLE, "is neither the RESP nor the HTTP address of a node");
        return DOOR_OTHER;
    }
    return DOOR_NONE;
}

bool client_resp_connect(struct client_resp *resp, const struct client_login *login,
    const char *node, unsigned timeout_s)
{
    client_resp_close(resp);
    resp->login = login;
    if (node != resp->node) snprintf(resp->node, sizeof resp->node, "%s", node);
    enum err err = ERR_PERMISSION;
    if (remote_context_init(&resp->context, &login->access, resp->detail))
        err = remote_open(&resp->remote, &resp->context, node, timeout_s, resp->detail);
    resp->open = err == OK;
    resp->is_busy = false;
    resp->advised = err == ERR_PERMISSION;
    set_code(resp, resp->advised ? "tls" : "unreachable");
    return resp->open;
}

enum client_door client_resp_open(struct client_resp *resp, const struct client_login *login,
    const char *node, unsigned timeout_s)
{
    enum client_door door =
        client_resp_connect(resp, login, node, timeout_s) ? probe(resp, timeout_s) : DOOR_NONE;
    if (door != DOOR_RESP) {
        client_resp_close(resp);
        return door;
    }
    buffer_reset(&resp->in, PIECE);
    struct timeval timeout = {.tv_sec = PATIENCE_S};
    (void)setsockopt(resp->remote.fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
    return door;
}

/* Probes the node on a new connection, and closes that connection. */
static enum client_door probe_node(
    const struct client_login *login, const char *node, unsigned timeout_s, bool *is_busy_out)
{
    struct client_resp resp = {0};
    enum client_door door = client_resp_open(&resp, login, node, timeout_s);
    client_resp_close(&resp);
    *is_busy_out = resp.is_busy;
    return door;
}

/* One that refuses the connection is stopping or gone, and then the first connection ends by itself. */
bool client_node_hangs(const struct client_login *login, const char *node, double since_s)
{
    bool is_busy;
    double began_s = cli_now_s();
    enum client_door door = probe_node(login, node, HANGS_AFTER_S, &is_busy);
    if (is_busy) (void)client_note_busy(since_s);
    return door == DOOR_NONE && cli_now_s() - began_s > HANGS_AFTER_S - 0.5;
}

bool client_node_is_busy(const struct client_login *login, const char *node, double since_s)
{
    bool is_busy;
    (void)probe_node(login, node, 1, &is_busy);
    return is_busy && client_note_busy(since_s);
}

bool client_resp_write(struct client_resp *resp, const struct buffer *request)
{
    double began_s = cli_now_s();
    errno = resp->open ? ENOMEM : ENOTCONN;
    bool sent =
        resp->open && !request->failed && remote_send_all(&resp->remote, buffer_view(request));
    if (!sent) {
        bool is_late = errno == EAGAIN;
        client_resp_fail(resp, CLIENT_UNAVAILABLE, "did not take the request: %s",
            strerror(is_late ? ETIMEDOUT : errno));
        resp->is_busy = is_late && client_node_is_busy(resp->login, resp->node, began_s);
    }
    return sent;
}

bool client_resp_send(struct client_resp *resp, const struct bytes *words, size_t count)
{
    struct buffer request = {0};
    resp_array(&request, count);
    for (size_t i = 0; i < count; i++)
        resp_bulk(&request, words[i]);
    bool sent = client_resp_write(resp, &request);
    buffer_deinit(&request);
    return sent;
}

static enum err lose(struct client_resp *resp, const char *why)
{
    client_resp_fail(resp, CLIENT_UNKNOWN, "%s: %s",
        buffer_view(&resp->in).size > 0 ? "sent an incomplete reply" : "did not answer", why);
    client_resp_close(resp);
    return ERR_CLOSED;
}

/* Goes on with what has come. The parser would drop a push, so that is made an array first. */
static enum reply_result parse(struct client_resp *resp)
{
    struct bytes in = buffer_view(&resp->in);
    if (in.size == 0) return REPLY_MORE;
    if (in.at[0] == '>') {
        resp->in.at[resp->in.head] = '*';
        resp->pushed = true;
    }
    struct reply reply;
    size_t consumed = 0;
    enum reply_result result =
        reply_parse(&resp->parser, bytes_skip(in, resp->parsed), &consumed, &reply);
    resp->parsed += consumed;
    if (result == REPLY_DONE) resp->reply = bytes_of(in.at, resp->parsed);
    return result;
}

enum err client_resp_receive(struct client_resp *resp, int timeout_ms)
{
    if (!resp->open) return ERR_CLOSED;
    if (resp->reply.size > 0) {
        buffer_consume(&resp->in, resp->reply.size);
        resp->reply = (struct bytes){0};
        resp->parsed = 0;
        resp->pushed = false;
    }
    for (enum reply_result result; (result = parse(resp)) != REPLY_DONE;) {
        if (result == REPLY_BROKEN) return lose(resp, "what it sends is not RESP");
        if (resp->parsed > REPLY_SIZE_MAX) return lose(resp, "the reply is over 1 GiB");
        enum err err = client_resp_fill(resp, timeout_ms);
        if (err == ERR_AGAIN) return err;
        if (err != OK) return lose(resp, errno == 0 ? "it closed the connection" : strerror(errno));
    }
    return OK;
}

struct bytes client_resp_field(const struct client_resp *resp, const char *name)
{
    struct bytes rest = resp->reply, start = bytes_of_text(name);
    for (struct bytes line; text_line(&rest, &line);) {
        if (line.size > start.size && line.at[start.size] == ':' && bytes_have_prefix(line, start))
            return bytes_skip(line, start.size + 1);
    }
    return bytes_of_text("");
}

bool client_resp_said(const struct client_resp *resp, const char *start)
{
    return begins(resp->reply, "-") && begins(bytes_skip(resp->reply, 1), start);
}

enum client_outcome client_resp_judge(struct client_resp *resp)
{
    static const struct {
        const char *word, *code; /* the code that HTTP has for it */
        enum client_outcome outcome;
    } errors[] = {{"NOAUTH ", "unauthorized", CLIENT_REFUSED},
        {"ERR Protocol error: unauthenticated", "unauthorized", CLIENT_REFUSED},
        {"WRONGPASS ", "unauthorized", CLIENT_REFUSED}, {"NOPERM ", "forbidden", CLIENT_REFUSED},
        {"UNKNOWN ", "unknown", CLIENT_UNKNOWN},
        {"CLUSTERDOWN ", "unavailable", CLIENT_UNAVAILABLE},
        {"TRYAGAIN ", "unavailable", CLIENT_UNAVAILABLE}, {"BUSY ", "busy", CLIENT_UNAVAILABLE},
        {"MOVED ", "unavailable", CLIENT_UNAVAILABLE}, {"", "", CLIENT_REFUSED}};
    if (!begins(resp->reply, "-")) return CLIENT_DONE;
    size_t i = 0;
    while (!client_resp_said(resp, errors[i].word))
        i++;
    struct bytes error = text_without_end(bytes_skip(resp->reply, 1));
    int size = error.size < 300 ? (int)error.size : 300;
    enum client_outcome outcome = errors[i].outcome;
    if (strcmp(errors[i].code, "unauthorized") == 0) {
        client_resp_fail(resp, outcome, "%s; %s",
            client_resp_said(resp, "WRONGPASS ") ? "has refused the login" : "wants its password",
            client_advice(resp->login, false));
    } else if (strcmp(errors[i].code, "forbidden") == 0) {
        client_resp_fail(
            resp, outcome, "answered %.*s; %s", size, error.at, client_advice(resp->login, true));
    } else {
        client_resp_fail(resp, outcome, "answered %.*s", size, error.at);
    }
    set_code(resp, errors[i].code);
    resp->is_busy = client_resp_said(resp, "BUSY ");
    return outcome;
}

enum client_outcome client_resp_await(struct client_resp *resp)
{
    double began_s = cli_now_s(), until_s = client_running_s() + PATIENCE_S;
    enum err err;
    for (bool hangs = false;; hangs = client_node_hangs(resp->login, resp->node, began_s)) {
        size_t before = resp->parsed;
        err = client_resp_receive(resp, hangs ? 0 : CLIENT_SILENCE_S * 1000);
        if (err != ERR_AGAIN) break;
        if (resp->parsed > before) until_s = client_running_s() + PATIENCE_S;
        if (hangs || client_running_s() > until_s) (void)lose(resp, strerror(ETIMEDOUT));
        if (!resp->open) break;
    }
    return err == OK ? client_resp_judge(resp) : CLIENT_UNKNOWN;
}

enum client_outcome client_resp_call(
    struct client_resp *resp, const struct bytes *words, size_t count)
{
    for (double began_s = cli_now_s(); client_resp_send(resp, words, count);) {
        enum client_outcome outcome = client_resp_await(resp);
        if (outcome == CLIENT_DONE || !resp->is_busy || !client_wait_busy(began_s)) return outcome;
    }
    /* a node may refuse a long command by its beginning, and close the connection */
    bool refused = client_resp_receive(resp, 0) == OK && client_resp_judge(resp) == CLIENT_REFUSED;
    client_resp_close(resp);
    return refused ? CLIENT_REFUSED : CLIENT_UNAVAILABLE;
}

enum client_outcome client_resp_ask(struct client_resp *resp, ...)
{
    struct bytes words[8];
    size_t count = 0;
    va_list arguments;
    va_start(arguments, resp);
    for (const char *word; (word = va_arg(arguments, const char *)) != NULL;) {
        ASSERT(count < sizeof words / sizeof *words);
        words[count++] = bytes_of_text(word);
    }
    va_end(arguments);
    return client_resp_call(resp, words, count);
}

static enum client_outcome harmless(enum client_outcome outcome)
{
    return outcome == CLIENT_UNKNOWN ? CLIENT_UNAVAILABLE : outcome;
}

enum client_outcome client_resp_login(struct client_resp *resp)
{
    const char *user = resp->login->access.user, *password = resp->login->password;
    if (user == NULL && password[0] == '\0') return CLIENT_DONE;
    enum client_outcome outcome = user != NULL ? client_resp_ask(resp, "AUTH", user, password, NULL)
                                               : client_resp_ask(resp, "AUTH", password, NULL);
    /* as over HTTP, a password that is not needed does no harm */
    return has(resp->reply, "without any password") ? CLIENT_DONE : harmless(outcome);
}

enum client_outcome client_resp_lacks(struct client_resp *resp, const char *bucket)
{
    client_resp_fail(resp, CLIENT_REFUSED, "has no bucket '%s'%s; `duramen bucket ls` lists them",
        bucket, resp->login->access.user != NULL ? " for this user" : "");
    set_code(resp, "bucket_not_found");
    return CLIENT_REFUSED;
}

/* SELECT makes a bucket that is not there, so the list is asked for first. If the node does not give it, as to a user
 * without that right, SELECT decides. */
enum client_outcome client_resp_select(struct client_resp *resp, const char *bucket, bool *made_out)
{
    if (bucket == NULL || strcmp(bucket, "0") == 0) return CLIENT_DONE;
    bool absent = false;
    if (bucket[0] > '9') {
        char entry[128];
        snprintf(entry, sizeof entry, "\nname\r\n$%zu\r\n%s\r\n", strlen(bucket), bucket);
        absent = client_resp_ask(resp, "BUCKET", "LIST", NULL) == CLIENT_DONE &&
            !has(resp->reply, entry);
        if (!resp->open) return CLIENT_UNAVAILABLE;
    }
    if (absent && made_out == NULL) return client_resp_lacks(resp, bucket);
    enum client_outcome outcome = harmless(client_resp_ask(resp, "SELECT", bucket, NULL));
    if (absent && outcome == CLIENT_DONE) *made_out = true;
    return outcome;
}
