#ifndef SERVER_PROCESS_H
#define SERVER_PROCESS_H

#include <sys/types.h>

#include "server/core/server.h"

/* What the process of a node gives up: new privileges, core dumps, root, and the system calls that it never makes.
 * Those that return an int complain, and return an exit code. */

struct process {
    uid_t uid;
    gid_t gid;
    bool leaves_root; /* for these two, and has not yet */
    const char *filter; /* what has become of system calls; NULL until it is settled */
};

/* Before there is a second thread, since each has privileges of its own. Finds the `user`, and gives it a data folder
 * that is absent or empty. Root may still bind and read. */
int process_begin(struct process *process_out, const struct server_config *config);
/* Between the two steps: files are used as the `user`, or again as root. */
int process_act_as_user(const struct process *process, bool as_user);
/* Ports are bound and keys are read: gives up the rest, in all threads and for good. Later calls do nothing. */
int process_settle(struct process *process, const struct server_config *config);
/* Logs who the settled process is, and what it has given up. */
void process_log(const struct process *process);

#endif
