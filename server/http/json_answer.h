#ifndef SERVER_HTTP_JSON_ANSWER_H
#define SERVER_HTTP_JSON_ANSWER_H

#include "base/json_writer.h"

/* Replies of commands as JSON. Pure.
 *
 * Bytes that are not text are {"base64": TEXT}, an error is {"error": TEXT}, infinite numbers are "inf" and "-inf". A
 * map is an object or, if one of its names is not text, an array of [name, value]. */

/* Takes one reply in RESP off the front of *rest, and writes it as one value. ERR_INVALID: there is none; ERR_NOMEM.
 * After an error the document is incomplete, and the writer must not be used again. */
enum err json_answer(struct json_writer *json, const char *name, struct bytes *rest) MUST_CHECK;
/* Writes the reply of a type's read command (base/registry.h), with the same errors. A string is JSON already. */
enum err json_answer_value(struct buffer *out, struct bytes reply) MUST_CHECK;

#endif
