#ifndef CLUSTER_CODEC_JSON_QUOTE_H
#define CLUSTER_CODEC_JSON_QUOTE_H

#include "base/buffer.h"

/* Appends a JSON string, quotes included; escape_json() has the rules. */
enum err json_quote(struct buffer *out, struct bytes text) MUST_CHECK;
/* Appends a member that loses no byte: "name":"text" if they are UTF-8, else "name_base64":"...". A failure is seen in
 * the buffer. */
void json_bytes_member(struct buffer *out, const char *name, struct bytes bytes);

#endif
