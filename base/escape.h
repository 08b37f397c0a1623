#ifndef BASE_ESCAPE_H
#define BASE_ESCAPE_H

#include "base/buffer.h"

/* ---- for people: printable ASCII, as in redis-cli: \n, \", \xff. `out` remembers a lack of memory ---- */

/* Appends what stands between the quotes. */
void escape_bytes(struct buffer *out, struct bytes bytes);
/* Appends them as they are if that cannot be mistaken for none, several or others; else in quotes. */
void escape_word(struct buffer *out, struct bytes bytes);

/* ---- for JSON, and for logfmt, which quotes its values in the same way ---- */

enum { ESCAPE_JSON_MAX = 6 }; /* bytes that one character can become */

/* Writes what stands between the quotes, as many whole characters as fit, and takes these off *text. Returns the bytes
 * written; no NUL follows. Control characters (C0, DEL, C1) and U+2028 and U+2029, at which some readers end a line,
 * become \uXXXX. A byte that is not UTF-8 becomes U+FFFD. */
size_t escape_json(struct bytes *text, char *target, size_t capacity);
/* Appends all of the text so, in quotes. `out` remembers a lack of memory. */
void escape_quoted(struct buffer *out, struct bytes text);
/* Whether a logfmt value must be quoted. */
bool escape_needs_quotes(struct bytes value);

#endif
