#include "base/check.h"
#include "base/logger.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/busy.h"
#include "exec/dispatch/block.h"
#include "exec/dispatch/follower_read.h"
#include "exec/dispatch/read_phase.h"
#include "modules/acl/users_requests.h"
#include "server/observe/probe.h"
#include "server/redis/batch.h"
#include "server/redis/command.h"
#include "server/redis/readers.h"
#include "server/redis/sentinel.h"
#include "server/redis/session_internal.h"
#include "server/redis/tracking.h"

/* Input. The connection queues parsed commands, and the session runs them for one slice of each turn. A command that
 * cannot run yet stays first in the queue. A paused or blocked session throttles its connection. */

enum {
    RETRIES_NS = 1000000, /* of a turn, for all that were paused */
    /* A slice does not end within a transaction with so few replies: they would leave without that of EXEC. */
    SHORT_MULTI_BYTES = 1 << 10,
    /* An incomplete command of this size is not refused for the input behind it: it may be a MULTI or a SELECT. */
    SHORT_COMMAND_BYTES = 256,
};

void session_wait_for_retry(struct session *session)
{
    session->flags |= SESSION_PAUSED;
    if (!list_is_linked(&session->in_paused))
        list_append(&session->server->paused, &session->in_paused);
}

static void protocol_error(struct session *session, const char *error)
{
    session->server->counters.protocol_errors++;
    log_info("protocol error", "client=%s error=\"%s\"", session->address, error);
    /* the command may only have been too long for a client that could not log in yet */
    if (session->server->op.users_unsure && !session->client.known)
        error = "TRYAGAIN " USERS_UNKNOWN_TEXT;
    op_refuse(&session->client, 0, NULL, error);
    session->flags |= SESSION_CLOSE_AFTER;
    session_mark_dirty(session);
}

static void refuse_skipped(struct session *session)
{
    const struct resp_queue *queue = &session->conn.queue;
    struct bytes name = bytes_of(queue->parser.refused.at, queue->parser.refused.size);
    session->client.limit = LIMIT_CLIENT_MEMORY; /* it sets all limits of the parser */
    session_refuse(session, 1, &name, queue->error);
}

/* It runs no command now. */
static bool stopped(const struct session *session)
{
    enum { STOP = SESSION_PAUSED | SESSION_CLOSE_AFTER | SESSION_CLOSING };
    return session->client.blocked || (session->flags & STOP) != 0;
}

static bool submit_while_busy(struct session *session, uint32_t argc, const struct bytes *argv)
{
    if (session->client.in_flight || session->client.awaits_own) return false;
    if (session->tracker != NULL) session->tracker->taken++;
    if (op_submit_while_busy(&session->client, argc, argv)) return true;
    if (session->tracker != NULL) session->tracker->taken--;
    if (!session->server->long_command.refuses || session->client.blocked ||
        session->client.is_sentinel)
        return false;
    session_refuse(session, argc, argv,
        session->client.known ? "BUSY " BUSY_TEXT : "NOAUTH Authentication required.");
    return true;
}

static bool would_block(const struct session *session, uint32_t argc, const struct bytes *argv)
{
    const struct command *command = command_resolve(argc, argv, NULL);
    return command != NULL && !session->client.multi.is_open &&
        command_may_block(command, argc, argv);
}

/* Submits the first command of the queue. Returns how many commands were taken. */
static uint32_t submit(struct session *session, const struct resp_command *command)
{
    const struct bytes *argv = resp_queue_argv(&session->conn.queue, command);
    uint32_t argc = command->argc;
    if (session->client.is_sentinel && sentinel_refuse_unknown(session, argc, argv)) return 1;
    if (session->server->op.users_unsure && !op_sets_state(&session->client, argc, argv)) {
        session_refuse(session, argc, argv, "TRYAGAIN " USERS_UNKNOWN_TEXT);
        return 1;
    }
    if ((session->flags & SESSION_GAVE_UP) != 0 && would_block(session, argc, argv)) {
        session->flags |= SESSION_CLOSE_AFTER;
        return 1;
    }
    if (session->server->op.busy.is_serving) return submit_while_busy(session, argc, argv);
    const struct user *user = session->client.user;
    bool done, limited = user != NULL && (user != session->seat.user || user->acl->rate_max != 0);
    if (limited && session->client.retry == RETRY_NONE &&
        !session_admit(session, argc, argv, &done))
        return done;
    if (session->tracker != NULL) return tracking_submit(session, argc, argv, command->size);
    session->client.runs_singly = limited;
    return op_submit_queued(&session->client, &session->conn.queue);
}

