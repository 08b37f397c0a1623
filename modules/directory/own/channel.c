#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/txn/txn.h"
#include "modules/directory/own/internal.h"

/* Messages from range to range, each taken once and in order, whatever becomes of leaders and connections.
 *
 * What a range has to say to another is stored with the change that makes it say so, under the next number of that
 * lane. The range's leader sends what is committed, and again until the other has it; the other takes a message only
 * if its number is the next one, and notes that in the transaction that takes it. What it has taken is removed here a
 * moment later. All is data of the two ranges, so it does not matter who leads them.
 *
 *   o u16 to, u64 number     a message (modules/directory/own/record.h)
 *   n u16 to                 u64: the newest number given
 *   i u16 from               u64: the newest number taken
 *
 * CHANNEL  u16 from, u64 number of the first, u32 n, n * text    ->  u8 result, u64 the newest number taken */

enum {
    BATCH_BYTES = 1 << 20,
    BATCH_COUNT = 256,
    AGAIN_MS = 50,
    TRIM_MS = 100,
    TRIM_COUNT = 512,
    SUSPECT_MS = 3000, /* who does not answer for so long is suspected */
};

struct lane {
    struct own *own;
    struct list_link link;
    struct table_link by_ends;
    uint16_t from, to;
    bool active; /* `request` is under way */
    uint64_t last, taken, trimmed; /* numbers: given here; taken there; removed here */
    uint64_t again_ns; /* not before */
    uint64_t silent_ns; /* since when something waits to be taken; 0: nothing does */
    uint64_t trim_ns; /* since when something waits to be removed; 0: nothing does */
    struct node_request request;
};

enum err channel_get_number(
    struct node *node, uint16_t range, struct bytes key, uint64_t *number_out)
{
    struct value value;
    *number_out = 0;
    enum err err = node_get_in(node, NODE_PENDING, range, OWN_LANE_BUCKET, key, &value);
    if (err == ERR_NOT_FOUND) return OK;
    if (err == OK && value.bytes.size != sizeof(uint64_t)) err = ERR_CORRUPT;
    if (err == OK) *number_out = load_u64(value.bytes.at);
    return err;
}

enum err channel_put_number(struct node *node, uint16_t range, struct bytes key, uint64_t number)
{
    uint8_t stored[8];
    store_u64(stored, number);
    struct value value = {.bytes = bytes_of(stored, sizeof stored)};
    return node_put_value(node, range, OWN_LANE_BUCKET, key, &value) ? OK : ERR_NOMEM;
}

void channel_send(struct step *step, uint16_t to, const struct own_message *message)
{
    uint8_t given_at[OWN_LANE_KEY_SIZE], at[OWN_LANE_KEY_SIZE];
    struct bytes given = own_lane_key(given_at, OWN_LANE_GIVEN, to, 0);
    uint64_t number = 0;
    if (step->err != OK) return;
    ASSERT(to != step->range);
    step->err = channel_get_number(step->node, step->range, given, &number);
    struct own_message written = *message;
    written.generation = node_bucket_generation(step->node);
    buffer_reset(&step->message, SIZE_MAX);
    own_put_message(&step->message, &written);
    if (step->message.failed || !ARRAY_ROOM(&step->ends, 1)) step_fail(step, ERR_NOMEM);
    step_put(step, OWN_LANE_BUCKET, own_lane_key(at, OWN_LANE_MESSAGE, to, number + 1),
        &(struct value){.bytes = buffer_view(&step->message)});
    if (step->err != OK) return;
    step->ends.at[step->ends.count++] = (struct lane_end){.to = to, .last = number + 1};
    step->err = channel_put_number(step->node, step->range, given, number + 1);
}

/* ---- lanes of ranges that are led here ---- */

static uint64_t lane_hash(uint16_t from, uint16_t to)
{
    return (uint64_t)from << 16 | to;
}

