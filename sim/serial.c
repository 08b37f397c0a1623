#include "sim/serial.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"

/* The graph has a vertex for each transaction, and one for each acknowledgement. The acknowledgements form a chain, so
 * real time takes a linear number of edges: from a transaction to its acknowledgement, and from the latest
 * acknowledgement to a transaction that begins. */

#define NONE UINT32_MAX

struct transaction {
    enum serial_outcome outcome;
    uint32_t acks_before; /* acknowledgements before it began */
    uint32_t ack; /* the index of its own, if it committed */
};

struct step {
    uint32_t transaction, key;
    bool reads;
    uint32_t first, count; /* what a read saw, in `values` */
};

struct serial {
    ARRAY(struct transaction) transactions;
    ARRAY(struct step) steps;
    ARRAY(uint32_t) values;
    uint32_t acks, keys;
};

/* ---- recording ---- */

static void *zeroed(size_t count, size_t size)
{
    void *at = calloc(count + 1, size);
    ASSERT(at != NULL);
    return at;
}

struct serial *serial_new(void)
{
    return zeroed(1, sizeof(struct serial));
}

void serial_free(struct serial *history)
{
    free(history->transactions.at);
    free(history->steps.at);
    free(history->values.at);
    free(history);
}

uint32_t serial_begin(struct serial *history)
{
    struct transaction *transaction = ARRAY_ADD(&history->transactions);
    ASSERT(transaction != NULL);
    *transaction = (struct transaction){.acks_before = history->acks};
    return (uint32_t)history->transactions.count - 1;
}

static uint32_t add_step(struct serial *history, uint32_t transaction, uint32_t key, bool reads)
{
    struct step *step = ARRAY_ADD(&history->steps);
    ASSERT(step != NULL && transaction < history->transactions.count);
    *step = (struct step){.transaction = transaction, .key = key, .reads = reads};
    if (key >= history->keys) history->keys = key + 1;
    return (uint32_t)history->steps.count - 1;
}

uint32_t serial_append(struct serial *history, uint32_t transaction, uint32_t key)
{
    return add_step(history, transaction, key, false);
}

uint32_t serial_read(struct serial *history, uint32_t transaction, uint32_t key)
{
    return add_step(history, transaction, key, true);
}

void serial_saw(struct serial *history, uint32_t read, const uint32_t *values, uint32_t count)
{
    struct step *step = &history->steps.at[read];
    bool room = ARRAY_ROOM(&history->values, (size_t)count + 1);
    ASSERT(room && step->reads);
    step->first = (uint32_t)history->values.count;
    step->count = count;
    for (uint32_t i = 0; i < count; i++)
        history->values.at[history->values.count++] = values[i];
}

void serial_end(struct serial *history, uint32_t transaction, enum serial_outcome outcome)
{
    history->transactions.at[transaction].outcome = outcome;
    if (outcome == SERIAL_COMMITTED) history->transactions.at[transaction].ack = history->acks++;
}

/* ---- the graph ---- */

struct edge {
    uint32_t from, to;
    uint32_t next; /* of the same `from` */
    const char *kind;
};

struct checker {
    const struct serial *history;
    char *why;
    size_t why_size;
    uint32_t *longest; /* by key: its longest read, or NONE */
    uint32_t *position; /* by append: its index in that read, or NONE */
    uint32_t *previous; /* by step: the step before it on the same key, or NONE */
    uint32_t *newest; /* by key: its last step, or NONE */
    bool *committed; /* by transaction: acknowledged, or one of its appends was read */
    uint32_t vertices;
    uint32_t *first_edge; /* by vertex */
    ARRAY(struct edge) edges;
};

static uint32_t *filled_with_none(size_t count)
{
    return memset(zeroed(count, sizeof(uint32_t)), 0xff, count * sizeof(uint32_t));
}

static void add_edge(struct checker *checker, uint32_t from, uint32_t to, const char *kind)
{
    if (from == to) return;
    struct edge *edge = ARRAY_ADD(&checker->edges);
    ASSERT(edge != NULL);
    *edge = (struct edge){.from = from, .to = to, .next = checker->first_edge[from], .kind = kind};
    checker->first_edge[from] = (uint32_t)checker->edges.count - 1;
}

static void add_real_time(struct checker *checker)
{
    const struct serial *history = checker->history;
    uint32_t count = (uint32_t)history->transactions.count;
    for (uint32_t i = 0; i < count; i++) {
        const struct transaction *transaction = &history->transactions.at[i];
        if (transaction->outcome == SERIAL_COMMITTED)
            add_edge(checker, i, count + transaction->ack, "real time");
        if (transaction->acks_before > 0)
            add_edge(checker, count + transaction->acks_before - 1, i, "real time");
    }
    for (uint32_t i = 1; i < history->acks; i++)
        add_edge(checker, count + i - 1, count + i, "real time");
}

