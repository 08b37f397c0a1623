#include "commands/zset.h"

#include <math.h>

#include "base/progress.h"
#include "commands/families.h"

/* Sorted sets, member by member. Ranges are in zset_range.c; unions, intersections and differences in zset_combine.c.
 *
 * Arguments are checked in the order in which Valkey does, since that decides which of two errors is answered. */

/* The variant of a rank or a pop: the end from which the command counts. */
enum { FROM_LOWEST, FROM_HIGHEST };

/* ---- sorting and storing ---- */

int compare_scored(const void *left, const void *right)
{
    const struct scored *a = left, *b = right;
    if (a->score != b->score) return a->score < b->score ? -1 : 1;
    return bytes_compare(a->member, b->member);
}

bool sort_scored(struct work *work, struct scored *members, size_t count)
{
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++)
        bytes += members[i].member.size;
    return sort_within(work, members, count, sizeof *members, bytes, compare_scored);
}

bool zset_put(struct collection *zset, struct bytes member, double score)
{
    /* there is one zero, as in a small sorted set of Redis */
    return collection_put(
        zset, &(struct element){.member = member, .score = score == 0 ? 0 : score});
}

struct collection *zset_create(struct call *call, struct bytes key, uint64_t count)
{
    /* members come in the order of at most one of its two trees, and the other is searched all over */
    enum { STEPS_TO_SCATTER = 2 * STEPS_TO_FIND };
    struct collection *zset = call_create(call, key, TYPE_ZSET, 0);
    if (zset == NULL || !work_spend(call_work(call), count * STEPS_TO_SCATTER)) return NULL;
    /* GEORADIUS and GEORADIUSBYMEMBER store under one name */
    bool radius = strncmp(call->command->name, "georadius", strlen("georadius")) == 0;
    if (count > 0)
        call_notify(call, NOTIFY_ZSET, radius ? "georadiusstore" : call->command->name, key);
    answer_integer(&call->answer, (int64_t)count);
    return zset;
}

/* ---- adding ---- */

uint32_t zadd_options(const struct call *call, uint32_t allowed, uint32_t *next)
{
    /* in the order of the flags' bits */
    static const char *const words[] = {"nx", "xx", "gt", "lt", "ch", "incr", NULL};
    uint32_t options = 0;
    for (; *next < call->argc; ++*next) {
        int bit = argument_index(call->argv[*next], words);
        if (bit < 0 || (allowed & 1u << bit) == 0) break;
        options |= 1u << bit;
    }
    return options;
}

enum zadd_outcome { ZADD_SKIPPED, ZADD_SAME, ZADD_CHANGED, ZADD_ADDED, ZADD_NAN };

/* *score is what was given, and becomes what the member has. */
static enum zadd_outcome add_one(
    struct collection *zset, uint32_t options, struct bytes member, double *score)
{
    struct element old;
    /* without options one search does, and nobody asks whether a score has changed */
    if (options == 0) return zset_put(zset, member, *score) ? ZADD_ADDED : ZADD_CHANGED;
    if (!collection_find(zset, member, &old)) {
        if ((options & ZADD_XX) != 0) return ZADD_SKIPPED;
        zset_put(zset, member, *score);
        return ZADD_ADDED;
    }
    if ((options & ZADD_NX) != 0) return ZADD_SKIPPED;
    if ((options & ZADD_INCR) != 0) *score += old.score;
    if (isnan(*score)) return ZADD_NAN;
    if (((options & ZADD_GT) != 0 && *score <= old.score) ||
        ((options & ZADD_LT) != 0 && *score >= old.score))
        return ZADD_SKIPPED;
    if (*score == old.score) return ZADD_SAME;
    zset_put(zset, member, *score);
    return ZADD_CHANGED;
}

void zadd(struct call *call, uint32_t options, const struct scored *members, size_t count)
{
    struct collection *zset = call_open(call, call->argv[1], TYPE_ZSET);
    if (zset == NULL) return;
    enum zadd_outcome outcome = ZADD_SKIPPED;
    int64_t counted = 0;
    double score = 0;
    for (size_t i = 0; i < count; i++) {
        score = members[i].score;
        outcome = add_one(zset, options, members[i].member, &score);
        counted += outcome == ZADD_ADDED || (outcome == ZADD_CHANGED && (options & ZADD_CH) != 0);
    }
    call_notify_changed(call, zset, NOTIFY_ZSET, (options & ZADD_INCR) != 0 ? "zincr" : "zadd");
    if ((options & ZADD_INCR) == 0) {
        answer_integer(&call->answer, counted);
    } else if (outcome == ZADD_NAN) {
        reply_error(call, "resulting score is not a number (NaN)");
    } else if (outcome == ZADD_SKIPPED) {
        answer_null(&call->answer);
    } else {
        answer_score(call, score);
    }
}

