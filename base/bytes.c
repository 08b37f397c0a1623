#include "base/bytes.h"

static uint8_t lower(uint8_t byte)
{
    return byte >= 'A' && byte <= 'Z' ? (uint8_t)(byte + 32) : byte;
}

bool bytes_equal_nocase(struct bytes a, struct bytes b)
{
    if (a.size != b.size) return false;
    for (size_t i = 0; i < a.size; i++) {
        if (lower(a.at[i]) != lower(b.at[i])) return false;
    }
    return true;
}

struct bytes bytes_trim(struct bytes text)
{
    while (text.size > 0 && (text.at[0] == ' ' || text.at[0] == '\t'))
        text = bytes_skip(text, 1);
    while (text.size > 0 && (text.at[text.size - 1] == ' ' || text.at[text.size - 1] == '\t'))
        text.size--;
    return text;
}

bool bytes_decimal(struct bytes text, uint64_t max, uint64_t *value_out)
{
    uint64_t value = 0;
    if (text.size == 0 || text.size > 20) return false;
    for (size_t i = 0; i < text.size; i++) {
        if (text.at[i] < '0' || text.at[i] > '9') return false;
        uint64_t digit = (uint64_t)(text.at[i] - '0');
        if (value > (max - digit) / 10 || digit > max) return false;
        value = value * 10 + digit;
    }
    *value_out = value;
    return true;
}

bool bytes_integer(struct bytes text, int64_t *value_out)
{
    size_t at = 0;
    bool negative = text.size > 0 && text.at[0] == '-';
    if (negative) at = 1;
    size_t digits = text.size - at;
    if (digits == 0 || digits > 19) return false;
    if (text.at[at] == '0' && (digits > 1 || negative)) return false;
    uint64_t magnitude = 0;
    for (; at < text.size; at++) {
        uint8_t byte = text.at[at];
        if (byte < '0' || byte > '9') return false;
        magnitude = magnitude * 10 + (uint64_t)(byte - '0'); /* 19 digits fit */
    }
    if (negative) {
        if (magnitude > (uint64_t)INT64_MAX + 1) return false;
        *value_out = (int64_t)(0 - magnitude);
    } else {
        if (magnitude > INT64_MAX) return false;
        *value_out = (int64_t)magnitude;
    }
    return true;
}

void bytes_hex(struct bytes bytes, char *text_out)
{
    for (size_t i = 0; i < bytes.size; i++) {
        *text_out++ = "0123456789abcdef"[bytes.at[i] >> 4];
        *text_out++ = "0123456789abcdef"[bytes.at[i] & 15];
    }
    *text_out = '\0';
}

bool bytes_from_hex(struct bytes text, uint8_t *bytes_out, size_t size)
{
    if (text.size != 2 * size) return false;
    for (size_t i = 0; i < text.size; i++) {
        int digit = bytes_hex_digit(text.at[i]);
        if (digit < 0 || text.at[i] != lower(text.at[i])) return false;
        bytes_out[i / 2] = (uint8_t)(i % 2 == 0 ? digit << 4 : bytes_out[i / 2] | digit);
    }
    return true;
}

int bytes_hex_digit(uint8_t byte)
{
    if (byte >= '0' && byte <= '9') return byte - '0';
    if (byte >= 'a' && byte <= 'f') return byte - 'a' + 10;
    if (byte >= 'A' && byte <= 'F') return byte - 'A' + 10;
    return -1;
}
