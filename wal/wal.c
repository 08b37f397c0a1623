#define _GNU_SOURCE
#include "wal/wal.h"

#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/hash.h"
#include "base/logger.h"
#include "base/progress.h"
#include "wal/wal_internal.h"

/* The log as its owner sees it: append, flush, durable, trim.
 *
 * Life of a record. wal_append() writes its header into the open chunk and hands out the place of
 * the payload. wal_flush() says that all payloads are there. As soon as fewer than `depth` writes
 * are in flight, the chunk is closed, given its place in the current slot (or in the next spare
 * one), its checksums and its promise, and submitted as one durable write; what is appended
 * meanwhile collects in the next chunk. On completion the durable mark moves, in order of LSN, and
 * the chunk goes back to the pool.
 *
 * Placement is decided when a batch is sent, not when its records arrive, so the promise in it is as
 * fresh as can be and a batch may wait for a slot. The rule of placement is so simple (it fits into
 * the current slot or goes to the start of the next, slot_choose()) that `plan` can run it ahead: admission refuses
 * what the slots at hand cannot take, and what was admitted never fails for lack of space.
 *
 * The part of a checksum that covers the payload is computed at flush even if the batch must wait,
 * so that little is left to do between two writes. */

/* Chunks */

static struct chunk *chunk_make(struct wal *wal, size_t span)
{
    size_t memory = wal->chunk_size;
    bool ordinary = DISK_BLOCK + BATCH_HEADER + span <= memory;
    if (ordinary && wal->pool != NULL) {
        struct chunk *chunk = wal->pool;
        wal->pool = chunk->next;
        wal->pooled--;
        return chunk;
    }
    if (!ordinary) {
        memory = DISK_BLOCK + round_up(BATCH_HEADER + span, DISK_BLOCK);
    }
    struct chunk *chunk = calloc(1, sizeof *chunk);
    if (chunk == NULL) return NULL;
    chunk->memory = aligned_alloc(DISK_BLOCK, memory);
    if (chunk->memory == NULL) {
        free(chunk);
        return NULL;
    }
    chunk->capacity = memory - DISK_BLOCK;
    chunk->pooled = ordinary;
    return chunk;
}

static void chunk_free(struct chunk *chunk)
{
    free(chunk->memory);
    free(chunk);
}

static void chunk_drop(struct wal *wal, struct chunk *chunk)
{
    if (!chunk->pooled || wal->pooled >= CHUNK_POOL) {
        chunk_free(chunk);
        return;
    }
    chunk->next = wal->pool;
    wal->pool = chunk;
    wal->pooled++;
}

static void plan_place(const struct wal *wal, struct wal_plan *plan, size_t batch)
{
    uint64_t span = round_up(batch, DISK_BLOCK);
    if (plan->overflows) return;
    if (plan->offset + span > plan->size) {
        const struct slot *slot = slot_choose(wal, plan->spare, span);
        *plan = slot == NULL ? (struct wal_plan){.overflows = true}
                             : (struct wal_plan){DISK_BLOCK, slot->size, slot->next, false};
    }
    plan->offset += span;
}

void plan_reset(struct wal *wal)
{
    wal->plan = (struct wal_plan){.spare = wal->spare.first};
    if (!wal->starting) {
        wal->plan.offset = wal->used.last->end_offset;
        wal->plan.size = wal->used.last->size;
    }
    for (const struct chunk *chunk = wal->unsent; chunk != NULL; chunk = chunk->next) {
        if (chunk != wal->open) plan_place(wal, &wal->plan, chunk->size);
    }
}

static void chunk_close(struct wal *wal)
{
    struct chunk *chunk = wal->open;
    if (chunk == NULL) return;
    plan_place(wal, &wal->plan, chunk->size);
    wal->open = NULL;
}

