#ifndef CLI_COMMON_GUARD_H
#define CLI_COMMON_GUARD_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* A command that must not run longer than something lasts that is known here.
 *
 * A process of its own, the guard, starts the command and stands between the two: it stops the command, and all that
 * this has started, when the time is over, however this process is doing then: busy, stopped, or killed.
 *
 *     struct guard *guard = guard_new(spare_ns);   then guard_extend() sets the first deadline
 *     guard_start(guard, command)       then threads may be made, which call guard_extend() and guard_end()
 *     guard_wait(guard, &status)        passes on what signals this process gets */

struct guard;

/* The command gets SIGTERM `spare_ns` before its deadline, a time of clock_now_ns() that guard_extend() sets. NULL: no
 * memory. */
struct guard *guard_new(uint64_t spare_ns);
/* Before this process has threads, and with the environment that the command shall have. False: errno says why. */
bool guard_start(struct guard *guard, char **command);
/* From any thread: it may run until then; it must stop now. */
void guard_extend(struct guard *guard, uint64_t ends_ns);
void guard_end(struct guard *guard);
uint64_t guard_ends_ns(const struct guard *guard);
/* Waits until the command has ended, and all of it if it did not end by itself. False: it was stopped, as its time was
 * over. Else the status that waitpid() gives. */
bool guard_wait(struct guard *guard, int *status_out);
/* Nothing may use it any more. */
void guard_free(struct guard *guard);

#endif
