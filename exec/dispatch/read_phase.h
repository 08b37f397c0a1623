#ifndef EXEC_DISPATCH_READ_PHASE_H
#define EXEC_DISPATCH_READ_PHASE_H

#include "exec/call/plan.h"
#include "resp/resp_queue.h"

/* A read phase computes the replies to the queued reads of many clients on several threads, while nothing changes
 * (docs/decisions/0096-read-phases.md). Afterwards the front end submits the commands as usual, and each takes its
 * reply instead of running. So permissions, statistics, tickets and limits are handled in one place, on the event loop.
 *
 *     for each client of which read_phase_wants() was true: read_phase_add()
 *     threads = read_phase_begin();
 *     if (threads > 0) { on each of them: while (read_phase_step(host, number)) {}  then: read_phase_end(); }
 *     while ((client = read_phase_next_client()) != NULL) submit its commands
 *
 * All of that belongs to one turn, without a node_poll() between. One client's reads are a *job*, which one thread runs
 * in order. */

struct read_phase_config {
    uint32_t threads; /* with the event loop's; at most READ_PHASE_THREADS_MAX */
    /* A turn with less work has no phase. 0 is for tests: each read is in a phase, and all threads take part. */
    uint64_t least_ns;
};

struct read_phase_stats {
    uint64_t phases;
    uint64_t commands; /* whose replies were used */
    uint64_t repeated; /* commands that gave up */
    uint64_t loop_cpu_ns; /* that the event loop's thread has spent within phases */
};

/* Sets host->phases, which op_close() frees. */
enum err read_phases_open(struct op_host *host, struct read_phase_config config) MUST_CHECK;
void read_phases_close(struct op_host *host);
/* All zero for a host without phases. */
struct read_phase_stats read_phase_stats(const struct op_host *host);

/* ---- for a front end; the host must have phases ---- */

/* Returns whether the first command of the client's queue should wait for a phase at the end of the turn. */
bool read_phase_wants(struct op_client *client, const struct resp_queue *queue);
/* The client's commands may run for `slice_ns`. False: the phase has enough work, and the client waits for the next. */
bool read_phase_add(struct op_client *client, const struct resp_queue *queue, uint64_t slice_ns);
/* Returns the number of threads that should take part. 0: there is no phase, and the commands run on the loop. */
uint32_t read_phase_begin(struct op_host *host);
/* Runs the next job. Threads count from 0. False: this thread has no more work. */
bool read_phase_step(struct op_host *host, uint32_t thread);
/* Call when no thread is in read_phase_step() any more. */
void read_phase_end(struct op_host *host);
/* Returns the added clients in order, and drops the unused replies of the one before. NULL: the others wait for the
 * next phase. */
struct op_client *read_phase_next_client(struct op_host *host);
/* Returns the time that the client's unused replies have taken; 0: it has none. */
uint64_t read_phase_unused_ns(const struct op_client *client);

/* ---- for exec/dispatch/route.c ---- */

/* For a client with a `phase_job`, whose command is about to run with this plan: sets call->phase_reply if there is
 * one. */
void read_phase_take_reply(struct call *call, enum plan_action action);
/* Notes that a read of the client has taken so long. */
static inline void read_phase_note(struct op_client *client, uint64_t spent_ns)
{
    enum { WEIGHT = 8, COUNTED_NS_MAX = 10000000 };
    uint32_t ns = spent_ns < COUNTED_NS_MAX ? (uint32_t)spent_ns : COUNTED_NS_MAX;
    client->read_ns = client->read_ns - client->read_ns / WEIGHT + ns / WEIGHT;
}

#endif
