#include "base/json_writer.h"
#include "server/observe/activity.h"

#include <stdlib.h>

#include "base/escape.h"
#include "modules/acl/rights.h"
#include "server/observe/report_internal.h"
#include "server/observe/slowlog.h"

/* GET /activity, with null for what the client may not see. The lists are longer than a screen, because those of
 * several nodes are added up. */

enum { LISTED_MAX = 64, RANGES_LISTED_MAX = 256, SLOW_LISTED_MAX = 16, SLOW_AGE_MAX_S = 600 };

struct report {
    struct server *server;
    const struct activity *activity;
    struct json_writer *json;
    double seconds; /* that the slices cover */
};

/* One row of a list that is to be sorted. */
struct row {
    uint64_t rank;
    uint32_t id;
    struct hits hits;
    struct command_time time;
    const struct slowlog_entry *entry;
};

static int by_rank(const void *left, const void *right)
{
    const struct row *one = left, *other = right;
    if (one->rank != other->rank) return one->rank > other->rank ? -1 : 1;
    return one->id < other->id ? -1 : one->id > other->id;
}

/* Returns room for so many rows; NULL: the report has failed. */
static struct row *rows_for(const struct report *report, size_t count)
{
    struct row *rows = calloc(count + 1, sizeof *rows);
    if (rows == NULL) report->json->out->failed = true;
    return rows;
}

/* Ends the object, too. */
static void put_rates(const struct report *report, struct hits hits)
{
    json_put_real(report->json, "per_second", (double)hits.all / report->seconds, 1);
    json_put_real(report->json, "writes_per_second", (double)hits.writes / report->seconds, 1);
    json_end(report->json);
}

/* Takes a text and its NUL off a name in a summary. */
static struct bytes take_text(struct bytes *name)
{
    struct bytes text = bytes_of_text((const char *)name->at);
    *name = bytes_skip(*name, text.size + 1);
    return text;
}

static void list_keys(const struct report *report)
{
    struct hitter_sum top[LISTED_MAX];
    size_t count = hitters_top(report->activity->keys, ACTIVITY_SLICES, LISTED_MAX, top);
    for (size_t i = 0; i < count; i++) {
        json_begin_object(report->json, NULL);
        json_put_string(report->json, "bucket", take_text(&top[i].name));
        json_put_bytes(report->json, "key", top[i].name);
        put_rates(report, top[i].hits);
    }
}

static void list_clients(const struct report *report)
{
    struct hitter_sum top[LISTED_MAX];
    size_t count = hitters_top(report->activity->clients, ACTIVITY_SLICES, LISTED_MAX, top);
    for (size_t i = 0; i < count; i++) {
        json_begin_object(report->json, NULL);
        json_put_string(report->json, "protocol", take_text(&top[i].name));
        json_put_string(report->json, "address", take_text(&top[i].name));
        json_put_string(report->json, "user", take_text(&top[i].name));
        json_put_string(report->json, "name", top[i].name);
        put_rates(report, top[i].hits);
    }
}

static void list_ranges(const struct report *report)
{
    const struct activity *activity = report->activity;
    struct row *rows = rows_for(report, activity->range_count);
    if (rows == NULL) return;
    for (uint32_t id = 0; id < activity->range_count; id++) {
        struct hits sum = {0};
        for (size_t i = 0; i < ACTIVITY_SLICES; i++) {
            sum.all += activity->slices[i].ranges[id].all;
            sum.writes += activity->slices[i].ranges[id].writes;
        }
        rows[id] = (struct row){.rank = sum.all, .id = id, .hits = sum};
    }
    qsort(rows, activity->range_count, sizeof *rows, by_rank);
    for (size_t i = 0; i < RANGES_LISTED_MAX && rows[i].rank > 0; i++) {
        json_begin_object(report->json, NULL);
        json_put_uint(report->json, "range", rows[i].id);
        put_rates(report, rows[i].hits);
    }
    free(rows);
}

static void list_commands(const struct report *report)
{
    const struct activity *activity = report->activity;
    struct row *rows = rows_for(report, activity->command_count);
    if (rows == NULL) return;
    for (uint32_t id = 0; id < activity->command_count; id++) {
        struct command_time sum = {0};
        for (size_t i = 0; i < ACTIVITY_SLICES; i++) {
            const struct command_time *time = &activity->slices[i].commands[id];
            sum.calls += time->calls;
            sum.ns += time->ns;
            if (time->longest_ns > sum.longest_ns) sum.longest_ns = time->longest_ns;
        }
        rows[id] = (struct row){.rank = sum.longest_ns + (sum.calls > 0), .id = id, .time = sum};
    }
    qsort(rows, activity->command_count, sizeof *rows, by_rank);
    for (size_t i = 0; i < LISTED_MAX && rows[i].rank > 0; i++) {
        const struct command_time *time = &rows[i].time;
        json_begin_object(report->json, NULL);
        json_put_text(report->json, "name", activity->table[rows[i].id].name);
        json_put_real(report->json, "per_second", (double)time->calls / report->seconds, 1);
        json_put_real(report->json, "mean_us", (double)time->ns / (double)time->calls / 1e3, 1);
        json_put_real(report->json, "max_us", (double)time->longest_ns / 1e3, 1);
        json_end(report->json);
    }
    free(rows);
}

