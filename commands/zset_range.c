#include "commands/families.h"
#include "commands/sliced.h"
#include "exec/call/refuse.h"

/* Ranges of sorted sets. However a range is given, it first becomes a span of positions. So counting it, and skipping
 * the offset of a LIMIT, cost two searches whatever its size. */

enum interval_kind { BY_POSITION, BY_SCORE, BY_MEMBER };

struct bound {
    int64_t position; /* below 0: from the end */
    double score;
    struct bytes member;
    int infinite; /* -1, 1: below or above every member */
    bool exclusive;
};

/* A range as it was given. */
struct interval {
    enum interval_kind kind;
    struct bound low, high;
    bool reverse; /* it is taken from the highest down, and positions count from there */
};

struct span {
    uint64_t first, count;
};

/* ---- reading intervals ---- */

static bool parse_score_bound(struct bytes text, struct bound *bound)
{
    bound->exclusive = text.size > 0 && text.at[0] == '(';
    return score_parse_bound(bytes_skip(text, bound->exclusive), &bound->score);
}

static bool parse_member_bound(struct bytes text, struct bound *bound)
{
    if (text.size == 0) return false;
    bound->exclusive = text.at[0] == '(';
    bound->member = bytes_skip(text, 1);
    if (text.size == 1) bound->infinite = (text.at[0] == '+') - (text.at[0] == '-');
    return bound->exclusive || text.at[0] == '[' || bound->infinite != 0;
}

/* Sets the bounds from two arguments. False: an error is answered. */
static bool bounds_arguments(struct call *call, const struct bytes *two, struct interval *interval)
{
    struct bytes low = two[interval->reverse], high = two[!interval->reverse];
    switch (interval->kind) {
    case BY_POSITION:
        return integer_argument(call, two[0], &interval->low.position) &&
            integer_argument(call, two[1], &interval->high.position);
    case BY_SCORE:
        if (parse_score_bound(low, &interval->low) && parse_score_bound(high, &interval->high))
            return true;
        reply_error(call, "min or max is not a float");
        break;
    case BY_MEMBER:
        if (parse_member_bound(low, &interval->low) && parse_member_bound(high, &interval->high))
            return true;
        reply_error(call, "min or max not valid string range item");
        break;
    }
    return false;
}

/* ---- from intervals to spans ---- */

static struct span span_between(uint64_t first, uint64_t end)
{
    return first < end ? (struct span){first, end - first} : (struct span){0, 0};
}

static struct span span_by_position(const struct interval *interval, int64_t all)
{
    int64_t low = interval->low.position, high = interval->high.position;
    if (low < 0) low = low < -all ? 0 : low + all;
    if (high < 0) high += all;
    if (high >= all) high = all - 1;
    if (low > high) return span_between(0, 0);
    return (struct span){
        (uint64_t)(interval->reverse ? all - 1 - high : low), (uint64_t)(high - low + 1)};
}

/* Below 0: the member is below the interval; above 0: above it. */
static int side_of(const struct interval *interval, struct bytes member)
{
    const struct bound *low = &interval->low, *high = &interval->high;
    int order = low->infinite != 0 ? -low->infinite : bytes_compare(member, low->member);
    if (order < 0 || (order == 0 && low->exclusive)) return -1;
    order = high->infinite != 0 ? -high->infinite : bytes_compare(member, high->member);
    return order > 0 || (order == 0 && high->exclusive);
}

/* Where scores differ, members need not be in order and cannot be searched for. The span is then the first run of
 * members that are within the interval, as in a small sorted set of Redis. */
static struct span span_by_walking(struct collection *zset, const struct interval *interval)
{
    struct element element;
    uint64_t all = collection_count(zset), skipped = 0, count = 0;
    int before = interval->reverse ? 1 : -1;
    collection_walk(zset, interval->reverse ? all - 1 : 0, interval->reverse ? WALK_BACK : 0);
    while (collection_next(zset, &element)) {
        int side = side_of(interval, element.member);
        if (side == -before) break;
        if (side == before && count == 0) {
            skipped++;
        } else {
            count++;
        }
    }
    return (struct span){interval->reverse ? all - skipped - count : skipped, count};
}

static uint64_t rank_of_bound(
    struct collection *zset, double score, const struct bound *bound, bool inclusive)
{
    if (bound->infinite != 0) return bound->infinite < 0 ? 0 : collection_count(zset);
    return collection_rank(zset, score, bound->member, inclusive);
}

static bool element_at(struct collection *zset, uint64_t position, struct element *element_out)
{
    collection_walk(zset, position, 0);
    return collection_next(zset, element_out);
}

