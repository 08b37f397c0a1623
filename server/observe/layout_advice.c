#include "server/observe/layout_advice.h"

#include "base/logger.h"
#include "base/text.h"
#include "cluster/node/buckets/regroup.h"

/* Returns the name of a bucket that is gathered and stays so; else NULL. */
static const char *gathered_name(const struct node *node, uint16_t bucket)
{
    bool stays = node_bucket_range(node, bucket) != 0 &&
        node_bucket_settings(node, bucket)->layout.attempt == 0;
    return stays ? node_bucket_name(node, bucket) : NULL;
}

/* Measuring reads records, so the buckets that have keys take turns. One that waits for the disk keeps its turn. */
static void measure_next(struct server *server)
{
    struct node *node = server->node;
    struct report_cache *cache = &server->report;
    uint64_t bytes = 0;
    for (uint16_t left = node_bucket_count(node); left > 0 && bytes == 0; left--) {
        uint16_t id = (uint16_t)((cache->measured_bucket + 1) % node_bucket_count(node));
        uint16_t range = node_bucket_range(node, id);
        if (range != 0 && node_has(node, range)) {
            /* the sample reads a page of each sorted run, and there may be hundreds */
            if (node_prefetch_bucket_bytes(node, range, id) != 0) return;
            bytes = node_bucket_bytes(node, range, id, false);
        }
        cache->measured_bucket = id;
        if (id != cache->largest_bucket && bytes <= cache->largest_bytes) continue;
        cache->largest_bucket = id;
        cache->largest_bytes = bytes;
    }
}

/* A measurement that meets many deleted keys is slow, and is then repeated less often. */
void layout_measure(struct server *server, struct node_load *load)
{
    enum { PAUSE_FACTOR = 200 };
    struct report_cache *cache = &server->report;
    if (node_alone(server->node)) return;
    uint64_t began_ns = server_clock_ns(server);
    if (began_ns >= cache->measure_at_ns) {
        measure_next(server);
        cache->measure_at_ns = began_ns + PAUSE_FACTOR * (server_clock_ns(server) - began_ns);
    }
    load->gathered_bucket = cache->largest_bucket;
    load->gathered_bytes = cache->largest_bytes;
}

struct largest {
    const char *name; /* NULL: no gathered bucket has keys */
    uint64_t bytes;
};

static struct largest largest_among(
    const struct node *node, const struct survey_member *members, uint32_t count)
{
    struct largest largest = {0};
    for (const struct survey_member *member = members; member < members + count; member++) {
        const char *name = gathered_name(node, member->load.gathered_bucket);
        if (name != NULL && member->load.gathered_bytes > largest.bytes)
            largest = (struct largest){name, member->load.gathered_bytes};
    }
    return largest;
}

static uint32_t count_staying(const struct survey_member *members, uint32_t count)
{
    uint32_t staying = 0;
    for (uint32_t i = 0; i < count; i++)
        staying += !members[i].leaving;
    return staying;
}

#define HOW_TO_SPREAD "check `BUCKET INFO %s`, then run `BUCKET SET %s SPREAD`"

static void note_size(
    const struct server *server, struct largest largest, bool has_spare, struct verdict *verdict)
{
    const struct node *node = server->node;
    const char *name = largest.name;
    if (name == NULL) return;
    if (!node_has_room_to_regroup(node, 2 * largest.bytes)) {
        NOTE(verdict, "bucket %s is in one range, and %s: %s" HOW_TO_SPREAD, name,
            node_has_room_to_regroup(node, largest.bytes)
                ? "the disks will soon lack the space to spread it"
                : "the disks need more space before it can be spread",
            has_spare ? "" : "add nodes, ", name, name);
    } else if (has_spare && largest.bytes > server->config.gather_limit) {
        NOTE(verdict, "bucket %s is large and uses only %u nodes: to spread it, " HOW_TO_SPREAD,
            name, node_replicas(node), name, name);
    }
}

