#ifndef SERVER_REDIS_COMMAND_H
#define SERVER_REDIS_COMMAND_H

#include "base/check.h"
#include "server/redis/session.h"

/* Commands at the RESP door: those of cluster/op, and those about connections and this server, which are here and write
 * RESP themselves. */

extern const struct command commands_connection[];
extern const struct command commands_server[];
extern const struct command commands_describe[];
extern const struct command commands_cluster[];

/* Whose command it is; only for those of this door. */
static inline struct session *call_session(const struct call *call)
{
    ASSERT(call->client->door == &session_door);
    return (struct session *)(void *)((char *)call->client - offsetof(struct session, client));
}
static inline struct server *call_server(const struct call *call)
{
    return call_session(call)->server;
}
static inline int call_version(const struct call *call)
{
    return call->client->dialect;
}
/* server/redis/operations.c. Adds all commands of a server to the table; a second call does nothing. */
void operations_register(void);
/* Does that, and fills in server->op: operations run in this server. */
void operations_open(struct server *server);
/* The longest reply to one command or transaction now. */
uint64_t reply_size_max(const struct server *server);

/* server/redis/command_connection.c. For closing sessions and RESET: back to how a new connection is. */
void connection_reset(struct session *session);
/* The same limits for every name of a connection. */
bool client_name_valid(struct call *call, struct bytes name);

/* server/redis/command_cluster.c: as op_door.place(). */
bool cluster_place(const struct op_client *client, uint16_t leader, struct bytes key,
    char text_out[CLIENT_PLACE_MAX]);

/* server/redis/command_server.c: slow commands, newest first in server->slowlog. */
struct slowlog_entry {
    struct slowlog_entry *next;
    uint64_t id;
    int64_t wall_s;
    uint64_t duration_us;
    uint32_t argc;
    char address[64], name[64];
    struct bytes argv[]; /* shortened as Redis does: 32 arguments of 128 bytes */
};
/* Keeps the command if it took server->config.slowlog_us or longer. */
void slowlog_record(struct server *server, const struct call *call, uint64_t duration_us);
void slowlog_reset(struct server *server);

#endif
