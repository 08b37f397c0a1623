#ifndef BASE_PROGRESS_H
#define BASE_PROGRESS_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* Long loops report that they advance, so that the thread's owner can tell others that it does not hang.
 *
 * The listener may send messages to peers. So code that builds or sends a frame must not report in the middle of it. */

enum { PROGRESS_BYTES = 4 << 20 }; /* bytes copied between two reports */

/* Sets the listener of the calling thread; NULL: none. */
void progress_listen(void (*listener)(void *ctx), void *ctx);
/* Costs about one read of the clock. */
void progress_report(void);

/* Code that cannot report, such as a library's, leaves it to a watchdog thread: that thread calls the listener as long
 * as the owner uses CPU time and has delegated. So between (true) and (false) the owner must touch nothing that the
 * listener does, except through progress_report(). This costs nearly nothing while there is no watchdog. */
void progress_delegate(bool delegates);
/* The calling thread must have a listener, and must not have delegated. Without a free thread nothing is watched. */
void progress_start_watchdog(void);
void progress_stop_watchdog(void);

/* A node's start names what it is doing, for its log and its health probes. `name` is a constant, such as "replaying
 * the WAL". A total of 0 means that the size of the work is unknown. */
typedef void progress_phase_fn(
    void *ctx, const char *name, uint64_t done_bytes, uint64_t total_bytes);
void progress_phase(const char *name, uint64_t done_bytes, uint64_t total_bytes);
/* Sets who gets the phases of the calling thread; NULL: nobody. */
void progress_follow_phases(progress_phase_fn *on_phase, void *ctx);

void progress_copy_large(void *to, const void *from, size_t size);

/* As memcpy(), for a size that a client chooses. With size 0 the pointers may be NULL. `from` may point into `to`. */
static inline void progress_copy(void *to, const void *from, size_t size)
{
    if (size > PROGRESS_BYTES) {
        progress_copy_large(to, from, size);
    } else if (size > 0) {
        memmove(to, from, size);
    }
}

/* Reports for one in 1,024 values of a loop's counter. */
static inline void progress_count(size_t counter)
{
    if (counter % 1024 == 1023) progress_report();
}

#endif
