#ifndef EXEC_CALL_REDACT_H
#define EXEC_CALL_REDACT_H

#include "base/bytes.h"

/* Finds the arguments of a command that may be passwords: for the slow log, MONITOR, the audit log and the prompt's
 * history. */

/* `command` is the name in the command table, such as "acl|setuser". `accepted`: the command is shown only if the node
 * has accepted it, so every password in it has its marker. */
bool redact_is_secret(
    const char *command, const struct bytes *argv, uint32_t position, bool accepted);
/* The argument, or "(redacted)". */
struct bytes redact_argument(
    const char *command, const struct bytes *argv, uint32_t position, bool accepted);

#endif