/* NULL: no memory. */
static struct lane *lane_of(struct own *own, uint16_t from, uint16_t to)
{
    uint64_t hash = lane_hash(from, to); /* no two have the same */
    struct table_link *link = table_find(&own->lanes_by_ends, hash);
    if (link != NULL) return CONTAINER_OF(link, struct lane, by_ends);
    struct lane *lane = calloc(1, sizeof *lane);
    if (lane == NULL || !table_insert(&own->lanes_by_ends, &lane->by_ends, hash)) {
        free(lane);
        return NULL;
    }
    lane->own = own;
    lane->from = from;
    lane->to = to;
    list_prepend(&own->lanes, &lane->link);
    return lane;
}

static void lane_free(struct lane *lane)
{
    ASSERT(lane->link.list == &lane->own->lanes);
    if (lane->active) node_request_cancel(lane->own->node, &lane->request);
    table_remove(&lane->own->lanes_by_ends, &lane->by_ends);
    list_remove(&lane->link);
    free(lane);
}

void channel_note(struct own *own, uint16_t from, const struct lane_end *end)
{
    if (end->last == 0) return; /* no message has this number, whatever a stored key says */
    struct lane *lane = lane_of(own, from, end->to);
    if (lane == NULL) {
        own->terms[from] = 0; /* without memory: the range is looked at anew */
        return;
    }
    bool first = lane->last == 0 || end->last <= lane->trimmed;
    if (first) lane->taken = lane->trimmed = end->last - 1;
    if (end->last > lane->last) lane->last = end->last;
    ASSERT(lane->trimmed <= lane->taken && lane->taken <= lane->last);
}

static bool find_message(void *ctx, struct bytes key, const struct value *value)
{
    struct own *own = ctx;
    (void)value;
    struct lane_end end;
    if (own_lane_key_kind(key, &end.to, &end.last) == OWN_LANE_MESSAGE)
        channel_note(own, own->step.range, &end);
    return true;
}

void channel_begin(struct own *own, uint16_t range)
{
    ASSERT(!own->step.has_vertex && !own->step.has_home); /* the walk borrows the step's range */
    struct node_position position = {.only_range = range};
    bool done = false;
    own->step.range = range;
    enum err err = OK;
    while (!done && err == OK)
        err = node_walk(own->node, NODE_PENDING, OWN_LANE_BUCKET, &position, BATCH_COUNT, &done,
            find_message, own);
    if (err != OK) own->terms[range] = 0;
}

void channel_end(struct own *own, uint16_t range)
{
    ASSERT(own->terms[range] == 0); /* else its lanes would not be looked for again */
    LIST_EACH (&own->lanes, struct lane, link, lane) {
        if (lane->from == range) lane_free(lane);
    }
}

void channel_free(struct own *own)
{
    LIST_EACH (&own->lanes, struct lane, link, lane)
        lane_free(lane);
    ASSERT(own->lanes_by_ends.count == 0);
    table_deinit(&own->lanes_by_ends);
}

/* ---- sending ---- */

static void on_taken(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct lane *lane = request->ctx;
    struct codec_reader reader = {.rest = reply};
    ASSERT(lane->active && request == &lane->request);
    lane->active = false;
    bool done = outcome == NODE_REPLIED && codec_get_u8(&reader) == FORWARD_DONE;
    uint64_t taken = done ? codec_get_u64(&reader) : 0;
    bool sense = done && !reader.failed && taken >= lane->trimmed && taken <= lane->last;
    if (!sense || taken <= lane->taken)
        lane->again_ns = lane->own->now_ns + (uint64_t)AGAIN_MS * 1000000;
    if (!sense) return;
    lane->taken = taken;
    lane->silent_ns = taken == lane->last ? 0 : lane->own->now_ns;
    if (lane->trim_ns == 0) lane->trim_ns = lane->own->now_ns;
}

