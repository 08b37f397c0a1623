#define _GNU_SOURCE
#include "cli/client/prompt_session.h"

#include <stdio.h>

#include "base/json_writer.h"
#include "base/text.h"
#include "exec/call/busy.h"
#include "resp/reply.h"
#include "resp/resp.h"

enum { SLICE_MS = 100, WAITING_SILENCE_S = 10 };

static const char streams[] = "subscribe|psubscribe|ssubscribe|monitor|duramen.watch";
static const char subscriptions[] = "subscribe|psubscribe|ssubscribe";
static const char unsubscriptions[] = "unsubscribe|punsubscribe|sunsubscribe";
/* They change nothing but the connection. */
static const char harmless[] = "ping|echo|info|time|select|auth|hello|reset|multi|watch|unwatch";

/* One command on its way. */
struct errand {
    const struct bytes *words;
    size_t count;
    const struct command *command; /* NULL: unknown here; the node may know it */
    struct standing after; /* if it succeeds */
};

const struct command *prompt_command(const struct bytes *words, size_t count)
{
    char name[2 * COMMAND_NAME_MAX];
    const struct command *command = command_find(words[0]), *below = NULL;
    if (command != NULL && count > 1 && words[1].size < COMMAND_NAME_MAX) {
        snprintf(name, sizeof name, "%s|%.*s", command->name, (int)words[1].size,
            (const char *)words[1].at);
        below = command_find(bytes_of_text(name));
    }
    return below != NULL ? below : command;
}

/* `names`: of commands without subcommands, separated by '|'. */
static bool is_among(const struct errand *errand, const char *names)
{
    return errand->command != NULL && option_word(names, errand->command->name) >= 0;
}

static bool only_reads(const struct errand *errand)
{
    if (is_among(errand, harmless) || is_among(errand, streams)) return true;
    return errand->command != NULL && command_has(errand->command, COMMAND_READ) &&
        !command_has(errand->command, COMMAND_WRITE);
}

/* A script can write and then return any error, such as TRYAGAIN. DURAMEN.ONCE makes it safe to send again. */
static bool may_write_and_fail(const struct errand *errand)
{
    uint32_t skipped;
    if (errand->command == NULL || is_among(errand, "duramen.once")) return false;
    const struct command *inner =
        command_inner(errand->command, (uint32_t)errand->count, errand->words, &skipped);
    return inner != NULL && command_has(inner, COMMAND_SCRIPT) && command_has(inner, COMMAND_WRITE);
}

static bool may_wait(const struct errand *errand)
{
    return errand->command != NULL && command_has(errand->command, COMMAND_BLOCKS);
}

/* ---- printing ---- */

/* False: nothing can be printed any more. */
static bool print(struct prompt_session *session, struct buffer *text)
{
    struct bytes all = buffer_view(text);
    bool printed = !text->failed && (all.size == 0 || fwrite(all.at, all.size, 1, stdout) == 1) &&
        fflush(stdout) == 0;
    if (!printed) {
        session->code[0] = '\0';
        snprintf(session->error, sizeof session->error, "the reply cannot be printed: %m");
    }
    buffer_deinit(text);
    return printed;
}

/* Prints the last failure where a reply would stand, so that each command has one. */
static enum session_result print_failure(struct prompt_session *session)
{
    struct buffer reply = {0}, text = {0};
    if (session->quiet_errors) return SESSION_FAILED;
    resp_error(&reply, "%s", session->error);
    if (session->style == SHOW_JSON) {
        struct buffer plain = {0};
        text.failed = !show_reply(&plain, buffer_view(&reply), SHOW_HEX);
        json_error_document(&text, session->code[0] != '\0' ? session->code : "failed",
            text_without_end(buffer_view(&plain)));
        buffer_deinit(&plain);
    } else {
        text.failed = !show_reply(&text, buffer_view(&reply), session->style);
    }
    buffer_deinit(&reply);
    return print(session, &text) ? SESSION_FAILED : SESSION_OVER;
}

