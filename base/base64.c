#include "base/base64.h"

static const char base64_standard[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
static const char base64_url[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

enum err base64_append(struct buffer *out, struct bytes bytes, bool url)
{
    const char *alphabet = url ? base64_url : base64_standard;
    char *at = buffer_reserve(out, (bytes.size + 2) / 3 * 4);
    if (at == NULL && bytes.size > 0) return ERR_NOMEM;
    char *start = at;
    for (size_t i = 0; i < bytes.size; i += 3) {
        size_t left = bytes.size - i;
        uint32_t group = (uint32_t)bytes.at[i] << 16;
        if (left > 1) group |= (uint32_t)bytes.at[i + 1] << 8;
        if (left > 2) group |= bytes.at[i + 2];
        *at++ = alphabet[group >> 18];
        *at++ = alphabet[group >> 12 & 63];
        if (left > 1 || !url) *at++ = (char)(left > 1 ? alphabet[group >> 6 & 63] : '=');
        if (left > 2 || !url) *at++ = (char)(left > 2 ? alphabet[group & 63] : '=');
    }
    buffer_wrote(out, (size_t)(at - start));
    return OK;
}

static int base64_value(uint8_t byte)
{
    if (byte >= 'A' && byte <= 'Z') return byte - 'A';
    if (byte >= 'a' && byte <= 'z') return byte - 'a' + 26;
    if (byte >= '0' && byte <= '9') return byte - '0' + 52;
    if (byte == '+' || byte == '-') return 62;
    if (byte == '/' || byte == '_') return 63;
    return -1;
}

enum err base64_decode(struct bytes text, uint8_t *at, size_t capacity, size_t *size_out)
{
    size_t padding = 0;
    while (text.size > 0 && padding < 2 && text.at[text.size - 1] == '=') {
        text.size--;
        padding++;
    }
    if (text.size % 4 == 1) return ERR_INVALID;
    if (padding > 0 && (text.size + padding) % 4 != 0) return ERR_INVALID;
    uint32_t group = 0;
    int bits = 0;
    size_t size = 0;
    for (size_t i = 0; i < text.size; i++) {
        int value = base64_value(text.at[i]);
        if (value < 0) return ERR_INVALID;
        group = (group << 6 | (uint32_t)value) & 0xffffff;
        bits += 6;
        if (bits >= 8) {
            bits -= 8;
            if (size == capacity) return ERR_TOO_LARGE;
            at[size++] = (uint8_t)(group >> bits);
        }
    }
    /* one text per byte string: what does not make a byte must be zero */
    if ((group & ((1u << bits) - 1)) != 0) return ERR_INVALID;
    *size_out = size;
    return OK;
}
