#include "cluster/call/staged.h"
#include "cluster/command/families.h"

/* What only buckets of mode gossip have: counters and sets that all replicas change at the same time, and that merge.
 * */

static const char not_here[] =
    "sets are for buckets of mode gossip, where those of all replicas merge";

/* ---- counters ---- */

static enum err add(struct staged_change *change, struct bytes stored, const struct stamp *stamp,
    struct buffer *out)
{
    enum err err = counter_add(stored, change->now_ms, stamp, change->amount, out);
    if (err == OK) change->result = counter_value(buffer_view(out));
    return err;
}

bool gossip_adds(struct call *call, struct bytes key, int64_t amount)
{
    struct staged_change change = {.make = add, .amount = amount};
    return staged_change(call, key, &change);
}

/* ---- sets ---- */

/* Each member's change begins with what the one before has made. */
static enum err change_members(struct staged_change *change, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    struct buffer now = {0};
    enum err err = OK;
    change->result = 0;
    for (uint32_t i = 0; i < change->count && err == OK; i++) {
        bool changed = false;
        struct buffer next = {0};
        err = change->amount > 0
            ? set_add(stored, change->now_ms, stamp, change->members[i], &changed, &next)
            : set_remove(stored, change->now_ms, stamp, change->members[i], &changed, &next);
        change->result += changed;
        buffer_deinit(&now);
        now = next;
        stored = buffer_view(&now);
    }
    if (change->amount > 0 && change->result > 0 && stored.size > change->size_max) err = ERR_FULL;
    if (err == OK) err = buffer_append(out, stored.at, stored.size);
    buffer_deinit(&now);
    return err;
}

/* Members that are cut off from each other may fill the same set, each of them, and all of it has to fit one record. */
static size_t size_max(const struct node *node)
{
    size_t share = VALUE_SIZE_MAX / (node_joined(node) + 1u);
    return share < RECORD_MAX ? share : RECORD_MAX;
}

static void run_change(struct call *call, int64_t amount)
{
    struct staged_change change = {.make = change_members,
        .size_max = size_max(call->node),
        .amount = amount,
        .members = call->argv + 2,
        .count = call->argc - 2};
    if (!staged_change(call, call->argv[1], &change))
        answer_error(&call->answer, ANSWER_NOT_IN_MODE, "%s", not_here);
}

static void run_sadd(struct call *call)
{
    run_change(call, 1);
}

static void run_srem(struct call *call)
{
    run_change(call, -1);
}

/* The set's record; empty: there is none. False: an error is answered. */
static bool read_set(struct call *call, struct bytes *record_out)
{
    if (!staged_record(call, call->argv[1], record_out)) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE, "%s", not_here);
        return false;
    }
    enum record_type type = record_type(*record_out, node_now_ms(call->node));
    if (type == RECORD_NOTHING) *record_out = (struct bytes){0};
    if (type == RECORD_NOTHING || type == RECORD_SET) return true;
    answer_error(&call->answer, ANSWER_WRONG_TYPE, "%s", WRONG_TYPE_TEXT);
    return false;
}

static void run_sismember(struct call *call)
{
    struct bytes record;
    if (read_set(call, &record)) answer_integer(&call->answer, set_has(record, call->argv[2]));
}

static void run_scard(struct call *call)
{
    struct bytes record;
    if (read_set(call, &record)) answer_integer(&call->answer, (int64_t)set_count(record));
}

static bool answer_member(void *ctx, struct bytes member)
{
    struct call *call = ctx;
    answer_bytes(&call->answer, member);
    return true;
}

static void run_smembers(struct call *call)
{
    struct bytes record;
    if (!read_set(call, &record)) return;
    answer_array(&call->answer, set_count(record));
    set_each(record, answer_member, call);
}

#define READ COMMAND_READ | COMMAND_KEYS
#define WRITE COMMAND_WRITE | COMMAND_KEYS

const struct command commands_gossip[] = {
    {"sadd", -3, WRITE | COMMAND_FAST | COMMAND_MANY, 1, 1, 1, run_sadd, "set", "1.0.0",
        "O(N) with the set", "Add members to a set of a gossip bucket", "@write @set @fast"},
    {"scard", 2, READ | COMMAND_FAST, 1, 1, 1, run_scard, "set", "1.0.0", "O(N) with the set",
        "How many members a set has", "@read @set @fast"},
    {"sismember", 3, READ | COMMAND_FAST, 1, 1, 1, run_sismember, "set", "1.0.0",
        "O(N) with the set", "Whether a set has a member", "@read @set @fast"},
    {"smembers", 2, READ, 1, 1, 1, run_smembers, "set", "1.0.0", "O(N) with the set",
        "All members of a set", "@read @set @slow"},
    {"srem", -3, WRITE | COMMAND_FAST | COMMAND_MANY, 1, 1, 1, run_srem, "set", "1.0.0",
        "O(N) with the set", "Remove members from a set of a gossip bucket", "@write @set @fast"},
    {.name = NULL},
};
