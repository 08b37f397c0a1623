#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/ring.h"
#include "exec/dispatch/once.h"
#include "modules/jobs/job.h"

/* Jobs that wait, in the order in which they were submitted.
 *
 * An id ends with a number, and whoever leads a range gives each of its jobs a higher one than to all before it. So the
 * order of the records' keys is that of the jobs, and stays so whoever leads, whatever the clocks say. Jobs of a range
 * run one behind the other: first what a leader has found there in this order, then what it was given itself. Of that
 * it keeps the numbers, because a walk does not see in order what is not yet committed.
 *
 * All this is only knowledge of where to look: an id whose record is gone means nothing, and if anybody tells of a
 * record that waits though nothing is known of any, all of them are looked for. */

enum {
    TURN_NS = 1000000, /* of a turn, for all jobs together */
    DRAWN_BITS = 20, /* of a number, below its time: so leaders do not give the same one */
};

/* What a leader knows of its range. */
struct job_range {
    uint16_t range;
    uint64_t term; /* in which all this is so */
    struct list_link ready; /* in job_queue.ready */
    bool found; /* none is there from before, behind this one: */
    uint8_t size;
    uint8_t id[JOB_ID_MAX];
    bool numbered; /* `newest` is the highest number of all that wait */
    uint64_t newest;
    RING(uint64_t) submitted; /* numbers, as they were given in this term */
};

struct job_queue {
    struct list ready; /* ranges where jobs may wait */
    uint32_t range_count;
    struct job_range ranges[]; /* by range */
};

static struct job_queue *queue_of(struct op_host *host)
{
    uint32_t count = node_ranges(host->node) + 1;
    struct job_queue *queue = job_host(host)->queue;
    if (queue != NULL) return queue;
    queue = job_host(host)->queue = calloc(1, sizeof *queue + count * sizeof queue->ranges[0]);
    if (queue != NULL) queue->range_count = count;
    return queue;
}

static void job_close(struct op_host *host)
{
    struct job_queue *queue = job_host(host)->queue;
    if (queue == NULL) return;
    for (uint32_t i = 0; i < queue->range_count; i++)
        free(queue->ranges[i].submitted.at);
    free(queue);
    job_host(host)->queue = NULL;
}

uint32_t job_queue_length(const struct op_host *host)
{
    const struct job_queue *queue = job_host(host)->queue;
    uint64_t length = 0;
    if (queue == NULL) return 0;
    LIST_EACH (&queue->ready, struct job_range, ready, known)
        length += node_count(host->node, NODE_COMMITTED, known->range, JOB_WAITING_BUCKET);
    return (uint32_t)length;
}

/* What is known of the range in its present term. */
static struct job_range *range_of(struct op_host *host, uint16_t range)
{
    struct job_range *known = &job_host(host)->queue->ranges[range];
    ASSERT(range < job_host(host)->queue->range_count);
    uint64_t term = node_term(host->node, range);
    if (known->term == term) return known;
    known->term = term;
    known->found = known->numbered = false;
    known->size = 0;
    known->newest = 0;
    known->submitted.first = known->submitted.count = 0;
    return known;
}

static void make_ready(struct op_host *host, uint16_t range, struct job_range *known)
{
    known->range = range;
    if (!list_is_linked(&known->ready)) list_append(&job_host(host)->queue->ready, &known->ready);
    host->wake(host->ctx);
}

void job_ready(struct op_host *host, uint16_t range)
{
    if (queue_of(host) == NULL) return; /* the node tells of it again */
    struct job_range *known = range_of(host, range);
    if (list_is_linked(&known->ready)) return;
    known->found = false;
    known->size = 0;
    make_ready(host, range, known);
}

/* ---- numbers ---- */

static struct bytes id_of(struct op_host *host, uint16_t range, uint64_t number, uint8_t *at)
{
    char text[24];
    int size = snprintf(text, sizeof text, "%016" PRIx64, number);
    return bytes_of(at, once_key(host, range, 'j', bytes_of(text, (size_t)size), at));
}

static uint64_t number_of(struct bytes id)
{
    uint64_t number = 0;
    for (size_t i = id.size; i > 0 && id.at[i - 1] != 'j'; i--) {
        uint8_t digit = id.at[i - 1];
        uint64_t value = digit >= 'a' ? digit - 'a' + 10u : digit - '0' + 0u;
        size_t place = id.size - i;
        if (value > 15 || place > 15) return 0;
        number |= value << 4 * place;
    }
    return number;
}

static bool note_newest(void *ctx, struct bytes key, const struct value *value)
{
    uint64_t *newest = ctx, number = number_of(key);
    (void)value;
    if (number > *newest) *newest = number;
    return true;
}

