#ifndef RESP_REPLY_H
#define RESP_REPLY_H

#include "resp/answer.h"

/* The parser of RESP2 and RESP3 replies. Pure. It has one grammar and two entry points: reply_take() decodes a reply
 * that is in memory whole, and reply_parse() finds the ends of replies in a stream that arrives in any pieces. */

/* Returns whether the first byte is the type of a reply. Pushes and attributes are not replies. */
bool reply_begins(struct bytes bytes);

/* Takes one element off the front of *rest; of an aggregate only the header, so its elements are taken next. Verbatim
 * strings, big numbers and booleans are read as their RESP2 equivalents. False, and *rest is unchanged: the element is
 * incomplete or malformed, or is a push, an attribute or a blob error. */
bool reply_take(struct bytes *rest, struct answer_piece *piece_out);
/* Takes `count` elements off the front of *rest, with all that they contain. False: reply_take() has failed for one. */
bool reply_skip_elements(struct bytes *rest, uint64_t count);

/* What reply_parse() reports. It counts and skips the bodies of strings, so a load generator needs no more memory for a
 * 16 MiB reply than for a short one. */
struct reply {
    char type; /* '+', '-', ':', '$', '*', '_', '%', ... of the reply itself; a null is '_' */
    int64_t number; /* an integer's value; a string's size; an aggregate's count of elements */
    uint64_t strings; /* strings inside an aggregate */
    uint64_t nulls; /* nulls inside an aggregate */
    uint64_t bytes; /* of all strings */
    struct bytes text; /* of '+', '-' and other one-line replies; borrows from the input */
};

struct reply_parser {
    bool busy; /* inside a reply */
    bool pushed; /* inside an out-of-band push, which is dropped */
    bool in_body;
    uint64_t pending; /* elements still to come */
    uint64_t body_left; /* of the string being skipped, its CRLF not counted */
    struct reply reply;
};

enum { REPLY_LINE_MAX = 65536 };

enum reply_result {
    REPLY_MORE, /* no whole reply yet; *consumed_out bytes are done with, call again with the rest */
    REPLY_DONE, /* *reply_out is set; *consumed_out bytes belong to it */
    REPLY_BROKEN, /* these bytes are not RESP */
};

/* Zero-initialised is ready. */
enum reply_result reply_parse(
    struct reply_parser *parser, struct bytes input, size_t *consumed_out, struct reply *reply_out);

/* Between two replies: bytes may be matched against an expected reply directly. */
static inline bool reply_idle(const struct reply_parser *parser)
{
    return !parser->busy;
}

#endif
