#ifndef CLI_ADMIN_STATUS_H
#define CLI_ADMIN_STATUS_H

#include <jansson.h>

/* Prints a node's /status for people. Sanitise it with status_make_printable() first. */

/* cli/admin/status_older.c: adds the health status (*verdict*) and missing member fields to an older node's reply, as
 * far as they can be derived. False: the JSON is not a node's status. */
bool status_complete(json_t *status);

/* cli/admin/status_text.c: */

/* Escapes control characters and what is not ASCII, in all its texts. */
void status_make_printable(json_t *status);
/* Prints one line: the health status, its reason, and what to do. */
void status_print_verdict(const json_t *status, bool colour);
/* Prints that line, a row for each member, and the notes on the cluster. `node` is the address that has replied. */
void status_print(const json_t *status, const char *node, bool colour);
/* Prints a line for each running or failed regrouping, with the prefix `before`. */
void status_print_regroupings(const json_t *status, const char *before);
/* Prints a note, with the prefix `before`, if some members support more than the cluster version allows. */
void status_print_between(const json_t *status, const char *before);

/* cli/admin/status_details.c: all figures of the node, as versions before 0.7 printed them. */
void status_print_details(const json_t *status, const char *node);

/* cli/admin/member.c: prints the members of a reply of /status, with their addresses. */
void member_print_table(const json_t *status);

#endif
