#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "cluster/node/level.h"
#include "exec/dispatch/block.h"
#include "sim/sim_cluster_internal.h"
#include "sim/sim_command.h"
#include "sim/sim_door.h"

/* Workers: clients that wait for the elements of one list, through any machine, while others push numbers to it.
 *
 * Each BLPOP names a second key, which never exists and has the number of the ask. So it is seen for whom a leader
 * pops. What must hold:
 *
 * - No element is given twice, and none that was refused. A worker gets those of one producer in their order.
 * - One that was acknowledged is given, unless it was popped for a worker that has gone, whose machine has, or that was
 *   told that the outcome is not known. Who waits without a time-out is never told so.
 * - Nobody is told too early that there is nothing.
 * - When the faults are over, all that wait are served; and those who line up then, in the order of their coming.
 * - Without faults, however long commands take: nothing is popped for a worker that has left a while ago, and no
 *   blocked worker is served before one that was blocked when it asked. */

enum {
    PRODUCERS = 2,
    WORKERS = 6,
    CLIENTS = PRODUCERS + WORKERS,
    BUCKET = 2,
    THINK_MS = 30,
    LULL_MS = 4000, /* longer than a deadline, and than a lease */
    NOTICE_MS = 200, /* within which the leader must know that a worker has left */
};

enum element_state { ELEMENT_UNSURE, ELEMENT_PUSHED, ELEMENT_REFUSED };

struct pushed {
    enum element_state state;
    uint8_t producer;
    bool given;
};

struct ask {
    bool excused; /* what was popped for it may be lost */
    bool served; /* by some leader */
    uint64_t sent_ns, left_ns; /* left_ns 0: its worker has not left */
};

struct handed {
    uint32_t element, ask;
};

struct worker {
    unsigned which, machine;
    struct connection *connection; /* NULL: none */
    bool asks; /* it has no answer yet */
    bool unblocked;
    uint64_t next_ns, asked_ns;
    uint64_t blocked_ns; /* when it was first seen to be blocked; 0: not yet */
    uint64_t sent_term; /* no leader of an earlier term can have parked its pop */
    uint32_t first, count; /* a producer's elements of the command that is answered next */
    uint32_t pipelined; /* commands behind that one, each with one element */
    uint32_t ask, timeout_ms;
    uint32_t newest[PRODUCERS]; /* acknowledged elements that it was given */
    uint32_t last; /* the element that it was given last; 0: none */
};

struct workers {
    struct sim_cluster *cluster;
    struct prng prng;
    enum workers_stage stage;
    bool allowed; /* the cluster has been seen at the level that this needs */
    bool drained;
    bool corked; /* the next command waits in `unsent`, to arrive with the one behind it */
    struct buffer unsent;
    uint64_t connections, lull_ns;
    uint64_t line_term; /* of the range, when they began to line up */
    uint32_t lined,
        line_first; /* so many have asked; the first of the elements for them, 0: none yet */
    char list[KEY_BYTES];
    unsigned tag;
    ARRAY(struct pushed) elements; /* by number, from 1 */
    ARRAY(struct ask) asks;
    ARRAY(struct handed) handed; /* by leaders, committed or not */
    struct worker at[CLIENTS];
};

static void on_ran(struct sim_cluster *cluster, const struct call *call, struct bytes answer);

struct workers *workers_new(struct sim_cluster *cluster)
{
    struct workers *all = calloc(1, sizeof *all);
    ASSERT(all != NULL);
    all->cluster = cluster;
    cluster->ran = on_ran;
    prng_init(&all->prng, cluster->options->seed + 5);
    all->tag = (unsigned)prng_below(&all->prng, 100);
    snprintf(all->list, sizeof all->list, "list{%u}", all->tag);
    struct pushed *none = ARRAY_ADD(&all->elements);
    ASSERT(none != NULL);
    *none = (struct pushed){.state = ELEMENT_REFUSED};
    for (unsigned i = 0; i < CLIENTS; i++)
        all->at[i] = (struct worker){.which = i, .machine = i % cluster->member_count};
    return all;
}

void workers_free(struct workers *all)
{
    if (all == NULL) return;
    free(all->elements.at);
    free(all->asks.at);
    free(all->handed.at);
    free(all);
}

static bool produces(const struct worker *worker)
{
    return worker->which < PRODUCERS;
}

