#include "base/check.h"
#include "exec/dispatch/execute.h"
#include "modules/leaderless/leaderless.h"
#include "modules/leaderless/staged.h"

/* The rows of the modes quorum and gossip, and their view of a range: the records in this node's replica. */

static uint64_t count_records(
    struct op_host *host, enum node_view view, uint16_t only_range, uint16_t bucket)
{
    struct leaderless *leaderless = op_leaderless(host);
    uint64_t keys = 0;
    (void)view; /* records are not proposed */
    if (leaderless == NULL) return 0;
    if (only_range != 0) return leaderless_count(leaderless, only_range, bucket);
    for (uint32_t range = 1; range <= node_ranges(host->node); range++)
        keys += leaderless_count(leaderless, (uint16_t)range, bucket);
    return keys;
}

static enum err walk_records(struct op_host *host, uint16_t bucket, struct node_position *position,
    uint64_t limit, bool *done_out, key_visitor *each, void *ctx)
{
    struct leaderless *leaderless = op_leaderless(host);
    if (leaderless == NULL) return ERR_NOMEM;
    return leaderless_walk(leaderless, bucket, position, limit, done_out, each, ctx);
}

struct prefixed {
    struct bytes prefix;
    uint64_t left;
    key_visitor *each;
    void *ctx;
    bool ended, more;
};

static bool visit_prefixed(void *ctx, struct bytes key, const struct value *value)
{
    struct prefixed *visit = ctx;
    ASSERT(!visit->ended);
    if (bytes_compare(key, visit->prefix) < 0) return true;
    bool matches = bytes_have_prefix(key, visit->prefix);
    visit->more = matches && visit->left == 0;
    visit->ended = !matches || visit->more || !visit->each(visit->ctx, key, value);
    visit->left--;
    return !visit->ended;
}

static enum err page_records(struct op_host *host, uint16_t range, uint16_t bucket,
    struct bytes prefix, struct bytes after, bool keys_only, uint64_t limit, bool *more_out,
    key_visitor *each, void *ctx)
{
    enum { AT_ONCE = 1000 };
    struct prefixed visit = {.prefix = prefix, .left = limit, .each = each, .ctx = ctx};
    bool done = false;
    (void)keys_only; /* only the bytes of a record say whether its key exists */
    if (after.at == NULL ? prefix.size > 0 : bytes_compare(after, prefix) < 0) after = prefix;
    /* the prefix itself may be a key */
    bool from = after.at == prefix.at && prefix.size > 0;
    struct node_position position = {.only_range = range};
    if (after.at != NULL)
        position = node_position_behind(range, bytes_of(after.at, after.size - from));
    while (!done && !visit.ended)
        TRY(walk_records(host, bucket, &position, AT_ONCE, &done, visit_prefixed, &visit));
    *more_out = visit.more;
    return OK;
}

static bool has_caught_up(struct op_host *host, uint16_t range)
{
    struct leaderless *leaderless = op_leaderless(host);
    return leaderless != NULL && leaderless_has_met(leaderless, range);
}

static bool sync_records(
    struct op_host *host, struct node_execution *execution, bool majority, bool *done_out)
{
    ASSERT(execution->ticket == 0);
    if (op_leaderless(host) == NULL) {
        *done_out = execution_fail(execution, ANSWER_FAILED, "out of memory");
        return false;
    }
    if (execution->late ? !majority : execution->again && execution->reruns.has_fetched)
        return true;
    *done_out = execution->late &&
        execution_fail(
            execution, ANSWER_UNAVAILABLE, "no majority of this range's replicas can be reached");
    if (!execution->late)
        execution->awaits = leaderless_gather(op_leaderless(host), execution->range, majority);
    execution->reruns.has_fetched = execution->awaits != 0;
    return false;
}

static const struct mode_store store = {
    .count = count_records, .walk = walk_records, .page = page_records};

static const struct mode_coordinator coordinator = {
    .start = leaderless_command_start,
    .may_join = leaderless_command_joins,
    .has_caught_up = has_caught_up,
    .sync = sync_records,
    .clear = execution_clear,
    .cleared = execution_cleared,
};

const struct mode mode_quorum = {
    .id = BUCKET_QUORUM,
    .features = MODE_LISTING,
    .key_max = KEY_SIZE_MAX,
    .get = staged_get,
    .put = staged_put,
    .remove = staged_delete,
    .put_borrowed = staged_put_argument,
    .store = &store,
    .coordinator = &coordinator,
};

const struct mode mode_gossip = {
    .id = BUCKET_GOSSIP,
    .features = MODE_LISTING | MODE_MERGES,
    .key_max = KEY_SIZE_MAX,
    .get = staged_get,
    .put = staged_put,
    .remove = staged_delete,
    .put_borrowed = staged_put_argument,
    .store = &store,
    .coordinator = &coordinator,
};
