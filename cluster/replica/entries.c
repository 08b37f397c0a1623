#include "cluster/replica/entries.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/progress.h"

enum { SAMPLE_EVERY = 64 };

size_t entry_memory(const struct entry *entry)
{
    const struct entry *whole = entry->whole;
    size_t own = sizeof *entry + entry->size + entry->spare;
    return whole == NULL ? own : own + sizeof *whole + whole->size + whole->spare;
}

void entry_free(struct entry *entry)
{
    free(entry->whole);
    free(entry);
}

static void free_all(struct entries *entries)
{
    for (size_t i = 0; i < entries->ring.count; i++)
        entry_free(*RING_AT(&entries->ring, i));
    entries->ring.count = 0;
    entries->bytes = 0;
}

void entries_deinit(struct entries *entries)
{
    free_all(entries);
    free(entries->ring.at);
    free(entries->samples.at);
    *entries = (struct entries){0};
}

void entries_reset(struct entries *entries, uint64_t next)
{
    free_all(entries);
    entries->first = next;
    entries->samples.count = 0;
}

struct entry *entry_new(uint64_t index, uint64_t term, uint8_t kind, size_t size)
{
    ASSERT(size <= UINT32_MAX);
    struct entry *entry = malloc(sizeof *entry + size);
    if (entry == NULL) return NULL;
    *entry = (struct entry){.index = index, .term = term, .kind = kind, .size = (uint32_t)size};
    return entry;
}

struct entry *entry_copy(uint64_t index, uint64_t term, uint8_t kind, struct bytes data)
{
    struct entry *entry = entry_new(index, term, kind, data.size);
    if (entry != NULL) progress_copy(entry->data, data.at, data.size);
    return entry;
}

enum err entries_add(struct entries *entries, struct entry *entry)
{
    ASSERT(entry->index == entries->first + entries->ring.count);
    struct entry **place = RING_ADD(&entries->ring);
    if (place == NULL) return ERR_NOMEM;
    *place = entry;
    entries->bytes += entry_memory(entry);
    return OK;
}

struct entry *entries_get(const struct entries *entries, uint64_t index)
{
    if (index < entries->first || index - entries->first >= entries->ring.count) return NULL;
    return *RING_AT(&entries->ring, index - entries->first);
}

void entries_truncate(struct entries *entries, uint64_t index)
{
    while (entries->ring.count > 0 && entries->first + entries->ring.count > index) {
        struct entry *entry = *RING_LAST(&entries->ring);
        ASSERT(entries->bytes >= entry_memory(entry));
        entries->bytes -= entry_memory(entry);
        entries->ring.count--;
        entry_free(entry);
    }
    if (entries->ring.count == 0 && entries->first > index) entries->first = index;
    const struct entry_sample *sample;
    while ((sample = RING_LAST(&entries->samples)) != NULL && sample->index > index)
        entries->samples.count--;
}

struct entry *entries_take_whole(struct entries *entries, struct entry *entry)
{
    struct entry *whole = entry->whole;
    ASSERT(entries->bytes >= entry_memory(whole));
    entries->bytes -= entry_memory(whole);
    entry->whole = NULL;
    return whole;
}

struct entry *entries_take_oldest(struct entries *entries)
{
    ASSERT(entries->ring.count > 0);
    struct entry *entry = *RING_FIRST(&entries->ring);
    ASSERT(entries->bytes >= entry_memory(entry));
    entries->bytes -= entry_memory(entry);
    entries->first++;
    RING_DROP(&entries->ring);
    return entry;
}

void entries_logged(struct entries *entries, uint64_t index, lsn_t lsn)
{
    struct entry_sample *last = RING_LAST(&entries->samples);
    if (last != NULL && index == last->index) last->lsn = lsn; /* it was only a lower bound */
    if (last != NULL && index < last->index + SAMPLE_EVERY) return;
    ASSERT_IF(
        last != NULL, lsn >= last->lsn); /* entries_lsn() looks for the last that is low enough */
    struct entry_sample *sample = RING_ADD(&entries->samples);
    /* without memory for a sample, reading only starts earlier */
    if (sample != NULL) *sample = (struct entry_sample){index, lsn};
}

void entries_mark(struct entries *entries, uint64_t index, lsn_t lsn)
{
    size_t at = entries->samples.count;
    while (at > 0 && RING_AT(&entries->samples, at - 1)->index > index)
        at--;
    struct entry_sample *before = at == 0 ? NULL : RING_AT(&entries->samples, at - 1);
    if (before != NULL && before->lsn >= lsn) return;
    if (at < entries->samples.count && RING_AT(&entries->samples, at)->lsn < lsn) return;
    if (before != NULL && before->index == index) {
        before->lsn = lsn;
        return;
    }
    if (RING_ADD(&entries->samples) == NULL) return;
    for (size_t i = entries->samples.count - 1; i > at; i--)
        *RING_AT(&entries->samples, i) = *RING_AT(&entries->samples, i - 1);
    *RING_AT(&entries->samples, at) = (struct entry_sample){index, lsn};
}

void entries_moved(struct entries *entries, uint64_t index, lsn_t lsn)
{
    const struct entry_sample *sample;
    while ((sample = RING_LAST(&entries->samples)) != NULL && sample->index >= index)
        entries->samples.count--;
    ASSERT_IF(sample != NULL, sample->lsn < lsn);
    struct entry_sample *added = RING_ADD(&entries->samples);
    if (added != NULL) *added = (struct entry_sample){index, lsn};
}

lsn_t entries_lsn(const struct entries *entries, uint64_t index)
{
    lsn_t lsn = 0;
    for (size_t i = 0; i < entries->samples.count; i++) {
        const struct entry_sample *sample = RING_AT(&entries->samples, i);
        if (sample->index > index) break;
        lsn = sample->lsn;
    }
    return lsn;
}

uint64_t entries_trimmed(struct entries *entries, lsn_t lsn)
{
    const struct entry_sample *oldest;
    while ((oldest = RING_FIRST(&entries->samples)) != NULL && oldest->lsn <= lsn)
        RING_DROP(&entries->samples);
    uint64_t on_disk = oldest != NULL ? oldest->index : entries->first;
    ASSERT(on_disk > 0 && entries->first > 0); /* the caller subtracts one */
    return on_disk < entries->first ? on_disk : entries->first;
}
