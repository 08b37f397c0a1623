#include "exec/dispatch/keyspace.h"
#include "commands/families.h"
#include "exec/call/busy.h"
#include "exec/call/disk_wait.h"
#include "exec/call/hooks.h"
#include "exec/call/mode.h"
#include "exec/call/refuse.h"
#include "modules/acl/sight.h"
#include "modules/buckets/databases.h"
#include "modules/pubsub/messages.h"
#include "modules/restore/fill.h"
#include "resp/glob.h"

/* Commands on all keys of a bucket. A node alone walks its keys here, in (range, key) order, so a key that is there
 * from the first to the last call of a SCAN is met exactly once, whatever is written meanwhile. Otherwise the ranges
 * are asked (call.scatters). */

/* More keys are not looked at in one call of SCAN, whatever its COUNT: that is a hint, the cursor has the rest. */
enum { SCAN_COUNT_MAX = 8192 };

enum { AT_ONCE = 1000 }; /* keys between two looks at the clock: expired ones take time, too */

struct keys_walk {
    struct call *call;
    struct sight sight;
    struct bytes pattern;
    bool typed; /* only keys of this type are wanted: */
    uint8_t type;
    uint64_t matched;
    size_t stop_at; /* size of all output at which the walk ends */
    uint64_t work, work_max; /* of matching; likewise */
    size_t visited;
    bool sees_all, is_listed;
};

/* The range that has all keys of the bucket, which a transaction may use with several nodes, too; 0: none has. */
static uint16_t only_range(const struct call *call)
{
    return node_bucket_range(call->node, call->bucket);
}

static bool is_enough(const struct keys_walk *walk)
{
    return answer_size(&walk->call->answer) >= walk->stop_at || walk->work >= walk->work_max;
}

static bool keys_visit(void *ctx, struct bytes key, const struct value *value)
{
    struct keys_walk *walk = ctx;
    bool fits = (!walk->typed || value_type(value->flags) == walk->type) &&
        (walk->sees_all || sight_has_key(&walk->sight, key));
    if (fits && glob_match(walk->pattern, key, false, &walk->work)) {
        answer_bytes(&walk->call->answer, key);
        walk->matched++;
        walk->is_listed = true;
    }
    if (is_enough(walk)) return false;
    bool looks = walk_looks_at_clock(++walk->visited, value);
    /* pending keys come at the end, and all at once */
    return !looks || walk->call->view == NODE_PENDING || op_in_time(walk->call->host);
}

/* Visits so many entries, or as many as there is time for in this turn. */
static enum err walk_in_time(
    struct keys_walk *walk, struct node_position *position, uint64_t limit, bool *done_out)
{
    struct call *call = walk->call;
    *done_out = false;
    position->is_listed = &walk->is_listed;
    walk->sees_all = sight_has_all_keys(&walk->sight);
    while (!*done_out && limit > 0 && !is_enough(walk)) {
        uint64_t count = limit < AT_ONCE ? limit : AT_ONCE;
        TRY(node_walk(
            call->node, call->view, call->bucket, position, count, done_out, keys_visit, walk));
        limit -= count;
        if (call->in_exec) (void)call_goes_on(call); /* a killed script ends behind this command */
        if (!call->in_exec && !op_in_time(call->host)) break;
    }
    return OK;
}

static void reply_walk_error(struct call *call, enum err err)
{
    if (err == ERR_CORRUPT) {
        answer_error(&call->answer, ANSWER_DAMAGED,
            "a stored value met by the scan is damaged: it fails its checksum");
    } else {
        answer_error(&call->answer, ANSWER_DAMAGED, "the keys cannot be read: %s", err_text(err));
    }
}

