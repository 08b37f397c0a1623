#include "modules/buckets/coordinator.h"

#include <stdlib.h>

#include "base/logger.h"
#include "base/units.h"
#include "exec/dispatch/scatter.h"
#include "modules/buckets/regroup_range.h"

/* A coordinator asks all ranges in rounds, until each has been ready once; then it proposes the next step. It keeps
 * nothing that must survive: the next leader of range 0 reads the step from the bucket's record, and asks again. */

enum {
    CLOSED_MS = 200, /* a longer closing is ended, and the next one gets twice the time */
    CLOSED_MAX_MS = 4000,
    PAUSE_MS = 20, /* after a failure; before a new attempt it doubles up to: */
    PAUSE_MAX_MS = 2000,
    PROGRESS_MS = 1000,
};

struct coordinator {
    struct list_link link;
    struct op_host *host;
    uint16_t bucket;
    uint32_t attempt, closing; /* the phase that the ranges are asked about */
    struct scatter scatter;
    uint64_t closed_ns, pause_ns; /* the limit of the next closing; the wait of the next restart */
    uint64_t reopen_at_ns, ask_at_ns, progress_at_ns;
    /* What the ranges have answered: */
    enum range_state worst;
    uint64_t copied, last_index;
    uint32_t ready_count;
    /* The step that is proposed in each turn, until the record shows it: */
    bool has_decided;
    enum regroup_step step;
    uint64_t number;
    bool ready[]; /* by range */
};

struct coordinators {
    struct list all;
    uint32_t clock_seen; /* node_layout_clock() for which all attempts have one; 0: none do */
};

static struct coordinators *coordinators_of(const struct op_host *host)
{
    return &MODULE_STATE(host, coordinator_module, struct coordinators);
}

static const struct bucket_layout *layout_of(const struct coordinator *coordinator)
{
    return &node_bucket_settings(coordinator->host->node, coordinator->bucket)->layout;
}

/* Each phase ends with one decision:
 *
 *   copying --CLOSE--> closed --SWITCH--> done       both need every range to be ready
 *   closed --REOPEN--> copying
 *   either --RESTART--> copying, or --GIVE_UP--> done */
static bool is_legal(const struct coordinator *coordinator, enum regroup_step step)
{
    bool is_closed = coordinator->closing != 0;
    bool all_ready = coordinator->ready_count == node_ranges(coordinator->host->node);
    switch (step) {
    case REGROUP_CLOSE:
        return !is_closed && all_ready;
    case REGROUP_SWITCH:
        return is_closed && all_ready;
    case REGROUP_REOPEN:
        return is_closed;
    case REGROUP_RESTART:
    case REGROUP_GIVE_UP:
        return true;
    case REGROUP_PROGRESS:
        return false;
    }
    UNREACHABLE();
}

static void decide(struct coordinator *coordinator, enum regroup_step step, uint64_t number)
{
    ASSERT(!coordinator->has_decided && is_legal(coordinator, step));
    scatter_cancel(&coordinator->scatter);
    coordinator->has_decided = true;
    coordinator->step = step;
    coordinator->number = number;
}

static void give_up(struct coordinator *coordinator, enum regroup_failure failure)
{
    log_warn(failure == REGROUP_NO_ROOM
            ? "a layout change was aborted because a disk is full; the bucket stays as it was"
            : "a bucket stays spread, because it is larger than --gather-limit; BUCKET SET name "
              "TOGETHER gathers it anyway",
        "bucket=%s", node_bucket_name(coordinator->host->node, coordinator->bucket));
    decide(coordinator, REGROUP_GIVE_UP, failure);
}

/* ---- a round ---- */

static void ask(struct scatter_slot *slot, struct buffer *body)
{
    const struct coordinator *coordinator =
        CONTAINER_OF(slot->scatter, struct coordinator, scatter);
    forward_put_head(body, FORWARD_REGROUP);
    codec_put_u16(body, coordinator->bucket);
    codec_put_u32(body, coordinator->attempt);
    codec_put_u32(body, coordinator->closing);
}

