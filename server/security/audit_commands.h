#ifndef SERVER_SECURITY_AUDIT_COMMANDS_H
#define SERVER_SECURITY_AUDIT_COMMANDS_H

#include "modules/acl/rights.h"
#include "server/security/audit.h"

/* Which commands get a line in the audit, and what of them. Only while the audit is on. */

/* As op_host.admitted: keeps the words of a change, or of those that an EXEC runs, until the client is answered. */
struct plan audit_admitted(void *ctx, const struct call *call);
/* As op_host.needs_admission: the command, or the one that it wraps, gets a line. */
bool audit_concerns(const struct call *call);
/* From a door: the client's answer begins at `before`. */
void audit_answered(struct server *server, const struct op_client *client, size_t before);
/* It will get none. */
void audit_abandoned(struct server *server, const struct op_client *client);
/* A script has run it here; its answer begins at `before`. */
void audit_ran_in_script(struct server *server, const struct call *call, size_t before);
void audit_refusal(
    struct server *server, const struct op_client *client, const struct refusal *refusal);

#endif
