#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "server/redis/session_internal.h"

/* Memory. client_bytes adds up all buffers of all sessions. No reply is longer than the output limit (the dispatcher
 * makes it an error, before anything is changed), and no command is run while waiting_max() bytes wait: so there
 * is a bound for a peer that does not read, and one that reads is never cut off. The former is dropped when it has
 * neither taken nor sent a byte for STALLED_MAX_S. Until then its input is kept, as far as the budget allows.
 * From a third of the budget on, clients take turns to send large commands.
 * Over the budget for all clients, commands that are half here and big are refused (their bytes are
 * skipped as they come), and sessions with more than their allowance of output wait until it is taken.
 *
 * Strangers. Who has not given the password has a small budget of its own (stranger_bytes), so that nobody else is
 * refused anything because of them. A command that comes whole, as a login does, needs nothing of it. When
 * it is used up, those who have been strangers for longest and hold more than a login needs are disconnected. */

enum {
    OUT_UNAUTHENTICATED = 4 << 10,
    OUTPUT_SHARE = 8, /* of client-memory, for one client's unread replies */
};

/* Adds to the memory that it is known to use, between two accounts; modulo 2^64: may be less. */
void session_count(struct session *session, uint64_t bytes)
{
    session->counted_bytes += bytes;
    *session->counted_in += bytes;
}

void session_account(struct session *session)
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
void session_limit_strangers(const struct session *grown)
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

/* Without this, each client that must wait could still deliver megabytes that the kernel has received already. */
void sessions_pace_input(struct server *server)
{
    uint64_t threshold = server->config.client_memory / (server->input.is_paced ? 4 : 3);
    bool paces = threshold != 0 && server->client_bytes > threshold;
    if (paces || server->input.is_paced)
        loop_set_paced(server->loop, paces ? clients_allowance(server) / 4 : 0);
    if (paces == server->input.is_paced) return;
    server->input.is_paced = paces;
    if (!paces) return;
    LIST_EACH (&server->sessions, struct session, link, session) {
        if (session->conn.throttled) continue;
        loop_pause(&session->conn.stream);
        loop_resume(&session->conn.stream);
    }
}

/* Large commands that all arrive together would use up the budget before any of them is complete. A client that sends
 * fast keeps its turn until its command is complete. A turn that ends earlier leaves an incomplete command in memory,
 * so a slower client keeps its turn when little of the budget is left. */
bool session_may_receive(struct session *session)
{
    /* A client that sends `bytes` within `ns` starts another turn. */
    static const struct turn {
        uint64_t ns, bytes;
    } fast = {50000000, 512 << 10}, slow = {250000000, 100 << 10};
    struct server *server = session->server;
    size_t size = session->conn.queue.input.size;
    bool has_turn = server->input.receiver == session->client.id;
    if (size <= clients_allowance(server)) {
        if (has_turn) server->input.until_ns = 0;
        return true;
    }
    if (!session->client.known || (session->flags & SESSION_ENDED) != 0 ||
        clients_over_budget(server))
        return true;
    struct turn turn = server->client_bytes > server->config.client_memory / 3 * 2 ? slow : fast;
    if (!has_turn || size < server->input.turn_bytes + turn.bytes) {
        if (server->now_ns < server->input.until_ns) return has_turn;
        if (has_turn ||
            (size > CLIENT_LITTLE &&
                (node_holds_writes(server->node, 0) || node_is_congested(server->node, 0)))) {
            server->input.receiver = 0;
            return false;
        }
    }
    server->input.turn_bytes = size;
    server->input.receiver = session->client.id;
    server->input.until_ns = server->now_ns + turn.ns;
    return true;
}

/* 0: there is no limit. */
static uint64_t output_share(const struct server_config *config)
{
    return config->client_memory / OUTPUT_SHARE;
}

static uint64_t waiting_max(const struct server_config *config)
{
    enum { LEAST = 32 << 20 };
    uint64_t share = output_share(config), most = share > LEAST ? share : LEAST;
    return most < config->output_limit / 2 ? most : config->output_limit / 2;
}

bool session_output_over_limit(const struct session *session)
{
    uint64_t bytes = session_output_bytes(session);
    if (!session->client.known) return bytes > OUT_UNAUTHENTICATED;
    return (bytes > CLIENT_LITTLE && bytes > waiting_max(&session->server->config)) ||
        client_over_budget(&session->client, bytes);
}

/* A buffer counts whole until its last byte is sent, and would leave no room for the client's next large reply. */
bool session_output_crowded(const struct session *session)
{
    size_t held = session->out.capacity + session->conn.sending.capacity;
    uint64_t share = output_share(&session->server->config);
    return (held > CLIENT_LITTLE && held > share && share != 0 &&
               session_output_bytes(session) > 0) ||
        session_output_over_limit(session);
}

void session_drop_slow_reader(struct session *session)
{
    session->server->counters.slow_readers++;
    log_warn("a client that does not read its replies was disconnected",
        "client=%s id=%llu waiting_bytes=%llu", session->address,
        (unsigned long long)session->client.id, (unsigned long long)session_output_bytes(session));
    session_close(session);
}

/* gives back what an idle session does not need */
void session_shrink(struct session *session)
{
    conn_trim(&session->conn);
    if (session->out.size == session->out.head) buffer_deinit(&session->out);
    if (session->pushes.size == 0) buffer_deinit(&session->pushes);
    op_client_trim(&session->client);
    if (session->held.count == 0) {
        free(session->held.at);
        memset(&session->held, 0, sizeof session->held);
    }
    session_account(session);
}
