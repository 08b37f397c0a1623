#include "commands/elements.h"
#include "commands/families.h"
#include "commands/stream.h"
#include "exec/call/refuse.h"
#include "exec/call/wait.h"

/* XREAD and XREADGROUP: what several streams have behind an id each, or waiting for that. */

enum { CLAIMED_MAX = 10000, UPKEEP_MAX = 10000 }; /* for each stream; for each command */

struct source {
    struct collection *stream; /* NULL: the key has taken another type while the command waited */
    struct stream_id behind;
    bool history; /* of a group: the consumer's pending entries, not new ones */
    bool claimed; /* the consumer has got some of the group's pending entries */
    struct stream_group own_group, *group; /* a key that is named twice has one stream and group */
};

struct reading {
    struct call *call;
    bool grouped, no_ack, blocks, has_names, claims;
    struct bytes group_name, consumer_name;
    uint64_t most; /* entries of each stream */
    int64_t timeout_ms;
    int64_t idle_min_ms; /* of the pending entries that it claims */
    int64_t early_ms; /* until the next of these is idle enough; 0: there is none */
    uint32_t upkeep; /* entries that it has put into claim queues, or taken out */
    uint32_t first, count; /* the keys among the arguments; as many ids follow */
    struct source *sources;
    size_t mark; /* where the answer begins */
};

/* ---- arguments ---- */

static bool allows_option(const struct reading *reading, const char *option)
{
    if (reading->grouped) return true;
    return reply_error(reading->call,
        "The %s option is only supported by XREADGROUP. You called XREAD instead.", option);
}

static bool parse_claim(struct reading *reading, struct bytes argument)
{
    struct call *call = reading->call;
    reading->claims = true;
    if (!allows_option(reading, "CLAIM")) return false;
    if (!bytes_integer(argument, &reading->idle_min_ms))
        return refuse(call, "min-idle-time is not an integer or out of range");
    if (reading->idle_min_ms < 0) return refuse(call, "min-idle-time must be a positive integer");
    return stream_level_allows(call, "XREADGROUP with CLAIM");
}

static bool parse_streams(struct reading *reading, uint32_t first)
{
    struct call *call = reading->call;
    reading->first = first;
    reading->count = (call->argc - first) / 2;
    if ((call->argc - first) % 2 == 0) {
        return !reading->grouped || reading->has_names ||
            refuse(call, "Missing GROUP option for XREADGROUP");
    }
    return reply_error(call,
        "Unbalanced '%s' list of streams: for each stream key an ID or '%c' must be specified.",
        call->command->name, reading->grouped ? '>' : '$');
}

static bool parse(struct reading *reading)
{
    struct call *call = reading->call;
    for (uint32_t i = 1; i + 1 < call->argc; i++) {
        struct bytes option = call->argv[i];
        int64_t most;
        if (argument_is(option, "streams")) return parse_streams(reading, i + 1);
        if (argument_is(option, "block")) {
            reading->blocks = true;
            if (!timeout_ms_argument(call, call->argv[++i], &reading->timeout_ms)) return false;
        } else if (argument_is(option, "claim")) {
            if (!parse_claim(reading, call->argv[++i])) return false;
        } else if (argument_is(option, "count")) {
            if (!integer_argument(call, call->argv[++i], &most)) return false;
            reading->most = most > 0 ? (uint64_t)most : UINT64_MAX;
        } else if (argument_is(option, "group") && i + 2 < call->argc) {
            if (!allows_option(reading, "GROUP")) return false;
            reading->has_names = true;
            reading->group_name = call->argv[++i];
            reading->consumer_name = call->argv[++i];
        } else if (argument_is(option, "noack")) {
            if (!allows_option(reading, "NOACK")) return false;
            reading->no_ack = true;
        } else {
            break;
        }
    }
    return refuse_syntax(call);
}

/* ---- the streams ---- */

