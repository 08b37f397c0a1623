#include "exec/dispatch/key_counts.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/units.h"
#include "cluster/node/backup/past.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/module.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/scatter.h"

/* The store counts the keys of each bucket, but not those that expire: that would add to each write. They are found by
 * a scan of the range, when INFO asks and the range has changed since the last scan. Scans have a budget of keys per
 * second. Within it the number is exact; beyond it, the share of expiring keys in the last scan gives an estimate. */

enum {
    /* of the databases' shared range, and of all others together: about 1 % of a CPU each */
    KEYS_PER_SECOND = 1 << 17,
    BURST_SECONDS = 4,
    SLICE_KEYS = 256,
    KEYS_PER_READ = KEYS_PER_SECOND / 64, /* of the budget, for a slice that needs the disk */
    HURRIED_NS = 2000000,
};
#define ASK_FOR_NS (SECOND / 4)

struct bucket_counts {
    struct scan {
        uint64_t seen, persistent;
    } last, running;
    struct key_count remote; /* as the range's leader last replied */
};

struct range_counts {
    ARRAY(struct bucket_counts) buckets; /* by id, up to the last database */
    uint64_t last_state, running_state; /* state_of() the range when each scan began */
    bool scanning;
    uint16_t bucket; /* of the running scan */
    bool resumes; /* behind `after` */
    struct buffer after;
    uint64_t spent_until_ns; /* the budget is used up to this time */
    uint64_t remote_ns;
};

/* By range; NULL: nobody has asked yet. */
#define RANGE_COUNTS(host) MODULE_STATE(host, key_counts_module, struct range_counts *)

/* Makes room for the databases that exist now. False: no memory. */
static bool prepare_counts(struct op_host *host)
{
    uint16_t ids = node_bucket_count(host->node);
    while (!node_is_database(host->node, ids - 1))
        ids--;
    if (RANGE_COUNTS(host) == NULL)
        RANGE_COUNTS(host) = calloc(node_ranges(host->node) + 1, sizeof *RANGE_COUNTS(host));
    for (uint32_t range = 1; RANGE_COUNTS(host) != NULL && range <= node_ranges(host->node);
        range++) {
        struct range_counts *counts = &RANGE_COUNTS(host)[range];
        while (counts->buckets.count < ids) {
            struct bucket_counts *added = ARRAY_ADD(&counts->buckets);
            if (added == NULL) return false;
            *added = (struct bucket_counts){0};
            counts->last_state = 0;
        }
    }
    return RANGE_COUNTS(host) != NULL;
}

static void key_counts_close(struct op_host *host)
{
    for (uint32_t range = 1; RANGE_COUNTS(host) != NULL && range <= node_ranges(host->node);
        range++) {
        buffer_deinit(&RANGE_COUNTS(host)[range].after);
        free(RANGE_COUNTS(host)[range].buckets.at);
    }
    free(RANGE_COUNTS(host));
    RANGE_COUNTS(host) = NULL;
}

/* ---- this node's replicas ---- */

struct slice {
    struct range_counts *counts;
    uint64_t cost; /* in keys */
};

static bool visit(void *ctx, struct bytes key, const struct value *value)
{
    struct slice *slice = ctx;
    struct range_counts *counts = slice->counts;
    (void)key;
    counts->buckets.at[counts->bucket].running.seen++;
    counts->buckets.at[counts->bucket].running.persistent += value->expires_ms == 0;
    slice->cost++;
    return true;
}

static uint64_t count_keys(struct node *node, uint16_t range, uint16_t bucket)
{
    if (!node_is_database(node, bucket)) return 0;
    return node_estimate(node, range, bucket, node_count(node, NODE_COMMITTED, range, bucket));
}

/* Returns the cost. What cannot be read is left out. */
static uint64_t scan_slice(struct node *node, uint16_t range, struct range_counts *counts)
{
    struct slice slice = {.counts = counts};
    struct node_position position = node_position_behind(range, buffer_view(&counts->after));
    bool done = count_keys(node, range, counts->bucket) == 0;
    if (!counts->resumes) position.range = 0;
    position.keys_only = true;
    /* on a cold store, an estimate has to do */
    if (!done && node_prefetch_walk(node, counts->bucket, &position, SLICE_KEYS) != 0)
        return KEYS_PER_READ;
    if (!done) {
        enum err err = node_walk(
            node, NODE_COMMITTED, counts->bucket, &position, SLICE_KEYS, &done, visit, &slice);
        done = done || (err != OK && err != ERR_CORRUPT);
    }
    buffer_reset(&counts->after, 0);
    counts->resumes = !done && buffer_append(&counts->after, position.key, position.key_size) == OK;
    if (counts->resumes) return slice.cost > SLICE_KEYS ? slice.cost : SLICE_KEYS;
    if (++counts->bucket == counts->buckets.count) {
        for (size_t id = 0; id < counts->buckets.count; id++)
            counts->buckets.at[id].last = counts->buckets.at[id].running;
        counts->last_state = counts->running_state;
        counts->scanning = false;
    }
    return slice.cost;
}

