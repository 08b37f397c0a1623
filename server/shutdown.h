#ifndef SERVER_SHUTDOWN_H
#define SERVER_SHUTDOWN_H

#include "server/core/server.h"

/* The orderly stop of a node, after a signal or its removal from the cluster. */

/* Handles one signal from server->signal_fd; `ctx` is the server. */
void shutdown_on_signal(void *ctx);
/* Begins the shutdown if this member was removed and other members have its data, or if it was dropped. */
void shutdown_leave_if_removed(struct server *server);
/* Call after everything is closed, if shutdown.deletes_data is set. */
void shutdown_delete_data(const struct server *server);
/* Transfers leadership during a shutdown. Call it after each poll of the node. */
void shutdown_hand_over(struct server *server);
/* Closes the connections, and stops the loop when all are gone. Call it in each turn while the node is `stopping`. */
void shutdown_turn_end(struct server *server);
void shutdown_stop_listening(struct server *server);

#endif
