#ifndef CLUSTER_NODE_BACKUP_BACKUP_H
#define CLUSTER_NODE_BACKUP_BACKUP_H

#include "base/buffer.h"

/* A backup of all ranges of the cluster, asked of any node, as one stream of bytes: the file that duramen restore takes
 * (docs/formats/backup.md). All calls belong to the node's thread.
 *
 * All ranges are taken at one moment at which no leader took writes (docs/decisions/0035-a-backup-is-of-one-moment.md).
 * So it has every write that was acknowledged before it was opened, and none without those that its client had seen
 * acknowledged before. */

struct node;
struct node_backup;

enum backup_scope {
    BACKUP_WHOLE,
    /* What this node itself has, perhaps old, without asking anybody: for the survivor of a lost majority. It must have
     * every range. */
    BACKUP_LOCAL,
    BACKUP_CUT, /* a file without entries: only the index of each range at one moment */
    BACKUP_OLDER_CUT, /* for the command of 0.8.0: the leaders log strings whole, so format 7 will do */
    BACKUP_UNPATCHED_CUT, /* for the command of 0.9.0: the leaders log no patches of keys */
    BACKUP_SALVAGE, /* the newest replica of each range among the nodes that answer: salvage.h */
};

/* ERR_BUSY: this node is asked for one already; ERR_UNSUPPORTED: older nodes make no cuts; ERR_NOMEM. To be closed
 * before the node. */
enum err node_backup_open(
    struct node *node, enum backup_scope scope, struct node_backup **backup_out) MUST_CHECK;
/* OK: the moment was found, bytes follow. ERR_AGAIN: not yet; the node's wake() or tick follows. ERR_BUSY: the cluster
 * makes another backup. Else it is not possible now. node_backup_reason() has a sentence. */
enum err node_backup_state(const struct node_backup *backup) MUST_CHECK;
/* Why it is not, or no longer, possible. */
const char *node_backup_reason(const struct node_backup *backup);
/* The next bytes, at most `capacity`. ERR_AGAIN: none yet; ERR_NOT_FOUND: that was all; ERR_CLOSED: it was given up,
 * which the last bytes say, too. */
enum err node_backup_read(
    struct node_backup *backup, void *at, size_t capacity, size_t *size_out) MUST_CHECK;
/* For a small one: appends all bytes that are there. OK: that was all. */
static inline enum err node_backup_read_all(struct node_backup *backup, struct buffer *out)
{
    for (;;) {
        uint8_t bytes[4096];
        size_t size = 0;
        enum err err = node_backup_read(backup, bytes, sizeof bytes, &size);
        if (err != OK) return err == ERR_NOT_FOUND ? OK : err;
        TRY(buffer_append(out, bytes, size));
    }
}
/* node_backup_read() has something to say. */
bool node_backup_has_news(const struct node_backup *backup);
/* At any time. */
void node_backup_close(struct node_backup *backup);

/* The member (0: this one) has run a long command for `ns`, which the timeouts of backups must not count. */
void node_backups_postpone(struct node *node, uint16_t member, uint64_t ns);

/* When the cluster was last told that a backup of it is verified (NODE_BACKUP_VERIFIED), ms since 1970; 0: never. */
int64_t node_last_backup_ms(const struct node *node);
/* The time of the oldest backup in the directory that was last backed up to; 0: not known. */
int64_t node_oldest_backup_ms(const struct node *node);
/* The argument of NODE_BACKUP_VERIFIED may be this prefix and that time. Older leaders record only the backup. */
#define BACKUP_OLDEST "oldest="
/* The age of the newest moment that a continuous backup has stored; -1: none has run, or it was retired. */
int64_t node_restorable_age_ms(struct node *node);

#endif
