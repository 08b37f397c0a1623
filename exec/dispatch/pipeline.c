#include "exec/dispatch/pipeline.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/logger.h"
#include "base/ring.h"
#include "exec/call/crossings.h"
#include "exec/call/hooks.h"
#include "exec/call/stats.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/forward.h"
#include "exec/dispatch/gather.h"
#include "exec/dispatch/op.h"

/* A reply that comes before its turn is kept in memory, so those may not be long: a batch is answered up to
 * REPLIES_MAX, none is sent while so much waits, and what has a longer reply goes alone when everything before it is
 * answered.
 *
 * The node sends a request again until its outcome is known. If it gives up, only reads with no write behind them go
 * once more.
 *
 * All pieces in flight were routed by one layout. When a leader answers NODE_MOVED, nothing more is sent until all
 * lanes are idle, and then the unanswered pieces are routed again, in their order.
 *
 * In a spread bucket, a script or SORT may turn out to need keys of other ranges, and then runs after a gather. It must
 * not see the later commands of its client, so those for other ranges wait behind it. Only a script that has already
 * run without a gather lets them pass, if it can still be sent as FORWARD_OVERTAKEN. */

enum {
    PIECES_MAX = 1024,
    BATCH_MAX = 256 << 10, /* bytes of arguments */
    REPLIES_MAX = 256 << 10,
    HEAD_MAX = 32, /* of a request, before its commands */
    ITEMS_KEPT = 4 << 10, /* of each lane */
    SCRIPTS_KNOWN = 16,
};

/* What a range has sent, for all the pieces it answers. */
struct answers {
    uint32_t users;
    size_t size;
    uint8_t at[];
};

/* A command, or the part that one range has of it. */
struct piece {
    struct gather *gather; /* at the first part of a command over several ranges, NULL elsewhere */
    struct lane *lane; /* NULL: nobody is asked */
    size_t size; /* in lane->items */
    uint32_t script; /* a hash of its name and spread bucket; 0: it is none */
    bool here; /* this node runs it, and says what came of it */
    bool writes;
    bool defines; /* it writes names */
    bool again; /* a read whose outcome was not known the first time */
    struct answers *answers; /* NULL: it is not answered */
    struct bytes reply; /* in there */
};

struct lane {
    struct rpc rpc; /* with `sent` pieces */
    struct pipeline *pipeline;
    struct lane *next;
    struct list_link idle; /* linked at least while it has pieces, and no request under way */
    uint16_t range;
    bool batch; /* it is a FORWARD_BATCH */
    bool alone; /* the oldest piece goes by itself, in its turn, and its reply may be long */
    bool needs_user; /* some piece does, or did since the lane was last empty */
    uint32_t sent, waiting; /* of the pieces that are not answered */
    uint64_t sent_ns; /* by node_awake_ns() */
    uint64_t oldest; /* the first of these is not before this number */
    struct buffer
        items; /* u16 bucket, arguments: of each piece that is not answered, oldest first */
    struct buffer old_items; /* during reroute() */
};

struct pipeline {
    struct waiter waiter;
    RING(struct piece) pieces; /* in the order of the commands */
    struct lane *lanes;
    struct list idle;
    size_t argument_bytes, reply_bytes;
    size_t lane_bytes; /* memory of the lanes */
    uint32_t defining; /* pieces that define, and are not answered */
    uint32_t layouts; /* node_layout_clock() by which the pieces were routed */
    uint32_t known[SCRIPTS_KNOWN]; /* piece.script of the last that have run without a gather */
    uint16_t script_range; /* has pieces that may gather, and are not overtaken; 0: none has */
    bool is_barrier; /* these cannot be overtaken */
    bool moved; /* the pieces are to be routed again */
    bool awaited; /* the client is blocked until all is answered */
    bool refused; /* something was answered without being sent */
    uint64_t dropped; /* pieces so far: the number of the first that is here */
    struct lane *by_range[]; /* NULL: there was nothing for it yet */
};

/* ---- adding ---- */

static void drop_piece(struct pipeline *pipeline);

static void pipeline_end(struct waiter *waiter)
{
    struct pipeline *pipeline = (struct pipeline *)waiter;
    while (pipeline->pieces.count > 0)
        drop_piece(pipeline);
    free(pipeline->pieces.at);
    while (pipeline->lanes != NULL) {
        struct lane *lane = pipeline->lanes;
        pipeline->lanes = lane->next;
        rpc_cancel(&lane->rpc);
        buffer_deinit(&lane->items);
        free(lane);
    }
}

