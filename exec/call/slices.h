#ifndef EXEC_CALL_SLICES_H
#define EXEC_CALL_SLICES_H

#include "exec/call/waiter.h"

/* A command with very many arguments that need not be atomic, such as WATCH or SUBSCRIBE, processes a slice of them in
 * each turn while its client is blocked. struct slices is the copy of its arguments. */

enum { SLICE_ARGUMENTS = 256, SLICE_BYTES = 64 << 10 }; /* 0.1 to 0.2 ms of work */

/* A zeroed struct has no arguments. */
struct slices {
    struct bytes *argv; /* without the command's name */
    uint32_t count, taken;
    size_t bytes; /* allocated memory */
};

/* Returns whether the client can be blocked. In a transaction or a script it cannot. */
static inline bool slices_possible(const struct call *call)
{
    return !call->in_exec && !call->in_script && call->client->door != NULL;
}

static inline bool slices_wanted(const struct call *call)
{
    return call->argc > 1 + SLICE_ARGUMENTS && slices_possible(call);
}

/* False: out of memory, or the client would exceed its memory limit. */
bool slices_init(struct slices *slices, const struct call *call);
void slices_deinit(struct slices *slices);
/* Returns the number of arguments in the next slice, which begins at *argv_out. 0: none are left. */
uint32_t slices_next(struct slices *slices, const struct bytes **argv_out);

static inline bool slices_done(const struct slices *slices)
{
    return slices->taken == slices->count;
}

/* Schedules kind->wake() for the next turn, and wakes the loop so that this turn starts at once. */
static inline void slices_go_on(struct waiter *waiter)
{
    waiter_sleep(waiter, 0, AWAITS_NOTHING);
    waiter->host->wake(waiter->host->ctx);
}

#endif