/* The stream's last id will not do: that entry may have been deleted, and XSETID may have raised the id. */
static struct stream_id before_newest(struct collection *stream)
{
    struct stream_span all = STREAM_ALL;
    struct stream_entry entry;
    if (!stream_take(stream, &all, WALK_BACK | WALK_NO_VALUES, &entry)) return STREAM_ID_MIN;
    (void)stream_id_decrement(&entry.id); /* no entry has the id 0-0 */
    return entry.id;
}

static bool parse_id(const struct reading *reading, struct bytes argument, struct source *source)
{
    struct call *call = reading->call;
    bool newest = argument_is(argument, "+");
    if (argument_is(argument, ">")) {
        return reading->grouped ||
            refuse(call,
                "The > ID can be specified only when calling XREADGROUP using the GROUP <group> "
                "<consumer> option.");
    }
    if (!newest && !argument_is(argument, "$")) {
        if (!id_argument(call, argument, &source->behind)) return false;
        source->history = stream_id_compare(source->behind, STREAM_ID_MAX) != 0;
    } else if (reading->grouped) {
        return reply_error(call,
            "The %c ID is meaningless in the context of XREADGROUP: you want to read the history "
            "of this consumer by specifying a proper ID, or use the > ID to get new messages. The "
            "%c ID would just return an empty result set.",
            argument.at[0], argument.at[0]);
    } else if (source->stream != NULL) {
        source->behind =
            newest ? before_newest(source->stream) : stream_state(source->stream)->last;
    }
    return true;
}

/* The key is no stream, and the command has waited for it. */
static bool is_lost(struct call *call, struct bytes key)
{
    struct value value;
    if (!call_has_waited(call)) return false;
    enum err found = call_look(call, key, &value);
    return found == ERR_NOT_FOUND || (found == OK && value_type(value.flags) != TYPE_STREAM);
}

static bool open_source(const struct reading *reading, struct bytes key, struct source *source)
{
    struct call *call = reading->call;
    if (!reading->grouped && is_lost(call, key)) return true;
    source->stream = call_open(call, key, TYPE_STREAM);
    source->group = &source->own_group;
    if (source->stream == NULL) return false;
    if (!reading->grouped || stream_group_find(source->stream, reading->group_name, source->group))
        return true;
    return answer_error(&call->answer, ANSWER_NO_GROUP,
        "No such key '%.*s' or consumer group '%.*s' in XREADGROUP with GROUP option",
        NAME_SHOWN(key), NAME_SHOWN(reading->group_name));
}

static bool open_sources(struct reading *reading)
{
    struct call *call = reading->call;
    const struct bytes *keys = &call->argv[reading->first];
    struct distinct distinct;
    if (!distinct_init(&distinct, call, reading->count)) return false;
    reading->sources = work_take(call_work(call), reading->count * sizeof *reading->sources);
    uint32_t *firsts = work_take(call_work(call), reading->count * sizeof *firsts);
    if (firsts == NULL) return false;
    for (uint32_t i = 0; i < reading->count; i++) {
        struct source *source = &reading->sources[i];
        uint32_t known = distinct.count, index = distinct_index(&distinct, keys[i]);
        *source = (struct source){0};
        if (index < known) {
            source->stream = reading->sources[firsts[index]].stream;
            source->group = reading->sources[firsts[index]].group;
        } else {
            firsts[index] = i;
            if (!open_source(reading, keys[i], source)) return false;
        }
        if (!parse_id(reading, keys[reading->count + i], source)) return false;
    }
    return true;
}

/* ---- entries: these answer an array, and return how many it has ---- */

/* Who reads a stream comes back for more, so a backlog that is over the limits is given in pieces, not refused. */
static bool wants_more(const struct reading *reading, uint64_t count)
{
    struct call *call = reading->call;
    size_t size = answer_size(&call->answer) - reading->mark;
    if (count == 0) return true;
    return count < reading->most &&
        work_steps(call_work(call)) < (uint64_t)WORK_STEPS_MAX / 4 * 3 &&
        size < call->host->answer_max(call->host->ctx) / 4 * 3;
}

