#include "exec/dispatch/follower_read.h"

#include "base/check.h"
#include "base/tentative_read.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/hooks.h"

/* ---- which commands ---- */

static bool only_reads(const struct call *call)
{
    const struct command *command = call->command;
    if (command_has(command, COMMAND_EXEC | COMMAND_SCRIPT) &&
        call->client->read_index.forwards_batches)
        return false;
    if (command_has(command, COMMAND_EXEC)) {
        QUEUE_EACH (call->client, queued) {
            if (!command_reads_keys(queued->command)) return false;
        }
        return call->client->watched == NULL;
    }
    return command_reads_keys(command) ||
        (command->hooks != NULL && command->hooks->only_reads != NULL &&
            command->hooks->only_reads(call));
}

/* Tracking, eviction and "keymiss" events need the leader to see the read. */
static bool may_run_here(const struct call *call)
{
    const struct op_client *client = call->client;
    const struct bucket_settings *settings = node_bucket_settings(call->node, call->bucket);
    return only_reads(call) && !client->reruns.needs_leader && client->author == 0 &&
        !client->is_internal && (call->host->notifies & NOTIFY_MISS) == 0 && settings != NULL &&
        !quota_evicts(&settings->quota);
}

/* Returns whether the command had arrived when the client noted its round. */
static bool has_round(const struct call *call)
{
    const struct client_read_index *noted = &call->client->read_index;
    return noted->round != 0 && call->input_end <= noted->input_end &&
        (call->input_end == 0) == (noted->input_end == 0);
}

/* ---- the ranges of commands ---- */

struct survey {
    const struct call *call;
    uint64_t round;
    bool asks; /* for the ranges that the round lacks */
    bool runs_now; /* the survey is of the call itself, not of the commands behind it */
    enum read_index_state worst;
    uint16_t worst_range;
    int64_t now_ms; /* the latest of the ranges' times */
};

static void survey_range(struct survey *survey, uint16_t range)
{
    const struct call *call = survey->call;
    struct node *node = call->node;
    enum read_index_state state = node_read_index(node, range, survey->round);
    if (state == READ_INDEX_UNUSABLE || (state == READ_INDEX_UNASKED && survey->asks))
        node_ask_read_index(node, range);
    /* A command over several ranges would look for a restore's lock in only one. And only the pending view has the
     * writes that the client has made at this leader. */
    if (survey->runs_now && state != READ_INDEX_UNUSABLE &&
        (!node_has_bucket(node, range, call->bucket) ||
            (call->range == 0 && exec_hooks.is_restoring(call->host, range, call->bucket)) ||
            (call->client->awaits_own && node_leads(node, range))))
        state = READ_INDEX_UNUSABLE;
    if (state == READ_INDEX_APPLIED && node_read_index_time_ms(node, range) > survey->now_ms)
        survey->now_ms = node_read_index_time_ms(node, range);
    if (state <= survey->worst) return;
    survey->worst = state;
    survey->worst_range = range;
}

static void survey_keys(
    struct survey *survey, const struct command *command, uint32_t argc, const struct bytes *argv)
{
    const struct call *call = survey->call;
    struct key_list keys;
    if (!command_keys(command, argc, argv, &keys)) return;
    for (uint32_t i = 0; i < keys.count && survey->worst != READ_INDEX_UNUSABLE; i++)
        survey_range(survey, node_range_of(call->node, call->bucket, key_list_at(&keys, i)));
}

static struct survey survey_call(const struct call *call, uint64_t round, bool asks)
{
    struct survey survey = {.call = call, .round = round, .asks = asks, .runs_now = true};
    if (call->range != 0) {
        survey_range(&survey, call->range);
    } else {
        survey_keys(&survey, call->command, call->argc, call->argv);
    }
    return survey;
}

/* A pipeline should wait for one round, not for one in each range. If a command behind the call has to be forwarded,
 * the call is better forwarded with it. So are the client's next few pipelines: its writes would make each round wait
 * for entries. */
