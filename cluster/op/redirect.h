#ifndef CLUSTER_OP_REDIRECT_H
#define CLUSTER_OP_REDIRECT_H

#include "cluster/call/call.h"

/* Decides when a cluster-aware client gets -MOVED, and when a READONLY client may read the local replica. */

/* What this node has, however old, is good enough for the command. */
bool redirect_may_be_stale(const struct call *call);

/* The client is to ask another node for the call's range, and the text names it. False if this one leads the range, or
 * nobody that can be reached: then the command is forwarded, and waits for a leader. A client does not go round in
 * circles: whoever it is sent to has led the range, so it knows itself, nobody, or the leader of a later term. (A node
 * that has just given up its copy may know less, until the leader's next report.) */
bool redirect_command(const struct call *call, char text_out[CLIENT_PLACE_MAX]);

/* The same for the first command of a transaction, so that all of it is sent to the right node. Later ones are taken,
 * and EXEC is forwarded if need be: else keys of two nodes would send the client to and fro. */
bool redirect_transaction(struct call *call, char text_out[CLIENT_PLACE_MAX]);

#endif
