#ifndef SERVER_SEEDS_H
#define SERVER_SEEDS_H

#include "server/core/server.h"
#include "storage/folder/folder.h"

/* Checks the addresses of --join when the data directory is member `number` already, or becomes it after a restore.
 * They are only hints where the others may be, but must be of the same cluster. Queries them for a moment. False: none
 * is of this cluster, and either all are of another, or some are and the directory knows no other member. Warns if that
 * cannot be determined. `seeds` ends with NULL. */
bool seeds_fit(
    struct server *server, struct folder *folder, uint16_t number, const char *const *seeds);

/* Probes the ports of `seeds`, and writes why a join gets no reply and what to do. Blocks for a moment. `own` is this
 * node's peer address. True: all are client ports, so waiting will not help. */
enum { SEEDS_WHY_SIZE = 320 };
bool seeds_diagnose(const char *const *seeds, const char *own, char why_out[SEEDS_WHY_SIZE]);

#endif
