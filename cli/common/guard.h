#ifndef CLI_COMMON_GUARD_H
#define CLI_COMMON_GUARD_H

#include <stdatomic.h>
#include <stdint.h>

/* Runs a child command that must not outlive a deadline, such as the end of a lease.
 *
 * A separate process, the guard, starts the command. At the deadline it stops the command and all its descendants, even
 * if this process is busy, stopped or killed.
 *
 *     struct guard *guard = guard_new(spare_ns);   then guard_extend() sets the first deadline
 *     guard_start(guard, command)       then threads may be made, which call guard_extend() and guard_end()
 *     guard_wait(guard, &status)        forwards the signals that this process gets */

struct guard;

/* The command gets SIGTERM `spare_ns` before its deadline, a time of clock_now_ns() that guard_extend() sets. NULL: no
 * memory. */
struct guard *guard_new(uint64_t spare_ns);
/* Call before this process has threads, and with the environment that the command shall have. False: errno says why. */
bool guard_start(struct guard *guard, char **command);
/* From any thread: guard_extend() moves the deadline, and guard_end() stops the command now. */
void guard_extend(struct guard *guard, uint64_t ends_ns);
void guard_end(struct guard *guard);
uint64_t guard_ends_ns(const struct guard *guard);
/* Waits until the command has ended, with all its descendants if it was stopped. False: it was stopped at its deadline.
 * Otherwise *status_out is the status from waitpid(). */
bool guard_wait(struct guard *guard, int *status_out);
/* No thread may still use the guard. */
void guard_free(struct guard *guard);

#endif
