#include "modules/buckets/reclaim.h"

#include "cluster/node/buckets/regroup.h"
#include "exec/call/hooks.h"
#include "exec/call/watch.h"
#include "exec/dispatch/execute.h"
#include "modules/buckets/bucket.h"
#include "modules/buckets/databases.h"
#include "modules/search/search.h"

/* A round has the steps of cluster/node/buckets/together.c. All ranges LOOK which databases are in use, and range 0
 * CLOSEs some of the others. All ranges VOUCH that those are still unused, and take no key for them from then on. Range
 * 0 ENDs the closing, and drops the databases that all have vouched for.
 *
 * The leader of a range also reports what its own clients use. A member that leads no range is not asked, so a command
 * that it has in flight may get -TRYAGAIN. */

enum step { STEP_LOOK, STEP_CLOSE, STEP_VOUCH, STEP_END };

/* The body of each request and reply. */
struct message {
    uint32_t closing;
    struct bucket_set chosen; /* to be closed or dropped */
    struct bucket_set used; /* these must keep their ids */
    /* these lose them last, since that fails an EXEC or ends a changefeed */
    struct bucket_set watched;
};

static void put_message(struct buffer *out, const struct message *message)
{
    const struct bucket_set *sets[] = {&message->chosen, &message->used, &message->watched};
    codec_put_u32(out, message->closing);
    for (size_t i = 0; i < sizeof sets / sizeof *sets; i++)
        codec_put_bytes(out, bytes_of(sets[i]->bits, sizeof sets[i]->bits));
}

/* Adds the message's sets to those of *sum. */
static void add_message(struct codec_reader *reader, struct message *sum)
{
    struct bucket_set *sets[] = {&sum->chosen, &sum->used, &sum->watched};
    sum->closing = codec_get_u32(reader);
    for (size_t i = 0; i < sizeof sets / sizeof *sets; i++) {
        for (size_t at = 0; at < sizeof sets[i]->bits; at++)
            sets[i]->bits[at] |= codec_get_u8(reader);
    }
}

/* ---- the leader of range 0 ---- */

struct reclaimer {
    uint16_t next_id; /* the search goes round, so a database that has just got its id comes last */
    bool is_running;
};

struct round {
    struct bucket_op op;
    enum step step;
    struct message message;
};

static void ask(struct scatter_slot *slot, struct buffer *body)
{
    const struct round *round = bucket_op_of(slot->scatter);
    forward_put_head(body, FORWARD_RECLAIM);
    codec_put_u8(body, (uint8_t)round->step);
    put_message(body, &round->message);
}

static bool take(struct scatter_slot *slot, struct codec_reader *reader)
{
    add_message(reader, &((struct round *)bucket_op_of(slot->scatter))->message);
    return true;
}

/* False: no database can give up its id. */
static bool choose(struct op_host *host, struct message *message, bool takes_watched)
{
    uint16_t *id = &MODULE_STATE(host, reclaim_module, struct reclaimer).next_id;
    uint32_t count = 0;
    for (uint32_t i = 0; i < node_bucket_count(host->node) && count < RECLAIMED_MAX; i++) {
        if (node_database_may_lose_id(host->node, *id) && !bucket_set_has(&message->used, *id) &&
            (takes_watched || !bucket_set_has(&message->watched, *id))) {
            bucket_set_add(&message->chosen, *id);
            count++;
        }
        if (++*id >= node_bucket_count(host->node)) *id = 0;
    }
    return count > 0;
}

static void end_round(struct round *round, bool has_chosen)
{
    struct op_host *host = round->op.waiter.host;
    MODULE_STATE(host, reclaim_module, struct reclaimer).is_running = false;
    node_end_reclaim(host->node, has_chosen);
    node_wake(host->node, NODE_AWAITS_ID);
    waiter_end(&round->op.waiter);
    host->wake(host->ctx);
}

static void on_step(struct bucket_op *op, const struct answer_failure *failure);

static void run(struct round *round, enum step step)
{
    struct range_run ranges = {META_RANGE, META_RANGE};
    if (step == STEP_LOOK || step == STEP_VOUCH)
        ranges = (struct range_run){1, (uint16_t)node_ranges(round->op.waiter.host->node)};
    round->step = step;
    if (!bucket_op_scatter(&round->op, ranges, ask, take, on_step)) end_round(round, true);
}