static size_t pipeline_bytes(const struct waiter *waiter)
{
    const struct pipeline *pipeline = (const struct pipeline *)waiter;
    /* arguments are in the lanes, and in the requests that are under way */
    return sizeof *pipeline + pipeline->pieces.capacity * sizeof(struct piece) +
        pipeline->lane_bytes + pipeline->argument_bytes + pipeline->reply_bytes;
}

/* It stays with its client between commands, until that is idle. */
static const struct waiter_kind waits = {.end = pipeline_end, .bytes = pipeline_bytes};

void op_client_trim(struct op_client *client)
{
    if (client->in_flight) return;
    struct pipeline *pipeline = waiter_find(client, &waits);
    ASSERT_IF(pipeline != NULL, pipeline->pieces.count == 0);
    if (pipeline != NULL) waiter_end(&pipeline->waiter);
}

/* Returns the client's, or a new one; NULL: no memory. */
static struct pipeline *pipeline_of(struct op_client *client)
{
    struct pipeline *pipeline = waiter_find(client, &waits);
    if (pipeline == NULL) {
        size_t lanes = (node_ranges(client->host->node) + 1) * sizeof(struct lane *);
        pipeline = waiter_new(&waits, sizeof *pipeline + lanes, client->host, client);
        if (pipeline == NULL) return NULL;
        pipeline->lane_bytes = lanes;
    }
    if (pipeline->pieces.count > 0) return pipeline;
    pipeline->layouts = node_layout_clock(client->host->node);
    pipeline->script_range = 0;
    pipeline->is_barrier = false;
    return pipeline;
}

static struct lane *lane_of(struct pipeline *pipeline, uint16_t range)
{
    struct lane **at = &pipeline->by_range[range];
    ASSERT(range >= 1 && range <= node_ranges(pipeline->waiter.host->node));
    if (*at != NULL) return *at;
    *at = calloc(1, sizeof **at);
    if (*at == NULL) return NULL;
    **at = (struct lane){.pipeline = pipeline, .next = pipeline->lanes, .range = range};
    pipeline->lanes = *at;
    pipeline->lane_bytes += sizeof **at;
    return *at;
}

static bool defines(const struct call *call)
{
    uint32_t skipped, both = COMMAND_WRITE | COMMAND_NAMES;
    const struct command *command = command_inner(call->command, call->argc, call->argv, &skipped);
    return command != NULL && (command->flags & both) == both;
}

/* `part` of `gather`, or the whole command. False: no memory. */
static bool add_piece(
    struct pipeline *pipeline, const struct call *call, struct gather *gather, uint32_t part)
{
    uint16_t range = gather == NULL ? call->range : gather_range(gather, part);
    struct lane *lane = lane_of(pipeline, range);
    struct piece *piece = lane == NULL ? NULL : RING_ADD(&pipeline->pieces);
    if (piece == NULL) return false;
    size_t before = buffer_view(&lane->items).size, capacity = lane->items.capacity;
    codec_put_u16(&lane->items, call->bucket | forward_flags(call));
    if (gather == NULL) {
        forward_put_arguments(&lane->items, call->argc, call->argv);
    } else {
        gather_put_arguments(gather, part, call, &lane->items);
    }
    *piece = (struct piece){.gather = part == 0 ? gather : NULL,
        .lane = lane,
        .size = buffer_view(&lane->items).size - before,
        .writes = command_has(call->command, COMMAND_WRITE),
        .defines = defines(call)};
    pipeline->defining += piece->defines;
    lane->needs_user = (lane->needs_user && lane->waiting > 0) || command_needs_user(call->command);
    if (lane->waiting++ == 0) lane->oldest = pipeline->dropped + pipeline->pieces.count - 1;
    if (!lane->rpc.active && !list_is_linked(&lane->idle))
        list_append(&pipeline->idle, &lane->idle);
    pipeline->argument_bytes += piece->size;
    pipeline->lane_bytes += lane->items.capacity - capacity; /* it never shrinks here */
    return !lane->items.failed;
}

static bool add_parts(struct pipeline *pipeline, struct call *call)
{
    call->is_part = stats_are_sent(call->host);
    struct gather *gather = gather_new(call);
    if (gather == NULL) return false;
    if (command_has(call->command, COMMAND_WRITE))
        crossings_of(call->host, call->bucket)->split_writes++;
    size_t before = pipeline->pieces.count;
    if (!add_piece(pipeline, call, gather, 0)) {
        if (pipeline->pieces.count == before) free(gather); /* else the piece has it */
        return false;
    }
    for (uint32_t part = 1; part < gather_parts(gather); part++) {
        if (!add_piece(pipeline, call, gather, part)) return false;
    }
    return true;
}

