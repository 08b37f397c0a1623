#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/map/map.h"
#include "sim/linear.h"
#include "sim/sim_caller.h"

/* When and where simulated clients act. Each does one thing at a time, on any node, and writes down what it saw; the
 * whole list is judged at the end, after every key was read once more. */

enum {
    THINK_MS = 70,
    STEP_MS = 5, /* between the steps of one thing */
    PATIENCE_MS = 30000,
    WAITS = 8, /* one in so many clients does not look for another machine when its own sleeps */
    TRIES = 20, /* of what is done exactly once */
    PROBES_LEAST = 5, /* a seed draws for each: with fewer it would mean another run */
};

/* ---- scripts ---- */

/* The client goes away from where it is. */
static void leave(struct caller *caller)
{
    connection_leave(caller->connection);
    caller->connection = NULL;
    caller->watches = caller->holds = caller->walk.goes_on = false;
}

/* Its next script belongs to the last one, and to the same connection. */
static bool goes_on(const struct caller *caller)
{
    return caller->watches || caller->holds || caller->walk.goes_on;
}

/* All that was asked for is answered, or will never be. */
static void script_ends(struct caller *caller)
{
    struct workload *workload = caller->workload;
    uint64_t now_ns = workload->cluster->now_ns;
    /* where a machine answers at once, no time would pass */
    bool at_once = workload->cluster->merges != NULL;
    bool hurry = workload->finishing || (workload->probing && !at_once);
    uint64_t think_ms = goes_on(caller) ? STEP_MS : THINK_MS;
    uint64_t pause_ns = prng_below(&workload->prng, think_ms * MILLISECOND);
    caller->busy = false;
    order_end(caller);
    series_end(caller);
    caller->next_ns = hurry ? now_ns : now_ns + pause_ns;
    if (caller->outcome == HISTORY_OK) {
        if (caller->for_good) leave(caller);
        caller->for_good = caller->reading_all = false;
        return;
    }
    /* the next try is somebody else's, perhaps elsewhere */
    caller->number += 100;
    caller->next_ns += 20 * MILLISECOND;
    if (goes_on(caller) || prng_chance(&workload->prng, 1, 2)) leave(caller);
}

void workload_begin(struct machine *machine, struct caller *caller)
{
    if (!entries_begin(machine, caller)) {
        if (caller->connection == NULL)
            caller->connection = connection_new(machine, ++caller->workload->connections);
        caller->connection->client.bucket = caller->bucket;
        connection_send(caller->connection, buffer_view(&caller->commands));
    }
    machine_may_freeze(machine, true);
}

/* ---- clients ---- */

static bool takes_clients(const struct machine *machine)
{
    return machine_serves(machine) && machine->open && machine->paused_until_ns == 0;
}

/* It sleeps, and what is sent there will wait. */
static bool sleeps(const struct machine *machine)
{
    return machine_serves(machine) && machine->open && machine->paused_until_ns != 0;
}

static struct machine *draw_machine(struct caller *caller)
{
    struct sim_cluster *cluster = caller->workload->cluster;
    /* jobs are submitted through one machine after the other */
    uint64_t stay = caller->series.key[0] == '\0' ? 9 : 5;
    bool stays = prng_chance(&caller->workload->prng, stay, 10);
    unsigned start = stays ? caller->machine
                           : (unsigned)prng_below(&caller->workload->prng, cluster->machine_count);
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = &cluster->machines[(start + i) % cluster->machine_count];
        bool waits = sleeps(machine) && prng_chance(&caller->workload->prng, 1, WAITS);
        if (!takes_clients(machine) && !waits) continue;
        if (caller->machine != machine->index) leave(caller);
        caller->machine = machine->index;
        return machine;
    }
    return NULL;
}

/* Where its next script goes, which is drawn; NULL: nowhere now. */
static struct machine *draw_script(struct caller *caller)
{
    struct workload *workload = caller->workload;
    struct machine *machine = &workload->cluster->machines[caller->machine];
    if (goes_on(caller) && !workload->finishing && takes_clients(machine)) {
        if (caller->watches)
            script_draw_exec(caller);
        else if (caller->holds)
            script_draw_held(caller);
        else
            script_draw_scan(caller);
        caller->watches = caller->holds = false;
        return machine;
    }
    if (goes_on(caller)) leave(caller);
    machine = draw_machine(caller);
    if (machine == NULL) return NULL;
    if (caller->repeats && caller->tries >= TRIES) caller_give_up(caller);
    if (caller->for_good)
        script_draw_probe(caller);
    else if (workload->finishing)
        script_draw_last_read(caller);
    else if (caller->repeats)
        script_draw_again(caller);
    else
        script_draw(caller);
    return machine;
}

