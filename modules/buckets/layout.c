#include "modules/buckets/layout.h"

#include "cluster/map/map.h"
#include "cluster/node/backup/past.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "exec/call/hooks.h"
#include "exec/dispatch/execute.h"
#include "modules/buckets/together.h"
#include "modules/search/search.h"

/*   FORWARD_LAYOUT  u8 step | buckets | sharing | u8 wish | u16 slot | u64 bytes | u64 limit
 *     reply of a data range  u64 bytes of `buckets` | u64 bytes of `sharing`
 *
 * Data ranges get STEP_MEASURE, or STEP_REPLACE, for which they also check the source. */

enum step {
    STEP_MEASURE = 1,
    STEP_WISH,
    STEP_GATHER,
    STEP_PLACE, /* both */
    STEP_REPLACE,
    STEP_SPREAD_INITIAL,
    STEP_RAISE_VERSIONS, /* above `limit` */
    STEPS
};

struct change {
    enum step step;
    struct bucket_set buckets; /* that are to move */
    /* STEP_REPLACE: the source. STEP_GATHER: buckets_at() the slot, which a leader of 0.8.0 checks */
    struct bucket_set sharing;
    enum layout_wish wish;
    uint16_t slot;
    uint64_t bytes, limit;
};

static const char *const wish_names[LAYOUT_WISHES] = {"auto", "spread", "together"};

const char *layout_wish_name(enum layout_wish wish)
{
    return wish_names[wish];
}

bool layout_wish_named(struct bytes name, enum layout_wish *wish_out)
{
    for (*wish_out = 0; *wish_out < LAYOUT_WISHES; ++*wish_out) {
        if (argument_is(name, wish_names[*wish_out])) return true;
    }
    return false;
}

uint16_t bucket_final_range(const struct node *node, uint16_t bucket)
{
    const struct bucket_layout *layout = &node_bucket_settings(node, bucket)->layout;
    if (layout->attempt == 0) return node_bucket_range(node, bucket);
    return layout->to_slot == SLOT_SPREAD ? 0 : map_slot_range(layout->to_slot, node_ranges(node));
}

/* Returns the buckets that are in the range of `slot`, or on their way there. */
static struct bucket_set buckets_at(const struct node *node, uint16_t slot)
{
    struct bucket_set buckets = {0};
    for (uint16_t id = 0; id < node_bucket_count(node); id++) {
        if (bucket_final_range(node, id) == map_slot_range(slot, node_ranges(node)))
            bucket_set_add(&buckets, id);
    }
    return buckets;
}

static void put_change(struct buffer *body, enum step step, const struct change *change)
{
    forward_put_head(body, FORWARD_LAYOUT);
    codec_put_u8(body, (uint8_t)step);
    codec_put_bytes(body, bytes_of(&change->buckets, sizeof change->buckets));
    codec_put_bytes(body, bytes_of(&change->sharing, sizeof change->sharing));
    codec_put_u8(body, (uint8_t)change->wish);
    codec_put_u16(body, change->slot);
    codec_put_u64(body, change->bytes);
    codec_put_u64(body, change->limit);
}

static bool get_change(struct codec_reader *reader, struct change *change)
{
    /* NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): the range is checked below */
    change->step = (enum step)codec_get_u8(reader);
    codec_get_copy(reader, sizeof change->buckets, &change->buckets);
    codec_get_copy(reader, sizeof change->sharing, &change->sharing);
    change->wish = (enum layout_wish)codec_get_u8(reader);
    change->slot = codec_get_u16(reader);
    change->bytes = codec_get_u64(reader);
    change->limit = codec_get_u64(reader);
    return !reader->failed && change->step >= STEP_MEASURE && change->step < STEPS &&
        change->wish < LAYOUT_WISHES && change->slot < MAP_SLOTS;
}

/* ---- the node that asks ---- */

struct layout_op {
    struct bucket_op op;
    struct change change;
    struct rpc rpc;
    uint32_t generation; /* of the numbers in the change */
    uint64_t until_ns; /* so long it waits for the end of an empty bucket's regrouping */
};

static void on_heard(struct bucket_op *op, const struct answer_failure *failure);

/* Waits until this node knows what range 0 knows now. */
static void await_table(struct bucket_op *op)
{
    op->request.all = true;
    if (!bucket_op_ask(op, BUCKET_FIND, on_heard)) op->done(op, NULL);
}

