#ifndef CLI_LAST_START_H
#define CLI_LAST_START_H

#include "server/config/config.h"

/* A data directory stores the settings of its last successful start, so that the next start needs only --data
 * (docs/formats/folder.md, docs/decisions/0071-the-folder-remembers-its-last-start.md). */

/* Fills in what flags, environment and file have left out, with the origin CONFIG_FOLDER. Changes nothing in the data
 * directory. Prints any error, and returns an exit code. */
int last_start_recall(struct config *config);
/* Takes the zone of the last start, if it had one, even where last_start_recall() takes nothing. */
void last_start_recall_zone(struct config *config);
/* Stores the settings of a node that serves. A failure is logged, and the node goes on. `ctx`: the config. */
void last_start_note(void *ctx, const struct server *server);

#endif
