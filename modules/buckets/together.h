#ifndef MODULES_BUCKETS_TOGETHER_H
#define MODULES_BUCKETS_TOGETHER_H

#include "modules/buckets/bucket.h"

/* Gathers an empty bucket in one range. Any node sends the steps of cluster/node/buckets/together.c to the ranges'
 * leaders, which run them. Several nodes may do that at once, and any of them may stop half way. */

/* Texts of ANSWER_WRONG. TOGETHER_NOT_EMPTY must not change: nodes compare it with the replies of older versions. */
#define TOGETHER_NOT_EMPTY                                                                         \
    "the bucket has keys, and only an empty one is put together in one range; nothing was changed"
#define TOGETHER_NEEDS_LEADER "only a bucket of mode leader can be gathered in one range"
#define TOGETHER_NEEDS_LEVEL                                                                       \
    "no bucket can be gathered in one range until all nodes run the new version"

/* Explains the cost of a colocated bucket to the user. */
#define TOGETHER_COST                                                                              \
    "one node evaluates all its commands, and each replica of one range holds all its data"

enum together_step {
    TOGETHER_LOOK = 1, /* each range: is it empty? So a bucket that is in use is not closed */
    TOGETHER_CLOSE, /* range 0 */
    TOGETHER_VOUCH, /* each range */
    TOGETHER_END, /* range 0: the bucket is gathered */
    TOGETHER_GIVE_UP, /* range 0: the bucket keeps its layout */
};

/* Starts an operation that gathers an empty bucket. It also succeeds if the bucket is gathered already.
 * NULL: no memory. */
struct bucket_op *bucket_put_together(
    struct op_client *client, struct bytes name, bucket_callback *done);

/* Before a command is refused for having keys in several ranges: this node may not yet know of a change of
 * layout. False: range 0 is asked, and the client is blocked until its command can be retried. */
bool together_check(struct call *call);

extern struct module together_module;

#endif
