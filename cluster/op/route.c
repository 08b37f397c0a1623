#include "base/check.h"
#include "cluster/call/large_copy.h"
#include "cluster/call/messages.h"
#include "cluster/call/quota.h"
#include "cluster/call/users.h"
#include "cluster/call/waiter.h"
#include "cluster/op/block.h"
#include "cluster/op/eval.h"
#include "cluster/op/forward.h"
#include "cluster/op/job.h"
#include "cluster/op/leaderless.h"
#include "cluster/op/op.h"
#include "cluster/op/own.h"
#include "cluster/op/pipeline.h"
#include "cluster/op/redirect.h"
#include "cluster/op/rights.h"
#include "cluster/op/together.h"
#include "cluster/op/transaction.h"
#include "cluster/op/users.h"

/* From a client's command to its answer.
 *
 * Whether it runs. Before anything is looked up for a command, it is judged by its user's rights (cluster/op/rights.h).
 *
 * Where it runs. While the node is alone, here. In a cluster each key has a range and each range a leader: a command
 * whose keys are all in one range runs here if this node leads it, else it is forwarded; of a few commands that have
 * keys in several ranges each does its part, others are refused; what is about all keys asks all ranges. Only a
 * client that wants no more may read what this node happens to have. A client that is `direct` is told who leads the
 * range, unless nobody does at the moment.
 *
 * What an answer waits for: cluster/call/run.c. A read of a client for which earlier answers wait takes the pending
 * view. What asks other ranges than those of its keys finds only what is committed there: it begins when all that its
 * client has written is.
 *
 * A write for which there is no room right now is not run, nor a command in a bucket that is closed for a moment;
 * the client's door keeps it and comes again. */

enum {
    QUEUE_BYTES_MAX = 64 << 20,
    QUEUE_COUNT_MAX = 1 << 20,
};

/* The error that begins at `before` answers a command that is not run. */
static bool refused(struct call *call, size_t before)
{
    struct op_client *client = call->client;
    ASSERT(answer_size(&call->answer) > before || call->answer.out->failed);
    call->host->refused(call->host->ctx, client, call->command, call->answer.out, before);
    transaction_note_refusal(client, call->command, call->answer.error);
    client->door->answered(client, before, 0);
    return true;
}

static bool refuse(struct call *call, enum answer_error error, const char *text)
{
    size_t before = answer_size(&call->answer);
    answer_error(&call->answer, error, "%s", text);
    return refused(call, before);
}

/* As refuse(), but for an EXEC the error says that its transaction has ended. */
static bool refuse_or_abort(struct call *call, enum answer_error error, const char *text)
{
    if (call->command == NULL || !command_has(call->command, COMMAND_EXEC))
        return refuse(call, error, text);
    size_t before = answer_size(&call->answer);
    answer_error(
        &call->answer, ANSWER_DISCARDED, DISCARDED_BECAUSE "%s %s", answer_word(error), text);
    return refused(call, before);
}

/* Users are in a range of their own, so a transaction that changes them can have nothing else, and watch nothing. */
static bool mixes_users(const struct call *call)
{
    const struct op_client *client = call->client;
    bool changes = users_are_changed_with(call->command);
    if (client->queue == NULL) return changes && client->watched != NULL;
    return changes != users_are_changed_with(client->queue->command);
}

static bool queue(struct call *call)
{
    struct op_client *client = call->client;
    ASSERT(call->client->in_multi && !call->client->in_flight);
    size_t before = answer_size(&call->answer);
    char place[CLIENT_PLACE_MAX];
    if (command_has(call->command, COMMAND_NO_MULTI))
        return refuse(call, ANSWER_WRONG, "Command not allowed inside a transaction");
    if (mixes_users(call)) {
        return refuse(call, ANSWER_WRONG,
            "a transaction with ACL SETUSER or ACL DELUSER can have no other commands, and no "
            "WATCH");
    }
    if (call_awaits_cursor(call)) return false;
    if (redirect_transaction(call, place)) return refuse(call, ANSWER_MOVED, place);
    if (client->queue_count >= QUEUE_COUNT_MAX ||
        client->queue_bytes + call->size > QUEUE_BYTES_MAX) {
        return refuse(call, ANSWER_WRONG,
            "the transaction is larger than the limit of 67108864 bytes or 1048576 commands");
    }
    if (client_is_greedy(client, client->queue_memory))
        return refuse(call, ANSWER_NO_ROOM, OVER_BUDGET);
    if (!transaction_queue(client, call->command, call->argc, call->argv))
        return refuse(call, ANSWER_FAILED, "out of memory");
    answer_status(&call->answer, "QUEUED");
    client->door->answered(client, before, 0);
    return true;
}

