#include "exec/dispatch/keyspace.h"

#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/level.h"
#include "exec/call/backpressure.h"
#include "exec/call/hooks.h"
#include "exec/call/module.h"
#include "exec/dispatch/bucket_request.h"
#include "exec/dispatch/scatter.h"

/* DBSIZE, KEYS, SCAN, RANDOMKEY, FLUSHDB and FLUSHALL of a cluster.
 *
 * SCAN goes range by range, and within one in key order: a key that is there from the first to the last call is met
 * exactly once, as on a node alone. Its cursor is a place (range, key); the place before the first key of a
 * range is (range, ""), so a page never ends right behind the empty key: it has room for two.
 *
 * For a client that may not see all keys, COUNT counts those that are answered, and a page ends behind one of them. So
 * neither its length nor its cursor depends on the others. */

enum { KEYS_PAGE = 10000, SCAN_PAGE_MIN = 2, SCAN_RANGES_MAX = 64 };

/* Of a long pattern: the command's own, that in its one request, and that where the request is evaluated. */
enum { PATTERN_COPIES = 3 };

enum work { WORK_COUNT, WORK_KEYS, WORK_SCAN, WORK_RANDOM, WORK_CLEAR };

struct keyspace_command {
    struct waiter waiter;
    enum work work;
    uint16_t bucket;
    struct range_run ranges; /* that may have its keys */
    uint32_t switched; /* node_bucket_switched() by which they were chosen */
    uint64_t id; /* WORK_CLEAR */
    uint64_t made; /* WORK_CLEAR: buckets_made() when it began */
    bool cleared; /* WORK_CLEAR: all ranges have confirmed it */
    struct scatter scatter;
    struct bucket_request buckets; /* FLUSHALL: which there are */
    struct buffer pattern;
    struct key_filter filter; /* WORK_KEYS; wanted NULL: all keys are */
    struct buffer found; /* keys as they will be answered */
    uint64_t found_count;
    uint64_t keys; /* DBSIZE: counted in all ranges */
    uint64_t *counts; /* RANDOMKEY: by range */
    bool drawing; /* RANDOMKEY: the counts are known */
    bool shows; /* the keys that ranges name are wanted */
    bool typed; /* SCAN: ranges are to name only those of this type: */
    uint8_t type;
    const struct command
        *sifts; /* only keys in sight for this are answered; NULL: all are in sight */
    uint64_t passed, patience; /* SCAN that sifts: visits so far, and at most */
    int64_t wanted; /* SCAN: visits left in this call; if it sifts, keys */
    uint32_t visited_ranges;
    bool resume; /* SCAN: from `after` */
    bool ended; /* SCAN: the last range is done */
    struct buffer after;
};

static struct keyspace_command *command_of(struct scatter *scatter)
{
    return CONTAINER_OF(scatter, struct keyspace_command, scatter);
}

static void command_end(struct waiter *waiter)
{
    struct keyspace_command *command = (struct keyspace_command *)waiter;
    /* also if it has failed, or its client has gone: some ranges may be empty by now */
    if (command->scatter.writes)
        flush_log(
            waiter->host->node, command->bucket, client_address(waiter->client), command->cleared);
    scatter_cancel(&command->scatter);
    bucket_request_cancel(&command->buckets);
    buffer_deinit(&command->pattern);
    buffer_deinit(&command->found);
    buffer_deinit(&command->after);
    free(command->counts);
}

static size_t command_bytes(const struct waiter *waiter)
{
    const struct keyspace_command *command = (const struct keyspace_command *)waiter;
    return sizeof *command + command->found.capacity + PATTERN_COPIES * command->pattern.size;
}

/* NULL: no memory, the error is answered. */
static struct keyspace_command *command_new(struct call *call, enum work work, struct bytes pattern)
{
    static const struct waiter_kind waits = {.end = command_end, .bytes = command_bytes};
    ASSERT(!call->client->in_flight && waiter_find(call->client, &waits) == NULL);
    if (client_is_greedy(call->client, PATTERN_COPIES * pattern.size)) {
        answer_error(&call->answer, ANSWER_NO_ROOM, "%s", client_over_budget_text(call->client));
        return NULL;
    }
    struct keyspace_command *command =
        waiter_new(&waits, sizeof *command, call->host, call->client);
    if (command == NULL || buffer_append(&command->pattern, pattern.at, pattern.size) != OK) {
        waiter_block(call, command, false);
        return NULL;
    }
    command->work = work;
    command->bucket = command_has(call->command, COMMAND_ALL_BUCKETS) ? ALL_BUCKETS : call->bucket;
    command->ranges = scatter_ranges(call->node, command->bucket);
    command->switched = node_bucket_switched(call->node, command->bucket);
    command->shows = true;
    struct sight sight = sight_of(call->client, call->command, call->bucket);
    if (!exec_hooks.sees_all_keys(&sight)) command->sifts = call->command;
    return command;
}

