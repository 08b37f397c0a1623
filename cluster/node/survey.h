#ifndef CLUSTER_NODE_SURVEY_H
#define CLUSTER_NODE_SURVEY_H

#include "cluster/node/membership.h"
#include "cluster/node/node.h"

/* What a node knows of members and ranges right now, for those who judge the cluster's health. Hints: nothing that must
 * be right depends on them. */

struct survey_member {
    uint16_t number;
    const char *name; /* lives until the node's next turn */
    enum node_state state;
    bool answers; /* this node is connected to it and has heard of it lately, or is it */
    bool leaving; /* it is being removed, or another has taken its place */
    bool given_up; /* it was dead for so long that others get its copies */
    struct node_load load;
};
/* Returns how many members there are, this node always among them; fills at most `max`, by number. */
uint32_t survey_members(const struct node *node, struct survey_member *out, uint32_t max);

struct survey_range {
    struct node_range
        status; /* `leader`: whom requests are sent to; `changing`: as its leader says */
    uint64_t age_ms; /* of what `status` says of other replicas; 0: this node leads */
    uint64_t uncommitted; /* as of then, the leader's first entry that awaits a majority; 0: none */
    bool served; /* false: nobody leads, or this node does and evaluates nothing yet */
    const uint16_t
        *placed; /* the members that shall have a copy; lives until the node's next turn */
    uint32_t placed_count;
    bool current; /* the copy here has all that was committed a report of its leader ago */
    bool counted; /* its leader has said lately how many keys it has: */
    uint64_t keys;
};
void survey_range(const struct node *node, uint16_t range, struct survey_range *out);

/* The keys of this node's copy of a range, for its reports of the next seconds, should it lead. */
void survey_set_keys(struct node *node, uint16_t range, uint64_t keys);

/* For how long the oldest write of this node's log has waited for the disk. */
uint64_t survey_stalled_ms(const struct node *node);

#endif
