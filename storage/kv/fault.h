#ifndef STORAGE_KV_FAULT_H
#define STORAGE_KV_FAULT_H

#include <setjmp.h>
#include <stddef.h>

#include "base/check.h"

/* Reading through a map of a file whose pages may be damaged, cut off or unreadable.
 *
 * A library that trusts such pages may follow a wrong offset or touch what the disk cannot give: the kernel then sends
 * SIGSEGV or SIGBUS. Inside a guarded section that ends the section instead of the process:
 *
 *     struct fault_guard guard;
 *     if (FAULT_CAUGHT(&guard)) return ERR_UNREADABLE;
 *     ... calls that read the map; nothing that holds a lock or calls back ...
 *     fault_guard_end(&guard);
 *
 * Local variables that are used after a fault must not have changed since FAULT_CAUGHT. Sections nest within
 * a thread. A fault outside of any section is a crash, as usual, unless it is in a map of
 * FAULT_FILE: then the process prints a message with file and page and ends with exit code 3. */

#define FAULT_FILE "data.mdb"

/* The compiler's own jump is cheaper than the C library's, but clang lacks it on ARM. */
#if defined(__clang__) && !defined(__x86_64__)
#define FAULT_SETJMP setjmp
#define FAULT_LONGJMP longjmp
#else
#define FAULT_SETJMP(place) __builtin_setjmp((void **)(place))
#define FAULT_LONGJMP(place, value) __builtin_longjmp((void **)(place), value)
#endif

struct fault_guard {
    jmp_buf place;
    struct fault_guard *outer;
    unsigned steps; /* left until it counts as endless */
};

/* Installs the signal handlers, once for the process; signals outside of a section go to the earlier handlers. */
void fault_setup(void);

/* 0 at first; not 0 when a fault has ended the section. A section costs some 2 ns, of the 45 that a walk takes for an
 * entry. */
#define FAULT_CAUGHT(guard) (fault_guard_begin(guard), FAULT_SETJMP((guard)->place))

extern _Thread_local struct fault_guard *fault_innermost;

enum { FAULT_STEPS_MAX = 100000 };

/* Used by FAULT_CAUGHT(). */
static inline void fault_guard_begin(struct fault_guard *guard)
{
    guard->outer = fault_innermost;
    guard->steps = FAULT_STEPS_MAX;
    fault_innermost = guard;
}

/* Ends the section, which must be the innermost one. Not after a fault: that has ended it. */
static inline void fault_guard_end(struct fault_guard *guard)
{
    ASSERT(fault_innermost == guard);
    fault_innermost = guard->outer;
}

/* Ends the innermost section as a fault does: for a library that reports damage by a call that must not return.
 * Outside of any section the process aborts. */
_Noreturn void fault_raise(const char *why);

/* For callbacks from a loop in the library, which damage may have made endless: after FAULT_STEPS_MAX calls the
 * section ends as by a fault. A section that needs more calls fault_steps_anew() from time to time. */
static inline void fault_step(void)
{
    if (fault_innermost != NULL && --fault_innermost->steps == 0) fault_raise("an endless search");
}

/* Starts counting from the beginning. */
static inline void fault_steps_anew(void)
{
    if (fault_innermost != NULL) fault_innermost->steps = FAULT_STEPS_MAX;
}

#endif
