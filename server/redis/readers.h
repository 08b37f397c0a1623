#ifndef SERVER_REDIS_READERS_H
#define SERVER_REDIS_READERS_H

#include "server/redis/session.h"

/* Read phases for RESP clients (exec/dispatch/read_phase.h). A session whose next command is a costly read waits in
 * server->readers until the end of the turn. The event loop and the I/O threads then share the reads of all of them. */

/* Gives the server read phases, if its settings and CPUs allow. The I/O threads must be running. */
enum err readers_open(struct server *server) MUST_CHECK;
/* For a server with phases, and a session with a parsed command. True: it is paused until sessions_run_readers(). */
bool readers_join(struct session *session);
/* Runs one phase for the first sessions of server->readers. The caller goes on with read_phase_next_client(). */
void readers_run(struct server *server);

#endif
