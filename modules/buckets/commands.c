#include "cluster/node/membership/membership.h"
#include "exec/call/backpressure.h"
#include "exec/call/crossings.h"
#include "exec/call/hooks.h"
#include "exec/call/mode.h"
#include "exec/dispatch/transaction.h"
#include "modules/acl/sight.h"
#include "modules/buckets/bucket.h"
#include "modules/buckets/databases.h"
#include "modules/buckets/layout.h"
#include "modules/buckets/quota_requests.h"
#include "modules/buckets/together.h"
#include "modules/directory/own_view.h"
#include "modules/quota/quota.h"
#include "modules/quota/syntax.h"

/* SELECT and BUCKET: range 0 has the names of buckets, and is asked. The client is blocked until it answers. */

/* Blocks the client until the operation is done. `op` NULL: replies that there is no memory. */
static void await(struct call *call, struct bucket_op *op)
{
    waiter_block(call, op, op != NULL);
}

enum { FIGURES = 5, FIGURES_LAYOUT = 3, FIGURES_GOSSIP = 2, FIGURES_QUOTA = 3, QUOTA_PARTS = 3 };

/* How it is used. */
static void answer_figures(struct call *call, uint16_t bucket, uint64_t keys)
{
    struct node_busy busy = node_busy(call->node, bucket);
    reply_integer_field(call, "keys", (int64_t)keys);
    reply_integer_field(call, "replicas", node_copies(call->node));
    reply_integer_field(call, "reads_per_second", (int64_t)busy.reads);
    reply_integer_field(call, "writes_per_second", (int64_t)busy.writes);
    reply_integer_field(call, "errors_per_second", (int64_t)busy.errors);
    if (!bucket_has(call->node, bucket, MODE_MERGES)) return;
    uint64_t hints = node_hints(call->node);
    reply_integer_field(call, "hints", (int64_t)hints);
    reply_integer_field(call, "replicas_differ", hints > 0);
}

static void answer_together(struct call *call, uint16_t bucket)
{
    uint16_t range = node_bucket_range(call->node, bucket);
    const char *leader = node_member_name(call->node, node_range_leader(call->node, range));
    reply_integer_field(call, "together", 1);
    reply_integer_field(call, "range", range);
    reply_text_field(call, "leader", leader != NULL ? leader : "");
    reply_text_field(call, "cost", TOGETHER_COST);
}

static void answer_quota(struct call *call, const struct bucket_quota *quota)
{
    reply_integer_field(call, "max_keys", quota->most.of[QUOTA_KEYS]);
    reply_integer_field(call, "max_bytes", quota->most.of[QUOTA_BYTES]);
    reply_text_field(call, "eviction", quota_policy_name(quota->policy));
}

/* `more` pairs follow. */
static void answer_bucket(struct call *call, uint16_t bucket, uint64_t more)
{
    const struct bucket_settings *settings = node_bucket_settings(call->node, bucket);
    bool directory = bucket_has(call->node, bucket, MODE_LEASES);
    if (quota_is_set(&settings->quota)) more += QUOTA_PARTS;
    answer_map(&call->answer, (directory ? 5 : settings->together ? 6 : 2) + more);
    reply_text_field(call, "name", node_bucket_name(call->node, bucket));
    reply_text_field(call, "mode", bucket_mode_name(settings->mode));
    if (settings->together) answer_together(call, bucket);
    if (quota_is_set(&settings->quota)) answer_quota(call, &settings->quota);
    if (!directory) return;
    reply_text_field(call, "protocol", bucket_protocol_name(settings->policy));
    reply_text_field(call, "policy", directory_policy_name(settings->policy));
    reply_text_field(call, "tree", own_tree_name(settings->tree));
}

