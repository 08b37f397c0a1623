#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/logger.h"
#include "wal/wal_internal.h"

/* The witness repeats where the log ends, outside of the slots and of the folder that
 * they are in (struct io's `home`). So it also shows if that folder or the bottom store is lost, or an older copy.
 *
 * Two blocks of one small file, written in turn, so that a torn write leaves the other one. Each says: up to this
 * LSN everything was durable, and this was the newest segment. Such a note is a promise like those in the log,
 * true for ever; recovery believes both blocks, however old the file is.
 *
 * A note is written at every start and clean stop, at once for a new segment, and else no later than NOTE_NS
 * after something became durable. Batches do not wait for it: a thread of its own writes it, and the owner of the log
 * pays one comparison a turn. (Through the log's own queue of writes each note would delay a batch by a sync; the
 * slot filler may be busy for a second.)
 *
 * Every start makes the file anew under another name, and so does a failed write: a file whose sync has failed
 * is never synced again. Without a witness (a full disk) the log goes on; what is in the old file stays true. */

enum { WITNESS_BLOCKS = 2, WITNESS_SIZE = 64, WITNESS_VERSION = 1 };

static const uint32_t MAGIC = 0x54575744; /* "DWWT" */
static const uint64_t NOTE_NS = 40000000; /* with a tick of the loop and the write: 50 ms */
static const uint64_t AGAIN_NS = 1000000000;

static const char file_name[] = "witness";
static const char fresh_name[] = "witness.new";

/* Bytes */

static void note_encode(const struct witness *witness, const struct note *note)
{
    uint8_t *at = witness->block;
    memset(at, 0, DISK_BLOCK);
    store_u32(at, MAGIC);
    store_u16(at + 8, WITNESS_VERSION);
    store_u16(at + 10, note->closed);
    memcpy(at + 16, witness->store_id, 16);
    store_u64(at + 32, note->sequence);
    store_u64(at + 40, note->durable);
    store_u64(at + 48, note->stored);
    store_u32(at + 4, crc32c(0, at + 8, WITNESS_SIZE - 8));
}

static const struct disk *disk_of(const struct io *io)
{
    return io->home.ctx != NULL ? &io->home : &io->disk;
}

/* ERR_CORRUPT, also for another store's; ERR_MISMATCH: of a newer version. */
static enum err note_decode(const uint8_t *at, const uint8_t store_id[16], struct note *note_out)
{
    if (load_u32(at) != MAGIC || load_u32(at + 4) != crc32c(0, at + 8, WITNESS_SIZE - 8))
        return ERR_CORRUPT;
    if (load_u16(at + 8) > WITNESS_VERSION) return ERR_MISMATCH;
    if (memcmp(at + 16, store_id, 16) != 0) return ERR_CORRUPT;
    *note_out = (struct note){
        .sequence = load_u64(at + 32),
        .durable = load_u64(at + 40),
        .stored = load_u64(at + 48),
        .closed = load_u16(at + 10) != 0,
    };
    return OK;
}

/* What both blocks say together is what the newer one says: no number in them ever falls. */
static void note_merge(struct note *note, const struct note *other)
{
    if (other->durable > note->durable || (other->durable == note->durable && other->closed))
        note->closed = other->closed;
    if (other->sequence > note->sequence) note->sequence = other->sequence;
    if (other->durable > note->durable) note->durable = other->durable;
    if (other->stored > note->stored) note->stored = other->stored;
}

enum err witness_read(
    const struct io *io, const uint8_t store_id[16], struct note *note_out, bool *damaged_out)
{
    const struct disk *disk = disk_of(io);
    *note_out = (struct note){0};
    *damaged_out = false;
    disk_file file;
    enum err err = disk->open(disk->ctx, file_name, DISK_READ_ONLY | DISK_DIRECT, &file);
    if (err == ERR_NOT_FOUND) return OK;
    if (err != OK) return err;
    uint8_t *block = aligned_alloc(DISK_BLOCK, DISK_BLOCK);
    if (block == NULL) err = ERR_NOMEM;
    bool whole = false, unreadable = false;
    for (uint64_t i = 0; i < WITNESS_BLOCKS && err == OK; i++) {
        struct note note = {0};
        enum err got = disk->read(disk->ctx, file, i * DISK_BLOCK, block, DISK_BLOCK);
        unreadable = unreadable || (got != OK && got != ERR_TRUNCATED);
        if (got == OK) got = note_decode(block, store_id, &note);
        if (got == ERR_MISMATCH) err = got;
        if (got != OK) continue;
        note_merge(note_out, &note);
        whole = true;
    }
    disk->close(disk->ctx, file);
    free(block);
    *damaged_out = !whole;
    return err == OK && unreadable ? ERR_IO : err;
}

