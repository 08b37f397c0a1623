#ifndef SERVER_SECURITY_AUDIT_COMMANDS_H
#define SERVER_SECURITY_AUDIT_COMMANDS_H

#include "modules/acl/rights.h"
#include "server/security/audit.h"

/* Which commands the audit log records, and which of their arguments. Only while the audit log is on. */

/* A client whose `name` points to this array is the console: all its commands get a line, with their keys. */
extern const char audit_console_name[];

/* As op_host.admitted: keeps the words of a change, or of those that an EXEC runs, until the client has its reply. */
struct plan audit_admitted(void *ctx, const struct call *call);
/* As op_host.needs_admission: the command, or the one that it wraps, gets a line. */
bool audit_concerns(const struct call *call);
/* Called by a front end when the client's reply is written; it begins at `before`. */
void audit_answered(struct server *server, const struct op_client *client, size_t before);
/* Called when the client's command will get no reply. */
void audit_abandoned(struct server *server, const struct op_client *client);
/* Called when a script has run the command on this node; its reply begins at `before`. */
void audit_ran_in_script(struct server *server, const struct call *call, size_t before);
void audit_refusal(
    struct server *server, const struct op_client *client, const struct refusal *refusal);

#endif