/* `bytes` NULL: as this node has heard. */
static void answer_info(struct call *call, uint16_t bucket, uint64_t keys, const int64_t *bytes)
{
    struct quota_figures figures = quota_figures(call->host, bucket);
    bool limited = quota_limits(&figures.quota);
    bool gossip = bucket_has(call->node, bucket, MODE_MERGES);
    bool regroups = bucket_has(call->node, bucket, MODE_TOGETHER);
    const struct bucket_layout *layout = &node_bucket_settings(call->node, bucket)->layout;
    unsigned crossings = node_bucket_range(call->node, bucket) != 0 ? CROSSINGS : 0;
    answer_bucket(call, bucket,
        FIGURES + crossings + (gossip ? FIGURES_GOSSIP : 0u) + (limited ? FIGURES_QUOTA : 0u) +
            (regroups ? FIGURES_LAYOUT : 0u));
    answer_figures(call, bucket, keys);
    if (limited) {
        reply_integer_field(call, "bytes", bytes != NULL ? *bytes : figures.use.of[QUOTA_BYTES]);
        reply_integer_field(call, "quota_refusals", (int64_t)figures.refusals);
        reply_integer_field(call, "evicted_keys", (int64_t)figures.evictions);
    }
    if (!regroups) return;
    reply_text_field(call, "layout", layout_wish_name(layout->wish));
    reply_integer_field(call, "regrouping", layout->attempt != 0);
    reply_integer_field(
        call, "split_writes", (int64_t)crossings_of(call->host, bucket)->split_writes);
    for (enum crossing kind = 0; kind < crossings; kind++) {
        reply_integer_field(
            call, crossing_field(kind), (int64_t)crossings_in_cluster(call->host, bucket, kind));
    }
}

static void answer_all(struct call *call)
{
    uint64_t count = 0;
    size_t place = answer_array_begin(&call->answer);
    for (uint32_t id = 0; id < node_bucket_count(call->node); id++) {
        if (!bucket_is_listed(call->node, (uint16_t)id) ||
            !client_may_know_bucket(call->client, sight_bucket(call->node, (uint16_t)id)))
            continue;
        answer_bucket(call, (uint16_t)id, 0);
        count++;
    }
    answer_array_end(&call->answer, place, count);
}

/* ---- its keys, of which this node's own copies may not have the newest ---- */

struct count {
    struct bucket_op op;
    bool limited; /* the bucket has a quota, so its bytes are counted too */
    uint64_t keys;
    int64_t bytes;
};

static void ask_count(struct scatter_slot *slot, struct buffer *body)
{
    const struct count *count = bucket_op_of(slot->scatter);
    if (count->limited) {
        quota_put_look(body, count->op.bucket, 0);
        return;
    }
    forward_put_head(body, FORWARD_COUNT);
    codec_put_u16(body, count->op.bucket);
}

static bool take_count(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct count *count = bucket_op_of(slot->scatter);
    struct quota_amount use = {0};
    if (count->limited) use = quota_get_use(reader);
    count->keys += count->limited ? (uint64_t)use.of[QUOTA_KEYS] : codec_get_u64(reader);
    count->bytes += use.of[QUOTA_BYTES];
    return true;
}

static void on_counted(struct bucket_op *op, const struct answer_failure *failure)
{
    struct count *count = (struct count *)op;
    uint16_t bucket = count->op.bucket;
    struct call call = waiter_call(&count->op.waiter);
    /* as many as this node has are better than none */
    if (failure != NULL) count->keys = mode_count_keys(call.host, 0, bucket);
    if (node_bucket_name(call.node, bucket) != NULL)
        answer_info(&call, bucket, count->keys, failure == NULL ? &count->bytes : NULL);
    else
        answer_error(&call.answer, ANSWER_WRONG, "the bucket was dropped just now");
    waiter_finish(&count->op.waiter);
}

