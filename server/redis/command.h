#ifndef SERVER_REDIS_COMMAND_H
#define SERVER_REDIS_COMMAND_H

#include "base/check.h"
#include "server/redis/session.h"

/* Commands at the RESP door: those of exec/dispatch, and those about connections and this server, which are here. */

extern const struct command commands_connection[];
extern const struct command commands_client_list[];
extern const struct command commands_pause[];
extern const struct command commands_server[];
extern const struct command commands_sentinel[];
extern const struct command commands_monitor[];
extern const struct command commands_latency[];
extern const struct command commands_memory[];
extern const struct command commands_acl[];
extern const struct command commands_describe[];
extern const struct command commands_cluster[];
extern const struct command commands_tracking[];
extern const struct command commands_watch[];
extern const struct command commands_page[];
extern const struct command commands_sync[];

/* Whose command it is; only for those of this door. */
static inline struct session *call_session(const struct call *call)
{
    ASSERT(call->client->door == &session_door);
    return session_of_client(call->client);
}
static inline struct server *call_server(const struct call *call)
{
    return call->host->ctx;
}

static inline void reply_verbatim_and_free(struct call *call, struct buffer *text)
{
    if (text->failed) call->answer.out->failed = true;
    answer_verbatim(&call->answer, buffer_view(text));
    buffer_deinit(text);
}

/* server/redis/operations.c. Adds all commands of a server to the table; a second call does nothing. */
void operations_register(void);
/* Does that, and fills in server->op: operations run in this server. */
void operations_open(struct server *server);

/* server/redis/command_connection.c. For closing sessions and RESET: back to how a new connection is. */
void connection_reset(struct session *session);

/* server/redis/command_pause.c. Ends the client's wait for the end of a pause; the caller runs no further command of
 * it. False: the client is not paused. */
bool pause_abandon(struct op_client *client);

/* server/redis/command_cluster.c: as op_door.place(). */
bool cluster_place(const struct op_client *client, uint16_t leader, struct bytes key,
    char text_out[CLIENT_PLACE_MAX]);

/* server/redis/command_latency.c: notes a command that was over the threshold. */
extern struct module latency_module;
void latency_record(struct server *server, const struct command *command, uint64_t duration_ms);

/* server/redis/command_monitor.c. Shows the call to all monitors, as that of `who`. */
void monitor_show(struct server *server, const struct call *call, const char *who);
/* The session is no monitor from now on, if it was one. */
void monitor_end(struct session *session);

#endif
