#include "cluster/net/packing.h"

#include "base/check.h"
#include "base/varint.h"

enum {
    WORD = 8,
    WORDS_MAX = 16,
    SHORT_BITS = 49 /* up to here a varint is shorter than the word */
};

/* Writes at most message_size() bytes. */
static uint8_t *pack_message(const struct message *message, uint8_t *at)
{
    struct bytes rest = message->body;
    at += varint_put(at, message->type);
    ASSERT(message->flags == 0);
    at += varint_put(at, message->group);
    at += varint_put(at, rest.size);
    uint8_t *count_at = at++, count = 0;
    for (; count < WORDS_MAX && rest.size >= WORD && load_u64(rest.at) >> SHORT_BITS == 0;
        count++) {
        at += varint_put(at, load_u64(rest.at));
        rest = bytes_skip(rest, WORD);
    }
    *count_at = count;
    memcpy(at, rest.at, rest.size);
    return at + rest.size;
}

bool packing_pack(struct bytes frame, struct buffer *out)
{
    ASSERT(frame.size <= PACKING_FRAME_MAX);
    uint8_t *begin = buffer_reserve(out, frame.size), *at = begin;
    if (begin == NULL) return false;
    struct message message;
    while (message_next(&frame, &message) == OK)
        at = pack_message(&message, at);
    ASSERT(frame.size == 0);
    buffer_wrote(out, (size_t)(at - begin));
    return true;
}

static bool take_at_most(struct bytes *rest, uint64_t most, uint64_t *number_out)
{
    return varint_take(rest, number_out) && *number_out <= most;
}

static enum err unpack_message(struct bytes *rest, struct buffer *out)
{
    uint64_t type, group, size, count, word;
    bool is_sound = take_at_most(rest, UINT16_MAX, &type) && type != 0 &&
        take_at_most(rest, UINT32_MAX, &group) && take_at_most(rest, PACKING_FRAME_MAX, &size) &&
        take_at_most(rest, size / WORD, &count);
    if (!is_sound || out->size + message_size(size) > PACKING_FRAME_MAX) return ERR_CORRUPT;
    uint8_t *at = message_reserve(out, (uint16_t)type, (uint32_t)group, size);
    if (at == NULL) return ERR_NOMEM;
    for (; count > 0; count--, at += WORD, size -= WORD) {
        if (!varint_take(rest, &word)) return ERR_CORRUPT;
        store_u64(at, word);
    }
    if (rest->size < size) return ERR_CORRUPT;
    memcpy(at, rest->at, size);
    *rest = bytes_skip(*rest, size);
    return OK;
}

enum err packing_unpack(struct bytes packed, struct buffer *out)
{
    while (packed.size > 0)
        TRY(unpack_message(&packed, out));
    return OK;
}
