#ifndef SERVER_REDIS_TRACKING_H
#define SERVER_REDIS_TRACKING_H

#include "base/array.h"
#include "exec/call/waiter.h"
#include "server/redis/session.h"

/* CLIENT TRACKING: a client that caches what it has read gets an invalidation when that changes, through any node. An
 * invalidation never overtakes the reply that it is about, and none is lost: if this node cannot know what has changed,
 * it invalidates everything. As in Redis, keys are tracked by name, whatever the bucket. */

enum tracker_flags {
    TRACKER_BCAST = 1,
    TRACKER_OPTIN = 2,
    TRACKER_OPTOUT = 4,
    TRACKER_NOLOOP = 8,
    TRACKER_CACHING = 16, /* CLIENT CACHING was sent for the next command */
    TRACKER_BROKEN = 32, /* the REDIRECT target has disconnected */
    TRACKER_STARTS = 64, /* the command that enables tracking has no reply yet */
};

struct tracked_prefix {
    struct buffer prefix;
    struct buffer keys; /* changed keys that are not sent yet, in RESP */
    uint64_t count, behind; /* their number; the last command that they must wait for */
};

/* A command whose reply is held until its ticket is done. */
struct unreleased {
    uint64_t number;
    ticket_t ticket;
};

/* Observes changes to the permissions of a tracker's client, or of the client that it redirects to. */
struct tracker_review {
    struct waiter waiter;
    struct tracker *tracker;
};

/* A command without a reply yet, whose derived keys are to be tracked. */
struct deriving {
    uint64_t number;
    uint64_t changes; /* changes that the node had seen when the command was submitted */
};

/* The state of a tracked session. Its commands are numbered from 1, which is the one that enabled tracking. */
struct tracker {
    struct session *session;
    uint32_t flags;
    uint64_t redirect; /* id of the session that gets the invalidations; 0: this one */
    struct session *target; /* that session, while it is connected */
    ARRAY(struct tracked_prefix) prefixes;

    /* private to server/redis/tracking.c */
    struct list_link link, in_broadcast, in_due;
    struct tracker_review of_client, of_target;
    struct list reads, due;
    size_t due_bytes;
    uint64_t due_since_ns;
    uint64_t taken, answered;
    /* The last CLIENT command outside MULTI; these do not reset TRACKER_CACHING. */
    uint64_t caching;
    uint64_t waiting; /* the last command that has blocked on keys */
    uint64_t last_read; /* the last reading command, except one that blocks */
    uint64_t all_behind; /* invalidate all keys after this command's reply; 0: no need */
    RING(struct unreleased) unreleased;
    RING(struct deriving) deriving;
};

/* Returns the session's tracker, a new one if it has none; NULL: no memory. `reads_unseen`: the current command is a
 * transaction, whose reads a new tracker has not noted. */
struct tracker *tracking_start(struct session *session, bool reads_unseen);
/* Adds a BCAST prefix. False: no memory. */
bool tracking_add_prefix(struct tracker *tracker, struct bytes prefix);
/* Sets `target`, which may be NULL, and has the permissions of both sessions watched. */
void tracking_set_target(struct tracker *tracker, struct session *target);
/* Does nothing for a session that is not tracked. */
void tracking_stop(struct session *session);
/* The session's op_door.derived(). */
void tracking_derived(struct op_client *client, struct bytes keys);
/* Invalidates the keys that were read first until the table is within its limits. */
void tracking_trim(struct server *server);

/* ---- for a session that has a tracker ---- */

/* Call instead of op_submit(). */
bool tracking_submit(struct session *session, uint32_t argc, const struct bytes *argv, size_t size);
/* Call when one of the session's commands has its reply, which waits for the ticket. */
void tracking_answered(struct session *session, ticket_t ticket);
/* Call when the session's last command has blocked on keys. */
void tracking_waits(struct session *session);

/* ---- while server->tracking is not NULL ---- */

/* Call when a command has run on this node, for a client of any node. */
void tracking_ran(struct server *server, const struct call *call);
/* Sends the invalidations that have waited for replies. Call it before output is flushed. */
void tracking_turn_end(struct server *server);

#endif