static struct answer found_answer(struct keyspace_command *command)
{
    const struct op_client *client = command->waiter.client;
    return (struct answer){.format = resp_format(client->dialect), .out = &command->found};
}

/* ---- requests and their replies ---- */

static void ask_walk(struct keyspace_command *command, struct buffer *body, uint32_t limit,
    bool resume, struct bytes after)
{
    forward_put_head(body, FORWARD_KEYS);
    codec_put_u16(body, command->bucket);
    codec_put_u32(body, limit);
    codec_put_text(body, buffer_view(&command->pattern));
    codec_put_u8(body, resume);
    codec_put_text(body, after);
    if (command->typed) codec_put_u8(body, command->type);
}

static void ask(struct scatter_slot *slot, struct buffer *body)
{
    struct keyspace_command *command = command_of(slot->scatter);
    uint32_t limit;
    switch (command->work) {
    case WORK_COUNT:
    case WORK_RANDOM:
        forward_put_head(body, command->drawing ? FORWARD_RANDOM : FORWARD_COUNT);
        codec_put_u16(body, command->bucket);
        break;
    case WORK_KEYS:
        ask_walk(command, body, KEYS_PAGE, slot->place.size > 0, buffer_view(&slot->place));
        break;
    case WORK_SCAN:
        limit = command->wanted < KEYS_PAGE ? (uint32_t)command->wanted : KEYS_PAGE;
        if (limit < command->passed)
            limit = command->passed < KEYS_PAGE ? (uint32_t)command->passed : KEYS_PAGE;
        if (limit < SCAN_PAGE_MIN) limit = SCAN_PAGE_MIN;
        ask_walk(command, body, limit, command->resume, buffer_view(&command->after));
        break;
    case WORK_CLEAR:
        forward_put_head(body, FORWARD_CLEAR);
        codec_put_u16(body, command->bucket);
        codec_put_u64(body, command->id);
        codec_put_u64(body, command->made);
        if (slot->place.size > 0) codec_put_u8(body, true);
        break;
    }
}

/* Nothing is kept beyond that: KEYS will be an error. A page of SCAN ends long before. */
static bool found_too_long(const struct keyspace_command *command)
{
    struct op_host *host = command->waiter.host;
    return command->found.size > host->answer_max(host->ctx);
}

static bool is_wanted(const struct keyspace_command *command, struct bytes key)
{
    const struct key_filter *filter = &command->filter;
    if (command->sifts != NULL) {
        struct sight sight = sight_of(command->waiter.client, command->sifts, command->bucket);
        if (!exec_hooks.sees_key(&sight, key)) return false;
    }
    return filter->wanted == NULL || filter->wanted(key, filter->number);
}

static bool found_enough(const struct keyspace_command *command)
{
    return command->filter.wanted != NULL && command->found_count >= command->filter.most;
}

/* Appends the keys of a reply to what was found; true: the range is done, else *after borrows the place. */
static bool take_walk(
    struct keyspace_command *command, struct codec_reader *reader, struct bytes *after_out)
{
    bool done = codec_get_u8(reader) != 0;
    *after_out = codec_get_text(reader);
    uint32_t visited = codec_get_u32(reader);
    uint32_t count = codec_get_u32(reader);
    struct answer found = found_answer(command);
    bool counts_keys = command->work == WORK_SCAN && command->sifts != NULL;
    for (uint32_t i = 0; i < count && !reader->failed; i++) {
        struct bytes key = codec_get_text(reader);
        if (!command->shows || found_too_long(command) || found_enough(command)) continue;
        if ((counts_keys && command->wanted == 0) || !is_wanted(command, key)) continue;
        if (!command->filter.counted) answer_bytes(&found, key);
        command->found_count++;
        if (!counts_keys || key.size == 0 || --command->wanted > 0) continue;
        *after_out = key;
        done = false;
    }
    if (counts_keys) command->passed += visited;
    if (!counts_keys) command->wanted -= visited;
    if (after_out->size > KEY_SIZE_MAX || command->found.failed) reader->failed = true;
    return done || reader->failed;
}

