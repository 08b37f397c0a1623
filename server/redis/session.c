#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "cluster/node/prefetch.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/block.h"
#include "modules/acl/users_requests.h"
#include "modules/changefeed/changefeed.h"
#include "server/redis/batch.h"
#include "server/redis/command.h"
#include "server/redis/tracking.h"
#include "server/security/audit_commands.h"

/* RESP clients.
 *
 * Input. The connection queues parsed commands, and the session runs them for one slice of each turn. A command that
 * cannot run yet stays first in the queue. A paused or blocked session throttles its connection.
 *
 * Output. Replies are appended to `out` in order. out_total counts all bytes ever appended,
 * out_released how many of them may leave, out_given how many the connection has. A reply that waits
 * for a ticket gets an entry in the ring `held`: bytes up to its `end` are released when the ticket is
 * done. A reply that waits for nothing, but stands behind one that does, gets one too: the client sees replies in
 * the order of its commands. Ranges commit independently of each other, so each ticket is asked for by itself;
 * an entry whose outcome will never be known, or whose answer could not be confirmed, is replaced by errors when it
 * comes to the front.
 *
 *     given <= released <= total,  held ends ascend,  held empty => released == total
 *
 * Transactions. EXEC's reply takes those of MULTI and the queued commands with it, as far as they have not left before
 * EXEC came. A client that has some of them when its connection breaks cannot send the transaction again as it would
 * if it had none: libraries report an error of their own. What stands before the transaction does not wait for it.
 *
 * Sending. A session with released output is in the list `dirty`; at the end of the turn each gives all it
 * may to its connection as one send. While that is out, `out` fills for the next: the two buffers take turns.
 *
 * Pushes. They collect in `pushes`, since a reply may be half written, and join `out` as a reply that waits for nothing
 * does: before the next command is run, or at the end of the turn. Who is too far behind with them is disconnected.
 *
 * Memory. client_bytes adds up all buffers of all sessions. No reply is longer than the output limit (the dispatcher
 * makes it an error, before anything is changed), and no command is run while half of that is waiting: so there
 * is a bound for a peer that does not read, and one that reads is never cut off. The former is dropped when it has
 * not taken a byte for STALLED_MAX_S.
 * Over the budget for all clients, commands that are half here and big are refused (their bytes are
 * skipped as they come), and sessions with more than CLIENT_LITTLE of output wait until it is taken.
 *
 * Strangers. Who has not given the password has a small budget of its own (stranger_bytes), so that nobody else is
 * refused anything because of them. A command that comes whole, as a login does, needs nothing of it. When
 * it is used up, those who have been strangers for longest and hold more than a login needs are disconnected. */

enum {
    ARGUMENT_NS = 200, /* what one costs beside the run of its command, here or on other nodes */
    RETRIES_NS = 1000000, /* of a turn, for all that were paused */
    OUT_UNAUTHENTICATED = 4 << 10,
    /* A slice does not end within a transaction with so few replies: they would leave without that of EXEC. */
    SHORT_MULTI_BYTES = 1 << 10,
    STALLED_MAX_S = 5,
    UNAUTHENTICATED_MAX_S = 10,
    VISITS = 10, /* ticks in which sessions_tick() gets around */
};

static void session_release(struct session *session);
static void session_continue(struct session *session);

static struct session *session_of(struct conn *conn)
{
    return CONTAINER_OF(conn, struct session, conn);
}

/* Puts a session first in one of the server's lists, unless it is there. */
static void enlist(struct list *list, struct list_link *link)
{
    if (!list_is_linked(link)) list_prepend(list, link);
}

/* ---- memory ---- */

/* Adds to the memory that it is known to use, between two accounts; modulo 2^64: may be less. */
static void session_count(struct session *session, uint64_t bytes)
{
    session->counted_bytes += bytes;
    *session->counted_in += bytes;
}

