#include "cluster/node/backpressure.h"

#define SLOWED(cause) "writes have been slowed for 30 s, because " cause "; nothing was changed"

const char *write_wait_text(enum write_wait wait)
{
    switch (wait) {
    case WRITE_WAIT_BACKUP:
        return SLOWED("a backup is holding them");
    case WRITE_WAIT_WAKEUPS:
        return SLOWED("blocked clients are served first");
    case WRITE_WAIT_WAL:
        return SLOWED("the WAL is full (log-bytes)");
    case WRITE_WAIT_MEMTABLE:
        return SLOWED("checkpoints cannot empty the memtable fast enough (memory)");
    case WRITE_WAIT_DISK_SPACE:
        return SLOWED("the store is reserving disk space");
    case WRITE_WAIT_COMMIT:
        return SLOWED("earlier writes are not committed yet: a disk or the network is slow");
    case WRITE_WAIT_RESIDENT:
        return SLOWED("the node is close to the memory limit of its container");
    case WRITE_WAIT_REPLICA:
        return SLOWED("a slow replica is catching up");
    case WRITE_WAIT_NONE:
        break;
    }
    UNREACHABLE();
}
