#ifndef CLUSTER_REPLICA_HEALTH_H
#define CLUSTER_REPLICA_HEALTH_H

#include <stdbool.h>

/* How a replica's store and its log fit together. Only a replica that is whole may lead; the others vote.
 *
 * Three facts are kept beside this, because each can be true in several of these states:
 * - damage (enum replica_damage): what reads and the scrub have found in data that is otherwise trusted;
 * - vote_suspended: the log may lack entries that this replica had acknowledged;
 * - apply_paused: a snapshot is expected within seconds, and nothing is applied meanwhile. */
enum health {
    HEALTH_WHOLE, /* the log on disk continues the store */
    HEALTH_AWAITING_SNAPSHOT, /* the data is damaged or differs from the others'; the log still takes entries */
    HEALTH_INSTALLING, /* it was too far behind: the store was emptied and is filled with a snapshot */
    HEALTH_REPLACING, /* the same, because its data was not to be trusted */
    HEALTH_EMPTIED, /* such a snapshot was given up half way: the store has a part of it, or nothing */
    HEALTH_AWAITING_LOG, /* the snapshot was older than what had been here: entries bring the rest */
    HEALTH_AWAITING_CHECKPOINT, /* they did: after this checkpoint the log on disk continues the store */
    HEALTH_STATES
};

/* The table of changes: `to` may come directly after `from`. */
bool health_may_follow(enum health from, enum health to);
/* Its data was damaged, differed or was lost half way, and is fetched anew: `faulty` in the status. */
bool health_is_faulty(enum health health);
/* A snapshot is coming in. */
bool health_is_filled(enum health health);
/* The store has a state that the range once had, and what is committed is applied to it. */
bool health_trusts_data(enum health health);
/* A crash costs no entry, because the log on disk continues the store. Else nothing new may be acknowledged. */
bool health_keeps_log(enum health health);

/* What is known to be wrong with data that is trusted. Given up only for a whole copy elsewhere. */
enum replica_damage {
    DAMAGE_NONE,
    DAMAGE_VALUES, /* single values fail their checksum: mend.c */
    DAMAGE_RANGE, /* it differs from the others', or has pages that cannot be read */
};

#endif
