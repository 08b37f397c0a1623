#ifndef EXEC_DISPATCH_KEYSPACE_H
#define EXEC_DISPATCH_KEYSPACE_H

#include "exec/call/call.h"

/* Commands on the whole keyspace, which are scattered to the ranges (exec/dispatch/scatter.h). Each replies at once, or
 * blocks the client until its reply. */

struct scan_arguments {
    uint64_t cursor;
    int64_t count;
    struct bytes pattern;
    bool typed; /* only keys of `type` are wanted */
    uint8_t type;
};

/* A filter for the keys of one range. */
struct key_filter {
    bool (*wanted)(struct bytes key, uint32_t number);
    uint32_t number;
    uint64_t most; /* the limit of keys in the reply */
    bool counted; /* reply with the number of keys instead of the keys */
};

/* DBSIZE, KEYS, SCAN, RANDOMKEY, and FLUSHDB or FLUSHALL. */
void keyspace_count(struct call *call);
void keyspace_keys(struct call *call, struct bytes pattern);
void keyspace_scan(struct call *call, const struct scan_arguments *scan);
void keyspace_random(struct call *call);
void keyspace_clear(struct call *call);
/* Replies with the bucket's keys that pass the filter: those of `range`, or all if the bucket is colocated. */
void keyspace_find(struct call *call, uint16_t range, const struct key_filter *filter);

/* Whether a walk over keys should ask op_in_time() after this one. A large value may have needed its checksum. */
static inline bool walk_looks_at_clock(size_t visited, const struct value *value)
{
    enum { LOOK_EVERY = 64, LOOK_BYTES = 16 << 10 };
    return visited % LOOK_EVERY == 0 || value->bytes.size > LOOK_BYTES;
}

/* RANDOMKEY takes a random number of steps into this node's keys, at most so many. */
enum { RANDOM_STEPS_MAX = 256 };
/* The caller sets the first group of fields. As long as random_walk_next() returns true, it then walks from `position`
 * with random_walk_visit(), to a key or to the end. */
struct random_walk {
    struct op_host *host;
    uint16_t bucket, only_range;
    uint64_t count, random; /* the number of keys; any random number */
    /* private */
    int attempts;
    uint64_t skip;
    struct node_position position;
    bool found;
    size_t key_size;
    uint8_t key[EFFECT_KEY_MAX];
};
bool random_walk_next(struct random_walk *walk);
bool random_walk_visit(void *ctx, struct bytes key, const struct value *value);

#endif
