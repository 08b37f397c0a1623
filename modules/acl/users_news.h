#ifndef MODULES_ACL_USERS_NEWS_H
#define MODULES_ACL_USERS_NEWS_H

#include "modules/acl/users.h"

/* How a node comes to go by the newest users. For hosts with users_open().
 *
 * Who has changed a user tells the members in reach, and waits until each says that it has that version. A member that
 * could not be told, because it was not running or stood still, is unsure when it goes on (op_host.users_unsure): it
 * serves nobody until it has the version that the leader of range 0 names. If that one cannot be asked, it goes by the
 * users that it last knew, as a node does that is cut off; one that has never known them goes on refusing. */

/* A member that says nothing for so long is not waited for; a node that has had no turn for half of it is unsure. */
#define USERS_SILENCE_NS UINT64_C(1000000000)

/* Brings the table up to date, and goes on with all below: after users_open(), and in every turn. */
void users_turn(struct op_host *host);
/* Sees whether the node has stood still: for who takes commands in a turn before users_turn(). */
void users_turn_begins(struct op_host *host);
/* The node is not unsure, and that is not only because nobody could be asked. */
bool users_are_confirmed(const struct op_host *host);
extern struct module users_module;

/* Embedded by its owner, who sets the first two. */
struct users_spreading {
    uint64_t version;
    /* From users_turn(). `lagging` 0: all in reach go by the version; else a member that speaks, and still does not. */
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