/* Reads that wait for a ReadIndex round are prefetched after the wait. */
static bool is_time_to_prefetch(const struct session *session, bool has_parsed)
{
    const struct op_client *client = &session->client;
    if (session->server->op.busy.is_serving || client->phase_job != 0) return false;
    if (client->retry == RETRY_READ_INDEX) return true;
    return has_parsed && !follower_read_will_wait(client, &session->conn.queue);
}

/* Runs queued commands for about `most_ns`, which includes the estimated cost of their arguments. */
static void run_commands(struct session *session, uint64_t most_ns)
{
    struct server *server = session->server;
    struct resp_queue *queue = &session->conn.queue;
    for (bool is_first = true; queue->input.size > 0 && !stopped(session); is_first = false) {
        if (session_output_crowded(session)) {
            session_wait_for_retry(session);
            break;
        }
        bool finishes_multi = session->open_bytes > 0 && session->open_bytes < SHORT_MULTI_BYTES;
        if (session->client.ran_ns + session->share.weight_ns >= most_ns && !finishes_multi &&
            read_phase_unused_ns(&session->client) == 0) {
            session_wait_for_retry(session);
            loop_wake(server->loop); /* on with it when others have had their turn */
            break;
        }
        if (server->op.users_unsure && users_state(&server->op) == USERS_AWAITED) {
            session_wait_for_retry(session);
            break;
        }
        if (!session->client.known) session_log_in(session);
        if (session->pushes.size > 0) session_take_pushes(session);
        bool parses = queue->next == queue->end;
        const struct resp_command *command =
            resp_queue_first(queue, &server->limits[session->client.known]);
        if (command == NULL) return;
        if ((parses || is_first) && server->op.phases != NULL && readers_join(session)) return;
        if (is_time_to_prefetch(session, parses)) batch_prefetch_own(session);
        switch (command->result) {
        case RESP_COMMAND:
            share_add_command(&session->share, command->argc);
            if (command->argc == 0) break;
            uint32_t taken = submit(session, command);
            if (taken == 0) {
                session_wait_for_retry(session);
                return;
            }
            server->counters.asked += taken;
            session->commands += taken;
            for (; taken > 1; taken--)
                resp_queue_pop(queue);
            if (!session->client.known) resp_queue_rewind(queue); /* it may have logged out */
            break;
        case RESP_REFUSED:
            refuse_skipped(session);
            break;
        case RESP_ERROR:
            protocol_error(session, queue->error);
            resp_queue_deinit(queue);
            return;
        case RESP_FOREIGN:
            server->counters.protocol_errors++;
            log_warn("HTTP was sent to the RESP port; the connection was closed", "client=%s",
                session->address);
            session_close(session);
            return;
        case RESP_MORE:
            UNREACHABLE();
        }
        resp_queue_pop(queue);
    }
}

static bool awaits_large_command(const struct session *session)
{
    const struct op_client *client = &session->client;
    return session->share.large_weight_ns != 0 &&
        (client->awaits_own || client->in_flight || client->blocked);
}

void session_throttle_after_reply(struct session *session)
{
    const struct op_client *client = &session->client;
    if (session->share.large_weight_ns == 0 || awaits_large_command(session)) return;
    bool has_run = !client->multi.is_open && client->retry == RETRY_NONE;
    if (has_run) share_note_reply(session->server, &session->share);
}

/* Runs queued commands within the session's fair share: all deliveries of one turn have one slice together. */
static void run_slice(struct session *session)
{
    struct server *server = session->server;
    session_throttle_after_reply(session);
    if (awaits_large_command(session) || share_rests(server, &session->share)) {
        session_wait_for_retry(session);
        return;
    }
    if (session->turn != server->op.turn) session->turn_ns = 0;
    session->turn = server->op.turn;
    uint64_t slice_ns = share_slice_ns(server, session->client.id);
    uint64_t left_ns = slice_ns > session->turn_ns ? slice_ns - session->turn_ns : 0;
    session->client.ran_ns = 0;
    share_begin(server, &session->share);
    if (session->client.phase_job != 0)
        share_add_phase(&session->share, read_phase_unused_ns(&session->client));
    server->op.lap_ns = op_clock_ns(&server->op);
    run_commands(session, left_ns);
    server->op.lap_ns = 0;
    share_end(server, &session->share, session->client.ran_ns);
    session->turn_ns += session->client.ran_ns + session->share.weight_ns;
}