static uint64_t show_new(const struct reading *reading, const struct source *source)
{
    struct stream_span span = stream_span_behind(source->behind);
    struct stream_entry entry;
    uint64_t count = 0;
    size_t array = answer_array_begin(&reading->call->answer);
    for (; wants_more(reading, count) && stream_take(source->stream, &span, 0, &entry); count++)
        reply_entry(reading->call, &entry, 0);
    answer_array_end(&reading->call->answer, array, count);
    return count;
}

/* Answers an entry that a group delivers. With CLAIM, how long it was idle and how often it was delivered follow. */
static void reply_delivered(
    const struct reading *reading, struct stream_entry *entry, int64_t idle_ms, uint64_t deliveries)
{
    reply_entry(reading->call, entry, reading->claims ? 2 : 0);
    if (!reading->claims) return;
    answer_integer(&reading->call->answer, idle_ms);
    answer_integer(&reading->call->answer, (int64_t)deliveries);
}

/* Gives the group a claim queue. A group may have any number of pending entries, so this can take several commands. */
static void fill_queue(struct reading *reading, const struct source *source)
{
    struct stream_group *group = source->group;
    struct stream_span span = {group->queued_end, STREAM_ID_MAX};
    struct stream_pending pending;
    bool more = true;
    if (stream_id_compare(group->queued_end, STREAM_ID_MAX) == 0) return;
    while (reading->upkeep < UPKEEP_MAX &&
        (more = stream_pending_take(
             source->stream, group->number, STREAM_ANY_CONSUMER, &span, 0, &pending))) {
        pending.queued = true;
        stream_pending_put(source->stream, group->number, &pending);
        reading->upkeep++;
    }
    group->queued_end = more ? span.first : STREAM_ID_MAX;
    stream_group_put(source->stream, group);
}

struct candidate {
    struct stream_pending pending;
    struct candidate *next;
};

/* Lists the entries to claim. They are listed first, because claiming one moves it to the end of the queue, where a
 * walk would meet it again. A deleted entry stays pending, as in Redis, but leaves the queue. */
static struct candidate *find_idle(struct reading *reading, const struct source *source)
{
    struct stream_pending pending = {.queued = true};
    struct candidate *first = NULL, **end = &first;
    uint64_t count = 0, group = source->group->number;
    while (count < reading->most && count < CLAIMED_MAX &&
        stream_queue_next(source->stream, group, &pending)) {
        int64_t early_ms = reading->idle_min_ms - ms_since(reading->call, pending.delivered_ms);
        if (early_ms > 0) {
            if (reading->early_ms == 0 || early_ms < reading->early_ms)
                reading->early_ms = early_ms;
            break;
        }
        if (stream_find(source->stream, pending.id, NULL)) {
            *end = work_take(call_work(reading->call), sizeof **end);
            if (*end == NULL) break;
            **end = (struct candidate){.pending = pending};
            end = &(*end)->next;
            count++;
        } else if (reading->upkeep++ < UPKEEP_MAX) {
            struct stream_pending deleted = pending;
            deleted.queued = false;
            stream_pending_put(source->stream, group, &deleted);
        } else {
            break;
        }
    }
    return first;
}

/* Answers items of an array. */
static uint64_t claim_idle(struct reading *reading, const struct source *source, uint64_t consumer)
{
    struct call *call = reading->call;
    struct stream_entry entry;
    uint64_t count = 0;
    fill_queue(reading, source);
    for (struct candidate *at = find_idle(reading, source); at != NULL &&
        wants_more(reading, count) && stream_find(source->stream, at->pending.id, &entry);
        at = at->next, count++) {
        struct stream_pending *pending = &at->pending;
        reply_delivered(
            reading, &entry, ms_since(call, pending->delivered_ms), pending->deliveries);
        pending->consumer = consumer;
        pending->delivered_ms = node_now_ms(call->node);
        count_delivery(pending);
        stream_pending_put(source->stream, source->group->number, pending);
    }
    return count;
}