static struct chunk *chunk_open(struct wal *wal, size_t span)
{
    struct chunk *chunk = chunk_make(wal, span);
    if (chunk == NULL) return NULL;
    chunk_close(wal);
    chunk->next = NULL;
    chunk->wal = wal;
    chunk->size = BATCH_HEADER;
    chunk->summed = BATCH_HEADER;
    chunk->first = wal->next;
    chunk->records = 0;
    chunk->sent = false;
    chunk->done = false;
    if (wal->newest != NULL) {
        wal->newest->next = chunk;
    } else {
        wal->undurable = chunk;
    }
    wal->newest = chunk;
    if (wal->unsent == NULL) {
        wal->unsent = chunk;
    }
    wal->open = chunk;
    return chunk;
}

/* Sums the payloads that are complete. */
static void chunk_sum(struct chunk *chunk)
{
    uint8_t *batch = chunk_batch(chunk);
    size_t offset = chunk->summed;
    while (offset < chunk->size) {
        uint8_t *at = batch + offset;
        store_u32(at, record_sum_payload(at));
        offset += record_span(load_u32(at + 4));
    }
    chunk->summed = offset;
}

/* Starts a segment in the next spare slot. The header goes into the block in front of the batch
 * that opens it, and with it to the disk. */
static bool segment_start(struct wal *wal, lsn_t base, size_t span, uint8_t *block)
{
    struct slot *slot = slot_take(wal, span);
    if (slot == NULL) return false;
    struct slot *before = wal->used.last;
    struct segment_header header = {
        .sequence = ++wal->sequence,
        .base_lsn = base,
        .promise = counter_get(&wal->durable),
        .slot_size = slot->size,
        .wall_ms = wal->io.clock.wall_ms(wal->io.clock.ctx),
    };
    memcpy(header.store_id, wal->config.store_id, 16);
    if (wal->starting) {
        header.prev_sequence = wal->recovered.prev_sequence;
        header.prev_end_lsn = wal->recovered.end;
        header.prev_end_offset = wal->recovered.prev_offset;
        header.flags = wal->recovered.lost ? SEGMENT_CUT : 0;
        wal->starting = false;
    } else {
        header.prev_sequence = before->sequence;
        header.prev_end_lsn = before->end;
        header.prev_end_offset = before->end_offset;
    }
    /* Differs between lives of a slot even if the sequence should repeat after a lost header. */
    uint64_t mixed[4] = {header.sequence, base, (uint64_t)header.wall_ms, wal_now_ns(wal)};
    header.nonce = hash64(wal->io.seed, bytes_of(mixed, sizeof mixed));
    segment_encode(&header, block);
    slot_set_segment(slot, &header);
    slot_list_push(&wal->used, slot);
    wal->previous_crc = header.crc;
    slots_changed(wal);
    return true;
}

/* Gives the batch its place, checksums and promise. False: no slot is free for it yet. */
static bool chunk_place(struct wal *wal, struct chunk *chunk)
{
    uint8_t *batch = chunk_batch(chunk);
    size_t span = round_up(chunk->size, DISK_BLOCK);
    struct slot *slot = wal->used.last;
    bool fresh = wal->starting || slot->end_offset + span > slot->size;
    if (fresh) {
        if (!segment_start(wal, chunk->first, span, chunk->memory)) return false;
        slot = wal->used.last;
    }
    ASSERT(slot->end_offset + span <= slot->size);
    ASSERT(chunk->summed == chunk->size);
    ASSERT(slot->end + 1 == chunk->first);
    memset(batch + chunk->size, 0, span - chunk->size);
    uint32_t seed = record_seed(slot->sequence, slot->nonce);
    uint32_t all = 0;
    for (size_t offset = BATCH_HEADER; offset < chunk->size;) {
        uint8_t *at = batch + offset;
        store_u32(at, record_sum_header(seed, load_u32(at), at));
        all = crc32c(all, at, 4);
        offset += record_span(load_u32(at + 4));
    }
    chunk->promise = counter_get(&wal->durable);
    chunk->sequence = slot->sequence;
    struct batch_header header = {
        .sequence = slot->sequence,
        .nonce = slot->nonce,
        .first_lsn = chunk->first,
        .promise = chunk->promise,
        .wall_ms = wal->io.clock.wall_ms(wal->io.clock.ctx),
        .records = chunk->records,
        .bytes = (uint32_t)(chunk->size - BATCH_HEADER),
        .block = (uint32_t)(slot->end_offset / DISK_BLOCK),
        .previous_crc = wal->previous_crc,
        .records_crc = all,
    };
    batch_encode(wal->seed, &header, batch);
    slot_mark(slot, chunk->first, slot->end_offset, wal->previous_crc);
    wal->previous_crc = header.crc;
    chunk->op.file = slot->file;
    chunk->op.offset = fresh ? 0 : slot->end_offset;
    chunk->op.at = fresh ? chunk->memory : batch;
    chunk->op.size = fresh ? DISK_BLOCK + span : span;
    slot->end = chunk_last(chunk);
    slot->end_offset += span;
    return true;
}

