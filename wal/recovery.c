#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/logger.h"
#include "base/progress.h"
#include "wal/wal_internal.h"

/* Recovery: which slots have the log, where it ends, and whether that is a torn tail or damage.
 *
 * 1. Every slot's header is read. Valid ones form a chain, followed backwards from the newest by
 *    prev_sequence to the segment that holds applied + 1. Segments that are not in the chain are
 *    leftovers: reused slots, or the begin of a write that was dropped after a crash.
 * 2. From there the batches are checked and replayed in order. A segment ends where its successor
 *    says it ended, whatever comes after that place.
 * 3. The log ends at the first thing that is not the expected batch; let its LSN be E. It is a torn tail if nobody
 *    was ever told that E is durable. Somebody was told if there is any promise of E or more: in batch
 *    headers after that place, in other segments' headers, in batches of slots that lost their header, in the
 *    witness, or in the bottom store's meta. Then acknowledged records are damaged, and opening
 *    refuses.
 * 4. What cannot be read is not treated as absent: it may hold a promise that step 3 looks for. If there is such a
 *    place and the witness does not say that the log was closed at E, opening refuses.
 * 5. Damage below applied + 1 is skipped: the bottom store has those records.
 *
 * A refusal changes nothing: when the disk is repaired, or the missing file put back, the next start has everything.
 *
 * Promises stay true for ever, because the LSNs of a loss that an operator
 * accepted are never used again; so every promise that is found counts, whatever segment
 * it was written in. */

enum { SCAN_WINDOW = 2 << 20 };

/* Marks the number of a slot that was being made. */
#define HALF_MADE (1u << 31)
#define BOTTOM_STORE UINT32_MAX
#define WITNESS (UINT32_MAX - 1)

struct segment {
    struct slot *slot;
    struct segment_header header;
    bool valid;
    bool cut; /* the file is shorter than any slot was ever made */
    bool unreadable; /* its first block is */
};

struct recovery {
    const struct wal_config *config;
    const struct disk *disk;
    uint32_t seed;
    struct wal_recovery *report;
    struct window window;
    bool read_only;

    ARRAY(uint32_t) numbers;
    bool list_failed;

    struct segment *segments; /* by number of the slot */
    size_t count;
    struct segment **chain; /* oldest first, from the one that holds applied + 1 */
    size_t chain_count;
    uint64_t hole; /* sequence of a segment that a newer one names and that is not there; 0: none */

    struct note noted; /* by the witness */
    uint64_t floor; /* highest sequence that somebody knows to have been there */
    char unreadable[64]; /* a place that could hold more of the log; "": none */

    uint64_t sequence; /* highest seen anywhere */
    lsn_t promise; /* highest seen anywhere */
    uint32_t witness; /* number of the slot where that was, or BOTTOM_STORE */
    lsn_t seen; /* highest LSN in any intact batch header */
    bool hole_seen; /* a slot without header has batches of the hole */

    /* Where the scan ended. */
    size_t end_index;
    uint64_t end_offset;
    lsn_t expected;
    bool looks_torn;

    uint32_t damages;
    void (*found)(void *ctx, const char *sentence);
    void *found_ctx;
};

static void witness(struct recovery *r, lsn_t promise, uint32_t where)
{
    if (promise <= r->promise) return;
    r->promise = promise;
    r->witness = where;
}

static void unreadable(struct recovery *r, uint32_t number, uint64_t offset)
{
    if (r->unreadable[0] != 0) return;
    char name[SLOT_NAME];
    slot_name(number, name);
    (void)snprintf(
        r->unreadable, sizeof r->unreadable, "%s, offset %llu", name, (unsigned long long)offset);
}

/* Slots */

static void each_name(void *ctx, const char *name)
{
    struct recovery *r = ctx;
    if (strncmp(name, "slot-", 5) != 0) return;
    char *rest;
    unsigned long number = strtoul(name + 5, &rest, 10);
    if (rest - name < 9 || number >= SLOT_NUMBERS) return;
    if (*rest != 0 && strcmp(rest, ".new") != 0) return;
    uint32_t entry = (uint32_t)number | (*rest != 0 ? HALF_MADE : 0);
    uint32_t *added = ARRAY_ADD(&r->numbers);
    if (added == NULL) {
        r->list_failed = true;
        return;
    }
    *added = entry;
}

