#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "wal/wal_internal.h"

/* The log's files. A slot is made once, filled with zeros, and then goes round: spare, used for a segment, spare again.
 * It becomes spare when all its records are trimmed, nobody reads it, and a later segment has reached the disk: at any
 * moment the newest durable segment is intact, whatever happens to the first write of the next.
 *
 * A log that `starts_small` begins with three small slots, so that a node without data takes little disk space. They go
 * round like any others, also on a full disk. The first one has room for a quarter of a slot, which is the largest
 * value of a client. The filler starts on full-size slots as soon as writes have eaten into that room, so a burst has
 * the rest as a head start. A small slot is removed when its turn comes and a full-size one is spare, but not before
 * three more segments have begun: wal_past_read() needs them. The log never goes back to small slots.
 *
 * Only a spare slot is ever deleted. Recovery needs no such file, and neither the witness nor the store names one, so
 * nothing records the deletion, and a crash may undo it. A file is never shortened: recovery takes that for damage. */

static const uint64_t RETRY_NS = 1000000000;

enum { SMALL_SLOTS = 3, FIRST_SLOT_TIMES = 9, SMALL_SLOT_SHARE = 32 };

uint64_t slot_size_min(const struct wal_config *config)
{
    return config->starts_small ? config->slot_size / SMALL_SLOT_SHARE : config->slot_size;
}

bool slot_size_is_made(const struct wal_config *config, uint64_t size)
{
    uint64_t least = slot_size_min(config);
    return size == config->slot_size || size == least ||
        (config->starts_small && size == FIRST_SLOT_TIMES * least);
}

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

uint32_t slots_full_size(const struct wal *wal, const struct slot_list *list)
{
    uint32_t count = 0;
    for (const struct slot *slot = list->first; slot != NULL; slot = slot->next) {
        count += slot->size == wal->config.slot_size;
    }
    return count;
}

const struct slot *slot_choose(const struct wal *wal, const struct slot *first, uint64_t span)
{
    const struct slot *small = NULL;
    for (const struct slot *slot = first; slot != NULL; slot = slot->next) {
        if (slot->size == wal->config.slot_size) return slot;
        if (small == NULL && DISK_BLOCK + span <= slot->size) small = slot;
    }
    return small;
}

/* The file system frees the blocks of a closed file, and may hand them out only after the sync. */
static void slot_delete(struct wal *wal, struct slot *slot)
{
    const struct disk *disk = &wal->io.disk;
    char name[SLOT_NAME];
    slot_name(slot->number, name);
    slot_free(wal, slot);
    /* A file that stays is found again at open. */
    if (disk->remove(disk->ctx, name) == OK) (void)!disk->sync_folder(disk->ctx);
}

/* The slot is in no list. Deleting a large file can take as long as many commits, so the filler does it. */
static void slot_remove(struct wal *wal, struct slot *slot)
{
    struct filler *filler = &wal->filler;
    if (!filler->thread.started) {
        slot_delete(wal, slot);
        return;
    }
    thread_lock(&filler->thread);
    slot_list_push(&filler->deleted, slot);
    atomic_fetch_add(&filler->deleting, 1);
    thread_wake(&filler->thread);
    thread_unlock(&filler->thread);
}

static bool has_number(const struct slot_list *list, uint32_t number)
{
    const struct slot *slot = list->first;
    while (slot != NULL && slot->number != number)
        slot = slot->next;
    return slot != NULL;
}

/* Returns the number for the next file. The numbers wrap around, and a new file must never replace another. */
static uint32_t free_number(const struct wal *wal)
{
    uint32_t number = wal->next_number % SLOT_NUMBERS;
    while (has_number(&wal->used, number) || has_number(&wal->spare, number))
        number = (number + 1) % SLOT_NUMBERS;
    return number;
}

struct slot *slot_take(struct wal *wal, uint64_t span)
{
    const struct slot *chosen = slot_choose(wal, wal->spare.first, span);
    if (chosen == NULL) return NULL;
    bool grown = chosen->size == wal->config.slot_size;
    struct slot *taken = NULL;
    for (uint32_t left = wal->spare.count; left > 0; left--) {
        struct slot *slot = slot_list_pop(&wal->spare);
        bool old = slot->sequence == 0 || slot->sequence + SMALL_SLOTS <= wal->sequence;
        if (slot == chosen) {
            taken = slot;
        } else if (grown && old && taken == NULL) {
            slot_remove(wal, slot);
        } else {
            slot_list_push(&wal->spare, slot);
        }
    }
    return taken;
}

