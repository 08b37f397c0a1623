#ifndef MODULES_LEADERLESS_GOSSIP_ITEMS_INTERNAL_H
#define MODULES_LEADERLESS_GOSSIP_ITEMS_INTERNAL_H

#include "base/codec.h"
#include "modules/leaderless/gossip/record.h"

/* What a record has beside its register. Functions that write take where to write, with room for all of it, and return
 * where that ends: what two say together is never larger than both. */

/* Entries of one size, by rising node. Each begins with its node and a time. */
struct rows {
    const uint8_t *at;
    size_t count;
};

struct items {
    struct rows cells; /* of the counter: what each node has added */
    struct rows heard; /* of the set: the stamp of each node's newest change */
    struct bytes members;
};

/* A change adds no more than that to items, but for the bytes of a member. */
enum { ITEMS_MORE = 64 };

/* False: they are cut. Empty bytes are no items. */
bool items_open(struct bytes stored, struct items *items_out);
/* All is in order, and in the only form that says it. */
bool items_sound(const struct items *items);
uint8_t *items_merge(uint8_t *to, const struct items *a, const struct items *b);
/* Writes the items without what was added up to `time`. */
uint8_t *items_clear(uint8_t *to, const struct items *items, uint64_t time);
/* Returns the newest of the items' stamps and `least`. */
struct stamp items_newest(const struct items *items, struct stamp least);

/* ---- pieces ---- */

uint8_t *put_stamp(uint8_t *to, const struct stamp *stamp);
struct stamp load_stamp(const uint8_t *at);

static inline uint16_t row_node(const uint8_t *row)
{
    return load_u16(row);
}
static inline uint64_t row_time(const uint8_t *row)
{
    return load_u64(row + sizeof(uint16_t));
}
/* The row of this node, or NULL. */
const uint8_t *rows_find(struct rows rows, size_t size, uint16_t node);
/* Consumes rows of `size` bytes each. The result must not be used if the reader has failed. */
struct rows rows_get(struct codec_reader *reader, size_t size);
/* Nodes rise from 1, and there is a time everywhere. */
bool rows_sound(struct rows rows, size_t size);
uint8_t *rows_put(uint8_t *to, struct rows rows, size_t size);
/* Writes what merge() makes of each node's rows, of which one may be NULL: a row or nothing. */
typedef uint8_t *(*rows_merge_fn)(
    const void *ctx, uint8_t *to, const uint8_t *row_a, const uint8_t *row_b);
uint8_t *rows_merge(
    uint8_t *to, struct rows a, struct rows b, size_t size, rows_merge_fn merge, const void *ctx);

/* ---- the counter's part ---- */

enum { CELL_SIZE = STAMP_SIZE + 32 };
bool cells_sound(struct rows cells);
/* Somebody has added something that is not removed. */
bool cells_show(struct rows cells);
uint8_t *cells_merge(uint8_t *to, struct rows a, struct rows b);
uint8_t *cells_clear(uint8_t *to, struct rows cells, uint64_t time);
/* What they show, as if one node had added all of it at once. */
uint8_t *cells_carry(uint8_t *to, struct rows cells, const struct stamp *stamp);

/* ---- the set's part ---- */

bool members_sound(const struct items *items);
uint8_t *heard_merge(uint8_t *to, struct rows a, struct rows b);
uint8_t *members_merge(uint8_t *to, const struct items *a, const struct items *b);
uint8_t *members_clear(uint8_t *to, struct bytes members, uint64_t time);
/* With what was heard, as cells_carry(). */
uint8_t *members_carry(uint8_t *to, struct bytes members, const struct stamp *stamp);

/* ---- a record as a whole ---- */

/* Of a sound record; in others it sees nothing, or what does no harm. */
struct items items_of(struct bytes stored, struct record *record_out);

/* What a change begins with: the record and its items, and the stamp, moved behind them if need be. The key may show
 * nothing or `type`. ERR_INVALID, ERR_FULL. */
struct change {
    struct record record;
    struct items items;
    struct stamp stamp;
};
enum err change_begin(struct bytes stored, int64_t now_ms, enum record_type type,
    const struct stamp *stamp, struct change *change_out) MUST_CHECK;
/* Writes the register behind what `out` has, and returns where its items go, with room for `size` bytes of them; NULL:
 * there is no memory. Nothing is appended before record_end(), which is told where they end. */
uint8_t *record_begin(struct buffer *out, const struct record *record, size_t size);
void record_end(struct buffer *out, const uint8_t *end);

#endif
