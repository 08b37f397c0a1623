#ifndef MODULES_CHANGEFEED_CHANGEFEED_H
#define MODULES_CHANGEFEED_CHANGEFEED_H

#include "exec/call/host.h"
#include "modules/changefeed/change.h"

/* A changefeed: the committed changes of the keys with a prefix, for one client and at its pace (docs/WATCH.md).
 *
 * Each change is an event once, and those of a key in their order. The position behind any event opens a changefeed on
 * any node that goes on exactly there. Where that cannot be kept, the event is a reset: never a gap. */

struct changefeed;

enum event_kind {
    EVENT_START, /* the first, unless that is a reset: all that is acknowledged from now on will be seen */
    EVENT_CHANGE, /* a clear is for all ranges: behind all that it has removed, before all that it has not */
    EVENT_PROGRESS, /* nothing has changed for a while; the position may be newer */
    EVENT_STALLED, /* in its place: some changes cannot be learnt of at the moment. None is lost by that */
    EVENT_RESET, /* changes were missed. It goes on from now, as after a start */
    EVENT_END, /* the bucket is gone, or the right to watch it; the last, and without a position */
};

/* It borrows until the next call, or the node's next event. */
struct changefeed_event {
    enum event_kind kind;
    struct bytes position;
    struct change change;
    uint64_t version; /* that the change has given its key */
    const char *reason; /* of the last three kinds: a sentence */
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
    /* changefeed_next() has said false, and now it would not; or it has failed. From the node's events: it must not be
     * closed in this call. */
    void (*ready)(void *ctx);
    void *ctx;
};

/* NULL, and *failure_out says why; ANSWER_BAD_CONDITION: `from` is no position. Copies what it needs. */
struct changefeed *changefeed_open(
    const struct changefeed_request *request, struct answer_failure *failure_out);
/* Not NULL: it could not begin, and there will be no event. */
const struct answer_failure *changefeed_failure(const struct changefeed *feed);
/* False: none now; ready() follows. */
bool changefeed_next(struct changefeed *feed, struct changefeed_event *event_out);
/* Its memory: one reply of a range at most, and some bytes for each range. */
size_t changefeed_bytes(const struct changefeed *feed);
/* NULL is allowed. */
void changefeed_close(struct changefeed *feed);

/* "put", "delete" or "clear". */
const char *change_name(const struct change *change);

/* ---- DURAMEN.WATCH (modules/changefeed/commands.c) ---- */

/* Ends the client's DURAMEN.WATCH, if it has one. */
void changefeed_unwatch(struct op_client *client);
/* The client's output has been sent, so there is room for more events. */
void changefeed_on_sent(struct op_client *client);

#endif
