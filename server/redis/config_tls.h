#ifndef SERVER_REDIS_CONFIG_TLS_H
#define SERVER_REDIS_CONFIG_TLS_H

#include "server/redis/command.h"

/* The parameters of TLS for CONFIG, in Redis' words. What is set holds for this node, until it stops. */

/* Takes a word off the front of a value; false: there is none. */
bool config_next_word(struct bytes *rest, struct bytes *word_out);

const char *config_tls_clients(const struct server *server);
const char *config_tls_protocols(const struct server *server);

/* These return why the parameter cannot be `value`, or NULL; and only then `sets` has an effect. */

const char *config_tls_take_clients(struct call *call, struct bytes value, bool sets);
const char *config_tls_take_protocols(struct call *call, struct bytes value, bool sets);
/* No path is taken from a client. Naming the present one reads the files again, which is how Redis is told to. */
const char *config_tls_take_path(
    struct server *server, const char *path, struct bytes value, bool sets);

#endif
