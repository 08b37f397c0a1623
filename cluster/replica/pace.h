#ifndef CLUSTER_REPLICA_PACE_H
#define CLUSTER_REPLICA_PACE_H

#include <stdbool.h>
#include <stdint.h>

/* How fast a node may send what can wait: a rate limit that gives way to clients. It is halved each time they
 * suffer, and grows again by a sixteenth of the limit when they do not (additive increase, multiplicative decrease: so
 * several senders end up with fair shares). It never goes below a floor, so whatever is sent comes to an end.
 * Pure; base only. Times are monotonic. All zero: no limit. */

struct pace {
    uint64_t limit; /* bytes a second; 0: none */
    uint64_t rate; /* at present; at most the limit */
    uint64_t paid_ns; /* the state of base/rate.h */
};

/* The floor, bytes a second, if the limit is not lower itself. */
enum { PACE_FLOOR = 4 << 20 };

/* Another limit holds from now on, at full rate; the same one changes nothing. */
void pace_set(struct pace *pace, uint64_t limit, uint64_t now_ns);
/* Something may be sent now, of whatever size: what is too much is made up for by waiting before the next. */
bool pace_may_send(const struct pace *pace, uint64_t now_ns);
void pace_sent(struct pace *pace, uint64_t bytes, uint64_t now_ns);
/* Once a second, while something is being sent. */
void pace_adapt(struct pace *pace, bool clients_suffer);
/* Once a second, while nothing is: what comes next begins with an eighth of the limit if there are clients, because it
 * takes a second or two to hear that they suffer. */
void pace_rest(struct pace *pace, bool clients);

/* How long the clients of one node wait without moves; all zero: not known yet. */
struct pace_watch {
    uint64_t calm_ns, busy_ns;
};

/* Once a second: p99 is that of the last one (0: nobody was served). `moving`: data is sent to or from the node, faster
 * than by the floor. True: its clients wait half as long again as without that, or longer. */
bool pace_watch(struct pace_watch *watch, uint64_t p99_ns, bool moving);

#endif
