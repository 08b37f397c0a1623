#include "exec/dispatch/read_phase.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/units.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/collections.h"
#include "exec/call/hooks.h"
#include "exec/call/mode.h"
#include "exec/dispatch/dispatch.h"
#include "exec/dispatch/follower_read.h"

/* The loop decides which commands may run, and in which view. A thread runs nothing but the command's function. A reply
 * is used only if all earlier commands of its job have used theirs: else it could be older than the one before. */

enum {
    READ_NS_MIN = 2000, /* cheaper reads gain less than the hand-over costs */
    THREAD_NS_MIN = 50000, /* of work for each thread that is woken */
    /* No job begins later in a phase, and a command gives up after the second time. So a phase needs no keepalives. */
    PHASE_NS = 2000000,
    COMMAND_NS_MAX = 20000000,
    ARGUMENTS_MAX = 256, /* a command with more looks for keys on disk first, on the loop */
    JOBS_MAX = 1024,
    /* Some commands shorten a reply that is near its limit. A quarter of the limit is certainly complete. */
    REPLY_LIMIT = 1 << 20,
    REPLY_SHARE = 4,
    OUT_BYTES = 1 << 20, /* a thread with so many bytes of replies stops */
    /* A client that has wasted so much time skips the next phases. */
    WASTED_NS = 50000,
    SKIPPED_PHASES = 16,
};
static_assert(PHASE_NS + COMMAND_NS_MAX < NODE_KEEPALIVE_MS * MILLISECOND, "see PHASE_NS");

struct phase_read {
    const struct command *command;
    const struct resp_command *parsed;
    uint64_t input_end;
    int64_t now_ms;
    uint16_t range;
    enum node_view view;
    /* the thread's */
    size_t offset; /* of the reply in its buffer */
    struct phase_reply reply;
};

struct read_job {
    struct op_client *client;
    const struct resp_queue *queue;
    uint64_t slice_ns;
    uint16_t bucket;
    uint32_t first, count; /* in read_phases.reads */
    uint32_t used;
    /* the thread's */
    uint32_t thread, done;
    uint64_t wasted_ns; /* by a command that gave up */
    bool has_given_up;
};

struct phase_out {
    struct buffer replies;
    uint8_t padding[HOST_SCRATCH_SIZE - sizeof(struct buffer)];
};

struct read_phases {
    struct read_phase_config config;
    struct read_phase_stats stats;
    ARRAY(struct read_job) jobs;
    ARRAY(struct phase_read) reads;
    uint64_t estimate_ns; /* of all jobs */
    uint32_t threads; /* of the phase that these jobs have had; 0: none */
    uint32_t next_client;
    uint64_t due_ns, began_cpu_ns, reply_limit;
    struct { /* what a phase replaces in the host */
        uint64_t (*answer_max)(void *ctx);
        size_t work_memory;
    } saved;
    struct phase_out outs[READ_PHASE_THREADS_MAX];
    _Atomic uint32_t next_job;
};

/* op_host.answer_max() has only the context of the front end. */
static thread_local uint64_t thread_reply_limit;

static uint64_t phase_answer_max(void *ctx)
{
    (void)ctx;
    ASSERT(in_read_phase());
    return thread_reply_limit;
}

enum err read_phases_open(struct op_host *host, struct read_phase_config config)
{
    ASSERT(host->phases == NULL && config.threads > 0 && config.threads <= READ_PHASE_THREADS_MAX);
    host->phases = calloc(1, sizeof *host->phases);
    if (host->phases == NULL) return ERR_NOMEM;
    host->phases->config = config;
    for (uint32_t i = 1; i <= config.threads; i++)
        prng_init(&host->scratch[i].random, op_random(host, UINT64_MAX));
    return OK;
}

void read_phases_close(struct op_host *host)
{
    struct read_phases *phases = host->phases;
    if (phases == NULL) return;
    for (uint32_t i = 0; i < phases->config.threads; i++)
        buffer_deinit(&phases->outs[i].replies);
    free(phases->jobs.at);
    free(phases->reads.at);
    free(phases);
    host->phases = NULL;
}

struct read_phase_stats read_phase_stats(const struct op_host *host)
{
    return host->phases != NULL ? host->phases->stats : (struct read_phase_stats){0};
}

/* ---- which commands ---- */

