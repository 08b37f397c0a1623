#ifndef EXEC_CALL_KEY_SIGHT_H
#define EXEC_CALL_KEY_SIGHT_H

#include "cluster/node/buckets/bucket.h"
#include "exec/call/host.h"

/* The ACL filter (a *sight*) that hides keys from a client in KEYS, SCAN and paged listings. The ACL module evaluates
 * it: shared code calls exec_hooks (exec/call/hooks.h), and other code modules/acl/sight.h. */

/* Permissions identify a bucket by name. This stands for all buckets, and for one whose name is unknown: only a
 * selector that allows all buckets matches it. */
#define EVERY_BUCKET ((struct bytes){0})

static inline struct bytes sight_bucket(const struct node *node, uint16_t bucket)
{
    const char *name = node_bucket_name(node, bucket);
    return name != NULL ? bytes_of_text(name) : EVERY_BUCKET;
}

/* The keys of a bucket that a client may read. */
struct sight {
    const struct op_client *client;
    const struct command *command; /* only selectors that allow this command count; NULL: all do */
    struct bytes bucket;
};

static inline struct sight sight_of(
    const struct op_client *client, const struct command *command, uint16_t bucket)
{
    return (struct sight){client, command, sight_bucket(client->host->node, bucket)};
}

/* Returns how many hidden keys one page of a listing skips at most. Below that limit the page does not reveal that
 * there are any. The limit is random, so that a page which ends early does not reveal how many. */
static inline uint64_t sight_patience(struct op_host *host)
{
    enum { LEAST = 1 << 15 };
    return LEAST + op_random(host, LEAST);
}

#endif
