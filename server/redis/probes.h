#ifndef SERVER_REDIS_PROBES_H
#define SERVER_REDIS_PROBES_H

#include "server/redis/session.h"

/* Some clients find out what they have reached by sending commands that only a Redis Cluster or a Sentinel has. A node
 * has both, so they would guess wrong. They name themselves first, and then get the errors of a standalone Redis. */

enum probe { PROBE_CLUSTER = 1, PROBE_SENTINEL = 2 };

/* Returns whether the node must act as if it lacked the command that this client probes with. */
bool probe_is_refused(const struct session *session, enum probe probe);

#endif
