#include <criterion/criterion.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "tests/types/shelf.h"

/* The layout against arrays. Inner loops use ASSERT, which costs a thousandth of Criterion's checks. */

enum { TEXT_MAX = 320, NAMES = 6000 };

struct text {
    char at[TEXT_MAX];
};

/* Names sort as their numbers do. Every `long_every`th is too long for a page, and differs only at its end from the
 * others of its hundred. */
static struct bytes name_of(struct text *text, uint32_t number, uint32_t long_every)
{
    bool is_long = long_every != 0 && number / 100 % long_every == 0;
    int size = snprintf(
        text->at, sizeof text->at, "%05u%0*u", number / 100, is_long ? 300 : 2, number % 100);
    return bytes_of(text->at, (size_t)size);
}

static uint32_t below(struct shelf *shelf, uint64_t bound)
{
    return (uint32_t)prng_below(&shelf->random, bound);
}

static void close_well(struct shelf *shelf)
{
    enum err err = shelf_close(shelf);
    if (err != OK) cr_assert_fail("the work has ended with %s", err_name(err));
}

/* ---- lists ---- */

struct list_model {
    uint32_t at[4 * NAMES];
    uint32_t count, long_every;
};

static void expect_list(struct collection *list, const struct list_model *model, uint32_t first,
    uint32_t most, bool back)
{
    struct element element;
    struct text text;
    ASSERT(collection_count(list) == model->count);
    collection_walk(list, first, back ? WALK_BACK : 0);
    for (uint32_t i = first; most > 0; i += back ? UINT32_MAX : 1, most--) {
        ASSERT(collection_next(list, &element) == (i < model->count));
        if (i >= model->count) return;
        ASSERT(bytes_equal(element.value, name_of(&text, model->at[i], model->long_every)));
    }
}

static void change_list(struct shelf *shelf, struct list_model *model, bool grows)
{
    struct text text;
    uint32_t where = below(shelf, 3), what = below(shelf, 100), name = below(shelf, NAMES);
    uint32_t place = where == 0 ? 0 : where == 1 ? model->count : below(shelf, model->count + 1);
    struct bytes value = name_of(&text, name, model->long_every);
    if (what % 8 == 0) expect_list(shelf->collection, model, name % (model->count + 1), 1, false);
    if (what < (grows ? 80 : 20) && model->count < sizeof model->at / sizeof *model->at) {
        collection_insert(shelf->collection, place, value);
        memmove(model->at + place + 1, model->at + place, (model->count++ - place) * sizeof name);
        model->at[place] = name;
    } else if (what % 10 == 0 && place < model->count) {
        collection_set(shelf->collection, place, value);
        model->at[place] = name;
    } else {
        uint32_t count = !grows && below(shelf, 150) == 0 ? below(shelf, model->count + 1) : 1;
        if (count > model->count) return;
        if (place > model->count - count) place = model->count - count;
        collection_cut(shelf->collection, place, count);
        model->count -= count;
        memmove(model->at + place, model->at + place + count, (model->count - place) * sizeof name);
    }
}

Test(collection, a_list_is_an_array)
{
    static struct list_model model;
    for (uint32_t seed = 0; seed < 4; seed++) {
        struct shelf shelf;
        shelf_init(&shelf, TYPE_LIST, seed);
        model.count = 0;
        model.long_every = seed % 2 * 7;
        for (uint32_t round = 0; round < 3000; round++) {
            struct collection *list = shelf_open(&shelf);
            bool grows = round % 1000 < 800;
            for (uint32_t i = round % 4 == 0 ? below(&shelf, 120) : 1; i > 0; i--)
                change_list(&shelf, &model, grows);
            expect_list(list, &model, below(&shelf, model.count + 1), 5, round % 2 == 0);
            close_well(&shelf);
            if (round % 50 != 0) continue;
            shelf_sweep(&shelf);
            expect_list(shelf_open(&shelf), &model, 0, UINT32_MAX, false);
            close_well(&shelf);
        }
        shelf_deinit(&shelf);
    }
}

