#ifndef MODULES_SEARCH_CORE_SCHEMA_H
#define MODULES_SEARCH_CORE_SCHEMA_H

#include "modules/search/core/arguments.h"
#include "modules/search/core/vector.h"
#include "modules/search/core/words.h"

/* The definition of an index. It is stored as the arguments of its FT.CREATE, so one parser serves commands and the
 * store. */

enum { FIELDS_MAX = 1024, TEXT_FIELDS_MAX = 128 };

/* A bit for each text field, by its `text_number`. */
__extension__ typedef unsigned __int128 text_mask
    __attribute__((aligned(8))); /* as work_take() aligns */

enum field_type { FIELD_TEXT, FIELD_TAG, FIELD_NUMERIC, FIELD_GEO, FIELD_VECTOR, FIELD_TYPES };

enum field_flags {
    FIELD_SORTABLE = 1 << 0,
    FIELD_UNF = 1 << 1,
    FIELD_NOSTEM = 1 << 2,
    FIELD_NOINDEX = 1 << 3,
    FIELD_CASESENSITIVE = 1 << 4,
    FIELD_WITHSUFFIXTRIE = 1 << 5,
    FIELD_INDEXEMPTY = 1 << 6,
    FIELD_INDEXMISSING = 1 << 7,
};
enum { FIELD_FLAGS = 8 };

/* In upper case: by enum field_type, and by the position of a flag's bit. */
extern const char *const field_type_names[FIELD_TYPES], *const field_flag_names[FIELD_FLAGS];

struct field {
    struct bytes path; /* a field of the hash, or a path into the JSON document */
    struct bytes name; /* in queries */
    enum field_type type;
    uint32_t flags;
    uint16_t number; /* its position in the schema */
    uint8_t text_number; /* TEXT: its position among the text fields */
    uint8_t separator; /* TAG; 0: values are not split */
    double weight; /* TEXT */
    struct vector_type vector; /* VECTOR */
};

enum index_options {
    INDEX_NOOFFSETS = 1,
    INDEX_NOHL = 2,
    INDEX_NOFIELDS = 4,
    INDEX_NOFREQS = 8,
    INDEX_MAXTEXTFIELDS = 16
};
enum { INDEX_OPTIONS = 5 };
extern const char *const index_option_names[INDEX_OPTIONS];

struct schema {
    struct arguments arguments; /* all that follow the index's name */
    uint8_t type; /* TYPE_HASH or TYPE_JSON */
    struct arguments prefixes; /* at least one, which may be empty */
    struct bytes filter; /* an expression; empty: none */
    const char *language; /* see language_find() */
    double score; /* multiplies the scores of all documents */
    struct stop_words stop_words;
    uint32_t
        options; /* enum index_options: they save memory in Redis, and are only reported here */
    bool skips_existing; /* SKIPINITIALSCAN */
    ARRAY(struct field) fields;
    uint32_t text_fields;
    text_mask stemmed; /* the text fields without NOSTEM */
};

/* Parses the arguments, which must last as long as the schema. False: the operation has ended. */
bool schema_parse(struct arguments arguments, struct schema *schema_out);
/* Returns the field with this name, or NULL. */
const struct field *schema_find(const struct schema *schema, struct bytes name);
/* Returns the position of the first prefix that the key has, or their count. */
size_t schema_first_prefix(const struct schema *schema, struct bytes key);

/* `field` may be NULL. */
static inline bool field_sorts_in_lower_case(const struct field *field)
{
    return field != NULL && (field->flags & (FIELD_SORTABLE | FIELD_UNF)) == FIELD_SORTABLE;
}

#endif