static void give_up(struct op_client *client)
{
    log_error("no memory for a client's pipelined commands, so it was disconnected; check the "
              "machine's free memory",
        "client=%s", client->address);
    /* from now on there may be half a command here: nothing more is sent or answered, whenever the door ends it */
    client->closing = true;
    client->door->give_up(client);
}

/* For one more command behind those that are in flight. */
static bool has_room(const struct pipeline *pipeline, size_t size)
{
    const struct op_client *client = pipeline->waiter.client;
    uint64_t bytes = pipeline->argument_bytes + size;
    return pipeline->pieces.count < PIECES_MAX && bytes <= PIPELINE_BYTES_MAX && !pipeline->moved &&
        pipeline->layouts == node_layout_clock(client->host->node) &&
        !client_is_greedy(client, bytes);
}

static bool is_known(const struct pipeline *pipeline, uint32_t script)
{
    for (size_t i = 0; i < SCRIPTS_KNOWN; i++) {
        if (pipeline->known[i] == script) return true;
    }
    return false;
}

/* Notes whether the call, which is the last piece, may gather its bucket at the leader. */
static void note_script(struct pipeline *pipeline, const struct call *call)
{
    uint32_t at;
    struct piece *piece = RING_LAST(&pipeline->pieces);
    const struct command *command = command_inner(call->command, call->argc, call->argv, &at);
    if (command == NULL || node_bucket_range(call->node, call->bucket) != 0) return;
    if (command_has(command, COMMAND_SCRIPT))
        piece->script = (uint32_t)hash64(call->bucket, call->argv[at + 1]) | 1;
    bool sorts = call_sorts_across_slots(call);
    if ((piece->script == 0 && !sorts) || node_level(call->node) < LEVEL_REGROUP) return;
    pipeline->script_range = call->range;
    pipeline->is_barrier |= sorts || !is_known(pipeline, piece->script);
}

/* Lets a command for another range pass the scripts of `script_range`, which are in the last pieces. False: it must
 * wait for them. */
static bool overtake(struct pipeline *pipeline)
{
    struct lane *lane = pipeline->by_range[pipeline->script_range];
    size_t end = lane->items.size;
    if (pipeline->is_barrier) return false;
    for (size_t i = pipeline->pieces.count; i-- > 0 && end > lane->items.head;) {
        const struct piece *piece = RING_AT(&pipeline->pieces, i);
        if (piece->lane != lane && piece->answers == NULL) break;
        if (piece->answers != NULL) continue;
        uint8_t *bucket = lane->items.at + (end -= piece->size);
        store_u16(bucket, load_u16(bucket) | FORWARD_OVERTAKEN);
    }
    pipeline->script_range = 0;
    return true;
}

bool pipeline_add(struct call *call)
{
    struct op_client *client = call->client;
    ASSERT(!client->multi.is_open && !client->blocked);
    struct pipeline *pipeline = pipeline_of(client);
    if (pipeline != NULL && pipeline->pieces.count > 0) {
        bool passes_script = pipeline->script_range != 0 && pipeline->script_range != call->range;
        if (!has_room(pipeline, call->size) || (passes_script && !overtake(pipeline))) return false;
    }
    client->in_flight = true;
    if (pipeline == NULL ||
        !(call->range != 0 ? add_piece(pipeline, call, NULL, 0) : add_parts(pipeline, call))) {
        give_up(client);
    } else if (command_needs_user(call->command)) {
        note_script(pipeline, call);
    }
    return true;
}

/* A copy with one user; NULL: no memory. */
static struct answers *answers_new(struct pipeline *pipeline, struct bytes reply)
{
    struct answers *answers = malloc(sizeof *answers + reply.size);
    if (answers == NULL) return NULL;
    *answers = (struct answers){.users = 1, .size = reply.size};
    progress_copy(answers->at, reply.at, reply.size);
    pipeline->reply_bytes += reply.size;
    return answers;
}

static void answers_leave(struct pipeline *pipeline, struct answers *answers)
{
    if (answers == NULL || --answers->users > 0) return;
    ASSERT(pipeline->reply_bytes >= answers->size);
    pipeline->reply_bytes -= answers->size;
    free(answers);
}