/* ---- on this node ---- */

/* A write that the node does not take: false to try again later, else its error is answered. */
static bool refuse_write(struct call *call, enum err err)
{
    const char *text;
    enum answer_error error = command_refusal(err, &text);
    if (err == ERR_AGAIN) {
        call->host->throttled++;
        return false;
    }
    return refuse_or_abort(call, error, text);
}

static bool run_write(struct call *call)
{
    struct op_client *client = call->client;
    size_t before = answer_size(&call->answer);
    bool exec = command_has(call->command, COMMAND_EXEC);
    const struct command *writer = exec ? transaction_writer(client) : call_fenced(call);
    if (writer != NULL) {
        enum err err = command_admit(call->node, writer, exec ? client->queue_bytes : call->size);
        if (err != OK) return refuse_write(call, err);
    }
    if (exec && !transaction_prepare(client)) return false;
    if (call->host->large_copies.count > 0 && !large_copies_allow(call)) return false;
    ticket_t ticket;
    ASSERT_IF(call->range != 0, node_serves(call->node, call->range));
    if (!call_transact(call, &ticket)) return false;
    ASSERT(!client->blocked);
    if (!call_waits(call)) client->door->answered(client, before, ticket);
    return true;
}

static bool run_other(struct call *call)
{
    struct op_client *client = call->client;
    size_t before = answer_size(&call->answer);
    bool own = client->awaits_own;
    if (call_awaits_cursor(call)) return false;
    bool reads = command_has(call->command, COMMAND_READ);
    call->view = own ? NODE_PENDING : NODE_COMMITTED;
    call->read_pending = own && reads;
    call_run_limited(call);
    if (call->retry) answer_back(&call->answer, before);
    if (call->retry) return false;
    /* some wait for others, as SELECT: whoever unblocks the client takes the answer */
    if (client->blocked) return true;
    if (call_waits(call)) return true;
    ticket_t ticket = 0;
    if (call->read_pending) {
        ticket = call_read_ticket(call, NODE_PENDING);
    } else if (reads) {
        ticket = call_read_ticket(call, NODE_COMMITTED);
    }
    client->door->answered(client, before, ticket);
    return true;
}

/* The command, or the transaction that it runs, has all that its scripts need. If not, *done_out is as of
 * op_submit(). */
static bool has_scripts_ready(struct call *call, bool *done_out)
{
    struct answer_failure failure;
    bool exec = command_has(call->command, COMMAND_EXEC);
    if (exec ? call->host->scripts == NULL : !eval_concerns(call->command)) return true;
    enum eval_state state = eval_prepare(call, &failure);
    *done_out = state == EVAL_REFUSED && refuse(call, failure.error, failure.text);
    return state == EVAL_READY;
}

static bool run_here(struct call *call)
{
    bool exec = command_has(call->command, COMMAND_EXEC), done;
    if (!has_scripts_ready(call, &done)) return done;
    bool counts = command_has(call->command, COMMAND_COUNTS) ||
        (exec && transaction_has(call->client, COMMAND_COUNTS));
    if (counts && !node_counted(call->node)) return false;
    return command_has(call->command, COMMAND_WRITE) ? run_write(call) : run_other(call);
}

static bool run_executable(struct call *call)
{
    ASSERT(!call->client->awaits_own && !call->client->in_flight);
    size_t before = answer_size(&call->answer);
    return call->host->run_executable(call->host->ctx, call) || refused(call, before);
}

/* ---- with several nodes ---- */

/* What this node has, however old, for a client that wants no more. A script that turns out to write says `retry`. */
static bool run_stale(struct call *call)
{
    size_t before = answer_size(&call->answer);
    bool done;
    if (!has_scripts_ready(call, &done)) return done;
    if (call_awaits_cursor(call)) return false;
    call->view = NODE_COMMITTED;
    call_run_limited(call);
    if (call->retry) answer_back(&call->answer, before);
    if (call->retry) return false;
    call->client->door->answered(call->client, before, 0);
    return true;
}

