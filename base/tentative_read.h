#ifndef BASE_TENTATIVE_READ_H
#define BASE_TENTATIVE_READ_H

#include <stdint.h>

/* A read command runs *tentatively* on a follower's replica, or on a thread of a read phase. Code that cannot do its
 * work there gives up. The reply is then dropped, and the command runs again at the leader or on the event loop.
 *
 * During a read phase several threads read the node's state without locks. So a function that changes shared state
 * either asserts !in_read_phase(), or begins with `if (read_phase_gives_up()) return`. */

enum { READ_PHASE_THREADS_MAX = 65 };

struct tentative_read {
    bool is_running, has_given_up;
    uint32_t phase_thread; /* from 1 to READ_PHASE_THREADS_MAX; 0 outside of a read phase */
    int64_t now_ms; /* the time that decides expiry for this read */
};

/* The caller of the command sets this, and zeroes it afterwards. */
extern thread_local struct tentative_read tentative_read __attribute__((tls_model("initial-exec")));

static inline bool in_read_phase(void)
{
    return tentative_read.phase_thread != 0;
}

/* Gives up the running read if it is tentative, and returns whether it is. */
static inline bool tentative_read_gives_up(void)
{
    tentative_read.has_given_up = tentative_read.is_running;
    return tentative_read.is_running;
}

/* Gives up the running read if it is in a read phase, and returns whether it is. */
static inline bool read_phase_gives_up(void)
{
    return in_read_phase() && tentative_read_gives_up();
}

#endif