/* A write ended; the order of LSN is restored by advance(). */
static void chunk_written(struct disk_op *op, enum err result)
{
    struct chunk *chunk = op->ctx;
    struct wal *wal = chunk->wal;
    ASSERT(chunk->sent && !chunk->done && wal->in_flight > 0);
    wal->in_flight--;
    chunk->done = true;
    uint64_t waited = (uint64_t)op->delay_us * 1000;
    uint64_t took = wal_now_ns(wal) - chunk->started_ns;
    histogram_record(&wal->sync_ns, took > waited ? took - waited : 0);
    if (result == OK) return;
    if (!wal->poisoned) {
        log_error("a write to the WAL failed; durability is lost; check the disk (dmesg) before "
                  "you start the node again",
            "error=%s first_lsn=%llu", err_name(result), (unsigned long long)chunk->first);
    }
    wal->poisoned = true;
}

/* Moves the durable mark over what is complete, in order of LSN, and drops those chunks. */
static void advance(struct wal *wal)
{
    while (wal->undurable != NULL && !wal->poisoned) {
        struct chunk *chunk = wal->undurable;
        if (!chunk->done) return;
        counter_set(&wal->durable, chunk_last(chunk));
        wal->promised = chunk->promise;
        wal->durable_sequence = chunk->sequence;
        wal->undurable = chunk->next;
        if (wal->undurable == NULL) wal->newest = NULL;
        ASSERT(chunk != wal->open && chunk != wal->unsent);
        chunk_drop(wal, chunk);
    }
}

static void report_durable(struct wal *wal)
{
    lsn_t durable = counter_get(&wal->durable);
    if (durable <= wal->reported) return;
    wal->reported = durable;
    if (wal->config.on_durable != NULL) {
        wal->config.on_durable(wal->config.ctx, durable);
    }
}

static struct note end_note(const struct wal *wal)
{
    return (struct note){
        .sequence = wal->durable_sequence,
        .durable = counter_get(&wal->durable),
        .stored = wal->stored,
    };
}

/* Readies the next batch that may go. */
static struct chunk *chunk_take(struct wal *wal)
{
    struct chunk *chunk = wal->unsent;
    if (chunk == NULL || wal->poisoned || chunk_last(chunk) > wal->flushed) return NULL;
    if (chunk == wal->open) {
        chunk_close(wal);
    }
    chunk_sum(chunk);
    if (!chunk_place(wal, chunk)) return NULL;
    chunk->sent = true;
    chunk->started_ns = wal->used.last->written_ns = wal_now_ns(wal);
    chunk->op.delay_us = wal->delay_us;
    chunk->op.done = chunk_written;
    chunk->op.ctx = chunk;
    wal->delay_us = 0;
    wal->unsent = chunk->next;
    wal->in_flight++;
    counter_add(&wal->batches, 1);
    counter_add(&wal->written_bytes, chunk->op.size);
    histogram_record(&wal->batch_records, chunk->records);
    return chunk;
}

