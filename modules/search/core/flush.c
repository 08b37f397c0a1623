#include <stdlib.h>

#include "base/radix_sort.h"
#include "modules/search/core/numbers.h"
#include "modules/search/core/segments.h"

/* Inverts the words of fresh documents into the postings of a segment. Each distinct word is stemmed once. */

enum { FIRST_SLOTS = 1 << 10, STEPS_PER_TERM = 12 /* to sort and write it */ };

struct term {
    struct bytes text;
    struct term *stem; /* the term of its stem; NULL: none */
    bool is_stem_known;
    struct postings postings;
};

struct slot {
    uint64_t hash;
    struct term *term;
};

struct inverter {
    struct index *index;
    struct stemmer *stemmer;
    struct slot *slots; /* an open hash table, at most half full */
    size_t slot_count, term_count;
};

static struct slot *free_slot(const struct inverter *inverter, uint64_t hash)
{
    size_t mask = inverter->slot_count - 1, i = hash & mask;
    while (inverter->slots[i].term != NULL)
        i = (i + 1) & mask;
    return &inverter->slots[i];
}

static bool grow_slots(struct inverter *inverter)
{
    struct slot *old = inverter->slots;
    size_t old_count = inverter->slot_count, count = old_count == 0 ? FIRST_SLOTS : 4 * old_count;
    struct slot *slots = work_take_zeroed(inverter->index->search->scratch, count, sizeof *slots);
    if (slots == NULL) return false;
    inverter->slots = slots;
    inverter->slot_count = count;
    for (size_t i = 0; i < old_count; i++) {
        if (old[i].term != NULL) *free_slot(inverter, old[i].hash) = old[i];
    }
    return true;
}

/* Returns the term with this text, which must last. NULL: the operation has ended. */
static struct term *term_of(struct inverter *inverter, struct bytes text)
{
    struct work *work = inverter->index->search->scratch;
    uint64_t hash = hash64(inverter->index->seed, text);
    if (2 * inverter->term_count >= inverter->slot_count && !grow_slots(inverter)) return NULL;
    size_t mask = inverter->slot_count - 1, i = hash & mask;
    for (; inverter->slots[i].term != NULL; i = (i + 1) & mask) {
        if (inverter->slots[i].hash == hash && bytes_equal(inverter->slots[i].term->text, text))
            return inverter->slots[i].term;
    }
    struct term *term = work_take(work, sizeof *term);
    if (term == NULL) return NULL;
    *term = (struct term){.text = text};
    inverter->slots[i] = (struct slot){hash, term};
    inverter->term_count++;
    return term;
}

static void invert(struct inverter *inverter, uint64_t number, struct bytes record)
{
    enum { BYTES_PER_STEP = 8 };
    struct search *search = inverter->index->search;
    struct word_reader reader = word_reader_of(search, record);
    (void)search_spend(search, record.size / BYTES_PER_STEP);
    for (struct term *term;
        word_reader_next(&reader) && (term = term_of(inverter, reader.word)) != NULL;) {
        postings_add(search->scratch, &term->postings, number, &reader);
        if ((inverter->index->schema.stemmed >> reader.field & 1) == 0) continue;
        if (!term->is_stem_known) {
            struct bytes stem = stem_term(search, search->scratch, inverter->stemmer, term->text);
            term->stem = stem.size > 0 ? term_of(inverter, stem) : NULL;
            term->is_stem_known = true;
        }
        if (term->stem != NULL)
            postings_add(search->scratch, &term->stem->postings, number, &reader);
    }
}

static int by_text(const void *left, const void *right)
{
    return bytes_compare((*(struct term *const *)left)->text, (*(struct term *const *)right)->text);
}

/* Sorts by the first eight bytes, and then each run that shares those. NULL: the operation has ended. */
static struct term **sort_terms(const struct inverter *inverter)
{
    struct work *work = inverter->index->search->scratch;
    size_t count = 0;
    struct radix_item *items = work_take(work, 2 * inverter->term_count * sizeof *items);
    struct term **sorted = work_take(work, inverter->term_count * sizeof(struct term *));
    if (items == NULL || sorted == NULL) return NULL;
    for (size_t i = 0; i < inverter->slot_count; i++) {
        const struct term *term = inverter->slots[i].term;
        if (term != NULL) items[count++] = (struct radix_item){key_front(term->text), (uint32_t)i};
    }
    radix_sort(items, items + count, count);
    for (size_t first = 0, end = 0; first < count; first = end) {
        for (; end < count && items[end].key == items[first].key; end++)
            sorted[end] = inverter->slots[items[end].value].term;
        if (end - first > 1) qsort(sorted + first, end - first, sizeof(struct term *), by_text);
    }
    return sorted;
}

static void write_segment(struct inverter *inverter, struct segment *segment)
{
    struct segment_writer writer;
    struct term **terms = sort_terms(inverter);
    if (terms == NULL || !segment_writer_begin(inverter->index, segment, &writer)) return;
    for (size_t i = 0; i < inverter->term_count; i++) {
        const struct postings *postings = &terms[i]->postings;
        segment_writer_add(
            &writer, terms[i]->text, postings->first, byte_array_view(&postings->bytes));
    }
    segment_writer_end(&writer);
}

void segments_flush(struct index *index, struct segments *segments, uint64_t steps)
{
    struct search *search = index->search;
    struct index_state *state = &index->state;
    struct work_mark mark = work_mark(search->scratch);
    struct inverter inverter = {
        .index = index, .stemmer = stemmer_open(search, index->schema.language)};
    struct segment segment = {.first = state->first_fresh, .tree = {.index = index->number}};
    uint64_t until = search_steps(search) + steps;
    while (state->first_fresh < state->next_number && search_ok(search) &&
        search_steps(search) + inverter.term_count * STEPS_PER_TERM < until) {
        struct record_key key = index_record(index, TABLE_FRESH, state->first_fresh++);
        struct value record;
        if (!record_read(search, key, &record)) continue;
        invert(&inverter, key.number, record.bytes);
        record_remove(search, key);
        state->fresh_bytes -= record.bytes.size;
    }
    if (state->first_fresh == state->next_number) state->fresh_bytes = 0;
    stemmer_close(inverter.stemmer);
    index->is_changed = true;
    if (inverter.term_count > 0 && WORK_ROOM(search->work, segments, 1)) {
        segment.end = state->first_fresh;
        segment.documents = numbers_count(index, segment.first, segment.end);
        segment.tree.table = ++segments->last_table;
        write_segment(&inverter, &segment);
        segments->at[segments->count++] = segment;
    }
    work_release(search->scratch, mark);
}
