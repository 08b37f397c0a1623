#include "modules/changefeed/changefeed.h"

#include <stdlib.h>

#include "base/crc32c.h"
#include "base/units.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/level.h"
#include "exec/call/mode.h"
#include "exec/call/rpc.h"
#include "exec/call/strings.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/scatter.h"
#include "modules/acl/sight.h"
#include "modules/changefeed/tail.h"

/* A changefeed is a place in each range, and only ever takes a batch that begins at or before its place there: so
 * nothing is left out, and what is before the place is skipped. Batches come from the node's tail. While the tail does
 * not reach back to some place, the feed asks for them itself, one at a time and the oldest first, so that all ranges
 * are read at about the same part of the log.
 *
 * Each range logs its own part of a flush. A range that has come to a clear is held there while the others go on; when
 * all are held, there is one event for all, and it is true whichever flush each clear is a part of. If some range does
 * not come, the flush was done in part. That no event can say, and the feed is reset. */

enum { LOOK_MS = 250, PAUSE_MS = 20, QUIET_MS = 2000 };

enum stage {
    STAGE_ASKS, /* where the ranges are now */
    STAGE_PAUSES, /* before it asks that again */
    STAGE_BEGINS, /* its start or reset is to be told */
    STAGE_RUNS,
    STAGE_OVER,
};

struct feed_range {
    struct place behind_clear; /* index 0: it is not held */
    int64_t time_ms; /* how far its own requests have got */
};

struct changefeed {
    struct waiter waiter;
    struct tail_reader reader;
    struct changefeed_request request;
    uint32_t generation; /* of request.bucket */
    enum stage stage;
    bool awaited; /* changefeed_next() has said false */
    bool revoked; /* the user has lost the permission to watch some or all of the keys */
    bool told; /* there has been an event */
    uint64_t told_ns;
    struct answer_failure failure;
    struct position position;
    struct buffer text; /* of the position */
    struct feed_range *ranges; /* like position.places */

    struct scatter scatter;
    bool resumes; /* the position is the client's */
    const char *reset; /* why it begins anew; NULL: it does not */
    uint64_t table; /* the newest that a leader knows */

    uint64_t batch; /* the tail's next one; */
    size_t offset; /* so much of it, or of `reply`, is done */
    bool in_tail; /* no range is behind it */

    struct rpc own; /* for a range that is behind */
    uint16_t own_range;
    bool asks_copy;
    uint64_t paused_until_ns, failing_since_ns;
    struct buffer reply;
    struct changes_reply replied; /* from.index 0: there is none */

    uint32_t held;
    uint64_t held_since_ns;
    uint8_t prefix[];
};

const char *change_name(const struct change *change)
{
    return change->kind == CHANGE_PUT ? "put" : change->kind == CHANGE_DELETE ? "delete" : "clear";
}

static uint64_t now_of(const struct changefeed *feed)
{
    return op_turn_ns(feed->request.host);
}

static void sleep_for(struct changefeed *feed, uint64_t time_ms)
{
    waiter_sleep(&feed->waiter, now_of(feed) + time_ms * MILLISECOND, AWAITS_NOTHING);
}

static uint32_t cluster_of(const struct node *node)
{
    const char *id = node_cluster_id(node);
    return crc32c(0, id, strlen(id));
}

static void look(struct changefeed *feed);

/* ---- beginning ---- */

/* Why the position is not of these keys, as they are spread now; NULL: it is. */
static const char *misfit(const struct changefeed *feed)
{
    const struct node *node = feed->request.host->node;
    const struct position *position = &feed->position;
    struct range_run ranges = scatter_ranges(node, feed->request.bucket);
    if (position->cluster != cluster_of(node)) return "the position is from another cluster";
    if (position->bucket != feed->request.bucket ||
        node_bucket_state(node, position->bucket, position->generation) != NODE_BUCKET_THERE)
        return "the position is from another bucket";
    if (position->first != ranges.first || position->count != ranges.last - ranges.first + 1 ||
        position->switched != node_bucket_switched(node, position->bucket))
        return "the bucket's keys are in other ranges now";
    return NULL;
}

