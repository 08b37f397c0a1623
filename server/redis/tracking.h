#ifndef SERVER_REDIS_TRACKING_H
#define SERVER_REDIS_TRACKING_H

#include "base/array.h"
#include "exec/call/waiter.h"
#include "server/redis/session.h"

/* CLIENT TRACKING: a client that keeps what it has read is told when that changes, through whichever node. An
 * invalidation never overtakes the reply that it is about, and none is lost: what this node cannot know is all
 * invalid. As in Redis, a key is its name, whatever the bucket. */

enum tracker_flags {
    TRACKER_BCAST = 1,
    TRACKER_OPTIN = 2,
    TRACKER_OPTOUT = 4,
    TRACKER_NOLOOP = 8,
    TRACKER_CACHING = 16, /* CLIENT CACHING was said for the next command */
    TRACKER_BROKEN = 32, /* the connection that it redirects to is gone */
    TRACKER_STARTS = 64, /* it has not been answered yet that it is tracked */
};

struct tracked_prefix {
    struct buffer prefix;
    struct buffer keys; /* that have changed and are not told yet, in RESP */
    uint64_t count, behind; /* of these; the last command that they have to wait for */
};

/* A command whose reply waits. */
struct unreleased {
    uint64_t number;
    ticket_t ticket;
};

/* Hears of changes to the permissions of a tracker's client, or of the client that it redirects to. */
struct tracker_review {
    struct waiter waiter;
    struct tracker *tracker;
};

/* A command that is not answered yet, and whose derived keys are to be tracked. */
struct deriving {
    uint64_t number;
    uint64_t changes; /* that the node had seen when the command was submitted */
};

/* Of a session that is tracked. Its commands are numbered from 1, the one that has made it so. */
struct tracker {
    struct session *session;
    uint32_t flags;
    uint64_t redirect; /* id of the session that is told; 0: its own */
    struct session *target; /* that one, as long as it is there */
    ARRAY(struct tracked_prefix) prefixes;

    /* server/redis/tracking.c's */
    struct list_link link, in_broadcast, in_due;
    struct tracker_review of_client, of_target;
    struct list reads, due;
    size_t due_bytes;
    uint64_t due_since_ns;
    uint64_t taken, answered;
    uint64_t caching; /* the last CLIENT outside a transaction: TRACKER_CACHING outlasts these */
    uint64_t waiting; /* the last command that has had to wait for keys */
    uint64_t last_read; /* but for one that waits long */
    uint64_t all_behind; /* all is invalid, which is told behind this command; 0: it is not */
    RING(struct unreleased) unreleased;
    RING(struct deriving) deriving;
};

/* Returns the session's tracker, a new one if it has none; NULL: no memory. `reads_unseen`: the command at hand
 * is a transaction, whose reads a new one has not noted. */
struct tracker *tracking_start(struct session *session, bool reads_unseen);
/* It has its first prefix now, or another one. False: no memory. */
bool tracking_add_prefix(struct tracker *tracker, struct bytes prefix);
/* Sets `target`, which may be NULL, and has the permissions of both sessions watched. */
void tracking_set_target(struct tracker *tracker, struct session *target);
/* Harmless for one that is not tracked. */
void tracking_stop(struct session *session);
/* The session's op_door.derived(). */
void tracking_derived(struct op_client *client, struct bytes keys);
/* Invalidates the keys that were read first until the table is within its limits. */
void tracking_trim(struct server *server);

/* ---- for a session that has a tracker ---- */

/* In the place of op_submit(). */
bool tracking_submit(struct session *session, uint32_t argc, const struct bytes *argv, size_t size);
/* One of its commands is answered; the reply waits for the ticket. */
void tracking_answered(struct session *session, ticket_t ticket);
/* Its last command has begun to wait for keys. */
void tracking_waits(struct session *session);

/* ---- while server->tracking is there ---- */

/* A command has run on this node, for whomever. */
void tracking_ran(struct server *server, const struct call *call);
/* Tells what has waited for replies; before outputs go out. */
void tracking_turn_end(struct server *server);

#endif
