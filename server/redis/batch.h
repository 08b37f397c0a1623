#ifndef SERVER_REDIS_BATCH_H
#define SERVER_REDIS_BATCH_H

#include "server/redis/session.h"

/* Prefetching for RESP clients. A pipeline has enough keys to be prefetched by itself. The short input of other clients
 * waits in server->batch, at most until the turn ends, so that the keys of all of them are prefetched together. */

/* Prefetches the keys of the parsed commands, if there are several. */
void batch_prefetch_own(const struct session *session);
/* Offers the new input of a session that could run it now. True: the batch has taken it. */
bool batch_join(struct session *session);
/* Runs the input that has joined. Call it before other input runs, and before the turn ends. */
void batch_run(struct server *server);

#endif
