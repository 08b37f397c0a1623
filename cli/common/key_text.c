#include "cli/common/key_text.h"

#include <ctype.h>
#include <stdio.h>

#include "base/base64.h"
#include "base/escape.h"
#include "base/text.h"

static bool is_text(struct bytes bytes, bool lines)
{
    for (size_t size; bytes.size > 0; bytes = bytes_skip(bytes, size)) {
        uint8_t first = bytes.at[0];
        size = text_character(bytes);
        bool control =
            first < ' ' || first == 0x7f || (size == 2 && first == 0xc2 && bytes.at[1] < 0xa0);
        if (size == 0 || (control && !(lines && (first == '\n' || first == '\t')))) return false;
    }
    return true;
}

void key_text_put(struct buffer *out, struct bytes bytes, enum key_form form)
{
    if (form == FORM_HEX) {
        char *digits = buffer_reserve(out, 2 * bytes.size + 1);
        if (digits == NULL) return;
        bytes_hex(bytes, digits);
        buffer_wrote(out, 2 * bytes.size);
    } else if (form == FORM_BYTES ||
        (is_text(bytes, form == FORM_LINES) &&
            (form == FORM_LINES || (bytes.size > 0 && bytes.at[0] != '"')))) {
        if (bytes.size > 0) (void)!buffer_append(out, bytes.at, bytes.size);
    } else {
        buffer_printf(out, "\"");
        escape_bytes(out, bytes);
        buffer_printf(out, "\"");
    }
}

bool key_text_get_member(const json_t *object, const char *name, struct buffer *out)
{
    char coded_name[32];
    snprintf(coded_name, sizeof coded_name, "%s_base64", name);
    const json_t *plain = json_object_get(object, name);
    const json_t *member = plain != NULL ? plain : json_object_get(object, coded_name);
    struct bytes text = bytes_of(json_string_value(member), json_string_length(member));
    buffer_reset(out, SIZE_MAX);
    uint8_t *room = text.at == NULL ? NULL : buffer_reserve(out, text.size + 1);
    if (room == NULL) return false;
    size_t size = text.size;
    if (plain != NULL) memcpy(room, text.at, size);
    if (plain == NULL && base64_decode(text, room, text.size, &size) != OK) return false;
    buffer_wrote(out, size);
    return true;
}

bool key_text_from_hex(struct buffer *out, struct bytes text)
{
    uint8_t *room = buffer_reserve(out, text.size / 2 + 1);
    size_t digits = 0;
    if (room == NULL) return false;
    for (size_t i = 0; i < text.size; i++) {
        if (isspace(text.at[i])) continue;
        int value = bytes_hex_digit(text.at[i]);
        if (value < 0) return false;
        room[digits / 2] = (uint8_t)(digits % 2 == 0 ? value << 4 : room[digits / 2] | value);
        digits++;
    }
    buffer_wrote(out, digits / 2);
    return digits % 2 == 0;
}
