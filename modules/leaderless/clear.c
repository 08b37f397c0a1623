#include <stdlib.h>

#include "base/check.h"
#include "exec/call/module.h"
#include "exec/dispatch/execute.h"
#include "exec/dispatch/forward.h"
#include "modules/leaderless/leaderless.h"

/* FLUSHDB and FLUSHALL in buckets without leaders: each key is deleted by itself, as by DEL, so that a replica which is
 * away finds the deletions when it is back, and what is written later stays. The leader of the range takes in what the
 * other members have, goes through the keys, and sees to it that those members get the deletions: in mode gossip they
 * answer by themselves. That may take longer than a request: who asks comes again with the same id.
 *
 * An absent member may be the only one with some write to a gossip bucket. Such a bucket then gets a flush mark before
 * its keys are listed, so a key that arrives at any time meets either the listing or the mark. A quorum bucket needs
 * no mark, because every majority has all acknowledged writes.
 *
 * A deletion is newer than whatever it meets, and needs no leader. If another leader began anew and said "done", those
 * of the former one could still remove what is written after that. So keys are deleted by one node only: the first
 * deletions start together with the reply that they have begun, who asks repeats that from then on, and any other node
 * answers that the outcome is not known. More of them start only while a request waits here. */

enum { AT_ONCE = 256, PAGES_MAX = 64, FORGOTTEN_MS = 5000 };

struct clearing {
    struct list_link link; /* in clearings_of() */
    struct op_host *host;
    uint64_t id;
    uint16_t range;
    uint16_t bucket, last; /* those from here to there are left */
    uint32_t generation; /* as of which these are their numbers */
    enum { FETCHES, FETCHED, DELETES, SPREADS, ENDED } stage;
    bool heard_all; /* every member has given its records */
    uint16_t marked; /* the last bucket that got a flush mark */
    bool begun; /* keys may have been deleted */
    struct node_position position; /* so far the keys of `bucket` were gone through */
    bool listed; /* to the end */
    struct buffer keys; /* that are deleted next, a text each */
    uint32_t running;
    enum node_outcome outcome; /* the worst */
    uint64_t wanted_ns; /* when it was last asked for, by node_running_ns() */
    struct leaderless_request deletions[AT_ONCE];
    struct leaderless_request *idle[AT_ONCE]; /* a stack of unused ones, from `running` on */
};

static struct list *clearings_of(const struct op_host *host)
{
    return &MODULE_STATE(host, clear_module, struct list);
}

static uint64_t awaits_of(const struct clearing *clearing)
{
    return clearing->id + clearing->range;
}

static bool is_awaited(const struct clearing *clearing)
{
    return node_awaited(clearing->host->node, awaits_of(clearing));
}

static void clearing_free(struct clearing *clearing)
{
    list_remove(&clearing->link);
    for (uint32_t i = 0; i < AT_ONCE; i++) {
        leaderless_cancel(leaderless_of(clearing->host), &clearing->deletions[i]);
        buffer_deinit(&clearing->deletions[i].record);
    }
    buffer_deinit(&clearing->keys);
    free(clearing);
}

static void end(struct clearing *clearing)
{
    ASSERT(clearing->running == 0 && clearing->stage != ENDED);
    clearing->stage = ENDED;
    node_wake(clearing->host->node, awaits_of(clearing));
}

/* ---- deleting ---- */

static enum err remove_all(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    (void)request;
    return record_clear(stored, stamp, out);
}

static void go_on(struct clearing *clearing);

static void on_deleted(struct leaderless_request *request, enum node_outcome outcome)
{
    struct clearing *clearing = request->ctx;
    ASSERT(clearing->running > 0);
    clearing->idle[--clearing->running] = request;
    if (outcome == NODE_REPLIED && request->err != OK) outcome = NODE_UNAVAILABLE;
    if (outcome != NODE_REPLIED && clearing->outcome != NODE_UNKNOWN) clearing->outcome = outcome;
    if (is_awaited(clearing)) go_on(clearing);
}