static int compare_numbers(const void *a, const void *b)
{
    const uint32_t *left = a;
    const uint32_t *right = b;
    return (*left > *right) - (*left < *right);
}

static enum err load_slot(struct recovery *r, uint32_t number)
{
    const struct disk *disk = r->disk;
    struct slot *slot = calloc(1, sizeof *slot);
    if (slot == NULL) return ERR_NOMEM;
    slot->number = number;
    slot->written_ns = r->config->io->clock.monotonic_ns(r->config->io->clock.ctx);
    char name[SLOT_NAME];
    slot_name(number, name);
    int flags = DISK_DIRECT | (r->read_only ? DISK_READ_ONLY : 0);
    enum err err = disk->open(disk->ctx, name, flags, &slot->file);
    if (err != OK) {
        free(slot);
        return EXPLAIN(r->report, err, "%s cannot be opened: %s", name, err_text(err));
    }
    struct segment *segment = &r->segments[r->count++];
    segment->slot = slot;
    TRY(disk->size(disk->ctx, slot->file, &slot->size));
    segment->cut = slot->size % DISK_BLOCK != 0 || slot->size < 2 * DISK_BLOCK;
    slot->size -= slot->size % DISK_BLOCK;
    if (slot->size < 2 * DISK_BLOCK) return OK;
    struct bytes block;
    window_seek(&r->window, slot->file, slot->size);
    size_t keep = r->window.capacity;
    r->window.capacity = DISK_BLOCK;
    err = window_get(&r->window, 0, DISK_BLOCK, &block);
    r->window.capacity = keep;
    segment->unreadable = err == ERR_IO;
    if (segment->unreadable) return OK;
    TRY(err);
    struct segment_header *header = &segment->header;
    err = segment_decode(block, header);
    if (err == ERR_CORRUPT) return OK;
    if (err == ERR_MISMATCH) {
        return EXPLAIN(r->report, err,
            "%s was written by a newer version of Duramen; start that version", name);
    }
    if (memcmp(header->store_id, r->config->store_id, 16) != 0) {
        return EXPLAIN(r->report, ERR_CORRUPT, "%s belongs to another node", name);
    }
    segment->valid = true;
    segment->cut = segment->cut || slot->size < header->slot_size;
    slot_set_segment(slot, header);
    if (header->sequence > r->sequence) {
        r->sequence = header->sequence;
    }
    if (header->base_lsn - 1 > r->seen) {
        r->seen = header->base_lsn - 1;
    }
    witness(r, header->promise, number);
    return OK;
}

static enum err load(struct recovery *r)
{
    const struct disk *disk = r->disk;
    TRY(disk->list(disk->ctx, each_name, r));
    if (r->list_failed) return ERR_NOMEM;
    if (r->numbers.count > 0) {
        qsort(r->numbers.at, r->numbers.count, sizeof *r->numbers.at, compare_numbers);
    }
    r->segments = calloc(r->numbers.count + 1, sizeof *r->segments);
    r->chain = calloc(r->numbers.count + 1, sizeof *r->chain);
    if (r->segments == NULL || r->chain == NULL) return ERR_NOMEM;
    for (size_t i = 0; i < r->numbers.count; i++) {
        if ((r->numbers.at[i] & HALF_MADE) == 0) TRY(load_slot(r, r->numbers.at[i]));
    }
    return OK;
}

/* Slots that were being made when the process ended; a leftover does no harm. */
static void remove_half_made(struct recovery *r)
{
    for (size_t i = 0; i < r->numbers.count; i++) {
        if ((r->numbers.at[i] & HALF_MADE) == 0) continue;
        char name[SLOT_NAME + 4];
        slot_name(r->numbers.at[i] & ~HALF_MADE, name);
        memcpy(name + strlen(name), ".new", 5);
        (void)!r->disk->remove(r->disk->ctx, name);
    }
}

static void damage(struct recovery *r, const char *sentence)
{
    r->damages++;
    if (r->found != NULL) {
        r->found(r->found_ctx, sentence);
    }
}

