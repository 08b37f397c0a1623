#ifndef TYPES_JSON_CBOR_H
#define TYPES_JSON_CBOR_H

#include "types/collection/collection.h"

/* Converts a document in the CBOR of Redis 8.8 (RFC 8949, with the typed arrays of RFC 8746) to text in the work's
 * memory, which json_parse() must still check. No bytes: it is malformed, or the work has ended. */
struct bytes json_from_cbor(struct work *work, struct bytes cbor);

#endif
