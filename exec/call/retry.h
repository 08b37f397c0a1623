#ifndef EXEC_CALL_RETRY_H
#define EXEC_CALL_RETRY_H

/* Why a command must be submitted again. It has changed nothing, and its client has no reply yet.
 *
 * The dispatcher gives the reason in a PLAN_WAIT, and a running command in call->retry. A script or a wrapper passes on
 * the reason of its inner command. Every run starts with RETRY_NONE. op_submit() either takes the command, or leaves
 * the reason in client->retry for the front end. */
enum __attribute__((packed)) retry_reason {
    RETRY_NONE,
    RETRY_WRITE, /* backpressure: client->write_wait names the cause (cluster/node/backpressure.h) */
    RETRY_MEMORY, /* its reply waits for memory: client->reply_entry (cluster/node/rpc/client_pool.h) */
    RETRY_QUOTA, /* the bucket's quota has yet to grant space, or to evict keys */
    RETRY_DISK, /* client->disk_read fetches a key or a page */
    RETRY_LAYOUT, /* the bucket is closed, or is being gathered */
    RETRY_BUILD, /* a large result is being built (exec/call/build.h) */
    RETRY_ORDER, /* earlier commands of the client must finish first */
    RETRY_METADATA, /* this node has yet to learn the cluster version, a bucket, a cursor or the like */
    RETRY_LEASE, /* a lease on a key or on the script catalog is held elsewhere */
    RETRY_RELOCATE, /* a script has found that it must run at a range's leader, or a tentative read has given up */
    RETRY_READ_INDEX, /* a read waits for its round: exec/dispatch/follower_read.h */
    RETRY_LEADER, /* such a read has given up; op_submit() dispatches it again at once */
    RETRY_TIME, /* the work goes on in a later turn, or scripts are throttled */
    RETRY_PAUSE, /* CLIENT PAUSE */
};

#endif
