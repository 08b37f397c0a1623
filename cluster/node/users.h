#ifndef CLUSTER_NODE_USERS_H
#define CLUSTER_NODE_USERS_H

#include "cluster/node/node.h"

/* Users as records of range 0, which every member has: in its replica, or in its copy. The node replicates the records
 * and does not decode them. docs/formats/store.md has the bytes. */

enum {
    USERS_MAX = 10000,
    USERS_BYTES_MAX = 8 << 20, /* names and records of all */
    USER_NAME_MAX = 256,
};

/* ---- what this node knows ---- */

/* The cluster's level is not known to be below LEVEL_USERS. A node that has just joined may not have come to the entry
 * that has raised it. */
bool node_may_have_users(const struct node *node);
/* Grows with every change of a user, and is the same number on every node. 0: there has been none. */
uint64_t node_users_version(const struct node *node);
/* For the node's one reader. OK: each() was given, in their order, the changes since the last such result (record NULL:
 * deleted), or, if *all_out, every record. Any other result, each()'s too, has it all given again the next time. */
enum err node_users_take(struct node *node,
    enum err (*each)(void *ctx, struct bytes name, const struct bytes *record), void *ctx,
    bool *all_out) MUST_CHECK;
/* Member `from` (0: the leader of range 0) has this newer version: who gets no entries of range 0 asks for a copy. */
void node_users_want(struct node *node, uint16_t from, uint64_t version);

enum node_users_trust {
    NODE_USERS_CURRENT, /* nobody else can have changed them */
    NODE_USERS_ASKABLE, /* as the next, and others are there who may know better */
    NODE_USERS_LAST_KNOWN, /* as they were at some time when this node was a member; nobody else is in reach */
    NODE_USERS_UNKNOWN, /* it has heard too little, or its log has a change of which it does not know the end */
};
enum node_users_trust node_users_trust(const struct node *node);

/* The other member with the next higher number that is connected and not taken for dead, or has just been heard;
 * 0: there is none. *heard_ns_out: when something last came from it. */
uint16_t node_next_in_reach(const struct node *node, uint16_t after, uint64_t *heard_ns_out);

/* ---- for the leader of range 0 ---- */

/* In the pending view. ERR_NOT_FOUND, ERR_CORRUPT. */
enum err node_user_read(struct node *node, struct bytes name, struct bytes *record_out) MUST_CHECK;
enum err node_users_proposed(struct node *node, uint64_t *version_out) MUST_CHECK;
/* Within a txn; record NULL: deletes. ERR_FULL: beyond USERS_MAX or USERS_BYTES_MAX. ERR_NOMEM, ERR_CORRUPT. */
enum err node_user_write(
    struct node *node, struct bytes name, const struct bytes *record) MUST_CHECK;
/* Tells the replicas at once, and so that their logs say it, that what is applied here is committed. */
void node_users_seal(struct node *node);

#endif
