#ifndef SERVER_TURN_H
#define SERVER_TURN_H

#include "server/core/server.h"

/* The server's work in each turn of the event loop. */

/* Opens server->loop and starts the I/O threads. Returns an exit code. */
int turn_open_loop(struct server *server);
/* Lets the open node's disks and peers wake the loop. Returns an exit code. */
int turn_watch_node(struct server *server);

/* Callbacks for the node and its disk; `ctx` is &server->op. */
void turn_on_tickets(void *ctx);
void turn_wake_loop(void *ctx);

#endif