static struct span span_by_member(struct collection *zset, const struct interval *interval)
{
    struct element first, last;
    if (!element_at(zset, 0, &first) || !element_at(zset, collection_count(zset) - 1, &last) ||
        side_of(interval, last.member) < 0 || side_of(interval, first.member) > 0)
        return span_between(0, 0);
    if (first.score != last.score) return span_by_walking(zset, interval);
    uint64_t low = rank_of_bound(zset, first.score, &interval->low, interval->low.exclusive);
    return span_between(
        low, rank_of_bound(zset, first.score, &interval->high, !interval->high.exclusive));
}

static struct span span_of(struct collection *zset, const struct interval *interval)
{
    if (interval->kind == BY_POSITION)
        return span_by_position(interval, (int64_t)collection_count(zset));
    if (interval->kind == BY_MEMBER) return span_by_member(zset, interval);
    uint64_t low = collection_rank_of_score(zset, interval->low.score, interval->low.exclusive);
    return span_between(
        low, collection_rank_of_score(zset, interval->high.score, !interval->high.exclusive));
}

/* ---- counting and removing ---- */

static void run_count_or_remove(struct call *call)
{
    struct interval interval = {.kind = call->command->variant};
    if (!bounds_arguments(call, &call->argv[2], &interval)) return;
    struct collection *zset = call_open(call, call->argv[1], TYPE_ZSET);
    if (zset == NULL) return;
    struct span span = span_of(zset, &interval);
    if (command_has(call->command, COMMAND_WRITE)) collection_cut(zset, span.first, span.count);
    call_notify_changed(call, zset, NOTIFY_ZSET, call->command->name);
    answer_integer(&call->answer, (int64_t)span.count);
}

/* ---- ZRANGE and its kin ---- */

/* The variant of a query is an interval_kind with these flags. */
enum { REVERSED = 4, BY_OPTIONS = 8 };

struct query {
    struct interval interval;
    bool chooses; /* options may say the interval's kind and direction */
    bool stores; /* in the key before the one that it reads */
    bool with_scores;
    int64_t offset, limit; /* of LIMIT; below 0: none is taken, and all */
};

