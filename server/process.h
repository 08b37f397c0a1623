#ifndef SERVER_PROCESS_H
#define SERVER_PROCESS_H

#include <sys/types.h>

#include "server/core/server.h"

/* What a node's process gives up: new privileges, core dumps, root, and the system calls that it never makes. Functions
 * that return an int print any error, and return an exit code. */

struct process {
    uid_t uid;
    gid_t gid;
    bool leaves_root; /* it has yet to switch from root to `uid` and `gid` */
    const char *filter; /* the state of the system call filter; NULL until process_settle() */
};

/* Call before there is a second thread, since each has its own privileges. Looks up the `user`, and makes it the owner
 * of a data directory that is absent or empty. The process can still bind and read as root. */
int process_begin(struct process *process_out, const struct server_config *config);
/* Between process_begin() and process_settle(): accesses files as the `user`, or again as root. */
int process_act_as_user(const struct process *process, bool as_user);
/* Call when ports are bound and keys are read. Drops the remaining privileges, in all threads and permanently. Later
 * calls do nothing. */
int process_settle(struct process *process, const struct server_config *config);
/* Logs the user of the process, and what it has given up. */
void process_log(const struct process *process);

#endif
