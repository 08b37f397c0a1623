#include "base/json_writer.h"

#include <math.h>
#include <stdio.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/escape.h"
#include "base/text.h"

enum { DEPTH_MAX = 64 };

void json_put_name(struct json_writer *json, struct bytes name)
{
    ASSERT((json->objects & 1) != 0 && !json->has_name);
    if (json->needs_comma) buffer_puts(json->out, ",");
    escape_quoted(json->out, name);
    buffer_puts(json->out, ":");
    json->has_name = true;
}

/* Writes what precedes a value: a comma, a name, both or nothing. */
static void begin_value(struct json_writer *json, const char *name)
{
    if (name != NULL) json_put_name(json, bytes_of_text(name));
    ASSERT(json->has_name == ((json->objects & 1) != 0));
    if (json->needs_comma && !json->has_name) buffer_puts(json->out, ",");
    json->has_name = false;
    json->needs_comma = true;
}

static void begin_container(struct json_writer *json, const char *name, bool object)
{
    ASSERT(json->depth < DEPTH_MAX);
    begin_value(json, name);
    buffer_puts(json->out, object ? "{" : "[");
    json->objects = json->objects << 1 | object;
    json->depth++;
    json->needs_comma = false;
}

void json_begin_object(struct json_writer *json, const char *name)
{
    begin_container(json, name, true);
}

void json_begin_array(struct json_writer *json, const char *name)
{
    begin_container(json, name, false);
}

void json_end(struct json_writer *json)
{
    ASSERT(json->depth > 0 && !json->has_name);
    buffer_puts(json->out, (json->objects & 1) != 0 ? "}" : "]");
    json->objects >>= 1;
    json->depth--;
    json->needs_comma = true;
}

struct json_writer json_begin_document(struct buffer *out)
{
    struct json_writer json = {.out = out};
    json_begin_object(&json, NULL);
    return json;
}

enum err json_end_document(struct json_writer *json)
{
    ASSERT(json->depth == 1);
    json_end(json);
    buffer_puts(json->out, "\n");
    return json->out->failed ? ERR_NOMEM : OK;
}

void json_error_document(struct buffer *out, const char *code, struct bytes message)
{
    struct json_writer json = json_begin_document(out);
    json_begin_object(&json, "error");
    json_put_text(&json, "code", code);
    json_put_string(&json, "message", message);
    json_end(&json);
    json_end_document(&json);
}

void json_put_raw(struct json_writer *json, const char *name, struct bytes value)
{
    begin_value(json, name);
    (void)!buffer_append(json->out, value.at, value.size); /* out->failed */
}

void json_put_null(struct json_writer *json, const char *name)
{
    json_put_raw(json, name, bytes_of_text("null"));
}

void json_put_bool(struct json_writer *json, const char *name, bool value)
{
    json_put_raw(json, name, bytes_of_text(value ? "true" : "false"));
}

/* Without printf, because /status has tens of thousands of numbers on a large cluster. */
static void put_integer(struct json_writer *json, const char *name, bool minus, uint64_t magnitude)
{
    char digits[sizeof "18446744073709551615"], *end = digits + sizeof digits;
    char *at = decimal_before(end, magnitude);
    if (minus) *--at = '-';
    json_put_raw(json, name, bytes_of(at, (size_t)(end - at)));
}

void json_put_int(struct json_writer *json, const char *name, int64_t value)
{
    put_integer(json, name, value < 0, value < 0 ? 0 - (uint64_t)value : (uint64_t)value);
}

void json_put_uint(struct json_writer *json, const char *name, uint64_t value)
{
    put_integer(json, name, false, value);
}

void json_put_uint_or_null(struct json_writer *json, const char *name, bool known, uint64_t value)
{
    if (known) json_put_uint(json, name, value);
    if (!known) json_put_null(json, name);
}

void json_put_real(struct json_writer *json, const char *name, double value, int decimals)
{
    begin_value(json, name);
    buffer_printf(json->out, isfinite(value) ? "%.*f" : "null", decimals, value);
}

void json_put_string(struct json_writer *json, const char *name, struct bytes text)
{
    begin_value(json, name);
    escape_quoted(json->out, text);
}

void json_put_text(struct json_writer *json, const char *name, const char *text)
{
    if (text != NULL) json_put_string(json, name, bytes_of_text(text));
    if (text == NULL) json_put_null(json, name);
}

void json_put_base64(struct json_writer *json, const char *name, struct bytes bytes)
{
    begin_value(json, name);
    buffer_puts(json->out, "\"");
    (void)!base64_append(json->out, bytes, false); /* out->failed */
    buffer_puts(json->out, "\"");
}

void json_put_bytes(struct json_writer *json, const char *name, struct bytes bytes)
{
    if (text_is_utf8(bytes)) {
        json_put_string(json, name, bytes);
        return;
    }
    char coded_name[32];
    int size = snprintf(coded_name, sizeof coded_name, "%s_base64", name);
    ASSERT(size < (int)sizeof coded_name);
    json_put_base64(json, coded_name, bytes);
}
