#include <stdlib.h>

#include "base/units.h"
#include "cluster/node/membership/membership_internal.h"

/* Which nodes shall hold which range is a record of range 0, beside the table of members. Its leader writes the next
 * one in the same entry as the change that asks for it, so nobody ever sees one without the other. */

enum { STOCK_MS = 10000 };

bool placement_applied(struct node *node, struct bytes key, const struct bytes *value)
{
    if (!bytes_equal(key, bytes_of_text(META_PLACEMENT_KEY))) return false;
    enum err err = value == NULL
        ? ERR_NOT_FOUND
        : place_decode(*value, node->config.ranges, node->membership.placement);
    node->membership.placed = node->membership.placed || err == OK;
    if (err != OK)
        log_warn("the record of which nodes hold which ranges cannot be read; check that all nodes "
                 "run the same version, and check the disk",
            "error=%s", err_name(err));
    return true;
}

uint16_t node_preferred_leader(const struct node *node, uint16_t range)
{
    return node->membership.placement[range].leader;
}

bool node_share_zone(const struct node *node, uint16_t a, uint16_t b)
{
    const struct member *first = members_by_number(&node->membership.table, a);
    const struct member *second = members_by_number(&node->membership.table, b);
    return first != NULL && second != NULL && strcmp(first->zone, second->zone) == 0;
}

uint64_t node_placement_version(const struct node *node)
{
    return node->membership.epoch;
}

/* Where the copies are, for a cluster that has no placement yet: it was founded just now, or by an older version.
 * False: that is not known of every range. */
static bool take_stock(struct node *node, struct place_range *out)
{
    bool known = true;
    for (uint32_t id = 0; id <= node->config.ranges; id++) {
        struct node_range range;
        node_range_status(node, (uint16_t)id, &range);
        known = known && range.leader != 0;
        out[id].leader = range.leader;
        for (uint32_t i = 0; i < range.replica_count; i++) {
            if (range.replicas[i].voter && out[id].count < PLACE_REPLICAS_MAX)
                out[id].nodes[out[id].count++] = range.replicas[i].number;
        }
    }
    return known;
}

static bool has_copies(const struct node *node, uint16_t number)
{
    for (uint32_t id = 0; id <= node->config.ranges; id++) {
        if (place_has(&node->membership.placement[id], number)) return true;
    }
    return false;
}

/* A member that others have replaced already keeps no place for its successor. */
static uint32_t without_idle(const struct node *node, const struct members *table,
    struct place_node places[MEMBERS_MAX], uint32_t count)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct member *member = members_by_number(table, places[i].number);
        if (member->state != MEMBER_LEAVING || has_copies(node, member->number))
            places[kept++] = places[i];
    }
    return kept;
}

/* Fills `ranges`, which is zeroed, with the placement that the next one starts from. False: it is not known yet. */
static bool present_placement(struct node *node, struct place_range *ranges)
{
    struct node_membership *membership = &node->membership;
    if (membership->placed) {
        memcpy(ranges, membership->placement, (node->config.ranges + 1) * sizeof *ranges);
        return true;
    }
    if (membership->stock_ns == 0) membership->stock_ns = node->host.now_ns;
    /* a range without a majority must not hold up the others for ever */
    bool patient = node->host.now_ns - membership->stock_ns < STOCK_MS * MILLISECOND;
    return take_stock(node, ranges) || !patient;
}

/* Returns the placement for `table`, which the caller frees. NULL: no memory, or no range may be placed yet. */
static struct place_range *next_placement(struct node *node, const struct members *table)
{
    struct place_range *ranges = calloc(node->config.ranges + 1, sizeof *ranges);
    struct place_work *work = malloc(place_work_size());
    if (ranges == NULL || work == NULL || !present_placement(node, ranges)) {
        free(ranges);
        free(work);
        return NULL;
    }
    struct place_node places[MEMBERS_MAX];
    uint32_t count = without_idle(node, table, places, members_places(table, places));
    place_change(ranges, places, count, node->config.ranges, table->replicas, work);
    free(work);
    uint16_t wholes[NODE_BUCKETS_MAX];
    place_wholes(ranges, node->config.ranges, wholes, together_ranges(node, wholes));
    return ranges;
}

/* Into the open transaction. */
static bool put(struct node *node, const struct place_range *ranges)
{
    size_t most = place_encoded_max(node->config.ranges);
    uint8_t *bytes = malloc(most);
    if (bytes == NULL) return false;
    struct value record = {
        .bytes = bytes_of(bytes, place_encode(ranges, node->config.ranges, bytes))};
    bool done =
        node_put_value(node, META_RANGE, MEMBER_BUCKET, bytes_of_text(META_PLACEMENT_KEY), &record);
    free(bytes);
    return done;
}

static bool asks_for_another(const struct members *before, const struct members *after)
{
    struct place_node old_places[MEMBERS_MAX], new_places[MEMBERS_MAX];
    uint32_t old_count = members_places(before, old_places);
    uint32_t new_count = members_places(after, new_places);
    return before->replicas != after->replicas || old_count != new_count ||
        memcmp(old_places, new_places, new_count * sizeof *new_places) != 0;
}

bool placement_follow(struct node *node, const struct members_decision *decision)
{
    struct members after;
    members_after(&node->membership.table, decision, &after);
    if (!asks_for_another(&node->membership.table, &after)) return true;
    if (!node->membership.placed && members_present(&after) <= 1)
        return true; /* nothing to place */
    struct place_range *ranges = next_placement(node, &after);
    if (ranges == NULL) return true; /* placement_tend() comes back to it */
    bool done = put(node, ranges);
    free(ranges);
    return done;
}

bool placement_tend(struct node *node)
{
    const struct members *table = &node->membership.table;
    const struct group *meta = node->host.groups[META_RANGE];
    bool placed = node->membership.placed;
    if (placed && node->membership.tended_epoch == table->epoch) return false;
    if (!placed && members_present(table) <= 1) return false;
    size_t size = place_encoded_max(node->config.ranges);
    if (meta->raft.last != meta->applied || node_admit(node, size) != OK) return false;
    struct place_range *ranges = next_placement(node, table);
    if (ranges == NULL) return false;
    size_t bytes = (node->config.ranges + 1) * sizeof *ranges;
    bool fits = placed && memcmp(ranges, node->membership.placement, bytes) == 0;
    ticket_t ticket = 0;
    if (!fits) {
        node_txn_begin(node);
        ticket = node_txn_end(node, put(node, ranges));
    }
    if (fits || ticket != 0) node->membership.tended_epoch = table->epoch;
    free(ranges);
    return ticket != 0;
}
