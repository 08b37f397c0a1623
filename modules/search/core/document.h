#ifndef MODULES_SEARCH_CORE_DOCUMENT_H
#define MODULES_SEARCH_CORE_DOCUMENT_H

#include "modules/search/core/cell.h"
#include "types/json/path.h"

/* A client's hash or JSON document, opened for reading. */

struct document {
    struct search *search;
    struct work *work; /* has it, and all that is read from it */
    struct collection *collection; /* NULL: not open */
    int64_t expires_ms; /* of the key */
    int64_t field_expires_ms; /* the earliest of the fields that were read; 0: none expires */
};

/* False: the key is absent, or has another type. */
bool document_open(struct search *search, struct work *work, uint8_t type, struct bytes key,
    struct document *document_out);
/* Reads a field of a hash. False: it has none. */
bool document_field(struct document *hash, struct bytes name, struct bytes *value_out);
/* Returns the matches of a path in a JSON document. An invalid path matches nothing. */
struct json_matches document_select(struct document *json, struct bytes path);
/* Returns a hash's field, or the first match of a path: a number, a string without its quotes, or else JSON. With
 * `as_array`, a path gives all its matches as one JSON array. */
struct cell document_get(struct document *document, struct bytes path, bool as_array);

#endif
