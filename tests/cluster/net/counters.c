#include "tests/cluster/net/counters.h"

#include "cluster/net/transport.h"

void net_nng_counters(const struct net *net, struct net_nng_counters *out)
{
    struct transport *transport = net->ctx;
#define TAKE(name) out->name = atomic_load_explicit(&transport->counters.name, memory_order_relaxed)
    TAKE(frames_sent);
    TAKE(packets_sent);
    TAKE(frames_received);
    TAKE(full);
    TAKE(stalls);
    TAKE(redials);
    TAKE(refused_cluster);
    TAKE(refused_clone);
    TAKE(was_refused);
    TAKE(dropped_malformed);
    TAKE(dropped_unauthentic);
    TAKE(dropped_stale);
    TAKE(dropped_stranger);
    TAKE(dropped_duplicate);
    TAKE(dropped_unsent);
    TAKE(dropped_connections);
#undef TAKE
}
