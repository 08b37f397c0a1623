#define _GNU_SOURCE
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "server/redis/command.h"

/* A new connection becomes a session, or is turned away. When all connections are taken, the oldest one that has not
 * given the password makes room. */

static void reject(struct server *server, int fd, struct loop_tls *tls, const char *text)
{
    server->counters.connections_rejected++;
    loop_turn_away(fd, tls, text); /* the socket is new: there is room for a line */
}

/* Ends the connection of whoever has not logged in for longest; false: all clients have. */
static bool push_out_stranger(struct server *server)
{
    struct session *oldest =
        CONTAINER_OR_NULL(server->strangers.last, struct session, in_strangers);
    if (oldest == NULL) return false;
    server->counters.connections_rejected++;
    session_close(oldest);
    return true;
}

static void take(struct server *server, int fd, struct loop_tls *tls, bool is_sentinel)
{
    if (server->shutdown.stopping) {
        loop_turn_away(fd, tls, "");
        return;
    }
    if (clients_are_full(server) && !push_out_stranger(server)) {
        reject(server, fd, tls, "-ERR max number of clients reached\r\n");
        return;
    }
    struct session *session = calloc(1, sizeof *session);
    if (session == NULL) {
        reject(server, fd, tls, "-ERR out of memory\r\n");
        return;
    }
    int one = 1;
    (void)!setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    (void)!setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof one);

    session->server = server;
    session->client = (struct op_client){.host = &server->op,
        .door = &session_door,
        .out = &session->out,
        .dialect = 2,
        .is_sentinel = is_sentinel,
        .id = ++server->next_session_id,
        .address = session->address,
        .name = session->name};
    session->created_ns = session->last_ns = server->now_ns;
    session->client.direct = server->config.redis_cluster == REDIS_CLUSTER_YES;
    session->client.adds_up = session->client.direct;

    struct sockaddr_storage address = {0};
    socklen_t size = sizeof address;
    if (getpeername(fd, (struct sockaddr *)&address, &size) != 0) address.ss_family = AF_UNSPEC;
    server_describe_address(&address, session->address, sizeof session->address);
    session->auth.source = server_source(&address);
    session->auth.address = session->address;
    size = sizeof address;
    if (getsockname(fd, (struct sockaddr *)&address, &size) != 0) address.ss_family = AF_UNSPEC;
    server_describe_address(&address, session->local_address, sizeof session->local_address);
    if (address.ss_family == AF_UNIX) {
        session->flags |= SESSION_UNIX;
        snprintf(session->address, sizeof session->address, "%s:0", server->config.unixsocket);
        memcpy(session->local_address, session->address, sizeof session->address);
    }
    session_start(session, fd, tls);
}

void session_take(void *ctx, int fd, struct loop_tls *tls)
{
    take(ctx, fd, tls, false);
}

void session_take_for_sentinel(void *ctx, int fd, struct loop_tls *tls)
{
    take(ctx, fd, tls, true);
}
