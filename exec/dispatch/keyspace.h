#ifndef EXEC_DISPATCH_KEYSPACE_H
#define EXEC_DISPATCH_KEYSPACE_H

#include "exec/call/call.h"

/* Commands on all keys, for which the ranges are asked (exec/dispatch/scatter.h). Each blocks the client until it is
 * answered, or answers at once. */

struct scan_arguments {
    uint64_t cursor;
    int64_t count;
    struct bytes pattern;
    bool typed; /* only keys of this type are wanted: */
    uint8_t type;
};

/* A choice among the keys of one range. */
struct key_filter {
    bool (*wanted)(struct bytes key, uint32_t number);
    uint32_t number;
    uint64_t most; /* that are answered */
    bool counted; /* their number is answered, and not the keys */
};

/* DBSIZE, KEYS, SCAN, RANDOMKEY, and FLUSHDB or FLUSHALL. */
void keyspace_count(struct call *call);
void keyspace_keys(struct call *call, struct bytes pattern);
void keyspace_scan(struct call *call, const struct scan_arguments *scan);
void keyspace_random(struct call *call);
/* RANDOMKEY takes a random number of steps into a range, at most so many. */
enum { RANDOM_STEPS_MAX = 256 };
/* In a gathered bucket with more keys, RANDOMKEY starts after its last result, and so can reach every key. */
static inline struct node_position *keyspace_last_random(struct op_host *host, uint16_t bucket)
{
    return &host->last_random[bucket % NODE_BUCKETS_NUMBERED];
}

static inline struct node_position keyspace_random_start(
    struct op_host *host, uint16_t bucket, uint16_t range)
{
    const struct node_position *last = keyspace_last_random(host, bucket);
    return node_position_behind(range, bytes_of(last->key, last->key_size));
}
void keyspace_clear(struct call *call);
/* Answers the keys in the call's bucket that are wanted: of `range`, or of all if they are together. */
void keyspace_find(struct call *call, uint16_t range, const struct key_filter *filter);

#endif
