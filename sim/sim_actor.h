#ifndef SIM_SIM_ACTOR_H
#define SIM_SIM_ACTOR_H

#include "sim/sim_cluster_internal.h"
#include "sim/sim_door.h"

/* Actors: the extra clients of a scenario. This module keeps their connections, and moves them to another machine when
 * theirs is gone. A `struct actor_kind` says what they send, and checks what they receive. They speak RESP2. */

enum { ACTOR_BUCKET = 2 };

struct actor {
    struct sim_cluster *cluster;
    struct actors *all; /* of its kind */
    void *state; /* of its kind, shared by all actors */
    struct prng *prng;
    unsigned which, machine;
    struct connection *connection; /* NULL: none */
    uint32_t awaited; /* replies */
    uint64_t next_ns;
};

struct actor_kind {
    unsigned count;
    uint32_t think_ms; /* at most so long between two calls of act() for one actor */
    /* Returns the state. */
    void *(*open)(struct sim_cluster *cluster);
    void (*close)(void *state);
    /* The actor awaits no reply, and may send. */
    void (*act)(struct actor *actor);
    /* `awaited` no longer counts this reply. */
    void (*on_reply)(struct actor *actor, struct bytes reply);
    /* The connection is about to end, perhaps with replies still `awaited`. */
    void (*on_close)(struct actor *actor);
    /* These two may be NULL. The second checks a machine after each of its turns. */
    void (*on_push)(struct actor *actor, struct bytes *pushes);
    void (*check)(struct machine *machine);
    /* Called every tick once the cluster has recovered, until it returns true: all work is done and checked. */
    bool (*finish)(struct sim_cluster *cluster, void *state);
};

extern const struct actor_kind appenders_kind; /* sim_appender.c */
extern const struct actor_kind editors_kind; /* sim_editor.c */
extern const struct actor_kind messages_kind; /* sim_messages.c */
extern const struct actor_kind pipelines_kind; /* sim_pipeline.c */
extern const struct actor_kind pubsub_kind; /* sim_pubsub.c */
extern const struct actor_kind quota_kind; /* sim_quota.c */
extern const struct actor_kind regrouper_kind; /* sim_regrouper.c */
extern const struct actor_kind searchers_kind; /* sim_searcher.c */

/* Returns the actor's connection, which is opened if there is none. */
struct connection *actor_connect(struct actor *actor);
/* Sends one command: its words, with NULL at the end. The machine may freeze in this call while other actors go on, so
 * the caller updates their shared state first. */
void actor_send(struct actor *actor, const char *const *words);
/* Ends the connection, and picks a machine for the next. */
void actor_move(struct actor *actor);
/* Returns whether a fault can cause this error. After any such error but ANSWER_UNKNOWN, nothing was changed. */
bool actor_may_get(enum answer_error error);
/* Ends the run as unsafe. */
void actor_violation(const struct actor *actor, struct bytes reply, const char *why);

#endif