/* Why ZADD does not take these options with so many arguments behind them; NULL: it does. */
static const char *zadd_objection(uint32_t options, uint32_t arguments)
{
    if (arguments == 0 || arguments % 2 != 0) return "syntax error";
    if ((options & ZADD_NX) != 0 && (options & ZADD_XX) != 0)
        return "XX and NX options at the same time are not compatible";
    if (__builtin_popcount(options & (ZADD_NX | ZADD_GT | ZADD_LT)) > 1)
        return "GT, LT, and/or NX options at the same time are not compatible";
    if ((options & ZADD_INCR) != 0 && arguments > 2)
        return "INCR option supports a single increment-element pair";
    return NULL;
}

static void run_zadd(struct call *call)
{
    uint32_t next = 2;
    uint32_t options = call->command->variant | zadd_options(call, UINT32_MAX, &next);
    const char *objection = zadd_objection(options, call->argc - next);
    if (objection != NULL) {
        reply_error(call, "%s", objection);
        return;
    }
    size_t count = (call->argc - next) / 2;
    struct work *work = call_work(call);
    struct scored *members = work == NULL ? NULL : work_take(work, count * sizeof *members);
    if (members == NULL) return;
    for (size_t i = 0; i < count; i++, next += 2) {
        progress_count(i);
        if (!score_argument(call, call->argv[next], &members[i].score)) return;
        members[i].member = call->argv[next + 1];
    }
    zadd(call, options, members, count);
}

/* ---- by member ---- */

static void answer_score_of(struct call *call, struct collection *zset, struct bytes member)
{
    struct element element;
    if (collection_find(zset, member, &element)) {
        answer_score(call, element.score);
    } else {
        answer_null(&call->answer);
    }
}

static void run_zscore(struct call *call)
{
    struct collection *zset = call_open(call, call->argv[1], TYPE_ZSET);
    if (zset != NULL) answer_score_of(call, zset, call->argv[2]);
}

static void run_zmscore(struct call *call)
{
    struct collection *zset = call_open(call, call->argv[1], TYPE_ZSET);
    if (zset == NULL) return;
    answer_array(&call->answer, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++)
        answer_score_of(call, zset, call->argv[i]);
}

static void run_rank(struct call *call)
{
    bool reverse = call->command->variant == FROM_HIGHEST;
    struct element element;
    bool with_score = call->argc == 4;
    if (call->argc > 4) {
        reply_wrong_arity(call);
        return;
    }
    if (with_score && !argument_is(call->argv[3], "withscore")) {
        reply_syntax_error(call);
        return;
    }
    struct collection *zset = call_open(call, call->argv[1], TYPE_ZSET);
    if (zset == NULL) return;
    if (!collection_find(zset, call->argv[2], &element)) {
        (with_score ? answer_null_array : answer_null)(&call->answer);
        return;
    }
    uint64_t rank = collection_rank(zset, element.score, element.member, false);
    if (with_score) answer_array(&call->answer, 2);
    answer_integer(&call->answer, (int64_t)(reverse ? collection_count(zset) - 1 - rank : rank));
    if (with_score) answer_score(call, element.score);
}

/* ---- popping ---- */

enum pop_form {
    POP_FLAT, /* a member and its score */
    POP_PAIRS,
    POP_NESTED, /* each pair is an array, in any dialect */
    POP_BARE, /* members and scores, in an array that is begun */
};

static void pop(
    struct call *call, struct collection *zset, bool highest, uint64_t count, enum pop_form form)
{
    struct element element;
    uint64_t all = collection_count(zset);
    if (count > all) count = all;
    collection_walk(zset, highest ? all - 1 : 0, highest ? WALK_BACK : 0);
    size_t mark = answer_size(&call->answer);
    uint32_t shown = form == POP_PAIRS ? SHOW_SCORED : SHOW_MEMBER | SHOW_SCORE;
    if (form != POP_BARE) reply_elements(call, form == POP_FLAT ? 2 * count : count, shown);
    for (uint64_t i = 0; i < count && collection_next(zset, &element); i++) {
        if (form == POP_NESTED) answer_array(&call->answer, 2);
        if (!reply_element(call, mark, &element, shown)) return;
    }
    collection_cut(zset, highest ? all - count : 0, count);
    call_notify_changed(call, zset, NOTIFY_ZSET, highest ? "zpopmax" : "zpopmin");
}

static void run_pop(struct call *call)
{
    bool highest = call->command->variant == FROM_HIGHEST;
    int64_t count = 1;
    if (call->argc > 3) {
        reply_syntax_error(call);
        return;
    }
    if (call->argc == 3 && !count_argument(call, call->argv[2], &count)) return;
    struct collection *zset = call_open(call, call->argv[1], TYPE_ZSET);
    if (zset != NULL)
        pop(call, zset, highest, (uint64_t)count, call->argc == 3 ? POP_PAIRS : POP_FLAT);
}

