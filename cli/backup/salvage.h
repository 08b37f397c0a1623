#ifndef CLI_BACKUP_SALVAGE_H
#define CLI_BACKUP_SALVAGE_H

#include <jansson.h>

#include "storage/archive/backup.h"

/* Tells the operator what a salvaged file lacks. For other files these functions do nothing. */

/* Names the ranges on standard error. */
void salvage_warn(const struct backup_losses *losses);
/* Like salvage_warn(), for a file that was just written. Returns the exit code. */
int salvage_conclude(const struct backup_losses *losses, const char *name);
/* Adds the counts to a result, and returns that. */
json_t *salvage_add_json(json_t *result, const struct backup_losses *losses);

#endif
