#ifndef MODULES_LEADERLESS_QUORUM_QUORUM_H
#define MODULES_LEADERLESS_QUORUM_QUORUM_H

#include "modules/leaderless/gossip/record.h"

/* Atomic registers without a leader, after Attiya, Bar-Noy and Dolev (1995) with many writers (Lynch and Shvartsman
 * 1997): one operation at whoever coordinates it. Pure: what is heard goes in, what to do next comes out.
 *
 * An operation first asks replicas for the stamp they have, and then has one stored: a write its own, newer than all it
 * has heard of; a read the newest of these, unless a majority has it already. Majorities are those of the range's
 * configured voters, never of those believed alive, and of both sets while one takes over from another (Lynch and
 * Shvartsman 2002). Replicas answer only who goes by the configuration that they have applied. */

enum { QUORUM_VOTERS_MAX = 7 };

struct quorum_config {
    uint64_t index; /* of the entry that brought it */
    uint16_t voters[QUORUM_VOTERS_MAX], before[QUORUM_VOTERS_MAX];
    uint8_t count, before_count; /* before_count 0: it takes over from nobody */
};
/* Returns a node of either set: the voters, then those before. One that is in both comes twice. */
static inline uint16_t quorum_node(const struct quorum_config *config, int index)
{
    return index < config->count ? config->voters[index] : config->before[index - config->count];
}
/* The node is one of the voters; those before a change do not count. */
bool quorum_votes(const struct quorum_config *config, uint16_t node);

enum quorum_phase { QUORUM_ASKS, QUORUM_STORES, QUORUM_DONE };

struct quorum_member {
    uint16_t node;
    bool heard; /* in this phase */
    struct stamp stamp; /* that it has said, in the first one */
};

struct quorum {
    struct quorum_config config;
    enum quorum_phase phase;
    bool writes;
    struct stamp newest; /* that was heard of; then the one that is stored */
    struct quorum_member members[2 * QUORUM_VOTERS_MAX];
    uint32_t count;
};

/* The operation begins to ask all members. */
void quorum_begin(struct quorum *quorum, const struct quorum_config *config, bool writes);
/* A member has `stamp` (all zero: it knows nothing of the key). True: a majority has answered. Then a write goes on
 * with quorum_store(); a read does so with `newest`, unless it is done. */
bool quorum_on_stamp(struct quorum *quorum, uint16_t node, const struct stamp *stamp);
/* Now all members are to store this one. */
void quorum_store(struct quorum *quorum, const struct stamp *stamp);
/* A member has it, or a newer one, on its disk. True: so has a majority, and the operation is done. */
bool quorum_on_stored(struct quorum *quorum, uint16_t node);
/* Counts the member as heard in this phase, or no longer: one that has started anew may lack what it had. */
void quorum_set_heard(struct quorum *quorum, uint16_t node, bool heard);
/* A majority was heard in this phase. */
bool quorum_has_majority(const struct quorum *quorum);
/* The range has a newer configuration: the phase begins anew, with the newest stamp that was heard of or is stored. */
void quorum_reconfigure(struct quorum *quorum, const struct quorum_config *config);
/* The member has not answered in this phase: it is asked again after a while. */
bool quorum_awaits(const struct quorum *quorum, uint16_t node);

#endif