static bool take_scan(
    struct keyspace_command *command, struct scatter_slot *slot, struct codec_reader *reader)
{
    struct bytes after;
    ASSERT(slot->range == command->scatter.last && !command->ended);
    bool done = take_walk(command, reader, &after);
    if (reader->failed) return true;
    buffer_reset(&command->after, KEY_SIZE_MAX);
    command->resume = !done;
    if (!done && buffer_append(&command->after, after.at, after.size) != OK) reader->failed = true;
    struct scatter *scatter = &command->scatter;
    if (done) {
        command->visited_ranges++;
        command->ended = slot->range == command->ranges.last;
    }
    uint64_t most = scatter->host->answer_max(scatter->host->ctx);
    bool enough = command->wanted <= 0 || command->visited_ranges >= SCAN_RANGES_MAX ||
        command->found.size > most / 2 || command->passed > command->patience;
    if (done && !command->ended && !enough) {
        /* the next range, in the same slot */
        scatter->last++;
        return true;
    }
    return enough || command->ended;
}

/* The slot's place is empty until the range has begun to delete keys one by one. */
static bool take_clear(struct scatter_slot *slot, struct codec_reader *reader)
{
    uint8_t how = codec_at_end(reader) ? 0 : codec_get_u8(reader);
    if (how == FORWARD_CLEAR_BEGUN && slot->place.size == 0 &&
        buffer_append(&slot->place, &how, sizeof how) != OK)
        reader->failed = true;
    return how == 0;
}

static bool take(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct keyspace_command *command = command_of(slot->scatter);
    struct answer found = found_answer(command);
    struct bytes after;
    switch (command->work) {
    case WORK_COUNT:
        command->keys += codec_get_u64(reader);
        break;
    case WORK_KEYS:
        if (take_walk(command, reader, &after)) break;
        if (found_too_long(command) || found_enough(command)) break;
        buffer_reset(&slot->place, KEY_SIZE_MAX);
        if (buffer_append(&slot->place, after.at, after.size) != OK) reader->failed = true;
        return false;
    case WORK_SCAN:
        return take_scan(command, slot, reader);
    case WORK_RANDOM:
        if (!command->drawing) {
            command->counts[slot->range] = codec_get_u64(reader);
        } else if (codec_get_u8(reader) != 0) {
            answer_bytes(&found, codec_get_text(reader));
            command->found_count = 1;
        } else {
            command->counts[slot->range] = 0; /* all of them had expired */
        }
        break;
    case WORK_CLEAR:
        return take_clear(slot, reader);
    }
    return true;
}

/* ---- the end ---- */

static void answer_found(struct keyspace_command *command, struct answer *answer)
{
    answer_array(answer, command->found_count);
    answer_again(answer, buffer_view(&command->found));
}

static void answer_scan(struct keyspace_command *command, struct answer *answer)
{
    uint64_t next = 0;
    ASSERT_IF(!command->ended && !command->resume, command->scatter.last < command->ranges.last);
    if (!command->ended) {
        /* the range that was done last is followed by the beginning of the next */
        struct node_position position = {.range = (uint16_t)(command->scatter.last + 1)};
        if (command->resume)
            position = node_position_behind(command->scatter.last, buffer_view(&command->after));
        next = cursor_keep(command->scatter.host, command->bucket, &position);
        if (next == 0) {
            answer_error(answer, ANSWER_FAILED, "out of memory");
            return;
        }
    }
    answer_array(answer, 2);
    answer_decimal(answer, next);
    answer_found(command, answer);
}

static bool is_own(const struct scatter *scatter, uint16_t range)
{
    return node_leader_elsewhere(scatter->host->node, range) == 0;
}

static bool start(struct keyspace_command *command, uint16_t first, uint16_t last);

/* Draws the range in proportion to its keys; false: there are none left to try. */
static bool draw(struct keyspace_command *command)
{
    struct op_host *host = command->waiter.host;
    ASSERT(command->work == WORK_RANDOM && command->found_count == 0);
    uint32_t ranges = node_ranges(host->node);
    uint64_t keys = 0;
    for (uint32_t range = 1; range <= ranges; range++)
        keys += command->counts[range];
    if (keys == 0) return false;
    uint64_t chosen = op_random(host, keys);
    uint32_t range = 1;
    while (chosen >= command->counts[range])
        chosen -= command->counts[range++];
    ASSERT(range <= ranges);
    command->drawing = true;
    return start(command, (uint16_t)range, (uint16_t)range);
}

