#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/units.h"
#include "server/redis/session_internal.h"

/* Memory. client_bytes adds up all buffers of all sessions. No reply is longer than the output limit (the dispatcher
 * makes it an error, before anything is changed), and no command is run while waiting_max() bytes wait: so there
 * is a bound for a peer that does not read, and one that reads is never cut off. The former is dropped when it has
 * neither taken nor sent a byte for STALLED_MAX_S. Until then its input is kept, as far as the budget allows.
 * From the share `paced` on, a large command is received only when the pool has memory for all of it.
 * Over the budget for all clients, commands that are half here and big are refused (their bytes are
 * skipped as they come), and sessions with more than their allowance of output wait until it is taken.
 *
 * Strangers. Who has not given the password has a small budget of its own (stranger_bytes), so that nobody else is
 * refused anything because of them. A command that comes whole, as a login does, needs nothing of it. When
 * it is used up, those who have been strangers for longest and hold more than a login needs are disconnected. */

enum {
    OUT_UNAUTHENTICATED = 4 << 10,
    /* An upload keeps its reservation while it sends so many bytes in each period. */
    UPLOAD_BYTES = 256 << 10,
    UPLOAD_PERIOD_MS = 1000,
};

/* Adds to the memory that it is known to use, between two accounts; modulo 2^64: may be less. */
void session_count(struct session *session, uint64_t bytes)
{
    session->counted_bytes += bytes;
    *session->counted_in += bytes;
}

/* The end of a large buffer has no memory until it is written. */
static size_t input_bytes(const struct session *session)
{
    const struct buffer *input = &session->conn.queue.saved;
    return input->size > CLIENT_LITTLE ? input->size : input->capacity;
}

void session_account(struct session *session)
{
    struct server *server = session->server;
    ASSERT(session->client.awaits_own == (session->held.count > 0));
    if (!list_is_linked(&session->in_visited)) list_append(&server->visited, &session->in_visited);
    bool stranger = !session->client.known;
    uint64_t *counted_in = stranger ? &server->stranger_bytes : &server->pool.client_bytes;
    if (counted_in != session->counted_in) {
        if (session->counted_in != NULL) *session->counted_in -= session->counted_bytes;
        session->counted_in = counted_in;
        session->counted_bytes = 0;
        list_remove(&session->in_strangers);
        if (stranger && (session->flags & SESSION_CLOSING) == 0)
            list_prepend(&server->strangers, &session->in_strangers);
    }
    bool is_queued = pool_is_queued(&server->pool, &session->upload.entry);
    server->pool.queued_bytes -= session->upload.queued_bytes;
    session->upload.queued_bytes = is_queued && !stranger ? input_bytes(session) : 0;
    server->pool.queued_bytes += session->upload.queued_bytes;
    uint64_t bytes = sizeof *session + conn_memory(&session->conn) -
        session->conn.queue.saved.capacity + input_bytes(session) + session->out.capacity +
        session->pushes.capacity + session->held.capacity * sizeof(struct held) +
        op_client_bytes(&session->client);
    session_count(session, bytes - session->counted_bytes);
}

/* A login with TLS needs the memory of that, too: up to half of all that clients may have. */
static bool holds_more_than_a_login(const struct session *session)
{
    const struct server *server = session->server;
    bool room = server->stranger_bytes <= server->pool.shares.tls;
    size_t tls = room ? loop_stream_bytes(&session->conn.stream) : 0;
    return session->counted_bytes > sizeof *session + STRANGER_LITTLE + tls;
}

/* The loop frees a closed session only when its I/O has ended, and by then many more may have sent their input. */
static void disconnect_stranger(struct session *session)
{
    session->server->counters.connections_rejected++;
    session_close(session);
    if ((session->flags & SESSION_RUNNING) != 0) return;
    resp_queue_deinit(&session->conn.queue);
    session_account(session);
}

/* This stranger may have got more memory. A quarter of the budget is freed at a time, so that the search is rare. */
void session_limit_strangers(const struct session *grown)
{
    struct server *server = grown->server;
    uint64_t budget = server->pool.shares.strangers, held = 0;
    if (server->stranger_bytes <= budget || !holds_more_than_a_login(grown)) return;
    LIST_EACH (&server->strangers, struct session, in_strangers, session) {
        if (!holds_more_than_a_login(session)) continue;
        held += session->counted_bytes;
        if (held > budget / 4 * 3 && session != grown) disconnect_stranger(session);
    }
}

