#ifndef SERVER_SEEDS_H
#define SERVER_SEEDS_H

#include "server/core/server.h"
#include "storage/folder.h"

/* What --join names when the folder is member `number` already, or becomes it after a restore:
 * hints where the others may be, which have to be of the same
 * cluster. Asks them, for a moment; false: none is of this one, and all are of another; or some, and the folder is
 * of no other member. Warns where that cannot be told. `seeds` ends with NULL. */
bool seeds_fit(
    struct server *server, struct folder *folder, uint16_t number, const char *const *seeds);

/* Why a join gets no answer, as far as a look at the ports of `seeds` tells: the cause and what to do. Blocks for a
 * moment. `own`: this node's peer address. True: all are ports for clients, so that waiting will not help. */
enum { SEEDS_WHY_SIZE = 320 };
bool seeds_diagnose(const char *const *seeds, const char *own, char why_out[SEEDS_WHY_SIZE]);

#endif
