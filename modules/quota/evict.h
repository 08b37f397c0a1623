#ifndef MODULES_QUOTA_EVICT_H
#define MODULES_QUOTA_EVICT_H

#include "cluster/node/chore.h"
#include "exec/call/host.h"
#include "modules/quota/ledger/heat.h"
#include "modules/quota/ledger/ledger.h"

/* Chooses and evicts the next key of a bucket, among the ranges that this node leads. */

struct evictor;

/* It borrows all three. NULL: no memory. */
struct evictor *evictor_new(
    struct op_host *host, struct heat *heat, const struct ledger *ledger, uint16_t bucket);
/* NULL is fine. */
void evictor_free(struct evictor *evictor);

/* A command has found a key, or written it. */
void evictor_touch(struct evictor *evictor, struct bytes key, bool written);
struct heat_use evictor_use_of(const struct evictor *evictor, struct bytes key);
/* evictor_news() returns the key accesses to send to other replicas; the caller empties that buffer. evictor_learn()
 * applies those of another replica. */
struct buffer *evictor_news(struct evictor *evictor);
void evictor_learn(struct evictor *evictor, struct codec_reader *news);
/* Looks at some more keys, and returns the rank of the coldest (modules/quota/ledger/heat.h); 0: none may be
 * evicted. */
uint64_t evictor_search(struct evictor *evictor);
struct eviction {
    uint16_t range;
    bool large; /* the key had a large collection, whose pages the GC task `chore` removes */
    uint8_t chore[DELETED_KEY_SIZE];
};
/* Evicts the key that the last search has found, in a transaction of its own. False: not now. */
bool evictor_evict(struct evictor *evictor, struct eviction *eviction_out);

static inline bool policy_counts_uses(uint8_t policy)
{
    return policy == QUOTA_ALLKEYS_LFU || policy == QUOTA_VOLATILE_LFU;
}

static inline bool policy_is_volatile(uint8_t policy)
{
    return policy >= QUOTA_VOLATILE_LRU;
}

#endif
