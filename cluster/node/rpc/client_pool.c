#include "cluster/node/rpc/client_pool.h"

#include "base/units.h"

enum {
    STUCK_S = 5,
    STUCK_BEHIND_WRITES_S = 30,
    WRITE_DELAY_S = 5,
    IDLE_PART = 8, /* of the pool, that idle connections may hold for ever */
};

bool pool_is_crowded_at(const struct client_pool *pool, uint64_t held, uint64_t own)
{
    return pool->shares.pool != 0 && held > own + pool->shares.pool / IDLE_PART;
}

bool pool_is_crowded(const struct client_pool *pool, uint64_t own)
{
    return pool_grant_max(pool) < pool_room(pool) || pool_is_crowded_at(pool, pool_held(pool), own);
}

enum pool_answer pool_ask(
    struct client_pool *pool, struct pool_entry *entry, uint64_t size, uint64_t own)
{
    ASSERT(!pool_is_reserved(pool, entry));
    if (!pool_is_queued(pool, entry)) {
        list_append(&pool->queue, &entry->link);
        entry->was_hurried = false;
    }
    entry->size = size;
    const struct pool_entry *first = LIST_HEAD_OF(&pool->queue, struct pool_entry, link);
    bool is_ready = entry == first ? size <= pool_grant_max(pool) || !pool_is_crowded(pool, own)
                                   : size + first->size <= pool_grant_max(pool);
    if (is_ready && entry == first) {
        if (size <= pool->affordable) pool->ignores_affordable = false;
        pool->moved_ns = pool->now_ns;
        pool->is_stuck = false;
        if (!entry->was_hurried) pool->has_hurried = false;
    }
    return is_ready ? POOL_READY : pool->is_stuck ? POOL_STUCK : POOL_WAIT;
}

void pool_reserve(
    struct client_pool *pool, struct pool_entry *entry, uint64_t size, uint64_t until_ns)
{
    if (pool_is_reserved(pool, entry) && until_ns > entry->until_ns)
        pool->moved_ns = pool->now_ns; /* its bytes keep arriving */
    pool_leave(pool, entry);
    list_append(&pool->reservations, &entry->link);
    entry->size = size;
    entry->until_ns = until_ns;
    pool->reserved_bytes += size;
}

/* It is over for a whole turn, because one write is admitted several times. */
static bool is_delay_over(const struct client_pool *pool)
{
    return pool->now_ns - pool->delayed_ns >= WRITE_DELAY_S * SECOND;
}

bool pool_delays_write(struct client_pool *pool, uint64_t size)
{
    if (pool->affordable == 0 || size <= pool->affordable) return false;
    if (pool->delayed_size == 0) pool->delayed_ns = pool->now_ns;
    if (size > pool->delayed_size) pool->delayed_size = size;
    return !is_delay_over(pool);
}

bool pool_wants_memory(const struct client_pool *pool)
{
    const struct pool_entry *first = LIST_HEAD_OF(&pool->queue, struct pool_entry, link);
    return pool->delayed_size != 0 ||
        (first != NULL && first->size > pool_grant_max(pool) && first->size <= pool_room(pool));
}

void pool_hurry(struct client_pool *pool, struct pool_entry *entry)
{
    if (pool->has_hurried || !pool_is_queued(pool, entry)) return;
    list_remove(&entry->link);
    list_prepend(&pool->queue, &entry->link);
    pool->has_hurried = entry->was_hurried = true;
}

void pool_leave(struct client_pool *pool, struct pool_entry *entry)
{
    if (!list_is_linked(&entry->link)) return;
    if (pool_is_reserved(pool, entry)) pool->reserved_bytes -= entry->size;
    list_remove(&entry->link);
}

void pool_turn(struct client_pool *pool, uint64_t now_ns, bool awaits_writes)
{
    LIST_EACH (&pool->reservations, struct pool_entry, link, entry) {
        if (now_ns >= entry->until_ns) pool_leave(pool, entry);
    }
    if (pool->delayed_size <= pool->affordable || is_delay_over(pool)) pool->delayed_size = 0;
    /* a long command has blocked the event loop, so that time does not make the queue stuck */
    if (pool->queue.count == 0 || now_ns - pool->now_ns > SECOND) pool->moved_ns = now_ns;
    pool->now_ns = now_ns;
    uint64_t stood_ns = now_ns - pool->moved_ns;
    if (stood_ns >= STUCK_S * SECOND && pool_grant_max(pool) < pool_room(pool)) {
        pool->ignores_affordable = true;
        pool->moved_ns = now_ns;
    } else if (stood_ns >= (awaits_writes ? STUCK_BEHIND_WRITES_S : STUCK_S) * SECOND) {
        pool->is_stuck = true;
    }
}