bool session_save_input(struct session *session)
{
    if (resp_queue_save(&session->conn.queue)) return true;
    log_error("no memory for a client's command, so it was disconnected; check the machine's "
              "free memory",
        "client=%s", session->address);
    session_close(session);
    return false;
}

/* Runs what can run now, and saves the rest of the input for later. */
static void run_input(struct session *session)
{
    struct resp_queue *queue = &session->conn.queue;
    /* a command that resumes its own client must not start a second run, in which it would be first again */
    if ((session->flags & SESSION_RUNNING) != 0) return;
    session->flags |= SESSION_RUNNING;
    if (queue->input.size > 0 && !stopped(session)) run_slice(session);
    session->flags &= ~(uint32_t)SESSION_RUNNING;
    (void)session_save_input(session);
}

static void note_activity(struct session *session)
{
    struct server *server = session->server;
    session->last_ns = server->now_ns;
    if (server->active_session == session->client.id) return;
    server->active_session = session->client.id;
    server->other_active_ns = server->now_ns;
}

/* after input was taken: what follows from the flags it left */
void session_settle(struct session *session)
{
    op_client_flush(&session->client);
    if (!session->server->paces_input || stopped(session)) {
        session_end_upload(session);
    } else if (!session_may_receive(session)) {
        session_wait_for_retry(session);
    }
    bool waits = session->client.blocked || (session->flags & SESSION_PAUSED) != 0;
    /* the end of a connection comes behind its bytes, and nothing is to be popped for one that has ended */
    if (waits && block_waits(&session->client)) waits = !clients_have_plenty(session->server);
    if (waits && (session->flags & SESSION_READS_AHEAD) != 0)
        waits = pool_room(&session->server->pool) <= CLIENT_LITTLE;
    size_t most = CLIENT_LITTLE;
    if (session->server->paces_input)
        most = session->client.blocked ? clients_allowance(session->server) : 0;
    conn_throttle(&session->conn, waits, most);
    if ((session->flags & (SESSION_CLOSE_AFTER | SESSION_ENDED)) != 0) session_mark_dirty(session);
    session_account(session);
    if (!session->client.known) session_limit_strangers(session);
}

void session_take_input(struct session *session)
{
    run_input(session);
    session_settle(session);
    if (session_has_answered(session))
        session->asked_ns = 0; /* a part of a command: the rest is awaited */
}

/* A client that sends QUIT because a long command delays its reply is about to disconnect. */
static void end_wait_on_quit(struct session *session)
{
    struct resp_queue *queue = &session->conn.queue;
    if (!block_is_delayed(&session->client)) return;
    const struct resp_command *next = resp_queue_first(queue, &session->server->limits[true]);
    if (next != NULL && next->result == RESP_COMMAND && next->argc > 0 &&
        bytes_is_word(resp_queue_argv(queue, next)[0], "quit"))
        (void)block_end(&session->client, BLOCK_TIMES_OUT);
}

void session_on_input(struct conn *conn, size_t size, bool probed)
{
    struct session *session = session_of(conn);
    struct server *server = session->server;
    server->counters.net_in += size;
    session->in_total += size;
    note_activity(session);
    if ((session->flags & (SESSION_CLOSE_AFTER | SESSION_CLOSING)) != 0) {
        resp_queue_deinit(&conn->queue);
        return;
    }
    if (probed) {
        session->client.is_cli = true;
        struct answer answer = client_answer(&session->client);
        answer_error(&answer, ANSWER_WRONG, "unknown command 'PROBE'%s",
            node_is_delayed(server->node) ? "; " PROBE_BUSY : "");
        session_replied(session, 0);
    }
    if (session->asked_ns == 0) session->asked_ns = server->now_ns;
    if (client_over_budget(&session->client, conn->queue.input.size) && !stopped(session) &&
        conn->queue.parser.scanned + conn->queue.parser.total > SHORT_COMMAND_BYTES &&
        resp_queue_refuse_incomplete(&conn->queue, "OOM " OVER_BUDGET))
        server->op.throttled++;
    if (session->client.blocked) end_wait_on_quit(session);
    if (!stopped(session) && !server->op.busy.is_serving && batch_join(session)) return;
    batch_run(server); /* those came first */
    session_take_input(session);
}

