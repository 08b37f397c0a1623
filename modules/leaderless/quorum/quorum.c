#include "modules/leaderless/quorum/quorum.h"

#include <stddef.h>

#include "base/array.h"
#include "base/check.h"

bool quorum_votes(const struct quorum_config *config, uint16_t node)
{
    return array_has_u16(config->voters, config->count, node);
}

static struct quorum_member *member_of(const struct quorum *quorum, uint16_t node)
{
    for (uint32_t i = 0; i < quorum->count; i++) {
        if (quorum->members[i].node == node) return (struct quorum_member *)&quorum->members[i];
    }
    return NULL;
}

/* Counts those of `nodes` that were heard; with a stamp, only those that have said this one. */
static bool majority_in(
    const struct quorum *quorum, const uint16_t *nodes, uint8_t count, const struct stamp *stamp)
{
    uint32_t yes = 0;
    for (uint8_t i = 0; i < count; i++) {
        const struct quorum_member *member = member_of(quorum, nodes[i]);
        yes += member->heard && (stamp == NULL || stamp_compare(&member->stamp, stamp) == 0);
    }
    return yes > count / 2u;
}

static bool majority(const struct quorum *quorum, const struct stamp *stamp)
{
    const struct quorum_config *config = &quorum->config;
    if (!majority_in(quorum, config->voters, config->count, stamp)) return false;
    return config->before_count == 0 ||
        majority_in(quorum, config->before, config->before_count, stamp);
}

bool quorum_has_majority(const struct quorum *quorum)
{
    return majority(quorum, NULL);
}

void quorum_begin(struct quorum *quorum, const struct quorum_config *config, bool writes)
{
    ASSERT(config->count > 0);
    ASSERT(config->count <= QUORUM_VOTERS_MAX && config->before_count <= QUORUM_VOTERS_MAX);
    *quorum = (struct quorum){.config = *config, .writes = writes};
    for (int i = 0; i < config->count + config->before_count; i++) {
        uint16_t node = quorum_node(config, i);
        if (member_of(quorum, node) == NULL) quorum->members[quorum->count++].node = node;
    }
}

bool quorum_on_stamp(struct quorum *quorum, uint16_t node, const struct stamp *stamp)
{
    struct quorum_member *member = member_of(quorum, node);
    if (quorum->phase != QUORUM_ASKS || member == NULL || member->heard) return false;
    member->heard = true;
    member->stamp = *stamp;
    if (stamp_compare(stamp, &quorum->newest) > 0) quorum->newest = *stamp;
    if (!quorum_has_majority(quorum)) return false;
    /* else a later read could still miss what this one has shown (Attiya and others, section 3) */
    bool enough = !quorum->writes && majority(quorum, &quorum->newest);
    if (enough) quorum->phase = QUORUM_DONE;
    return true;
}

void quorum_store(struct quorum *quorum, const struct stamp *stamp)
{
    ASSERT(quorum->phase == QUORUM_ASKS);
    ASSERT(stamp_compare(stamp, &quorum->newest) >= quorum->writes);
    quorum->phase = QUORUM_STORES;
    quorum->newest = *stamp;
    for (uint32_t i = 0; i < quorum->count; i++)
        quorum->members[i].heard = false;
}

bool quorum_on_stored(struct quorum *quorum, uint16_t node)
{
    struct quorum_member *member = member_of(quorum, node);
    if (quorum->phase != QUORUM_STORES || member == NULL) return false;
    member->heard = true;
    if (!quorum_has_majority(quorum)) return false;
    quorum->phase = QUORUM_DONE;
    return true;
}

void quorum_set_heard(struct quorum *quorum, uint16_t node, bool heard)
{
    struct quorum_member *member = member_of(quorum, node);
    if (member != NULL) member->heard = heard;
}

void quorum_reconfigure(struct quorum *quorum, const struct quorum_config *config)
{
    ASSERT(quorum->phase != QUORUM_DONE && config->index > quorum->config.index);
    struct quorum before = *quorum;
    quorum_begin(quorum, config, before.writes);
    quorum->phase = before.phase;
    quorum->newest = before.newest;
}

bool quorum_awaits(const struct quorum *quorum, uint16_t node)
{
    const struct quorum_member *member = member_of(quorum, node);
    return member != NULL && !member->heard;
}
