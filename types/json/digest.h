#ifndef TYPES_JSON_DIGEST_H
#define TYPES_JSON_DIGEST_H

#include "base/bytes.h"

/* Hashes any JSON text, to compare a document with Redis' copy. Redis changes the order of members when it removes one,
 * and may keep a float in 32 bits. So that order does not count, and floats are rounded. */
uint64_t json_digest(uint64_t seed, struct bytes text);

#endif
