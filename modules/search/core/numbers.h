#ifndef MODULES_SEARCH_CORE_NUMBERS_H
#define MODULES_SEARCH_CORE_NUMBERS_H

#include "modules/search/core/index.h"

/* The numbers of documents: which ones are in use, and sets of them. A *window* is a run of numbers that one bitmap
 * covers. A query is evaluated one window at a time, so its memory does not grow with its matches. */

enum { WINDOW = 4096, WINDOW_WORDS = WINDOW / 64 };
#define NO_WINDOW UINT64_MAX

struct bitmap {
    uint64_t words[WINDOW_WORDS];
};

static inline bool bitmap_has(const struct bitmap *bitmap, uint64_t offset)
{
    return (bitmap->words[offset / 64] >> offset % 64 & 1) != 0;
}

static inline void bitmap_set(struct bitmap *bitmap, uint64_t offset)
{
    bitmap->words[offset / 64] |= UINT64_C(1) << offset % 64;
}

static inline void bitmap_clear(struct bitmap *bitmap, uint64_t offset)
{
    bitmap->words[offset / 64] &= ~(UINT64_C(1) << offset % 64);
}

/* Returns the first offset from this one on whose bit is set, or WINDOW. */
static inline uint32_t bitmap_next(const struct bitmap *bitmap, uint32_t offset)
{
    for (; offset < WINDOW; offset = (offset | 63) + 1) {
        uint64_t word = bitmap->words[offset / 64] >> offset % 64;
        if (word != 0) return offset + (uint32_t)__builtin_ctzll(word);
    }
    return WINDOW;
}

/* Declares `offset`, and iterates over the set bits. The body may clear them. */
#define BITMAP_EACH(bitmap, offset)                                                                \
    for (uint32_t offset = bitmap_next(bitmap, 0); (offset) < WINDOW;                              \
        (offset) = bitmap_next(bitmap, (offset) + 1))

uint32_t bitmap_count(const struct bitmap *bitmap);
void bitmap_and(struct bitmap *bitmap, const struct bitmap *other);
void bitmap_and_not(struct bitmap *bitmap, const struct bitmap *other);
void bitmap_or(struct bitmap *bitmap, const struct bitmap *other);

void sort_numbers(uint64_t *at, size_t count);
/* Returns the position of the first element of a sorted array that is not below the number. */
size_t lower_bound(const uint64_t *at, size_t count, uint64_t number);

/* ---- the numbers in use ---- */

/* Returns the first window from this one on that may have numbers in use, or NO_WINDOW. */
uint64_t numbers_next_window(struct index *index, uint64_t window);
/* Writes the numbers of a window that are in use, without those in index->expired. */
void numbers_in_use(struct index *index, uint64_t window, struct bitmap *bitmap_out);
/* Returns how many numbers from `first` to before `end` are in use. */
uint64_t numbers_count(struct index *index, uint64_t first, uint64_t end);
void numbers_give_up(struct index *index, uint64_t number);

/* ---- sets: a sorted array while they are sparse, else a bitmap ---- */

struct number_set {
    struct search *search;
    uint64_t windows; /* that its numbers may be in */
    uint64_t count;
    ARRAY(uint64_t) array;
    struct bitmap *bitmaps; /* NULL: it is the array */
};

/* Returns an empty set in search->work. NULL: the operation has ended. */
struct number_set *number_set_new(const struct index *index);
/* Adds a number in any order, even twice. Call number_set_finish() before the set is read. */
void number_set_add(struct number_set *set, uint64_t number);
void number_set_add_window(struct number_set *set, uint64_t window, const struct bitmap *bitmap);
void number_set_finish(struct number_set *set);
bool number_set_has(const struct number_set *set, uint64_t number);
/* Returns the first window from this one on that has a member, or NO_WINDOW. */
uint64_t number_set_next_window(const struct number_set *set, uint64_t window);
void number_set_window(const struct number_set *set, uint64_t window, struct bitmap *bitmap_out);

#endif
