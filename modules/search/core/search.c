#include "modules/search/core/search.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"
#include "base/varint.h"

bool search_begin(struct search *search, struct search_store *store,
    const struct work_limits *limits, void *spare[2])
{
    search->store = store;
    search->overlay = NULL;
    search->spare = spare;
    search->error[0] = '\0';
    search->work = work_begin(store->now_ms, &spare[0]);
    if (search->work == NULL) return false;
    search->scratch = work_begin(store->now_ms, &spare[1]);
    if (search->scratch == NULL) {
        work_end(search->work, &spare[0]);
        return false;
    }
    if (limits == NULL) {
        work_lift_limits(search->work);
        work_lift_limits(search->scratch);
    } else {
        work_set_limits(search->work, limits);
        work_set_limits(search->scratch, limits);
    }
    return true;
}

void search_end(struct search *search)
{
    work_end(search->work, &search->spare[0]);
    work_end(search->scratch, &search->spare[1]);
}

enum err search_error(const struct search *search)
{
    enum err err = work_error(search->work);
    return err != OK ? err : work_error(search->scratch);
}

bool search_fail(struct search *search, enum err err)
{
    ASSERT(err != OK);
    if (!search_ok(search)) err = search_error(search);
    (void)work_fail(search->scratch, err);
    return work_fail(search->work, err);
}

bool search_refuse(struct search *search, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    if (search_ok(search)) vsnprintf(search->error, sizeof search->error, format, arguments);
    va_end(arguments);
    return search_fail(search, ERR_INVALID);
}

bool search_lacks(struct search *search, struct bytes feature)
{
    return search_refuse(search, "ERR Duramen does not support %.*s", SHOWN(feature));
}

bool search_expect(struct search *search, bool sound)
{
    return sound ? search_ok(search) : search_fail(search, ERR_CORRUPT);
}

bool search_spend(struct search *search, uint64_t steps)
{
    return work_spend(search->work, steps) && work_error(search->scratch) == OK;
}

/* ---- memory ---- */

struct scratch_mark scratch_mark(struct search *search)
{
    const struct value_arena *values = search->store->values;
    return (struct scratch_mark){work_mark(search->scratch), values != NULL ? values->used : 0};
}

void scratch_release(struct search *search, struct scratch_mark mark)
{
    work_release(search->scratch, mark.work);
    if (search->store->values != NULL) value_arena_release(search->store->values, mark.values);
}

void *work_take_zeroed(struct work *work, size_t count, size_t size)
{
    void *at = work_take(work, size != 0 && count > SIZE_MAX / size ? SIZE_MAX : count * size);
    return at != NULL ? memset(at, 0, count * size) : NULL;
}

void *work_grow(
    struct work *work, void *at, size_t count, size_t *capacity, size_t more, size_t size)
{
    enum { LEAST_BYTES = 32 };
    size_t wanted = count + (more > count ? more : count);
    if (wanted < LEAST_BYTES / size) wanted = LEAST_BYTES / size;
    void *grown = work_take(work, more > SIZE_MAX / 4 / size ? SIZE_MAX : wanted * size);
    if (grown == NULL) return at;
    if (count > 0) memcpy(grown, at, count * size);
    *capacity = wanted;
    return grown;
}

void append_bytes(struct work *work, struct byte_array *array, struct bytes bytes)
{
    if (bytes.size == 0 || !WORK_ROOM(work, array, bytes.size)) return;
    memcpy(array->at + array->count, bytes.at, bytes.size);
    array->count += bytes.size;
}

void append_varint(struct work *work, struct byte_array *array, uint64_t number)
{
    if (WORK_ROOM(work, array, VARINT_MAX))
        array->count += varint_put(array->at + array->count, number);
}

void append_sized(struct work *work, struct byte_array *array, struct bytes bytes)
{
    append_varint(work, array, bytes.size);
    append_bytes(work, array, bytes);
}

int compare_bytes(const void *left, const void *right)
{
    return bytes_compare(*(const struct bytes *)left, *(const struct bytes *)right);
}

uint64_t take_varint(struct search *search, struct bytes *rest)
{
    uint64_t number;
    if (varint_take(rest, &number)) return number;
    rest->size = 0;
    return search_fail(search, ERR_CORRUPT);
}

struct bytes take_sized(struct search *search, struct bytes *rest)
{
    uint64_t size = take_varint(search, rest);
    if (size <= rest->size) return bytes_take(rest, size);
    rest->size = 0;
    (void)search_fail(search, ERR_CORRUPT);
    return bytes_of("", 0);
}
