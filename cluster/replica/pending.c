#include "cluster/replica/pending.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/prefetch.h"
#include "base/progress.h"

/* Most searches find nothing, and an entry in their slot would cost a cache miss. */
enum { FIRST_SLOTS = 64, SLOTS_PER_ENTRY = 4 };

enum err pending_init(struct pending *pending, uint64_t hash_seed)
{
    *pending = (struct pending){.hash_seed = hash_seed, .slot_count = FIRST_SLOTS};
    pending->slots = calloc(FIRST_SLOTS, sizeof(struct pending_entry *));
    return pending->slots == NULL ? ERR_NOMEM : OK;
}

static void free_chain(struct pending_entry *entry)
{
    for (size_t count = 0; entry != NULL; count++) {
        struct pending_entry *next = entry->chain;
        progress_count(count);
        free(entry);
        entry = next;
    }
}

void pending_deinit(struct pending *pending)
{
    for (size_t i = 0; pending->slots != NULL && i < pending->slot_count; i++)
        free_chain(pending->slots[i]);
    free_chain(pending->free);
    free(pending->slots);
    free(pending->queue.at);
    free(pending->clears.at);
    free(pending->undo.at);
    *pending = (struct pending){0};
}

static uint64_t hash_key(const struct pending *pending, uint16_t bucket, struct bytes key)
{
    return hash64(pending->hash_seed + bucket, key);
}

uint64_t pending_clear_order(const struct pending *pending, uint16_t bucket)
{
    for (size_t i = 0; i < pending->clears.count; i++) {
        if (pending->clears.at[i].bucket == bucket) return pending->clears.at[i].order;
    }
    return 0;
}

bool pending_cleared(const struct pending *pending, uint16_t bucket)
{
    return pending_clear_order(pending, bucket) != 0;
}

static struct pending_entry *find(
    const struct pending *pending, uint64_t hash, uint16_t range, uint16_t bucket, struct bytes key)
{
    struct pending_entry *entry = pending->slots[hash & (pending->slot_count - 1)];
    for (; entry != NULL; entry = entry->chain) {
        if (entry->hash == hash && entry->effect.bucket == bucket && entry->effect.range == range &&
            bytes_equal(entry->effect.key, key))
            return entry;
    }
    return NULL;
}

enum pending_found pending_find(const struct pending *pending, uint16_t range, uint16_t bucket,
    struct bytes key, const struct pending_entry **entry_out)
{
    if (pending->count == 0 && pending->clears.count == 0) return PENDING_MISS;
    const struct pending_entry *entry =
        find(pending, hash_key(pending, bucket, key), range, bucket, key);
    /* clearing a bucket does not reach the system's range */
    uint64_t cleared = range == 0 ? 0 : pending_clear_order(pending, bucket);
    if (entry != NULL && entry->order > cleared) {
        if (entry->effect.kind == EFFECT_DELETE) return PENDING_GONE;
        *entry_out = entry;
        return PENDING_VALUE;
    }
    return cleared != 0 ? PENDING_GONE : PENDING_MISS;
}

void pending_prefetch(const struct pending *pending, uint16_t bucket, struct bytes key)
{
    if (pending->count == 0) return;
    prefetch_line(&pending->slots[hash_key(pending, bucket, key) & (pending->slot_count - 1)]);
}

static enum err grow_slots(struct pending *pending)
{
    size_t slot_count = pending->slot_count * 2;
    struct pending_entry **slots = calloc(slot_count, sizeof(struct pending_entry *));
    if (slots == NULL) return ERR_NOMEM;
    for (size_t i = 0; i < pending->slot_count; i++) {
        struct pending_entry *entry = pending->slots[i];
        progress_count(i);
        while (entry != NULL) {
            struct pending_entry *next = entry->chain;
            entry->chain = slots[entry->hash & (slot_count - 1)];
            slots[entry->hash & (slot_count - 1)] = entry;
            entry = next;
        }
    }
    free(pending->slots);
    pending->slots = slots;
    pending->slot_count = slot_count;
    return OK;
}

enum err pending_reserve(struct pending *pending)
{
    if (pending->count * SLOTS_PER_ENTRY >= pending->slot_count) TRY(grow_slots(pending));
    /* the open transaction's entries are queued too, when it is kept */
    if (!RING_ROOM(&pending->queue, pending->undo.count + 1) || !ARRAY_ROOM(&pending->undo, 1) ||
        !ARRAY_ROOM(&pending->clears, 1))
        return ERR_NOMEM;
    if (pending->free == NULL) pending->free = calloc(1, sizeof *pending->free);
    return pending->free == NULL ? ERR_NOMEM : OK;
}

struct pending_entry *pending_add(struct pending *pending, const struct effect *effect, lsn_t lsn)
{
    uint64_t hash = hash_key(pending, effect->bucket, effect->key);
    struct pending_entry *entry = find(pending, hash, effect->range, effect->bucket, effect->key);
    ASSERT(pending->undo.count < pending->undo.capacity);
    struct pending_undo *undo = &pending->undo.at[pending->undo.count++];
    undo->existed = entry != NULL;
    if (entry != NULL) {
        undo->before = *entry;
    } else {
        entry = pending->free;
        ASSERT(entry != NULL);
        pending->free = entry->chain;
        prefetch_bytes(pending->free, sizeof *entry);
        struct pending_entry **slot = &pending->slots[hash & (pending->slot_count - 1)];
        entry->chain = *slot;
        *slot = entry;
        entry->hash = hash;
        entry->queued = 0;
        pending->count++;
    }
    undo->entry = entry;
    entry->lsn = lsn;
    entry->order = ++pending->order;
    entry->effect = *effect;
    return entry;
}

