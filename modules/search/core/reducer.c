#include "modules/search/core/reducer.h"

#include <math.h>

#include "base/hash.h"
#include "types/hll.h"

/* Reducers skip absent and null values, and those of numbers also skip whatever is no number. Without any number they
 * give 0, as in RediSearch 2.10. */

enum {
    BYTES_PER_STEP = 256,
    SAMPLE_SIZE_MAX = 1000,
    EXACT_COUNT_MAX = 256, /* so many entries take about the memory of a sketch */
};

void cell_keep(struct search *search, struct kept_cell *kept, const struct cell *cell)
{
    size_t size = cell_copy_size(cell);
    if (kept->room == NULL || size > kept->capacity) {
        kept->capacity = size > 2 * kept->capacity ? size : 2 * kept->capacity;
        kept->room = work_take(search->work, kept->capacity);
    }
    uint8_t *room = kept->room;
    if (search_spend(search, 1 + size / BYTES_PER_STEP)) kept->cell = cell_copy_to(&room, cell);
}

static bool grow_chains(struct grouping *grouping)
{
    size_t capacity = grouping->capacity == 0 ? 256 : 2 * grouping->capacity;
    struct cell_entry **chains = work_take_zeroed(grouping->search->work, capacity, sizeof(void *));
    if (chains == NULL) return false;
    for (size_t i = 0; i < grouping->capacity && search_spend(grouping->search, 1); i++) {
        for (struct cell_entry *entry = grouping->chains[i], *next; entry != NULL; entry = next) {
            next = entry->next;
            entry->next = chains[entry->hash & (capacity - 1)];
            chains[entry->hash & (capacity - 1)] = entry;
        }
    }
    grouping->chains = chains;
    grouping->capacity = capacity;
    return true;
}

struct cell_entry *grouping_enter(
    struct grouping *grouping, const void *set, const struct cell *cell)
{
    struct search *search = grouping->search;
    if (!search_spend(search, 2 + cell_copy_size(cell) / BYTES_PER_STEP)) return NULL;
    if (grouping->entries == grouping->capacity && !grow_chains(grouping)) return NULL;
    uint64_t hash = cell_hash(hash64(grouping->hash_seed, bytes_of(&set, sizeof set)), cell);
    struct cell_entry **chain = &grouping->chains[hash & (grouping->capacity - 1)];
    for (struct cell_entry *entry = *chain; entry != NULL; entry = entry->next) {
        if (entry->hash == hash && entry->set == set && cell_compare(&entry->cell, cell) == 0)
            return entry;
    }
    struct cell_entry *entry = work_take(search->work, sizeof *entry);
    if (entry == NULL) return NULL;
    *entry = (struct cell_entry){*chain, set, hash, cell_copy(search->work, cell), NULL};
    grouping->entries++;
    return *chain = entry;
}

struct reducer reducer_parse(struct bytes function, struct arguments arguments)
{
    static const char *const names[REDUCER_KINDS] = {"COUNT", "COUNT_DISTINCT", "COUNT_DISTINCTISH",
        "SUM", "MIN", "MAX", "AVG", "STDDEV", "QUANTILE", "TOLIST", "FIRST_VALUE", "RANDOM_SAMPLE"};
    struct search *search = arguments.search;
    struct reducer reducer = {};
    while (!bytes_equal_nocase(function, bytes_of_text(names[reducer.kind]))) {
        if (++reducer.kind < REDUCER_KINDS) continue;
        (void)search_refuse(search, "No such reducer: %.*s", SHOWN(function));
        return reducer;
    }
    const char *name = names[reducer.kind];
    if (reducer.kind != REDUCER_COUNT) reducer.value = arguments_text(&arguments, name);
    if (reducer.kind == REDUCER_QUANTILE) {
        reducer.quantile = arguments_real(&arguments, name);
        if (reducer.quantile < 0 || reducer.quantile > 1)
            (void)search_refuse(search, "Percentage must be between 0.0 and 1.0");
        /* The resolution of Redis' estimate. Here the result is exact. */
        if (arguments.count > 0) (void)arguments_integer(&arguments, name, INT64_MAX);
    } else if (reducer.kind == REDUCER_RANDOM_SAMPLE) {
        reducer.sample_size = arguments_integer(&arguments, name, SAMPLE_SIZE_MAX);
    } else if (reducer.kind == REDUCER_FIRST_VALUE && arguments_accept(&arguments, "by")) {
        reducer.order = arguments_text(&arguments, name);
        reducer.is_descending =
            !arguments_accept(&arguments, "asc") && arguments_accept(&arguments, "desc");
    }
    if (arguments.count > 0) {
        (void)search_refuse(
            search, "Bad arguments for %s: Unknown argument `%.*s`", name, SHOWN(arguments.at[0]));
    }
    return reducer;
}

