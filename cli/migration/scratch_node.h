#ifndef CLI_MIGRATION_SCRATCH_NODE_H
#define CLI_MIGRATION_SCRATCH_NODE_H

#include "cli/common/operator.h"

/* A single node in TMPDIR, on loopback and with a random password. `import --merge` replays an append-only file there,
 * because its commands must not see or change the keys that the cluster has. The node and its data directory are
 * removed when this process ends, even by SIGKILL. */

struct scratch_node {
    struct operator_input access;
    pid_t keeper; /* the process that removes them */
    int lifeline; /* closing this pipe triggers the removal */
};

/* Prints any error. scratch_node_stop() must follow, also after a failure. */
bool scratch_node_start(struct scratch_node *node, uint64_t databases);
void scratch_node_stop(struct scratch_node *node);

/* export.c. Writes an RDB file that loses nothing, for an import. Prints any error. */
bool export_for_import(const struct operator_input *access, int fd);

#endif
