#ifndef STORAGE_CHECKPOINT_CHECKPOINT_H
#define STORAGE_CHECKPOINT_CHECKPOINT_H

#include "base/array.h"
#include "base/io.h"
#include "base/thread.h"
#include "storage/checkpoint/clearing.h"
#include "storage/checkpoint/preparer.h"
#include "storage/effect.h"
#include "storage/kv/expiry_journal.h"
#include "storage/kv/kv.h"
#include "storage/kv/marking.h"
#include "storage/kv/range_table.h"
#include "storage/runs/run_upkeep.h"
#include "wal/wal.h"

/* Brings one sealed memtable into the bottom store.
 *
 * It removes the flushed buckets (clearing.h), merges runs (run_upkeep.h), and then writes each entry to a run or to
 * the tree (run_routing.h). The work is a sequence of steps, each one fully synced transaction of at most `chunk_puts`
 * pages for keys that are neighbours: the cost of LMDB is pages, so a big sorted batch in small contiguous transactions
 * is fastest, and keeps the file small and the log's disk free in between. A range's meta is written in the transaction
 * that completes the range; the last one has the metas of ranges without entries, and the store's applied LSN. A step
 * that fails is repeated, and is smaller if there was no room; nothing is lost meanwhile, since log and memtable still
 * have everything.
 *
 * Steps are done by the checkpoint's own thread or, without one, by the caller of checkpoint_step(). Unless said
 * otherwise, calls belong to the owner's thread. */

enum checkpoint_state { CHECKPOINT_IDLE, CHECKPOINT_RUNNING, CHECKPOINT_DONE };

struct checkpoint_config {
    const struct kv_ops *ops;
    struct kv *kv;
    struct runs *runs;
    const struct run_limits *limits;
    const struct clock *clock;
    struct range_table *table;
    struct expiry_journal *journal;
    uint32_t chunk_puts;
    bool background;
    bool starts_small; /* reserves little disk space while the store has little data */
    void *wake_ctx;
    void (*wake)(void *ctx); /* from the thread, after a step; may be NULL */
};

struct checkpoint_job {
    const struct memtable *memtable; /* may be empty: then the metas are what moves */
    const struct tally *stored; /* the store's numbers of keys; only for checkpoint_start() */
    struct undo_log *undo; /* of a running backup, or NULL; the checkpoint releases it */
    uint64_t expiring; /* about so many of its entries have an expiry */
    struct routing routing;
    struct upkeep_orders orders;
    bool looks_up; /* as in struct preparer */
    lsn_t lsn; /* everything up to here is in memtable or store */
    lsn_t promised;
    uint64_t segment;
};

/* How much of a job is in the store. */
struct checkpoint_position {
    struct clearing_position cleared;
    enum { PHASE_UPKEEP, PHASE_JOURNAL /* of the merges */, PHASE_ENTRIES } phase; /* after the clearing */
    uint64_t listed; /* entries in runs that have an expiry */
    uint32_t range; /* entries of lower ranges are in the store */
    uint16_t key_size; /* and those of `range` up to this key */
    uint8_t key[KEY_SIZE_MAX_STORED];
};

struct checkpoint {
    struct checkpoint_config config;
    struct thread thread;
    _Atomic int state;
    struct checkpoint_job job;

    struct checkpoint_position position; /* written by the worker, under the lock */
    struct clearing clearing; /* comes before the memtable's entries */
    struct upkeep upkeep;
    struct preparer preparer;
    struct run_output output;
    uint64_t weight; /* of the next step; the worker's alone */
    uint32_t repeats; /* of the last step; the worker's alone */
    bool tight; /* a step of this job found no room; the worker's alone */

    bool may_mark; /* written by the owner, under the lock */
    struct marking marking; /* has a quarter of the worker's time until it is done */
    uint64_t marking_due_ns; /* the worker's alone */
    bool marking_has_failed; /* likewise */

    _Atomic uint64_t room; /* bytes by which the store can surely grow, as of the last look */
    _Atomic uint64_t room_wanted;
    uint64_t room_ahead; /* more is reserved when less than this is left; the owner's alone */
    uint64_t growth_min; /* what the store wants reserved without any writes; likewise */
    bool room_waits; /* the reserve is still small, so admission enlarges it at once; likewise */
    /* the last look got less than it wanted; an open request is no shortage */
    _Atomic bool room_short;
    _Atomic uint64_t room_looked_ns;
    _Atomic bool room_asked; /* for another look */
    _Atomic bool room_releases; /* that look gives up what exceeds room_wanted */

