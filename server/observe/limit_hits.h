#ifndef SERVER_OBSERVE_LIMIT_HITS_H
#define SERVER_OBSERVE_LIMIT_HITS_H

#include "server/core/server.h"

/* Finds the limit that clients keep hitting. Each error of a limit says "raise" and the setting that lifts it. */

void limit_hits_note_error(struct server *server, struct bytes reply);
/* Returns a multiple of NODE_LIMIT_HIT, or 0. */
uint32_t limit_hits_troubles(const struct server *server);
/* Returns the setting that a member's troubles name, or NULL. */
const char *limit_hits_setting(uint32_t troubles);

#endif
