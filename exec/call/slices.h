#ifndef EXEC_CALL_SLICES_H
#define EXEC_CALL_SLICES_H

#include "exec/call/waiter.h"

/* A command of very many arguments that need not be atomic, as WATCH and SUBSCRIBE, takes a slice of them in each turn
 * while its client is blocked. This is the copy of its arguments. */

enum { SLICE_ARGUMENTS = 256, SLICE_BYTES = 64 << 10 }; /* a tenth of a millisecond or two */

/* Zero-initialised it has none. */
struct slices {
    struct bytes *argv; /* without the command's name */
    uint32_t count, taken;
    size_t bytes; /* of memory */
};

/* Its client can wait; within a transaction or a script nobody can. */
static inline bool slices_possible(const struct call *call)
{
    return !call->in_exec && !call->in_script && call->client->door != NULL;
}

static inline bool slices_wanted(const struct call *call)
{
    return call->argc > 1 + SLICE_ARGUMENTS && slices_possible(call);
}

/* False: no memory, or none that the client may have. */
bool slices_init(struct slices *slices, const struct call *call);
void slices_deinit(struct slices *slices);
/* Returns how many the next slice has, from *argv_out on; 0: all are taken. */
uint32_t slices_next(struct slices *slices, const struct bytes **argv_out);

static inline bool slices_done(const struct slices *slices)
{
    return slices->taken == slices->count;
}

/* Has kind->wake() called in the next turn, which is to come at once. */
static inline void slices_go_on(struct waiter *waiter)
{
    waiter_sleep(waiter, 0, AWAITS_NOTHING);
    waiter->host->wake(waiter->host->ctx);
}

#endif
