#ifndef SERVER_REJOIN_H
#define SERVER_REJOIN_H

#include "cluster/node/membership/join.h"
#include "server/core/server.h"
#include "storage/folder/folder.h"

/* A member whose data is damaged comes back by itself: its peers have everything. It must not go on
 * under its number, since it may have promised what it no longer knows; so it asks the cluster for
 * a new number under its old name, sets the damaged files aside and starts empty (docs/decisions,
 * self-replacement).
 *
 * For that it must find the others when its own copy of the member table cannot be read: a small
 * text file `peers` in the folder says where they were. */

/* Rewrites the file if the members have changed; cheap to call often. */
void rejoin_note_peers(struct server *server, const struct folder *folder);
/* Replaces the file. False: it cannot be written. */
bool rejoin_save_peers(const struct folder *folder, const struct join_peer *peers, uint32_t count);
/* What the file says; returns how many. */
uint32_t rejoin_known_peers(const struct folder *folder, struct join_peer *out, uint32_t max);
struct rejoin_seeds {
    struct join_peer peers[JOIN_PEERS_MAX];
    const char *addresses[JOIN_PEERS_MAX + 1]; /* point into `peers`; NULL-terminated */
};
/* Reads the addresses of the other members from the file. False: it names none. */
bool rejoin_find_seeds(const struct folder *folder, struct rejoin_seeds *seeds_out);
/* It names others than this node. */
bool rejoin_has_others(const struct folder *folder);
/* A repair of this very member was begun and cut off: what is in the folder must not be used. */
bool rejoin_unfinished(const struct folder *folder);
/* The folder's data cannot be used (`why`): asks the others for a new number, which they give only if they can do
 * without this copy. patient: a refusal may be for now only, so it asks until --join-timeout. True: it is an empty
 * folder of a new member now; start again. False: nothing was changed. */
bool rejoin_folder(struct server *server, struct folder *folder, const char *why, bool patient);

#endif
