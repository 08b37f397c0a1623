#include <stdlib.h>

#include "cluster/node/membership/membership.h"
#include "modules/leaderless/replica/internal.h"

/* While the voters of a range change, old and new ones decide together, and the range's leader sees to it that a
 * majority of the new ones gets all that a majority of the old ones knew when the change began. Only then the old ones
 * may go: what was written before is with a majority of them, and perhaps with nobody else (Lynch and Shvartsman 2002).
 *
 * First this node exchanges its records with a majority of the old voters, then it has them all; and then with a
 * majority of the new ones. Each must have applied the change: from then on it answers nobody who goes by the old
 * voters alone. */

/* A member without a vote. It may have records as a former replica, or from its own clients. */
struct outsider {
    uint16_t node;
    bool heard;
    struct exchange *exchange; /* NULL: none is under way */
};

struct sweep {
    struct list_link link;
    struct leaderless *leaderless;
    uint16_t range;
    bool fetches; /* only what the voters have, */
    uint64_t awaits; /* for whoever awaits this, or for the backup with this id */
    bool backup;
    bool any; /* it takes what it gets, if there is no majority */
    struct quorum_config voters;
    bool gives; /* it has all, and brings it to the new voters */
    bool has_failed; /* an exchange of that step, later than PATIENCE_MS */
    bool done;
    uint64_t began_ns;
    uint64_t wanted_ns; /* when the range's leader last asked, by node_running_ns() */
    struct quorum quorum; /* of this step; a member is heard when its exchange is complete */
    struct exchange *exchanges[2 * QUORUM_VOTERS_MAX]; /* by member; NULL: none is under way */
    bool everywhere; /* it also fetches from these: */
    ARRAY(struct outsider) outsiders;
    uint16_t joined; /* node_joined() when they were listed; 0: the list is incomplete */
};

enum { FORGOTTEN_MS = 3000, PATIENCE_MS = 3000, SOON_MS = 250 };

/* NULL: no memory. */
static struct sweep *sweep_new(struct leaderless *leaderless, uint16_t range)
{
    struct sweep *sweep = calloc(1, sizeof *sweep);
    if (sweep == NULL) return NULL;
    sweep->leaderless = leaderless;
    sweep->range = range;
    sweep->began_ns = leaderless->now_ns;
    sweep->wanted_ns = node_running_ns(leaderless->node);
    list_prepend(&leaderless->sweeps, &sweep->link);
    return sweep;
}

static void stop(struct sweep *sweep)
{
    for (uint32_t i = 0; i < sweep->quorum.count; i++) {
        if (sweep->exchanges[i] != NULL) exchange_cancel(sweep->exchanges[i]);
        sweep->exchanges[i] = NULL;
    }
    for (size_t i = 0; i < sweep->outsiders.count; i++) {
        struct outsider *outsider = &sweep->outsiders.at[i];
        if (outsider->exchange != NULL) exchange_cancel(outsider->exchange);
        outsider->exchange = NULL;
    }
}

static void sweep_free(struct sweep *sweep)
{
    stop(sweep);
    list_remove(&sweep->link);
    free(sweep->outsiders.at);
    free(sweep);
}

/* Begins a step. What was written before voters began to change may be with a majority of the old ones alone: so a
 * sweep that fetches needs both majorities, and another one first that of the old voters, then that of the new. */
static void begin_step(struct sweep *sweep)
{
    ASSERT(!sweep->done && !(sweep->fetches && sweep->gives));
    struct quorum_config config = sweep->voters;
    if (!sweep->fetches && !sweep->gives) {
        memcpy(config.voters, config.before, sizeof config.voters);
        config.count = config.before_count;
    }
    if (!sweep->fetches) config.before_count = 0;
    stop(sweep);
    quorum_begin(&sweep->quorum, &config, false);
    quorum_set_heard(&sweep->quorum, node_number(sweep->leaderless->node), true);
}

static void list_outsiders(struct sweep *sweep)
{
    const struct node *node = sweep->leaderless->node;
    uint32_t count = node_members(node, NULL, 0);
    struct node_member *members = count == 0 ? NULL : calloc(count, sizeof *members);
    sweep->outsiders.count = sweep->joined = 0;
    if (members != NULL && ARRAY_ROOM(&sweep->outsiders, count)) {
        if (node_members(node, members, count) == count) sweep->joined = node_joined(node);
        for (uint32_t i = 0; i < count; i++) {
            uint16_t number = members[i].number;
            if (number == node_number(node) || quorum_awaits(&sweep->quorum, number)) continue;
            sweep->outsiders.at[sweep->outsiders.count++] = (struct outsider){.node = number};
        }
    }
    free(members);
}

