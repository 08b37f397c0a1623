#include "sim/sim_door.h"

#include <stdlib.h>

#include "cluster/node/keepalive.h"
#include "commands/families.h"
#include "exec/dispatch/read_phase.h"
#include "sim/sim_cluster_internal.h"

enum {
    ANSWER_SIZE_MAX = 1 << 20,
    COMMAND_SIZE_MAX = 64 << 20,
    GATHER_LIMIT = 64 << 20,
    FORGET_AFTER_MS = 5000, /* shorter than many a freeze */
    PHASE_THREADS = 3,
};

/* ---- what operations ask of a machine ---- */

static uint64_t on_turn(void *ctx)
{
    const struct machine *machine = ctx;
    return machine->turn_ns;
}

enum { WORK_NS = 1000000 };

static void on_wake(void *ctx)
{
    struct machine *machine = ctx;
    if (machine->cluster->nemesis.scenario.jobs)
        machine_wake_in(machine, 5 * WORK_NS);
    else
        machine_wake(machine);
}

/* Where there are jobs what is done takes its time: each look at the clock finds it later. So there are some that wait
 * when their leader dies. */
static uint64_t on_work(void *ctx)
{
    struct machine *machine = ctx;
    machine->worked_ns += WORK_NS;
    return machine->io.clock.monotonic_ns(machine->io.clock.ctx) + machine->worked_ns;
}

/* As in the server, a script's limit counts CPU time, and a frozen machine uses none. */
static uint64_t on_processor(void)
{
    return 0;
}

static uint64_t on_answer_max(void *ctx)
{
    (void)ctx;
    return ANSWER_SIZE_MAX;
}

static void on_ran(void *ctx, const struct call *call, size_t before, uint64_t spent_ns)
{
    struct machine *machine = ctx;
    (void)spent_ns;
    machine->cluster->result->seen[SIM_SEEN_FOLLOWER_READS] += call->now_ms != 0;
    machine->cluster->result->seen[SIM_SEEN_PHASE_READS] += call->phase_reply != NULL;
    if (machine->cluster->ran != NULL)
        machine->cluster->ran(
            machine->cluster, call, bytes_skip(buffer_view(call->answer.out), before));
    if (call->answer.error == ANSWER_DAMAGED && !machine->silent_damage)
        sim_cluster_violation(machine->cluster,
            "m%u answers a command with damage although none of its values was damaged",
            machine->index);
    struct key_list keys;
    if (machine->cluster->expiry != NULL && command_has(call->command, COMMAND_KEYS) &&
        command_keys(call->command, call->argc, call->argv, &keys))
        expiry_evaluated(machine->cluster->expiry, machine, key_list_at(&keys, 0),
            (call->command->flags & COMMAND_WRITE) != 0);
    machine->ran(machine, call);
}

static void on_busy(void *ctx)
{
    node_poll_while_busy(((struct machine *)ctx)->node);
}

static void on_refused(void *ctx, const struct op_client *client, const struct command *command,
    const struct buffer *out, size_t before)
{
    (void)ctx;
    (void)client;
    (void)command;
    (void)out;
    (void)before;
}

static void on_relayed(
    void *ctx, const struct op_client *client, const struct buffer *out, size_t before)
{
    (void)ctx;
    (void)client;
    (void)out;
    (void)before;
}

/* Most slices are tiny, so that a regrouping lasts long enough for faults to hit it. Spreading a bucket sends each
 * stored reply to all ranges, so with many ranges a slice must be larger to hold several replies. */
static uint32_t regroup_slice(const struct machine *machine)
{
    uint32_t ranges = node_ranges(machine->node);
    return (64u << machine->io.seed % 12) + (ranges > 16 ? 256 * ranges : 0);
}

/* Where a scenario is about values in pages, small ones go there. 0: the default. */
static uint32_t plain_max(const struct sim_cluster *cluster)
{
    if (cluster->nemesis.scenario.documents || cluster->searchers != NULL)
        return cluster->options->seed % 8 == 0 ? 0 : 200;
    return cluster->nemesis.scenario.large ? 100 : 0;
}

