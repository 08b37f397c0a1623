#ifndef CLI_CLIENT_PROMPT_SHOW_H
#define CLI_CLIENT_PROMPT_SHOW_H

#include "base/buffer.h"

/* Replies as `duramen cli` prints them. Pure. */

enum show_style {
    SHOW_TYPED, /* for people, as redis-cli on a terminal: printable ASCII only */
    SHOW_TEXT, /* the same, but a string is a report: unquoted, with its lines */
    SHOW_RAW, /* a line for each value, with its bytes as they are */
    SHOW_HEX, /* the same, with strings in hexadecimal */
    SHOW_JSON,
};

/* Appends one complete reply of RESP 2 or 3, and a line end. False: it is malformed, or is nested too deeply. */
bool show_reply(struct buffer *out, struct bytes reply, enum show_style style) MUST_CHECK;
/* Takes one reply off the front of *rest. Returns the first error in it, however deep; at == NULL: there is none. */
struct bytes show_skip(struct bytes *rest);

#endif