/* The place of the bucket's mark in pending->clears; their count if it has none. */
static size_t find_clear(const struct pending *pending, uint16_t bucket)
{
    size_t i = 0;
    while (i < pending->clears.count && pending->clears.at[i].bucket != bucket)
        i++;
    return i;
}

uint64_t pending_clear(struct pending *pending, uint16_t bucket, lsn_t lsn)
{
    ASSERT(pending->undo.count < pending->undo.capacity);
    struct pending_undo *undo = &pending->undo.at[pending->undo.count++];
    size_t i = find_clear(pending, bucket);
    *undo = (struct pending_undo){.existed = i < pending->clears.count, .mark.bucket = bucket};
    if (undo->existed) {
        undo->mark = pending->clears.at[i];
    } else {
        ASSERT(pending->clears.count < pending->clears.capacity);
        pending->clears.count++;
    }
    pending->clears.at[i] = (struct pending_mark){bucket, lsn, ++pending->order};
    return pending->order;
}

bool pending_rewrites(const struct pending *pending, lsn_t lsn)
{
    for (size_t i = 0; i < pending->undo.count; i++) {
        const struct pending_undo *undo = &pending->undo.at[i];
        ASSERT(undo->entry != NULL);
        if (undo->existed && undo->before.lsn == lsn) return true;
    }
    return false;
}

void pending_join(struct pending *pending, lsn_t lsn)
{
    for (size_t i = 0; i < pending->undo.count; i++)
        pending->undo.at[i].entry->lsn = lsn;
}

void pending_keep(struct pending *pending)
{
    for (size_t i = 0; i < pending->undo.count; i++) {
        struct pending_entry *entry = pending->undo.at[i].entry;
        if (entry == NULL || entry->queued == entry->lsn) continue;
        entry->queued = entry->lsn;
        ASSERT(pending->queue.count < pending->queue.capacity);
        *RING_ADD(&pending->queue) = (struct pending_queued){.entry = entry, .lsn = entry->lsn};
    }
    pending->undo.count = 0;
}

static void unlink_entry(struct pending *pending, struct pending_entry *entry)
{
    ASSERT(pending->count > 0);
    struct pending_entry **link = &pending->slots[entry->hash & (pending->slot_count - 1)];
    while (*link != entry)
        link = &(*link)->chain;
    *link = entry->chain;
    entry->chain = pending->free;
    pending->free = entry;
    pending->count--;
}

static void remove_clear(struct pending *pending, size_t i)
{
    ASSERT(i < pending->clears.count);
    pending->clears.at[i] = pending->clears.at[--pending->clears.count];
}

void pending_undo_last(struct pending *pending)
{
    ASSERT(pending->undo.count > 0);
    progress_count(pending->undo.count);
    struct pending_undo *undo = &pending->undo.at[--pending->undo.count];
    if (undo->entry != NULL && undo->existed) {
        /* the chain may have changed since: it stays */
        undo->before.chain = undo->entry->chain;
        *undo->entry = undo->before;
    } else if (undo->entry != NULL) {
        unlink_entry(pending, undo->entry);
    } else {
        size_t i = find_clear(pending, undo->mark.bucket);
        ASSERT(i < pending->clears.count);
        pending->clears.at[i] = undo->mark;
        if (!undo->existed) remove_clear(pending, i);
    }
}

/* Gives back the memory of a large transaction once nothing is pending. */
static void shrink(struct pending *pending)
{
    enum { KEPT_MAX = 1 << 16 };
    struct pending empty;
    if (pending->undo.capacity <= KEPT_MAX || pending->count + pending->clears.count > 0 ||
        pending_init(&empty, pending->hash_seed) != OK)
        return;
    pending_deinit(pending);
    *pending = empty;
}

void pending_undo_all(struct pending *pending)
{
    while (pending->undo.count > 0)
        pending_undo_last(pending);
    shrink(pending);
}

void pending_applied(struct pending *pending, lsn_t lsn)
{
    struct pending_queued *first;
    while ((first = RING_FIRST(&pending->queue)) != NULL && first->lsn <= lsn) {
        /* a newer effect on the key keeps the entry, and has its own place in the queue */
        if (first->entry->lsn == first->lsn) unlink_entry(pending, first->entry);
        RING_DROP(&pending->queue);
        progress_count(pending->queue.count);
    }
    for (size_t i = pending->clears.count; i-- > 0;) {
        if (pending->clears.at[i].lsn <= lsn) remove_clear(pending, i);
    }
    ASSERT_IF(pending->queue.count == 0 && pending->undo.count == 0, pending->count == 0);
    shrink(pending);
}

void pending_each(const struct pending *pending, uint16_t bucket,
    void (*each)(void *ctx, const struct pending_entry *entry), void *ctx)
{
    if (pending->count == 0) return;
    uint64_t cleared = pending_clear_order(pending, bucket);
    for (size_t i = 0; i < pending->slot_count; i++) {
        progress_count(i);
        for (const struct pending_entry *entry = pending->slots[i]; entry != NULL;
             entry = entry->chain) {
            if (entry->effect.bucket == bucket && entry->effect.range != 0 &&
                entry->order > cleared)
                each(ctx, entry);
        }
    }
}
