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

struct cursor {
    uint64_t id, index;
    uint64_t batch; /* rows of a read */
    uint64_t idle_ms, expires_ms;
    uint64_t total, is_counted; /* as the pipeline gave them */
    uint64_t position, end; /* of its unread bytes, among those of all cursors */
};

/* Rows on their way into a cursor, in search->work. Zeroed, it has none. */
struct cursor_rows {
    ARRAY(uint8_t *) pages;
    uint64_t size;
};
void cursor_rows_add(struct search *search, struct cursor_rows *rows, struct bytes row);
/* Stores a cursor with at least one row. It sets the cursor's place, and changes its id if that is in use. */
void cursor_create(struct search *search, struct cursor *cursor, const struct cursor_rows *rows);
/* False: this index has no such cursor, or it has expired. */
bool cursor_load(struct search *search, uint32_t index, uint64_t id, struct cursor *cursor_out);
/* Visits the next batch of rows, and moves the cursor's position behind them. It writes nothing. */
void cursor_read(struct search *search, struct cursor *cursor,
    void (*each)(void *ctx, struct bytes row), void *ctx);
/* Stores a found cursor again, and deletes the pages before its position; at its end, also the cursor. */
void cursor_save(struct search *search, const struct cursor *cursor);

#endif
