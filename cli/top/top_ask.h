#ifndef CLI_TOP_TOP_ASK_H
#define CLI_TOP_TOP_ASK_H

#include "cli/common/operator.h"

/* A node's status and activity: by HTTP, or by INFO where that cannot be had. Blocks. A line is one thread's. */

struct top_line {
    struct operator_input input; /* its current node is asked */
    bool by_resp;
    struct client_resp resp; /* stays open; the owner closes it */
    enum { TOP_ANSWERED, TOP_SILENT, TOP_OLDER, TOP_REFUSED } outcome; /* of the last question */
};

/* Tries all nodes of the line, whatever they speak, and leaves it at the one that answers. NULL: see resp.detail. */
json_t *top_find_status(struct top_line *line);
/* Both ask only the current node, and return NULL if it does not answer. */
json_t *top_ask_status(struct top_line *line);
json_t *top_ask_activity(struct top_line *line);

/* Points the line to a member of the status that has come through `teller`. False: it has no node now. */
bool top_line_to_member(struct top_line *line, const struct top_line *teller, const json_t *status,
    const json_t *member);

#endif
