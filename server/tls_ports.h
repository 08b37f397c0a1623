#ifndef SERVER_TLS_PORTS_H
#define SERVER_TLS_PORTS_H

#include "server/core/tls.h"

/* The ports of TLS through a node's life. What returns a number complains, and returns an exit code. All do nothing for
 * a node without such ports. */

/* Reads the files and binds; makes server->tls. Before the plain ports are bound. */
int tls_ports_open(struct server *server);
/* How many connections may be in their handshake, if `descriptors` are there for all clients. */
uint32_t tls_ports_visitors(const struct server_config *config, uint64_t descriptors);
int tls_ports_listen(struct server *server);
/* From on_wake: gives the doors the connections whose handshakes are done. */
void tls_ports_poll(struct server *server);
/* Periodic: warns of a certificate that ends soon. */
void tls_ports_tick(struct server *server);
/* A step of server_reload(). */
bool tls_ports_reload(struct server *server, struct buffer *said);
/* No further connection is taken. */
void tls_ports_stop(struct server *server);
void tls_ports_close(struct server *server);

#endif