static void ask_now(struct scatter_slot *slot, struct buffer *body)
{
    const struct changefeed *feed = CONTAINER_OF(slot->scatter, struct changefeed, scatter);
    changes_put_request(body, &(struct changes_request){.bucket = CHANGE_ALL_BUCKETS});
    changes_put_mark(body, feed->request.bucket, feed->request.prefix);
}

static bool take_now(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct changefeed *feed = CONTAINER_OF(slot->scatter, struct changefeed, scatter);
    struct changes_reply reply;
    reader->failed = !changes_get_reply(reader->rest, &reply);
    if (reader->failed) return true;
    slot->scatter->host->wake(slot->scatter->host->ctx); /* the next range may be led here */
    if (reply.table > feed->table) feed->table = reply.table;
    struct place *place = &feed->position.places[slot->range - slot->scatter->first];
    if (!feed->resumes) {
        *place = reply.to;
    } else if (misfit(feed) == NULL && slot->scatter->first == feed->position.first &&
        place_is_before(reply.to, *place)) {
        feed->reset = "the position is ahead of all that was written";
    }
    return true;
}

static void cancel_own(struct changefeed *feed)
{
    rpc_cancel(&feed->own);
    buffer_deinit(&feed->reply);
    feed->replied = (struct changes_reply){0};
    feed->asks_copy = feed->in_tail = false;
    feed->failing_since_ns = 0;
}

static void begin_anew(struct changefeed *feed, const char *reason)
{
    cancel_own(feed);
    memset(feed->ranges, 0, node_ranges(feed->request.host->node) * sizeof *feed->ranges);
    feed->held = 0;
    feed->reset = reason;
    feed->resumes = false;
    feed->stage = STAGE_PAUSES;
    sleep_for(feed, 0);
    feed->request.host->wake(feed->request.host->ctx);
}

static void on_now(struct scatter *scatter, const struct answer_failure *failure)
{
    struct changefeed *feed = CONTAINER_OF(scatter, struct changefeed, scatter);
    const struct op_host *host = feed->request.host;
    bool behind = !node_has_table(host->node, feed->table);
    bool late = now_of(feed) - feed->told_ns > host->deadline_ns;
    if (!feed->told && (failure != NULL || (behind && late))) {
        feed->failure = answer_failure_of(ANSWER_UNAVAILABLE, "not every range can be reached");
        feed->stage = STAGE_OVER;
        feed->request.ready(feed->request.ctx);
    } else if (failure != NULL || behind) {
        feed->stage = STAGE_PAUSES;
        sleep_for(feed, PAUSE_MS);
    } else if (feed->resumes && (feed->reset != NULL || misfit(feed) != NULL)) {
        begin_anew(feed, feed->reset != NULL ? feed->reset : misfit(feed));
    } else {
        feed->stage = STAGE_BEGINS;
        look(feed);
    }
}

static void begin(struct changefeed *feed)
{
    struct op_host *host = feed->request.host;
    struct range_run ranges = scatter_ranges(host->node, feed->request.bucket);
    if (!feed->resumes) {
        feed->position = (struct position){.cluster = cluster_of(host->node),
            .bucket = feed->request.bucket,
            .generation = feed->generation,
            .switched = node_bucket_switched(host->node, feed->request.bucket),
            .first = ranges.first,
            .count = (uint16_t)(ranges.last - ranges.first + 1),
            .is_marked = node_level(host->node) >= LEVEL_FEED_VALUES,
            .places = feed->position.places};
    }
    feed->scatter = (struct scatter){.host = host,
        .first = ranges.first,
        .last = ranges.last,
        .ask = ask_now,
        .take = take_now,
        .done = on_now};
    feed->stage = scatter_start(&feed->scatter) == OK ? STAGE_ASKS : STAGE_PAUSES;
    host->wake(host->ctx);
}

/* ---- ranges that are behind the tail ---- */

static void note_failing(struct changefeed *feed)
{
    if (feed->failing_since_ns == 0) feed->failing_since_ns = now_of(feed);
}

