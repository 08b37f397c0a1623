#ifndef SERVER_BUSY_H
#define SERVER_BUSY_H

#include "server/core/server.h"

/* What the server does from within a long command (exec/call/busy.h). */

/* Runs the event loop, with keepalives and service during long commands. */
void busy_run_loop(struct server *server);

#endif
