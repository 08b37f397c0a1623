#include <stdlib.h>

#include "modules/acl/users_requests.h"
#include "server/redis/batch.h"
#include "server/redis/command.h"
#include "server/redis/session_internal.h"
#include "server/redis/tracking.h"
#include "server/security/audit_commands.h"

/* RESP clients: the start and end of a session, and its callbacks for the connection and the dispatcher. */

/* ---- life ---- */

static void on_closed(struct conn *conn)
{
    struct session *session = session_of(conn);
    batch_run(session->server);
    conn_deinit(conn);
    if ((session->flags & SESSION_CLOSING) != 0) session->server->closing_sessions--;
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
    session_end_upload(session);
    session_count(session, 0 - session->counted_bytes);
    if (session->server->audit != NULL) audit_abandoned(session->server, &session->client);
    op_client_close(&session->client);
    buffer_deinit(&session->out);
    buffer_deinit(&session->pushes);
    free(session->held.at);
    free(session);
}

static const struct conn_ops conn_ops = {
    .on_input = session_on_input,
    .on_end = session_on_end,
    .on_sent = session_on_sent,
    .on_closed = on_closed,
    .may_nest = session_may_nest,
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
    session_replied(session, ticket);
    if (session->tracker != NULL) tracking_answered(session, ticket);
    session->open_bytes =
        client->multi.is_open ? session->open_bytes + buffer_view(client->out).size - before : 0;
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
    if ((session->flags & (SESSION_ENDED | SESSION_CLOSING)) != 0) session_abandon_wait(session);
    if (session->conn.throttled) session_settle(session);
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
    if (!session_output_crowded(session)) return false;
    session_wait_for_retry(session);
    return true;
}

static void on_push(struct op_client *client, struct bytes message)
{
    struct session *session = session_of_client(client);
    size_t capacity = session->pushes.capacity;
    session_mark_dirty(session);
    if (message.size == 0 || (session->flags & (SESSION_CLOSE_AFTER | SESSION_ENDED)) != 0) return;
    /* replies have their own bounds: who has asked for much is not behind with its pushes */
    uint64_t output = session_output_bytes(session);
    uint64_t waiting = session->pushed_bytes < output ? session->pushed_bytes : output;
    session->pushed_bytes = waiting + message.size;
    if (!clients_may_push(
            session->server, waiting, message.size, session->conn.stream.send_left > 0) ||
        buffer_append(&session->pushes, message.at, message.size) != OK)
        session_drop_slow_reader(session);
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
    session_account(session);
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
    session_abandon_wait(session);
    session->flags |= SESSION_CLOSING;
    session->server->closing_sessions++;
    session->client.closing = true;
    list_remove(&session->in_strangers);
    loop_close_stream(&session->conn.stream);
}

void sessions_end(struct server *server, bool late)
{
    LIST_EACH (&server->sessions, struct session, link, session) {
        session_abandon_wait(session);
        bool rests = session_has_answered(session) && session->conn.queue.input.size == 0 &&
            !session->client.multi.is_open;
        if ((session->flags & SESSION_CLOSING) != 0 || !(late || rests)) continue;
        session->flags |= SESSION_CLOSE_AFTER;
        session_mark_dirty(session);
    }
}

void sessions_close_all(struct server *server)
{
    LIST_EACH (&server->sessions, struct session, link, session)
        session_close(session);
}