void door_open(struct machine *machine)
{
    commands_register();
    machine->work = (struct clock){.ctx = machine, .monotonic_ns = on_work};
    bool jobs = machine->cluster->nemesis.scenario.jobs;
    bool gathers = machine->cluster->regrouper != NULL || machine->cluster->searchers != NULL;
    machine->op = (struct op_host){.node = machine->node,
        .seed = machine->io.seed,
        .ctx = machine,
        .clock = jobs ? &machine->work : &machine->io.clock,
        .processor_ns = on_processor,
        .turn_ns = on_turn,
        .script_timeout_ms = 400,
        .script_memory = 1 << 20,
        .plain_string_max = plain_max(machine->cluster),
        .busy.serve = on_busy,
        .gather_limit = gathers ? GATHER_LIMIT : 0,
        .regroup_slice = regroup_slice(machine),
        .slice_steps = 64u << machine->io.seed / 12 % 6,
        .deadline_ns = (uint64_t)NODE_DEADLINE_MS * MILLISECOND,
        .wake = on_wake,
        .answer_max = on_answer_max,
        .ran = on_ran,
        .refused = on_refused,
        .relayed = on_relayed,
        .forget_after_ms = FORGET_AFTER_MS};
    if (machine->io.seed / 72 % 2 == 0) return;
    enum err err = read_phases_open(&machine->op, (struct read_phase_config){.threads = PHASE_THREADS});
    ASSERT(err == OK);
}

void door_close(struct machine *machine)
{
    op_close(&machine->op);
    machine->op.node = NULL;
}

/* ---- answers ---- */

static struct connection *connection_of(const struct op_client *client)
{
    return (struct connection *)(void *)(uintptr_t)client;
}

void connection_release(struct connection *connection)
{
    struct machine *machine = connection->machine;
    for (; connection->released < connection->held.count; connection->released++) {
        struct held *held = RING_AT(&connection->held, connection->released);
        held->state = held->ticket == 0 ? TICKET_DONE : node_ticket(machine->node, held->ticket);
        if (held->state == TICKET_WAITING) break;
        machine->has_answers = true;
    }
    connection->client.awaits_own = connection->released < connection->held.count;
}

static void on_answered(struct op_client *client, size_t before, ticket_t ticket)
{
    struct connection *connection = connection_of(client);
    struct held *held = RING_ADD(&connection->held);
    ASSERT(held != NULL && !connection->out.failed);
    *held = (struct held){.size = connection->out.size - connection->out.head - before,
        .ticket = ticket,
        .state = TICKET_WAITING};
    connection_release(connection);
}

bool connection_take(struct connection *connection, struct bytes *answer_out)
{
    if (connection->released == 0) return false;
    struct held held = *RING_FIRST(&connection->held);
    struct buffer *taken = &connection->taken;
    buffer_reset(taken, SIZE_MAX);
    if (held.state == TICKET_DONE) {
        if (buffer_append(taken, connection->out.at + connection->out.head, held.size) != OK)
            taken->failed = true;
    } else if (held.state == TICKET_UNKNOWN) {
        resp_error(taken, "UNKNOWN the write may or may not have been applied");
    } else {
        resp_error(taken, "CLUSTERDOWN the answer could not be confirmed; nothing was changed");
    }
    ASSERT(!taken->failed);
    buffer_consume(&connection->out, held.size);
    RING_DROP(&connection->held);
    connection->released--;
    *answer_out = buffer_view(taken);
    return true;
}

static void on_push(struct op_client *client, struct bytes message)
{
    struct connection *connection = connection_of(client);
    enum err err = buffer_append(&connection->pushes, message.at, message.size);
    ASSERT(err == OK);
}

bool connection_take_pushes(struct connection *connection, struct bytes *pushes_out)
{
    if (connection->pushes.size == 0 || connection->client.withheld) return false;
    buffer_deinit(&connection->taken);
    connection->taken = connection->pushes;
    connection->pushes = (struct buffer){0};
    *pushes_out = buffer_view(&connection->taken);
    return true;
}

/* ---- commands ---- */

