#define _GNU_SOURCE
#include "storage/value_arena.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/file.h"

enum { CHUNK = 4 << 20, ANONYMOUS_CHUNKS = 4, UNSPILLED_MAX = 12 };

/* A full disk must not fail ordinary reads, so some more chunks are then anonymous memory, too. */
static uint8_t *map_chunk(struct value_arena *arena)
{
    bool spills = arena->folder != NULL && arena->chunks.count >= ANONYMOUS_CHUNKS;
    int file = spills ? file_open_temporary(arena->folder) : -1;
    void *chunk = MAP_FAILED;
    if (file >= 0 && fallocate(file, 0, 0, CHUNK) == 0) {
        chunk = mmap(NULL, CHUNK, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    } else if (arena->unspilled < UNSPILLED_MAX) {
        arena->unspilled += spills && errno != EOPNOTSUPP;
        chunk = mmap(NULL, CHUNK, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    }
    if (file >= 0) close(file);
    return chunk == MAP_FAILED ? NULL : chunk;
}

uint8_t *value_arena_take(struct value_arena *arena, size_t size)
{
    ASSERT(size <= CHUNK && arena->kept <= arena->used);
    size_t at = size > CHUNK - arena->used % CHUNK ? round_up(arena->used, CHUNK) : arena->used;
    if (at / CHUNK == arena->chunks.count) {
        uint8_t *chunk = ARRAY_ROOM(&arena->chunks, 1) ? map_chunk(arena) : NULL;
        if (chunk == NULL) return NULL;
        arena->chunks.at[arena->chunks.count++] = chunk;
    }
    arena->used = at + size;
    return arena->chunks.at[at / CHUNK] + at % CHUNK;
}

static void keep_chunks(struct value_arena *arena, size_t count)
{
    while (arena->chunks.count > count)
        munmap(arena->chunks.at[--arena->chunks.count], CHUNK);
    arena->used = arena->kept = arena->unspilled = 0;
}

void value_arena_reset(struct value_arena *arena)
{
    keep_chunks(arena, 1);
}

void value_arena_deinit(struct value_arena *arena)
{
    keep_chunks(arena, 0);
    free(arena->chunks.at);
    *arena = (struct value_arena){0};
}