/* Writing: the owner until the thread runs, then that thread */

static enum err create(struct witness *witness)
{
    const struct disk *disk = witness->disk;
    (void)!disk->remove(disk->ctx, fresh_name); /* left by an interruption, if it is there */
    TRY(disk->open(disk->ctx, fresh_name, DISK_CREATE | DISK_DIRECT, &witness->file));
    enum err err =
        disk->fill(disk->ctx, witness->file, (uint64_t)WITNESS_BLOCKS * DISK_BLOCK, NULL);
    if (err == OK)
        err = disk->write_durable(disk->ctx, witness->file, 0, witness->block, DISK_BLOCK);
    if (err == OK) err = disk->rename(disk->ctx, fresh_name, file_name);
    if (err == OK) err = disk->sync_folder(disk->ctx);
    if (err != OK) disk->close(disk->ctx, witness->file);
    witness->open = err == OK;
    witness->turn = 1;
    return err;
}

static void write_note(struct witness *witness, const struct note *note)
{
    const struct disk *disk = witness->disk;
    note_encode(witness, note);
    enum err err;
    if (!witness->open) {
        err = create(witness);
    } else {
        uint64_t offset = (uint64_t)(witness->turn++ % WITNESS_BLOCKS) * DISK_BLOCK;
        err = disk->write_durable(disk->ctx, witness->file, offset, witness->block, DISK_BLOCK);
        if (err != OK) {
            disk->close(disk->ctx, witness->file);
            witness->open = false;
        }
    }
    if (err != OK && !atomic_load(&witness->failing))
        log_warn("the file witness, which records where the WAL ends, cannot be written; check the "
                 "disk; trying again every second",
            "error=%s", err_name(err));
    atomic_store(&witness->failing, err != OK);
}

static bool witness_step(void *ctx)
{
    struct witness *witness = ctx;
    if (!atomic_load(&witness->busy)) return false;
    struct note note = witness->noted;
    thread_unlock(&witness->thread);
    write_note(witness, &note);
    thread_lock(&witness->thread);
    atomic_store(&witness->busy, false);
    return true;
}

/* The owner's calls */

enum err witness_start(struct witness *witness, const struct io *io, const uint8_t store_id[16],
    const struct note *note, bool background)
{
    witness->disk = disk_of(io);
    memcpy(witness->store_id, store_id, 16);
    witness->block = aligned_alloc(DISK_BLOCK, DISK_BLOCK);
    if (witness->block == NULL) return ERR_NOMEM;
    witness->noted = *note;
    write_note(witness, note);
    if (!background) return OK;
    return thread_start(&witness->thread,
        (struct thread_config){.name = "witness", .step = witness_step, .ctx = witness});
}

void witness_keep(struct witness *witness, const struct note *note, uint64_t now_ns)
{
    const struct note *noted = &witness->noted;
    bool failing = atomic_load_explicit(&witness->failing, memory_order_relaxed);
    if (note->durable == noted->durable && note->stored == noted->stored && !failing) return;
    if (witness->since_ns == 0) witness->since_ns = now_ns;
    uint64_t age_ns = now_ns - witness->since_ns;
    bool due = age_ns >= NOTE_NS || note->sequence != noted->sequence;
    if (failing ? age_ns < AGAIN_NS : !due) return;
    if (atomic_load_explicit(&witness->busy, memory_order_acquire)) return;
    witness->since_ns = 0;
    if (!witness->thread.started) {
        witness->noted = *note;
        write_note(witness, note);
        return;
    }
    thread_lock(&witness->thread);
    witness->noted = *note;
    atomic_store(&witness->busy, true);
    thread_wake(&witness->thread);
    thread_unlock(&witness->thread);
}

void witness_stop(struct witness *witness, const struct note *last)
{
    thread_stop(&witness->thread);
    if (last != NULL && witness->block != NULL) write_note(witness, last);
    if (witness->open) witness->disk->close(witness->disk->ctx, witness->file);
    witness->open = false;
    free(witness->block);
    witness->block = NULL;
}
