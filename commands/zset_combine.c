#include <math.h>
#include <stdlib.h>

#include "commands/families.h"
#include "commands/sliced.h"
#include "exec/call/refuse.h"

/* Unions, intersections and differences of sorted sets, and of sets, whose members count as having the score 1. The
 * result is gathered in the work's memory and sorted there. Inputs are taken from the smallest to the largest: an
 * intersection then walks over the fewest members, and scores are added in the order, and so with the rounding, of
 * Redis.
 *
 * An intersection or a difference walks over its first input, and looks for each member in the others. Large inputs are
 * sorted by member, so two of similar size are merged. A small one is not, and goes into a hash table.
 *
 * A result that is too large for that is made by a build. It gathers rows, sorts them by
 * member, merges those of one member, and sorts them by score. So both trees of the result are written in order. */

enum aggregate { AGGREGATE_SUM, AGGREGATE_MIN, AGGREGATE_MAX, AGGREGATE_COUNT };

/* How the members of the first input are found in another. */
enum lookup { FIND_UNDECIDED, FIND_BY_SEARCH, FIND_BY_MERGE, FIND_IN_TABLE };

struct input {
    struct collection *collection;
    uint64_t count;
    double weight;
    uint32_t index; /* of its key among the arguments */
    uint32_t slice; /* that has opened the collection, and made the following */
    enum lookup lookup;
    bool has_next; /* FIND_BY_MERGE: the walk has not ended, and has come to `next` */
    struct element next;
    struct distinct table; /* FIND_IN_TABLE */
    double *scores; /* of its members */
};

struct combination {
    struct work *work;
    enum set_operation operation;
    enum outcome outcome;
    enum aggregate aggregate;
    bool of_sets; /* the result has no scores */
    bool with_scores;
    bool
        drops; /* a difference that walks over its other inputs, since searching them is more work */
    bool ascends; /* the first input is walked in the order of members */
    int64_t limit; /* of a count; 0: none */
    struct input *inputs;
    uint32_t input_count;
    uint32_t slice; /* of its build; counts from 0 */
    uint64_t total; /* members of all inputs */
    struct scored *members; /* of the result, unless it is only counted */
    size_t count;
};

/* ---- arguments; false: an error is answered, or the work has ended ---- */

static struct collection *open_input(
    struct call *call, const struct combination *all, uint32_t index)
{
    return call_open_among(
        call, call->argv[index], 1u << TYPE_SET | (all->of_sets ? 0 : 1u << TYPE_ZSET));
}

static bool open_inputs(struct call *call, struct combination *all, uint32_t first, uint32_t count)
{
    all->input_count = count;
    all->work = call_work(call);
    if (all->work != NULL) all->inputs = work_take(all->work, count * sizeof *all->inputs);
    if (all->inputs == NULL) return false;
    for (uint32_t i = 0; i < count; i++) {
        struct collection *collection = open_input(call, all, first + i);
        if (collection == NULL) return false;
        all->inputs[i] = (struct input){.collection = collection,
            .count = collection_count(collection),
            .weight = 1,
            .index = first + i};
        all->total += all->inputs[i].count;
    }
    all->drops = all->operation == DIFFERENCE && all->inputs[0].count * (count - 1) > all->total;
    return true;
}

/* A slice after the first opens only the inputs that it reads. */
static bool reopen(struct call *call, const struct combination *all, struct input *input)
{
    if (input->slice != all->slice) {
        input->collection = open_input(call, all, input->index);
        input->lookup = FIND_UNDECIDED;
        input->slice = all->slice;
    }
    return input->collection != NULL;
}

static bool weight_arguments(struct call *call, struct combination *all, const struct bytes *given)
{
    for (uint32_t i = 0; i < all->input_count; i++) {
        if (score_parse(given[i], &all->inputs[i].weight)) continue;
        return refuse(call, "weight value is not a float");
    }
    return true;
}