static struct answers *error_answers(
    struct pipeline *pipeline, enum answer_error error, const char *text)
{
    struct buffer out = {0};
    struct answer reply = {.format = resp_format(pipeline->waiter.client->dialect), .out = &out};
    answer_error(&reply, error, "%s", text);
    struct answers *answers = answers_new(pipeline, buffer_view(&out));
    buffer_deinit(&out);
    return answers;
}

void pipeline_add_error(struct op_client *client, enum answer_error error, const char *text)
{
    struct pipeline *pipeline = waiter_find(client, &waits);
    ASSERT(client->in_flight);
    struct answers *answers = error_answers(pipeline, error, text);
    struct piece *piece = answers == NULL ? NULL : RING_ADD(&pipeline->pieces);
    if (piece == NULL) {
        answers_leave(pipeline, answers);
        give_up(client);
        return;
    }
    *piece = (struct piece){.answers = answers, .reply = bytes_of(answers->at, answers->size)};
}

bool pipeline_defines(const struct op_client *client)
{
    const struct pipeline *pipeline = waiter_find(client, &waits);
    return pipeline != NULL && pipeline->defining > 0;
}

void pipeline_await(struct op_client *client)
{
    struct pipeline *pipeline = waiter_find(client, &waits);
    ASSERT(client->in_flight);
    if (pipeline != NULL) pipeline->awaited = true; /* else there was no memory, and it closes */
    client_block(client);
}

/* ---- answers ---- */

/* Answers the first command, which has so many parts. */
static void answer_first(struct pipeline *pipeline, uint32_t parts)
{
    struct gather *gather = RING_FIRST(&pipeline->pieces)->gather;
    if (gather == NULL) {
        struct answer answer = client_answer(pipeline->waiter.client);
        forward_take_answer(
            &answer, client_unwrap(pipeline->waiter.client, RING_FIRST(&pipeline->pieces)->reply));
        return;
    }
    struct call call = client_call(pipeline->waiter.client, NULL, 0, NULL);
    struct bytes *replies = malloc(parts * sizeof *replies);
    if (replies == NULL) {
        call.answer.out->failed = true;
        return;
    }
    for (uint32_t i = 0; i < parts; i++)
        replies[i] = RING_AT(&pipeline->pieces, i)->reply;
    gather_answer(gather, replies, &call);
    free(replies);
}

static void drop_piece(struct pipeline *pipeline)
{
    struct piece *piece = RING_FIRST(&pipeline->pieces);
    free(piece->gather);
    answers_leave(pipeline, piece->answers);
    RING_DROP(&pipeline->pieces);
    pipeline->dropped++;
}

/* Gives the client what is next in order and there. */
static void deliver(struct pipeline *pipeline)
{
    struct op_client *client = pipeline->waiter.client;
    while (pipeline->pieces.count > 0) {
        const struct gather *gather = RING_FIRST(&pipeline->pieces)->gather;
        uint32_t parts = gather == NULL ? 1 : gather_parts(gather);
        for (uint32_t i = 0; i < parts; i++) {
            if (RING_AT(&pipeline->pieces, i)->answers == NULL) return;
        }
        bool here = RING_FIRST(&pipeline->pieces)->here;
        size_t before = client->out->size - client->out->head;
        answer_first(pipeline, parts);
        for (uint32_t i = 0; i < parts; i++)
            drop_piece(pipeline);
        if (here)
            client->door->answered(client, before, 0);
        else
            client_relay(client, before);
    }
}

/* The lane's oldest piece that is not answered; *at_out: where it is. */
static struct piece *oldest(struct pipeline *pipeline, const struct lane *lane, size_t *at_out)
{
    size_t first = lane->oldest > pipeline->dropped ? lane->oldest - pipeline->dropped : 0;
    for (size_t i = first > *at_out ? first : *at_out; i < pipeline->pieces.count; i++) {
        struct piece *piece = RING_AT(&pipeline->pieces, i);
        if (piece->lane != lane || piece->answers != NULL) continue;
        *at_out = i;
        return piece;
    }
    UNREACHABLE();
}

