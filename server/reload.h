#ifndef SERVER_RELOAD_H
#define SERVER_RELOAD_H

#include "server/core/server.h"

/* Reads again the files that may change while a node runs; for SIGHUP and `duramen config reload`. No connection ends.
 * Appends to `said` what came of it. False: some file is wrong, and what it was for stays as it was. */
bool server_reload(struct server *server, struct buffer *said);

#endif
