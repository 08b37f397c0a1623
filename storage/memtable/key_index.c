#include "storage/memtable/key_index.h"

#include <stdlib.h>
#include <sys/mman.h>

#include "base/check.h"
#include "storage/memtable/huge_pages.h"

enum {
    SEGMENT_BYTES = KEY_SEGMENT_SLOTS * sizeof(uint64_t),
    BLOCK_SEGMENTS = HUGE_PAGE / SEGMENT_BYTES,
    USED_MAX = KEY_SEGMENT_SLOTS / 4 * 3,
    DEPTH_MAX = 22, /* the other bits of a hash choose the slot */
};

/* Returns the slots of a new, empty segment. NULL: no memory. */
static uint64_t *take_slots(struct key_index *index)
{
    size_t in_block = index->segments % BLOCK_SEGMENTS;
    if (in_block == 0) {
        if (!ARRAY_ROOM(&index->blocks, 1)) return NULL;
        uint64_t *block = huge_pages_map(HUGE_PAGE, key_index_bytes(index));
        if (block == NULL) return NULL;
        index->blocks.at[index->blocks.count++] = block;
    }
    index->segments++;
    return index->blocks.at[index->blocks.count - 1] + in_block * KEY_SEGMENT_SLOTS;
}

/* The first directory entry of the segment with this hash. */
static struct key_segment *segment_of(const struct key_index *index, uint32_t hash)
{
    size_t place = key_index_place(hash, index->depth);
    uint32_t spare_bits = index->depth - index->directory[place].depth;
    return &index->directory[place >> spare_bits << spare_bits];
}

static bool create(struct key_index *index)
{
    struct key_segment *directory = calloc(1, sizeof *directory);
    if (directory != NULL) directory->slots = take_slots(index);
    if (directory == NULL || directory->slots == NULL) {
        free(directory);
        return false;
    }
    index->directory = directory;
    return true;
}

static bool double_directory(struct key_index *index)
{
    size_t count = (size_t)2 << index->depth;
    if (index->depth == DEPTH_MAX) return false;
    struct key_segment *directory = realloc(index->directory, count * sizeof *directory);
    if (directory == NULL) return false;
    for (size_t i = count - 1; i > 0; i--)
        directory[i] = directory[i / 2];
    index->directory = directory;
    index->depth++;
    return true;
}

/* Gives the upper half of a segment's directory entries to a new segment. The caller moves the slots. */
static bool split(struct key_index *index, uint32_t hash)
{
    if (segment_of(index, hash)->depth == index->depth && !double_directory(index)) return false;
    uint64_t *upper = take_slots(index);
    if (upper == NULL) return false;
    struct key_segment *first = segment_of(index, hash);
    size_t half = (size_t)1 << (index->depth - first->depth - 1);
    for (size_t i = 0; i < 2 * half; i++) {
        first[i].depth++;
        first[i].used = 0;
        if (i >= half) first[i].slots = upper;
    }
    return true;
}

bool key_index_reserve(struct key_index *index, uint32_t hash, uint32_t oldest)
{
    if (index->directory == NULL) return create(index);
    while (segment_of(index, hash)->used >= USED_MAX) {
        uint64_t *slots = segment_of(index, hash)->slots;
        uint64_t live[KEY_SEGMENT_SLOTS];
        size_t count = 0;
        for (size_t i = 0; i < KEY_SEGMENT_SLOTS; i++) {
            live[count] = slots[i];
            count += (uint32_t)slots[i] >= oldest;
        }
        if (count <= KEY_SEGMENT_SLOTS / 2) {
            segment_of(index, hash)->used = 0;
        } else if (!split(index, hash)) {
            return false;
        }
        memset(slots, 0, SEGMENT_BYTES);
        for (size_t i = 0; i < count; i++)
            key_index_add(index, (uint32_t)(live[i] >> 32), (uint32_t)live[i]);
    }
    return true;
}

void key_index_add(struct key_index *index, uint32_t hash, uint32_t record)
{
    struct key_segment *segment = segment_of(index, hash);
    uint32_t place = hash % KEY_SEGMENT_SLOTS;
    ASSERT(segment->used < USED_MAX && record != 0);
    while (segment->slots[place] != 0)
        place = (place + 1) % KEY_SEGMENT_SLOTS;
    segment->slots[place] = (uint64_t)hash << 32 | record;
    segment->used++;
}

void key_index_clear(struct key_index *index)
{
    for (size_t i = 0; i < index->blocks.count; i++)
        munmap(index->blocks.at[i], HUGE_PAGE);
    free(index->blocks.at);
    free(index->directory);
    *index = (struct key_index){0};
}