static bool take(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct coordinator *coordinator = CONTAINER_OF(slot->scatter, struct coordinator, scatter);
    enum range_state state = (enum range_state)codec_get_u8(reader);
    coordinator->copied += codec_get_u64(reader);
    uint64_t index = codec_get_u64(reader);
    /* a key that a source has reported as expired must be so at its target, too */
    node_hear_time(slot->scatter->host->node, (int64_t)codec_get_u64(reader));
    if (state > coordinator->worst) coordinator->worst = state;
    if (index > coordinator->last_index) coordinator->last_index = index;
    if (state == RANGE_READY && !coordinator->ready[slot->range]) {
        coordinator->ready[slot->range] = true;
        coordinator->ready_count++;
        ASSERT(coordinator->ready_count <= node_ranges(coordinator->host->node));
    }
    slot->scatter->host->wake(slot->scatter->host->ctx); /* the next range may be led here */
    return true;
}

static void on_round(struct scatter *scatter, const struct answer_failure *failure)
{
    struct coordinator *coordinator = CONTAINER_OF(scatter, struct coordinator, scatter);
    struct node *node = scatter->host->node;
    const struct bucket_layout *layout = layout_of(coordinator);
    uint64_t now_ns = op_turn_ns(coordinator->host);
    ASSERT(!coordinator->has_decided); /* a decision cancels the round */
    scatter->host->wake(scatter->host->ctx);
    if (layout->attempt != coordinator->attempt) return;
    if (coordinator->worst == RANGE_INDEXED) {
        log_warn("a bucket is not spread, because it has got a search index; drop its indexes, and "
                 "set the layout again",
            "bucket=%s", node_bucket_name(node, coordinator->bucket));
        decide(coordinator, REGROUP_GIVE_UP, REGROUP_NO_FAILURE);
    } else if (coordinator->worst == RANGE_CANCELLED) {
        log_warn("a bucket is not replaced, because the restored keys were flushed, or the restore "
                 "was of another cluster or is a day old",
            "bucket=%s", node_bucket_name(node, coordinator->bucket));
        decide(coordinator, REGROUP_GIVE_UP, REGROUP_NO_FAILURE);
    } else if (coordinator->worst == RANGE_NO_ROOM) {
        give_up(coordinator, REGROUP_NO_ROOM);
    } else if (layout->limit != 0 && coordinator->copied > layout->limit) {
        give_up(coordinator, REGROUP_TOO_LARGE);
    } else if (coordinator->worst == RANGE_LOST) {
        log_info("a layout change restarts, because a range has a new leader or could not continue",
            "bucket=%s", node_bucket_name(node, coordinator->bucket));
        decide(coordinator, REGROUP_RESTART, 0);
        coordinator->ask_at_ns = now_ns + coordinator->pause_ns;
        if (coordinator->pause_ns < PAUSE_MAX_MS * MILLISECOND) coordinator->pause_ns *= 2;
    } else if (coordinator->ready_count == node_ranges(node)) {
        decide(coordinator, coordinator->closing == 0 ? REGROUP_CLOSE : REGROUP_SWITCH,
            coordinator->last_index);
    } else if (failure != NULL) {
        coordinator->ask_at_ns = now_ns + PAUSE_MS * MILLISECOND;
    } else if (coordinator->closing == 0 && now_ns >= coordinator->progress_at_ns) {
        coordinator->progress_at_ns = now_ns + PROGRESS_MS * MILLISECOND;
        (void)node_regroup_step(node, coordinator->bucket, REGROUP_PROGRESS, coordinator->copied);
    }
}

static void start_round(struct coordinator *coordinator)
{
    ASSERT(!coordinator->has_decided && coordinator->scatter.running == 0);
    coordinator->copied = 0;
    coordinator->scatter = (struct scatter){.host = coordinator->host,
        .first = 1,
        .last = (uint16_t)node_ranges(coordinator->host->node),
        .ask = ask,
        .take = take,
        .done = on_round};
    (void)!scatter_start(&coordinator->scatter); /* else in the next turn */
}

/* ---- the steps ---- */

static void begin_phase(struct coordinator *coordinator, uint32_t attempt, uint32_t closing)
{
    ASSERT(attempt != 0 && attempt >= coordinator->attempt);
    scatter_cancel(&coordinator->scatter);
    coordinator->attempt = attempt;
    coordinator->closing = closing;
    coordinator->reopen_at_ns = op_turn_ns(coordinator->host) + coordinator->closed_ns;
    coordinator->worst = RANGE_BUSY;
    coordinator->last_index = coordinator->ready_count = 0;
    coordinator->has_decided = false;
    memset(coordinator->ready, 0, (node_ranges(coordinator->host->node) + 1) * sizeof(bool));
}

