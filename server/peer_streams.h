#ifndef SERVER_PEER_STREAMS_H
#define SERVER_PEER_STREAMS_H

#include "server/core/server.h"

/* The event loop receives from the connections that bring the peers' Raft entries and RPCs. With io_uring that takes no
 * system call of its own (docs/decisions/0007-transport.md). */

/* From now on the loop takes over such connections, and watches the transport's descriptor for the others.
 * poll(server) must clear has_news and poll the node. */
enum err peer_streams_open(struct server *server, void (*poll)(void *server)) MUST_CHECK;
/* Polls the node if a stream or one of the transport's own sockets has received something since the last poll. */
void peer_streams_turn(struct server *server);
/* Closes the streams. False: the loop must run on, because some are still closing. */
bool peer_streams_disconnect(struct server *server);

#endif