static void account(struct session *session)
{
    struct server *server = session->server;
    ASSERT(session->client.awaits_own == (session->held.count > 0));
    if (!list_is_linked(&session->in_visited)) list_append(&server->visited, &session->in_visited);
    bool stranger = !session->client.known;
    uint64_t *counted_in = stranger ? &server->stranger_bytes : &server->client_bytes;
    if (counted_in != session->counted_in) {
        if (session->counted_in != NULL) *session->counted_in -= session->counted_bytes;
        session->counted_in = counted_in;
        session->counted_bytes = 0;
        list_remove(&session->in_strangers);
        if (stranger && (session->flags & SESSION_CLOSING) == 0)
            list_prepend(&server->strangers, &session->in_strangers);
    }
    uint64_t bytes = sizeof *session + conn_memory(&session->conn) + session->out.capacity +
        session->pushes.capacity + session->held.capacity * sizeof(struct held) +
        op_client_bytes(&session->client);
    session_count(session, bytes - session->counted_bytes);
}

/* A login with TLS needs the memory of that, too: up to half of all that clients may have. */
static bool holds_more_than_a_login(const struct session *session)
{
    const struct server *server = session->server;
    bool room = server->stranger_bytes <= server->config.client_memory / 2;
    size_t tls = room ? loop_stream_bytes(&session->conn.stream) : 0;
    return session->counted_bytes > sizeof *session + STRANGER_LITTLE + tls;
}

/* This stranger may have got more memory. A quarter of the budget is freed at a time, so that the search is rare. */
static void limit_strangers(const struct session *grown)
{
    struct server *server = grown->server;
    uint64_t budget = strangers_budget(server), held = 0;
    if (server->stranger_bytes <= budget || !holds_more_than_a_login(grown)) return;
    LIST_EACH (&server->strangers, struct session, in_strangers, session) {
        if (!holds_more_than_a_login(session)) continue;
        held += session->counted_bytes;
        if (held <= budget / 4 * 3 || session == grown) continue;
        server->counters.connections_rejected++;
        session_close(session);
    }
}

/* so much output waits for the peer that no further command is run for it */
static bool output_crowded(const struct session *session)
{
    uint64_t bytes = session_output_bytes(session);
    if (!session->client.known) return bytes > OUT_UNAUTHENTICATED;
    if (bytes <= CLIENT_LITTLE) return false;
    return bytes > session->server->config.output_limit / 2 || clients_over_budget(session->server);
}

static void drop_slow_reader(struct session *session)
{
    session->server->counters.slow_readers++;
    log_warn("a client that does not read its replies was disconnected",
        "client=%s id=%llu waiting_bytes=%llu", session->address,
        (unsigned long long)session->client.id, (unsigned long long)session_output_bytes(session));
    session_close(session);
}

/* ---- output ---- */

static void mark_dirty(struct session *session)
{
    enlist(&session->server->dirty, &session->in_dirty);
}

static struct held *held_last(const struct session *session)
{
    return RING_LAST(&session->held);
}

static uint64_t held_end(const struct session *session)
{
    const struct held *last = held_last(session);
    return last == NULL ? session->out_released : last->end;
}

/* One more entry of the ring, or the last one if that waits for the same. */
static bool hold(struct session *session, ticket_t ticket, uint64_t end)
{
    /* CLIENT REPLY OFF leaves no bytes, but what was written is still to be seen by what follows */
    uint32_t replies = end > held_end(session);
    if (replies == 0 && ticket == 0) return true;
    struct held *last = held_last(session);
    if (last != NULL && last->ticket == ticket) {
        last->end = end;
        last->replies += replies;
        return true;
    }
    struct held *added = RING_ADD(&session->held);
    if (added == NULL) return false;
    *added = (struct held){
        .end = end, .ticket = ticket, .replies = replies, .joined = session->open_bytes};
    enlist(&session->server->held, &session->in_held);
    session->client.awaits_own = true;
    return true;
}