static void run_keys(struct call *call)
{
    if (call->scatters) {
        keyspace_keys(call, call->argv[1]);
        return;
    }
    struct node_position position = {.only_range = only_range(call), .keys_only = true};
    bool done = false;
    struct keys_walk walk = {.call = call,
        .sight = sight_of(call->client, call->command, call->bucket),
        .pattern = call->argv[1],
        .stop_at = SIZE_MAX,
        .work_max = UINT64_MAX};
    if (call_defers_walk(call, &position, AT_ONCE)) return;
    size_t before = answer_size(&call->answer), mark = answer_array_begin(&call->answer);
    if (mark != SIZE_MAX) walk.stop_at = mark + call->host->answer_max(call->host->ctx);
    enum err err = walk_in_time(&walk, &position, UINT64_MAX, &done);
    if (err == OK && done) {
        answer_array_end(&call->answer, mark, walk.matched);
        return;
    }
    bool long_reply = answer_size(&call->answer) >= walk.stop_at;
    answer_back(&call->answer, before);
    if (err != OK) {
        reply_walk_error(call, err);
    } else if (long_reply) {
        call_refuse_long(call, before);
    } else if (call->client->awaits_own) {
        call->retry = RETRY_ORDER; /* the turns below see only what is committed */
    } else {
        keyspace_keys(call, walk.pattern); /* too many for one turn */
    }
}

static bool scan_arguments(struct call *call, struct scan_arguments *scan_out)
{
    *scan_out = (struct scan_arguments){.count = 10, .pattern = bytes_of_text("*")};
    if (!bytes_decimal(call->argv[1], UINT64_MAX, &scan_out->cursor)) {
        return refuse(call, "invalid cursor");
    }
    for (uint32_t i = 2; i < call->argc; i += 2) {
        if (i + 1 >= call->argc) return refuse_syntax(call);
        struct bytes option = call->argv[i], argument = call->argv[i + 1];
        if (argument_is(option, "count")) {
            if (!integer_argument(call, argument, &scan_out->count)) return false;
            if (scan_out->count < 1) return refuse_syntax(call);
            if (scan_out->count > SCAN_COUNT_MAX) scan_out->count = SCAN_COUNT_MAX;
        } else if (argument_is(option, "match")) {
            scan_out->pattern = argument;
        } else if (argument_is(option, "type")) {
            scan_out->type = type_named(argument);
            scan_out->typed = true;
        } else {
            return refuse_syntax(call);
        }
    }
    return true;
}

static void run_scan(struct call *call)
{
    struct scan_arguments scan;
    if (!scan_arguments(call, &scan)) return;
    struct sight sight = sight_of(call->client, call->command, call->bucket);
    bool sifts = !sight_has_all_keys(&sight);
    if (call->scatters || (sifts && !call->in_exec)) {
        /* that may take several turns, which see what is committed: its own writes come first */
        if (!call->scatters && call->client->awaits_own) call->retry = RETRY_ORDER;
        if (call->retry == RETRY_NONE) keyspace_scan(call, &scan);
        return;
    }
    uint64_t cursor = scan.cursor;
    /* pages of COUNT keys would tell how many are out of sight */
    int64_t count = sifts ? (int64_t)sight_patience(call->host) / 8 : scan.count;
    struct node_position position = {.only_range = only_range(call),
        .keys_only = true,
        .unwanted_types = scan.typed ? ~(1u << scan.type) : 0};
    struct keys_walk walk = {.call = call,
        .sight = sight,
        .pattern = scan.pattern,
        .typed = scan.typed,
        .type = scan.type,
        .work_max = GLOB_WORK_MAX};
    if (cursor != 0 && !cursor_find(call->host, call->bucket, cursor, &position)) {
        reply_error(call, "invalid cursor");
        return;
    }
    if (position.only_range != 0 && position.range != position.only_range) position.range = 0;
    if (call_defers_walk(call, &position, count < AT_ONCE ? (uint64_t)count : AT_ONCE)) return;
    /* the cursor comes first in the reply and is known last: keys go behind, then both change places */
    size_t mark = answer_size(&call->answer);
    size_t array = answer_array_begin(&call->answer);
    bool done = false;
    /* a page may be shorter than COUNT, but not longer than a reply */
    walk.stop_at = mark + call->host->answer_max(call->host->ctx) / 2;
    enum err err = walk_in_time(&walk, &position, (uint64_t)count, &done);
    uint64_t next = err == OK && !done ? cursor_keep(call->host, call->bucket, &position) : 0;
    if (err == OK && !done && next == 0) err = ERR_NOMEM;
    if (err != OK) {
        answer_back(&call->answer, mark);
        reply_walk_error(call, err);
        return;
    }
    answer_array_end(&call->answer, array, walk.matched);

    struct buffer head = {0};
    struct answer front = {.format = call->answer.format, .out = &head};
    answer_array(&front, 2);
    answer_decimal(&front, next);
    if (!answer_insert(&call->answer, mark, buffer_view(&head))) reply_no_memory(call);
    buffer_deinit(&head);
}

