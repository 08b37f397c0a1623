#include "exec/dispatch/dispatch.h"

#include "base/check.h"
#include "cluster/node/level.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/backpressure.h"
#include "exec/call/build.h"
#include "exec/call/hooks.h"
#include "exec/dispatch/op.h"
#include "exec/dispatch/transaction.h"

/* The checks of a command, in the order of dispatch() at the end of this file. The first check that objects decides.
 *
 * Permissions come before anything that looks at data, so a refusal reveals nothing about a key. A forwarded command is
 * dispatched twice: its client's node checks the client and finds the leader; the leader checks again whatever may have
 * changed on the way. */

/* What a command needs; for EXEC, what the queued commands need together. */
struct needs {
    uint32_t flags;
    const struct command *writer; /* decides what room is needed in the WAL; NULL: nothing writes */
    const struct mode *mode; /* of the bucket whose keys are used */
    enum node_access access; /* to that bucket */
};

/* Returns the bucket whose keys a command uses, or NODE_ALL_BUCKETS. */
static uint16_t scope_of(const struct command *command, uint16_t bucket)
{
    return command_has(command, COMMAND_ALL_BUCKETS) ? NODE_ALL_BUCKETS : bucket;
}

static struct needs needs_of_exec(const struct call *call)
{
    struct needs needs = {.mode = mode_table[BUCKET_LEADER]};
    QUEUE_EACH (call->client, queued) {
        needs.flags |= queued->command->flags;
        /* a full disk still takes removals, so a command that stores counts first */
        if (command_has(queued->command, COMMAND_WRITE) &&
            (needs.writer == NULL || command_has(needs.writer, COMMAND_REMOVES)))
            needs.writer = queued->command;
        if (call->client->multi.spoiled || !command_is_of_keys(queued->command)) continue;
        const struct mode *mode = mode_of(call->node, queued->bucket);
        enum node_access access =
            node_bucket_access(call->node, scope_of(queued->command, queued->bucket));
        if (mode->id != BUCKET_LEADER && needs.mode->leases == NULL) needs.mode = mode;
        if (access > needs.access) needs.access = access;
    }
    return needs;
}

static inline __attribute__((always_inline)) struct needs needs_of(
    const struct call *call, const struct origin *origin)
{
    const struct command *command = call->command;
    if (command_has(command, COMMAND_EXEC)) return needs_of_exec(call);
    struct needs needs = {.flags = command->flags, .mode = mode_table[BUCKET_LEADER]};
    if (command_has(command, COMMAND_WRITE)) needs.writer = call_fenced(call);
    if (command_has(command, COMMAND_KEYSPACE) && command_has(command, COMMAND_ALL_BUCKETS) &&
        origin->kind != FROM_SCRIPT) {
        /* in a cluster every range is asked anyway */
        const struct mode *any = node_alone(call->node) ? mode_any_leaderless(call->node) : NULL;
        if (any != NULL) needs.mode = any;
        needs.access = node_bucket_access(call->node, NODE_ALL_BUCKETS);
    } else if (command_has(command, COMMAND_KEYS | COMMAND_WRAPS | COMMAND_KEYSPACE)) {
        needs.mode = mode_of(call->node, call->bucket);
        needs.access = node_bucket_access(call->node, scope_of(command, call->bucket));
    }
    return needs;
}

/* ---- may this origin give the command? ---- */

/* While the node is not sure of its users, it cannot tell whether a new connection needs a password. */
static bool needs_login(const struct call *call)
{
    const struct op_client *client = call->client;
    if (client->known || command_has(call->command, COMMAND_NO_AUTH)) return false;
    return !(call->host->users_unsure || client->multi.is_open) ||
        !op_sets_state(client, call->argc, call->argv);
}

static bool may_be_pipelined(const struct call *call)
{
    return command_has(call->command, COMMAND_KEYS | COMMAND_WRAPS) &&
        !command_has(call->command, COMMAND_IN_MULTI) &&
        (call->host->admitted == NULL || !call->host->needs_admission(call));
}

