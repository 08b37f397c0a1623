#ifndef CLI_TOP_TOP_POLL_H
#define CLI_TOP_TOP_POLL_H

#include "base/list.h"
#include "base/thread.h"
#include "cli/top/top_ask.h"

/* Polls all members for /activity at once, and one for /status, in rounds. Each member has its own thread, so that none
 * waits for another. Nothing here blocks, and no stale reply is returned. */

enum { TOP_ROUND_S = 1 }; /* a member that needs longer is not waited for the next time */

/* Zero-initialised is closed. */
struct top_poll {
    const struct top_line *first;
    int fd; /* readable when a reply has arrived */
    struct list probes; /* the first is for the nodes of --node */
    struct probe *source; /* the first to be asked for /status */
    uint64_t round;
    json_t *status; /* the last one */
    uint64_t status_round;
    double status_s; /* when that came: cli_now_s() */
    char failure[CLIENT_DETAIL_SIZE]; /* why the nodes of --node last gave no status, or "" */
};

/* Takes ownership of `status`, which was fetched through `first`, and borrows `first`. False: no memory. */
bool top_poll_open(struct top_poll *poll, const struct top_line *first, json_t *status);
/* False: some threads still wait for their nodes, and the process has to end by _exit(). */
bool top_poll_close(struct top_poll *poll);

void top_poll_begin_round(struct top_poll *poll);
/* Call if a round has brought no /status: requests it from all members that are not busy. */
void top_poll_ask_others(struct top_poll *poll);
/* Collects the replies that have arrived. True: nothing that is worth waiting for is left of the round. */
bool top_poll_take(struct top_poll *poll);

/* Returns this round's status, borrowed until the next round; NULL: there is none. */
static inline const json_t *top_poll_status(const struct top_poll *poll)
{
    return poll->status_round == poll->round ? poll->status : NULL;
}

struct top_member {
    const json_t *activity; /* as top_poll_status() */
    const char *missing; /* why there is none, to follow the member's name */
    bool fell_silent; /* it has replied in an earlier round, but not in this one */
};
struct top_member top_poll_member(const struct top_poll *poll, const char *name);

#endif
