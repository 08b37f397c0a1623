#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "cluster/op/forward.h"
#include "cluster/op/leaderless.h"
#include "cluster/op/own.h"
#include "cluster/op/scatter.h"

/* DBSIZE, KEYS, SCAN, RANDOMKEY, FLUSHDB and FLUSHALL of a cluster, and the SELECT that makes a bucket.
 *
 * SCAN goes range by range, and within one in key order: a key that is there from the first to the last call is met
 * exactly once, as on a node alone. Its cursor is a place (range, key); the place before the first key of a
 * range is (range, ""), so a page never ends right behind the empty key: it has room for two. */

enum { KEYS_PAGE = 10000, SCAN_PAGE_MIN = 2, SCAN_RANGES_MAX = 64, ALL_BUCKETS = 0xffff };

enum work { WORK_COUNT, WORK_KEYS, WORK_SCAN, WORK_RANDOM, WORK_CLEAR };

/* What a client waits for. */
struct keyspace_command {
    struct op_client *client;
    enum work work;
    uint16_t bucket;
    uint64_t id; /* WORK_CLEAR */
    uint64_t made; /* WORK_CLEAR: buckets_made() when it began */
    bool running; /* `scatter` */
    bool selecting; /* `select` */
    struct scatter scatter;
    struct bucket_request select;
    struct buffer pattern;
    struct key_filter filter; /* WORK_KEYS; wanted NULL: all keys are */
    struct buffer found; /* keys as they will be answered */
    uint64_t found_count;
    uint64_t keys; /* counted in all ranges */
    uint64_t *counts; /* RANDOMKEY: by range */
    bool drawing; /* RANDOMKEY: the counts are known */
    bool shows; /* the keys that ranges name are wanted */
    bool typed; /* SCAN: ranges are to name only those of this type: */
    uint8_t type;
    int64_t wanted; /* SCAN: visits left in this call */
    uint32_t visited_ranges;
    bool resume; /* SCAN: from `after` */
    bool ended; /* SCAN: the last range is done */
    struct buffer after;
};

static struct keyspace_command *command_of(struct scatter *scatter)
{
    return (struct keyspace_command *)(void *)((char *)scatter -
        offsetof(struct keyspace_command, scatter));
}

static void command_free(struct keyspace_command *command)
{
    command->client->keyspace = NULL;
    buffer_deinit(&command->pattern);
    buffer_deinit(&command->found);
    buffer_deinit(&command->after);
    free(command->counts);
    free(command);
}

static struct answer found_answer(struct keyspace_command *command)
{
    const struct op_client *client = command->client;
    return (struct answer){.format = client->host->format(client->dialect), .out = &command->found};
}

/* NULL: no memory, the error is answered. */
static struct keyspace_command *command_new(struct call *call)
{
    struct keyspace_command *command = calloc(1, sizeof *command);
    if (command == NULL) {
        answer_error(&call->answer, ANSWER_FAILED, "out of memory");
        return NULL;
    }
    ASSERT(call->client->keyspace == NULL);
    command->client = call->client;
    command->bucket = call->bucket;
    call->client->keyspace = command;
    return command;
}

size_t keyspace_bytes(const struct op_client *client)
{
    const struct keyspace_command *command = client->keyspace;
    return command == NULL ? 0 : sizeof *command + command->found.capacity;
}

void keyspace_cancel(struct op_client *client)
{
    struct keyspace_command *command = client->keyspace;
    if (command == NULL) return;
    if (command->running) scatter_cancel(&command->scatter);
    if (command->selecting) bucket_request_cancel(&command->select);
    command_free(command);
}

/* ---- requests and their replies ---- */

static void ask_walk(struct keyspace_command *command, struct scatter_slot *slot,
    struct buffer *body, uint32_t limit, bool resume, struct bytes after)
{
    (void)slot;
    forward_put_head(body, FORWARD_KEYS);
    forward_put_u16(body, command->bucket);
    forward_put_u32(body, limit);
    forward_put_text(body, buffer_view(&command->pattern));
    forward_put_u8(body, resume);
    forward_put_text(body, after);
    if (command->typed) forward_put_u8(body, command->type);
}

