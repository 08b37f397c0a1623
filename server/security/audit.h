#ifndef SERVER_SECURITY_AUDIT_H
#define SERVER_SECURITY_AUDIT_H

#include "server/core/server.h"

/* The audit: a line for each login, refusal and change (docs/operations/audit.md). What anybody can cause at will has a
 * budget, and beyond it is only counted. All functions do nothing where the audit is off. */

enum audit_kind {
    AUDIT_LOGIN,
    AUDIT_LOGIN_FAILED,
    AUDIT_REFUSED, /* for lack of a right */
    AUDIT_CHANGE, /* also a backup */
    AUDIT_NODE, /* what no client has asked for: start, reload, stop, members that come and go */
};

#define AUDIT_CUT "(cut)" /* ends a text that is not whole */

/* Texts are cut and quoted here. None has a value or a password in it. */
struct audit_event {
    enum audit_kind kind;
    struct bytes user; /* empty: nobody who is known */
    const char *address; /* "host:port"; NULL: none */
    struct bytes request, result;
    bool
        repeats; /* as the login of each HTTP request does: the same again is written once a minute */
};

/* Opens what the setting names, if anything. The reason of an error is in errno. */
enum err audit_open(struct server *server) MUST_CHECK;
void audit_close(struct server *server);
/* A step of server_reload(). */
bool audit_reload(struct server *server, struct buffer *said);
/* Once a second. */
void audit_tick(struct server *server);
void audit_note(struct server *server, const struct audit_event *event);
/* Events get this as their request, until it is called with none. The text is not copied. */
void audit_blame(struct server *server, struct bytes request);
/* Events that have got no line since the start. */
uint64_t audit_omitted(const struct server *server);

#endif
