#include "modules/leaderless/replica/leaderless.h"

#include <stdlib.h>

#include "cluster/node/buckets/bucket.h"
#include "modules/leaderless/replica/internal.h"

bool leaderless_concerns(const struct node *node, uint16_t bucket)
{
    if (bucket < NODE_BUCKETS_NUMBERED) return false;
    const struct bucket_settings *settings = node_bucket_settings(node, bucket);
    return settings != NULL && bucket_mode_is_leaderless(settings->mode);
}

bool leaderless_is_used(const struct node *node)
{
    for (uint32_t bucket = 0; bucket < node_bucket_count(node); bucket++) {
        if (leaderless_concerns(node, (uint16_t)bucket)) return true;
    }
    return false;
}

struct leaderless *leaderless_new(struct node *node, uint32_t forget_after_ms)
{
    ASSERT(forget_after_ms > 0);
    struct leaderless *leaderless = calloc(1, sizeof *leaderless);
    if (leaderless == NULL) return NULL;
    leaderless->node = node;
    leaderless->forget_after_ms = forget_after_ms;
    leaderless->local = node_local_range(node);
    /* ids of another start must not be taken for those of this one */
    leaderless->next_id = node_starts(node) << 40;
    leaderless->configs = calloc(node_ranges(node) + 1, sizeof *leaderless->configs);
    leaderless->tended = calloc(node_ranges(node) + 1, sizeof *leaderless->tended);
    if (leaderless->configs == NULL || leaderless->tended == NULL) {
        leaderless_free(leaderless);
        return NULL;
    }
    clock_open(leaderless);
    generation_open(leaderless);
    return leaderless;
}

void leaderless_free(struct leaderless *leaderless)
{
    if (leaderless == NULL) return;
    operations_free(leaderless);
    stragglers_free(leaderless);
    hints_free(leaderless);
    sweeps_free(leaderless);
    exchanges_free(leaderless);
    for (uint32_t i = 0; i < NODE_BUCKETS_MAX; i++)
        free(leaderless->expiries_ms[i]);
    buffer_deinit(&leaderless->puts);
    buffer_deinit(&leaderless->drops);
    buffer_deinit(&leaderless->merged);
    free(leaderless->receipts.at);
    free(leaderless->written.at);
    free(leaderless->acquaintances.at);
    free(leaderless->errand);
    free(leaderless->configs);
    free(leaderless->tended);
    free(leaderless);
}

/* The key belongs to the range that the message is about. */
static bool is_in_range(const struct leaderless *leaderless, const struct telling *telling)
{
    if (telling->key.size < 2) return false;
    struct bytes key = bytes_of(telling->key.at + 2, telling->key.size - 2);
    return node_range_of(leaderless->node, NODE_SPREAD, key) == telling->range;
}

void leaderless_told(struct leaderless *leaderless, uint16_t from, struct bytes message)
{
    struct telling telling;
    if (!telling_read(message, &telling)) return;
    bool counts = telling.kind != TELL_CLOCK; /* which says of what start it speaks */
    if (counts && !clock_note_durable(leaderless, from, &telling)) return;
    if (!generation_takes(leaderless, &telling)) return; /* it is sent again */
    switch (telling.kind) {
    case TELL_ASK:
    case TELL_LOOK:
        if (is_in_range(leaderless, &telling)) replica_on_ask(leaderless, from, &telling);
        break;
    case TELL_STAMP:
        operation_on_stamp(leaderless, from, &telling);
        break;
    case TELL_STORE:
    case TELL_MERGE:
        if (is_in_range(leaderless, &telling)) replica_on_store(leaderless, from, &telling);
        break;
    case TELL_STORED:
        operation_stored(leaderless, telling.id, from, telling.index);
        break;
    case TELL_CONFIG:
        operation_on_config(leaderless, &telling);
        break;
    case TELL_MERGED:
        hints_on_merged(leaderless, from, telling.record);
        break;
    case TELL_CLOCK:
        clock_on_told(leaderless, from, &telling);
        break;
    case TELL_FLOOR:
        /* in doubt, this node may have lost a record since the sender has compared theirs */
        if (telling.range > 0 && telling.range <= node_ranges(leaderless->node) &&
            replica_is_current(leaderless, from, &telling) && !doubt_is(leaderless, telling.range))
            floor_raise(leaderless, telling.range, telling.stamp.time);
        break;
    case TELL_TREE:
    case TELL_LEAVES:
    case TELL_KEYS:
    case TELL_RECORDS:
        if (telling.range <= node_ranges(leaderless->node))
            exchange_on_message(leaderless, from, &telling);
        break;
    }
}

bool leaderless_tickets(struct leaderless *leaderless)
{
    local_turn(leaderless);
    return buffer_view(&leaderless->puts).size > 0 || leaderless->changes.count > 0;
}

void leaderless_ending(struct leaderless *leaderless)
{
    /* whoever is told may start the next one at once */
    do {
        local_ending(leaderless);
    } while (operations_ending(leaderless));
}

void leaderless_turn(struct leaderless *leaderless, uint64_t now_ns)
{
    ASSERT(now_ns >= leaderless->now_ns);
    leaderless->now_ns = now_ns;
    local_turn(leaderless);
    generation_turn(leaderless);
    operations_turn(leaderless);
    exchanges_turn(leaderless);
    sweeps_turn(leaderless);
    hints_turn(leaderless);
    tend_turn(leaderless);
}

void leaderless_stats(const struct leaderless *leaderless, struct leaderless_stats *out)
{
    *out = leaderless->stats;
    out->knows_time = clock_is_settled(leaderless);
    out->correction_ns = leaderless->correction_ns;
    out->hints = hints_count(leaderless);
}