/* ---- by member ---- */

struct member_model {
    struct {
        bool there;
        uint32_t value, number; /* score, or expiry */
    } at[NAMES];
    uint32_t long_every;
};

static bool is_there(const struct shelf *shelf, const struct member_model *model, uint32_t name)
{
    uint32_t number = model->at[name].number;
    return model->at[name].there &&
        (value_type(shelf->value.flags) != TYPE_HASH || number == 0 || number > shelf->now_ms);
}

static uint32_t number_of(struct bytes name)
{
    uint64_t hundreds, rest;
    ASSERT(bytes_decimal(bytes_of(name.at, 5), NAMES, &hundreds) &&
        bytes_decimal(bytes_skip(name, name.size - 2), 99, &rest));
    return (uint32_t)(hundreds * 100 + rest);
}

static void expect_element(
    const struct shelf *shelf, const struct member_model *model, const struct element *element)
{
    struct text text;
    uint32_t name = number_of(element->member);
    uint8_t type = value_type(shelf->value.flags);
    ASSERT(is_there(shelf, model, name));
    ASSERT(bytes_equal(element->member, name_of(&text, name, model->long_every)));
    ASSERT_IF(type == TYPE_ZSET, element->score == model->at[name].number);
    ASSERT_IF(type == TYPE_HASH,
        element->expires_ms == model->at[name].number &&
            bytes_equal(element->value, name_of(&text, model->at[name].value, model->long_every)));
}

static void expect_all(struct shelf *shelf, const struct member_model *model)
{
    struct collection *collection = shelf_open(shelf);
    struct element element, before = {.score = -1};
    uint64_t count = 0, walked = 0;
    for (uint32_t name = 0; name < NAMES; name++)
        count += is_there(shelf, model, name);
    ASSERT(collection_count(collection) == count);
    bool sorted = collection_type(collection) == TYPE_ZSET || !collection_is_small(collection);
    collection_walk(collection, 0, WALK_ANY_ORDER);
    for (; collection_next(collection, &element); before = element, walked++) {
        expect_element(shelf, model, &element);
        ASSERT(!sorted || before.score < element.score ||
            (before.score == element.score && bytes_compare(before.member, element.member) < 0));
    }
    ASSERT(walked == count);
    close_well(shelf);
}

static void expect_rank(struct shelf *shelf, const struct member_model *model, uint32_t name)
{
    struct text text;
    struct element element;
    uint32_t score = model->at[name].number, lower = 0, equal = 0, before = 0;
    for (uint32_t i = 0; i < NAMES; i++) {
        lower += model->at[i].there && model->at[i].number < score;
        equal += model->at[i].there && model->at[i].number == score;
        before += model->at[i].there && model->at[i].number == score && i < name;
    }
    struct bytes member = name_of(&text, name, model->long_every);
    ASSERT(collection_rank_of_score(shelf->collection, score, false) == lower);
    ASSERT(collection_rank_of_score(shelf->collection, score, true) == lower + equal);
    ASSERT(collection_rank(shelf->collection, score, member, true) ==
        lower + before + model->at[name].there);
    collection_walk(shelf->collection, lower + before, 0);
    ASSERT_IF(model->at[name].there,
        collection_next(shelf->collection, &element) && bytes_equal(element.member, member));
}

static void pop(struct shelf *shelf, struct member_model *model)
{
    struct element element;
    uint64_t count = collection_count(shelf->collection), most = count < 3 ? count : 3;
    uint64_t first = below(shelf, 2) == 0 ? 0 : count - most;
    collection_walk(shelf->collection, first, 0);
    for (uint64_t i = 0; i < most && collection_next(shelf->collection, &element); i++)
        model->at[number_of(element.member)].there = false;
    collection_cut(shelf->collection, first, most);
}

