#include <stdlib.h>

#include "base/progress.h"
#include "types/collection/internal.h"

/* The memory of a piece of work is taken from chunks and freed as a whole. The first chunk is enough for nearly every
 * command, and is kept for the next, so that those allocate nothing. */

enum { CHUNK_BYTES = 512 << 10, CHECK_STEPS = 1 << 14 };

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
        .limits = {.steps = WORK_STEPS_MAX,
            .bytes = WORK_BYTES_MAX,
            .string_size = STRING_SIZE_MAX},
        .check_at = CHECK_STEPS,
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

void work_set_limits(struct work *work, const struct work_limits *limits)
{
    work->limits = *limits;
}

void work_lift_limits(struct work *work)
{
    work->limits.steps = INT64_MAX;
    work->limits.bytes = SIZE_MAX / 2;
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

static bool may_spend(struct work *work, uint64_t steps)
{
    const struct work_limits *limits = &work->limits;
    if (steps > limits->steps || work->steps + steps > limits->steps) return false;
    work->check_at = work->steps + steps + CHECK_STEPS;
    if (work->check_at > limits->steps) work->check_at = limits->steps;
    if (limits->goes_on == NULL) progress_report();
    return limits->goes_on == NULL || limits->goes_on(limits->ctx);
}

bool work_spend(struct work *work, uint64_t steps)
{
    if (steps > work->check_at - work->steps && !may_spend(work, steps))
        return work_fail(work, ERR_FULL);
    work->steps += steps;
    return work->err == OK;
}

static bool grow(struct work *work, size_t size)
{
    if (size < CHUNK_BYTES) size = CHUNK_BYTES;
    if (work->bytes + size > work->limits.bytes) return work_fail(work, ERR_FULL);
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
    if (size > work->limits.bytes) work_fail(work, ERR_FULL);
    if (work->err != OK) return NULL;
    size = round_up(size, 8);
    if (size > work->left && !grow(work, size)) return NULL;
    void *at = work->at;
    work->at += size;
    work->left -= size;
    return at;
}

struct work_mark work_mark(const struct work *work)
{
    return (struct work_mark){work->chunks, work->at, work->left, work->bytes};
}

void work_release(struct work *work, struct work_mark mark)
{
    while (work->chunks != mark.chunk) {
        struct chunk *older = work->chunks->older;
        free(work->chunks);
        work->chunks = older;
    }
    work->at = mark.at;
    work->left = mark.left;
    work->bytes = mark.bytes;
    work->free_pages = NULL;
}

struct bytes work_copy(struct work *work, struct bytes string)
{
    if (string.size > work->limits.string_size) work_fail(work, ERR_TOO_LARGE);
    uint8_t *at = string.size > 0 && work_spend(work, string.size / BYTES_PER_COPY_STEP)
        ? work_take(work, string.size)
        : NULL;
    if (at == NULL) return bytes_of("", 0);
    progress_copy(at, string.at, string.size);
    return bytes_of(at, string.size);
}
