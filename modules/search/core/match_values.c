#include "modules/search/core/entries.h"
#include "modules/search/core/match.h"
#include "types/geohash.h"

static bool is_leaf_of_values(const struct clause *clause)
{
    return clause->kind >= CLAUSE_TAG && clause->kind <= CLAUSE_MISSING;
}

bool clause_is_of_values(const struct clause *clause)
{
    if (clause->kind != CLAUSE_OR) return is_leaf_of_values(clause);
    const struct clause *child = clause->first;
    while (child != NULL && is_leaf_of_values(child))
        child = child->next;
    return child == NULL;
}

/* Declares `leaf`, and iterates over the children of an OR, or else over the clause alone. */
#define LEAVES_EACH(clause, leaf)                                                                  \
    for (const struct clause *(leaf) = (clause)->kind == CLAUSE_OR ? (clause)->first : (clause);   \
        (leaf) != NULL; (leaf) = (leaf) == (clause) ? NULL : (leaf)->next)

static uint16_t code_of(const struct clause *leaf)
{
    return leaf->kind == CLAUSE_MISSING ? code_of_missing(leaf->field)
                                        : code_of_values(leaf->field);
}

static struct shape circle_of(const struct clause *leaf)
{
    return (struct shape){.kind = SHAPE_CIRCLE,
        .centre = {leaf->longitude, leaf->latitude},
        .radius_m = leaf->radius_m};
}

static bool entry_matches(struct search *search, const struct clause *leaf, struct bytes entry)
{
    struct bytes value = bytes_skip(entry, CODE_SIZE);
    if (load_u16_be(entry.at) != code_of(leaf)) return false;
    if (leaf->kind == CLAUSE_MISSING) return true;
    if (leaf->kind == CLAUSE_TAG) {
        if (value.size-- == 0) return search_fail(search, ERR_CORRUPT);
        return leaf->pattern.kind == PATTERN_EXACT ? bytes_equal(value, leaf->pattern.text)
                                                   : pattern_matches(search, &leaf->pattern, value);
    }
    if (value.size != sizeof(uint64_t)) return search_fail(search, ERR_CORRUPT);
    double real = real_of_sortable(load_u64_be(value.at)), distance_m;
    if (leaf->kind == CLAUSE_NUMERIC) return real >= leaf->low && real <= leaf->high;
    struct shape circle = circle_of(leaf);
    return shape_has(&circle, place_of_score(real), &distance_m);
}

/* Writes the ranges of keys that have all matching entries, in search->scratch, and returns their count. */
static size_t ranges_of(
    struct search *search, const struct clause *leaf, struct key_range ranges_out[SHAPE_RANGES_MAX])
{
    struct work *work = search->scratch;
    uint16_t code = code_of(leaf);
    if (leaf->kind == CLAUSE_GEO) {
        struct score_range scores[SHAPE_RANGES_MAX];
        struct shape circle = circle_of(leaf);
        size_t count = shape_ranges(&circle, scores);
        for (size_t i = 0; i < count; i++) {
            ranges_out[i] =
                (struct key_range){entry_of_number(work, code, sortable_real(scores[i].first)),
                    entry_of_number(work, code, sortable_real(scores[i].end))};
        }
        return count;
    }
    if (leaf->kind == CLAUSE_NUMERIC) {
        ranges_out[0] = (struct key_range){entry_of_number(work, code, sortable_real(leaf->low)),
            entry_of_number(work, code, sortable_real(leaf->high) + 1)};
        return 1;
    }
    bool is_tag = leaf->kind == CLAUSE_TAG;
    ranges_out[0] = key_range_of_prefix(work,
        entry_begin(work, code, is_tag ? pattern_prefix(&leaf->pattern) : bytes_of("", 0),
            is_tag && leaf->pattern.kind == PATTERN_EXACT));
    return 1;
}

