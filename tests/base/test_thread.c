#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/io.h"
#include "base/thread.h"

static const uint64_t HOUR_NS = UINT64_C(3600000000000);

struct worker {
    struct thread thread;
    int queued, done, notified;
    char name[16];
    int nice, policy;
    bool blocks_signals;
};

static void on_wake(void *ctx)
{
    struct worker *worker = ctx;
    thread_lock(&worker->thread); /* would never return under the lock */
    worker->notified++;
    thread_wake(&worker->thread);
    thread_unlock(&worker->thread);
}

static bool take_one(void *ctx)
{
    struct worker *worker = ctx;
    if (worker->done == worker->queued) return false;
    worker->done++;
    thread_notify(&worker->thread, NULL, NULL);
    thread_notify(&worker->thread, on_wake, worker);
    return true;
}

static bool rest_long(void *ctx)
{
    struct worker *worker = ctx;
    worker->done++;
    thread_wake(&worker->thread);
    worker->notified += thread_rest(&worker->thread, HOUR_NS);
    return true;
}

static void look_at_self(void *ctx)
{
    struct worker *worker = ctx;
    sigset_t mask;
    pthread_sigmask(SIG_SETMASK, NULL, &mask);
    worker->blocks_signals = sigismember(&mask, SIGUSR1) == 1;
    pthread_getname_np(pthread_self(), worker->name, sizeof worker->name);
    worker->nice = getpriority(PRIO_PROCESS, (id_t)gettid());
    worker->policy = sched_getscheduler(0);
}

Test(thread, zero_is_what_the_initialisers_make)
{
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
    static const unsigned char zeros[sizeof lock + sizeof changed];
    cr_assert_arr_eq(&lock, zeros, sizeof lock);
    cr_assert_arr_eq(&changed, zeros, sizeof changed);
}

Test(thread, no_wake_is_lost, .timeout = 60)
{
    struct worker worker = {0};
    struct thread_config config = {.name = "worker", .step = take_one, .ctx = &worker};
    cr_assert_eq(thread_start(&worker.thread, config), OK);
    for (int i = 1; i <= 100; i++) {
        thread_lock(&worker.thread);
        worker.queued++;
        thread_wake(&worker.thread);
        while (worker.notified < i)
            thread_wait(&worker.thread);
        thread_unlock(&worker.thread);
    }
    thread_stop(&worker.thread);
    cr_assert_not(worker.thread.started);
    cr_assert_eq(worker.done, 100);
}

Test(thread, only_a_stop_ends_a_rest, .timeout = 60)
{
    struct worker worker = {0};
    struct thread_config config = {.name = "worker", .step = rest_long, .ctx = &worker};
    cr_assert_eq(thread_start(&worker.thread, config), OK);
    thread_lock(&worker.thread);
    while (worker.done == 0)
        thread_wait_for(&worker.thread, HOUR_NS);
    thread_wake(&worker.thread);
    thread_wait_for(&worker.thread, 2000000);
    thread_unlock(&worker.thread);
    thread_stop(&worker.thread);
    cr_assert_eq(worker.done, 1);
    cr_assert_eq(worker.notified, 0);
}

Test(thread, works_without_a_thread, .timeout = 60)
{
    struct thread thread = {0};
    struct clock clock = clock_real();
    uint64_t began_ns = clock.monotonic_ns(clock.ctx);
    thread_lock(&thread);
    cr_assert(thread_rest(&thread, 2000000));
    thread_unlock(&thread);
    cr_assert_geq(clock.monotonic_ns(clock.ctx) - began_ns, 2000000);
    thread_stop(&thread);
    cr_assert(thread.stop);
}

Test(thread, settings_are_of_the_new_thread_alone)
{
    struct worker before = {0}, after = {0}, worker = {0};
    look_at_self(&before);
    struct thread_config config = {
        .name = "worker", .run = look_at_self, .ctx = &worker, .nice = 19, .no_signals = true};
    cr_assert_eq(thread_start(&worker.thread, config), OK);
    thread_join(&worker.thread);
    cr_assert_str_eq(worker.name, "worker");
    cr_assert(worker.nice == 19 && worker.blocks_signals);

    config = (struct thread_config){.name = "second", .run = look_at_self, .ctx = &worker};
    cr_assert_eq(thread_start(&worker.thread, config), OK);
    thread_join(&worker.thread);
    cr_assert(worker.nice == before.nice && worker.blocks_signals == before.blocks_signals);
    cr_assert_eq(worker.policy, before.policy);

    look_at_self(&after);
    cr_assert_str_eq(after.name, before.name);
    cr_assert(after.nice == before.nice && after.blocks_signals == before.blocks_signals);
}
