#include "cluster/codec/json_quote.h"

#include "base/base64.h"
#include "base/text.h"

/* Writes the character at the front as it stands in a string, of up to ESCAPED_MAX bytes; returns how many it takes
 * from the text. */
enum { ESCAPED_MAX = 6 };
static size_t escape(struct bytes text, uint8_t **at)
{
    static const char digits[] = "0123456789abcdef";
    uint8_t byte = text.at[0];
    size_t size = text_character(text);
    if (byte == '"' || byte == '\\') {
        *(*at)++ = '\\';
    } else if (byte < 0x20 || byte == 0x7f) {
        memcpy(*at, "\\u00", 4);
        (*at)[4] = (uint8_t)digits[byte >> 4];
        (*at)[5] = (uint8_t)digits[byte & 15];
        *at += ESCAPED_MAX;
        return 1;
    } else if (size == 0) {
        memcpy(*at, "\xef\xbf\xbd", 3);
        *at += 3;
        return 1;
    }
    memcpy(*at, text.at, size);
    *at += size;
    return size;
}

enum err json_quote(struct buffer *out, struct bytes text)
{
    enum { PART = 4096, LONGEST = 4 }; /* a part may end behind a character that begins in it */
    TRY(buffer_append(out, "\"", 1));
    while (text.size > 0) {
        size_t part = text.size < PART ? text.size : PART, used = 0;
        uint8_t *start = buffer_reserve(out, (part + LONGEST) * ESCAPED_MAX), *at = start;
        if (start == NULL) return ERR_NOMEM;
        while (used < part) {
            uint8_t byte = text.at[used];
            if (byte >= 0x20 && byte < 0x7f && byte != '"' && byte != '\\') {
                *at++ = byte;
                used++;
            } else {
                used += escape(bytes_of(text.at + used, text.size - used), &at);
            }
        }
        buffer_wrote(out, (size_t)(at - start));
        text = bytes_of(text.at + used, text.size - used);
    }
    return buffer_append(out, "\"", 1);
}

void json_bytes_member(struct buffer *out, const char *name, struct bytes bytes)
{
    if (text_is_utf8(bytes)) {
        buffer_printf(out, "\"%s\":", name);
        (void)!json_quote(out, bytes);
        return;
    }
    buffer_printf(out, "\"%s_base64\":\"", name);
    (void)!base64_append(out, bytes, false);
    buffer_printf(out, "\"");
}