    _Atomic uint64_t entries; /* that are stored */
    _Atomic uint64_t
        merged; /* work done, in entries: those with an expiry count again for the index */
    _Atomic uint64_t total;
    _Atomic uint64_t progress_ns; /* when the job began, or its last step was committed */
    _Atomic bool is_throttled;
    _Atomic uint64_t failures;
    _Atomic bool failing; /* the last step failed */
    _Atomic uint64_t puts;
    _Atomic uint64_t checkpoints;
    _Atomic uint64_t last_ns;
    _Atomic uint64_t ended_ns;
    _Atomic uint64_t started_ns; /* when the job began, plus the time spent in pauses */
};

/* State IDLE; starts the thread if config->background. ERR_NOMEM. */
enum err checkpoint_init(
    struct checkpoint *checkpoint, const struct checkpoint_config *config) MUST_CHECK;
/* Stops the thread after its current step. */
void checkpoint_deinit(struct checkpoint *checkpoint);
/* State must be IDLE. The memtable is borrowed and must not change until checkpoint_collect() has said true. */
void checkpoint_start(struct checkpoint *checkpoint, const struct checkpoint_job *job);
/* A throttled thread makes small steps and pauses between them. It is not throttled until this is called. */
void checkpoint_set_throttled(struct checkpoint *checkpoint, bool is_throttled);
/* True once for each finished job; the state is IDLE again. */
bool checkpoint_collect(struct checkpoint *checkpoint);
/* One step in the caller's thread (only if there is no thread). OK: there was progress, or nothing
 * to do; else why the step failed (the next call repeats it). */
enum err checkpoint_step(struct checkpoint *checkpoint);
/* From now on the thread adds the markers that the store lacks, in steps between its others. */
void checkpoint_allow_marking(struct checkpoint *checkpoint);
/* One such step in the caller's thread (only if there is no thread). */
void checkpoint_mark(struct checkpoint *checkpoint);
/* Blocks until the running job is done: OK; or until steps have failed `attempts` times: an error. ERR_BUSY:
 * the thread is still at work at `until_ns`. */
enum err checkpoint_wait(
    struct checkpoint *checkpoint, uint32_t attempts, uint64_t until_ns) MUST_CHECK;
/* OK: disk space is reserved for the store to grow by `size` bytes. ERR_AGAIN: not known yet, wake() follows when it
 * is; ERR_FULL: the disk has no more room. Reserves more than asked for, so that callers seldom wait. */
enum err checkpoint_room(struct checkpoint *checkpoint, uint64_t size) MUST_CHECK;
/* The last look found less room than it wanted. */
static inline bool checkpoint_is_short(const struct checkpoint *checkpoint)
{
    return atomic_load(&checkpoint->room_short);
}
/* As of the last look the store cannot grow by `size` bytes. How long ago that was. */
bool checkpoint_lacks_room(const struct checkpoint *checkpoint, uint64_t size);
uint64_t checkpoint_room_age_ms(const struct checkpoint *checkpoint);
/* A reserve that has started small is enlarged to its full size, in the background. */
void checkpoint_room_grow(struct checkpoint *checkpoint);
/* Looks anew how much is reserved, and reserves for `size` bytes: what there was before may have been given up. */
void checkpoint_room_anew(struct checkpoint *checkpoint, uint64_t size);
/* Tries again to reserve what was last asked for. */
void checkpoint_room_retry(struct checkpoint *checkpoint);
/* Like checkpoint_room_anew(), and gives the rest of the reserve back to the file system. */
void checkpoint_room_release(struct checkpoint *checkpoint, uint64_t size);
/* Share of the running job that is done, 0..1; 1 when idle. */
double checkpoint_progress(const struct checkpoint *checkpoint);
/* The same of the memtable's entries alone. */
double checkpoint_stored_share(const struct checkpoint *checkpoint);
/* How long the rest takes at the speed so far. For the owner. */
double checkpoint_remaining_ns(const struct checkpoint *checkpoint);

#endif