static bool may_be_forwarded(const struct call *call)
{
    const struct command *command = call->command;
    if (command_has(command, COMMAND_EXEC)) return call->client->multi.is_open && !call->in_exec;
    if (command_has(command, COMMAND_PUBLISHES) && call->client->multi.is_open) return true;
    if (command_has(command, COMMAND_KEYSPACE))
        return call->in_exec || (command->hooks != NULL && command->hooks->route != NULL);
    return command_has(command, COMMAND_KEYS | COMMAND_WRAPS | COMMAND_CATALOG) &&
        !command_has(command, COMMAND_IN_MULTI);
}

static struct plan check_origin(const struct call *call, const struct origin *origin)
{
    if (origin->kind == FROM_CLIENT && needs_login(call))
        return plan_refuse(ANSWER_NOT_KNOWN, "Authentication required.");
    if (origin->kind == FROM_PEER && !may_be_forwarded(call)) {
        return plan_refusef(
            call, ANSWER_WRONG, "'%s' cannot be forwarded to another node", call->command->name);
    }
    return plan_wait_if(origin->kind == FROM_PIPELINE && !may_be_pipelined(call), RETRY_ORDER);
}

/* A forwarded command was checked at its client's node. A refusal is reported only when the client gets it. */
static struct plan check_permission(const struct call *call, const struct origin *origin)
{
    if (call->client->user == NULL || origin->kind == FROM_PEER) return plan_of(PLAN_PASS);
    return exec_hooks.check_permission(call, origin->kind != FROM_PIPELINE && !origin->probes);
}

static struct plan check_subscriber(const struct call *call)
{
    /* in RESP 2 the client could not tell the reply from a message */
    if (client_is_in_subscribed_mode(call->client) &&
        !command_has(call->command, COMMAND_SUBSCRIBED)) {
        return plan_refusef(call, ANSWER_WRONG,
            "Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
            "allowed in this context",
            call->command->name);
    }
    if (command_has(call->command, COMMAND_PUBSUB) && !node_knows_level(call->node))
        return plan_await_level(call);
    return plan_of(PLAN_PASS);
}

static struct plan check_script(const struct call *call, const struct origin *origin)
{
    bool writes = command_has(call->command, COMMAND_WRITE | COMMAND_PUBLISHES);
    int64_t number;
    uint16_t bucket;
    if (writes && origin->read_only)
        return plan_refuse(ANSWER_WRONG, "Write commands are not allowed from read-only scripts.");
    if (writes && origin->on_replica) return plan_wait(RETRY_RELOCATE);
    /* a script creates no bucket */
    if (command_has(call->command, COMMAND_SELECTS) && !bytes_integer(call->argv[1], &number) &&
        node_bucket_find(call->node, call->argv[1], &bucket) != OK)
        return plan_refuse(ANSWER_WRONG, "value is not an integer or out of range");
    return plan_of(PLAN_PASS);
}

static struct plan check_key_size(const struct call *call, const struct origin *origin)
{
    bool of_client = origin_is_client(origin);
    size_t most = origin->kind == FROM_PEER ? KEY_SIZE_MAX : node_key_max(call->node);
    if (command_keys_fit(call->command, call->argc, call->argv, most)) return plan_of(PLAN_PASS);
    if (of_client && !node_knows_level(call->node)) return plan_await_level(call);
    return plan_refuse(origin->kind == FROM_SCRIPT ? ANSWER_BAD_KEY : ANSWER_WRONG,
        of_client && most < KEY_SIZE_MAX ? KEY_NOT_SHORT_TEXT : KEY_TOO_LONG_TEXT);
}

/* Jobs, the catalog and the modes without pages store an argument as one value. */
static bool takes_large_arguments(const struct call *call)
{
    uint32_t skipped;
    const struct command *inner = command_inner(call->command, call->argc, call->argv, &skipped);
    if (inner == NULL || node_level(call->node) < LEVEL_LARGE) return false;
    if (command_has(inner, COMMAND_PUBLISHES | COMMAND_IN_SCRIPT)) return true;
    if (command_has(inner, COMMAND_JOB | COMMAND_NAMES | COMMAND_CATALOG)) return false;
    return command_has(inner, COMMAND_KEYS | COMMAND_SCRIPT) &&
        mode_has(mode_of(call->node, call->bucket), MODE_PAGES);
}

