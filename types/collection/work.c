#include <stdalign.h>
#include <stdlib.h>

#include "types/collection/internal.h"

/* The memory of a piece of work is taken from chunks and freed as a whole. The first chunk is enough for nearly every
 * command, and is kept for the next, so that those allocate nothing. */

enum { CHUNK_BYTES = 512 << 10, WORK_BYTES_MAX = 256 << 20 };

struct chunk {
    struct chunk *older;
    alignas(8) uint8_t at[];
};

struct work *work_begin(int64_t now_ms, void **spare)
{
    struct chunk *chunk = *spare != NULL ? *spare : malloc(sizeof *chunk + CHUNK_BYTES);
    if (chunk == NULL) return NULL;
    *spare = NULL;
    chunk->older = NULL;
    struct work *work = (struct work *)(void *)chunk->at;
    *work = (struct work){.now_ms = now_ms,
        .chunks = chunk,
        .at = chunk->at + sizeof *work,
        .left = CHUNK_BYTES - sizeof *work};
    return work;
}

void work_end(struct work *work, void **spare)
{
    struct chunk *chunk = work->chunks;
    while (chunk->older != NULL) {
        struct chunk *older = chunk->older;
        free(chunk);
        chunk = older;
    }
    if (*spare == NULL) {
        *spare = chunk;
    } else {
        free(chunk);
    }
}

enum err work_error(const struct work *work)
{
    return work->err;
}

uint64_t work_steps(const struct work *work)
{
    return work->steps;
}

void work_set_time(struct work *work, int64_t now_ms)
{
    work->now_ms = now_ms;
}

void work_lift_limits(struct work *work)
{
    work->unlimited = true;
}

bool work_saw_expired(const struct work *work)
{
    return work->saw_expired;
}

bool work_fail(struct work *work, enum err err)
{
    if (work->err == OK) work->err = err;
    return false;
}

bool work_spend(struct work *work, uint64_t steps)
{
    if (steps > WORK_STEPS_MAX - work->steps && !work->unlimited) return work_fail(work, ERR_FULL);
    work->steps += steps;
    return work->err == OK;
}

static bool grow(struct work *work, size_t size)
{
    if (size < CHUNK_BYTES) size = CHUNK_BYTES;
    if (size > WORK_BYTES_MAX - work->bytes && !work->unlimited) return work_fail(work, ERR_FULL);
    struct chunk *chunk = malloc(sizeof *chunk + size);
    if (chunk == NULL) return work_fail(work, ERR_NOMEM);
    chunk->older = work->chunks;
    work->chunks = chunk;
    work->bytes += size;
    work->at = chunk->at;
    work->left = size;
    return true;
}

void *work_take(struct work *work, size_t size)
{
    if (size > WORK_BYTES_MAX) work_fail(work, ERR_FULL);
    if (work->err != OK) return NULL;
    size = round_up(size, 8);
    if (size > work->left && !grow(work, size)) return NULL;
    void *at = work->at;
    work->at += size;
    work->left -= size;
    return at;
}

struct bytes work_copy(struct work *work, struct bytes string)
{
    if (string.size > COLLECTION_STRING_MAX) work_fail(work, ERR_TOO_LARGE);
    uint8_t *at = string.size > 0 && work_spend(work, string.size / BYTES_PER_COPY_STEP)
        ? work_take(work, string.size)
        : NULL;
    if (at == NULL) return bytes_of("", 0);
    memcpy(at, string.at, string.size);
    return bytes_of(at, string.size);
}