/* If it waits for keys, nothing more is popped for it, and what it has sent behind that command is not run. Neither is
 * a command that CLIENT PAUSE holds. */
void session_abandon_wait(struct session *session)
{
    struct op_client *client = &session->client;
    if (!pause_abandon(client) && !block_end(client, BLOCK_ABANDONED)) return;
    session->flags |= SESSION_CLOSE_AFTER;
    session_mark_dirty(session);
}

void session_on_end(struct conn *conn)
{
    struct session *session = session_of(conn);
    batch_run(session->server);
    session->flags |= SESSION_ENDED;
    if (node_is_delayed(session->server->node)) session->flags |= SESSION_GAVE_UP;
    auth_hurry(session->server, &session->auth);
    session_abandon_wait(session);
    session_mark_dirty(session);
}

/* Runs commands again after a pause. */
void session_continue(struct session *session)
{
    if ((session->flags & SESSION_CLOSING) != 0) return;
    if ((session->flags & SESSION_ENDED) != 0) session_abandon_wait(session);
    session->flags &= ~(uint32_t)SESSION_PAUSED;
    list_remove(&session->in_paused);
    run_input(session);
    session_settle(session);
}

void sessions_run_readers(struct server *server)
{
    if (server->readers.count == 0) return;
    readers_run(server);
    for (struct op_client *client; (client = read_phase_next_client(&server->op)) != NULL;) {
        struct session *session = session_of_client(client);
        list_remove(&session->in_paused);
        session_continue(session);
    }
}

void sessions_retry(struct server *server)
{
    sessions_pace_input(server);
    if (server->paused.count == 0) return;
    uint64_t until_ns = op_clock_ns(&server->op) + RETRIES_NS;
    /* each once: those that must wait on go to the end of the list */
    for (size_t left = server->paused.count; left > 0 && server->paused.count > 0; left--) {
        struct session *session = LIST_HEAD_OF(&server->paused, struct session, in_paused);
        list_remove(&session->in_paused);
        if (!node_has_read(server->node, session->client.disk_read) ||
            follower_read_waits(&session->client)) {
            list_append(&server->paused, &session->in_paused);
            continue;
        }
        session_continue(session);
        if (session->turn_ns > 0 && left > 1 && op_clock_ns(&server->op) > until_ns) {
            loop_wake(server->loop);
            return;
        }
    }
}

bool session_may_nest(struct conn *conn)
{
    const struct session *session = session_of(conn);
    const struct op_client *client = &session->client;
    bool borrows_input = conn->queue.input.size != buffer_view(&conn->queue.saved).size;
    return (session->flags & SESSION_RUNNING) == 0 && !borrows_input && !client->blocked &&
        !client->in_flight && !client->awaits_own && client->listens == 0;
}

void sessions_serve_while_busy(struct server *server)
{
    LIST_EACH (&server->batch, struct session, in_batch, session) {
        list_remove(&session->in_batch);
        session_wait_for_retry(session);
    }
    LIST_EACH (&server->readers, struct session, in_paused, session)
        list_move_last(&server->paused, &session->in_paused);
    for (size_t left = server->paused.count; left > 0 && server->paused.count > 0; left--) {
        struct session *session = LIST_HEAD_OF(&server->paused, struct session, in_paused);
        list_move_last(&server->paused, &session->in_paused);
        if (!session_may_nest(&session->conn)) continue;
        session->turn_ns = 0; /* the turn does not end, so each pass is a new slice */
        session_continue(session);
    }
    LIST_EACH (&server->dirty, struct session, in_dirty, session) {
        if (session_may_nest(&session->conn)) session_flush(session, server->now_ns);
    }
}

/* The end of a connection may still be behind unread input, or with an I/O thread. */
void sessions_find_closed(struct server *server)
{
    LIST_EACH (&server->sessions, struct session, link, session) {
        if (!stopped(session) || !loop_peer_has_closed(&session->conn.stream)) continue;
        session->flags |= SESSION_GAVE_UP;
        session_abandon_wait(session);
    }
}