/* Disk reads, events and the drain after a long command are the loop's business. */
static bool allows_phase(const struct op_host *host)
{
    return !node_is_cold(host->node) && (host->notifies & NOTIFY_MISS) == 0 &&
        !node_is_draining(host->node) && !host->busy.is_serving;
}

static bool may_have_job(const struct op_client *client)
{
    const struct node *node = client->host->node;
    return client->known && !client->closing && !client->blocked && !client->in_flight &&
        !client->multi.is_open && client->author == 0 &&
        (client->retry == RETRY_NONE || client->retry == RETRY_READ_INDEX) &&
        node_bucket_state(node, client->bucket, client->generation) == NODE_BUCKET_THERE &&
        node_bucket_access(node, client->bucket) == NODE_ACCESS_OPEN &&
        mode_of(node, client->bucket)->id == BUCKET_LEADER;
}

/* Scripts share one interpreter, scans keep cursors, and SORT checks permissions while it runs. */
static bool may_run_in_phase(const struct call *call)
{
    const struct command *command = call->command;
    return command_reads_keys(command) && command->hooks == NULL && command->kind != KIND_SCAN &&
        !command_has(command, COMMAND_VERSIONED) &&
        (!command_needs_user(command) || command->kind == KIND_INDEX) &&
        call->argc <= ARGUMENTS_MAX && !command_may_block(command, call->argc, call->argv) &&
        command_keys_fit(command, call->argc, call->argv, KEY_SIZE_MAX) &&
        (call->client->user == NULL ||
            exec_hooks.check_permission(call, false).action == PLAN_PASS);
}

/* Plans the queued command whose bytes end at read->input_end. False: it cannot run in a phase on this node. */
static bool plan_read(
    struct op_client *client, const struct resp_queue *queue, struct phase_read *read)
{
    const struct resp_command *parsed = read->parsed;
    if (parsed->result != RESP_COMMAND || parsed->argc == 0) return false;
    const struct bytes *argv = resp_queue_argv(queue, parsed);
    struct call call =
        client_call(client, command_resolve(parsed->argc, argv, NULL), parsed->argc, argv);
    if (call.command == NULL || !may_run_in_phase(&call)) return false;
    bool is_alone = node_alone(call.node);
    call.input_end = read->input_end;
    call.now_ms = node_now_ms(call.node);
    call.range = is_alone ? 0 : locate_range(&call);
    bool leads = is_alone || (call.range != 0 && node_serves(call.node, call.range));
    bool may_follow = call.range != 0 || command_has(call.command, COMMAND_SPREADS);
    if (!leads && !(call.range != 0 && locate_takes_stale(&call)) &&
        !(may_follow && follower_read_is_ready(&call)))
        return false;
    read->command = call.command;
    read->now_ms = call.now_ms;
    read->range = call.range;
    read->view = leads && client->awaits_own ? NODE_PENDING : NODE_COMMITTED;
    return true;
}

bool read_phase_wants(struct op_client *client, const struct resp_queue *queue)
{
    const struct read_phases *phases = client->host->phases;
    bool is_forced = phases->config.least_ns == 0;
    if ((client->read_ns < READ_NS_MIN && !is_forced) || client->phase_job != 0) return false;
    if (client->skipped_phases > 0) {
        client->skipped_phases--;
        return false;
    }
    struct phase_read first = {
        .parsed = &queue->commands[queue->next], .input_end = resp_queue_first_end(queue)};
    return allows_phase(client->host) && may_have_job(client) && plan_read(client, queue, &first);
}

bool read_phase_add(struct op_client *client, const struct resp_queue *queue, uint64_t slice_ns)
{
    struct read_phases *phases = client->host->phases;
    uint64_t estimate_ns = (uint64_t)client->read_ns * (queue->end - queue->next);
    ASSERT(phases->next_client == 0 && client->phase_job == 0);
    /* twice as much as fits, so that a wrong estimate leaves no thread idle */
    bool is_full = phases->estimate_ns > (uint64_t)2 * PHASE_NS * phases->config.threads &&
        phases->jobs.count >= phases->config.threads;
    struct read_job *job =
        is_full || phases->jobs.count == JOBS_MAX ? NULL : ARRAY_ADD(&phases->jobs);
    if (job == NULL) return false;
    *job = (struct read_job){
        .client = client, .queue = queue, .slice_ns = slice_ns, .bucket = client->bucket};
    phases->estimate_ns +=
        estimate_ns < slice_ns + client->read_ns ? estimate_ns : slice_ns + client->read_ns;
    return true;
}

