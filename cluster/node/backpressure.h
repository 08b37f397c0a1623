#ifndef CLUSTER_NODE_BACKPRESSURE_H
#define CLUSTER_NODE_BACKPRESSURE_H

#include "base/limit.h"
#include "cluster/node/node.h"

/* Everything that can stop a client's write, in the order in which the write meets it.
 *
 * Its connection waits without a time limit, and TCP slows the client:
 *   1. A large command waits for memory before it is received (client_pool.h).
 *   2. A client that has not read its replies runs no command (session_output_crowded()).
 *   3. A client whose commands keep the event loop busy rests (server/core/share.h).
 *   4. After a long command, the node first reads all sockets (node_is_draining()).
 * A complete command waits for one of the causes below, and gets -TRYAGAIN after NODE_PACED_MS_MAX:
 *   5. On the client's node, while a replica has asked all nodes to hold writes (node_holds_writes()).
 *   6. On the leader, while node_admit() returns ERR_AGAIN or node_is_congested().
 * A command that has run starts over, if its reply is large and has to wait for memory (client_pool.h).
 *
 * A write is refused at once only if waiting cannot help: it is over a limit (base/limit.h), the disk is full, or
 * clients hold all of client-memory. base/memory_shares.h has the thresholds. */

enum __attribute__((packed)) write_wait {
    WRITE_WAIT_NONE,
    WRITE_WAIT_BACKUP, /* a backup needs a moment without writes */
    WRITE_WAIT_WAKEUPS, /* blocked clients come first: the write could take their elements */
    WRITE_WAIT_WAL, /* the WAL is full until a checkpoint ends, or its next file is not ready */
    WRITE_WAIT_MEMTABLE, /* the memtable is full, or fills faster than a checkpoint stores it */
    WRITE_WAIT_DISK_SPACE, /* the store has yet to reserve disk space */
    WRITE_WAIT_COMMIT, /* uncommitted entries take too much memory */
    WRITE_WAIT_RESIDENT, /* the copies of a large write would not fit the container now */
    WRITE_WAIT_REPLICA, /* a replica is catching up */
};

/* Returns why a write to the range (0: to any range) has just been told to wait, at step 5 or 6. */
enum write_wait node_write_wait(const struct node *node, uint16_t range);
/* Returns the text of the -TRYAGAIN that ends such a wait. */
const char *write_wait_text(enum write_wait wait);
/* Returns the setting that node_txn_refusal() names. */
enum limit node_txn_limit_setting(const struct node *node);

#endif
