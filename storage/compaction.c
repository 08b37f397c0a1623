#include "storage/compaction.h"

#include "base/check.h"
#include "base/logger.h"

enum { PART_BYTES = 16 << 20, PAUSE_MS = 2, SLOW_PAUSE_MS = 250 };

void compaction_init(struct compaction *compaction, const struct kv_ops *ops, struct kv *kv)
{
    *compaction = (struct compaction){.ops = ops, .kv = kv};
}

void compaction_end(struct compaction *compaction, enum err result)
{
    atomic_store(&compaction->result, result);
    atomic_fetch_add(&compaction->runs, 1);
    atomic_store(&compaction->state, COMPACTION_IDLE);
}

/* The thread's step: one whole compaction. */
static bool give_back(void *ctx)
{
    struct compaction *compaction = ctx;
    if (atomic_load(&compaction->state) != COMPACTION_RUNS) return false;
    uint64_t pause_ns = (compaction->slowly ? SLOW_PAUSE_MS : PAUSE_MS) * UINT64_C(1000000);
    uint64_t place = 0, all = 0;
    enum err err;
    do {
        uint64_t given = 0;
        thread_unlock(&compaction->thread);
        err = compaction->ops->give_back(compaction->kv, &place, PART_BYTES, &given);
        thread_lock(&compaction->thread);
        all += given;
        atomic_fetch_add(&compaction->given_bytes, given);
    } while (err == OK && place != 0 && thread_rest(&compaction->thread, pause_ns));
    if (err == OK)
        log_info("disk space was given back", "bytes=%llu", (unsigned long long)all);
    else
        log_warn(
            "disk space cannot be given back; check the disk, then run `duramen compact` again",
            "error=%s", err_name(err));
    compaction_end(compaction, err);
    return true;
}

void compaction_start(struct compaction *compaction, bool slowly)
{
    ASSERT(atomic_load(&compaction->state) == COMPACTION_WAITS);
    thread_lock(&compaction->thread);
    compaction->slowly = slowly;
    atomic_store(&compaction->state, COMPACTION_RUNS);
    struct thread_config config = {
        .name = "compaction", .step = give_back, .ctx = compaction, .idle = true};
    bool started = compaction->thread.started || thread_start(&compaction->thread, config) == OK;
    thread_wake(&compaction->thread);
    thread_unlock(&compaction->thread);
    if (!started) compaction_end(compaction, ERR_NOMEM);
}

void compaction_deinit(struct compaction *compaction)
{
    thread_stop(&compaction->thread);
}