static uint64_t deliver_new(struct reading *reading, struct source *source, uint64_t consumer)
{
    struct call *call = reading->call;
    size_t array = answer_array_begin(&call->answer);
    uint64_t claimed = reading->claims ? claim_idle(reading, source, consumer) : 0, count = claimed;
    struct stream_span span = stream_span_behind(source->group->last);
    struct stream_pending pending = pending_new(source->group);
    struct stream_entry entry;
    pending.consumer = consumer;
    pending.delivered_ms = node_now_ms(call->node);
    pending.deliveries = 1;
    for (; wants_more(reading, count) && stream_take(source->stream, &span, 0, &entry); count++) {
        pending.id = entry.id;
        if (!reading->no_ack) stream_pending_put(source->stream, source->group->number, &pending);
        reply_delivered(reading, &entry, 0, 0);
    }
    answer_array_end(&call->answer, array, count);
    source->claimed = claimed > 0;
    if (count == claimed) return count;
    stream_group_advance(source->stream, source->group, pending.id);
    stream_group_put(source->stream, source->group);
    return count;
}

static uint64_t deliver_again(
    const struct reading *reading, const struct source *source, uint64_t consumer)
{
    struct call *call = reading->call;
    struct stream_span span = stream_span_behind(source->behind);
    struct stream_pending pending;
    struct stream_entry entry;
    uint64_t count = 0, group = source->group->number;
    size_t array = answer_array_begin(&call->answer);
    for (; wants_more(reading, count) &&
        stream_pending_take(source->stream, group, consumer, &span, 0, &pending);
        count++) {
        if (stream_find(source->stream, pending.id, &entry)) {
            pending.delivered_ms = node_now_ms(call->node);
            count_delivery(&pending);
            stream_pending_put(source->stream, group, &pending);
            reply_entry(call, &entry, 0);
        } else {
            answer_array(&call->answer, 2);
            reply_id(call, pending.id);
            answer_null_array(&call->answer);
        }
    }
    answer_array_end(&call->answer, array, count);
    return count;
}

/* ---- answering ---- */

/* Answers the array of its entries. False: the stream is to be left out. */
static bool serve(struct reading *reading, struct bytes key, struct source *source)
{
    struct call *call = reading->call;
    struct collection *stream = source->stream;
    if (stream == NULL) return false;
    if (!reading->grouped) return show_new(reading, source) > 0;
    uint64_t group = source->group->number;
    struct stream_consumer consumer =
        consumer_arrives(call, key, stream, group, reading->consumer_name);
    uint64_t count = source->history ? deliver_again(reading, source, consumer.number)
                                     : deliver_new(reading, source, consumer.number);
    bool given = source->claimed || (count > 0 && !source->history && !reading->no_ack);
    consumer_leaves(call, stream, group, &consumer, given);
    return count > 0 || source->history;
}

/* A map from keys to entries; where pairs do not nest, an array of arrays of two. False: nothing is answered. */
static bool serve_all(struct reading *reading)
{
    struct answer *answer = &reading->call->answer;
    bool map = answer->format->version >= 3;
    uint64_t served = 0;
    for (uint32_t i = 0; i < reading->count && !call_too_long(reading->call, reading->mark); i++) {
        struct bytes key = reading->call->argv[reading->first + i];
        size_t before = answer_size(answer);
        if (!map) answer_array(answer, 2);
        answer_bytes(answer, key);
        if (serve(reading, key, &reading->sources[i])) {
            served++;
        } else {
            answer_back(answer, before);
        }
    }
    if (served == 0) return false;
    size_t end = answer_size(answer);
    (map ? answer_map : answer_array)(answer, served);
    reply_to_front(reading->call, reading->mark, end);
    return true;
}