static void on_own_reply(void *ctx, struct rpc_reply *result)
{
    struct changefeed *feed = ctx;
    struct bytes bytes = result->reader.rest;
    uint32_t i = feed->own_range - feed->position.first;
    struct changes_reply reply;
    bool was_copy = feed->asks_copy;
    if (result->outcome != NODE_REPLIED ||
        buffer_append(&feed->reply, bytes.at, bytes.size) != OK ||
        !changes_get_done(buffer_view(&feed->reply), &reply) ||
        place_is_before(feed->position.places[i], reply.from)) {
        buffer_deinit(&feed->reply);
        note_failing(feed);
        feed->paused_until_ns = now_of(feed) + PAUSE_MS * MILLISECOND;
        return;
    }
    if (!place_is_before(reply.from, reply.to)) {
        buffer_deinit(&feed->reply);
        /* A leader that got the range as a snapshot lacks what this node's own replica may have. */
        feed->asks_copy = was_copy || reply.found != CHANGES_SOME;
        if (was_copy && reply.found != CHANGES_SOME)
            begin_anew(feed, "the changes since the position are not kept any more");
    } else {
        feed->replied = reply;
        feed->offset = 0;
        feed->asks_copy = false;
        if (reply.time_ms != 0) feed->ranges[i].time_ms = reply.time_ms;
    }
    feed->failing_since_ns = 0;
    look(feed);
}

static void ask_own(struct changefeed *feed, uint16_t range)
{
    struct op_host *host = feed->request.host;
    struct place to = tail_span(host, range).to;
    struct buffer body = {0};
    changes_put_request(&body,
        &(struct changes_request){.from = feed->position.places[range - feed->position.first],
            .last = to.effect == 0 ? to.index - 1 : to.index, /* the tail vouches for the table */
            .bucket = feed->request.bucket,
            .values = true,
            .prefix = feed->request.prefix});
    feed->own_range = range;
    struct rpc_options options = {
        .range = range, .done = on_own_reply, .ctx = feed, .copy = feed->asks_copy};
    if (rpc_start(&feed->own, host, options, &body) != OK) note_failing(feed);
    host->wake(host->ctx);
}

/* The one that is furthest behind; 0: none is. */
static uint16_t range_behind(const struct changefeed *feed)
{
    const struct position *position = &feed->position;
    const struct feed_range *oldest = NULL;
    for (uint32_t i = 0; i < position->count; i++) {
        const struct feed_range *range = &feed->ranges[i];
        struct place kept = tail_span(feed->request.host, (uint16_t)(position->first + i)).from;
        if (range->behind_clear.index != 0 || !place_is_before(position->places[i], kept)) continue;
        if (oldest == NULL || range->time_ms < oldest->time_ms) oldest = range;
    }
    return oldest == NULL ? 0 : (uint16_t)(position->first + (oldest - feed->ranges));
}

/* ---- the next change ---- */

/* Where a change was found that is not taken yet. */
struct found {
    struct change change;
    uint32_t which; /* of the ranges */
    size_t offset; /* behind it */
};

static bool is_for(const struct changefeed *feed, const struct change *change)
{
    const struct changefeed_request *request = &feed->request;
    if (!change_concerns(change, request->bucket, request->prefix)) return false;
    if (request->client == NULL || change->kind == CHANGE_CLEAR) return true;
    struct sight sight = sight_of(request->client, request->command, request->bucket);
    return sight_has_key(&sight, change->key);
}

static bool is_allowed(const struct changefeed *feed)
{
    const struct changefeed_request *request = &feed->request;
    if (request->client == NULL || client_may_all(request->client)) return true;
    struct sight sight = sight_of(request->client, request->command, request->bucket);
    return sight_is_open(&sight);
}

/* Skips what is not for this feed. False: the batch is done. */
static bool find_in(struct changefeed *feed, uint32_t which, struct bytes changes, struct place to,
    struct found *found)
{
    struct place *place = &feed->position.places[which];
    struct feed_range *range = &feed->ranges[which];
    struct bytes rest = bytes_skip(changes, feed->offset);
    while (range->behind_clear.index == 0 && place_is_before(*place, to)) {
        if (!change_next(&rest, &found->change)) {
            *place = to;
        } else if (place_is_before(found->change.place, *place) || !is_for(feed, &found->change)) {
            feed->offset = changes.size - rest.size;
        } else if (found->change.kind == CHANGE_CLEAR) {
            range->behind_clear = change_behind(&found->change);
            if (feed->held++ == 0) feed->held_since_ns = now_of(feed);
        } else {
            found->which = which;
            found->offset = changes.size - rest.size;
            return true;
        }
    }
    feed->offset = 0;
    return false;
}

