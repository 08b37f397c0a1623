#ifndef WAL_WAL_H
#define WAL_WAL_H

#include "base/bytes.h"
#include "base/err.h"
#include "base/histogram.h"
#include "base/io.h"

/* The write-ahead log of a node: one log for all ranges.
 *
 * Records are appended to an open batch; wal_flush() closes it and writes it as one
 * block-aligned durable write; a batch is never rewritten, and is valid as a whole or not at
 * all. Everything that arrives while one write is in flight goes into the next batch (group
 * commit). Files are fixed-size slots, zero-filled ahead of need and recycled, so that a commit
 * touches no metadata; a new log may begin with smaller ones, and surplus ones are deleted.
 * Format and recovery rules: docs/formats/wal.md.
 *
 * Guarantees: on_durable(lsn) is called only after every byte of every record up to lsn is on
 * stable storage, in order of LSN. wal_open() returns every record that was ever reported
 * durable and not trimmed, or refuses (ERR_CORRUPT, ERR_GAP): it tells a torn tail from damage by
 * the promises in later batches and by the witness, which is at most 50 ms behind.
 *
 * One thread owns a log; only wal_reader_next() and wal_stats() may be called from others. After a
 * failed write or sync the log takes nothing more: wal_poll() returns ERR_POISONED, nothing
 * is retried. */

struct wal;

/* LSNs count records from 1; 0 means none. */
typedef uint64_t lsn_t;

enum wal_record_type {
    /* 1: no node ever wrote it; not to be given out again */
    WAL_RECORD_MARK = 2, /* nothing; carries a promise while the log is idle */
    WAL_RECORD_ENTRY = 3, /* one Raft entry of the record's group: cluster/replica/records.h */
    WAL_RECORD_ENTRIES = 4, /* entries of several groups, atomically */
    WAL_RECORD_HARD = 5, /* term and vote of the record's group */
    WAL_RECORD_START = 6, /* a start of another member that was confirmed here */
};

struct wal_record {
    lsn_t lsn;
    uint64_t group; /* range id; WAL_GROUP_MANY for a record that touches several */
    uint8_t type;
    struct bytes payload;
};

#define WAL_GROUP_MANY UINT64_MAX

struct wal_config {
    const struct io *io;
    uint8_t store_id[16]; /* refuses another store's slots */
    uint64_t slot_size; /* default 64 MiB; a multiple of DISK_BLOCK */
    uint32_t spare_slots; /* filled ahead; default 2 */
    /* A new log has three small slots, a third of one full-size slot in all, until it is used. Needs a slot size
     * that is a multiple of 512 KiB. */
    bool starts_small;
    uint64_t bytes_max; /* budget of all slots; at it wal_admit() says ERR_FULL; default 4 GiB */
    uint32_t depth; /* writes in flight at most; default 1 */
    uint64_t segment_floor; /* from kv meta: newest segment at the last checkpoint; 0 if none */
    lsn_t applied; /* from kv meta: everything up to here is checkpointed */
    lsn_t promised; /* from kv meta: highest LSN known durable then */
    lsn_t
        accept_loss; /* operator's --accept-loss: cut the log here, if the damage begins here; 0 = no */
    bool fresh; /* a restored store: no slots are expected although applied > 0 */
    bool begun; /* there was a log: if there is none now, it was lost */
    bool turns; /* the owner calls wal_flush() after wal_poll() whenever wal_waiting() */
    bool background; /* fill slots in a thread of its own (false in the simulator) */
    void *ctx;
    /* Replay, from wal_open() only, in order of LSN, from applied + 1 on, WAL_RECORD_MARKs
     * included; the last is the MARK that opening writes (unless the disk is full). LSNs are
     * consecutive, with one exception: after a loss that an operator accepted, the numbers of the lost records
     * are skipped and never used again. An error ends wal_open(), which returns it. */
    enum err (*on_replay)(void *ctx, const struct wal_record *record);
    /* From wal_poll() or wal_flush_inline(): all records up to lsn are durable. */
    void (*on_durable)(void *ctx, lsn_t lsn);
    /* From any thread: a slot was filled, wal_poll() has something to do. May be NULL. */
    void (*wake)(void *ctx);
};

/* What recovery found; detail is a sentence that names slot, offset and LSNs. */
struct wal_recovery {
    uint64_t records;
    uint64_t bytes;
    lsn_t recovered; /* where the log ended */
    lsn_t last; /* now: the MARK that opens the new segment included */
    bool torn_tail;
    char detail[256];
};

struct wal_stats {
    lsn_t last; /* highest LSN appended */
    lsn_t durable;
    lsn_t trimmed; /* records up to here may be gone */
    uint64_t bytes; /* of all slots on disk */
    uint64_t batches; /* of this and the next two: since the log was opened */
    uint64_t payload_bytes;
    uint64_t written_bytes;
    uint32_t slots_spare;
    bool full; /* wal_admit() refuses */
    const struct histogram *sync_ns;
    const struct histogram *batch_records;
};

