#define _GNU_SOURCE
#include <math.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/codec.h"
#include "cli/migration/load.h"
#include "cli/migration/source.h"

/* Compares what an input has with what its buckets can hold, and with what they have afterwards. */

enum { CLOCK_SKEW_MS = 60000, LOOKUPS_MAX = 512, STATUS_MS = 5000 };
enum { STEPS_PER_DOUBLING = 64, LIFE_STEPS = 18 * STEPS_PER_DOUBLING }; /* 1% each, up to 3 days */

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

/* Returns the place of a time in database_counts.expiring. */
static size_t step_of(const struct loader *loader, int64_t time_ms)
{
    double life_s = time_ms > loader->began_ms ? (double)(time_ms - loader->began_ms) / 1000 : 0;
    return (size_t)fmin(STEPS_PER_DOUBLING * log2(1 + life_s), LIFE_STEPS - 1);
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
    int64_t gone_ms = item->expires_ms;
    if (item->empty_ms != 0 && (gone_ms == 0 || item->empty_ms < gone_ms)) gone_ms = item->empty_ms;
    if (gone_ms == 0) return true;
    if (counts->expiring == NULL) counts->expiring = calloc(LIFE_STEPS, sizeof *counts->expiring);
    if (counts->expiring == NULL) return cli_complain("out of memory");
    counts->expiring[step_of(loader, gone_ms)]++;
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
    const struct database_counts *counts = &loader->counts[bucket];
    uint64_t keys = counts->keys;
    if (counts->expiring == NULL || loader->target->locks) return keys;
    for (size_t step = 0, last = step_of(loader, time_ms); step <= last; step++)
        keys -= counts->expiring[step];
    return keys;
}

static void take_time(const struct client_resp *resp, bool is_done, void *latest_ms)
{
    struct bytes rest = resp->reply;
    struct answer_piece array;
    uint64_t seconds;
    int64_t time_ms = cli_wall_ms() + CLOCK_SKEW_MS;
    if (is_done && reply_take(&rest, &array) &&
        bytes_decimal(reply_skip(&rest).text, INT64_MAX / 1000 - 1, &seconds))
        time_ms = ((int64_t)seconds + 1) * 1000;
    if (time_ms > *(int64_t *)latest_ms) *(int64_t *)latest_ms = time_ms;
}

/* Returns whether expiry explains that only so many keys are left. A node whose clock is ahead expires them earlier. */
static bool have_expired(const struct loader *loader, uint64_t bucket, uint64_t found)
{
    int64_t latest_ms = cli_wall_ms();
    if (found >= lasting(loader, bucket, latest_ms)) return true;
    struct buffer request = {0};
    request_add(&request, "TIME", NULL, "");
    target_ask_each(loader->target, &request, take_time, &latest_ms);
    buffer_deinit(&request);
    return found >= lasting(loader, bucket, latest_ms);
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

/* Adds up how many keys of the bucket each member has evicted. False: not all of them can be asked. */
static bool sum_evictions(const struct operator_input *input, uint64_t bucket, uint64_t *sum_out)
{
    struct key_set asked = {0};
    size_t members = 1;
    *sum_out = 0;
    for (size_t i = 0; i < input->node_count && asked.table.count < members; i++) {
        struct operator_input one = *input;
        struct client_request request = {.path = "/status", .within_ms = STATUS_MS};
        one.current = i;
        operator_pin(&one);
        (void)operator_try(&one, &request);
        json_t *status = operator_json(&request);
        members = 0;
        JSON_EACH (json_object_get(status, "members"), member)
            members += !text_is(member, "state", "left");
        JSON_EACH (json_object_get(status, "buckets"), each) {
            json_t *evicted = json_object_get(each, "evicted_keys");
            if (evicted != NULL && text_is(each, "name", figure_of(bucket).text) &&
                key_set_add(&asked, 0, bytes_of_text(text_of(status, "node"))))
                *sum_out += (uint64_t)json_integer_value(evicted);
        }
        json_decref(status);
    }
    bool has_all = members > 0 && asked.table.count == members;
    key_set_clear(&asked);
    return has_all;
}

bool count_note_evictions(struct loader *loader, uint64_t bucket)
{
    struct database_counts *counts = &loader->counts[bucket];
    struct bucket_usage usage;
    if (!target_usage(loader->target, bucket, &usage)) return false;
    counts->knows_evictions = usage.evicts && !loader->may_evict &&
        sum_evictions(loader->target->input, bucket, &counts->evictions);
    return true;
}

/* Returns `guess` if the members cannot say, as after a restart. */
static bool has_evicted(const struct loader *loader, uint64_t bucket, bool guess)
{
    const struct database_counts *counts = &loader->counts[bucket];
    uint64_t sum;
    bool knows = counts->knows_evictions && sum_evictions(loader->target->input, bucket, &sum) &&
        sum >= counts->evictions;
    return knows ? sum > counts->evictions : guess;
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
        if (usage.evicts && loader->may_evict) {
            if (others > 0 && (found < keys + others || usage_exceeds(&usage, 100))) {
                fprintf(stderr, "note: the quota of bucket %s may have evicted old and new keys\n",
                    figure_of(bucket).text);
            }
            continue;
        }
        uint64_t kept =
            loader->overlap != NULL ? without(others, loader->overlap->keys[bucket]) : 0;
        bool lacks = found < lasting(loader, bucket, cli_wall_ms()) + kept;
        if (usage.evicts &&
            (usage_exceeds(&usage, 100) ||
                has_evicted(loader, bucket, lacks && usage_exceeds(&usage, EVICTING_PERCENT)))) {
            return cli_complain("bucket %s has reached its quota, which evicts: it had %s keys, "
                                "got %s from %s, and has %s now; " EVICTION_ADVICE,
                figure_of(bucket).text, figure_of(others).text, figure_of(keys).text, loader->name,
                figure_of(found).text);
        }
        if (found <= keys + others && have_expired(loader, bucket, found)) continue;
        return cli_complain("bucket %s has %s keys, but %s has %s for it; stop the clients "
                            "that write there, check its quota, and run this command again",
            figure_of(bucket).text, figure_of(found).text, loader->name, figure_of(keys).text);
    }
    return true;
}