/* False: there is none, or the feed is not `in_tail` any more. */
static bool find_in_tail(struct changefeed *feed, struct found *found)
{
    const struct op_host *host = feed->request.host;
    const struct batch *batch;
    feed->in_tail = feed->batch >= tail_oldest(host);
    for (; feed->in_tail && (batch = tail_batch(host, feed->batch)) != NULL; feed->batch++) {
        uint32_t which = (uint32_t)batch->range - feed->position.first;
        if (which >= feed->position.count || feed->ranges[which].behind_clear.index != 0) continue;
        feed->in_tail = !place_is_before(feed->position.places[which], batch->from);
        if (feed->in_tail &&
            find_in(feed, which, bytes_of(batch->changes, batch->size), batch->to, found))
            return true;
    }
    return false;
}

/* Goes on up to the next put or delete, but does not take it. */
static bool find(struct changefeed *feed, struct found *found)
{
    const struct changes_reply *replied = &feed->replied;
    if (replied->from.index != 0) {
        if (find_in(feed, (uint32_t)feed->own_range - feed->position.first, replied->changes,
                replied->to, found))
            return true;
        cancel_own(feed);
    }
    while (!feed->own.active && now_of(feed) >= feed->paused_until_ns) {
        if (!feed->in_tail) {
            uint16_t range = feed->asks_copy ? feed->own_range : range_behind(feed);
            if (range != 0) {
                ask_own(feed, range);
                return false;
            }
            feed->batch = tail_oldest(feed->request.host);
            feed->offset = 0;
        }
        if (find_in_tail(feed, found)) return true;
        if (feed->in_tail) break;
    }
    return false;
}

/* ---- the next event ---- */

static bool is_stalled(const struct changefeed *feed)
{
    const struct op_host *host = feed->request.host;
    if (feed->stage != STAGE_RUNS) return true;
    if (node_bucket_access(host->node, feed->request.bucket) == NODE_ACCESS_OVERDUE) return true;
    if (feed->failing_since_ns != 0 && now_of(feed) - feed->failing_since_ns > host->deadline_ns)
        return true;
    for (uint32_t i = 0; i < feed->position.count; i++) {
        if (tail_span(host, (uint16_t)(feed->position.first + i)).stalled) return true;
    }
    return false;
}

/* It has seen all that there is, and some ranges have not come to the clear that others are held at. */
static bool waits_in_vain(const struct changefeed *feed)
{
    return feed->held > 0 && feed->in_tail &&
        now_of(feed) - feed->held_since_ns > tail_patience_ns(feed->request.host) &&
        !is_stalled(feed);
}

static bool is_dropped(const struct changefeed *feed)
{
    return node_bucket_state(feed->request.host->node, feed->request.bucket, feed->generation) ==
        NODE_BUCKET_GONE;
}

/* No mark covered the key of this put: the position is of another prefix, or older than the leader's WAL. */
static bool lacks_value(const struct changefeed *feed, const struct change *change)
{
    return change->type == PAGED_STRING && feed->position.is_marked &&
        string_size_in_header(feed->request.host, change->value) <= VALUE_SIZE_MAX;
}