static void change_members(
    struct shelf *shelf, struct member_model *model, uint32_t names, bool grows)
{
    struct text texts[2];
    uint8_t type = collection_type(shelf->collection);
    uint32_t name = below(shelf, names), what = below(shelf, 100);
    struct element element = {.member = name_of(&texts[0], name, model->long_every)};
    bool there = is_there(shelf, model, name);
    if (what < (grows ? 80 : 5)) {
        uint32_t value = below(shelf, NAMES), number = below(shelf, 4);
        if (type == TYPE_HASH && number != 0)
            number = (uint32_t)shelf->now_ms + 1 + below(shelf, 3000);
        element.value = name_of(&texts[1], value, model->long_every);
        element.score = type == TYPE_ZSET ? number : 0;
        element.expires_ms = number;
        ASSERT(collection_put(shelf->collection, &element) == !there);
        model->at[name].there = true;
        model->at[name].value = value;
        model->at[name].number = number;
    } else if (what % 10 == 0) {
        ASSERT(collection_find(shelf->collection, element.member, &element) == there);
        if (there) expect_element(shelf, model, &element);
        if (collection_random(shelf->collection, &element)) expect_element(shelf, model, &element);
    } else if (what % 10 == 1 && type == TYPE_ZSET) {
        pop(shelf, model);
    } else {
        ASSERT(collection_remove(shelf->collection, element.member) == there);
        model->at[name].there = false;
    }
}

static void play_members(uint8_t type)
{
    static const uint32_t names[] = {40, 300, NAMES, NAMES};
    static struct member_model model;
    for (uint32_t seed = 0; seed < 4; seed++) {
        struct shelf shelf;
        shelf_init(&shelf, type, seed);
        memset(&model, 0, sizeof model);
        model.long_every = seed % 2 * 2;
        for (uint32_t round = 0; round < 1200; round++, shelf.now_ms++) {
            struct collection *collection = shelf_open(&shelf);
            for (uint32_t i = round % 4 == 0 ? below(&shelf, 160) : 1; i > 0; i--)
                change_members(&shelf, &model, names[seed], round < 400 || round > 1100);
            if (type == TYPE_ZSET && round % 8 == 1)
                expect_rank(&shelf, &model, below(&shelf, names[seed]));
            if (type == TYPE_HASH && round % 64 == 0) collection_expire(collection, 50);
            close_well(&shelf);
            if (round % 50 == 0) expect_all(&shelf, &model);
        }
        shelf_deinit(&shelf);
    }
}

Test(collection, a_set_has_its_members)
{
    play_members(TYPE_SET);
}

Test(collection, a_hash_has_the_fields_that_have_not_expired)
{
    play_members(TYPE_HASH);
}

Test(collection, a_sorted_set_is_in_exact_order)
{
    play_members(TYPE_ZSET);
}

/* ---- cases ---- */

static void fill(struct shelf *shelf, uint8_t type, uint32_t count, uint32_t long_every)
{
    struct text text;
    shelf_init(shelf, type, 1);
    for (uint32_t i = 0; i < count; i++) {
        struct bytes name = name_of(&text, i, long_every);
        if (i % 1000 == 0) shelf_open(shelf);
        if (type == TYPE_LIST) collection_insert(shelf->collection, i, name);
        if (type != TYPE_LIST) {
            collection_put(
                shelf->collection, &(struct element){.member = name, .value = name, .score = i});
        }
        if (i % 1000 == 999 || i + 1 == count) close_well(shelf);
    }
}