void slots_changed(struct wal *wal)
{
    uint64_t bytes = 0;
    for (struct slot *slot = wal->used.first; slot != NULL; slot = slot->next) {
        bytes += slot->size;
    }
    for (struct slot *slot = wal->spare.first; slot != NULL; slot = slot->next) {
        bytes += slot->size;
    }
    plan_reset(wal);
    counter_set(&wal->bytes, bytes);
    atomic_store_explicit(&wal->slots_spare, wal->spare.count, memory_order_relaxed);
    atomic_store(&wal->filler.is_paced, slots_full_size(wal, &wal->spare) > 0);
}

/* Makes a filled slot. It gets its name only when every block is written, so a slot file is never
 * half made. Runs in the filler's thread or the owner's; touches nothing of the log. */
static enum err slot_create(const struct disk *disk, uint32_t number, uint64_t size,
    const atomic_bool *is_paced, struct slot **slot_out)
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
    err = disk->fill(disk->ctx, slot->file, size, is_paced);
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
    struct slot *deleted = slot_list_pop(&filler->deleted);
    if (deleted != NULL) {
        thread_unlock(&filler->thread);
        slot_delete(wal, deleted);
        thread_lock(&filler->thread);
        atomic_fetch_sub(&filler->deleting, 1);
        thread_notify(&filler->thread, wal->config.wake, wal->config.ctx);
        return true;
    }
    if (!filler->wanted || atomic_load(&filler->ready)) return false;
    uint32_t number = filler->number;
    thread_unlock(&filler->thread);
    struct slot *slot = NULL;
    enum err err =
        slot_create(&wal->io.disk, number, wal->config.slot_size, &filler->is_paced, &slot);
    thread_lock(&filler->thread);
    filler->slot = slot;
    filler->result = err;
    atomic_store(&filler->ready, true);
    thread_wake(&filler->thread);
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
    atomic_store(&filler->is_paced, false);
    thread_stop(&filler->thread);
    if (filler->slot != NULL) {
        slot_free(wal, filler->slot);
    }
    while (filler->deleted.count > 0)
        slot_delete(wal, slot_list_pop(&filler->deleted));
}

static void add_spare(struct wal *wal, struct slot *slot)
{
    wal->next_number = slot->number + 1;
    slot->written_ns = wal_now_ns(wal);
    slot_list_push(&wal->spare, slot);
}

void slot_made(struct wal *wal, struct slot *slot, enum err err)
{
    if (err == OK) {
        add_spare(wal, slot);
        wal->retry_ns = 0;
        slots_changed(wal);
        return;
    }
    if (wal->retry_ns == 0)
        log_warn("a new WAL file cannot be created in wal/; check the disk and its free space; "
                 "trying again every second",
            "error=%s spare=%u", err_name(err), wal->spare.count);
    wal->retry_ns = wal_now_ns(wal) + RETRY_NS;
}

void wal_allow_overdraft(struct wal *wal, bool allowed)
{
    wal->may_overdraw = allowed;
    wal->has_overdrawn |= allowed;
}

static bool slot_wanted(const struct wal *wal)
{
    uint64_t bytes = counter_get(&wal->bytes) + wal->config.slot_size;
    if (wal->small || (bytes > wal->config.bytes_max && !wal->may_overdraw)) return false;
    return slots_full_size(wal, &wal->spare) < wal->config.spare_slots;
}

/* What a start writes does not count as use. */
static bool outgrows_small_slots(const struct wal *wal)
{
    uint64_t slot_size = wal->config.slot_size;
    bool in_use = counter_get(&wal->written_bytes) > slot_size_min(&wal->config) / 4;
    uint64_t value_max = slot_size / 4 + slot_size / 256;
    return wal->spare.count == 0 || wal->plan.overflows ||
        (in_use && wal->plan.offset + value_max > wal->plan.size);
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
        bool is_excess = wal->has_overdrawn && counter_get(&wal->bytes) > wal->config.bytes_max;
        if (slot_size_is_made(&wal->config, slot->size) && !is_excess) {
            memset(slot->marks, 0, sizeof slot->marks);
            slot_list_push(&wal->spare, slot);
            continue;
        }
        slot_remove(wal, slot); /* or the size was changed by configuration */
        slots_changed(wal);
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
        slot_made(wal, slot, err);
    }
    if (wal->small && outgrows_small_slots(wal)) wal->small = false;
    if (wal->poisoned || !slot_wanted(wal)) return;
    if (wal->retry_ns != 0 && wal_now_ns(wal) < wal->retry_ns) return;
    if (!filler->thread.started) {
        while (slot_wanted(wal)) {
            struct slot *slot = NULL;
            enum err err =
                slot_create(&wal->io.disk, free_number(wal), wal->config.slot_size, NULL, &slot);
            slot_made(wal, slot, err);
            if (err != OK) return;
        }
        return;
    }
    /* `wanted` is written by this thread alone. */
    if (filler->wanted) return;
    thread_lock(&filler->thread);
    filler->wanted = true;
    filler->number = free_number(wal);
    thread_wake(&filler->thread);
    thread_unlock(&filler->thread);
}