static bool stale_wanted(const struct call *call)
{
    const struct op_client *client = call->client;
    if (!command_has(call->command, COMMAND_READ | COMMAND_SCRIPT)) return false;
    if (!client->takes_stale) return false;
    /* what it has just written it shall see, unless there is nobody left who could show it */
    if (client->awaits_own || !node_has_bucket(call->node, call->range, call->bucket)) return false;
    if (op_client_wrote(client) && node_leader_elsewhere(call->node, call->range) != 0)
        return false;
    return !command_has(call->command, COMMAND_JOB) || job_prefers_copy(call);
}

/* Lets a command on all keys ask the ranges. */
static bool run_scattered(struct call *call)
{
    struct op_client *client = call->client;
    ASSERT(!call->client->in_multi && !call->client->in_flight);
    size_t before = answer_size(&call->answer);
    if (call_awaits_cursor(call)) return false;
    call->scatters = true;
    call->command->run(call);
    if (client->blocked) return true;
    if (call->answer.error != ANSWER_SOUND)
        call->host->refused(call->host->ctx, client, NULL, call->answer.out, before);
    client->door->answered(client, before, 0);
    return true;
}

/* Every key has what belongs to it. */
static bool is_complete(const struct call *call)
{
    struct key_list keys;
    return !command_keys(call->command, call->argc, call->argv, &keys) ||
        (call->argc - keys.runs[0].first) % keys.runs[0].step == 0;
}

