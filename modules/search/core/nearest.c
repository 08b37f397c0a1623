#include <math.h>

#include "base/radix_sort.h"
#include "modules/search/core/top.h"
#include "modules/search/core/vector_records.h"

/* KNN. Without codes, or with few candidates, each vector is compared. Otherwise each code gives a probable lower bound
 * of its distance, and vectors are read in the order of these bounds, for as long as they could still be among the
 * nearest. So bad data makes a query slow, and not wrong. */

enum {
    EXACT_MAX = 2000, /* candidates */
    BOUNDS_MAX = 1 << 13, /* that are collected before their vectors are read */
    READ_TOGETHER = 16, /* vectors, on a cold store */
};

struct nearest {
    struct index *index;
    const struct vector_query *query;
    struct top top; /* the score is the negative distance */
    ARRAY(uint64_t) numbers; /* of the collected bounds */
    struct radix_item *bounds;
};

static double farthest(const struct nearest *nearest)
{
    return top_is_full(&nearest->top) ? -nearest->top.list.at[0].score : INFINITY;
}

static void compare(struct nearest *nearest, const uint64_t *numbers, size_t count)
{
    double distances[READ_TOGETHER];
    vectors_distances(nearest->index, nearest->query, numbers, count, distances);
    for (size_t i = 0; i < count; i++) {
        if (distances[i] <= farthest(nearest)) { /* not for NaN */
            top_offer(
                &nearest->top, &(struct ranked){.number = numbers[i], .score = -distances[i]});
        }
    }
}

static void compare_window(
    struct nearest *nearest, uint64_t window, const struct bitmap *candidates)
{
    uint64_t numbers[READ_TOGETHER];
    size_t count = 0;
    BITMAP_EACH(candidates, offset)
    {
        numbers[count++] = window * WINDOW + offset;
        if (count < READ_TOGETHER) continue;
        compare(nearest, numbers, count);
        count = 0;
    }
    compare(nearest, numbers, count);
}

/* ---- with codes ---- */

static void compare_collected(struct nearest *nearest)
{
    size_t count = nearest->numbers.count;
    radix_sort(nearest->bounds, nearest->bounds + BOUNDS_MAX, count);
    for (size_t i = 0, taken = READ_TOGETHER;
        taken == READ_TOGETHER && search_ok(nearest->index->search);) {
        uint64_t numbers[READ_TOGETHER], limit = sortable_real(farthest(nearest));
        for (taken = 0; taken < READ_TOGETHER && i < count && nearest->bounds[i].key <= limit; i++)
            numbers[taken++] = nearest->numbers.at[nearest->bounds[i].value];
        compare(nearest, numbers, taken);
    }
    nearest->numbers.count = 0;
}

static void collect(struct nearest *nearest, uint64_t number, float bound)
{
    size_t count = nearest->numbers.count;
    uint64_t key = sortable_real(bound) >> 32 << 32; /* fewer bytes to sort by */
    if (count > 0 &&
        nearest->numbers.at[count - 1] == number) { /* another vector of the same document */
        if (key < nearest->bounds[count - 1].key) nearest->bounds[count - 1].key = key;
        return;
    }
    if (count == BOUNDS_MAX) compare_collected(nearest);
    count = nearest->numbers.count++;
    nearest->numbers.at[count] = number;
    nearest->bounds[count] = (struct radix_item){key, (uint32_t)count};
}

static void estimate_window(struct nearest *nearest, const struct code_query *codes,
    uint64_t window, const struct bitmap *candidates)
{
    struct search *search = nearest->index->search;
    const struct field *field = nearest->query->field;
    uint32_t numbers = block_numbers(field);
    size_t stride = 1 + code_size(&field->vector);
    for (uint32_t first = 0; (first = bitmap_next(candidates, first) / numbers * numbers) < WINDOW;
        first += numbers) {
        struct scratch_mark mark = scratch_mark(search);
        struct bytes block = block_get(nearest->index, field, window * WINDOW + first).bytes;
        size_t count = block.size / stride;
        float *bounds = work_take(search->scratch, count * sizeof *bounds);
        if (bounds == NULL || !search_spend(search, count)) return;
        if (count > 0) code_estimate(codes, block.at + 1, stride, count, bounds);
        double limit = farthest(nearest);
        for (size_t i = 0; i < count; i++) {
            uint32_t offset = first + block.at[i * stride] % numbers;
            if (bounds[i] <= limit && bitmap_has(candidates, offset))
                collect(nearest, window * WINDOW + offset, bounds[i]);
        }
        scratch_release(search, mark);
    }
}

struct ranked_list nearest_find(
    struct index *index, const struct query *query, const struct number_set *candidates)
{
    struct search *search = index->search;
    const struct vector_type *type = &query->nearest->field->vector;
    uint64_t wanted =
        query->nearest_count < candidates->count ? query->nearest_count : candidates->count;
    struct nearest nearest = {.index = index,
        .query = query->nearest,
        .top = {.search = search, .order = BY_SCORE, .most = wanted}};
    const struct code_query *codes = NULL;
    struct bitmap bitmap;
    if (type->has_codes && candidates->count > EXACT_MAX) {
        /* a bound that is a little too high then loses no result */
        uint64_t ef_runtime = query->ef_runtime != 0 ? query->ef_runtime : type->ef_runtime;
        nearest.top.most = ef_runtime > 2 * wanted ? ef_runtime : 2 * wanted;
        codes = code_query_new(search->work, type, index->seed, query->nearest->vector);
        nearest.bounds = work_take(search->work, sizeof *nearest.bounds * 2 * BOUNDS_MAX);
        (void)WORK_ROOM(search->work, &nearest.numbers, BOUNDS_MAX);
    }
    for (uint64_t window = 0; wanted > 0 && search_ok(search) &&
        (window = number_set_next_window(candidates, window)) != NO_WINDOW;
        window++) {
        number_set_window(candidates, window, &bitmap);
        if (codes != NULL) {
            estimate_window(&nearest, codes, window, &bitmap);
        } else {
            compare_window(&nearest, window, &bitmap);
        }
    }
    if (nearest.numbers.count > 0) compare_collected(&nearest);
    top_sort(&nearest.top);
    if (nearest.top.list.count > wanted) nearest.top.list.count = wanted;
    nearest.top.list.total = nearest.top.list.count;
    return nearest.top.list;
}
