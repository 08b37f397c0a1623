#ifndef CLUSTER_NET_MESSAGE_H
#define CLUSTER_NET_MESSAGE_H

#include "base/buffer.h"
#include "base/bytes.h"
#include "base/io.h"

/* Messages between nodes, packed into frames: what the cores and the driver of one node say to those of another.
 * Sender, sequence number and encryption belong to the packet around the frames (cluster/net/envelope.h).
 *
 * A message, little-endian, all of it a multiple of 8 bytes long:
 *
 *     0  u16  type   not 0
 *     2  u16  flags
 *     4  u32  group
 *     8  u32  size of the body
 *    12  u32  0
 *    16  body, then zeros up to the next multiple of 8
 *
 * A body begins at a multiple of 8 bytes from the begin of the frame's body.  */

enum { MESSAGE_HEADER_SIZE = 16 };

struct message {
    uint16_t type;
    uint16_t flags;
    uint32_t group;
    struct bytes body; /* borrows from the frame */
};

/* Bytes a message with a body of `size` takes. */
static inline size_t message_size(size_t size)
{
    return MESSAGE_HEADER_SIZE + round_up(size, 8);
}

/* Appends a message and returns where the caller writes all `size` bytes of its body: valid until the next change of
 * `out`. NULL: no memory, `out` is as it was but for `failed`. */
uint8_t *message_reserve(struct buffer *out, uint16_t type, uint32_t group, size_t size) MUST_CHECK;

/* Appends a message whose body is `head`, then `tail`. False: no memory, as above. */
bool message_put(struct buffer *out, uint16_t type, uint32_t group, struct bytes head,
    struct bytes tail) MUST_CHECK;

/* Sends a frame of this one message on the control lane, at once; it may get lost. */
void message_send(const struct net *net, uint16_t to, const struct message *message);

/* Reads the next message and advances *rest. ERR_NOT_FOUND: there are no more; ERR_CORRUPT: not a message. After an
 * error *rest and *out are as they were. */
enum err message_next(struct bytes *rest, struct message *out) MUST_CHECK;

#endif
