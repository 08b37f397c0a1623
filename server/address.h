#ifndef SERVER_ADDRESS_H
#define SERVER_ADDRESS_H

#include "server/core/server.h"
#include "server/observe/settings.h"

/* Where a node listens: HOST:PORT as people give it. Those that return an int complain, and that is an exit code. */

/* Binds, but does not listen yet. On success *fd_out is -1 if the address is "off". `plain`: clients
 * without TLS are served there. */
int address_bind(struct server *server, const char *flag, const char *text, bool plain, int *fd_out,
    struct sockaddr_storage *bound, char *shown, size_t shown_size);
/* Says that nothing guards it. */
int address_refuse_exposed(const struct server *server, const char *flag, const char *text);
/* Says that another process has the port; or, unless that is NULL, `why` else it cannot be listened on. */
int address_refuse_unbound(
    const struct server *server, const char *flag, const char *text, const char *why);
/* True: the port was the system's choice at the last start, and `any_out` is the address with port 0 again. */
bool address_may_repick(const struct server *server, const char *flag, const char *text,
    char any_out[OPTION_ADDRESS_SIZE]);
/* Whether only this machine reaches it, and whether it stands for all addresses that the machine has. */
int address_check(const char *flag, const char *text, bool *loopback_out, bool *wildcard_out);
/* Once all ports are bound: 0 unless two of them are the same. */
int address_refuse_same(const struct server *server);
/* Its host is a name, not an IP address. */
bool address_has_name(const char *text);

#endif
