#define _GNU_SOURCE
#include "base/thread.h"

#include <sched.h>
#include <signal.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/units.h"

/* Zeroed mutexes and conditions are those of the static initialisers in the C libraries of Linux, and own nothing
 * (tests/base/test_thread.c checks the former). The clock is named at each wait, so it needs no attribute. */

static void *thread_main(void *argument)
{
    struct thread *thread = argument;
    struct thread_config config = thread->config;
    (void)pthread_setname_np(pthread_self(), config.name);
    if (config.nice != 0) (void)setpriority(PRIO_PROCESS, (id_t)syscall(SYS_gettid), config.nice);
    /* process 0 is this thread */
    if (config.idle) (void)sched_setscheduler(0, SCHED_IDLE, &(struct sched_param){0});
    if (config.run != NULL) {
        config.run(config.ctx);
        return NULL;
    }
    thread_lock(thread);
    while (!thread->stop) {
        if (!config.step(config.ctx)) thread_wait(thread);
    }
    thread_unlock(thread);
    return NULL;
}

enum err thread_start(struct thread *thread, struct thread_config config)
{
    ASSERT(!thread->started);
    ASSERT((config.run == NULL) != (config.step == NULL));
    thread->config = config;
    sigset_t all, before;
    sigfillset(&all);
    /* The mask is inherited, so that no signal comes before the thread could block it. */
    if (config.no_signals) pthread_sigmask(SIG_SETMASK, &all, &before);
    thread->started = pthread_create(&thread->id, NULL, thread_main, thread) == 0;
    if (config.no_signals) pthread_sigmask(SIG_SETMASK, &before, NULL);
    return thread->started ? OK : ERR_NOMEM;
}

void thread_ask_stop(struct thread *thread)
{
    thread_lock(thread);
    thread->stop = true;
    thread_wake(thread);
    thread_unlock(thread);
}

void thread_join(struct thread *thread)
{
    if (thread->started) pthread_join(thread->id, NULL);
    thread->started = false;
}

void thread_stop(struct thread *thread)
{
    thread_ask_stop(thread);
    thread_join(thread);
}

void thread_detach(struct thread *thread)
{
    ASSERT(thread->started);
    thread->started = false;
    pthread_detach(thread->id);
}

void thread_wait(struct thread *thread)
{
    pthread_cond_wait(&thread->changed, &thread->lock);
}

static struct timespec deadline_in(uint64_t ns)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    ns += (uint64_t)now.tv_nsec;
    return (struct timespec){
        .tv_sec = now.tv_sec + (time_t)(ns / SECOND), .tv_nsec = (long)(ns % SECOND)};
}

/* Returns false once the deadline has passed. */
static bool wait_until(struct thread *thread, struct timespec deadline)
{
    return pthread_cond_clockwait(&thread->changed, &thread->lock, CLOCK_MONOTONIC, &deadline) == 0;
}

void thread_wait_for(struct thread *thread, uint64_t timeout_ns)
{
    (void)wait_until(thread, deadline_in(timeout_ns));
}

bool thread_rest(struct thread *thread, uint64_t duration_ns)
{
    struct timespec deadline = deadline_in(duration_ns);
    while (!thread->stop && wait_until(thread, deadline)) {
    }
    return !thread->stop;
}

void thread_notify(struct thread *thread, void (*wake)(void *ctx), void *ctx)
{
    if (wake == NULL) return;
    thread_unlock(thread);
    wake(ctx);
    thread_lock(thread);
}

uint64_t thread_processor_ns_of(pthread_t id)
{
    clockid_t clock;
    struct timespec used;
    if (pthread_getcpuclockid(id, &clock) != 0 || clock_gettime(clock, &used) != 0) return 0;
    return (uint64_t)used.tv_sec * 1000000000u + (uint64_t)used.tv_nsec;
}

uint64_t thread_processor_ns(void)
{
    return thread_processor_ns_of(pthread_self());
}