Test(collection, each_member_is_as_likely_as_another)
{
    enum { COUNT = 300, DRAWS = 200 };
    struct shelf shelf;
    struct element element;
    struct text text;
    uint32_t drawn[COUNT] = {0};
    fill(&shelf, TYPE_SET, COUNT, 0);
    shelf_open(&shelf); /* leaves whose counts are old */
    for (uint32_t i = 1; i < 100; i += 3)
        collection_remove(shelf.collection, name_of(&text, i, 0));
    for (uint32_t i = 0; i < DRAWS * collection_count(shelf.collection); i++) {
        ASSERT(collection_random(shelf.collection, &element));
        drawn[number_of(element.member)]++;
    }
    close_well(&shelf);
    for (uint32_t first = 0; first < COUNT; first += 30) {
        uint32_t sum = 0, there = 0;
        for (uint32_t i = first; i < first + 30; i++) {
            sum += drawn[i];
            there += i >= 100 || i % 3 != 1;
        }
        cr_expect(
            fabs((double)sum / there / DRAWS - 1) < 0.06, "from %u: %u of %u", first, sum, there);
    }
    shelf_deinit(&shelf);
}

Test(collection, work_that_is_too_much_changes_nothing)
{
    struct shelf shelf;
    struct bytes huge = bytes_of(calloc(1, STRING_SIZE_MAX + 1), STRING_SIZE_MAX + 1);
    fill(&shelf, TYPE_LIST, 500, 0);
    collection_cut(shelf_open(&shelf), 0, 100);
    collection_insert(shelf.collection, 0, huge);
    cr_expect_eq(shelf_close(&shelf), ERR_TOO_LARGE);
    collection_cut(shelf_open(&shelf), 0, 100);
    cr_expect_not(work_spend(shelf.work, WORK_STEPS_MAX));
    cr_expect_eq(shelf_close(&shelf), ERR_FULL);
    cr_expect_eq(shelf.writes, 0);
    cr_expect_eq(collection_count(shelf_open(&shelf)), 500);
    close_well(&shelf);
    shelf_deinit(&shelf);
    free((void *)huge.at);
}

Test(collection, without_parts_it_stays_small_or_is_refused)
{
    struct shelf shelf;
    shelf_init(&shelf, TYPE_LIST, 1);
    shelf.store.new_id = NULL;
    shelf_open(&shelf);
    for (uint32_t i = 0; i < COLLECTION_PLAIN_COUNT; i++)
        collection_insert(shelf.collection, 0, bytes_of_text("x"));
    close_well(&shelf);
    collection_insert(shelf_open(&shelf), 0, bytes_of_text("x"));
    cr_expect_eq(shelf_close(&shelf), ERR_UNSUPPORTED);
    shelf_deinit(&shelf);
}

Test(collection, a_part_that_is_missing_is_damage)
{
    struct shelf shelf;
    struct text text;
    fill(&shelf, TYPE_SET, 200, 0);
    struct bytes kept = shelf.parts.at[1];
    shelf.parts.at[1] = bytes_of(NULL, 0);
    cr_expect_not(collection_find(shelf_open(&shelf), name_of(&text, 0, 0), NULL));
    cr_expect_eq(shelf_close(&shelf), ERR_CORRUPT);
    shelf.parts.at[1] = kept;
    shelf_deinit(&shelf);
}

Test(collection, a_count_that_the_pages_do_not_have_is_damage)
{
    static const uint8_t types[] = {TYPE_HASH, TYPE_SET, TYPE_LIST, TYPE_ZSET};
    enum { COUNT = 200 }; /* as a varint: COUNT, 1 */
    for (uint32_t run = 0; run < 8; run++) {
        struct shelf shelf;
        struct element element;
        fill(&shelf, types[run % 4], COUNT, 0);
        uint8_t *count = (uint8_t *)shelf.value.bytes.at + shelf.value.bytes.size - 1;
        while (*count != COUNT) /* the last tree that has any is the one that is walked */
            count--;
        *count = run < 4 ? COUNT + 1 : COUNT - 1;
        cr_assert_eq(collection_count(shelf_open(&shelf)), *count);
        collection_walk(shelf.collection, 0, 0);
        while (collection_next(shelf.collection, &element))
            continue;
        cr_expect_eq(shelf_close(&shelf), ERR_CORRUPT, "run %u", run);
        shelf_deinit(&shelf);
    }
}

