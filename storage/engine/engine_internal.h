#ifndef STORAGE_ENGINE_ENGINE_INTERNAL_H
#define STORAGE_ENGINE_ENGINE_INTERNAL_H

#include "base/tentative_read.h"
#include "storage/checkpoint/checkpoint.h"
#include "storage/engine/disk_reader.h"
#include "storage/engine/engine.h"
#include "storage/engine/image.h"
#include "storage/engine/scrub.h"
#include "storage/engine/snapshot.h"
#include "storage/kv/compression.h"
#include "storage/memtable/expiry_heap.h"
#include "storage/memtable/row_cache.h"
#include "storage/patch.h"

/* What the engine's files share; nobody else includes this. engine.c has the life of what is applied: layers, seals,
 * checkpoints; engine_open.c what happens before and after that; engine_read.c reads all layers as one. */

enum { WAITERS_MAX = 8 };

struct layer {
    struct memtable *memtable; /* NULL: no such layer */
    struct expiry_heap expiry;
    size_t long_bytes; /* of the long keys of all effects that were applied to it */
    uint64_t index_effects; /* on the records of search indexes */
    bool used; /* something was applied to it */
    lsn_t last; /* of a sealed one: what the checkpoint reaches */
    uint64_t first_ns; /* when the first record came */
};

/* who asked for a checkpoint */
struct waiter {
    void (*done)(void *ctx, enum err err);
    void *ctx;
    uint64_t seal; /* number of the seal that covers what was applied then */
};

enum compaction_state {
    COMPACTION_IDLE,
    COMPACTION_WAITS, /* for checkpoints: only what is no longer in the store's newest states can go */
    COMPACTION_RUNS,
};

/* engine_compact.c; zero-initialised is idle */
struct compaction {
    struct thread thread;
    bool slowly; /* nobody waits for it */
    _Atomic int state; /* enum compaction_state */
    _Atomic int result; /* enum err, of the last one */
    _Atomic uint64_t runs; /* that have ended */
    _Atomic uint64_t given_bytes; /* by all of them */
    /* the owner's */
    uint32_t checkpoints; /* that are still to come before it */
    bool waits; /* for one of these */
    uint64_t failures; /* of checkpoint steps, when it began */
    uint64_t runs_seen; /* that are known to have ended */
    bool puts_known;
    uint64_t puts; /* what had been written when this was last looked at */
    uint64_t looked_ns;
};

/* Keys that wait for engine_prefetch(). A longer one is only read from the disk. */
enum { PREFETCH_KEY_MAX = 160 };
struct prefetch {
    uint64_t disk_read; /* the result of the next engine_prefetch(), so far */
    uint64_t now_ns; /* when the search of a cold store began */
    size_t count;
    struct prefetch_key {
        struct bytes key; /* in `stored` */
        uint32_t hash;
        uint16_t range;
        bool reads, is_header;
        uint8_t stored[PREFETCH_KEY_MAX];
    } keys[KV_BATCH_MAX];
};