static enum err get_message(const struct lane *lane, uint64_t number, struct value *value_out)
{
    ASSERT(number > lane->taken && number <= lane->last);
    uint8_t at[OWN_LANE_KEY_SIZE];
    struct bytes key = own_lane_key(at, OWN_LANE_MESSAGE, lane->to, number);
    return node_get_in(
        lane->own->node, NODE_COMMITTED, lane->from, OWN_LANE_BUCKET, key, value_out);
}

/* What is committed and not taken yet, as far as it goes together; returns how many. */
static uint32_t gather(const struct lane *lane, struct buffer *body)
{
    uint32_t count = 0;
    forward_put_head(body, FORWARD_CHANNEL);
    codec_put_u16(body, lane->from);
    codec_put_u64(body, lane->taken + 1);
    size_t place = body->size;
    codec_put_u32(body, 0);
    while (lane->taken + count < lane->last && count < BATCH_COUNT && !body->failed) {
        struct value value;
        enum err err = get_message(lane, lane->taken + 1 + count, &value);
        if (err != OK || (count > 0 && body->size + value.bytes.size > BATCH_BYTES)) break;
        codec_put_text(body, value.bytes);
        count++;
    }
    if (!body->failed) store_u32(body->at + place, count);
    return body->failed ? 0 : count;
}

static void send(struct lane *lane)
{
    ASSERT(!lane->active); /* the node has its request */
    struct buffer body = {0};
    if (gather(lane, &body) > 0) {
        /* it may be evaluated twice */
        lane->request = (struct node_request){.done = on_taken, .ctx = lane, .read_only = true};
        lane->active =
            node_request_start(lane->own->node, &lane->request, lane->to, buffer_view(&body)) == OK;
        if (!lane->active) lane->again_ns = lane->own->now_ns + (uint64_t)AGAIN_MS * 1000000;
        if (lane->silent_ns == 0) lane->silent_ns = lane->own->now_ns;
    }
    buffer_deinit(&body);
}

/* ---- removing ---- */

/* One transaction for all lanes of a range. */
static void trim(struct own *own, uint16_t range)
{
    uint8_t at[OWN_LANE_KEY_SIZE];
    uint32_t count = 0;
    if (!node_serves(own->node, range) ||
        node_admit_removal(own->node, TRIM_COUNT * (OWN_LANE_KEY_SIZE + 32)) != OK)
        return;
    node_txn_begin(own->node);
    LIST_EACH (&own->lanes, struct lane, link, lane) {
        if (lane->from != range) continue;
        ASSERT(lane->trimmed <= lane->taken); /* only what was taken is removed */
        while (lane->trimmed < lane->taken && count < TRIM_COUNT &&
            node_delete_in(own->node, range, OWN_LANE_BUCKET,
                own_lane_key(at, OWN_LANE_MESSAGE, lane->to, lane->trimmed + 1))) {
            lane->trimmed++;
            count++;
        }
        if (lane->trimmed == lane->taken) lane->trim_ns = 0;
    }
    (void)node_txn_commit(own->node);
}

/* ---- ranges that do not answer ---- */

/* The homes of the objects that wait for it are told. */
static void suspect(struct lane *lane)
{
    struct own *own = lane->own;
    struct step *step;
    enum { SUSPECTS = 64 };
    lane->silent_ns = own->now_ns;
    if (step_begin(own, lane->from, SUSPECTS * KEY_SIZE_SHORT, &step) != OK) return;
    for (uint64_t i = 1; i <= SUSPECTS && lane->taken + i <= lane->last; i++) {
        struct value value;
        struct own_message message;
        if (get_message(lane, lane->taken + i, &value) != OK ||
            own_get_message(value.bytes, &message) != OK || message.kind != OWN_MESSAGE_CORE ||
            node_bucket_state(own->node, message.bucket, message.generation) != NODE_BUCKET_THERE)
            continue;
        uint16_t home = node_range_of(own->node, NODE_SPREAD, message.tag);
        if (home == lane->to) continue;
        step_turn_to(step, &(struct own_object){message.bucket, message.tag});
        step_tell_home(step, home, OWN_MESSAGE_SUSPECT);
    }
    (void)!step_end(step, NULL); /* else it is suspected later */
}

