#include "base/check.h"
#include "modules/search/core/numbers.h"
#include "modules/search/core/segments.h"

/* Merges keep the number of segments logarithmic, and drop the postings of documents that are gone. A merge writes its
 * segment over many transactions, while queries use its sources. Several merges may be under way, and the smallest goes
 * first. Each flush pays for merging in proportion to its own work, so writers cannot outrun the merges. */

enum {
    SOURCES_MAX = 16,
    SOURCES_MIN = 14, /* while writes come */
    FLUSH_SLICES = 12, /* a larger flush stems and sorts fewer words for each document */
    MERGING_PER_FLUSH = 2,
};

static bool is_within(const struct segment *segment, const struct segment *target)
{
    return segment->state == SEGMENT_LIVE && segment->first >= target->first &&
        segment->end <= target->end;
}

static bool is_free(const struct segments *segments, const struct segment *segment)
{
    for (size_t i = 0; i < segments->count; i++) {
        if (segments->at[i].state == SEGMENT_GROWING && is_within(segment, &segments->at[i]))
            return false;
    }
    return true;
}

/* Finds the longest run of free segments that ends with the one at `last`, and in which no segment is much larger than
 * the rest. So each merge multiplies the size of its largest source. Returns the run's first number, or NO_NUMBER. */
static uint64_t find_run(const struct segments *segments, size_t last, bool is_idle)
{
    uint64_t sum = 0, largest = 0, count = 0, first = NO_NUMBER;
    for (size_t i = last + 1; i-- > 0 && count < SOURCES_MAX;) {
        const struct segment *segment = &segments->at[i];
        if (segment->state != SEGMENT_LIVE) continue;
        if (!is_free(segments, segment)) break;
        count++;
        sum += segment->documents;
        if (segment->documents > largest) largest = segment->documents;
        if (is_idle ? count >= 2 && 3 * largest <= 2 * sum
                    : count >= SOURCES_MIN && 4 * largest <= sum)
            first = segment->first;
    }
    return first;
}

/* Begins a merge of a run, or of one segment that has lost half of its documents. */
static bool begin_merge(struct index *index, struct segments *segments, bool is_idle)
{
    for (size_t i = segments->count; i-- > 0;) {
        struct segment last = segments->at[i];
        if (last.state != SEGMENT_LIVE || !is_free(segments, &last)) continue;
        uint64_t first = find_run(segments, i, is_idle);
        if (first == NO_NUMBER && 2 * numbers_count(index, last.first, last.end) <= last.documents)
            first = last.first;
        if (first == NO_NUMBER || !WORK_ROOM(index->search->work, segments, 1)) continue;
        memmove(
            &segments->at[i + 2], &segments->at[i + 1], (segments->count++ - i - 1) * sizeof last);
        segments->at[i + 1] = (struct segment){.state = SEGMENT_GROWING,
            .first = first,
            .end = last.end,
            .documents = numbers_count(index, first, last.end),
            .tree = {.index = index->number, .table = ++segments->last_table}};
        return true;
    }
    return false;
}

struct source {
    struct open_tree *tree;
    struct tree_entry entry;
    uint64_t front; /* of its key */
};

static bool source_next(struct source *source)
{
    if (!open_tree_next(source->tree, &source->entry)) return false;
    source->front = key_front(source->entry.key);
    return true;
}

/* Copies chunks until the search has taken `until` steps, and at least one. Returns whether those were all. */
static bool copy_chunks(
    struct index *index, const struct segments *segments, struct segment *target, uint64_t until)
{
    struct search *search = index->search;
    struct source sources[SOURCES_MAX];
    struct segment_writer writer;
    size_t count = 0;
    for (size_t i = 0; i < segments->count && target->documents > 0; i++) {
        if (!is_within(&segments->at[i], target) || !search_expect(search, count < SOURCES_MAX))
            continue;
        struct source *source = &sources[count];
        source->tree = open_tree_new(search, &segments->at[i].tree);
        if (source->tree == NULL) return false;
        open_tree_seek(source->tree, target->next_key);
        count += source_next(source);
    }
    if (!segment_writer_begin(index, target, &writer)) return false;
    for (bool is_first = true; count > 0; is_first = false) {
        struct source *least = sources;
        struct bytes term;
        uint64_t first;
        for (struct source *source = sources + 1; source < sources + count; source++) {
            bool is_less = source->front != least->front
                ? source->front < least->front
                : bytes_compare(source->entry.key, least->entry.key) < 0;
            least = is_less ? source : least;
        }
        target->next_key = least->entry.key;
        if ((!is_first && search_steps(search) >= until) ||
            !chunk_key_split(search, least->entry.key, &term, &first))
            break;
        segment_writer_add(&writer, term, first, least->entry.value);
        if (!source_next(least)) *least = sources[--count];
    }
    segment_writer_end(&writer);
    return count == 0;
}

static bool advance_merge(struct index *index, struct segments *segments, uint64_t until)
{
    struct segment *target = NULL, *end = segments->at + segments->count;
    for (struct segment *segment = segments->at; segment < end; segment++) {
        if (segment->state == SEGMENT_GROWING &&
            (target == NULL || segment->documents < target->documents))
            target = segment;
    }
    if (target == NULL || !copy_chunks(index, segments, target, until)) return target != NULL;
    for (struct segment *segment = segments->at; segment < end; segment++) {
        if (is_within(segment, target)) segment->state = SEGMENT_DEAD;
    }
    target->state = target->tree.count > 0 ? SEGMENT_LIVE : SEGMENT_DEAD;
    target->next_key = bytes_of("", 0);
    return true;
}

/* A segment's tree has only grown, so it has every page up to its last. */
static bool collect_garbage(struct index *index, struct segments *segments, uint64_t until)
{
    struct search *search = index->search;
    for (size_t i = 0; i < segments->count; i++) {
        struct tree_header *tree = &segments->at[i].tree;
        if (segments->at[i].state != SEGMENT_DEAD) continue;
        while (tree->last_page > 0 && search_ok(search) && search_steps(search) < until)
            record_remove(search, index_record(index, tree->table, tree->last_page--));
        if (tree->last_page == 0) {
            memmove(&segments->at[i], &segments->at[i + 1],
                (--segments->count - i) * sizeof *segments->at);
        }
        return true;
    }
    return false;
}

bool index_tend_segments(struct index *index, const struct upkeep_limits *limits)
{
    struct search *search = index->search;
    uint64_t fresh = index_fresh_weight(index);
    ASSERT(index->expired == NULL && limits->fresh_min > 0);
    if (index->schema.text_fields == 0) return false;
    struct segments segments = segments_load(index);
    uint64_t start = search_steps(search);
    bool has_worked = fresh >= (limits->is_idle ? 1 : limits->fresh_min);
    if (has_worked) segments_flush(index, &segments, FLUSH_SLICES * limits->steps);
    uint64_t flush_steps = search_steps(search) - start;
    if (flush_steps > limits->steps * 2 * FLUSH_SLICES)
        flush_steps = limits->steps * 2 * FLUSH_SLICES;
    has_worked |= begin_merge(
        index, &segments, limits->is_idle && index->state.first_fresh == index->state.next_number);
    uint64_t until = search_steps(search) + limits->steps + MERGING_PER_FLUSH * flush_steps;
    while (search_ok(search) && search_steps(search) < until &&
        (collect_garbage(index, &segments, until) || advance_merge(index, &segments, until)))
        has_worked = true;
    if (has_worked) segments_save(index, &segments);
    index_save(index);
    return has_worked;
}
