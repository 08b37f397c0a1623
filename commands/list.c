#include "commands/families.h"
#include "commands/sliced.h"
#include "exec/call/refuse.h"

/* Lists. */

enum side { LEFT, RIGHT };
enum { IF_EXISTS = 2 }; /* in the variant of a push, beside its side */

static struct collection *open_list(struct call *call)
{
    return call_open(call, call->argv[1], TYPE_LIST);
}

static bool side_argument(struct call *call, struct bytes argument, enum side *side_out)
{
    *side_out = argument_is(argument, "left") ? LEFT : RIGHT;
    if (*side_out == LEFT || argument_is(argument, "right")) return true;
    return refuse_syntax(call);
}

/* Begins a walk at one end, towards the other. */
static void walk_from(struct collection *list, enum side side)
{
    collection_walk(
        list, side == LEFT ? 0 : collection_count(list) - 1, side == LEFT ? 0 : WALK_BACK);
}

/* ---- at the ends ---- */

static void push(struct collection *list, enum side side, struct bytes value)
{
    collection_insert(list, side == LEFT ? 0 : collection_count(list), value);
}

static void cut_end(struct collection *list, enum side side, uint64_t count)
{
    collection_cut(list, side == LEFT ? 0 : collection_count(list) - count, count);
}

static void notify_push(struct call *call, const struct collection *list, enum side side)
{
    call_notify_changed(call, list, NOTIFY_LIST, side == LEFT ? "lpush" : "rpush");
}

static void notify_pop(struct call *call, const struct collection *list, enum side side)
{
    call_notify_changed(call, list, NOTIFY_LIST, side == LEFT ? "lpop" : "rpop");
}

/* Answers the element at one end, and removes it. False: there is none. */
static bool pop(struct call *call, struct collection *list, enum side side, struct bytes *value_out)
{
    struct element element;
    walk_from(list, side);
    if (!collection_next(list, &element)) {
        answer_null(&call->answer);
        return false;
    }
    answer_bytes(&call->answer, element.value);
    cut_end(list, side, 1);
    *value_out = element.value;
    return true;
}

static void pop_many(struct call *call, struct collection *list, enum side side, uint64_t most)
{
    uint64_t count = collection_count(list);
    if (count > most) count = most;
    answer_array(&call->answer, count);
    walk_from(list, side);
    reply_walk(call, list, count, SHOW_VALUE);
    cut_end(list, side, count);
}

static void run_push(struct call *call)
{
    enum side side = (call->command->variant & RIGHT) != 0 ? RIGHT : LEFT;
    struct collection *list = open_list(call);
    if (list == NULL) return;
    if ((call->command->variant & IF_EXISTS) == 0 || collection_count(list) > 0) {
        for (uint32_t i = 2; i < call->argc; i++)
            push(list, side, call->argv[i]);
    }
    notify_push(call, list, side);
    answer_integer(&call->answer, (int64_t)collection_count(list));
}

static void run_pop(struct call *call)
{
    enum side side = call->command->variant;
    int64_t count = 0;
    struct bytes value;
    if (call->argc > 3) {
        reply_wrong_arity(call);
        return;
    }
    if (call->argc == 3 && !count_argument(call, call->argv[2], &count)) return;
    struct collection *list = open_list(call);
    if (list == NULL) return;
    if (call->argc == 2) {
        (void)pop(call, list, side, &value);
    } else if (collection_count(list) == 0) {
        answer_null_array(&call->answer);
    } else {
        pop_many(call, list, side, (uint64_t)count);
    }
    notify_pop(call, list, side);
}

static void run_blocking_pop(struct call *call)
{
    enum side side = call->command->variant;
    struct pop_keys keys = {
        TYPE_LIST, .first = 1, .end = call->argc - 1, .timeout = call->argc - 1};
    struct bytes value;
    struct collection *list = begin_pop(call, &keys, 2);
    if (list == NULL) return;
    (void)pop(call, list, side, &value);
    notify_pop(call, list, side);
}