/* Checksums are below this layer; but a backup may come from anywhere. */
Test(collection, changed_bytes_end_the_work_at_worst)
{
    static const uint8_t types[] = {TYPE_HASH, TYPE_SET, TYPE_LIST, TYPE_ZSET};
    uint32_t refused = 0;
    for (uint32_t run = 0; run < 8; run++) {
        struct shelf shelf;
        struct element element;
        struct text text;
        fill(&shelf, types[run % 4], run < 4 ? 10 : 250, run < 4 ? 0 : 2);
        for (uint32_t round = 0; round < 600; round++) {
            struct bytes part = run < 4 || round % 8 == 0
                ? shelf.value.bytes
                : shelf.parts.at[below(&shelf, shelf.parts.count)];
            if (part.size == 0) continue;
            uint8_t *at = (uint8_t *)part.at + below(&shelf, round % 2 == 0 ? part.size : 2),
                    bit = (uint8_t)(1 << below(&shelf, 8));
            *at ^= bit;
            struct collection *collection = shelf_open(&shelf);
            if (collection != NULL) {
                collection_walk(collection, 0, 0);
                while (collection_next(collection, &element))
                    continue;
                element = (struct element){.member = name_of(&text, below(&shelf, 300), 2)};
                if (types[run % 4] != TYPE_LIST) collection_put(collection, &element);
                if (run % 4 >= 2) collection_cut(collection, 0, collection_count(collection) / 2);
            }
            refused += work_error(shelf.work) != OK;
            (void)work_spend(shelf.work, WORK_STEPS_MAX); /* nothing is stored */
            ASSERT(shelf_close(&shelf) != OK);
            *at ^= bit;
        }
        shelf_deinit(&shelf);
    }
    cr_expect_gt(refused, 500);
}

/* A page is parsed only as far as a command needs it. Each part is a block of its own, for the sanitizer's sake. */
Test(collection, a_page_that_is_cut_short_gives_an_error_or_the_right_element)
{
    enum { COUNT = 1500 };
    static const uint8_t types[] = {TYPE_HASH, TYPE_LIST, TYPE_ZSET};
    for (uint32_t run = 0; run < 3; run++) {
        struct shelf shelf;
        uint32_t refused = 0;
        fill(&shelf, types[run], COUNT, 50);
        for (uint32_t round = 0; round < 6000; round++) {
            struct bytes *part = &shelf.parts.at[below(&shelf, shelf.parts.count)], whole = *part;
            if (whole.size < 2) continue;
            size_t size = 1 + below(&shelf, whole.size - 1);
            *part = bytes_of(memcpy(malloc(size), whole.at, size), size);
            struct element element;
            struct text text;
            uint32_t number = below(&shelf, COUNT);
            struct bytes name = name_of(&text, number, 50);
            struct collection *collection = shelf_open(&shelf);
            if (types[run] == TYPE_LIST) collection_walk(collection, number, 0);
            bool found = types[run] == TYPE_LIST ? collection_next(collection, &element)
                                                 : collection_find(collection, name, &element);
            bool right = found &&
                (types[run] == TYPE_ZSET
                        ? collection_rank(collection, number, name, false) == number
                        : bytes_equal(element.value, name));
            enum err err = shelf_close(&shelf);
            ASSERT(err == ERR_CORRUPT || (err == OK && right));
            refused += err != OK;
            free((void *)part->at);
            *part = whole;
        }
        cr_expect_gt(refused, 30);
        shelf_deinit(&shelf);
    }
}

/* ---- the order of fields ---- */

enum { ORDERED = 512 };

struct order_model {
    uint32_t names[ORDERED + 1], count;
    int width; /* of the names */
};

static struct bytes field_of(struct text *text, const struct order_model *model, uint32_t name)
{
    return bytes_of(text->at, (size_t)snprintf(text->at, TEXT_MAX, "%0*u", model->width, name));
}

