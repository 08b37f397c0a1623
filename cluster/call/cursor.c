#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "cluster/call/host.h"

/* Where a SCAN goes on is kept here and not in its cursor, because a place in key order is a key and a cursor is a
 * number. The number is a hash of the place: the same place has the same number. */

enum { CURSORS_MAX = 16384, PLACE_HEAD = 4 };

/* Programs keep a cursor in a double, as those in JavaScript and Lua do; and Lua writes 14 digits of it. */
#define CURSOR_ID_MAX UINT64_C(99999999999999)

struct cursor {
    struct table_link by_id;
    struct list_link by_use;
    size_t size;
    uint8_t place[]; /* u16 bucket, u16 range, key */
};

static void cursor_free(struct op_host *host, struct cursor *cursor)
{
    table_remove(&host->cursors, &cursor->by_id);
    list_remove(&cursor->by_use);
    free(cursor);
    ASSERT(host->cursors.count == host->cursors_by_use.count);
}

/* Finds a cursor and makes it the newest; NULL: there is none. */
static const struct cursor *cursor_use(struct op_host *host, uint64_t id)
{
    struct cursor *cursor = CONTAINER_OR_NULL(table_find(&host->cursors, id), struct cursor, by_id);
    if (cursor == NULL) return NULL;
    list_remove(&cursor->by_use);
    list_append(&host->cursors_by_use, &cursor->by_use);
    return cursor;
}

uint64_t cursor_keep(struct op_host *host, uint16_t bucket, const struct node_position *position)
{
    ASSERT(position->key_size <= KEY_SIZE_MAX);
    size_t size = PLACE_HEAD + (size_t)position->key_size;
    struct cursor *cursor = calloc(1, sizeof *cursor + size);
    if (cursor == NULL) return 0;
    cursor->size = size;
    store_u16(cursor->place, bucket);
    store_u16(cursor->place + 2, position->range);
    memcpy(cursor->place + PLACE_HEAD, position->key, position->key_size);
    uint64_t id = hash64(op_hash_seed(host), bytes_of(cursor->place, size));
    const struct cursor *other;
    do { /* the number of another place is passed over */
        id = id % CURSOR_ID_MAX + 1;
        other = cursor_use(host, id);
    } while (
        other != NULL && (other->size != size || memcmp(other->place, cursor->place, size) != 0));
    bool known = other != NULL;
    if (known || !table_insert(&host->cursors, &cursor->by_id, id)) {
        free(cursor);
        return known ? id : 0;
    }
    list_append(&host->cursors_by_use, &cursor->by_use);
    if (host->cursors.count > CURSORS_MAX) {
        cursor_free(host, LIST_HEAD_OF(&host->cursors_by_use, struct cursor, by_use));
    }
    return id;
}

bool cursor_find(
    struct op_host *host, uint16_t bucket, uint64_t id, struct node_position *position_out)
{
    const struct cursor *cursor = cursor_use(host, id);
    if (cursor == NULL || load_u16(cursor->place) != bucket) return false;
    position_out->range = load_u16(cursor->place + 2);
    position_out->key_size = (uint16_t)(cursor->size - PLACE_HEAD);
    memcpy(position_out->key, cursor->place + PLACE_HEAD, position_out->key_size);
    return true;
}

void cursors_close(struct op_host *host)
{
    LIST_EACH (&host->cursors_by_use, struct cursor, by_use, cursor) {
        cursor_free(host, cursor);
    }
    table_deinit(&host->cursors);
}
