#ifndef BASE_TABLE_H
#define BASE_TABLE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

/* A hash table of structs that embed a link. It grows by one chain at a time, so that no insertion has to move
 * everything. It compares hashes only: the caller goes through the links with the same hash and compares. */

struct table_link {
    struct table_link *next, *previous;
    uint64_t hash;
};

/* Zero-initialised is empty and valid. */
struct table {
    struct table_link **chains;
    size_t capacity; /* a power of two, or 0 */
    size_t used; /* chains in use */
    size_t count;
};

/* Frees the chains; the structs in it are the caller's. The table is empty and usable again. */
void table_deinit(struct table *table);
/* The struct stays the caller's and must not move. False: no memory, and nothing has changed. */
bool table_insert(struct table *table, struct table_link *link, uint64_t hash);
/* The link must be in the table. */
void table_remove(struct table *table, struct table_link *link);
/* The first link with this hash, and the next one; NULL: there is none (any more). */
struct table_link *table_find(const struct table *table, uint64_t hash);
struct table_link *table_next(const struct table_link *link);

/* Declares `item` and iterates over the structs with this hash. The body must not change the table. */
#define TABLE_EACH(table, hash, type, member, item)                                                \
    for (type *item = CONTAINER_OR_NULL(table_find(table, hash), type, member); item != NULL;      \
         item = CONTAINER_OR_NULL(table_next(&item->member), type, member))

#endif
