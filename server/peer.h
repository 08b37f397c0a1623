#ifndef SERVER_PEER_H
#define SERVER_PEER_H

#include "base/output.h"
#include "cluster/map/members.h"
#include "server/core/server.h"
#include "storage/folder/folder.h"

/* The way to the other nodes: the network, and how a new folder becomes a member's. Failures are told to the operator
 * in one sentence; what is returned is the process's exit code, 0 to go on. */

/* Checks that --peer, --join, the password and the secret fit together. EXIT_FAILED: the name does not resolve. */
int peer_check(const struct server_config *config, bool has_password);
/* Checks --peer and the secret, and listens; fills in server->io.net and peer_text. */
int peer_open(struct server *server);
void peer_close(struct server *server);
/* What is known of the other nodes before the member table has come; borrows until peer_close(). */
void peer_known(struct server *server, struct node_config *config);
enum {
    PEER_STOPPED = 1001
}; /* no exit code: the operator wanted to stop before this node was a member */
/* Settles which member this folder belongs to: asks to join where that is wanted, or starts a cluster of one, and
 * writes it down. Nothing happens for a folder that has a number. */
int peer_settle(struct server *server, struct folder *folder);
/* Asks for a number at --join, or else at the members that the data directory knows, and stores it. It takes the place
 * of peer_settle() after node_is_dropped(). */
int peer_join(struct server *server, struct folder *folder);

/* Writes one sentence to standard error, and has the exit code as its value. */
#define SERVER_FAIL(code, ...) (output_complain(NULL, NULL, __VA_ARGS__), (code))
enum { EXIT_FAILED = 1, EXIT_USAGE = 2, EXIT_DAMAGED = 3, EXIT_DURABILITY = 4 };

/* The addresses that this node announces to members and clients. Without an advertise-* setting they keep the host
 * names of the bound ones, because clients check those against the certificate. A TLS port that is off has "". */
struct peer_addresses {
    char peer[MEMBERS_ADDRESS_MAX], resp[MEMBERS_ADDRESS_MAX], http[MEMBERS_ADDRESS_MAX];
    char tls_resp[MEMBERS_ADDRESS_MAX], tls_http[MEMBERS_ADDRESS_MAX];
    char sentinel[MEMBERS_ADDRESS_MAX]; /* "": none */
    char peer_ip
        [MEMBERS_ADDRESS_MAX]; /* `peer` by its IP address, if it has a name that no setting advertises */
};
/* Fills in these addresses. Call it after all ports are bound. */
void peer_name_addresses(struct server *server);
const struct peer_addresses *peer_addresses(const struct server *server);
/* Logs these addresses if an advertise-* setting is given. The ready line has only the bound ones. */
void peer_log_advertised(const struct server *server);

#endif