static void start(struct clearing *clearing, struct bytes key, bool is_mark)
{
    ASSERT(clearing->running < AT_ONCE && clearing->bucket <= clearing->last);
    struct leaderless_request *request = clearing->idle[clearing->running];
    *request = (struct leaderless_request){
        .done = on_deleted, .ctx = clearing, .change = is_mark ? flush_mark_write : remove_all};
    if (leaderless_start(leaderless_of(clearing->host), request, LEADERLESS_WRITE, clearing->bucket,
            key) != OK) {
        clearing->outcome = NODE_UNAVAILABLE;
        return;
    }
    clearing->running++;
}

static bool note_key(void *ctx, struct bytes key, const struct value *value)
{
    struct clearing *clearing = ctx;
    (void)value;
    codec_put_text(&clearing->keys, key);
    return true;
}

/* Its keys are to be deleted one by one. Another bucket may have got its number meanwhile: that one's stay. */
static bool is_meant(const struct clearing *clearing)
{
    const struct node *node = clearing->host->node;
    return node_bucket_state(node, clearing->bucket, clearing->generation) == NODE_BUCKET_THERE &&
        leaderless_concerns(node, clearing->bucket);
}

/* Starts to write the bucket's flush mark. Returns false if it has one, or needs none. */
static bool start_mark(struct clearing *clearing)
{
    uint8_t key[FLUSH_MARK_KEY_SIZE];
    if (clearing->heard_all || clearing->marked == clearing->bucket ||
        node_bucket_settings(clearing->host->node, clearing->bucket)->mode != BUCKET_GOSSIP)
        return false;
    clearing->marked = clearing->bucket;
    start(clearing, flush_mark_key(leaderless_of(clearing->host), clearing->range, key), true);
    return true;
}

/* Lists the next keys; false: there is none any more, or not yet: where much was deleted, a turn is not enough. */
static bool list(struct clearing *clearing)
{
    ASSERT(clearing->running == 0);
    for (int pages = 0; buffer_view(&clearing->keys).size == 0; pages++) {
        if (clearing->bucket > clearing->last || pages == PAGES_MAX) return false;
        if (clearing->listed || !is_meant(clearing)) {
            clearing->bucket++;
            clearing->listed = false;
            clearing->position = (struct node_position){.only_range = clearing->range};
            pages--;
            continue;
        }
        if (start_mark(clearing)) return false;
        buffer_reset(&clearing->keys, SIZE_MAX);
        enum err err = leaderless_walk(leaderless_of(clearing->host), clearing->bucket,
            &clearing->position, AT_ONCE, &clearing->listed, note_key, clearing);
        if (err != OK || clearing->keys.failed) clearing->outcome = NODE_UNAVAILABLE;
        if (clearing->outcome != NODE_REPLIED) return false;
    }
    return true;
}

static void go_on(struct clearing *clearing)
{
    ASSERT(clearing->stage == DELETES);
    while (clearing->outcome == NODE_REPLIED && clearing->running < AT_ONCE) {
        /* keys of one bucket are all deleted before those of the next are listed */
        if (buffer_view(&clearing->keys).size == 0 && (clearing->running > 0 || !list(clearing)))
            break;
        struct codec_reader reader = {.rest = buffer_view(&clearing->keys)};
        start(clearing, codec_get_text(&reader), false);
        buffer_consume(&clearing->keys, buffer_view(&clearing->keys).size - reader.rest.size);
    }
    if (clearing->running > 0) return;
    if (clearing->outcome != NODE_REPLIED) {
        end(clearing);
    } else if (clearing->bucket > clearing->last) {
        clearing->stage = SPREADS;
    }
}

/* ---- who asks ---- */

static struct clearing *find(const struct op_host *host, uint64_t id, uint16_t range)
{
    LIST_EACH (clearings_of(host), struct clearing, link, clearing) {
        if (clearing->id == id && clearing->range == range) return clearing;
    }
    return NULL;
}

