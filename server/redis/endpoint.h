#ifndef SERVER_REDIS_ENDPOINT_H
#define SERVER_REDIS_ENDPOINT_H

#include "cluster/map/members.h"
#include "cluster/node/membership.h"
#include "server/redis/session.h"

/* Members as they are named to clients of Redis Cluster and of Sentinel: where they are, and who. */

enum { NODE_ID_SIZE = 40 };

struct endpoint {
    char host[MEMBERS_ADDRESS_MAX]; /* IPv6 without brackets, as in Redis */
    unsigned port;
};

/* Of "host:port". False: it is "off", or nothing. */
bool endpoint_split(const char *address, struct endpoint *out);
/* The member's address for clients of this one's kind: who came with TLS is never sent to a plain port. */
static inline const char *endpoint_address(
    const struct session *session, const struct node_member *member)
{
    return loop_is_encrypted(&session->conn.stream) ? member->tls_resp : member->resp;
}

/* Where the client reaches a member that says so of itself. False: it takes no RESP clients. Who listens on all
 * addresses is found where its peers find it; if that is this machine alone, where the client has found this node. */
bool endpoint_find(
    const struct session *session, const char *resp, const char *peer, struct endpoint *out);
/* How this node names itself as a Sentinel: by the host name that it listens on, else by where the client has reached
 * it. */
void endpoint_of_self(
    const struct session *session, const struct node_member *self, struct endpoint *out);
/* A member's number is never given to another, so this names it for ever. */
void endpoint_id(const struct node *node, uint16_t number, char id_out[NODE_ID_SIZE + 1]);
/* Answers that id. */
void endpoint_reply_id(struct call *call, uint16_t number);

#endif
