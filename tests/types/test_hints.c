#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "tests/types/shelf.h"
#include "types/collection/internal.h"

enum { NAMES = 6000, NAME_MAX = 300, VALUE_MAX = 180 };

/* Style 0: short names. 1: groups that begin alike for longer than a head. 2: the same with long members. */
static struct bytes name_of(char at[NAME_MAX], int style, uint32_t number)
{
    int size = style == 0
        ? snprintf(at, NAME_MAX, "e:%u", number)
        : snprintf(at, NAME_MAX, "%03u%0*u", number / 100, style == 1 ? 20 : 250, number);
    return bytes_of(at, (size_t)size);
}

static void put_field(struct collection *hash, struct bytes name, size_t size)
{
    static const uint8_t value[VALUE_MAX];
    (void)collection_put(hash, &(struct element){.member = name, .value = bytes_of(value, size)});
}

/* Random picks are fair only while no leaf has more than twice the items that its parent counts for it. */
static void check_counts(const struct shelf *shelf)
{
    void *spare = NULL;
    for (size_t number = 1; number < shelf->parts.count; number++) {
        struct bytes bytes = shelf->parts.at[number];
        if (bytes.size == 0 || bytes.at[0] != 1) continue; /* it is not a page above leaves */
        struct work *work = work_begin(0, &spare);
        const struct page *page = page_decode(work, bytes);
        for (const struct item *link = page->items; link < page->items + page->count; link++)
            ASSERT(page_open(work, shelf->parts.at[link->child_part])->count <= 2 * link->count);
        work_end(work, &spare);
    }
    free(spare);
}

/* Each command is a work of its own, so it guesses, and finds the cache as earlier splits and merges have left it. */
Test(hints, a_stale_guess_changes_no_result)
{
    for (int style = 0; style < 3; style++) {
        struct shelf shelf;
        uint8_t sizes[NAMES] = {0}; /* of the values; 0: the field is absent */
        char at[NAME_MAX];
        shelf_init(&shelf, TYPE_HASH, 1);
        shelf.hints = hints_new(64 << 10);
        for (uint32_t round = 0; round < 30000; round++) {
            struct collection *hash = shelf_open(&shelf);
            uint32_t number = (uint32_t)prng_below(&shelf.random, NAMES);
            uint64_t ends = round % 100 == 0 ? 100 : 2; /* a few read more leaves than are noted */
            do { /* some commands go on with a field nearby */
                struct bytes name = name_of(at, style, number);
                struct element element;
                bool grows = round / 7500 % 2 == 0, found = collection_find(hash, name, &element);
                ASSERT((found ? element.value.size : 0) == sizes[number]);
                bool puts = prng_below(&shelf.random, 10) < (grows ? 9 : 1);
                sizes[number] = puts ? (uint8_t)(1 + prng_below(&shelf.random, VALUE_MAX)) : 0;
                if (puts) put_field(hash, name, sizes[number]);
                if (!puts) ASSERT(collection_remove(hash, name) == found);
                number = (number + (uint32_t)prng_below(&shelf.random, 20)) % NAMES;
            } while (prng_below(&shelf.random, ends) != 0);
            ASSERT(shelf_close(&shelf) == OK);
            if (round % 100 == 0) check_counts(&shelf);
        }
        shelf_deinit(&shelf);
    }
}

Test(hints, a_search_reads_about_one_page_also_after_the_tree_has_grown)
{
    struct shelf shelf;
    char at[NAME_MAX];
    uint64_t reads = 0, predicted = 0;
    shelf_init(&shelf, TYPE_HASH, 1);
    shelf.hints = hints_new(64 << 10);
    for (uint32_t i = 0; i < NAMES; i++) {
        put_field(shelf_open(&shelf), name_of(at, 0, i * 7 % NAMES), 100);
        ASSERT(shelf_close(&shelf) == OK);
    }
    for (uint32_t i = 0; i < NAMES; i++) {
        uint8_t leaf[PART_KEY_SIZE];
        struct bytes name = name_of(at, 0, i * 11 % NAMES);
        predicted +=
            hints_predict(shelf.hints, 0, hints_approach(shelf.hints, 0, name), name, leaf);
        put_field(shelf_open(&shelf), name, 99);
        reads += shelf.reads;
        ASSERT(shelf_close(&shelf) == OK);
    }
    cr_expect_leq(reads, NAMES + NAMES / 20);
    cr_expect_geq(predicted, NAMES - NAMES / 20);
    shelf_deinit(&shelf);
}

