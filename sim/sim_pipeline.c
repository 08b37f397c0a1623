#include <stdio.h>
#include <stdlib.h>

#include "sim/sim_actor.h"
#include "sim/sim_command.h"

/* The order of a connection's pipelined writes, as other clients see it. A writer sets the keys of a batch, which are
 * new and have different hash slots. A reader gets them from the last to the first, one at a time. Once it has found a
 * key, it must find each earlier one whose write is acknowledged, be that before or after the read. */

enum { WRITERS = 2, READERS = 4, KEYS = 6, BATCHES = 1024 };

struct batch {
    uint32_t number;
    uint8_t acknowledged, overtaken; /* a bit for each key */
};

struct pipelines {
    bool finishing;
    uint32_t newest;
    struct batch batches[BATCHES]; /* the newest ones, by number */
    struct pipeliner {
        uint32_t number; /* of its batch */
        unsigned key; /* whose reply comes next; an idle reader has 0 */
        bool has_found;
    } at[WRITERS + READERS];
};

static void *open_pipelines(struct sim_cluster *cluster)
{
    struct pipelines *all = calloc(1, sizeof *all);
    (void)cluster;
    ASSERT(all != NULL);
    return all;
}

static void send(struct actor *actor, uint32_t number, unsigned key)
{
    char name[KEY_BYTES];
    bool writes = actor->which < WRITERS;
    snprintf(name, sizeof name, "%u.batch%u", key, number);
    actor_send(actor, (const char *[]){writes ? "SET" : "GET", name, writes ? "x" : NULL, NULL});
}

static void act(struct actor *actor)
{
    struct pipelines *all = actor->state;
    struct pipeliner *own = &all->at[actor->which];
    if (all->finishing) return;
    if (actor->which >= WRITERS) {
        if (own->key == 0 || !own->has_found)
            *own = (struct pipeliner){.number = all->newest, .key = KEYS};
        send(actor, own->number, --own->key);
    } else if (prng_chance(actor->prng, 1, 4)) {
        *own = (struct pipeliner){.number = ++all->newest};
        all->batches[own->number % BATCHES] = (struct batch){.number = own->number};
        for (unsigned key = 0; key < KEYS; key++)
            send(actor, own->number, key);
    }
}

static void on_reply(struct actor *actor, struct bytes reply)
{
    struct pipelines *all = actor->state;
    struct pipeliner *own = &all->at[actor->which];
    struct batch *batch = &all->batches[own->number % BATCHES];
    struct bytes rest = reply, text;
    struct answer_piece piece;
    uint8_t bit = (uint8_t)(1u << own->key);
    own->key += actor->which < WRITERS;
    enum answer_error error = command_take_error(&rest, &text);
    if (error != ANSWER_SOUND && !actor_may_get(error))
        actor_violation(actor, reply, "no fault explains this error");
    if (error != ANSWER_SOUND || batch->number != own->number) return;
    if (actor->which < WRITERS) {
        batch->acknowledged |= bit;
    } else {
        bool is_there = command_take(&rest, ANSWER_BYTES, &piece);
        if (own->has_found && !is_there) batch->overtaken |= bit;
        actor->cluster->result->seen[SIM_SEEN_IN_ORDER] += own->has_found;
        own->has_found |= is_there;
    }
    if ((batch->acknowledged & batch->overtaken) != 0)
        actor_violation(actor, reply, "a pipelined write was visible before an earlier one");
}

static void on_close(struct actor *actor)
{
    (void)actor;
}

static bool finish(struct sim_cluster *cluster, void *state)
{
    ((struct pipelines *)state)->finishing = true;
    return !actors_wait(cluster, &pipelines_kind);
}

const struct actor_kind pipelines_kind = {.count = WRITERS + READERS,
    .think_ms = 10,
    .open = open_pipelines,
    .close = free,
    .act = act,
    .on_reply = on_reply,
    .on_close = on_close,
    .finish = finish};
