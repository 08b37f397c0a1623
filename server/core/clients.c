#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "exec/dispatch/block.h"
#include "server/core/server.h"

/* What the doors share: tickets that somebody waits for, the memory of clients, and who counts as one. */

/* ---- tickets ---- */

void server_run_waiters(struct server *server)
{
    LIST_EACH (&server->waiters, struct ticket_waiter, link, waiter) {
        enum ticket_state state = node_ticket(server->node, waiter->ticket);
        if (state == TICKET_WAITING) continue;
        list_remove(&waiter->link);
        waiter->on_ready(waiter, state);
    }
}

void server_wait(struct server *server, struct ticket_waiter *waiter)
{
    enum ticket_state state =
        waiter->ticket == 0 ? TICKET_DONE : node_ticket(server->node, waiter->ticket);
    if (state != TICKET_WAITING) {
        waiter->on_ready(waiter, state);
        return;
    }
    list_prepend(&server->waiters, &waiter->link);
}

/* ---- connections ---- */

/* As many workers as there are connections would keep out the client that brings them work. */
bool clients_are_full(const struct server *server)
{
    uint64_t waiting = block_count(&server->op), spare = server->connections_spare;
    return server->sessions.count >=
        server->config.connections_max + (waiting < spare ? waiting : spare);
}

/* ---- memory ---- */

void clients_share_memory(struct server *server)
{
    const struct server_config *config = &server->config;
    struct client_shares shares = client_shares_of(config->client_memory, config->machine_memory);
    _Static_assert(VALUE_SIZE_MAX == 16 << 20 && STRING_SIZE_MAX == 512 << 20, "shares.value");
    server->pool.shares = shares;
    server->op.reply_limit =
        config->output_limit < shares.pool || shares.pool == 0 ? config->output_limit : shares.pool;
}

void clients_watch_memory(struct server *server)
{
    enum { COPIES = 3 }; /* of a write: its transaction, its entries and the memtable */
    struct container_shares shares = container_shares_of(server->config.machine_memory);
    if (pool_wants_memory(&server->pool)) engine_free_memory(node_engine(server->node));
    heap_trim(&server->trimmer, server->config.machine_memory, server->now_ns);
    uint64_t resident = server->trimmer.resident;
    /* with a higher `memory` the process may stay that large, and no wait would help */
    if (resident == 0 || server->config.memory > shares.memory) return;
    /* commands and replies that are on their way take memory soon */
    resident += server->pool.reserved_bytes;
    uint64_t left = shares.resident > resident ? shares.resident - resident : 0;
    server->pool.affordable = share_within(left / COPIES, shares.unwatched, UINT64_MAX);
}

/* Reservations, and replies for other nodes, make a client wait. They are no reason to refuse it. */
static bool clients_exceed(const struct client_pool *pool, uint64_t share)
{
    return share != 0 && pool_used(pool) - pool->reserved_bytes - pool->rpc_bytes > share;
}

bool clients_over_budget(const struct server *server)
{
    return clients_exceed(&server->pool, server->pool.shares.total);
}

uint32_t clients_allowance(const struct server *server)
{
    enum { EACH_MIN = 8 << 10 };
    uint64_t each = server->pool.shares.allowances / (server->sessions.count + 1);
    return (uint32_t)share_within(each, EACH_MIN, CLIENT_LITTLE);
}

bool clients_have_plenty(const struct server *server)
{
    return server->pool.client_bytes < server->pool.shares.read_ahead;
}

/* Those that do not read go first, while there is still memory for those that do. */
bool clients_may_push(const struct server *server, uint64_t waiting, size_t more, bool stuck)
{
    uint64_t hard = server->push_limits.hard;
    if (hard != 0 && waiting + more > hard) return false;
    if (waiting + more <= CLIENT_LITTLE) return true;
    const struct client_pool *pool = &server->pool;
    return !clients_exceed(pool, stuck ? pool->shares.pool : pool->shares.total);
}

/* ---- addresses ---- */

uint32_t server_source(const struct sockaddr_storage *peer)
{
    if (peer->ss_family == AF_INET)
        return ((const struct sockaddr_in *)(const void *)peer)->sin_addr.s_addr;
    if (peer->ss_family != AF_INET6) return 0;
    const struct sockaddr_in6 *six = (const struct sockaddr_in6 *)(const void *)peer;
    uint32_t four;
    /* who comes by IPv4 to a listener of both is known by that address */
    memcpy(&four, six->sin6_addr.s6_addr + 12, sizeof four);
    if (IN6_IS_ADDR_V4MAPPED(&six->sin6_addr)) return four;
    /* a /64 is one subscriber, who chooses the rest */
    return (uint32_t)hash64(0, bytes_of(six->sin6_addr.s6_addr, 8));
}

bool server_is_loopback(const struct sockaddr *address)
{
    if (address->sa_family == AF_INET) {
        const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)address;
        return ntohl(in->sin_addr.s_addr) >> 24 == 127;
    }
    if (address->sa_family != AF_INET6) return address->sa_family == AF_UNIX;
    const struct in6_addr *six = &((const struct sockaddr_in6 *)(const void *)address)->sin6_addr;
    return IN6_IS_ADDR_LOOPBACK(six) || (IN6_IS_ADDR_V4MAPPED(six) && six->s6_addr[12] == 127);
}

void server_describe_address(const struct sockaddr_storage *address, char *text, size_t size)
{
    char host[INET6_ADDRSTRLEN] = "?";
    if (address->ss_family == AF_INET) {
        const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)address;
        inet_ntop(AF_INET, &in->sin_addr, host, sizeof host);
        snprintf(text, size, "%s:%u", host, ntohs(in->sin_port));
    } else if (address->ss_family == AF_INET6) {
        const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)address;
        /* who listens on [::] hears IPv4 clients, too, who want to be told what they know */
        bool four = IN6_IS_ADDR_V4MAPPED(&in6->sin6_addr);
        inet_ntop(
            four ? AF_INET : AF_INET6, in6->sin6_addr.s6_addr + (four ? 12 : 0), host, sizeof host);
        snprintf(text, size, four ? "%s:%u" : "[%s]:%u", host, ntohs(in6->sin6_port));
    } else {
        snprintf(text, size, "?:0");
    }
}