static uint32_t count_asking(const struct workers *all, bool producers)
{
    uint32_t count = 0;
    for (unsigned i = 0; i < CLIENTS; i++)
        count += all->at[i].asks && produces(&all->at[i]) == producers;
    return count;
}

/* The lowest that any replica knows. */
static uint64_t term_of_list(const struct workers *all)
{
    uint64_t term = UINT64_MAX;
    for (unsigned i = 0; i < all->cluster->machine_count; i++) {
        const struct node *node = all->cluster->machines[i].node;
        if (node == NULL) continue;
        uint64_t own = node_term(node, node_range_of(node, BUCKET, bytes_of_text(all->list)));
        if (own != 0 && own < term) term = own;
    }
    return term;
}

/* ---- what they do ---- */

static void send(struct workers *all, struct worker *worker, const char *const *words)
{
    if (worker->connection == NULL) { /* even numbers speak RESP2 */
        worker->connection = connection_new(
            &all->cluster->machines[worker->machine], (UINT64_C(1) << 44) + 2 * ++all->connections);
        worker->connection->client.bucket = BUCKET;
    }
    sim_cluster_note(all->cluster, "worker %u at m%u: %s %s", worker->which, worker->machine,
        words[0], words[2]);
    worker->asks = true;
    worker->unblocked = worker->connection->has_waited = false;
    worker->asked_ns = all->cluster->now_ns;
    command_write_words(&all->unsent, words);
    if (all->corked) return;
    struct buffer commands = all->unsent; /* other workers go on if one of them takes long */
    all->unsent = (struct buffer){0};
    connection_send(worker->connection, buffer_view(&commands));
    buffer_deinit(&commands);
}

static void push(struct workers *all, struct worker *worker, uint32_t count)
{
    char numbers[WORKERS][12];
    const char *words[WORKERS + 3] = {"RPUSH", all->list};
    worker->first = (uint32_t)all->elements.count;
    worker->count = count;
    for (uint32_t i = 0; i < count; i++) {
        struct pushed *element = ARRAY_ADD(&all->elements);
        ASSERT(element != NULL);
        *element = (struct pushed){.producer = (uint8_t)worker->which};
        snprintf(numbers[i], sizeof numbers[i], "%u", worker->first + i);
        words[2 + i] = numbers[i];
    }
    send(all, worker, words);
}

/* Through another machine these are one request, within which the leader serves workers. At the leader they are a
 * series, unless a worker waits. */
static void push_pipelined(struct workers *all, struct worker *worker, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        all->corked = i + 1 < count;
        push(all, worker, 1);
    }
    worker->first -= count - 1;
    worker->pipelined = count - 1;
}

static void pop(struct workers *all, struct worker *worker, uint32_t timeout_ms)
{
    char key[KEY_BYTES], timeout[16];
    worker->ask = (uint32_t)all->asks.count;
    worker->timeout_ms = timeout_ms;
    worker->last = 0;
    worker->blocked_ns = 0;
    worker->sent_term = term_of_list(all);
    struct ask *ask = ARRAY_ADD(&all->asks);
    ASSERT(ask != NULL);
    *ask = (struct ask){.sent_ns = all->cluster->now_ns};
    snprintf(key, sizeof key, "%u{%u}", worker->ask, all->tag);
    snprintf(timeout, sizeof timeout, "%u.%03u", timeout_ms / 1000, timeout_ms % 1000);
    send(all, worker, (const char *[]){"BLPOP", all->list, key, timeout, NULL});
}

static void work(struct workers *all, struct worker *worker)
{
    struct prng *prng = &all->prng;
    uint64_t now_ns = all->cluster->now_ns;
    if (!produces(worker)) {
        uint32_t most_ms = prng_chance(prng, 1, 2) ? THINK_MS : LULL_MS;
        pop(all, worker, worker->which % 2 == 0 ? 0 : 1 + (uint32_t)prng_below(prng, most_ms));
    } else if (now_ns >= all->lull_ns && prng_chance(prng, 1, 60)) {
        all->lull_ns = now_ns + prng_below(prng, (uint64_t)LULL_MS * MILLISECOND);
    } else if (now_ns >= all->lull_ns && prng_chance(prng, 1, 4)) {
        push_pipelined(all, worker, 4);
    } else if (now_ns >= all->lull_ns) {
        push(all, worker, 1 + (uint32_t)prng_below(prng, 2));
    }
}