static void run_multi_pop(struct call *call)
{
    static const char *const ends[] = {"left", "right"};
    struct multi_pop given;
    if (!multi_pop_arguments(call, TYPE_LIST, ends, &given)) return;
    enum side side = given.last ? RIGHT : LEFT;
    struct collection *list = begin_pop(call, &given.keys, 2);
    if (list == NULL) return;
    pop_many(call, list, side, given.count);
    notify_pop(call, list, side);
}

static void move_element(struct call *call, enum side from, enum side to)
{
    struct pop_keys keys = {TYPE_LIST, .first = 1, .end = 2, .timeout = call->argc - 1};
    struct bytes value;
    uint32_t found;
    bool none;
    struct collection *source = seek_first_filled(call, &keys, &found, &none), *target = source;
    if (none) answer_null(&call->answer);
    if (source == NULL) return;
    if (!bytes_equal(call->argv[1], call->argv[2]))
        target = call_open(call, call->argv[2], TYPE_LIST);
    if (target == NULL || !pop(call, source, from, &value)) return;
    push(target, to, value);
    notify_push(call, target, to);
    notify_pop(call, source, from);
}

static void run_lmove(struct call *call)
{
    enum side from, to;
    if (side_argument(call, call->argv[3], &from) && side_argument(call, call->argv[4], &to))
        move_element(call, from, to);
}

static void run_rpoplpush(struct call *call)
{
    move_element(call, RIGHT, LEFT);
}

/* All elements are popped before the first is pushed, which matters if both lists are the same. */
static void move_elements(struct call *call, struct collection *source, struct collection *target,
    const enum side sides[2], uint64_t count, bool reverses)
{
    struct element element;
    struct bytes *values = work_take(call_work(call), count * sizeof *values);
    if (values == NULL) return;
    walk_from(source, sides[0]);
    for (uint64_t i = 0; i < count; i++) {
        if (!collection_next(source, &element)) return;
        values[reverses ? count - 1 - i : i] = element.value;
    }
    cut_end(source, sides[0], count);
    answer_array(&call->answer, count);
    for (uint64_t i = 0; i < count; i++) {
        push(target, sides[1], values[i]);
        answer_bytes(&call->answer, values[sides[1] == LEFT ? count - 1 - i : i]);
    }
    notify_push(call, target, sides[1]);
    notify_pop(call, source, sides[0]);
}

static void run_lmovem(struct call *call)
{
    static const char *const amounts[] = {"count", "exactly", NULL};
    static const char *const orders[] = {"obo", "bulk", NULL};
    enum side sides[2];
    int64_t most = 1;
    int exact = call->argc == 8 ? argument_index(call->argv[5], amounts) : 0;
    int bulk = call->argc == 8 ? argument_index(call->argv[7], orders) : 0;
    if ((call->argc != 5 && call->argc != 8) || exact < 0 || bulk < 0) {
        reply_syntax_error(call);
        return;
    }
    if (!side_argument(call, call->argv[3], &sides[0]) ||
        !side_argument(call, call->argv[4], &sides[1]) ||
        (call->argc == 8 &&
            !bounded_argument(
                call, call->argv[6], 1, INT64_MAX, "count should be greater than 0", &most)))
        return;
    struct collection *source = open_list(call), *target = source;
    if (source == NULL) return;
    uint64_t count = collection_count(source);
    if (count < (exact ? (uint64_t)most : 1)) {
        answer_null_array(&call->answer);
        return;
    }
    if (!bytes_equal(call->argv[1], call->argv[2]))
        target = call_open(call, call->argv[2], TYPE_LIST);
    if (target == NULL) return;
    move_elements(call, source, target, sides, count < (uint64_t)most ? count : (uint64_t)most,
        bulk && sides[0] == sides[1]);
}

