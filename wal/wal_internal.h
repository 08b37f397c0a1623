#ifndef WAL_WAL_INTERNAL_H
#define WAL_WAL_INTERNAL_H

#include <stdatomic.h>

#include "base/list.h"
#include "base/thread.h"
#include "wal/record.h"
#include "wal/wal.h"

/* What wal.c, slots.c, recovery.c, reader.c and witness.c share. */

enum {
    CHUNK_SIZE = 1 << 20, /* memory of an ordinary batch, room for a segment header included */
    CHUNK_POOL = 8, /* free chunks kept */
    SLOT_MARKS = 64, /* sparse index: one entry per 1/64 of a slot */
    SLOT_NAME = 32,
    SLOT_NUMBERS = 10000000, /* recovery ignores files with higher ones */
};

/* A place to start reading a slot from. */
struct slot_mark {
    lsn_t lsn; /* first of a batch; 0: none in this part */
    uint64_t offset;
    uint32_t previous_crc;
};

/* A file of the log. A used slot holds a segment; a spare one is filled with zeros and ready for the next. */
struct slot {
    struct slot *next;
    disk_file file;
    uint32_t number;
    uint64_t size;
    uint64_t written_ns; /* when it was created, was found at the start, or last got a batch */

    /* The segment, if used; of a spare one, the last that it had. */
    uint64_t sequence;
    uint64_t previous; /* sequence of the segment that it continues; 0: none */
    uint64_t nonce;
    uint32_t crc; /* of the segment header: what the first batch chains to */
    lsn_t base;
    lsn_t cover; /* base, or less after an accepted loss: the gap belongs to this segment */
    lsn_t end; /* last LSN placed in it; base - 1 if none */
    uint64_t end_offset; /* where the next batch goes */
    uint32_t pins; /* readers on it */
    struct slot_mark marks[SLOT_MARKS];
};

struct slot_list {
    struct slot *first;
    struct slot *last;
    uint32_t count;
};

/* Memory of one batch, from its first append until it is durable. */
struct chunk {
    struct chunk *next; /* in order of LSN */
    struct wal *wal;
    uint8_t *memory; /* one block for a segment header, then the batch */
    size_t capacity; /* of the batch */
    size_t size; /* of the batch so far */
    size_t summed; /* records before this offset have the sum of their payload */
    lsn_t first;
    uint32_t records;
    bool pooled;
    bool sent;
    bool done;
    lsn_t promise;
    uint64_t sequence;
    uint64_t started_ns;
    struct disk_op op;
};

/* The LSN of its last record; it has at least one. */
static inline lsn_t chunk_last(const struct chunk *chunk)
{
    return chunk->first + chunk->records - 1;
}

/* Where its batch begins, with the batch header. */
static inline uint8_t *chunk_batch(const struct chunk *chunk)
{
    return chunk->memory + DISK_BLOCK;
}

/* Where batches will go, computed ahead by the rule that places them, so that admission knows
 * whether everything admitted fits into the slots that exist. */
struct wal_plan {
    uint64_t offset, size; /* where the next batch goes, and the size of that slot */
    const struct slot *spare; /* the first one that no batch is planned for */
    bool overflows; /* some batch has no slot yet */
};

/* Fills slots with zeros and deletes others in a thread of its own, one at a time. */
struct filler {
    struct thread thread;
    bool wanted; /* under lock: a job waits or runs */
    uint32_t number; /* under lock: of the job */
    struct slot *slot; /* under lock: the result, NULL if it failed */
    enum err result; /* under lock */
    struct slot_list deleted; /* under lock: slots whose files are to be deleted */
    _Atomic uint32_t deleting; /* those, and the one that the thread has taken */
    atomic_bool is_paced; /* a full-size slot is spare, so the next one is not urgent */
    atomic_bool ready; /* a result waits for the owner */
};

/* One note of the witness: wal/witness.c. */
struct note {
    uint64_t sequence; /* newest segment that was on disk */
    lsn_t durable; /* all up to here was */
    lsn_t stored; /* all up to here was in the bottom store */
    bool closed; /* and the log was closed: nothing came after `durable` */
};

struct witness {
    const struct disk *disk;
    uint8_t store_id[16];
    uint8_t *block; /* this field to `turn` are the writer's */
    disk_file file;
    bool open;
    uint32_t turn; /* which block is next */
    struct note noted; /* the newest that was given to the writer */
    uint64_t since_ns; /* since when there is something to note; 0: there is nothing */
    atomic_bool busy; /* `noted` is being written */
    atomic_bool failing; /* the last note could not be written */
    struct thread thread;
};

