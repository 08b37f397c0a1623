#ifndef CLUSTER_NODE_MEMBERSHIP_USERS_H
#define CLUSTER_NODE_MEMBERSHIP_USERS_H

#include "cluster/node/node.h"

/* Users as records of range 0, which every member has: in its replica, or in its copy. The node replicates the records
 * and does not decode them. docs/formats/store.md has the bytes. */

enum {
    USERS_MAX = 10000,
    USERS_BYTES_MAX = 8 << 20, /* names and records of all users */
    USER_NAME_MAX = 256,
};

/* ---- what this node knows ---- */

/* Returns false only if the cluster version is known to be below LEVEL_USERS. A node that has just joined may not have
 * applied the entry that raised it. */
bool node_may_have_users(const struct node *node);
/* Returns a version that grows with every change of a user, and has the same meaning on every node. 0: no change
 * yet. */
uint64_t node_users_version(const struct node *node);
/* For the node's only reader of users. Calls each() for the changes since the last OK, in order (record NULL: deleted),
 * or for every record if *all_out is set. After any other result, also from each(), the next call delivers all
 * again. */
enum err node_users_take(struct node *node,
    enum err (*each)(void *ctx, struct bytes name, const struct bytes *record), void *ctx,
    bool *all_out) MUST_CHECK;
/* Notes that member `from` (0: the leader of range 0) has this newer version. A node without a replica of range 0 then
 * requests a copy. */
void node_users_want(struct node *node, uint16_t from, uint64_t version);

enum node_users_trust {
    NODE_USERS_CURRENT, /* no other node can have changed the users */
    NODE_USERS_ASKABLE, /* like the next, but a reachable member may have newer ones */
    NODE_USERS_LAST_KNOWN, /* valid at some time while this node was a member; no peer is reachable */
    NODE_USERS_UNKNOWN, /* the node knows too little, or its log has a change whose outcome is unknown */
};
enum node_users_trust node_users_trust(const struct node *node);

/* Returns the next peer with a number above `after` that is connected and not considered dead, or was just heard from;
 * 0: there is none. *heard_ns_out is the time of its last message. */
uint16_t node_next_in_reach(const struct node *node, uint16_t after, uint64_t *heard_ns_out);

/* ---- for the leader of range 0 ---- */

/* Reads from the pending view. ERR_NOT_FOUND, ERR_CORRUPT. */
enum err node_user_read(struct node *node, struct bytes name, struct bytes *record_out) MUST_CHECK;
enum err node_users_proposed(struct node *node, uint64_t *version_out) MUST_CHECK;
/* Within a txn; record NULL: deletes. ERR_FULL: beyond USERS_MAX or USERS_BYTES_MAX. ERR_NOMEM, ERR_CORRUPT. */
enum err node_user_write(
    struct node *node, struct bytes name, const struct bytes *record) MUST_CHECK;
/* Proposes an entry without effects if needed, so that the replicas' logs show at once that what is applied here is
 * committed. */
void node_users_seal(struct node *node);

#endif