/* For a command of more than VALUE_SIZE_MAX bytes, or FORWARD_ARGUMENTS_SHORT arguments. */
static struct plan check_size(const struct call *call, const struct origin *origin)
{
    if (origin_is_client(origin) && !node_knows_level(call->node)) return plan_await_level(call);
    if (call->argc > FORWARD_ARGUMENTS_SHORT && node_level(call->node) < LEVEL_LARGE) {
        return plan_refusef(call, ANSWER_TOO_LARGE,
            "a command can have %d arguments until all members are upgraded",
            (int)FORWARD_ARGUMENTS_SHORT);
    }
    bool is_large = takes_large_arguments(call);
    size_t most = is_large ? transaction_bytes_max(call->node) : COMMAND_BYTES_SHORT;
    for (uint32_t i = 0; i < call->argc && !is_large; i++) {
        if (call->argv[i].size <= VALUE_SIZE_MAX) continue;
        return plan_refusef(call, ANSWER_TOO_LARGE, "value is larger than the limit of %d bytes",
            (int)VALUE_SIZE_MAX);
    }
    if (call->size <= most) return plan_of(PLAN_PASS);
    return plan_refusef(call, ANSWER_TOO_LARGE,
        "the command is larger than the limit of %zu bytes: %s", most,
        is_large ? call_txn_refusal(call) : "send less at a time");
}

/* ---- a client's command ---- */

/* Accepts the command, and lets its module fetch what it needs, such as the text of a job. */
static struct plan receive(struct call *call, const struct origin *origin)
{
    struct op_host *host = call->host;
    const struct command *command = call->command;
    uint32_t skipped;
    call->client->last_command = command;
    if (host->admitted != NULL && origin->kind == FROM_CLIENT)
        PLAN_TRY(host->admitted(host->ctx, call));
    if (command_has(command, COMMAND_EXEC)) transaction_resolve_buckets(call->client);
    if (command_has(command, COMMAND_WRAPS))
        command = command_inner(command, call->argc, call->argv, &skipped);
    if (command == NULL || command->hooks == NULL || command->hooks->receive == NULL)
        return plan_of(PLAN_PASS);
    return command->hooks->receive(call);
}

/* A command that sees only committed state must not overtake its client's writes. One that may publish waits until the
 * other nodes are ready for that. */
static struct plan check_order(const struct call *call, const struct needs *needs)
{
    bool overtakes = call->client->awaits_own && command_has(call->command, COMMAND_FOLLOWS);
    bool publishes = (needs->flags & (COMMAND_PUBLISHES | COMMAND_SCRIPT)) != 0;
    if (overtakes) return plan_wait(RETRY_ORDER);
    return plan_wait_if(publishes && !exec_hooks.may_publish(call), RETRY_METADATA);
}

/* The client's SELECT was refused. Or its bucket was dropped, whatever has its number now: what it writes there would
 * be removed in a moment, although it was answered. */
static bool lacks_bucket(const struct call *call)
{
    const struct op_client *client = call->client;
    if (!client->select_refused &&
        node_bucket_state(call->node, client->bucket, client->generation) == NODE_BUCKET_THERE)
        return false;
    return command_is_of_keys(call->command) ||
        command_has(call->command, COMMAND_KEYS | (client->multi.is_open ? COMMAND_EXEC : 0));
}

static struct plan refuse_bucket(const struct call *call)
{
    if (call->client->select_refused)
        return plan_abort_exec(call, plan_refuse(ANSWER_WRONG, SELECT_REFUSED_TEXT));
    if (command_has(call->command, COMMAND_EXEC))
        return plan_refuse(ANSWER_DISCARDED, DISCARDED_BECAUSE BUCKET_GONE_TEXT);
    return plan_refuse(ANSWER_BUCKET_GONE, BUCKET_GONE_TEXT);
}

