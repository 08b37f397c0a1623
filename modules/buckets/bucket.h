#ifndef MODULES_BUCKETS_BUCKET_H
#define MODULES_BUCKETS_BUCKET_H

#include "exec/dispatch/bucket_request.h"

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
/* A list of buckets shows it: it has a name or a quota, or is together. */
bool bucket_is_listed(const struct node *node, uint16_t bucket);
/* "leader", "directory" */
const char *bucket_mode_name(uint32_t mode);
/* "arrow", "ivy" or "arvy", whose policy is directory_policy_name()'s. */
const char *bucket_protocol_name(uint32_t policy);

struct bucket_change;
/* failure NULL: it is done, and this node knows it. Comes later, never from within. */
typedef void bucket_changed(void *ctx, const struct answer_failure *failure);
/* Each returns NULL if there is no memory. One bucket of a name; a name that exists is refused. */
struct bucket_change *bucket_create(struct op_host *host, struct bytes name,
    const struct bucket_settings *settings, bucket_changed *done, void *ctx);
/* It is there, and this node knows it. */
struct bucket_change *bucket_find(
    struct op_host *host, struct bytes name, bucket_changed *done, void *ctx);
/* This node knows then of all buckets that there were when this was called; with a failure, of what it knew before. */
struct bucket_change *bucket_find_all(struct op_host *host, bucket_changed *done, void *ctx);
/* Puts the keys of an empty bucket together; done, too, if they are together already. */
struct bucket_change *bucket_put_together(
    struct op_host *host, struct bytes name, bucket_changed *done, void *ctx);
/* Refused while a client has the right to a key of it, and for numbered ones. */
struct bucket_change *bucket_drop(
    struct op_host *host, struct bytes name, bucket_changed *done, void *ctx);
/* Also while it is under way. NULL is fine. */
void bucket_change_free(struct bucket_change *change);

#endif
