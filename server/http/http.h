#ifndef SERVER_HTTP_HTTP_H
#define SERVER_HTTP_HTTP_H

#include "server/core/server.h"

/* The HTTP front end (docs/HTTP.md). */

enum { HTTP_CONNECTIONS_MAX = 1024 }; /* if descriptors allow; at most half from one address */

/* Serves on listen_fd, which is server.http_fd, inside the loop. With -1, serves only the TLS acceptor's
 * connections. */
enum err http_open(struct server *server, int listen_fd) MUST_CHECK;
/* Serves a connection; `ctx` is the server. */
void http_take(void *ctx, int fd, struct loop_tls *tls);
/* The same for a connection from which the bytes `received` were already read and decrypted. */
void http_take_over(struct server *server, int fd, struct loop_tls *tls, struct bytes received);
/* There must be no connections. */
void http_close(struct server *server);
/* For shutdown: accepts no new connection or request. Requests in progress are completed. */
void http_stop(struct server *server);
/* Returns whether a request is in progress. */
bool http_busy(const struct server *server);
/* Closes all connections, which takes a turn of the loop. True: none is left. */
bool http_disconnect(struct server *server);
/* Continues the requests whose wait is over. Call it from on_turn_end, before node_turn_end(), so that their proposals
 * join the turn's batch. Cheap when there is nothing to do. */
void http_turn(struct server *server);
/* Replaces http_turn() within a long command. */
void http_serve_while_busy(struct server *server);
/* Returns whether the loop must not sleep before the next http_turn(). */
bool http_has_work(const struct server *server);
/* Returns whether no request waits to be retried, and no client follows the status. */
bool http_is_idle(const struct server *server);

#endif
