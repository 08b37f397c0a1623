#ifndef CLUSTER_NODE_BACKUP_SALVAGE_H
#define CLUSTER_NODE_BACKUP_SALVAGE_H

#include "cluster/node/node.h"
#include "storage/archive/backup_format.h"
#include "storage/engine/image.h"

/* A salvage is a backup that needs no majority. Each node that responds offers all its replicas, and the best offer for
 * each range goes into the file. backup.c and backup_share.c exchange the messages; this file judges the replicas. */

/* A flag of an offer, beside those of a file's ranges: the replica has damaged values. */
enum { SALVAGE_DAMAGED = 0x80 };

/* Brings a range of the image, which was fixed in this turn, to the end of this node's log, and describes it as
 * BACKUP_RANGE_IN_DOUBT; the remains of a former replica are also marked GONE. False: this node has nothing to
 * offer. */
bool salvage_offer(
    struct node *node, struct image *image, uint16_t range, struct backup_range *offer_out);
/* Keeps the better one in *best, which begins as SALVAGE_NOTHING. True: that is `offer`. */
bool salvage_choose(struct backup_range *best, const struct backup_range *offer);
#define SALVAGE_NOTHING ((struct backup_range){.flags = BACKUP_RANGE_GONE})

#endif
