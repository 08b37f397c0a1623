#include "modules/search/core/match.h"

#include <stdlib.h>

#include "modules/search/core/postings.h"
#include "modules/search/core/vector_records.h"

/* Each clause gets a matcher, which is given a window's candidates and keeps those that it matches. The children of an
 * AND run in the order of their estimates, so each sees only what the rarer ones have left. A clause of values is either
 * scanned from the tree before the first window, or, if few candidates will reach it, tested on their records.
 *
 * All recursion here follows the clauses, whose depth the parser limits. */

/* NOLINTBEGIN(misc-no-recursion) */

enum { ENTRIES_PER_TEST = 8 }; /* a scan visits so many in the time that reading one record takes */

struct matcher {
    const struct clause *clause;
    struct matcher *children;
    size_t count; /* of the children */
    uint64_t *order; /* CLAUSE_AND: the children by their estimates */
    uint64_t estimate; /* of its matches */
    struct word_matcher *words;
    const struct number_set *numbers; /* all its matches; NULL: they are not known */
    struct bitmap matches; /* in the last window in which it had candidates */
};

struct matching {
    struct index *index;
    struct search *search;
    const struct query_options *options;
    struct text_reader *text; /* NULL: no word clause so far */
    bool wants_scores, has_scores;
    uint64_t window;
};

/* ---- planning ---- */

static bool checks_positions(const struct clause *clause)
{
    return clause->kind == CLAUSE_AND && (clause->slop >= 0 || clause->in_order);
}

static void build(struct matching *matching, const struct clause *clause, struct matcher *matcher);

static void build_children(struct matching *matching, struct matcher *matcher)
{
    size_t count = 0;
    for (const struct clause *child = matcher->clause->first; child != NULL; child = child->next)
        count++;
    matcher->children = work_take(matching->search->work, count * sizeof *matcher->children);
    for (const struct clause *child = matcher->clause->first;
        child != NULL && search_ok(matching->search); child = child->next)
        build(matching, child, &matcher->children[matcher->count++]);
}

static void order_children(struct matching *matching, struct matcher *matcher)
{
    enum { POSITION_BITS = 24 };
    uint64_t *order = work_take(matching->search->work, matcher->count * sizeof *order);
    if (order == NULL) return;
    for (size_t i = 0; i < matcher->count; i++) {
        uint64_t estimate = matcher->children[i].estimate;
        if (estimate < matcher->estimate) matcher->estimate = estimate;
        order[i] =
            (estimate < UINT64_MAX >> POSITION_BITS ? estimate : UINT64_MAX) << POSITION_BITS | i;
    }
    sort_numbers(order, matcher->count);
    for (size_t i = 0; i < matcher->count; i++)
        order[i] %= UINT64_C(1) << POSITION_BITS;
    matcher->order = order;
}

static void build(struct matching *matching, const struct clause *clause, struct matcher *matcher)
{
    /* what must look at each candidate goes behind every other child */
    *matcher = (struct matcher){.clause = clause, .estimate = UINT64_MAX / 2};
    if (clause_is_of_values(clause)) {
        matcher->estimate = values_count(matching->index, clause);
    } else if (clause->kind == CLAUSE_WORD) {
        if (matching->text == NULL)
            matching->text = text_reader_new(matching->index, matching->options);
        matcher->words = matching->text != NULL ? word_matcher_new(matching->text, clause) : NULL;
        if (matcher->words != NULL) matcher->estimate = word_matcher_estimate(matcher->words);
    } else if (clause->kind == CLAUSE_NUMBERS || clause->kind == CLAUSE_NONE) {
        matcher->numbers =
            clause->kind == CLAUSE_NONE ? number_set_new(matching->index) : clause->numbers;
        if (matcher->numbers != NULL) matcher->estimate = matcher->numbers->count;
    } else if (clause->kind == CLAUSE_VECTOR_RANGE) {
        matcher->estimate = UINT64_MAX;
    } else if (clause->kind != CLAUSE_OPTIONAL || matching->wants_scores) {
        build_children(matching, matcher);
    }
    if (clause->kind == CLAUSE_AND) order_children(matching, matcher);
    if (clause->kind != CLAUSE_OR || matcher->count == 0) return;
    matcher->estimate = 0;
    for (size_t i = 0; i < matcher->count; i++) {
        if (__builtin_add_overflow(
                matcher->estimate, matcher->children[i].estimate, &matcher->estimate))
            matcher->estimate = UINT64_MAX;
    }
}

enum needs { NEEDS_SCORES = 1, NEEDS_POSITIONS = 2 };

