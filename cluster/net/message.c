#include "cluster/net/message.h"

#include "base/check.h"

enum { TYPE = 0, FLAGS = 2, GROUP = 4, SIZE = 8, ZERO = 12 };

uint8_t *message_reserve(struct buffer *out, uint16_t type, uint32_t group, size_t size)
{
    ASSERT(type != 0 && size <= UINT32_MAX);
    uint8_t *at = buffer_reserve(out, message_size(size));
    if (at == NULL) return NULL;
    store_u64(at + message_size(size) - 8, 0);
    store_u16(at + TYPE, type);
    store_u16(at + FLAGS, 0);
    store_u32(at + GROUP, group);
    store_u32(at + SIZE, (uint32_t)size);
    store_u32(at + ZERO, 0);
    buffer_wrote(out, message_size(size));
    return at + MESSAGE_HEADER_SIZE;
}

bool message_put(
    struct buffer *out, uint16_t type, uint32_t group, struct bytes head, struct bytes tail)
{
    uint8_t *at = message_reserve(out, type, group, head.size + tail.size);
    if (at == NULL) return false;
    if (head.size > 0) memcpy(at, head.at, head.size);
    if (tail.size > 0) memcpy(at + head.size, tail.at, tail.size);
    return true;
}

void message_send(const struct net *net, uint16_t to, const struct message *message)
{
    struct buffer frame = {0};
    if (!message_put(&frame, message->type, message->group, message->body, bytes_of(NULL, 0)))
        return;
    store_u16(frame.at + FLAGS, message->flags);
    (void)net->send(net->ctx, to, NET_CONTROL, buffer_view(&frame));
    buffer_deinit(&frame);
}

enum err message_next(struct bytes *rest, struct message *out)
{
    if (rest->size == 0) return ERR_NOT_FOUND;
    if (rest->size < MESSAGE_HEADER_SIZE) return ERR_CORRUPT;
    const uint8_t *at = rest->at;
    size_t size = load_u32(at + SIZE);
    if (load_u16(at + TYPE) == 0 || load_u32(at + ZERO) != 0) return ERR_CORRUPT;
    if (size > rest->size - MESSAGE_HEADER_SIZE) return ERR_CORRUPT;
    size_t whole = message_size(size);
    if (whole > rest->size) return ERR_CORRUPT;
    for (size_t i = MESSAGE_HEADER_SIZE + size; i < whole; i++) {
        if (at[i] != 0) return ERR_CORRUPT;
    }
    *out = (struct message){
        .type = load_u16(at + TYPE),
        .flags = load_u16(at + FLAGS),
        .group = load_u32(at + GROUP),
        .body = bytes_of(at + MESSAGE_HEADER_SIZE, size),
    };
    *rest = bytes_skip(*rest, whole);
    return OK;
}
