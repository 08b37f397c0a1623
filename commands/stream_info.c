#define _GNU_SOURCE
#include <string.h>

#include "commands/families.h"
#include "commands/stream.h"

/* XINFO. The key is argument 2. */

struct report {
    struct call *call;
    struct collection *stream;
    size_t mark; /* where the answer begins */
    uint64_t most; /* of entries, and of pending ones in each list */
};

/* A stream that uses the features of Redis 8.6 and 8.8 always has their fields. Others have them only where that breaks
 * no known client: older versions of go-redis refuse unknown fields, and programs count those of FULL. */
static bool shows_unused(const struct report *report)
{
    const struct call *call = report->call;
    return !call->client->refuses_new_fields &&
        strverscmp(op_redis_version(call->host), call->argc > 3 ? "8.6" : "7.4") >= 0;
}

static bool shows_released(const struct report *report, uint64_t group)
{
    return shows_unused(report) || stream_released_count(report->stream, group) > 0;
}

static bool open_report(struct call *call, struct report *report_out)
{
    *report_out = (struct report){.call = call,
        .mark = answer_size(&call->answer),
        .stream = open_stream(call, call->argv[2])};
    return report_out->stream != NULL;
}

static bool has_room(const struct report *report)
{
    return !call_too_long(report->call, report->mark);
}

static void show_name(const struct report *report, uint64_t fields, struct bytes name)
{
    answer_map(&report->call->answer, fields);
    reply_bytes_field(report->call, "name", name);
}

static void show_if_known(
    const struct report *report, const char *field, bool known, int64_t number)
{
    answer_text(&report->call->answer, field);
    if (known) {
        answer_integer(&report->call->answer, number);
    } else {
        answer_null(&report->call->answer);
    }
}

static void show_id(const struct report *report, const char *field, struct stream_id id)
{
    answer_text(&report->call->answer, field);
    reply_id(report->call, id);
}

/* Three fields. */
static void show_progress(const struct report *report, const struct stream_group *group)
{
    int64_t lag;
    bool known = stream_group_lag(report->stream, group, &lag);
    show_id(report, "last-delivered-id", group->last);
    show_if_known(report, "entries-read", group->read != STREAM_READ_UNKNOWN, group->read);
    show_if_known(report, "lag", known, lag);
}

static void show_pending_count(
    const struct report *report, const char *field, uint64_t group, uint64_t consumer)
{
    reply_integer_field(
        report->call, field, (int64_t)stream_pending_count(report->stream, group, consumer));
}

/* Arrays of what `show` says of each. */

static void show_groups(const struct report *report,
    void (*show)(const struct report *report, const struct stream_group *group))
{
    struct stream_group group = {0};
    uint64_t count = 0;
    size_t array = answer_array_begin(&report->call->answer);
    for (; has_room(report) && stream_group_next(report->stream, &group); count++)
        show(report, &group);
    answer_array_end(&report->call->answer, array, count);
}

static void show_consumers(const struct report *report, uint64_t group,
    void (*show)(
        const struct report *report, uint64_t group, const struct stream_consumer *consumer))
{
    struct stream_consumer consumer = {0};
    uint64_t count = 0;
    size_t array = answer_array_begin(&report->call->answer);
    for (; has_room(report) && stream_consumer_next(report->stream, group, &consumer); count++)
        show(report, group, &consumer);
    answer_array_end(&report->call->answer, array, count);
}

/* ---- GROUPS, CONSUMERS ---- */

static void show_group(const struct report *report, const struct stream_group *group)
{
    show_name(report, 6, group->name);
    reply_integer_field(
        report->call, "consumers", (int64_t)stream_consumer_count(report->stream, group->number));
    show_pending_count(report, "pending", group->number, STREAM_ANY_CONSUMER);
    show_progress(report, group);
}

static void run_groups(struct call *call)
{
    struct report report;
    if (open_report(call, &report)) show_groups(&report, show_group);
}

static void show_consumer(
    const struct report *report, uint64_t group, const struct stream_consumer *consumer)
{
    show_name(report, 4, consumer->name);
    show_pending_count(report, "pending", group, consumer->number);
    reply_integer_field(report->call, "idle", ms_since(report->call, consumer->seen_ms));
    reply_integer_field(report->call, "inactive",
        consumer->active_ms == -1 ? -1 : ms_since(report->call, consumer->active_ms));
}

static void run_consumers(struct call *call)
{
    struct report report;
    struct stream_group group;
    if (open_report(call, &report) && group_argument(call, report.stream, &group))
        show_consumers(&report, group.number, show_consumer);
}

/* ---- STREAM ---- */

/* Two fields for a consumer. Up to three for a whole group, whose entries name their consumer. */
static void show_pending(const struct report *report, uint64_t group, uint64_t consumer)
{
    struct answer *answer = &report->call->answer;
    struct stream_span span = STREAM_ALL;
    struct stream_pending pending;
    struct stream_consumer owner;
    bool any = consumer == STREAM_ANY_CONSUMER;
    uint64_t count = 0;
    show_pending_count(report, "pel-count", group, consumer);
    if (any && shows_released(report, group)) {
        reply_integer_field(
            report->call, "nacked-count", (int64_t)stream_released_count(report->stream, group));
    }
    answer_text(answer, "pending");
    size_t array = answer_array_begin(answer);
    for (; count < report->most && has_room(report) &&
        stream_pending_take(report->stream, group, consumer, &span, 0, &pending);
        count++) {
        answer_array(answer, any ? 4 : 3);
        reply_id(report->call, pending.id);
        if (pending.consumer == STREAM_NO_CONSUMER) {
            answer_text(answer, "");
        } else if (any && stream_consumer_of(report->stream, group, pending.consumer, &owner)) {
            answer_bytes(answer, owner.name);
        }
        answer_integer(answer, pending.delivered_ms);
        answer_integer(answer, (int64_t)pending.deliveries);
    }
    answer_array_end(answer, array, count);
}

