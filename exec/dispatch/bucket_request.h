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

/* Rises with each bucket that is made, and is the same on all nodes that have heard of the same ones. The version of
 * the table will not do for who must not go on without them: a copy's is higher than that of what it was taken from. */
uint64_t buckets_made(const struct node *node);

/* A bucket by its name, made if there is none, and known to this node when done() runs. Embedded. */
struct bucket_request {
    struct waiter waiter; /* for news of the bucket */
    struct rpc rpc;
    struct op_host *host;
    char name[NODE_BUCKET_NAME_MAX + 1];
    enum bucket_ask
        what; /* BUCKET_FIND: BUCKET_ABSENT if there is none; BUCKET_CREATE: refused if there is one */
    struct bucket_settings settings; /* for BUCKET_CREATE and BUCKET_MAKE */
    bool all; /* this node is to know all that range 0 says, and not only of this bucket */
    bool all_made; /* BUCKET_FIND: it is only to know all buckets that were made */
    void (*done)(struct bucket_request *bucket, const struct answer_failure *failure, uint16_t id);
    uint16_t told; /* what range 0 has said, */
    uint64_t
        version; /* as of which version of the table; 0: a node of before, which does not say it */
    uint64_t made; /* buckets_made() there; 0 likewise */
    bool together; /* it is so there */
    uint64_t until_ns;
};
/* The caller fills in name, what, host and done. */
enum err bucket_request_start(struct bucket_request *bucket) MUST_CHECK;
void bucket_request_cancel(struct bucket_request *bucket);

#endif