/* ---- by index, which counts from the end if it is negative ---- */

/* A position that is not below the list's count means that there is no such element. */
static bool index_argument(struct call *call, struct collection *list, uint64_t *position_out)
{
    int64_t index;
    if (!integer_argument(call, call->argv[2], &index)) return false;
    *position_out = (uint64_t)index + (index < 0 ? collection_count(list) : 0);
    return true;
}

static void run_lindex(struct call *call)
{
    struct element element;
    uint64_t position = 0;
    struct collection *list = open_list(call);
    if (list == NULL) return;
    if (collection_count(list) > 0 && !index_argument(call, list, &position)) return;
    collection_walk(list, position, 0);
    if (collection_next(list, &element)) {
        answer_bytes(&call->answer, element.value);
    } else {
        answer_null(&call->answer);
    }
}

static void run_lset(struct call *call)
{
    uint64_t position;
    struct collection *list = open_list(call);
    if (list == NULL) return;
    if (collection_count(list) == 0) {
        reply_error(call, "no such key");
        return;
    }
    if (!index_argument(call, list, &position)) return;
    if (position >= collection_count(list)) {
        reply_error(call, "index out of range");
        return;
    }
    collection_set(list, position, call->argv[3]);
    call_notify(call, NOTIFY_LIST, "lset", call->argv[1]);
    reply_ok(call);
}

/* Opens the list, and says which of its elements lie between the indexes in arguments 2 and 3. */
static struct collection *open_span(struct call *call, uint64_t *first_out, uint64_t *count_out)
{
    int64_t start, stop;
    if (!integer_argument(call, call->argv[2], &start)) return NULL;
    if (!integer_argument(call, call->argv[3], &stop)) return NULL;
    struct collection *list = open_list(call);
    if (list == NULL) return NULL;
    int64_t count = (int64_t)collection_count(list);
    if (start < 0) start = start < -count ? 0 : start + count;
    if (stop < 0) stop += count;
    if (stop >= count) stop = count - 1;
    *first_out = start > stop ? 0 : (uint64_t)start;
    *count_out = start > stop ? 0 : (uint64_t)(stop - start + 1);
    return list;
}

static void run_lrange(struct call *call)
{
    uint64_t first, count;
    struct collection *list = open_span(call, &first, &count);
    if (list == NULL) return;
    answer_array(&call->answer, count);
    collection_walk(list, first, 0);
    reply_walk(call, list, count, SHOW_VALUE);
}

static void run_ltrim(struct call *call)
{
    uint64_t first, count;
    struct collection *list = open_span(call, &first, &count);
    if (list == NULL) return;
    if (collection_count(list) > 0) call_notify(call, NOTIFY_LIST, "ltrim", call->argv[1]);
    cut_end(list, RIGHT, collection_count(list) - first - count);
    cut_end(list, LEFT, first);
    reply_ok(call);
}

/* ---- by value ---- */

struct search {
    struct collection *list;
    struct bytes value;
    enum side from;
    uint64_t count; /* of the list */
    uint64_t seen, seen_max;
};

static struct search search_begin(struct collection *list, enum side from, struct bytes value)
{
    uint64_t count = collection_count(list);
    walk_from(list, from);
    return (struct search){list, value, from, count, .seen_max = count};
}

static bool search_next(struct search *search, uint64_t *position_out)
{
    struct element element;
    while (search->seen < search->seen_max && collection_next(search->list, &element)) {
        search->seen++;
        if (!bytes_equal(element.value, search->value)) continue;
        *position_out = search->from == LEFT ? search->seen - 1 : search->count - search->seen;
        return true;
    }
    return false;
}

