#ifndef MODULES_SEARCH_CORE_VECTOR_RECORDS_H
#define MODULES_SEARCH_CORE_VECTOR_RECORDS_H

#include "modules/search/core/extract.h"
#include "modules/search/core/query.h"

/* The vectors of documents. A record in TABLE_VECTORS has those of one field and document. A *block* in TABLE_CODES has
 * the codes of a run of numbers, each behind a byte with the offset of its number. */

void vectors_add(struct index *index, const struct extract *extract, uint64_t number);
void vectors_remove(struct index *index, uint64_t number);
/* Sets the distance to the nearest vector of the document. False: it has none in that field. */
bool vectors_distance(
    struct index *index, const struct vector_query *query, uint64_t number, double *distance_out);
/* The same for a few documents, and faster. NaN: the document has none. */
void vectors_distances(struct index *index, const struct vector_query *query,
    const uint64_t *numbers, size_t count, double *distances_out);

/* Returns how many numbers share a block: a power of two, up to 64. */
uint32_t block_numbers(const struct field *field);
/* Returns the entries of the block with this number of a document; none if it is absent. */
struct value block_get(struct index *index, const struct field *field, uint64_t number);

#endif
