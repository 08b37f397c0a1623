#ifndef TYPES_COLLECTION_FORM_H
#define TYPES_COLLECTION_FORM_H

#include "types/collection/internal.h"

/* How a type of value is stored. Each row of REGISTRY_VALUE_TYPES has one, such as hash_form, for collection.c. This
 * header gives a type's folder the trees and parts of a collection (docs/ADDING-A-TYPE.md). */

struct value_form {
    size_t state_size; /* of collection.state, which is zeroed before init() */
    uint8_t main_tree; /* BY_MEMBER or BY_RANK: the one that collection_count() counts */
    bool has_elements; /* the functions of collection.h for members or positions apply */
    bool ranks_members; /* BY_RANK has exactly the items of BY_MEMBER that have a number */
    const char *encoding; /* for OBJECT ENCODING; NULL: it depends on the elements */

    /* Sets up an empty value, whose trees are empty already. May be NULL. */
    void (*init)(struct collection *collection);
    /* Reads a small value, or what follows the header of a large one. False: the bytes are malformed. */
    bool (*decode)(struct collection *collection, struct bytes rest);
    /* Ends all changes, and returns what decode() reads, in memory that lasts as long as the work. */
    struct bytes (*encode)(struct collection *collection);
    bool (*exists)(struct collection *collection);
    /* As collection_parts_size(), for a large value. */
    uint64_t (*parts_size)(struct collection *collection, uint64_t samples);
};

#define FORM_DECLARATION(constant, number, stem, ...) extern const struct value_form stem##_form;
REGISTRY_VALUE_TYPES(FORM_DECLARATION, FORM_DECLARATION)

/* Gives a collection the id that its parts need. The store must have parts. */
void collection_make_large(struct collection *collection);
/* Returns the size up to which an edited value stays in one piece. */
size_t collection_plain_max(const struct collection *collection);
/* A value_form.parts_size() that walks the main tree. */
uint64_t collection_sample_size(struct collection *collection, uint64_t samples);

/* For a type that keeps a paged string. These two write and read its size; the first also stores its last change. */
size_t paged_string_encode(struct collection *string, uint8_t at[VARINT_MAX]);
bool paged_string_decode(struct collection *string, struct bytes *rest);

#endif
