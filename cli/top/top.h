#ifndef CLI_TOP_TOP_H
#define CLI_TOP_TOP_H

#include "cli/top/top_poll.h"

/* duramen top. A frame is the cluster at one moment, as docs/schemas/top.json describes it: what --json prints, and all
 * that is drawn. */

/* cli/top/top_frame.c: adds up the replies of a round. NULL: no memory. */
json_t *top_frame(const struct top_poll *poll);

struct top_look {
    unsigned columns;
    unsigned rows; /* 0: any number */
    bool colors;
};

/* cli/top/top_draw.c: appends lines of printable ASCII that fit, with codes for colors if those are wanted. */
void top_draw(const json_t *frame, struct top_look look, struct buffer *out);

#endif