/* ---- turns ---- */

void channel_turn(struct own *own)
{
    ASSERT(own->lanes.count == own->lanes_by_ends.count);
    LIST_EACH (&own->lanes, struct lane, link, lane) {
        if (!lane->active && lane->taken < lane->last && own->now_ns >= lane->again_ns) send(lane);
        if (lane->silent_ns != 0 &&
            node_was_delayed_by(own->node, node_range_leader(own->node, lane->to)))
            lane->silent_ns = own->now_ns;
        if (lane->silent_ns != 0 && own->now_ns - lane->silent_ns > SUSPECT_MS * UINT64_C(1000000))
            suspect(lane);
        if (lane->trim_ns != 0 && own->now_ns - lane->trim_ns > TRIM_MS * UINT64_C(1000000))
            trim(own, lane->from);
        if (!lane->active && lane->trimmed >= lane->last) lane_free(lane);
    }
}

void channel_check(const struct own *own)
{
    LIST_EACH (&own->lanes, struct lane, link, lane) {
        ASSERT(lane->from != lane->to && lane->to > 0 && lane->to <= node_ranges(own->node));
        ASSERT(table_find(&own->lanes_by_ends, lane_hash(lane->from, lane->to)) == &lane->by_ends);
        ASSERT(lane->trimmed <= lane->taken && lane->taken <= lane->last);
        /* a timer runs for all that waits: for an answer, and to be removed */
        ASSERT_IF(lane->active, lane->silent_ns != 0);
        ASSERT_IF(lane->trimmed < lane->taken, lane->trim_ns != 0);
        ASSERT(lane->silent_ns <= own->now_ns && lane->trim_ns <= own->now_ns);
    }
}

bool own_receive(struct own *own, struct codec_reader *reader, struct node_execution *execution)
{
    uint8_t at[OWN_LANE_KEY_SIZE];
    struct node *node = own->node;
    struct step *step;
    uint16_t from = codec_get_u16(reader);
    uint64_t number = codec_get_u64(reader), taken;
    uint32_t count = codec_get_u32(reader);
    struct bytes key = own_lane_key(at, OWN_LANE_TAKEN, from, 0);
    enum err err = step_begin(own, execution->range, execution->body.size, &step);
    if (err != OK) return false;
    step->err = channel_get_number(node, execution->range, key, &taken);
    uint64_t before = taken;
    for (uint32_t i = 0; i < count && step->err == OK; i++, number++) {
        struct own_message message;
        struct bytes text = codec_get_text(reader);
        if (number != taken + 1) continue;
        step->err = own_get_message(text, &message);
        if (step->err != OK) break;
        enum node_bucket_state state =
            node_bucket_state(node, message.bucket, message.generation);
        if (state == NODE_BUCKET_UNHEARD) step->err = ERR_AGAIN;
        if (state == NODE_BUCKET_THERE &&
            node_bucket_settings(node, message.bucket)->mode == BUCKET_DIRECTORY) {
            step_turn_to(step, &(struct own_object){message.bucket, message.tag});
            step_take(step, &message);
        }
        taken = number;
    }
    if (step->err == OK && taken > before)
        step->err = channel_put_number(node, execution->range, key, taken);
    err = step_end(step, &execution->ticket);
    if (err == ERR_AGAIN) return false;
    if (err != OK) {
        forward_put_failure(execution->reply, ANSWER_DAMAGED, err_text(err));
        return true;
    }
    if (execution->ticket == 0)
        execution->ticket = node_read_ticket(node, execution->range, NODE_PENDING);
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u64(execution->reply, taken);
    return true;
}
