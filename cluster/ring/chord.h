#ifndef CLUSTER_RING_CHORD_H
#define CLUSTER_RING_CHORD_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

/* One node's part of a Chord ring (Stoica and others 2001), maintained as Zave corrected it (2017): who is asked for
 * a key if no node knows all others. Pure: no I/O, no clock, no allocation.
 *
 * Keys and nodes are points on a circle of 64-bit identifiers. A key's owner is the first node at or after it. A node
 * keeps O(log N) entries: its next CHORD_SUCCESSORS successors, its predecessor, and fingers to the owners of the
 * points 1/2, 1/4, 1/8 ... of the circle ahead, as far as the successors do not cover them.
 *
 * A lookup goes from node to node, at each to the last entry before the key; the owner answers the node that asked
 * directly. Every node on the way tells the one before that it lives, and who did not is not taken the next time:
 * whoever asked tries again, by another first step. A lookup passes at most CHORD_HOPS_MAX nodes.
 *
 * What keeps the ring whole (Zave's invariant, checked by sim/sim_chord_monitor.c): every member has a live successor
 * in its list, and more than CHORD_SUCCESSORS members are left out by nobody's list. So a successor is only taken
 * over together with its list, and only from its own answer; a predecessor is only replaced by a node between, or
 * when it is dead.
 *
 * The ring says whom to ask. It never decides who has a key's data: that is the leader of the key's range.
 *
 * Each call takes the time in milliseconds, of a clock that never goes back and does not run while this process does
 * not, and writes what is to be sent into *out, which is the caller's and may serve many nodes. Messages may be lost,
 * late, or come twice. */

enum {
    CHORD_SUCCESSORS = 8,
    CHORD_FINGERS = 40,
    CHORD_HOPS_MAX = 32,
    CHORD_MESSAGES_MAX = 6, /* out of one call */
};

struct chord_settings {
    uint32_t answer_ms; /* a node that has not answered for so long is taken for dead */
    uint32_t
        busy_ms; /* neighbours and one finger are looked at this often while something changes, */
    uint32_t idle_ms; /* and ever more seldom, down to this, while nothing does */
};

/* 100, 1000 and 10000 ms: for nodes that are also told when a connection breaks (chord_lost()). */
struct chord_settings chord_settings_default(void);

enum chord_type {
    CHORD_FIND = 1, /* who owns the key? passed on until the owner has it */
    CHORD_HEARD, /* to the one that passed it on: I live */
    CHORD_FOUND, /* from the owner to the node that asked */
    CHORD_ASK, /* who are your neighbours? */
    CHORD_NEIGHBOURS, /* nodes: the predecessor (0: none), then the successors */
    CHORD_NOTIFY, /* I may be your predecessor */
    CHORD_LEAVE, /* I go; nodes: as in NEIGHBOURS */
};

enum chord_purpose { CHORD_FOR_CLIENT, CHORD_FOR_JOIN, CHORD_FOR_FINGER };

struct chord_message {
    uint8_t type; /* enum chord_type */
    uint8_t purpose; /* FIND, FOUND: enum chord_purpose */
    bool last; /* FIND: the sender takes the receiver for the owner */
    uint8_t count; /* of nodes */
    uint32_t from, to;
    uint32_t origin; /* FIND: who asked */
    uint32_t request; /* FIND, FOUND: as the one who asked counts */
    uint64_t key; /* FIND, FOUND */
    uint64_t value; /* FOUND: what the owner's driver says of the key; the core does not read it */
    uint32_t
        nodes[CHORD_HOPS_MAX]; /* FIND, FOUND: who was asked, in order; the last is the owner */
};

struct chord_output {
    uint32_t count;
    struct chord_message messages[CHORD_MESSAGES_MAX];
    bool found; /* a lookup for a client of this node has its answer: */
    struct chord_message answer; /* `from` is the owner, `count` the hops */
};

struct chord_entry {
    uint64_t id;
    uint32_t node; /* 0: none */
    uint32_t asked_ms; /* since when it owes a sign of life; 0: it does not */
};

struct chord {
    const struct chord_settings *settings;
    uint64_t id;
    uint32_t node;
    uint32_t contact; /* while joining */
    bool joined, left;
    bool built; /* the fingers have been looked up once */
    uint8_t unheard; /* ticks since the predecessor was last heard */
    uint8_t successor_count;
    uint8_t finger_count; /* those that the successors do not cover; some may be empty */
    uint8_t finger_at; /* looked at next */
    uint32_t period_ms;
    uint64_t next_ms; /* when chord_tick() has something to do */
    struct chord_entry predecessor;
    struct chord_entry candidate; /* takes its place if it does not answer */
    struct chord_entry successors[CHORD_SUCCESSORS]; /* in order, without this node */
    struct chord_entry fingers[CHORD_FINGERS]; /* [i]: the owner of id + 2^(63 - i) */
};

/* Identifiers. A key's has its hash slot on top, so that a range of slots is an arc, and the hash of bucket and key
 * below; a node's is the hash of its number. */
uint64_t chord_key_id(uint16_t slot, uint16_t bucket, struct bytes key);
uint64_t chord_node_id(uint32_t node);

/* A ring of one node. `node` is not 0; *settings outlives the ring. */
void chord_init(
    struct chord *chord, uint32_t node, const struct chord_settings *settings, uint64_t now_ms);
/* Joins the ring that `contact` is in; until then this node owns nothing and answers nobody. Again and again, in
 * chord_tick(), until it worked; call it with another contact if that one is gone. */
void chord_join(struct chord *chord, uint32_t contact, uint64_t now_ms, struct chord_output *out);
/* Somebody has said that this node exists: it is asked if it would be the next successor. So nodes that all know of
 * each other form one ring, from whatever they had. */
void chord_meet(struct chord *chord, uint32_t node, uint64_t now_ms, struct chord_output *out);
/* The node is gone: its connection broke, or it is no member any more. */
void chord_lost(struct chord *chord, uint32_t node, uint64_t now_ms);
/* Tells the neighbours; this node takes no part any more. */
void chord_leave(struct chord *chord, struct chord_output *out);

/* A message from another node, which the transport has authenticated as message->from. */
void chord_step(struct chord *chord, const struct chord_message *message, uint64_t now_ms,
    struct chord_output *out);
/* Upkeep, from next_ms on; earlier calls do nothing. */
void chord_tick(struct chord *chord, uint64_t now_ms, struct chord_output *out);
/* Asks for the key's owner; the answer comes in out->answer of this or a later call, or never. The caller asks again
 * after a while, with `attempt` one higher, which begins another way. */
void chord_find(struct chord *chord, uint64_t key, uint32_t request, uint32_t attempt,
    uint64_t now_ms, struct chord_output *out);

#endif
