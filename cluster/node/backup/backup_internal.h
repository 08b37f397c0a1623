#ifndef CLUSTER_NODE_BACKUP_BACKUP_INTERNAL_H
#define CLUSTER_NODE_BACKUP_BACKUP_INTERNAL_H

#include "cluster/node/backup/backup.h"
#include "cluster/node/node_internal.h"
#include "storage/archive/backup_format.h"

/* What a node that is asked for a backup (backup.c) and the leaders of the ranges (backup_share.c; the same node may be
 * one) say to each other. Every message of type WIRE_BACKUP begins
 *
 *   u64 id of the backup | u32 step | u32 attempt
 *
 * and any of them may be lost: who asks repeats it, and who is asked repeats its answer. */

enum backup_step {
    /* to a leader */
    BACKUP_PREPARE = 1, /* keep an image ready; each step of a cut for an older command has its u8 backup_scope */
    BACKUP_HOLD, /* take no writes, and say when none is under way */
    BACKUP_LET_GO, /* take writes again */
    BACKUP_FIX, /* now is the moment */
    BACKUP_SEND, /* u64 chunks that have come | u64 chunks that may be sent | salvage: u16 ids of the chosen ranges */
    BACKUP_CLOSE,
    BACKUP_FIX_LOCAL, /* to itself: now, whoever leads */
    BACKUP_OFFER, /* to any node, for a salvage: now, all replicas. BACKUP_FIXED has its layout clock for the format */
    /* from a leader */
    BACKUP_PREPARING = 16, /* it lives, and has nothing else to say */
    BACKUP_READY,
    BACKUP_HELD, /* for each range it leads: u16 id */
    BACKUP_FIXED, /* for each of them: u32 id, u32 format - 4, record as in the file */
    BACKUP_CHUNK, /* u64 number, from 1 | bytes of a block; a block begins a chunk */
    BACKUP_END, /* u64 chunks in all */
    BACKUP_FAILED, /* u64 enum err */
};

enum {
    BACKUP_HEAD = 16,
    BACKUP_CHUNK_BYTES = 128 << 10,
    BACKUP_WINDOW = 32, /* chunks on their way, at most */
    /* A leader takes writes again after so long, whatever it hears. */
    BACKUP_HOLD_MS = 500,
    BACKUP_SILENCE_MS = 10000, /* then the other is taken for dead, */
    BACKUP_LOST_MS = 2000, /* or this long after the connection to it broke */
    BACKUP_CUT_MS = 1000, /* a cut is given up after so long */
};

/* Also the index into the arrays of struct node_backups. */
static inline bool backup_is_cut(uint64_t id)
{
    return id % 2 == 0;
}

/* Also to this node itself. */
void backup_tell(struct node *node, uint16_t to, uint64_t id, enum backup_step step,
    uint32_t attempt, struct bytes content);

/* backup.c */
void backup_on_answer(struct node *node, uint16_t from, uint64_t id, enum backup_step step,
    uint32_t attempt, struct bytes content);
/* It asks this node for what it has by itself. */
bool backup_is_local(const struct node *node, uint16_t from);
void backup_asked_turn(struct node_backup *backup);
void backup_asked_tick(struct node *node, struct node_backup *backup);
void backup_asked_peer_down(struct node *node, struct node_backup *backup, uint16_t number);
void backup_asked_postpone(struct node_backup *backup, uint16_t member, uint64_t ns);
/* The connection broke, perhaps because the process ended: what *heard_ns is then, so that patience ends soon. */
void backup_lose_patience(const struct node *node, uint64_t *heard_ns);

/* backup_share.c */
void backup_share_on_message(struct node *node, uint16_t from, uint64_t id, enum backup_step step,
    uint32_t attempt, struct bytes content);
void backup_share_turn(struct node *node, struct backup_share *share);
void backup_share_tick(struct node *node, struct backup_share *share);
void backup_share_peer_down(struct node *node, struct backup_share *share, uint16_t number);
void backup_share_postpone(
    struct node *node, struct backup_share *share, uint16_t member, uint64_t ns);
/* For who is asked, of this node's own ranges: as backup_part_next(). */
enum err backup_share_next(struct node *node, struct buffer *block_out) MUST_CHECK;
/* Keeps only these ranges of a salvage, by ascending u16 ids. */
void backup_share_choose(struct backup_share *share, struct bytes ids);
void backup_share_free(struct node *node, struct backup_share *share);

#endif
