#ifndef SERVER_RELOAD_H
#define SERVER_RELOAD_H

#include "server/core/server.h"

/* Reloads the files that may change while a node runs; for SIGHUP and `duramen config reload`. No connection is closed.
 * Appends the result to `said`. False: some file is invalid, and its previous content stays in use. */
bool server_reload(struct server *server, struct buffer *said);
/* Call periodically: reloads the TLS files if they have changed. The cluster secret waits for server_reload(), because
 * the operator must order its rotation across the nodes. */
void server_reload_changed(struct server *server);

#endif