static void put_slow(struct json_writer *json, const struct slowlog_entry *entry, int64_t age_s)
{
    struct buffer line = {0};
    for (uint32_t i = 0; i < entry->argc; i++) {
        if (i > 0) buffer_printf(&line, " ");
        escape_word(&line, entry->argv[i]);
    }
    json_begin_object(json, NULL);
    json_put_int(json, "at_ms", entry->wall_s * 1000);
    json_put_int(json, "age_seconds", age_s);
    json_put_uint(json, "duration_us", entry->duration_us);
    json_put_string(json, "command", buffer_view(&line));
    json_put_text(json, "address", entry->address);
    json_put_text(json, "name", entry->name);
    json_end(json);
    json->out->failed |= line.failed;
    buffer_deinit(&line);
}

static void list_slow(const struct report *report)
{
    enum { LOOKED_AT_MAX = 4096 }; /* the log may be set to any length */
    struct server *server = report->server;
    int64_t now_s = node_now_ms(server->node) / 1000;
    struct row *rows = rows_for(report, LOOKED_AT_MAX);
    uint32_t count = 0;
    if (rows == NULL) return;
    LIST_EACH (&server->slowlog, struct slowlog_entry, link, entry) {
        if (count == LOOKED_AT_MAX || now_s - entry->wall_s > SLOW_AGE_MAX_S) break;
        rows[count] = (struct row){.rank = entry->duration_us, .id = count, .entry = entry};
        count++;
    }
    qsort(rows, count, sizeof *rows, by_rank);
    for (size_t i = 0; i < count && i < SLOW_LISTED_MAX; i++) {
        int64_t age_s = now_s - rows[i].entry->wall_s;
        put_slow(report->json, rows[i].entry, age_s > 0 ? age_s : 0);
    }
    free(rows);
}

static void list_threads(const struct report *report)
{
    const struct server *server = report->server;
    uint32_t count = io_threads_count(server->loop);
    for (uint32_t i = 0; count > 0 && i <= count; i++) {
        json_begin_object(report->json, NULL);
        json_put_text(report->json, "name", io_threads_name(server->loop, i));
        json_put_real(report->json, "busy", server->report.threads[i].busy, 2);
        json_end(report->json);
    }
}

/* Without a word to ACL LOG: the client has not asked for what it may not see. */
static bool may_run(const struct op_client *client, const char *name)
{
    struct refusal refusal;
    struct bytes argv[2] = {bytes_of(name, strcspn(name, "|"))};
    bool two = name[argv[0].size] != '\0';
    if (two) argv[1] = bytes_of_text(name + argv[0].size + 1);
    struct attempt attempt = {
        .command = command_find(bytes_of_text(name)), .argc = two ? 2 : 1, .argv = argv};
    if (client->door == NULL) return false; /* another node's, whose user need not be known here */
    return client_may_all(client) ||
        rights_judge(client->host->node, client->user->acl, &attempt, &refusal);
}

/* Members send each other a bit for each of these, so a new list goes at the end. */
static const struct {
    const char *name, *needs; /* the command that shows the same */
    void (*list)(const struct report *report);
} lists[] = {{"slow", "slowlog|get", list_slow}, {"commands", NULL, list_commands},
    {"ranges", NULL, list_ranges}, {"keys", "monitor", list_keys},
    {"clients", "client|list", list_clients}, {"threads", NULL, list_threads}};

uint8_t activity_lists_for(const struct op_client *client)
{
    uint8_t visible = 0;
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        if (lists[i].needs == NULL || may_run(client, lists[i].needs)) visible |= (uint8_t)(1 << i);
    }
    return visible;
}

enum err report_activity(struct server *server, uint8_t visible, struct buffer *out)
{
    TRY(activity_open(server));
    const struct activity *activity = server->activity;
    uint64_t began_ns = activity->asked_ns, commands = 0;
    for (size_t i = 0; i < ACTIVITY_SLICES; i++) {
        const struct activity_slice *slice = &activity->slices[i];
        if (slice->began_ns != 0 && slice->began_ns < began_ns) began_ns = slice->began_ns;
        commands += sampler_count(&slice->sampler);
    }
    struct json_writer json = json_begin_document(out);
    struct report report = {
        server, activity, &json, (double)(activity->asked_ns - began_ns + 1) / 1e9};
    bool logs_slow = server->config.slowlog_us != UINT64_MAX && server->config.slowlog_max != 0;
    json_put_text(&json, "node", node_name(server->node));
    json_put_real(&json, "seconds", report.seconds, 3);
    json_put_real(&json, "commands_per_second", (double)commands / report.seconds, 1);
    json_put_uint_or_null(&json, "slow_threshold_us", logs_slow, server->config.slowlog_us);
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        if ((visible & 1 << i) == 0) {
            json_put_null(&json, lists[i].name);
            continue;
        }
        json_begin_array(&json, lists[i].name);
        lists[i].list(&report);
        json_end(&json);
    }
    return json_end_document(&json);
}
