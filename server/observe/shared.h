#ifndef SERVER_OBSERVE_SHARED_H
#define SERVER_OBSERVE_SHARED_H

#include "exec/call/module.h"
#include "server/core/server.h"

/* What the members tell each other so that each describes the same Redis: the settings that act where a command runs,
 * the counts of expiry and eviction, and pauses of expiry. Nothing is stored. All need LEVEL_ONE_REDIS. */

/* Returns whether CONFIG SET changes the setting of that name on all members. */
bool shared_has_setting(const char *name);
/* CONFIG SET has written this field of the server. Returns whether its setting applies to all members, which are then
 * told. */
bool shared_note_setting(struct server *server, const void *field);
/* Replies OK when all live members have this node's settings, or after a second. */
void shared_reply_ok(struct call *call);

enum shared_count {
    SHARED_EXPIRED_KEYS,
    SHARED_EXPIRED_FIELDS,
    SHARED_EVICTED_KEYS,
    SHARED_COUNTS
};

/* Returns the count of the whole cluster since this node started, or since shared_reset_counts(). */
uint64_t shared_count(const struct server *server, enum shared_count which);
void shared_reset_counts(struct server *server);
/* Call when CLIENT PAUSE or UNPAUSE has changed server->pause. No member removes expired keys during the pause. The
 * clients of other nodes go on writing, so in a cluster that ends after a minute. */
void shared_hold_expiry(struct server *server);

/* The types of messages from this one on belong to server/observe/activity_poll.c. */
enum { SHARED_ACTIVITY = 16 };
/* Sends a message to each other member that is alive, and returns their number. */
uint32_t shared_tell_others(struct server *server, struct bytes message);

extern struct module shared_module;
void shared_close(struct server *server);

#endif