static enum err load_witness(struct recovery *r)
{
    struct note *noted = &r->noted;
    bool damaged;
    enum err err = witness_read(r->config->io, r->config->store_id, noted, &damaged);
    if (err == ERR_IO) {
        (void)snprintf(r->unreadable, sizeof r->unreadable, "the file witness");
    } else if (err != OK) {
        return EXPLAIN(r->report, err, "the file witness %s",
            err == ERR_MISMATCH ? "was written by a newer version of Duramen; start that version"
                                : err_text(err));
    } else if (damaged) {
        /* It is an end of the log that is missing, not a part: everything else still has to fit together. */
        static const char sentence[] = "the file witness, which records where the WAL ends, is "
                                       "damaged or another node's; the next start makes a new one";
        if (r->read_only) damage(r, sentence);
        log_warn(sentence, "%s", "");
    }
    witness(r, noted->durable, WITNESS);
    r->floor =
        r->config->segment_floor > noted->sequence ? r->config->segment_floor : noted->sequence;
    if (noted->stored <= r->config->applied) return OK;
    return EXPLAIN(r->report, ERR_GAP,
        "the store (db/) has the WAL's records up to LSN %llu, but it had them up to %llu before: "
        "it is an older copy; put the newest back, or restore a backup into a new data directory",
        (unsigned long long)r->config->applied, (unsigned long long)noted->stored);
}

/* Chain */

static struct segment *newest_below(struct recovery *r, uint64_t sequence)
{
    struct segment *best = NULL;
    for (size_t i = 0; i < r->count; i++) {
        struct segment *segment = &r->segments[i];
        if (!segment->valid || segment->header.sequence >= sequence) continue;
        if (best == NULL || segment->header.sequence > best->header.sequence) {
            best = segment;
        }
    }
    return best;
}

/* Fills r->chain. If a segment on the way is not there, what is newer than the hole cannot be used and
 * the chain ends below it; the promises of the newer ones will tell whether that is a loss. */
static void build_chain(struct recovery *r)
{
    lsn_t wanted = r->config->applied + 1;
    struct segment *segment = newest_below(r, UINT64_MAX);
    while (segment != NULL) {
        r->chain[r->chain_count++] = segment;
        if (segment->slot->cover <= wanted) break;
        uint64_t previous = segment->header.prev_sequence;
        if (previous == 0) break;
        segment = newest_below(r, previous + 1);
        if (segment == NULL || segment->header.sequence != previous) {
            r->hole = previous;
            r->chain_count = 0;
        }
    }
    for (size_t i = 0; i < r->chain_count / 2; i++) {
        struct segment *other = r->chain[i];
        r->chain[i] = r->chain[r->chain_count - 1 - i];
        r->chain[r->chain_count - 1 - i] = other;
    }
}

/* Promises */

/* Looks at every block of [offset, end) for an intact batch header. */
static enum err gather_slot(struct recovery *r, const struct segment *segment, uint64_t offset)
{
    const struct slot *slot = segment->slot;
    if (segment->unreadable) unreadable(r, slot->number, 0);
    window_seek(&r->window, slot->file, slot->size);
    for (; offset + DISK_BLOCK <= slot->size; offset += DISK_BLOCK) {
        struct bytes block;
        enum err err = window_get(&r->window, offset, DISK_BLOCK, &block);
        if (err == ERR_IO) {
            /* A dying disk takes seconds for each: one place is enough to know. */
            unreadable(r, slot->number, offset);
            return OK;
        }
        TRY(err);
        struct batch_header header;
        if (batch_decode(r->seed, block, &header) != OK) continue;
        bool own = segment->valid && header.sequence == slot->sequence;
        /* A batch of this very life was written by us, so its promise holds wherever it lies now. */
        if (!own && header.block != offset / DISK_BLOCK) continue;
        /* A leftover of the slot's life before: it was complete and trimmed. */
        if (segment->valid && !own) continue;
        if (own && header.nonce != slot->nonce) continue;
        witness(r, header.promise, slot->number);
        lsn_t last = header.first_lsn + header.records - 1;
        if (last > r->seen) {
            r->seen = last;
        }
        if (header.sequence > r->sequence) {
            r->sequence = header.sequence;
        }
        if (own) {
            r->looks_torn = true;
        } else if (header.sequence == r->hole) {
            r->hole_seen = true;
        }
    }
    return OK;
}