static bool read_options(struct call *call, struct combination *all, uint32_t next)
{
    static const char *const aggregates[] = {"sum", "min", "max", "count", NULL};
    bool weighs = all->operation != DIFFERENCE && all->outcome != COUNTED;
    while (next < call->argc) {
        struct bytes word = call->argv[next++];
        uint32_t left = call->argc - next;
        if (weighs && left >= all->input_count && argument_is(word, "weights")) {
            if (!weight_arguments(call, all, &call->argv[next])) return false;
            next += all->input_count;
        } else if (weighs && left > 0 && argument_is(word, "aggregate")) {
            int index = argument_index(call->argv[next++], aggregates);
            if (index < 0) return refuse_syntax(call);
            all->aggregate = (enum aggregate)index;
        } else if (all->outcome == ANSWERED && argument_is(word, "withscores")) {
            all->with_scores = true;
        } else if (all->outcome == COUNTED && left > 0 && argument_is(word, "limit")) {
            if (!bounded_argument(
                    call, call->argv[next++], 0, INT64_MAX, "LIMIT can't be negative", &all->limit))
                return false;
        } else {
            return refuse_syntax(call);
        }
    }
    return true;
}

/* ---- scores ---- */

static double zero_if_nan(double score)
{
    return isnan(score) ? 0 : score;
}

/* NaN, if an infinity meets a weight of 0. */
static double weighted(
    const struct combination *all, const struct input *input, const struct element *element)
{
    bool once = all->aggregate == AGGREGATE_COUNT || collection_type(input->collection) == TYPE_SET;
    return once ? input->weight : input->weight * element->score;
}

static double aggregated(enum aggregate aggregate, double so_far, double score)
{
    if (aggregate == AGGREGATE_MIN) return score < so_far ? score : so_far;
    if (aggregate == AGGREGATE_MAX) return score > so_far ? score : so_far;
    return zero_if_nan(so_far + score);
}

/* ---- the operations ---- */

/* Makes room for a result of up to `most` members. No more can be walked over than there are steps. */
static bool make_room(struct combination *all, uint64_t most)
{
    if (most > CALL_STEPS_MAX) most = CALL_STEPS_MAX;
    all->members = work_take(all->work, most * sizeof *all->members);
    return all->members != NULL;
}

/* A union; or a difference that drops, which is what the first input adds to the union of the others. */
static void unite(struct call *call, struct combination *all)
{
    struct distinct seen;
    struct element element;
    size_t dropped = 0;
    if (!distinct_init(&seen, call, all->total) || !make_room(all, all->total)) return;
    for (uint32_t k = 0; k < all->input_count; k++) {
        const struct input *input = &all->inputs[(k + all->drops) % all->input_count];
        if (all->drops) dropped = all->count;
        collection_walk(input->collection, 0, 0);
        for (uint64_t i = 0; i < input->count && collection_next(input->collection, &element);
            i++) {
            double score = zero_if_nan(weighted(all, input, &element));
            struct scored *member = &all->members[distinct_index(&seen, element.member)];
            if (all->count == seen.count) score = aggregated(all->aggregate, member->score, score);
            *member = (struct scored){element.member, score};
            all->count = seen.count;
        }
    }
    all->members += dropped;
    all->count -= dropped;
}

/* A search costs as much as walking over so many members. */
enum { WALKED_PER_SEARCH = 8 };

static void walk_from(struct input *input, struct bytes member)
{
    collection_walk_from(input->collection, member, 0);
    input->has_next = collection_next(input->collection, &input->next);
}

/* The members that are asked for must ascend. A long stretch without any of them is jumped over. */
static bool merge_to(struct input *input, struct bytes member)
{
    for (uint32_t passed = 0; input->has_next; passed++) {
        int order = bytes_compare_short(input->next.member, member);
        if (order >= 0) return order == 0;
        if (passed == 4 * WALKED_PER_SEARCH) {
            walk_from(input, member);
        } else {
            input->has_next = collection_next(input->collection, &input->next);
        }
    }
    return false;
}

static bool fill_table(struct call *call, const struct combination *all, struct input *input)
{
    struct element element;
    input->scores = work_take(all->work, input->count * sizeof *input->scores);
    if (!distinct_init(&input->table, call, input->count)) return false;
    collection_walk(input->collection, 0, 0);
    for (uint64_t i = 0; i < input->count && collection_next(input->collection, &element); i++)
        input->scores[distinct_index(&input->table, element.member)] = element.score;
    return true;
}