static void run_randomkey(struct call *call)
{
    if (call->scatters) {
        keyspace_random(call);
        return;
    }
    if (!node_counted_roughly(call->node) && !call->in_exec) {
        call->retry = RETRY_TIME;
        return;
    }
    struct random_walk walk = {.host = call->host,
        .bucket = call->bucket,
        .only_range = only_range(call),
        .count = node_count(call->node, call->view, only_range(call), call->bucket),
        .random = call_random(call, UINT32_MAX)};
    while (random_walk_next(&walk)) {
        if (call_defers_walk(call, &walk.position, walk.skip + 1)) return;
        for (bool done = false; !done && !walk.found;) {
            enum err err = node_walk(call->node, call->view, call->bucket, &walk.position,
                walk.skip + 1, &done, random_walk_visit, &walk);
            if (err != OK) {
                reply_walk_error(call, err);
                return;
            }
            /* nearly all have expired: they are being removed */
            if (!walk.found && !done && !call->in_exec && !op_in_time(call->host)) {
                call->retry = RETRY_TIME;
                return;
            }
        }
    }
    if (walk.found) answer_bytes(&call->answer, bytes_of(walk.key, walk.key_size));
    if (!walk.found) answer_null(&call->answer);
}

static void run_dbsize(struct call *call)
{
    if (call->scatters) {
        keyspace_count(call);
    } else {
        answer_integer(&call->answer,
            (int64_t)node_count(call->node, call->view, only_range(call), call->bucket));
    }
}

/* False: the command is answered, or the ranges are asked. */
static bool flushes_here(struct call *call)
{
    if (call->argc > 2 ||
        (call->argc == 2 && !argument_is(call->argv[1], "sync") &&
            !argument_is(call->argv[1], "async"))) {
        return refuse_syntax(call);
    }
    if (call->scatters) keyspace_clear(call);
    return !call->scatters;
}

static bool clear(struct call *call, uint16_t bucket)
{
    uint16_t only = node_bucket_range(call->node, bucket);
    struct range_run ranges = scatter_ranges(call->node, bucket);
    if (!op_has_data(call->node, only, bucket)) return true;
    bool room = true;
    for (uint32_t range = ranges.first; range <= ranges.last && room; range++) {
        if (op_has_data(call->node, (uint16_t)range, bucket))
            room = fill_forget(call->host, (uint16_t)range, bucket);
    }
    if (room && node_clear(call->node, bucket, only != 0 ? only : NODE_ALL_RANGES)) return true;
    reply_no_room(call);
    return false;
}

/* On a single node. In a cluster, each range does this for itself. */
static bool abandon_restore(struct call *call, uint16_t bucket)
{
    if (call->range != 0 || !node_alone(call->node)) return true;
    for (uint32_t range = 1; range <= node_ranges(call->node); range++) {
        if (fill_unlock(call->host, (uint16_t)range, bucket)) continue;
        reply_no_room(call);
        return false;
    }
    return true;
}

static void run_flushdb(struct call *call)
{
    if (!flushes_here(call)) return;
    if (!clear(call, call->bucket) || !abandon_restore(call, call->bucket)) return;
    outbox_note_flush(call, call->bucket);
    reply_ok(call);
}

