#ifndef BASE_JSON_WRITER_H
#define BASE_JSON_WRITER_H

#include "base/buffer.h"

/* A streaming JSON writer. It appends compact JSON to a buffer, places all commas and brackets, and escapes all strings
 * (base/escape.h has the rules). It allocates nothing but the buffer's memory; a failed append sets out->failed, so a
 * caller checks once, at the end.
 *
 * `name` is the member's name inside an object. It must be NULL inside an array, at the top level and after
 * json_put_name(). Jansson, which reads JSON, has no function that begins with json_put, json_begin or json_end. */

/* With only `out` set, a writer is at the top level. */
struct json_writer {
    struct buffer *out;
    uint64_t
        objects; /* one bit for each open container, the innermost lowest: 1 is an object, 0 an array */
    uint8_t depth; /* open containers; at most 64 */
    bool needs_comma; /* the innermost container has a value already */
    bool has_name; /* json_put_name() has written the next value's name */
};

/* Begins a document that is one object. */
struct json_writer json_begin_document(struct buffer *out);
/* Ends that object, and the line. ERR_NOMEM: some append to the buffer has failed. */
enum err json_end_document(struct json_writer *json);
/* Appends the whole document {"error":{"code":...,"message":...}} of docs/JSON.md. */
void json_error_document(struct buffer *out, const char *code, struct bytes message);

/* Open a container; json_end() closes the innermost one. */
void json_begin_object(struct json_writer *json, const char *name);
void json_begin_array(struct json_writer *json, const char *name);
void json_end(struct json_writer *json);

/* Writes a member's name that is not a C string. Its value must follow. */
void json_put_name(struct json_writer *json, struct bytes name);

/* Each writes one value. */
void json_put_null(struct json_writer *json, const char *name);
void json_put_bool(struct json_writer *json, const char *name, bool value);
void json_put_int(struct json_writer *json, const char *name, int64_t value);
void json_put_uint(struct json_writer *json, const char *name, uint64_t value);
void json_put_uint_or_null(struct json_writer *json, const char *name, bool known, uint64_t value);
/* Writes so many digits after the point; null if the value is not finite. */
void json_put_real(struct json_writer *json, const char *name, double value, int decimals);
/* Writes a string; null if `text` is NULL. */
void json_put_text(struct json_writer *json, const char *name, const char *text);
/* Writes a string, in which bytes that are not UTF-8 become U+FFFD. */
void json_put_string(struct json_writer *json, const char *name, struct bytes text);
/* Writes the bytes as a string in standard base64. */
void json_put_base64(struct json_writer *json, const char *name, struct bytes bytes);
/* Writes a member that loses no byte: "name":"text" if the bytes are UTF-8, else "name_base64":"...". */
void json_put_bytes(struct json_writer *json, const char *name, struct bytes bytes);
/* Writes a value that is valid JSON already. */
void json_put_raw(struct json_writer *json, const char *name, struct bytes value);

#endif