enum session_result prompt_session_fail(
    struct prompt_session *session, const char *code, const char *format, ...)
{
    TEXT_FORMAT(session->error, sizeof session->error, format);
    snprintf(session->code, sizeof session->code, "%s", code);
    return print_failure(session);
}

static bool is_report(const struct errand *errand)
{
    static const char *const reports[] = {"info", "lolwut", "client|list", "client|info",
        "cluster|info", "cluster|nodes", "latency|doctor", "latency|graph", "memory|doctor",
        "memory|malloc-stats"};
    for (size_t i = 0; errand->command != NULL && i < sizeof reports / sizeof *reports; i++) {
        if (strcmp(reports[i], errand->command->name) == 0) return true;
    }
    return false;
}

static enum session_result print_as(
    struct prompt_session *session, struct bytes reply, enum show_style style)
{
    struct buffer text = {0};
    if (show_reply(&text, reply, style)) return print(session, &text) ? SESSION_DONE : SESSION_OVER;
    buffer_deinit(&text);
    return prompt_session_fail(session, "",
        "the command has run, but its reply is nested too deeply to be shown so; --raw shows any");
}

enum session_result prompt_session_show(struct prompt_session *session, struct bytes reply)
{
    return print_as(session, reply, session->style == SHOW_HEX ? SHOW_RAW : session->style);
}

/* Prints what has come. An error inside it, as in the reply of EXEC, is a failure, too. */
static enum session_result print_reply(struct prompt_session *session, bool report, bool of_script)
{
    struct bytes reply = session->resp.reply, rest = reply, error = show_skip(&rest);
    if (error.at != NULL) {
        (void)client_resp_judge(&session->resp); /* for its code */
        snprintf(session->code, sizeof session->code, "%s",
            reply.at[0] == '-' ? session->resp.code : "");
        if (of_script && strcmp(session->code, "unavailable") == 0)
            snprintf(session->code, sizeof session->code, "unknown");
        text_copy(session->error, sizeof session->error, error);
        if (!session->interactive && client_resp_said(&session->resp, "NOAUTH ")) {
            snprintf(session->error, sizeof session->error, "NOAUTH %s", session->resp.detail);
        }
        if (reply.at[0] == '-') return print_failure(session);
    }
    enum session_result result = print_as(
        session, reply, report && session->style == SHOW_TYPED ? SHOW_TEXT : session->style);
    return result == SESSION_DONE && error.at != NULL ? SESSION_FAILED : result;
}

/* ---- the connection ---- */

static struct standing standing_after(
    const struct prompt_session *session, const struct errand *errand)
{
    struct standing after = session->standing;
    const struct bytes *words = errand->words;
    size_t count = errand->count, user = 0, password = 0;
    if (is_among(errand, "reset")) return (struct standing){0};
    if (session->in_multi) return after;
    if (is_among(errand, "select") && count == 2)
        text_copy(after.bucket, sizeof after.bucket, words[1]);
    if (is_among(errand, "auth") && count > 1) {
        password = count - 1;
        user = count - 2;
    }
    if (is_among(errand, "hello") && count > 1) {
        after.resp3 = bytes_is_word(words[1], "3");
        for (size_t i = 2; i + 2 < count && password == 0; i += 2) {
            if (bytes_is_word(words[i], "auth")) user = i + 1, password = i + 2;
        }
    }
    if (password == 0) return after;
    text_copy(after.user, sizeof after.user, user != 0 ? words[user] : bytes_of_text(""));
    text_copy(after.password, sizeof after.password, words[password]);
    return after;
}

/* `standing` must last as long as the connection is made. */
static bool connect_as(struct prompt_session *session, const struct standing *standing)
{
    struct operator_input *input = session->input;
    memcpy(input->login.password, standing->password, sizeof standing->password);
    input->login.access.user = standing->user[0] != '\0' ? standing->user : NULL;
    input->bucket = standing->bucket[0] != '\0' ? standing->bucket : NULL;
    bool open = operator_connect(input, &session->resp);
    /* a node that wants a password first will say so again */
    if (open && standing->resp3) (void)client_resp_ask(&session->resp, "HELLO", "3", NULL);
    input->login.access.user = input->bucket = NULL;
    return session->resp.open;
}

