#ifndef EXEC_DISPATCH_ONCE_H
#define EXEC_DISPATCH_ONCE_H

#include "exec/call/call.h"

/* Exactly-once writes, and a range's own hidden keys. */

extern const struct command commands_once[];
extern struct module once_module;

/* Writes the key in ONCE_BUCKET under which `range` stores a client's replies, and returns its size. `front` is the
 * front end: 'r' (RESP) or 'h' (HTTP), whose replies differ, in upper case for a user other than `default`. Job ids use
 * 'j'. */
enum { ONCE_CLIENT_MAX = 128 };
size_t once_key(struct op_host *host, uint16_t range, char front, struct bytes client,
    uint8_t at[KEY_SIZE_MAX]);
/* Like once_key() without a node, in two steps. The first searches for the range's hash tag, so callers cache it. */
uint32_t once_tag(uint16_t range, uint32_t ranges);
size_t once_tagged_key(uint32_t tag, char front, struct bytes client, uint8_t at[KEY_SIZE_MAX]);
/* Parses such a key, from a cluster with any number of ranges. Returns the front end, or '\0' if the key is invalid. */
char once_front(struct bytes key, struct bytes *client_out);

#endif