static void answer_done(struct keyspace_command *command, struct call *call)
{
    struct answer *answer = &call->answer;
    ASSERT_IF(command->work == WORK_RANDOM, command->found_count <= 1);
    switch (command->work) {
    case WORK_COUNT:
        answer_integer(answer, (int64_t)command->keys);
        break;
    case WORK_KEYS:
        if (found_too_long(command)) {
            call_refuse_long(call, answer_size(answer));
        } else if (command->filter.counted) {
            answer_integer(answer, (int64_t)command->found_count);
        } else {
            answer_found(command, answer);
        }
        break;
    case WORK_SCAN:
        answer_scan(command, answer);
        break;
    case WORK_RANDOM:
        if (command->found_count == 0) {
            answer_null(answer);
        } else {
            answer_again(answer, buffer_view(&command->found));
        }
        break;
    case WORK_CLEAR:
        command->cleared = true;
        answer_status(answer, "OK");
        break;
    }
}

/* Begins again in the bucket's new layout. False: that is not possible. */
static bool restart(struct keyspace_command *command)
{
    const struct node *node = command->waiter.host->node;
    if (command->filter.wanted != NULL) return false;
    command->ranges = scatter_ranges(node, command->bucket);
    command->switched = node_bucket_switched(node, command->bucket);
    buffer_reset(&command->found, 0);
    command->found_count = command->keys = command->visited_ranges = 0;
    command->drawing = command->resume = command->ended = false;
    if (command->wanted <= 0) command->wanted = 1;
    if (command->counts != NULL)
        memset(command->counts, 0, (node_ranges(node) + 1) * sizeof(uint64_t));
    uint16_t last = command->work == WORK_SCAN ? command->ranges.first : command->ranges.last;
    return start(command, command->ranges.first, last);
}

static void done(struct scatter *scatter, const struct answer_failure *failure)
{
    struct keyspace_command *command = command_of(scatter);
    struct answer_failure kept =
        failure != NULL ? *failure : answer_failure_of(ANSWER_FAILED, "out of memory");
    /* a cursor, and the range that RANDOMKEY draws next, must be of the present layout */
    bool is_outdated = (command->work == WORK_SCAN || command->work == WORK_RANDOM) &&
        command->switched != node_bucket_switched(scatter->host->node, command->bucket);
    if (scatter->writes) op_client_writes(command->waiter.client);
    if (scatter->moved || is_outdated) {
        if (!restart(command)) waiter_fail(&command->waiter, &kept);
        return;
    }
    if (waiter_fail_if(&command->waiter, failure)) return;
    if (command->work == WORK_RANDOM && command->found_count == 0 && draw(command)) return;
    struct call call = waiter_call(&command->waiter);
    answer_done(command, &call);
    waiter_finish(&command->waiter);
}

/* The answer is one of several that are added up. A SCAN is not: if leaders change meanwhile, it would miss keys. */
static bool adds_up(const struct keyspace_command *command)
{
    bool sums = command->work == WORK_COUNT || command->work == WORK_KEYS;
    return sums && command->waiter.client->adds_up && command->filter.wanted == NULL;
}

/* A range that no bucket uses has no keys to flush, only the record of a restore. */
static bool is_used_or_led(const struct scatter *scatter, uint16_t range)
{
    struct node *node = scatter->host->node;
    return node_range_is_used(node, range) || node_serves(node, range) ||
        node_leader_elsewhere(node, range) != 0;
}

static bool start(struct keyspace_command *command, uint16_t first, uint16_t last)
{
    struct node *node = command->waiter.host->node;
    ASSERT(command->scatter.running == 0 && first >= 1);
    command->scatter = (struct scatter){.host = command->waiter.host,
        .first = first,
        .last = last,
        .writes = command->work == WORK_CLEAR,
        .may_have_run = command->work == WORK_CLEAR &&
            (command->scatter.may_have_run || mode_any_leaderless(node) != NULL),
        /* range 1 refuses FLUSHALL if it has a locked bucket, which this node may not know */
        .first_decides = command->bucket == ALL_BUCKETS,
        .mode = mode_of(node, command->bucket),
        .client = command->waiter.client,
        .repeated = command->pattern.size,
        .wanted = adds_up(command) ? is_own : NULL,
        .ask = ask,
        .take = take,
        .done = done};
    if (command->bucket == ALL_BUCKETS) command->scatter.wanted = is_used_or_led;
    return scatter_start(&command->scatter) == OK;
}

/* ---- beginnings ---- */

/* Others lead all these ranges. */
static bool has_no_share(struct node *node, struct range_run ranges)
{
    for (uint32_t range = ranges.first; range <= ranges.last; range++) {
        if (node_leader_elsewhere(node, (uint16_t)range) == 0) return false;
    }
    return true;
}

