#include "modules/buckets/databases.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/decimal.h"
#include "exec/call/watch.h"
#include "modules/buckets/bucket.h"
#include "modules/buckets/reclaim.h"

/* One lookup of each kind runs at a time. Its result serves the commands that had arrived before it began. */

struct lookup {
    bool is_running;
    struct lookup_result {
        uint64_t began_ns;
        uint16_t range; /* of the command that began it */
        uint32_t layouts; /* node_layout_clock() at that time */
        struct answer_failure failure;
    } running, last;
};

struct lookups {
    struct lookup database, flush;
};

/* NULL: no memory. */
static struct lookups *lookups_of(const struct op_host *host)
{
    struct lookups **lookups = &MODULE_STATE(host, databases_module, struct lookups *);
    if (*lookups == NULL) *lookups = calloc(1, sizeof **lookups);
    return *lookups;
}

struct arrival {
    uint64_t at_ns;
    uint32_t generation; /* of bucket ids */
};

static struct arrival arrival_of(const struct call *call)
{
    static const struct waiter_kind arrives = {.per_command = true};
    if (call->execution != NULL)
        return (struct arrival){call->execution->came_ns, call->execution->generation};
    struct {
        struct waiter waiter;
        struct arrival arrival;
    } *kept = waiter_find(call->client, &arrives);
    if (kept != NULL) return kept->arrival;
    struct arrival now = {op_clock_ns(call->host), node_bucket_generation(call->node)};
    kept = waiter_new(&arrives, sizeof *kept, call->host, call->client);
    return kept != NULL ? kept->arrival = now : (struct arrival){UINT64_MAX, now.generation};
}

static bool has_result(const struct lookup *lookup, const struct call *call)
{
    return lookup->last.began_ns >= arrival_of(call).at_ns;
}

static void begin(struct lookup *lookup, const struct call *call, const struct bucket_op *op)
{
    ASSERT(!lookup->is_running);
    lookup->is_running = op != NULL;
    lookup->running = (struct lookup_result){.began_ns = op_clock_ns(call->host),
        .range = call->range,
        .layouts = node_layout_clock(call->node)};
    if (op == NULL) {
        lookup->last = lookup->running;
        lookup->last.failure = answer_failure_of(ANSWER_FAILED, "out of memory");
    }
    call->host->wake(call->host->ctx);
}

static void end(struct lookup *lookup, struct bucket_op *op, const struct answer_failure *failure)
{
    struct op_host *host = op->waiter.host;
    ASSERT(lookup->is_running);
    lookup->is_running = false;
    lookup->last = lookup->running;
    if (failure != NULL) lookup->last.failure = *failure;
    waiter_end(&op->waiter);
    node_wake(host->node, NODE_AWAITS_LOOKUP);
    host->wake(host->ctx);
}

#define UNREACHABLE_TEXT "not every range can be reached; nothing was changed"

static struct plan await_lookup(const struct call *call)
{
    if (call->execution != NULL) {
        if (call->execution->late) return plan_refuse(ANSWER_UNAVAILABLE, UNREACHABLE_TEXT);
        call->execution->awaits = NODE_AWAITS_LOOKUP;
    }
    return plan_wait(RETRY_LAYOUT);
}

/* The waiting command has not run, whatever has become of the lookup. */
static struct plan refusal_of(const struct lookup *lookup)
{
    return lookup->last.failure.error == ANSWER_UNKNOWN
        ? plan_refuse(ANSWER_UNAVAILABLE, UNREACHABLE_TEXT)
        : plan_refuse(lookup->last.failure.error, lookup->last.failure.text);
}

/* ---- the id of a database ---- */

static void on_made(struct bucket_op *op, const struct answer_failure *failure)
{
    end(&lookups_of(op->waiter.host)->database, op, failure);
}

struct plan database_find(struct call *call, int64_t number, uint16_t *bucket_out)
{
    char digits[24];
    struct bytes name = bytes_of(digits, decimal_unsigned((uint64_t)number, digits));
    enum err err = node_bucket_find(call->node, name, bucket_out);
    if (err == OK) return plan_of(PLAN_PASS);
    if (err == ERR_INVALID) return plan_refuse(ANSWER_WRONG, "DB index is out of range");
    struct lookups *lookups = lookups_of(call->host);
    if (lookups == NULL) return plan_refuse(ANSWER_FAILED, "out of memory");
    struct lookup *lookup = &lookups->database;
    if (has_result(lookup, call) && lookup->last.failure.error != ANSWER_SOUND)
        return refusal_of(lookup);
    /* a command that needs more ids than there are takes them from its own databases, in a generation each time */
    if (node_bucket_generation(call->node) >
        arrival_of(call).generation + 2 * NODE_BUCKETS_MAX / RECLAIMED_MAX)
        return plan_refusef(call, ANSWER_WRONG, "too many buckets: %d at most", NODE_BUCKETS_MAX);
    if (!lookup->is_running) {
        struct bucket_op *op = bucket_op_for_host(call->host, sizeof *op, name, on_made);
        begin(lookup, call, bucket_op_begin(op, BUCKET_MAKE, on_made));
    }
    return await_lookup(call);
}

bool database_number(struct call *call, int64_t number, uint16_t *bucket_out)
{
    if (number < INT32_MIN || number > INT32_MAX) {
        return reply_error(
            call, "value is out of range, value must between -2147483648 and 2147483647");
    }
    return call_passes(call, database_find(call, number, bucket_out));
}

