#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "wal/wal_internal.h"

/* Reading slots: the window that recovery and readers share, and readers of a live log.
 *
 * A reader works on copies of what it needs to know about the slots it pinned, so it shares no memory
 * with the owner. */

enum { READER_WINDOW = 256 << 10 };

enum err window_init(struct window *window, const struct disk *disk, size_t capacity)
{
    *window = (struct window){.disk = disk, .capacity = round_up(capacity, DISK_BLOCK)};
    window->memory = aligned_alloc(DISK_BLOCK, window->capacity);
    return window->memory == NULL ? ERR_NOMEM : OK;
}

void window_deinit(struct window *window)
{
    free(window->memory);
    window->memory = NULL;
}

void window_seek(struct window *window, disk_file file, uint64_t limit)
{
    window->file = file;
    window->limit = limit - limit % DISK_BLOCK;
    window->offset = 0;
    window->size = 0;
}

/* Reads `size` bytes, or what lies before the first block that cannot be read; that must be `least`. */
static enum err window_fill(struct window *window, uint64_t offset, size_t size, size_t least)
{
    const struct disk *disk = window->disk;
    window->offset = offset;
    window->size = size;
    if (disk->read(disk->ctx, window->file, offset, window->memory, size) == OK) return OK;
    window->size = 0;
    for (size_t at = 0; at < size; at += DISK_BLOCK) {
        uint8_t *block = window->memory + at;
        if (disk->read(disk->ctx, window->file, offset + at, block, DISK_BLOCK) != OK) break;
        window->size += DISK_BLOCK;
    }
    return window->size >= least ? OK : ERR_IO;
}

enum err window_get(struct window *window, uint64_t offset, size_t size, struct bytes *out)
{
    if (offset >= window->limit) return ERR_NOT_FOUND;
    size = round_up(size, DISK_BLOCK);
    if (size > window->limit - offset) {
        size = (size_t)(window->limit - offset);
    }
    bool held = offset >= window->offset && offset + size <= window->offset + window->size;
    if (!held) {
        if (size > window->capacity) {
            uint8_t *memory = aligned_alloc(DISK_BLOCK, size);
            if (memory == NULL) return ERR_NOMEM;
            free(window->memory);
            window->memory = memory;
            window->capacity = size;
        }
        uint64_t left = window->limit - offset;
        size_t most = left < window->capacity ? (size_t)left : window->capacity;
        TRY(window_fill(window, offset, most, size));
    }
    size_t skip = (size_t)(offset - window->offset);
    *out = bytes_of(window->memory + skip, window->size - skip);
    return OK;
}

/* Reads and checks the header of the batch at `offset`, not its records; errors as window_batch(). */
static enum err window_header(struct window *window, uint32_t seed, uint64_t offset,
    const struct expect *expect, struct batch_header *header_out)
{
    struct bytes bytes;
    TRY(window_get(window, offset, DISK_BLOCK, &bytes));
    struct batch_header header;
    TRY(batch_decode(seed, bytes, &header));
    if (header.sequence != expect->sequence || header.nonce != expect->nonce) return ERR_CORRUPT;
    if (expect->chained && header.previous_crc != expect->previous_crc) return ERR_CORRUPT;
    if (header.block != offset / DISK_BLOCK) return ERR_CORRUPT;
    if (expect->first != 0 && header.first_lsn != expect->first) return ERR_CORRUPT;
    if (batch_span(&header) > window->limit - offset) return ERR_CORRUPT;
    *header_out = header;
    return OK;
}

enum err window_batch(struct window *window, uint32_t seed, uint64_t offset,
    const struct expect *expect, struct batch_header *header_out, struct bytes *records_out)
{
    struct batch_header header;
    TRY(window_header(window, seed, offset, expect, &header));
    struct bytes bytes;
    TRY(window_get(window, offset, (size_t)batch_span(&header), &bytes));
    uint32_t record = record_seed(header.sequence, header.nonce);
    TRY(batch_check(&header, record, bytes));
    *header_out = header;
    *records_out = bytes_of(bytes.at + BATCH_HEADER, header.bytes);
    return OK;
}

/* A pinned slot, as the reader sees it. */
struct piece {
    struct slot *slot; /* the owner's; the reading thread does not look inside */
    disk_file file;
    uint64_t size;
    uint64_t sequence;
    uint64_t nonce;
    lsn_t end; /* LSN_OPEN while it is the current slot */
};

#define LSN_OPEN UINT64_MAX

struct wal_reader {
    struct list_link link; /* in wal->readers; the owner's */
    atomic_bool lapsed; /* its slots were given to others: what it reads fails their checks */
    struct disk disk;
    uint32_t seed;
    lsn_t upto;
    lsn_t next; /* not before this one */
    ARRAY(struct piece) pieces;
    size_t at; /* piece being read */
    uint64_t offset; /* of the next batch in it */
    uint32_t previous_crc;
    struct window window;
    struct bytes records; /* left of the batch at hand */
};

