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
};

/* False: the key is absent, or has another type. */
bool document_load(struct search *search, struct work *work, uint8_t type, struct bytes key,
    struct document *document_out);
/* Reads a field of a hash. False: it has none. */
bool document_field(struct document *hash, struct bytes name, struct bytes *value_out);
/* Returns the matches of a path in a JSON document. An invalid path matches nothing. */
struct json_matches document_select(struct document *json, struct bytes path);
/* Returns a hash's field, or what a path matches. The first match gives a string without its quotes, a boolean as 1 or
 * 0, null, or else its JSON text. */
enum document_form {
    AS_TEXT,
    AS_VALUE, /* the same, but numbers and booleans of JSON give CELL_NUMBER */
    AS_ARRAY, /* all matches, as the text of one JSON array */
};
struct cell document_get(struct document *document, struct bytes path, enum document_form form);

#endif
