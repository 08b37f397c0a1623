#include "base/check.h"
#include "base/logger.h"
#include "exec/call/waiter.h"
#include "exec/call/watch.h"
#include "modules/changefeed/changefeed.h"
#include "server/redis/session_internal.h"
#include "server/redis/tracking.h"

/* Output. Replies are appended to `out` in order. out_total counts all bytes ever appended,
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
 * does: before the next command is run, or at the end of the turn. Who is too far behind with them is disconnected. */

static void session_release(struct session *session);

/* Puts a session first in one of the server's lists, unless it is there. */
static void enlist(struct list *list, struct list_link *link)
{
    if (!list_is_linked(link)) list_prepend(list, link);
}

void session_mark_dirty(struct session *session)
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
void session_replied(struct session *session, ticket_t ticket)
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
        session_mark_dirty(session);
    } else if (!hold(session, state == TICKET_DONE ? 0 : ticket, total)) {
        session_close(session);
        return;
    }
    if (state == TICKET_UNKNOWN || state == TICKET_REFUSED) session_release(session);
}

/* Between two replies. */
void session_take_pushes(struct session *session)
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
    session_replied(session, 0);
    if (session->client.multi.is_open) session->open_bytes += size;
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
    /* one of these replies may be that of a WATCH */
    if (session->client.watched != NULL) watch_spoil(&session->client);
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
        ASSERT(session->held.count > 0);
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
    session_mark_dirty(session);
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
bool session_has_answered(const struct session *session)
{
    return session->out_total == session->out_given && !session->client.blocked &&
        !session->client.in_flight && (session->flags & SESSION_PAUSED) == 0;
}

/* All that came together is answered: that took so long. */
static void note_answered(struct session *session, uint64_t now_ns)
{
    if (session->asked_ns == 0 || !session_has_answered(session)) return;
    histogram_record(&session->server->report.answers_ns, now_ns - session->asked_ns);
    session->asked_ns = 0;
}

/* How many of the released bytes may leave without the reply to an EXEC that is not yet done. */
static size_t output_ready(const struct session *session)
{
    const struct held *front = RING_FIRST(&session->held);
    bool exec_is_away = session->client.multi.is_open && session->client.blocked;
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

void session_on_sent(struct conn *conn)
{
    struct session *session = session_of(conn);
    session->flags &= ~(uint32_t)SESSION_READS_AHEAD;
    session_account(session);
    if (session->client.listens > 0) changefeed_on_sent(&session->client);
    if ((session->flags & SESSION_RDB_ONLY) != 0) loop_wake(session->server->loop); /* for SYNC */
    if (session->out_released > session->out_given ||
        (session->flags & (SESSION_CLOSE_AFTER | SESSION_ENDED)) != 0) {
        session_mark_dirty(session);
    }
    if ((session->flags & SESSION_PAUSED) != 0 && !session_output_crowded(session))
        session_continue(session);
}

void session_flush(struct session *session, uint64_t now_ns)
{
    if (session->pushes.size > 0) session_take_pushes(session);
    list_remove(&session->in_dirty);
    if ((session->flags & SESSION_CLOSING) != 0) return;
    give_output(session);
    note_answered(session, now_ns);
    session_throttle_after_reply(session);
    if (finished(session)) session_close(session);
    session_account(session);
}

void sessions_turn_end(struct server *server)
{
    struct session *session;
    if (server->tracking != NULL) tracking_turn_end(server);
    if (server->dirty.count == 0) return;
    uint64_t now_ns = server->io.clock.monotonic_ns(server->io.clock.ctx);
    while ((session = LIST_HEAD_OF(&server->dirty, struct session, in_dirty)) != NULL)
        session_flush(session, now_ns);
}
