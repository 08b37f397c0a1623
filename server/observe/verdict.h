#ifndef SERVER_OBSERVE_VERDICT_H
#define SERVER_OBSERVE_VERDICT_H

#include "server/core/server.h"
#include "server/observe/diagnosis.h"

/* The one verdict on the cluster that /status, /metrics, INFO and events show: this node's facts, given to
 * server/observe/diagnosis.h. */

/* Judges now. */
void verdict_take(struct server *server, struct verdict *verdict_out);

/* The member with this name is being removed. True: those that stay survive no failure, and the sentence says so. */
bool verdict_warn_removal(
    struct server *server, const char *name, char sentence_out[VERDICT_NOTE_MAX]);

/* The rest is as of the last verdict_take(). */

struct verdict_member {
    bool reachable, leaving;
    uint32_t leads, whole, missing; /* data ranges and their copies */
    int64_t
        state_s; /* for how long it has been reachable, or not; -1: since before this node started */
    int64_t repair_in_s; /* until others get its copies; -1: they will not */
};
/* All zero and -1 for a number that is no member's. */
struct verdict_member verdict_member(const struct server *server, uint16_t number);

/* All that is still to be moved in the cluster, also what has not begun. */
struct verdict_moves {
    uint32_t copies;
    uint64_t bytes_left, rate;
    int64_t eta_s; /* -1: nothing moves at present */
};
struct verdict_moves verdict_moves(const struct server *server);

/* Keys of all buckets in the whole cluster, each once, as of the last two seconds. False: not known of some range. */
bool verdict_cluster_keys(struct server *server, uint64_t *keys_out);

/* Ten times a second: notes since when things are as they are, and counts keys for the other members. */
void verdict_tick(struct server *server);
void verdict_close(struct server *server);

#endif
