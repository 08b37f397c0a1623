#ifndef SERVER_WAL_ENDS_H
#define SERVER_WAL_ENDS_H

#include "server/core/server.h"

/* The data directory's file `wal-ends` keeps what cluster/node/membership/moved.h needs across restarts: this node's
 * last peer address, and how far each peer's WAL was durable. Without the file an older copy may go unnoticed; nothing
 * else depends on it. */

/* Reads the file, once the data directory and the peer port are open. Returns an exit code. */
int wal_ends_open(struct server *server);
/* Returns whether the node has a new peer address, and so must query the members before it connects. */
bool wal_ends_has_moved(const struct server *server);
/* Gives the file's content to the node that was just opened, and whose recovery has ended at `last`. */
void wal_ends_restore(struct server *server, lsn_t last);
/* Has a thread write the file, if its content has changed. */
void wal_ends_save(struct server *server);
/* Writes it a last time, before the node is closed. */
void wal_ends_close(struct server *server);

#endif