static void run_linsert(struct call *call)
{
    uint64_t position;
    bool after = argument_is(call->argv[2], "after");
    if (!after && !argument_is(call->argv[2], "before")) {
        reply_syntax_error(call);
        return;
    }
    struct collection *list = open_list(call);
    if (list == NULL) return;
    struct search search = search_begin(list, LEFT, call->argv[3]);
    if (search_next(&search, &position)) {
        collection_insert(list, position + after, call->argv[4]);
        call_notify(call, NOTIFY_LIST, "linsert", call->argv[1]);
        answer_integer(&call->answer, (int64_t)search.count + 1);
    } else {
        answer_integer(&call->answer, search.count == 0 ? 0 : -1);
    }
}

/* Neighbours that are removed by one cut. */
struct run {
    uint64_t first, count;
    struct run *found_before;
};

/* The result of the build is the elements that stay. */
static void remove_in_slices(struct call *call, struct collection *list, enum side from,
    uint64_t most, struct progress *progress)
{
    struct element element;
    if (call->build == NULL) {
        if (progress->count > 0) call_notify(call, NOTIFY_LIST, "lrem", call->argv[1]);
        if (progress->count > 0) call_store_build(call, call->argv[1], list);
        if (call->answer.error == ANSWER_SOUND)
            answer_integer(&call->answer, (int64_t)progress->count);
        return;
    }
    struct collection *kept = build_target(call, call->argv[1], TYPE_LIST);
    uint64_t passed = progress->position;
    collection_walk(list, from == LEFT ? passed : collection_count(list) - 1 - passed,
        from == LEFT ? 0 : WALK_BACK);
    while (kept != NULL && progress_next(call, progress, list, &element)) {
        bool removes = progress->count < most && bytes_equal(element.value, call->argv[3]);
        progress->count += removes;
        if (!removes) push(kept, from == LEFT ? RIGHT : LEFT, element.value);
    }
    if (!progress->paused) build_finish(call, false);
}

static void run_lrem(struct call *call)
{
    int64_t amount;
    if (!bounded_argument(call, call->argv[2], -INT64_MAX, INT64_MAX, NULL, &amount)) return;
    struct collection *list = open_list(call);
    if (list == NULL) return;
    enum side from = amount < 0 ? RIGHT : LEFT;
    uint64_t most = amount == 0 ? UINT64_MAX : (uint64_t)(amount < 0 ? -amount : amount);
    struct progress *progress = call_build(call);
    if (progress != NULL) {
        remove_in_slices(call, list, from, most, progress);
        return;
    }
    struct search search = search_begin(list, from, call->argv[3]);
    uint64_t position, removed = 0, runs = 0;
    struct run *run = NULL;
    for (; most > 0 && search_next(&search, &position); most--) {
        if (run == NULL || (position != run->first + run->count && position + 1 != run->first)) {
            struct run *next = work_take(call_work(call), sizeof *next);
            if (next == NULL) return;
            *next = (struct run){.first = position, .found_before = run};
            run = next;
            runs++;
        }
        if (position < run->first) run->first = position;
        run->count++;
    }
    if (call_build_if_long(call, work_steps(call_work(call)) + runs * STEPS_TO_FIND)) return;
    for (; run != NULL; run = run->found_before) {
        collection_cut(list, run->first - (search.from == RIGHT ? removed : 0), run->count);
        removed += run->count;
    }
    call_notify_changed(call, list, NOTIFY_LIST, "lrem");
    answer_integer(&call->answer, (int64_t)removed);
}

struct lpos_options {
    int64_t rank;
    int64_t count; /* -1: not given; 0: all */
    int64_t seen_max; /* 0: all */
};

static bool lpos_option(struct call *call, uint32_t at, struct lpos_options *options)
{
    struct bytes name = at + 1 < call->argc ? call->argv[at] : bytes_of("", 0);
    if (argument_is(name, "count")) {
        return bounded_argument(
            call, call->argv[at + 1], 0, INT64_MAX, "COUNT can't be negative", &options->count);
    }
    if (argument_is(name, "maxlen")) {
        return bounded_argument(
            call, call->argv[at + 1], 0, INT64_MAX, "MAXLEN can't be negative", &options->seen_max);
    }
    if (!argument_is(name, "rank")) return refuse_syntax(call);
    if (!bounded_argument(call, call->argv[at + 1], -INT64_MAX, INT64_MAX, NULL, &options->rank))
        return false;
    if (options->rank != 0) return true;
    return refuse(call,
        "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use "
        "negative to start from the end of the list");
}