/* `reply`, among `answers`, is that to the lane's oldest piece. The search for the next one starts from `*at`. */
static void answer(struct lane *lane, size_t *at, struct answers *answers, struct bytes reply)
{
    struct pipeline *pipeline = lane->pipeline;
    struct piece *piece = oldest(pipeline, lane, at);
    size_t capacity = lane->items.capacity;
    ASSERT_IF(piece->defines, pipeline->defining > 0);
    ASSERT(lane->waiting > 0 && pipeline->argument_bytes >= piece->size);
    if (piece->script != 0 && !is_known(pipeline, piece->script) &&
        !bytes_have_prefix(reply, bytes_of_text("-"))) {
        memmove(
            pipeline->known + 1, pipeline->known, sizeof pipeline->known - sizeof piece->script);
        pipeline->known[0] = piece->script;
    }
    lane->oldest = pipeline->dropped + *at + 1;
    piece->answers = answers;
    piece->reply = reply;
    answers->users++;
    pipeline->argument_bytes -= piece->size;
    pipeline->defining -= piece->defines;
    buffer_consume(&lane->items, piece->size);
    if (--lane->waiting == 0) buffer_reset(&lane->items, ITEMS_KEPT);
    pipeline->lane_bytes -= capacity - lane->items.capacity;
}

/* How many of those that were sent there are up to the last one that writes. */
static uint32_t sent_until_write(const struct lane *lane)
{
    uint32_t count = 0;
    size_t at = 0;
    for (uint32_t i = 0; i < lane->sent; i++, at++) {
        bool writes = oldest(lane->pipeline, lane, &at)->writes;
        if (writes) count = i + 1;
    }
    return count;
}

static struct answers *error_of(struct pipeline *pipeline, enum node_outcome outcome, bool writes)
{
    const char *text;
    enum answer_error error = rpc_outcome_error(outcome, writes, &text);
    return error_answers(pipeline, error, text);
}

/* What became of those that were sent is not known, or nobody could be asked. Reads go again, but not those in front of
 * a write: if that was applied, they would show what the client has written after them. When the deadline is over, it
 * is so for all that wait for the range: else they would wait for as long again, one behind the other. */
static void take_failure(struct lane *lane, enum node_outcome outcome)
{
    struct pipeline *pipeline = lane->pipeline;
    const struct op_host *host = pipeline->waiter.client->host;
    bool late = outcome == NODE_UNAVAILABLE ||
        node_awake_ns(host->node) - lane->sent_ns >= host->deadline_ns;
    uint32_t count = late ? lane->waiting : sent_until_write(lane);
    ASSERT(count <= lane->waiting);
    struct answers *sent_write = error_of(pipeline, outcome, true);
    struct answers *other = error_of(pipeline, NODE_UNAVAILABLE, false);
    size_t at = 0;
    if (sent_write == NULL || other == NULL) {
        give_up(pipeline->waiter.client);
        count = 0;
    }
    for (uint32_t i = 0; i < count; i++) {
        bool unsure = i < lane->sent && oldest(pipeline, lane, &at)->writes;
        struct answers *error = unsure ? sent_write : other;
        answer(lane, &at, error, bytes_of(error->at, error->size));
    }
    for (uint32_t i = count; i < lane->sent; i++, at++)
        oldest(pipeline, lane, &at)->again = true;
    answers_leave(pipeline, sent_write);
    answers_leave(pipeline, other);
    lane->alone = false;
}

/* A batch is answered as far as it went: the others go again. */
static void take_batch(struct lane *lane, struct answers *answers)
{
    struct codec_reader reader = {.rest = bytes_of(answers->at, answers->size)};
    bool done = codec_get_u8(&reader) == FORWARD_DONE;
    uint32_t answered = done ? codec_get_u32(&reader) : 0;
    size_t at = 0;
    if (answered > lane->sent) answered = 0;
    for (uint32_t i = 0; i < answered; i++) {
        struct bytes reply = codec_get_text(&reader);
        answer(lane, &at, answers, reply);
    }
    lane->alone = answered == 0;
}

static void send_waiting(struct pipeline *pipeline);

/* What follows from new answers. */
static void go_on(struct pipeline *pipeline)
{
    struct op_client *client = pipeline->waiter.client;
    do {
        pipeline->refused = false;
        deliver(pipeline);
        send_waiting(pipeline);
    } while (pipeline->refused);
    if (pipeline->pieces.count > 0) return;
    ASSERT(pipeline->argument_bytes == 0 && pipeline->reply_bytes == 0 && pipeline->defining == 0);
    client->in_flight = false;
    if (!pipeline->awaited) return;
    pipeline->awaited = false;
    client_unblock(client);
}

