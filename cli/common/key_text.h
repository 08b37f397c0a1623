#ifndef CLI_COMMON_KEY_TEXT_H
#define CLI_COMMON_KEY_TEXT_H

#include <jansson.h>

#include "base/buffer.h"

/* Keys and values as the client commands print and read them. Pure. Out of memory sets out->failed. */

enum key_form {
    FORM_BYTES, /* as they are */
    FORM_HEX,
    /* As they are if that is text without control characters, else in quotes and escaped as by redis-cli: */
    FORM_FIELD, /* for a field of a line; empty text and a leading quote are quoted too */
    FORM_LINES, /* for a terminal; line ends and tabs count as text */
};

void key_text_put(struct buffer *out, struct bytes bytes, enum key_form form);
/* Reads a member of json_put_bytes() into `out`, replacing its content. False: there is no such member. */
bool key_text_get_member(const json_t *object, const char *name, struct buffer *out);
/* Appends the bytes that pairs of hex digits stand for; white space is skipped. False: the text is not valid hex. */
bool key_text_from_hex(struct buffer *out, struct bytes text) MUST_CHECK;

#endif
