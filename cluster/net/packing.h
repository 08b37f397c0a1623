#ifndef CLUSTER_NET_PACKING_H
#define CLUSTER_NET_PACKING_H

#include "cluster/net/message.h"

/* Merges the messages of a frame into one body. Each range has Raft messages of its own, and their 72 bytes of headers
 * are mostly zeros. A packed message is:
 *
 *     varints  type, group, size of the body
 *     varint   how many of the body's first 8-byte words follow as varints
 *     those varints, and then the rest of the body without padding */

enum { PACKING_FRAME_MAX = 64 << 10 };

/* Appends the packed form of a frame of up to PACKING_FRAME_MAX bytes, whose messages have no flags.
 * False: no memory. */
bool packing_pack(struct bytes frame, struct buffer *out) MUST_CHECK;
/* Writes the frame to the empty `out`. ERR_CORRUPT, also if it would be too large; ERR_NOMEM. */
enum err packing_unpack(struct bytes packed, struct buffer *out) MUST_CHECK;

#endif