static void begin(struct sweep *sweep, const struct quorum_config *voters)
{
    ASSERT(sweep->fetches || voters->before_count > 0);
    sweep->voters = *voters;
    sweep->gives = sweep->has_failed = sweep->done = false;
    begin_step(sweep);
    if (sweep->everywhere) list_outsiders(sweep);
}

/* Counts the members whose exchange is not complete: all of them, or only those that can be reached. */
static uint32_t count_unheard(const struct sweep *sweep, bool all)
{
    const struct node *node = sweep->leaderless->node;
    uint32_t count = 0;
    for (uint32_t i = 0; i < sweep->quorum.count; i++) {
        const struct quorum_member *at = &sweep->quorum.members[i];
        count += !at->heard && (all || node_reaches(node, at->node));
    }
    for (size_t i = 0; i < sweep->outsiders.count; i++) {
        const struct outsider *at = &sweep->outsiders.at[i];
        count += !at->heard && (all || node_reaches(node, at->node));
    }
    return count;
}

/* A backup has what a single replica knows of buckets of mode gossip, too, unless that one does not answer. */
static bool has_enough(struct sweep *sweep)
{
    uint32_t lacks = count_unheard(sweep, false);
    uint64_t passed_ms = (sweep->leaderless->now_ns - sweep->began_ns) / 1000000;
    if (sweep->any) return lacks == 0 || passed_ms > SOON_MS;
    /* the voters that stay are often a majority, and a new one would be left empty */
    if (sweep->gives && lacks > 0 && !sweep->has_failed &&
        leaderless_is_used(sweep->leaderless->node))
        return false;
    return quorum_has_majority(&sweep->quorum) &&
        (!sweep->backup || lacks == 0 || passed_ms > PATIENCE_MS);
}

static void look_at(struct sweep *sweep)
{
    if (sweep->done || !has_enough(sweep)) return;
    if (sweep->gives || sweep->fetches) {
        stop(sweep);
        sweep->done = true;
        if (sweep->fetches) node_wake(sweep->leaderless->node, sweep->awaits);
        return;
    }
    sweep->began_ns = sweep->leaderless->now_ns;
    sweep->gives = true;
    begin_step(sweep);
}

static void on_exchanged(void *ctx, uint16_t member, bool complete)
{
    struct sweep *sweep = ctx;
    ASSERT(!sweep->done && quorum_awaits(&sweep->quorum, member));
    for (uint32_t i = 0; i < sweep->quorum.count; i++) {
        /* if it failed, the next turn begins another */
        if (sweep->quorum.members[i].node == member) sweep->exchanges[i] = NULL;
    }
    uint64_t passed_ms = (sweep->leaderless->now_ns - sweep->began_ns) / 1000000;
    sweep->has_failed |= sweep->gives && !complete && passed_ms > PATIENCE_MS;
    quorum_set_heard(&sweep->quorum, member, complete);
    look_at(sweep);
}

static void on_outsider_exchanged(void *ctx, uint16_t member, bool complete)
{
    struct outsider *outsider = ctx;
    ASSERT(outsider->node == member);
    outsider->exchange = NULL;
    outsider->heard = complete;
}

/* The voters come first. They give this replica the range's floor, which keeps deleted keys from coming back. */
static void ask_outsiders(struct sweep *sweep)
{
    struct leaderless *leaderless = sweep->leaderless;
    if (sweep->done || !quorum_has_majority(&sweep->quorum)) return;
    for (size_t i = 0; i < sweep->outsiders.count; i++) {
        struct outsider *at = &sweep->outsiders.at[i];
        if (!at->heard && at->exchange == NULL && node_reaches(leaderless->node, at->node))
            at->exchange = exchange_start(leaderless, sweep->range, at->node, EXCHANGE_TAKES, 0, 0,
                on_outsider_exchanged, at);
    }
}

/* Returns the range's sweep for this backup or, with NULL, for its change of voters; NULL: there is none. */
static struct sweep *find(
    const struct leaderless *leaderless, uint16_t range, const uint64_t *backup)
{
    LIST_EACH (&leaderless->sweeps, struct sweep, link, sweep) {
        bool serves = backup == NULL ? !sweep->fetches : sweep->backup && sweep->awaits == *backup;
        if (serves && sweep->range == range) return sweep;
    }
    return NULL;
}

