#include "base/escape.h"

#include "base/text.h"

void escape_bytes(struct buffer *out, struct bytes bytes)
{
    static const char special[] = "\\\"\n\r\t\a\b", letters[] = "\\\"nrtab",
                      digits[] = "0123456789abcdef";
    uint8_t *start = buffer_reserve(out, 4 * bytes.size), *at = start;
    if (start == NULL) return; /* out->failed */
    for (size_t i = 0; i < bytes.size; i++) {
        uint8_t byte = bytes.at[i];
        const char *found = memchr(special, byte, sizeof special - 1);
        if (found == NULL && byte >= ' ' && byte <= '~') {
            *at++ = byte;
            continue;
        }
        *at++ = '\\';
        *at++ = (uint8_t)(found != NULL ? letters[found - special] : 'x');
        if (found != NULL) continue;
        *at++ = (uint8_t)digits[byte >> 4];
        *at++ = (uint8_t)digits[byte & 15];
    }
    out->size += (size_t)(at - start);
}

void escape_word(struct buffer *out, struct bytes bytes)
{
    bool plain = bytes.size > 0;
    for (size_t i = 0; i < bytes.size && plain; i++) {
        uint8_t byte = bytes.at[i];
        plain = byte > ' ' && byte <= '~' && byte != '"' && byte != '\'' && byte != '\\';
    }
    if (!plain) buffer_printf(out, "\"");
    escape_bytes(out, bytes);
    if (!plain) buffer_printf(out, "\"");
}

/* The code point of a UTF-8 character that must be written as \uXXXX; else -1. */
static int unsafe_code(struct bytes character)
{
    const uint8_t *at = character.at;
    if (character.size == 1) return at[0] < 0x20 || at[0] == 0x7f ? at[0] : -1;
    if (character.size == 2) return at[0] == 0xc2 && at[1] < 0xa0 ? at[1] : -1;
    bool separator = at[0] == 0xe2 && at[1] == 0x80 && (at[2] == 0xa8 || at[2] == 0xa9);
    return separator ? 0x2000 + (at[2] & 0x3f) : -1;
}

size_t escape_json(struct bytes *text, char *target, size_t capacity)
{
    static const char digits[] = "0123456789abcdef", replacement[] = "\ufffd";
    char *at = target;
    struct bytes rest = *text;
    while (rest.size > 0 && capacity - (size_t)(at - target) >= ESCAPE_JSON_MAX) {
        uint8_t byte = rest.at[0];
        if (byte >= ' ' && byte <= '~') {
            if (byte == '"' || byte == '\\') *at++ = '\\';
            *at++ = (char)byte;
            rest = bytes_of(rest.at + 1, rest.size - 1);
            continue;
        }
        size_t size = text_character(rest);
        int code = size == 0 ? -1 : unsafe_code(bytes_of(rest.at, size));
        if (size == 0) {
            size = 1;
            memcpy(at, replacement, sizeof replacement - 1);
            at += sizeof replacement - 1;
        } else if (code >= 0) {
            *at++ = '\\';
            *at++ = 'u';
            for (int shift = 12; shift >= 0; shift -= 4)
                *at++ = digits[code >> shift & 15];
        } else {
            memcpy(at, rest.at, size);
            at += size;
        }
        rest = bytes_of(rest.at + size, rest.size - size);
    }
    *text = rest;
    return (size_t)(at - target);
}

void escape_quoted(struct buffer *out, struct bytes text)
{
    enum { PART = 4096 };
    (void)!buffer_append(out, "\"", 1); /* out->failed */
    while (text.size > 0) {
        size_t room = (text.size < PART ? text.size : PART) + ESCAPE_JSON_MAX;
        char *at = buffer_reserve(out, room);
        if (at == NULL) return;
        buffer_wrote(out, escape_json(&text, at, room));
    }
    (void)!buffer_append(out, "\"", 1);
}

bool escape_needs_quotes(struct bytes value)
{
    for (size_t i = 0; i < value.size; i++) {
        uint8_t byte = value.at[i];
        if (byte <= ' ' || byte > '~' || byte == '"' || byte == '=' || byte == '\\') return true;
    }
    return value.size == 0;
}
