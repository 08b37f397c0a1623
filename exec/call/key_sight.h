#ifndef EXEC_CALL_KEY_SIGHT_H
#define EXEC_CALL_KEY_SIGHT_H

#include "cluster/node/bucket.h"
#include "exec/call/host.h"

/* The filter that hides keys from a client in KEYS, SCAN and pages. The ACL module evaluates it: shared code asks
 * through exec_hooks (exec/call/hooks.h), and other code through modules/acl/sight.h. */

/* Rights know a bucket by its name. This stands for one whose name is not known, and for all: only a selector that has
 * all buckets has it. */
#define EVERY_BUCKET ((struct bytes){0})

static inline struct bytes sight_bucket(const struct node *node, uint16_t bucket)
{
    const char *name = node_bucket_name(node, bucket);
    return name != NULL ? bytes_of_text(name) : EVERY_BUCKET;
}

/* The keys of a bucket that a client may read. */
struct sight {
    const struct op_client *client;
    const struct command *command; /* in a selector that allows this; NULL: in any */
    struct bytes bucket;
};

static inline struct sight sight_of(
    const struct op_client *client, const struct command *command, uint16_t bucket)
{
    return (struct sight){client, command, sight_bucket(client->host->node, bucket)};
}

/* How many keys out of sight one page of a list passes over at most. Until then it does not show that there are any;
 * and the number is drawn, so that a page which ends early does not tell how many. */
static inline uint64_t sight_patience(struct op_host *host)
{
    enum { LEAST = 1 << 15 };
    return LEAST + op_random(host, LEAST);
}

#endif