/* The call writes to a range whose writers are slowed for a checkpoint or a replica. It waits at its client's node and
 * not at the leader, where it would use up its deadline. */
static bool is_held(const struct call *call, const struct needs *needs)
{
    if ((needs->flags & COMMAND_WRITE) == 0 || !node_holds_writes(call->node, 0) ||
        !command_has(call->command, COMMAND_KEYS | COMMAND_WRAPS | COMMAND_EXEC))
        return false;
    /* range 0 stands for any range */
    return node_holds_writes(call->node, needs->mode->id == BUCKET_LEADER ? locate_range(call) : 0);
}

/* ---- is the bucket usable? ---- */

struct plan dispatch_check_layout(
    const struct node *node, struct node_execution *execution, uint16_t bucket)
{
    enum node_access access = node_bucket_access(node, bucket);
    /* an older origin does not know NODE_MOVED */
    bool may_wait = !execution->late || node_level(node) >= LEVEL_REGROUP;
    if (access == NODE_ACCESS_CLOSED && may_wait) {
        execution->awaits = NODE_AWAITS_OPENING;
        return plan_wait(RETRY_LAYOUT);
    }
    if (access != NODE_ACCESS_OPEN) return plan_refuse(ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
    execution->moved = execution->layouts < node_bucket_switched(node, bucket);
    return plan_wait_if(execution->moved, RETRY_LAYOUT);
}

struct plan dispatch_check_bucket(
    const struct node *node, struct node_execution *execution, uint16_t bucket, bool of_names)
{
    enum node_bucket_state state = node_bucket_state(node, bucket, execution->generation);
    if (state == NODE_BUCKET_UNHEARD) return plan_wait(RETRY_METADATA);
    /* an empty database may have lost its id while the RPC was under way; the next command looks it up again */
    if (state == NODE_BUCKET_GONE && execution->layouts < node_layout_clock(node))
        return plan_refuse(ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
    if (state == NODE_BUCKET_GONE) return plan_refuse(ANSWER_BUCKET_GONE, BUCKET_GONE_TEXT);
    if (of_names) return plan_of(PLAN_PASS);
    PLAN_TRY(dispatch_check_layout(node, execution, bucket));
    /* the sender may not have heard that the older protocol has put the keys together in another range */
    uint16_t range = node_bucket_range(node, bucket);
    if (range != 0 && range != execution->range)
        return plan_refuse(ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
    return plan_of(PLAN_PASS);
}

/* In modes other than leader, a restore writes keys as a client does, so the client's node checks the lock. */
static struct plan check_restore(const struct call *call)
{
    if (!call_is_restoring(call) || command_has(call->command, COMMAND_KEYSPACE | COMMAND_NAMES))
        return plan_of(PLAN_PASS);
    return plan_abort_exec(call, plan_for_restore(call->host, call->range, call->bucket, false));
}

static struct plan check_bucket(
    const struct call *call, const struct origin *origin, const struct needs *needs)
{
    if (origin->kind == FROM_PEER && !command_has(call->command, COMMAND_EXEC)) {
        return dispatch_check_bucket(call->node, call->execution, call->bucket,
            command_takes_names(call->command, call->argc, call->argv));
    }
    if (origin_is_client(origin) && lacks_bucket(call)) return refuse_bucket(call);
    if (origin_is_client(origin) && needs->mode->id != BUCKET_LEADER) PLAN_TRY(check_restore(call));
    if (needs->access == NODE_ACCESS_OPEN) return plan_of(PLAN_PASS);
    return plan_for_access(call, needs->access);
}

/* ---- can it run now? ---- */

static struct plan prepare_command(
    struct call *call, const struct command *command, uint32_t argc, const struct bytes *argv)
{
    uint32_t skipped = 0;
    if (command_has(command, COMMAND_WRAPS)) command = command_inner(command, argc, argv, &skipped);
    if (command == NULL || command->hooks == NULL || command->hooks->prepare == NULL)
        return plan_of(PLAN_PASS);
    return command->hooks->prepare(call, command, argc - skipped, argv + skipped);
}

struct plan dispatch_prepare(struct call *call)
{
    if (!command_has(call->command, COMMAND_EXEC))
        return prepare_command(call, call->command, call->argc, call->argv);
    if (call->client->multi.spoiled) return plan_of(PLAN_PASS);
    QUEUE_EACH (call->client, queued)
        PLAN_TRY(prepare_command(call, queued->command, queued->argc, queued->argv));
    return plan_of(PLAN_PASS);
}

/* At the leader: acquires the lease of a key in a directory bucket. */
static struct plan acquire_lease(struct call *call, const struct origin *origin)
{
    const struct mode_leases *leases = origin->leased->leases;
    const char *text;
    enum answer_error error = leases->acquire(call->host, &origin->lease, call->execution, &text);
    if (error != ANSWER_SOUND)
        return error == ANSWER_AGAIN ? plan_wait(RETRY_LEASE) : plan_refuse(error, text);
    call->mode = (uint8_t)origin->leased->id;
    call->place = call->range;
    call->view = NODE_PENDING;
    return plan_of(PLAN_PASS);
}

static struct plan check_room(
    const struct call *call, const struct origin *origin, const struct command *writer)
{
    const char *text;
    bool of_client = origin->kind == FROM_CLIENT;
    bool of_queue = of_client && command_has(call->command, COMMAND_EXEC);
    size_t size = origin->bytes + (of_queue ? call->client->multi.bytes : call->size);
    /* else it would run in every turn, only to find again that it must wait */
    if (origin->kind != FROM_SCRIPT && size < call->client->reruns.write_size)
        size = call->client->reruns.write_size;
    enum err err = command_admit(call->node, writer, size);
    if (err == OK && (of_client || origin->kind == FROM_PEER) &&
        node_is_congested(call->node, call->range))
        err = ERR_AGAIN;
    if (err == OK) return plan_of(PLAN_PASS);
    if (err == ERR_AGAIN) {
        call->host->throttled += of_client;
        return plan_wait(call_write_wait(call));
    }
    enum answer_error error = command_refusal(err, &text);
    if (err == ERR_TOO_LARGE) text = call_txn_refusal(call);
    return of_queue ? plan_abort_exec(call, plan_refuse(error, text)) : plan_refuse(error, text);
}

/* DBSIZE is exact. Reports such as INFO, which read no keys, do not wait long for the disk. */
static struct plan check_counted(const struct call *call, const struct needs *needs)
{
    uint32_t own = call->command->flags;
    bool is_report = (own & COMMAND_READ) == 0 && (needs->flags & COMMAND_KEYSPACE) == 0;
    uint16_t bucket = (own & COMMAND_KEYSPACE) != 0 ? call->bucket : NODE_ALL_BUCKETS;
    if (is_report) return plan_wait_if(!node_counted_roughly(call->node), RETRY_TIME);
    if (node_counted_keys(call->node, bucket)) return plan_of(PLAN_PASS);
    call->client->reruns.needs_count = true;
    call->client->reruns.count_bucket = bucket;
    return plan_wait(RETRY_TIME);
}

/* Else a script would run in every turn, only to find again that it must wait. */
static bool awaits_count(const struct call *call, const struct origin *origin)
{
    const struct node_reruns *reruns = &call->client->reruns;
    return reruns->needs_count && origin->kind != FROM_SCRIPT &&
        !node_counted_keys(call->node, reruns->count_bucket);
}

/* Checks that this node has all that it needs for its own part of a plan. */
static inline __attribute__((always_inline)) struct plan check_ready(struct call *call,
    const struct origin *origin, const struct needs *needs, enum plan_action action)
{
    bool runs = plan_runs_here(action);
    if (!runs && action != PLAN_QUEUE && action != PLAN_SCATTER && action != PLAN_COORDINATE)
        return plan_of(PLAN_PASS);
    if (action != PLAN_COORDINATE && call_awaits_cursor(call)) return plan_wait(RETRY_METADATA);
    if (action == PLAN_QUEUE) return plan_of(PLAN_PASS);
    if (runs) {
        PLAN_TRY(
            plan_wait_if(builds_of(call->host)->all.count > 0 && !builds_allow(call), RETRY_BUILD));
        if (call->command->hooks != NULL ||
            command_has(call->command, COMMAND_WRAPS | COMMAND_EXEC))
            PLAN_TRY(dispatch_prepare(call));
        PLAN_TRY(plan_wait_if(awaits_count(call, origin), RETRY_TIME));
        if ((needs->flags & COMMAND_COUNTS) != 0) PLAN_TRY(check_counted(call, needs));
        if (origin->leased != NULL) PLAN_TRY(acquire_lease(call, origin));
    }
    bool writes_here = runs ? action != PLAN_RUN_STALE && action != PLAN_RUN_FOLLOWER
                            : needs->mode->coordinator != NULL;
    if (!writes_here || !command_has(call->command, COMMAND_WRITE)) return plan_of(PLAN_PASS);
    /* the room for a forwarded batch was checked as a whole */
    if (needs->writer != NULL && !(origin->kind == FROM_PEER && call->in_exec))
        PLAN_TRY(check_room(call, origin, needs->writer));
    if (runs && origin->kind == FROM_CLIENT && command_has(call->command, COMMAND_EXEC) &&
        call->host->quotas != NULL) {
        QUEUE_EACH (call->client, queued)
            PLAN_TRY(plan_wait_if(!exec_hooks.quota_is_open(call->host, queued), RETRY_QUOTA));
    }
    return plan_of(PLAN_PASS);
}

/* ---- the decision ---- */

/* Chooses what to do with a command that is allowed, whether or not that can begin now. */
static struct plan choose(struct call *call, struct origin *origin, const struct needs *needs)
{
    bool of_client = origin_is_client(origin);
    if (of_client && call->client->multi.is_open) PLAN_TRY(transaction_plan(call));
    if (of_client) PLAN_TRY(check_order(call, needs));
    PLAN_TRY(check_bucket(call, origin, needs));
    if (of_client && is_held(call, needs)) return plan_wait(call_write_wait(call));
    return locate(call, origin, needs->mode);
}

struct plan dispatch(struct call *call, struct origin *origin)
{
    bool of_client = origin_is_client(origin);
    ASSERT_IF(origin->kind == FROM_PIPELINE, call->client->known && !call->client->multi.is_open);
    PLAN_TRY(check_origin(call, origin));
    if (of_client && (call->client->database != 0 || command_has(call->command, COMMAND_EXEC)))
        PLAN_TRY(exec_hooks.refresh_databases(call));
    PLAN_TRY(check_permission(call, origin));
    if (of_client) PLAN_TRY(check_subscriber(call));
    if (origin->kind == FROM_SCRIPT) PLAN_TRY(check_script(call, origin));
    PLAN_TRY(check_key_size(call, origin));
    if (call->size > VALUE_SIZE_MAX || call->argc > FORWARD_ARGUMENTS_SHORT)
        PLAN_TRY(check_size(call, origin));
    if (of_client) PLAN_TRY(receive(call, origin));

    struct needs needs = needs_of(call, origin);
    struct plan plan = choose(call, origin, &needs);
    ASSERT(plan.action != PLAN_PASS);
    if (origin->kind == FROM_PIPELINE && plan.action != PLAN_PIPELINE &&
        plan.action != PLAN_COORDINATE)
        return plan_wait(RETRY_ORDER);
    PLAN_TRY(check_ready(call, origin, &needs, plan.action));
    return plan;
}

struct plan dispatch_restart(struct call *call, bool allows_stale)
{
    const struct origin origin = {.kind = FROM_CLIENT};
    struct needs needs = needs_of(call, &origin);
    struct plan plan = locate_in_range(call, allows_stale);
    PLAN_TRY(check_ready(call, &origin, &needs, plan.action));
    return plan;
}
