#ifndef MODULES_DIRECTORY_TREES_DIRECTORY_H
#define MODULES_DIRECTORY_TREES_DIRECTORY_H

#include <stdbool.h>
#include <stdint.h>

/* A key's directory tree: who has the exclusive right to the key, and who gets it next. Pure: no I/O, no clock, no
 * allocation.
 *
 * Vertices have links to one another that lead to the end of a queue of those who want the right. A request follows
 * the links; every vertex that it passes turns its own to one that the request has passed before. Which one is the
 * policy: the last (Arrow: Demmer and Herlihy 1998), the first, who asks (Ivy: Li and Hudak 1989), or any other (Arvy:
 * Khanchandani and Wattenhofer 2019). Where no link leads on the request joins the queue. Whoever has the right hands
 * it on, as a token; each grant to a client has a higher fence than all before.
 *
 * The queue is one of turns: clients who follow each other at one vertex share a turn, and a vertex has as many turns
 * as it has such runs of clients. So everybody is served in the order of their requests, wherever they came.
 *
 * A key has a home, which knows the vertices and lets them in. If one does not answer, the home repairs the tree, in a
 * new epoch: all vertices stop handing on (FREEZE) and say how they stand (STATE); the home puts them into one queue
 * behind the holder (INSTALL), and when all that answered have done so they go on (THAW). Who answers later is let in
 * anew (ATTACH). The holder is never guessed: until it is known and has answered, nothing is installed. A repair that
 * was not needed does no harm.
 *
 * A key that nobody needs any more is forgotten in the same way: if all say that they do not need it, the home lets
 * them go instead of installing (DROP). So there is no tree left when its last vertex has gone.
 *
 * Messages from one to another must arrive once, in order, however late. */

enum { DIRECTORY_PATH_MAX = 32, DIRECTORY_TURNS_MAX = 16 };

enum directory_type {
    DIRECTORY_FIND = 1, /* path: who was passed; the first one asks */
    DIRECTORY_TOKEN, /* the right */
    DIRECTORY_FREEZE,
    DIRECTORY_STATE,
    DIRECTORY_INSTALL,
    DIRECTORY_DONE, /* answers INSTALL and ATTACH */
    DIRECTORY_THAW,
    DIRECTORY_ATTACH, /* parent: where to ask; the receiver itself: it has the right */
    DIRECTORY_JOIN, /* to the home: who sends it wants to take part */
    DIRECTORY_DROP, /* the key is forgotten */
};

enum directory_role { DIRECTORY_IDLE, DIRECTORY_WAITS, DIRECTORY_OWNS };
enum directory_policy {
    DIRECTORY_ARROW,
    DIRECTORY_IVY,
    DIRECTORY_RANDOM,
    DIRECTORY_EDGE_MIN, /* the nearest one */
    DIRECTORY_RATIO, /* the one half way */
    DIRECTORY_PAIR_MIN, /* so that all that were passed are as near to one another as can be */
    DIRECTORY_DYNAMIC_STAR, /* the best hub for those who have asked so far */
};

/* "arrow", "edge-min", ...; NULL: there is no such number. */
const char *directory_policy_name(uint32_t policy);

struct directory_message {
    uint8_t type; /* enum directory_type */
    uint8_t role; /* STATE */
    bool retires; /* FREEZE: perhaps nobody needs the key; STATE: this vertex does not */
    uint8_t count; /* of path */
    uint32_t from, to; /* vertices, or the home; not 0 */
    uint32_t epoch;
    uint32_t parent; /* INSTALL, ATTACH */
    uint32_t next; /* INSTALL, STATE */
    uint32_t sent_to; /* STATE: who got the last token from here, */
    uint64_t sent_fence; /* with this fence */
    uint64_t fence; /* TOKEN */
    uint32_t path[DIRECTORY_PATH_MAX];
};

struct directory_home;

struct directory_out {
    void *ctx;
    void (*send)(void *ctx, const struct directory_message *message);
    /* The oldest client that waits at the vertex has the right. */
    void (*granted)(void *ctx, uint32_t vertex, uint64_t fence);
    /* Whom a vertex that comes new is to ask first: a member that is `done`. NULL: the end of the queue, as the home
     * last knew it. */
    uint32_t (*entrance)(void *ctx, const struct directory_home *home, uint32_t vertex);
};

