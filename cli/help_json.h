#ifndef CLI_HELP_JSON_H
#define CLI_HELP_JSON_H

#include "base/subcommand.h"

/* `duramen help --json`: prints the program's tables, from which scripts/reference makes the manual's reference. With
 * `only`, it prints that subcommand and no commands. Returns the exit code. */
int help_print_json(const struct subcommand *only);

#endif
