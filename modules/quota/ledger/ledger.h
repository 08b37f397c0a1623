#ifndef MODULES_QUOTA_LEDGER_LEDGER_H
#define MODULES_QUOTA_LEDGER_LEDGER_H

#include "cluster/map/bucket_record.h"
#include "exec/wire/wire.h"

/* One node's estimate of a bucket's usage in the whole cluster, and whether it may add to that. Pure.
 *
 * The node knows the ranges that it leads exactly. It learns the others in rounds: it sends its own figures to their
 * leaders, which reply with theirs. A node accepts a write only while its growth that not all other leaders know of is
 * within its allowance, and all allowances together are at most 1% of the quota. So the node that accepts the last
 * write is wrong about the sum by at most that much, plus one write of each other leader
 * (docs/decisions/0068-leaders-tell-each-other-what-a-bucket-has.md).
 *
 * A range without a report for LEDGER_PATIENCE_NS counts with its last figures, and is not waited for until it is
 * reported again. */

#define LEDGER_PATIENCE_NS UINT64_C(1000000000)

struct ledger_range {
    struct quota_amount use;
    uint64_t term, serial; /* of the leader that has reported `use`, and of its message */
    uint64_t coldest; /* from that message */
    uint64_t since_ns; /* since when this node leads it or keeps this ledger; set by the driver */
    uint16_t speaker; /* that leader; 0: this node, or no report yet */
    bool own; /* this node leads it */
    bool counted; /* `use` is complete */
    bool awaited; /* by the current round */
    bool silent;
};

struct ledger {
    struct bucket_quota quota;
    uint16_t first, last; /* the ranges that may have keys of the bucket */
    struct ledger_range *ranges;
    struct quota_amount own; /* the driver adds what is written here */
    struct quota_amount others;
    /* The bounds of what other leaders believe `own` to be: now, and after the current round. */
    struct quota_amount low, high, next_low, next_high;
    /* The eviction threshold: the quota, or more while it falls to that. */
    struct quota_amount ceiling;
    uint32_t own_count, uncounted; /* ranges that this node leads; any ranges not fully counted */
    uint32_t leaders; /* including this node */
    bool introduced; /* a round has ended since this node began to lead its ranges */
    bool asking;
    uint64_t round, serial;
    uint64_t began_ns, ended_ns; /* of the last round */
};

/* The fields of a message other than the figures. */
struct ledger_note {
    bool asks; /* a request; false: a reply */
    uint64_t round;
    uint64_t coldest; /* rank of the key that its sender would evict next; 0: there is none */
    struct quota_amount evict; /* how much the receiver must evict */
};

/* Rounds are numbered from `seed` on, which differs from start to start. ERR_NOMEM. */
enum err ledger_init(
    struct ledger *ledger, uint16_t first, uint16_t last, uint64_t seed) MUST_CHECK;
void ledger_deinit(struct ledger *ledger);
void ledger_set_quota(struct ledger *ledger, const struct bucket_quota *quota);

static inline struct ledger_range *ledger_range(const struct ledger *ledger, uint16_t range)
{
    return &ledger->ranges[range - ledger->first];
}

/* The driver calls ledger_lead() for every range, with the term in which this node leads it (0: it does not) and its
 * usage. Then it calls ledger_add_up(). */
void ledger_lead(
    struct ledger *ledger, uint16_t range, uint64_t term, struct quota_amount use, bool counted);
void ledger_add_up(struct ledger *ledger);

struct quota_amount ledger_total(const struct ledger *ledger);
/* Returns by how much the total exceeds the quota; 0 where it does not. */
struct quota_amount ledger_excess(const struct ledger *ledger);
/* Returns whether a write that has added `growth`, which is in `own` already, need not wait for a round. */
bool ledger_is_open(const struct ledger *ledger, struct quota_amount growth);
/* Returns whether such a write need not wait for evictions. */
bool ledger_keeps_up(const struct ledger *ledger, struct quota_amount growth);

/* Returns whether other leaders need newer figures, and no round is in progress. */
bool ledger_wants_round(const struct ledger *ledger);
/* The driver then sends requests to `asked` other nodes, and repeats them while the ledger is `asking`. */
void ledger_begin_round(struct ledger *ledger, uint32_t asked, uint64_t now_ns);
/* Ends the round if all have replied or it has timed out, and lowers the ceiling. Call it between transactions. */
void ledger_settle(struct ledger *ledger, uint64_t now_ns);
/* Appends a message. */
void ledger_write(struct ledger *ledger, const struct ledger_note *note, struct buffer *out);
/* Applies a message from another node. False: it is malformed, and nothing has changed. */
bool ledger_read(struct ledger *ledger, uint16_t from, struct codec_reader *reader,
    struct ledger_note *note_out);

/* Returns the other leader that has the coldest key, and that key's rank. Both are 0 if no leader has such a key. */
uint16_t ledger_coldest(const struct ledger *ledger, uint64_t *rank_out);
/* Returns whether there is an excess, and this node has not evicted its share since the others learned of it. All
 * leaders see the same excess, and must not each remove all of it. */
bool ledger_may_evict(const struct ledger *ledger);
/* The part of the excess that another may be asked to evict. */
struct quota_amount ledger_portion(const struct ledger *ledger);

#endif