static enum lookup begin_lookups(
    struct call *call, const struct combination *all, struct input *input, struct bytes member)
{
    enum { TABLE_FROM = 16 }; /* members of both inputs */
    uint64_t asked = all->inputs[0].count;
    if (collection_is_small(input->collection)) {
        bool pays = asked >= TABLE_FROM && input->count >= TABLE_FROM;
        return pays && fill_table(call, all, input) ? FIND_IN_TABLE : FIND_BY_SEARCH;
    }
    if (!all->ascends || input->count / WALKED_PER_SEARCH > asked ||
        collection_has_stale(input->collection))
        return FIND_BY_SEARCH;
    walk_from(input, member);
    return FIND_BY_MERGE;
}

/* Of *element_out only the score is valid. */
static bool look_up(struct call *call, const struct combination *all, struct input *input,
    struct bytes member, struct element *element_out)
{
    if (input->lookup == FIND_UNDECIDED) input->lookup = begin_lookups(call, all, input, member);
    if (input->lookup == FIND_BY_SEARCH)
        return collection_find(input->collection, member, element_out);
    if (!work_spend(all->work, 1)) return false;
    if (input->lookup == FIND_BY_MERGE) {
        if (!merge_to(input, member)) return false;
        element_out->score = input->next.score;
        return true;
    }
    uint32_t index = distinct_find(&input->table, member);
    if (index < input->table.count) element_out->score = input->scores[index];
    return index < input->table.count;
}

/* A member of the first input is in the result, with *score. */
static bool remains(
    struct call *call, const struct combination *all, struct bytes member, double *score)
{
    struct element element;
    for (struct input *input = all->inputs + 1; input < all->inputs + all->input_count; input++) {
        if (!reopen(call, all, input)) return false;
        bool found = look_up(call, all, input, member, &element);
        if (found != (all->operation == INTERSECTION) || work_error(all->work) != OK) return false;
        if (found) *score = aggregated(all->aggregate, *score, weighted(all, input, &element));
    }
    return true;
}

/* An intersection or a difference. */
static void sift(struct call *call, struct combination *all)
{
    struct element element;
    const struct input *first = &all->inputs[0];
    if (all->outcome != COUNTED && !make_room(all, first->count)) return;
    /* a sorted set with stale members would take a search for each member */
    bool is_set = collection_type(first->collection) == TYPE_SET;
    all->ascends = all->ascends && !collection_has_stale(first->collection);
    if (all->ascends && !is_set) {
        collection_walk_from(first->collection, bytes_of("", 0), 0);
    } else {
        collection_walk(first->collection, 0, 0);
    }
    for (uint64_t i = 0; i < first->count; i++) {
        if (!collection_next(first->collection, &element)) {
            if (work_error(all->work) == OK) reply_unreadable(call, ERR_CORRUPT);
            return;
        }
        double score = zero_if_nan(weighted(all, first, &element));
        if (!remains(call, all, element.member, &score)) continue;
        if (all->outcome != COUNTED)
            all->members[all->count] = (struct scored){element.member, score};
        if (++all->count == (uint64_t)all->limit) return;
    }
}

static int compare_inputs(const void *left, const void *right)
{
    const struct input *a = left, *b = right;
    if (a->count != b->count) return a->count < b->count ? -1 : 1;
    return (a->index > b->index) - (a->index < b->index);
}

/* Integers have no leading zeros, so they need not be parsed. */
static int compare_integers(const void *left, const void *right)
{
    struct bytes a = ((const struct scored *)left)->member;
    struct bytes b = ((const struct scored *)right)->member;
    int sign = a.at[0] == '-' ? -1 : 1;
    if ((b.at[0] == '-') != (sign < 0)) return sign;
    if (a.size != b.size) return a.size < b.size ? -sign : sign;
    return sign < 0 ? bytes_compare(b, a) : bytes_compare(a, b);
}

/* Sorts the members if they are few, and all integers. */
static void sort_integers(struct scored *members, uint64_t count)
{
    int64_t number = INT64_MIN;
    bool are_integers = count <= SORTED_INTEGERS_MAX, are_sorted = true;
    for (uint64_t i = 0; i < count && are_integers; i++) {
        int64_t before = number;
        are_integers = bytes_integer(members[i].member, &number);
        are_sorted = are_sorted && before <= number;
    }
    if (are_integers && !are_sorted) qsort(members, count, sizeof *members, compare_integers);
}

