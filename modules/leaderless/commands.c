#include "cluster/node/membership/membership.h"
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
    if (!call_has(call, MODE_MERGES)) return false;
    staged_change(call, key, &(struct staged_change){.make = add, .amount = amount});
    return true;
}

/* ---- sets ---- */

/* Each member's change begins with what the one before has made. */
static enum err change_members(struct staged_change *change, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    struct buffer now = {0};
    enum set_change kind = change->amount > 0 ? SET_ADDS : SET_REMOVES;
    enum err err = OK;
    change->result = 0;
    for (uint32_t i = 0; i < change->count && err == OK; i++) {
        bool changed = false;
        struct buffer next = {0};
        err = set_change(stored, change->now_ms, stamp, kind, change->members[i], &changed, &next);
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

static void change_set(struct call *call, int64_t amount)
{
    struct staged_change change = {.make = change_members,
        .size_max = size_max(call->node),
        .amount = amount,
        .members = call->argv + 2,
        .count = call->argc - 2};
    staged_change(call, call->argv[1], &change);
}

static void read_set(struct call *call, enum gossip_set_command command)
{
    struct bytes record = staged_record(call, call->argv[1]);
    enum record_type type = record_type(record, node_now_ms(call->node));
    if (type != RECORD_NOTHING && type != RECORD_SET) {
        reply_wrong_type(call);
    } else if (command == GOSSIP_SISMEMBER) {
        answer_integer(&call->answer, set_has(record, call->argv[2]));
    } else if (command == GOSSIP_SCARD) {
        answer_integer(&call->answer, (int64_t)set_count(record));
    } else {
        struct bytes members = set_members(record), member;
        answer_array(&call->answer, set_count(record));
        while (set_next(&members, &member))
            answer_bytes(&call->answer, member);
    }
}

bool gossip_run_set(struct call *call, enum gossip_set_command command)
{
    if (!call_has(call, MODE_MERGES)) return false;
    if (command == GOSSIP_SADD || command == GOSSIP_SREM)
        change_set(call, command == GOSSIP_SADD ? 1 : -1);
    else
        read_set(call, command);
    return true;
}
