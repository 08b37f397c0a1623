#include "cluster/replica/replica.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/prefetch.h"

/* Entries in memory, of all ranges together: the oldest that are applied and durable make room, as the log has them. */

enum { CACHE_TRIES = 64 }; /* looked at for each new entry */

/* Whole pages live for one commit, and the entries that are allocated between them live long. With malloc() those would
 * split each freed block, and new pages would always go to memory that no CPU cache has. Shared entries have sizes for
 * which malloc() is slow. So both kinds take whole units, and some blocks are kept. */

enum {
    SPARE_SHARE = 8, /* of cache.max */
    EVICTED_KEPT = 32, /* of a size: no new entry may need that size again */
};

struct entry *cache_new_entry(struct host_cache *cache, size_t size, size_t room)
{
    room = round_up(room, BLOCK_UNIT);
    ASSERT(size <= room && room - size <= UINT16_MAX);
    size_t units = room / BLOCK_UNIT;
    struct entry *entry = units < BLOCK_SIZES ? cache->blocks[units] : NULL;
    if (entry != NULL) {
        cache->blocks[units] = entry->whole;
        cache->block_counts[units]--;
        cache->block_bytes -= room;
    } else if ((entry = entry_new(0, 0, ENTRY_EFFECTS, room)) == NULL) {
        return NULL;
    }
    *entry = (struct entry){
        .kind = ENTRY_EFFECTS, .size = (uint32_t)size, .spare = (uint16_t)(room - size)};
    return entry;
}

/* Keeps the entry's block unless `most` of its size are kept already. */
static void release(struct host_cache *cache, struct entry *entry, size_t most)
{
    size_t room = entry->size + entry->spare, units = room / BLOCK_UNIT;
    if (entry->whole != NULL || units == 0 || room % BLOCK_UNIT != 0 || units >= BLOCK_SIZES ||
        cache->block_counts[units] >= most || cache->block_bytes > cache->max / SPARE_SHARE) {
        entry_free(entry);
        return;
    }
    entry->whole = cache->blocks[units];
    cache->blocks[units] = entry;
    cache->block_counts[units]++;
    cache->block_bytes += room;
}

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

void cache_expect_reads(struct replica_host *host)
{
    enum { EXPECTED_MS = 10000 };
    host->cache.read_until_ms = host->now_mono_ms + EXPECTED_MS;
}

/* Without followers, a backup or a changefeed nobody reads old entries. So new ones get their memory while the CPU's
 * cache still has it. */
static size_t limit_for(const struct replica_host *host, const struct group *group)
{
    enum { UNREAD_BYTES = 128 << 10 };
    if (host->now_mono_ms < host->cache.read_until_ms) return host->cache.max;
    bool alone = group != NULL && group->leading && group->raft.progress_count == 0;
    return alone && host->cache.max > UNREAD_BYTES ? UNREAD_BYTES : host->cache.max;
}

void cache_evict(struct replica_host *host)
{
    for (int tries = 0; tries < CACHE_TRIES; tries++) {
        if (host->cache.order.count == 0) return;
        uint16_t id = *RING_FIRST(&host->cache.order);
        struct group *group = host->groups[id];
        if (host->cache.bytes + host->proposals.memory <= limit_for(host, group)) return;
        RING_DROP(&host->cache.order);
        prefetch_victim(host);
        if (group == NULL || group->entries.ring.count == 0) continue;
        if (evictable(host, group)) {
            ASSERT(host->cache.bytes >= group->entries.bytes);
            struct entry *entry = entries_take_oldest(&group->entries);
            host->cache.bytes -= entry_memory(entry);
            release(&host->cache, entry, EVICTED_KEPT);
        } else {
            (void)cached_push(host, id); /* there is room: one was just taken out */
            if (host->cache.bytes + host->proposals.memory <= host->cache.max) return;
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
    cache_evict(host);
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

void group_drop_whole(struct group *group, struct entry *entry)
{
    struct host_cache *cache = &group->host->cache;
    struct entry *whole = entries_take_whole(&group->entries, entry);
    cache->bytes -= entry_memory(whole);
    release(cache, whole, SIZE_MAX);
}

void cache_deinit(struct host_cache *cache)
{
    for (size_t units = 0; units < BLOCK_SIZES; units++) {
        while (cache->blocks[units] != NULL)
            free(cache_new_entry(cache, 0, units * BLOCK_UNIT));
    }
    free(cache->order.at);
}
