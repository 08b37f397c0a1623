#include "base/logger.h"
#include "server/redis/session_internal.h"

/* Timeouts: a periodic check disconnects clients that are idle, read too slowly or do not authenticate. */

enum {
    STALLED_MAX_S = 5,
    UNAUTHENTICATED_MAX_S = 10,
    VISITS = 10, /* ticks in which sessions_tick() gets around */
};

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
    uint64_t stalled_ns = conn_stalled_ns(&session->conn, server->now_ns);
    if (stalled_ns > 0 && session->client.known && session->conn.throttled &&
        session_output_crowded(session))
        session->flags |= SESSION_READS_AHEAD;
    bool still_writes =
        (session->flags & (SESSION_READS_AHEAD | SESSION_CLOSE_AFTER)) == SESSION_READS_AHEAD &&
        idle_ns < STALLED_MAX_S * second;
    if (stalled_ns >= STALLED_MAX_S * second && !still_writes &&
        (session_output_over_limit(session) || (session->flags & SESSION_CLOSE_AFTER) != 0)) {
        session_drop_slow_reader(session);
        return;
    }
    if (stays_behind(session)) {
        session_drop_slow_reader(session);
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
    session_shrink(session);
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
