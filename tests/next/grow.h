#ifndef TESTS_NEXT_GROW_H
#define TESTS_NEXT_GROW_H

#include "base/check.h"
#include "base/registry.h"
#include "cluster/net/packing.h"

/* Plays what a later version may do: it adds a field at the end of messages. */

/* Not those whose last part is data up to the end. */
static inline bool grows(uint16_t type)
{
    switch (type) {
    case WIRE_PART:
    case WIRE_REQUEST:
    case WIRE_REPLY:
    case WIRE_SNAPSHOT_CHUNK:
    case WIRE_MEND:
    case WIRE_TABLE:
    case WIRE_DIGEST:
    case WIRE_BACKUP:
    case WIRE_TOLD:
        return false;
    default:
        return true;
    }
}

/* Returns the messages of a frame; those of a packed one are in the empty `room`. */
static inline struct bytes unpacked_frame(struct bytes frame, struct buffer *room)
{
    struct bytes rest = frame;
    struct message first;
    if (message_next(&rest, &first) != OK || first.type != WIRE_PACKED) return frame;
    enum err err = packing_unpack(first.body, room);
    ASSERT(err == OK && rest.size == 0);
    return buffer_view(room);
}

/* Appends the frame's messages to `out`, each with a further field. False: no memory. */
static inline bool grow_frame(struct bytes frame, struct buffer *out)
{
    static const uint8_t field[8] = {0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff};
    struct message message;
    struct buffer room = {0};
    frame = unpacked_frame(frame, &room);
    while (message_next(&frame, &message) == OK) {
        size_t more = grows(message.type) ? sizeof field : 0;
        uint8_t *at = message_reserve(out, message.type, message.group, message.body.size + more);
        if (at == NULL) break;
        store_u16(at - MESSAGE_HEADER_SIZE + 2, message.flags);
        if (message.body.size > 0) memcpy(at, message.body.at, message.body.size);
        if (more > 0) memcpy(at + message.body.size, field, more);
    }
    buffer_deinit(&room);
    return !out->failed;
}

#endif
