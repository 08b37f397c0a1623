#ifndef SERVER_CORE_SHARE_H
#define SERVER_CORE_SHARE_H

#include <stdint.h>

/* A connection's share of the loop (docs/decisions/0023-who-pays-for-what.md).
 *
 * Atomic work cannot be cut into slices. So a connection that repeatedly occupies the loop for milliseconds is
 * paused (*rests*) afterwards, in favour of light (*modest*) clients. The pause ends early when they go idle, but after
 * a large command it lasts for at least a third of its length.
 *
 *     if (share_rests(server, share)) ...retry in a later turn
 *     share_begin(server, share); ...share_add_command() for each... share_end(server, share, spent_ns);
 *     ...when those commands have their replies: share_note_reply(server, share); */

struct server;

/* Embedded in a connection; zero at first. */
struct share {
    uint64_t rests_until_ns;
    uint64_t must_rest_until_ns; /* the pause lasts until then even without light clients */
    uint64_t weight_ns; /* estimated cost of the arguments since share_begin() */
    uint64_t large_weight_ns; /* of the large commands in progress; 0: there are none */
    uint64_t submitted_ns; /* start of the last turn with a command of the connection */
    uint64_t modest_runs; /* server->modest_runs at the last heavy run */
    uint64_t began_ns; /* CPU time at share_begin(), while `measured` is not 0 */
    uint32_t measured; /* runs left that are timed by CPU time; 0: wall-clock time is used */
};

/* How long one connection's commands may run in this turn, if they can be interrupted. */
uint64_t share_slice_ns(const struct server *server, uint64_t session_id);
bool share_rests(struct server *server, const struct share *share);
void share_begin(const struct server *server, struct share *share);
/* Adds the estimated cost of a command's arguments, on this node or on others, to `weight_ns`. */
static inline void share_add_command(struct share *share, uint32_t argc)
{
    enum { ARGUMENT_NS = 200 };
    share->weight_ns += (argc + 1) * (uint64_t)ARGUMENT_NS;
}
/* Adds time that the connection's commands have taken in a read phase, which has held the loop too. */
static inline void share_add_phase(struct share *share, uint64_t spent_ns)
{
    share->began_ns -= spent_ns;
}
/* `spent_ns` is the caller's measurement, without `weight_ns`. */
void share_end(struct server *server, struct share *share, uint64_t spent_ns);
/* Starts the pause that is due after a large command, if any. */
void share_note_reply(const struct server *server, struct share *share);

#endif
