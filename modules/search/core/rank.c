#include "modules/search/core/entries.h"
#include "modules/search/core/match.h"
#include "modules/search/core/top.h"

/* Runs a whole query: INKEYS, the clauses, KNN, and the order of the results. */

struct run {
    struct index *index;
    const struct query *query;
    const struct clause *root; /* without KNN */
};

/* Returns a clause that also requires one of the numbers. */
static const struct clause *restricted(
    struct search *search, const struct clause *clause, const struct number_set *numbers)
{
    struct clause *all = work_take(search->work, 3 * sizeof *all);
    if (all == NULL || numbers == NULL) return clause;
    all[0] = (struct clause){.kind = CLAUSE_AND, .first = &all[1], .weight = 1, .slop = -1};
    all[1] =
        (struct clause){.kind = CLAUSE_NUMBERS, .next = &all[2], .weight = 1, .numbers = numbers};
    all[2] = *clause;
    all[2].next = NULL;
    return all;
}

static struct run run_of(struct index *index, const struct query *query)
{
    struct search *search = index->search;
    const struct arguments *keys = &query->options.in_keys;
    struct run run = {index, query, query->root};
    struct number_set *numbers = keys->at != NULL ? number_set_new(index) : NULL;
    if (numbers == NULL) return run;
    for (size_t i = 0; i < keys->count; i++) {
        struct scratch_mark mark = scratch_mark(search);
        struct document_record record;
        if (document_record_find(index, keys->at[i], &record))
            number_set_add(numbers, record.number);
        scratch_release(search, mark);
    }
    number_set_finish(numbers);
    run.root = restricted(search, run.root, numbers);
    return run;
}

static bool add_window(
    void *set, uint64_t window, const struct bitmap *matches, const double *scores)
{
    (void)scores;
    number_set_add_window(set, window, matches);
    return true;
}

/* NULL: the operation has ended. */
static const struct number_set *all_matches(const struct run *run)
{
    struct number_set *matches = number_set_new(run->index);
    if (matches == NULL) return NULL;
    match_all(run->index, &run->query->options, run->root, false, add_window, matches);
    number_set_finish(matches);
    return search_ok(run->index->search) ? matches : NULL;
}

/* ---- KNN ---- */

struct scored_numbers {
    ARRAY(uint64_t) numbers; /* rising */
    double *scores;
    double uniform;
};

static bool note_scores(
    void *ctx, uint64_t window, const struct bitmap *matches, const double *scores)
{
    struct scored_numbers *all = ctx;
    BITMAP_EACH(matches, offset)
    {
        all->scores[all->numbers.count] = scores != NULL ? scores[offset] : all->uniform;
        all->numbers.at[all->numbers.count++] = window * WINDOW + offset;
    }
    return true;
}

/* Returns the nearest documents in order. Their scores are those of the filter, or 0. */
static struct ranked_list find_nearest(const struct run *run, bool wants_scores)
{
    struct search *search = run->index->search;
    const struct number_set *candidates = all_matches(run);
    if (candidates == NULL) return (struct ranked_list){0};
    struct ranked_list found = nearest_find(run->index, run->query, candidates);
    struct number_set *numbers = number_set_new(run->index);
    struct scored_numbers all = {
        .scores = work_take(search->work, found.count * sizeof *all.scores),
        .uniform = uniform_score(run->index)};
    if (!WORK_ROOM(search->work, &all.numbers, found.count) || !search_ok(search))
        return (struct ranked_list){0};
    for (size_t i = 0; i < found.count && wants_scores; i++)
        number_set_add(numbers, found.at[i].number);
    number_set_finish(numbers);
    if (wants_scores) {
        match_all(run->index, &run->query->options, restricted(search, run->root, numbers), true,
            note_scores, &all);
    }
    for (size_t i = 0; i < found.count; i++) {
        size_t place = lower_bound(all.numbers.at, all.numbers.count, found.at[i].number);
        found.at[i].score = place < all.numbers.count ? all.scores[place] : 0;
    }
    return found;
}

/* ---- each match ---- */

struct visit {
    const struct run *run;
    bool wants_scores;
    bool (*each)(void *ctx, struct hit *hit);
    void *ctx;
};

static bool visit_one(const struct visit *visit, uint64_t number, double score)
{
    struct search *search = visit->run->index->search;
    struct scratch_mark mark = scratch_mark(search);
    struct hit hit = {.index = visit->run->index,
        .query = visit->run->query,
        .number = number,
        .score = visit->wants_scores ? score : 0};
    bool goes_on = search_spend(search, 1) && visit->each(visit->ctx, &hit);
    scratch_release(search, mark);
    return goes_on;
}

static bool visit_window(
    void *ctx, uint64_t window, const struct bitmap *matches, const double *scores)
{
    const struct visit *visit = ctx;
    BITMAP_EACH(matches, offset)
    {
        if (!visit_one(visit, window * WINDOW + offset,
                scores != NULL ? scores[offset] : uniform_score(visit->run->index)))
            return false;
    }
    return true;
}

static void visit_all(struct visit visit)
{
    const struct run *run = visit.run;
    if (run->query->nearest == NULL) {
        match_all(
            run->index, &run->query->options, run->root, visit.wants_scores, visit_window, &visit);
        return;
    }
    struct ranked_list found = find_nearest(run, visit.wants_scores);
    for (size_t i = 0; i < found.count && visit_one(&visit, found.at[i].number, found.at[i].score);)
        i++;
}

