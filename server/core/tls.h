#ifndef SERVER_CORE_TLS_H
#define SERVER_CORE_TLS_H

#include "base/thread.h"
#include "cluster/node/membership/membership.h"
#include "server/core/server.h"
#include "server/loop/gate.h"

/* A node's TLS ports, as reports and front ends see them. server/tls_ports.c maintains this state. */

struct tls_port {
    int fd; /* -1: none */
    bool open; /* other machines can reach it */
    bool shared; /* it has the address of the plain port, which has no socket of its own then */
    char text[80]; /* "host:port" as served, "off" */
};

struct server_tls {
    struct tls_context *context; /* from the last valid version of the files */
    struct tls_rules rules; /* those of `context` */
    struct gate *gate; /* the TLS acceptor; NULL while the node takes no connections */
    struct tls_port resp, http;
    int sentinel_fd; /* the Sentinel port, if RESP has TLS; else -1 */
    bool sentinel_takes_plain;
    uint64_t warned_ns; /* time of the last warning that the certificate expires */
    /* The values of server_tls_stamp() at the last load, even a failed one, and at the watcher's last two looks. The
     * latter is 0 if those differ: somebody is still writing the files. */
    uint64_t loaded_stamp;
    _Atomic uint64_t settled_stamp;
    uint64_t retry_ns; /* when files that were refused are tried again; 0: they are in use */
    struct thread watcher;
};

static inline bool tls_port_takes_plain(const struct server *server, const struct tls_port *port)
{
    return port->shared && !server->config.require_tls;
}

enum { SERVER_TLS_DETAIL_MAX = 768, SERVER_TLS_RETRY_S = 60 };

/* Returns a number that changes when a TLS file is written, replaced, removed or gets other permissions. It follows
 * symbolic links, and may wait for the disk. Any thread may call it. */
uint64_t server_tls_stamp(const struct server_config *config);

/* Reads the node's TLS files. With `use`, they and the rules apply to all later handshakes. False: nothing has changed,
 * and `detail` says why. A certificate, CA or revocation list outside its validity period is refused only if the one in
 * use is valid: no date may keep a replica from starting. */
bool server_tls_load(
    struct server *server, struct tls_rules rules, bool use, char detail[SERVER_TLS_DETAIL_MAX]);

/* Which of `parts`, a bit for each enum tls_part, are not valid now. `detail` describes the first of them. */
unsigned server_tls_untimely(const struct server_config *config, const struct clock *clock,
    const struct tls_context *context, unsigned parts, char detail[SERVER_TLS_DETAIL_MAX]);

/* Adds the dates of this node's TLS files to its report for the other members. */
void server_tls_tell(const struct server *server, struct node_load *load);
/* The name of a part in /status and the metrics: "certificate", "ca", "crl". */
const char *server_tls_label(enum tls_part part);

/* All zero if there is no TLS acceptor. */
static inline struct gate_stats server_gate_stats(const struct server *server)
{
    bool open = server->tls != NULL && server->tls->gate != NULL;
    return open ? gate_stats(server->tls->gate) : (struct gate_stats){0};
}

#endif