static struct answers *too_long_answers(struct pipeline *pipeline)
{
    struct buffer error = {0};
    struct call call = client_call(pipeline->waiter.client, NULL, 0, NULL);
    call.answer.out = &error;
    call_refuse_long(&call, 0);
    struct answers *answers = answers_new(pipeline, buffer_view(&error));
    buffer_deinit(&error);
    return answers;
}

static void take_reply(struct lane *lane, const struct rpc_reply *result)
{
    struct pipeline *pipeline = lane->pipeline;
    const struct piece *first = RING_FIRST(&pipeline->pieces);
    struct bytes reply = result->reader.rest;
    bool is_too_long = !lane->batch && rpc_reply_is_too_long(result);
    /* go_on() delivers it before the RPC's memory is freed, so it needs no copy */
    bool is_next = !lane->batch && !is_too_long && first->lane == lane && first->gather == NULL;
    struct answers *answers = is_too_long
        ? too_long_answers(pipeline)
        : answers_new(pipeline, is_next ? bytes_of(NULL, 0) : reply);
    if (answers == NULL) {
        give_up(lane->pipeline->waiter.client);
    } else if (lane->batch) {
        take_batch(lane, answers);
    } else {
        size_t at = 0;
        ASSERT(lane->sent == 1);
        answer(lane, &at, answers, is_next ? reply : bytes_of(answers->at, answers->size));
        lane->alone = false;
    }
    answers_leave(lane->pipeline, answers);
}

static void on_done(void *ctx, struct rpc_reply *reply)
{
    struct lane *lane = ctx;
    struct pipeline *pipeline = lane->pipeline;
    if (!lane->rpc.request.read_only) op_client_writes(pipeline->waiter.client);
    ASSERT(lane->sent > 0 && lane->sent <= lane->waiting);
    list_append(&pipeline->idle, &lane->idle);
    if (reply->outcome == NODE_REPLIED) {
        take_reply(lane, reply);
    } else if (reply->outcome == NODE_MOVED) {
        pipeline->moved = true;
    } else {
        take_failure(lane, reply->outcome);
    }
    lane->sent = 0;
    /* if it closes for lack of memory, the last command may not have all its parts */
    if (!pipeline->waiter.client->closing) go_on(pipeline);
}

/* ---- answered here ---- */

bool pipeline_takes(const struct op_client *client, size_t size)
{
    const struct pipeline *pipeline = waiter_find(client, &waits);
    if (pipeline == NULL || pipeline->pieces.count == 0) return true;
    return pipeline->reply_bytes <= REPLIES_MAX && has_room(pipeline, size) &&
        !client_is_crowded(pipeline->waiter.client);
}

bool pipeline_reserve(struct op_client *client, size_t size, uint64_t *place_out)
{
    struct pipeline *pipeline = pipeline_of(client);
    struct piece *piece = pipeline == NULL ? NULL : RING_ADD(&pipeline->pieces);
    if (piece == NULL) return false;
    *piece = (struct piece){.here = true, .size = size};
    pipeline->argument_bytes += size;
    client->in_flight = true;
    *place_out = pipeline->dropped + pipeline->pieces.count - 1;
    return true;
}

void pipeline_reply(struct op_client *client, uint64_t place, struct bytes reply)
{
    struct pipeline *pipeline = waiter_find(client, &waits);
    ASSERT(place >= pipeline->dropped && place - pipeline->dropped < pipeline->pieces.count);
    struct piece *piece = RING_AT(&pipeline->pieces, place - pipeline->dropped);
    ASSERT(piece->here && piece->answers == NULL);
    pipeline->argument_bytes -= piece->size;
    piece->answers = answers_new(pipeline, reply);
    if (piece->answers == NULL) {
        give_up(client);
        return;
    }
    piece->reply = bytes_of(piece->answers->at, piece->answers->size);
    go_on(pipeline);
}

/* ---- after a change of layouts ---- */

