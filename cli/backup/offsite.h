#ifndef CLI_BACKUP_OFFSITE_H
#define CLI_BACKUP_OFFSITE_H

#include "cli/backup/backup.h"

/* Runs --after on the files of a continuous backup, one after the other, and never makes the backup wait. A copy of the
 * log is useless beyond a missing segment, so a file is tried until the command succeeds. A marker says how far that
 * has got; after a kill, the command may get some files again. Without --after, these functions do nothing. */

/* Zeroed, except for the first two members. The owner frees `queue`. */
struct offsite {
    const struct backup_input *input;
    const char *place;
    backup_names queue;
    size_t next;
    struct shell shell;
    bool is_running, has_failed;
    double retry_s, took_s; /* when to retry; how long the last log segment took */
    int64_t reached_ms;
    struct backup_name last, marker; /* the last segment that was sent; the stored marker */
};

/* Queues what an earlier run has not sent of one cluster's files. */
void offsite_resume(struct offsite *self, const struct backup_folder *own);
void offsite_add(struct offsite *self, const struct backup_name *name);
/* Does not block. Returns whether files are left. */
bool offsite_poll(struct offsite *self);
/* Stores the marker if all is sent, and it lags by more than `lag_ms`. No full backup may be in progress. */
void offsite_save(struct offsite *self, int64_t lag_ms);
/* The backup has reached `time_ms`. Returns the time that the copy has reached; 0: none. */
int64_t offsite_reached_ms(struct offsite *self, int64_t time_ms);

#endif