static void pump(struct wal *wal)
{
    while (wal->in_flight < wal->config.depth) {
        struct chunk *chunk = chunk_take(wal);
        if (chunk == NULL) return;
        wal->io.disk.submit(wal->io.disk.ctx, &chunk->op);
    }
}

static void mark_flushed(struct wal *wal)
{
    wal->flushed = wal->next - 1;
    for (struct chunk *chunk = wal->unsent; chunk != NULL; chunk = chunk->next) {
        if (chunk->next != NULL) progress_report();
        chunk_sum(chunk);
    }
}

/* Admission */

static bool slots_suffice(const struct wal *wal, size_t size)
{
    struct wal_plan plan = wal->plan;
    size_t span = record_span(size);
    size_t batch = BATCH_HEADER + span;
    if (wal->open != NULL) {
        if (wal->open->capacity - wal->open->size >= span) {
            batch = wal->open->size + span;
        } else {
            plan_place(wal, &plan, wal->open->size);
        }
    }
    plan_place(wal, &plan, batch);
    /* Room for one MARK, which nobody asks admission for. */
    plan_place(wal, &plan, DISK_BLOCK);
    return !plan.overflows;
}

enum err wal_admit(struct wal *wal, size_t size)
{
    if (wal->poisoned) return ERR_POISONED;
    if (size > wal_record_size_max(wal)) return ERR_TOO_LARGE;
    bool refused = atomic_load_explicit(&wal->full, memory_order_relaxed);
    size_t open = wal->open == NULL ? 0 : wal->open->size;
    uint64_t most = wal->plan.offset + open + record_span(size) + 4 * (uint64_t)DISK_BLOCK;
    if (most <= wal->plan.size && !refused) return OK;
    bool fits = slots_suffice(wal, size);
    if (!fits) {
        wal->small = false;
        slots_maintain(wal);
        fits = slots_suffice(wal, size);
        /* to refuse for want of space that is on its way would be a lie */
        if (!fits && wal_is_growing(wal)) return ERR_AGAIN;
    }
    if (fits == refused) {
        atomic_store_explicit(&wal->full, !fits, memory_order_relaxed);
        /* at its budget the log only waits for a checkpoint */
        if (!fits && wal_is_starved(wal)) {
            log_warn("the WAL is full; writes are refused until there is space: free disk space or "
                     "delete keys",
                "files=%u bytes=%llu", slot_count(wal),
                (unsigned long long)counter_get(&wal->bytes));
        }
    }
    return fits ? OK : ERR_FULL;
}

/* With two full-size slots, a checkpoint can make room for any record. */
static bool depends_on_small_slots(const struct wal *wal)
{
    return wal->config.starts_small &&
        slots_full_size(wal, &wal->used) + slots_full_size(wal, &wal->spare) < 2;
}

bool wal_needs_full_slot(const struct wal *wal, size_t size)
{
    return size > wal->chunk_size && depends_on_small_slots(wal);
}

void wal_grow(struct wal *wal)
{
    if (!wal->small) return;
    wal->small = false;
    slots_maintain(wal);
}

enum err wal_admit_now(struct wal *wal, size_t size)
{
    enum err err = wal_admit(wal, size);
    while (err == ERR_AGAIN && depends_on_small_slots(wal)) {
        slots_await(wal);
        err = wal_admit(wal, size);
    }
    return err;
}

size_t wal_record_size_max(const struct wal *wal)
{
    return (size_t)(wal->config.slot_size / 2) - DISK_BLOCK;
}

size_t wal_batch_size(const struct wal *wal)
{
    return wal->chunk_size / 16;
}

/* The owner's calls */

