#ifndef SERVER_HTTP_JSON_ANSWER_H
#define SERVER_HTTP_JSON_ANSWER_H

#include "base/buffer.h"

/* Answers of commands as JSON. Pure.
 *
 * Bytes that are no text are {"base64": TEXT}, an error is {"error": TEXT}, infinite numbers are "inf" and "-inf".
 * A map is an object; if one of its names is no text, an array of [name, value]. */

/* Takes one answer in RESP off the front of *rest, and appends it. ERR_INVALID: there is none; ERR_NOMEM. */
enum err json_answer(struct buffer *out, struct bytes *rest) MUST_CHECK;

#endif
