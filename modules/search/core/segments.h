#ifndef MODULES_SEARCH_CORE_SEGMENTS_H
#define MODULES_SEARCH_CORE_SEGMENTS_H

#include "modules/search/core/postings.h"

/* A *segment* has the postings of a run of numbers, in a tree that never changes once it is complete. A key there is a
 * term, a zero byte and the first number of a *chunk* of its postings. The chunk is the value. */

enum segment_state {
    SEGMENT_LIVE,
    SEGMENT_GROWING, /* a merge is writing it, from the live segments within its numbers */
    SEGMENT_DEAD, /* garbage collection removes its pages, from the last to the first */
};

struct segment {
    enum segment_state state;
    uint64_t first, end; /* numbers of documents */
    uint64_t documents; /* that were in use when it was begun */
    uint64_t bytes, postings;
    struct tree_header tree;
    struct bytes next_key; /* SEGMENT_GROWING: where the merge goes on */
};

/* The live ones are in the order of their numbers. */
struct segments {
    uint32_t last_table;
    struct segment *at;
    size_t count, capacity;
};

/* Reads the list into search->work. */
struct segments segments_load(struct index *index);
void segments_save(struct index *index, const struct segments *segments);
/* Takes a key of a segment apart. False: it is malformed, and the operation has ended. */
bool chunk_key_split(
    struct search *search, struct bytes key, struct bytes *term_out, uint64_t *first_out);

/* Writes postings to a segment, in the order of terms and numbers. */
struct segment_writer {
    struct index *index;
    struct segment *segment;
    struct open_tree *tree;
    struct byte_array key; /* has the term of the chunk */
    struct postings chunk;
    struct bitmap *
        *in_use; /* by window from the segment's first, once read; NULL: all numbers are in use */
};

/* False: the operation has ended. */
bool segment_writer_begin(
    struct index *index, struct segment *segment, struct segment_writer *writer_out);
/* Adds postings, except those of numbers that were given up. */
void segment_writer_add(
    struct segment_writer *writer, struct bytes term, uint64_t first, struct bytes postings);
void segment_writer_end(struct segment_writer *writer);

/* Turns the first fresh documents into a new segment, for about so many steps (flush.c). */
void segments_flush(struct index *index, struct segments *segments, uint64_t steps);

/* Returns the first eight bytes as a number, which orders most keys without a call of memcmp(). */
static inline uint64_t key_front(struct bytes key)
{
    if (key.size >= sizeof(uint64_t)) return load_u64_be(key.at);
    uint64_t front = 0;
    for (size_t i = 0; i < key.size; i++)
        front |= (uint64_t)key.at[i] << (56 - 8 * i);
    return front;
}

#endif
