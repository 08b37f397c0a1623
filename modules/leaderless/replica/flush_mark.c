#include "modules/leaderless/replica/internal.h"

/* The key ends with the lowest number that hashes it into the range. Two bytes reach every value of a CRC-16. */
struct bytes flush_mark_key(
    struct leaderless *leaderless, uint16_t range, uint8_t at[FLUSH_MARK_KEY_SIZE])
{
    struct bytes key = bytes_of(at, FLUSH_MARK_KEY_SIZE);
    uint8_t *end = bytes_put(at, bytes_of_text("\377duramen.flush"));
    for (uint16_t *suffix = &leaderless->tended[range].mark_suffix;; ++*suffix) {
        store_u16_be(end, *suffix);
        if (node_range_of(leaderless->node, NODE_SPREAD, key) == range) return key;
        ASSERT(*suffix < UINT16_MAX);
    }
}

enum err flush_mark_write(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    struct stamp mark = {.time = stamp->time, .node = RECORD_NOBODY, .start = UINT32_MAX};
    (void)request;
    return record_clear(stored, &mark, out);
}

uint64_t flush_mark_time(struct bytes record)
{
    struct stamp stamp = record_newest(record);
    return stamp.node == RECORD_NOBODY && stamp.start == UINT32_MAX ? stamp.time : 0;
}
