#ifndef BASE_THREAD_H
#define BASE_THREAD_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

/* A thread, with the lock of what it shares with its owner, one condition and a stop flag.
 *
 * Zero-initialised is valid: no thread runs, and lock and condition work. So work that may be done without a thread
 * takes the same lock, and several threads can share the lock of one struct. Nothing has to be released after the join.
 *
 *     static bool step(void *ctx)             // under the lock
 *     {
 *         if (nothing is queued) return false;
 *         take it; thread_unlock(); work; thread_lock(); publish the result;
 *         return true;
 *     }
 *     TRY(thread_start(&x->thread, (struct thread_config){.name = "x", .step = step, .ctx = x}));
 *     thread_lock(&x->thread); queue something; thread_wake(&x->thread); thread_unlock(&x->thread);
 *     thread_stop(&x->thread);
 */

struct thread_config {
    const char *name; /* as top and debuggers show it: at most 15 bytes; borrowed until the end */
    /* Exactly one of these. `run` is called once, without the lock. `step` is called under the lock, again and again
     * until the stop. It may release the lock meanwhile and return true; or it keeps the lock, finds nothing to do and
     * returns false: then the thread sleeps until thread_wake(). */
    void (*run)(void *ctx);
    bool (*step)(void *ctx);
    void *ctx;
    /* As nice(2): 19 takes next to nothing from busy others, -10 takes from them (needs CAP_SYS_NICE); 0 keeps the
     * starter's. Without the right to change it, it stays as it is. A thread that runs keeps its processor for some
     * milliseconds, whoever else wakes up. */
    int nice;
    /* For work that can wait (SCHED_IDLE): leaves its processor at once to whoever wakes up, and gets nearly nothing
     * while others want to run. Not for a thread that holds a lock for long. */
    bool idle;
    /* Blocks all signals, else those that the starter blocks. Not for a thread that must survive SIGBUS. */
    bool no_signals;
};

struct thread {
    pthread_mutex_t lock;
    pthread_cond_t changed;
    atomic_bool stop; /* set under the lock; may be read without */
    bool started; /* and neither joined nor detached; the owner's */
    pthread_t id;
    struct thread_config config;
};

/* Starts the thread; none may be started. ERR_NOMEM: the system gives none. */
enum err thread_start(struct thread *thread, struct thread_config config) MUST_CHECK;
/* Sets `stop` and wakes all waiters. Takes the lock. */
void thread_ask_stop(struct thread *thread);
/* Waits for the end of the thread, if one is started. */
void thread_join(struct thread *thread);
/* Both of these. */
void thread_stop(struct thread *thread);
/* Gives up the join. The struct must live until `run` is called, which may free it. */
void thread_detach(struct thread *thread);

static inline void thread_lock(struct thread *thread)
{
    pthread_mutex_lock(&thread->lock);
}

static inline void thread_unlock(struct thread *thread)
{
    pthread_mutex_unlock(&thread->lock);
}

/* Wakes all waiters, after a change that was made under the lock. */
static inline void thread_wake(struct thread *thread)
{
    pthread_cond_broadcast(&thread->changed);
}

/* The following are called under the lock, and release it meanwhile. Times are of the monotonic clock. */

/* Both wait for thread_wake(), the second for at most `timeout_ns`. They may return for no reason. */
void thread_wait(struct thread *thread);
void thread_wait_for(struct thread *thread, uint64_t timeout_ns);
/* Sleeps for `duration_ns`; only a stop ends it sooner. Returns false after a stop. */
bool thread_rest(struct thread *thread, uint64_t duration_ns);
/* Calls the owner's `wake`, unless that is NULL. */
void thread_notify(struct thread *thread, void (*wake)(void *ctx), void *ctx);

/* The processor time that the calling thread has used. */
uint64_t thread_processor_ns(void);
/* The CPU time that a running thread has used; 0 if the kernel does not say. */
uint64_t thread_processor_ns_of(pthread_t id);

#endif
