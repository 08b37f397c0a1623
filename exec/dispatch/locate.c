#include "base/check.h"
#include "cluster/node/level.h"
#include "exec/call/crossings.h"
#include "exec/call/hooks.h"
#include "exec/call/watch.h"
#include "exec/dispatch/block.h"
#include "exec/dispatch/dispatch.h"
#include "exec/dispatch/follower_read.h"
#include "exec/dispatch/gather.h"
#include "exec/dispatch/pipeline.h"
#include "exec/dispatch/redirect.h"
#include "exec/dispatch/transaction.h"

/* Where a command runs.
 *
 * Each key has a range, and each range a leader. A command whose keys are in one range runs at that leader, unless it
 * only reads and this node has a replica (exec/dispatch/follower_read.h). A few commands, such as MGET, may have keys
 * in several ranges and are split. The others wait until their buckets are gathered into one range, or get CROSSSLOT.
 * A command about all keys asks all ranges. A node that is alone leads all ranges and has one WAL, so it runs any
 * command as a whole.
 *
 * Only a client's command can be sent elsewhere. For a forwarded command and for one of a script the range is given,
 * and this file only checks that the keys are there. */

/* Finds the one range of the command's keys, if they were in `bucket`; 0: it names none. */
static bool find_range_in(const struct call *call, uint16_t bucket, uint16_t *range_out)
{
    if (!command_has(call->command, COMMAND_KEYSPACE))
        return command_range(call->node, bucket, call->command, call->argc, call->argv, range_out);
    *range_out = node_bucket_range(call->node, bucket);
    return *range_out != 0;
}

static bool find_range(const struct call *call, uint16_t *range_out)
{
    return find_range_in(call, call->bucket, range_out);
}

uint16_t locate_range(const struct call *call)
{
    uint16_t range;
    bool found = command_has(call->command, COMMAND_EXEC)
        ? transaction_range(call->client, &range).action == PLAN_PASS
        : find_range(call, &range);
    return found ? range : 0;
}

/* ---- a client's command ---- */

/* This node may not have heard yet that the bucket's keys are together in one range. */
static struct plan confirm_spread(struct call *call, struct plan plan)
{
    bool stands = plan.action != PLAN_REFUSE || plan.error != ANSWER_SEVERAL_RANGES ||
        exec_hooks.confirm_spread(call);
    return stands ? plan : plan_wait(RETRY_METADATA);
}

static struct plan gather_bucket(struct call *call)
{
    return plan_gather(call, call->bucket, SEVERAL_RANGES_TEXT);
}

/* Finds the range of an EXEC, or has its buckets gathered. */
static struct plan find_exec_range(struct call *call, uint16_t *range_out)
{
    const struct op_client *client = call->client;
    struct bucket_set buckets = {0};
    struct plan spread = transaction_range(client, range_out);
    if (spread.action == PLAN_PASS || transaction_has(client, COMMAND_ALL_BUCKETS)) return spread;
    for (const struct watched_key *key = client->watched; key != NULL; key = key->next)
        bucket_set_add(&buckets, key->bucket);
    QUEUE_EACH (client, queued) {
        if (command_is_of_keys(queued->command)) bucket_set_add(&buckets, queued->bucket);
    }
    return exec_hooks.gather(call, &buckets, spread);
}

/* A single node runs any command, and notes the buckets that would have to be gathered in a cluster. */
static void note_spanning(struct call *call)
{
    struct op_client *client = call->client;
    uint16_t range;
    if (command_has(call->command, COMMAND_EXEC)) {
        if (client->multi.is_open && !client->multi.spoiled)
            (void)find_exec_range(call, &client->exec_range);
    } else if (!command_has(call->command, COMMAND_SPREADS | COMMAND_KEYSPACE) &&
        !find_range(call, &range)) {
        (void)gather_bucket(call);
    }
}

