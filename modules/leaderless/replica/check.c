#include "cluster/node/membership/membership.h"
#include "modules/leaderless/replica/internal.h"

/* Invariants of a node's part in data without a leader, between two turns. Nothing is read from the store, as that
 * would change the course of a simulation. */

/* An operation that has its majority has gone on. A read has the record of the newest stamp that it has heard of, and a
 * write stores one with a stamp that this node gave (Attiya, Bar-Noy and Dolev 1995). */
static void check_by_quorum(const struct leaderless *leaderless, const struct operation *operation)
{
    const struct quorum *core = &operation->core;
    if (core->count == 0) return; /* no voter is known yet */
    ASSERT(core->writes == operation->writes);
    ASSERT(core->phase != QUORUM_DONE && !quorum_has_majority(core));
    for (uint32_t i = 0; i < core->count; i++)
        ASSERT(stamp_compare(&core->members[i].stamp, &core->newest) <= 0);
    if (operation->writes && core->phase == QUORUM_ASKS) {
        ASSERT(operation->record.size == 0 && operation->offers == 0);
        return;
    }
    struct stamp stamp = record_newest(buffer_view(&operation->record));
    ASSERT(stamp_compare(&stamp, &core->newest) == 0);
    ASSERT_IF(operation->writes, stamp.node == node_number(leaderless->node));
    ASSERT_IF(operation->writes, stamp.time <= leaderless->stamped_most);
}

/* An operation hears enough, then its change waits for the end of a turn, then it is stored. */
static void check_by_gossip(const struct operation *operation)
{
    bool changes = list_is_linked(&operation->in_changes);
    ASSERT_IF(operation->decided, operation->writes); /* a read has ended then */
    ASSERT_IF(changes, operation->decided && operation->stored_ns == 0);
    ASSERT_IF(operation->stored_ns != 0, operation->decided && !operation->member);
    ASSERT_IF(operation->member, operation->votes);
    ASSERT_IF(operation->removes, operation->needs >= NEEDS_REACHED);
}

static void check_operations(const struct leaderless *leaderless)
{
    uint64_t id = 0;
    size_t count = 0;
    ASSERT(leaderless->operations.count == leaderless->by_age.count);
    LIST_EACH (&leaderless->by_age, struct operation, by_age, operation) {
        if (count++ == CHECK_WALK_MAX) break;
        ASSERT(operation->id > id && operation->id <= leaderless->next_id);
        ASSERT(operation->request->operation == operation && !operation->starting);
        ASSERT_IF(operation->held, operation->core.count == 0 && operation->listeners == NULL);
        id = operation->id;
        if (operation->held || list_is_linked(&operation->in_ended)) continue;
        if (operation->gossips) {
            check_by_gossip(operation);
        } else {
            check_by_quorum(leaderless, operation);
        }
    }
}

/* Each receipt belongs to one transaction: none is given before its record is durable. */
static void check_receipts(const struct leaderless *leaderless)
{
    size_t receipts = 0;
    if (leaderless->written.count > CHECK_WALK_MAX) return;
    for (size_t i = 0; i < leaderless->written.count; i++)
        receipts += RING_AT(&leaderless->written, i)->receipts;
    ASSERT(receipts == leaderless->receipts.count);
}

void leaderless_check(const struct leaderless *leaderless)
{
    const struct renewal *renewal = &leaderless->renewal;
    /* no stamp is given of a time that was promised away (decision 47) */
    ASSERT(leaderless->promised <= leaderless->stamped);
    ASSERT(leaderless->stamped <= leaderless->stamped_most);
    ASSERT_IF(
        renewal->step != RENEWAL_NONE, renewal->noted && renewal->wanted > leaderless->generation);
    check_operations(leaderless);
    check_receipts(leaderless);
    exchanges_check(leaderless);
    /* each exchange has an owner that waits for it, and nobody waits for one that has ended */
    size_t awaited = hints_check(leaderless) + sweeps_check(leaderless) + tend_check(leaderless);
    ASSERT(awaited == leaderless->exchanges.count);
}
