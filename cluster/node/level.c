#include "cluster/node/backup/whole_values.h"
#include "cluster/node/membership/membership_internal.h"

/* The protocol that the cluster speaks. What an older program would misread (fields of messages, kinds of requests and
 * records, formats) waits until all members speak the protocol that has it, so that nodes can be upgraded one by one,
 * and go back until then.
 *
 * Range 0's leader raises the level in two steps. The leader of another range may know of a new one before its follower
 * does, and what it sends is stored there. So first the goal is recorded, and every member sees to it that its folder
 * says so (node_config.prepare()) and tells that with its announcement; when all have, the level follows. */

enum { LOOK_MS = 100 };

void node_unknown(struct node *node, const struct node_execution *execution, uint32_t kind)
{
    wire_unknown(&node->host, execution->origin, "request", kind);
}

bool level_prepare(struct node *node, uint16_t level)
{
    const struct node_config *config = &node->config;
    /* a goal that is higher was given up: a node has gone back to this program */
    if (level > config->release->highest) level = config->release->highest;
    if (node->membership.prepared >= level) return true;
    if (config->prepare != NULL && !config->prepare(config->ctx, level)) return false;
    node->membership.prepared = level;
    if (level >= LEVEL_COMPRESSION) engine_raise_format(node->host.engine);
    if (level >= LEVEL_RUNS) engine_allow_runs(node->host.engine);
    if (level >= LEVEL_MARKERS) engine_allow_markers(node->host.engine);
    node->membership.announce_ns = 0; /* it is said at once */
    return true;
}

/* Call before the cluster version may rise. */
static void note_unmarked_readers(struct node *node)
{
    uint16_t level = node->membership.table.level;
    if (level >= LEVEL_PROGRAMS && level < LEVEL_KEY_PATCHES)
        node->unmarked_lsn = node->host.log.durable + 1;
}

enum err level_open(struct node *node, char *detail, size_t detail_size)
{
    const struct members *table = &node->membership.table;
    struct release program = *node->config.release;
    char why[MEMBERS_DETAIL_MAX];
    node->membership.prepared = RELEASE_FIRST;
    note_unmarked_readers(node);
    program.lowest = RELEASE_FIRST; /* the level may have risen since */
    if (!members_understand(table, &program, why))
        return err_explain(ERR_UNSUPPORTED, detail, detail_size, "%s", why);
    if (level_prepare(node, table->goal > node->config.level ? table->goal : node->config.level))
        return OK;
    return err_explain(
        ERR_IO, detail, detail_size, "the identity file in the data directory cannot be written");
}

/* Whoever is alone need not wait for anybody, nor for itself to say so. */
static void raise_alone(struct node *node)
{
    struct members_decision decision = {.accepted = true,
        .level_changed = true,
        .level = node->config.release->highest,
        .goal = node->config.release->highest};
    if (!level_prepare(node, decision.goal)) return;
    /* the WAL gets the marks for older readers first, so that no restart finds the new level without them */
    if (node->unmarked_lsn != 0 && decision.goal >= LEVEL_KEY_PATCHES)
        node_mark_all_keys(node, true);
    (void)membership_propose(node, &decision);
}

static void raise(struct node *node)
{
    uint16_t numbers[MEMBERS_MAX];
    struct members_decision decision;
    if (node->membership.alone) {
        raise_alone(node);
    } else if (members_decide_level(&node->membership.table, node->config.release,
                   membership_alive(node, numbers), &decision)) {
        (void)membership_propose(node, &decision);
    }
}

void level_tick(struct node *node)
{
    struct node_membership *membership = &node->membership;
    const struct members *table = &membership->table;
    /* whoever is alone does it at its start, before anybody is served */
    bool soon = node->host.now_ns - membership->level_ns < (uint64_t)LOOK_MS * 1000000;
    if (soon && !membership->alone) return;
    membership->level_ns = node->host.now_ns;
    note_unmarked_readers(node);
    if (table->level != membership->told_level && table->level > RELEASE_FIRST)
        log_info("cluster protocol version in use", "protocol=%u", table->level);
    membership->told_level = table->level;
    (void)level_prepare(node, table->goal);
    bool lower = table->count > 0 && table->level < node->config.release->highest;
    if (lower && node_serves(node, META_RANGE)) raise(node);
}