static void on_heard(struct bucket_op *op, const struct answer_failure *failure)
{
    const struct layout_op *changing = (struct layout_op *)op;
    const struct op_host *host = op->waiter.host;
    bool waits = failure == NULL && changing->change.step != STEP_GATHER &&
        changing->change.bytes == 0 && op->bucket != BUCKET_ABSENT &&
        node_bucket_settings(host->node, op->bucket)->layout.attempt != 0 &&
        op_turn_ns(host) < changing->until_ns;
    if (waits) {
        await_table(op);
    } else {
        op->done(op, NULL);
    }
}

static void on_changed(void *ctx, struct rpc_reply *reply)
{
    struct layout_op *changing = ctx;
    const struct op_host *host = changing->op.waiter.host;
    const struct answer_failure *failure = rpc_failure_saying(
        reply, "the layout may or may not have been set; repeat the command", BUCKETS_UNAVAILABLE);
    changing->until_ns = op_turn_ns(host) + host->deadline_ns;
    if (failure != NULL) bucket_op_fail(&changing->op, failure->error, failure->text);
    if (failure == NULL) await_table(&changing->op);
}

static void ask_range_0(struct layout_op *changing)
{
    const struct node *node = changing->op.waiter.host->node;
    struct buffer body = {0};
    struct rpc_options options = {.range = META_RANGE,
        .retry = RPC_DEDUPLICATED,
        .done = on_changed,
        .generations_old = node_bucket_generation(node) - changing->generation};
    put_change(&body, changing->change.step, &changing->change);
    if (waiter_rpc(&changing->op.waiter, &changing->rpc, options, &body) != OK)
        bucket_op_fail(&changing->op, ANSWER_FAILED, "out of memory");
}

static void ask_measure(struct scatter_slot *slot, struct buffer *body)
{
    const struct change *change = &((struct layout_op *)bucket_op_of(slot->scatter))->change;
    put_change(body, change->step == STEP_REPLACE ? STEP_REPLACE : STEP_MEASURE, change);
}

static bool take_measure(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct layout_op *changing = bucket_op_of(slot->scatter);
    uint64_t own = codec_get_u64(reader), of_source = codec_get_u64(reader);
    changing->change.bytes += changing->change.step == STEP_REPLACE ? of_source : own;
    slot->scatter->host->wake(slot->scatter->host->ctx); /* the next range may be led here */
    return true;
}

static void on_measured(struct bucket_op *op, const struct answer_failure *failure)
{
    struct layout_op *changing = (struct layout_op *)op;
    struct change *change = &changing->change;
    const struct op_host *host = op->waiter.host;
    if (failure != NULL) {
        op->done(op, failure);
    } else if (change->step == STEP_GATHER && change->bytes >= host->gather_limit) {
        bucket_op_fail(op, ANSWER_TOO_LARGE, "the bucket is larger than --gather-limit");
    } else if (!node_has_room_to_regroup(host->node, change->bytes)) {
        bucket_op_fail(op, ANSWER_NO_ROOM,
            "a node lacks the disk space for a second copy of the bucket; nothing was changed");
    } else {
        ask_range_0(changing);
    }
}

static bool measure(struct layout_op *changing)
{
    const struct node *node = changing->op.waiter.host->node;
    return bucket_op_scatter(&changing->op, (struct range_run){1, (uint16_t)node_ranges(node)},
        ask_measure, take_measure, on_measured);
}

static void on_found(struct bucket_op *op, const struct answer_failure *failure)
{
    struct layout_op *changing = (struct layout_op *)op;
    const struct node *node = op->waiter.host->node;
    if (!bucket_op_found(op, failure)) return;
    changing->generation = node_bucket_generation(node);
    bucket_set_add(&changing->change.buckets, op->bucket);
    bool ends_together = bucket_final_range(node, op->bucket) != 0;
    if (changing->change.step == STEP_REPLACE) {
        if (!measure(changing)) bucket_op_fail(op, ANSWER_FAILED, "out of memory");
    } else if (!bucket_has(node, op->bucket, MODE_TOGETHER)) {
        bucket_op_fail(op, ANSWER_WRONG, TOGETHER_NEEDS_LEADER);
    } else if (!node_knows_level(node) ||
        (node_level(node) < LEVEL_REGROUP && changing->change.wish == LAYOUT_TOGETHER)) {
        bucket_op_fail(
            op, ANSWER_AGAIN, JUST_STARTED_TEXT); /* bucket_place() did not know the version */
    } else if (node_level(node) < LEVEL_REGROUP) {
        bucket_op_fail(
            op, ANSWER_WRONG, "no layout can be set until all nodes run the new version");
    } else if (changing->change.wish != (ends_together ? LAYOUT_SPREAD : LAYOUT_TOGETHER)) {
        changing->change.bytes = node_bucket_settings(node, op->bucket)->layout.bytes;
        ask_range_0(changing); /* no further keys will move */
    } else if (!measure(changing)) {
        bucket_op_fail(op, ANSWER_FAILED, "out of memory");
    }
}

