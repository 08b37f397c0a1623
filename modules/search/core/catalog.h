#ifndef MODULES_SEARCH_CORE_CATALOG_H
#define MODULES_SEARCH_CORE_CATALOG_H

#include "modules/search/core/records.h"
#include "modules/search/core/schema.h"

/* The list of a bucket's indexes, with what a write needs to know whether an index concerns it. */

struct name_list {
    struct bytes *at;
    size_t count, capacity;
};

struct catalog_entry {
    uint32_t number; /* of its records; an index that is built anew gets another */
    uint8_t type; /* TYPE_HASH or TYPE_JSON */
    struct bytes name;
    struct name_list prefixes, aliases;
};

struct catalog {
    struct value stored; /* no bytes: the bucket has no catalog */
    uint32_t last_number;
    ARRAY(struct catalog_entry) indexes; /* the oldest first */
    ARRAY(uint32_t) dropped; /* the numbers of indexes whose records wait for garbage collection */
};

/* False: the operation has ended. */
bool catalog_load(struct search *search, struct catalog *catalog_out);
void catalog_save(struct search *search, struct catalog *catalog);
/* Returns the index with this name or alias, or NULL. */
struct catalog_entry *catalog_lookup(const struct catalog *catalog, struct bytes name);
/* Returns whether the key has one of the index's prefixes. */
bool catalog_entry_covers(const struct catalog_entry *entry, struct bytes key);
/* Takes an index out of the list, and leaves its records to garbage collection. */
void catalog_drop(struct search *search, struct catalog *catalog, struct catalog_entry *entry);

#endif