/* ---- the result ---- */

/* Nodes evict in the background. Other clients, or keys that the policy spares, may keep a bucket over its quota. */
static bool await_evictions(struct target *target, uint64_t bucket)
{
    enum { POLL_US = 20000, STUCK_S = 10 };
    uint64_t keys, fewest = UINT64_MAX;
    for (double shrunk_s = client_running_s(); client_running_s() - shrunk_s < STUCK_S;
        usleep(POLL_US)) {
        struct bucket_usage usage;
        if (!target_usage(target, bucket, &usage) || !target_count_keys(target, bucket, &keys))
            return false;
        /* the usage falls before an eviction is committed */
        if (!usage.evicts || !usage_exceeds(&usage, 0) ||
            (!usage_exceeds(&usage, 100) && keys <= usage.keys))
            return true;
        if (keys < fewest) fewest = keys, shrunk_s = client_running_s();
    }
    fprintf(stderr, "note: bucket %s is still over its quota\n", figure_of(bucket).text);
    return true;
}

/* Takes the reply to SELECT, and counts the keys that clients can read. DBSIZE has expired keys until a node removes
 * them, and so has SCAN if their last field has expired. A user who may not read them gets no new count. */
static enum client_outcome take_readable(struct client_resp *resp, void *keys_out)
{
    uint64_t cursor = 0, keys = 0;
    enum client_outcome outcome = client_resp_await(resp);
    for (bool goes_on = true; goes_on && outcome == CLIENT_DONE; goes_on = cursor != 0) {
        outcome = client_resp_ask(resp, "SCAN", figure_of(cursor).text, "COUNT", "2000", NULL);
        struct bytes rest = resp->reply;
        struct answer_piece page;
        if (outcome != CLIENT_DONE || !reply_take(&rest, &page)) break;
        (void)bytes_decimal(reply_skip(&rest).text, UINT64_MAX, &cursor);
        if (!reply_take(&rest, &page) || page.number == 0) continue;
        struct buffer request = {0};
        resp_array(&request, (size_t)page.number + 1);
        resp_bulk(&request, bytes_of_text("EXISTS"));
        codec_put_bytes(&request, rest);
        outcome = client_resp_write(resp, &request) ? client_resp_await(resp) : CLIENT_UNAVAILABLE;
        buffer_deinit(&request);
        rest = resp->reply;
        keys += (uint64_t)reply_skip(&rest).number;
    }
    if (outcome == CLIENT_DONE) *(uint64_t *)keys_out = keys;
    return outcome == CLIENT_REFUSED ? CLIENT_DONE : outcome;
}

static bool count_bucket(struct loader *loader, uint64_t bucket, uint64_t *keys_out)
{
    struct buffer request = {0};
    request_add(&request, "SELECT", NULL, figure_of(bucket).text);
    bool done = (!loader->may_evict || await_evictions(loader->target, bucket)) &&
        target_count_keys(loader->target, bucket, keys_out) &&
        (!loader->keeps_expired ||
            target_exchange(loader->target, &request, take_readable, keys_out));
    buffer_deinit(&request);
    return done;
}

static void take_flushes(const struct client_resp *resp, bool is_done, void *sum)
{
    static const char *const fields[] = {"cmdstat_flushdb", "cmdstat_flushall", "cmdstat_swapdb"};
    for (size_t i = 0; i < sizeof fields / sizeof *fields && is_done; i++)
        *(uint64_t *)sum += source_number(resp, fields[i], "calls=");
}

void count_note_flushes(struct loader *loader)
{
    struct buffer request = {0};
    request_add(&request, "INFO commandstats", NULL, "");
    loader->flushes = 0;
    target_ask_each(loader->target, &request, take_flushes, &loader->flushes);
    buffer_deinit(&request);
}

bool count_result(struct loader *loader)
{
    uint64_t gone = loader->found = 0;
    for (uint64_t bucket = 0; bucket < DATABASES_MAX; bucket++) {
        uint64_t found = 0, *keys = &loader->counts[bucket].keys;
        if (*keys > 0 && !count_bucket(loader, bucket, &found)) return false;
        loader->found += found;
        gone += without(*keys, found);
        if (found < *keys) *keys = found;
    }
    if (gone == 0) return true;
    uint64_t flushes = loader->flushes;
    count_note_flushes(loader);
    if (loader->flushes == flushes && !loader->may_evict) {
        loader->expired += gone;
    } else {
        fprintf(stderr, "note: %s keys %s\n", figure_of(gone).text,
            loader->flushes == flushes
                ? "were evicted by a quota, or have expired"
                : "are gone already, and a client has flushed or swapped a database meanwhile");
    }
    return true;
}