void *wal_append(struct wal *wal, uint8_t type, uint64_t group, size_t size, lsn_t *lsn_out)
{
    ASSERT(size <= wal_record_size_max(wal));
    size_t span = record_span(size);
    struct chunk *chunk = wal->open;
    if (chunk == NULL || chunk->capacity - chunk->size < span) {
        chunk = chunk_open(wal, span);
        if (chunk == NULL) return NULL;
    }
    uint8_t *at = chunk_batch(chunk) + chunk->size;
    lsn_t lsn = wal->next++;
    record_begin(at, type, group, size, lsn);
    chunk->size += span;
    chunk->records++;
    counter_set(&wal->last, lsn);
    counter_add(&wal->payload_bytes, size);
    if (type != WAL_RECORD_MARK) {
        wal->last_data = lsn;
    }
    if (lsn_out != NULL) {
        *lsn_out = lsn;
    }
    return at + RECORD_HEADER;
}

void wal_flush(struct wal *wal, uint32_t delay_us)
{
    wal->delay_us = delay_us;
    mark_flushed(wal);
    pump(wal);
    slots_maintain(wal);
}

void wal_flush_inline(struct wal *wal)
{
    if (wal->in_flight > 0) {
        wal_flush(wal, 0);
        return;
    }
    wal->delay_us = 0;
    mark_flushed(wal);
    for (;;) {
        struct chunk *chunk = chunk_take(wal);
        if (chunk == NULL) break;
        struct disk_op *op = &chunk->op;
        enum err err =
            wal->io.disk.write_durable(wal->io.disk.ctx, op->file, op->offset, op->at, op->size);
        chunk_written(op, err);
    }
    advance(wal);
    slots_maintain(wal);
    report_durable(wal);
}

enum err wal_poll(struct wal *wal)
{
    if (wal->in_flight > 0) {
        (void)wal->io.disk.poll(wal->io.disk.ctx);
    }
    advance(wal);
    /* The next write first: the owner's work on what is durable now goes on beside it. An owner that
     * works in turns sends it at the end of this one, with what arrives until then. */
    if (!wal->config.turns) pump(wal);
    report_durable(wal);
    if (wal->poisoned) return ERR_POISONED;
    struct note note = end_note(wal);
    witness_keep(&wal->witness, &note, wal_now_ns(wal));
    slots_maintain(wal);
    if (atomic_load_explicit(&wal->full, memory_order_relaxed) && slots_suffice(wal, 0)) {
        atomic_store_explicit(&wal->full, false, memory_order_relaxed);
    }
    return OK;
}

static bool mark_due(const struct wal *wal)
{
    return !wal->poisoned && wal->undurable == NULL && wal->promised < wal->last_data;
}

void wal_idle(struct wal *wal)
{
    if (!mark_due(wal)) return;
    if (wal_append(wal, WAL_RECORD_MARK, 0, 0, NULL) == NULL) return;
    wal_flush(wal, 0);
}

bool wal_waiting(const struct wal *wal)
{
    return wal->unsent != NULL;
}

bool wal_is_quiet(const struct wal *wal)
{
    return wal->undurable == NULL && !mark_due(wal) && wal->witness.since_ns == 0;
}

bool wal_in_flight(const struct wal *wal)
{
    return wal->in_flight > 0;
}

void wal_stored(struct wal *wal, lsn_t lsn)
{
    if (lsn > wal->stored) wal->stored = lsn;
}

void wal_trim(struct wal *wal, lsn_t lsn)
{
    ASSERT(lsn <= counter_get(&wal->durable));
    wal_stored(wal, lsn);
    if (lsn <= counter_get(&wal->trimmed)) return;
    counter_set(&wal->trimmed, lsn);
    slots_maintain(wal);
    pump(wal);
}

bool wal_cannot_grow(const struct wal *wal)
{
    return wal->retry_ns != 0;
}

bool wal_is_starved(const struct wal *wal)
{
    return wal->retry_ns != 0 && wal->spare.count == 0;
}

uint64_t wal_kept_max(const struct wal *wal)
{
    return wal_is_starved(wal) ? 0 : wal->config.bytes_max / 2;
}