/* Reads every promise that could contradict an end at `segment`, `offset`. */
static enum err gather(struct recovery *r, const struct segment *segment, uint64_t offset)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct segment *other = &r->segments[i];
        if (other == segment) {
            TRY(gather_slot(r, other, offset));
            continue;
        }
        bool newer = segment == NULL || other->header.sequence > segment->header.sequence;
        if (other->valid && !newer) continue;
        TRY(gather_slot(r, other, DISK_BLOCK));
    }
    return OK;
}

/* Scan */

static struct expect expectation(const struct segment *segment)
{
    return (struct expect){
        .sequence = segment->header.sequence,
        .nonce = segment->header.nonce,
        .first = segment->header.base_lsn,
        .previous_crc = segment->header.crc,
        .chained = true,
    };
}

/* The next intact batch of the segment behind a damaged place, or ERR_NOT_FOUND. */
static enum err resume(
    struct recovery *r, const struct segment *segment, uint64_t *offset, struct expect *expect)
{
    struct expect any = *expect;
    any.first = 0;
    any.chained = false;
    for (uint64_t at = *offset + DISK_BLOCK; at < segment->slot->size; at += DISK_BLOCK) {
        struct batch_header header;
        struct bytes records;
        enum err err = window_batch(&r->window, r->seed, at, &any, &header, &records);
        if (err == ERR_NOMEM) return err;
        if (err != OK || header.first_lsn < expect->first) continue;
        expect->first = header.first_lsn;
        expect->chained = false;
        *offset = at;
        return OK;
    }
    return ERR_NOT_FOUND;
}

static enum err replay(struct recovery *r, struct bytes records)
{
    const struct wal_config *config = r->config;
    struct wal_record record;
    enum err err;
    while ((err = record_next(&records, &record)) == OK) {
        if (record.lsn <= config->applied) continue;
        r->report->records++;
        r->report->bytes += record.payload.size;
        if (r->read_only || config->on_replay == NULL) continue;
        TRY(config->on_replay(config->ctx, &record));
    }
    ASSERT(err == ERR_NOT_FOUND);
    return OK;
}

/* A slot that may have had the end of the log and is shorter than it was made. Slots have their size
 * before they get their name, so no crash does that; what was cut off may have held the promise. */
static const struct segment *cut_off(const struct recovery *r, const struct segment *segment)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct segment *other = &r->segments[i];
        bool older =
            segment != NULL && other->valid && other->header.sequence < segment->header.sequence;
        if (other->cut && !older) return other;
    }
    return NULL;
}

/* Tells a torn tail (OK) from damage (ERR_CORRUPT, ERR_GAP) at the place where the scan stopped. */
static enum err judge(struct recovery *r, const struct segment *segment, uint64_t offset, lsn_t lsn)
{
    const struct wal_config *config = r->config;
    lsn_t needed = lsn > config->applied ? lsn : config->applied + 1;
    witness(r, config->promised, BOTTOM_STORE);
    TRY(gather(r, segment, offset));
    r->expected = lsn;
    r->end_offset = offset;
    lsn_t known = r->promise;
    char name[SLOT_NAME] = "no slot";
    /* Of a segment that is nowhere to be found it helps to know which file may have had it. */
    bool missing = r->hole != 0 && !r->hole_seen;
    bool unknown = known < needed || missing;
    const struct segment *cut = unknown ? cut_off(r, segment) : NULL;
    if (cut != NULL) {
        slot_name(cut->slot->number, name);
        return EXPLAIN(r->report, ERR_CORRUPT,
            "%s is cut off: writes from LSN %llu on may be missing; accept the loss with "
            "--accept-loss %llu, or restore a backup",
            name, (unsigned long long)needed, (unsigned long long)needed);
    }
    bool closed = r->noted.closed && r->noted.durable + 1 == needed;
    if (unknown && r->unreadable[0] != 0 && !closed) {
        return EXPLAIN(r->report, ERR_CORRUPT,
            "%s, cannot be read: writes from LSN %llu on may be missing; repair the disk and start "
            "again, or accept the loss with --accept-loss %llu",
            r->unreadable, (unsigned long long)needed, (unsigned long long)needed);
    }
    if (known < needed) return OK;
    char says[SLOT_NAME] = "the store";
    if (segment != NULL) {
        slot_name(segment->slot->number, name);
    }
    if (r->witness == WITNESS) {
        (void)snprintf(says, sizeof says, "the file witness");
    } else if (r->witness != BOTTOM_STORE) {
        slot_name(r->witness, says);
    }
    if (missing) {
        return EXPLAIN(r->report, ERR_GAP,
            "WAL segment %llu is missing: LSN %llu and later up to %llu were durable (%s says so); "
            "accept their loss with --accept-loss %llu, or restore a backup",
            (unsigned long long)r->hole, (unsigned long long)needed, (unsigned long long)known,
            says, (unsigned long long)needed);
    }
    return EXPLAIN(r->report, ERR_CORRUPT,
        "%s, offset %llu: the batch with LSN %llu is damaged, but up to LSN %llu all was durable "
        "(%s says so); accept the loss with --accept-loss %llu, or restore a backup",
        name, (unsigned long long)offset, (unsigned long long)needed, (unsigned long long)known,
        says, (unsigned long long)needed);
}

