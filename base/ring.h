#ifndef BASE_RING_H
#define BASE_RING_H

#include <stddef.h>

#include "base/check.h"

/* A queue that grows: what was added first is taken out first. Zero-initialised is empty and valid;
 * free(ring.at) frees it. These macros use their first argument several times. */
#define RING(type)                                                                                 \
    struct {                                                                                       \
        type *at;                                                                                  \
        size_t first, count, capacity; /* the capacity is 0 or a power of two */                   \
    }

/* Where an element is: number 0 is the oldest, count - 1 the newest. */
#define RING_AT(ring, number) (&(ring)->at[((ring)->first + (number)) & ((ring)->capacity - 1)])

/* The oldest element, and the newest; NULL: there is none. */
#define RING_FIRST(ring) ((ring)->count == 0 ? NULL : &(ring)->at[(ring)->first])
#define RING_LAST(ring) ((ring)->count == 0 ? NULL : RING_AT(ring, (ring)->count - 1))

/* Makes room for `more` elements, and may move all of them. False: no memory, and nothing has changed. */
#define RING_ROOM(ring, more)                                                                      \
    ((ring)->capacity - (ring)->count >= (more) ||                                                 \
        ((ring)->at = ring_grow(                                                                   \
             (ring)->at, (ring)->first, &(ring)->capacity, (more), sizeof *(ring)->at),            \
            (ring)->capacity - (ring)->count >= (more)))

/* One element more, the newest, its content undefined, and where it is; NULL: no room. */
#define RING_ADD(ring) (RING_ROOM(ring, 1) ? RING_AT(ring, (ring)->count++) : NULL)

/* Takes out the oldest element; there must be one. */
#define RING_DROP(ring)                                                                            \
    (ASSERT((ring)->count > 0), (ring)->count--,                                                   \
        (void)((ring)->first = ((ring)->first + 1) & ((ring)->capacity - 1)))

/* As array_grow(), and keeps the order of the elements; `first` stays right. */
void *ring_grow(void *at, size_t first, size_t *capacity, size_t more, size_t size);

#endif
