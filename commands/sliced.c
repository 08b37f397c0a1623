#include "commands/sliced.h"

/* Returns a copy that lasts as long as the build; without an address if the slice has failed. */
static struct bytes keep(struct call *call, struct bytes string)
{
    uint8_t *at = build_allocate(call, string.size);
    if (at != NULL && string.size > 0) memcpy(at, string.at, string.size);
    return bytes_of(at, at == NULL ? 0 : string.size);
}

void progress_walk(struct progress *progress, struct collection *collection)
{
    if (collection_type(collection) == TYPE_LIST) {
        collection_walk(collection, progress->position, 0);
    } else {
        (void)collection_walk_from(
            collection, progress->next.at != NULL ? progress->next : bytes_of("", 0), 0);
    }
}

bool progress_next(struct call *call, struct progress *progress, struct collection *collection,
    struct element *element_out)
{
    do {
        progress->paused = false;
        if (!collection_next(collection, element_out)) return false;
        /* a walk by member cannot begin in the middle of a small collection */
        progress->paused = !build_goes_on(call, 0) && !collection_is_small(collection);
        if (progress->paused) {
            progress->next = keep(call, element_out->member);
            return false;
        }
    } while (element_out->stale);
    progress->position++;
    return true;
}

bool progress_add(struct call *call, struct progress *progress, uint64_t most, struct scored row)
{
    enum { BYTES_PER_STEP = 64 };
    if (progress->rows == NULL) progress->rows = build_allocate(call, most * sizeof row);
    row.member = keep(call, row.member);
    if (progress->rows == NULL || row.member.at == NULL) return false;
    if (progress->count == most) {
        reply_unreadable(call, ERR_CORRUPT); /* a collection has more than its count says */
        return false;
    }
    progress->rows[progress->count++] = row;
    return work_spend(call_work(call), 1 + row.member.size / BYTES_PER_STEP);
}

/* A bottom-up merge sort, whose loop variables are in the progress. */
bool progress_sort(
    struct call *call, struct progress *progress, int (*compare)(const void *, const void *))
{
    enum { ROWS_PER_CHECK = 16, BYTES_PER_STEP = 512 };
    uint64_t count = progress->count, bytes = 0;
    if (progress->spare == NULL)
        progress->spare = build_allocate(call, count * sizeof *progress->spare);
    if (progress->spare == NULL) return false;
    for (; progress->width < count; progress->width *= 2, progress->position = 0) {
        struct scored *from = progress->rows, *to = progress->spare;
        uint64_t width = progress->width;
        for (uint64_t i = progress->position; i < count; i = ++progress->position) {
            if (i % ROWS_PER_CHECK == 0) {
                if (!build_goes_on(call, ROWS_PER_CHECK / 2 + bytes / BYTES_PER_STEP)) return false;
                bytes = 0;
            }
            uint64_t first = i & ~(2 * width - 1);
            if (i == first) progress->taken = 0;
            uint64_t left = first + progress->taken, right = i + width - progress->taken;
            bool has_right = right < count && right < first + 2 * width;
            bool takes_left =
                progress->taken < width && (!has_right || compare(&from[left], &from[right]) <= 0);
            to[i] = from[takes_left ? left : right];
            progress->taken += takes_left;
            bytes += to[i].member.size;
        }
        progress->rows = to;
        progress->spare = from;
    }
    return true;
}

void progress_advance(struct progress *progress)
{
    progress->stage++;
    progress->position = 0;
    progress->width = 1;
    progress->taken = 0;
}