static uint32_t place_of(const struct order_model *model, uint32_t name)
{
    uint32_t place = 0;
    while (place < model->count && model->names[place] != name)
        place++;
    return place;
}

static void forget(struct order_model *model, uint32_t place)
{
    uint32_t *at = model->names + place;
    memmove(at, at + 1, (--model->count - place) * sizeof *at);
}

static void put_field(
    struct shelf *shelf, struct order_model *model, uint32_t name, size_t size, int64_t expires_ms)
{
    static const char value[TEXT_MAX];
    struct text text;
    bool is_new = place_of(model, name) == model->count;
    struct element field = {.member = field_of(&text, model, name),
        .value = bytes_of(value, size),
        .expires_ms = expires_ms};
    ASSERT(collection_put(shelf->collection, &field) == is_new);
    if (is_new) model->names[model->count++] = name;
}

static void remove_field(struct shelf *shelf, struct order_model *model, uint32_t place)
{
    struct text text;
    ASSERT(collection_remove(shelf->collection, field_of(&text, model, model->names[place])));
    forget(model, place);
}

static bool is_in_order(struct collection *hash, const struct order_model *model)
{
    struct element field;
    struct text text;
    uint32_t same = 0, count = 0;
    collection_walk(hash, 0, 0);
    for (; collection_next(hash, &field); count++) {
        ASSERT(count < model->count);
        same += bytes_equal(field.member, field_of(&text, model, model->names[count]));
    }
    ASSERT(count == model->count);
    return same == count;
}

static bool is_stored_in_order(struct shelf *shelf, const struct order_model *model)
{
    bool in_order = is_in_order(shelf_open(shelf), model);
    ASSERT(collection_walk_from(shelf->collection, bytes_of("", 0), 0) == !in_order);
    close_well(shelf);
    return in_order;
}

/* Gives a new hash these many fields, in falling order. */
static void fill_falling(struct shelf *shelf, struct order_model *model, uint32_t count)
{
    *model = (struct order_model){.width = 8};
    shelf_init(shelf, TYPE_HASH, 1);
    shelf_open(shelf);
    while (count > 0)
        put_field(shelf, model, count--, 20, 0);
    close_well(shelf);
}

static void change_fields(struct shelf *shelf, struct order_model *model, bool grows, size_t size)
{
    uint32_t what = below(shelf, 100), place = below(shelf, model->count + 1);
    if (what < 20 && place < model->count) {
        put_field(shelf, model, model->names[place], below(shelf, size + 1),
            what % 2 == 0 ? 0 : INT32_MAX);
    } else if (what < 25 && place < model->count) { /* it expires, and is set again */
        uint32_t name = model->names[place];
        put_field(shelf, model, name, size, shelf->now_ms);
        forget(model, place);
        put_field(shelf, model, name, size, 0);
    } else if (what < (grows ? 90 : 35)) {
        if (model->count < ORDERED) put_field(shelf, model, below(shelf, NAMES), size, 0);
    } else if (place < model->count && model->count > 1) {
        remove_field(shelf, model, place);
    }
}

/* From one field to the limit and back, with trees of one to three levels. */
Test(collection_order, fields_stay_in_the_order_of_their_arrival)
{
    for (uint32_t seed = 0; seed < 4; seed++) {
        struct shelf shelf;
        struct order_model model = {.width = seed % 2 == 0 ? 4 : 64};
        uint32_t turns = 0;
        shelf_init(&shelf, TYPE_HASH, seed);
        if (seed >= 2) shelf.hints = hints_new(1 << 20);
        for (uint32_t round = 0; turns < 4; round++) {
            shelf_open(&shelf);
            for (uint32_t i = round % 4 == 0 ? below(&shelf, 60) : 1; i > 0; i--)
                change_fields(&shelf, &model, turns % 2 == 0, (size_t)model.width);
            ASSERT_IF(round % 8 == 0, is_in_order(shelf.collection, &model));
            close_well(&shelf);
            ASSERT(is_stored_in_order(&shelf, &model));
            turns += model.count == (turns % 2 == 0 ? ORDERED : 1);
        }
        shelf_deinit(&shelf);
    }
}

