#ifndef CLUSTER_NODE_LEVEL_H
#define CLUSTER_NODE_LEVEL_H

#include "cluster/node/node.h"

/* The cluster version, and the features that each version allows. */

/* Returns the cluster version (*level*). A message or stored format that older programs do not know is used only once
 * the version allows it. The version never falls, and may rise a moment later on this node than on others. */
uint16_t node_level(const struct node *node);
/* False after a start, until a member without a replica of range 0 has fetched its copy of that range. Until then
 * node_level() returns the lowest version. */
bool node_knows_level(const struct node *node);
/* Returns the longest key, in bytes, that clients may use at this cluster version. */
size_t node_key_max(const struct node *node);
/* The cluster version that each feature needs. */
enum {
    LEVEL_NUMBERS = 2, /* bucket ids are reused */
    LEVEL_RESTORE = 2, /* online restore, with verification and the backup's time */
    LEVEL_CLEAR = 2, /* FLUSHDB of a leaderless bucket */
    LEVEL_GROWTH = 2, /* any message body may have new fields at its end */
    LEVEL_STOPPING = 2, /* a node announces its shutdown */
    LEVEL_VERSIONED = 3, /* versioned commands are forwarded like any other */
    LEVEL_COLLECTIONS = 4, /* values of other types than string */
    LEVEL_PROGRAMS = 4, /* scripts, blocking commands, pub/sub, changefeeds, deduplicated writes */
    LEVEL_USERS = 5, /* users with permissions; bucket quotas */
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
    LEVEL_LOG_BACKUP = 6, /* consistent points, log shipping, restore of single buckets */
    LEVEL_MIGRATION = 6, /* buckets are locked for a migration from Redis */
    LEVEL_PACKING = 6, /* frames of small messages are packed */
    LEVEL_PATCHES = 6, /* log entries have patches of pages */
    LEVEL_STREAM_CLAIMS = 6, /* streams have released entries, claim queues and idempotent ids */
    LEVEL_RESTORE_LOCK = 7, /* a restore locks its buckets, and raises their versions */
    LEVEL_BACKUP_RETIRED = 7, /* a continuous backup can be retired */
    LEVEL_COMPRESSION = 7, /* a store may have compressed values, and an expiry journal */
    /* multi-entry transactions, paged strings, long elements, large RPCs, keepalives */
    LEVEL_LARGE = 7,
    LEVEL_OFFERS = 8, /* large requests and replies wait until the receiver has memory */
    LEVEL_ONE_REDIS = 8, /* statistics go to the client's node; WAIT; shared settings */
    LEVEL_RECLAIM = 8, /* empty databases give up their ids */
    LEVEL_FEED_VALUES = 8, /* the log has copies of the paged strings that changefeeds watch */
    LEVEL_DRAIN = 8, /* members ask each other before a planned stop */
    LEVEL_MASTER = 8, /* all Sentinels name one master */
    LEVEL_MESSAGE_ORDER = 8, /* a gathered bucket's leader publishes its messages in commit order */
    LEVEL_KEY_PATCHES = 8, /* log entries have patches of clients' keys */
    LEVEL_MARKERS = 8, /* a store has markers, so that a plain write reads no old value */
    LEVEL_RUNS = 8, /* a store has sorted runs in front of its trees */
    LEVEL_DROP_JOINS = 8, /* a node that is admitted and does not start is dropped */
    LEVEL_STORED_VALUES = 8, /* snapshots have compressed values, and their dictionaries */
    LEVEL_MODULE_TYPES = 8, /* the first MODULE rows of REGISTRY_VALUE_TYPES */
    LEVEL_SEARCH = 8, /* buckets have search indexes */
    LEVEL_READ_INDEX = 8, /* followers serve linearizable reads */
};

/* Returns whether the cluster's continuous backup runs the program of 0.8.0, which cannot read paged strings. */
bool node_has_older_backup(const struct node *node);

/* Returns whether the record needs LEVEL_LARGE: it is a paged string, or the first chunk of a long element. */
static inline bool node_needs_large(uint16_t bucket, const struct value *value)
{
    return value->flags == PAGED_STRING ||
        (value->bytes.size == VALUE_SIZE_MAX && stored_decode(bucket).kind == NODE_PART_BUCKETS);
}

#endif
