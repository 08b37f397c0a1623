#ifndef CLUSTER_NODE_PLACEMENT_SURVEY_H
#define CLUSTER_NODE_PLACEMENT_SURVEY_H

#include "cluster/node/membership/membership.h"
#include "cluster/node/node.h"

/* What a node currently knows of members and ranges, for health reports. These are hints: correctness never depends on
 * them. */

struct survey_member {
    uint16_t number;
    const char *name; /* valid until the node's next turn */
    enum node_state state;
    bool answers; /* it is this node, or is connected and was heard from recently */
    bool leaving; /* it is being removed, or has been replaced */
    bool given_up; /* it has been dead for so long that its replicas move to others */
    struct node_load load;
};
/* Returns how many members there are, this node always among them; fills at most `max`, by number. */
uint32_t survey_members(const struct node *node, struct survey_member *out, uint32_t max);

struct survey_range {
    struct node_range
        status; /* `leader`: where RPCs are sent; `changing`: as the leader reports it */
    uint64_t age_ms; /* age of what `status` says of other replicas; 0: this node leads */
    /* At that time, the leader's first entry that awaits a majority; 0: none. */
    uint64_t uncommitted;
    bool served; /* false: there is no leader, or this node leads but does not serve yet */
    const uint16_t
        *placed; /* the members that shall have a replica; valid until the node's next turn */
    uint32_t placed_count;
    bool current; /* the local replica has all that was committed one leader's report ago */
    bool counted; /* the leader has recently reported `keys` */
    uint64_t keys;
};
void survey_range(const struct node *node, uint16_t range, struct survey_range *out);

/* Sets the key count of the local replica. For the next few seconds this node reports it if it leads the range. */
void survey_set_keys(struct node *node, uint16_t range, uint64_t keys);

/* Returns how long the oldest pending write of this node's WAL has waited for the disk. */
uint64_t survey_stalled_ms(const struct node *node);

#endif