static void count_keys(struct bucket_op *op, const struct answer_failure *failure)
{
    struct count *count = (struct count *)op;
    struct node *node = op->waiter.host->node;
    if (!bucket_op_found(op, failure)) return;
    if (node_bucket_find(node, bytes_of_text(op->request.name), &op->bucket) != OK) {
        bucket_op_fail(op, ANSWER_WRONG, "the bucket was dropped just now");
        return;
    }
    struct range_run ranges = scatter_ranges(node, op->bucket);
    count->limited = quota_limits(&node_bucket_settings(node, op->bucket)->quota);
    op->mode = mode_of(node, op->bucket);
    if (!bucket_op_scatter(op, ranges, ask_count, take_count, on_counted))
        bucket_op_fail(op, ANSWER_FAILED, "out of memory");
}

/* ---- BUCKET ---- */

/* Checks the name in the third argument. False: an error is answered. */
static bool has_valid_name(struct call *call)
{
    uint16_t bucket;
    if (node_bucket_find(call->node, call->argv[2], &bucket) != ERR_INVALID) return true;
    return reply_error(
        call, "a bucket's name is a letter and up to 63 letters, digits, '_', '.' or '-'");
}

static void run_create(struct call *call)
{
    struct bucket_wish wish = {0};
    char text[160];
    bool fits = true;
    for (uint32_t i = 3; fits && i < call->argc; i++) {
        if (argument_is(call->argv[i], "together")) {
            wish.settings.together = true;
        } else if (++i < call->argc) {
            fits = bucket_wish_take(&wish, call->argv[i - 1], call->argv[i], text);
        } else {
            reply_syntax_error(call);
            return;
        }
    }
    if (!fits || !bucket_wish_end(&wish, call->node, text))
        reply_error(call, "%s", text);
    else if (has_valid_name(call))
        await(call,
            bucket_resolve(
                call->client, BUCKET_CREATE, call->argv[2], &wish.settings, bucket_op_reply));
}

static void set_quota(struct call *call)
{
    struct quota_wish wish = {0};
    const char *refusal = NULL;
    for (uint32_t i = 3; i < call->argc && refusal == NULL; i += 2) {
        refusal = quota_is_property(call->argv[i]) && i + 1 < call->argc
            ? quota_wish_take(&wish, call->argv[i], call->argv[i + 1])
            : "BUCKET SET takes either TOGETHER, SPREAD or AUTO, or any of MAXKEYS n, MAXBYTES n "
              "and EVICTION policy";
    }
    if (refusal == NULL)
        quota_change_for(call, call->argv[2], &wish);
    else
        reply_error(call, "%s", refusal);
}

static void run_set(struct call *call)
{
    enum layout_wish wish;
    if (call->argc != 4 || !layout_wish_named(call->argv[3], &wish))
        set_quota(call);
    else if (has_valid_name(call))
        await(call, bucket_place(call->client, call->argv[2], wish, SLOT_SPREAD, bucket_op_reply));
}

static void run_drop(struct call *call)
{
    if (has_valid_name(call))
        await(call, bucket_drop(call->client, call->argv[2], bucket_op_reply));
}

static void run_info(struct call *call)
{
    uint16_t bucket;
    if (!call->in_exec) {
        if (!has_valid_name(call)) return;
        struct bucket_op *op =
            bucket_op_new(call->client, sizeof(struct count), call->argv[2], bucket_op_reply);
        await(call, bucket_op_begin(op, BUCKET_FIND, count_keys));
    } else if (node_bucket_find(call->node, call->argv[2], &bucket) == OK) {
        /* a transaction cannot wait for other nodes: it is told what this one has */
        answer_info(call, bucket, mode_count_keys(call->host, 0, bucket), NULL);
    } else {
        reply_error(call, "there is no such bucket");
    }
}

static void on_listed(struct bucket_op *op, const struct answer_failure *failure)
{
    struct call call = waiter_call(&op->waiter);
    (void)failure; /* the buckets that this node knows are listed anyway */
    answer_all(&call);
    waiter_finish(&op->waiter);
}

static void run_list(struct call *call)
{
    if (call->in_exec)
        answer_all(call);
    else
        await(call, bucket_find_all(call->client, on_listed));
}

/* ---- SELECT ---- */

