#ifndef CLUSTER_NODE_LEVEL_H
#define CLUSTER_NODE_LEVEL_H

#include "cluster/node/node.h"

/* The cluster version, and the features that each version allows. */

/* The protocol that the cluster speaks. What is sent or stored in another way than by programs of an earlier protocol
 * waits for it. It never falls, and may rise a moment later here than elsewhere. */
uint16_t node_level(const struct node *node);
/* False after a start, until a member without a replica of range 0 has got a copy of it: node_level() is the lowest. */
bool node_knows_level(const struct node *node);
/* Bytes of the longest key that clients may use at this level. */
size_t node_key_max(const struct node *node);
/* Levels from which on there is something. */
enum {
    LEVEL_NUMBERS = 2, /* numbers of buckets are given out again */
    LEVEL_RESTORE = 2, /* into a running cluster, compared and with the time */
    LEVEL_CLEAR = 2, /* FLUSHDB of a bucket without leaders */
    LEVEL_GROWTH = 2, /* bodies of all messages may grow at their end */
    LEVEL_STOPPING = 2, /* a node that stops says so */
    LEVEL_VERSIONED = 3, /* versioned commands are forwarded as any other */
    LEVEL_COLLECTIONS = 4, /* values of other types than string */
    LEVEL_PROGRAMS =
        4, /* scripts, waiting for keys, messages, changes; writes that are sent again */
    LEVEL_USERS = 5, /* users with rights; quotas of buckets */
    LEVEL_REPLY_NOTES =
        6, /* a forwarded reply names derived keys, and marks a script's own error */
    LEVEL_USAGE = 6, /* quotas count stored replies, and not deleted collections */
    LEVEL_USER_IDS = 6, /* a new user has an id that no earlier user of that name had */
    LEVEL_DATABASE_RULES = 6, /* ACL rules may have db=, resetdbs and the categories of modules */
    LEVEL_ANY_NODE = 6, /* cursors of scans, INFO keyspace and MONITOR cover all nodes */
    LEVEL_REGROUP = 6, /* buckets with keys are gathered and spread */
    LEVEL_HOLDS = 6, /* nodes hold back writes while a replica catches up */
    /* sorted sets may have stale members; a leader may extend the deadline of an RPC */
    LEVEL_BULK = 6,
    LEVEL_LOG_BACKUP = 6, /* nodes make cuts, give out their logs, and restore single buckets */
    LEVEL_MIGRATION = 6, /* buckets are locked for a migration from Redis */
    LEVEL_PACKING = 6, /* frames of small messages are packed */
    LEVEL_PATCHES = 6, /* log entries have patches of pages */
    LEVEL_STREAM_CLAIMS = 6, /* streams have released entries, claim queues and idempotent ids */
    LEVEL_RESTORE_LOCK = 7, /* a restore locks its buckets, and raises their versions */
    LEVEL_BACKUP_RETIRED = 7, /* a continuous backup can be retired */
    LEVEL_COMPRESSION = 7, /* a store may have compressed values, and an expiry journal */
    /* transactions over several entries, strings in pages, long elements, large RPCs, keepalives */
    LEVEL_LARGE = 7,
};

/* The cluster's continuous backup runs the command of 0.8.0, which cannot read strings in pages. */
bool node_has_older_backup(const struct node *node);

/* The record needs LEVEL_LARGE: it is a string in pages, or the first part of an element that has several. */
static inline bool node_needs_large(uint16_t bucket, const struct value *value)
{
    return value->flags == PAGED_STRING ||
        (value->bytes.size == VALUE_SIZE_MAX && stored_decode(bucket).kind == NODE_PART_BUCKETS);
}

#endif
