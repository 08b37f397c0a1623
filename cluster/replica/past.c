#include "cluster/replica/past.h"

#include <stdlib.h>

#include "cluster/replica/replica.h"

/* The log has the entries of all ranges mixed, and among them some that never were committed. So it is gone through
 * once, from its oldest segment on and a page at a time, which gives each range a trail: the terms of its entries, and
 * the page that each is on. A later entry voids those from its index on, as at a start.
 *
 * A trail is a piece of some Raft log: an entry joins it only if it follows the one before, which is so if both have
 * one term, or if it is a leader's first and names the term before it. Anything else (a snapshot in between, a part of
 * the log that cannot be read) begins the trail anew. So if one entry of a trail has the term that is committed at its
 * index, all before it are committed (Log Matching). Only those are shown.
 *
 * The last pages that were read are kept, for the other ranges and for others who ask. */

enum { PAGE_BYTES = 1 << 20, PAGES_KEPT = 4, UNASKED_MS = 300000 };

/* Entries from `index` up to the next step have this term and are on this page. */
struct step {
    uint64_t index, term, page;
};

struct trail {
    RING(struct step) steps; /* none: it is empty */
    uint64_t last; /* index */
    uint64_t committed; /* known to be, up to here */
};

struct kept_page {
    uint64_t number; /* 0: none */
    uint64_t used; /* past.uses then */
    struct buffer parts; /* its entries, as in a WAL_RECORD_ENTRIES */
};

struct past {
    struct wal_place next; /* of the page that is to be gone through next */
    RING(struct wal_place) pages;
    uint64_t first_page; /* number of the oldest; they count from 1 */
    struct kept_page kept[PAGES_KEPT];
    uint64_t uses, asked_ms;
    uint32_t count;
    struct trail trails[]; /* by group */
};

/* ---- trails ---- */

