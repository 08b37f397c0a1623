#include "cluster/replica/replica.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/prefetch.h"

/* Entries in memory, of all ranges together: the oldest that are applied and durable make room, as the log has them. */

enum { CACHE_TRIES = 64 }; /* looked at for each new entry */

static bool evictable(const struct replica_host *host, const struct group *group)
{
    const struct entry *entry = entries_get(&group->entries, group->entries.first);
    return entry != NULL && entry->index <= group->applied && entry->lsn <= host->log.durable;
}

/* One more entry of this group is in memory. False: no memory to note that. */
static bool cached_push(struct replica_host *host, uint16_t id)
{
    uint16_t *cached = RING_ADD(&host->cache.order);
    if (cached != NULL) *cached = id;
    return cached != NULL;
}

/* An old entry has left the CPU's caches, and malloc() will give its memory to the next new one. */
static void prefetch_victim(const struct replica_host *host)
{
    enum { AHEAD = 4 };
    if (host->cache.order.count <= AHEAD) return;
    const struct group *group = host->groups[*RING_AT(&host->cache.order, AHEAD)];
    if (group != NULL && group->entries.ring.count > 0)
        prefetch_bytes(*RING_FIRST(&group->entries.ring), PREFETCH_ROW);
}

/* Without followers only changefeeds read old entries, so a large budget is not used up for them. */
static size_t limit_for(const struct replica_host *host, const struct group *group)
{
    enum { ALONE_SHARE = 4, LARGE = 1 << 20 };
    bool alone = group != NULL && group->leading && group->raft.progress_count == 0;
    return alone && host->cache.max > LARGE ? host->cache.max / ALONE_SHARE : host->cache.max;
}

static void evict(struct replica_host *host)
{
    for (int tries = 0; tries < CACHE_TRIES; tries++) {
        if (host->cache.order.count == 0) return;
        uint16_t id = *RING_FIRST(&host->cache.order);
        struct group *group = host->groups[id];
        if (host->cache.bytes <= limit_for(host, group)) return;
        RING_DROP(&host->cache.order);
        prefetch_victim(host);
        if (group == NULL || group->entries.ring.count == 0) continue;
        if (evictable(host, group)) {
            size_t before = group->entries.bytes;
            entries_evict(&group->entries);
            ASSERT(host->cache.bytes >= before);
            host->cache.bytes -= before - group->entries.bytes;
        } else {
            (void)cached_push(host, id); /* there is room: one was just taken out */
        }
    }
}

void group_keep(struct group *group, struct entry *entry)
{
    struct replica_host *host = group->host;
    ASSERT(entry->index > group->applied && entry->term > 0);
    if (group->id == META_RANGE && entry->kind == ENTRY_EFFECTS)
        host->config.hooks->logged(host, bytes_of(entry->data, entry->size));
    size_t before = group->entries.bytes;
    bool kept = entries_add(&group->entries, entry) == OK;
    host->cache.bytes += group->entries.bytes - before;
    if (!kept || !cached_push(host, group->id)) {
        host_fail(host, "no memory for an entry");
        return;
    }
    evict(host);
}

void group_truncate(struct group *group, uint64_t index)
{
    ASSERT(index > group->applied); /* what is committed is never void */
    size_t before = group->entries.bytes;
    ASSERT(group->host->cache.bytes >= before);
    entries_truncate(&group->entries, index);
    group->host->cache.bytes -= before - group->entries.bytes;
}

void group_forget(struct group *group, uint64_t next)
{
    ASSERT(group->host->cache.bytes >= group->entries.bytes);
    group->host->cache.bytes -= group->entries.bytes;
    entries_reset(&group->entries, next);
}

/* Whole pages live for one commit, and the entries that are allocated between them live long. With malloc() those would
 * split each freed block, and new pages would always go to memory that no CPU cache has. So some blocks are kept. */

enum { SPARE_SHARE = 8 }; /* of cache.max */

static size_t units_of(size_t size)
{
    return (size + WHOLE_UNIT - 1) / WHOLE_UNIT;
}

struct entry *cache_new_whole(struct host_cache *cache, size_t size)
{
    size_t units = units_of(size);
    struct entry *whole = units < WHOLE_SIZES ? cache->spare_wholes[units] : NULL;
    if (whole == NULL) return entry_new(0, 0, ENTRY_EFFECTS, units * WHOLE_UNIT);
    cache->spare_wholes[units] = whole->whole;
    cache->spare_bytes -= units * WHOLE_UNIT;
    *whole = (struct entry){.kind = ENTRY_EFFECTS};
    return whole;
}

void group_drop_whole(struct group *group, struct entry *entry)
{
    struct host_cache *cache = &group->host->cache;
    size_t before = group->entries.bytes;
    struct entry *whole = entries_take_whole(&group->entries, entry);
    size_t units = units_of(whole->size);
    cache->bytes -= before - group->entries.bytes;
    if (units >= WHOLE_SIZES || cache->spare_bytes > cache->max / SPARE_SHARE) {
        free(whole);
        return;
    }
    whole->whole = cache->spare_wholes[units];
    cache->spare_wholes[units] = whole;
    cache->spare_bytes += units * WHOLE_UNIT;
}

void cache_deinit(struct host_cache *cache)
{
    for (size_t units = 0; units < WHOLE_SIZES; units++) {
        while (cache->spare_wholes[units] != NULL)
            free(cache_new_whole(cache, units * WHOLE_UNIT));
    }
    free(cache->order.at);
}