/* ---- reads and appends ---- */

static enum serial_result report(
    struct checker *checker, enum serial_result result, const struct step *step, const char *what)
{
    snprintf(checker->why, checker->why_size, "transaction %u, operation %u on key %u: %s",
        step->transaction, (unsigned)(step - checker->history->steps.at), step->key, what);
    return result;
}

static bool is_valid_read(const struct serial *history, const struct step *step)
{
    return step->reads && history->transactions.at[step->transaction].outcome == SERIAL_COMMITTED;
}

static const uint32_t *values_of(const struct serial *history, const struct step *read)
{
    return history->values.at + read->first;
}

static uint32_t writer_at(const struct serial *history, const struct step *read, uint32_t index)
{
    return history->steps.at[values_of(history, read)[index]].transaction;
}

static void index_steps(struct checker *checker)
{
    const struct serial *history = checker->history;
    for (uint32_t i = 0; i < history->steps.count; i++) {
        const struct step *step = &history->steps.at[i];
        uint32_t *longest = &checker->longest[step->key];
        checker->previous[i] = checker->newest[step->key];
        checker->newest[step->key] = i;
        if (history->transactions.at[step->transaction].outcome == SERIAL_COMMITTED)
            checker->committed[step->transaction] = true;
        if (is_valid_read(history, step) &&
            (*longest == NONE || step->count > history->steps.at[*longest].count))
            *longest = i;
    }
}

/* `read` is the longest of its key. */
static enum serial_result take_order(struct checker *checker, const struct step *read)
{
    const struct serial *history = checker->history;
    for (uint32_t i = 0; i < read->count; i++) {
        uint32_t value = values_of(history, read)[i];
        const struct step *append = value < history->steps.count ? &history->steps.at[value] : NULL;
        if (append == NULL || append->reads || append->key != read->key)
            return report(checker, SERIAL_GARBAGE, read, "a value that was never appended");
        if (history->transactions.at[append->transaction].outcome == SERIAL_ABORTED)
            return report(checker, SERIAL_DIRTY, append, "it was aborted, but its value was read");
        if (checker->position[value] != NONE)
            return report(checker, SERIAL_DUPLICATE, append, "its value is in the list twice");
        checker->position[value] = i;
        checker->committed[append->transaction] = true;
        if (i > 0) add_edge(checker, writer_at(history, read, i - 1), append->transaction, "ww");
    }
    return SERIAL_OK;
}

static enum serial_result take_read(struct checker *checker, const struct step *read)
{
    const struct serial *history = checker->history;
    const struct step *longest = &history->steps.at[checker->longest[read->key]];
    for (uint32_t i = 0; i < read->count; i++) {
        if (values_of(history, read)[i] != values_of(history, longest)[i])
            return report(checker, SERIAL_FORKED, read, "it is no prefix of the longest read");
    }
    if (read->count > 0)
        add_edge(checker, writer_at(history, read, read->count - 1), read->transaction, "wr");
    if (read->count < longest->count)
        add_edge(checker, read->transaction, writer_at(history, longest, read->count), "rw");
    return SERIAL_OK;
}

/* Compares an append with the other steps of its transaction on the same key. */
static bool is_in_order(const struct checker *checker, uint32_t append, uint32_t other)
{
    const struct step *step = &checker->history->steps.at[other];
    uint32_t position = checker->position[append];
    if (!step->reads) return other >= append || checker->position[other] <= position;
    return !is_valid_read(checker->history, step) || (append < other) == (position < step->count);
}

/* An append that no read has seen follows every read of its key, and every append that was seen. */
static enum serial_result take_append(struct checker *checker, uint32_t index)
{
    const struct serial *history = checker->history;
    const struct step *append = &history->steps.at[index];
    const struct transaction *own = &history->transactions.at[append->transaction];
    for (uint32_t i = checker->newest[append->key]; i != NONE; i = checker->previous[i]) {
        const struct step *other = &history->steps.at[i];
        if (other->transaction == append->transaction && !is_in_order(checker, index, i))
            return report(checker, SERIAL_INTERNAL, append, "out of order in its transaction");
        if (checker->position[index] != NONE) continue;
        if (checker->position[i] != NONE)
            add_edge(checker, other->transaction, append->transaction, "ww");
        if (!is_valid_read(history, other)) continue;
        if (own->outcome == SERIAL_COMMITTED &&
            history->transactions.at[other->transaction].acks_before > own->ack)
            return report(checker, SERIAL_LOST, append, "it was acknowledged, and is lost");
        add_edge(checker, other->transaction, append->transaction, "rw");
    }
    return SERIAL_OK;
}