bool prompt_session_open(struct prompt_session *session)
{
    const struct client_login *login = operator_login(session->input);
    struct standing *standing = &session->standing;
    const char *user = login->access.user, *bucket = session->input->bucket;
    memcpy(standing->password, login->password, sizeof standing->password);
    snprintf(standing->user, sizeof standing->user, "%s", user != NULL ? user : "");
    snprintf(standing->bucket, sizeof standing->bucket, "%s", bucket != NULL ? bucket : "");
    standing->resp3 = session->style == SHOW_JSON; /* so that a map is an object */
    if (session->interactive) client_stop_waiting(); /* the user may want to send SCRIPT KILL */
    if (connect_as(session, standing)) return true;
    snprintf(session->code, sizeof session->code, "%s", session->resp.code);
    return text_refuse(session->error, sizeof session->error, "%s", session->resp.detail);
}

void prompt_session_close(struct prompt_session *session)
{
    client_resp_close(&session->resp);
    buffer_deinit(&session->selects);
    buffer_deinit(&session->queued);
    explicit_bzero(&session->standing, sizeof session->standing);
}

static void drop(struct prompt_session *session)
{
    client_resp_close(&session->resp);
    session->lost |= session->in_multi || session->watching;
}

/* It has failed in the middle of a command, so the next one is tried first. */
static void give_up_node(struct prompt_session *session)
{
    struct operator_input *input = session->input;
    drop(session);
    operator_next_node(input);
}

/* A single command has no state that its user could miss on the new connection. */
static bool reconnect(
    struct prompt_session *session, const struct standing *standing, const char *why)
{
    if (!connect_as(session, standing)) return false;
    if (!session->quiet_errors) cli_complain("%s; now connected to %s", why, session->resp.node);
    return true;
}

/* The node is cut off from the others, and has certainly applied nothing. */
static bool is_cut_off(const struct client_resp *resp)
{
    return client_resp_said(resp, "CLUSTERDOWN ") || client_resp_said(resp, "TRYAGAIN ");
}

/* Prints what has come unasked, and so finds a connection that has ended meanwhile before anything is put at risk. */
static void catch_up(struct prompt_session *session)
{
    if (!session->resp.open) return;
    enum err err;
    while ((err = client_resp_receive(&session->resp, 0)) == OK) {
        if (session->resp.reply.at[0] != '-')
            (void)print_reply(session, false, false); /* the next reply fails alike */
    }
    if (err != ERR_AGAIN) drop(session);
}

/* Waits as long as the node lives. ERR_AGAIN: Ctrl-C. ERR_CLOSED: resp.detail says why. */
static enum err await(struct prompt_session *session, bool waits)
{
    struct client_resp *resp = &session->resp;
    double silence_s = waits ? WAITING_SILENCE_S : CLIENT_SILENCE_S, since_s = cli_now_s();
    for (bool hangs = false;;) {
        bool last = hangs || *session->interrupted;
        enum err err = client_resp_receive(resp, last ? 0 : SLICE_MS);
        if (err != ERR_AGAIN) return err == OK ? OK : ERR_CLOSED;
        if (last && !hangs) return ERR_AGAIN;
        if (hangs) break;
        if (cli_now_s() - since_s < silence_s) continue;
        hangs = client_node_hangs(resp->login, resp->node, since_s);
        since_s = cli_now_s();
    }
    client_resp_fail(resp, CLIENT_UNKNOWN, "has stopped answering");
    return ERR_CLOSED;
}

/* ---- transactions ---- */

static void end_transaction(struct prompt_session *session)
{
    session->in_multi = session->watching = session->lost = session->spoilt = false;
    buffer_reset(&session->selects, 0);
    buffer_reset(&session->queued, 0);
    session->queued_count = 0;
}

