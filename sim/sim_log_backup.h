#ifndef SIM_SIM_LOG_BACKUP_H
#define SIM_SIM_LOG_BACKUP_H

#include "sim/sim_cluster_internal.h"

/* A continuous backup under faults, beside the full backups of sim_backup.c. It makes consistent points (*cuts*) and
 * fetches the log through random machines, and restores to its points as `duramen restore --at` does. All functions
 * accept NULL. */

struct log_backup;

struct log_backup_checker {
    void *ctx;
    void (*cutting)(void *ctx); /* a consistent point is requested now */
    void (*restored)(void *ctx, struct bytes entries); /* the whole state at that point */
};

struct log_backup *log_backup_new(struct sim_cluster *cluster, struct log_backup_checker checker);
void log_backup_free(struct log_backup *self);
/* A full backup has been made. An older one and the log must give exactly these entries. */
void log_backup_take_full(struct log_backup *self, struct bytes file, struct bytes entries);
/* `begins`: a new consistent point may be requested. */
void log_backup_turn(struct log_backup *self, struct machine *machine, bool begins);
void log_backup_process_ends(struct log_backup *self, const struct machine *machine);

#endif
