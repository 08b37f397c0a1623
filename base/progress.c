#include "base/progress.h"

#include "base/check.h"
#include "base/tentative_read.h"
#include "base/thread.h"
#include "base/units.h"

enum { WATCH_MS = 15 };

struct progress {
    void (*listener)(void *ctx);
    void *ctx;
    progress_phase_fn *on_phase;
    void *phase_ctx;
    struct thread watchdog;
    pthread_t owner;
    /* While the watchdog runs, the owner holds this lock unless it has delegated. */
    pthread_mutex_t lock;
    bool delegates;
    uint64_t delegations;
};

static thread_local struct progress thread = {.lock = PTHREAD_MUTEX_INITIALIZER};

void progress_listen(void (*listener)(void *ctx), void *ctx)
{
    thread.listener = listener;
    thread.ctx = ctx;
}

void progress_report(void)
{
    if (thread.listener == NULL || in_read_phase()) return;
    bool delegates = thread.delegates;
    progress_delegate(false);
    thread.listener(thread.ctx);
    progress_delegate(delegates);
}

void progress_delegate(bool delegates)
{
    if (!thread.watchdog.started || delegates == thread.delegates) return;
    if (!delegates) pthread_mutex_lock(&thread.lock);
    thread.delegates = delegates;
    thread.delegations += delegates;
    if (delegates) pthread_mutex_unlock(&thread.lock);
}

/* Reports only if one delegation has lasted a whole period, in which the owner has computed. */
static void watch(void *ctx)
{
    struct progress *self = ctx;
    uint64_t delegations = 0, used_ns = 0;
    thread_lock(&self->watchdog);
    while (thread_rest(&self->watchdog, WATCH_MS * MILLISECOND)) {
        if (pthread_mutex_trylock(&self->lock) != 0) continue;
        uint64_t before_ns = used_ns;
        used_ns = thread_processor_ns_of(self->owner);
        if (delegations == self->delegations && used_ns != before_ns) self->listener(self->ctx);
        delegations = self->delegations;
        pthread_mutex_unlock(&self->lock);
    }
    thread_unlock(&self->watchdog);
}

void progress_start_watchdog(void)
{
    ASSERT(thread.listener != NULL && !thread.watchdog.started);
    struct thread_config config = {
        .name = "watchdog", .run = watch, .ctx = &thread, .no_signals = true};
    thread.owner = pthread_self();
    pthread_mutex_lock(&thread.lock);
    if (thread_start(&thread.watchdog, config) != OK) pthread_mutex_unlock(&thread.lock);
}

void progress_stop_watchdog(void)
{
    if (!thread.watchdog.started) return;
    ASSERT(!thread.delegates);
    thread_stop(&thread.watchdog);
    pthread_mutex_unlock(&thread.lock);
}

void progress_phase(const char *name, uint64_t done_bytes, uint64_t total_bytes)
{
    if (thread.on_phase != NULL) thread.on_phase(thread.phase_ctx, name, done_bytes, total_bytes);
}

void progress_follow_phases(progress_phase_fn *on_phase, void *ctx)
{
    thread.on_phase = on_phase;
    thread.phase_ctx = ctx;
}

void progress_copy_large(void *to, const void *from, size_t size)
{
    for (size_t done = 0; done < size; done += PROGRESS_BYTES) {
        size_t left = size - done;
        memmove((char *)to + done, (const char *)from + done,
            left < PROGRESS_BYTES ? left : PROGRESS_BYTES);
        progress_report();
    }
}