/* The command just run has appended its reply, which waits for `ticket` (0: for nothing of its own). */
static void replied(struct session *session, ticket_t ticket)
{
    struct server *server = session->server;
    uint64_t total = session->out_given + (session->out.size - session->out.head);
    session->out_total = total;
    if (session->out.failed) {
        log_error("no memory for a reply, so the client was disconnected; check the machine's free "
                  "memory",
            "client=%s", session->address);
        session_close(session);
        return;
    }
    enum ticket_state state = ticket == 0 ? TICKET_DONE : node_ticket(server->node, ticket);
    if (state == TICKET_DONE && session->held.count == 0) {
        session->out_released = total;
        mark_dirty(session);
    } else if (!hold(session, state == TICKET_DONE ? 0 : ticket, total)) {
        session_close(session);
        return;
    }
    if (state == TICKET_UNKNOWN || state == TICKET_REFUSED) session_release(session);
}

/* Between two replies. */
static void take_pushes(struct session *session)
{
    struct buffer *out = &session->out, *pushes = &session->pushes;
    size_t size = pushes->size;
    ASSERT(session->out_total == session->out_given + buffer_view(out).size || out->failed ||
        (session->flags & SESSION_CLOSING) != 0);
    if (out->size == out->head && !out->failed) {
        struct buffer empty = *out;
        *out = *pushes;
        *pushes = empty;
    } else {
        (void)!buffer_append(out, pushes->at, size); /* out->failed */
    }
    buffer_reset(pushes, CONN_BUFFER_KEEP);
    replied(session, 0);
    if (session->client.in_multi) session->open_bytes += size;
}

/* What stands first in the ring is not to be told: errors take the place of its replies. */
static bool replace_front(struct session *session, enum ticket_state state)
{
    enum answer_error error = state == TICKET_UNKNOWN ? ANSWER_UNKNOWN : ANSWER_UNAVAILABLE;
    const char *text = state == TICKET_UNKNOWN
        ? "the outcome is not known: the write may or may not have been applied"
        : "the answer could not be confirmed by a majority; nothing was changed";
    struct held *front = RING_FIRST(&session->held);
    struct buffer errors = {0};
    struct buffer *out = &session->out;
    struct answer answer = {.format = resp_format(session->client.dialect), .out = &errors};
    for (uint32_t i = 0; i < front->replies; i++)
        answer_error(&answer, error, "%s", text);
    session->server->counters.errors += front->replies;
    size_t place = (size_t)(session->out_released - session->out_given);
    size_t old = (size_t)(front->end - session->out_released);
    size_t rest = out->size - out->head - place - old;
    struct bytes fresh = buffer_view(&errors);
    bool room = !errors.failed;
    if (room && fresh.size > old) room = buffer_reserve(out, fresh.size - old) != NULL;
    if (room) {
        uint8_t *at = out->at + out->head + place;
        memmove(at + fresh.size, at + old, rest);
        if (fresh.size > 0) memcpy(at, fresh.at, fresh.size);
        out->size = out->head + place + fresh.size + rest;
        uint64_t change = (uint64_t)fresh.size - old; /* modulo 2^64: may be less */
        session->out_total += change;
        for (size_t i = 0; i < session->held.count; i++)
            RING_AT(&session->held, i)->end += change;
    }
    buffer_deinit(&errors);
    return room;
}

/* Releases what waits no more and hands it to the loop; replies that came to nothing become errors. */
static void session_release(struct session *session)
{
    size_t before = session->held.count;
    while (session->held.count > 0) {
        ticket_t ticket = RING_FIRST(&session->held)->ticket;
        enum ticket_state state =
            ticket == 0 ? TICKET_DONE : node_ticket(session->server->node, ticket);
        if (state == TICKET_WAITING) break;
        if (state != TICKET_DONE && !replace_front(session, state)) {
            session_close(session);
            return;
        }
        session->out_released = RING_FIRST(&session->held)->end;
        RING_DROP(&session->held);
        session->client.awaits_own = session->held.count > 0;
    }
    if (session->held.count == before) return;
    if (session->held.count == 0) {
        ASSERT(session->out_released == session->out_total);
        list_remove(&session->in_held);
        /* its next command may have waited for that */
        if ((session->flags & SESSION_PAUSED) != 0) loop_wake(session->server->loop);
    }
    mark_dirty(session);
}