static struct bucket_op *begin_change(
    struct op_client *client, struct bytes name, const struct change *change, bucket_callback *done)
{
    struct bucket_op *op = bucket_op_new(client, sizeof(struct layout_op), name, done);
    if (op == NULL) return NULL;
    ((struct layout_op *)op)->change = *change;
    op->request.all = true;
    return bucket_op_begin(op, BUCKET_FIND, on_found);
}

struct bucket_op *bucket_place(struct op_client *client, struct bytes name, enum layout_wish wish,
    uint16_t slot, bucket_callback *done)
{
    const struct node *node = client->host->node;
    if (wish == LAYOUT_TOGETHER && node_knows_level(node) && node_level(node) < LEVEL_REGROUP)
        return bucket_put_together(client, name, done);
    struct change change = slot == SLOT_SPREAD
        ? (struct change){.step = STEP_WISH, .wish = wish}
        : (struct change){.step = STEP_PLACE, .slot = slot, .limit = UINT64_MAX};
    return begin_change(client, name, &change, done);
}

struct bucket_op *bucket_spread_initial(
    struct op_client *client, struct bytes name, bucket_callback *done)
{
    return begin_change(client, name, &(struct change){.step = STEP_SPREAD_INITIAL}, done);
}

struct bucket_op *bucket_raise_versions(
    struct op_client *client, struct bytes name, uint64_t floor, bucket_callback *done)
{
    return begin_change(
        client, name, &(struct change){.step = STEP_RAISE_VERSIONS, .limit = floor}, done);
}

struct bucket_op *bucket_replace(
    struct op_client *client, struct bytes name, uint16_t source, bucket_callback *done)
{
    struct change change = {.step = STEP_REPLACE};
    bucket_set_add(&change.sharing, source);
    return begin_change(client, name, &change, done);
}

struct bucket_op *bucket_gather(
    struct op_host *host, uint16_t bucket, uint16_t slot, bucket_callback *done)
{
    const struct node *node = host->node;
    struct bucket_op *op =
        bucket_op_for_host(host, sizeof(struct layout_op), bytes_of_text(BUCKET_ANY), done);
    struct layout_op *changing = (struct layout_op *)op;
    if (op == NULL) return NULL;
    changing->generation = node_bucket_generation(node);
    changing->change = (struct change){.step = STEP_GATHER,
        .sharing = buckets_at(node, slot),
        .slot = slot,
        .limit = host->gather_limit};
    bucket_set_add(&changing->change.buckets, bucket);
    if (measure(changing)) return op;
    waiter_end(&op->waiter);
    return NULL;
}

/* ---- the leaders ---- */

/* An attempt with a limit gives up by itself, so a mere estimate prevents one only after another has failed. */
static uint64_t bytes_of_set(
    struct node *node, uint16_t range, const struct bucket_set *buckets, bool has_limit)
{
    uint64_t bytes = 0;
    for (uint16_t id = 0; id < node_bucket_count(node); id++) {
        bool at_least =
            has_limit && node_bucket_settings(node, id)->layout.failure == REGROUP_NO_FAILURE;
        bytes += bucket_set_has(buckets, id) ? node_bucket_bytes(node, range, id, at_least) : 0;
    }
    return bytes;
}

static uint16_t last_of(const struct bucket_set *buckets)
{
    uint16_t id = NODE_BUCKETS_MAX - 1;
    while (id > 0 && !bucket_set_has(buckets, id))
        id--;
    return id;
}

static uint16_t source_of(const struct change *change)
{
    return last_of(&change->sharing);
}

static enum err check_exists(const struct node *node, uint16_t bucket, uint32_t generation)
{
    enum node_bucket_state state = node_bucket_state(node, bucket, generation);
    return state == NODE_BUCKET_THERE ? OK : state == NODE_BUCKET_GONE ? ERR_NOT_FOUND : ERR_AGAIN;
}