static void ask_all(struct call *call, struct keyspace_command *command)
{
    if (command == NULL) return;
    if (adds_up(command) && has_no_share(call->node, command->ranges)) {
        answer_done(command, call);
        waiter_end(&command->waiter);
        return;
    }
    waiter_block(call, command, start(command, command->ranges.first, command->ranges.last));
}

void keyspace_count(struct call *call)
{
    ask_all(call, command_new(call, WORK_COUNT, bytes_of_text("")));
}

void keyspace_keys(struct call *call, struct bytes pattern)
{
    ask_all(call, command_new(call, WORK_KEYS, pattern));
}

void keyspace_find(struct call *call, uint16_t range, const struct key_filter *filter)
{
    ASSERT(filter->wanted != NULL);
    struct keyspace_command *command = command_new(call, WORK_KEYS, bytes_of_text("*"));
    if (command == NULL) return;
    command->filter = *filter;
    if (command->ranges.first == command->ranges.last) range = command->ranges.first;
    waiter_block(call, command, start(command, range, range));
}

void keyspace_scan(struct call *call, const struct scan_arguments *scan)
{
    struct node_position position = {.range = 1};
    ASSERT(scan->count > 0);
    if (scan->cursor != 0 &&
        (!cursor_find(call->host, call->bucket, scan->cursor, &position) ||
            position.range > node_ranges(call->node))) {
        answer_error(&call->answer, ANSWER_WRONG, "invalid cursor");
        return;
    }
    struct keyspace_command *command = command_new(call, WORK_SCAN, scan->pattern);
    if (command == NULL) return;
    if (position.range < command->ranges.first || position.range > command->ranges.last)
        position = (struct node_position){.range = command->ranges.first};
    command->wanted = scan->count;
    if (command->sifts != NULL) command->patience = sight_patience(call->host);
    /* an older leader would refuse a request that names a type: there all keys pass for strings */
    command->typed = scan->typed && node_level(call->node) >= LEVEL_GROWTH;
    command->type = scan->type;
    command->shows = !scan->typed || command->typed || scan->type == TYPE_STRING;
    command->resume = position.key_size > 0;
    waiter_block(call, command,
        buffer_append(&command->after, position.key, position.key_size) == OK &&
            start(command, position.range, position.range));
}

void keyspace_random(struct call *call)
{
    uint16_t ranges = (uint16_t)node_ranges(call->node);
    struct keyspace_command *command = command_new(call, WORK_RANDOM, bytes_of_text(""));
    if (command == NULL) return;
    command->counts = calloc(ranges + 1u, sizeof *command->counts);
    waiter_block(call, command,
        command->counts != NULL && start(command, command->ranges.first, command->ranges.last));
}

static void on_buckets_known(
    struct bucket_request *buckets, const struct answer_failure *failure, uint16_t id)
{
    struct keyspace_command *command = CONTAINER_OF(buckets, struct keyspace_command, buckets);
    const struct node *node = buckets->host->node;
    (void)id;
    ASSERT(command->bucket == ALL_BUCKETS);
    command->made = buckets_made(node);
    if (failure != NULL || !start(command, 1, (uint16_t)node_ranges(node)))
        waiter_fail(&command->waiter, failure);
}

void keyspace_clear(struct call *call)
{
    bool all = command_has(call->command, COMMAND_ALL_BUCKETS);
    if (!all && !bucket_has(call->node, call->bucket, MODE_LEADERS) &&
        node_level(call->node) < LEVEL_CLEAR) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "a bucket without leaders cannot be emptied until all nodes run the "
            "new version; nothing was changed");
        return;
    }
    if (!all && !call_passes(call, plan_for_restore(call->host, 0, call->bucket, true))) return;
    struct keyspace_command *command = command_new(call, WORK_CLEAR, bytes_of_text(""));
    if (command == NULL) return;
    /* every range has the lock of a restore, also for a gathered bucket */
    if (call_is_restoring(call)) command->ranges = scatter_ranges(call->node, ALL_BUCKETS);
    command->id = 1 + op_random(call->host, UINT64_MAX - 1);
    if (!all) {
        ask_all(call, command);
        return;
    }
    /* it is also for a bucket that was made through another node just now: range 0 says which there are */
    command->buckets = (struct bucket_request){.host = call->host,
        .name = "any",
        .what = BUCKET_FIND,
        .all_made = true,
        .done = on_buckets_known};
    waiter_block(call, command, bucket_request_start(&command->buckets) == OK);
}
