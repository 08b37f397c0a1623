#ifndef SERVER_JOBS_ERRAND_H
#define SERVER_JOBS_ERRAND_H

#include "server/core/server.h"

/* Executables as jobs: JOB RUN of a name that no program has, and the operator has said where executables are.
 *
 * The node that is asked by the client chooses who runs it (modules/jobs/language/schedule.h), tells that node, and
 * asks it again and again how it goes. A node that is not asked any more gives the run up. So whoever dies, nothing
 * runs on for long that nobody waits for, and nothing is written for it. */

/* op_host's, with the server as ctx. */
bool errand_start(void *ctx, struct call *call);

/* Needs a turn at least every 100 ms. */
extern struct module errand_module;
/* Collects processes that have ended and are none of these. As process 1 of a container the node gets what others leave
 * behind, such as a health check that did not wait; and whoever became this process may have had children. */
void errands_collect_others(const struct server *server);
/* Ends all that runs here. */
void errands_close(struct server *server);

#endif
