#define _GNU_SOURCE
#include <sys/mman.h>

#include "base/check.h"
#include "storage/memtable/memtable_internal.h"

static bool arena_grow(struct memtable *memtable)
{
    if (memtable->chunk_count == CHUNKS_MAX) return false;
    if (memtable->chunk_count == memtable->chunks.count) {
        if (!ARRAY_ROOM(&memtable->chunks, 1)) return false;
        uint8_t *chunk = huge_pages_map(CHUNK, memtable->chunks.count * (size_t)CHUNK);
        if (chunk == NULL) return false;
        memtable->chunks.at[memtable->chunks.count++] = chunk;
    }
    if (memtable->chunk_count > 0) memtable->bytes += CHUNK - memtable->chunk_used;
    memtable->chunk_count++;
    memtable->chunk_used = memtable->chunk_count == 1 ? 64 : 0; /* record 0 is none */
    return true;
}

uint8_t *memtable_take(struct memtable *memtable, size_t size, size_t align, record_ref *ref_out)
{
    ASSERT(size <= CHUNK - 64);
    size_t start = round_up(memtable->chunk_used, align);
    if (memtable->chunk_count == 0 || start + size > CHUNK) {
        if (!arena_grow(memtable)) return NULL;
        start = round_up(memtable->chunk_used, align);
    }
    memtable->bytes += start + size - memtable->chunk_used;
    memtable->chunk_used = start + size;
    *ref_out = (memtable->chunk_count - 1) * (uint32_t)CHUNK_UNITS + (uint32_t)(start / 8);
    return memtable->chunks.at[memtable->chunk_count - 1] + start;
}

void memtable_reset_arena(struct memtable *memtable, size_t keep)
{
    size_t mapped = memtable->chunks.count * (size_t)CHUNK;
    memtable->chunk_count = 0;
    memtable->chunk_used = 0;
    if (mapped > keep) memtable_release(memtable, mapped - keep);
}

void memtable_release(struct memtable *memtable, size_t most)
{
    for (size_t done = 0; done < most && memtable->chunks.count > memtable->chunk_count;
        done += CHUNK)
        munmap(memtable->chunks.at[--memtable->chunks.count], CHUNK);
}