uint64_t wal_room_keeping(const struct wal *wal, lsn_t lsn)
{
    uint64_t taken = 0, most = wal_kept_max(wal), slot_size = wal->config.slot_size;
    for (const struct slot *slot = wal->used.first; slot != NULL; slot = slot->next) {
        if (slot->end >= lsn || slot->next == NULL) taken += slot->size;
    }
    if (lsn <= counter_get(&wal->trimmed) || taken > most) return 0;
    const struct slot *last = wal->used.last;
    return (most - taken) / slot_size * slot_size + last->size - last->end_offset;
}

lsn_t wal_kept_after(const struct wal *wal)
{
    uint64_t bytes = wal_kept_max(wal);
    uint64_t left = 0;
    for (const struct slot *slot = wal->used.first; slot != NULL; slot = slot->next)
        left += slot->size;
    lsn_t lsn = 0;
    for (const struct slot *slot = wal->used.first; slot->next != NULL; slot = slot->next) {
        if (left <= bytes) break;
        left -= slot->size;
        lsn = slot->end;
    }
    return lsn;
}

uint64_t wal_segment(const struct wal *wal)
{
    return wal->durable_sequence;
}

void wal_stats(const struct wal *wal, struct wal_stats *stats_out)
{
    *stats_out = (struct wal_stats){
        .last = counter_get(&wal->last),
        .durable = counter_get(&wal->durable),
        .trimmed = counter_get(&wal->trimmed),
        .bytes = counter_get(&wal->bytes),
        .batches = counter_get(&wal->batches),
        .payload_bytes = counter_get(&wal->payload_bytes),
        .written_bytes = counter_get(&wal->written_bytes),
        .slots_spare = atomic_load_explicit(&wal->slots_spare, memory_order_relaxed),
        .full = atomic_load_explicit(&wal->full, memory_order_relaxed),
        .sync_ns = &wal->sync_ns,
        .batch_records = &wal->batch_records,
    };
}

/* Opening and closing */

/* Writes the batch that opens the segment of this run: one MARK, durable before anything is served.
 * From here on it is recorded where the log of the run before ended. On a full disk the segment waits for
 * a slot and then opens with the first batch: until then nothing is written, so nothing is decided. */
static enum err segment_first(struct wal *wal)
{
    wal->starting = true;
    enum err err = slots_first(wal);
    if (err == ERR_FULL && wal->used.count > 0) {
        slot_made(wal, NULL, err);
        slots_changed(wal);
        return OK;
    }
    TRY(err);
    if (wal_append(wal, WAL_RECORD_MARK, 0, 0, NULL) == NULL) return ERR_NOMEM;
    struct chunk *chunk = wal->open;
    chunk_sum(chunk);
    wal->open = NULL;
    wal->unsent = NULL;
    bool placed = chunk_place(wal, chunk);
    ASSERT(placed);
    struct disk_op *op = &chunk->op;
    TRY(wal->io.disk.write_durable(wal->io.disk.ctx, op->file, op->offset, op->at, op->size));
    struct wal_record mark = {.lsn = chunk->first, .type = WAL_RECORD_MARK};
    chunk->done = true;
    advance(wal);
    wal->flushed = mark.lsn;
    wal->reported = mark.lsn;
    plan_reset(wal);
    if (wal->config.on_replay == NULL) return OK;
    return wal->config.on_replay(wal->config.ctx, &mark);
}

static void chunks_free(struct chunk *chunk)
{
    for (struct chunk *next; chunk != NULL; chunk = next) {
        next = chunk->next;
        chunk_free(chunk);
    }
}

static void wal_free(struct wal *wal)
{
    filler_stop(wal);
    witness_stop(&wal->witness, NULL);
    chunks_free(wal->undurable);
    chunks_free(wal->pool);
    struct slot *slot;
    while (
        (slot = slot_list_pop(&wal->used)) != NULL || (slot = slot_list_pop(&wal->spare)) != NULL) {
        slot_free(wal, slot);
    }
    free(wal);
}

