#include <stdio.h>

#include "cluster/leaderless/internal.h"

/* What this node's records of a range show: keys in order, and how many there are. */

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

/* Right before its first key: behind the longest one of the bucket before. */
static struct node_position before_bucket(const struct leaderless *leaderless, uint16_t bucket)
{
    uint8_t at[LOCAL_KEY_MAX];
    store_u16_be(at, (uint16_t)(bucket - 1));
    memset(at + 2, 0xff, sizeof at - 2);
    return node_position_behind(leaderless->local, bytes_of(at, sizeof at));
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
        ? node_position_behind(
              leaderless->local, local_key(at, bucket, bytes_of(position->key, position->key_size)))
        : before_bucket(leaderless, bucket);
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
    uint64_t live; /* keys that clients see */
    bool ended; /* all keys of the bucket were visited */
};

static bool count_one(void *ctx, struct bytes key, const struct value *value)
{
    struct census *census = ctx;
    census->ended = load_u16_be(key.at) != census->bucket;
    if (census->ended) return false;
    census->live += record_type(value->bytes, census->now_ms) != RECORD_NOTHING;
    return true;
}

/* Damaged records are left out, as in the sums. */
static struct census take_census(struct leaderless *leaderless, uint16_t range, uint16_t bucket)
{
    struct node *node = leaderless->node;
    struct census census = {.bucket = bucket, .now_ms = node_now_ms(node)};
    struct node_position position = before_bucket(leaderless, bucket);
    bool done = false;
    /* it goes on behind damage, which is others' to find */
    (void)!node_walk(node, NODE_COMMITTED, range, &position, UINT64_MAX, &done, count_one, &census);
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

uint64_t leaderless_count(struct leaderless *leaderless, uint16_t range, uint16_t bucket)
{
    uint64_t count;
    if (!generation_has(leaderless, bucket)) return 0;
    if (!noted_count(leaderless, range, bucket, &count))
        return take_census(leaderless, range, bucket).live;
    return count;
}
