#include <stdio.h>
#include <stdlib.h>

#include "modules/leaderless/replica/internal.h"

/* What this node's records of a range show: keys in order, and how many there are.
 *
 * The sums count a key until tend.c has come by and found it expired. So the earliest expiry of each bucket and range
 * is remembered, and once that has passed, the records are gone through to take off those that have. Nobody else is
 * served meanwhile: in a bucket of more than CENSUS_MAX keys it is not done. */

enum { CENSUS_MAX = 1 << 17 };

struct listing {
    struct leaderless *leaderless;
    uint16_t bucket;
    struct node_position *position; /* in keys of the bucket */
    bool ended; /* all keys of the bucket were visited */
    bool stopped;
    bool (*each)(void *ctx, struct bytes key, const struct value *value);
    void *ctx;
};

bool leaderless_value(struct bytes stored, int64_t now_ms, char number[24], struct value *value_out)
{
    struct record record;
    *value_out = (struct value){0};
    enum record_type type =
        record_get(stored, &record) == OK ? record_type(stored, now_ms) : RECORD_NOTHING;

    if (type == RECORD_VALUE) {
        value_out->bytes = record.value;
        value_out->expires_ms = record.expires_ms;
    } else if (type == RECORD_COUNTER) {
        int size = snprintf(number, 24, "%lld", (long long)counter_value(stored));
        value_out->bytes = bytes_of(number, (size_t)size);
    } else if (type == RECORD_SET) {
        value_out->flags = TYPE_SET;
    }
    return type != RECORD_NOTHING;
}

static bool visit(void *ctx, struct bytes key, const struct value *value)
{
    struct listing *listing = ctx;
    listing->ended = load_u16_be(key.at) != listing->bucket;
    if (listing->ended) return false;
    struct bytes name = bytes_of(key.at + 2, key.size - 2);
    listing->position->key_size = (uint16_t)name.size;
    if (name.size > 0) memcpy(listing->position->key, name.at, name.size);
    char number[24];
    struct value shown;
    if (!leaderless_value(value->bytes, node_now_ms(listing->leaderless->node), number, &shown))
        return true;
    listing->stopped = !listing->each(listing->ctx, name, &shown);
    return !listing->stopped;
}

enum err leaderless_walk(struct leaderless *leaderless, uint16_t bucket,
    struct node_position *position, uint64_t limit, bool *done_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    uint16_t range = position->only_range;
    *done_out = !generation_has(leaderless, bucket);
    if (*done_out) return OK;
    struct listing listing = {
        .leaderless = leaderless, .bucket = bucket, .position = position, .each = each, .ctx = ctx};
    uint8_t at[LOCAL_KEY_MAX];
    bool resumes = position->range != 0, end = false;
    struct node_position local = resumes
        ? node_position_behind(leaderless->local, local_key(at, bucket, position_key(position)))
        : local_behind(leaderless, (uint16_t)(bucket - 1));
    position->range = range;
    enum err err =
        node_walk(leaderless->node, NODE_COMMITTED, range, &local, limit, &end, visit, &listing);
    *done_out = !listing.stopped && (end || listing.ended);
    return err;
}

/* ---- how many ---- */

struct census {
    uint16_t bucket;
    int64_t now_ms;
    uint64_t live, expired; /* keys that clients see, and others that the sums count */
    int64_t earliest_ms; /* expiry of all these */
    bool ended; /* all keys of the bucket were visited */
};

static void lower(int64_t *earliest_ms, struct bytes stored)
{
    struct record record;
    if (record_get(stored, &record) == OK && record.expires_ms != 0 &&
        record.expires_ms < *earliest_ms)
        *earliest_ms = record.expires_ms;
}

void listing_note(
    struct leaderless *leaderless, uint16_t range, uint16_t bucket, struct bytes record)
{
    lower(&leaderless->written_expiry_ms, record);
    if (bucket < NODE_BUCKETS_MAX && leaderless->expiries_ms[bucket] != NULL)
        lower(&leaderless->expiries_ms[bucket][range], record);
}

static bool count_one(void *ctx, struct bytes key, const struct value *value)
{
    struct census *census = ctx;
    census->ended = load_u16_be(key.at) != census->bucket;
    if (census->ended) return false;
    bool lives = record_type(value->bytes, census->now_ms) != RECORD_NOTHING;
    census->live += lives;
    census->expired += !lives && local_shows(value->bytes);
    lower(&census->earliest_ms, value->bytes);
    return true;
}

/* Damaged records are left out, as in the sums. */
static struct census take_census(
    struct leaderless *leaderless, uint16_t range, uint16_t bucket, uint64_t limit)
{
    struct node *node = leaderless->node;
    struct census census = {.bucket = bucket,
        .now_ms = node_now_ms(node),
        .earliest_ms = leaderless->written_expiry_ms};
    struct node_position position = local_behind(leaderless, (uint16_t)(bucket - 1));
    bool done = false;
    /* it goes on behind damage, which is others' to find */
    (void)!node_walk(node, NODE_COMMITTED, range, &position, limit, &done, count_one, &census);
    census.ended = census.ended || done;
    return census;
}

/* False: it cannot be read, or the sums were just made and are not durable yet. */
static bool noted_count(
    struct leaderless *leaderless, uint16_t range, uint16_t bucket, uint64_t *count_out)
{
    uint64_t summed;
    return sums_ready(leaderless, range) && local_note(leaderless, range, SUMMED, &summed) &&
        summed == local_pending_note(leaderless, range, SUMMED) &&
        local_note(leaderless, range, COUNTS + bucket, count_out);
}

/* How many of the `count` keys in the sums have expired. */
static uint64_t count_expired(
    struct leaderless *leaderless, uint16_t range, uint16_t bucket, uint64_t count)
{
    uint32_t ranges = node_ranges(leaderless->node);
    uint64_t most = CENSUS_MAX / ranges;
    if (count == 0 || count > most) return 0;
    int64_t **expiries_ms = &leaderless->expiries_ms[bucket];
    if (*expiries_ms == NULL) *expiries_ms = calloc(ranges + 1, sizeof **expiries_ms);
    if (*expiries_ms == NULL || (*expiries_ms)[range] > node_now_ms(leaderless->node)) return 0;
    /* deletions lie between them */
    struct census census = take_census(leaderless, range, bucket, 2 * most);
    if (census.ended) (*expiries_ms)[range] = census.earliest_ms;
    return census.expired < count ? census.expired : count;
}

uint64_t leaderless_count(struct leaderless *leaderless, uint16_t range, uint16_t bucket)
{
    uint64_t count;
    if (!generation_has(leaderless, bucket)) return 0;
    if (!noted_count(leaderless, range, bucket, &count))
        return take_census(leaderless, range, bucket, UINT64_MAX).live;
    return count - count_expired(leaderless, range, bucket, count);
}