/* Adds an unanswered piece of the old queue again. `is_part`: of a command that was cut. False: no memory. */
static bool add_again(struct pipeline *pipeline, struct piece *old, bool is_part)
{
    struct codec_reader reader = {.rest = buffer_view(&old->lane->old_items)};
    struct forward_arguments arguments = {0};
    uint16_t bucket = codec_get_u16(&reader), range;
    uint64_t probe_ns = 0;
    if (!forward_get_arguments(&reader, &arguments)) return false;
    const struct command *command = command_resolve(arguments.argc, arguments.argv, NULL);
    struct call call =
        client_call(pipeline->waiter.client, command, arguments.argc, arguments.argv);
    call.bucket = bucket % FORWARD_LOWEST_FLAG;
    call.is_part = (bucket & FORWARD_PART) != 0;
    bool was_spread = node_bucket_range(call.node, call.bucket) == 0 &&
        pipeline->layouts < node_bucket_switched(call.node, call.bucket);
    call.overtaken = (bucket & FORWARD_OVERTAKEN) != 0 || was_spread;
    call.scripts_ns = &probe_ns;
    bool found = command_range(call.node, call.bucket, command, call.argc, call.argv, &range);
    if (range == 0 && command_has(command, COMMAND_SCRIPT)) range = command->hooks->probe(&call);
    bool is_lost = range == 0 && call.answer.error != ANSWER_SOUND; /* this node lacks the script */
    if (is_lost) pipeline_add_error(call.client, ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
    pipeline->refused |= is_lost;
    /* a command that cannot be cut gets CROSSSLOT from its old leader */
    call.range = found && range != 0 ? range : old->lane->range;
    bool cuts =
        !found && !is_part && command_has(command, COMMAND_SPREADS) && gather_is_complete(&call);
    bool added =
        is_lost || (cuts ? add_parts(pipeline, &call) : add_piece(pipeline, &call, NULL, 0));
    if (added && is_part) {
        RING_LAST(&pipeline->pieces)->gather = old->gather;
        old->gather = NULL;
    }
    forward_arguments_deinit(&arguments);
    old->lane->old_items.head += old->size;
    return added;
}

/* False: no memory. */
static bool reroute(struct pipeline *pipeline)
{
    __typeof__(pipeline->pieces) old = pipeline->pieces;
    uint32_t parts_left = 0;
    bool added = true;
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next) {
        pipeline->lane_bytes -= lane->items.capacity;
        lane->old_items = lane->items;
        lane->items = (struct buffer){0};
        lane->waiting = 0;
        lane->alone = false;
    }
    memset(&pipeline->pieces, 0, sizeof pipeline->pieces);
    pipeline->argument_bytes = pipeline->defining = 0;
    pipeline->moved = false;
    for (size_t i = 0; i < old.count; i++) {
        struct piece *piece = RING_AT(&old, i);
        if (piece->gather != NULL) parts_left = gather_parts(piece->gather);
        if (piece->answers == NULL) {
            added = added && add_again(pipeline, piece, parts_left > 0);
            free(piece->gather);
        } else if (added && (added = RING_ROOM(&pipeline->pieces, 1))) {
            piece->lane = NULL;
            *RING_ADD(&pipeline->pieces) = *piece;
        } else {
            free(piece->gather);
            answers_leave(pipeline, piece->answers);
        }
        parts_left -= parts_left > 0;
    }
    for (struct lane *lane = pipeline->lanes; lane != NULL; lane = lane->next)
        buffer_deinit(&lane->old_items);
    free(old.at);
    pipeline->layouts = node_layout_clock(pipeline->waiter.host->node);
    return added;
}

static bool is_idle(const struct pipeline *pipeline)
{
    for (size_t i = 0; i < pipeline->pieces.count; i++) {
        const struct piece *piece = RING_AT(&pipeline->pieces, i);
        if (piece->answers == NULL && (piece->here || piece->lane->rpc.active)) return false;
    }
    return true;
}

/* ---- sending ---- */

/* Marks those of the lane's pieces that go together, from `first` on; returns the size of their arguments. */
static size_t choose(struct lane *lane, size_t first, bool *writes_out)
{
    struct pipeline *pipeline = lane->pipeline;
    bool again = RING_AT(&pipeline->pieces, first)->again;
    size_t bytes = 0;
    lane->sent = 0;
    *writes_out = false;
    for (size_t i = first; i < pipeline->pieces.count && lane->sent < lane->waiting; i++) {
        struct piece *piece = RING_AT(&pipeline->pieces, i);
        if (piece->lane != lane) continue;
        bool joins = !lane->alone && piece->again == again && bytes + piece->size <= BATCH_MAX;
        if (lane->sent > 0 && !joins) break;
        bytes += piece->size;
        *writes_out = *writes_out || piece->writes;
        lane->sent++;
    }
    return bytes;
}

