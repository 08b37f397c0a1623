#ifndef EXEC_DISPATCH_BUCKET_REQUEST_H
#define EXEC_DISPATCH_BUCKET_REQUEST_H

#include "exec/call/waiter.h"

/* Requests to range 0, which has the names of buckets. */

/* What is asked about a bucket; in requests between nodes. */
enum bucket_ask { BUCKET_MAKE, BUCKET_FIND, BUCKET_CREATE, BUCKET_DROP };

/* Texts of ANSWER_WRONG when one is not found, not made, or not dropped. */
#define BUCKET_NOT_FOUND "there is no such bucket"
#define BUCKET_EXISTS "there is a bucket of this name"
#define BUCKET_NOT_THERE "there is no such bucket that could be dropped"
#define BUCKETS_UNAVAILABLE                                                                        \
    "buckets cannot be changed: no majority can be reached; nothing was changed"

/* Rises with each bucket that is created, and is equal on all nodes that know the same buckets. A caller that must
 * know all buckets cannot use the table's version instead, because a copy has a higher version than its source. */
uint64_t buckets_made(const struct node *node);

/* Looks up a bucket by name, and creates it if needed. This node knows it when done() runs. Embedded in its owner. */
struct bucket_request {
    struct waiter waiter; /* waits for an update of the bucket table */
    struct rpc rpc;
    struct op_host *host;
    char name[NODE_BUCKET_NAME_MAX + 1];
    enum bucket_ask
        what; /* BUCKET_FIND: BUCKET_ABSENT if there is none; BUCKET_CREATE: refused if there is one */
    struct bucket_settings settings; /* for BUCKET_CREATE and BUCKET_MAKE */
    bool all; /* wait until this node has all of range 0's table, not only this bucket */
    bool all_made; /* BUCKET_FIND: only wait until this node knows all created buckets */
    void (*done)(struct bucket_request *bucket, const struct answer_failure *failure, uint16_t id);
    uint16_t told; /* the bucket id in range 0's reply */
    uint64_t version; /* of the table in that reply; 0: an older release, which does not send it */
    uint64_t made; /* buckets_made() in that reply; 0 likewise */
    bool together; /* range 0 reports the bucket as colocated */
    uint64_t until_ns;
};
/* The caller fills in name, what, host and done. */
enum err bucket_request_start(struct bucket_request *bucket) MUST_CHECK;
void bucket_request_cancel(struct bucket_request *bucket);

#endif