static void ask(struct scatter *scatter, struct scatter_slot *slot, struct buffer *body)
{
    struct keyspace_command *command = command_of(scatter);
    uint32_t limit;
    switch (command->work) {
    case WORK_COUNT:
        forward_put_head(body, FORWARD_COUNT);
        forward_put_u16(body, command->bucket);
        break;
    case WORK_KEYS:
        ask_walk(command, slot, body, KEYS_PAGE, slot->place.size > 0, buffer_view(&slot->place));
        break;
    case WORK_SCAN:
        limit = command->wanted < KEYS_PAGE ? (uint32_t)command->wanted : KEYS_PAGE;
        if (limit < SCAN_PAGE_MIN) limit = SCAN_PAGE_MIN;
        ask_walk(command, slot, body, limit, command->resume, buffer_view(&command->after));
        break;
    case WORK_RANDOM:
        forward_put_head(body, command->drawing ? FORWARD_RANDOM : FORWARD_COUNT);
        forward_put_u16(body, command->bucket);
        break;
    case WORK_CLEAR:
        forward_put_head(body, FORWARD_CLEAR);
        forward_put_u16(body, command->bucket);
        forward_put_u64(body, command->id);
        forward_put_u64(body, command->made);
        break;
    }
}

/* Nothing is kept beyond that: KEYS will be an error. A page of SCAN ends long before. */
static bool found_too_long(const struct keyspace_command *command)
{
    struct op_host *host = command->client->host;
    return command->found.size > host->answer_max(host->ctx);
}

static bool is_wanted(const struct keyspace_command *command, struct bytes key)
{
    const struct key_filter *filter = &command->filter;
    return filter->wanted == NULL || filter->wanted(key, filter->number);
}

static bool found_enough(const struct keyspace_command *command)
{
    return command->filter.wanted != NULL && command->found_count >= command->filter.most;
}

/* Appends the keys of a reply to what was found; true: the range is done, else *after borrows the place. */
static bool take_walk(
    struct keyspace_command *command, struct forward_reader *reader, struct bytes *after_out)
{
    bool done = forward_get_u8(reader) != 0;
    *after_out = forward_get_text(reader);
    uint32_t visited = forward_get_u32(reader);
    uint32_t count = forward_get_u32(reader);
    struct answer found = found_answer(command);
    for (uint32_t i = 0; i < count && !reader->failed; i++) {
        struct bytes key = forward_get_text(reader);
        if (!command->shows || found_too_long(command) || found_enough(command)) continue;
        if (!is_wanted(command, key)) continue;
        if (!command->filter.counted) answer_bytes(&found, key);
        command->found_count++;
    }
    command->wanted -= visited;
    if (after_out->size > KEY_SIZE_MAX || command->found.failed) reader->failed = true;
    return done || reader->failed;
}

static bool take_scan(
    struct keyspace_command *command, struct scatter_slot *slot, struct forward_reader *reader)
{
    struct bytes after;
    bool done = take_walk(command, reader, &after);
    if (reader->failed) return true;
    buffer_reset(&command->after, KEY_SIZE_MAX);
    command->resume = !done;
    if (!done && buffer_append(&command->after, after.at, after.size) != OK) reader->failed = true;
    struct scatter *scatter = &command->scatter;
    if (done) {
        command->visited_ranges++;
        command->ended = slot->range == node_ranges(scatter->host->node);
    }
    uint64_t most = scatter->host->answer_max(scatter->host->ctx);
    bool enough = command->wanted <= 0 || command->visited_ranges >= SCAN_RANGES_MAX ||
        command->found.size > most / 2;
    if (done && !command->ended && !enough) {
        /* the next range, in the same slot */
        scatter->last++;
        return true;
    }
    return enough || command->ended;
}