static struct plan run_or_forward(const struct call *call)
{
    bool here = call->range == 0 || node_serves(call->node, call->range);
    return plan_of(here ? PLAN_RUN : PLAN_FORWARD);
}

bool locate_takes_stale(const struct call *call)
{
    const struct op_client *client = call->client;
    const struct command_hooks *hooks = call->command->hooks;
    if (!command_has(call->command, COMMAND_READ | COMMAND_SCRIPT)) return false;
    if (!client->takes_stale) return false;
    /* the client sees its own recent writes, unless no leader is left to show them */
    if (client->awaits_own || !node_has_bucket(call->node, call->range, call->bucket)) return false;
    if (op_client_wrote(client) && node_leader_elsewhere(call->node, call->range) != 0)
        return false;
    return hooks == NULL || hooks->prefers_replica == NULL || hooks->prefers_replica(call);
}

struct plan locate_in_range(struct call *call, bool allows_stale)
{
    const struct op_client *client = call->client;
    bool watch = command_is_watch(call->command);
    ASSERT(call->range != 0);
    if (allows_stale && locate_takes_stale(call)) return plan_of(PLAN_RUN_STALE);
    /* WATCH inside MULTI only replies with an error */
    if (watch && client->multi.is_open) return plan_of(PLAN_RUN);
    if (node_serves(call->node, call->range)) {
        if (client->read_index.round != 0) PLAN_TRY(follower_read_plan(call));
        return plan_of(PLAN_RUN);
    }
    /* a transaction that has begun through this node goes on through it */
    if (!watch || client->watched == NULL) PLAN_TRY(redirect_command(call));
    PLAN_TRY(follower_read_plan(call));
    /* a pipeline would send a large command alone too, and keep a second copy of it */
    bool is_large = call->size > PIPELINE_BYTES_MAX && !client->direct && !call->overtaken &&
        !client->in_flight;
    return plan_of(watch || client_is_versioned(client) || is_large ? PLAN_FORWARD : PLAN_PIPELINE);
}

static struct plan locate_keys(struct call *call, bool pipelined)
{
    if (!find_range(call, &call->range)) {
        call->range = 0;
        if (!command_has(call->command, COMMAND_SPREADS))
            return pipelined ? plan_wait(RETRY_ORDER) : confirm_spread(call, gather_bucket(call));
        if (!gather_is_complete(call)) return plan_of(PLAN_RUN);
        if (!pipelined) PLAN_TRY(follower_read_plan(call));
        return plan_of(PLAN_PIPELINE);
    }
    if (call->range == 0) return plan_of(PLAN_RUN);
    if (!pipelined) return locate_in_range(call, true);
    /* also if this node is the leader: the pipeline keeps the client's commands in order */
    PLAN_TRY(redirect_command(call));
    return plan_of(PLAN_PIPELINE);
}

static struct plan locate_exec(struct call *call)
{
    struct op_client *client = call->client;
    if (!client->multi.is_open || client->multi.spoiled) return plan_of(PLAN_RUN);
    PLAN_TRY(confirm_spread(call, find_exec_range(call, &call->range)));
    if (call->range == 0 && transaction_has(client, COMMAND_SCRIPT)) {
        PLAN_TRY(dispatch_prepare(call));
        call->range = transaction_probe(client);
    }
    if (call->range != 0 && !node_serves(call->node, call->range))
        PLAN_TRY(follower_read_plan(call));
    return run_or_forward(call);
}

/* Only a forwarded EXEC can wait while its watches are renewed, so the leader sends such a one to itself. That
 * confines it to one range, so a single node sends only what cannot leave a gathered bucket. */
static bool needs_renewal(struct call *call, bool alone)
{
    const struct op_client *client = call->client;
    if (!client->multi.is_open || client->multi.spoiled || !watched_are_lost(client)) return false;
    if (alone &&
        (node_bucket_range(call->node, call->bucket) == 0 ||
            transaction_has(client, COMMAND_SELECTS | COMMAND_SCRIPT | COMMAND_ALL_BUCKETS)))
        return false;
    return transaction_range(client, &call->range).action == PLAN_PASS;
}

