#include "base/json_writer.h"
#include "exec/call/crossings.h"
#include "exec/call/mode.h"
#include "modules/buckets/layout.h"
#include "modules/buckets/together.h"
#include "modules/quota/quota.h"
#include "modules/quota/syntax.h"
#include "server/observe/report_internal.h"

/* What clients do in each bucket: counted here, told to the other members once a second. */

void buckets_ran(struct server *server, uint16_t bucket, bool writes)
{
    if (bucket >= NODE_BUCKETS_MAX) return;
    struct bucket_counters *counters = &server->buckets[bucket];
    ++*(writes ? &counters->writes : &counters->reads);
}

void buckets_failed(struct server *server, uint16_t bucket)
{
    if (bucket < NODE_BUCKETS_MAX) server->buckets[bucket].errors++;
}

static uint32_t rate(uint64_t now, uint64_t then, double seconds)
{
    double each = (double)(now - then) / seconds;
    return each > 0 && each < 1 ? 1 : each > UINT32_MAX ? UINT32_MAX : (uint32_t)(each + 0.5);
}

/* Keeps the busiest, in their order. */
static uint32_t sort_in(struct node_busy *busiest, uint32_t count, const struct node_busy *bucket)
{
    uint32_t at = count;
    uint64_t use = (uint64_t)bucket->reads + bucket->writes + bucket->errors;
    while (at > 0 &&
        use > (uint64_t)busiest[at - 1].reads + busiest[at - 1].writes + busiest[at - 1].errors)
        at--;
    if (at == NODE_BUSY_MAX) return count;
    if (count == NODE_BUSY_MAX) count--;
    memmove(busiest + at + 1, busiest + at, (count - at) * sizeof *busiest);
    busiest[at] = *bucket;
    return count + 1;
}

void buckets_tell(struct server *server, double seconds)
{
    struct node_busy busiest[NODE_BUSY_MAX];
    uint32_t count = 0, buckets = node_bucket_count(server->node);
    for (uint32_t i = 0; i < buckets && i < NODE_BUCKETS_MAX; i++) {
        const struct bucket_counters *now = &server->buckets[i];
        struct bucket_counters *then = &server->report.buckets_rated[i];
        struct node_busy busy = {.bucket = (uint16_t)i,
            .reads = rate(now->reads, then->reads, seconds),
            .writes = rate(now->writes, then->writes, seconds),
            .errors = rate(now->errors, then->errors, seconds)};
        memcpy(busy.crossings, crossings_of(&server->op, busy.bucket)->of, sizeof busy.crossings);
        if (busy.reads + busy.writes + busy.errors > 0 || busy_has_crossings(&busy))
            count = sort_in(busiest, count, &busy);
        *then = *now;
    }
    node_set_busy(server->node, busiest, count);
}

static void report_quota(const struct quota_figures *figures, struct json_writer *json)
{
    const struct bucket_quota *quota = &figures->quota;
    if (quota_is_set(quota)) {
        json_put_int(json, "max_keys", quota->most.of[QUOTA_KEYS]);
        json_put_int(json, "max_bytes", quota->most.of[QUOTA_BYTES]);
        json_put_text(json, "eviction", quota_policy_name(quota->policy));
    }
    if (quota_limits(quota)) {
        json_put_int(json, "bytes", figures->use.of[QUOTA_BYTES]);
        json_put_uint(json, "quota_refusals", figures->refusals);
        json_put_uint(json, "evicted_keys", figures->evictions);
    }
}

void report_bucket(struct server *server, uint16_t bucket, struct json_writer *json)
{
    struct node_busy busy = node_busy(server->node, bucket);
    struct quota_figures figures = quota_figures(&server->op, bucket);
    report_count_keys(server);
    json_put_uint(json, "keys",
        quota_limits(&figures.quota) ? U(figures.use.of[QUOTA_KEYS]) : server->report.keys[bucket]);
    json_put_uint(json, "replicas", server->report.replicas);
    json_put_uint(json, "reads_per_second", busy.reads);
    json_put_uint(json, "writes_per_second", busy.writes);
    json_put_uint(json, "errors_per_second", busy.errors);
    report_quota(&figures, json);
    uint16_t range = node_bucket_range(server->node, bucket);
    if (range != 0) {
        json_put_bool(json, "together", true);
        json_put_uint(json, "range", range);
        json_put_text(json, "cost", TOGETHER_COST);
        for (enum crossing kind = 0; kind < CROSSINGS; kind++) {
            json_put_uint(
                json, crossing_field(kind), crossings_in_cluster(&server->op, bucket, kind));
        }
    }
    if (bucket_has(server->node, bucket, MODE_TOGETHER)) {
        const struct bucket_layout *layout = &node_bucket_settings(server->node, bucket)->layout;
        json_put_text(json, "layout", layout_wish_name(layout->wish));
        json_put_bool(json, "regrouping", layout->attempt != 0);
    }
    if (!bucket_has(server->node, bucket, MODE_MERGES)) return;
    uint64_t hints = node_hints(server->node);
    json_put_uint(json, "hints", hints);
    json_put_bool(json, "replicas_differ", hints > 0);
}