static bool take(struct scatter *scatter, struct scatter_slot *slot, struct forward_reader *reader)
{
    struct keyspace_command *command = command_of(scatter);
    struct answer found = found_answer(command);
    struct bytes after;
    uint64_t count;
    switch (command->work) {
    case WORK_COUNT:
        command->keys += forward_get_u64(reader);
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
            count = forward_get_u64(reader);
            command->counts[slot->range] = count;
            command->keys += count;
        } else if (forward_get_u8(reader) != 0) {
            answer_bytes(&found, forward_get_text(reader));
            command->found_count = 1;
        } else {
            command->counts[slot->range] = 0; /* all of them had expired */
        }
        break;
    case WORK_CLEAR:
        return forward_at_end(reader) || forward_get_u8(reader) == 0;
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
    if (!command->ended) {
        struct node_position position = {0};
        struct bytes after = buffer_view(&command->after);
        /* the range that was done last is followed by the beginning of the next */
        bool resume = command->resume;
        position.range = (uint16_t)(resume ? command->scatter.last : command->scatter.last + 1);
        position.key_size = resume ? (uint16_t)after.size : 0;
        if (position.key_size > 0) memcpy(position.key, after.at, after.size);
        next = cursor_keep(command->scatter.host, command->bucket, &position);
        if (next == 0) {
            answer_error(answer, ANSWER_FAILED, "out of memory");
            return;
        }
    }
    char text[24];
    snprintf(text, sizeof text, "%llu", (unsigned long long)next);
    answer_array(answer, 2);
    answer_text(answer, text);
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
    struct op_host *host = command->client->host;
    uint32_t ranges = node_ranges(host->node);
    uint64_t keys = 0;
    for (uint32_t range = 1; range <= ranges; range++)
        keys += command->counts[range];
    if (keys == 0) return false;
    uint64_t chosen = op_random(host, keys);
    uint32_t range = 1;
    while (chosen >= command->counts[range])
        chosen -= command->counts[range++];
    command->drawing = true;
    return start(command, (uint16_t)range, (uint16_t)range);
}

static void answer_done(struct keyspace_command *command, struct call *call)
{
    struct answer *answer = &call->answer;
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
        answer_status(answer, "OK");
        break;
    }
}

static void finish(struct keyspace_command *command, const struct answer_failure *failure)
{
    struct op_client *client = command->client;
    struct call call = client_call(client, NULL, 0, NULL);
    size_t before = answer_size(&call.answer);
    if (failure != NULL) {
        answer_error(&call.answer, failure->error, "%s", failure->text);
    } else {
        answer_done(command, &call);
    }
    command_free(command);
    forward_finish(client, before);
}

static void done(struct scatter *scatter, const struct answer_failure *failure)
{
    struct keyspace_command *command = command_of(scatter);
    command->running = false;
    if (scatter->writes) op_client_writes(command->client);
    if (failure == NULL && command->work == WORK_RANDOM && command->found_count == 0 &&
        draw(command))
        return;
    finish(command, failure);
}

/* The answer is one of several that are added up. A SCAN is not: if leaders change meanwhile, it would miss keys. */
static bool adds_up(const struct keyspace_command *command)
{
    bool sums = command->work == WORK_COUNT || command->work == WORK_KEYS;
    return sums && command->client->adds_up && command->filter.wanted == NULL;
}

static bool start(struct keyspace_command *command, uint16_t first, uint16_t last)
{
    command->scatter = (struct scatter){.host = command->client->host,
        .first = first,
        .last = last,
        .writes = command->work == WORK_CLEAR,
        .begins = command->work == WORK_CLEAR && leaderless_is_used(command->client->host->node),
        .copies = command->work != WORK_CLEAR &&
            leaderless_merges(command->client->host->node, command->bucket),
        .wanted = adds_up(command) ? is_own : NULL,
        .ask = ask,
        .take = take,
        .done = done};
    command->running = scatter_start(&command->scatter) == OK;
    return command->running;
}

/* ---- beginnings ---- */