/* In the open transaction. */
static enum err change_records(struct node *node, const struct change *change, uint32_t generation)
{
    for (uint16_t id = 0; id < (uint16_t)NODE_BUCKETS_MAX; id++) {
        if (!bucket_set_has(&change->buckets, id)) continue;
        TRY(check_exists(node, id, generation));
        if (change->step == STEP_REPLACE) {
            TRY(check_exists(node, source_of(change), generation));
            return node_bucket_replace(node, id, source_of(change), change->bytes);
        }
        if (change->step == STEP_SPREAD_INITIAL) return node_regroup_spread_initial(node, id);
        if (change->step == STEP_RAISE_VERSIONS)
            return node_bucket_raise_versions(node, id, change->limit);
        if (change->step != STEP_GATHER)
            TRY(node_regroup_wish(node, id, change->wish, change->bytes));
        if (change->step != STEP_WISH)
            TRY(node_regroup_gather(node, id, change->slot, change->bytes, change->limit));
    }
    return OK;
}

static bool execute_change(
    struct node *node, const struct change *change, struct node_execution *execution)
{
    enum { RECORDS_ROOM = 4096 };
    if (node_level(node) < LEVEL_REGROUP) return false;
    enum err err = node_admit_removal(node, RECORDS_ROOM);
    if (err == OK) {
        node_txn_begin(node);
        err = change_records(node, change, execution->generation);
        if (err != OK) node_txn_abort(node);
    }
    if (err == ERR_NOT_FOUND)
        return execution_fail(execution, ANSWER_WRONG, "the bucket was dropped just now");
    if (err != OK) return execution_refuse(execution, err);
    codec_put_u8(execution->reply, FORWARD_DONE);
    node_remember(node, execution);
    (void)node_txn_commit(node);
    execution->ticket = node_read_ticket(node, META_RANGE, NODE_PENDING);
    return true;
}

/* Returns why the change would spread keys that have a search index in this range, or NULL. */
static const char *find_index(struct op_host *host, uint16_t range, const struct change *change)
{
    const struct node *node = host->node;
    bool replaces = change->step == STEP_REPLACE;
    uint16_t bucket = last_of(&change->buckets), source = replaces ? source_of(change) : bucket;
    if (bucket >= node_bucket_count(node) || source >= node_bucket_count(node)) return NULL;
    bool spreads =
        replaces ? node_replace_spreads(node, bucket, source) : change->wish == LAYOUT_SPREAD;
    if (!spreads || node_bucket_range(node, source) != range || !search_has_index(host, source))
        return NULL;
    return replaces ? "the restored keys have a search index, so the bucket must not have the "
                      "layout SPREAD; set AUTO"
                    : "a bucket with a search index cannot be spread; drop its indexes first "
                      "(FT._LIST, FT.DROPINDEX)";
}

static bool layout_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    struct change change;
    bool measures = execution->range != META_RANGE;
    if (!get_change(reader, &change) ||
        (change.step != STEP_REPLACE && (change.step == STEP_MEASURE) != measures))
        return execution_malformed(execution);
    if (!measures) return execute_change(host->node, &change, execution);
    if (change.step == STEP_REPLACE &&
        !modules_is_restored(host, execution->range, source_of(&change))) {
        return execution_fail(execution, ANSWER_WRONG,
            "the restored keys were flushed or dropped before they could replace the bucket");
    }
    if (change.step == STEP_REPLACE &&
        exec_hooks.is_restoring(host, execution->range, last_of(&change.buckets))) {
        return execution_fail(execution, ANSWER_WRONG,
            "another restore of the bucket is unfinished; flush or drop the bucket first");
    }
    const char *indexed = find_index(host, execution->range, &change);
    if (indexed != NULL) return execution_fail(execution, ANSWER_WRONG, indexed);
    for (uint16_t id = 0; execution->range == SHARED_RANGE && id < node_bucket_count(host->node);
        id++) {
        struct plan plan = plan_for_lock(host->node, id, true);
        if (plan.action == PLAN_REFUSE && bucket_set_has(&change.buckets, id))
            return execution_fail(execution, plan.error, plan.text);
    }
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u64(execution->reply,
        bytes_of_set(host->node, execution->range, &change.buckets, change.limit != 0));
    codec_put_u64(
        execution->reply, bytes_of_set(host->node, execution->range, &change.sharing, false));
    return true;
}

struct module layout_module = {.requests = {[FORWARD_LAYOUT] = layout_execute}};
