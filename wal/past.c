#include "wal/wal_internal.h"

/* What the log's files still have. A slot that is trimmed keeps its segment until it is used again, and the spare that
 * has waited longest is used first: so the segments before those that are needed can be read for a while, also after a
 * restart, and it costs neither room nor a write. Nothing is pinned: a place is looked up anew for each call. */

enum { PAST_WINDOW = 256 << 10 };

static const struct slot *slot_before(const struct wal *wal, const struct slot *newer)
{
    const struct slot_list *lists[] = {&wal->used, &wal->spare};
    for (size_t i = 0; i < 2 && newer->previous != 0 && newer->previous < newer->sequence; i++) {
        for (const struct slot *slot = lists[i]->first; slot != NULL; slot = slot->next) {
            if (slot->sequence == newer->previous) return slot;
        }
    }
    return NULL;
}

static struct wal_place place_of(const struct slot *slot)
{
    return (struct wal_place){.sequence = slot->sequence,
        .offset = DISK_BLOCK,
        .lsn = slot->base,
        .previous_crc = slot->crc};
}

struct wal_place wal_past_begin(const struct wal *wal)
{
    const struct slot *slot = wal->used.last, *before;
    if (slot == NULL) return (struct wal_place){0};
    while ((before = slot_before(wal, slot)) != NULL)
        slot = before;
    return place_of(slot);
}

static enum err read_batch(const struct wal *wal, const struct slot *slot, struct window *window,
    struct wal_place *place, wal_record_fn *each, void *ctx)
{
    struct expect expect = {.sequence = slot->sequence,
        .nonce = slot->nonce,
        .first = place->lsn,
        .previous_crc = place->previous_crc,
        .chained = true};
    struct batch_header header;
    struct bytes records;
    struct wal_record record;
    enum err err = window_batch(window, wal->seed, place->offset, &expect, &header, &records);
    if (err != OK) return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    while (record_next(&records, &record) == OK)
        TRY(each(ctx, &record));
    place->offset += batch_span(&header);
    place->lsn += header.records;
    place->previous_crc = header.crc;
    return OK;
}

enum err wal_past_read(
    const struct wal *wal, struct wal_place *place, size_t bytes, wal_record_fn *each, void *ctx)
{
    const struct slot *slot = wal->used.last, *after = NULL;
    while (slot != NULL && slot->sequence != place->sequence) {
        after = slot;
        slot = slot_before(wal, slot);
    }
    if (slot == NULL) return ERR_GAP;
    lsn_t durable = counter_get(&wal->durable), end = after != NULL ? after->cover - 1 : UINT64_MAX;
    if (place->lsn > durable) return ERR_NOT_FOUND;
    struct window window;
    TRY(window_init(&window, &wal->io.disk, PAST_WINDOW));
    window_seek(&window, slot->file, slot->size);
    enum err err = OK;
    uint64_t until = place->offset + bytes;
    while (err == OK && place->lsn <= end && place->lsn <= durable && place->offset < until)
        err = read_batch(wal, slot, &window, place, each, ctx);
    window_deinit(&window);
    if (after != NULL && err != ERR_NOMEM && (err != OK || place->lsn > end))
        *place = place_of(after);
    return err;
}