bool leaderless_settled(struct leaderless *leaderless, uint16_t range)
{
    struct quorum_config voters;
    if (range == 0) return true; /* the system's range has no such keys */
    /* this node leads by a configuration that it has not applied yet */
    if (!applied_config(leaderless, range, &voters) || voters.before_count == 0) return false;
    struct sweep *sweep = find(leaderless, range, NULL);
    if (sweep == NULL) sweep = sweep_new(leaderless, range);
    if (sweep == NULL) return false;
    sweep->wanted_ns = node_running_ns(leaderless->node);
    if (sweep->voters.index != voters.index) begin(sweep, &voters);
    return sweep->done;
}

uint64_t leaderless_gather(struct leaderless *leaderless, uint16_t range, bool majority)
{
    struct quorum_config voters;
    struct sweep *sweep = sweep_new(leaderless, range);
    if (sweep == NULL) return 0;
    sweep->fetches = true;
    sweep->any = !majority;
    sweep->awaits = ++leaderless->next_id;
    /* without a vote it knows nobody: who awaits this is told that it is late */
    if (applied_config(leaderless, range, &voters)) begin(sweep, &voters);
    return sweep->awaits;
}

/* Begins or continues the sweep with this id. Returns it once it is done, else NULL. */
static const struct sweep *gather(
    struct leaderless *leaderless, uint16_t range, uint64_t id, bool everywhere)
{
    struct quorum_config voters;
    struct sweep *sweep = find(leaderless, range, &id);
    if (sweep == NULL) {
        sweep = sweep_new(leaderless, range);
        if (sweep == NULL) return NULL;
        sweep->awaits = id;
        sweep->fetches = sweep->backup = true;
        sweep->everywhere = everywhere;
    }
    if (!sweep->done && applied_config(leaderless, range, &voters) &&
        (sweep->voters.count == 0 || voters.index != sweep->voters.index))
        begin(sweep, &voters);
    sweep->wanted_ns = node_running_ns(leaderless->node);
    /* a majority with this replica may lack what it has lost itself */
    return sweep->done && !doubt_is(leaderless, range) && generation_is_present(leaderless) ? sweep
                                                                                            : NULL;
}

bool leaderless_gathered(struct leaderless *leaderless, uint16_t range, uint64_t backup)
{
    if (!leaderless_is_used(leaderless->node)) return true;
    return gather(leaderless, range, backup, false) != NULL;
}

bool leaderless_gathered_everywhere(
    struct leaderless *leaderless, uint16_t range, uint64_t id, bool *all_out)
{
    const struct sweep *sweep = gather(leaderless, range, id, true);
    if (sweep == NULL) return false;
    *all_out = count_unheard(sweep, true) == 0 && sweep->joined != 0 &&
        sweep->joined >= leaderless->joined;
    return true;
}

void sweeps_turn(struct leaderless *leaderless)
{
    LIST_EACH (&leaderless->sweeps, struct sweep, link, sweep) {
        bool over = sweep->done && sweep->fetches && !sweep->backup;
        uint64_t unwanted_ns = node_running_ns(leaderless->node) - sweep->wanted_ns;
        if (over || unwanted_ns > FORGOTTEN_MS * UINT64_C(1000000)) {
            sweep_free(sweep);
            continue;
        }
        look_at(sweep);
        ask_outsiders(sweep);
        for (uint32_t i = 0; i < sweep->quorum.count && !sweep->done; i++) {
            const struct quorum_member *member = &sweep->quorum.members[i];
            if (!member->heard && sweep->exchanges[i] == NULL)
                sweep->exchanges[i] = exchange_start(leaderless, sweep->range, member->node,
                    EXCHANGE_BOTH, 0, sweep->voters.index, on_exchanged, sweep);
        }
    }
}

void sweeps_free(struct leaderless *leaderless)
{
    LIST_EACH (&leaderless->sweeps, struct sweep, link, sweep)
        sweep_free(sweep);
}

size_t sweeps_check(const struct leaderless *leaderless)
{
    size_t exchanges = 0;
    LIST_EACH (&leaderless->sweeps, struct sweep, link, sweep) {
        const struct quorum *quorum = &sweep->quorum;
        ASSERT(quorum->config.index == sweep->voters.index);
        ASSERT_IF(sweep->done && !sweep->any, quorum_has_majority(quorum));
        /* the old voters may go only when the new ones have what they had */
        for (uint8_t i = 0; sweep->done && i < sweep->voters.count; i++)
            ASSERT(quorum_votes(&quorum->config, sweep->voters.voters[i]));
        for (uint32_t i = 0; i < quorum->count; i++) {
            ASSERT_IF(sweep->exchanges[i] != NULL, !sweep->done && !quorum->members[i].heard);
            exchanges += sweep->exchanges[i] != NULL;
        }
        for (size_t i = 0; i < sweep->outsiders.count; i++)
            exchanges += sweep->outsiders.at[i].exchange != NULL;
    }
    return exchanges;
}
