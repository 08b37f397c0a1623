#ifndef SERVER_CORE_DRAIN_H
#define SERVER_CORE_DRAIN_H

#include "exec/call/module.h"
#include "server/core/server.h"

/* Decides when the cluster can spare this node, for `duramen drain`. The node serves as usual all the while. The
 * decision only protects availability: no acknowledged write depends on it. */

extern struct module drain_module;

/* Call in every turn while a client waits. Returns why the node must keep running, or NULL if it may stop. After NULL
 * the other members count this node as stopped for a minute, so that they do not stop beside it. */
const char *drain_poll(struct server *server);
/* Likewise for a member that is being removed: it may stop when all its replicas have moved. */
const char *drain_poll_removal(struct server *server);
/* Returns whether the last poll was one of a removal, within the last minute. The node then does not exit by itself,
 * and deletes its data directory if it is stopped after its replicas have moved. */
bool drain_awaits_removal(const struct server *server);
void drain_close(struct server *server);

#endif