static void show_whole_consumer(
    const struct report *report, uint64_t group, const struct stream_consumer *consumer)
{
    show_name(report, 5, consumer->name);
    reply_integer_field(report->call, "seen-time", consumer->seen_ms);
    reply_integer_field(report->call, "active-time", consumer->active_ms);
    show_pending(report, group, consumer->number);
}

static void show_whole_group(const struct report *report, const struct stream_group *group)
{
    show_name(report, shows_released(report, group->number) ? 8 : 7, group->name);
    show_progress(report, group);
    show_pending(report, group->number, STREAM_ANY_CONSUMER);
    answer_text(&report->call->answer, "consumers");
    show_consumers(report, group->number, show_whole_consumer);
}

/* Seven fields. There is no radix tree: its keys are the batches in which trimming takes entries. */
static void show_state(const struct report *report)
{
    const struct stream_state *state = stream_state(report->stream);
    uint64_t count = collection_count(report->stream);
    uint64_t batches =
        count == 0 ? 0 : (count - 1) / stream_batch(&report->call->host->encodings) + 1;
    reply_integer_field(report->call, "length", (int64_t)count);
    reply_integer_field(report->call, "radix-tree-keys", (int64_t)batches);
    reply_integer_field(report->call, "radix-tree-nodes", (int64_t)batches + 1);
    show_id(report, "last-generated-id", state->last);
    show_id(report, "max-deleted-entry-id", state->deleted);
    reply_integer_field(report->call, "entries-added", (int64_t)state->added);
    show_id(report, "recorded-first-entry-id", state->first);
}

/* Six fields. */
static void show_dedup(const struct report *report, const struct stream_dedup *dedup)
{
    bool used = dedup->number != 0;
    uint64_t iids = used ? stream_iid_count(report->stream, dedup) : 0;
    uint64_t producers = used ? stream_producer_count(report->stream, dedup) : 0;
    reply_integer_field(report->call, "idmp-duration", (int64_t)dedup->duration_s);
    reply_integer_field(report->call, "idmp-maxsize", (int64_t)dedup->iids_max);
    /* a producer whose iids have all expired may still be stored */
    reply_integer_field(
        report->call, "pids-tracked", (int64_t)(producers < iids ? producers : iids));
    reply_integer_field(report->call, "iids-tracked", (int64_t)iids);
    reply_integer_field(report->call, "iids-added", (int64_t)dedup->added);
    reply_integer_field(report->call, "iids-duplicates", (int64_t)dedup->duplicates);
}

static void show_end(const struct report *report, const char *field, uint32_t flags)
{
    struct stream_span all = STREAM_ALL;
    struct stream_entry entry;
    answer_text(&report->call->answer, field);
    if (stream_take(report->stream, &all, flags, &entry)) {
        reply_entry(report->call, &entry, 0);
    } else {
        answer_null(&report->call->answer);
    }
}

/* FULL [COUNT count] */
static bool parse_full(struct call *call, uint64_t *most_out)
{
    enum { COUNT_USUAL = 10 };
    int64_t most = COUNT_USUAL;
    bool counted = call->argc == 6 && argument_is(call->argv[4], "count");
    if (!argument_is(call->argv[3], "full") || (call->argc != 4 && !counted)) {
        reply_wrong_subcommand(call);
        return false;
    }
    if (counted && !integer_argument(call, call->argv[5], &most)) return false;
    *most_out = most < 0 ? COUNT_USUAL : most == 0 ? UINT64_MAX : (uint64_t)most;
    return true;
}

static void run_stream(struct call *call)
{
    struct report report;
    bool full = call->argc > 3;
    if (!open_report(call, &report) || (full && !parse_full(call, &report.most))) return;
    struct stream_dedup dedup = stream_dedup_get(report.stream);
    bool shows_dedup = dedup.number != 0 || shows_unused(&report);
    answer_map(&call->answer, (full ? 9u : 10u) + (shows_dedup ? 6u : 0u));
    show_state(&report);
    if (shows_dedup) show_dedup(&report, &dedup);
    if (full) {
        answer_text(&call->answer, "entries");
        reply_entries(call, report.stream, STREAM_ALL, 0, report.most);
        answer_text(&call->answer, "groups");
        show_groups(&report, show_whole_group);
    } else {
        reply_integer_field(call, "groups", (int64_t)stream_group_count(report.stream));
        show_end(&report, "first-entry", 0);
        show_end(&report, "last-entry", WALK_BACK);
    }
}

const struct command commands_stream_info[] = {
    {CONTAINER_ROW("xinfo", "5.0.0", "Commands that describe a stream")},
    {"xinfo|consumers", 4, COMMAND_READ, SPECS(KEY_AT(2, READ)), run_consumers, "key group",
        "5.0.0", "O(log N) for each consumer", "Get the consumers of a group"},
    {"xinfo|groups", 3, COMMAND_READ, SPECS(KEY_AT(2, READ)), run_groups, "key", "5.0.0",
        "O(log N) for each group", "Get the groups of a stream"},
    {HELP_ROW("xinfo|help", "5.0.0")},
    {"xinfo|stream", -3, COMMAND_READ, SPECS(KEY_AT(2, READ)), run_stream,
        "key [FULL [COUNT count]]", "5.0.0", "O(log N)", "Get information about a stream"},
    {.name = NULL},
};