/* Checks one segment to its end. *stop_out: the log ends in it. */
static enum err scan_segment(struct recovery *r, size_t index, bool *stop_out)
{
    struct segment *segment = r->chain[index];
    struct slot *slot = segment->slot;
    const struct segment *after = index + 1 < r->chain_count ? r->chain[index + 1] : NULL;
    struct expect expect = expectation(segment);
    uint64_t offset = DISK_BLOCK;
    lsn_t applied = r->config->applied;
    uint64_t before = 0, total = 0; /* bytes of the chain's files */
    for (size_t i = 0; i < r->chain_count; i++) {
        if (i == index) before = total;
        total += r->chain[i]->slot->size;
    }
    window_seek(&r->window, slot->file, slot->size);
    for (;;) {
        if (after != NULL && offset == after->header.prev_end_offset &&
            expect.first == after->header.prev_end_lsn + 1)
            break;
        struct batch_header header;
        struct bytes records;
        enum err err = window_batch(&r->window, r->seed, offset, &expect, &header, &records);
        if (err == ERR_NOMEM) return err;
        if (err == OK) {
            progress_phase("replaying the WAL", before + offset, total);
            TRY(replay(r, records));
            slot_mark(slot, expect.first, offset, header.previous_crc);
            witness(r, header.promise, slot->number);
            offset += batch_span(&header);
            expect.first += header.records;
            expect.previous_crc = header.crc;
            expect.chained = true;
            continue;
        }
        uint64_t bad = offset;
        lsn_t lsn = expect.first;
        if (lsn <= applied) {
            /* The bottom store has these; go on where the log is good again, if that is in time. */
            err = resume(r, segment, &offset, &expect);
            if (err == ERR_NOMEM) return err;
            if (err == OK && expect.first <= applied + 1) {
                if (r->read_only) {
                    char sentence[160];
                    (void)snprintf(sentence, sizeof sentence,
                        "slot-%04u, offset %llu: LSN %llu to %llu are damaged; they are in the "
                        "store (db/) already",
                        slot->number, (unsigned long long)bad, (unsigned long long)lsn,
                        (unsigned long long)expect.first - 1);
                    damage(r, sentence);
                }
                continue;
            }
            offset = bad;
            expect.first = lsn;
        }
        r->end_index = index;
        err = judge(r, segment, bad, lsn);
        if (err == OK || !r->read_only || err == ERR_NOMEM) {
            *stop_out = true;
            return err;
        }
        damage(r, r->report->detail);
        window_seek(&r->window, slot->file, slot->size);
        err = resume(r, segment, &offset, &expect);
        if (err == ERR_NOMEM) return err;
        if (err != OK) break;
    }
    slot->end = after != NULL ? after->header.prev_end_lsn : expect.first - 1;
    slot->end_offset = offset;
    r->end_index = index;
    r->end_offset = offset;
    r->expected = expect.first;
    return OK;
}

