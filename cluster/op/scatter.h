#ifndef CLUSTER_OP_SCATTER_H
#define CLUSTER_OP_SCATTER_H

#include "cluster/codec/wire.h"
#include "cluster/op/host.h"

/* What concerns all ranges of a cluster: each is asked where it is led, a number of them at a time, and the
 * answers are put together. Nothing is ever answered from a part of them: if one range cannot say, the whole is an
 * error. There is no one moment that all answers hold for. */

enum { SCATTER_SLOTS = 32 };

struct scatter;

struct scatter_slot {
    struct node_request request;
    struct scatter *scatter;
    uint16_t range;
    bool active;
    struct buffer place; /* the owner's: where the range goes on */
};

/* Embedded by its owner, who fills in the first part; after done() it is over. */
struct scatter {
    struct op_host *host;
    uint16_t first, last; /* ranges */
    bool writes;
    bool begins; /* who has not done it may have done a part */
    bool copies; /* this node's own copies will do, where they are not new */
    /* Whether a range is asked at all; NULL: each is. One at least. */
    bool (*wanted)(const struct scatter *scatter, uint16_t range);
    /* Appends the request to a range; `slot->place` is empty at its first one. */
    void (*ask)(struct scatter *scatter, struct scatter_slot *slot, struct buffer *body);
    /* Takes a reply whose result was FORWARD_DONE; false: the range is to be asked again. Sets reader->failed on what
     * does not make sense. */
    bool (*take)(struct scatter *scatter, struct scatter_slot *slot, struct forward_reader *reader);
    /* failure: NULL, or what to answer instead. */
    void (*done)(struct scatter *scatter, const struct answer_failure *failure);
    /* its own */
    uint32_t generation; /* of the numbers of buckets that it asks about */
    uint32_t next, running;
    bool failed, replied;
    enum node_outcome outcome;
    struct answer_failure failure; /* of a range; no text: none has said why */
    struct scatter_slot slots[SCATTER_SLOTS];
};

/* done() comes later, never from within. At least one range is to be asked. ERR_NOMEM, and nothing is under way. */
enum err scatter_start(struct scatter *scatter) MUST_CHECK;
void scatter_cancel(struct scatter *scatter);

/* What is asked about a bucket; in requests between nodes. */
enum bucket_ask { BUCKET_MAKE, BUCKET_FIND, BUCKET_CREATE, BUCKET_DROP };

/* Texts of ANSWER_WRONG when one is not made, or not dropped. */
#define BUCKET_EXISTS "there is a bucket of this name"
#define BUCKET_NOT_THERE "there is no such bucket that could be dropped"

/* Rises with each bucket that is made, and is the same on all nodes that have heard of the same ones. The version of
 * the table will not do for who must not go on without them: a copy's is higher than that of what it was taken from. */
uint64_t buckets_made(const struct node *node);

/* A bucket by its name, made if there is none, and known to this node when done() runs. Embedded. */
struct bucket_request {
    struct node_request request;
    struct op_host *host;
    char name[NODE_BUCKET_NAME_MAX + 1];
    enum bucket_ask
        what; /* BUCKET_FIND: BUCKET_ABSENT if there is none; BUCKET_CREATE: refused if there is one */
    struct bucket_settings settings; /* for BUCKET_CREATE and BUCKET_MAKE */
    bool all; /* this node is to know all that range 0 says, and not only of this bucket */
    bool all_made; /* BUCKET_FIND: it is only to know all buckets that were made */
    void (*done)(struct bucket_request *bucket, const struct answer_failure *failure, uint16_t id);
    bool asking, waiting;
    uint16_t told; /* what range 0 has said, */
    uint64_t
        version; /* as of which version of the table; 0: a node of before, which does not say it */
    uint64_t made; /* buckets_made() there; 0 likewise */
    uint64_t until_ns;
    struct bucket_request *next;
};
/* The caller fills in name, what, host and done. */
enum err bucket_request_start(struct bucket_request *bucket) MUST_CHECK;
void bucket_request_cancel(struct bucket_request *bucket);
/* Looks whether buckets are known now, or it is too late: whenever the node has made progress, and with time. */
void bucket_requests_poll(struct op_host *host);

/* cluster/op/keyspace.c: a COMMAND_KEYSPACE command; the client is blocked until it is answered. */
void keyspace_run(struct call *call);
/* SELECT of a name, as range 0 knows it now; makes the bucket if there is none. Blocks as well. */
void keyspace_select(struct call *call, struct bytes name);
/* Some of the keys of one range. */
struct key_filter {
    bool (*wanted)(struct bytes key, uint32_t number);
    uint32_t number;
    uint64_t most; /* that are answered */
    bool counted; /* how many there are is answered, and not which */
};
/* Blocks the client as well, and answers the keys of `range` in the call's bucket that are wanted. */
void keyspace_find(struct call *call, uint16_t range, const struct key_filter *filter);
/* Memory of such a command that is under way. */
size_t keyspace_bytes(const struct op_client *client);
/* The client is gone. */
void keyspace_cancel(struct op_client *client);

#endif