/* False: there is none now. Nothing is taken. */
static bool peek(struct changefeed *feed, enum event_kind *kind_out, struct found *found)
{
    const struct node *node = feed->request.host->node;
    uint16_t bucket = feed->request.bucket;
    if (feed->stage == STAGE_OVER) return false;
    *kind_out = EVENT_END;
    if (is_dropped(feed) || feed->revoked) return true;
    *kind_out = feed->reset != NULL ? EVENT_RESET : EVENT_START;
    if (feed->stage == STAGE_BEGINS) return true;
    bool has_moved = feed->position.switched != node_bucket_switched(node, bucket) ||
        (feed->position.count > 1 && node_bucket_range(node, bucket) != 0);
    if (feed->stage == STAGE_RUNS && has_moved) begin_anew(feed, misfit(feed));
    /* a bucket that is closed here may have switched already, and the logs then have changes of its new layout */
    if (feed->stage == STAGE_RUNS && node_bucket_access(node, bucket) == NODE_ACCESS_OPEN) {
        *kind_out = EVENT_CHANGE;
        if (find(feed, found)) {
            if (!lacks_value(feed, &found->change)) return true;
            if (feed->in_tail) { /* the tail did not ask for this value, but the store may still have it */
                feed->in_tail = false;
                ask_own(feed, (uint16_t)(feed->position.first + found->which));
            } else {
                begin_anew(feed, "the values since the position were not kept for this prefix");
            }
            return false;
        }
        found->change = (struct change){.kind = CHANGE_CLEAR, .key = feed->request.prefix};
        if (feed->held == feed->position.count) return true;
        if (feed->held > 0 && node_is_delayed(node)) feed->held_since_ns = now_of(feed);
        if (waits_in_vain(feed)) begin_anew(feed, "the bucket was emptied in part");
    }
    uint64_t quiet_ns =
        feed->stage == STAGE_RUNS ? QUIET_MS * MILLISECOND : tail_patience_ns(feed->request.host);
    if (!feed->told || now_of(feed) - feed->told_ns < quiet_ns) return false;
    *kind_out = is_stalled(feed) ? EVENT_STALLED : EVENT_PROGRESS;
    return true;
}

static void take_change(struct changefeed *feed, const struct found *found)
{
    struct position *position = &feed->position;
    if (found->change.kind != CHANGE_CLEAR) {
        position->places[found->which] = change_behind(&found->change);
        feed->offset = found->offset;
        return;
    }
    for (uint32_t i = 0; i < position->count; i++) {
        position->places[i] = feed->ranges[i].behind_clear;
        feed->ranges[i].behind_clear = (struct place){0};
    }
    feed->held = 0;
    feed->in_tail = false; /* it has passed what came behind the clears */
}

bool changefeed_next(struct changefeed *feed, struct changefeed_event *event_out)
{
    struct changefeed_event event = {0};
    struct found found;
    /* room for the text is made first: what is taken has to be told */
    buffer_reset(&feed->text, SIZE_MAX);
    feed->awaited = buffer_reserve(&feed->text, position_size_max(feed->position.count)) == NULL ||
        !peek(feed, &event.kind, &found);
    if (feed->awaited) return false;
    switch (event.kind) {
    case EVENT_START:
    case EVENT_RESET:
        event.reason = feed->reset;
        feed->reset = NULL;
        feed->stage = STAGE_RUNS;
        break;
    case EVENT_CHANGE:
        event.change = found.change;
        event.version = found.change.place.index +
            node_bucket_settings(feed->request.host->node, feed->request.bucket)
                ->layout.version_base;
        take_change(feed, &found);
        break;
    case EVENT_PROGRESS:
        break;
    case EVENT_STALLED:
        event.reason = "not every range can be reached; its changes will follow";
        break;
    case EVENT_END:
        event.reason =
            is_dropped(feed) ? "the bucket was dropped" : "the user may not watch any more";
        waiter_end(&feed->waiter);
        break;
    }
    if (feed->stage == STAGE_RUNS) position_write(&feed->text, &feed->position);
    event.position = buffer_view(&feed->text);
    feed->told = true;
    feed->told_ns = now_of(feed);
    *event_out = event;
    return true;
}

/* ---- its life ---- */

/* For a client that waits, it goes on by itself until there is something to tell. */
static void look(struct changefeed *feed)
{
    enum event_kind kind;
    struct found found;
    if (!feed->awaited || !peek(feed, &kind, &found)) return;
    feed->awaited = false;
    feed->request.ready(feed->request.ctx);
}

static void on_moved(struct tail_reader *reader)
{
    look(CONTAINER_OF(reader, struct changefeed, reader));
}

static void on_wake(struct waiter *waiter)
{
    struct changefeed *feed = (struct changefeed *)waiter;
    sleep_for(feed, LOOK_MS);
    if (feed->stage == STAGE_PAUSES) begin(feed);
    look(feed);
}

static void on_end(struct waiter *waiter)
{
    struct changefeed *feed = (struct changefeed *)waiter;
    tail_leave(&feed->reader);
    scatter_cancel(&feed->scatter);
    cancel_own(feed);
    feed->stage = STAGE_OVER;
}