static bool refuse_spread(struct call *call)
{
    return together_check(call) && refuse(call, ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
}

/* A command whose keys are in several ranges. */
static bool run_spread(struct call *call)
{
    ASSERT(!node_alone(call->node));
    if (!command_has(call->command, COMMAND_SPREADS)) return refuse_spread(call);
    call->range = 0;
    return is_complete(call) ? pipeline_add(call) : run_here(call); /* which says so */
}

static bool exec_in_cluster(struct call *call)
{
    struct op_client *client = call->client;
    bool runs = client->in_multi && !client->spoiled;
    enum transaction_place place = TRANSACTION_SOMEWHERE;
    if (runs) place = transaction_range(call->node, client, &call->range);
    if (place != TRANSACTION_SOMEWHERE && !together_check(call)) return false;
    if (place == TRANSACTION_SPREAD)
        return refuse(call, ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
    if (place == TRANSACTION_KEYSPACE)
        return refuse(call, ANSWER_DISCARDED,
            "Transaction discarded because of: KEYS, SCAN, DBSIZE, RANDOMKEY, "
            "FLUSHDB and FLUSHALL concern the ranges of several nodes");
    if (runs && call->range == 0 && transaction_has(client, COMMAND_SCRIPT)) {
        bool done;
        if (!has_scripts_ready(call, &done)) return done;
        call->range = eval_probe_transaction(client);
    }
    if (runs && call->range != 0 && !node_serves(call->node, call->range)) {
        forward_exec(call);
        return true;
    }
    return run_here(call);
}

static bool run_at_catalog(struct call *call)
{
    (void)command_range(
        call->node, call->bucket, call->command, call->argc, call->argv, &call->range);
    if (call->range == 0 || node_serves(call->node, call->range)) return run_here(call);
    forward_command(call, false); /* what follows it may need it, in any range */
    return true;
}

/* The call was not done because its script has to begin anew in call->range, and it may do so at once. */
static bool begins_anew(struct call *call)
{
    if (!call->retry || call->range == 0 || call->client->blocked) return false;
    call->retry = call->abort = false;
    call->steps = 0;
    return true;
}

static bool run_in_cluster(struct call *call)
{
    const struct command *command = call->command;
    if (command_has(command, COMMAND_EXEC)) return exec_in_cluster(call);
    if (command_has(command, COMMAND_KEYSPACE)) return run_scattered(call);
    if (!command_has(command, COMMAND_KEYS | COMMAND_WRAPS))
        return command_has(command, COMMAND_CATALOG) ? run_at_catalog(call) : run_here(call);
    if (!command_range(call->node, call->bucket, command, call->argc, call->argv, &call->range))
        return run_spread(call);
    if (call->range == 0) {
        if (run_here(call)) return true;
        if (!begins_anew(call)) return false;
    }
    if (stale_wanted(call)) {
        if (run_stale(call)) return true;
        if (!begins_anew(call)) return false;
    }
    bool watch = command_has(command, COMMAND_IN_MULTI);
    bool nested = watch && call->client->in_multi; /* which is an error */
    if (nested || node_serves(call->node, call->range)) return run_here(call);
    char place[CLIENT_PLACE_MAX];
    bool begun = watch && call->client->watched != NULL; /* a transaction, through this node */
    if (!begun && redirect_command(call, place)) return refuse(call, ANSWER_MOVED, place);
    if (watch) {
        forward_watch(call);
    } else if (client_is_versioned(call->client)) {
        forward_command(call, false);
    } else {
        return pipeline_add(call);
    }
    return true;
}

/* ---- commands that may wait for keys ---- */

/* A node that has yet to hear of the level does not know what it may do: for as long as a request may wait, commands
 * do. As op_submit(). */
static bool await_level(struct call *call)
{
    struct op_host *host = call->host;
    uint64_t now_ns = host->turn_ns(host->ctx);
    if (host->level_due_ns == 0) host->level_due_ns = now_ns + host->deadline_ns;
    return now_ns >= host->level_due_ns && refuse(call, ANSWER_AGAIN, JUST_STARTED_TEXT);
}

static bool run_blocking_alone(struct call *call)
{
    struct call_wait wait = {.argv = call->argv};
    call->wait = &wait;
    bool done = run_here(call);
    if (done && call_waits(call)) block_start(call);
    call->wait = NULL;
    buffer_deinit(&wait.pins);
    return done;
}

static bool run_blocking(struct call *call)
{
    struct node *node = call->node;
    char place[CLIENT_PLACE_MAX];
    if (!node_knows_level(node)) return await_level(call);
    if (node_level(node) < LEVEL_PROGRAMS) {
        size_t before = answer_size(&call->answer);
        answer_error(&call->answer, ANSWER_WRONG,
            "blocking commands cannot be used until all members run %s or newer",
            release_with(LEVEL_PROGRAMS));
        return refused(call, before);
    }
    if (node_alone(node)) return run_blocking_alone(call);
    if (!command_range(node, call->bucket, call->command, call->argc, call->argv, &call->range))
        return refuse_spread(call);
    if (call->range == 0) return run_here(call); /* which says what is wrong with its keys */
    if (redirect_command(call, place)) return refuse(call, ANSWER_MOVED, place);
    block_start(call);
    return true;
}

static bool may_block(const struct call *call)
{
    return command_has(call->command, COMMAND_BLOCKS | COMMAND_WRAPS) && block_concerns(call);
}

/* ---- in directory buckets ---- */

/* Runs the command, or the client's transaction, where the right to its keys is to be: here, if it is here already;
 * else this node's vertex is asked, and gets it. */
static bool run_owned(struct call *call, const struct own_use *use)
{
    struct op_client *client = call->client;
    const char *text;
    bool is_new = false;
    ASSERT(use->range != 0 && client->place == 0);
    call->range = use->range;
    if (node_serves(call->node, use->range)) {
        bool reads = !command_has(call->command, COMMAND_WRITE) && !client->awaits_own;
        enum own_state state = own_look(call->host->own, reads ? NODE_COMMITTED : NODE_PENDING,
            use->range, &use->object, use->epoch);
        if (state == OWN_HERE) {
            call->place = client->place = use->range;
            call->mode = client->mode = BUCKET_DIRECTORY;
            bool done = run_here(call);
            client->place = 0;
            client->mode = BUCKET_LEADER;
            return done;
        }
        is_new = state == OWN_NEW;
        if (state != OWN_AWAY && state != OWN_NEW) {
            if (state == OWN_FENCED) own_note_loss(client, use->epoch);
            enum answer_error error = own_state_error(state, &text);
            return refuse(call, error, text);
        }
    }
    call->epoch = use->epoch;
    if (command_has(call->command, COMMAND_EXEC))
        forward_exec(call);
    else
        forward_command(call, is_new);
    return true;
}

/* The command is one that has to be where the right to its keys is. */
static bool is_owned(const struct call *call)
{
    const struct op_client *client = call->client;
    bool exec = command_has(call->command, COMMAND_EXEC);
    if (command_has(call->command, COMMAND_NAMES)) return false;
    if (exec) return transaction_uses(client, own_concerns);
    bool all = command_has(call->command, COMMAND_ALL_BUCKETS);
    return own_concerns(call->node, client->bucket) && !all &&
        command_has(call->command, COMMAND_KEYS | COMMAND_WRAPS | COMMAND_KEYSPACE);
}

static bool run_in_directory(struct call *call)
{
    struct own_use use;
    const char *text;
    bool exec = command_has(call->command, COMMAND_EXEC);
    if (op_own(call->host) == NULL) return refuse(call, ANSWER_FAILED, "out of memory");
    enum answer_error error =
        exec ? own_use_of_transaction(call->client, &use, &text) : own_use_of(call, &use, &text);
    if (error == ANSWER_SOUND) return run_owned(call, &use);
    return refuse(call, error, text);
}

/* ---- in buckets without leaders ---- */

/* True: this was done, as by op_submit(), with *done_out. */
static bool run_leaderless(struct call *call, bool *done_out)
{
    struct op_client *client = call->client;
    const struct command *command = call->command;
    const char *text;
    *done_out = true;
    if (command_has(command, COMMAND_EXEC)) {
        if (!transaction_uses(client, leaderless_concerns)) return false;
        return refuse(call, ANSWER_DISCARDED,
            DISCARDED_BECAUSE
            "NOTINMODE "
            "transactions need a leader: use a bucket of mode leader or directory");
    }
    /* in a cluster each range is asked anyway */
    bool all = command_has(command, COMMAND_ALL_BUCKETS);
    bool concerns = all ? node_alone(call->node) && leaderless_is_used(call->node)
                        : leaderless_concerns(call->node, client->bucket);
    if (!concerns || command_has(command, COMMAND_NAMES) ||
        !command_has(command, COMMAND_KEYS | COMMAND_WRAPS | COMMAND_KEYSPACE))
        return false;
    enum err err = command_admit(call->node, command, call->size);
    if (err != OK) {
        *done_out = refuse_write(call, err);
        return true;
    }
    if (command_has(command, COMMAND_KEYSPACE))
        return run_scattered(call); /* also by a node alone */
    enum answer_error error = leaderless_command_start(call, &text);
    return error == ANSWER_SOUND || refuse(call, error, text);
}

/* ---- */

/* The client's SELECT was refused. Or its bucket was dropped, whatever has its number now: what it writes there would
 * be removed in a moment, although it was answered. */
static bool lacks_bucket(const struct call *call)
{
    const struct op_client *client = call->client;
    if (!client->select_refused &&
        node_bucket_state(call->node, client->bucket, client->generation) == NODE_BUCKET_THERE)
        return false;
    return command_is_of_keys(call->command) ||
        command_has(call->command, COMMAND_KEYS | (client->in_multi ? COMMAND_EXEC : 0));
}

static bool refuse_bucket(struct call *call)
{
    if (call->client->select_refused)
        return refuse_or_abort(call, ANSWER_WRONG, SELECT_REFUSED_TEXT);
    if (!command_has(call->command, COMMAND_EXEC))
        return refuse(call, ANSWER_BUCKET_GONE, BUCKET_GONE_TEXT);
    return refuse(call, ANSWER_DISCARDED, DISCARDED_BECAUSE BUCKET_GONE_TEXT);
}

static bool is_closed(const struct node *node, uint16_t bucket)
{
    return node_bucket_access(node, bucket) != NODE_ACCESS_OPEN;
}

static bool is_overdue(const struct node *node, uint16_t bucket)
{
    return node_bucket_access(node, bucket) == NODE_ACCESS_OVERDUE;
}

/* The command, or the transaction that it runs, has keys in such a bucket. */
static bool uses(const struct call *call, bool (*is)(const struct node *node, uint16_t bucket))
{
    if (command_has(call->command, COMMAND_EXEC)) return transaction_uses(call->client, is);
    return command_has(call->command, COMMAND_KEYS | COMMAND_WRAPS) && is(call->node, call->bucket);
}

/* The command, or the transaction that it runs, writes to a range whose writers are slowed so that a replica can catch
 * up. It waits here and not at the leader, where it would use up its deadline. */
static bool is_held(const struct call *call)
{
    if (!command_has(call->command, COMMAND_WRITE) || !node_holds_writes(call->node, 0))
        return false;
    uint16_t range = 0; /* stays 0, which means any, if the keys have no single range */
    if (command_has(call->command, COMMAND_EXEC)) {
        if (transaction_writer(call->client) == NULL) return false;
        if (transaction_range(call->node, call->client, &range) != TRANSACTION_SOMEWHERE) range = 0;
    } else if (!command_has(call->command, COMMAND_KEYS | COMMAND_WRAPS)) {
        return false;
    } else if (!command_range(
                   call->node, call->bucket, call->command, call->argc, call->argv, &range)) {
        range = 0;
    }
    if (is_owned(call) || uses(call, leaderless_concerns)) range = 0;
    return node_holds_writes(call->node, range);
}

static void set_command(struct call *call, const struct command *command)
{
    call->command = command;
    if (command != NULL && command_has(command, COMMAND_NAMES)) call->bucket = 0;
}

/* The command is, or wraps, one that the client does not have. */
static bool is_hidden(const struct call *call)
{
    uint32_t skipped;
    const struct command *inner = command_inner(call->command, call->argc, call->argv, &skipped);
    return inner != NULL && command_has(inner, COMMAND_VERSIONED) &&
        !client_is_versioned(call->client);
}

/* It can be sent behind others. */
static bool may_join(const struct call *call)
{
    const struct command *command = call->command;
    struct refusal refusal; /* it is told in its turn */
    return command != NULL && command_has(command, COMMAND_KEYS | COMMAND_WRAPS) &&
        !command_has(command, COMMAND_IN_MULTI) && rights_allow(call, &refusal) &&
        command_keys_fit(command, call->argc, call->argv, node_key_max(call->node)) &&
        !lacks_bucket(call) && !is_closed(call->node, call->bucket) && !is_owned(call) &&
        !is_hidden(call) && !may_block(call) && !is_held(call) &&
        (call->host->admitted == NULL || !call->host->needs_admission(call));
}

/* As join_flight(), in a bucket without leaders. */
static bool join_leaderless(struct call *call)
{
    struct op_client *client = call->client;
    const char *text;
    if (command_admit(call->node, call->command, call->size) != OK ||
        !leaderless_command_joins(call)) {
        pipeline_await(client);
        return false;
    }
    client->last_command = call->command;
    enum answer_error error = leaderless_command_start(call, &text);
    if (error != ANSWER_SOUND) pipeline_add_error(client, error, text);
    return true;
}

/* While earlier commands are in flight: a command with keys joins them, any other one waits for their answers. */
static bool join_flight(struct call *call)
{
    struct op_client *client = call->client;
    struct answer_failure failure;
    ASSERT(client->known && !client->in_multi);
    set_command(call, command_resolve(call->argc, call->argv, NULL));
    const struct command *command = call->command;
    bool joins = may_join(call);
    enum job_search search = joins ? job_search(call, &failure) : JOB_SEARCH_DONE;
    if (search == JOB_SEARCH_ASKED) return false;
    if (search == JOB_SEARCH_FAILED) {
        pipeline_add_error(client, failure.error, failure.text);
        return true;
    }
    if (joins && eval_concerns(command)) {
        bool ready = node_knows_level(call->node) && eval_receive(call, &failure) == EVAL_READY;
        if (client->blocked) return false;
        /* else it waits, or is told what is wrong, in its turn */
        joins = ready && messages_may_publish(call->host);
    }
    joins = joins && !job_is_executable(call);
    if (joins && leaderless_concerns(call->node, call->bucket)) return join_leaderless(call);
    if (joins &&
        !command_range(call->node, call->bucket, command, call->argc, call->argv, &call->range)) {
        joins = command_has(command, COMMAND_SPREADS) && is_complete(call);
        call->range = 0;
    } else if (joins) {
        /* what the client is to ask others for is said when it is this command's turn */
        char place[CLIENT_PLACE_MAX];
        joins = call->range != 0 && !redirect_command(call, place);
    }
    if (joins && pipeline_add(call)) {
        client->last_command = command;
        return true;
    }
    pipeline_await(client);
    return false;
}

/* ---- the client ---- */

/* The client would not see there what it has written right before. */
static bool overtakes(const struct call *call)
{
    uint32_t flags = call->command->flags;
    bool asks = (flags & COMMAND_KEYSPACE) != 0 && !node_alone(call->node);
    return call->client->awaits_own &&
        (asks || (flags & COMMAND_FOLLOWS) != 0 || job_is_executable(call));
}

/* It may publish, and other nodes are not ready for that. */
static bool outruns_channels(const struct call *call)
{
    const uint32_t publishes = COMMAND_PUBLISHES | COMMAND_SCRIPT;
    if (!command_has(call->command, publishes | COMMAND_EXEC) || messages_may_publish(call->host))
        return false;
    return command_has(call->command, publishes) || transaction_has(call->client, publishes);
}

static bool execs_users(const struct call *call)
{
    const struct op_client *client = call->client;
    return command_has(call->command, COMMAND_EXEC) && !client->spoiled && client->queue != NULL &&
        users_are_changed_with(client->queue->command);
}

static bool exec_users(struct call *call)
{
    size_t before = answer_size(&call->answer);
    users_exec(call);
    return call->client->blocked || refused(call, before);
}

/* A command that may be run for the client. */
static bool dispatch(struct call *call)
{
    struct op_client *client = call->client;
    const struct command *command = call->command;
    struct answer_failure failure;
    ASSERT(client->known || command_has(command, COMMAND_NO_AUTH | COMMAND_SETS_STATE));
    switch (job_search(call, &failure)) {
    case JOB_SEARCH_DONE:
        break;
    case JOB_SEARCH_ASKED:
        return false;
    case JOB_SEARCH_FAILED:
        return refuse(call, failure.error, failure.text);
    }
    if (eval_concerns(command)) {
        bool wraps = command_has(command, COMMAND_WRAPS);
        if (!wraps && !node_knows_level(call->node)) return await_level(call);
        enum eval_state state = eval_receive(call, &failure);
        if (state == EVAL_REFUSED && !node_knows_level(call->node)) return await_level(call);
        if (state != EVAL_READY)
            return state == EVAL_REFUSED && refuse(call, failure.error, failure.text);
    }
    if (client->in_multi) {
        if (!command_has(command, COMMAND_IN_MULTI)) return queue(call);
        if (client->refused_watch != 0) return run_here(call); /* an EXEC runs nothing */
        if (execs_users(call)) return exec_users(call);
    }
    if (overtakes(call)) return false;
    if (outruns_channels(call)) return false;
    if (lacks_bucket(call)) return refuse_bucket(call);
    if (uses(call, is_closed))
        return uses(call, is_overdue) && refuse(call, ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
    if (is_held(call)) return false;
    if (job_is_executable(call)) return run_executable(call);
    if (job_is_keyless(call) || command_miscounts_keys(call->command, call->argc, call->argv))
        return run_here(call);
    if (is_owned(call)) return run_in_directory(call);
    bool done;
    if (run_leaderless(call, &done)) return done;
    if (may_block(call)) return run_blocking(call);
    return node_alone(call->node) ? run_here(call) : run_in_cluster(call);
}

static bool refuse_key(struct call *call, size_t most)
{
    if (!node_knows_level(call->node)) return await_level(call);
    return refuse(
        call, ANSWER_WRONG, most == KEY_SIZE_MAX ? KEY_TOO_LONG_TEXT : KEY_NOT_SHORT_TEXT);
}

/* In RESP 2 nobody could tell its answer from a message. */
static bool refuse_subscriber(struct call *call)
{
    size_t before = answer_size(&call->answer);
    answer_error(&call->answer, ANSWER_WRONG,
        "Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are "
        "allowed in this context",
        call->command->name);
    return refused(call, before);
}

/* An EXEC is refused as a whole, whichever of its commands lacks a right. */
static bool refuse_right(struct call *call, const struct refusal *refusal)
{
    struct answer_failure failure = rights_refuse(call->client, refusal);
    size_t before = answer_size(&call->answer);
    if (!command_has(call->command, COMMAND_EXEC)) return refuse(call, failure.error, failure.text);
    if (refusal->command == call->command) {
        answer_error(&call->answer, ANSWER_DISCARDED, DISCARDED_BECAUSE "%s %s",
            answer_word(failure.error), failure.text);
    } else {
        answer_error(&call->answer, ANSWER_FORBIDDEN,
            "ACLs rules changed between the moment the transaction was accumulated and the EXEC "
            "call; it was discarded: %s",
            failure.text);
    }
    return refused(call, before);
}

bool op_sets_state(const struct op_client *client, uint32_t argc, const struct bytes *argv)
{
    const struct command *command = command_resolve(argc, argv, NULL);
    int64_t number;
    if (command == NULL || !command_has(command, COMMAND_SETS_STATE)) return false;
    if (client->in_multi) return command_has(command, COMMAND_IN_MULTI);
    return !command_has(command, COMMAND_SELECTS) || bytes_integer(argv[1], &number);
}

/* While the node is not sure of its users, it cannot tell whether a new connection needs a password. */
static bool needs_login(const struct call *call)
{
    const struct op_client *client = call->client;
    if (client->known || command_has(call->command, COMMAND_NO_AUTH)) return false;
    return !(call->host->users_unsure || client->in_multi) ||
        !op_sets_state(client, call->argc, call->argv);
}

static bool submit(struct call *call)
{
    struct refusal refusal;
    struct op_client *client = call->client;
    size_t before = answer_size(&call->answer);
    const struct command *command = command_resolve(call->argc, call->argv, &call->answer);
    set_command(call, command);
    if (command == NULL) {
        /* EXEC ends its transaction even if it cannot be understood */
        command = command_find(call->argv[0]);
        if (command != NULL && command_has(command, COMMAND_EXEC)) transaction_discard(client);
        return refused(call, before);
    }
    if (is_hidden(call)) {
        call->command = command_refuse_unknown(call->argc, call->argv, &call->answer);
        return refused(call, before);
    }
    if (needs_login(call)) return refuse(call, ANSWER_NOT_KNOWN, "Authentication required.");
    if (command_is_watch(command)) transaction_note_watch(client, call->argc, call->argv);
    if (!rights_allow(call, &refusal)) return refuse_right(call, &refusal);
    if (client_is_in_subscribed_mode(client) && !command_has(command, COMMAND_SUBSCRIBED))
        return refuse_subscriber(call);
    if (command_has(command, COMMAND_PUBSUB) && !node_knows_level(call->node))
        return await_level(call);
    size_t most = node_key_max(call->node);
    if (command_has(command, COMMAND_KEYS | COMMAND_WRAPS) &&
        !command_keys_fit(command, call->argc, call->argv, most))
        return refuse_key(call, most);
    client->last_command = command;
    if (call->host->admitted != NULL) call->host->admitted(call->host->ctx, call);
    return dispatch(call);
}

bool op_submit(struct op_client *client, uint32_t argc, const struct bytes *argv, size_t size)
{
    struct call call = client_call(client, NULL, argc, argv);
    call.size = size;
    if (client->blocked) return false; /* not every door waits to be told */
    if (call.host->blocks != NULL) node_serve_stays(call.node);
    if (call.host->given != NULL && !client->comes_again) call.host->given(call.host->ctx, &call);
    bool done = client->in_flight ? join_flight(&call) : submit(&call);
    client->comes_again = !done;
    if (done) client->bucket_checked = false;
    if (done) job_search_end(client);
    if (done && call.host->large_copies.count > 0) large_copies_end(client);
    if (done && call.host->scripts != NULL) eval_end(client);
    return done;
}

void op_refuse(struct op_client *client, uint32_t argc, const struct bytes *argv, const char *error)
{
    struct bytes text;
    enum answer_error code = answer_error_of(bytes_of_text(error), &text);
    const struct command *command = argc == 0 ? NULL : command_resolve(argc, argv, NULL);
    struct call call = client_call(client, command, argc, argv);
    if (command != NULL && command_is_watch(command)) transaction_note_watch(client, argc, argv);
    job_search_end(client);
    eval_end(client);
    large_copies_end(client);
    client->comes_again = false;
    if (client->in_flight) {
        transaction_note_refusal(client, command, code);
        pipeline_add_error(client, code, (const char *)text.at);
    } else {
        (void)refuse_or_abort(&call, code, (const char *)text.at);
    }
}

void op_client_flush(struct op_client *client)
{
    if (client->in_flight) pipeline_flush(client);
}

size_t op_client_bytes(const struct op_client *client)
{
    return client->queue_memory + client->watched_bytes + client_waiter_bytes(client);
}

void op_client_trim(struct op_client *client)
{
    if (!client->in_flight) pipeline_trim(client);
}

void op_client_close(struct op_client *client)
{
    client_end_waiters(client);
    transaction_discard(client);
    own_forget_all(client);
    user_release(client->user);
    client->user = NULL;
    ASSERT(op_client_bytes(client) == 0);
}