static void plan_job(struct read_phases *phases, struct read_job *job)
{
    const struct resp_queue *queue = job->queue;
    uint64_t input_end = queue->fed - queue->input.size;
    job->first = (uint32_t)phases->reads.count;
    if (!may_have_job(job->client) || !ARRAY_ROOM(&phases->reads, RESP_QUEUE_MAX)) return;
    /* planning costs the loop time too, so it ends where the slice probably does */
    for (uint32_t i = queue->next;
        i < queue->end && (uint64_t)job->count * job->client->read_ns <= 2 * job->slice_ns; i++) {
        struct phase_read *read = &phases->reads.at[phases->reads.count];
        input_end += queue->commands[i].wire_size;
        *read = (struct phase_read){.parsed = &queue->commands[i], .input_end = input_end};
        if (!plan_read(job->client, queue, read)) return;
        phases->reads.count++;
        job->count++;
    }
}

/* ---- the phase ---- */

static uint32_t threads_wanted(const struct read_phases *phases)
{
    uint64_t threads = phases->config.threads;
    if (phases->config.least_ns == 0) return (uint32_t)threads;
    if (threads > phases->jobs.count) threads = phases->jobs.count;
    if (threads > phases->estimate_ns / THREAD_NS_MIN)
        threads = phases->estimate_ns / THREAD_NS_MIN;
    if (phases->jobs.count < 2 || phases->estimate_ns < phases->config.least_ns) return 0;
    return threads > 2 ? (uint32_t)threads : 2;
}

uint32_t read_phase_begin(struct op_host *host)
{
    struct read_phases *phases = host->phases;
    uint32_t threads = threads_wanted(phases);
    ASSERT(host->depth == 0 && phases->threads == 0 && !tentative_read.is_running);
    if (threads == 0 || !allows_phase(host) ||
        engine_phase_begin(node_engine(host->node), threads) != OK)
        return 0;
    ASSERT(threads <= phases->config.threads);
    for (size_t i = 0; i < phases->jobs.count; i++)
        plan_job(phases, &phases->jobs.at[i]);
    host->depth = 1;
    uint64_t reply_limit = host->answer_max(host->ctx);
    phases->reply_limit = reply_limit < REPLY_LIMIT ? reply_limit : REPLY_LIMIT;
    phases->saved.answer_max = host->answer_max;
    phases->saved.work_memory = host->work_memory;
    host->answer_max = phase_answer_max;
    host->work_memory = 1 + (host->work_memory != 0 ? host->work_memory : WORK_BYTES_MAX) / threads;
    phases->threads = threads;
    phases->due_ns = op_clock_ns(host) + PHASE_NS;
    phases->began_cpu_ns = host->processor_ns != NULL ? host->processor_ns() : 0;
    atomic_store(&phases->next_job, 0);
    return threads;
}

/* False: the command has given up. An error counts as that too: the loop knows whether it stands. */
static bool run_read(const struct read_job *job, struct phase_read *read, struct buffer *out)
{
    struct op_client *client = job->client;
    struct call call = client_call(
        client, read->command, read->parsed->argc, resp_queue_argv(job->queue, read->parsed));
    call.size = read->parsed->size;
    call.range = read->range;
    call.view = read->view;
    call.answer.out = out;
    call.phase_reply = &read->reply;
    read->offset = answer_size(&call.answer);
    tentative_read.now_ms = read->now_ms;
    call_run_in_phase(&call);
    read->reply.bytes.size = answer_size(&call.answer) - read->offset;
    read->reply.is_pending = read->view == NODE_PENDING;
    if (!tentative_read.has_given_up && call.answer.error == ANSWER_SOUND &&
        call.retry == RETRY_NONE && !out->failed && !call.answer.is_cut &&
        read->reply.bytes.size < thread_reply_limit / REPLY_SHARE)
        return true;
    client->limit = LIMIT_NONE;
    answer_back(&call.answer, read->offset);
    return false;
}