/* ---- adding ---- */

static const uint64_t sign_bit = UINT64_C(1) << 63;

static void add_number(struct search *search, enum reducer_kind kind, struct reducer_state *state,
    const struct cell *value)
{
    double number;
    if (!cell_to_number(value, &number) || isnan(number)) return;
    bool is_first = state->count++ == 0;
    if (kind == REDUCER_QUANTILE) {
        uint64_t bits = load_u64(&number), *added = WORK_ADD(search->work, &state->numbers);
        if (added != NULL) *added = bits & sign_bit ? ~bits : bits | sign_bit;
    } else if (kind == REDUCER_STDDEV) { /* Welford's method */
        double distance = number - state->result;
        state->result += distance / (double)state->count;
        state->squares += distance * (number - state->result);
    } else if (kind == REDUCER_SUM || kind == REDUCER_AVG) {
        state->result += number;
    } else if (is_first || (kind == REDUCER_MIN) == (number < state->result)) {
        state->result = number;
    }
}

static void add_distinct(
    struct grouping *grouping, struct reducer_state *state, const struct cell *value)
{
    struct cell_entry *entry =
        cell_has_value(value) ? grouping_enter(grouping, state, value) : NULL;
    if (entry == NULL || entry->data != NULL) return;
    entry->data = state->count++ == 0 ? (void *)state : state->last;
    state->last = entry;
}

static void add_to_sketch(struct hll *sketch, const struct cell *value)
{
    uint64_t hash = cell_hash(0, value);
    (void)hll_add(sketch, bytes_of(&hash, sizeof hash));
}

static void add_distinctish(
    struct grouping *grouping, struct reducer_state *state, const struct cell *value)
{
    if (state->sketch != NULL) {
        if (cell_has_value(value)) add_to_sketch(state->sketch, value);
        return;
    }
    add_distinct(grouping, state, value);
    if (state->count <= EXACT_COUNT_MAX) return;
    uint8_t *room =
        work_take_zeroed(grouping->search->work, 1, sizeof(struct hll) + alignof(struct hll));
    if (room == NULL) return;
    state->sketch = (void *)(room + -(uintptr_t)room % alignof(struct hll));
    for (const struct cell_entry *entry = state->last; entry != (void *)state; entry = entry->data)
        add_to_sketch(state->sketch, &entry->cell);
}

/* Replaces a kept cell, or with the index behind the last adds one. */
static void keep_at(
    struct search *search, struct reducer_state *state, size_t index, const struct cell *value)
{
    if (index == state->kept.count && WORK_ROOM(search->work, &state->kept, 1))
        state->kept.at[state->kept.count++] = (struct kept_cell){};
    if (index < state->kept.count) cell_keep(search, &state->kept.at[index], value);
}

/* The kept cell is an array of the value and its order. A row without an order comes last. */
static void add_first(struct search *search, const struct reducer *reducer,
    struct reducer_state *state, const struct cell *value, const struct cell *order)
{
    if (state->kept.count > 0) {
        const struct cell *best = &state->kept.at->cell.items[1];
        if (!cell_has_value(order)) return;
        int sign = cell_compare(order, best);
        if (cell_has_value(best) && (reducer->is_descending ? sign <= 0 : sign >= 0)) return;
    }
    const struct cell pair[] = {*value, *order};
    keep_at(search, state, 0, &(struct cell){.kind = CELL_ARRAY, .items = pair, .count = 2});
}

static void add_sample(struct grouping *grouping, const struct reducer *reducer,
    struct reducer_state *state, const struct cell *value)
{
    if (!cell_has_value(value)) return;
    uint64_t index = state->count++;
    if (index >= reducer->sample_size) index = prng_below(&grouping->random, state->count);
    if (index < reducer->sample_size) keep_at(grouping->search, state, index, value);
}

