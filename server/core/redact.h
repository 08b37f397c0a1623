#ifndef SERVER_CORE_REDACT_H
#define SERVER_CORE_REDACT_H

#include "base/bytes.h"

/* Which arguments of a command may be passwords: for the slow log, monitors, the audit and a prompt's history. Pure. */

/* `command` is its name in the table, as "acl|setuser". `accepted`: it is only shown if the node has taken it, so no
 * password can have stood in it without its mark. */
bool redact_is_secret(
    const char *command, const struct bytes *argv, uint32_t position, bool accepted);
/* The argument, or "(redacted)". */
struct bytes redact_argument(
    const char *command, const struct bytes *argv, uint32_t position, bool accepted);

#endif
