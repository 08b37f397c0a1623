#ifndef BASE_BUFFER_H
#define BASE_BUFFER_H

#include <stdarg.h>

#include "base/bytes.h"
#include "base/err.h"

/* A growable byte buffer that owns its memory. Zero-initialised is empty and valid.
 * `head` bytes at the front are consumed already; live bytes are at[head .. size). */
struct buffer {
    uint8_t *at;
    size_t head;
    size_t size;
    size_t capacity;
    bool failed; /* there was no memory for something: for writers that check once, at the end */
    bool fixed; /* made by buffer_fixed() */
};

/* Returns an empty buffer that writes into the caller's memory, for records with a known maximum size. Writing more
 * than `capacity` bytes is a bug and fails an assertion. Do not pass the buffer to buffer_deinit(). */
static inline struct buffer buffer_fixed(void *at, size_t capacity)
{
    return (struct buffer){.at = at, .capacity = capacity, .fixed = true};
}

/* A buffer_fixed() on the stack, valid until the end of the enclosing block. */
#define BUFFER_ON_STACK(capacity) buffer_fixed((uint8_t[capacity]){0}, capacity)

/* Frees the memory; the buffer is empty and usable again. */
void buffer_deinit(struct buffer *buffer);
/* Makes room for `more` bytes after the end (may move what was there) and returns where they go,
 * or NULL if there is no memory. Then call buffer_wrote() with the number of bytes really written. */
void *buffer_reserve(struct buffer *buffer, size_t more);
/* Appends; ERR_NOMEM leaves the buffer as it was. */
enum err buffer_append(struct buffer *buffer, const void *at, size_t size) MUST_CHECK;
/* Both append printf-formatted text, without the final NUL; ERR_NOMEM leaves the buffer as it was. */
enum err buffer_printf(struct buffer *buffer, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
enum err buffer_vprintf(struct buffer *buffer, const char *format, va_list arguments);
/* Drops `count` live bytes from the front; there must be as many. */
void buffer_consume(struct buffer *buffer, size_t count);
/* Drops the content; frees the memory if it is more than `keep` bytes. */
void buffer_reset(struct buffer *buffer, size_t keep);
/* Frees the capacity behind the last byte. */
void buffer_shrink(struct buffer *buffer);

/* Adds the `size` bytes that were written where buffer_reserve() said. */
static inline void buffer_wrote(struct buffer *buffer, size_t size)
{
    buffer->size += size;
}

/* The live bytes; valid until the buffer changes. */
static inline struct bytes buffer_view(const struct buffer *buffer)
{
    return bytes_of(buffer->at + buffer->head, buffer->size - buffer->head);
}

/* Appends the text without its NUL. The caller finds a lack of memory in `failed`. */
static inline void buffer_puts(struct buffer *buffer, const char *text)
{
    (void)!buffer_append(buffer, text, strlen(text));
}

#endif