bool command_uses_selected_bucket(const struct command *command)
{
    enum spec_target first = command->specs[0].target;
    return command_is_of_keys(command) || command_has(command, COMMAND_KEYS | COMMAND_EXEC) ||
        first == SPEC_ALL_KEYS || first == SPEC_VISIBLE_KEYS;
}

struct plan databases_refresh(struct call *call)
{
    struct op_client *client = call->client;
    uint16_t database, bucket;
    if (client->database != 0 && command_uses_selected_bucket(call->command) &&
        (client->lacks_id ||
            node_bucket_state(call->node, client->bucket, client->generation) ==
                NODE_BUCKET_GONE)) {
        /* the commands in flight are sent with the client's generation */
        if (client->in_flight) return plan_wait(RETRY_ORDER);
        PLAN_TRY(database_find(call, client->database, &client->bucket));
        client->generation = node_bucket_generation(call->node);
        client->lacks_id = false;
        if (!command_has(call->command, COMMAND_NAMES)) call->bucket = client->bucket;
    }
    if (!command_has(call->command, COMMAND_EXEC) || !client->multi.is_open)
        return plan_of(PLAN_PASS);
    /* nobody has watched the keys since, so the EXEC must fail as after a refused WATCH */
    if (watched_bucket_is_gone(client)) client->refused_watch = WATCH_FAILED;
    if (client->multi.select == NULL) return plan_of(PLAN_PASS);
    QUEUE_EACH (client, queued) {
        if (command_has(queued->command, COMMAND_SELECTS) &&
            database_of_name(queued->argv[1], &database) &&
            node_bucket_find(call->node, queued->argv[1], &bucket) == ERR_NOT_FOUND)
            PLAN_TRY(database_find(call, database, &bucket));
    }
    return plan_of(PLAN_PASS);
}

/* ---- the buckets outside the range of a FLUSHALL ---- */

static void on_checked(struct bucket_op *op, const struct answer_failure *failure)
{
    end(&lookups_of(op->waiter.host)->flush, op, failure);
}

static void ask_count(struct scatter_slot *slot, struct buffer *body)
{
    const struct bucket_op *op = bucket_op_of(slot->scatter);
    forward_put_head(body, FORWARD_COUNT);
    codec_put_u16(body, op->bucket);
    codec_put_u8(body, 1); /* the client's own writes may be pending */
}

static bool take_count(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct bucket_op *op = bucket_op_of(slot->scatter);
    struct op_host *host = op->waiter.host;
    const char *name = node_bucket_name(host->node, op->bucket);
    if (codec_get_u64(reader) > 0 && name != NULL) {
        op->failure.error = ANSWER_SEVERAL_RANGES;
        snprintf(op->failure.text, sizeof op->failure.text,
            "bucket %.64s has keys in other ranges; send FLUSHALL outside of MULTI and scripts",
            name);
    }
    host->wake(host->ctx); /* the next range may be led here */
    return true;
}

/* Counts the next bucket below op->bucket that the FLUSHALL would not reach. */
static void count_next(struct bucket_op *op, const struct answer_failure *failure)
{
    const struct node *node = op->waiter.host->node;
    if (failure == NULL && op->failure.error != ANSWER_SOUND) failure = &op->failure;
    while (failure == NULL && op->bucket-- > 0) {
        if (node_bucket_name(node, op->bucket) == NULL ||
            !bucket_has(node, op->bucket, MODE_LISTING) ||
            node_bucket_range(node, op->bucket) == lookups_of(op->waiter.host)->flush.running.range)
            continue;
        op->mode = mode_of(node, op->bucket);
        if (!bucket_op_scatter(
                op, scatter_ranges(node, op->bucket), ask_count, take_count, count_next))
            bucket_op_fail(op, ANSWER_FAILED, "out of memory");
        return;
    }
    op->done(op, failure);
}

static void on_buckets_known(struct bucket_op *op, const struct answer_failure *failure)
{
    op->bucket = node_bucket_count(op->waiter.host->node);
    count_next(op, failure);
}

struct plan databases_check_flush(struct call *call)
{
    struct lookups *lookups = lookups_of(call->host);
    ASSERT(call->range != 0);
    if (lookups == NULL) return plan_refuse(ANSWER_FAILED, "out of memory");
    struct lookup *lookup = &lookups->flush;
    if (has_result(lookup, call) && lookup->last.range == call->range &&
        lookup->last.layouts == node_layout_clock(call->node))
        return lookup->last.failure.error == ANSWER_SOUND ? plan_of(PLAN_PASS) : refusal_of(lookup);
    if (!lookup->is_running) {
        struct bucket_op *op =
            bucket_op_for_host(call->host, sizeof *op, bytes_of_text(BUCKET_ANY), on_checked);
        if (op != NULL) op->request.all_made = true;
        begin(lookup, call, bucket_op_begin(op, BUCKET_FIND, on_buckets_known));
    }
    return await_lookup(call);
}

static void lookups_close(struct op_host *host)
{
    free(MODULE_STATE(host, databases_module, struct lookups *));
    MODULE_STATE(host, databases_module, struct lookups *) = NULL;
}

struct module databases_module = {.close = lookups_close};