static enum err reader_add(struct wal_reader *reader, struct slot *slot)
{
    struct piece *piece = ARRAY_ADD(&reader->pieces);
    if (piece == NULL) return ERR_NOMEM;
    slot->pins++;
    *piece = (struct piece){
        .slot = slot,
        .file = slot->file,
        .size = slot->size,
        .sequence = slot->sequence,
        .nonce = slot->nonce,
        .end = slot->next == NULL ? LSN_OPEN : slot->end,
    };
    return OK;
}

enum err wal_reader_open(struct wal *wal, lsn_t after, lsn_t upto, struct wal_reader **reader_out)
{
    ASSERT(upto <= atomic_load(&wal->durable));
    struct slot *slot = wal->used.first;
    ASSERT(slot != NULL);
    if (slot->cover > after + 1) return ERR_GAP;
    while (slot->next != NULL && slot->next->cover <= after + 1) {
        slot = slot->next;
    }
    struct wal_reader *reader = calloc(1, sizeof *reader);
    if (reader == NULL) return ERR_NOMEM;
    list_prepend(&wal->readers, &reader->link);
    reader->disk = wal->io.disk;
    reader->seed = wal->seed;
    reader->upto = upto;
    reader->next = after + 1;
    struct slot_mark mark = slot_find(slot, after + 1);
    enum err err = window_init(&reader->window, &reader->disk, READER_WINDOW);
    for (; err == OK && slot != NULL; slot = slot->next) {
        err = reader_add(reader, slot);
    }
    if (err != OK) {
        wal_reader_close(reader);
        return err;
    }
    reader->offset = mark.offset;
    reader->previous_crc = mark.previous_crc;
    window_seek(&reader->window, reader->pieces.at[0].file, reader->pieces.at[0].size);
    *reader_out = reader;
    return OK;
}

static void reader_unpin(struct wal_reader *reader)
{
    if (atomic_load(&reader->lapsed)) return;
    for (size_t i = 0; i < reader->pieces.count; i++) {
        ASSERT(reader->pieces.at[i].slot->pins > 0);
        reader->pieces.at[i].slot->pins--;
    }
}

void readers_lapse(struct wal *wal, const struct slot *slot)
{
    LIST_EACH (&wal->readers, struct wal_reader, link, reader) {
        bool holds = false;
        for (size_t i = 0; i < reader->pieces.count; i++)
            holds = holds || reader->pieces.at[i].slot == slot;
        if (!holds) continue;
        reader_unpin(reader);
        atomic_store(&reader->lapsed, true);
    }
}

static enum err next_record(struct wal_reader *reader, struct wal_record *record_out)
{
    while (reader->next <= reader->upto) {
        while (record_next(&reader->records, record_out) == OK) {
            if (record_out->lsn < reader->next) continue;
            reader->next = record_out->lsn + 1;
            return OK;
        }
        struct piece *piece = &reader->pieces.at[reader->at];
        if (reader->next > piece->end) {
            if (reader->at + 1 == reader->pieces.count) return ERR_NOT_FOUND;
            struct piece *following = piece + 1;
            struct bytes block;
            window_seek(&reader->window, following->file, following->size);
            TRY(window_get(&reader->window, 0, DISK_BLOCK, &block));
            struct segment_header header;
            if (segment_decode(block, &header) != OK || header.sequence != following->sequence)
                return ERR_CORRUPT;
            reader->at++;
            reader->offset = DISK_BLOCK;
            reader->previous_crc = header.crc;
            if (reader->next < header.base_lsn) {
                reader->next = header.base_lsn;
            }
            continue;
        }
        struct expect expect = {
            .sequence = piece->sequence,
            .nonce = piece->nonce,
            .previous_crc = reader->previous_crc,
            .chained = true,
        };
        struct batch_header header;
        enum err err =
            window_header(&reader->window, reader->seed, reader->offset, &expect, &header);
        /* of what lies before the place asked for only the headers are looked at: they lead there */
        bool before = err == OK && header.first_lsn + header.records <= reader->next;
        if (err == OK && !before)
            err = window_batch(
                &reader->window, reader->seed, reader->offset, &expect, &header, &reader->records);
        if (err != OK) {
            reader->records = bytes_of(NULL, 0);
            return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
        }
        reader->offset += batch_span(&header);
        reader->previous_crc = header.crc;
    }
    return ERR_NOT_FOUND;
}

enum err wal_reader_next(struct wal_reader *reader, struct wal_record *record_out)
{
    enum err err = next_record(reader, record_out);
    bool failed = err != OK && err != ERR_NOT_FOUND;
    return failed && atomic_load(&reader->lapsed) ? ERR_GAP : err;
}

void wal_reader_close(struct wal_reader *reader)
{
    if (reader == NULL) return;
    reader_unpin(reader);
    list_remove(&reader->link);
    window_deinit(&reader->window);
    free(reader->pieces.at);
    free(reader);
}