static void run_job(struct op_host *host, struct read_job *job, uint64_t now_ns)
{
    struct read_phases *phases = host->phases;
    struct buffer *out = &phases->outs[job->thread].replies;
    uint64_t slice_end_ns = now_ns + job->slice_ns;
    while (job->done < job->count && !job->has_given_up && now_ns < slice_end_ns &&
        out->size < OUT_BYTES) {
        struct phase_read *read = &phases->reads.at[job->first + job->done];
        uint64_t began_ns = now_ns;
        host_scratch(host)->due_ns = began_ns + COMMAND_NS_MAX;
        job->has_given_up = !run_read(job, read, out);
        now_ns = op_clock_ns(host);
        read->reply.spent_ns = now_ns - began_ns + 1;
        if (job->has_given_up) job->wasted_ns = read->reply.spent_ns;
        job->done += !job->has_given_up;
    }
    engine_phase_watch_faults(node_engine(host->node), now_ns);
}

bool read_phase_step(struct op_host *host, uint32_t thread)
{
    struct read_phases *phases = host->phases;
    const struct buffer *out = &phases->outs[thread].replies;
    uint64_t now_ns = op_clock_ns(host);
    ASSERT(thread < phases->threads && !tentative_read.is_running);
    bool is_late = now_ns >= phases->due_ns && atomic_load(&phases->next_job) > 0;
    if (is_late || out->size >= OUT_BYTES || out->failed) return false;
    uint32_t number = atomic_fetch_add(&phases->next_job, 1);
    if (number >= phases->jobs.count) return false;
    phases->jobs.at[number].thread = thread;
    thread_reply_limit = phases->reply_limit;
    tentative_read = (struct tentative_read){.is_running = true, .phase_thread = thread + 1};
    run_job(host, &phases->jobs.at[number], now_ns);
    tentative_read = (struct tentative_read){0};
    return true;
}

void read_phase_end(struct op_host *host)
{
    struct read_phases *phases = host->phases;
    uint32_t begun = atomic_load(&phases->next_job);
    if (begun < phases->jobs.count) phases->jobs.count = begun;
    if (host->processor_ns != NULL)
        phases->stats.loop_cpu_ns += host->processor_ns() - phases->began_cpu_ns;
    phases->stats.phases++;
    host->depth = 0;
    host->answer_max = phases->saved.answer_max;
    host->work_memory = phases->saved.work_memory;
    engine_phase_end(node_engine(host->node));
}

/* ---- using the replies ---- */

struct op_client *read_phase_next_client(struct op_host *host)
{
    struct read_phases *phases = host->phases;
    if (phases->next_client > 0) phases->jobs.at[phases->next_client - 1].client->phase_job = 0;
    if (phases->next_client < phases->jobs.count) {
        const struct read_job *job = &phases->jobs.at[phases->next_client++];
        phases->stats.repeated += job->has_given_up;
        if (job->wasted_ns > WASTED_NS && phases->config.least_ns != 0)
            job->client->skipped_phases = SKIPPED_PHASES;
        job->client->phase_job = phases->next_client;
        return job->client;
    }
    for (uint32_t i = 0; i < phases->threads; i++)
        buffer_reset(&phases->outs[i].replies, (size_t)2 * OUT_BYTES);
    phases->jobs.count = phases->reads.count = 0;
    phases->estimate_ns = 0;
    phases->threads = phases->next_client = 0;
    return NULL;
}

uint64_t read_phase_unused_ns(const struct op_client *client)
{
    if (client->phase_job == 0) return 0;
    const struct read_phases *phases = client->host->phases;
    const struct read_job *job = &phases->jobs.at[client->phase_job - 1];
    uint64_t ns = 0;
    for (uint32_t i = job->used; i < job->done; i++)
        ns += phases->reads.at[job->first + i].reply.spent_ns;
    return ns;
}

void read_phase_take_reply(struct call *call, enum plan_action action)
{
    struct read_phases *phases = call->host->phases;
    struct op_client *client = call->client;
    struct read_job *job = &phases->jobs.at[client->phase_job - 1];
    if (job->used == job->done) return;
    struct phase_read *read = &phases->reads.at[job->first + job->used];
    /* only PLAN_RUN waits until the pending view is committed */
    if (read->input_end != call->input_end || job->bucket != call->bucket ||
        (read->reply.is_pending && action != PLAN_RUN)) {
        job->used = job->done;
        return;
    }
    ASSERT(read->command == call->command);
    read->reply.bytes.at = phases->outs[job->thread].replies.at + read->offset;
    call->phase_reply = &read->reply;
    phases->stats.commands++;
    /* the client's next commands may join the next phase */
    if (++job->used == job->count) client->phase_job = 0;
}