/* "$" is what is last now, not when the command is run again. */
static void pin_last_ids(const struct reading *reading)
{
    struct call *call = reading->call;
    for (uint32_t i = 0; i < reading->count; i++) {
        uint32_t index = reading->first + reading->count + i;
        char room[ID_TEXT_MAX];
        if (argument_is(call->argv[index], "$"))
            call_pin(call, index, id_text(reading->sources[i].behind, room));
    }
}

/* As call_wait(). */
static bool wait_for_entries(const struct reading *reading)
{
    return call_wait(reading->call,
        &(struct wait_terms){.first = reading->first,
            .count = reading->count,
            .type = TYPE_STREAM,
            .notices_loss = reading->grouped,
            .group = reading->group_name,
            .variant = reading->claims ? (uint64_t)reading->idle_min_ms + 1 : 0,
            .retry_ms = reading->early_ms,
            .timeout_ms = reading->timeout_ms});
}

static void run_xread(struct call *call)
{
    bool grouped = command_has(call->command, COMMAND_WRITE); /* XREADGROUP */
    struct reading reading = {
        .call = call, .grouped = grouped, .most = UINT64_MAX, .mark = answer_size(&call->answer)};
    if (!parse(&reading) || (call_is_held(call) && wait_for_entries(&reading))) return;
    if (!open_sources(&reading) || serve_all(&reading)) return;
    /* what cannot be read is no reason to wait */
    if (work_error(call_work(call)) != OK) return;
    /* nor are claim queues that are not up to date: the client's next command goes on with them */
    bool waits = reading.blocks && reading.upkeep < UPKEEP_MAX;
    if (waits) pin_last_ids(&reading);
    if (!waits || !wait_for_entries(&reading)) answer_null_array(&call->answer);
}

/* The keys are the first half of what follows STREAMS. */
static bool find_stream_keys(const struct command *command, struct key_list *keys)
{
    (void)command;
    uint32_t at = 1;
    while (at < keys->argc && !argument_is(keys->argv[at], "streams")) {
        /* names may be any word; other options have none, or a number */
        at += argument_is(keys->argv[at], "group") ? 3 : 1;
    }
    if (at + 1 >= keys->argc || (keys->argc - at) % 2 == 0) return false;
    keys->runs[0].first = at + 1;
    keys->runs[0].count = (keys->argc - at) / 2;
    return true;
}

static bool has_block_option(uint32_t argc, const struct bytes *argv)
{
    enum { OPTIONS_END = 11 }; /* BLOCK comes before this position */
    return arguments_have(argc < OPTIONS_END ? argc : OPTIONS_END, argv, 1, "block");
}

const struct command commands_stream_read[] = {
    {"xread", -4, COMMAND_READ | COMMAND_BLOCKS,
        SPECS(KEY_OPTION("STREAMS", 1, READ, .last = -1, .limit = 2)), run_xread,
        "[COUNT count] [BLOCK ms] STREAMS key... id...", "5.0.0",
        "O(log N + entries returned) for each stream",
        "Get the entries of streams after the given ids, or wait for some",
        .kind = KIND_STREAM_READ, .find_keys = find_stream_keys, .may_block = has_block_option},
    {"xreadgroup", -7, COMMAND_WRITE | COMMAND_BLOCKS,
        SPECS(KEY_OPTION("STREAMS", 4, READ_WRITE, .last = -1, .limit = 2)), run_xread,
        "GROUP group consumer [COUNT count] [BLOCK ms] [CLAIM idle-ms] [NOACK] STREAMS key... "
        "id...",
        "5.0.0", "O(log N) for each entry",
        "Get new or pending entries of streams for a consumer of a group, or wait for some",
        .kind = KIND_STREAM_READ, .find_keys = find_stream_keys, .may_block = has_block_option},
    {.name = NULL},
};
