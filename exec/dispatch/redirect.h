#ifndef EXEC_DISPATCH_REDIRECT_H
#define EXEC_DISPATCH_REDIRECT_H

#include "exec/call/plan.h"

/* Decides when a cluster-aware client gets -MOVED. */

/* Returns -MOVED with the leader of the call's range. PLAN_PASS if this node leads the range, or knows no leader that
 * it can reach: then the command is forwarded, and waits for a leader. A client does not go round in
 * circles: whoever it is sent to has led the range, so it knows itself, nobody, or the leader of a later term. (A node
 * that has just given up its copy may know less, until the leader's next report.) */
struct plan redirect_command(const struct call *call);

/* The same for the first command of a transaction, so that all of it is sent to the right node. Later ones are taken,
 * and EXEC is forwarded if need be: else keys of two nodes would send the client to and fro. */
struct plan redirect_transaction(struct call *call);

#endif
