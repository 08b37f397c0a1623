#ifndef BASE_BASE64_H
#define BASE_BASE64_H

#include "base/buffer.h"

/* Standard base64, with padding; the decoder takes the URL alphabet as well and padding may be absent. */
enum err base64_append(struct buffer *out, struct bytes bytes, bool url) MUST_CHECK;
enum err base64_decode(
    struct bytes text, uint8_t *at, size_t capacity, size_t *size_out) MUST_CHECK;

#endif
