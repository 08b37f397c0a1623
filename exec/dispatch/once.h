#ifndef EXEC_DISPATCH_ONCE_H
#define EXEC_DISPATCH_ONCE_H

#include "exec/call/call.h"

/* Exactly-once writes, and the hidden keys that a range has for itself. */

extern const struct command commands_once[];

/* The key in ONCE_BUCKET under which `range` remembers a client of the front door `front` ('r' or 'h': answers differ;
 * capitals for a user other than `default`); returns its size. */
enum { ONCE_CLIENT_MAX = 128 };
size_t once_key(struct op_host *host, uint16_t range, char front, struct bytes client,
    uint8_t at[KEY_SIZE_MAX]);
/* The same without a node, in two steps. The first searches for the range's hash tag, so callers keep its result. */
uint32_t once_tag(uint16_t range, uint32_t ranges);
size_t once_tagged_key(uint32_t tag, char front, struct bytes client, uint8_t at[KEY_SIZE_MAX]);
/* Takes such a key apart, of a cluster with any number of ranges: returns the front door; '\0': it is none. */
char once_front(struct bytes key, struct bytes *client_out);

#endif