/* Opens, recovers and replays, or creates a log if the folder has no slots and `applied` is 0. The log is the
 * caller's: wal_close(). On ERR_CORRUPT (acknowledged records are damaged) and ERR_GAP (a segment is missing) nothing
 * was changed, and *report says what was found. ERR_INVALID: an impossible slot size, or a loss to accept where there
 * is none. */
enum err wal_open(
    const struct wal_config *config, struct wal_recovery *report, struct wal **wal_out) MUST_CHECK;
/* Waits for what was flushed, writes a promise for it, and frees everything; what was never flushed
 * is lost. on_durable() is not called any more. */
void wal_close(struct wal *wal);

/* OK, or why a new write of `size` payload bytes must be refused now: ERR_FULL (there is no spare slot and
 * none can be made; this ends by itself when there is room), ERR_AGAIN (a slot is being filled), ERR_TOO_LARGE (over
 * wal_record_size_max()), ERR_POISONED. After OK, appending that much does not fail for lack of room on the disk. */
enum err wal_admit(struct wal *wal, size_t size) MUST_CHECK;
/* A log that has started small begins to make full-size slots now. */
void wal_grow(struct wal *wal);
/* As wal_admit(), for a writer that cannot retry. While the log depends on small slots this never says ERR_AGAIN: it
 * blocks until the filler has made a slot or has failed. */
enum err wal_admit_now(struct wal *wal, size_t size) MUST_CHECK;
/* A record of this size may be too large for the slots that a checkpoint can free, which are still small ones. */
bool wal_needs_full_slot(const struct wal *wal, size_t size);
/* There is no spare slot, and the disk has no room for another: a write must wait until a slot becomes free. */
bool wal_is_starved(const struct wal *wal);
/* While it is allowed, the WAL may grow beyond bytes_max. It shrinks again as it is trimmed. */
void wal_allow_overdraft(struct wal *wal, bool allowed);
/* Largest payload of one record: about half a slot. */
size_t wal_record_size_max(const struct wal *wal);
/* Up to this size, small records may be logged as one: it fits any slot, and wastes little at a slot's end. */
size_t wal_batch_size(const struct wal *wal);
/* Adds a record of `size` payload bytes to the open batch and returns where the caller writes them before the next
 * wal_flush(). *lsn_out (NULL: not wanted) is the record's number. NULL: no memory. */
void *wal_append(struct wal *wal, uint8_t type, uint64_t group, size_t size, lsn_t *lsn_out);

/* Starts writing the open batch if fewer than `depth` writes are in flight; else wal_poll() does, as soon as
 * one is done. Returns at once. delay_us: see struct disk_op. */
void wal_flush(struct wal *wal, uint32_t delay_us);
/* Writes the open batch in the caller's thread and returns when it is durable and on_durable() has run. If a write is
 * in flight it does the same as wal_flush(). */
void wal_flush_inline(struct wal *wal);
/* Takes in finished writes and calls on_durable(). ERR_POISONED, for ever, after a write has failed. */
enum err wal_poll(struct wal *wal) MUST_CHECK;
/* Writes a MARK if there is no promise on disk yet for the newest durable record. Call after 10 ms without
 * writes. */
void wal_idle(struct wal *wal);
/* A write has been started and is not done. */
bool wal_in_flight(const struct wal *wal);
/* There are records whose write has not been started. */
bool wal_waiting(const struct wal *wal);
/* All records are durable, and neither a MARK nor a note of the witness is due. */
bool wal_is_quiet(const struct wal *wal);

/* Records up to lsn, which is durable, are checkpointed and not needed: their slots may be reused. */
void wal_trim(struct wal *wal, lsn_t lsn);
/* Records up to lsn are checkpointed, but may still be needed. The witness notes it, so that an older bottom store is
 * noticed at the next start. */
void wal_stored(struct wal *wal, lsn_t lsn);
/* Records up to here must not be kept for readers: the slots after them take half of bytes_max, or the disk has no
 * room for more slots. 0: all may be kept. */
lsn_t wal_kept_after(const struct wal *wal);
/* The most bytes of slots that are kept for readers. */
uint64_t wal_kept_max(const struct wal *wal);
/* Bytes that can be appended before wal_kept_after() gives up record `lsn`; 0: it is given up, or trimmed. */
uint64_t wal_room_keeping(const struct wal *wal, lsn_t lsn);
/* A file is being created and nothing has gone wrong with it: room comes by itself, in milliseconds. */
bool wal_is_growing(const struct wal *wal);
/* The last attempt to create a file has failed, so the WAL must make do with the files that it has. */
bool wal_cannot_grow(const struct wal *wal);

/* Giving disk space back. Files are deleted by the thread that creates them, and `spare_slots` spare ones always
 * stay. */

