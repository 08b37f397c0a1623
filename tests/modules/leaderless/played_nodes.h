#ifndef TESTS_MODULES_LEADERLESS_PLAYED_NODES_H
#define TESTS_MODULES_LEADERLESS_PLAYED_NODES_H

#include "base/prng.h"
#include "cluster/map/bucket_record.h"
#include "cluster/node/membership/membership.h"
#include "modules/leaderless/replica/leaderless.h"

/* Several nodes as modules/leaderless/replica sees them, in the hands of a test: who votes, what is durable, which
 * message comes when. There is one range, 1. Linked instead of cluster/node. */

enum { PLAYED_NODES = 6, PLAYED_MESSAGES = 256, PLAYED_CONFIGS = 16 };

struct played_entry {
    uint16_t bucket, key_size, value_size;
    uint8_t key[24], value[128];
    bool is_damaged; /* it cannot be read */
};

/* All that a node has stored. */
struct played_store {
    uint32_t count;
    struct played_entry entries[16];
};

struct node {
    uint16_t number; /* from 1 */
    bool up;
    uint64_t starts;
    int64_t ahead_ms; /* of its wall clock */
    uint16_t knows; /* the nodes up to this number; it starts with all */
    uint32_t config; /* that it has applied: one of played.configs */
    uint32_t generation; /* of numbers of buckets, that it has heard of, */
    bool drops; /* and that those of before were dropped, if it has not heard of the present ones */
    bool caches; /* lookups find a sound copy of a damaged record; walks do not */
    bool disk_full; /* it has room only for what removes */
    struct played_store durable, now, before; /* before: the open transaction */
    struct played_store written[32]; /* that are not durable yet, oldest first */
    uint32_t written_count;
    ticket_t tickets; /* given out: as many entries are in its log */
    struct leaderless *leaderless;
};

struct played_message {
    uint16_t from, to;
    size_t size;
    uint8_t at[1000];
};

struct played {
    enum bucket_mode mode; /* of all buckets, */
    uint32_t generation; /* which have got their numbers in this one */
    struct node nodes[PLAYED_NODES];
    uint64_t now_ns;
    struct node_voters configs[PLAYED_CONFIGS]; /* of the range, in their order */
    uint32_t config_count;
    struct played_message messages[PLAYED_MESSAGES]; /* under way */
    uint32_t message_count;
};
extern struct played played;

/* All nodes run and are empty; the first `voters` of them vote. */
void played_begin(uint32_t voters);
void played_end(void);
/* The process starts again, with what was durable. */
void played_start(struct node *node);
void played_crash(struct node *node);
/* One turn of its loop: first this message arrives, which is taken away unless it `stays`. `message`: its place, or any
 * other number: none does. */
void played_turn(struct node *node, uint32_t message, bool stays);
/* What was written first is durable now. */
void played_sync(struct node *node);
/* Its record of the key, which begins with the bucket, fails its checksum from now on. */
void played_damage(struct node *node, struct bytes key);
/* The range gets another configuration, which nobody has applied yet. */
void played_configure(const struct node_voters *voters);

#endif
