#ifndef CLUSTER_REPLICA_MOVES_H
#define CLUSTER_REPLICA_MOVES_H

#include "base/list.h"
#include "cluster/map/move_settings.h"
#include "cluster/replica/pace.h"
#include "cluster/replica/types.h"

/* Moves: a range's data on its way to a replica that does not have it yet, by the log or as a snapshot. The leader of
 * the range knows them. This file says how far each has come, and holds them back where the operator or the clients
 * want it: catchup.c, feed.c and outgoing.c ask before they send. Range 0 is small, and everybody needs it: it is never
 * held back. Nor, unless the operator says so, is what a range lacks that has fewer live voters than it should. */

struct group;
struct replica_host;
struct raft_append;
struct raft_progress;

/* What the moves of a range have in common. */
struct range_moves {
    struct list all;
    uint64_t thin_ns; /* fewer voters answer than the range should have, since; 0: enough do */
};

struct moves {
    struct move_settings settings;
    struct pace pace;
    struct pace_watch watch; /* of this node's own clients */
    bool told; /* the others know of moves from here; moving.c */
    struct range_moves *ranges; /* by group; NULL: there was nobody to move anything to */
    bool held; /* something waits that may go on later */
    uint64_t looked_ns;
    uint64_t key_bytes, key_ns; /* of a key with its value, about; and when that was found out */
    uint64_t sent_key_bytes; /* the same as snapshots have shown it; 0: none has */
    uint64_t rate, rated_ns,
        rated_bytes; /* of all moves together, as measured; when; `bytes` then */
    uint32_t held_percent; /* of the last moments, in which the limit held all of them back */
    uint64_t finished, bytes; /* since the node was opened */
};

/* The operator's settings have changed. */
void moves_set(struct replica_host *host, const struct move_settings *settings);
/* Looks how far they are, and lets go on what waited for its time; each tick, if there are peers. */
void moves_tick(struct replica_host *host);
void moves_free(struct replica_host *host);

/* The range may take another node in, which will have to be filled. */
bool moves_may_add(const struct group *group);
/* The peer may get a snapshot now. If not, the group is looked at again when it may, or when a place is free. */
bool moves_may_begin(struct group *group, uint16_t to);
/* The next entries, or the next chunk of its snapshot, may go to the peer now. If not, likewise. */
bool moves_may_send(struct group *group, uint16_t to);
bool moves_may_stream(struct group *group, uint16_t to);
/* The peer is a learner that lacks entries from before it was one. It must not vote yet, however few they are. */
bool moves_is_filling(const struct group *group, const struct raft_progress *progress);
/* The operator has paused this move. */
bool moves_is_paused(const struct group *group, uint16_t to);
/* The move waits only because of the rate limit. */
bool moves_is_paced_now(const struct group *group, uint16_t to);
/* Bytes a second that all moves from this node send together, or are expected to; 0: not known. */
uint64_t moves_speed(const struct replica_host *host);
/* The snapshot was stopped so long ago that others shall have its place. */
bool moves_are_shelved(const struct group *group, uint16_t to);
/* `count` entries of the log were sent, or chunk `number` of a snapshot. */
void moves_sent_entries(
    struct group *group, const struct raft_append *append, uint32_t count, size_t bytes);
void moves_sent_chunk(struct group *group, uint16_t to, uint64_t number, size_t bytes);

/* The moves from this node; returns how many there are, and fills in at most `max`, those under way first. */
uint32_t moves_list(const struct replica_host *host, struct node_move *out, uint32_t max);

#endif