static enum read_index_state survey_pipeline(const struct call *call, uint64_t round, bool asks)
{
    enum { BYTES_PER_RANGE = 4 }; /* so much unparsed input is worth asking for all ranges */
    enum { MIXED_PIPELINES = 4 };
    struct survey survey = {.call = call, .round = round, .asks = asks};
    const struct resp_queue *queue = call->queue;
    if (queue == NULL || command_has(call->command, COMMAND_EXEC)) return READ_INDEX_APPLIED;
    bool is_spread = node_bucket_range(call->node, call->bucket) == 0;
    size_t unparsed = queue->input.size - queue->commands[queue->next].wire_size;
    uint32_t ranges = node_ranges(call->node);
    uint32_t asked =
        round == node_next_read_round(call->node) ? node_next_read_round_size(call->node) : 0;
    /* to complete a round that has most ranges is cheaper than to hash the keys of each client */
    bool wants_all = queue->next + 1 < queue->end && 2 * asked > ranges;
    for (uint32_t i = queue->next + 1; i < queue->end; i++) {
        const struct resp_command *next = &queue->commands[i];
        const struct bytes *argv = resp_queue_argv(queue, next);
        const struct command *command = next->result == RESP_COMMAND && next->argc > 0
            ? command_resolve(next->argc, argv, NULL)
            : NULL;
        if (command == NULL || !command_has(command, COMMAND_KEYS)) return survey.worst;
        if (!command_reads_keys(command)) {
            call->client->read_index.mixed = MIXED_PIPELINES;
            return READ_INDEX_UNUSABLE;
        }
        if (is_spread && !wants_all) survey_keys(&survey, command, next->argc, argv);
        unparsed -= next->wire_size;
    }
    wants_all = wants_all || unparsed >= (size_t)ranges * BYTES_PER_RANGE;
    if (!is_spread || !wants_all || asked == ranges) return survey.worst;
    for (uint32_t range = 1; range <= ranges && survey.worst != READ_INDEX_UNUSABLE; range++)
        survey_range(&survey, (uint16_t)range);
    return survey.worst;
}

/* ---- plans ---- */

bool follower_read_is_ready(struct call *call)
{
    if (!has_round(call) || !may_run_here(call)) return false;
    struct survey survey = survey_call(call, call->client->read_index.round, false);
    if (survey.worst == READ_INDEX_APPLIED) call->now_ms = survey.now_ms;
    return survey.worst == READ_INDEX_APPLIED;
}

struct plan follower_read_plan(struct call *call)
{
    struct client_read_index *noted = &call->client->read_index;
    if (follower_read_is_ready(call)) return plan_of(PLAN_RUN_FOLLOWER);
    if (!may_run_here(call)) return plan_of(PLAN_PASS);
    bool is_new = !has_round(call);
    uint64_t round = is_new ? node_next_read_round(call->node) : noted->round;
    struct survey own = survey_call(call, round, false);
    ASSERT(own.worst != READ_INDEX_APPLIED);
    bool is_pipeline = call->queue != NULL && call->queue->next + 1 < call->queue->end;
    bool spans_ranges = is_pipeline && node_bucket_range(call->node, call->bucket) == 0;
    /* a leader runs the read at once, and confirms it afterwards, unless the client needs a round anyway */
    bool leads = call->range != 0 && !spans_ranges && node_leads(call->node, call->range);
    if (own.worst == READ_INDEX_UNUSABLE || (leads && (is_new || own.worst == READ_INDEX_UNASKED)))
        return plan_of(PLAN_PASS);
    if (is_new || own.worst == READ_INDEX_UNASKED) {
        enum read_index_state behind = survey_pipeline(call, round, false);
        if (behind == READ_INDEX_UNUSABLE) return plan_of(PLAN_PASS);
        if (is_new && is_pipeline && noted->mixed > 0) {
            noted->mixed--;
            return plan_of(PLAN_PASS);
        }
        if (behind == READ_INDEX_UNASKED) (void)survey_pipeline(call, round, true);
        if (own.worst == READ_INDEX_UNASKED) (void)survey_call(call, round, true);
    }
    if (is_new) noted->input_end = call->queue != NULL ? call->queue->fed : 0;
    noted->round = round;
    noted->range = own.worst_range;
    noted->spans_ranges = spans_ranges;
    return plan_wait(RETRY_READ_INDEX);
}

/* ---- running ---- */

void follower_read_run(struct call *call)
{
    struct op_host *host = call->host;
    uint64_t found = host->keys_found, missed = host->keys_missed;
    bool is_exec = command_has(call->command, COMMAND_EXEC);
    ASSERT(!tentative_read.is_running);
    call->view = NODE_COMMITTED;
    if (is_exec) node_txn_begin(call->node);
    tentative_read = (struct tentative_read){.is_running = true, .now_ms = call->now_ms};
    call_run_limited(call);
    tentative_read = (struct tentative_read){0};
    ASSERT_IF(is_exec, node_txn_effects(call->node) == 0);
    if (is_exec) node_txn_abort(call->node);
    host->follower_reads += call->retry == RETRY_NONE;
    if (call->retry != RETRY_RELOCATE) return;
    call->retry = RETRY_LEADER;
    call->client->reruns.needs_leader = true;
    call->client->read_index.forwards_batches |=
        command_has(call->command, COMMAND_EXEC | COMMAND_SCRIPT);
    host->keys_found = found;
    host->keys_missed = missed;
}
