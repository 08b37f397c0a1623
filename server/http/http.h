#ifndef SERVER_HTTP_HTTP_H
#define SERVER_HTTP_HTTP_H

#include "server/core/server.h"

/* The HTTP door (docs/HTTP.md). */

enum { HTTP_CONNECTIONS_MAX = 1024 }; /* if there are descriptors; half of them from one address */

/* Serves on listen_fd, which is server.http_fd, inside the loop; -1: only what the gate brings. */
enum err http_open(struct server *server, int listen_fd) MUST_CHECK;
/* Serves a connection; `ctx` is the server. */
void http_take(void *ctx, int fd, struct loop_tls *tls);
/* There must be no connections. */
void http_close(struct server *server);
/* The server stops: no new connection, no new request; what is being answered still is. */
void http_stop(struct server *server);
/* Something is being answered. */
bool http_busy(const struct server *server);
/* Closes all connections, which takes a turn of the loop. True: none is left. */
bool http_disconnect(struct server *server);
/* Moves on the requests whose wait is over; from on_turn_end, before node_turn_end(), so that what they propose leaves
 * with the turn's batch. Cheap when there is nothing to do. */
void http_turn(struct server *server);
/* In its place, from within a long command. */
void http_serve_while_busy(struct server *server);
/* The loop must not sleep before the next http_turn(). */
bool http_has_work(const struct server *server);
/* No request waits to be retried, and no client follows the status. */
bool http_is_idle(const struct server *server);

#endif
