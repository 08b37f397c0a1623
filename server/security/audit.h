#ifndef SERVER_SECURITY_AUDIT_H
#define SERVER_SECURITY_AUDIT_H

#include "server/core/server.h"

/* The audit log: a line for each login, refusal and change (docs/operations/audit.md). Events that any client can cause
 * at will have a budget, and beyond it are only counted. All functions do nothing if the audit log is off. */

enum audit_kind {
    AUDIT_LOGIN,
    AUDIT_LOGIN_FAILED,
    AUDIT_REFUSED, /* for lack of a permission */
    AUDIT_COMMAND, /* of the console, if it is no change */
    AUDIT_WRITE, /* of keys, by the console: logged as a change, but with a budget */
    AUDIT_CHANGE, /* also a backup */
    AUDIT_NODE, /* not caused by a client: start, reload, stop, members that join or leave */
};

#define AUDIT_CUT "(cut)" /* ends a truncated text */

/* Texts are cut and quoted here. None has a value or a password in it. */
struct audit_event {
    enum audit_kind kind;
    struct bytes user; /* empty: unknown */
    const char *address; /* "host:port"; NULL: none */
    struct bytes request, result;
    bool
        repeats; /* a repeated event, such as each HTTP request's login, is written once a minute */
};

/* Opens what the setting names, if anything. The reason of an error is in errno. */
enum err audit_open(struct server *server) MUST_CHECK;
void audit_close(struct server *server);
/* A step of server_reload(). */
bool audit_reload(struct server *server, struct buffer *said);
/* Once a second. */
void audit_tick(struct server *server);
void audit_note(struct server *server, const struct audit_event *event);
/* Attributes later events to this request, until a call with an empty one. The text is not copied. */
void audit_blame(struct server *server, struct bytes request);
/* Returns the number of events that were not written since the start. */
uint64_t audit_omitted(const struct server *server);

#endif