/* Changes with the range's data; never 0. */
static uint64_t state_of(const struct node *node, uint16_t range)
{
    return node_applied(node, range) + 1;
}

/* Scans until the counts are exact or the budget is used up. False: the time is over, which is `until_ns` or, if that
 * is 0, this turn's share. */
static bool scan(struct op_host *host, uint16_t range, struct range_counts *counts,
    uint64_t asked_ns, uint64_t until_ns)
{
    uint64_t state = state_of(host->node, range);
    uint64_t ns_per_key =
        (uint64_t)SECOND * (range == SHARED_RANGE ? 1 : node_ranges(host->node)) / KEYS_PER_SECOND;
    if (counts->spent_until_ns < asked_ns) counts->spent_until_ns = asked_ns;
    while (
        counts->last_state != state && counts->spent_until_ns < asked_ns + BURST_SECONDS * SECOND) {
        if (until_ns != 0 ? op_clock_ns(host) >= until_ns : !op_in_time(host)) return false;
        if (!counts->scanning) {
            for (size_t id = 0; id < counts->buckets.count; id++)
                counts->buckets.at[id].running = (struct scan){0};
            counts->running_state = state;
            counts->bucket = 0;
            counts->scanning = true;
        }
        counts->spent_until_ns += ns_per_key * scan_slice(host->node, range, counts);
    }
    return true;
}

static struct key_count count_local(
    struct node *node, uint16_t range, const struct range_counts *counts, uint16_t bucket)
{
    uint64_t keys = count_keys(node, range, bucket);
    if (keys == 0) return (struct key_count){0};
    const struct bucket_counts *scans = &counts->buckets.at[bucket];
    bool exact = counts->last_state == state_of(node, range);
    const struct scan *known = scans->last.seen > 0 || exact ? &scans->last : &scans->running;
    uint64_t seen = known->seen, persistent = known->persistent;
    if (!exact && seen == 0) persistent = keys;
    if (!exact && seen > 0)
        persistent = (uint64_t)((double)keys * (double)persistent / (double)seen + 0.5);
    return (struct key_count){keys, keys > persistent ? keys - persistent : 0};
}

bool key_counts_reply(struct op_host *host, uint16_t range, struct buffer *reply)
{
    if (!prepare_counts(host)) return false;
    struct range_counts *counts = &RANGE_COUNTS(host)[range];
    bool scanned = scan(host, range, counts, host->turn_ns(host->ctx), 0);
    codec_put_u8(reply, FORWARD_DONE);
    codec_put_u8(reply, scanned);
    for (size_t id = 0; id < counts->buckets.count; id++) {
        struct key_count count = count_local(host->node, range, counts, (uint16_t)id);
        codec_put_u64(reply, count.keys);
        codec_put_u64(reply, count.expiring);
    }
    return true;
}

/* ---- one INFO ---- */

/* Stays with its client while the command is run again. */
struct inquiry {
    struct waiter waiter;
    struct scatter scatter;
    bool of_leaders;
    uint64_t began_ns;
    uint32_t scanned; /* the ranges up to this one need no more scanning */
};

static struct inquiry *inquiry_of(const struct scatter *scatter)
{
    return CONTAINER_OF(scatter, struct inquiry, scatter);
}

static bool is_asked(const struct scatter *scatter, uint16_t range)
{
    struct node *node = scatter->host->node;
    return node_leader_elsewhere(node, range) != 0 &&
        (inquiry_of(scatter)->of_leaders || !node_has(node, range));
}

static void ask(struct scatter_slot *slot, struct buffer *body)
{
    (void)slot;
    forward_put_head(body, FORWARD_COUNT);
    codec_put_u16(body, ALL_BUCKETS);
}

static bool take(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct range_counts *counts = &RANGE_COUNTS(slot->scatter->host)[slot->range];
    bool scanned = codec_get_u8(reader) != 0;
    for (size_t id = 0; id < counts->buckets.count && !codec_at_end(reader); id++) {
        counts->buckets.at[id].remote.keys = codec_get_u64(reader);
        counts->buckets.at[id].remote.expiring = codec_get_u64(reader);
    }
    if (reader->failed) return true;
    counts->remote_ns = slot->scatter->host->turn_ns(slot->scatter->host->ctx);
    return scanned;
}

static void on_end(struct waiter *waiter)
{
    scatter_cancel(&((struct inquiry *)waiter)->scatter);
}

static void on_wake(struct waiter *waiter)
{
    on_end(waiter);
    client_unblock(waiter->client);
}

static void on_done(struct scatter *scatter, const struct answer_failure *failure)
{
    (void)failure;
    waiter_sleep(&inquiry_of(scatter)->waiter, 0, AWAITS_NOTHING);
    scatter->host->wake(scatter->host->ctx);
}