/* Runs what has come in, as far as it goes. */
static void go_on(struct connection *connection)
{
    static const struct resp_limits limits = {.arguments_max = RESP_ARGUMENTS_MAX,
        .bulk_max = VALUE_SIZE_MAX,
        .inline_max = RESP_INLINE_MAX,
        .command_max = COMMAND_SIZE_MAX};
    struct op_client *client = &connection->client;
    struct resp_queue *queue = &connection->in;
    while (queue->input.size > 0 && !client->blocked && !connection->waits_for_room &&
        !list_is_linked(&connection->in_readers)) {
        const struct resp_command *first = resp_queue_first(queue, &limits);
        ASSERT(first != NULL && first->result == RESP_COMMAND);
        if (client->host->phases != NULL && read_phase_wants(client, queue)) {
            list_append(&connection->machine->readers, &connection->in_readers);
            machine_wake(connection->machine);
            break;
        }
        uint32_t taken = op_submit_queued(client, queue);
        connection->machine->cluster->result->seen[SIM_SEEN_SHARED] += taken > 1;
        if (taken == 0 && !client->blocked) {
            connection->waits_for_room = true;
            connection->machine->lacks_room = true;
        }
        for (; taken > 0; taken--)
            resp_queue_pop(queue);
    }
    ASSERT(resp_queue_save(queue));
    op_client_flush(client);
}

void door_run_phase(struct machine *machine)
{
    struct prng *prng = &machine->cluster->prng;
    struct op_host *host = &machine->op;
    struct list *readers = &machine->readers;
    if (readers->count == 0) return;
    for (size_t left = readers->count; left > 0; left--) {
        struct list_link *link = readers->first;
        for (uint64_t skipped = prng_below(prng, left); skipped > 0; skipped--)
            link = link->next;
        list_move_last(readers, link);
        struct connection *connection = CONTAINER_OF(link, struct connection, in_readers);
        (void)read_phase_add(&connection->client, &connection->in, (uint64_t)3 * WORK_NS);
    }
    uint32_t threads = read_phase_begin(host);
    while (threads > 0 && read_phase_step(host, (uint32_t)prng_below(prng, threads))) {
    }
    if (threads > 0) read_phase_end(host);
    for (struct op_client *client; (client = read_phase_next_client(host)) != NULL;) {
        list_remove(&connection_of(client)->in_readers);
        go_on(connection_of(client));
    }
    if (readers->count > 0) machine_wake(machine);
}

void connection_retry(struct connection *connection)
{
    if (!connection->waits_for_room && !connection->reads_late) return;
    connection->waits_for_room = connection->reads_late = false;
    go_on(connection);
}

void connection_send(struct connection *connection, struct bytes commands)
{
    resp_queue_feed(&connection->in, commands);
    go_on(connection);
}

static void on_resume(struct op_client *client)
{
    struct connection *connection = connection_of(client);
    connection->waits_for_room = false;
    go_on(connection);
}

static void on_waits(struct op_client *client)
{
    connection_of(client)->has_waited = true;
}

static void on_give_up(struct op_client *client)
{
    ASSERT(client->subscriptions > 0); /* it has missed a message; nobody lacks memory here */
}

/* Now and then it has not taken its answers yet. */
static bool on_crowded(struct op_client *client)
{
    enum { LATE = 16 };
    struct connection *connection = connection_of(client);
    connection->reads_late = ++connection->asked % LATE == 0;
    if (connection->reads_late) connection->machine->lacks_room = true;
    return connection->reads_late;
}

/* ---- beginning and end ---- */

struct connection *connection_new(struct machine *machine, uint64_t id)
{
    static const struct op_door door = {.answered = on_answered,
        .resume = on_resume,
        .give_up = on_give_up,
        .crowded = on_crowded,
        .waits = on_waits,
        .push = on_push};
    struct connection *connection = calloc(1, sizeof *connection);
    ASSERT(connection != NULL && machine->op.node != NULL);
    connection->machine = machine;
    connection->client = (struct op_client){.host = &machine->op,
        .door = &door,
        .out = &connection->out,
        .dialect = id % 2 == 0 ? 2 : 3,
        .id = id,
        .address = "simulated",
        .name = "simulated",
        .known = true};
    resp_queue_init(&connection->in);
    return connection;
}

void connection_leave(struct connection *connection)
{
    if (connection == NULL) return;
    connection->next_gone = connection->machine->gone;
    connection->machine->gone = connection;
}

void door_sweep(struct machine *machine)
{
    while (machine->gone != NULL) {
        struct connection *connection = machine->gone;
        machine->gone = connection->next_gone;
        list_remove(&connection->in_readers);
        op_client_close(&connection->client);
        resp_queue_deinit(&connection->in);
        buffer_deinit(&connection->out);
        buffer_deinit(&connection->pushes);
        buffer_deinit(&connection->taken);
        free(connection->held.at);
        free(connection);
    }
}
