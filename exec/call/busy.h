#ifndef EXEC_CALL_BUSY_H
#define EXEC_CALL_BUSY_H

#include "exec/call/call.h"

/* A command may keep the node's thread for minutes. The node then stays the leader, and answers what needs no data:
 * docs/decisions/0089-long-commands-and-large-transactions.md. */

#define BUSY_TEXT                                                                                  \
    "Redis is busy running a script or a long command. You can only call SCRIPT KILL or FUNCTION " \
    "KILL."

/* A running command calls this at least every few milliseconds. False: its script was killed. */
bool call_goes_on(const struct call *call);
void host_end_busy_now(struct op_host *host);

/* Returns whether another member leads the gathered bucket, and refuses commands with -BUSY now. */
bool host_leader_is_busy(const struct op_host *host, uint16_t bucket);

/* After a command and its transaction. */
static inline void host_end_busy(struct op_host *host)
{
    if (host->busy.has_begun && host->depth == 0) host_end_busy_now(host);
}

/* Whether the error comes from a limit that Redis lacks. No client expects it, so it aborts the whole
 * transaction or script. */
static inline bool error_is_own_limit(enum answer_error error)
{
    return error == ANSWER_TOO_LARGE || error == ANSWER_NO_ROOM || error == ANSWER_TOO_MANY_KEYS;
}

#endif