void sessions_on_tickets(struct server *server)
{
    LIST_EACH (&server->held, struct session, in_held, session)
        session_release(session);
}

/* everything the peer will ever get from us is out */
static bool finished(const struct session *session)
{
    /* what others were asked for is still to be answered */
    bool waits = (session->flags & SESSION_ENDED) == 0 || !client_waits_long(&session->client);
    bool asked = (session->client.blocked && waits) || session->client.in_flight;
    bool last = !asked &&
        ((session->flags & SESSION_CLOSE_AFTER) != 0 ||
            ((session->flags & SESSION_ENDED) != 0 && (session->flags & SESSION_PAUSED) == 0));
    return last && session->held.count == 0 && session->out.size == session->out.head &&
        !loop_sending(&session->conn.stream);
}

/* It owes the client nothing that it could have told. */
static bool has_answered(const struct session *session)
{
    return session->out_total == session->out_given && !session->client.blocked &&
        !session->client.in_flight && (session->flags & SESSION_PAUSED) == 0;
}

/* All that came together is answered: that took so long. */
static void note_answered(struct session *session, uint64_t now_ns)
{
    if (session->asked_ns == 0 || !has_answered(session)) return;
    histogram_record(&session->server->report.answers_ns, now_ns - session->asked_ns);
    session->asked_ns = 0;
}

/* How many of the released bytes may leave without the reply to an EXEC that is not yet done. */
static size_t output_ready(const struct session *session)
{
    const struct held *front = RING_FIRST(&session->held);
    bool exec_is_away = session->client.in_multi && session->client.blocked;
    uint64_t released = session->out_released - session->out_given, joined = 0;
    if (session->client.withheld) return 0;
    if (front != NULL) {
        joined = front->joined;
    } else if (exec_is_away) {
        joined = session->open_bytes;
    }
    return released > joined ? (size_t)(released - joined) : 0;
}

static void give_output(struct session *session)
{
    size_t size;
    while (!loop_sending(&session->conn.stream) && (size = output_ready(session)) > 0) {
        if (!conn_send(&session->conn, &session->out, size)) {
            session_close(session);
            return;
        }
        session->out_given += size;
        session->server->counters.net_out += size;
    }
}

static void on_sent(struct conn *conn)
{
    struct session *session = session_of(conn);
    account(session);
    if (session->client.listens > 0) changefeed_on_sent(&session->client);
    if (session->out_released > session->out_given ||
        (session->flags & (SESSION_CLOSE_AFTER | SESSION_ENDED)) != 0) {
        mark_dirty(session);
    }
    if ((session->flags & SESSION_PAUSED) != 0 && !output_crowded(session))
        session_continue(session);
}

void sessions_turn_end(struct server *server)
{
    struct session *session;
    if (server->tracking != NULL) tracking_turn_end(server);
    if (server->dirty.count == 0) return;
    uint64_t now_ns = server->io.clock.monotonic_ns(server->io.clock.ctx);
    while ((session = LIST_HEAD_OF(&server->dirty, struct session, in_dirty)) != NULL) {
        if (session->pushes.size > 0) take_pushes(session);
        list_remove(&session->in_dirty);
        if ((session->flags & SESSION_CLOSING) != 0) continue;
        give_output(session);
        note_answered(session, now_ns);
        if (finished(session)) session_close(session);
        account(session);
    }
}

/* ---- input ---- */

static void wait_for_retry(struct session *session)
{
    session->flags |= SESSION_PAUSED;
    if (!list_is_linked(&session->in_paused))
        list_append(&session->server->paused, &session->in_paused);
}

static void protocol_error(struct session *session, const char *error)
{
    session->server->counters.protocol_errors++;
    log_info("protocol error", "client=%s error=\"%s\"", session->address, error);
    op_refuse(&session->client, 0, NULL, error);
    session->flags |= SESSION_CLOSE_AFTER;
    mark_dirty(session);
}

