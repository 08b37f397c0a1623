#ifndef EXEC_DISPATCH_WATCH_RENEWAL_H
#define EXEC_DISPATCH_WATCH_RENEWAL_H

#include "exec/call/rpc.h"

/* A regrouping gives each key a new version, and a new leader has not watched the absent keys. Neither means that a key
 * has changed. So before such an EXEC returns null, the client's node watches the keys again, and has the Raft logs
 * searched for a write since the first WATCH. A key that cannot be checked counts as a change. */

/* Reads the reply to a FORWARD_WATCH in `range`, after its result byte, into the first `count` keys of a list. */
void watch_take_reply(
    struct codec_reader *reader, uint16_t range, struct watched_key *keys, uint32_t count);

/* Returns whether a renewal may save the client's EXEC. `is_lost`: the leader has replied WATCH_LOST. */
bool watch_may_renew(const struct op_client *client, bool is_lost);
/* For a blocked client. done() is called in a later turn, unless the client closes. With `unchanged`, the keys have
 * their present versions and tokens. False: nothing was started. */
bool watch_renew(struct op_client *client, void (*done)(void *ctx, bool unchanged), void *ctx);

/* Evaluates FORWARD_WRITTEN. */
bool watch_search_log(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution);

#endif