uint64_t wal_surplus(const struct wal *wal, lsn_t lsn)
{
    uint32_t count = slots_full_size(wal, &wal->spare), kept = wal->config.spare_slots;
    for (const struct slot *slot = wal->used.first; slot != wal->used.last; slot = slot->next) {
        if (slot->end > lsn || slot->next->base > counter_get(&wal->durable)) break;
        count += lsn > 0 && slot->size == wal->config.slot_size;
    }
    return count > kept ? (count - kept) * wal->config.slot_size : 0;
}

/* Deletes the spare slot that wal_past_read() misses least: an unused one, or else the oldest. */
static void remove_oldest_spare(struct wal *wal)
{
    /* admitted batches may be waiting for the spare slots */
    if (wal->plan.spare != wal->spare.first) return;
    const struct slot *oldest = wal->spare.first;
    for (const struct slot *slot = oldest; slot != NULL; slot = slot->next) {
        if (slot->sequence < oldest->sequence) oldest = slot;
    }
    for (uint32_t left = wal->spare.count; left > 0; left--) {
        struct slot *slot = slot_list_pop(&wal->spare);
        if (slot == oldest) {
            slot_remove(wal, slot);
        } else {
            slot_list_push(&wal->spare, slot);
        }
    }
    slots_changed(wal);
}

void wal_shrink(struct wal *wal, lsn_t lsn)
{
    if (wal_surplus(wal, 0) > 0) {
        remove_oldest_spare(wal);
    } else if (wal_surplus(wal, lsn) > 0) {
        readers_lapse(wal, wal->used.first);
        wal_trim(wal, wal->used.first->end);
    }
}

/* The extra file is the one that a light load fills between two checkpoints. */
void wal_shrink_unused(struct wal *wal, uint64_t age_ns)
{
    uint64_t now_ns = wal_now_ns(wal);
    uint32_t unused = 0;
    for (const struct slot *slot = wal->spare.first; slot != NULL; slot = slot->next)
        unused += slot->size == wal->config.slot_size && now_ns - slot->written_ns >= age_ns;
    if (unused > wal->config.spare_slots + 1) remove_oldest_spare(wal);
}

bool wal_is_shrinking(const struct wal *wal)
{
    return atomic_load(&wal->filler.deleting) > 0;
}

bool wal_is_growing(const struct wal *wal)
{
    return wal->filler.thread.started && wal->filler.wanted && wal->retry_ns == 0;
}

void slots_await(struct wal *wal)
{
    struct filler *filler = &wal->filler;
    ASSERT(wal_is_growing(wal));
    atomic_store(&filler->is_paced, false);
    thread_lock(&filler->thread);
    while (!atomic_load(&filler->ready)) {
        thread_wait(&filler->thread);
    }
    thread_unlock(&filler->thread);
}

static enum err slot_add(struct wal *wal, uint64_t size)
{
    struct slot *slot = NULL;
    TRY(slot_create(&wal->io.disk, free_number(wal), size, NULL, &slot));
    add_spare(wal, slot);
    return OK;
}

/* The segment of this run needs a slot, and the log never has fewer than two: on a full disk, what is in the older
 * one can be checkpointed, which gives it back. */
enum err slots_first(struct wal *wal)
{
    enum { SLOTS_MIN = 2 };
    uint64_t least = slot_size_min(&wal->config);
    bool small = wal->config.starts_small &&
        slots_full_size(wal, &wal->used) + slots_full_size(wal, &wal->spare) == 0;
    /* an interrupted first start may have made some of them */
    while (small && wal->used.count == 0 && wal->spare.count < SMALL_SLOTS) {
        TRY(slot_add(wal, wal->spare.count == 0 ? FIRST_SLOT_TIMES * least : least));
    }
    while (wal->spare.count == 0 || wal->used.count + wal->spare.count < SLOTS_MIN) {
        TRY(slot_add(wal, wal->config.slot_size));
        small = false;
    }
    wal->small = small;
    return OK;
}
