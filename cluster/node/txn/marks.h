#ifndef CLUSTER_NODE_TXN_MARKS_H
#define CLUSTER_NODE_TXN_MARKS_H

#include "cluster/node/txn/txn.h"

/* A transaction *marks* each key that it writes in a bucket with search indexes, whoever writes it. It cannot commit
 * until the indexes have taken all marks, or are flagged as stale. So no write can bypass an index. */

struct key_mark {
    uint16_t bucket;
    bool only_expiry; /* nothing else of the key has changed */
    struct bytes key; /* valid until the next write of a client's key */
};

bool node_txn_has_marks(const struct node *node);
/* Returns the oldest mark, which must exist. node_txn_take_mark() removes it; a rollback brings it back. */
struct key_mark node_txn_first_mark(const struct node *node);
void node_txn_take_mark(struct node *node);
/* Removes all marks: for a transaction that copies keys and the records of their indexes alike. */
void node_txn_drop_marks(struct node *node);
/* Says that the last write has changed only the expiry of this key. */
void node_txn_mark_only_expiry(struct node *node, struct bytes key);
/* Flags the indexes of a gathered bucket as stale, so that they are rebuilt. False: no space. */
bool node_txn_flag_stale(struct node *node, uint16_t bucket);
/* Returns whether the open transaction has written a catalog of indexes. False if none is open. */
bool node_txn_has_written_catalog(const struct node *node);
/* Returns a number that changes whenever a bucket that this node leads may have got a catalog, or the flag `stale`. */
uint64_t node_catalog_epoch(const struct node *node);

#endif
