#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "wal/wal_internal.h"

/* The log's files. A slot is made once, filled with zeros, and then goes round: spare, used for a segment, spare again.
 * It becomes spare when all its records are trimmed, nobody reads it, and a later segment has reached the disk: at any
 * moment the newest durable segment is intact, whatever happens to the first write of the next. */

static const uint64_t RETRY_NS = 1000000000;

void slot_name(uint32_t number, char name[SLOT_NAME])
{
    (void)snprintf(name, SLOT_NAME, "slot-%04u", number);
}

void slot_list_push(struct slot_list *list, struct slot *slot)
{
    slot->next = NULL;
    if (list->last != NULL) {
        list->last->next = slot;
    } else {
        list->first = slot;
    }
    list->last = slot;
    list->count++;
}

struct slot *slot_list_pop(struct slot_list *list)
{
    struct slot *slot = list->first;
    if (slot == NULL) return NULL;
    list->first = slot->next;
    if (list->first == NULL) {
        list->last = NULL;
    }
    list->count--;
    slot->next = NULL;
    return slot;
}

void slot_set_segment(struct slot *slot, const struct segment_header *header)
{
    slot->sequence = header->sequence;
    slot->previous = header->prev_sequence;
    slot->nonce = header->nonce;
    slot->crc = header->crc;
    slot->base = header->base_lsn;
    slot->cover = (header->flags & SEGMENT_CUT) != 0 ? header->prev_end_lsn + 1 : header->base_lsn;
    slot->end = header->base_lsn - 1;
    slot->end_offset = DISK_BLOCK;
    memset(slot->marks, 0, sizeof slot->marks);
}

void slot_mark(struct slot *slot, lsn_t first, uint64_t offset, uint32_t previous_crc)
{
    size_t part = (size_t)(offset / (slot->size / SLOT_MARKS + 1));
    ASSERT(part < SLOT_MARKS);
    if (slot->marks[part].lsn != 0) return;
    slot->marks[part] =
        (struct slot_mark){.lsn = first, .offset = offset, .previous_crc = previous_crc};
}

struct slot_mark slot_find(const struct slot *slot, lsn_t lsn)
{
    struct slot_mark best = {.lsn = slot->base, .offset = DISK_BLOCK, .previous_crc = slot->crc};
    for (int i = 0; i < SLOT_MARKS; i++) {
        if (slot->marks[i].lsn > lsn) break;
        if (slot->marks[i].lsn != 0) {
            best = slot->marks[i];
        }
    }
    return best;
}

void slot_free(struct wal *wal, struct slot *slot)
{
    wal->io.disk.close(wal->io.disk.ctx, slot->file);
    free(slot);
}

uint32_t slot_count(const struct wal *wal)
{
    return wal->used.count + wal->spare.count;
}

void slots_changed(struct wal *wal)
{
    uint64_t bytes = 0;
    for (struct slot *slot = wal->used.first; slot != NULL; slot = slot->next) {
        bytes += slot->size;
    }
    bytes += wal->spare.count * wal->config.slot_size;
    counter_set(&wal->bytes, bytes);
    atomic_store_explicit(&wal->slots_spare, wal->spare.count, memory_order_relaxed);
}

/* Makes a filled slot. It gets its name only when every block is written, so a slot file is never
 * half made. Runs in the filler's thread or the owner's; touches nothing of the log. */
static enum err slot_create(
    const struct disk *disk, uint32_t number, uint64_t size, struct slot **slot_out)
{
    char name[SLOT_NAME];
    char fresh[SLOT_NAME + 4];
    slot_name(number, name);
    (void)snprintf(fresh, sizeof fresh, "%s.new", name);
    struct slot *slot = calloc(1, sizeof *slot);
    if (slot == NULL) return ERR_NOMEM;
    slot->number = number;
    slot->size = size;
    enum err err = disk->open(disk->ctx, fresh, DISK_CREATE | DISK_DIRECT, &slot->file);
    if (err != OK) {
        free(slot);
        return err;
    }
    err = disk->fill(disk->ctx, slot->file, size);
    if (err == OK) {
        err = disk->rename(disk->ctx, fresh, name);
    }
    if (err == OK) {
        err = disk->sync_folder(disk->ctx);
    }
    if (err != OK) {
        disk->close(disk->ctx, slot->file);
        /* Gives the space back; if even that fails, opening removes it. */
        (void)!disk->remove(disk->ctx, fresh);
        free(slot);
        return err;
    }
    *slot_out = slot;
    return OK;
}

static bool filler_step(void *ctx)
{
    struct wal *wal = ctx;
    struct filler *filler = &wal->filler;
    if (!filler->wanted || atomic_load(&filler->ready)) return false;
    uint32_t number = filler->number;
    thread_unlock(&filler->thread);
    struct slot *slot = NULL;
    enum err err = slot_create(&wal->io.disk, number, wal->config.slot_size, &slot);
    thread_lock(&filler->thread);
    filler->slot = slot;
    filler->result = err;
    atomic_store(&filler->ready, true);
    if (err == OK) thread_notify(&filler->thread, wal->config.wake, wal->config.ctx);
    return true;
}

