#ifndef MODULES_QUOTA_QUOTA_BOOK_H
#define MODULES_QUOTA_QUOTA_BOOK_H

#include "cluster/node/chore.h"
#include "modules/quota/evict.h"
#include "modules/quota/quota.h"

/* A node's quota state (a *book*) for each bucket with a limit; for quota.c and quota_book.c. */

/* The upper bits of the event that RPCs await (node_wake()). The lower bits are their bucket and queue position. */
#define QUOTA_AWAITS UINT64_C(0x7175000000000000)
enum { QUOTA_AWAITS_BITS = 48 };

/* A GC task that removes pages which still count: those that LTRIM or XTRIM has cut off, and below LEVEL_USAGE those of
 * an evicted collection. */
struct garbage {
    uint64_t write; /* the write that created it */
    uint16_t range;
    uint8_t chore[DELETED_KEY_SIZE];
};
enum { GARBAGE_MAX = 64 }; /* further GC tasks run when they are due */

struct book {
    struct op_host *host;
    uint16_t bucket;
    uint32_t generation; /* of the bucket id */
    struct ledger ledger;
    struct evictor *evictor; /* NULL: the bucket does not evict */
    struct quota_amount drift; /* node_use_drift() that is in the ledger */
    uint32_t turn; /* the turn of the last check which ranges this node leads */
    uint64_t lead_changes; /* node_lead_changes() when the ledger last took their counts */
    bool counts; /* some of those ranges are still counting */
    uint64_t coldest; /* the rank from the last search */
    uint64_t asked_ns;
    uint64_t grown_ns; /* when a write has last added here */
    uint32_t steps, steps_turn; /* eviction steps, and the turn that they count for */
    uint64_t passed; /* the last write that was admitted */
    bool awaited; /* some write waits */
    uint32_t line_first, line_end; /* queue positions of the waiting RPCs */
    uint32_t line_turn; /* the turn in which the last position was assigned */
    bool hurried; /* a write could wait no longer: evict here, even if others have colder keys */
    bool stale; /* a new round is wanted */
    struct list_link link; /* in quotas.due or quotas.later */
    uint64_t refusals, evictions;
    uint32_t garbage_count;
    struct garbage garbage[GARBAGE_MAX]; /* the oldest first */
};

struct quotas {
    struct book *books[NODE_BUCKETS_MAX];
    struct list due, later; /* books to process: after the current transaction; in the next turn */
    struct heat heat; /* .slots NULL: no bucket has evicted yet */
    uint64_t write; /* counts commands, scripts and EXECs, each as one */
    uint64_t sweep_ns;
    uint32_t sweep_at;
    bool peeks; /* the current command does not count as a use of its key */
    char refusal[200]; /* the text of the last ANSWER_OVER_QUOTA */
};

/* NULL: the bucket has no quota. */
static inline struct book *book_of(const struct op_host *host, uint16_t bucket)
{
    return host->quotas == NULL || bucket >= NODE_BUCKETS_MAX ? NULL : host->quotas->books[bucket];
}

/* Assigns the next queue position, and returns the event that its RPC awaits. */
uint64_t book_line_up(struct book *book);
/* Updates the ledger's own figures, and schedules the book for processing. Also allowed inside a transaction. */
void book_open(struct book *book);
/* Returns whether a write that has added `growth` need not wait. */
bool book_admits(const struct book *book, struct quota_amount growth);

#endif
