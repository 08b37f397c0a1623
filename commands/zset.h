#ifndef COMMANDS_ZSET_H
#define COMMANDS_ZSET_H

#include "commands/elements.h"
#include "exec/call/score.h"

/* What the sorted set commands share with each other, and with the geo commands. */

enum { SHOW_SCORED = SHOW_MEMBER | SHOW_SCORE | SHOW_PAIR };

/* ---- adding ---- */

enum zadd_options {
    ZADD_NX = 1,
    ZADD_XX = 2,
    ZADD_GT = 4,
    ZADD_LT = 8,
    ZADD_CH = 16,
    ZADD_INCR = 32,
};

/* Returns which of the `allowed` options the arguments from *next on are, and moves *next past them. */
uint32_t zadd_options(const struct call *call, uint32_t allowed, uint32_t *next);

struct scored {
    struct bytes member;
    double score;
};

/* Adds to the sorted set that argument 1 names, and replies as ZADD does. */
void zadd(struct call *call, uint32_t options, const struct scored *members, size_t count);
/* Opens an empty sorted set that replaces the value of `key`, and replies with `count`. The caller must put that many
 * members. NULL: as for call_create(). */
struct collection *zset_create(struct call *call, struct bytes key, uint64_t count);
/* Adds or replaces. True: the member is new. */
bool zset_put(struct collection *zset, struct bytes member, double score);

/* ---- sorting ---- */

/* Compares two struct scored, in the order of a sorted set. */
int compare_scored(const void *left, const void *right);
/* Brings the members into the order of a sorted set. False: the work has ended. */
bool sort_scored(struct work *work, struct scored *members, size_t count);

#endif