enum err filler_start(struct wal *wal)
{
    /* Filling must not compete with the log's own writes. */
    return thread_start(&wal->filler.thread,
        (struct thread_config){.name = "slot filler", .step = filler_step, .ctx = wal, .nice = 10});
}

void filler_stop(struct wal *wal)
{
    struct filler *filler = &wal->filler;
    if (!filler->thread.started) return;
    thread_stop(&filler->thread);
    if (filler->slot != NULL) {
        slot_free(wal, filler->slot);
    }
}

void slot_made(struct wal *wal, struct slot *slot, enum err err)
{
    if (err == OK) {
        slot_list_push(&wal->spare, slot);
        wal->retry_ns = 0;
        slots_changed(wal);
        return;
    }
    if (wal->retry_ns == 0)
        log_warn("a new log file cannot be created in wal/; check the disk and its free space; "
                 "trying again every second",
            "error=%s spare=%u", err_name(err), wal->spare.count);
    wal->retry_ns = wal_now_ns(wal) + RETRY_NS;
}

static bool slot_wanted(const struct wal *wal)
{
    if (wal->spare.count >= wal->config.spare_slots) return false;
    uint64_t bytes = counter_get(&wal->bytes) + wal->config.slot_size;
    return bytes <= wal->config.bytes_max;
}

/* Gives slots back that are trimmed, read by nobody and followed by a durable segment, oldest first. Any of the
 * three may come last, so this is asked again and again: a look at one slot. */
static void recycle(struct wal *wal)
{
    bool any = false;
    while (wal->used.count > 1) {
        struct slot *slot = wal->used.first;
        lsn_t last = slot->end;
        if (last > counter_get(&wal->trimmed)) break;
        if (slot->pins > 0 && last <= wal_kept_after(wal)) readers_lapse(wal, slot);
        if (slot->pins > 0) break;
        if (slot->next->base > counter_get(&wal->durable)) break;
        (void)slot_list_pop(&wal->used);
        any = true;
        if (slot->size == wal->config.slot_size) {
            memset(slot->marks, 0, sizeof slot->marks);
            slot_list_push(&wal->spare, slot);
            continue;
        }
        char name[SLOT_NAME];
        slot_name(slot->number, name);
        /* The size was changed by configuration. A file that stays is found again at open. */
        (void)!wal->io.disk.remove(wal->io.disk.ctx, name);
        slot_free(wal, slot);
    }
    if (any) {
        slots_changed(wal);
    }
}

/* Gives slots back, takes what the filler made and asks for more, or fills here. */
void slots_maintain(struct wal *wal)
{
    struct filler *filler = &wal->filler;
    recycle(wal);
    if (filler->thread.started && atomic_load_explicit(&filler->ready, memory_order_acquire)) {
        thread_lock(&filler->thread);
        struct slot *slot = filler->slot;
        enum err err = filler->result;
        filler->slot = NULL;
        filler->wanted = false;
        atomic_store(&filler->ready, false);
        thread_unlock(&filler->thread);
        wal->next_number -= err != OK;
        slot_made(wal, slot, err);
    }
    if (wal->poisoned || !slot_wanted(wal)) return;
    if (wal->retry_ns != 0 && wal_now_ns(wal) < wal->retry_ns) return;
    if (!filler->thread.started) {
        while (slot_wanted(wal)) {
            struct slot *slot = NULL;
            enum err err =
                slot_create(&wal->io.disk, wal->next_number, wal->config.slot_size, &slot);
            wal->next_number += err == OK;
            slot_made(wal, slot, err);
            if (err != OK) return;
        }
        return;
    }
    /* `wanted` is written by this thread alone. */
    if (filler->wanted) return;
    thread_lock(&filler->thread);
    filler->wanted = true;
    filler->number = wal->next_number++;
    thread_wake(&filler->thread);
    thread_unlock(&filler->thread);
}

/* A slot is being filled and nothing has gone wrong with it: room comes by itself, in milliseconds. */
bool slots_coming(const struct wal *wal)
{
    return wal->filler.thread.started && wal->filler.wanted && wal->retry_ns == 0;
}

/* The segment of this run needs a slot, and the log never has fewer than two: on a full disk, what is in the older
 * one can be checkpointed, which gives it back. */
enum err slots_first(struct wal *wal)
{
    enum { SLOTS_MIN = 2 };
    while (wal->spare.count == 0 || wal->used.count + wal->spare.count < SLOTS_MIN) {
        struct slot *slot = NULL;
        TRY(slot_create(&wal->io.disk, wal->next_number, wal->config.slot_size, &slot));
        wal->next_number++;
        slot_list_push(&wal->spare, slot);
    }
    return OK;
}