/* Gets a matcher ready for about so many candidates in all. */
static void prepare(
    struct matching *matching, struct matcher *matcher, uint64_t candidates, unsigned needs)
{
    enum { LEAVES_PER_TEST = 8 };
    const struct clause *clause = matcher->clause;
    if (!search_ok(matching->search)) return;
    if (matcher->words != NULL) {
        if ((needs & NEEDS_POSITIONS) != 0) word_matcher_want_positions(matcher->words);
        if ((needs & NEEDS_SCORES) != 0 && candidates > 0) word_matcher_want_scores(matcher->words);
        matching->has_scores |= (needs & NEEDS_SCORES) != 0;
    } else if (clause_is_of_values(clause)) {
        uint64_t leaves = LEAVES_PER_TEST;
        for (const struct clause *leaf = clause->first; leaf != NULL; leaf = leaf->next)
            leaves++;
        if (matcher->estimate / ENTRIES_PER_TEST / (leaves / LEAVES_PER_TEST) <= candidates)
            matcher->numbers = values_scan(matching->index, clause);
    }
    if (checks_positions(clause)) needs |= NEEDS_POSITIONS;
    if (clause->kind == CLAUSE_NOT) needs = 0;
    for (size_t i = 0; i < matcher->count; i++) {
        struct matcher *child =
            &matcher->children[clause->kind == CLAUSE_AND ? matcher->order[i] : i];
        prepare(matching, child, candidates, needs);
        if (clause->kind == CLAUSE_AND && child->estimate < candidates)
            candidates = child->estimate;
    }
}

/* ---- phrases and slop ---- */

/* Appends where the words of a matcher are in a document that it matches. */
static void add_positions(
    struct matching *matching, struct matcher *matcher, uint32_t offset, struct positions *all)
{
    if (!bitmap_has(&matcher->matches, offset)) return;
    if (matcher->words != NULL) {
        struct positions own = word_matcher_positions(matcher->words, offset);
        if (all->count == 0) {
            *all = own;
            all->capacity = own.count;
        } else if (WORK_ROOM(matching->search->scratch, all, own.count)) {
            memcpy(all->at + all->count, own.at, own.count * sizeof *own.at);
            all->count += own.count;
            sort_numbers(all->at, all->count);
        }
    }
    for (size_t i = 0; i < matcher->count && matcher->clause->kind <= CLAUSE_OR; i++)
        add_positions(matching, &matcher->children[i], offset, all);
}

static bool drop_first(struct positions *positions)
{
    positions->at++;
    return --positions->count > 0;
}

static bool are_near_in_order(struct positions *lists, size_t count, uint64_t span_max)
{
    do {
        for (size_t i = 1; i < count; i++) {
            while (lists[i].at[0] <= lists[i - 1].at[0]) {
                if (!drop_first(&lists[i])) return false;
            }
        }
        if (lists[count - 1].at[0] - lists[0].at[0] <= span_max) return true;
    } while (drop_first(&lists[0]));
    return false;
}

static bool are_near(struct positions *lists, size_t count, uint64_t span_max)
{
    for (;;) {
        size_t low = 0, high = 0;
        for (size_t i = 1; i < count; i++) {
            if (lists[i].at[0] < lists[low].at[0]) low = i;
            if (lists[i].at[0] > lists[high].at[0]) high = i;
        }
        if (lists[high].at[0] - lists[low].at[0] <= span_max) return true;
        if (!drop_first(&lists[low])) return false;
    }
}

static void check_positions(struct matching *matching, struct matcher *matcher)
{
    const struct clause *clause = matcher->clause;
    struct positions *lists = work_take(matching->search->scratch, matcher->count * sizeof *lists);
    BITMAP_EACH(&matcher->matches, offset)
    {
        size_t count = 0, positions = 0;
        for (size_t i = 0; i < matcher->count && lists != NULL; i++) {
            lists[count] = (struct positions){0};
            add_positions(matching, &matcher->children[i], offset, &lists[count]);
            positions += lists[count].count;
            count += lists[count].count > 0;
        }
        if (!search_spend(matching->search, 1 + positions * count / 32)) return;
        uint64_t span_max = clause->slop < 0 ? UINT64_MAX : (uint64_t)clause->slop + count - 1;
        if (count > 1 && !(clause->in_order ? are_near_in_order : are_near)(lists, count, span_max))
            bitmap_clear(&matcher->matches, offset);
    }
}

/* ---- a window ---- */

static uint64_t next_window(const struct matcher *matcher, uint64_t window)
{
    if (matcher->words != NULL) return word_matcher_next_window(matcher->words, window);
    if (matcher->numbers != NULL) return number_set_next_window(matcher->numbers, window);
    if (matcher->count == 0 || matcher->clause->kind > CLAUSE_OR) return window;
    uint64_t least = NO_WINDOW;
    for (size_t i = 0; i < matcher->count && window != NO_WINDOW; i++) {
        uint64_t next = next_window(&matcher->children[i], window);
        if (matcher->clause->kind == CLAUSE_AND) window = least = next;
        if (next < least) least = next;
    }
    return least;
}