static void enter(struct call *call, uint16_t bucket)
{
    call->client->bucket = bucket;
    if (!call->in_script) {
        bool may_lose_id = bucket >= NODE_BUCKETS_NUMBERED && node_is_database(call->node, bucket);
        call->client->database = may_lose_id ? node_database_of(call->node, bucket) : 0;
        call->client->select_refused = call->client->lacks_id = false;
    }
    call->client->generation = node_bucket_generation(call->node);
    reply_ok(call);
}

static void on_selected(struct bucket_op *op, const struct answer_failure *failure)
{
    struct waiter *waiter = &op->waiter;
    const struct bucket_request *select = &op->request;
    uint16_t id = op->bucket;
    if (failure == NULL && id == BUCKET_ABSENT) {
        /* it was dropped, and is made anew */
        if (!bucket_op_ask(op, BUCKET_MAKE, on_selected)) waiter_fail(waiter, NULL);
        return;
    }
    /* without range 0 nobody knows better than this node */
    bool lost = failure != NULL && failure->error == ANSWER_UNAVAILABLE && select->version == 0;
    if (lost && node_bucket_find(waiter->host->node, bytes_of_text(select->name), &id) == OK)
        failure = NULL;
    if (failure != NULL) {
        transaction_note_refusal(waiter->client, waiter->client->last_command, failure->error);
        waiter_fail(waiter, failure);
        return;
    }
    struct call call = waiter_call(waiter);
    enter(&call, id);
    waiter_finish(waiter);
}

/* Makes a bucket for SELECT, in a transaction of its own unless EXEC's is open. */
static bool make_bucket(struct call *call, struct bytes name, uint16_t *bucket_out)
{
    enum { RECORD_SIZE = 512 };
    enum err err = node_admit(call->node, RECORD_SIZE);
    bool begun = err == OK && !call->in_exec;
    if (err != OK && !call->in_exec)
        transaction_note_refusal(call->client, call->command, ANSWER_NO_ROOM);
    if (begun) node_txn_begin(call->node);
    if (err == OK) err = node_bucket_make(call->node, name, bucket_out);
    /* read_pending makes the reply wait for the commit */
    if (begun) (void)node_txn_end(call->node, err == OK);
    if (begun && err == OK) call->read_pending = true;
    if (err == OK) return true;
    if (err == ERR_FULL) {
        reply_error(call, "too many buckets: %d at most", NODE_BUCKETS_MAX);
    } else if (err == ERR_AGAIN) {
        if (!call->in_exec) call->retry = call_write_wait(call);
        answer_error(
            &call->answer, ANSWER_AGAIN, "the store is catching up with writes; select again");
    } else if (err == ERR_INVALID) {
        reply_not_integer(call);
    } else {
        reply_error(call, "the bucket cannot be made: %s", err_text(err));
    }
    return false;
}

/* Another node has committed the EXEC, so its SELECT cannot wait for an id that the database has lost since. */
static bool selects_without_id(struct call *call)
{
    uint16_t database, bucket;
    if (!call->in_exec || call_is_in_transaction(call) ||
        !database_of_name(call->argv[1], &database) ||
        node_bucket_find(call->node, call->argv[1], &bucket) != ERR_NOT_FOUND)
        return false;
    call->client->database = database;
    call->client->lacks_id = true;
    call->client->select_refused = false;
    reply_ok(call);
    return true;
}

static void run_select(struct call *call)
{
    int64_t number;
    uint16_t bucket;
    struct bytes name = call->argv[1];
    if (selects_without_id(call)) return;
    if (bytes_integer(name, &number)) {
        if (!database_number(call, number, &bucket)) return;
    } else {
        enum err err = node_bucket_find(call->node, name, &bucket);
        if (err == ERR_INVALID) {
            reply_not_integer(call);
            return;
        }
        bool has_peers = !node_alone(call->node);
        if (has_peers && !call->in_exec) {
            /* range 0 says what the name means now */
            enum bucket_ask what = err == OK ? BUCKET_FIND : BUCKET_MAKE;
            await(call, bucket_resolve(call->client, what, name, NULL, on_selected));
            return;
        }
        if (has_peers && err != OK) {
            reply_error(
                call, "a bucket cannot be created inside a transaction: SELECT it before MULTI");
            return;
        }
        if (err != OK && !make_bucket(call, name, &bucket)) return;
    }
    enter(call, bucket);
}

