#ifndef SERVER_TLS_PORTS_H
#define SERVER_TLS_PORTS_H

#include "server/core/tls.h"

/* The life cycle of the TLS ports. Functions that return an int print any error, and return an exit code. All do
 * nothing for a node without TLS ports. */

/* Reads the files and binds; makes server->tls. Before the plain ports are bound. */
int tls_ports_open(struct server *server);
/* How many connections may be in their handshake, if `descriptors` are there for all clients. */
uint32_t tls_ports_visitors(const struct server_config *config, uint64_t descriptors);
int tls_ports_listen(struct server *server);
/* Call from on_wake: hands the connections with completed handshakes to their front ends. */
void tls_ports_poll(struct server *server);
/* Call periodically: warns of a certificate that expires soon. */
void tls_ports_tick(struct server *server);
/* Returns whether the files have changed and then stayed the same for a second, or whether files that were refused
 * can be loaded now. Cheap enough for every tick. */
bool tls_ports_need_reload(struct server *server);
/* A step of server_reload(). */
bool tls_ports_reload(struct server *server, struct buffer *said);
/* Stops accepting connections. */
void tls_ports_stop(struct server *server);
void tls_ports_close(struct server *server);

#endif
