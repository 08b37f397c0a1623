#define _GNU_SOURCE
#include <unistd.h>

#include "cli/migration/load.h"

/* Compares what an input has with what its buckets can hold, and with what they have afterwards. */

enum { CLOCK_SKEW_MS = 60000, LOOKUPS_MAX = 512 };

#define EVICTION_ADVICE "raise the quota, or accept evictions with --allow-eviction"

static enum client_outcome take_sizes(struct client_resp *resp, void *ctx)
{
    struct overlap *self = ctx;
    uint64_t keys = 0, bytes = 0;
    for (uint64_t i = 0; i <= self->count; i++) {
        enum client_outcome outcome = client_resp_await(resp);
        if (outcome != CLIENT_DONE) return outcome;
        struct bytes reply = resp->reply;
        struct answer_piece size = reply_skip(&reply);
        if (size.type != ANSWER_INTEGER) continue;
        keys++;
        bytes += (uint64_t)size.number;
    }
    self->keys[self->database] += keys;
    self->bytes[self->database] += bytes;
    return CLIENT_DONE;
}

static bool send_lookups(struct overlap *self)
{
    bool done = self->count == 0 || target_exchange(self->target, &self->request, take_sizes, self);
    self->count = self->request.size = 0;
    return done;
}

static bool look_up(struct overlap *self, uint16_t database, struct bytes key)
{
    if (!bucket_set_has(&self->seen, database)) {
        struct bucket_usage usage;
        if (!target_usage(self->target, database, &usage)) return false;
        bucket_set_add(&self->seen, database);
        if (usage_exceeds(&usage, 0) && !target_has_locked(self->target, database))
            bucket_set_add(&self->limited, database);
    }
    if (!bucket_set_has(&self->limited, database)) return true;
    if ((self->database != database || self->count == LOOKUPS_MAX) && !send_lookups(self))
        return false;
    self->database = database;
    if (self->count++ == 0) request_add(&self->request, "SELECT", NULL, figure_of(database).text);
    request_add(&self->request, "MEMORY USAGE", &key, "");
    return true;
}

static uint64_t without(uint64_t all, uint64_t part)
{
    return all > part ? all - part : 0;
}

bool count_key(struct loader *loader, const struct rdb_item *item)
{
    struct database_counts *counts = &loader->counts[item->database];
    /* a collection may take less space here than in the file */
    counts->bytes += item->kind == RDB_STRING ? item->value.size : item->value.size / 2;
    if (!item->is_last) return true;
    if (loader->overlap != NULL && loader->target == NULL && !loader->keeps_expired &&
        !look_up(loader->overlap, (uint16_t)item->database, item->key))
        return false;
    counts->keys++;
    counts->bytes += item->key.size;
    if (item->expires_ms == 0 && !item->fields_expire) return true;
    counts->with_field_expiry += item->fields_expire;
    int64_t life_s = item->fields_expire ? 0 : (item->expires_ms - loader->began_ms) / 1000;
    int bits = life_s > 0 ? 64 - __builtin_clzll((uint64_t)life_s) : 0;
    counts->expiring[bits < LIFE_BITS ? bits : LIFE_BITS - 1]++;
    return true;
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

bool count_check_quota(const struct loader *loader, struct target *target, uint64_t bucket)
{
    struct bucket_usage usage;
    if (!target_usage(target, bucket, &usage)) return false;
    if (usage.evicts ? loader->may_evict : target->locks) return true;
    if (!target->locks) {
        struct overlap *overlap = loader->overlap;
        /* without --merge, the bucket has only keys of an interrupted import, and they all go */
        bool keeps = overlap != NULL && bucket_set_has(&overlap->limited, (uint16_t)bucket);
        if (keeps && !send_lookups(overlap)) return false;
        usage.keys = keeps ? without(usage.keys, overlap->keys[bucket]) : 0;
        usage.bytes = keeps ? without(usage.bytes, overlap->bytes[bucket]) : 0;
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
        uint64_t kept =
            loader->overlap != NULL ? without(others, loader->overlap->keys[bucket]) : 0;
        /* it is not known when a hash loses its last field, and an eviction must not pass for that */
        bool lacks = found < lasting(loader, bucket, cli_wall_ms()) +
                loader->counts[bucket].with_field_expiry + kept;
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