/* Looks for numbers above this one: those that another leader gave by a clock that was ahead. */
static void find_newest(struct op_host *host, uint16_t range, uint64_t number, uint64_t *newest)
{
    uint8_t at[KEY_SIZE_MAX];
    struct node_position position = node_position_behind(range, id_of(host, range, number, at));
    bool done;
    (void)!node_walk(host->node, NODE_COMMITTED, JOB_WAITING_BUCKET, &position, UINT64_MAX, &done,
        note_newest, newest); /* damaged ones are no jobs any more */
}

static bool is_used(struct op_host *host, struct bytes id)
{
    struct value value;
    return node_get(host->node, NODE_PENDING, JOB_WAITING_BUCKET, id, &value) == OK ||
        node_get(host->node, NODE_PENDING, JOB_ENDED_BUCKET, id, &value) == OK;
}

struct bytes job_new_id(struct op_host *host, uint16_t range, uint8_t at[KEY_SIZE_MAX])
{
    uint64_t number = (uint64_t)node_now_ms(host->node) << DRAWN_BITS;
    number |= op_random(host, UINT64_C(1) << DRAWN_BITS);
    if (queue_of(host) == NULL) return (struct bytes){0};
    struct job_range *known = range_of(host, range);
    if (!known->numbered) find_newest(host, range, number, &known->newest);
    if (number <= known->newest) number = known->newest + 1;
    while (is_used(host, id_of(host, range, number, at)))
        number++;
    ASSERT_IF(known->submitted.count > 0, number > *RING_LAST(&known->submitted));
    make_ready(host, range, known);
    uint64_t *place = RING_ADD(&known->submitted);
    if (place == NULL) return (struct bytes){0};
    *place = known->newest = number;
    known->numbered = true;
    return id_of(host, range, number, at);
}

/* ---- running ---- */

static bool note_first(void *ctx, struct bytes key, const struct value *value)
{
    struct job_range *next = ctx;
    (void)value;
    ASSERT(next->size == 0);
    if (key.size <= JOB_ID_MAX) {
        next->size = (uint8_t)key.size;
        memcpy(next->id, key.at, key.size);
    }
    return key.size > JOB_ID_MAX; /* none is as long */
}

/* The next job from before this leader's own; false: there is none. */
static bool find_older(
    struct op_host *host, uint16_t range, const struct job_range *known, struct job_range *next)
{
    uint8_t at[KEY_SIZE_MAX];
    if (known->found) return false;
    struct node_position position = {.only_range = range};
    bool done;
    if (known->size > 0) position = node_position_behind(range, bytes_of(known->id, known->size));
    (void)!node_walk(host->node, NODE_COMMITTED, JOB_WAITING_BUCKET, &position, JOB_WAITING_MAX,
        &done, note_first, next);
    if (next->size == 0) return false;
    return known->submitted.count == 0 ||
        bytes_compare(bytes_of(next->id, next->size),
            id_of(host, range, *RING_AT(&known->submitted, 0), at)) < 0;
}

enum step { STEP_DONE, STEP_LATER, STEP_NOTHING };

static enum step run_next(struct op_host *host, uint16_t range)
{
    uint8_t at[KEY_SIZE_MAX];
    struct job_range *known = range_of(host, range), next = {0};
    if (!node_serves(host->node, range)) return STEP_NOTHING; /* its leader does it */
    if (find_older(host, range, known, &next)) {
        struct bytes id = bytes_of(next.id, next.size);
        if (!job_run_waiting(host, range, id)) return STEP_LATER;
        known->size = next.size;
        memcpy(known->id, next.id, next.size);
        if (number_of(id) > known->newest) known->newest = number_of(id);
        return STEP_DONE;
    }
    known->found = true;
    if (known->submitted.count == 0) return STEP_NOTHING;
    if (!job_run_waiting(host, range, id_of(host, range, *RING_AT(&known->submitted, 0), at)))
        return STEP_LATER;
    RING_DROP(&known->submitted);
    return STEP_DONE;
}

static void job_turn(struct op_host *host)
{
    struct job_queue *queue = job_host(host)->queue;
    size_t later = 0; /* ranges, one behind the other, that cannot go on now */
    if (queue == NULL || queue->ready.count == 0) return;
    uint64_t until_ns = op_clock_ns(host) + TURN_NS;
    while (later < queue->ready.count) {
        struct job_range *known = LIST_HEAD_OF(&queue->ready, struct job_range, ready);
        enum step step = run_next(host, known->range);
        list_remove(&known->ready);
        if (step != STEP_NOTHING) list_append(&queue->ready, &known->ready);
        later = step == STEP_LATER ? later + 1 : 0;
        if (op_clock_ns(host) < until_ns) continue;
        if (later < queue->ready.count) host->wake(host->ctx);
        return;
    }
}

static void on_job_due(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key)
{
    (void)bucket;
    (void)key;
    job_ready(host, range);
}

struct module job_module = {.turn = job_turn,
    .close = job_close,
    .requests = {[FORWARD_JOB] = job_execute},
    .may_regroup = job_may_regroup,
    .due = on_job_due,
    .due_first = JOB_WAITING_BUCKET,
    .due_last = JOB_WAITING_BUCKET};
