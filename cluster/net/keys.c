#include "cluster/net/transport.h"

/* What a change of the secrets, or of the cluster's level, does to the connections that there are. */

static void review_lane(struct lane *lane)
{
    const struct seal *seal = &lane->transport->seal;
    struct session *session = lane->link == NULL ? NULL : lane->link->session;
    if (session == NULL) return;
    if (session_review(session, seal)) lane->welcomed = false; /* its frames wait */
    if (lane->welcomed && session->now.secret == seal->secrets[0].fingerprint) return;
    lane->hello_due = true;
    lane_pump(lane);
}

static void review(struct transport *transport)
{
    LIST_EACH (&transport->inbound, struct link, in_inbound, link) {
        if (link->session != NULL && session_review(link->session, &transport->seal))
            link_end(link);
    }
    LIST_EACH (&transport->all_peers, struct peer, link, peer) {
        for (int i = 0; i < NET_LANES; i++)
            review_lane(peer->lanes[i]);
    }
}

void net_nng_set_secrets(struct net *net, struct bytes used, struct bytes other)
{
    struct transport *transport = net->ctx;
    seal_set(&transport->seal, used, other);
    review(transport);
}

void net_nng_require_ephemeral(struct net *net)
{
    struct transport *transport = net->ctx;
    if (transport->seal.strict) return;
    transport->seal.strict = true;
    review(transport);
}

struct net_nng_protection net_nng_protection(const struct net *net, uint16_t node)
{
    const struct transport *transport = net->ctx;
    const struct peer *peer = transport->peers[node];
    struct net_nng_protection found = {.keys = NET_KEYS_DOWN};
    for (int i = 0; peer != NULL && i < NET_LANES; i++) {
        const struct lane *lane = peer->lanes[i];
        if (!lane->welcomed) continue;
        if (lane->link->session == NULL) return (struct net_nng_protection){.keys = NET_KEYS_NONE};
        const struct session_key *key = &lane->link->session->now;
        if (found.keys != NET_KEYS_STATIC)
            found.keys = key->ephemeral ? NET_KEYS_EPHEMERAL : NET_KEYS_STATIC;
        if (found.secret == 0 || key->secret != transport->seal.secrets[0].fingerprint)
            found.secret = key->secret;
    }
    return found;
}

bool net_nng_is_settled(const struct net *net)
{
    struct transport *transport = net->ctx;
    LIST_EACH (&transport->all_peers, struct peer, link, peer) {
        uint64_t secret = net_nng_protection(net, peer->node).secret;
        bool other = secret != 0 && secret != transport->seal.secrets[0].fingerprint;
        if (other && number_of(peer->node) != 0) return false;
    }
    return true;
}
