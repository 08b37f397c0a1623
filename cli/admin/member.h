#ifndef CLI_ADMIN_MEMBER_H
#define CLI_ADMIN_MEMBER_H

#include <jansson.h>

/* Prints the members of an answer of /status, with their addresses. */
void member_print_table(const json_t *status, const char *node);

#endif
