#ifndef MODULES_BUCKETS_TOGETHER_H
#define MODULES_BUCKETS_TOGETHER_H

#include "exec/dispatch/scatter.h"

/* Putting the keys of an empty bucket into one range: the steps of cluster/node/together.c, asked of the ranges by any
 * node, and what their leaders do. Any number of nodes may do it at once, and any may stop half way. */

/* Texts of ANSWER_WRONG. */
#define TOGETHER_NOT_EMPTY                                                                         \
    "the bucket has keys, and only an empty one is put together in one range; nothing was changed"
#define TOGETHER_NEEDS_LEADER "only the keys of a bucket of mode leader are together"
#define TOGETHER_NEEDS_LEVEL "no bucket is put together until all nodes run the new version"

/* For whoever asks about such a bucket. */
#define TOGETHER_COST                                                                              \
    "one node evaluates all its commands, and each replica of one range holds all its data"

enum together_step {
    TOGETHER_LOOK = 1, /* each range: is it empty? So a bucket that is in use is not closed */
    TOGETHER_CLOSE, /* range 0 */
    TOGETHER_VOUCH, /* each range */
    TOGETHER_END, /* range 0: it is together */
    TOGETHER_GIVE_UP, /* range 0: it is as before */
};

/* Embedded by its owner, who zeroes it and fills in the first part. */
struct together {
    struct op_host *host;
    uint16_t bucket; /* as this node knows it at the start */
    /* failure NULL: range 0 has committed it. */
    void (*done)(struct together *together, const struct answer_failure *failure);
    /* its own */
    enum together_step step;
    uint32_t generation, closing;
    struct answer_failure failure; /* why it is given up */
    struct scatter scatter; /* to be cancelled, if done() has not come */
};
/* done() comes later, never from within. ERR_NOMEM. */
enum err together_start(struct together *together) MUST_CHECK;

/* Before a command is refused for having keys in several ranges: this node may not have heard yet that their bucket is
 * together. False: range 0 is asked, and the client is blocked until its command may come again. */
bool together_check(struct call *call);

extern struct module together_module;

#endif