void query_each(struct index *index, const struct query *query, bool scores,
    bool (*each)(void *ctx, struct hit *hit), void *ctx)
{
    struct run run = run_of(index, query);
    visit_all((struct visit){&run, scores, each, ctx});
}

/* ---- the first matches ---- */

struct collector {
    const struct run *run;
    struct bytes sort_by;
    struct top top;
};

static bool offer_by_score(
    void *ctx, uint64_t window, const struct bitmap *matches, const double *scores)
{
    struct collector *collector = ctx;
    struct top *top = &collector->top;
    top->list.total += bitmap_count(matches);
    BITMAP_EACH(matches, offset)
    {
        double score = scores != NULL ? scores[offset] : uniform_score(collector->run->index);
        if (!top_is_full(top) || (top->most > 0 && score > top->list.at[0].score)) {
            top_offer(top, &(struct ranked){.number = window * WINDOW + offset, .score = score});
        } else if (scores == NULL) {
            break;
        }
    }
    return true;
}

static bool offer_by_key(void *ctx, struct hit *hit)
{
    struct collector *collector = ctx;
    collector->top.list.total++;
    top_offer(&collector->top,
        &(struct ranked){.number = hit->number,
            .score = hit->score,
            .sort_key = hit_get_sortable(hit, collector->sort_by)});
    return true;
}

struct ordered_walk {
    struct collector *collector;
    const struct number_set *matches;
    uint64_t entries_left;
};

static bool offer_in_order(void *ctx, const struct tree_entry *stored)
{
    struct ordered_walk *walk = ctx;
    struct collector *collector = walk->collector;
    struct hit hit = {.index = collector->run->index, .query = collector->run->query};
    struct search *search = hit.index->search;
    struct bytes entry;
    if (!entry_split(search, stored->key, &entry, &hit.number) ||
        !search_expect(search, entry.size == CODE_SIZE + sizeof(uint64_t)))
        return false;
    if (number_set_has(walk->matches, hit.number)) {
        struct scratch_mark mark = scratch_mark(search);
        struct cell key = hit_get(&hit, collector->sort_by);
        /* a document with several numbers has its place by the first */
        if (key.kind == CELL_NUMBER &&
            sortable_real(key.number) == load_u64_be(entry.at + CODE_SIZE))
            top_offer(&collector->top, &(struct ranked){.number = hit.number, .sort_key = key});
        scratch_release(search, mark);
    }
    return --walk->entries_left > 0 && !top_is_full(&collector->top);
}

/* If many documents match, the first ones by a numeric field are found sooner in the tree of values than by reading the
 * record of each. The walk is given up when it has cost as much as that would. */
static void collect_by_number(struct collector *collector, const struct field *field)
{
    enum { ENTRIES_PER_RECORD = 16 };
    struct run run = *collector->run;
    struct index *index = run.index;
    struct work *work = index->search->work;
    struct top *top = &collector->top;
    const struct number_set *matches = all_matches(&run);
    if (matches == NULL) return;
    struct ordered_walk walk = {collector, matches, ENTRIES_PER_RECORD * matches->count};
    if (matches->count > top->most &&
        (double)top->most * (double)index->state.documents / (double)matches->count <
            (double)walk.entries_left) {
        struct key_range range = key_range_of_prefix(
            work, entry_begin(work, code_of_values(field), bytes_of("", 0), false));
        tree_scan(index->search, &index->state.values, range, top->order == BY_FALLING_KEY,
            offer_in_order, &walk);
        top->list.total = matches->count;
        if (top_is_full(top)) return;
        top->list.total = top->list.count = 0;
    }
    run.root = &(struct clause){.kind = CLAUSE_NUMBERS, .numbers = matches};
    visit_all((struct visit){&run, false, offer_by_key, collector});
}

struct ranked_list query_rank(
    struct index *index, const struct query *query, const struct ranking *ranking)
{
    struct run run = run_of(index, query);
    struct collector collector = {&run, ranking->sort_by, {index->search, BY_SCORE, ranking->most}};
    bool is_sorted = ranking->sort_by.at != NULL && ranking->most > 0;
    const struct field *field = is_sorted ? schema_find(&index->schema, ranking->sort_by) : NULL;
    if (query->nearest != NULL && !is_sorted) {
        struct ranked_list found = find_nearest(&run, ranking->needs_scores);
        if (found.count > ranking->most) found.count = ranking->most;
        return found;
    }
    if (is_sorted) collector.top.order = ranking->is_descending ? BY_FALLING_KEY : BY_RISING_KEY;
    if (!is_sorted) {
        match_all(index, &query->options, run.root, ranking->most > 0, offer_by_score, &collector);
    } else if (field != NULL && field->type == FIELD_NUMERIC &&
        (field->flags & FIELD_NOINDEX) == 0 && !index->may_lack_keys && query->nearest == NULL &&
        !ranking->needs_scores) {
        collect_by_number(&collector, field);
    } else {
        visit_all((struct visit){&run, ranking->needs_scores, offer_by_key, &collector});
    }
    top_sort(&collector.top);
    return collector.top.list;
}

uint64_t query_count(struct index *index, const struct query *query)
{
    return query_rank(index, query, &(struct ranking){0}).total;
}
