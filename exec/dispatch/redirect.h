#ifndef EXEC_DISPATCH_REDIRECT_H
#define EXEC_DISPATCH_REDIRECT_H

#include "exec/call/plan.h"

/* Decides when a cluster-aware client gets -MOVED. */

/* Returns -MOVED with the leader of the call's range. Returns PLAN_PASS if this node leads the range, or knows no
 * reachable leader: then the command is forwarded, and waits for a leader. Redirects cannot loop: their target has led
 * the range, so it names itself, no leader, or the leader of a later term. (A node that has just dropped its replica
 * may know less, until the leader's next report.) */
struct plan redirect_command(const struct call *call);

/* Like redirect_command(), for the first command of a transaction, so that all of it goes to the right node. Later
 * commands are accepted, and EXEC is forwarded if needed. Otherwise keys of two nodes would bounce the client between
 * them. */
struct plan redirect_transaction(struct call *call);

#endif
