#ifndef MODULES_ACL_USERS_NEWS_H
#define MODULES_ACL_USERS_NEWS_H

#include "modules/acl/users.h"

/* How changes of users propagate to all nodes. For hosts with users_open().
 *
 * The node that has changed a user notifies the reachable members, and waits until each acknowledges that version. A
 * member that may have missed this, because it was down or stalled, is unsure when it continues (op_host.users_unsure):
 * it serves no client until it has the version that the leader of range 0 names. If that leader is unreachable, the
 * member uses the users that it last knew, as a partitioned node does. A member that has never known them keeps
 * refusing. */

/* A member that is silent for so long is not waited for. A node that has had no turn for half of it is unsure. */
#define USERS_SILENCE_NS UINT64_C(1000000000)

/* Updates the table of users, and advances the work below. Call it after users_open(), and in every turn. */
void users_turn(struct op_host *host);
/* Checks whether the node has stalled. Call it before taking commands earlier in a turn than users_turn(). */
void users_turn_begins(struct op_host *host);
/* Returns whether the node's users are confirmed as current, and not merely used because no peer was reachable. */
bool users_are_confirmed(const struct op_host *host);
extern struct module users_module;

/* Embedded in its owner, which sets the first two fields. */
struct users_spreading {
    uint64_t version;
    /* Called from users_turn(). `lagging` is 0 if all reachable members use the version, or else a member that responds
     * but still does not. */
    void (*done)(struct users_spreading *spreading, uint16_t lagging);
    struct list_link link;
    uint64_t began_ns;
};
enum err users_spread(struct op_host *host, struct users_spreading *spreading) MUST_CHECK;
static inline void users_spread_cancel(struct users_spreading *spreading)
{
    list_remove(&spreading->link);
}

#endif