static void caller_step(struct caller *caller)
{
    struct sim_cluster *cluster = caller->workload->cluster;
    caller->next_ns = cluster->now_ns + 20 * MILLISECOND;
    struct machine *machine = draw_script(caller);
    if (machine == NULL) return;
    caller->busy = true;
    caller->invoked_ns = cluster->now_ns;
    caller->expiry_acknowledged = expiry_acknowledged(cluster->expiry);
    if (!caller->repeats && !caller->walk.goes_on) caller->asked_ns = cluster->now_ns;
    cluster->result->seen[SIM_SEEN_OPERATIONS] += caller->operation_count;
    caller->arrives = sleeps(machine);
    if (caller->arrives)
        machine->has_arrivals = true;
    else
        machine_turn(machine, caller);
}

static bool wants_to_act(const struct workload *workload, const struct caller *caller)
{
    if (caller->busy) return false;
    if (caller->for_good) return true;
    if (caller >= workload->probes && caller < workload->probes + RANGES_MAX + 1) return false;
    if (workload->finishing)
        return caller->reading_all || workload->read_key + 1 < workload->history.keys.count ||
            workload->read_expiring < expiry_keys(workload->cluster->expiry);
    return !workload->paused;
}

static struct caller *caller_at(const struct workload *workload, unsigned i)
{
    const struct caller *caller =
        i < CALLERS ? &workload->callers[i] : &workload->probes[i - CALLERS];
    return (struct caller *)(uintptr_t)caller;
}

/* ---- turns of a machine ---- */

void workload_arrive(struct machine *machine)
{
    struct workload *workload = machine->cluster->workload;
    if (!machine->has_arrivals) return;
    machine->has_arrivals = false;
    for (unsigned i = 0; i < workload->caller_count; i++) {
        struct caller *caller = caller_at(workload, i);
        if (!caller->arrives || caller->machine != machine->index) continue;
        caller->arrives = false;
        workload_begin(machine, caller);
    }
}

void workload_on_tickets(struct machine *machine)
{
    struct workload *workload = machine->cluster->workload;
    for (unsigned i = 0; i < workload->caller_count; i++) {
        struct caller *caller = caller_at(workload, i);
        if (!caller->busy || caller->machine != machine->index) continue;
        if (caller->connection != NULL) connection_release(caller->connection);
        entries_release(caller);
    }
}

void workload_turn(struct machine *machine)
{
    struct workload *workload = machine->cluster->workload;
    if (!machine->lacks_room) return;
    machine->lacks_room = false;
    for (unsigned i = 0; i < workload->caller_count; i++) {
        struct caller *caller = caller_at(workload, i);
        if (!caller->busy || caller->machine != machine->index) continue;
        if (caller->connection != NULL) connection_retry(caller->connection);
        entries_retry(machine, caller);
    }
}

void workload_turn_end(struct machine *machine)
{
    struct workload *workload = machine->cluster->workload;
    if (!machine->has_answers) return;
    machine->has_answers = false;
    for (unsigned i = 0; i < workload->caller_count; i++) {
        struct caller *caller = caller_at(workload, i);
        struct bytes answer;
        if (!caller->busy || caller->machine != machine->index) continue;
        while (caller->connection != NULL && connection_take(caller->connection, &answer))
            caller_take(caller, answer);
        entries_take(caller);
        if (caller->answered == caller->part_count) script_ends(caller);
    }
}

uint64_t workload_due(const struct workload *workload)
{
    uint64_t due = UINT64_MAX;
    for (unsigned i = 0; i < workload->caller_count; i++) {
        const struct caller *caller = caller_at(workload, i);
        if (wants_to_act(workload, caller) && caller->next_ns < due) due = caller->next_ns;
    }
    return due;
}

void workload_step(struct workload *workload)
{
    for (unsigned i = 0; i < workload->caller_count; i++) {
        struct caller *caller = caller_at(workload, i);
        if (wants_to_act(workload, caller) && caller->next_ns <= workload->cluster->now_ns)
            caller_step(caller);
    }
}

void workload_process_ends(struct workload *workload, unsigned machine)
{
    for (unsigned i = 0; i < workload->caller_count; i++) {
        struct caller *caller = caller_at(workload, i);
        if (caller->machine != machine) continue;
        leave(caller);
        caller->arrives = false;
        if (!caller->busy) continue;
        entries_cancel(caller);
        caller_lose(caller);
        script_ends(caller);
    }
    door_sweep(&workload->cluster->machines[machine]);
}

bool workload_waits(const struct workload *workload, unsigned machine)
{
    for (unsigned i = 0; i < workload->caller_count; i++) {
        const struct caller *caller = caller_at(workload, i);
        if (caller->busy && caller->machine == machine) return true;
    }
    return false;
}

void workload_pause(struct workload *workload, bool pause)
{
    workload->paused = pause;
}

