#ifndef SERVER_TABLE_FILE_H
#define SERVER_TABLE_FILE_H

#include "server/core/server.h"

/* A member without a replica of range 0 saves its copy of that range in the data directory's file `range-0`. If all
 * replicas are lost, a salvage takes the members, buckets and users from there. */

/* Returns the saved copy, for node_config.table_copy; empty if there is none or it cannot be used. It is valid until
 * the next call of this file's functions. */
struct bytes table_file_open(struct server *server);
/* Starts to write the file in the background if the node has a newer copy. Call it often. */
void table_file_save(struct server *server);
/* Waits for the write under way. */
void table_file_close(struct server *server);

#endif