/* In a cluster, a command such as BLPOP is an RPC even if this node is the leader: exec/dispatch/block.c says why. */
static struct plan locate_blocking(struct call *call, bool alone)
{
    if (!node_knows_level(call->node)) return plan_await_level(call);
    if (node_level(call->node) < LEVEL_PROGRAMS) {
        return plan_refusef(call, ANSWER_WRONG,
            "blocking commands cannot be used until all members run %s or newer",
            release_with(LEVEL_PROGRAMS));
    }
    if (alone) return plan_of(PLAN_RUN_OR_BLOCK);
    if (!find_range(call, &call->range)) return confirm_spread(call, gather_bucket(call));
    if (call->range == 0)
        return plan_of(PLAN_RUN); /* the command says what is wrong with its keys */
    PLAN_TRY(redirect_command(call));
    return plan_of(PLAN_BLOCK);
}

/* Other ranges show only committed state, so the client's writes have to be committed first. */
static struct plan locate_everywhere(const struct call *call)
{
    return call->client->awaits_own ? plan_wait(RETRY_ORDER) : plan_of(PLAN_SCATTER);
}

static struct plan locate_leased(struct call *call, const struct mode_leases *leases)
{
    const char *text;
    uint16_t home;
    enum answer_error error = leases->route(call, &home, &text);
    if (error != ANSWER_SOUND) return plan_refuse(error, text);
    return call->place != 0 ? plan_of(PLAN_RUN) : (struct plan){PLAN_FORWARD, .home = home};
}

static struct plan locate_leaderless(
    const struct call *call, const struct mode_coordinator *coordinator, bool pipelined)
{
    if (command_has(call->command, COMMAND_EXEC)) {
        return plan_refuse(ANSWER_DISCARDED,
            DISCARDED_BECAUSE
            "NOTINMODE transactions need a leader: use a bucket of mode leader or directory");
    }
    if (command_has(call->command, COMMAND_KEYSPACE)) return locate_everywhere(call);
    if (pipelined && !coordinator->may_join(call)) return plan_wait(RETRY_ORDER);
    return plan_of(PLAN_COORDINATE);
}

static struct plan locate_for_client(
    struct call *call, const struct mode *mode, bool pipelined, bool alone)
{
    const struct command *command = call->command;
    bool blocks = command_has(command, COMMAND_BLOCKS | COMMAND_WRAPS) && block_concerns(call);
    if (command->hooks != NULL && command->hooks->route != NULL)
        PLAN_TRY(command->hooks->route(call));
    if (command_miscounts_keys(command, call->argc, call->argv)) return plan_of(PLAN_RUN);
    if (pipelined && (blocks || mode->leases != NULL)) return plan_wait(RETRY_ORDER);
    if (mode->leases != NULL) return locate_leased(call, mode->leases);
    if (mode->coordinator != NULL) return locate_leaderless(call, mode->coordinator, pipelined);
    crossings_check_command(call);
    if (command_has(command, COMMAND_EXEC) && needs_renewal(call, alone))
        return plan_of(PLAN_FORWARD);
    if (alone && command->only_key == 0) note_spanning(call);
    if (blocks) return locate_blocking(call, alone);
    if (alone && !pipelined) return plan_of(PLAN_RUN);
    if (command_has(command, COMMAND_EXEC)) return locate_exec(call);
    if (command_has(command, COMMAND_KEYSPACE)) return locate_everywhere(call);
    if (command_has(command, COMMAND_KEYS | COMMAND_WRAPS)) return locate_keys(call, pipelined);
    /* never pipelined: the client's next command may need the result, in any range */
    if (command_has(command, COMMAND_CATALOG)) (void)find_range(call, &call->range);
    return run_or_forward(call);
}

