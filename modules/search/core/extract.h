#ifndef MODULES_SEARCH_CORE_EXTRACT_H
#define MODULES_SEARCH_CORE_EXTRACT_H

#include "modules/search/core/entries.h"

/* Reads from a client's key what an index should have of it. */

struct field_content {
    const struct field *field;
    struct bytes bytes; /* a text, or a vector in its stored form */
};

/* In search->scratch. */
struct extract {
    bool exists; /* the key is a document of the index's type */
    bool is_left_out; /* by FILTER, or for a bad value; it then has no content and no entries */
    int64_t expires_ms[2]; /* by enum expiry_kind; 0: never */
    ARRAY(struct field_content) contents; /* in the order of the fields */
    uint64_t content_hash;
    struct name_list entries; /* without those for expiries */
    size_t bytes;
    bool has_long_text; /* and so the entry CODE_LONG_TEXT */
    const struct field *bad_field; /* NULL: no value is bad */
    struct bytes error;
};

struct extract extract_document(struct index *index, struct bytes key);
/* Returns the list of a document's record: the entries, and those for the expiries. It sorts the entries. */
struct bytes extract_entries(struct index *index, struct extract *extract, uint32_t length);
/* Ends the operation if a path or the filter of a new index is invalid. */
void extract_check_schema(struct index *index);

#endif