static void drive(struct coordinator *coordinator)
{
    struct op_host *host = coordinator->host;
    uint32_t attempt = layout_of(coordinator)->attempt;
    uint32_t closing = node_bucket_closing(host->node, coordinator->bucket);
    uint64_t now_ns = op_turn_ns(coordinator->host);
    if (attempt != coordinator->attempt || closing != coordinator->closing)
        begin_phase(coordinator, attempt, closing);
    if (closing != 0 && !coordinator->has_decided && now_ns >= coordinator->reopen_at_ns) {
        decide(coordinator, REGROUP_REOPEN, 0);
        coordinator->ask_at_ns = now_ns + coordinator->closed_ns;
        if (coordinator->closed_ns < CLOSED_MAX_MS * MILLISECOND) coordinator->closed_ns *= 2;
    }
    if (coordinator->has_decided) {
        (void)node_regroup_step(
            host->node, coordinator->bucket, coordinator->step, coordinator->number);
    } else if (coordinator->scatter.running == 0 && now_ns >= coordinator->ask_at_ns) {
        start_round(coordinator);
    }
}

static void coordinator_free(struct coordinator *coordinator)
{
    scatter_cancel(&coordinator->scatter);
    list_remove(&coordinator->link);
    free(coordinator);
}

/* False: no memory. */
static bool ensure_coordinator(struct op_host *host, uint16_t bucket)
{
    struct list *all = &coordinators_of(host)->all;
    LIST_EACH (all, struct coordinator, link, coordinator) {
        if (coordinator->bucket == bucket) return true;
    }
    struct coordinator *coordinator =
        calloc(1, sizeof *coordinator + (node_ranges(host->node) + 1) * sizeof(bool));
    if (coordinator == NULL) return false;
    coordinator->host = host;
    coordinator->bucket = bucket;
    coordinator->closed_ns = CLOSED_MS * MILLISECOND;
    coordinator->pause_ns = PAUSE_MS * MILLISECOND;
    list_append(all, &coordinator->link);
    return true;
}

static void coordinators_close(struct op_host *host)
{
    coordinators_of(host)->clock_seen = 0;
    LIST_EACH (&coordinators_of(host)->all, struct coordinator, link, coordinator)
        coordinator_free(coordinator);
}

static void log_end(const struct coordinator *coordinator)
{
    const struct node *node = coordinator->host->node;
    if (layout_of(coordinator)->switched <= coordinator->attempt) return;
    uint16_t range = node_bucket_range(node, coordinator->bucket);
    log_info(range != 0 ? "a bucket has been gathered into one range" : "a bucket has been spread",
        "bucket=%s range=%u", node_bucket_name(node, coordinator->bucket), range);
}

static void coordinators_turn(struct op_host *host)
{
    struct node *node = host->node;
    struct coordinators *coordinators = coordinators_of(host);
    uint32_t clock = node_layout_clock(node);
    if (clock == 0) return;
    if (!node_serves(node, META_RANGE)) {
        coordinators_close(host);
        return;
    }
    bool has_all = true;
    for (uint16_t id = 0; clock != coordinators->clock_seen && id < node_bucket_count(node); id++) {
        if (node_bucket_settings(node, id)->layout.attempt != 0)
            has_all = ensure_coordinator(host, id) && has_all;
    }
    if (has_all) coordinators->clock_seen = clock;
    LIST_EACH (&coordinators->all, struct coordinator, link, coordinator) {
        if (layout_of(coordinator)->attempt != 0) {
            drive(coordinator);
        } else {
            log_end(coordinator);
            coordinator_free(coordinator);
        }
    }
}

/* A step may be committed at the end of a turn, when no event follows. */
static void on_tickets(struct op_host *host)
{
    const struct coordinators *coordinators = coordinators_of(host);
    if (coordinators->all.count > 0 ||
        (coordinators->clock_seen != node_layout_clock(host->node) &&
            node_serves(host->node, META_RANGE)))
        host->wake(host->ctx);
}

struct module coordinator_module = {
    .turn = coordinators_turn, .tickets = on_tickets, .close = coordinators_close};