/* Fills in what SCAN's arguments say; false: an error was answered. */
static bool prepare_scan(struct call *call, struct keyspace_command *command, uint16_t *first_out)
{
    struct scan_arguments scan;
    struct node_position position = {0};
    if (!scan_arguments(call, &scan)) return false;
    if (scan.cursor != 0 &&
        (!cursor_find(call->host, call->bucket, scan.cursor, &position) || position.range == 0 ||
            position.range > node_ranges(call->node))) {
        answer_error(&call->answer, ANSWER_WRONG, "invalid cursor");
        return false;
    }
    *first_out = position.range == 0 ? 1 : position.range;
    command->wanted = scan.count;
    /* an older leader would refuse a request that names a type: there all keys pass for strings */
    command->typed = scan.strings != scan.sets && leaderless_merges(call->node, call->bucket) &&
        node_level(call->node) >= LEVEL_GROWTH;
    command->type = scan.sets ? TYPE_SET : TYPE_STRING;
    command->shows = scan.strings || command->typed;
    command->resume = position.key_size > 0;
    if (buffer_append(&command->pattern, scan.pattern.at, scan.pattern.size) == OK &&
        buffer_append(&command->after, position.key, position.key_size) == OK)
        return true;
    answer_error(&call->answer, ANSWER_FAILED, "out of memory");
    return false;
}

/* False: an error was answered. */
static bool prepare(
    struct call *call, struct keyspace_command *command, uint16_t *first_out, uint16_t *last_out)
{
    const char *name = call->command->name;
    *first_out = 1;
    *last_out = (uint16_t)node_ranges(call->node);
    command->shows = true;
    if (strcmp(name, "dbsize") == 0) {
        command->work = WORK_COUNT;
    } else if (strcmp(name, "keys") == 0) {
        command->work = WORK_KEYS;
        if (buffer_append(&command->pattern, call->argv[1].at, call->argv[1].size) != OK) {
            answer_error(&call->answer, ANSWER_FAILED, "out of memory");
            return false;
        }
    } else if (strcmp(name, "scan") == 0) {
        command->work = WORK_SCAN;
        if (!prepare_scan(call, command, first_out)) return false;
        *last_out = *first_out;
    } else if (strcmp(name, "randomkey") == 0) {
        command->work = WORK_RANDOM;
        command->counts = calloc(node_ranges(call->node) + 1, sizeof *command->counts);
        if (command->counts == NULL) {
            answer_error(&call->answer, ANSWER_FAILED, "out of memory");
            return false;
        }
    } else {
        command->work = WORK_CLEAR;
        if (!flush_options(call)) return false;
        command->id = 1 + op_random(call->host, UINT64_MAX - 1);
        if (strcmp(name, "flushall") == 0) command->bucket = ALL_BUCKETS;
        if (leaderless_concerns(call->node, command->bucket) &&
            node_level(call->node) < LEVEL_CLEAR) {
            answer_error(&call->answer, ANSWER_WRONG,
                NOT_IN_MODE "a bucket without leaders cannot be emptied until all nodes run the "
                            "new version; nothing was changed");
            return false;
        }
    }
    return true;
}

static struct keyspace_command *command_of_select(struct bucket_request *select)
{
    return (struct keyspace_command *)(void *)((char *)select -
        offsetof(struct keyspace_command, select));
}

static void on_buckets_known(
    struct bucket_request *select, const struct answer_failure *failure, uint16_t id)
{
    struct keyspace_command *command = command_of_select(select);
    const struct node *node = select->host->node;
    struct answer_failure no_memory = answer_failure_of(ANSWER_FAILED, "out of memory");
    (void)id;
    command->selecting = false;
    command->made = buckets_made(node);
    if (failure == NULL && start(command, 1, (uint16_t)node_ranges(node))) return;
    finish(command, failure != NULL ? failure : &no_memory);
}

/* FLUSHALL is also for a bucket that was made through another node just now: range 0 says which there are. */
static bool learn_buckets(struct keyspace_command *command)
{
    command->select = (struct bucket_request){.host = command->client->host,
        .name = "any",
        .what = BUCKET_FIND,
        .all_made = true,
        .done = on_buckets_known};
    command->selecting = bucket_request_start(&command->select) == OK;
    return command->selecting;
}