static void run_lpos(struct call *call)
{
    struct lpos_options options = {.rank = 1, .count = -1};
    uint64_t position, found = 0;
    for (uint32_t i = 3; i < call->argc; i += 2) {
        if (!lpos_option(call, i, &options)) return;
    }
    struct collection *list = open_list(call);
    if (list == NULL) return;
    struct search search = search_begin(list, options.rank < 0 ? RIGHT : LEFT, call->argv[2]);
    if (options.seen_max > 0) search.seen_max = (uint64_t)options.seen_max;
    int64_t rank = options.rank < 0 ? -options.rank : options.rank;
    while (rank > 1 && search_next(&search, &position))
        rank--;
    if (options.count >= 0) {
        uint64_t most = options.count == 0 ? UINT64_MAX : (uint64_t)options.count;
        size_t array = answer_array_begin(&call->answer);
        for (; found < most && search_next(&search, &position); found++)
            answer_integer(&call->answer, (int64_t)position);
        answer_array_end(&call->answer, array, found);
    } else if (search_next(&search, &position)) {
        answer_integer(&call->answer, (int64_t)position);
    } else {
        answer_null(&call->answer);
    }
}

#define AT_END "O(1) for each element"
#define BY_INDEX "O(log N) with N elements"
#define BY_VALUE "O(N) with N elements before the last that is found"

