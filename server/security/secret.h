#ifndef SERVER_SECURITY_SECRET_H
#define SERVER_SECURITY_SECRET_H

#include "cluster/net/rotation.h"
#include "server/core/server.h"

/* The cluster's secret in a running node: kept, read again, shown by its fingerprint, and changed together with the
 * other members (cluster/net/rotation.h). server->secret is NULL if the node has none. */

/* Takes over what was read from the file, and what the net was opened with. False: no memory; they are freed. */
bool secret_open(struct server *server, struct secrets *secrets) MUST_CHECK;
void secret_close(struct server *server);
/* Several times a second: tells the net of the cluster's level. */
void secret_tick(struct server *server);
/* Reads the file again, and appends a sentence without its full stop. False: it is of no use, and nothing changes. */
bool secret_reload(struct server *server, struct buffer *said);
/* Handles the messages of other members about the cluster secret. */
extern struct module secret_module;

/* For /status, as further members of a JSON object: of this node; of its connections to a member. */
void secret_status(const struct server *server, struct json_writer *json);
void secret_status_member(const struct server *server, uint16_t number, struct json_writer *json);

/* Why this node cannot learn what the members have; NULL: it can. */
const char *secret_hindrance(const struct server *server);
/* Asks the members what they have. True: all have answered a question from `since_ns` or later. To be called again
 * and again until then. */
bool secret_survey(struct server *server, uint64_t since_ns);
/* Writes these answers as the member "members". */
void secret_show(struct server *server, uint64_t since_ns, struct json_writer *json);

struct secret_wish {
    uint64_t
        to; /* fingerprint of the secret to end with; 0: the one given, one under way, or any */
    const struct secret *given; /* NULL: none */
    enum rotation_step until; /* the last step to be taken */
};

/* Orders the next step, by the same answers, and tells which it is; ROTATION_DONE: none is left that is wished for.
 * False: refused, and `why` has a sentence. */
bool secret_step(struct server *server, uint64_t since_ns, const struct secret_wish *wish,
    struct rotation_order *order_out, char *why, size_t why_size) MUST_CHECK;

#endif