/* Without this, each client that must wait could still deliver megabytes that the kernel has received already. */
void sessions_pace_input(struct server *server)
{
    const struct client_pool *pool = &server->pool;
    uint64_t threshold = server->paces_input ? pool->shares.unpaced : pool->shares.paced;
    bool paces = pool->queue.count > 0 ||
        (threshold != 0 && pool_used(pool) + pool->queued_bytes > threshold);
    if (paces || server->paces_input)
        loop_set_paced(server->loop, paces ? clients_allowance(server) / 4 : 0);
    if (paces == server->paces_input) return;
    server->paces_input = paces;
    if (!paces) return;
    LIST_EACH (&server->sessions, struct session, link, session) {
        if (session->conn.throttled) continue;
        loop_pause(&session->conn.stream);
        loop_resume(&session->conn.stream);
    }
}

/* Estimates the size of the incomplete command. Arguments that are not announced yet may be as large as the others. */
static uint64_t expected_bytes(const struct session *session)
{
    const struct resp_queue *queue = &session->conn.queue;
    const struct resp_parser *parser = &queue->parser;
    if (parser->arguments_left <= 0 || parser->refusal != NULL) return queue->input.size;
    uint64_t each = parser->scanned / (parser->argc + 1);
    if (parser->bulk_left > (int64_t)each) each = (uint64_t)parser->bulk_left;
    return parser->scanned + each * (uint64_t)parser->arguments_left;
}

void session_end_upload(struct session *session)
{
    pool_leave(&session->server->pool, &session->upload.entry);
    session->server->pool.queued_bytes -= session->upload.queued_bytes;
    session->upload.queued_bytes = 0;
}

/* Large commands that all arrive together would use up the budget before any of them is complete. */
bool session_may_receive(struct session *session)
{
    struct client_pool *pool = &session->server->pool;
    struct session_upload *upload = &session->upload;
    uint64_t size = session->conn.queue.input.size;
    uint64_t expected = share_within(expected_bytes(session), 0, pool->shares.pool);
    if (expected <= clients_allowance(session->server) || !session->client.known ||
        (session->flags & SESSION_ENDED) != 0) {
        session_end_upload(session);
        return true;
    }
    bool is_new = !pool_is_reserved(pool, &upload->entry) || session->commands != upload->commands;
    if (is_new) {
        if (!pool_is_queued(pool, &upload->entry)) pool_leave(pool, &upload->entry);
        session_account(session);
        uint64_t own = session->counted_bytes - upload->queued_bytes;
        enum pool_answer answer = pool_ask(pool, &upload->entry, expected, own);
        /* beyond the pool, one at a time may try to fit the rest of the budget */
        if (answer == POOL_WAIT || (answer == POOL_STUCK && pool->reserved_bytes > 0)) return false;
    }
    uint64_t until_ns = upload->entry.until_ns;
    if (is_new || size >= upload->renewed_size + UPLOAD_BYTES) {
        upload->commands = session->commands;
        upload->renewed_size = size;
        until_ns = session->server->now_ns + UPLOAD_PERIOD_MS * MILLISECOND;
    }
    pool_reserve(pool, &upload->entry, expected > size ? expected - size : 0, until_ns);
    return true;
}

static uint64_t waiting_max(const struct server *server)
{
    return share_within(server->pool.shares.stalled, 0, server->config.output_limit / 2);
}

bool session_output_over_limit(const struct session *session)
{
    uint64_t bytes = session_output_bytes(session);
    if (!session->client.known) return bytes > OUT_UNAUTHENTICATED;
    return (bytes > CLIENT_LITTLE && bytes > waiting_max(session->server)) ||
        client_over_budget(&session->client, bytes);
}

/* A buffer counts whole until its last byte is sent, and would leave no room for the client's next large reply. */
bool session_output_crowded(const struct session *session)
{
    size_t held = session->out.capacity + session->conn.sending.capacity;
    uint64_t share = session->server->pool.shares.unread;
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
