#ifndef MODULES_MIGRATION_RECORD_H
#define MODULES_MIGRATION_RECORD_H

#include "cluster/node/buckets/bucket.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/node.h"
#include "cluster/node/read/read.h"

/* The state of the cluster's one migration from Redis. `duramen import` and `duramen follow` write it in the same
 * transaction as the data (docs/decisions/0086-migration-from-redis.md). */

enum migration_phase {
    MIGRATION_NONE, /* the last one has ended, and its record is about to expire */
    MIGRATION_IMPORTING,
    MIGRATION_COPYING, /* the full copy of a running Redis */
    MIGRATION_FOLLOWING,
    MIGRATION_PHASES
};

/* Its texts are borrowed. */
struct migration {
    struct bucket_set locked; /* databases, by number */
    uint8_t phase;
    bool running; /* false: the command has exited cleanly */
    uint64_t stamp; /* differs in each version of the record; 0: there is no record */
    int64_t updated_ms; /* set by the range's leader */
    uint64_t lag_bytes, lag_ms;
    struct bytes source; /* a URL without credentials, or the name of a file */
    struct bytes position; /* where the command resumes, in a form of its own */
    uint64_t answered; /* the id of a request of `duramen follow --promote` */
    struct bytes answer;
    /* A node of 0.8.0 drops the rest: */
    bool
        owns_functions; /* all libraries are from the source, or the user has agreed to drop them */
    bool has_skipped; /* some keys are left out, and only the running command knows which */
    bool is_cut_off; /* the follower cannot reach a master of the source */
    struct bytes
        master; /* the address that it follows now; of a Redis Cluster, the first shard's */
};

void migration_encode(const struct migration *migration, struct buffer *out);
bool migration_decode(struct bytes record, struct migration *migration_out);
/* Decodes only the lock on a database, or on any for NODE_ALL_BUCKETS. Every command calls this, so the first 16
 * databases need only the start of the record. What cannot be decoded is locked. */
enum node_lock migration_decode_lock(struct bytes record, uint16_t database);
/* Reads the record from the local replica. Without a record it is all zero. */
enum err migration_read(
    struct node *node, enum node_view view, struct migration *migration_out) MUST_CHECK;
/* Like migration_read(), for reports: if the command has gone silent, `running` is false and the lag grows. False: this
 * node knows of no migration. */
bool migration_observe(struct node *node, struct migration *migration_out);
/* Returns NODE_FOLLOWER_STOPPED, NODE_FOLLOWER_STALLED or 0. Only the leader of the record's range reports these. */
uint32_t migration_troubles(struct node *node);

#endif