uint64_t values_count(struct index *index, const struct clause *clause)
{
    struct search *search = index->search;
    struct key_range ranges[SHAPE_RANGES_MAX];
    uint64_t count = 0;
    LEAVES_EACH(clause, leaf)
    {
        struct scratch_mark mark = scratch_mark(search);
        for (size_t i = ranges_of(search, leaf, ranges); i-- > 0;)
            count += tree_count(search, &index->state.values, ranges[i]);
        scratch_release(search, mark);
    }
    return count;
}

struct scan {
    struct search *search;
    const struct clause *leaf;
    struct number_set *found;
};

static bool add_match(void *ctx, const struct tree_entry *stored)
{
    const struct scan *scan = ctx;
    struct bytes entry;
    uint64_t number;
    if (!entry_split(scan->search, stored->key, &entry, &number)) return false;
    if (entry_matches(scan->search, scan->leaf, entry)) number_set_add(scan->found, number);
    return true;
}

struct number_set *values_scan(struct index *index, const struct clause *clause)
{
    struct search *search = index->search;
    struct key_range ranges[SHAPE_RANGES_MAX];
    struct number_set *found = number_set_new(index);
    if (found == NULL) return NULL;
    LEAVES_EACH(clause, leaf)
    {
        struct scratch_mark mark = scratch_mark(search);
        for (size_t i = ranges_of(search, leaf, ranges); i-- > 0;) {
            tree_scan(search, &index->state.values, ranges[i], false, add_match,
                &(struct scan){search, leaf, found});
        }
        scratch_release(search, mark);
    }
    number_set_finish(found);
    return found;
}

bool values_test(struct index *index, const struct clause *clause, uint64_t number)
{
    struct search *search = index->search;
    struct scratch_mark mark = scratch_mark(search);
    struct document_record record;
    struct bytes entry;
    bool matches = false;
    if (!document_record_get(index, number, &record)) return false;
    for (uint64_t tests = 0; !matches && entry_next(search, &record.entries, &entry);) {
        enum { TESTS_TOGETHER = 1024, TESTS_PER_STEP = 4 };
        LEAVES_EACH(clause, leaf)
        {
            matches = matches || entry_matches(search, leaf, entry);
            if (++tests % TESTS_TOGETHER == 0 &&
                !search_spend(search, TESTS_TOGETHER / TESTS_PER_STEP))
                record.entries.size = 0;
        }
    }
    scratch_release(search, mark);
    return matches;
}

/* ---- the values of a tag field ---- */

struct tag_walk {
    struct index *index;
    bool (*each)(void *ctx, struct bytes tag);
    void *ctx;
    struct byte_array last; /* the entry that was reported last */
    uint32_t repeats; /* of it since */
    bool skips_ahead;
};

static bool visit_tag(void *ctx, const struct tree_entry *stored)
{
    enum { REPEATS_MAX = 64 }; /* then a new search is cheaper than the walk */
    struct tag_walk *walk = ctx;
    const struct index *index = walk->index;
    struct bytes entry;
    uint64_t number;
    if (!entry_split(index->search, stored->key, &entry, &number) ||
        !search_expect(index->search, entry.size > CODE_SIZE))
        return false;
    if (bytes_equal(entry, byte_array_view(&walk->last)))
        return !(walk->skips_ahead = ++walk->repeats == REPEATS_MAX);
    if (index->expired != NULL && number_set_has(index->expired, number)) return true;
    walk->last.count = walk->repeats = 0;
    append_bytes(index->search->work, &walk->last, entry);
    return walk->each(walk->ctx, bytes_of(entry.at + CODE_SIZE, entry.size - CODE_SIZE - 1));
}

void values_each_tag(struct index *index, const struct field *field,
    bool (*each)(void *ctx, struct bytes tag), void *ctx)
{
    struct work *work = index->search->work;
    struct key_range range =
        key_range_of_prefix(work, entry_begin(work, code_of_values(field), bytes_of("", 0), false));
    struct tag_walk walk = {.index = index, .each = each, .ctx = ctx};
    do {
        walk.skips_ahead = false;
        tree_scan(index->search, &index->state.values, range, false, visit_tag, &walk);
        range.first = entry_key(work, byte_array_view(&walk.last), index->state.next_number);
    } while (walk.skips_ahead);
}
