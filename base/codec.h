#ifndef BASE_CODEC_H
#define BASE_CODEC_H

#include "base/buffer.h"
#include "base/check.h"
#include "base/progress.h"

/* Encodes and decodes the fields of records on disk and of messages between nodes. Numbers are little-endian and
 * unaligned. A text is a u32 size followed by the bytes. A string is a u8 size followed by a C string without
 * its NUL.
 *
 * Errors are sticky in both directions, so a caller handles all fields and then checks once: buffer.failed after
 * writing, codec_reader.failed or codec_at_end() after reading. */

/* ---- writing ---- */

/* Appends `bytes` without a size. */
static inline void codec_put_bytes(struct buffer *out, struct bytes bytes)
{
    if (bytes.size == 0) return;
    if (bytes.size <= out->capacity - out->size) { /* a number becomes a single store */
        progress_copy(out->at + out->size, bytes.at, bytes.size);
        out->size += bytes.size;
    } else if (buffer_append(out, bytes.at, bytes.size) != OK) {
        out->failed = true;
    }
}

/* Each of these appends one field. */
static inline void codec_put_u8(struct buffer *out, uint8_t value)
{
    codec_put_bytes(out, bytes_of(&value, sizeof value));
}

static inline void codec_put_u16(struct buffer *out, uint16_t value)
{
    codec_put_bytes(out, bytes_of(&value, sizeof value));
}

static inline void codec_put_u32(struct buffer *out, uint32_t value)
{
    codec_put_bytes(out, bytes_of(&value, sizeof value));
}

static inline void codec_put_u64(struct buffer *out, uint64_t value)
{
    codec_put_bytes(out, bytes_of(&value, sizeof value));
}

static inline void codec_put_text(struct buffer *out, struct bytes text)
{
    codec_put_u32(out, (uint32_t)text.size);
    codec_put_bytes(out, text);
}

/* Appends the C string in an array of `capacity` bytes. */
static inline void codec_put_string(struct buffer *out, const char *string, size_t capacity)
{
    size_t size = strlen(string);
    ASSERT(size < capacity && size <= UINT8_MAX);
    codec_put_u8(out, (uint8_t)size);
    codec_put_bytes(out, bytes_of(string, size));
}

/* ---- reading ---- */

/* Initialise as {.rest = input}. A read beyond the end sets `failed`; that read and all later ones return zero or
 * empty bytes. Returned bytes borrow from the input. */
struct codec_reader {
    struct bytes rest;
    bool failed;
};

/* Fails the reader unless `valid`; for values that the format does not allow. */
static inline void codec_expect(struct codec_reader *reader, bool valid)
{
    if (!valid) reader->failed = true;
}

/* Consumes the next `size` bytes. */
static inline struct bytes codec_get_bytes(struct codec_reader *reader, size_t size)
{
    if (reader->failed || reader->rest.size < size) {
        reader->failed = true;
        reader->rest.size = 0;
        return bytes_of("", 0);
    }
    struct bytes taken = bytes_of(reader->rest.at, size);
    if (size > 0) reader->rest = bytes_skip(reader->rest, size);
    return taken;
}

/* Each of these consumes one field. */
static inline uint8_t codec_get_u8(struct codec_reader *reader)
{
    struct bytes field = codec_get_bytes(reader, sizeof(uint8_t));
    return field.size == 0 ? 0 : field.at[0];
}

static inline uint16_t codec_get_u16(struct codec_reader *reader)
{
    struct bytes field = codec_get_bytes(reader, sizeof(uint16_t));
    return field.size == 0 ? 0 : load_u16(field.at);
}

static inline uint32_t codec_get_u32(struct codec_reader *reader)
{
    struct bytes field = codec_get_bytes(reader, sizeof(uint32_t));
    return field.size == 0 ? 0 : load_u32(field.at);
}

static inline uint64_t codec_get_u64(struct codec_reader *reader)
{
    struct bytes field = codec_get_bytes(reader, sizeof(uint64_t));
    return field.size == 0 ? 0 : load_u64(field.at);
}

static inline struct bytes codec_get_text(struct codec_reader *reader)
{
    return codec_get_bytes(reader, codec_get_u32(reader));
}

/* Consumes `size` bytes and copies them. A failure leaves `bytes_out` untouched. */
static inline void codec_get_copy(struct codec_reader *reader, size_t size, void *bytes_out)
{
    struct bytes field = codec_get_bytes(reader, size);
    if (field.size > 0) memcpy(bytes_out, field.at, field.size);
}

/* Consumes a string and copies it, with a NUL, to an array of `capacity` bytes. Fails if the string does not fit or
 * contains a NUL; a failure leaves `string_out` untouched. */
static inline void codec_get_string(struct codec_reader *reader, size_t capacity, char *string_out)
{
    struct bytes field = codec_get_bytes(reader, codec_get_u8(reader));
    codec_expect(reader, field.size < capacity && memchr(field.at, 0, field.size) == NULL);
    if (reader->failed) return;
    memcpy(string_out, field.at, field.size);
    string_out[field.size] = '\0';
}

/* True if every read succeeded and no input is left. */
static inline bool codec_at_end(const struct codec_reader *reader)
{
    return !reader->failed && reader->rest.size == 0;
}

#endif
