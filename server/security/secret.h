#ifndef SERVER_SECURITY_SECRET_H
#define SERVER_SECURITY_SECRET_H

#include "cluster/net/rotation.h"
#include "server/core/server.h"

/* The cluster secret in a running node: storage, reload, fingerprint, and rotation together with the other members
 * (cluster/net/rotation.h). server->secret is NULL if the node has none. */

/* Takes ownership of the secrets from the file, with which the network was opened. False: no memory; they are freed. */
bool secret_open(struct server *server, struct secrets *secrets) MUST_CHECK;
void secret_close(struct server *server);
/* Call several times a second. Passes the cluster version to the network layer. */
void secret_tick(struct server *server);
/* Reloads the file, and appends a message without a full stop. False: the file is unusable, and nothing changes. */
bool secret_reload(struct server *server, struct buffer *said);
/* Handles the messages of other members about the cluster secret. */
extern struct module secret_module;

/* For /status, as further members of a JSON object: of this node; of its connections to a member. */
void secret_status(const struct server *server, struct json_writer *json);
void secret_status_member(const struct server *server, uint16_t number, struct json_writer *json);

/* Returns why this node cannot query the members' secrets; NULL: it can. */
const char *secret_hindrance(const struct server *server);
/* Queries the members' secrets. True: all have replied to a request from `since_ns` or later. Call it repeatedly until
 * then. */
bool secret_survey(struct server *server, uint64_t since_ns);
/* Writes these replies as the JSON member "members". */
void secret_show(struct server *server, uint64_t since_ns, struct json_writer *json);

struct secret_wish {
    uint64_t to; /* fingerprint of the final secret; 0: the given one, one in progress, or any */
    const struct secret *given; /* NULL: none */
    enum rotation_step until; /* the last step to be taken */
};

/* Orders the next step, based on the same replies, and returns it in *order_out; ROTATION_DONE: no requested step is
 * left. False: refused, and `why` has the message. */
bool secret_step(struct server *server, uint64_t since_ns, const struct secret_wish *wish,
    struct rotation_order *order_out, char *why, size_t why_size) MUST_CHECK;

#endif
