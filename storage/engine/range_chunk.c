#include "storage/engine/range_chunk.h"

#include "base/check.h"
#include "base/codec.h"
#include "base/crc32c.h"
#include "storage/effect.h"

#define MAGIC UINT32_C(0x6b6e6863)

enum { ENTRY_FRONT = 16, OPTION_EXPIRES = 1, OPTION_COMPRESSED = 2, PART_FRONT = 4 };
_Static_assert(ENTRY_FRONT + 8 == RANGE_ENTRY_FRONT_MAX, "the front of an entry that expires");

void range_chunk_begin(struct range_chunk *chunk, uint8_t *at, size_t capacity)
{
    ASSERT(capacity > RANGE_CHUNK_FRONT);
    *chunk = (struct range_chunk){.out = buffer_fixed(at, capacity)};
    buffer_wrote(&chunk->out, RANGE_CHUNK_FRONT);
}

static size_t front_size(const struct value *value)
{
    return value->expires_ms != 0 ? RANGE_ENTRY_FRONT_MAX : ENTRY_FRONT;
}

static uint8_t options_of(const struct value *value)
{
    return (value->expires_ms != 0 ? OPTION_EXPIRES : 0) |
        (value->is_compressed ? OPTION_COMPRESSED : 0);
}

/* everything of an entry but its value */
static void put_front(struct range_chunk *chunk, struct bytes key, const struct value *value)
{
    ASSERT(key.size <= KEY_SIZE_MAX_STORED && value->bytes.size <= VALUE_SIZE_MAX);
    codec_put_u16(&chunk->out, (uint16_t)key.size);
    codec_put_u8(&chunk->out, value->flags);
    codec_put_u8(&chunk->out, options_of(value));
    codec_put_u32(&chunk->out, (uint32_t)value->bytes.size);
    codec_put_u64(&chunk->out, value->version);
    if (value->expires_ms != 0) codec_put_u64(&chunk->out, (uint64_t)value->expires_ms);
    codec_put_bytes(&chunk->out, key);
    chunk->entries++;
}

bool range_chunk_add(struct range_chunk *chunk, struct bytes key, const struct value *value)
{
    size_t size = front_size(value) + key.size + value->bytes.size;
    if (size > chunk->out.capacity - chunk->out.size) return false;
    put_front(chunk, key, value);
    codec_put_bytes(&chunk->out, value->bytes);
    return true;
}

size_t range_chunk_part(
    struct range_chunk *chunk, struct bytes key, const struct value *value, size_t offset)
{
    ASSERT(chunk->entries == 0 && offset < value->bytes.size && !value->is_compressed);
    ASSERT(chunk->out.capacity - chunk->out.size > front_size(value) + key.size + PART_FRONT);
    put_front(chunk, key, value);
    codec_put_u32(&chunk->out, (uint32_t)offset);
    size_t room = chunk->out.capacity - chunk->out.size;
    size_t left = value->bytes.size - offset;
    size_t size = left < room ? left : room;
    codec_put_bytes(&chunk->out, bytes_of(value->bytes.at + offset, size));
    return size;
}

void range_chunk_dictionary(struct range_chunk *chunk, uint8_t id, struct bytes dictionary)
{
    ASSERT(chunk->entries == 0 && dictionary.size < chunk->out.capacity - chunk->out.size);
    codec_put_u8(&chunk->out, id);
    codec_put_bytes(&chunk->out, dictionary);
    chunk->entries++;
}

struct bytes range_chunk_end(struct range_chunk *chunk, uint16_t range, uint8_t kind)
{
    ASSERT(chunk->entries > 0);
    uint8_t *at = chunk->out.at;
    store_u32(at, MAGIC);
    store_u32(at + 8, (uint32_t)chunk->out.size);
    store_u32(at + 12, chunk->entries);
    store_u16(at + 16, range);
    at[18] = kind;
    memset(at + 19, 0, RANGE_CHUNK_FRONT - 19);
    store_u32(at + 4, crc32c(0, at + 8, chunk->out.size - 8));
    return bytes_of(at, chunk->out.size);
}

enum err range_chunk_open(
    struct bytes chunk, struct range_chunk_front *front_out, struct bytes *entries_out)
{
    const uint8_t *at = chunk.at;
    if (chunk.size <= RANGE_CHUNK_FRONT || load_u32(at) != MAGIC) return ERR_CORRUPT;
    if (load_u32(at + 8) != chunk.size) return ERR_CORRUPT;
    if (load_u32(at + 4) != crc32c(0, at + 8, chunk.size - 8)) return ERR_CORRUPT;
    struct range_chunk_front front = {
        .entries = load_u32(at + 12), .range = load_u16(at + 16), .kind = at[18]};
    if (front.kind < RANGE_CHUNK_ENTRIES || front.kind > RANGE_CHUNK_DICTIONARY) return ERR_CORRUPT;
    if (front.entries == 0) return ERR_CORRUPT;
    *front_out = front;
    *entries_out = bytes_of(at + RANGE_CHUNK_FRONT, chunk.size - RANGE_CHUNK_FRONT);
    return OK;
}

/* reads front and key; *value_out has the whole value's size and no bytes */
static void get_front(struct codec_reader *in, struct bytes *key_out, struct value *value_out)
{
    size_t key_size = codec_get_u16(in);
    uint8_t flags = codec_get_u8(in), options = codec_get_u8(in);
    *value_out = (struct value){.bytes = {.size = codec_get_u32(in)}, .flags = flags};
    value_out->version = codec_get_u64(in);
    value_out->is_compressed = (options & OPTION_COMPRESSED) != 0;
    if ((options & OPTION_EXPIRES) != 0) value_out->expires_ms = (int64_t)codec_get_u64(in);
    *key_out = codec_get_bytes(in, key_size);
    codec_expect(in, key_size >= 2 && key_size <= KEY_SIZE_MAX_STORED);
    codec_expect(in, value_out->bytes.size <= VALUE_SIZE_MAX && value_out->version >> 48 == 0);
    codec_expect(in, options == options_of(value_out));
}

enum err range_chunk_next(struct bytes *rest, struct bytes *key_out, struct value *value_out)
{
    if (rest->size == 0) return ERR_NOT_FOUND;
    struct codec_reader in = {.rest = *rest};
    get_front(&in, key_out, value_out);
    value_out->bytes = codec_get_bytes(&in, value_out->bytes.size);
    if (in.failed) return ERR_CORRUPT;
    *rest = in.rest;
    return OK;
}

enum err range_chunk_part_get(struct bytes entries, struct bytes *key_out, struct value *value_out,
    size_t *offset_out, size_t *whole_out)
{
    struct codec_reader in = {.rest = entries};
    get_front(&in, key_out, value_out);
    size_t offset = codec_get_u32(&in), whole = value_out->bytes.size;
    if (value_out->is_compressed) return ERR_CORRUPT;
    if (in.rest.size == 0 || offset >= whole || in.rest.size > whole - offset) return ERR_CORRUPT;
    value_out->bytes = in.rest;
    *offset_out = offset;
    *whole_out = whole;
    return OK;
}

struct bytes range_chunk_dictionary_get(struct bytes entries, uint8_t *id_out)
{
    ASSERT(entries.size > 0);
    *id_out = entries.at[0];
    return bytes_skip(entries, 1);
}
