#ifndef MODULES_SEARCH_CURSOR_H
#define MODULES_SEARCH_CURSOR_H

#include "modules/search/core/catalog.h"

/* The cursors of FT.AGGREGATE. Their rows are stored in the bucket, so a cursor works through any node, and outlasts a
 * change of the leader. */

/* Deletes some of the cursors that have been idle for too long, or whose index is gone. Returns when to call it again,
 * which may be now; 0: the bucket has no cursors. */
int64_t cursors_tend(struct search *search, const struct catalog *catalog, int64_t now_ms);
/* Returns the number of cursors of an index, or with the number 0 of all. */
uint32_t cursors_count(struct search *search, uint32_t index);

enum { CURSORS_MAX = 128 }; /* of one index */

#endif
