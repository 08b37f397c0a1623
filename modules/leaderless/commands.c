#include "modules/leaderless/commands.h"
#include "modules/leaderless/staged.h"

/* What only buckets of mode gossip have: counters and sets that all replicas change at the same time, and that merge.
 * */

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

static bool change_set(struct call *call, int64_t amount)
{
    struct staged_change change = {.make = change_members,
        .size_max = size_max(call->node),
        .amount = amount,
        .members = call->argv + 2,
        .count = call->argc - 2};
    return staged_change(call, call->argv[1], &change);
}

bool gossip_sadd(struct call *call)
{
    return call_has(call, MODE_MERGES) && change_set(call, 1);
}

bool gossip_srem(struct call *call)
{
    return call_has(call, MODE_MERGES) && change_set(call, -1);
}

/* Has `reply` answer from the set's record, which is empty if there is none. */
static bool read_set(struct call *call, void (*reply)(struct call *call, struct bytes record))
{
    struct bytes record;
    if (!staged_record(call, call->argv[1], &record)) return false;
    enum record_type type = record_type(record, node_now_ms(call->node));
    if (type == RECORD_NOTHING || type == RECORD_SET) {
        reply(call, type == RECORD_SET ? record : (struct bytes){0});
    } else {
        reply_wrong_type(call);
    }
    return true;
}

static void reply_has(struct call *call, struct bytes record)
{
    answer_integer(&call->answer, set_has(record, call->argv[2]));
}

bool gossip_sismember(struct call *call)
{
    return read_set(call, reply_has);
}

static void reply_size(struct call *call, struct bytes record)
{
    answer_integer(&call->answer, (int64_t)set_count(record));
}

bool gossip_scard(struct call *call)
{
    return read_set(call, reply_size);
}

static bool answer_member(void *ctx, struct bytes member)
{
    struct call *call = ctx;
    answer_bytes(&call->answer, member);
    return true;
}

static void reply_members(struct call *call, struct bytes record)
{
    answer_array(&call->answer, set_count(record));
    set_each(record, answer_member, call);
}

bool gossip_smembers(struct call *call)
{
    return read_set(call, reply_members);
}
