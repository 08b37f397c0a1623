#ifndef EXEC_DISPATCH_KEY_COUNTS_H
#define EXEC_DISPATCH_KEY_COUNTS_H

#include "exec/call/call.h"

/* How many keys each numbered bucket has in the whole cluster, and how many of them expire: for INFO keyspace. */

struct key_counts {
    struct key_count {
        uint64_t keys, expiring;
    } of[DATABASES_MAX]; /* by number */
};

/* Queries the leaders of the ranges that this node has no replica of, or with `of_leaders` those of all ranges. A range
 * that does not reply soon is counted from the local replica, or from its last reply. Inside a transaction or script no
 * RPC is sent. False: the call must run again, and its client may be blocked until then. */
bool key_counts_get(struct call *call, bool of_leaders, struct key_counts *counts_out);
/* Appends the reply to FORWARD_COUNT of all buckets. False: no memory. */
bool key_counts_reply(struct op_host *host, uint16_t range, struct buffer *reply);
extern struct module key_counts_module;

#endif
