#ifndef CLUSTER_NODE_RPC_CLIENT_POOL_H
#define CLUSTER_NODE_RPC_CLIENT_POOL_H

#include <stdint.h>

#include "base/list.h"
#include "base/memory_shares.h"

/* The memory of all clients of one node, and the queue of large commands and replies that wait for it. It counts the
 * node's own connections, and what the node holds as a leader for the clients of other nodes (offer.h).
 *
 * The queue is first come, first served. A later entry passes only if it leaves enough for the first. Each owner polls
 * with pool_ask(). Clients that do not read can hold memory for ever, so the wait ends when the queue stands still. */

/* What each client may hold, even if all together use more than client-memory. Only larger buffers queue. */
enum { CLIENT_LITTLE = 64 << 10 };

/* Embedded in its owner; zeroed, it is in neither list. */
struct pool_entry {
    struct list_link link; /* in the queue, or among the reservations */
    uint64_t size;
    uint64_t until_ns; /* when its reservation lapses */
    bool was_hurried;
};

struct client_pool {
    struct client_shares shares; /* all 0: there is no limit */
    uint64_t client_bytes; /* in the buffers of this node's connections */
    uint64_t queued_bytes; /* of those, incomplete commands in the queue */
    uint64_t rpc_bytes; /* large replies to RPCs, and large RPCs that came without an offer */
    uint64_t offered_bytes; /* offered RPCs, until they are committed */
    uint64_t reserved_bytes; /* for commands and replies that are arriving */
    /* The largest buffer whose copies fit beside all else that the process has resident; 0: any. */
    uint64_t affordable;
    struct list queue, reservations;
    uint64_t delayed_size; /* of the largest write that waits for `affordable`; 0: none does */
    uint64_t delayed_ns; /* since when one does */
    uint64_t now_ns;
    uint64_t moved_ns; /* when the queue last moved */
    bool ignores_affordable; /* the queue has waited for it in vain */
    bool is_stuck;
    bool has_hurried; /* an entry, since the last one was served in its order */
};

/* Returns the bytes that count against the share `total`. Other nodes' commands have a share of their own. */
static inline uint64_t pool_used(const struct client_pool *pool)
{
    uint64_t beside = share_within(pool->queued_bytes, 0, pool->shares.queued_input);
    return pool->client_bytes - beside + pool->rpc_bytes + pool->reserved_bytes;
}

/* Returns the bytes that count against the share `pool`. */
static inline uint64_t pool_held(const struct client_pool *pool)
{
    return pool_used(pool) + pool->offered_bytes;
}

/* Returns the free bytes of the pool; at least CLIENT_LITTLE. */
static inline uint64_t pool_room(const struct client_pool *pool)
{
    uint64_t used = pool_held(pool), size = pool->shares.pool;
    return size == 0 ? UINT64_MAX : used + CLIENT_LITTLE < size ? size - used : CLIENT_LITTLE;
}

/* Returns how large a buffer may be whose owner can wait. The process's memory makes it wait, but never refuses it. */
static inline uint64_t pool_grant_max(const struct client_pool *pool)
{
    uint64_t room = pool_room(pool);
    bool is_limited = pool->affordable != 0 && !pool->ignores_affordable;
    return is_limited && pool->affordable < room ? pool->affordable : room;
}

/* Returns whether others hold so much that waiting for them is of use. The caller itself holds `own` bytes. */
bool pool_is_crowded(const struct client_pool *pool, uint64_t own);
/* Returns whether the pool counts as crowded if pool_held() is `held`. It ignores the process's memory. */
bool pool_is_crowded_at(const struct client_pool *pool, uint64_t held, uint64_t own);

enum pool_answer {
    POOL_WAIT,
    POOL_READY, /* it is the entry's turn, and `size` fits, or the pool is not crowded */
    POOL_STUCK, /* go on without waiting, and refuse what does not fit */
};
/* Queues the entry unless it is queued. It stays there until pool_reserve() or pool_leave(). */
enum pool_answer pool_ask(
    struct client_pool *pool, struct pool_entry *entry, uint64_t size, uint64_t own);
/* Counts `size` bytes as used until pool_leave(), or until the time is over. Replaces the entry's reservation. */
void pool_reserve(
    struct client_pool *pool, struct pool_entry *entry, uint64_t size, uint64_t until_ns);
/* Returns whether a write of this size is to wait, for some seconds at most, because the process is too large. */
bool pool_delays_write(struct client_pool *pool, uint64_t size);
/* Returns whether a write or the queue waits only for `affordable`. The owner should then free what it can. */
bool pool_wants_memory(const struct client_pool *pool);
/* Moves a queued entry to the front. At most every second turn goes to such an entry. */
void pool_hurry(struct client_pool *pool, struct pool_entry *entry);
void pool_leave(struct client_pool *pool, struct pool_entry *entry);
/* Call once in each turn. `awaits_writes`: writes that wait hold some of the memory, and will free it. */
void pool_turn(struct client_pool *pool, uint64_t now_ns, bool awaits_writes);

static inline bool pool_is_queued(const struct client_pool *pool, const struct pool_entry *entry)
{
    return entry->link.list == &pool->queue;
}

static inline bool pool_is_reserved(const struct client_pool *pool, const struct pool_entry *entry)
{
    return entry->link.list == &pool->reservations;
}

#endif