/* Reads the witness of a stopped log; all zero if there is none. *damaged_out: there is one, but it has no valid note,
 * or one of another store. ERR_IO: a part of it cannot be read; *note_out has what the rest says. */
enum err witness_read(const struct io *io, const uint8_t store_id[16], struct note *note_out,
    bool *damaged_out) MUST_CHECK;
/* Writes the first note before it returns (if that fails it is tried again later, and OK is returned). With
 * `background` a thread writes all others. */
enum err witness_start(struct witness *witness, const struct io *io, const uint8_t store_id[16],
    const struct note *note, bool background) MUST_CHECK;
/* Call often, with what is to be noted: writes it, or has it written, if that is due. */
void witness_keep(struct witness *witness, const struct note *note, uint64_t now_ns);
/* Ends the thread and writes a last note, if one is given, before it returns. Also for a witness that was never
 * started. */
void witness_stop(struct witness *witness, const struct note *last);

/* What recovery hands to wal_open() beside the lists of slots. */
struct recovered {
    lsn_t end; /* last LSN there is */
    lsn_t base; /* LSN the new segment starts with: end + 1, more after a loss */
    uint64_t prev_sequence;
    uint64_t prev_offset;
    bool lost; /* accepted by the operator */
};

struct wal {
    struct wal_config config;
    struct io io;
    uint32_t seed; /* of batch headers */
    size_t chunk_size;

    /* Batches that are not durable yet, oldest first. The next three point into this list. */
    struct chunk *undurable;
    struct chunk *newest;
    struct chunk *open;
    struct chunk *unsent;
    struct chunk *pool;
    uint32_t pooled;
    uint32_t in_flight;
    uint32_t delay_us;

    lsn_t next;
    lsn_t flushed; /* wal_flush() was called when this was the last LSN */
    lsn_t reported; /* to on_durable */
    lsn_t promised; /* highest promise that is durable itself */
    lsn_t last_data; /* newest record that is not a MARK */
    lsn_t stored; /* the bottom store has all up to here */
    uint64_t durable_sequence;

    /* Slots. The last of `used` is current. */
    struct slot_list used;
    struct slot_list spare;
    uint32_t next_number;
    uint64_t sequence; /* newest ever seen */
    uint32_t previous_crc; /* of the last batch placed in the current segment */
    struct wal_plan plan;
    bool may_overdraw; /* wal_allow_overdraft() */
    bool has_overdrawn;
    bool small; /* all slots are small ones, and no full-size slot is wanted yet */
    struct recovered recovered; /* what the first segment of this run records of the one before */
    bool starting; /* that segment is not there yet */
    uint64_t retry_ns; /* no new slot before; 0: none failed */
    bool poisoned;
    struct filler filler;
    struct witness witness;
    struct list readers;

    /* Written by the owner only, read by anyone. */
    _Atomic uint64_t last;
    _Atomic uint64_t durable;
    _Atomic uint64_t trimmed;
    _Atomic uint64_t bytes;
    _Atomic uint64_t batches;
    _Atomic uint64_t payload_bytes;
    _Atomic uint64_t written_bytes;
    _Atomic uint32_t slots_spare;
    atomic_bool full;

    struct histogram sync_ns;
    struct histogram batch_records;
};

/* Monotonic time. */
static inline uint64_t wal_now_ns(const struct wal *wal)
{
    return wal->io.clock.monotonic_ns(wal->io.clock.ctx);
}

/* For what only the owner writes and anyone reads. */
static inline void counter_add(_Atomic uint64_t *counter, uint64_t more)
{
    uint64_t value = atomic_load_explicit(counter, memory_order_relaxed);
    atomic_store_explicit(counter, value + more, memory_order_relaxed);
}

static inline uint64_t counter_get(const _Atomic uint64_t *counter)
{
    return atomic_load_explicit(counter, memory_order_relaxed);
}

static inline void counter_set(_Atomic uint64_t *counter, uint64_t value)
{
    atomic_store_explicit(counter, value, memory_order_relaxed);
}

/* Computes wal->plan from the slots and the closed batches that have no place yet. */
void plan_reset(struct wal *wal);

/* ---- slots.c: the log's files ---- */

/* The size of the smallest slot that this configuration makes. */
uint64_t slot_size_min(const struct wal_config *config);
/* This configuration makes slots of that size. Others are removed when they become spare. */
bool slot_size_is_made(const struct wal_config *config, uint64_t size);
/* Returns the spare slot, from `first` on, for a segment that opens with a batch of `span` bytes: the first full-size
 * one, or else the first small one that is large enough. NULL: there is none. */
