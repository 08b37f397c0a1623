#define _GNU_SOURCE
#include <time.h>

#include "base/check.h"
#include "base/progress.h"
#include "base/thread.h"
#include "base/units.h"

/* The watchdog reports for a thread that has delegated and computes, and for no other. ThreadSanitizer checks that the
 * listener's state is never used by both threads at once. */

enum { WHILE_MS = 150 }; /* ten of the watchdog's periods */

static uint64_t reports;

static void count(void *ctx)
{
    (void)ctx;
    reports++;
}

static void compute(void)
{
    uint64_t until_ns = thread_processor_ns() + WHILE_MS * MILLISECOND;
    while (thread_processor_ns() < until_ns) {
    }
}

static void hang(void)
{
    nanosleep(&(struct timespec){.tv_nsec = (long)(WHILE_MS * MILLISECOND)}, NULL);
}

static uint64_t reports_during(void (*work)(void), bool delegates)
{
    reports = 0;
    progress_delegate(delegates);
    work();
    progress_delegate(false);
    return reports;
}

int main(void)
{
    progress_listen(count, NULL);
    ASSERT(reports_during(compute, true) == 0);
    progress_start_watchdog();
    ASSERT(reports_during(compute, false) == 0);
    while (reports_during(compute, true) == 0) { /* a busy machine may starve the watchdog */
    }
    ASSERT(reports_during(hang, true) <= 1); /* for the moment before the hang */
    ASSERT(reports_during(progress_report, true) >= 1);
    progress_stop_watchdog();
    return 0;
}