/* A transaction is routed by its buckets, so a database needs its id before the SELECT is queued. */
static struct plan receive_select(struct call *call)
{
    uint16_t database, bucket;
    bool is_new = database_of_name(call->argv[1], &database) &&
        node_bucket_find(call->node, call->argv[1], &bucket) == ERR_NOT_FOUND;
    return is_new ? database_find(call, database, &bucket) : plan_of(PLAN_PASS);
}

#define QUOTA_OPTION                                                                               \
    "(MAXKEYS|MAX_KEYS) count|(MAXBYTES|MAX_BYTES|MAXMEMORY) size|(EVICTION|MAXMEMORY-POLICY) "    \
    "(NOEVICTION|ALLKEYS-LRU|ALLKEYS-LFU|ALLKEYS-RANDOM|VOLATILE-LRU|VOLATILE-LFU|"                \
    "VOLATILE-RANDOM|VOLATILE-TTL)"

const struct command commands_bucket[] = {
    {"bucket", -2, 0, NO_KEYS, NULL, "", "1.0.0", "Depends on subcommand", "Commands for buckets"},
    {"bucket|create", -5, COMMAND_NO_MULTI, SPECS(BUCKET_AT(2)), run_create,
        "bucket MODE (LEADER|DIRECTORY|QUORUM|GOSSIP) [TOGETHER] [REPLICAS count] [PROTOCOL "
        "(ARROW|IVY|ARVY)] [POLICY (ARROW|IVY|RANDOM|EDGE-MIN|RATIO|PAIR-MIN|DYNAMIC-STAR)] [TREE "
        "(ZONESTAR|STAR|ATTACH3|MST)] [" QUOTA_OPTION "]...",
        "1.0.0", "O(1)", "Create a bucket with the given mode",
        .categories = "@admin @slow @dangerous"},
    {"bucket|drop", 3, COMMAND_NO_MULTI, SPECS(BUCKET_AT(2), ALL_KEYS(WRITE)), run_drop, "bucket",
        "1.0.0", "O(N) for N keys", "Drop a bucket and all its keys",
        .categories = "@keyspace @write @admin @slow @dangerous"},
    {"bucket|help", 2, 0, NO_KEYS, reply_help, "", "1.0.0", "O(1)",
        "Show helpful text about the different subcommands"},
    {"bucket|info", 3, COMMAND_FOLLOWS, SPECS(BUCKET_AT(2), ALL_KEYS(READ)), run_info, "bucket",
        "1.0.0", "O(1)", "Get the mode and settings of a bucket"},
    {"bucket|list", 2, 0, NO_KEYS, run_list, "", "1.0.0", "O(N) for N buckets",
        "List all named buckets"},
    {"bucket|set", -4, COMMAND_NO_MULTI, SPECS(BUCKET_AT(2), ALL_KEYS(WRITE)), run_set,
        "bucket (TOGETHER|SPREAD|AUTO|(" QUOTA_OPTION ")...)", "1.0.0", "O(N) for N ranges",
        "Set the quota or the layout of a bucket", .categories = "@admin @slow @dangerous"},
    {"select", 2, COMMAND_FAST | COMMAND_LOADING | COMMAND_SETS_STATE | COMMAND_SELECTS,
        SPECS(BUCKET_AT(1)), run_select, "bucket", "1.0.0", "O(1)",
        "Change the selected database or bucket for the current connection", .group = "connection",
        .hooks = &(const struct command_hooks){.receive = receive_select}},
    {.name = NULL},
};