/* Keys that the user may not read are skipped, so any change in which keys those are leaves the client's copy wrong. */
static void on_review(struct waiter *waiter, const struct acl_user *before)
{
    struct changefeed *feed = (struct changefeed *)waiter;
    const struct changefeed_request *request = &feed->request;
    const struct acl_user *now = request->client->user->acl;
    uint32_t place = command_place(request->command);
    struct acl_scope scope = {.place = &place,
        .bucket = sight_bucket(request->host->node, request->bucket),
        .prefix = request->prefix};
    if (!is_allowed(feed) || !acl_reads_all_of(now, before, &scope)) {
        feed->revoked = true;
    } else if (feed->told && !acl_reads_all_of(before, now, &scope)) {
        feed->reset = "the user may read more of the keys now";
        if (feed->stage == STAGE_RUNS) feed->stage = STAGE_BEGINS;
    } else {
        return;
    }
    sleep_for(feed, 0);
    request->host->wake(request->host->ctx);
}

static struct changefeed *refuse(struct changefeed *feed, enum answer_error error, const char *text,
    struct answer_failure *failure_out)
{
    changefeed_close(feed);
    *failure_out = answer_failure_of(error, text);
    return NULL;
}

struct changefeed *changefeed_open(
    const struct changefeed_request *request, struct answer_failure *failure_out)
{
    static const struct waiter_kind waits = {.end = on_end, .wake = on_wake, .review = on_review};
    struct op_host *host = request->host;
    struct node *node = host->node;
    if (!bucket_has(node, request->bucket, MODE_CHANGEFEED)) {
        return refuse(NULL, ANSWER_NOT_IN_MODE,
            "only a bucket of mode leader has a log of its changes to watch", failure_out);
    }
    if (!node_knows_level(node)) return refuse(NULL, ANSWER_AGAIN, JUST_STARTED_TEXT, failure_out);
    if (node_level(node) < LEVEL_PROGRAMS) {
        return refuse(NULL, ANSWER_WRONG,
            "changes cannot be watched until all nodes run the new version", failure_out);
    }
    struct changefeed *feed = calloc(1, sizeof *feed + request->prefix.size);
    if (feed == NULL) return refuse(NULL, ANSWER_FAILED, "out of memory", failure_out);
    if (request->prefix.size > 0) memcpy(feed->prefix, request->prefix.at, request->prefix.size);
    feed->request = *request;
    feed->request.prefix.at = feed->prefix;
    feed->request.from = (struct bytes){0};
    feed->generation = node_bucket_generation(node);
    feed->awaited = true;
    feed->told_ns = now_of(feed);
    feed->reader = (struct tail_reader){.reads_batches = true,
        .bucket = request->bucket,
        .prefix = feed->request.prefix,
        .moved = on_moved};
    feed->position.places = calloc(node_ranges(node), sizeof *feed->position.places);
    feed->ranges = calloc(node_ranges(node), sizeof *feed->ranges);
    if (feed->position.places == NULL || feed->ranges == NULL)
        return refuse(feed, ANSWER_FAILED, "out of memory", failure_out);
    feed->resumes = request->from.size > 0;
    if (feed->resumes && !position_read(request->from, node_ranges(node), &feed->position)) {
        return refuse(feed, ANSWER_BAD_CONDITION,
            "this is not a valid position: give the id of an event, unchanged", failure_out);
    }
    if (!tail_join(host, &feed->reader))
        return refuse(feed, ANSWER_FAILED, "out of memory", failure_out);
    feed->revoked = !is_allowed(feed);
    waiter_add(&feed->waiter, &waits, host, request->client);
    sleep_for(feed, LOOK_MS);
    begin(feed);
    return feed;
}

const struct answer_failure *changefeed_failure(const struct changefeed *feed)
{
    return feed->failure.error == ANSWER_SOUND ? NULL : &feed->failure;
}

size_t changefeed_bytes(const struct changefeed *feed)
{
    size_t each = sizeof *feed->ranges + sizeof *feed->position.places;
    return sizeof *feed + feed->request.prefix.size + feed->reply.capacity + feed->text.capacity +
        feed->position.count * each;
}

void changefeed_close(struct changefeed *feed)
{
    if (feed == NULL) return;
    waiter_end(&feed->waiter);
    buffer_deinit(&feed->text);
    free(feed->position.places);
    free(feed->ranges);
    free(feed);
}
