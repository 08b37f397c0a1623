#ifndef SERVER_REDIS_COMMAND_ARGUMENTS_H
#define SERVER_REDIS_COMMAND_ARGUMENTS_H

#include "exec/call/command.h"

/* Writes the field `arguments` of COMMAND DOCS, from a row's syntax, which must not be empty. `specs` is the number of
 * key specs that COMMAND INFO shows for the row. */
void reply_command_arguments(struct call *call, const char *syntax, uint32_t specs);

#endif
