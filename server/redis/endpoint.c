#include "server/redis/endpoint.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/text.h"

bool endpoint_split(const char *address, struct endpoint *out)
{
    const char *colon = strrchr(address, ':');
    if (colon == NULL) return false;
    size_t size = (size_t)(colon - address);
    bool bracket = size >= 2 && address[0] == '[';
    if (bracket) size -= 2;
    if (size >= sizeof out->host) return false;
    memcpy(out->host, address + bracket, size);
    out->host[size] = '\0';
    out->port = (unsigned)strtoul(colon + 1, NULL, 10);
    return true;
}

static bool is_certified(const struct session *session, const char *host)
{
    return host != NULL && strlen(host) < OPTION_LONG_ADDRESS_SIZE &&
        loop_has_name(&session->conn.stream, bytes_of_text(host));
}

static bool is_wildcard(const char *host)
{
    return strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0;
}

static bool is_loopback(const char *host)
{
    return strcmp(host, "::1") == 0 || strncmp(host, "127.", 4) == 0;
}

static bool find_local(const struct session *session, struct endpoint *out)
{
    return endpoint_split(
        (session->flags & SESSION_UNIX) != 0 ? "127.0.0.1:0" : session->local_address, out);
}

/* Where the connection has arrived. If the certificate is not for that IP address, a name that the certificate has: the
 * one that the client has asked for, or the host of `peer`. */
static bool find_arrival(const struct session *session, const char *peer, struct endpoint *out)
{
    struct endpoint other;
    if (!find_local(session, out)) return false;
    if (!loop_is_encrypted(&session->conn.stream) || is_certified(session, out->host)) return true;
    const char *name = loop_requested_name(&session->conn.stream);
    if (!is_certified(session, name) && endpoint_split(peer, &other)) name = other.host;
    if (is_certified(session, name)) snprintf(out->host, sizeof out->host, "%s", name);
    return true;
}

void endpoint_of_self(
    const struct session *session, const struct node_member *self, struct endpoint *out)
{
    const char *address = endpoint_address(session, self);
    const struct server_config *config = &session->server->config;
    bool advertises = config->advertise_resp != NULL || config->advertise_peer != NULL ||
        (config->advertise_tls_resp != NULL && loop_is_encrypted(&session->conn.stream));
    if (advertises && endpoint_find(session, address, self->peer, out)) return;
    struct endpoint own, local;
    bool has_port = endpoint_split(address, &own);
    /* the Sentinel port or the Unix socket need not be on the host of the RESP port */
    if (has_port && find_local(session, &local) && !is_wildcard(own.host) &&
        strcmp(own.host, local.host) != 0) {
        *out = own;
        return;
    }
    (void)find_arrival(session, self->peer, out);
    if (has_port) out->port = own.port;
}

const char *endpoint_sentinel_peer(
    const struct session *session, const struct node_member *self, const struct node_member *member)
{
    struct endpoint own;
    bool needs_name = loop_is_encrypted(&session->conn.stream) &&
        endpoint_split(self->peer, &own) && is_certified(session, own.host) &&
        !(endpoint_split(self->peer_ip, &own) && is_certified(session, own.host));
    return needs_name || member->peer_ip[0] == '\0' ? member->peer : member->peer_ip;
}

bool endpoint_reaches_others(const struct session *session, const struct node_member *self)
{
    struct endpoint announced, used, local;
    const char *peer = endpoint_sentinel_peer(session, self, self);
    if (!endpoint_find(session, endpoint_address(session, self), peer, &announced)) return true;
    endpoint_of_self(session, self, &used);
    if (strcmp(announced.host, used.host) == 0) return true;
    if (loop_is_encrypted(&session->conn.stream) && !is_certified(session, announced.host) &&
        is_certified(session, used.host))
        return false;
    const char *peer_ips = session->server->peer_ips;
    if (!find_local(session, &local) || is_loopback(local.host) || peer_ips[0] == '\0') return true;
    char word[sizeof local.host + 2];
    snprintf(word, sizeof word, " %s ", local.host);
    return strstr(peer_ips, word) != NULL;
}

/* A certificate from before the domain was advertised has only the short names. */
static void add_domain(const struct session *session, struct endpoint *endpoint)
{
    const struct server *server = session->server;
    struct endpoint own_short, own_full;
    if (server->client_domain[0] == '\0') return;
    ASSERT(server->config.advertise_peer != NULL && server->config.advertise_resp != NULL);
    if (!endpoint_split(server->config.advertise_peer, &own_short) ||
        !endpoint_split(server->config.advertise_resp, &own_full))
        return;
    if (loop_is_encrypted(&session->conn.stream) && !is_certified(session, own_full.host) &&
        is_certified(session, own_short.host))
        return;
    text_append(endpoint->host, sizeof endpoint->host, "%s", server->client_domain);
}

bool endpoint_find(
    const struct session *session, const char *resp, const char *peer, struct endpoint *out)
{
    struct endpoint other;
    if (!endpoint_split(resp, out)) return false;
    bool is_here =
        is_loopback(out->host) && find_local(session, &other) && strcmp(other.host, out->host) == 0;
    if (!is_wildcard(out->host) && !is_here) return true;
    bool local = is_here || !endpoint_split(peer, &other) || is_loopback(other.host);
    if (local && !find_arrival(session, "", &other)) return false;
    memcpy(out->host, other.host, sizeof out->host);
    if (!local) add_domain(session, out);
    return true;
}

void endpoint_id(const struct node *node, uint16_t number, char id_out[NODE_ID_SIZE + 1])
{
    snprintf(id_out, NODE_ID_SIZE + 1, "%08x%s", (unsigned)number, node_cluster_id(node));
}

void endpoint_reply_id(struct call *call, uint16_t number)
{
    char id[NODE_ID_SIZE + 1];
    endpoint_id(call->node, number, id);
    answer_text(&call->answer, id);
}
