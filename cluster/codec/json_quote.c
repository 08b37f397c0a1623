#include "cluster/codec/json_quote.h"

#include "base/base64.h"
#include "base/escape.h"
#include "base/text.h"

enum err json_quote(struct buffer *out, struct bytes text)
{
    enum { PART = 4096 };
    TRY(buffer_append(out, "\"", 1));
    while (text.size > 0) {
        size_t room = (text.size < PART ? text.size : PART) + ESCAPE_JSON_MAX;
        char *at = (char *)buffer_reserve(out, room);
        if (at == NULL) return ERR_NOMEM;
        buffer_wrote(out, escape_json(&text, at, room));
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