/* Appends the request with what goes next. */
static void write_request(
    struct lane *lane, size_t first, bool is_next, struct buffer *body, bool *writes_out)
{
    const struct op_client *client = lane->pipeline->waiter.client;
    size_t bytes = choose(lane, first, writes_out);
    ASSERT(lane->sent > 0 && bytes <= buffer_view(&lane->items).size);
    /* what the client has written here, and is not yet committed, it shall see */
    bool pending = client->awaits_own && node_serves(client->host->node, lane->range);
    if (is_next && lane->sent == 1) lane->alone = true;
    lane->batch = !lane->alone || (pending && !*writes_out);
    (void)buffer_reserve(body, HEAD_MAX + bytes);
    stats_ask(body, client->host);
    if (lane->needs_user) exec_hooks.put_user(body, client);
    lane->rpc.may_publish = lane->needs_user; /* all scripts do */
    if (lane->rpc.may_publish) exec_hooks.put_mark(body, client->host);
    forward_put_signed(body, client->author, lane->batch ? FORWARD_BATCH : FORWARD_COMMAND);
    codec_put_u8(body, (uint8_t)client->dialect);
    if (lane->batch) {
        uint8_t flags = (uint8_t)((*writes_out ? FORWARD_BATCH_WRITES : 0) |
            (pending ? FORWARD_BATCH_PENDING : 0));
        codec_put_u8(body, flags);
        codec_put_u32(body, lane->alone ? UINT32_MAX : REPLIES_MAX);
        codec_put_u32(body, lane->sent);
    }
    if (buffer_append(body, lane->items.at + lane->items.head, bytes) != OK) body->failed = true;
}

/* Answers what was to be sent. */
static void refuse(struct lane *lane, struct answers *answers)
{
    struct pipeline *pipeline = lane->pipeline;
    size_t at = 0;
    if (answers == NULL) {
        give_up(pipeline->waiter.client);
        return;
    }
    for (; lane->sent > 0; lane->sent--)
        answer(lane, &at, answers, bytes_of(answers->at, answers->size));
    answers_leave(pipeline, answers);
    pipeline->refused = true;
}

static void send_lane(struct lane *lane)
{
    struct pipeline *pipeline = lane->pipeline;
    struct op_client *client = pipeline->waiter.client;
    struct op_host *host = client->host;
    struct buffer body = {0};
    size_t first = 0, answered = 0;
    bool writes;
    ASSERT(!lane->rpc.active && lane->waiting > 0);
    (void)oldest(pipeline, lane, &first);
    while (answered < first && RING_AT(&pipeline->pieces, answered)->answers != NULL)
        answered++;
    bool is_next = answered == first;
    if (!is_next &&
        (lane->alone || pipeline->reply_bytes > REPLIES_MAX ||
            client_is_greedy(client, pipeline->reply_bytes)))
        return;
    write_request(lane, first, is_next, &body, &writes);
    pipeline->is_barrier |= lane->range == pipeline->script_range;
    if (answered > 0 && lane->alone && !writes &&
        pipeline->reply_bytes > host->answer_max(host->ctx)) {
        /* the other parts of the same command have brought too much already */
        refuse(lane, too_long_answers(pipeline));
    } else {
        struct rpc_options options = {.range = lane->range,
            .retry = writes ? RPC_DEDUPLICATED : RPC_IDEMPOTENT,
            .done = on_done,
            .ctx = lane,
            .client = client,
            .generations_old = node_bucket_generation(host->node) - client->generation,
            .layouts_old = node_layout_clock(host->node) - pipeline->layouts};
        enum err err = rpc_start(&lane->rpc, host, options, &body);
        lane->sent_ns = node_awake_ns(host->node);
        if (err != OK) {
            const char *text;
            enum answer_error error = rpc_start_error(err, &text);
            refuse(lane, error_answers(pipeline, error, text));
        }
    }
    buffer_deinit(&body);
}

static void send_waiting(struct pipeline *pipeline)
{
    /* who does not take its replies gets no more of them */
    if (pipeline->pieces.count == 0 || client_is_crowded(pipeline->waiter.client)) return;
    if (pipeline->moved && !is_idle(pipeline)) return;
    if (pipeline->moved && !reroute(pipeline)) {
        give_up(pipeline->waiter.client);
        return;
    }
    LIST_EACH (&pipeline->idle, struct lane, idle, lane) {
        if (lane->waiting > 0) send_lane(lane);
        if (lane->rpc.active || lane->waiting == 0) list_remove(&lane->idle);
    }
}

void op_client_flush(struct op_client *client)
{
    if (!client->in_flight || client->closing) return;
    struct pipeline *pipeline = waiter_find(client, &waits);
    ASSERT(pipeline != NULL);
    send_waiting(pipeline);
    if (pipeline->refused) go_on(pipeline);
}