/* If a round does not get to its end, range 0 opens the databases by itself a little later. */
static void on_step(struct bucket_op *op, const struct answer_failure *failure)
{
    struct round *round = (struct round *)op;
    struct op_host *host = op->waiter.host;
    if (failure != NULL && round->step == STEP_VOUCH) {
        round->message.used = round->message.chosen;
        run(round, STEP_END);
    } else if (failure != NULL || round->step == STEP_END) {
        end_round(round, true);
    } else if (round->step == STEP_LOOK && !choose(host, &round->message, false) &&
        !choose(host, &round->message, true)) {
        end_round(round, false);
    } else {
        run(round, round->step + 1);
    }
}

static void on_turn(struct op_host *host)
{
    struct reclaimer *reclaimer = &MODULE_STATE(host, reclaim_module, struct reclaimer);
    if (!node_lacks_ids(host->node) || reclaimer->is_running) return;
    struct bucket_op *op =
        bucket_op_for_host(host, sizeof(struct round), bytes_of_text(BUCKET_ANY), NULL);
    reclaimer->is_running = op != NULL;
    if (op != NULL) run((struct round *)op, STEP_LOOK);
}

/* ---- the leaders that are asked ---- */

static void add_clients(const struct op_host *host, struct message *message)
{
    LIST_EACH (&host->waiters, struct waiter, of_host, waiter) {
        const struct op_client *client = waiter->client;
        if (client == NULL) continue;
        bool is_running = client->in_flight ||
            (client->blocked && client->last_command != NULL &&
                command_uses_selected_bucket(client->last_command));
        bucket_set_add(is_running ? &message->used : &message->watched, client->bucket);
        QUEUE_EACH (client, queued) {
            if (is_running) bucket_set_add(&message->used, queued->bucket);
        }
    }
    watch_add_buckets(host, &message->watched);
}

static bool is_used(struct op_host *host, uint16_t range, uint16_t id)
{
    struct node *node = host->node;
    uint16_t own = node_bucket_range(node, id);
    if (own != 0 && own != range) return false;
    return node_count(node, NODE_PENDING, range, id) > 0 ||
        (own != 0 && search_has_index(host, id)) || node_bucket_lock(node, id) != NODE_UNLOCKED ||
        exec_hooks.is_restoring(host, range, id) ||
        (node_bucket_closing(node, id) != 0 && !modules_may_regroup(host, range, id));
}

/* In the open transaction. */
static enum err do_step(
    struct op_host *host, uint16_t range, enum step step, struct message *message)
{
    struct node *node = host->node;
    if (step == STEP_CLOSE) return node_databases_close(node, &message->chosen, &message->closing);
    if (step == STEP_END) return node_databases_drop(node, message->closing, &message->used);
    TRY(node_range_vouch(node, range, message->closing));
    add_clients(host, message);
    node_stays_add_buckets(node, range, &message->used);
    for (uint16_t id = NODE_BUCKETS_NUMBERED; id < node_bucket_count(node); id++) {
        bool is_asked = step == STEP_LOOK || bucket_set_has(&message->chosen, id);
        if (is_asked && !bucket_set_has(&message->used, id) && is_used(host, range, id))
            bucket_set_add(&message->used, id);
    }
    return OK;
}

static bool execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    enum { RECORDS_SIZE = RECLAIMED_MAX * 256 };
    struct node *node = host->node;
    struct message message = {0};
    uint8_t step = codec_get_u8(reader);
    add_message(reader, &message);
    if (reader->failed || step > STEP_END || (step >= STEP_VOUCH && message.closing == 0) ||
        (step == STEP_CLOSE || step == STEP_END) != (execution->range == META_RANGE))
        return execution_malformed(execution);
    enum err err = node_admit_removal(node, RECORDS_SIZE);
    if (err == OK) {
        node_txn_begin(node);
        err = do_step(host, execution->range, step, &message);
        execution->ticket = node_txn_end(node, err == OK);
    }
    if (err == ERR_AGAIN) return false;
    if (err != OK) return execution_refuse(execution, err);
    if (execution->ticket == 0)
        execution->ticket = node_read_ticket(node, execution->range, NODE_PENDING);
    codec_put_u8(execution->reply, FORWARD_DONE);
    put_message(execution->reply, &message);
    return true;
}

struct module reclaim_module = {.turn = on_turn, .requests = {[FORWARD_RECLAIM] = execute}};