/* Others lead all ranges. */
static bool has_no_share(struct node *node)
{
    for (uint32_t range = 1; range <= node_ranges(node); range++) {
        if (node_leader_elsewhere(node, (uint16_t)range) == 0) return false;
    }
    return true;
}

void keyspace_run(struct call *call)
{
    struct op_client *client = call->client;
    size_t before = answer_size(&call->answer);
    uint16_t first, last;
    struct keyspace_command *command = command_new(call);
    if (command != NULL && prepare(call, command, &first, &last)) {
        if (adds_up(command) && has_no_share(call->node)) {
            answer_done(command, call);
            command_free(command);
            forward_answered(client, before);
            return;
        }
        bool learns = command->bucket == ALL_BUCKETS && !node_alone(call->node);
        if (learns ? learn_buckets(command) : start(command, first, last)) {
            client->blocked = true;
            return;
        }
        answer_error(&call->answer, ANSWER_FAILED, "out of memory");
    }
    if (command != NULL) command_free(command);
    call->host->refused(call->host->ctx, client, NULL, call->answer.out, before);
    client->door->answered(client, before, 0);
}

void keyspace_find(struct call *call, uint16_t range, const struct key_filter *filter)
{
    struct keyspace_command *command = command_new(call);
    if (command == NULL) return;
    command->work = WORK_KEYS;
    command->shows = true;
    command->filter = *filter;
    if (buffer_append(&command->pattern, "*", 1) == OK && start(command, range, range)) {
        call->client->blocked = true;
        return;
    }
    command_free(command);
    answer_error(&call->answer, ANSWER_FAILED, "out of memory");
}

/* ---- SELECT ---- */

static void on_selected(
    struct bucket_request *select, const struct answer_failure *failure, uint16_t id);

/* False: no memory. */
static bool select_start(struct keyspace_command *command, enum bucket_ask what)
{
    command->select.host = command->client->host;
    command->select.done = on_selected;
    command->select.what = what;
    command->selecting = bucket_request_start(&command->select) == OK;
    return command->selecting;
}

static void on_selected(
    struct bucket_request *select, const struct answer_failure *failure, uint16_t id)
{
    struct keyspace_command *command = command_of_select(select);
    struct op_client *client = command->client;
    struct answer_failure no_memory = answer_failure_of(ANSWER_FAILED, "out of memory");
    if (failure == NULL && id == BUCKET_ABSENT) {
        if (select_start(command, BUCKET_MAKE)) return; /* it was dropped, and is made anew */
        failure = &no_memory;
    }
    /* nobody can say better */
    bool lost = failure != NULL && failure->error == ANSWER_UNAVAILABLE && select->version == 0;
    if (lost && node_bucket_find(client->host->node, bytes_of_text(select->name), &id) == OK)
        failure = NULL;
    struct call call = client_call(client, NULL, 0, NULL);
    size_t before = answer_size(&call.answer);
    if (failure != NULL) {
        answer_error(&call.answer, failure->error, "%s", failure->text);
    } else {
        client->bucket = id;
        client->generation = node_bucket_generation(client->host->node);
        reply_ok(&call);
    }
    command_free(command);
    forward_finish(client, before);
}

void keyspace_select(struct call *call, struct bytes name)
{
    struct keyspace_command *command = command_new(call);
    if (command == NULL) return;
    ASSERT(name.size <= NODE_BUCKET_NAME_MAX);
    memcpy(command->select.name, name.at, name.size);
    uint16_t bucket;
    bool known = node_bucket_find(call->node, name, &bucket) == OK;
    if (select_start(command, known ? BUCKET_FIND : BUCKET_MAKE)) {
        call->client->blocked = true;
        return;
    }
    command_free(command);
    answer_error(&call->answer, ANSWER_FAILED, "out of memory");
}
