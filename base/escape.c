#include "base/escape.h"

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