void reply_members(struct call *call, struct scored *members, uint64_t count)
{
    size_t mark = answer_size(&call->answer);
    sort_integers(members, count);
    answer_set(&call->answer, count);
    for (uint64_t i = 0; i < count && !call_too_long(call, mark); i++)
        answer_bytes(&call->answer, members[i].member);
}

static void reply_scored(struct call *call, const struct combination *all)
{
    uint32_t shown = all->with_scores ? SHOW_SCORED : SHOW_MEMBER;
    size_t mark = answer_size(&call->answer);
    reply_elements(call, all->count, shown);
    for (size_t i = 0; i < all->count; i++) {
        struct element element = {.member = all->members[i].member, .score = all->members[i].score};
        if (!reply_element(call, mark, &element, shown)) return;
    }
}

/* ---- in slices; each stage returns whether it has ended ---- */

enum stage { GATHER, SORT_MEMBERS, DROP, MERGE, STORE_MEMBERS, SORT_SCORES, STORE_SCORES, STAGES };

static uint64_t count_gathered(const struct combination *all)
{
    return all->operation == UNION ? all->total : all->inputs[0].count;
}

static int compare_members(const void *left, const void *right)
{
    return bytes_compare(
        ((const struct scored *)left)->member, ((const struct scored *)right)->member);
}

/* GATHER makes rows of the first input, or for a union of all. DROP marks the rows that the others have with NaN. */
static bool walk_inputs(struct call *call, const struct combination *all, struct progress *progress)
{
    struct element element;
    bool gathers = progress->stage == GATHER, searches = all->operation != UNION && !all->drops;
    uint32_t end = (gathers ? all->operation == UNION : all->drops) ? all->input_count : gathers;
    for (; progress->input < end; progress->input++) {
        struct input *input = &all->inputs[progress->input];
        if (!build_goes_on(call, STEPS_TO_READ) || !reopen(call, all, input)) return false;
        progress_walk(progress, input->collection);
        while (progress_next(call, progress, input->collection, &element)) {
            struct scored row = {element.member, zero_if_nan(weighted(all, input, &element))};
            if (!gathers) {
                struct scored *same =
                    bsearch(&row, progress->rows, progress->count, sizeof row, compare_members);
                if (work_spend(all->work, STEPS_TO_FIND) && same != NULL) same->score = NAN;
            } else if (searches && !remains(call, all, row.member, &row.score)) {
                if (call->answer.error != ANSWER_SOUND) return false;
            } else if (all->outcome == COUNTED) {
                if (++progress->count == (uint64_t)all->limit) return true;
            } else if (!progress_add(call, progress, count_gathered(all), row)) {
                return false;
            }
        }
        if (progress->paused || work_error(all->work) != OK) return false;
        progress->next = bytes_of(NULL, 0);
    }
    return true;
}

/* The sort was stable, so the scores of a member are aggregated in the order of the inputs. */
static bool merge_rows(struct call *call, const struct combination *all, struct progress *progress)
{
    for (; progress->position < progress->count; progress->position++) {
        struct scored row = progress->rows[progress->position],
                      *end = progress->rows + progress->taken;
        if (!build_goes_on(call, 1)) return false;
        if (progress->taken > 0 && bytes_equal(end[-1].member, row.member)) {
            end[-1].score = aggregated(all->aggregate, end[-1].score, row.score);
        } else if (!isnan(row.score)) {
            progress->rows[progress->taken++] = row;
        }
    }
    progress->count = progress->taken;
    return true;
}

static bool store_rows(struct call *call, const struct combination *all, struct progress *progress)
{
    struct collection *result =
        build_target(call, call->argv[1], all->of_sets ? TYPE_SET : TYPE_ZSET);
    for (; progress->position < progress->count; progress->position++) {
        struct scored row = progress->rows[progress->position];
        struct element element = {.member = row.member, .score = row.score == 0 ? 0 : row.score};
        if (result == NULL || !build_goes_on(call, 0)) return false;
        if (all->of_sets) {
            (void)collection_put(result, &element);
        } else {
            collection_load(result, &element, progress->stage == STORE_SCORES);
        }
    }
    return true;
}

