#ifndef SIM_SPAN_H
#define SIM_SPAN_H

#include <stdbool.h>
#include <stdint.h>

/* The cheapest tree that connects all vertices, found by messages between them (Gallager, Humblet and Spira 1983).
 * Pure: no I/O, no clock, no allocation.
 *
 * Trees grow together: each looks for its cheapest edge that leads out (TEST, ACCEPT, REJECT, REPORT), and joins the
 * one at its other end (CONNECT). Two that have chosen the same edge become a tree of the next level, whose name is
 * that edge (INITIATE). A message that would need to know more than there is yet is put off: it is the caller's to
 * deliver it again behind others.
 *
 * All costs are different, because two edges of the same cost are told apart by a hash with a seed: so different keys
 * get different trees over the same machines. There are at most 5 N log2 N + 2 E messages, and N more at the end.
 *
 * Messages from one to another must arrive once, in order. */

struct span_weight {
    uint32_t cost, hash;
    uint16_t low, high; /* the ends; high 0: no edge, which costs more than all */
};

enum span_edge_state { SPAN_OPEN, SPAN_BRANCH, SPAN_REJECTED };

struct span_edge {
    struct span_weight weight;
    uint16_t to;
    uint8_t state; /* enum span_edge_state */
};

enum span_type {
    SPAN_CONNECT = 1,
    SPAN_INITIATE,
    SPAN_TEST,
    SPAN_ACCEPT,
    SPAN_REJECT,
    SPAN_REPORT,
    SPAN_CHANGE_ROOT,
    SPAN_DONE,
};

struct span_message {
    uint8_t type; /* enum span_type */
    bool finds; /* INITIATE */
    uint16_t from, to;
    uint32_t level;
    struct span_weight weight; /* the tree's name, or the best edge */
};

struct span_out {
    void *ctx;
    void (*send)(void *ctx, const struct span_message *message);
};

struct span {
    uint16_t self; /* not 0 */
    uint16_t count;
    struct span_edge *edges; /* to all others; the caller's */
    uint32_t level;
    struct span_weight tree; /* its name */
    struct span_weight best_weight;
    uint16_t best, tested, parent; /* edges, by place from 1; 0: none */
    uint16_t awaited; /* reports of branches */
    bool awake, finds;
    bool done; /* the tree is there: parent leads to its root */
    bool root;
};

/* `seed`: the key's. edges[].to and .weight.cost are set, the same at both ends; the rest is filled in. */
void span_init(
    struct span *span, uint16_t self, struct span_edge *edges, uint16_t count, uint64_t seed);
/* Any vertex may begin, several too. */
void span_begin(struct span *span, const struct span_out *out);
/* False: put it off, behind what else has come. */
bool span_step(struct span *span, const struct span_message *message, const struct span_out *out);
/* The next vertex on the way to the root; 0: it is the root itself. When done. */
uint16_t span_parent(const struct span *span);

#endif
