#ifndef MODULES_QUOTA_LEDGER_LEDGER_H
#define MODULES_QUOTA_LEDGER_LEDGER_H

#include "cluster/map/bucket_record.h"
#include "exec/wire/wire.h"

/* What one node knows of how much a bucket has in the whole cluster, and whether it may add to that. Pure.
 *
 * It knows the ranges that it leads exactly. Of the others it hears in rounds: it asks their leaders, telling them its
 * own figures, and they answer with theirs. A node takes a write only while it has not grown by more than its
 * allowance beyond what all other leaders have heard, and all allowances together are at most a hundredth of the
 * quota. So whoever takes the last write is wrong about the sum by no more than that, and one write of each other
 * leader (docs/decisions/0068-leaders-tell-each-other-what-a-bucket-has.md).
 *
 * A range of which nobody speaks for LEDGER_PATIENCE_NS counts as it was last heard of, and is not waited for until
 * somebody does. */

#define LEDGER_PATIENCE_NS UINT64_C(1000000000)

struct ledger_range {
    struct quota_amount use;
    uint64_t term, serial; /* of the leader that has said so, and of its message */
    uint64_t coldest; /* as that message has it */
    uint64_t since_ns; /* this node leads it, or has kept this ledger; the driver's */
    uint16_t speaker; /* that leader; 0: this node, or nobody yet */
    bool own; /* this node leads it */
    bool counted; /* `use` is all that it has */
    bool awaited; /* by the round under way */
    bool silent;
};

struct ledger {
    struct bucket_quota quota;
    uint16_t first, last; /* the ranges that may have keys of the bucket */
    struct ledger_range *ranges;
    struct quota_amount own; /* the driver adds what is written here */
    struct quota_amount others;
    /* Between these is what other leaders take `own` for; and will, when the round under way has ended. */
    struct quota_amount low, high, next_low, next_high;
    struct quota_amount ceiling; /* where it evicts: the quota, or more on its way down to that */
    uint32_t own_count, uncounted; /* ranges that it leads; of these, and of others' */
    uint32_t leaders; /* with this node */
    bool introduced; /* a round has ended since it leads these ranges */
    bool asking;
    uint64_t round, serial;
    uint64_t began_ns, ended_ns; /* of the last round */
};

/* What a message says beside figures. */
struct ledger_note {
    bool asks; /* else it answers */
    uint64_t round;
    uint64_t coldest; /* rank of the key that its sender would evict next; 0: there is none */
    struct quota_amount evict; /* so much the receiver is to evict */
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

/* The driver says of every range in which term this node leads it (0: not), and what it has then; and at last that
 * this was all. */
void ledger_lead(
    struct ledger *ledger, uint16_t range, uint64_t term, struct quota_amount use, bool counted);
void ledger_add_up(struct ledger *ledger);

struct quota_amount ledger_total(const struct ledger *ledger);
/* What the total is above the quota; 0 where it is not. */
struct quota_amount ledger_excess(const struct ledger *ledger);
/* A write that has added `growth`, which is in `own` already, need not wait for a round. */
bool ledger_is_open(const struct ledger *ledger, struct quota_amount growth);
/* Likewise, for evictions. */
bool ledger_keeps_up(const struct ledger *ledger, struct quota_amount growth);

/* Others have not heard enough, and no round is under way. */
bool ledger_wants_round(const struct ledger *ledger);
/* The driver then asks `asked` other nodes, and again while the ledger is `asking`. */
void ledger_begin_round(struct ledger *ledger, uint32_t asked, uint64_t now_ns);
/* Ends the round if all have answered or its time is over, and lowers the ceiling. Between transactions. */
void ledger_settle(struct ledger *ledger, uint64_t now_ns);
/* Appends a message. */
void ledger_write(struct ledger *ledger, const struct ledger_note *note, struct buffer *out);
/* Takes in one of another node. False: it makes no sense, and nothing has changed. */
bool ledger_read(struct ledger *ledger, uint16_t from, struct codec_reader *reader,
    struct ledger_note *note_out);

/* The other leader that has the coldest key, and its rank; 0 both: none has any. */
uint16_t ledger_coldest(const struct ledger *ledger, uint64_t *rank_out);
/* There is an excess, and this node has not evicted its part of it since others have heard of it: all leaders see the
 * same excess, and must not each remove all of it. */
bool ledger_may_evict(const struct ledger *ledger);
/* The part of the excess that another may be asked to evict. */
struct quota_amount ledger_portion(const struct ledger *ledger);

#endif
