#ifndef SERVER_OBSERVE_LIMIT_HITS_H
#define SERVER_OBSERVE_LIMIT_HITS_H

#include "server/core/server.h"

/* Finds the limit that clients keep hitting. */

extern struct module limit_hits_module;

/* The op_host.limited() of a server. */
void limit_hits_note(void *ctx, enum limit limit);
/* Returns a multiple of NODE_LIMIT_HIT, or 0. */
uint32_t limit_hits_troubles(const struct server *server);
/* Returns the setting that a member's troubles name, or NULL. */
const char *limit_hits_setting(uint32_t troubles);

#endif