static void run_stage(struct call *call, const struct combination *all, struct progress *progress)
{
    uint32_t stage = progress->stage;
    uint32_t end = all->outcome == COUNTED ? SORT_MEMBERS : all->of_sets ? SORT_SCORES : STAGES;
    bool ended = stage == GATHER || stage == DROP ? walk_inputs(call, all, progress)
        : stage == SORT_MEMBERS                   ? progress_sort(call, progress, compare_members)
        : stage == MERGE                          ? merge_rows(call, all, progress)
        : stage == SORT_SCORES ? progress_sort(call, progress, compare_scored)
                               : all->outcome != STORED || store_rows(call, all, progress);
    if (ended) progress_advance(progress);
    if (progress->stage == end) build_finish(call, all->outcome == ANSWERED);
}

void store_rows_in_slices(struct call *call, struct progress *progress)
{
    run_stage(call, &(struct combination){.outcome = STORED}, progress);
}

void take_stored_rows(struct call *call, const struct progress *progress, uint32_t class)
{
    if (progress->count > 0) call_notify(call, class, call->command->name, call->argv[1]);
    call_store_build(call, call->argv[1], NULL);
    if (call->answer.error == ANSWER_SOUND) answer_integer(&call->answer, (int64_t)progress->count);
}

/* True: the call is a slice after the first, which needs neither the arguments nor all inputs. It is over. */
static bool run_later_slice(struct call *call)
{
    if (call->build == NULL) return false;
    struct progress *progress = call_work(call) == NULL ? NULL : call_build(call);
    if (progress == NULL || progress->combination == NULL) return progress == NULL;
    progress->combination->work = call_work(call);
    progress->combination->slice++;
    run_stage(call, progress->combination, progress);
    return true;
}

static void run_first_slice(
    struct call *call, const struct combination *all, struct progress *progress)
{
    size_t size = all->input_count * sizeof *all->inputs;
    struct combination *kept = progress->combination = build_allocate(call, sizeof *kept + size);
    if (kept == NULL) return;
    *kept = *all;
    kept->inputs = memcpy(kept + 1, all->inputs, size);
}

/* ---- the commands ---- */

static void store_result(struct call *call, const struct combination *all)
{
    struct collection *result = all->of_sets ? call_create(call, call->argv[1], TYPE_SET, 0)
                                             : zset_create(call, call->argv[1], all->count);
    if (all->of_sets) sort_integers(all->members, all->count); /* so each is added at the end */
    for (size_t i = 0; result != NULL && i < all->count; i++) {
        if (all->of_sets) {
            (void)collection_put(result, &(struct element){.member = all->members[i].member});
        } else {
            zset_put(result, all->members[i].member, all->members[i].score);
        }
    }
    if (result == NULL || !all->of_sets) return;
    call_notify_changed(call, result, NOTIFY_SET, call->command->name);
    answer_integer(&call->answer, (int64_t)all->count);
}

static void combine(struct call *call, struct combination *all)
{
    bool sorts = all->operation == INTERSECTION || (all->operation == UNION && !all->of_sets);
    if (sorts &&
        !sort_within(
            all->work, all->inputs, all->input_count, sizeof *all->inputs, 0, compare_inputs))
        return;
    all->ascends = !collection_is_small(all->inputs[0].collection);
    struct progress *built = call_build(call);
    bool twice = all->operation == UNION && (all->outcome == STORED || !all->of_sets);
    if (built != NULL && call->build != NULL) {
        run_first_slice(call, all, built);
        return;
    }
    if (built != NULL) {
        all->members = built->rows;
        all->count = built->count;
    } else if (all->limit == 0 &&
        call_build_if_long(call, count_gathered(all) * (STEPS_TO_FIND + 1) << twice)) {
        return;
    } else {
        (all->operation == UNION || all->drops ? unite : sift)(call, all);
        if (call_has_failed(call)) return;
    }
    if (all->outcome == COUNTED) {
        answer_integer(&call->answer, (int64_t)all->count);
    } else if (all->outcome == STORED && built != NULL) {
        take_stored_rows(call, built, all->of_sets ? NOTIFY_SET : NOTIFY_ZSET);
    } else if (all->outcome == STORED) {
        store_result(call, all);
    } else if (all->of_sets) {
        reply_members(call, all->members, all->count);
    } else if (built != NULL || sort_scored(all->work, all->members, all->count)) {
        reply_scored(call, all);
    }
}