/* The same for all vertices of a key. */
struct directory_settings {
    enum directory_policy policy;
    uint64_t fence_least; /* the next grant has no lower fence */
    bool needed; /* the vertex has what would be lost with it */
    void *ctx;
    /* For DIRECTORY_EDGE_MIN, which asks it of the vertex itself, and DIRECTORY_PAIR_MIN, of any two. */
    uint32_t (*cost)(void *ctx, uint32_t from, uint32_t to);
    /* For DIRECTORY_DYNAMIC_STAR: of a request on average, if all went by way of this vertex, as far as it knows. */
    uint32_t (*hub_cost)(void *ctx, uint32_t vertex);
};

/* ---- vertex.c ---- */

enum directory_phase {
    DIRECTORY_OUT, /* has not asked to take part */
    DIRECTORY_FROZEN, /* hands nothing on */
    DIRECTORY_INSTALLED, /* and asks for nothing */
    DIRECTORY_LIVE,
};

/* A place in the queue. */
struct directory_turn {
    uint32_t clients; /* that wait for it here */
    uint32_t next; /* whose turn comes after it; 0: nobody's yet */
};

struct directory_vertex {
    uint32_t self, home;
    uint32_t epoch;
    uint32_t parent; /* the link; itself: the queue ends here */
    uint32_t sent_to;
    uint64_t sent_fence;
    uint64_t fence;
    uint32_t late; /* clients that have no turn yet */
    uint8_t phase; /* enum directory_phase */
    uint8_t turn_count;
    bool owns;
    bool held; /* by a client */
    bool
        closed; /* it has said that it does not need the key, and gives nobody the right until it hears more */
    struct directory_turn turns[DIRECTORY_TURNS_MAX]; /* whoever owns has the first one now */
};

static inline enum directory_role directory_role(const struct directory_vertex *vertex)
{
    if (vertex->owns) return DIRECTORY_OWNS;
    return vertex->turn_count > 0 ? DIRECTORY_WAITS : DIRECTORY_IDLE;
}

/* It takes part when its home lets it in, for which it asks when a client comes. */
void directory_vertex_init(struct directory_vertex *vertex, uint32_t self, uint32_t home);
/* One more client wants the right. */
void directory_ask(struct directory_vertex *vertex, const struct directory_settings *settings,
    const struct directory_out *out);
/* One that waits gives up: the one before which `before` others wait here. */
void directory_leave(struct directory_vertex *vertex, uint32_t before);
/* The client that has it is done. */
void directory_release(struct directory_vertex *vertex, const struct directory_settings *settings,
    const struct directory_out *out);
/* False: vertices that keep to the rules do not send this now. Whoever takes messages from other machines asks before
 * each step, which asserts it. */
bool directory_expects(
    const struct directory_vertex *vertex, const struct directory_message *message);
void directory_step(struct directory_vertex *vertex, const struct directory_settings *settings,
    const struct directory_message *message, const struct directory_out *out);

/* ---- home.c ---- */

struct directory_member {
    uint32_t vertex;
    uint8_t role; /* of its STATE, as are the next three */
    uint32_t next, sent_to;
    uint64_t sent_fence;
    bool answered; /* STATE of this epoch */
    bool asked; /* INSTALL or ATTACH was sent, */
    bool done; /* and answered: others may point to it */
    bool queued;
    bool retires; /* it does not need the key */
};

enum directory_home_phase { DIRECTORY_ACTIVE, DIRECTORY_FREEZING, DIRECTORY_INSTALLING };

struct directory_home {
    uint32_t self;
    uint32_t epoch;
    uint32_t end; /* where who comes new begins to ask */
    uint32_t count;
    uint8_t phase; /* enum directory_home_phase */
    bool hurries; /* whoever has not answered is not waited for, unless it is the holder */
    bool retires; /* the key may be forgotten */
    struct directory_member *members; /* the caller's */
};

/* `members` has room for all that are ever added. `epoch`: higher than any that the key had before. */
void directory_home_init(
    struct directory_home *home, uint32_t self, uint32_t epoch, struct directory_member *members);
/* A vertex that is not a member yet. The first one gets the right. */
void directory_home_add(
    struct directory_home *home, uint32_t vertex, const struct directory_out *out);
/* Somebody seems not to answer, be it true or not. */
void directory_home_repair(struct directory_home *home, const struct directory_out *out);
/* Perhaps nobody needs the key any more. If so, there are no members soon. */
void directory_home_retire(struct directory_home *home, const struct directory_out *out);
/* Those who have not answered yet have had their time. */
void directory_home_hurry(struct directory_home *home, const struct directory_out *out);
/* As directory_expects(). */
bool directory_home_expects(
    const struct directory_home *home, const struct directory_message *message);
void directory_home_step(struct directory_home *home, const struct directory_message *message,
    const struct directory_out *out);

#endif
