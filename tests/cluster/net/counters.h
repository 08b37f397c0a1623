#ifndef TESTS_CLUSTER_NET_COUNTERS_H
#define TESTS_CLUSTER_NET_COUNTERS_H

#include "base/io.h"

/* The counters of a net that net_nng_open() has made. */

struct net_nng_counters {
    uint64_t frames_sent, packets_sent;
    uint64_t frames_received; /* delivered */
    uint64_t full; /* send() said ERR_AGAIN */
    uint64_t stalls; /* connections closed because they took nothing for a second */
    uint64_t redials; /* lanes that did not connect and were replaced */
    uint64_t refused_cluster; /* hellos we refused */
    uint64_t refused_clone;
    uint64_t was_refused; /* refusals we got */
    uint64_t dropped_malformed; /* packets: no envelope, wrong checksum, wrong version */
    uint64_t dropped_unauthentic; /* not sealed with our secret, or sealed and we have none */
    uint64_t dropped_stale; /* for an earlier process of this node: recorded, or late */
    uint64_t dropped_stranger; /* before a hello, of a replaced process, for another number */
    uint64_t dropped_duplicate;
    uint64_t dropped_unsent; /* NNG could not send them */
    uint64_t dropped_connections; /* beyond the limit of connections to us */
};

/* Counts since open; from any thread. */
void net_nng_counters(const struct net *net, struct net_nng_counters *out);

#endif