/* It runs no command now. */
static bool stopped(const struct session *session)
{
    enum { STOP = SESSION_PAUSED | SESSION_CLOSE_AFTER | SESSION_CLOSING };
    return session->client.blocked || (session->flags & STOP) != 0;
}

/* Submits the first command of the queue. Returns how many commands were taken. */
static uint32_t submit(struct session *session, const struct resp_command *command)
{
    const struct bytes *argv = resp_queue_argv(&session->conn.queue, command);
    uint32_t argc = command->argc;
    if (session->server->op.users_unsure && !op_sets_state(&session->client, argc, argv)) {
        session_refuse(session, argc, argv, "TRYAGAIN " USERS_UNKNOWN_TEXT);
        return 1;
    }
    const struct user *user = session->client.user;
    bool done, limited = user != NULL && (user != session->seat.user || user->acl->rate_max != 0);
    if (limited && !session->client.comes_again && !session_admit(session, argc, argv, &done))
        return done;
    if (session->tracker != NULL) return tracking_submit(session, argc, argv, command->size);
    return limited ? op_submit(&session->client, argc, argv, command->size)
                   : op_submit_queued(&session->client, &session->conn.queue);
}

/* Runs queued commands for about `most_ns`, and adds the estimated cost of their arguments to *weight_ns. */
static void run_commands(struct session *session, uint64_t most_ns, uint64_t *weight_ns)
{
    struct server *server = session->server;
    struct resp_queue *queue = &session->conn.queue;
    while (queue->input.size > 0 && !stopped(session)) {
        if (output_crowded(session)) {
            wait_for_retry(session);
            break;
        }
        bool finishes_multi = session->open_bytes > 0 && session->open_bytes < SHORT_MULTI_BYTES;
        if (session->client.ran_ns + *weight_ns >= most_ns && !finishes_multi) {
            wait_for_retry(session);
            loop_wake(server->loop); /* on with it when others have had their turn */
            break;
        }
        if (server->op.users_unsure && users_state(&server->op) == USERS_AWAITED) {
            wait_for_retry(session);
            break;
        }
        if (!session->client.known) session_log_in(session);
        if (session->pushes.size > 0) take_pushes(session);
        bool parses = queue->next == queue->end;
        const struct resp_command *command =
            resp_queue_first(queue, &server->limits[session->client.known]);
        if (command == NULL) return;
        if (parses) batch_prefetch_own(session);
        switch (command->result) {
        case RESP_COMMAND:
            *weight_ns += (command->argc + 1) * (uint64_t)ARGUMENT_NS;
            if (command->argc == 0) break;
            uint32_t taken = submit(session, command);
            if (taken == 0) {
                wait_for_retry(session);
                return;
            }
            server->counters.asked += taken;
            session->commands += taken;
            for (; taken > 1; taken--)
                resp_queue_pop(queue);
            if (!session->client.known) resp_queue_rewind(queue); /* it may have logged out */
            break;
        case RESP_REFUSED:
            session_refuse(session, 0, NULL, queue->error);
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

/* Runs queued commands within the session's fair share: all deliveries of one turn have one slice together. */
static void run_slice(struct session *session)
{
    struct server *server = session->server;
    if (share_rests(server, &session->share)) {
        wait_for_retry(session);
        return;
    }
    if (session->turn != server->op.turn) session->turn_ns = 0;
    session->turn = server->op.turn;
    uint64_t slice_ns = share_slice_ns(server, session->client.id), weight_ns = 0;
    uint64_t left_ns = slice_ns > session->turn_ns ? slice_ns - session->turn_ns : 0;
    session->client.ran_ns = 0;
    share_begin(server, &session->share);
    server->op.lap_ns = op_clock_ns(&server->op);
    run_commands(session, left_ns, &weight_ns);
    server->op.lap_ns = 0;
    share_end(server, &session->share, session->client.ran_ns + weight_ns, weight_ns);
    session->turn_ns += session->client.ran_ns + weight_ns;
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
static void settle(struct session *session)
{
    op_client_flush(&session->client);
    bool waits = session->client.blocked || (session->flags & SESSION_PAUSED) != 0;
    /* the end of a connection comes behind its bytes, and nothing is to be popped for one that has ended */
    if (waits && block_waits(&session->client)) waits = !clients_have_plenty(session->server);
    conn_throttle(&session->conn, waits);
    if ((session->flags & (SESSION_CLOSE_AFTER | SESSION_ENDED)) != 0) mark_dirty(session);
    account(session);
    if (!session->client.known) limit_strangers(session);
}

void session_take_input(struct session *session)
{
    run_input(session);
    settle(session);
    if (has_answered(session)) session->asked_ns = 0; /* a part of a command: the rest is awaited */
}

static void on_input(struct conn *conn, size_t size, bool probed)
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
        struct answer answer = client_answer(&session->client);
        answer_error(&answer, ANSWER_WRONG, "unknown command 'PROBE'");
        replied(session, 0);
    }
    if (session->asked_ns == 0) session->asked_ns = server->now_ns;
    if (client_over_budget(&session->client, conn->queue.input.size) && !stopped(session) &&
        resp_queue_refuse_incomplete(&conn->queue, "OOM " OVER_BUDGET))
        server->op.throttled++;
    if (!stopped(session) && batch_join(session)) return;
    batch_run(server); /* those came first */
    session_take_input(session);
}

/* If it waits for keys, nothing more is popped for it, and what it has sent behind that command is not run. Neither is
 * a command that CLIENT PAUSE holds. */
static void abandon_wait(struct session *session)
{
    struct op_client *client = &session->client;
    if (!pause_abandon(client) && !block_end(client, BLOCK_ABANDONED)) return;
    session->flags |= SESSION_CLOSE_AFTER;
    mark_dirty(session);
}

static void on_end(struct conn *conn)
{
    struct session *session = session_of(conn);
    batch_run(session->server);
    session->flags |= SESSION_ENDED;
    auth_hurry(session->server, &session->auth);
    abandon_wait(session);
    mark_dirty(session);
}

/* Runs commands again after a pause. */
static void session_continue(struct session *session)
{
    if ((session->flags & SESSION_CLOSING) != 0) return;
    if ((session->flags & SESSION_ENDED) != 0) abandon_wait(session);
    session->flags &= ~(uint32_t)SESSION_PAUSED;
    list_remove(&session->in_paused);
    run_input(session);
    settle(session);
}

void sessions_retry(struct server *server)
{
    if (server->paused.count == 0) return;
    uint64_t until_ns = op_clock_ns(&server->op) + RETRIES_NS;
    /* each once: those that must wait on go to the end of the list */
    for (size_t left = server->paused.count; left > 0 && server->paused.count > 0; left--) {
        struct session *session = LIST_HEAD_OF(&server->paused, struct session, in_paused);
        list_remove(&session->in_paused);
        if (!node_has_read(server->node, session->client.disk_read)) {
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

/* ---- life ---- */

static void on_closed(struct conn *conn)
{
    struct session *session = session_of(conn);
    batch_run(session->server);
    conn_deinit(conn);
    session->flags |= SESSION_CLOSING;
    session->client.closing = true; /* after an error the loop has closed it, not session_close() */
    seat_leave(&session->seat);
    auth_cancel(&session->auth);
    list_remove(&session->in_visited);
    list_remove(&session->link);
    list_remove(&session->in_held);
    list_remove(&session->in_dirty);
    list_remove(&session->in_paused);
    list_remove(&session->in_strangers);
    connection_reset(session);
    session_count(session, 0 - session->counted_bytes);
    if (session->server->audit != NULL) audit_abandoned(session->server, &session->client);
    op_client_close(&session->client);
    buffer_deinit(&session->out);
    buffer_deinit(&session->pushes);
    free(session->held.at);
    free(session);
}

static const struct conn_ops conn_ops = {
    .on_input = on_input,
    .on_end = on_end,
    .on_sent = on_sent,
    .on_closed = on_closed,
};

/* ---- the door of operations ---- */

static void on_answered(struct op_client *client, size_t before, ticket_t ticket)
{
    struct session *session = session_of_client(client);
    uint32_t flags = session->flags;
    if (session->server->audit != NULL) audit_answered(session->server, client, before);
    if ((flags & (SESSION_REPLY_OFF | SESSION_REPLY_SKIP | SESSION_REPLY_SKIP_NEXT)) != 0) {
        if ((flags & (SESSION_REPLY_OFF | SESSION_REPLY_SKIP)) != 0)
            session->out.size = session->out.head + before;
        flags &= ~(uint32_t)SESSION_REPLY_SKIP;
        if ((flags & SESSION_REPLY_SKIP_NEXT) != 0) flags |= SESSION_REPLY_SKIP;
        session->flags = flags & ~(uint32_t)SESSION_REPLY_SKIP_NEXT;
    }
    replied(session, ticket);
    if (session->tracker != NULL) tracking_answered(session, ticket);
    session->open_bytes =
        client->in_multi ? session->open_bytes + buffer_view(client->out).size - before : 0;
}

static void on_resume(struct op_client *client)
{
    struct session *session = session_of_client(client);
    session->last_ns = session->server->now_ns; /* it has not been idle */
    session_continue(session);
}

static void on_waits(struct op_client *client)
{
    struct session *session = session_of_client(client);
    session->asked_ns = 0; /* how long it takes says nothing of this node */
    if (session->tracker != NULL) tracking_waits(session);
    if ((session->flags & (SESSION_ENDED | SESSION_CLOSING)) != 0) abandon_wait(session);
    if (session->conn.throttled) settle(session);
}

static void on_give_up(struct op_client *client)
{
    session_close(session_of_client(client));
}

static void on_keeps(struct op_client *client, uint64_t bytes)
{
    session_count(session_of_client(client), bytes);
}

static bool on_crowded(struct op_client *client)
{
    struct session *session = session_of_client(client);
    if (!output_crowded(session)) return false;
    wait_for_retry(session);
    return true;
}

static void on_push(struct op_client *client, struct bytes message)
{
    struct session *session = session_of_client(client);
    size_t capacity = session->pushes.capacity;
    mark_dirty(session);
    if (message.size == 0 || (session->flags & (SESSION_CLOSE_AFTER | SESSION_ENDED)) != 0) return;
    /* replies have their own bounds: who has asked for much is not behind with its pushes */
    uint64_t output = session_output_bytes(session);
    uint64_t waiting = session->pushed_bytes < output ? session->pushed_bytes : output;
    session->pushed_bytes = waiting + message.size;
    if (!clients_may_push(
            session->server, waiting, message.size, session->conn.stream.send_left > 0) ||
        buffer_append(&session->pushes, message.at, message.size) != OK)
        drop_slow_reader(session);
    session_count(session, session->pushes.capacity - capacity);
}

static uint64_t on_unsent(const struct op_client *client, bool *has_pushes_out)
{
    const struct session *session = session_of_client(client);
    *has_pushes_out = session->pushes.size > 0;
    return session_output_bytes(session);
}

const struct op_door session_door = {.answered = on_answered,
    .resume = on_resume,
    .give_up = on_give_up,
    .keeps = on_keeps,
    .greedy = client_over_budget,
    .crowded = on_crowded,
    .waits = on_waits,
    .place = cluster_place,
    .push = on_push,
    .unsent = on_unsent,
    .derived = tracking_derived};

/* ---- beginning and end ---- */

void session_start(struct session *session, int fd, struct loop_tls *tls)
{
    struct server *server = session->server;
    list_prepend(&server->sessions, &session->link);
    server->counters.connections++;
    conn_start(&session->conn, &conn_ops, server->loop, fd, tls);
    session_log_in(session);
    account(session);
}

void sessions_drop_user(struct server *server, const struct user *user)
{
    LIST_EACH (&server->sessions, struct session, link, session) {
        if (session->client.user != user) continue;
        if (users_are_changed_by(&session->client)) {
            session->flags |= SESSION_CLOSE_AFTER; /* it may have done this itself, and is told */
        } else {
            session_close(session);
        }
    }
}

void session_close(struct session *session)
{
    if ((session->flags & SESSION_CLOSING) != 0) return;
    seat_leave(&session->seat);
    abandon_wait(session);
    session->flags |= SESSION_CLOSING;
    session->client.closing = true;
    list_remove(&session->in_strangers);
    loop_close_stream(&session->conn.stream);
}

void sessions_end(struct server *server, bool late)
{
    LIST_EACH (&server->sessions, struct session, link, session) {
        abandon_wait(session);
        bool rests = has_answered(session) && session->conn.queue.input.size == 0 &&
            !session->client.in_multi;
        if ((session->flags & SESSION_CLOSING) != 0 || !(late || rests)) continue;
        session->flags |= SESSION_CLOSE_AFTER;
        mark_dirty(session);
    }
}

void sessions_close_all(struct server *server)
{
    LIST_EACH (&server->sessions, struct session, link, session)
        session_close(session);
}

/* gives back what an idle session does not need */
static void shrink(struct session *session)
{
    conn_trim(&session->conn);
    if (session->out.size == session->out.head) buffer_deinit(&session->out);
    if (session->pushes.size == 0) buffer_deinit(&session->pushes);
    op_client_trim(&session->client);
    if (session->held.count == 0) {
        free(session->held.at);
        memset(&session->held, 0, sizeof session->held);
    }
    account(session);
}

/* It listens, and has been over the soft limit for too long. */
static bool stays_behind(struct session *session)
{
    const struct push_limits *limits = &session->server->push_limits;
    uint64_t now_ns = session->server->now_ns;
    if (session->client.listens == 0 || limits->soft == 0 ||
        session_output_bytes(session) <= limits->soft) {
        session->behind_since_ns = 0;
        return false;
    }
    if (session->behind_since_ns == 0) session->behind_since_ns = now_ns;
    return (now_ns - session->behind_since_ns) / 1000000000 >= limits->soft_s;
}

/* about once a second, more often when there are few */
static void visit(struct session *session)
{
    struct server *server = session->server;
    const uint64_t second = 1000000000;
    if ((session->flags & SESSION_CLOSING) != 0) return;
    uint64_t idle_ns = server->now_ns - session->last_ns;
    if (conn_stalled_ns(&session->conn, server->now_ns) >= STALLED_MAX_S * second &&
        (output_crowded(session) || (session->flags & SESSION_CLOSE_AFTER) != 0)) {
        drop_slow_reader(session);
        return;
    }
    if (stays_behind(session)) {
        drop_slow_reader(session);
        return;
    }
    /* the time that the check of a password takes is ours */
    if (!session->client.known && !session->client.blocked &&
        server->now_ns - session->created_ns > UNAUTHENTICATED_MAX_S * second) {
        log_info("a client did not authenticate in time", "client=%s", session->address);
        session_close(session);
        return;
    }
    uint32_t timeout_s = server->config.idle_timeout_s;
    if (timeout_s > 0 && idle_ns > timeout_s * second && session->held.count == 0 &&
        !session->client.blocked && !session->client.in_flight && session->client.listens == 0 &&
        (session->flags & SESSION_PAUSED) == 0) {
        session_close(session);
        return;
    }
    if (idle_ns <= second) return;
    shrink(session);
    /* thousands may wait for keys, and nothing becomes of them until they are next accounted for */
    if (session->client.blocked && session_output_bytes(session) == 0)
        list_remove(&session->in_visited);
}

void sessions_tick(struct server *server)
{
    size_t visits = server->visited.count / VISITS + 1;
    for (size_t i = 0; i < visits && server->visited.count > 0; i++) {
        struct session *session = LIST_HEAD_OF(&server->visited, struct session, in_visited);
        list_move_last(&server->visited, &session->in_visited);
        visit(session);
    }
}