/* A SELECT that has succeeded inside holds on. */
static void note_exec(struct prompt_session *session)
{
    struct bytes rest = session->resp.reply, selects = buffer_view(&session->selects);
    struct answer_piece piece;
    if (!reply_take(&rest, &piece) || piece.type != ANSWER_ARRAY) return;
    while (selects.size > 0 && rest.size > 0) {
        struct bytes bucket = bytes_of_text((const char *)selects.at);
        if (show_skip(&rest).at == NULL && bucket.size > 0)
            text_copy(session->standing.bucket, sizeof session->standing.bucket, bucket);
        selects = bytes_skip(selects, bucket.size + 1);
    }
}

static void note_reply(struct prompt_session *session, const struct errand *errand)
{
    struct client_resp *resp = &session->resp;
    bool refused = resp->reply.at[0] == '-';
    if (session->in_multi) {
        resp_array(&session->queued, errand->count);
        for (size_t i = 0; i < errand->count; i++)
            resp_bulk(&session->queued, errand->words[i]);
        session->queued_count++;
    }
    if (session->in_multi && bytes_equal(resp->reply, bytes_of_text("+QUEUED\r\n"))) {
        char bucket[sizeof session->standing.bucket] = "";
        if (is_among(errand, "select") && errand->count == 2)
            text_copy(bucket, sizeof bucket, errand->words[1]);
        (void)!buffer_append(&session->selects, bucket, strlen(bucket) + 1); /* a few bytes */
        return;
    }
    if (!refused) session->standing = errand->after;
    if (is_among(errand, "exec") && session->in_multi) {
        note_exec(session);
        if (errand->count == 1 || client_resp_said(resp, "EXECABORT ")) end_transaction(session);
    }
    if (refused) return;
    if (is_among(errand, "discard|reset|unwatch")) end_transaction(session);
    session->in_multi |= is_among(errand, "multi");
    session->watching |= is_among(errand, "watch");
}

/* Stands in for the node until the transaction's last command: whoever has pasted or piped it goes on sending. */
static enum session_result refuse_as_lost(
    struct prompt_session *session, const struct errand *errand)
{
    const char *what =
        session->watching ? "the transaction and its WATCH were" : "the transaction was";
    bool ends = is_among(errand, "exec|discard");
    session->in_multi = true;
    if (ends) end_transaction(session);
    return prompt_session_fail(session, "unavailable",
        "%s lost with the connection, and nothing of it is applied; %s", what,
        ends ? "begin it again" : "end it with DISCARD, and begin it again");
}

static bool is_of_lost(const struct prompt_session *session, const struct errand *errand)
{
    return session->lost && (session->in_multi || is_among(errand, "multi")) &&
        !is_among(errand, "reset");
}

enum session_result prompt_session_refuse(struct prompt_session *session, const char *why)
{
    /* a person sees the error, and types the line again */
    session->spoilt |= session->in_multi && !session->interactive;
    return prompt_session_fail(session, "", "%s", why);
}

static enum session_result discard_spoilt(struct prompt_session *session)
{
    if (client_resp_ask(&session->resp, "DISCARD", NULL) != CLIENT_DONE)
        client_resp_close(&session->resp);
    end_transaction(session);
    return prompt_session_fail(
        session, "", "the transaction was discarded, because one of its lines could not be sent");
}

/* ---- commands ---- */

struct bytes prompt_session_docs(struct prompt_session *session)
{
    struct client_resp *resp = &session->resp;
    /* in RESP 3 a push might come in its place */
    if (!resp->open || session->in_multi || session->standing.resp3) return (struct bytes){0};
    if (client_resp_ask(resp, "COMMAND", "DOCS", NULL) == CLIENT_DONE) return resp->reply;
    if (!resp->open) give_up_node(session);
    return (struct bytes){0};
}

/* The connection is given up, which is the only way to make a node stop waiting or sending. */
static enum session_result interrupt(
    struct prompt_session *session, const struct errand *errand, bool streaming)
{
    bool queued = session->in_multi && !is_among(errand, "exec");
    drop(session);
    if (is_among(errand, "exec")) end_transaction(session);
    if (session->interactive) {
        fputc('\n', stderr);
        (void)connect_as(session, &session->standing); /* else the next command tries again */
    }
    session->streamed = streaming;
    if (streaming) return SESSION_DONE;
    if (queued || only_reads(errand)) return prompt_session_fail(session, "", "interrupted");
    return prompt_session_fail(
        session, "unknown", "interrupted; it is not known whether the command was applied");
}

