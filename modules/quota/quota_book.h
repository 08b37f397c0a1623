#ifndef MODULES_QUOTA_QUOTA_BOOK_H
#define MODULES_QUOTA_QUOTA_BOOK_H

#include "cluster/node/chore.h"
#include "modules/quota/evict.h"
#include "modules/quota/quota.h"

/* What a node keeps of buckets whose quotas limit; for quota.c and quota_book.c. */

/* What requests await (node_wake()) has this upper part, and their bucket and their place in its line below. */
#define QUOTA_AWAITS UINT64_C(0x7175000000000000)
enum { QUOTA_AWAITS_BITS = 48 };

/* A chore that removes parts which still count: those that LTRIM or XTRIM has cut off, and below LEVEL_USAGE those of
 * an evicted collection. */
struct garbage {
    uint64_t write; /* that left it */
    uint16_t range;
    uint8_t chore[DELETED_KEY_SIZE];
};
enum { GARBAGE_MAX = 64 }; /* further chores are left to their time */

struct book {
    struct op_host *host;
    uint16_t bucket;
    uint32_t generation; /* as of which that is its number */
    struct ledger ledger;
    struct evictor *evictor; /* NULL: it does not evict */
    struct quota_amount drift; /* node_use_drift() that is in the ledger */
    uint32_t turn; /* in which it was last seen which ranges are led here */
    bool counts; /* some of these have not counted all */
    uint64_t coldest; /* as the last search has found it */
    uint64_t asked_ns;
    uint64_t grown_ns; /* when a write has last added here */
    uint32_t steps, steps_turn; /* of evicting, in that turn */
    uint64_t passed; /* the last write that need not wait */
    bool awaited; /* some write waits */
    uint32_t line_first, line_end; /* places of the requests that do */
    uint32_t line_turn; /* in which the last place was given */
    bool hurried; /* one could wait no longer: this node evicts, whoever has colder keys */
    bool stale; /* a round would be good */
    struct list_link link; /* it is to be tended */
    uint64_t refusals, evictions;
    uint32_t garbage_count;
    struct garbage garbage[GARBAGE_MAX]; /* the oldest first */
};

struct quotas {
    struct book *books[NODE_BUCKETS_MAX];
    struct list due, later; /* behind the transaction at hand; in the next turn */
    struct heat heat; /* .slots NULL: no bucket has evicted yet */
    uint64_t write; /* counts commands, scripts and EXECs, each as one */
    uint64_t sweep_ns;
    uint32_t sweep_at;
    bool peeks; /* the command at hand does not use its key */
};

/* NULL: the bucket has no quota. */
static inline struct book *book_of(const struct op_host *host, uint16_t bucket)
{
    return host->quotas == NULL || bucket >= NODE_BUCKETS_MAX ? NULL : host->quotas->books[bucket];
}

/* What a request awaits that takes the next place. */
uint64_t book_line_up(struct book *book);
/* Brings the ledger's own figures up to date, and has the book tended. Also inside a transaction. */
void book_open(struct book *book);
/* A write that has added `growth` need not wait. */
bool book_admits(const struct book *book, struct quota_amount growth);

#endif
