#include <stdio.h>

#include "base/array.h"
#include "base/text.h"
#include "cluster/map/members.h"

/* Which protocol the cluster speaks: docs/decisions/0049-the-cluster-has-a-level.md. */

static uint16_t at_least_first(uint16_t protocol)
{
    return protocol < RELEASE_FIRST ? RELEASE_FIRST : protocol;
}

/* What holds for all present members. */
struct common {
    uint16_t highest; /* protocol that they speak */
    uint16_t prepared; /* level that their folders may have; without those who never started */
    bool there; /* whoever is away may come back with an older program, and must not be shut out */
};

static struct common common_of(const struct members *members, struct members_alive alive)
{
    struct common common = {.highest = UINT16_MAX, .prepared = UINT16_MAX, .there = true};
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *member = &members->at[i];
        uint16_t highest = at_least_first(member->program.highest);
        bool is_alive = array_has_u16(alive.numbers, alive.count, member->number);
        /* the program of a failed join would keep the level below the one that drops it */
        if (member->state == MEMBER_REMOVED || (!member->joined && !is_alive)) continue;
        if (highest < common.highest) common.highest = highest;
        if (!member->joined) continue;
        if (member->prepared < common.prepared) common.prepared = member->prepared;
        common.there = common.there && is_alive;
    }
    return common;
}

bool members_decide_level(const struct members *members, const struct release *own,
    struct members_alive alive, struct members_decision *decision_out)
{
    struct common common = common_of(members, alive);
    uint16_t level = members->level, goal = members->goal;
    if (common.highest > own->highest) common.highest = own->highest;
    if (common.there && common.highest > goal) goal = common.highest;
    if (common.highest >= goal && common.prepared >= goal) level = goal;
    bool changed = level != members->level || goal != members->goal;
    *decision_out = (struct members_decision){
        .accepted = changed, .level_changed = changed, .level = level, .goal = goal};
    return changed;
}

bool members_understand(
    const struct members *members, const struct release *program, char detail[MEMBERS_DETAIL_MAX])
{
    char runs[RELEASE_VERSION_MAX + 16] = "an older version";
    if (program->version[0] != '\0') snprintf(runs, sizeof runs, "version %s", program->version);
    if (at_least_first(program->highest) < members->level) {
        return text_refuse(detail, MEMBERS_DETAIL_MAX,
            "this node runs %s, and the cluster has been upgraded to version %s: install that or a "
            "newer one on this node",
            runs, members->needs);
    }
    if (program->lowest <= members->level) return true;
    return text_refuse(detail, MEMBERS_DETAIL_MAX,
        "this node runs %s, which no longer works with the cluster's version %s: install a version "
        "in between on all nodes first",
        runs, members->level > RELEASE_FIRST ? members->needs : release_with(RELEASE_FIRST));
}
