#ifndef MODULES_JOBS_ERRAND_H
#define MODULES_JOBS_ERRAND_H

#include "modules/jobs/executable.h"

/* Executables as jobs: JOB RUN of a name that no program has, and the operator has said where executables are.
 *
 * The node that is asked by the client chooses who runs it (modules/jobs/language/schedule.h), tells that node, and
 * asks it again and again how it goes. A node that is not asked any more gives the run up. So whoever dies, nothing
 * runs on for long that nobody waits for, and nothing is written for it. */

/* Registers the module, which needs a turn at least every 100 ms. Copies the struct, but not what it points to.
 * ERR_NOMEM. */
enum err errands_open(struct op_host *host, const struct executable_config *config) MUST_CHECK;
/* Whether this node has a folder of executables. */
bool errands_enabled(const struct op_host *host);
/* Runs the executable that a JOB RUN names, and blocks the client until its reply. False: an error is answered. */
bool errand_start(struct call *call);
/* Collects processes that have ended and are none of these. As process 1 of a container the node gets what others leave
 * behind, such as a health check that did not wait; and whoever became this process may have had children. */
void errands_collect_others(const struct op_host *host);
/* Ends all that runs here. */
void errands_close(struct op_host *host);

#endif