/* Each asks when the one before it waits; then one command pushes an element for each. */
static void line_up(struct workers *all, struct worker *worker)
{
    const struct worker *before = &all->at[PRODUCERS + all->lined - 1];
    if (all->lined > 0 && before->asks && !before->connection->has_waited) return;
    if (worker->which == PRODUCERS + all->lined) {
        all->lined++;
        pop(all, worker, 0);
    } else if (worker->which == 0 && all->lined == WORKERS && count_asking(all, false) > 0) {
        if (all->line_first == 0) all->line_first = (uint32_t)all->elements.count;
        push(all, worker, WORKERS);
        worker->next_ns += (uint64_t)LULL_MS * MILLISECOND;
    }
}

static void act(struct workers *all, struct worker *worker)
{
    switch (all->stage) {
    case WORKERS_WORK:
        if (all->allowed) work(all, worker);
        break;
    case WORKERS_SERVE:
        if (worker->which == 0 && count_asking(all, false) > 0) push(all, worker, 1);
        break;
    case WORKERS_DRAIN:
        if (worker->which == PRODUCERS && !all->drained) pop(all, worker, 1);
        break;
    case WORKERS_LINE_UP:
        line_up(all, worker);
        break;
    }
}

/* It goes to another machine, without the answer that it may be waiting for. */
static void move_on(struct workers *all, struct worker *worker)
{
    if (worker->asks && !produces(worker)) {
        all->asks.at[worker->ask].excused = true;
        all->asks.at[worker->ask].left_ns = all->cluster->now_ns;
    }
    connection_leave(worker->connection);
    worker->connection = NULL;
    worker->asks = false;
    worker->pipelined = 0;
    worker->machine = (unsigned)prng_below(&all->prng, all->cluster->machine_count);
}

/* Now and then one that waits goes, or is unblocked. */
static void disturb(struct workers *all, struct worker *worker)
{
    if (all->stage != WORKERS_WORK || produces(worker) || !prng_chance(&all->prng, 1, 200)) return;
    if (worker->which % 4 == 0) {
        move_on(all, worker);
    } else if (worker->which % 2 == 1 && block_end(&worker->connection->client, BLOCK_FAILS)) {
        worker->unblocked = true;
    }
}

/* ---- what they are told ---- */

/* 0: the answer has none that was pushed. */
static uint32_t element_in(const struct workers *all, struct bytes answer)
{
    struct answer_piece piece;
    uint64_t number;
    bool is = command_take(&answer, ANSWER_ARRAY, &piece) && piece.number == 2 &&
        command_take(&answer, ANSWER_BYTES, &piece) &&
        command_take(&answer, ANSWER_BYTES, &piece) &&
        bytes_decimal(piece.text, all->elements.count - 1, &number);
    return is ? (uint32_t)number : 0;
}

/* Only workers without a timeout are certain to be blocked still, and a new leader learns of them in any order. */
static void check_pop(struct workers *all, const struct call *call, const struct ask *ask)
{
    struct sim_cluster *cluster = all->cluster;
    if (ask->left_ns != 0 && cluster->now_ns - ask->left_ns > (uint64_t)NOTICE_MS * MILLISECOND)
        sim_cluster_violation(cluster, "an element was popped for a worker that had left");
    for (unsigned i = PRODUCERS; call_has_waited(call) && i < CLIENTS; i++) {
        const struct worker *other = &all->at[i];
        if (other->asks && other->timeout_ms == 0 && !all->asks.at[other->ask].served &&
            other->blocked_ns != 0 && other->blocked_ns < ask->sent_ns &&
            other->sent_term == node_term(call->node, call->range))
            sim_cluster_violation(cluster, "worker %u was overtaken by a later one", i);
    }
}

