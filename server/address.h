#ifndef SERVER_ADDRESS_H
#define SERVER_ADDRESS_H

#include "server/core/server.h"
#include "server/observe/settings.h"

/* A node's listen addresses, as HOST:PORT. Functions that return an int print any error, and return an exit code. */

/* Binds, but does not listen yet. On success *fd_out is -1 if the address is "off". `plain`: clients
 * without TLS are served there. */
int address_bind(struct server *server, const char *flag, const char *text, bool plain, int *fd_out,
    struct sockaddr_storage *bound, char *shown, size_t shown_size);
/* Prints the error that other machines could reach the address without a password. */
int address_refuse_exposed(const struct server *server, const char *flag, const char *text);
/* Prints the error that the port is in use or, if `why` is not NULL, that reason why listening has failed. */
int address_refuse_unbound(
    const struct server *server, const char *flag, const char *text, const char *why);
/* True: the port was the system's choice at the last start, and `any_out` is the address with port 0 again. */
bool address_may_repick(const struct server *server, const char *flag, const char *text,
    char any_out[OPTION_ADDRESS_SIZE]);
/* Finds out whether the address is loopback, and whether it is a wildcard. */
int address_check(const char *flag, const char *text, bool *loopback_out, bool *wildcard_out);
/* Call once all ports are bound. Returns 0 unless two of them are the same. */
int address_refuse_same(const struct server *server);
/* Returns whether the host is a name, not an IP address. */
bool address_has_name(const char *text);
/* Writes the IP addresses of a setting's host, each between spaces, as far as they fit. Returns an exit code. */
int address_list_ips(const char *flag, const char *text, char *out, size_t size);

#endif
