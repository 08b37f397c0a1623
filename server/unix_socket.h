#ifndef SERVER_UNIX_SOCKET_H
#define SERVER_UNIX_SOCKET_H

#include "server/core/server.h"

/* The RESP socket of --unixsocket. */

/* Binds it, if the setting is given, and sets server->unix_fd. Call it as the node's user, who must be able to remove
 * the file again. Prints any error, and returns an exit code. */
int unix_socket_bind(struct server *server);
/* Closes the socket and removes its file. Does nothing if there is none. */
void unix_socket_close(struct server *server);

#endif