static const struct waiter_kind inquires = {.end = on_end, .wake = on_wake};

/* Returns the inquiry of the call, which blocks the client if it is new and some range is asked. NULL: no memory. */
static struct inquiry *inquiry_for(struct call *call, bool of_leaders)
{
    struct op_host *host = call->host;
    struct inquiry *inquiry = waiter_find(call->client, &inquires);
    if (inquiry != NULL && call->client->retry != RETRY_NONE) return inquiry;
    if (inquiry != NULL) waiter_end(&inquiry->waiter); /* its INFO was refused in the end */
    inquiry = waiter_new(&inquires, sizeof *inquiry, host, call->client);
    if (inquiry == NULL) return NULL;
    inquiry->of_leaders = of_leaders;
    inquiry->began_ns = host->turn_ns(host->ctx);
    inquiry->scatter = (struct scatter){.host = host,
        .first = 1,
        .last = (uint16_t)node_ranges(host->node),
        .wanted = is_asked,
        .ask = ask,
        .take = take,
        .done = on_done};
    if (!call->client->adds_up && node_level(host->node) >= LEVEL_ANY_NODE &&
        scatter_start(&inquiry->scatter) == OK) {
        client_block(call->client);
        waiter_sleep(&inquiry->waiter, inquiry->began_ns + ASK_FOR_NS, AWAITS_NOTHING);
    }
    return inquiry;
}

enum source { SOURCE_NONE, SOURCE_LOCAL, SOURCE_REMOTE };

static enum source source_of(const struct call *call, uint64_t began_ns, uint16_t range)
{
    /* as with DBSIZE, such a client adds up the replies of all nodes */
    if (call->client->adds_up && node_leader_elsewhere(call->node, range) != 0) return SOURCE_NONE;
    bool replied = RANGE_COUNTS(call->host)[range].remote_ns > began_ns;
    return replied || !node_has(call->node, range) ? SOURCE_REMOTE : SOURCE_LOCAL;
}

/* Scans the local ranges behind *scanned. False: this turn's share is used up, which never stops a call in a hurry. */
static bool scan_local(const struct call *call, uint64_t began_ns, bool hurries, uint32_t *scanned)
{
    struct op_host *host = call->host;
    uint64_t until_ns = hurries ? op_clock_ns(host) + HURRIED_NS : 0;
    for (; *scanned < node_ranges(host->node); ++*scanned) {
        uint16_t range = (uint16_t)(*scanned + 1);
        if (source_of(call, began_ns, range) == SOURCE_LOCAL &&
            !scan(host, range, &RANGE_COUNTS(host)[range], began_ns, until_ns) && !hurries)
            return false;
    }
    return true;
}

static void add_all(const struct call *call, uint64_t began_ns, struct key_counts *sum)
{
    const struct range_counts *all = RANGE_COUNTS(call->host);
    for (size_t id = 0; id < all[1].buckets.count; id++) {
        uint16_t database = node_database_of(call->node, (uint16_t)id);
        if (database == DATABASES_MAX) continue;
        uint16_t only = node_bucket_range(call->node, (uint16_t)id);
        uint32_t last = only != 0 ? only : node_ranges(call->node);
        for (uint32_t range = only != 0 ? only : 1; range <= last; range++) {
            enum source source = source_of(call, began_ns, (uint16_t)range);
            if (source == SOURCE_NONE) continue;
            struct key_count count = source == SOURCE_LOCAL
                ? count_local(call->node, (uint16_t)range, &all[range], (uint16_t)id)
                : all[range].buckets.at[id].remote;
            sum->of[database].keys += count.keys;
            sum->of[database].expiring += count.expiring;
        }
    }
}

bool key_counts_get(struct call *call, bool of_leaders, struct key_counts *counts_out)
{
    uint64_t now_ns = call->host->turn_ns(call->host->ctx);
    bool has_memory = prepare_counts(call->host);
    *counts_out = (struct key_counts){0};
    /* A transaction or script cannot wait. Its client may be blocked already, or belong to another node. */
    if (has_memory && call->in_exec) {
        (void)scan_local(call, now_ns, true, &(uint32_t){0});
        add_all(call, now_ns, counts_out);
        return true;
    }
    struct inquiry *inquiry = has_memory ? inquiry_for(call, of_leaders) : NULL;
    if (inquiry == NULL) {
        call->answer.out->failed = true;
        return true;
    }
    /* other scans may use up the share of every turn */
    bool hurries = now_ns > inquiry->began_ns + 2 * ASK_FOR_NS;
    if (call->client->blocked || !scan_local(call, inquiry->began_ns, hurries, &inquiry->scanned))
        return false;
    add_all(call, inquiry->began_ns, counts_out);
    waiter_end(&inquiry->waiter);
    return true;
}

struct module key_counts_module = {.close = key_counts_close};
