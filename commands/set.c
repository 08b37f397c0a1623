#include "commands/families.h"
#include "commands/sliced.h"
#include "exec/call/disk_wait.h"
#include "modules/leaderless/commands.h"

/* Sets. Those of a gossip bucket are another thing, with five of these commands: modules/leaderless/commands.c. */

static struct collection *open_set(struct call *call)
{
    return call_open(call, call->argv[1], TYPE_SET);
}

static bool add(struct collection *set, struct bytes member)
{
    return collection_put(set, &(struct element){.member = member});
}

/* ---- several sets ---- */

static void run_combine(struct call *call)
{
    combine_sets(call, 1, call->argc - 1, ANSWERED, 0);
}

static void run_combine_store(struct call *call)
{
    combine_sets(call, 2, call->argc - 2, STORED, 0);
}

static void run_sintercard(struct call *call)
{
    int64_t keys, limit = 0;
    if (!bounded_argument(
            call, call->argv[1], 1, INT64_MAX, "numkeys should be greater than 0", &keys))
        return;
    if (keys > call->argc - 2) {
        reply_error(call, "Number of keys can't be greater than number of args");
        return;
    }
    for (uint32_t i = 2 + (uint32_t)keys; i < call->argc; i += 2) {
        if (i + 1 == call->argc || !argument_is(call->argv[i], "limit")) {
            reply_syntax_error(call);
            return;
        }
        if (!bounded_argument(
                call, call->argv[i + 1], 0, INT64_MAX, "LIMIT can't be negative", &limit))
            return;
    }
    combine_sets(call, 2, (uint32_t)keys, COUNTED, limit);
}

static void run_smove(struct call *call)
{
    struct bytes member = call->argv[3];
    struct collection *source = open_set(call);
    if (source == NULL) return;
    if (collection_count(source) == 0 || bytes_equal(call->argv[1], call->argv[2])) {
        answer_integer(&call->answer, collection_find(source, member, NULL));
        return;
    }
    struct collection *target = call_open(call, call->argv[2], TYPE_SET);
    if (target == NULL) return;
    bool moved = collection_remove(source, member);
    if (moved) (void)add(target, member);
    call_notify_changed(call, source, NOTIFY_SET, "srem");
    call_notify_changed(call, target, NOTIFY_SET, "sadd");
    answer_integer(&call->answer, moved);
}

/* ---- one set ---- */

static void run_sadd(struct call *call)
{
    int64_t added = 0;
    struct collection *set = gossip_run_set(call, GOSSIP_SADD) ? NULL : open_set(call);
    if (set == NULL) return;
    for (uint32_t i = 2; i < call->argc; i++)
        added += add(set, call->argv[i]);
    if (added > 0) call_notify(call, NOTIFY_SET, "sadd", call->argv[1]);
    answer_integer(&call->answer, added);
}

static void run_srem(struct call *call)
{
    if (!gossip_run_set(call, GOSSIP_SREM)) run_remove_members(call);
}

static void run_scard(struct call *call)
{
    if (!gossip_run_set(call, GOSSIP_SCARD)) run_length(call);
}

static void run_sismember(struct call *call)
{
    struct collection *set = gossip_run_set(call, GOSSIP_SISMEMBER) ? NULL : open_set(call);
    if (set != NULL) answer_integer(&call->answer, collection_find(set, call->argv[2], NULL));
}

static void run_smismember(struct call *call)
{
    struct collection *set = open_set(call);
    if (set == NULL) return;
    answer_array(&call->answer, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++)
        answer_integer(&call->answer, collection_find(set, call->argv[i], NULL));
}

static void reply_all(struct call *call, struct collection *set)
{
    uint64_t count = collection_count(set);
    collection_walk(set, 0, 0);
    if (!collection_is_small(set) && count <= SORTED_INTEGERS_MAX) {
        struct element element;
        struct scored *members = work_take(call_work(call), count * sizeof *members);
        uint64_t found = 0;
        while (members != NULL && found < count && collection_next(set, &element))
            members[found++].member = element.member;
        reply_members(call, members, found);
        return;
    }
    answer_set(&call->answer, count);
    reply_walk(call, set, count, SHOW_MEMBER);
}

static void run_smembers(struct call *call)
{
    struct collection *set = gossip_run_set(call, GOSSIP_SMEMBERS) ? NULL : open_set(call);
    if (set != NULL) reply_all(call, set);
}

/* One walk, which pops each member with the chance that those still wanted have among those left. The others are the
 * result of the build. True: a build does the work. */
static bool pop_in_slices(struct call *call, struct collection *set, uint64_t count)
{
    struct element element;
    struct progress *progress = call_build(call);
    if (progress == NULL)
        return call_build_if_long(call, count * (2 * STEPS_TO_FIND + STEPS_TO_READ));
    if (call->build == NULL) {
        size_t mark = answer_size(&call->answer);
        call_store_build(call, call->argv[1], set);
        if (call->answer.error != ANSWER_SOUND) return true;
        answer_set(&call->answer, progress->count);
        for (uint64_t i = 0; i < progress->count && !call_too_long(call, mark); i++)
            answer_bytes(&call->answer, progress->rows[i].member);
        return true;
    }
    struct collection *kept = build_target(call, call->argv[1], TYPE_SET);
    progress_walk(progress, set);
    while (kept != NULL && progress_next(call, progress, set, &element)) {
        uint64_t left = collection_count(set) - progress->position + 1;
        if (call_random(call, left) >= count - progress->count) {
            (void)add(kept, element.member);
        } else if (!progress_add(
                       call, progress, count, (struct scored){.member = element.member})) {
            return true;
        }
    }
    if (!progress->paused) build_finish(call, true);
    return true;
}