struct engine {
    struct engine_config config;
    struct wal *wal;
    struct kv *kv;
    struct kv_read *read;
    bool reading;
    struct layer active, sealed;
    struct memtable
        *spare; /* emptied, with its pages: touching fresh ones costs more than an insert */
    uint64_t growth_seen_ns; /* when release_memory() last looked at the active layer, */
    size_t growth_seen_bytes; /* and its size then */
    struct row_cache cache;
    struct prefetch prefetch;
    uint64_t watch_ns; /* when engine_watch_faults() may count page faults again */
    uint64_t cold_until_ns; /* 0: not engine_is_cold() */
    struct disk_reader disk_reader;
    size_t paced_bytes; /* of the active memtable, at the last engine_pace_ms() */
    uint64_t paced_until_ns; /* when that much may have been written */
    bool has_paced; /* writers, during this checkpoint */
    struct decompressor *decompressor; /* of `read` */
    struct phase_reader *phase_readers[READ_PHASE_THREADS_MAX]; /* engine_phase.c */
    uint32_t phase_reader_count;
    struct checkpoint checkpoint;
    struct runs *runs; /* config.kv are its calls */
    struct run_limits run_limits;
    /* The totals, the number of keys and the guesses are those of the last checkpoint that has ended. */
    struct run_totals run_totals;
    uint64_t keys_below_runs;
    struct guessed_stack {
        uint16_t range, bucket;
        struct engine_guesses guesses;
    } guessed[RUN_STACKS_MAX];
    size_t guessed_count;
    uint64_t deleted_passed; /* by scans, in long stretches, since the last merge */
    uint16_t counted_bucket; /* as for engine_count_runs() */
    bool allows_runs;
    uint64_t runs_chosen_ns; /* when a checkpoint last preferred a run to the tree */
    uint64_t counts_until_ns; /* so long somebody waits for exact numbers of keys */
    uint64_t upkeep_steps, upkeep_due_ns; /* as of the last checkpoint; no earlier does one begin for upkeep */
    int64_t expired_until; /* of the last engine_expired() */
    struct expiry_journal journal;
    bool has_all_markers; /* in `read`; false also before that is looked up */
    uint64_t marker_hits; /* prefetches of markers since one has needed the disk */
    struct scrub scrub;
    struct orphans orphans;
    struct compaction compaction;
    struct range_table *table;
    struct sources sources;
    struct sinks sinks;
    bool *installing; /* by range id: what the store has is not usable, and its meta says so */
    lsn_t applied; /* low water as of the last seal */
    lsn_t checkpointed;
    uint64_t *range_applied; /* by range id */
    _Atomic uint64_t *key_patched; /* by range id: the index of the last entry with an EFFECT_PATCH_KEY */
    struct buffer patched; /* the result of the patch that is being applied */
    lsn_t promised; /* what the store's meta says; a floor until the log is open */
    uint64_t segment;
    size_t seal_bytes;
    bool seal_wanted;
    struct waiter waiters[WAITERS_MAX];
    uint32_t waiter_count;
    bool is_telling; /* them: one may ask again, but the store must stay as it is for the others */
    uint64_t seals;
    uint64_t sealed_segment; /* newest of the log at the last seal */
    struct kv_expiry expiry; /* where the walk of the store's expired keys goes on */
    uint8_t expiry_key[KEY_SIZE_MAX_STORED];
    uint64_t expiry_restart_ns; /* when it starts over; 0: not planned */
    struct tally stored; /* keys of the store before the running checkpoint */
    uint64_t settle_until_ns; /* in this turn; 0: not begun */
    struct {
        uint64_t read; /* from the disk */
        uint64_t backlog,
            entries; /* unsettled ones and all of that memtable, when the wait began */
    } settle_wait;
    uint64_t expiry_read; /* the disk read that the walk of expired keys waits for */
    struct damage *damage;
    struct image *image; /* follows what is applied; NULL: nobody wants one */
    uint64_t throttled;
    _Atomic uint64_t promised_room; /* by which the store may have to grow for what was accepted */
    uint64_t waiting_since_ns; /* writes have been put off since; 0: they are not */
    size_t waiting_size; /* of the last one */
    enum engine_wait waiting_for;
    size_t refused_size; /* of the last write that the disk had no room for, */
    uint64_t refused_until_ns; /* which counts so long */
    uint64_t shrink_due_ns; /* when the WAL next looks for an unused file */
    bool has_shrunk; /* the WAL has given space to the store, which has yet to ask for it */
    bool full; /* the disk has no room for small writes, or had none and has little */
    enum err failed;
};

/* ---- engine.c ---- */

/* An empty layer, in the spare memtable if there is one. ERR_NOMEM. */
enum err layer_open(struct engine *engine, struct layer *layer) MUST_CHECK;
void layer_close(struct layer *layer);
/* Memory of the layer; 0 if there is none. */
size_t layer_bytes(const struct layer *layer);
bool engine_fits_memtable(const struct engine *engine, size_t size);
/* Applies an effect of the entry `version` to the memtable. `owner` is NULL, or the engine whose active one it is. */
enum err layer_apply(struct memtable *memtable, struct engine *owner, const struct effect *effect,
    uint64_t version) MUST_CHECK;
/* Monotonic time. */
uint64_t engine_now_ns(const struct engine *engine);
/* Returns the error after which the store takes no more checkpoints, or OK. Any thread may have met it. */
enum err engine_store_failure(const struct engine *engine);
/* By how much the store may have to grow for what is in memory and `size` bytes more. */
uint64_t engine_growth(struct engine *engine, size_t size);
/* Reserves disk space for what is in memory now, and not for what there was at most. */
void engine_reserve_anew(struct engine *engine);
/* Sets `full` by the threshold at which a full disk recovers, since the disk may have been full before a restart. */
void engine_check_room_at_start(struct engine *engine);
/* The active layer becomes the sealed one, of which there must be none, and its checkpoint starts. ERR_NOMEM leaves
 * everything as it was. */
enum err engine_seal(struct engine *engine) MUST_CHECK;
void engine_fit_cache(struct engine *engine);
/* Takes over a checkpoint that has finished (checkpoint_collect()): the sealed layer is in the store and goes. */
void engine_publish(struct engine *engine);

/* ---- engine_open.c ---- */

/* Returns the size of a memtable while there are no runs. */
size_t engine_seal_bytes_of(size_t memory);

/* ---- engine_runs.c ---- */