void combine_sets(
    struct call *call, uint32_t first, uint32_t count, enum outcome outcome, int64_t limit)
{
    struct combination all = {
        .operation = outcome == COUNTED ? INTERSECTION : call->command->variant,
        .outcome = outcome,
        .of_sets = true,
        .limit = limit};
    if (!run_later_slice(call) && open_inputs(call, &all, first, count)) combine(call, &all);
}

static void combine_sorted_sets(struct call *call, enum outcome outcome)
{
    struct combination all = {.operation = call->command->variant, .outcome = outcome};
    uint32_t first = outcome == STORED ? 3 : 2;
    int64_t count;
    if (run_later_slice(call) || !integer_argument(call, call->argv[first - 1], &count)) return;
    if (count < 1) {
        reply_error(call, "at least 1 input key is needed for '%s' command", call->command->name);
    } else if (count > call->argc - first) {
        reply_syntax_error(call);
    } else if (open_inputs(call, &all, first, (uint32_t)count) &&
        read_options(call, &all, first + all.input_count)) {
        combine(call, &all);
    }
}

static void run_combine(struct call *call)
{
    combine_sorted_sets(call, command_has(call->command, COMMAND_WRITE) ? STORED : ANSWERED);
}

static void run_zintercard(struct call *call)
{
    combine_sorted_sets(call, COUNTED);
}

#define OF_ALL "O(N*log(N)) where N is the number of members of all inputs"
#define OF_SMALLEST "O(N*K*log(M)) for K inputs, the smallest of N members and the largest of M"
#define OF_FIRST "O(N*K*log(M)) for K inputs, the first of N members and the largest of M"

const struct command commands_zset_combine[] = {
    {"zdiff", -3, COMMAND_READ, SPECS(KEYS_COUNTED(1, READ)), run_combine,
        "key-count key... [WITHSCORES]", "6.2.0", OF_FIRST,
        "Get the members of a sorted set that others do not have", .variant = DIFFERENCE},
    {"zdiffstore", -4, COMMAND_WRITE, SPECS(KEY_AT(1, OVERWRITE), KEYS_COUNTED(2, READ)),
        run_combine, "target key-count key...", "6.2.0", OF_FIRST,
        "Store the members of a sorted set that others do not have", .variant = DIFFERENCE},
    {"zinter", -3, COMMAND_READ, SPECS(KEYS_COUNTED(1, READ)), run_combine,
        "key-count key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX|COUNT)] [WITHSCORES]",
        "6.2.0", OF_SMALLEST, "Get the intersection of sorted sets", .variant = INTERSECTION},
    {"zintercard", -3, COMMAND_READ, SPECS(KEYS_COUNTED(1, READ)), run_zintercard,
        "key-count key... [LIMIT count]", "7.0.0", OF_SMALLEST,
        "Count the members of the intersection of sorted sets", .variant = INTERSECTION},
    {"zinterstore", -4, COMMAND_WRITE, SPECS(KEY_AT(1, OVERWRITE), KEYS_COUNTED(2, READ)),
        run_combine, "target key-count key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX|COUNT)]",
        "2.0.0", OF_SMALLEST, "Store the intersection of sorted sets", .variant = INTERSECTION},
    {"zunion", -3, COMMAND_READ, SPECS(KEYS_COUNTED(1, READ)), run_combine,
        "key-count key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX|COUNT)] [WITHSCORES]",
        "6.2.0", OF_ALL, "Get the union of sorted sets", .variant = UNION},
    {"zunionstore", -4, COMMAND_WRITE, SPECS(KEY_AT(1, OVERWRITE), KEYS_COUNTED(2, READ)),
        run_combine, "target key-count key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX|COUNT)]",
        "2.0.0", OF_ALL, "Store the union of sorted sets", .variant = UNION},
    {.name = NULL},
};
