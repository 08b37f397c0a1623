#ifndef CLI_ADMIN_STATUS_H
#define CLI_ADMIN_STATUS_H

#include <jansson.h>
#include <stdbool.h>

/* A node's /status for people. What is printed has to be made harmless first: status_make_printable(). */

/* cli/admin/status_older.c: gives the answer of a node without a verdict one, and its members what they lack, as far
 * as that follows from the rest. False: it is no node's status. */
bool status_complete(json_t *status);

/* cli/admin/status_text.c: */

/* Escapes control characters and what is not ASCII, in all its texts. */
void status_make_printable(json_t *status);
/* One line: the verdict, why, and what to do. */
void status_print_verdict(const json_t *status, bool colour);
/* That, a row for each member, and what is to be said of the cluster. `node`: the address that has answered. */
void status_print(const json_t *status, const char *node, bool colour);
/* A line for each running or failed regrouping, behind `before`. */
void status_print_regroupings(const json_t *status, const char *before);
/* Says so, behind `before`, if some members could do more than the cluster's level allows. */
void status_print_between(const json_t *status, const char *before);

/* cli/admin/status_details.c: all figures of the node, as versions before 0.7 printed them. */
void status_print_details(const json_t *status, const char *node);

/* cli/admin/member.c: prints the members of an answer of /status, with their addresses. */
void member_print_table(const json_t *status);

#endif