static void on_ran(struct sim_cluster *cluster, const struct call *call, struct bytes answer)
{
    struct workers *all = cluster->workers;
    uint32_t element = strcmp(call->command->name, "blpop") == 0 ? element_in(all, answer) : 0;
    if (element == 0) return;
    uint64_t ask;
    const uint8_t *end = memchr(call->argv[2].at, '{', call->argv[2].size);
    bool named = end != NULL &&
        bytes_decimal(
            bytes_of(call->argv[2].at, (size_t)(end - call->argv[2].at)), UINT32_MAX, &ask);
    struct handed *handed = ARRAY_ADD(&all->handed);
    ASSERT(named && handed != NULL);
    *handed = (struct handed){.element = element, .ask = (uint32_t)ask};
    all->asks.at[ask].served = true;
    if (cluster->nemesis.scenario.planned) check_pop(all, call, &all->asks.at[ask]);
}

/* These return what is wrong with the answer, or NULL. */

static const char *take_element(struct workers *all, struct worker *worker, uint32_t number)
{
    struct pushed *element = &all->elements.at[number];
    if (element->state == ELEMENT_REFUSED) return "that was not pushed";
    if (element->given) return "that was given before";
    element->given = true;
    worker->last = number;
    all->cluster->result->seen[SIM_SEEN_WOKEN] += worker->connection->has_waited;
    if (element->state != ELEMENT_PUSHED) return NULL; /* it may have come late */
    if (number < worker->newest[element->producer]) return "it had a later one before";
    worker->newest[element->producer] = number;
    return NULL;
}

static bool is_failure(enum answer_error error)
{
    return error == ANSWER_UNKNOWN || error == ANSWER_UNAVAILABLE || error == ANSWER_AGAIN ||
        error == ANSWER_NO_ROOM;
}

static const char *take_popped(struct workers *all, struct worker *worker, struct bytes answer)
{
    struct bytes rest = answer, text;
    enum answer_error error = command_take_error(&rest, &text);
    if (error == ANSWER_UNBLOCKED) return worker->unblocked ? NULL : "nobody has unblocked it";
    if (error != ANSWER_SOUND) {
        all->asks.at[worker->ask].excused = error == ANSWER_UNKNOWN;
        bool for_ever = worker->timeout_ms == 0 && worker->connection->has_waited;
        return is_failure(error) && !for_ever ? NULL : "it was to wait on";
    }
    if (!bytes_equal(answer, bytes_of_text("*-1\r\n")))
        return take_element(all, worker, element_in(all, answer));
    all->drained = all->stage == WORKERS_DRAIN;
    /* clocks of machines run a little faster or slower, and a turn may have begun before a pause */
    uint64_t least_ns = (uint64_t)worker->timeout_ms * MILLISECOND / 2;
    bool early = all->cluster->now_ns - worker->asked_ns < least_ns &&
        all->cluster->machines[worker->machine].woke_ns < worker->asked_ns;
    return worker->timeout_ms == 0 || early ? "its time is not over" : NULL;
}

static const char *take_pushed(struct workers *all, struct worker *worker, struct bytes answer)
{
    struct bytes text;
    enum answer_error error = command_take_error(&answer, &text);
    for (uint32_t i = 0; i < worker->count && error != ANSWER_UNKNOWN; i++) {
        struct pushed *element = &all->elements.at[worker->first + i];
        element->state = error == ANSWER_SOUND ? ELEMENT_PUSHED : ELEMENT_REFUSED;
        if (element->state == ELEMENT_REFUSED && element->given)
            return "that was given to a worker";
    }
    return error == ANSWER_SOUND || is_failure(error) ? NULL : "the command is sound";
}

static void take(struct workers *all, struct worker *worker, struct bytes answer)
{
    char shown[64] = "";
    for (size_t i = 0; i < answer.size && i + 1 < sizeof shown; i++)
        shown[i] = (char)(answer.at[i] < ' ' ? ' ' : answer.at[i]);
    sim_cluster_trace(all->cluster, 800 + worker->which, answer.size);
    sim_cluster_note(all->cluster, "worker %u is told %s", worker->which, shown);
    worker->asks = false;
    const char *wrong = (produces(worker) ? take_pushed : take_popped)(all, worker, answer);
    if (wrong != NULL) {
        sim_cluster_violation(all->cluster, "worker %u at m%u was told '%s': %s", worker->which,
            worker->machine, shown, wrong);
    }
    if (worker->pipelined > 0) {
        worker->pipelined--;
        worker->first++;
        worker->asks = true;
    } else if (answer.at[0] == '-' || prng_chance(&all->prng, 1, 20)) {
        move_on(all, worker);
    }
}

/* ---- turns of a machine ---- */