/* Also as an EXECABORT. The word BUSY is not enough: a script can write, and then return an error with it. */
static bool is_refused_as_busy(struct bytes reply)
{
    struct bytes end = bytes_of_text(BUSY_TEXT "\r\n");
    return reply.at[0] == '-' && reply.size > end.size &&
        bytes_equal(bytes_skip(reply, reply.size - end.size), end);
}

/* Begins the transaction again, with the commands so far. Returns whether one of them has got -BUSY. */
static bool queue_again(struct prompt_session *session)
{
    struct client_resp *resp = &session->resp;
    bool is_busy = false;
    ASSERT(session->in_multi && !session->watching); /* DISCARD ends a WATCH */
    (void)client_resp_ask(resp, "DISCARD", NULL); /* a refused EXEC has done that */
    if (client_resp_ask(resp, "MULTI", NULL) != CLIENT_DONE ||
        !client_resp_write(resp, &session->queued))
        client_resp_close(resp);
    for (size_t left = session->queued_count; left > 0 && resp->open; left -= !resp->pushed) {
        if (client_resp_await(resp) != CLIENT_DONE && resp->is_busy) is_busy = true;
    }
    return is_busy;
}

/* Sends a command again that has got -BUSY. False: that reply stands. */
static bool repeat(struct prompt_session *session, const struct errand *errand)
{
    if ((session->in_multi && session->watching) || !client_wait_busy(cli_now_s())) return false;
    while (session->in_multi && queue_again(session) && client_wait_busy(cli_now_s()))
        continue;
    if (!client_resp_send(&session->resp, errand->words, errand->count))
        client_resp_close(&session->resp);
    return true;
}

/* Prints the replies to a command that was sent. ERR_CLOSED: not all have come. ERR_AGAIN, only if it `may_move`:
 * nothing was printed, and another node may do better. */
static enum err take_replies(struct prompt_session *session, const struct errand *errand,
    bool may_move, enum session_result *result_out)
{
    bool streams_now = false,
         pushes = is_among(errand, subscriptions) || is_among(errand, unsubscriptions);
    size_t left = is_among(errand, unsubscriptions) && errand->count > 1 ? errand->count - 1 : 1;
    for (enum err err; (err = await(session, streams_now || may_wait(errand))) != ERR_CLOSED;) {
        if (err == OK && is_refused_as_busy(session->resp.reply) && repeat(session, errand))
            continue;
        if (err == OK) {
            bool own = !session->resp.pushed || pushes, queued = session->in_multi;
            bool of_script = !queued && may_write_and_fail(errand);
            if (may_move && !streams_now && !of_script && is_cut_off(&session->resp))
                return ERR_AGAIN;
            if (own && !streams_now) note_reply(session, errand);
            bool begins = own && !streams_now && !queued && is_among(errand, streams) &&
                session->resp.reply.at[0] != '-';
            if (begins && session->interactive)
                fputs("Reading messages; Ctrl-C ends it.\n", stderr);
            streams_now |= begins;
            *result_out = print_reply(session, own && is_report(errand), of_script);
            if (*result_out != SESSION_DONE || (own && !streams_now && (queued || --left == 0)))
                return OK;
            if (!streams_now || !*session->interrupted) continue;
        }
        *result_out = interrupt(session, errand, streams_now);
        return OK;
    }
    return ERR_CLOSED;
}

/* A node may refuse a long command by its beginning, and close the connection. */
static bool was_refused(struct prompt_session *session)
{
    return client_resp_receive(&session->resp, 0) == OK && session->resp.reply.at[0] == '-';
}