/* Fills r->expected, end_index, end_offset. */
static enum err scan(struct recovery *r)
{
    const struct wal_config *config = r->config;
    r->expected = config->applied + 1;
    if (r->chain_count == 0 || r->chain[0]->slot->cover > config->applied + 1) {
        /* Nothing holds applied + 1. That is right only for a log that never held anything else. */
        r->chain_count = 0;
        TRY(judge(r, NULL, 0, config->applied + 1));
        /* A log was there; all it lost is in the bottom store. */
        if (r->sequence > 0 && r->sequence >= r->floor) return OK;
        /* A new store, or a restored one, which has what its backup had of the log in the bottom store.
         * Slots without content are those that an interrupted first opening made. */
        bool new = config->applied == 0 && r->floor == 0 && !config->begun;
        if (r->sequence == 0 && (new || config->fresh)) return OK;
        return EXPLAIN(r->report, ERR_GAP,
            "the WAL after LSN %llu is missing: no file in wal/ holds it; restore a backup, or "
            "accept the loss with --accept-loss %llu",
            (unsigned long long)config->applied, (unsigned long long)config->applied + 1);
    }
    bool stop = false;
    for (size_t i = 0; i < r->chain_count && !stop; i++) {
        TRY(scan_segment(r, i, &stop));
    }
    if (r->sequence < r->floor) {
        return EXPLAIN(r->report, ERR_GAP,
            "the newest segment is %llu, but there was segment %llu: files in wal/ are missing or "
            "older copies; put them back, or accept the loss of all after LSN %llu with "
            "--accept-loss %llu",
            (unsigned long long)r->sequence, (unsigned long long)r->floor,
            (unsigned long long)r->expected - 1, (unsigned long long)r->expected);
    }
    return OK;
}

/* Puts the verdict into *out. A loss that the operator accepted becomes an end with a gap behind it. */
static enum err conclude(struct recovery *r, enum err err, struct recovered *out)
{
    const struct wal_config *config = r->config;
    out->end = r->expected - 1 > config->applied ? r->expected - 1 : config->applied;
    out->base = out->end + 1;
    if (r->chain_count > 0) {
        out->prev_sequence = r->chain[r->end_index]->header.sequence;
        out->prev_offset = r->end_offset;
    }
    r->report->recovered = r->report->last = out->end;
    r->report->torn_tail = err == OK && r->looks_torn;
    if (err == OK && config->accept_loss != 0) {
        return EXPLAIN(r->report, ERR_INVALID,
            "the WAL is intact up to its end at LSN %llu: there is no loss to accept at LSN %llu; "
            "start without --accept-loss",
            (unsigned long long)out->end, (unsigned long long)config->accept_loss);
    }
    if (err == OK) {
        return EXPLAIN(r->report, OK, "%llu records up to LSN %llu replayed%s",
            (unsigned long long)r->report->records, (unsigned long long)out->end,
            r->report->torn_tail ? "; an unfinished write after them was dropped" : "");
    }
    bool damaged = err == ERR_CORRUPT || err == ERR_GAP;
    /* The operator has to have read what is lost: a number that is only near cuts nothing. */
    if (!damaged || config->accept_loss == 0) return err;
    if (config->accept_loss != out->base) return err;
    out->lost = true;
    lsn_t highest = r->promise > r->seen ? r->promise : r->seen;
    if (config->promised > highest) {
        highest = config->promised;
    }
    if (highest >= out->base) {
        out->base = highest + 1;
    }
    /* What cannot be read may hold higher numbers, and come back one day: as many as a slot can have. */
    if (r->unreadable[0] != 0) {
        out->base += config->slot_size / RECORD_HEADER;
    }
    if (r->floor > r->sequence) {
        r->sequence = r->floor;
    }
    /* At a level that is never switched off, and before anything is changed. */
    log_error("a loss is accepted (--accept-loss): the WAL is truncated, and the writes in these "
              "records are lost",
        "first_lsn=%llu last_lsn=%llu because=\"%s\"", (unsigned long long)out->end + 1,
        (unsigned long long)highest, r->report->detail);
    return EXPLAIN(r->report, OK, "the loss of LSN %llu to %llu was accepted",
        (unsigned long long)out->end + 1, (unsigned long long)out->base - 1);
}

