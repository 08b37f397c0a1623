#include "sim/sim_actor.h"

#include <stdio.h>
#include <stdlib.h>

#include "cluster/node/level.h"
#include "sim/sim_command.h"

enum { EXCERPT_SIZE = 100 };

struct actors {
    struct actors *next;
    const struct actor_kind *kind;
    void *state;
    struct prng prng;
    bool allowed; /* the cluster has been seen at the level of scripts and channels */
    uint64_t connections;
    struct actor at[];
};

void actors_add(struct sim_cluster *cluster, const struct actor_kind *kind)
{
    struct actors *all = calloc(1, sizeof *all + kind->count * sizeof *all->at);
    ASSERT(all != NULL);
    all->kind = kind;
    all->state = kind->open(cluster);
    all->next = cluster->actors;
    cluster->actors = all;
    /* kinds differ in their random numbers, and in the ids of their connections */
    all->connections = all->next != NULL ? all->next->connections + (UINT64_C(1) << 32) : 0;
    prng_init(&all->prng, cluster->options->seed + 11 + all->connections);
    for (unsigned i = 0; i < kind->count; i++) {
        all->at[i] = (struct actor){.cluster = cluster,
            .all = all,
            .state = all->state,
            .prng = &all->prng,
            .which = i,
            .machine = i % cluster->member_count};
    }
}

void actors_free(struct actors *all)
{
    if (all == NULL) return;
    actors_free(all->next);
    all->kind->close(all->state);
    free(all);
}

/* ---- for their kinds ---- */

/* The beginning of some RESP, on one line. */
static const char *excerpt(struct bytes text, char room[EXCERPT_SIZE])
{
    size_t size = 0;
    for (size_t i = 0; i < text.size && size + 1 < EXCERPT_SIZE; i++) {
        if (text.at[i] != '\r') room[size++] = (char)(text.at[i] == '\n' ? ' ' : text.at[i]);
    }
    room[size] = '\0';
    return room;
}

static void note(const struct actor *actor, const char *verb, struct bytes text)
{
    char room[EXCERPT_SIZE];
    sim_cluster_trace(actor->cluster, 1300 + actor->which, text.size);
    if (!actor->cluster->options->verbose) return;
    sim_cluster_note(actor->cluster, "actor %u at m%u %s %s", actor->which, actor->machine, verb,
        excerpt(text, room));
}

struct connection *actor_connect(struct actor *actor)
{
    if (actor->connection == NULL) { /* even numbers speak RESP2 */
        actor->connection = connection_new(&actor->cluster->machines[actor->machine],
            (UINT64_C(1) << 46) + 2 * ++actor->all->connections);
        actor->connection->client.bucket = ACTOR_BUCKET;
    }
    return actor->connection;
}

void actor_send(struct actor *actor, const char *const *words)
{
    struct connection *connection = actor_connect(actor);
    struct buffer command = {0};
    command_write_words(&command, words);
    note(actor, "sends", buffer_view(&command));
    actor->awaited++;
    connection_send(connection, buffer_view(&command));
    buffer_deinit(&command);
}

void actor_move(struct actor *actor)
{
    if (actor->connection != NULL) actor->all->kind->on_close(actor);
    connection_leave(actor->connection);
    actor->connection = NULL;
    actor->awaited = 0;
    actor->machine = (unsigned)prng_below(actor->prng, actor->cluster->machine_count);
}

bool actor_may_get(enum answer_error error)
{
    return error == ANSWER_UNKNOWN || error == ANSWER_UNAVAILABLE || error == ANSWER_NO_ROOM ||
        error == ANSWER_AGAIN || error == ANSWER_DISCARDED;
}

void actor_violation(const struct actor *actor, struct bytes reply, const char *why)
{
    char room[EXCERPT_SIZE];
    sim_cluster_violation(actor->cluster, "actor %u at m%u received '%s': %s", actor->which,
        actor->machine, excerpt(reply, room), why);
}

/* ---- turns of a machine ---- */

static void take_turns(struct actors *all, const struct machine *machine)
{
    uint64_t now_ns = machine->cluster->now_ns;
    for (unsigned i = 0; i < all->kind->count; i++) {
        struct actor *actor = &all->at[i];
        if (actor->machine != machine->index) continue;
        if (actor->awaited > 0) {
            connection_retry(actor->connection);
        } else if (now_ns >= actor->next_ns) {
            actor->next_ns =
                now_ns + prng_below(&all->prng, (uint64_t)all->kind->think_ms * MILLISECOND);
            all->kind->act(actor);
        }
    }
}

void actors_turn(struct machine *machine)
{
    for (struct actors *all = machine->cluster->actors; all != NULL; all = all->next) {
        if (all->allowed && machine->open) take_turns(all, machine);
    }
}

static void receive(const struct actor_kind *kind, struct actor *actor)
{
    struct bytes bytes;
    connection_release(actor->connection);
    if (connection_take_pushes(actor->connection, &bytes)) {
        note(actor, "is pushed", bytes);
        while (bytes.size > 0 && !actor->cluster->violated)
            kind->on_push(actor, &bytes);
    }
    while (actor->awaited > 0 && connection_take(actor->connection, &bytes)) {
        note(actor, "receives", bytes);
        actor->awaited--;
        kind->on_reply(actor, bytes);
    }
    if (actor->connection == NULL || !actor->connection->client.closing) return;
    if (actor->cluster->nemesis.scenario.planned)
        sim_cluster_violation(actor->cluster, "actor %u was disconnected", actor->which);
    actor_move(actor);
}

void actors_turn_end(struct machine *machine)
{
    for (struct actors *all = machine->cluster->actors; all != NULL; all = all->next) {
        if (all->kind->check != NULL) all->kind->check(machine);
        for (unsigned i = 0; i < all->kind->count; i++) {
            struct actor *actor = &all->at[i];
            if (actor->machine == machine->index && actor->connection != NULL)
                receive(all->kind, actor);
        }
    }
}

void actors_tend(struct sim_cluster *cluster)
{
    bool allowed = cluster->nemesis.scenario.grows ? cluster->machines[0].level >= LEVEL_REGROUP
                                                   : machines_have_level(cluster, LEVEL_PROGRAMS);
    for (struct actors *all = cluster->actors; all != NULL; all = all->next) {
        all->allowed = all->allowed || allowed;
        for (unsigned i = 0; i < all->kind->count; i++) {
            struct actor *actor = &all->at[i];
            if (actor->connection == NULL && !machine_serves(&cluster->machines[actor->machine]))
                actor_move(actor);
        }
    }
}

void actors_process_ends(struct machine *machine)
{
    for (struct actors *all = machine->cluster->actors; all != NULL; all = all->next) {
        for (unsigned i = 0; i < all->kind->count; i++) {
            if (all->at[i].machine == machine->index) actor_move(&all->at[i]);
        }
    }
}

bool actors_finish(struct sim_cluster *cluster)
{
    bool done = true;
    for (struct actors *all = cluster->actors; all != NULL; all = all->next) {
        all->allowed = true; /* a first member may have been removed before it knew the level */
        done = all->kind->finish(cluster, all->state) && done;
    }
    return done;
}

bool actors_wait(const struct sim_cluster *cluster, const struct actor_kind *kind)
{
    for (const struct actors *all = cluster->actors; all != NULL; all = all->next) {
        for (unsigned i = 0; all->kind == kind && i < kind->count; i++) {
            if (all->at[i].awaited > 0) return true;
        }
    }
    return false;
}
