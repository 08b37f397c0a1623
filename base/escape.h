#ifndef BASE_ESCAPE_H
#define BASE_ESCAPE_H

#include "base/buffer.h"

/* ---- for people: printable ASCII, as in redis-cli: \n, \", \xff. Out of memory sets out->failed ---- */

/* Appends the escaped bytes, without quotes. */
void escape_bytes(struct buffer *out, struct bytes bytes);
/* Appends the bytes as they are if they read as exactly one unambiguous word; else escaped and in quotes. */
void escape_word(struct buffer *out, struct bytes bytes);

/* ---- for JSON, and for logfmt, which quotes its values in the same way ---- */

enum { ESCAPE_JSON_MAX = 6 }; /* bytes that one character can become */

/* Writes as many whole characters as fit, escaped but without quotes, and consumes them from *text. Returns the bytes
 * written; no NUL follows. Control characters (C0, DEL, C1) and U+2028 and U+2029, at which some readers end a line,
 * become \uXXXX. A byte that is not UTF-8 becomes U+FFFD. */
size_t escape_json(struct bytes *text, char *target, size_t capacity);
/* Appends the whole text, escaped in that way and in quotes. Out of memory sets out->failed. */
void escape_quoted(struct buffer *out, struct bytes text);
/* Whether a logfmt value must be quoted. */
bool escape_needs_quotes(struct bytes value);

#endif
