#ifndef SERVER_REDIS_SENTINEL_H
#define SERVER_REDIS_SENTINEL_H

#include "cluster/node/membership/master.h"
#include "exec/call/module.h"
#include "server/redis/endpoint.h"

/* The cluster as clients of Sentinel see it (docs/decisions/0063-all-sentinels-name-one-master.md). */

/* A member, at the address where one client can reach it. */
struct instance {
    uint16_t number;
    bool is_reached;
    struct endpoint endpoint;
};

/* The members that have not left, for one reply or one round of events. */
struct sentinel_view {
    struct node_master master;
    const struct node_member *self;
    uint32_t count, reached;
    struct node_member members[];
};

/* The caller frees the view. NULL: no memory. */
struct sentinel_view *sentinel_view_take(struct node *node, struct node_master master);
/* Returns the member that this client is to use if `number` is the master. That is this node if the client could not
 * reach the other one. */
struct instance sentinel_master_for(
    const struct session *session, const struct sentinel_view *view, uint16_t number);
/* Finds a member's RESP port, or with `as_sentinel` its Sentinel port of the kind that the client is connected to.
 * False: the member has no such port. */
bool sentinel_instance(const struct session *session, const struct sentinel_view *view,
    const struct node_member *member, bool as_sentinel, struct instance *out);
/* Splits the next name off a list such as sentinel-names. False: the list is at its end. */
bool sentinel_next_name(const char **list, struct bytes *name_out);

/* ---- server/redis/sentinel_events.c ---- */

extern struct module sentinel_module;
/* A client has asked for this service, so all nodes publish their events under that name too. */
void sentinel_note_name(struct server *server, struct bytes name);
/* A client has been told this master. It must hear of the next change, even of one before the node's first tick. */
void sentinel_note_master(struct server *server, uint16_t number);
/* Publishes what has changed since the last call. */
void sentinel_tick(struct server *server);
void sentinel_close(struct server *server);

/* ---- server/redis/command_sentinel.c ---- */

/* Refuses a command that a Sentinel does not have. False: it has the command. */
bool sentinel_refuse_unknown(struct session *session, uint32_t argc, const struct bytes *argv);
/* Appends the section Sentinel, if the call, an INFO, asks for it. */
enum err sentinel_add_info(struct call *call, struct buffer *out) MUST_CHECK;
void sentinel_reply_role(struct call *call);

#endif
