#include <math.h>

#include "commands/families.h"
#include "commands/zset.h"
#include "exec/call/refuse.h"

/* Unions, intersections and differences of sorted sets, and of sets, whose members count as having the score 1. The
 * result is gathered in the work's memory and sorted there. Inputs are taken from the smallest to the largest: an
 * intersection then walks over the fewest members, and scores are added in the order, and so with the rounding, of
 * Redis. */

enum outcome { ANSWERED, STORED, COUNTED };
enum aggregate { AGGREGATE_SUM, AGGREGATE_MIN, AGGREGATE_MAX, AGGREGATE_COUNT };

struct input {
    struct collection *collection;
    uint64_t count;
    double weight;
    uint32_t index; /* among the keys */
};

struct combination {
    struct work *work;
    enum set_operation operation;
    enum outcome outcome;
    enum aggregate aggregate;
    bool with_scores;
    int64_t limit; /* of a count; 0: none */
    struct input *inputs;
    uint32_t input_count;
    struct scored *members; /* of the result, unless it is only counted */
    size_t count;
};

/* ---- arguments; false: an error is answered, or the work has ended ---- */

/* The number of keys is argument *next, which is moved behind them. */
static bool open_inputs(struct call *call, struct combination *all, uint32_t *next)
{
    int64_t count;
    if (!integer_argument(call, call->argv[(*next)++], &count)) return false;
    if (count < 1) {
        return reply_error(
            call, "at least 1 input key is needed for '%s' command", call->command->name);
    }
    if (count > call->argc - *next) return refuse_syntax(call);
    all->input_count = (uint32_t)count;
    all->work = call_work(call);
    if (all->work != NULL) all->inputs = work_take(all->work, (size_t)count * sizeof *all->inputs);
    if (all->inputs == NULL) return false;
    for (uint32_t i = 0; i < all->input_count; i++) {
        struct collection *collection =
            call_open_among(call, call->argv[(*next)++], 1 << TYPE_SET | 1 << TYPE_ZSET);
        if (collection == NULL) return false;
        all->inputs[i] = (struct input){collection, collection_count(collection), 1, i};
    }
    return true;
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
    if (most > WORK_STEPS_MAX) most = WORK_STEPS_MAX;
    all->members = work_take(all->work, most * sizeof *all->members);
    return all->members != NULL;
}

static void unite(struct call *call, struct combination *all)
{
    struct distinct seen;
    struct element element;
    uint64_t most = 0;
    for (uint32_t i = 0; i < all->input_count; i++)
        most += all->inputs[i].count;
    if (!distinct_init(&seen, call, most) || !make_room(all, most)) return;
    for (const struct input *input = all->inputs; input < all->inputs + all->input_count; input++) {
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
}

/* A member of the first input is in the result, with *score. */
static bool remains(const struct combination *all, struct bytes member, double *score)
{
    struct element element;
    for (const struct input *input = all->inputs + 1; input < all->inputs + all->input_count;
         input++) {
        bool found = collection_find(input->collection, member, &element);
        if (found != (all->operation == INTERSECTION) || work_error(all->work) != OK) return false;
        if (found) *score = aggregated(all->aggregate, *score, weighted(all, input, &element));
    }
    return true;
}

/* An intersection or a difference. */
static void sift(struct combination *all)
{
    struct element element;
    const struct input *first = &all->inputs[0];
    if (all->outcome != COUNTED && !make_room(all, first->count)) return;
    collection_walk(first->collection, 0, 0);
    for (uint64_t i = 0; i < first->count && collection_next(first->collection, &element); i++) {
        double score = zero_if_nan(weighted(all, first, &element));
        if (!remains(all, element.member, &score)) continue;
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

static void answer_result(struct call *call, const struct combination *all)
{
    uint32_t shown = all->with_scores ? SHOW_SCORED : SHOW_MEMBER;
    size_t mark = answer_size(&call->answer);
    reply_elements(call, all->count, shown);
    for (size_t i = 0; i < all->count; i++) {
        struct element element = {.member = all->members[i].member, .score = all->members[i].score};
        if (!reply_element(call, mark, &element, shown)) return;
    }
}

static void combine(struct call *call, enum outcome outcome)
{
    enum set_operation operation = call->command->variant;
    struct combination all = {.operation = operation, .outcome = outcome};
    uint32_t next = outcome == STORED ? 2 : 1;
    if (!open_inputs(call, &all, &next) || !read_options(call, &all, next)) return;
    if (operation != DIFFERENCE &&
        !sort_within(all.work, all.inputs, all.input_count, sizeof *all.inputs, 0, compare_inputs))
        return;
    if (operation == UNION) {
        unite(call, &all);
    } else {
        sift(&all);
    }
    if (outcome == COUNTED) {
        answer_integer(&call->answer, (int64_t)all.count);
    } else if (outcome == STORED) {
        struct collection *result = zset_create(call, call->argv[1], all.count);
        for (size_t i = 0; result != NULL && i < all.count; i++)
            zset_put(result, all.members[i].member, all.members[i].score);
    } else if (sort_scored(all.work, all.members, all.count)) {
        answer_result(call, &all);
    }
}

static void run_combine(struct call *call)
{
    combine(call, command_has(call->command, COMMAND_WRITE) ? STORED : ANSWERED);
}

static void run_zintercard(struct call *call)
{
    combine(call, COUNTED);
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
        "key-count key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX)] [WITHSCORES]", "6.2.0",
        OF_SMALLEST, "Get the intersection of sorted sets", .variant = INTERSECTION},
    {"zintercard", -3, COMMAND_READ, SPECS(KEYS_COUNTED(1, READ)), run_zintercard,
        "key-count key... [LIMIT count]", "7.0.0", OF_SMALLEST,
        "Count the members of the intersection of sorted sets", .variant = INTERSECTION},
    {"zinterstore", -4, COMMAND_WRITE, SPECS(KEY_AT(1, OVERWRITE), KEYS_COUNTED(2, READ)),
        run_combine, "target key-count key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX)]",
        "2.0.0", OF_SMALLEST, "Store the intersection of sorted sets", .variant = INTERSECTION},
    {"zunion", -3, COMMAND_READ, SPECS(KEYS_COUNTED(1, READ)), run_combine,
        "key-count key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX)] [WITHSCORES]", "6.2.0",
        OF_ALL, "Get the union of sorted sets", .variant = UNION},
    {"zunionstore", -4, COMMAND_WRITE, SPECS(KEY_AT(1, OVERWRITE), KEYS_COUNTED(2, READ)),
        run_combine, "target key-count key... [WEIGHTS weight...] [AGGREGATE (SUM|MIN|MAX)]",
        "2.0.0", OF_ALL, "Store the union of sorted sets", .variant = UNION},
    {.name = NULL},
};