/* NULL: the trail does not have the entry. */
static const struct step *step_of(const struct trail *trail, uint64_t index)
{
    size_t low = 0, high = index > trail->last ? 0 : trail->steps.count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (RING_AT(&trail->steps, middle)->index <= index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low == 0 ? NULL : RING_AT(&trail->steps, low - 1);
}

static bool trail_has(const struct trail *trail, uint64_t index, uint64_t term)
{
    const struct step *step = step_of(trail, index);
    return step != NULL && step->term == term;
}

static enum err trail_add(struct trail *trail, const struct entry_record *entry, uint64_t page)
{
    if (trail_has(trail, entry->index, entry->term)) return OK; /* it was logged once more */
    uint64_t term_before = entry->kind == ENTRY_NOOP ? entry->term_before : entry->term;
    bool follows = trail_has(trail, entry->index - 1, term_before);
    const struct step *last;
    while ((last = RING_LAST(&trail->steps)) != NULL && (!follows || last->index >= entry->index))
        trail->steps.count--;
    if (!follows || trail->committed >= entry->index) trail->committed = 0;
    trail->last = entry->index - 1;
    if (last == NULL || last->term != entry->term || last->page != page) {
        struct step *step = RING_ADD(&trail->steps);
        if (step == NULL) return ERR_NOMEM;
        *step = (struct step){.index = entry->index, .term = entry->term, .page = page};
    }
    trail->last = entry->index;
    return OK;
}

static void trail_confirm(struct trail *trail, const struct group *group)
{
    uint64_t index = trail->last < group->applied ? trail->last : group->applied;
    uint64_t term = group_term_at(group, index);
    if (index > trail->committed && trail_has(trail, index, term)) trail->committed = index;
}

/* ---- pages ---- */

static enum err note_record(void *ctx, const struct wal_record *record)
{
    struct past *past = ctx;
    struct wal_record rest = *record;
    struct entry_record entry;
    uint16_t id;
    while (entry_record_next(&rest, &id, &entry) == OK) {
        if (id >= past->count) continue;
        TRY(trail_add(&past->trails[id], &entry, past->first_page + past->pages.count - 1));
    }
    return OK;
}

/* Their slots have been used again. */
static void forget_pages(struct past *past, struct wal_place oldest)
{
    const struct wal_place *page;
    if (past->next.sequence < oldest.sequence) past->next = oldest;
    while ((page = RING_FIRST(&past->pages)) != NULL && page->sequence < oldest.sequence) {
        RING_DROP(&past->pages);
        past->first_page++;
    }
    for (uint32_t i = 0; i < past->count; i++) {
        struct trail *trail = &past->trails[i];
        while (trail->steps.count > 1 && RING_FIRST(&trail->steps)->page < past->first_page)
            RING_DROP(&trail->steps);
    }
}

/* Goes through the next page. ERR_AGAIN: done. ERR_GAP: there is none that could be read. */
static enum err go_on(struct past *past, const struct wal *wal)
{
    forget_pages(past, wal_past_begin(wal));
    struct wal_place *page = RING_ADD(&past->pages);
    if (page == NULL) return ERR_NOMEM;
    *page = past->next;
    enum err err = wal_past_read(wal, &past->next, PAGE_BYTES, note_record, past);
    if (err == ERR_NOMEM) return err;
    if (page->sequence != past->next.sequence || page->offset != past->next.offset)
        return ERR_AGAIN;
    past->pages.count--;
    return ERR_GAP;
}

static enum err keep_record(void *ctx, const struct wal_record *record)
{
    struct buffer *parts = ctx;
    struct wal_record rest = *record;
    struct entry_record entry;
    uint16_t id;
    while (entry_record_next(&rest, &id, &entry) == OK) {
        uint8_t *at = buffer_reserve(parts, entry_part_size(entry.data.size));
        if (at == NULL) return ERR_NOMEM;
        memcpy(entry_part_encode(at, id, &entry), entry.data.at, entry.data.size);
        buffer_wrote(parts, entry_part_size(entry.data.size));
    }
    return OK;
}

/* Of a page that is damaged, what is before the damage. */
static enum err page_get(struct past *past, const struct wal *wal, uint64_t number, bool reads_log,
    struct bytes *parts_out)
{
    struct kept_page *kept = &past->kept[0];
    for (size_t i = 1; i < PAGES_KEPT && kept->number != number; i++) {
        struct kept_page *other = &past->kept[i];
        if (other->number == number || other->used < kept->used) kept = other;
    }
    if (kept->number != number) {
        if (number < past->first_page) return ERR_GAP;
        if (!reads_log) return ERR_AGAIN;
        struct wal_place place = *RING_AT(&past->pages, number - past->first_page);
        buffer_reset(&kept->parts, 2 * (size_t)PAGE_BYTES);
        enum err err = wal_past_read(wal, &place, PAGE_BYTES, keep_record, &kept->parts);
        kept->number = err == OK ? number : 0;
        if (err == ERR_NOMEM) return err;
        if (kept->parts.size == 0) return ERR_GAP;
    }
    kept->used = ++past->uses;
    *parts_out = buffer_view(&kept->parts);
    return OK;
}

/* ---- */

static bool show(uint64_t index, uint8_t kind, struct bytes data, uint64_t author,
    past_entry_fn *each, void *ctx)
{
    struct past_entry entry = {.index = index, .author = author};
    if (kind == ENTRY_EFFECTS || kind == ENTRY_PARTIAL) {
        entry.time_ms = (int64_t)load_u64(data.at);
        entry.effects = entry_effects(kind, data);
    }
    return each(ctx, &entry);
}

static struct past *past_of(struct replica_host *host)
{
    if (host->past == NULL) {
        host->past = calloc(1, sizeof(struct past) + host->group_slots * sizeof(struct trail));
        if (host->past == NULL) return NULL;
        host->past->first_page = 1;
        host->past->count = host->group_slots;
    }
    host->past->asked_ms = host->now_mono_ms;
    return host->past;
}

/* Reads on in the log, to confirm the trail up to `index`. Never OK. */
static enum err extend_trail(struct group *group, uint64_t index, bool reads_log)
{
    struct past *past = group->host->past;
    struct trail *trail = &past->trails[group->id];
    enum err err = reads_log ? go_on(past, engine_wal(group->host->engine)) : ERR_AGAIN;
    if (err == ERR_NOMEM) past_free(group->host); /* a page is noted in part */
    if (err != ERR_AGAIN) return err;
    /* other ranges may keep the log growing, but what has left memory was durable before */
    trail_confirm(trail, group);
    bool all_seen = past->next.lsn > group->host->log.durable;
    return all_seen && index > trail->committed ? ERR_GAP : ERR_AGAIN;
}

static enum err read_log(
    struct group *group, uint64_t first, bool reads_log, past_entry_fn *each, void *ctx)
{
    const struct wal *wal = engine_wal(group->host->engine);
    struct past *past = past_of(group->host);
    if (past == NULL) return ERR_NOMEM;
    struct trail *trail = &past->trails[group->id];
    trail_confirm(trail, group);
    if (first > trail->committed) return extend_trail(group, first, reads_log);
    const struct step *step = step_of(trail, first);
    struct bytes parts;
    if (step == NULL) return ERR_GAP;
    TRY(page_get(past, wal, step->page, reads_log, &parts));
    struct entry_record entry;
    uint64_t index = first;
    uint16_t id;
    while (index <= trail->committed && entry_part_next(&parts, &id, &entry) == OK) {
        if (id != group->id || entry.index != index || !trail_has(trail, index, entry.term))
            continue;
        uint64_t last = entry.kind == ENTRY_PARTIAL ? partial_last_index(entry.data) : index;
        if (last > trail->committed && last <= group->applied && group_term_at(group, last) == 0)
            return index > first ? OK : extend_trail(group, last, reads_log);
        bool counts = last <= trail->committed
            ? trail_has(trail, last, entry.term)
            : group_takes_effect(group, entry.term, entry.kind, entry.data, group->applied);
        if (!show(index++, counts ? entry.kind : ENTRY_NOOP, entry.data, 0, each, ctx)) break;
    }
    return index > first ? OK : ERR_GAP;
}

enum err past_read(
    struct group *group, uint64_t index, bool reads_log, past_entry_fn *each, void *ctx)
{
    ASSERT(index > 0 && group->id < group->host->group_slots);
    cache_expect_reads(group->host);
    if (index <= group->applied && entries_get(&group->entries, index) == NULL)
        return read_log(group, index, reads_log, each, ctx);
    for (; index <= group->applied; index++) {
        const struct entry *entry = entries_get(&group->entries, index);
        if (entry == NULL) break;
        struct bytes data = bytes_of(entry->data, entry->size);
        bool counts = group_takes_effect(group, entry->term, entry->kind, data, group->applied);
        if (!show(index, counts ? entry->kind : ENTRY_NOOP, data, entry->author, each, ctx)) break;
    }
    return OK;
}

void past_tick(struct replica_host *host)
{
    if (host->past != NULL && host->now_mono_ms - host->past->asked_ms > UNASKED_MS)
        past_free(host);
}

void past_free(struct replica_host *host)
{
    struct past *past = host->past;
    if (past == NULL) return;
    for (uint32_t i = 0; i < past->count; i++)
        free(past->trails[i].steps.at);
    for (size_t i = 0; i < PAGES_KEPT; i++)
        buffer_deinit(&past->kept[i].parts);
    free(past->pages.at);
    free(past);
    host->past = NULL;
}
