#ifndef BASE_ARRAY_H
#define BASE_ARRAY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A growing array: elements at[0 .. count). Zero-initialised is empty and valid; free(array.at) frees it.
 *
 *     ARRAY(struct piece) pieces;
 *     struct piece *piece = ARRAY_ADD(&pieces);
 *     if (piece == NULL) return ERR_NOMEM;
 *
 * ARRAY_ROOM() and ARRAY_ADD() use their argument several times. */
#define ARRAY(type)                                                                                \
    struct {                                                                                       \
        type *at;                                                                                  \
        size_t count, capacity;                                                                    \
    }

/* Makes room for `more` elements, and may move all of them. False: no memory, and nothing has changed. */
#define ARRAY_ROOM(array, more)                                                                    \
    ((array)->capacity - (array)->count >= (more) ||                                               \
        ((array)->at = array_grow((array)->at, &(array)->capacity, (more), sizeof *(array)->at),   \
            (array)->capacity - (array)->count >= (more)))

/* One element more at the end, its content undefined, and where it is; NULL: no room. */
#define ARRAY_ADD(array) (ARRAY_ROOM(array, 1) ? &(array)->at[(array)->count++] : NULL)

/* Doubles the capacity, 0 or a power of two, until there are `more` places than before, each of `size` bytes,
 * and returns where the elements are now. Without memory they and the capacity stay as they were. */
void *array_grow(void *at, size_t *capacity, size_t more, size_t size);

/* True if `value` is among the first `count` elements of a plain array. */
static inline bool array_has_u16(const uint16_t *at, size_t count, uint16_t value)
{
    for (size_t i = 0; i < count; i++) {
        if (at[i] == value) return true;
    }
    return false;
}

/* Binary search in a plain array of structs that is sorted by a uint16_t `member`. Returns the index of the first
 * element whose member is not below `key`, or `count` if there is none. */
#define ARRAY_LOWER_BOUND(at, count, type, member, key)                                            \
    array_lower_bound(at, count, sizeof(type), offsetof(type, member), key)

static inline size_t array_lower_bound(
    const void *at, size_t count, size_t size, size_t offset, uint16_t key)
{
    size_t low = 0, high = count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        const void *member = (const char *)at + middle * size + offset;
        if (*(const uint16_t *)member < key) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

#endif
