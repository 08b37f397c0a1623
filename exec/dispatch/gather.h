#ifndef EXEC_DISPATCH_GATHER_H
#define EXEC_DISPATCH_GATHER_H

#include "exec/call/call.h"

/* A command whose keys are in several ranges (COMMAND_SPREADS), cut into a command for each range, and their answers
 * put together again: MGET's values in the order of its keys, counts as their sum, MSET's OK if all say so. Each part
 * is atomic, the whole is not. */

struct gather;

/* Every key has the arguments that belong to it, as the value in MSET. Only such a command can be cut. */
bool gather_is_complete(const struct call *call);
/* The parts of the call's command, one for each range that has some of its keys; for free(). NULL: no memory. */
struct gather *gather_new(const struct call *call);
uint32_t gather_parts(const struct gather *gather);
uint16_t gather_range(const struct gather *gather, uint32_t part);
/* Appends the arguments of a part as forward_put_arguments() does. `call` is that of gather_new(). */
void gather_put_arguments(
    const struct gather *gather, uint32_t part, const struct call *call, struct buffer *out);
/* Answers the whole: `answers` has one for each part, in the form of the call's. An error of a part is one of the
 * whole; if other parts have been written, the client is told that. Consumes the `answers`. */
void gather_answer(const struct gather *gather, struct bytes *answers, struct call *call);

#endif
