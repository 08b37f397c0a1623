#ifndef BASE_ESCAPE_H
#define BASE_ESCAPE_H

#include "base/buffer.h"

/* Any bytes as printable ASCII, in the manner of redis-cli: \n, \", \xff. `out` remembers a lack of memory. */

/* Appends what stands between the quotes. */
void escape_bytes(struct buffer *out, struct bytes bytes);
/* Appends them as they are if that cannot be mistaken for none, several or others; else in quotes. */
void escape_word(struct buffer *out, struct bytes bytes);

#endif