/* ---- a forwarded command ---- */

/* A single command, or all commands of a transaction, use one lease. A batch has none. */
static bool joins_lease(const struct call *call, struct origin *origin, const struct mode *mode)
{
    struct key_lease lease;
    const char *text;
    if (call->in_exec && !call->client->multi.is_open) return false;
    if (mode->leases->find(call, &lease, &text) != ANSWER_SOUND) return false;
    if (call->client->multi.first == NULL) {
        origin->leased = mode;
        origin->lease = lease;
    }
    if (lease.epoch != 0) origin->lease.epoch = lease.epoch;
    return origin->leased != NULL && lease.bucket == origin->lease.bucket &&
        bytes_equal(lease.tag, origin->lease.tag);
}

static struct plan locate_for_peer(
    struct call *call, struct origin *origin, const struct mode *mode, bool alone)
{
    uint16_t range;
    if (command_has(call->command, COMMAND_EXEC)) return plan_of(PLAN_RUN);
    if (mode->leases != NULL) {
        if (!joins_lease(call, origin, mode)) return plan_refuse_spread(call);
        if (origin->only_new && !call->execution->again &&
            mode->leases->exists(call->host, &origin->lease))
            return plan_of(PLAN_FORWARD);
    } else if (alone && call->wait != NULL) {
        call->range = 0; /* a blocked client of this node, whose keys may be in any ranges */
    } else if (origin->leased != NULL || !find_range(call, &range) ||
        (range != 0 && range != call->range)) {
        /* this node may have been replaced as the leader, and have missed a whole regrouping */
        bool is_behind = call->execution->layouts > node_layout_clock(call->node);
        return is_behind ? plan_await_layout(call) : plan_refuse_spread(call);
    }
    return plan_of(call->client->multi.is_open ? PLAN_QUEUE : PLAN_RUN);
}

/* ---- a command of a script ---- */

static struct plan check_script_lease(const struct call *call, const struct call *script)
{
    struct key_lease held, wanted;
    const char *text;
    if (script->place == 0 || call->bucket != script->bucket) {
        return plan_refuse(ANSWER_NOT_IN_MODE,
            "a script can use keys of a directory bucket only if it was given one of them");
    }
    const struct mode_leases *leases = call_mode(script)->leases;
    enum answer_error error = leases->find(script, &held, &text);
    if (error == ANSWER_SOUND) error = leases->find(call, &wanted, &text);
    if (error != ANSWER_SOUND) return plan_refuse(error, text);
    if (bytes_equal(wanted.tag, held.tag)) return plan_of(PLAN_RUN);
    return plan_refuse(ANSWER_SEVERAL_RANGES,
        "keys that are used together in a directory bucket must share a hash tag");
}

static struct plan gather_for_script(struct call *call, const struct call *script)
{
    const char *text = !command_has(call->command, COMMAND_KEYSPACE)
        ? SEVERAL_RANGES_TEXT
        : "KEYS, SCAN, DBSIZE, RANDOMKEY, FLUSHDB and FLUSHALL concern the ranges of several "
          "nodes, and a script runs in one range";
    if (!command_has(call->command, COMMAND_ALL_BUCKETS))
        PLAN_TRY(plan_gather(call, script->bucket, text));
    return plan_refuse(ANSWER_SEVERAL_RANGES, text);
}

/* The command's keys, if they were in `bucket`, are not all in *first: the range of its script's first key, or 0. */
static bool leaves_first_range(
    const struct call *call, const struct call *script, uint16_t bucket, uint16_t *first)
{
    uint16_t range = 0;
    bool found = find_range_in(call, bucket, &range);
    if (*first == 0)
        (void)find_range_in(script, bucket == NODE_SPREAD ? bucket : script->bucket, first);
    if (*first == 0) *first = range;
    return !found || (range != 0 && range != *first);
}

/* An overtaken script must not see the keys that the later commands of its client may have changed in other ranges,
 * even if the bucket has been gathered since. It starts the gather for its next run. */