static struct clearing *clearing_new(struct op_host *host, const struct node_execution *execution,
    uint64_t id, uint16_t first, uint16_t last)
{
    ASSERT(id != 0 && first >= NODE_BUCKETS_NUMBERED);
    struct clearing *clearing = op_leaderless(host) == NULL ? NULL : calloc(1, sizeof *clearing);
    if (clearing == NULL) return NULL;
    *clearing = (struct clearing){.host = host,
        .id = id,
        .range = execution->range,
        .bucket = first,
        .last = last,
        .generation = execution->generation,
        .position = {.only_range = execution->range},
        .outcome = NODE_REPLIED};
    for (uint32_t i = 0; i < AT_ONCE; i++) {
        clearing->idle[i] = &clearing->deletions[i];
    }
    list_append(clearings_of(host), &clearing->link);
    return clearing;
}

/* Returns false, as execution_clear() does then. */
static bool fail(struct node_execution *execution, enum node_outcome outcome)
{
    const char *text;
    enum answer_error error = rpc_outcome_error(outcome, true, &text);
    return !execution_fail(execution, error, text);
}

bool execution_clear(struct op_host *host, struct node_execution *execution, uint64_t id,
    bool begun, uint16_t first, uint16_t last, bool *done_out)
{
    struct clearing *clearing = find(host, id, execution->range);
    *done_out = true;
    if (begun && (clearing == NULL || !clearing->begun)) return fail(execution, NODE_UNKNOWN);
    if (clearing == NULL) clearing = clearing_new(host, execution, id, first, last);
    if (clearing == NULL) return !execution_fail(execution, ANSWER_FAILED, "out of memory");
    clearing->wanted_ns = node_running_ns(host->node);
    bool fetched = clearing->stage == FETCHED;
    if (fetched) clearing->stage = DELETES;
    if (clearing->stage == DELETES) go_on(clearing);
    /* where there are no keys, another leader may as well begin anew */
    bool begins = fetched && clearing->stage == DELETES;
    clearing->begun = clearing->begun || begins;
    if (clearing->stage == ENDED) {
        enum node_outcome outcome = clearing->outcome;
        if (outcome == NODE_REPLIED) return true;
        clearing_free(clearing);
        return fail(execution, outcome);
    }
    *done_out = execution->late || begins;
    if (*done_out) {
        codec_put_u8(execution->reply, FORWARD_DONE);
        codec_put_u8(
            execution->reply, clearing->begun ? FORWARD_CLEAR_BEGUN : FORWARD_CLEAR_GOES_ON);
    } else {
        execution->awaits = awaits_of(clearing);
    }
    return false;
}

void execution_cleared(struct op_host *host, const struct node_execution *execution, uint64_t id)
{
    struct clearing *clearing = find(host, id, execution->range);
    if (clearing != NULL) clearing_free(clearing);
}

static void clearings_turn(struct op_host *host)
{
    if (clearings_of(host)->count == 0) return;
    uint64_t now_ns = node_running_ns(host->node);
    LIST_EACH (clearings_of(host), struct clearing, link, clearing) {
        if (now_ns - clearing->wanted_ns > FORGOTTEN_MS * UINT64_C(1000000)) {
            clearing_free(clearing);
            continue;
        }
        bool exchanges = clearing->stage == FETCHES || clearing->stage == SPREADS;
        if (exchanges &&
            !leaderless_gathered_everywhere(leaderless_of(host), clearing->range,
                awaits_of(clearing) + clearing->stage, &clearing->heard_all))
            continue;
        if (clearing->stage == FETCHES) {
            clearing->stage = FETCHED;
            node_wake(host->node, awaits_of(clearing));
        }
        if (clearing->stage == SPREADS) end(clearing);
        if (clearing->stage == DELETES && clearing->running == 0 && is_awaited(clearing))
            go_on(clearing);
    }
}

static void clearings_close(struct op_host *host)
{
    LIST_EACH (clearings_of(host), struct clearing, link, clearing) {
        clearing_free(clearing);
    }
}

struct module clear_module = {.turn = clearings_turn, .close = clearings_close};
