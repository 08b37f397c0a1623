#ifndef CLI_TOP_TOP_ASK_H
#define CLI_TOP_TOP_ASK_H

#include "cli/common/operator.h"

/* Fetches a node's status and activity over HTTP, or with INFO if HTTP is not available. Blocks. A line is a connection
 * that belongs to one thread. */

struct top_line {
    struct operator_input input; /* requests go to its current node */
    bool by_resp;
    struct client_resp resp; /* stays open; the owner closes it */
    enum { TOP_ANSWERED, TOP_SILENT, TOP_OLDER, TOP_REFUSED } outcome; /* of the last request */
};

/* Tries all nodes of the line, in either protocol, and stays at the one that replies. NULL: see resp.detail. */
json_t *top_find_status(struct top_line *line);
/* Both query only the current node, and return NULL if it does not reply. */
json_t *top_ask_status(struct top_line *line);
json_t *top_ask_activity(struct top_line *line);

/* Points the line to a member from the status that `teller` has fetched. False: the member has no usable address. */
bool top_line_to_member(struct top_line *line, const struct top_line *teller, const json_t *status,
    const json_t *member);

#endif