bool workload_idle(const struct workload *workload)
{
    for (unsigned i = 0; i < workload->caller_count; i++) {
        if (caller_at(workload, i)->busy) return false;
    }
    return true;
}

uint64_t workload_wrote_ns(const struct workload *workload, uint16_t range)
{
    return workload->wrote_ns[range];
}

void workload_check_patience(struct workload *workload)
{
    struct sim_cluster *cluster = workload->cluster;
    for (unsigned i = 0; i < workload->caller_count; i++) {
        const struct caller *caller = caller_at(workload, i);
        uint64_t patience = (uint64_t)PATIENCE_MS * MILLISECOND, since = caller->invoked_ns;
        const struct machine *machine = &cluster->machines[caller->machine];
        /* nobody answers in its sleep */
        if (machine->woke_ns > since) since = machine->woke_ns;
        if (caller->busy && cluster->now_ns > since + patience)
            sim_cluster_violation(cluster, "m%u never answered a command for %s", caller->machine,
                caller->operations[0].keys[0]);
    }
}

void workload_probe_start(struct workload *workload)
{
    workload->probing = true;
    for (uint16_t range = 1; range <= workload->cluster->ranges; range++) {
        struct caller *caller = &workload->probes[range];
        caller->for_good = true;
        caller->range = range;
        caller->next_ns = workload->cluster->now_ns;
    }
}

bool workload_probe_done(const struct workload *workload)
{
    for (uint16_t range = 1; range <= workload->cluster->ranges; range++) {
        if (workload->probes[range].for_good) return false;
    }
    return true;
}

void workload_finish_start(struct workload *workload)
{
    workload->finishing = true;
    workload->read_key = 0;
    for (unsigned i = 0; i < CALLERS; i++) {
        workload->callers[i].next_ns = workload->cluster->now_ns;
        caller_give_up(&workload->callers[i]);
    }
}

bool workload_finish_done(const struct workload *workload)
{
    for (unsigned i = 0; i < workload->caller_count; i++) {
        const struct caller *caller = caller_at(workload, i);
        if (caller->busy || wants_to_act(workload, caller)) return false;
    }
    return true;
}

static void describe_op(const struct history *history, uint32_t index, char *at, size_t size)
{
    FILE *file = fmemopen(at, size, "w");
    if (file == NULL) return;
    history_write(history, &history->ops[index], file);
    fclose(file);
    at[size - 1] = '\0';
    char *end = strchr(at, '\n');
    if (end != NULL) *end = '\0';
}

void workload_check(struct workload *workload)
{
    struct sim_cluster *cluster = workload->cluster;
    struct linear_report report = {0};
    struct linear_settings settings = {.steps_max = 300000, .cache_max = 300000};
    enum linear_verdict verdict = linear_check(&workload->history, &settings, &report);
    cluster->result->seen[SIM_SEEN_GAVE_UP] += report.gave_up;
    cluster->result->seen[SIM_SEEN_KEYS] += report.keys;
    if (verdict != NOT_LINEAR) return;
    if (cluster->options->verbose) linear_explain(&workload->history, &report, stdout);
    struct bytes key = history_key_name(&workload->history, report.key);
    char first[120] = "", second[120] = "";
    if (report.op_count > 0) describe_op(&workload->history, report.ops[0], first, sizeof first);
    if (report.op_count > 1) describe_op(&workload->history, report.ops[1], second, sizeof second);
    sim_cluster_violation(cluster, "key %.*s is not linearizable: %s (%s; %s)", (int)key.size,
        (const char *)key.at, report.reason, first, second);
}

struct workload *workload_new(struct sim_cluster *cluster)
{
    struct workload *workload = calloc(1, sizeof *workload);
    ASSERT(workload != NULL);
    workload->cluster = cluster;
    unsigned probes = cluster->ranges + 1 < PROBES_LEAST ? PROBES_LEAST : cluster->ranges + 1;
    workload->caller_count = CALLERS + probes;
    prng_init(&workload->prng, prng_next(&cluster->prng));
    sim_history_init(&workload->history);
    for (uint16_t range = 1; range <= cluster->ranges; range++) {
        char *tag = workload->tags[range];
        for (unsigned i = 0;; i++) {
            snprintf(tag, sizeof workload->tags[range], "{%u}", i);
            if (map_range(bytes_of_text(tag), cluster->ranges) == range) break;
        }
    }
    for (unsigned i = 0; i < workload->caller_count; i++) {
        struct caller *caller = caller_at(workload, i);
        caller->workload = workload;
        caller->number = i + 1;
        caller->machine = (unsigned)prng_below(&workload->prng, cluster->member_count);
    }
    return workload;
}

void workload_free(struct workload *workload)
{
    for (unsigned i = 0; i < workload->caller_count; i++)
        buffer_deinit(&caller_at(workload, i)->commands);
    history_deinit(&workload->history);
    free(workload->versions.at);
    free(workload);
}