/* False: an error is answered. */
static bool query_options(struct call *call, uint32_t next, struct query *query)
{
    struct interval *interval = &query->interval;
    query->limit = -1;
    for (; next < call->argc; next++) {
        struct bytes word = call->argv[next];
        bool open = query->chooses && interval->kind == BY_POSITION;
        if (!query->stores && argument_is(word, "withscores")) {
            query->with_scores = true;
        } else if (argument_is(word, "limit") && next + 2 < call->argc) {
            if (!integer_argument(call, call->argv[++next], &query->offset) ||
                !integer_argument(call, call->argv[++next], &query->limit))
                return false;
        } else if (query->chooses && !interval->reverse && argument_is(word, "rev")) {
            interval->reverse = true;
        } else if (open && argument_is(word, "byscore")) {
            interval->kind = BY_SCORE;
        } else if (open && argument_is(word, "bylex")) {
            interval->kind = BY_MEMBER;
        } else {
            return refuse_syntax(call);
        }
    }
    if (query->limit != -1 && interval->kind == BY_POSITION) {
        reply_error(call,
            "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
    } else if (query->with_scores && interval->kind == BY_MEMBER) {
        reply_error(call, "syntax error, WITHSCORES not supported in combination with BYLEX");
    }
    return call->answer.error == ANSWER_SOUND;
}

static struct span limited(struct span span, const struct query *query)
{
    if (query->interval.kind == BY_POSITION) return span;
    if (query->offset < 0 || (uint64_t)query->offset >= span.count) return span_between(0, 0);
    uint64_t offset = (uint64_t)query->offset, count = span.count - offset;
    if (query->limit >= 0 && (uint64_t)query->limit < count) count = (uint64_t)query->limit;
    return (struct span){
        span.first + (query->interval.reverse ? span.count - offset - count : offset), count};
}

static void gather_span(
    struct call *call, struct collection *zset, struct span span, struct progress *progress)
{
    struct element element;
    collection_walk(zset, span.first + progress->position, 0);
    while (progress->count < span.count) {
        if (!progress_next(call, progress, zset, &element) ||
            !progress_add(
                call, progress, span.count, (struct scored){element.member, element.score}))
            return;
    }
    progress_advance(progress);
}

static void store_span(struct call *call, struct collection *zset, struct span span)
{
    struct element element;
    struct progress *progress = call_build(call);
    if (progress != NULL && call->build == NULL) {
        take_stored_rows(call, progress, NOTIFY_ZSET);
    } else if (progress != NULL && progress->stage == 0) {
        gather_span(call, zset, span, progress);
    } else if (progress != NULL) {
        store_rows_in_slices(call, progress);
    }
    if (progress != NULL || call_build_if_long(call, span.count * 3 * STEPS_TO_FIND)) return;
    struct collection *result = zset_create(call, call->argv[1], span.count);
    if (result == NULL) return;
    collection_walk(zset, span.first, 0);
    for (uint64_t i = 0; i < span.count && collection_next(zset, &element); i++)
        zset_put(result, element.member, element.score);
}

static void run_query(struct call *call)
{
    uint32_t variant = call->command->variant;
    struct query query = {.interval.kind = variant & ~(uint32_t)(REVERSED | BY_OPTIONS),
        .interval.reverse = (variant & REVERSED) != 0,
        .chooses = (variant & BY_OPTIONS) != 0,
        .stores = command_has(call->command, COMMAND_WRITE)};
    uint32_t key = query.stores ? 2 : 1;
    if (!query_options(call, key + 3, &query) ||
        !bounds_arguments(call, &call->argv[key + 1], &query.interval))
        return;
    struct collection *zset = call_open(call, call->argv[key], TYPE_ZSET);
    if (zset == NULL) return;
    struct span span = limited(span_of(zset, &query.interval), &query);
    if (query.stores) {
        store_span(call, zset, span);
        return;
    }
    bool back = query.interval.reverse;
    if (span.count > 0)
        collection_walk(zset, span.first + (back ? span.count - 1 : 0), back ? WALK_BACK : 0);
    uint32_t shown = query.with_scores ? SHOW_SCORED : SHOW_MEMBER;
    reply_elements(call, span.count, shown);
    reply_walk(call, zset, span.count, shown);
}

#define TO_READ "O(log(N)+M) where M is the number of members returned"
#define TO_WRITE "O(log(N)) for each member"

const struct command commands_zset_range[] = {
    {"zcount", 4, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_count_or_remove, "key min max",
        "2.0.0", "O(log(N))", "Count the members of a sorted set within a range of scores",
        .variant = BY_SCORE},
    {"zlexcount", 4, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_count_or_remove, "key min max",
        "2.8.9", "O(log(N))", "Count the members of a sorted set within a range of members",
        .variant = BY_MEMBER},
    {"zrange", -4, COMMAND_READ, ONE_KEY(READ), run_query,
        "key from to [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]", "1.2.0", TO_READ,
        "Get a range of a sorted set", .variant = BY_OPTIONS},
    {"zrangebylex", -4, COMMAND_READ, ONE_KEY(READ), run_query, "key min max [LIMIT offset count]",
        "2.8.9", TO_READ, "Get a range of members of a sorted set", .variant = BY_MEMBER},
    {"zrangebyscore", -4, COMMAND_READ, ONE_KEY(READ), run_query,
        "key min max [WITHSCORES] [LIMIT offset count]", "1.0.5", TO_READ,
        "Get the members of a sorted set within a range of scores", .variant = BY_SCORE},
    {"zrangestore", -5, COMMAND_WRITE, SPECS(KEY_AT(1, OVERWRITE), KEY_AT(2, READ)), run_query,
        "target source from to [BYSCORE|BYLEX] [REV] [LIMIT offset count]", "6.2.0", TO_WRITE,
        "Store a range of a sorted set in a key", .variant = BY_OPTIONS},
    {"zremrangebylex", 4, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(DELETE), run_count_or_remove,
        "key min max", "2.8.9", TO_WRITE, "Remove a range of members from a sorted set",
        .variant = BY_MEMBER, .kind = KIND_EDIT},
    {"zremrangebyrank", 4, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(DELETE), run_count_or_remove,
        "key first last", "2.0.0", TO_WRITE,
        "Remove the members of a sorted set within a range of positions", .variant = BY_POSITION,
        .kind = KIND_EDIT},
    {"zremrangebyscore", 4, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(DELETE), run_count_or_remove,
        "key min max", "1.2.0", TO_WRITE,
        "Remove the members of a sorted set within a range of scores", .variant = BY_SCORE,
        .kind = KIND_EDIT},
    {"zrevrange", -4, COMMAND_READ, ONE_KEY(READ), run_query, "key first last [WITHSCORES]",
        "1.2.0", TO_READ, "Get a range of positions of a sorted set, from the highest",
        .variant = BY_POSITION | REVERSED},
    {"zrevrangebylex", -4, COMMAND_READ, ONE_KEY(READ), run_query,
        "key max min [LIMIT offset count]", "2.8.9", TO_READ,
        "Get a range of members of a sorted set, from the highest",
        .variant = BY_MEMBER | REVERSED},
    {"zrevrangebyscore", -4, COMMAND_READ, ONE_KEY(READ), run_query,
        "key max min [WITHSCORES] [LIMIT offset count]", "2.2.0", TO_READ,
        "Get the members of a sorted set within a range of scores, from the highest",
        .variant = BY_SCORE | REVERSED},
    {.name = NULL},
};