static void config_defaults(struct wal_config *config)
{
    if (config->slot_size == 0) {
        config->slot_size = 64u << 20;
    }
    if (config->spare_slots == 0) {
        config->spare_slots = 2;
    }
    if (config->bytes_max == 0) {
        config->bytes_max = 4ull << 30;
    }
    if (config->depth == 0) {
        config->depth = 1;
    }
    /* With less than the current slot, the one before it and a spare the log cannot turn over. */
    if (config->bytes_max < 3 * config->slot_size) {
        config->bytes_max = 3 * config->slot_size;
    }
}

enum err wal_open(
    const struct wal_config *config, struct wal_recovery *report, struct wal **wal_out)
{
    ASSERT(config->io != NULL);
    memset(report, 0, sizeof *report);
    struct wal *wal = calloc(1, sizeof *wal);
    if (wal == NULL) return ERR_NOMEM;
    wal->config = *config;
    wal->io = *config->io;
    config_defaults(&wal->config);
    uint64_t slot_size = wal->config.slot_size;
    if (slot_size % DISK_BLOCK != 0 || slot_size < 8 * (uint64_t)DISK_BLOCK ||
        slot_size > 1u << 31) {
        free(wal);
        return EXPLAIN(report, ERR_INVALID,
            "the slot size %llu is not a multiple of %d between 32 KiB and 2 GiB",
            (unsigned long long)slot_size, DISK_BLOCK);
    }
    wal->seed = batch_seed(config->store_id);
    uint64_t least = slot_size_min(&wal->config);
    ASSERT(!config->starts_small || least % (4 * DISK_BLOCK) == 0);
    wal->chunk_size = least / 2 < CHUNK_SIZE ? (size_t)least / 2 : CHUNK_SIZE;
    wal->chunk_size -= wal->chunk_size % DISK_BLOCK;
    enum err err = recovery_run(wal, report, &wal->recovered);
    if (err != OK) goto out;
    /* a slot's name may be in the cache alone, if the process that made it died before it could sync the folder */
    err = config->io->disk.sync_folder(config->io->disk.ctx);
    if (err != OK) {
        EXPLAIN(report, err, "the WAL directory cannot be synced: %s", err_text(err));
        goto out;
    }
    wal->next = wal->recovered.base;
    wal->last_data = 0;
    wal->reported = wal->recovered.end;
    wal->flushed = wal->recovered.end;
    wal->durable_sequence = wal->used.last == NULL ? 0 : wal->used.last->sequence;
    counter_set(&wal->last, wal->recovered.end);
    counter_set(&wal->durable, wal->recovered.end);
    counter_set(&wal->trimmed, config->applied);
    wal->stored = config->applied;
    err = segment_first(wal);
    if (err != OK) {
        EXPLAIN(report, err, "the WAL cannot start a new segment: %s", err_text(err));
        goto out;
    }
    struct note note = end_note(wal);
    err = witness_start(&wal->witness, &wal->io, config->store_id, &note, config->background);
    if (err != OK) goto out;
    if (wal->config.background) {
        err = filler_start(wal);
        if (err != OK) goto out;
    }
    slots_maintain(wal);
    report->last = counter_get(&wal->durable);
    *wal_out = wal;
    return OK;
out:
    if (report->detail[0] == 0) {
        EXPLAIN(report, err, "the WAL cannot be read: %s", err_text(err));
    }
    wal_free(wal);
    return err;
}

void wal_close(struct wal *wal)
{
    if (wal == NULL) return;
    wal->config.on_durable = NULL;
    int rounds = 0;
    while (wal->in_flight > 0) {
        if (wal->io.disk.poll(wal->io.disk.ctx) > 0) {
            rounds = 0;
        } else if (++rounds > 2000) {
            nanosleep(&(struct timespec){.tv_nsec = 50000}, NULL);
        }
        advance(wal);
        pump(wal);
    }
    if (mark_due(wal) && wal_append(wal, WAL_RECORD_MARK, 0, 0, NULL) != NULL) {
        wal_flush_inline(wal);
    }
    struct note last = end_note(wal);
    last.closed = !wal->poisoned;
    witness_stop(&wal->witness, wal->poisoned ? NULL : &last);
    wal_free(wal);
}
