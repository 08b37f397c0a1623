#ifndef CLUSTER_CODEC_JSON_QUOTE_H
#define CLUSTER_CODEC_JSON_QUOTE_H

#include "base/buffer.h"

/* Appends a JSON string, quotes included; bytes that are not UTF-8 become U+FFFD. */
enum err json_quote(struct buffer *out, struct bytes text) MUST_CHECK;

#endif