static int compare_sequences(const void *a, const void *b)
{
    const struct segment *left = a;
    const struct segment *right = b;
    uint64_t one = left->valid ? left->header.sequence : 0;
    uint64_t two = right->valid ? right->header.sequence : 0;
    return (one > two) - (one < two);
}

/* Segments that are still needed stay in use, oldest first; all other slots are spare, those whose
 * content is oldest first. What was replayed is made durable: after the death of a process it may
 * never have left the page cache or the drive's. */
static enum err hand_over(struct recovery *r, struct wal *wal, const struct recovered *out)
{
    for (size_t i = 0; i < r->chain_count && i <= r->end_index; i++) {
        struct slot *slot = r->chain[i]->slot;
        if (i == r->end_index) {
            slot->end = out->end;
            slot->end_offset = r->end_offset;
        }
        TRY(r->disk->sync(r->disk->ctx, slot->file));
    }
    for (size_t i = 0; i < r->chain_count && i <= r->end_index; i++) {
        slot_list_push(&wal->used, r->chain[i]->slot);
        r->chain[i]->slot = NULL;
    }
    qsort(r->segments, r->count, sizeof *r->segments, compare_sequences);
    for (size_t i = 0; i < r->count; i++) {
        struct slot *slot = r->segments[i].slot;
        if (slot == NULL) continue;
        if (slot_size_is_made(&wal->config, slot->size)) {
            slot_list_push(&wal->spare, slot);
            r->segments[i].slot = NULL;
            continue;
        }
        char name[SLOT_NAME];
        slot_name(slot->number, name);
        TRY(r->disk->remove(r->disk->ctx, name));
    }
    return OK;
}

static void recovery_deinit(struct recovery *r)
{
    for (size_t i = 0; i < r->count; i++) {
        struct slot *slot = r->segments[i].slot;
        if (slot == NULL) continue;
        r->disk->close(r->disk->ctx, slot->file);
        free(slot);
    }
    free(r->segments);
    free(r->chain);
    free(r->numbers.at);
    window_deinit(&r->window);
}

static enum err prepare(struct recovery *r)
{
    uint64_t slot_size = r->config->slot_size;
    size_t capacity = slot_size != 0 && slot_size < SCAN_WINDOW ? (size_t)slot_size : SCAN_WINDOW;
    TRY(window_init(&r->window, r->disk, capacity));
    TRY(load_witness(r));
    TRY(load(r));
    build_chain(r);
    if (r->floor > r->sequence) r->hole = r->floor;
    return OK;
}

enum err recovery_run(struct wal *wal, struct wal_recovery *report, struct recovered *out)
{
    struct recovery r = {
        .config = &wal->config, .disk = &wal->io.disk, .seed = wal->seed, .report = report};
    enum err err = prepare(&r);
    if (err == OK) {
        err = scan(&r);
        err = conclude(&r, err, out);
    }
    if (err == OK) {
        wal->sequence = r.sequence;
        wal->next_number = 0;
        for (size_t i = 0; i < r.numbers.count; i++) {
            /* Beyond every slot there is: making one must never replace another. */
            uint32_t number = r.numbers.at[i] & ~HALF_MADE;
            if (number >= wal->next_number) {
                wal->next_number = number + 1;
            }
        }
        remove_half_made(&r);
        err = hand_over(&r, wal, out);
    }
    recovery_deinit(&r);
    return err;
}

enum err wal_verify(const struct wal_config *config, void (*found)(void *ctx, const char *sentence),
    void *ctx, struct wal_recovery *report)
{
    memset(report, 0, sizeof *report);
    struct recovery r = {
        .config = config,
        .disk = &config->io->disk,
        .seed = batch_seed(config->store_id),
        .report = report,
        .read_only = true,
        .found = found,
        .found_ctx = ctx,
    };
    enum err err = prepare(&r);
    if (err == OK) err = scan(&r);
    if (err == ERR_CORRUPT || err == ERR_GAP) {
        damage(&r, report->detail);
        err = OK;
    }
    if (err == OK) {
        report->last = r.expected - 1;
        report->torn_tail = r.looks_torn && r.damages == 0;
    }
    recovery_deinit(&r);
    return err == OK && r.damages > 0 ? ERR_CORRUPT : err;
}