/* In a cluster, a transaction or script runs in one range. */
static struct plan prepare_flushall(
    struct call *call, const struct command *command, uint32_t argc, const struct bytes *argv)
{
    (void)command, (void)argc, (void)argv;
    if (call->range == 0) return plan_of(PLAN_PASS);
    struct plan plan = databases_check_flush(call);
    return plan.error == ANSWER_SEVERAL_RANGES ? plan_abort_exec(call, plan) : plan;
}

static void run_flushall(struct call *call)
{
    if (!flushes_here(call)) return;
    uint32_t count = node_bucket_count(call->node);
    uint16_t only = call->range == 0 && node_alone(call->node) ? 0 : only_range(call);
    for (uint32_t bucket = 0; bucket < count && only == 0; bucket++) {
        if (!bucket_has(call->node, (uint16_t)bucket, MODE_LEADERS) &&
            mode_count_keys(call->host, 0, (uint16_t)bucket) > 0) {
            answer_error(&call->answer, ANSWER_NOT_IN_MODE,
                "a transaction cannot empty buckets without leaders, and there are "
                "some with keys; nothing was changed");
            return;
        }
    }
    for (uint32_t bucket = 0; bucket < count; bucket++) {
        if (node_bucket_name(call->node, (uint16_t)bucket) == NULL ||
            !bucket_has(call->node, (uint16_t)bucket, MODE_LISTING) ||
            (only != 0 && node_bucket_range(call->node, (uint16_t)bucket) != only))
            continue;
        if (!clear(call, (uint16_t)bucket)) return;
    }
    for (uint32_t range = 1; range <= node_ranges(call->node); range++) {
        if (only != 0 && range != only) continue;
        if (fill_forget(call->host, (uint16_t)range, NODE_ALL_BUCKETS)) continue;
        reply_no_room(call);
        return;
    }
    if (!abandon_restore(call, NODE_ALL_BUCKETS)) return;
    outbox_note_flush(call, NODE_BUCKETS_MAX);
    reply_ok(call);
}

const struct command commands_keyspace[] = {
    {"dbsize", 1, COMMAND_READ | COMMAND_FAST | COMMAND_KEYSPACE | COMMAND_COUNTS,
        SPECS(ALL_KEYS(READ)), run_dbsize, "", "1.0.0", "O(1)",
        "Return the number of keys in the selected database", .categories = "@keyspace @read @fast",
        .group = "server"},
    {"flushall", -1, COMMAND_WRITE | COMMAND_REMOVES | COMMAND_KEYSPACE | COMMAND_ALL_BUCKETS,
        SPECS(ALL_KEYS(WRITE)), run_flushall, "[ASYNC|SYNC]", "1.0.0",
        "O(N) where N is the number of buckets", "Remove all keys from all databases",
        .categories = "@keyspace @write @slow @dangerous", .group = "server",
        .hooks = &(const struct command_hooks){.prepare = prepare_flushall}},
    {"flushdb", -1, COMMAND_WRITE | COMMAND_REMOVES | COMMAND_KEYSPACE, SPECS(ALL_KEYS(WRITE)),
        run_flushdb, "[ASYNC|SYNC]", "1.0.0", "O(1)", "Remove all keys from the current database",
        .categories = "@keyspace @write @slow @dangerous", .group = "server"},
    {"keys", 2, COMMAND_READ | COMMAND_KEYSPACE, SPECS(VISIBLE_KEYS), run_keys, "pattern", "1.0.0",
        "O(N) with N being the number of keys in the database",
        "Find all keys matching the given pattern",
        .categories = "@keyspace @read @slow @dangerous"},
    {"randomkey", 1, COMMAND_READ | COMMAND_KEYSPACE, SPECS(ALL_KEYS(READ)), run_randomkey, "",
        "1.0.0", "O(1)", "Return a random key from the keyspace"},
    {"scan", -2, COMMAND_READ | COMMAND_KEYSPACE, SPECS(VISIBLE_KEYS), run_scan,
        "cursor [MATCH pattern] [COUNT count] [TYPE type]", "2.8.0",
        "O(1) for every call, O(N) for a complete iteration", "Get the next page of keys",
        .kind = KIND_SCAN},
    {.name = NULL},
};
