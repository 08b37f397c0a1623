#ifndef CLUSTER_REPLICA_CATCHUP_INTERNAL_H
#define CLUSTER_REPLICA_CATCHUP_INTERNAL_H

#include "cluster/replica/replica.h"

/* What the files share that bring replicas up to date: catchup.c decides how, feed.c sends the log again, outgoing.c
 * and incoming.c move a range as a snapshot, repair.c gives up what is damaged. Nobody else includes this.
 *
 *   SNAPSHOT_BEGIN  u64 id | range meta            SNAPSHOT_ACK   u64 id | u64 chunks taken | u64 state
 *   SNAPSHOT_CHUNK  u64 id | u64 number | chunk    SNAPSHOT_DONE  u64 id | u64 index | u64 ok
 *   SNAPSHOT_END    u64 id | u64 chunks | u64 whole_from
 *   HASH            u64 index | u64 hash           SNAPSHOT_WANTED u64 least index; REFETCH: empty */

enum {
    WINDOW = 8, /* chunks on their way */
    QUEUE_BYTES = 2 << 20, /* to one peer; beyond that no more is read for it */
    GIVE_UP_MS = 15000, /* without a word about a snapshot */
};

enum ack_state { ACK_GOING, ACK_BUSY, ACK_FAILED };

struct chunk {
    uint64_t number;
    struct buffer bytes;
};

/* outgoing.c: snapshots that are sent */
/* A snapshot that reaches at least `index`, and to where the log still continues it; if none does, a checkpoint is
 * wanted first. True: it is on its way, or will be when there is room. */
bool outgoing_start(struct group *group, uint16_t to, uint64_t index);
void outgoing_on_ack(struct replica_host *host, uint16_t from, const struct message *message);
struct outgoing_state {
    uint64_t index; /* the log has to continue the snapshot from here */
    bool running; /* the peer has accepted it, and it is not paused */
    uint64_t size, left; /* bytes, at most */
    uint64_t progress_ns; /* when the peer last took a chunk, or had nothing to take */
    bool reading; /* the snapshot is open in the store, and so much was read: */
    uint64_t read_keys, read_bytes;
};
/* False: there is no snapshot for that peer. */
bool outgoing_state(
    const struct replica_host *host, uint16_t range, uint16_t to, struct outgoing_state *state_out);
void outgoing_on_done(struct replica_host *host, uint16_t from, const struct message *message);
/* The peer asks for one. */
void outgoing_on_wanted(struct replica_host *host, uint16_t from, const struct message *message);
/* Sends what there is room for; each turn. */
void outgoing_turn(struct replica_host *host);
/* Sends again what may be lost, and gives up what does not move; each tick. */
void outgoing_tick(struct replica_host *host);
void outgoing_free_all(struct replica_host *host);

/* incoming.c: snapshots that are taken, and data that is given up */
void incoming_on_begin(struct replica_host *host, uint16_t from, const struct message *message);
void incoming_on_chunk(struct replica_host *host, uint16_t from, const struct message *message);
void incoming_on_end(struct replica_host *host, uint16_t from, const struct message *message);
/* Gives the stores what has come; each turn. */
void incoming_turn(struct replica_host *host);
/* Time passes for a replica that waits for a snapshot, for more of it, or for what has to follow it. */
void incoming_tick(struct group *group);
/* The range's install is closed, whatever it has done: at the end of the process. */
void incoming_free(struct group *group);

/* feed.c: the log, read once a peer for all ranges */
/* The peer needs entries of this range that are in the log. */
void feed_want(struct group *group, uint16_t peer);
void feeds_turn(struct replica_host *host);
/* The log has to keep what comes after this for them; UINT64_MAX: nothing. */
lsn_t feeds_keep_after(const struct replica_host *host);
void feeds_free(struct replica_host *host);

/* repair.c: replicas that are damaged or differ */
/* If its data is damaged: looks for a whole copy elsewhere, and fetches that. */
void repair_tick(struct group *group);
/* A replica tells its rolling hash. */
void repair_on_hash(struct replica_host *host, uint16_t from, const struct message *message);

#endif
