#ifndef CLI_MIGRATION_MONITOR_H
#define CLI_MIGRATION_MONITOR_H

#include "cli/migration/link.h"

/* A thread that asks the nodes of one shard for their roles every second, and moves the link after a failover.
 *
 * It learns addresses only from INFO and CLUSTER NODES. The Sentinels' messages in the stream would name the master
 * too, but any client can publish such a message, and would then get the source's password. */

struct monitor {
    struct source_link *link;
    struct thread thread;
    atomic_bool
        is_cut_off; /* the link's node does not respond, or is a replica that has lost its master */
    atomic_bool is_resharded; /* slots migrate, or have done so */
    struct key_set replicas; /* under the lock: all addresses that INFO has ever listed */
    /* Owned by the thread: */
    struct source_server server; /* with a short timeout */
    struct shard shard;
    size_t shard_count;
    struct client_resp current, others[SHARD_NODES_MAX]; /* an unused one has no `node` */
    char id[REPLICATION_ID_SIZE + 1]; /* of the current node's stream */
    bool follows_master; /* else the user has chosen a replica */
};

/* The struct must be zeroed, and the link running. Prints any error. */
bool monitor_start(
    struct monitor *self, struct source_link *link, const struct topology *topology, size_t index);
/* Adds all replicas that it has seen outside a Redis Cluster. Prints any error. */
bool monitor_list_replicas(struct monitor *self, struct key_set *out);
void monitor_stop(struct monitor *self);

#endif
