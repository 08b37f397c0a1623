#ifndef SERVER_REDIS_ENDPOINT_H
#define SERVER_REDIS_ENDPOINT_H

#include "base/option.h"
#include "cluster/map/members.h"
#include "cluster/node/membership/membership.h"
#include "server/redis/session.h"

/* The addresses and ids of members, as clients of Redis Cluster and of Sentinel see them. */

enum { NODE_ID_SIZE = 40 };

struct endpoint {
    char host[OPTION_LONG_ADDRESS_SIZE]; /* IPv6 without brackets, as in Redis */
    unsigned port;
};

/* Parses "host:port". False: the address is "off" or empty. */
bool endpoint_split(const char *address, struct endpoint *out);
/* Returns the member's address for this client. A TLS client is never sent to a plaintext port. */
static inline const char *endpoint_address(
    const struct session *session, const struct node_member *member)
{
    return loop_is_encrypted(&session->conn.stream) ? member->tls_resp : member->resp;
}

/* Finds where the client can reach a member with these addresses. False: the member takes no RESP clients. A wildcard
 * host is replaced by the member's peer host with server->client_domain or, if that host is loopback, by the one at
 * which the client has reached this node. */
bool endpoint_find(
    const struct session *session, const char *resp, const char *peer, struct endpoint *out);
/* Finds this node's address as a Sentinel: the host name that it listens on, or else the address at which the client
 * has reached it. */
void endpoint_of_self(
    const struct session *session, const struct node_member *self, struct endpoint *out);
/* Returns the `peer` for endpoint_find() in a Sentinel's replies. It has the member's IP address where possible,
 * because clients outside the cluster's DNS domain cannot resolve the host name of --peer. */
const char *endpoint_sentinel_peer(const struct session *session, const struct node_member *self,
    const struct node_member *member);
/* Returns whether the client can use the addresses that members announce. It cannot if it has needed another address
 * for this node: it is on another network than the peers, or the certificate has only the name that it asked for. */
bool endpoint_reaches_others(const struct session *session, const struct node_member *self);
/* Writes a member's node id. Member numbers are never reused, so the id is permanent. */
void endpoint_id(const struct node *node, uint16_t number, char id_out[NODE_ID_SIZE + 1]);
/* Replies with that id. */
void endpoint_reply_id(struct call *call, uint16_t number);

#endif
