#include "storage/checkpoint/clearing.h"

#include <stdlib.h>

#include "base/check.h"

enum {
    REMOVALS_PER_PUT = 8, /* neighbours share their pages */
    VISITS_PER_PUT = 32, /* entries of the index */
    SWEEP_SHARE =
        256, /* a flush of a smaller share of the store's keys searches the index instead */
};

static void note_cleared(void *ctx, uint16_t range, uint16_t bucket)
{
    struct clearing *clearing = ctx;
    struct cleared_bucket *cleared = ARRAY_ADD(&clearing->buckets);
    /* a bucket that is not cleared would show removed keys again: as fatal as a lost write */
    ASSERT(cleared != NULL);
    *cleared = (struct cleared_bucket){.range = range, .bucket = bucket};
}

void clearing_start(
    struct clearing *clearing, const struct memtable *memtable, const struct tally *stored)
{
    clearing->buckets.count = clearing->keys = 0;
    memtable_each_cleared(memtable, note_cleared, clearing);
    for (size_t i = 0; i < clearing->buckets.count; i++) {
        struct cleared_bucket *cleared = &clearing->buckets.at[i];
        cleared->keys = (uint64_t)tally_get(stored, cleared->range, cleared->bucket);
        clearing->keys += cleared->keys;
    }
}

uint64_t clearing_work(const struct clearing *clearing, const struct clearing_position *at)
{
    uint64_t keys = clearing->keys;
    /* a key that expires has half of its work in the sweep */
    if (at != NULL && at->done < clearing->buckets.count && at->removed < keys &&
        at->swept <= keys) {
        keys = at->swept / 2 +
            (at->swept > at->removed ? at->removed / 2 : at->removed - at->swept / 2);
    }
    return keys / REMOVALS_PER_PUT;
}

/* ---- the sweep ---- */

struct sweep {
    const struct clearing *clearing;
    struct clearing_position *at;
    uint64_t visits, removals; /* that are left */
};

static int by_bucket(const void *a, const void *b)
{
    const struct cleared_bucket *one = a, *other = b;
    return one->bucket != other->bucket ? one->bucket - other->bucket : one->range - other->range;
}

static bool sweep_entry(void *ctx, uint16_t range, struct bytes key, int64_t expires_ms)
{
    struct sweep *sweep = ctx;
    const struct clearing *clearing = sweep->clearing;
    struct clearing_position *at = sweep->at;
    if (sweep->visits == 0 || sweep->removals == 0) {
        at->phase = CLEARING_SWEEPS;
        at->ms = expires_ms;
        at->range = range;
        at->key_size = (uint16_t)key.size;
        memcpy(at->key, key.at, key.size);
        return false;
    }
    sweep->visits--;
    if (key.size < 2 || key.size > KV_KEY_HEAD) return true; /* a long key takes its entry along */
    struct cleared_bucket sought = {.range = range, .bucket = load_u16_be(key.at)};
    if (bsearch(&sought, clearing->buckets.at, clearing->buckets.count, sizeof sought, by_bucket) ==
        NULL)
        return true;
    expiry_journal_note(
        &clearing->journal->changes, (struct kv_expiry){expires_ms, range, key}, false);
    sweep->removals--;
    at->swept++;
    return true;
}

static const uint8_t *fetch_leaf(void *ctx, const struct kv_page *page)
{
    const struct clearing *clearing = ctx;
    const struct kv_ops *ops = clearing->journal->ops;
    if (page->kind == KV_BRANCH || ops->is_in_memory(page->at)) return page->at;
    ops->fetch(clearing->kv, page->extent, false);
    return NULL;
}

static bool is_worth_sweeping(const struct clearing *clearing, uint64_t weight)
{
    struct kv_stats stats;
    if (!clearing->journal->is_enabled || clearing->keys <= weight) return false;
    clearing->journal->ops->stats(clearing->kv, &stats);
    return clearing->keys >= stats.entries / SWEEP_SHARE;
}

void clearing_read(
    struct clearing *clearing, struct clearing_position *at, struct kv_read *read, uint64_t weight)
{
    const struct kv_ops *ops = clearing->journal->ops;
    /* asked for each step: a flush that the WAL repeats begins before the node knows its format */
    if (at->phase == CLEARING_NEW && is_worth_sweeping(clearing, weight))
        at->phase = CLEARING_SWEEPS;
    if (at->phase != CLEARING_SWEEPS) return;
    uint8_t place[KV_KEY_HEAD];
    struct kv_expiry from = {at->ms, at->range, bytes_of(at->key, at->key_size)};
    struct sweep sweep = {clearing, at, weight * VISITS_PER_PUT, weight * REMOVALS_PER_PUT};
    ops->probe(read, KV_EXPIRY_INDEX, expiry_index_place(place, from), sweep.visits,
        &(struct kv_gate){fetch_leaf, clearing});
    at->phase = CLEARING_SWEPT;
    if (ops->expired(read, from, INT64_MAX, sweep_entry, &sweep) != OK) at->phase = CLEARING_DIRECT;
}

/* ---- the keys ---- */

static enum err remove_keys(
    struct clearing *clearing, struct clearing_position *at, struct kv_write *write, uint64_t most)
{
    const struct kv_ops *ops = clearing->journal->ops;
    for (uint64_t end = at->removed + most;
        at->removed < end && at->done < clearing->buckets.count;) {
        const struct cleared_bucket *cleared = &clearing->buckets.at[at->done];
        uint64_t left = end - at->removed;
        bool is_done = false;
        TRY(range_table_write_partial(clearing->table, ops, write, cleared->range));
        TRY(ops->clear(write, cleared->range, cleared->bucket, (uint32_t)left, &is_done));
        at->removed += is_done && cleared->keys < left ? cleared->keys : left;
        at->done += is_done;
    }
    return OK;
}

enum err clearing_write(struct clearing *clearing, struct clearing_position *at,
    struct kv_write *write, uint64_t weight)
{
    struct expiry_journal *journal = clearing->journal;
    ASSERT(at->done < clearing->buckets.count && !journal->is_recovered);
    if (journal->changes.failed) return ERR_NOMEM;
    if (journal->changes.size > 0) {
        TRY(expiry_journal_mark(journal, write));
        return expiry_journal_apply(journal, write, 0);
    }
    if (at->phase == CLEARING_SWEEPS) return OK;
    if (at->phase != CLEARING_SWEPT) return remove_keys(clearing, at, write, weight);
    /* the sweep has made these changes, so they are dropped with the step */
    journal->ops->defer_expiry(write, &journal->changes);
    return remove_keys(clearing, at, write, weight * REMOVALS_PER_PUT);
}