Test(hints, most_pops_read_no_inner_page_of_the_tree_by_member)
{
    enum { POPS = NAMES / 4 };
    struct shelf shelf;
    char at[NAME_MAX];
    uint64_t reads = 0;
    shelf_init(&shelf, TYPE_ZSET, 1);
    shelf.hints = hints_new(64 << 10);
    struct collection *zset = shelf_open(&shelf);
    for (uint32_t i = 0; i < NAMES; i++) {
        (void)collection_put(
            zset, &(struct element){.member = name_of(at, 0, i * 1009 % NAMES), .score = i});
    }
    ASSERT(shelf_close(&shelf) == OK);
    for (uint32_t i = 0; i < POPS; i++) {
        collection_cut(shelf_open(&shelf), 0, 1);
        reads += shelf.reads;
        ASSERT(shelf_close(&shelf) == OK);
    }
    cr_expect_leq(reads, UINT64_C(5) * POPS); /* both trees have three levels */
    shelf_deinit(&shelf);
}

/* Purging shrinks the tree of members to one leaf, while its count still includes those that were cut. */
static void insert_by_predictions_into_the_root(uint32_t between)
{
    struct shelf shelf;
    char at[NAME_MAX];
    uint8_t leaf[PART_KEY_SIZE];
    struct bytes early = bytes_of("a", 1), inner = bytes_of("b", 1), last = bytes_of("d", 1);
    shelf_init(&shelf, TYPE_ZSET, 1);
    shelf.store.cut_steps = 400;
    shelf.hints = hints_new(64 << 10);
    struct collection *zset = shelf_open(&shelf);
    for (uint32_t i = 0; i < NAMES; i++)
        (void)collection_put(zset, &(struct element){.member = name_of(at, 0, i), .score = i});
    (void)collection_put(zset, &(struct element){.member = early, .score = NAMES});
    (void)collection_put(zset, &(struct element){.member = bytes_of("c", 1), .score = NAMES});
    ASSERT(shelf_close(&shelf) == OK);
    collection_cut(shelf_open(&shelf), 0, NAMES);
    ASSERT(shelf_close(&shelf) == OK);
    ASSERT(collection_find(shelf_open(&shelf), early, NULL));
    ASSERT(shelf_close(&shelf) == OK);
    cr_assert(hints_predict(shelf.hints, 0, hints_approach(shelf.hints, 0, inner), inner, leaf));
    /* a pass that began before another cut leaves the count as it is */
    struct purge_pass pass = {.surplus = 1, .next = bytes_of("", 0)};
    collection_purge(shelf_open(&shelf), &pass, UINT64_MAX);
    ASSERT(shelf_close(&shelf) == OK);
    zset = shelf_open(&shelf);
    if (between == 0) (void)collection_put(zset, &(struct element){.member = inner, .score = 1});
    (void)collection_put(zset, &(struct element){.member = last, .score = 2});
    for (uint32_t i = 0; i < between; i++)
        (void)collection_put(zset, &(struct element){.member = name_of(at, 0, i), .score = 3});
    if (between > 0) (void)collection_put(zset, &(struct element){.member = inner, .score = 1});
    ASSERT(shelf_close(&shelf) == OK);
    zset = shelf_open(&shelf);
    cr_expect(collection_find(zset, inner, NULL));
    cr_expect(collection_find(zset, last, NULL));
    ASSERT(shelf_close(&shelf) == OK);
    shelf_deinit(&shelf);
}

Test(hints, a_predicted_leaf_may_have_become_the_root)
{
    insert_by_predictions_into_the_root(0);
}

Test(hints, a_predicted_leaf_may_have_been_the_root_until_it_split)
{
    insert_by_predictions_into_the_root(50);
}

/* A search from the root would read three pages for each. */
Test(hints, most_insertions_read_no_more_than_the_leaf_and_its_parent)
{
    struct shelf shelf;
    char at[NAME_MAX];
    uint64_t reads = 0;
    shelf_init(&shelf, TYPE_HASH, 1);
    shelf.hints = hints_new(64 << 10);
    for (uint32_t i = 0; i < 2 * NAMES; i++) {
        put_field(shelf_open(&shelf), name_of(at, 0, i * 7919 % (2 * NAMES)), 40);
        reads += i < NAMES ? 0 : shelf.reads;
        ASSERT(shelf_close(&shelf) == OK);
    }
    cr_expect_leq(reads, UINT64_C(2) * NAMES);
    check_counts(&shelf);
    shelf_deinit(&shelf);
}