void reducer_add(struct grouping *grouping, const struct reducer *reducer,
    struct reducer_state *state, const struct cell *value, const struct cell *order)
{
    struct search *search = grouping->search;
    bool is_array = value->kind == CELL_ARRAY;
    const struct cell *items = is_array ? value->items : value;
    size_t count = is_array ? value->count : 1;
    if (!search_spend(search, count)) return;
    switch (reducer->kind) {
    case REDUCER_COUNT:
        state->count++;
        break;
    case REDUCER_COUNT_DISTINCT:
        add_distinct(grouping, state, value);
        break;
    case REDUCER_COUNT_DISTINCTISH:
        add_distinctish(grouping, state, value);
        break;
    case REDUCER_FIRST_VALUE:
        add_first(search, reducer, state, value, order);
        break;
    case REDUCER_RANDOM_SAMPLE:
        add_sample(grouping, reducer, state, value);
        break;
    case REDUCER_TOLIST:
        for (size_t i = 0; i < count; i++)
            add_distinct(grouping, state, &items[i]);
        break;
    case REDUCER_STDDEV:
    case REDUCER_QUANTILE:
        for (size_t i = 0; i < count; i++)
            add_number(search, reducer->kind, state, &items[i]);
        break;
    default:
        add_number(search, reducer->kind, state, value);
    }
}

/* ---- results ---- */

/* Finds the number with the nearest rank, four bits at a time. Unlike a sort, that is linear and can be stopped. */
static double quantile_of(struct search *search, const struct reducer_state *state, double quantile)
{
    uint64_t rank = (uint64_t)fmax(ceil(quantile * (double)state->count), 1) - 1, bits = 0;
    for (int shift = 60; shift >= 0; shift -= 4) {
        uint64_t counts[16] = {}, digit = 0;
        for (size_t i = 0; i < state->count; i++) {
            if (i % 1024 == 0 && !search_spend(search, 16)) return 0;
            uint64_t high = (state->numbers.at[i] ^ bits) >> shift;
            if (high < 16) counts[high]++;
        }
        while (rank >= counts[digit])
            rank -= counts[digit++];
        bits |= digit << shift;
    }
    double number;
    store_u64(&number, bits & sign_bit ? bits ^ sign_bit : ~bits);
    return number;
}

static struct cell list_of(
    struct search *search, enum reducer_kind kind, const struct reducer_state *state)
{
    size_t count = kind == REDUCER_TOLIST ? state->count : state->kept.count;
    struct cell *items = work_take(search->scratch, count * sizeof *items);
    if (!search_spend(search, count)) return (struct cell){.kind = CELL_NULL};
    if (kind == REDUCER_TOLIST) {
        const struct cell_entry *entry = state->last;
        for (size_t i = count; i-- > 0; entry = entry->data)
            items[i] = entry->cell;
    } else {
        for (size_t i = 0; i < count; i++)
            items[i] = state->kept.at[i].cell;
    }
    return (struct cell){.kind = CELL_ARRAY, .items = items, .count = count};
}

struct cell reducer_result(
    struct search *search, const struct reducer *reducer, const struct reducer_state *state)
{
    double count = (double)state->count;
    switch (reducer->kind) {
    case REDUCER_COUNT:
    case REDUCER_COUNT_DISTINCT:
        return cell_of_number(count);
    case REDUCER_COUNT_DISTINCTISH:
        return cell_of_number(state->sketch != NULL ? (double)hll_count(state->sketch) : count);
    case REDUCER_AVG:
        return cell_of_number(count > 0 ? state->result / count : 0);
    case REDUCER_STDDEV:
        return cell_of_number(count > 1 ? sqrt(state->squares / (count - 1)) : 0);
    case REDUCER_QUANTILE:
        return cell_of_number(count > 0 ? quantile_of(search, state, reducer->quantile) : 0);
    case REDUCER_TOLIST:
    case REDUCER_RANDOM_SAMPLE:
        return list_of(search, reducer->kind, state);
    case REDUCER_FIRST_VALUE: {
        const struct cell *first = state->kept.at->cell.items;
        return cell_has_value(first) ? *first : (struct cell){.kind = CELL_NULL};
    }
    default:
        return cell_of_number(state->result);
    }
}