static enum session_result tell_loss(struct prompt_session *session, const struct errand *errand)
{
    const char *detail = session->resp.detail;
    if (only_reads(errand))
        return prompt_session_fail(session, "unreachable", "%s; give the command again", detail);
    if (is_among(errand, "exec")) end_transaction(session);
    return prompt_session_fail(session, "unknown",
        "it is not known whether the %s was applied: %s; check before you repeat it",
        is_among(errand, "exec") ? "transaction" : "command", detail);
}

static enum session_result run(struct prompt_session *session, const struct errand *errand)
{
    struct client_resp *resp = &session->resp;
    /* what waits, or watches one node, would miss something without a word */
    bool repeats = is_among(errand, subscriptions) ||
        (only_reads(errand) && !may_wait(errand) && !is_among(errand, streams));
    char why[CLIENT_DETAIL_SIZE] = "the connection was lost";
    size_t count = session->input->node_count, first = session->input->current, farthest = 0;
    catch_up(session);
    for (size_t tries = 0; !is_of_lost(session, errand); tries++) {
        enum session_result result = SESSION_DONE;
        if (!resp->open && !reconnect(session, &errand->after, why)) {
            (void)prompt_session_fail(session, resp->code, "%s", resp->detail);
            return SESSION_OVER;
        }
        bool sent = client_resp_send(resp, errand->words, errand->count);
        /* once round the list; a transaction cannot leave its node */
        size_t place = (session->input->current + count - first) % count;
        bool may_move = (tries == 0 || place > farthest) && place + 1 < count &&
            !session->in_multi && !session->watching;
        farthest = place;
        enum err err = sent ? take_replies(session, errand, may_move, &result) : ERR_CLOSED;
        if (err == OK) return result;
        if (err == ERR_AGAIN) {
            (void)client_resp_judge(resp); /* for its words */
            memcpy(why, resp->detail, sizeof why);
            give_up_node(session);
            continue;
        }
        if (!sent && was_refused(session)) {
            result = print_reply(session, false, false);
            drop(session);
            return result;
        }
        give_up_node(session);
        bool queued = session->in_multi && !is_among(errand, "exec");
        if (sent && !queued && !repeats) return tell_loss(session, errand);
        if (is_among(errand, subscriptions) && sent) {
            cli_complain(
                "%s; subscribing again, and what is published meanwhile is missed", resp->detail);
        } else if (tries >= count && !session->in_multi) {
            return prompt_session_fail(
                session, "unreachable", "%s; give the command again", resp->detail);
        }
    }
    return refuse_as_lost(session, errand);
}

/* The bucket of the last SELECT in the open transaction; "": it has none. */
static const char *last_select(const struct prompt_session *session)
{
    const char *last = "";
    for (struct bytes rest = buffer_view(&session->selects); rest.size > 0;
        rest = bytes_skip(rest, strlen((const char *)rest.at) + 1)) {
        if (rest.at[0] != '\0') last = (const char *)rest.at;
    }
    return last;
}

enum session_result prompt_session_run(
    struct prompt_session *session, const struct bytes *words, size_t count)
{
    struct errand errand = {words, count, .command = prompt_command(words, count)};
    if (count == 3 && errand.command != NULL && strcmp(errand.command->name, "client|reply") == 0 &&
        !bytes_is_word(words[2], "on")) {
        return prompt_session_fail(
            session, "", "duramen cli waits for every reply, so it cannot switch them off");
    }
    bool execs = is_among(&errand, "exec");
    char bucket[sizeof session->standing.bucket];
    snprintf(bucket, sizeof bucket, "%s", execs ? last_select(session) : "");
    errand.after = standing_after(session, &errand);
    enum session_result result =
        session->spoilt && execs ? discard_spoilt(session) : run(session, &errand);
    explicit_bzero(&errand.after, sizeof errand.after);
    if (result == SESSION_OVER || bucket[0] == '\0' ||
        strcmp(bucket, session->standing.bucket) == 0)
        return result;
    if (result == SESSION_DONE) {
        session->code[0] = '\0';
        snprintf(session->error, sizeof session->error,
            "a watched key has changed, so the transaction and its SELECT did not run");
    }
    return SESSION_DERAILED;
}
