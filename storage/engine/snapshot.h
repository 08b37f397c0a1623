#ifndef STORAGE_ENGINE_SNAPSHOT_H
#define STORAGE_ENGINE_SNAPSHOT_H

#include "base/list.h"
#include "base/thread.h"
#include "storage/engine/engine.h"
#include "storage/kv/range_table.h"

/* What engine.h's snapshot_* and install_* are made of: the two worker threads of an engine. Sources read a range's
 * stored state into chunks, sinks replace a range by chunks. Without `background` there are no threads and
 * the step functions do the work. All calls belong to the engine's owner. */

struct streams_config {
    const struct kv_ops *ops;
    struct kv *kv;
    struct range_table *table;
    struct damage *damage;
    const _Atomic uint64_t *key_patched; /* as in struct engine */
    const _Atomic uint64_t
        *promised; /* bytes by which the store may have to grow for accepted writes */
    const _Atomic uint64_t *reserved; /* what the checkpoint has last asked for */
    _Atomic bool
        *is_short; /* set if the disk lacks that much, so that the WAL makes space in time */
    uint32_t chunk_puts; /* about the most pages that one transaction may change at random places */
    bool background;
    void *wake_ctx;
    void (*wake)(void *ctx); /* from the threads; may be NULL */
};

enum { SOURCES_MAX = 4 };

/* Zeroed, with its config set. The thread starts with the first snapshot. */
struct sources {
    struct streams_config config;
    struct thread thread;
    struct snapshot *open[SOURCES_MAX];
    unsigned turn;
};

/* Stops the thread. All snapshots must be closed. */
void sources_deinit(struct sources *sources);
/* The thread's step, under its lock: makes one chunk of one snapshot. */
bool sources_step(void *ctx);
/* snapshot_open() */
enum err sources_open(struct sources *sources, uint16_t range, bool may_be_stored,
    struct range_meta *meta_out, struct snapshot **snapshot_out) MUST_CHECK;

/* Zeroed, with its config set. The thread starts with the first install. */
struct sinks {
    struct streams_config config;
    struct thread thread;
    struct list open;
    size_t queued; /* of all installs */
};

/* Stops the thread. All installs must be closed. */
void sinks_deinit(struct sinks *sinks);
/* The thread's step, under its lock: writes one transaction. */
bool sinks_step(void *ctx);
/* install_begin(). `empty`: the store has nothing of the range. */
enum err sinks_begin(struct sinks *sinks, uint16_t range, bool empty,
    const struct range_meta *meta_while, void (*done)(void *ctx, enum err result), void *ctx,
    struct install **install_out) MUST_CHECK;
/* For every install that has ended: calls ended(), then the install's done(). */
void sinks_collect(struct sinks *sinks,
    void (*ended)(void *ctx, uint16_t range, enum err result, const struct range_meta *meta),
    void *ctx);

#endif
