#ifndef SERVER_REDIS_CONFIG_TLS_H
#define SERVER_REDIS_CONFIG_TLS_H

#include "server/redis/command.h"

/* The TLS parameters of CONFIG, with Redis' names. A change applies to this node, until it stops. */

/* Takes a word off the front of a value; false: there is none. */
bool config_next_word(struct bytes *rest, struct bytes *word_out);

const char *config_tls_clients(const struct server *server);
const char *config_tls_protocols(const struct server *server);

/* These return why `value` is invalid, or NULL. Only a valid value is applied, and only if `sets` is true. */

const char *config_tls_take_clients(struct call *call, struct bytes value, bool sets);
const char *config_tls_take_protocols(struct call *call, struct bytes value, bool sets);
/* A client cannot change a path. Setting the current path reloads the files, as in Redis. */
const char *config_tls_take_path(
    struct server *server, const char *path, struct bytes value, bool sets);

#endif