static void run_blocking_pop(struct call *call)
{
    struct pop_keys keys = {
        TYPE_ZSET, .first = 1, .end = call->argc - 1, .timeout = call->argc - 1};
    struct collection *zset = begin_pop(call, &keys, 3);
    if (zset != NULL) pop(call, zset, call->command->variant == FROM_HIGHEST, 1, POP_BARE);
}

static void run_multi_pop(struct call *call)
{
    static const char *const ends[] = {"min", "max"};
    struct multi_pop given;
    if (!multi_pop_arguments(call, TYPE_ZSET, ends, &given)) return;
    struct collection *zset = begin_pop(call, &given.keys, 2);
    if (zset != NULL) pop(call, zset, given.last, given.count, POP_NESTED);
}

const struct command commands_zset[] = {
    {"bzmpop", -5, COMMAND_WRITE | COMMAND_REMOVES | COMMAND_BLOCKS,
        SPECS(KEYS_COUNTED(2, READ_DELETE)), run_multi_pop,
        "timeout key-count key... (MIN|MAX) [COUNT count]", "7.0.0",
        "O(number of keys), and O(log(N)) for each member",
        "Pop members from the first sorted set that has any, or wait for them"},
    {"bzpopmax", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES | COMMAND_BLOCKS,
        SPECS(KEY_RANGE(1, -2, READ_DELETE)), run_blocking_pop, "key... timeout", "5.0.0",
        "O(log(N))", "Remove and return the highest member of a sorted set, or wait for one",
        .variant = FROM_HIGHEST},
    {"bzpopmin", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES | COMMAND_BLOCKS,
        SPECS(KEY_RANGE(1, -2, READ_DELETE)), run_blocking_pop, "key... timeout", "5.0.0",
        "O(log(N))", "Remove and return the lowest member of a sorted set, or wait for one",
        .variant = FROM_LOWEST},
    {"zadd", -4, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(WRITE), run_zadd,
        "key [NX|XX] [GT|LT] [CH] [INCR] (score member)...", "1.2.0", "O(log(N)) for each member",
        "Add members to a sorted set, or update their scores", .kind = KIND_EDIT,
        .member_at = MEMBER_LAST},
    {"zcard", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(METADATA), run_length, "key", "1.2.0", "O(1)",
        "Get the number of members of a sorted set", .variant = TYPE_ZSET},
    {"zincrby", 4, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_zadd,
        "key increment member", "1.2.0", "O(log(N))",
        "Increment the score of a member of a sorted set", .variant = ZADD_INCR, .kind = KIND_EDIT,
        .member_at = MEMBER_LAST},
    {"zmpop", -4, COMMAND_WRITE | COMMAND_REMOVES, SPECS(KEYS_COUNTED(1, READ_DELETE)),
        run_multi_pop, "key-count key... (MIN|MAX) [COUNT count]", "7.0.0",
        "O(number of keys), and O(log(N)) for each member",
        "Remove and return the lowest or highest members of the first sorted set that has any"},
    {"zmscore", -3, COMMAND_READ | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ), run_zmscore,
        "key member...", "6.2.0", "O(log(N)) for each member",
        "Get the scores of members of a sorted set", .member_at = 2},
    {"zpopmax", -2, COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES, ONE_KEY(READ_DELETE), run_pop,
        "key [count]", "5.0.0", "O(log(N)) for each member",
        "Remove and return the highest members of a sorted set", .variant = FROM_HIGHEST,
        .kind = KIND_EDIT},
    {"zpopmin", -2, COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES, ONE_KEY(READ_DELETE), run_pop,
        "key [count]", "5.0.0", "O(log(N)) for each member",
        "Remove and return the lowest members of a sorted set", .variant = FROM_LOWEST,
        .kind = KIND_EDIT},
    {"zrandmember", -2, COMMAND_READ, ONE_KEY(READ), run_random_members, "key [count [WITHSCORES]]",
        "6.2.0", "O(log(N)) for each member", "Get random members of a sorted set",
        .variant = TYPE_ZSET},
    {"zrank", -3, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_rank, "key member [WITHSCORE]",
        "2.0.0", "O(log(N))", "Get the position of a member in a sorted set, from the lowest",
        .variant = FROM_LOWEST, .member_at = 2, .kind = KIND_LOOKUP},
    {"zrem", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY | COMMAND_REMOVES, ONE_KEY(DELETE),
        run_remove_members, "key member...", "1.2.0", "O(log(N)) for each member",
        "Remove members from a sorted set", .variant = TYPE_ZSET, .kind = KIND_EDIT,
        .member_at = 2},
    {"zrevrank", -3, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_rank, "key member [WITHSCORE]",
        "2.0.0", "O(log(N))", "Get the position of a member in a sorted set, from the highest",
        .variant = FROM_HIGHEST, .member_at = 2, .kind = KIND_LOOKUP},
    {"zscore", 3, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_zscore, "key member", "1.2.0",
        "O(log(N))", "Get the score of a member of a sorted set", .member_at = 2,
        .kind = KIND_LOOKUP},
    {.name = NULL},
};