/* Puts the runs in front of the open store. */
enum err engine_open_runs(struct engine *engine) MUST_CHECK;
/* Takes the numbers of keys and of runs from the store, while no checkpoint runs. */
void engine_load_runs(struct engine *engine);
/* A snapshot has replaced the range, so its count has no guesses. */
void engine_runs_replaced(struct engine *engine, uint16_t range);
/* Fills in the job's part about runs; engine_runs_published() follows its checkpoint. */
void engine_plan_runs(struct engine *engine, struct checkpoint_job *job);
void engine_runs_published(struct engine *engine);
/* The store has runs or their garbage. */
bool engine_has_runs(const struct engine *engine);
/* A checkpoint should begin for the sake of the runs; somebody waits for that work. */
bool engine_upkeep_is_due(const struct engine *engine);
bool engine_waits_for_upkeep(const struct engine *engine);
/* Ends the optional upkeep of the running checkpoint if anything waits for that checkpoint. */
void engine_hurry_upkeep(struct engine *engine, bool is_next_due);
void engine_run_stats(struct engine *engine, struct engine_stats *stats);

/* ---- engine_compact.c ---- */

/* From engine_tick(): goes on with a compaction, or begins one if the node is idle and it is worth it. */
void engine_compact_tick(struct engine *engine);
/* Also while room is still to be reserved anew after it. */
bool engine_is_compacting(const struct engine *engine);

/* ---- engine_space.c ---- */

/* For a write of `size` bytes that the store's reserve lacks space for: returns whether waiting may help. */
bool engine_expects_room(const struct engine *engine, size_t size);
/* From engine_tick(): deletes a WAL file if the store needs its space, or if it has been unused for `unused_ms`. */
void engine_shrink_wal(struct engine *engine, uint64_t unused_ms);
/* Returns whether the disk has space for a transaction of `size` bytes in the WAL and in the store. */
bool engine_fits_large(struct engine *engine, size_t size);

/* ---- engine_patch.c ---- */

/* Completes `put`, which has the range, bucket and key of a patch of entry `index`, with the value in
 * engine->patched, or with VALUE_LOST. ERR_NOT_FOUND: the patch is to be skipped. Else why the store cannot be read. */
enum err engine_patched(
    struct engine *engine, const struct patch *patch, uint64_t index, struct effect *put) MUST_CHECK;

/* ---- engine_phase.c ---- */

/* These three are for the calling thread of a read phase: its engine_values(), kv_ops.get() in its own snapshot, and a
 * row that it has read there. */
struct value_arena *engine_phase_values(struct engine *engine);
enum err engine_phase_get(struct engine *engine, uint16_t range, struct bytes key,
    enum unpack unpacks, struct value *value_out) MUST_CHECK;
void engine_phase_keep_row(struct engine *engine, uint32_t hash, uint16_t range, struct bytes key,
    const struct value *value);
/* After a phase: caches its rows and ends its snapshots. Returns whether a thread has waited for the disk. */
bool engine_phase_reset(struct engine *engine);
void engine_phase_free(struct engine *engine);

/* ---- engine_prefetch.c ---- */

/* Limits the row cache to `most` bytes, or as far down as `least` if the page cache saves more disk reads. */
void engine_limit_cache(struct engine *engine, size_t least, size_t most);

/* Returns the gate for reads that must not wait for the disk, or NULL while the store is warm. engine_prefetch() then
 * returns the read that a refused page needs. */
const struct kv_gate *engine_cold_gate(struct engine *engine, struct kv_gate *room);
/* kv_ops.random_key(), which does not wait for the disk. */
struct bytes engine_random_stored_key(
    struct engine *engine, uint16_t range, struct bytes low, struct bytes high, struct prng *prng);

/* ---- engine_read.c ---- */

/* Makes engine->read usable: a snapshot that lasts until engine_read_done(). A read phase gives up with ERR_BUSY. */
enum err engine_reading(struct engine *engine) MUST_CHECK;
/* engine_get() or engine_get_header(); a value of the bottom store enters the row cache only if it `caches`. */
enum err engine_look_up(struct engine *engine, uint16_t range, struct bytes key,
    enum unpack unpacks, bool caches, struct value *value_out) MUST_CHECK;
/* Returns whether the memtables have only a renewal of the key, whose bytes are then in the bottom store. */
bool engine_is_renewed(
    const struct engine *engine, uint16_t range, struct bytes key, struct value *renewal_out);
/* Only the active layer has the key, with a value. False also if that cannot be known. */
bool engine_is_recent(struct engine *engine, uint16_t range, struct bytes key);
/* Takes the numbers of keys in a range from the store, after which its seals count. */
void engine_load_counts(struct engine *engine, uint16_t range);
/* The newest memtable that knows the key answers. MEMTABLE_MISS: it is up to the store. */
static inline enum memtable_found engine_find_in_memory(
    const struct engine *engine, uint16_t range, struct bytes key, struct value *value_out)
{
    enum memtable_found found = memtable_get(engine->active.memtable, range, key, value_out);
    if (found == MEMTABLE_MISS && engine->sealed.memtable != NULL)
        found = memtable_get(engine->sealed.memtable, range, key, value_out);
    return found;
}

/* ---- engine_expiry.c ---- */

/* Returns whether the store may have keys that expire by then, or cannot tell. */
bool engine_store_expires(struct engine *engine, int64_t until_ms);
/* The store's index by expiry got new entries, maybe at times whose keys were handed out already. */
void engine_expiry_restart(struct engine *engine);

#endif