const struct command commands_list[] = {
    {"blmove", 6, COMMAND_WRITE | COMMAND_BLOCKS, SPECS(KEY_AT(1, READ_DELETE), KEY_AT(2, INSERT)),
        run_lmove, "source target (LEFT|RIGHT) (LEFT|RIGHT) timeout", "6.2.0", "O(1)",
        "Pop an element from a list and push it to another, or wait for one"},
    {"blmpop", -5, COMMAND_WRITE | COMMAND_REMOVES | COMMAND_BLOCKS,
        SPECS(KEYS_COUNTED(2, READ_DELETE)), run_multi_pop,
        "timeout key-count key... (LEFT|RIGHT) [COUNT count]", "7.0.0",
        "O(1) for each key and element",
        "Pop elements from the first list that has some, or wait for them"},
    {"blpop", -3, COMMAND_WRITE | COMMAND_REMOVES | COMMAND_BLOCKS,
        SPECS(KEY_RANGE(1, -2, READ_DELETE)), run_blocking_pop, "key... timeout", "2.0.0",
        "O(1) for each key", "Remove and get the first element of a list, or wait for one",
        .variant = LEFT},
    {"brpop", -3, COMMAND_WRITE | COMMAND_REMOVES | COMMAND_BLOCKS,
        SPECS(KEY_RANGE(1, -2, READ_DELETE)), run_blocking_pop, "key... timeout", "2.0.0",
        "O(1) for each key", "Remove and get the last element of a list, or wait for one",
        .variant = RIGHT},
    {"brpoplpush", 4, COMMAND_WRITE | COMMAND_BLOCKS,
        SPECS(KEY_AT(1, READ_DELETE), KEY_AT(2, INSERT)), run_rpoplpush, "source target timeout",
        "2.2.0", "O(1)",
        "Remove the last element of a list and prepend it to another, or wait for one"},
    {"lindex", 3, COMMAND_READ, ONE_KEY(READ), run_lindex, "key index", "1.0.0", BY_INDEX,
        "Get an element of a list by its index"},
    {"linsert", 5, COMMAND_WRITE, ONE_KEY(INSERT), run_linsert, "key (BEFORE|AFTER) pivot element",
        "2.2.0", BY_VALUE, "Insert an element before or after another one"},
    {"llen", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(METADATA), run_length, "key", "1.0.0", "O(1)",
        "Get the length of a list", .variant = TYPE_LIST},
    {"lmove", 5, COMMAND_WRITE, SPECS(KEY_AT(1, READ_DELETE), KEY_AT(2, INSERT)), run_lmove,
        "source target (LEFT|RIGHT) (LEFT|RIGHT)", "6.2.0", "O(1)",
        "Pop an element from a list and push it to another"},
    {"lmovem", -5, COMMAND_WRITE, SPECS(KEY_AT(1, READ_DELETE), KEY_AT(2, INSERT)), run_lmovem,
        "source target (LEFT|RIGHT) (LEFT|RIGHT) [(COUNT|EXACTLY) count (OBO|BULK)]", "8.10.0",
        AT_END, "Pop several elements from a list and push them to another"},
    {"lmpop", -4, COMMAND_WRITE | COMMAND_REMOVES, SPECS(KEYS_COUNTED(1, READ_DELETE)),
        run_multi_pop, "key-count key... (LEFT|RIGHT) [COUNT count]", "7.0.0",
        "O(1) for each key and element", "Pop elements from the first list that has some"},
    {"lpop", -2, COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES, ONE_KEY(READ_DELETE), run_pop,
        "key [count]", "1.0.0", AT_END, "Remove and get the first elements of a list",
        .variant = LEFT, .kind = KIND_EDIT},
    {"lpos", -3, COMMAND_READ, ONE_KEY(READ), run_lpos,
        "key element [RANK rank] [COUNT count] [MAXLEN length]", "6.0.6", BY_VALUE,
        "Get the indexes of matching elements"},
    {"lpush", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(INSERT), run_push,
        "key element...", "1.0.0", AT_END, "Prepend elements to a list", .variant = LEFT,
        .kind = KIND_EDIT},
    {"lpushx", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(INSERT), run_push,
        "key element...", "2.2.0", AT_END, "Prepend elements to a list, only if the list exists",
        .variant = LEFT | IF_EXISTS, .kind = KIND_EDIT},
    {"lrange", 4, COMMAND_READ, ONE_KEY(READ), run_lrange, "key first last", "1.0.0",
        "O(log N + M) for M of N elements", "Get a range of elements of a list"},
    {"lrem", 4, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(DELETE), run_lrem, "key count element",
        "1.0.0", BY_VALUE, "Remove matching elements from a list"},
    {"lset", 4, COMMAND_WRITE, ONE_KEY(WRITE), run_lset, "key index element", "1.0.0", BY_INDEX,
        "Set an element of a list by its index", .kind = KIND_EDIT},
    {"ltrim", 4, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(DELETE), run_ltrim, "key first last",
        "1.0.0", BY_INDEX, "Trim a list to the given range", .kind = KIND_EDIT},
    {"rpop", -2, COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES, ONE_KEY(READ_DELETE), run_pop,
        "key [count]", "1.0.0", AT_END, "Remove and get the last elements of a list",
        .variant = RIGHT, .kind = KIND_EDIT},
    {"rpoplpush", 3, COMMAND_WRITE, SPECS(KEY_AT(1, READ_DELETE), KEY_AT(2, INSERT)), run_rpoplpush,
        "source target", "1.2.0", "O(1)",
        "Remove the last element of a list and prepend it to another"},
    {"rpush", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(INSERT), run_push,
        "key element...", "1.0.0", AT_END, "Append elements to a list", .variant = RIGHT,
        .kind = KIND_EDIT},
    {"rpushx", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(INSERT), run_push,
        "key element...", "2.2.0", AT_END, "Append elements to a list, only if the list exists",
        .variant = RIGHT | IF_EXISTS, .kind = KIND_EDIT},
    {.name = NULL},
};