static void run_spop(struct call *call)
{
    struct element element;
    size_t mark = answer_size(&call->answer);
    int64_t count = 1;
    bool counted = call->argc == 3;
    if (call->argc > 3) {
        reply_syntax_error(call);
        return;
    }
    if (counted && !count_argument(call, call->argv[2], &count)) return;
    struct collection *set = open_set(call);
    if (set == NULL) return;
    if (count > 0 && collection_count(set) > 0)
        call_notify(call, NOTIFY_SET, "spop", call->argv[1]);
    if (counted && (uint64_t)count >= collection_count(set)) {
        reply_all(call, set);
        collection_clear(set);
        return;
    }
    if (count > 1 && pop_in_slices(call, set, (uint64_t)count)) return;
    if (counted) answer_set(&call->answer, (uint64_t)count);
    if (collection_count(set) == 0) answer_null(&call->answer);
    for (; count > 0 && !call_too_long(call, mark) && collection_random(set, &element); count--) {
        answer_bytes(&call->answer, element.member);
        (void)collection_remove(set, element.member);
    }
}

#define ONE "O(log N) with N members"
#define EACH "O(log N) for each member"
#define ALL "O(N) with N members in all sets"
#define SMALLEST "O(N * M) with N members in the smallest of M sets"

const struct command commands_set[] = {
    {"sadd", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(INSERT), run_sadd,
        "key member...", "1.0.0", EACH, "Add members to a set", .kind = KIND_EDIT, .member_at = 2},
    {"scard", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(METADATA), run_scard, "key", "1.0.0", "O(1)",
        "Get the number of members of a set", .variant = TYPE_SET},
    {"sdiff", -2, COMMAND_READ, SPECS(KEY_RANGE(1, -1, READ)), run_combine, "key...", "1.0.0", ALL,
        "Subtract sets from the first", .variant = DIFFERENCE},
    {"sdiffstore", -3, COMMAND_WRITE, SPECS(KEY_AT(1, OVERWRITE), KEY_RANGE(2, -1, READ)),
        run_combine_store, "target key...", "1.0.0", ALL,
        "Subtract sets from the first and store the result", .variant = DIFFERENCE},
    {"sinter", -2, COMMAND_READ, SPECS(KEY_RANGE(1, -1, READ)), run_combine, "key...", "1.0.0",
        SMALLEST, "Intersect sets", .variant = INTERSECTION},
    {"sintercard", -3, COMMAND_READ, SPECS(KEYS_COUNTED(1, READ)), run_sintercard,
        "key-count key... [LIMIT count]", "7.0.0", SMALLEST,
        "Count the members of the intersection of sets"},
    {"sinterstore", -3, COMMAND_WRITE, SPECS(KEY_AT(1, OVERWRITE), KEY_RANGE(2, -1, READ)),
        run_combine_store, "target key...", "1.0.0", SMALLEST,
        "Intersect sets and store the result", .variant = INTERSECTION},
    {"sismember", 3, COMMAND_READ | COMMAND_FAST, ONE_KEY(METADATA), run_sismember, "key member",
        "1.0.0", ONE, "Determine whether a set has a member", .member_at = 2, .kind = KIND_LOOKUP},
    {"smembers", 2, COMMAND_READ, ONE_KEY(READ), run_smembers, "key", "1.0.0",
        "O(N) with N members", "Get all members of a set"},
    {"smismember", -3, COMMAND_READ | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ), run_smismember,
        "key member...", "6.2.0", EACH, "Determine which of the given members a set has",
        .member_at = 2},
    {"smove", 4, COMMAND_WRITE | COMMAND_FAST, SPECS(KEY_AT(1, READ_DELETE), KEY_AT(2, INSERT)),
        run_smove, "source target member", "1.0.0", ONE, "Move a member from one set to another"},
    {"spop", -2, COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES, ONE_KEY(READ_DELETE), run_spop,
        "key [count]", "1.0.0", EACH, "Remove and get members of a set at random"},
    {"srandmember", -2, COMMAND_READ, ONE_KEY(READ), run_random_members, "key [count]", "1.0.0",
        EACH, "Get members of a set at random", .variant = TYPE_SET},
    {"srem", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY | COMMAND_REMOVES, ONE_KEY(DELETE),
        run_srem, "key member...", "1.0.0", EACH, "Remove members from a set", .variant = TYPE_SET,
        .kind = KIND_EDIT, .member_at = 2},
    {"sunion", -2, COMMAND_READ, SPECS(KEY_RANGE(1, -1, READ)), run_combine, "key...", "1.0.0", ALL,
        "Get the union of sets", .variant = UNION},
    {"sunionstore", -3, COMMAND_WRITE, SPECS(KEY_AT(1, OVERWRITE), KEY_RANGE(2, -1, READ)),
        run_combine_store, "target key...", "1.0.0", ALL, "Store the union of sets",
        .variant = UNION},
    {.name = NULL},
};
