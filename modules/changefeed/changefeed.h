#ifndef MODULES_CHANGEFEED_CHANGEFEED_H
#define MODULES_CHANGEFEED_CHANGEFEED_H

#include "exec/call/host.h"
#include "modules/changefeed/change.h"

/* A changefeed: the committed changes of the keys with a prefix, for one client and at its pace (docs/WATCH.md).
 *
 * Each change is delivered once, and those of one key in order. With the position of any event, a changefeed on any
 * node resumes exactly after that event. Where that is impossible, the client gets a reset event, never a silent
 * gap. */

struct changefeed;

enum event_kind {
    EVENT_START, /* the first event, unless that is a reset: all writes acknowledged from now on will be seen */
    EVENT_CHANGE, /* a clear covers all ranges: it follows the writes that it removed, and precedes all others */
    EVENT_PROGRESS, /* nothing has changed for a while; the position may be newer */
    EVENT_STALLED, /* instead of progress: some changes are unavailable for now. None is lost */
    EVENT_RESET, /* changes were missed; the feed continues from now, as after a start */
    EVENT_END, /* the bucket was dropped, or the permission revoked; the last event, without a position */
};

/* Borrows its data until the next call, or the node's next event. */
struct changefeed_event {
    enum event_kind kind;
    struct bytes position;
    struct change change;
    uint64_t version; /* the key's version after the change */
    const char *reason; /* a message, for the last three kinds */
};

struct changefeed_request {
    struct op_host *host;
    /* Only keys that this client may read with `command` are reported; NULL: all are. The feed ends when the client
     * loses some of them, and is reset when it gains some. */
    struct op_client *client;
    const struct command *command;
    uint16_t bucket;
    struct bytes prefix;
    struct bytes from; /* a position; empty: now */
    /* Called when changefeed_next() has returned false and now has an event, or when the feed has failed. It runs
     * within the node's events, and must not close the feed. */
    void (*ready)(void *ctx);
    void *ctx;
};

/* Copies what it needs. NULL: *failure_out says why; ANSWER_BAD_CONDITION means that `from` is not a valid position. */
struct changefeed *changefeed_open(
    const struct changefeed_request *request, struct answer_failure *failure_out);
/* Returns the error if the feed could not start, and so will have no event; else NULL. */
const struct answer_failure *changefeed_failure(const struct changefeed *feed);
/* False: there is no event now, and ready() will be called. */
bool changefeed_next(struct changefeed *feed, struct changefeed_event *event_out);
/* Returns the feed's memory: at most one reply of a range, and some bytes for each range. */
size_t changefeed_bytes(const struct changefeed *feed);
/* NULL is allowed. */
void changefeed_close(struct changefeed *feed);

/* "put", "delete" or "clear". */
const char *change_name(const struct change *change);

/* ---- DURAMEN.WATCH (modules/changefeed/commands.c) ---- */

/* Ends the client's DURAMEN.WATCH, if it has one. */
void changefeed_unwatch(struct op_client *client);
/* Call when the client's output has been sent, so that there is space for more events. */
void changefeed_on_sent(struct op_client *client);

#endif
