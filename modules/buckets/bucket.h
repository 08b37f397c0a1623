#ifndef MODULES_BUCKETS_BUCKET_H
#define MODULES_BUCKETS_BUCKET_H

#include "exec/dispatch/bucket_request.h"
#include "exec/dispatch/scatter.h"

/* Buckets that are made with a kind of their own, and dropped; for clients of any door. */

/* One property of a bucket to be, in any case, and its value: MODE, PROTOCOL, POLICY, TREE, REPLICAS, or one of its
 * quota. */
struct bucket_wish {
    struct bucket_settings settings;
    bool mode, protocol, policy, tree; /* it was given */
    uint32_t protocol_number; /* in the order of bucket_protocol_name() */
    int64_t replicas; /* that it needs at least; 0: it was not said */
    struct quota_wish quota; /* bucket_wish_end() puts it among the settings */
};
/* False: there is no such, or it was given already; the text says it. */
bool bucket_wish_take(
    struct bucket_wish *wish, struct bytes property, struct bytes value, char text_out[160]);
/* All was given; false: it does not fit together, or this cluster cannot do it. */
bool bucket_wish_end(struct bucket_wish *wish, const struct node *node, char text_out[160]);
/* A list of buckets shows it: it has a name or a quota, was gathered, or was given a layout. */
bool bucket_is_listed(const struct node *node, uint16_t bucket);
/* "leader", "directory" */
const char *bucket_mode_name(uint32_t mode);
/* "arrow", "ivy" or "arvy", whose policy is directory_policy_name()'s. */
const char *bucket_protocol_name(uint32_t policy);

/* ---- operations ---- */

struct bucket_op;
/* `failure` NULL: success. Called in a later turn, never from the function that starts the operation or step. */
typedef void bucket_callback(struct bucket_op *op, const struct answer_failure *failure);

/* A lookup or change of a bucket, as a series of steps: requests to range 0, and scatters. It is a waiter of its
 * client, so it lasts until waiter_end() or until the client closes. `done` may end it. */
struct bucket_op {
    struct waiter waiter;
    bucket_callback *done;
    bucket_callback *next; /* takes the result of the running step */
    struct bucket_request request;
    uint16_t bucket; /* the last request's result; BUCKET_ABSENT: there is no such bucket */
    struct scatter scatter;
    const struct mode *mode; /* the scatter.mode of bucket_op_scatter(); usually NULL */
    struct answer_failure failure; /* kept for `done` while further steps run */
};

/* Each of these starts an operation, or returns NULL for lack of memory. On success this node knows the result. */

/* Finds, makes or creates a bucket. `settings` NULL: the defaults. */
struct bucket_op *bucket_resolve(struct op_client *client, enum bucket_ask what, struct bytes name,
    const struct bucket_settings *settings, bucket_callback *done);
/* Waits until this node knows all buckets that range 0 has now. */
struct bucket_op *bucket_find_all(struct op_client *client, bucket_callback *done);
/* The same, and finds one of them. */
struct bucket_op *bucket_find_current(
    struct op_client *client, struct bytes name, bucket_callback *done);
/* Refused while a client has a lease on one of the bucket's keys, and for numbered buckets. */
struct bucket_op *bucket_drop(struct op_client *client, struct bytes name, bucket_callback *done);

/* The `done` of a command that blocks its client: replies OK or the error, and ends the operation. */
void bucket_op_reply(struct bucket_op *op, const struct answer_failure *failure);

/* The refusals that a front end may tell apart. All of them are ANSWER_WRONG. */
enum bucket_refusal { REFUSAL_OTHER, REFUSAL_NO_BUCKET, REFUSAL_EXISTS, REFUSAL_NOT_EMPTY };
/* Decodes the failure of an operation. */
enum bucket_refusal bucket_refusal_of(const struct answer_failure *failure);

/* ---- steps, for this folder ---- */

#define BUCKET_ANY "any" /* the name in a request that has `all` set and concerns no one bucket */

/* Returns an idle operation at the start of a zeroed struct of `size` bytes. NULL: no memory. */
struct bucket_op *bucket_op_new(
    struct op_client *client, size_t size, struct bytes name, bucket_callback *done);
/* The same for the node itself. */
struct bucket_op *bucket_op_for_host(
    struct op_host *host, size_t size, struct bytes name, bucket_callback *done);
/* Each starts a step, whose result goes to `next`. False: no memory. */
bool bucket_op_ask(struct bucket_op *op, enum bucket_ask what, bucket_callback *next);
bool bucket_op_scatter(struct bucket_op *op, struct range_run ranges,
    void (*ask)(struct scatter_slot *, struct buffer *),
    bool (*take)(struct scatter_slot *, struct codec_reader *), bucket_callback *next);
/* Starts the first step of a new operation, which may be NULL. Returns the operation, or ends it and returns NULL. */
struct bucket_op *bucket_op_begin(
    struct bucket_op *op, enum bucket_ask what, bucket_callback *next);
/* For the step after a BUCKET_FIND. False: the request has failed or found no bucket, and `done` was called. */
bool bucket_op_found(struct bucket_op *op, const struct answer_failure *failure);
/* Calls `done` with this error. */
void bucket_op_fail(struct bucket_op *op, enum answer_error error, const char *text);

/* Returns the operation of a scatter, as the struct that begins with it. */
static inline void *bucket_op_of(struct scatter *scatter)
{
    return CONTAINER_OF(scatter, struct bucket_op, scatter);
}

#endif
