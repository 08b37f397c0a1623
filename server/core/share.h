#ifndef SERVER_CORE_SHARE_H
#define SERVER_CORE_SHARE_H

#include <stdbool.h>
#include <stdint.h>

/* A connection's share of the loop (docs/decisions/0023-who-pays-for-what.md).
 *
 * What must be atomic cannot be cut into slices. So a connection that keeps the loop for milliseconds at a stretch, and
 * not for the first time, rests afterwards, but only while clients who ask for little are at work.
 *
 *     if (share_rests(server, share)) ...come again in a later turn
 *     share_begin(server, share); ...run... share_end(server, share, spent_ns);
 */

struct server;

/* Embedded in a connection; zero at first. */
struct share {
    uint64_t rests_until_ns;
    uint64_t began_ns; /* processor time, while it is: */
    uint32_t measured; /* for so many more runs; else the wall's clock has to do */
};

/* How long one connection's commands may run in this turn, if they can be interrupted. */
uint64_t share_slice_ns(const struct server *server, uint64_t session_id);
bool share_rests(struct server *server, const struct share *share);
void share_begin(const struct server *server, struct share *share);
/* `spent_ns`: as the caller has measured or estimated it; `certain_ns`: of that, what follows from sizes alone. */
void share_end(struct server *server, struct share *share, uint64_t spent_ns, uint64_t certain_ns);

#endif
