#ifndef SERVER_CORE_SHARE_H
#define SERVER_CORE_SHARE_H

#include <stdbool.h>
#include <stdint.h>

/* A connection's share of the loop (docs/decisions/0023-who-pays-for-what.md).
 *
 * Atomic work cannot be cut into slices. So a connection that repeatedly occupies the loop for milliseconds is
 * throttled (*rests*) afterwards, but only while light clients are active.
 *
 *     if (share_rests(server, share)) ...retry in a later turn
 *     share_begin(server, share); ...run... share_end(server, share, spent_ns, certain_ns); */

struct server;

/* Embedded in a connection; zero at first. */
struct share {
    uint64_t rests_until_ns;
    uint64_t began_ns; /* CPU time at share_begin(), while `measured` is not 0 */
    uint32_t measured; /* runs left that are timed by CPU time; 0: wall-clock time is used */
};

/* How long one connection's commands may run in this turn, if they can be interrupted. */
uint64_t share_slice_ns(const struct server *server, uint64_t session_id);
bool share_rests(struct server *server, const struct share *share);
void share_begin(const struct server *server, struct share *share);
/* `spent_ns` is the caller's measurement or estimate. `certain_ns` is the part of it that follows from sizes alone. */
void share_end(struct server *server, struct share *share, uint64_t spent_ns, uint64_t certain_ns);

#endif
