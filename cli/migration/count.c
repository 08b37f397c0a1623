#define _GNU_SOURCE
#include <unistd.h>

#include "cli/migration/load.h"

/* Compares what an input has with what its buckets can hold, and with what they have afterwards. */

enum { CLOCK_SKEW_MS = 60000 };

#define EVICTION_ADVICE "raise the quota, or accept evictions with --allow-eviction"

void count_key(struct loader *loader, const struct rdb_item *item)
{
    struct database_counts *counts = &loader->counts[item->database];
    /* a collection may take less space here than in the file */
    counts->bytes += item->kind == RDB_STRING ? item->value.size : item->value.size / 2;
    if (!item->is_last) return;
    counts->keys++;
    counts->bytes += item->key.size;
    if (item->expires_ms == 0 && !item->fields_expire) return;
    int64_t life_s = item->fields_expire ? 0 : (item->expires_ms - loader->began_ms) / 1000;
    int bits = life_s > 0 ? 64 - __builtin_clzll((uint64_t)life_s) : 0;
    counts->expiring[bits < LIFE_BITS ? bits : LIFE_BITS - 1]++;
}

uint64_t count_all(const struct loader *loader)
{
    uint64_t keys = 0;
    for (size_t i = 0; i < DATABASES_MAX; i++)
        keys += loader->counts[i].keys;
    return keys;
}

/* Counts the keys that cannot have expired by that time. None expires in a locked bucket. */
static uint64_t lasting(const struct loader *loader, uint64_t bucket, int64_t time_ms)
{
    uint64_t keys = loader->counts[bucket].keys;
    for (int bits = 0; bits < LIFE_BITS && !loader->target->locks; bits++) {
        if (loader->began_ms + (INT64_C(1) << bits) / 2 * 1000 <= time_ms)
            keys -= loader->counts[bucket].expiring[bits];
    }
    return keys;
}

bool count_check_quota(
    const struct loader *loader, struct target *target, uint64_t bucket, bool adds)
{
    struct bucket_usage usage;
    if (!target_usage(target, bucket, &usage)) return false;
    if (usage.evicts ? loader->may_evict : target->locks) return true;
    if (!target->locks) {
        /* a quota that does not evict harms no key if the input turns out to replace too few */
        if (!adds || !usage.evicts) usage.keys = usage.bytes = 0;
        usage.keys += loader->counts[bucket].keys;
        usage.bytes += loader->counts[bucket].bytes;
    }
    return !usage_exceeds(&usage, 100) ||
        cli_complain("the keys of %s do not fit into the quota of bucket %s; %s", loader->name,
            figure_of(bucket).text, usage.evicts ? EVICTION_ADVICE : "raise the quota");
}

bool count_verify(struct loader *loader, const uint64_t *before)
{
    enum { EVICTING_PERCENT = 80 }; /* eviction may go some way below the quota */
    for (uint64_t bucket = 0; bucket < DATABASES_MAX; bucket++) {
        uint64_t found, keys = loader->counts[bucket].keys,
                        others = before != NULL ? before[bucket] : 0;
        struct bucket_usage usage = {0};
        if (keys == 0) continue;
        if ((!loader->target->locks && !target_usage(loader->target, bucket, &usage)) ||
            !target_count_keys(loader->target, bucket, &found))
            return false;
        if (usage.evicts && loader->may_evict) continue;
        bool lacks = found < lasting(loader, bucket, cli_wall_ms()) + (loader->merges ? others : 0);
        if (usage.evicts && usage_exceeds(&usage, lacks ? EVICTING_PERCENT : 100)) {
            return cli_complain("bucket %s has reached its quota, which evicts: it had %s keys, "
                                "got %s from %s, and has %s now; " EVICTION_ADVICE,
                figure_of(bucket).text, figure_of(others).text, figure_of(keys).text, loader->name,
                figure_of(found).text);
        }
        if (found >= lasting(loader, bucket, cli_wall_ms() + CLOCK_SKEW_MS) &&
            found <= keys + others)
            continue;
        return cli_complain("bucket %s has %s keys, but %s has %s for it; stop the clients "
                            "that write there, check its quota, and run this command again",
            figure_of(bucket).text, figure_of(found).text, loader->name, figure_of(keys).text);
    }
    return true;
}

/* Sets each count to what its bucket has, if that is less. *gone_out is the difference. */
static bool recount(struct loader *loader, uint64_t *gone_out)
{
    *gone_out = loader->found = 0;
    for (uint64_t bucket = 0; bucket < DATABASES_MAX; bucket++) {
        uint64_t found = 0, *keys = &loader->counts[bucket].keys;
        if (*keys > 0 && !target_count_keys(loader->target, bucket, &found)) return false;
        loader->found += found;
        if (found >= *keys) continue;
        *gone_out += *keys - found;
        *keys = found;
    }
    return true;
}

bool count_result(struct loader *loader)
{
    enum { REMOVAL_US = 300000, FEW = 100, ROUNDS_MAX = 200 };
    /* nodes remove expired keys, and those over a quota, in the background once a bucket is unlocked */
    bool shrinks = loader->keeps_expired || loader->may_evict;
    uint64_t gone, all = 0;
    int rounds = 0;
    do {
        if (shrinks) usleep(REMOVAL_US);
        if (!recount(loader, &gone)) return false;
        all += gone;
    } while (shrinks && gone > FEW && ++rounds < ROUNDS_MAX);
    if (!loader->may_evict) loader->expired += all;
    if (loader->may_evict && all > 0) {
        fprintf(stderr, "note: %s keys were evicted by a quota, or have expired\n",
            figure_of(all).text);
    }
    return true;
}