Test(collection_order, a_hash_over_a_limit_loses_it_for_good)
{
    for (uint32_t run = 0; run < 4; run++) {
        struct shelf shelf;
        struct order_model model;
        fill_falling(&shelf, &model, run == 0 ? ORDERED : 200);
        cr_assert(is_stored_in_order(&shelf, &model));
        shelf_open(&shelf);
        if (run == 3) model.width = 65;
        put_field(&shelf, &model, run == 1 ? 1 : 0, run == 1 || run == 2 ? 65 : 1, 0);
        close_well(&shelf);
        shelf_open(&shelf);
        remove_field(&shelf, &model, model.count - 1);
        close_well(&shelf);
        model.width = 8;
        cr_expect_not(is_stored_in_order(&shelf, &model), "run %u", run);
        shelf_deinit(&shelf);
    }
}

Test(collection_order, fields_with_the_same_tag_keep_their_places)
{
    enum { SLOTS = 1 << 20 };
    struct shelf shelf;
    struct order_model model;
    struct text text;
    struct {
        uint32_t tag, name;
    } *seen = calloc(SLOTS, sizeof *seen);
    uint32_t name = ORDERED, twin = 0;
    fill_falling(&shelf, &model, 200);
    while (twin == 0) {
        uint32_t tag = (uint32_t)hash64(0, field_of(&text, &model, ++name));
        if (seen[tag % SLOTS].tag == tag) twin = seen[tag % SLOTS].name;
        seen[tag % SLOTS].tag = tag;
        seen[tag % SLOTS].name = name;
    }
    free(seen);
    const uint32_t added[] = {name, 0, twin, 201};
    for (uint32_t i = 0; i < 4; i++) {
        shelf_open(&shelf);
        put_field(&shelf, &model, added[i], 1, 0);
        close_well(&shelf);
        cr_assert(is_stored_in_order(&shelf, &model));
    }
    shelf_open(&shelf);
    remove_field(&shelf, &model, place_of(&model, twin));
    close_well(&shelf);
    cr_assert(is_stored_in_order(&shelf, &model));
    shelf_deinit(&shelf);
}

Test(collection_order, overwriting_a_field_writes_only_its_leaf)
{
    struct shelf shelf;
    struct order_model model;
    fill_falling(&shelf, &model, ORDERED);
    shelf_open(&shelf);
    put_field(&shelf, &model, 100, 20, 0);
    close_well(&shelf);
    cr_expect_eq(shelf.writes, 1);
    shelf_deinit(&shelf);
}

/* ---- costs, in parts ---- */

Test(collection_cost, positions_are_found_by_one_way_down)
{
    struct shelf shelf;
    struct element element;
    struct text text;
    fill(&shelf, TYPE_ZSET, 60000, 0);
    cr_expect_eq(
        collection_rank(shelf_open(&shelf), 41000, name_of(&text, 41000, 0), false), 41000);
    collection_walk(shelf.collection, 41000, WALK_BACK);
    cr_expect(collection_next(shelf.collection, &element) && element.score == 41000);
    cr_expect_leq(shelf.reads, 5);
    close_well(&shelf);
    shelf_deinit(&shelf);
}

Test(collection_cost, a_queue_writes_about_one_page_for_a_change_and_does_not_grow)
{
    struct shelf shelf;
    struct text text;
    uint64_t writes = 0;
    fill(&shelf, TYPE_LIST, 5000, 0);
    uint64_t parts = shelf.part_count;
    for (uint32_t i = 0; i < 20000; i++) {
        shelf_open(&shelf);
        if (i % 2 == 0) collection_insert(shelf.collection, 0, name_of(&text, i, 0));
        if (i % 2 == 1) collection_cut(shelf.collection, 5000, 1);
        close_well(&shelf);
        writes += shelf.writes;
    }
    cr_expect_leq(writes, 22000);
    cr_expect_leq(shelf.part_count, parts + 4);
    shelf_deinit(&shelf);
}