/* Returns the bytes that the WAL can give back if it keeps no record up to `lsn`. With 0, only spare files count. */
uint64_t wal_surplus(const struct wal *wal, lsn_t lsn);
/* Takes one step towards that: deletes a spare file, or else trims the oldest file, whose readers lose their place.
 * `lsn` is checkpointed. */
void wal_shrink(struct wal *wal, lsn_t lsn);
/* Deletes a spare file if more than `spare_slots` + 1 have not been written for `age_ns`. With an age above the time
 * between two checkpoints, a steady load never has to create a deleted file again. */
void wal_shrink_unused(struct wal *wal, uint64_t age_ns);
/* A file is being deleted, and the file system may not have its space yet. */
bool wal_is_shrinking(const struct wal *wal);

/* Sequence number of the newest segment on disk, for wal_config.segment_floor. */
uint64_t wal_segment(const struct wal *wal);

/* From any thread. The histograms stay the log's, and are exact only on the owner's thread. */
void wal_stats(const struct wal *wal, struct wal_stats *stats_out);

/* Reads durable records back from disk, from after + 1 to upto. Opening and closing belong to the owner's thread,
 * reading to any one thread. A reader keeps the slots that it has yet to read, and holds no lock while reading. One so
 * slow that it would keep more than half of bytes_max loses its place. All are closed before wal_close().
 * ERR_GAP: the log does not go back that far; ERR_NOMEM. */
struct wal_reader;
enum err wal_reader_open(
    struct wal *wal, lsn_t after, lsn_t upto, struct wal_reader **reader_out) MUST_CHECK;
/* OK and the next record (valid until the next call), ERR_NOT_FOUND after the last, ERR_GAP if it lost its place. */
enum err wal_reader_next(struct wal_reader *reader, struct wal_record *record_out) MUST_CHECK;
/* Owner's thread. NULL is allowed. */
void wal_reader_close(struct wal_reader *reader);

/* Before a batch of the log. */
struct wal_place {
    uint64_t sequence, offset; /* of the segment, and in it */
    lsn_t lsn;
    uint32_t previous_crc;
};
typedef enum err wal_record_fn(void *ctx, const struct wal_record *record);
/* The oldest place that the log's files have: what is trimmed stays until its slot is used again. */
struct wal_place wal_past_begin(const struct wal *wal);
/* Shows the durable records of about `bytes` of one segment, and advances *place. ERR_NOT_FOUND: there are no more.
 * ERR_GAP: the place is gone. ERR_CORRUPT, ERR_IO: *place is the begin of the next segment, if there is one. */
enum err wal_past_read(const struct wal *wal, struct wal_place *place, size_t bytes,
    wal_record_fn *each, void *ctx) MUST_CHECK;

/* Checks every checksum of a stopped node's slots; calls found() with a sentence for each damage.
 * Reads only. ERR_CORRUPT if anything was found. */
enum err wal_verify(const struct wal_config *config, void (*found)(void *ctx, const char *sentence),
    void *ctx, struct wal_recovery *report) MUST_CHECK;

/* Disk back ends. Opening creates `folder` with mode 0700 if it is absent; closing ends the disk's threads, after all
 * files are closed and no write is in flight. ERR_UNSUPPORTED: this mode does not work here.
 * --log-io: auto, dsync (blocking pwritev2 with RWF_DSYNC on a log thread), ring-dsync,
 * ring-link (io_uring), posix (pwrite + fdatasync on a log thread). */
enum log_io { LOG_IO_AUTO, LOG_IO_DSYNC, LOG_IO_RING_DSYNC, LOG_IO_RING_LINK, LOG_IO_POSIX };
enum err disk_posix_open(const char *folder, enum log_io mode, struct disk *disk_out) MUST_CHECK;
void disk_posix_close(struct disk *disk);
enum err disk_uring_open(const char *folder, enum log_io mode, struct disk *disk_out) MUST_CHECK;
void disk_uring_close(struct disk *disk);
/* Opens the back end for `wanted`; auto chooses by the rule of docs/decisions/0003-log-io.md, after a real write and
 * sync. *mode_out says what was chosen. */
enum err disk_open(const char *folder, enum log_io wanted, struct disk *disk_out,
    enum log_io *mode_out) MUST_CHECK;
/* Closes a disk that disk_open() or disk_folder_open() has opened. */
void disk_close(struct disk *disk);
/* For struct io's `home`: a folder that exists, without submit() and poll(). */
enum err disk_folder_open(const char *folder, struct disk *disk_out) MUST_CHECK;
/* For an event loop on a machine with few processors: from now on the log's thread, if there is one, runs on
 * the processor of the thread that submits (docs/decisions/0003-log-io.md has the measurement). */
void disk_follow(struct disk *disk);
/* For an event loop: returns a descriptor that is readable while poll() has finished writes,
 * which then no longer call wake. -1: the back end has none. */
int disk_take_event(struct disk *disk);
/* As --log-io takes it. */
const char *log_io_name(enum log_io mode);

#endif