void workers_turn(struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    struct workers *all = cluster->workers;
    for (unsigned i = 0; all != NULL && machine->open && i < CLIENTS; i++) {
        struct worker *worker = &all->at[i];
        if (worker->machine != machine->index) continue;
        if (worker->asks) connection_retry(worker->connection);
        /* during a long command it may have moved on */
        if (worker->machine != machine->index || cluster->now_ns < worker->next_ns) continue;
        worker->next_ns =
            cluster->now_ns + prng_below(&all->prng, (uint64_t)THINK_MS * MILLISECOND);
        (worker->asks ? disturb : act)(all, worker);
    }
}

void workers_turn_end(struct machine *machine)
{
    struct workers *all = machine->cluster->workers;
    struct bytes answer;
    for (unsigned i = 0; all != NULL && i < CLIENTS; i++) {
        struct worker *worker = &all->at[i];
        if (worker->machine != machine->index || !worker->asks) continue;
        if (worker->connection->has_waited && worker->blocked_ns == 0)
            worker->blocked_ns = machine->cluster->now_ns;
        connection_release(worker->connection);
        while (worker->asks && connection_take(worker->connection, &answer))
            take(all, worker, answer);
    }
}

void workers_tend(struct sim_cluster *cluster)
{
    struct workers *all = cluster->workers;
    if (all == NULL) return;
    all->allowed = all->allowed || machines_have_level(cluster, LEVEL_PROGRAMS);
    for (unsigned i = 0; i < CLIENTS; i++) {
        struct worker *worker = &all->at[i];
        if (worker->connection == NULL && !machine_serves(&cluster->machines[worker->machine]))
            move_on(all, worker);
    }
}

uint32_t workers_long_one_in(const struct workers *all, const struct call *call)
{
    uint32_t blocked = 0;
    for (unsigned i = PRODUCERS; i < CLIENTS; i++)
        blocked += all->at[i].asks && all->at[i].blocked_ns != 0;
    if (blocked < WORKERS / 2) return 6000;
    return strcmp(call->command->name, "rpush") == 0 ? 16 : 1000;
}

void workers_lose_patience(struct workers *all)
{
    for (unsigned i = PRODUCERS; all != NULL && i < CLIENTS; i++) {
        if (all->at[i].asks && prng_chance(&all->prng, 1, 200)) move_on(all, &all->at[i]);
    }
}

void workers_process_ends(struct machine *machine)
{
    struct workers *all = machine->cluster->workers;
    for (unsigned i = 0; all != NULL && i < CLIENTS; i++) {
        if (all->at[i].machine == machine->index) move_on(all, &all->at[i]);
    }
}

/* ---- the end ---- */

void workers_enter(struct workers *all, enum workers_stage stage)
{
    all->stage = stage;
    all->line_term = term_of_list(all);
}

bool workers_done(const struct workers *all)
{
    if (count_asking(all, true) + count_asking(all, false) > 0) return false;
    if (all->stage == WORKERS_DRAIN) return all->drained;
    return all->stage != WORKERS_LINE_UP || all->lined == WORKERS;
}

/* Unless leaders have changed meanwhile, or something else was in the list. */
static void check_line(struct workers *all)
{
    const struct worker *line = &all->at[PRODUCERS];
    if (all->line_first == 0 || term_of_list(all) != all->line_term) return;
    for (unsigned i = 0; i < WORKERS; i++) {
        if (line[i].last < all->line_first) return;
    }
    for (unsigned i = 1; i < WORKERS; i++) {
        if (line[i].last > line[i - 1].last) continue;
        sim_cluster_violation(
            all->cluster, "worker %u was served before one that had waited longer", line[i].which);
    }
}

void workers_check(struct workers *all)
{
    for (size_t i = 0; i < all->handed.count; i++) {
        const struct handed *handed = &all->handed.at[i];
        if (all->asks.at[handed->ask].excused) all->elements.at[handed->element].given = true;
    }
    size_t end = all->line_first != 0 ? all->line_first : all->elements.count;
    for (size_t i = 1; i < end; i++) {
        if (all->elements.at[i].state == ELEMENT_PUSHED && !all->elements.at[i].given)
            sim_cluster_violation(all->cluster, "element %zu was pushed, and no worker got it", i);
    }
    check_line(all);
}