static struct plan check_overtaken(struct call *call, struct origin *origin)
{
    const struct call *script = origin->script;
    if (!leaves_first_range(call, script, NODE_SPREAD, &origin->first_range) &&
        !call_sorts_across_slots(call))
        return plan_of(PLAN_PASS);
    struct plan plan = gather_for_script(call, script);
    if (plan.action == PLAN_REFUSE && node_bucket_range(call->node, script->bucket) == 0)
        return plan;
    return plan_refuse(ANSWER_AGAIN,
        "the script needs undeclared keys, and later commands of the pipeline were sent before "
        "its bucket was gathered; nothing was changed");
}

/* Counts a script that a spread bucket would refuse. Its client's node has done that if its declared keys show it. */
static void check_crossing(const struct call *call, struct origin *origin)
{
    const struct call *script = origin->script;
    uint16_t declared;
    if (origin->has_crossed || node_bucket_range(call->node, call->bucket) == 0) return;
    origin->has_crossed = call->bucket != script->bucket ||
        leaves_first_range(call, script, NODE_SPREAD, &origin->spread_range);
    if (!origin->has_crossed || !find_range_in(script, NODE_SPREAD, &declared)) return;
    crossings_count_refusal(call, script->bucket);
    if (call->bucket != script->bucket) crossings_count_refusal(call, call->bucket);
}

static struct plan locate_for_script(
    struct call *call, struct origin *origin, const struct mode *mode, bool alone)
{
    struct call *script = origin->script;
    uint16_t range;
    if (!command_has(call->command, COMMAND_KEYS | COMMAND_KEYSPACE)) return plan_of(PLAN_RUN);
    if (mode->coordinator != NULL) return plan_refuse(ANSWER_NOT_IN_MODE, SCRIPTS_NEED_LEADER_TEXT);
    if (script->place != 0 || mode->leases != NULL) return check_script_lease(call, script);
    /* the follower has checked only the script's own bucket and range */
    if (tentative_read.is_running &&
        (call->bucket != script->bucket || !find_range(call, &range) ||
            (range != 0 && range != script->range)))
        return plan_wait(RETRY_RELOCATE);
    check_crossing(call, origin);
    if (script->range == 0 && alone) {
        uint16_t *first = script->in_exec ? &call->client->exec_range : &origin->first_range;
        if (leaves_first_range(call, script, call->bucket, first))
            (void)gather_for_script(call, script);
        return plan_of(PLAN_RUN);
    }
    if (script->overtaken) PLAN_TRY(check_overtaken(call, origin));
    if (!find_range(call, &range)) return gather_for_script(call, script);
    if (range == 0) return plan_of(PLAN_RUN); /* the command says what is wrong with its keys */
    /* the first key decides the range of a script that names none, unless its transaction has begun */
    if (script->range == 0 && (!script->in_exec || origin->probes)) {
        script->range = range;
        PLAN_TRY(plan_wait_if(origin->probes || !node_serves(call->node, range), RETRY_RELOCATE));
    }
    if (range != script->range) return gather_for_script(call, script);
    call->range = range;
    if (call->bucket == script->bucket || node_has_bucket(call->node, range, call->bucket))
        return plan_of(PLAN_RUN);
    return plan_refuse(ANSWER_AGAIN, "this node does not know the bucket yet; nothing was changed");
}

struct plan locate(struct call *call, struct origin *origin, const struct mode *mode)
{
    bool alone = node_alone(call->node);
    switch (origin->kind) {
    case FROM_CLIENT:
    case FROM_PIPELINE:
        return locate_for_client(call, mode, origin->kind == FROM_PIPELINE, alone);
    case FROM_PEER:
        return locate_for_peer(call, origin, mode, alone);
    case FROM_SCRIPT:
        return locate_for_script(call, origin, mode, alone);
    }
    UNREACHABLE();
}