static enum serial_result add_dependencies(struct checker *checker)
{
    const struct serial *history = checker->history;
    enum serial_result result = SERIAL_OK;
    for (uint32_t key = 0; key < history->keys && result == SERIAL_OK; key++) {
        if (checker->longest[key] != NONE)
            result = take_order(checker, &history->steps.at[checker->longest[key]]);
    }
    for (uint32_t i = 0; i < history->steps.count && result == SERIAL_OK; i++) {
        const struct step *step = &history->steps.at[i];
        if (is_valid_read(history, step)) result = take_read(checker, step);
        if (!step->reads && checker->committed[step->transaction]) result = take_append(checker, i);
    }
    return result;
}

/* ---- cycles ---- */

/* Removes vertices without incoming edges until there are none. Returns a vertex on a cycle, or NONE. */
static uint32_t vertex_on_cycle(const struct checker *checker)
{
    const struct edge *edges = checker->edges.at;
    uint32_t *incoming = zeroed(checker->vertices, sizeof *incoming);
    uint32_t *queue = zeroed(checker->vertices, sizeof *queue), queued = 0, vertex = NONE;
    for (size_t i = 0; i < checker->edges.count; i++)
        incoming[edges[i].to]++;
    for (uint32_t i = 0; i < checker->vertices; i++) {
        if (incoming[i] == 0) queue[queued++] = i;
    }
    for (uint32_t i = 0; i < queued; i++) {
        for (uint32_t k = checker->first_edge[queue[i]]; k != NONE; k = edges[k].next) {
            ASSERT(edges != NULL);
            if (--incoming[edges[k].to] == 0) queue[queued++] = edges[k].to;
        }
    }
    /* each vertex that is left has a predecessor that is left, so walking backwards ends on a cycle */
    uint32_t *predecessor = queue;
    for (size_t i = 0; i < checker->edges.count; i++) {
        if (incoming[edges[i].from] == 0) continue;
        vertex = edges[i].to;
        predecessor[vertex] = edges[i].from;
    }
    for (uint32_t i = 0; i < checker->vertices && vertex != NONE; i++)
        vertex = predecessor[vertex];
    free(incoming);
    free(queue);
    return vertex;
}

/* Describes the shortest cycle through the vertex. */
static void describe_cycle(const struct checker *checker, uint32_t start)
{
    const struct edge *edges = checker->edges.at;
    uint32_t *reached_by = filled_with_none(checker->vertices);
    uint32_t *queue = zeroed(checker->vertices, sizeof *queue), queued = 0, length = 0;
    queue[queued++] = start;
    for (uint32_t i = 0; reached_by[start] == NONE; i++) {
        ASSERT(i < queued);
        for (uint32_t k = checker->first_edge[queue[i]]; k != NONE; k = edges[k].next) {
            if (reached_by[edges[k].to] != NONE) continue;
            reached_by[edges[k].to] = k;
            queue[queued++] = edges[k].to;
        }
    }
    uint32_t *path = queue;
    for (uint32_t at = start; length == 0 || at != start; at = edges[reached_by[at]].from)
        path[length++] = reached_by[at];
    size_t size = (size_t)snprintf(checker->why, checker->why_size, "a cycle of transactions:");
    while (length-- > 0 && size < checker->why_size) {
        const struct edge *edge = &edges[path[length]];
        if (edge->from >= checker->history->transactions.count) continue;
        size += (size_t)snprintf(
            checker->why + size, checker->why_size - size, " %u -%s->", edge->from, edge->kind);
    }
    free(reached_by);
    free(queue);
}

enum serial_result serial_check(const struct serial *history, char *why, size_t why_size)
{
    uint32_t vertices = (uint32_t)history->transactions.count + history->acks;
    struct checker checker = {.history = history,
        .why = why,
        .why_size = why_size,
        .longest = filled_with_none(history->keys),
        .position = filled_with_none(history->steps.count),
        .previous = filled_with_none(history->steps.count),
        .newest = filled_with_none(history->keys),
        .committed = zeroed(history->transactions.count, sizeof(bool)),
        .vertices = vertices,
        .first_edge = filled_with_none(vertices)};
    index_steps(&checker);
    add_real_time(&checker);
    enum serial_result result = add_dependencies(&checker);
    uint32_t vertex = result == SERIAL_OK ? vertex_on_cycle(&checker) : NONE;
    if (vertex != NONE) {
        describe_cycle(&checker, vertex);
        result = SERIAL_CYCLE;
    }
    free(checker.longest);
    free(checker.position);
    free(checker.previous);
    free(checker.newest);
    free(checker.committed);
    free(checker.first_edge);
    free(checker.edges.at);
    return result;
}