static void note_lost_order(const struct node *node, struct verdict *verdict)
{
    for (uint16_t id = 0; id < node_bucket_count(node); id++) {
        const struct bucket_settings *settings = node_bucket_settings(node, id);
        const char *name = node_bucket_name(node, id);
        if (name == NULL || settings->together || settings->layout.wish != LAYOUT_AUTO) continue;
        struct node_busy busy = node_busy(node, id);
        if (!busy_has_crossings(&busy)) continue;
        NOTE(verdict,
            "bucket %s is spread, and clients pipeline writes or send MSET across its ranges, "
            "which keep no common order: run `BUCKET SET %s TOGETHER`, or SPREAD to accept that",
            name, name);
        return;
    }
}

/* Returns the gathered bucket with the most commands among those that the member leads; NULL: none has any. */
static const char *busiest_led_by(const struct node *node, uint16_t number)
{
    const char *busiest = NULL;
    uint64_t most = 0;
    for (uint16_t id = 0; id < node_bucket_count(node) && !node_alone(node); id++) {
        const char *name = gathered_name(node, id);
        if (name == NULL || node_range_leader(node, node_bucket_range(node, id)) != number)
            continue;
        struct node_busy busy = node_busy(node, id);
        if ((uint64_t)busy.reads + busy.writes <= most) continue;
        most = (uint64_t)busy.reads + busy.writes;
        busiest = name;
    }
    return busiest;
}

/* Each note is added once, for the first member that it applies to. */
void layout_add_notes(const struct server *server, const struct survey_member *members,
    uint32_t count, struct verdict *verdict)
{
    const struct node *node = server->node;
    const char *refused = NULL, *stored = NULL, *busy = NULL;
    bool has_spare = count_staying(members, count) > node_replicas(node);
    for (const struct survey_member *member = members; member < members + count; member++) {
        const struct node_load *load = &member->load;
        uint16_t id = (uint16_t)(load->troubles / NODE_CROSSSLOT - 1);
        if (refused == NULL && (refused = node_bucket_name(node, id)) != NULL) {
            NOTE(verdict,
                "clients of bucket %s get CROSSSLOT: run `BUCKET SET %s TOGETHER`, or AUTO with a "
                "higher gather-limit if they use several buckets at once",
                refused, refused);
        }
        if (stored == NULL && load->disk_free < load->disk_total / 5 &&
            (stored = largest_among(node, member, 1).name) != NULL) {
            NOTE(verdict,
                "bucket %s is in one range and must fit on %s, where less than a fifth of the "
                "disk is free: add disk space, or add nodes and spread it",
                stored, member->name);
        }
        if (busy != NULL || (load->troubles & NODE_SATURATED) == 0) continue;
        busy = busiest_led_by(node, member->number);
        if (busy == NULL) continue;
        NOTE(verdict,
            has_spare ? "bucket %s is in one range, and its leader %s is near the limit of one CPU "
                        "core: to spread it, " HOW_TO_SPREAD
                      : "bucket %s is in one range, and its leader %s is near the limit of one CPU "
                        "core: move load to a named bucket, or add nodes",
            busy, member->name, busy, busy);
    }
    note_size(server, largest_among(node, members, count), has_spare, verdict);
    note_lost_order(node, verdict);
}

void layout_log_advice(struct server *server, const struct survey_member *members, uint32_t count)
{
    uint32_t staying = count_staying(members, count), replicas = node_replicas(server->node);
    if (staying > replicas && staying > server->report.advised_members) {
        struct largest largest = largest_among(server->node, members, count);
        if (largest.name == NULL) return;
        log_warn("a gathered bucket cannot use more members than it has replicas; BUCKET SET name "
                 "SPREAD spreads it, as long as the disks have space for a second copy",
            "bucket=%s bytes=%llu members=%u replicas=%u", largest.name,
            (unsigned long long)largest.bytes, staying, replicas);
    }
    server->report.advised_members = staying;
}
