#ifndef SERVER_OBSERVE_VERDICT_H
#define SERVER_OBSERVE_VERDICT_H

#include "server/core/server.h"
#include "server/observe/diagnosis.h"

/* The cluster's health status (*verdict*) that /status, /metrics, INFO and events show. It passes this node's facts to
 * server/observe/diagnosis.h. */

/* Evaluates the status now. */
void verdict_take(struct server *server, struct verdict *verdict_out);

/* Call when the member with this name is being removed. True: the remaining members tolerate no failure, and
 * `sentence_out` has the warning. */
bool verdict_warn_removal(
    struct server *server, const char *name, char sentence_out[VERDICT_NOTE_MAX]);

/* Returns why /health/synced fails on a node that is ready, or NULL. */
const char *verdict_unsynced(struct server *server);

/* The functions below return the state as of the last verdict_take(). */

struct verdict_member {
    bool reachable, leaving;
    /* Data ranges that it leads; its complete and its missing replicas. */
    uint32_t leads, whole, missing;
    int64_t
        state_s; /* for how long it has been reachable, or not; -1: since before this node started */
    int64_t repair_in_s; /* until its replicas move to others; -1: they will not */
};
/* All zero and -1 for a number that is not a member's. */
struct verdict_member verdict_member(const struct server *server, uint16_t number);

/* All that is still to be moved in the cluster, also what has not begun. */
struct verdict_moves {
    uint32_t copies;
    uint64_t bytes_left, rate;
    int64_t eta_s; /* -1: nothing moves at present */
};
struct verdict_moves verdict_moves(const struct server *server);

/* Gets the keys of all buckets in the whole cluster, each once, as of the last two seconds. False: some range's count
 * is unknown. */
bool verdict_cluster_keys(struct server *server, uint64_t *keys_out);

/* Call ten times a second. Notes the times of state changes, and counts keys for the other members. */
void verdict_tick(struct server *server);
void verdict_close(struct server *server);

#endif