static void test_each(struct matching *matching, struct matcher *matcher)
{
    const struct clause *clause = matcher->clause;
    uint32_t fetched = clause->kind == CLAUSE_VECTOR_RANGE ? WINDOW : 0;
    BITMAP_EACH(&matcher->matches, offset)
    {
        uint64_t number = matching->window * WINDOW + offset;
        if (offset >= fetched) {
            fetched = document_records_prefetch(
                matching->index, matching->window, &matcher->matches, offset);
        }
        double distance;
        bool matches = clause->kind != CLAUSE_VECTOR_RANGE
            ? values_test(matching->index, clause, number)
            : vectors_distance(matching->index, clause->range, number, &distance) &&
                distance <= clause->range->radius;
        if (!matches) bitmap_clear(&matcher->matches, offset);
    }
}

static void match(
    struct matching *matching, struct matcher *matcher, const struct bitmap *candidates)
{
    const struct clause *clause = matcher->clause;
    struct bitmap *matches = &matcher->matches;
    if (!search_spend(matching->search, 2)) return;
    if (matcher->words != NULL) {
        word_matcher_match(matcher->words, matching->window, candidates, matches);
        return;
    }
    *matches = *candidates;
    if (matcher->numbers != NULL) {
        number_set_window(matcher->numbers, matching->window, matches);
        bitmap_and(matches, candidates);
    } else if (clause->kind == CLAUSE_AND) {
        for (size_t i = 0; i < matcher->count && bitmap_next(matches, 0) < WINDOW; i++) {
            match(matching, &matcher->children[matcher->order[i]], matches);
            *matches = matcher->children[matcher->order[i]].matches;
        }
        if (checks_positions(clause) && search_ok(matching->search))
            check_positions(matching, matcher);
    } else if (matcher->count > 0) {
        if (clause->kind == CLAUSE_OR) *matches = (struct bitmap){0};
        for (struct matcher *child = matcher->children; child < matcher->children + matcher->count;
            child++) {
            match(matching, child, candidates);
            if (clause->kind == CLAUSE_OR) bitmap_or(matches, &child->matches);
            if (clause->kind == CLAUSE_NOT) bitmap_and_not(matches, &child->matches);
        }
    } else if (clause->kind != CLAUSE_ALL && clause->kind != CLAUSE_OPTIONAL) {
        test_each(matching, matcher);
    }
}

/* For a document that the matcher's parent matches. */
static double score_of(
    const struct matching *matching, const struct matcher *matcher, uint32_t offset)
{
    const struct clause *clause = matcher->clause;
    bool takes_best = clause->kind == CLAUSE_OR && matching->options->scorer == SCORER_DISMAX;
    if (!bitmap_has(&matcher->matches, offset) || clause->kind == CLAUSE_NOT) return 0;
    double score = matcher->words != NULL ? word_matcher_score(matcher->words, offset) : 0;
    for (size_t i = 0; i < matcher->count; i++) {
        double own = score_of(matching, &matcher->children[i], offset);
        score = !takes_best ? score + own : own > score ? own : score;
    }
    return clause->weight * score;
}

/* NOLINTEND(misc-no-recursion) */

void match_all(struct index *index, const struct query_options *options, const struct clause *root,
    bool wants_scores, match_visitor *each, void *ctx)
{
    struct search *search = index->search;
    struct matching matching = {.index = index,
        .search = search,
        .options = options,
        .wants_scores = wants_scores && options->scorer != SCORER_DOCSCORE};
    struct matcher matcher;
    struct bitmap in_use;
    build(&matching, root, &matcher);
    prepare(&matching, &matcher, index->state.documents, matching.wants_scores ? NEEDS_SCORES : 0);
    bool divides = wants_scores && options->scorer == SCORER_TFIDF;
    double *scores =
        matching.has_scores || divides ? work_take(search->work, WINDOW * sizeof *scores) : NULL;
    for (bool goes_on = true; goes_on && search_ok(search); matching.window++) {
        matching.window = numbers_next_window(index, next_window(&matcher, matching.window));
        if (matching.window == NO_WINDOW) return;
        struct scratch_mark mark = scratch_mark(search);
        numbers_in_use(index, matching.window, &in_use);
        match(&matching, &matcher, &in_use);
        scratch_release(search, mark);
        if (!search_ok(search) || bitmap_next(&matcher.matches, 0) == WINDOW) continue;
        for (uint32_t offset = 0;
            scores != NULL && (offset = bitmap_next(&matcher.matches, offset)) < WINDOW; offset++) {
            scores[offset] = index->schema.score *
                (matching.has_scores ? score_of(&matching, &matcher, offset) : 1);
            if (divides)
                scores[offset] /= words_highest_frequency(index, matching.window * WINDOW + offset);
        }
        goes_on = each(ctx, matching.window, &matcher.matches, scores);
    }
}