Test(collection_cost, a_trim_leaves_branches_to_the_sweep)
{
    struct shelf shelf;
    struct element element;
    fill(&shelf, TYPE_LIST, 100000, 0);
    collection_cut(shelf_open(&shelf), 10, 99980);
    close_well(&shelf);
    cr_expect_leq(shelf.reads + shelf.writes, 300);
    cr_expect_gt(shelf_sweep(&shelf), 50);
    cr_expect_leq(shelf.part_count, 8);
    collection_walk(shelf_open(&shelf), 10, 0);
    cr_expect(collection_next(shelf.collection, &element) && number_of(element.value) == 99990);
    close_well(&shelf);
    shelf_deinit(&shelf);
}

Test(collection_cost, pages_that_are_thinned_out_are_merged)
{
    struct shelf shelf;
    struct text text;
    fill(&shelf, TYPE_SET, NAMES, 0);
    uint64_t parts = shelf.part_count;
    shelf_open(&shelf);
    for (uint32_t i = 0; i < NAMES; i++) {
        if (i % 30 != 0) collection_remove(shelf.collection, name_of(&text, i, 0));
    }
    close_well(&shelf);
    cr_expect_leq(shelf.part_count, parts / 5);
    shelf_deinit(&shelf);
}

/* ---- stale members ---- */

enum { STALE_STEPS = 400 };

static void expect_members(struct collection *zset, const bool *present)
{
    struct text text;
    for (uint32_t i = 0; i < NAMES; i++)
        ASSERT(collection_find(zset, name_of(&text, i, 7), NULL) == present[i]);
}

/* Removes the members with the ranks from `first` on. The score of member i is NAMES - i. */
static void cut_members(struct shelf *shelf, bool *present, uint32_t first, uint32_t count)
{
    collection_cut(shelf_open(shelf), first, count);
    cr_assert(collection_has_stale(shelf->collection));
    close_well(shelf);
    for (uint32_t i = NAMES, rank = 0; i-- > 0;) {
        if (present[i] && rank++ - first < count) present[i] = false;
    }
}

Test(collection, stale_members_never_come_back)
{
    static bool present[NAMES];
    struct shelf shelf;
    struct text text, next;
    struct purge_pass pass = {0};
    shelf_init(&shelf, TYPE_ZSET, 1);
    shelf.store.cut_steps = STALE_STEPS;
    shelf_open(&shelf);
    for (uint32_t i = 0; i < NAMES; i++) {
        present[i] = collection_put(shelf.collection,
            &(struct element){.member = name_of(&text, i, 7), .score = NAMES - i});
    }
    close_well(&shelf);
    cut_members(&shelf, present, 10, 2000);
    expect_members(shelf_open(&shelf), present);
    cr_assert_not(collection_remove(shelf.collection, name_of(&text, 5001, 7)));
    present[5000] = collection_put(shelf.collection,
        &(struct element){.member = name_of(&text, 5000, 7), .score = NAMES - 5000});
    cr_assert(present[5000]);
    close_well(&shelf);
    uint32_t slices = 0;
    for (; collection_has_stale(shelf_open(&shelf)); slices++) {
        collection_purge(shelf.collection, &pass, UINT64_C(10) * STALE_STEPS);
        pass.next.at = memcpy(next.at, pass.next.at, pass.next.size);
        close_well(&shelf);
        /* behind the cursor of the first pass */
        if (slices == 5) cut_members(&shelf, present, NAMES - 2000 - 500, 499);
    }
    cr_assert_gt(slices, 5);
    expect_members(shelf.collection, present);
    close_well(&shelf);
    shelf_deinit(&shelf);
}