const struct slot *slot_choose(const struct wal *wal, const struct slot *first, uint64_t span);
/* Takes that slot out of the spare ones, and removes the small slots before it that are no longer needed. */
struct slot *slot_take(struct wal *wal, uint64_t span);
/* How many slots of the list have the full size. */
uint32_t slots_full_size(const struct wal *wal, const struct slot_list *list);
/* Blocks until the filler has finished its slot. Call only if wal_is_growing(). */
void slots_await(struct wal *wal);

/* Gives slots back that nobody needs any more, takes over what the filler made, and has more made while there are too
 * few spare ones; without a filler it makes them here. Call often: it is cheap when there is nothing to do. */
void slots_maintain(struct wal *wal);
/* At open: makes as many slots as the log cannot do without. Errors of the disk. */
enum err slots_first(struct wal *wal) MUST_CHECK;
/* Making a slot has ended: takes it as a spare one, or (err) notes when to try again. */
void slot_made(struct wal *wal, struct slot *slot, enum err err);
/* Call after `used` or `spare` changed: updates the plan, and the counters that others read. */
void slots_changed(struct wal *wal);
/* Used and spare ones. */
uint32_t slot_count(const struct wal *wal);
/* Closes the file, which stays on the disk. */
void slot_free(struct wal *wal, struct slot *slot);
/* The thread that makes slots. ERR_NOMEM: it cannot be started. Stopping also a filler that does not run is allowed. */
enum err filler_start(struct wal *wal) MUST_CHECK;
void filler_stop(struct wal *wal);
/* The file's name: "slot-0007". */
void slot_name(uint32_t number, char name[SLOT_NAME]);
/* Adds a slot at the end; takes out the first one, or returns NULL. */
void slot_list_push(struct slot_list *list, struct slot *slot);
struct slot *slot_list_pop(struct slot_list *list);
/* Sets the slot's fields for the segment with this header, which has no batches yet. */
void slot_set_segment(struct slot *slot, const struct segment_header *header);
/* Remembers the place of a batch in the sparse index. */
void slot_mark(struct slot *slot, lsn_t first, uint64_t offset, uint32_t previous_crc);
/* The last known place at or before the batch that holds lsn. */
struct slot_mark slot_find(const struct slot *slot, lsn_t lsn);

/* Reads blocks of a slot through one large buffer. */
struct window {
    const struct disk *disk;
    disk_file file;
    uint64_t limit; /* size of the slot */
    uint8_t *memory;
    size_t capacity;
    uint64_t offset; /* of the bytes held */
    size_t size;
};

/* `capacity`: bytes at first, rounded up to blocks; the memory grows if a batch needs more. */
enum err window_init(struct window *window, const struct disk *disk, size_t capacity) MUST_CHECK;
void window_deinit(struct window *window);
/* From now on reads `file`, of `limit` bytes. */
void window_seek(struct window *window, disk_file file, uint64_t limit);
/* Makes [offset, offset + size) readable at *out; the size is cut at the slot's end, but is at least
 * a block. ERR_NOT_FOUND behind the end, ERR_IO if the device cannot read all of it, ERR_NOMEM. */
enum err window_get(
    struct window *window, uint64_t offset, size_t size, struct bytes *out) MUST_CHECK;

/* What the batch at some place must look like. */
struct expect {
    uint64_t sequence;
    uint64_t nonce;
    lsn_t first; /* 0: any */
    uint32_t previous_crc;
    bool chained; /* previous_crc counts */
};

/* Reads and checks the batch at `offset`: ERR_CORRUPT if it is not what is expected there or fails
 * a checksum, ERR_IO if it cannot be read, ERR_NOT_FOUND behind the end. *records_out borrows from the window. */
enum err window_batch(struct window *window, uint32_t seed, uint64_t offset,
    const struct expect *expect, struct batch_header *header_out,
    struct bytes *records_out) MUST_CHECK;

/* The slot is taken from all readers that still need it: they lose their place (ERR_GAP). */
void readers_lapse(struct wal *wal, const struct slot *slot);

/* err_explain() into the detail of a struct wal_recovery. */
#define EXPLAIN(report, err, ...)                                                                  \
    err_explain(err, (report)->detail, sizeof((report)->detail), __VA_ARGS__)

/* Reads the slots, replays, and fills wal->used, spare, sequence and next_number. Errors as wal_open(). */
enum err recovery_run(
    struct wal *wal, struct wal_recovery *report, struct recovered *out) MUST_CHECK;

#endif
