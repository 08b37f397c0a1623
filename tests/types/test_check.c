#include <criterion/criterion.h>
#include <stdio.h>

#include "base/check.h"
#include "storage/index_id.h"
#include "tests/types/shelf.h"
#include "types/collection/check.h"
#include "types/collection/stream.h"

enum { MEMORY = 1 << 24, BUCKET = 7 };

static const uint8_t types[] = {TYPE_HASH, TYPE_SET, TYPE_LIST, TYPE_ZSET, TYPE_STREAM};

/* What the check is given of the shelf's only collection, and what it finds. */
struct trial {
    struct value value; /* no bytes: the key is absent */
    bool second_key, without_chores;
    uint64_t changed; /* the number of a part that is given as: */
    struct bytes replacement; /* no bytes: it is left out */
    size_t memory; /* 0: enough */
    bool complete;
    uint64_t broken, orphans, ownerless;
};

static void on_found(void *ctx, const struct range_finding *finding)
{
    struct trial *trial = ctx;
    ASSERT(finding->bucket == BUCKET);
    trial->broken += finding->orphans == 0;
    trial->orphans += finding->orphans;
}

static void on_ownerless(void *ctx, uint16_t bucket, const uint8_t id[VALUE_ID_SIZE])
{
    (void)id;
    ASSERT(bucket == BUCKET);
    ((struct trial *)ctx)->ownerless++;
}

static struct trial run(const struct shelf *shelf, struct bytes id, struct trial trial)
{
    size_t given = trial.memory != 0 ? trial.memory : MEMORY, memory = given;
    uint8_t at[PART_KEY_SIZE];
    struct collection_check *check = collection_check_new(&(struct collection_check_config){
        .memory = &memory, .ctx = &trial, .found = on_found, .ownerless = on_ownerless});
    if (trial.value.bytes.size > 0)
        collection_check_key(check, BUCKET, bytes_of_text("key"), &trial.value);
    if (trial.second_key) collection_check_key(check, BUCKET, bytes_of_text("more"), &trial.value);
    memcpy(at, id.at, VALUE_ID_SIZE);
    for (uint64_t number = 1; number < shelf->parts.count; number++) {
        struct bytes part = number == trial.changed ? trial.replacement : shelf->parts.at[number];
        store_u64_be(at + VALUE_ID_SIZE, number);
        if (part.size > 0) collection_check_part(check, BUCKET, bytes_of(at, sizeof at), part);
    }
    for (size_t i = 0; i < shelf->chores.count && !trial.without_chores; i++) {
        const struct value *chore = &shelf->chores.at[i].value;
        store_u64_be(at + VALUE_ID_SIZE, (chore->flags & VALUE_LARGE) != 0 ? 0 : i + 1);
        collection_check_chore(check, BUCKET, bytes_of(at, sizeof at), chore);
    }
    trial.complete = collection_check_end(check, true);
    collection_check_free(check);
    ASSERT(memory == given);
    return trial;
}

static struct trial run_with(const struct shelf *shelf, struct trial trial)
{
    if (trial.value.bytes.size == 0) trial.value = shelf->value;
    return run(shelf, shelf->value.bytes, trial);
}

static bool is_sound(struct trial trial)
{
    return trial.complete && trial.broken == 0 && trial.orphans == 0 && trial.ownerless == 0;
}

/* Every 40th is too long for a page. */
static void add(struct shelf *shelf, uint32_t number)
{
    struct collection *collection = shelf->collection;
    char at[400];
    int size = snprintf(at, sizeof at, "%0*u", number % 40 == 0 ? 300 : 60, number * 7919 % 100003);
    struct bytes text = bytes_of(at, (size_t)size), strings[] = {text, text};
    uint8_t type = collection_type(collection);
    if (type == TYPE_LIST) {
        collection_insert(collection, number % 2 == 0 ? 0 : collection_count(collection), text);
    } else if (type == TYPE_STREAM) {
        struct stream_group group = {.name = text};
        stream_append(collection, (struct stream_id){number + 1, 0}, 2, strings);
        if (number % 20 == 0) stream_group_put(collection, &group);
    } else {
        (void)collection_put(collection,
            &(struct element){.member = text,
                .value = text,
                .score = number % 5,
                .expires_ms = type == TYPE_HASH && number % 3 == 0 ? 5000 + number : 0});
    }
}

static void fill(struct shelf *shelf, uint8_t type, uint32_t count)
{
    shelf_init(shelf, type, 1);
    for (uint32_t number = 0; number < count;) {
        (void)shelf_open(shelf);
        for (uint32_t end = number + 7; number < end; number++)
            add(shelf, number);
        ASSERT(shelf_close(shelf) == OK);
        if ((shelf->value.flags & VALUE_LARGE) != 0)
            ASSERT(is_sound(run_with(shelf, (struct trial){0})));
    }
}

Test(check, each_missing_or_exchanged_part_is_found)
{
    for (size_t i = 0; i < sizeof types; i++) {
        struct shelf shelf;
        fill(&shelf, types[i], 600);
        cr_assert_gt(shelf.part_count, 40);
        for (uint64_t number = 1; number < shelf.parts.count; number++) {
            if (shelf.parts.at[number].size == 0) continue;
            struct trial missing = {.changed = number};
            struct trial other = {.changed = number, .replacement = bytes_of_text("no page")};
            cr_assert_eq(run_with(&shelf, missing).broken, 1, "type %u", types[i]);
            cr_assert_eq(run_with(&shelf, other).broken, 1, "type %u", types[i]);
        }
        cr_assert_eq(run_with(&shelf, (struct trial){.second_key = true}).broken, 1);
        shelf_deinit(&shelf);
    }
}

Test(check, a_header_of_another_time_does_not_match_the_counts)
{
    for (size_t i = 0; i < sizeof types; i++) {
        struct shelf shelf;
        uint8_t at[256];
        fill(&shelf, types[i], 600);
        struct value older = shelf.value;
        older.bytes.at = memcpy(at, older.bytes.at, older.bytes.size);
        (void)shelf_open(&shelf);
        add(&shelf, 1001);
        cr_assert_eq(shelf_close(&shelf), OK);
        cr_assert_eq(run_with(&shelf, (struct trial){.value = older}).broken, 1);
        older.bytes.size--;
        cr_assert_eq(run_with(&shelf, (struct trial){.value = older}).broken, 1);
        shelf_deinit(&shelf);
    }
}

Test(check, the_records_of_an_index_need_no_key)
{
    struct shelf shelf;
    uint8_t id[VALUE_ID_SIZE] = {0};
    fill(&shelf, TYPE_HASH, 600);
    cr_assert_eq(run(&shelf, bytes_of(id, sizeof id), (struct trial){0}).ownerless, 1);
    (void)index_id_prefix(5, id);
    cr_assert(is_sound(run(&shelf, bytes_of(id, sizeof id), (struct trial){0})));
    shelf_deinit(&shelf);
}

Test(check, garbage_is_orphaned_only_without_its_chore)
{
    struct shelf shelf;
    uint8_t at[256];
    fill(&shelf, TYPE_LIST, 2000);
    collection_cut(shelf_open(&shelf), 10, 1900);
    cr_assert(shelf_close(&shelf) == OK && shelf.chores.count == 1);
    cr_assert(is_sound(run_with(&shelf, (struct trial){0})));
    struct trial lost = run_with(&shelf, (struct trial){.without_chores = true});
    cr_assert(lost.broken == 0 && lost.orphans > 0 && lost.ownerless == 0, "it still has its key");

    struct value header = shelf.value;
    header.bytes.at = memcpy(at, header.bytes.at, header.bytes.size);
    collection_clear(shelf_open(&shelf));
    cr_assert_eq(shelf_close(&shelf), OK);
    cr_assert(is_sound(run(&shelf, header.bytes, (struct trial){0})));
    lost = run(&shelf, header.bytes, (struct trial){.without_chores = true});
    cr_assert(lost.broken == 0 && lost.orphans == shelf.part_count && lost.ownerless == 1);
    lost = run(&shelf, header.bytes, (struct trial){.without_chores = true, .memory = 100});
    cr_assert(!lost.complete && lost.ownerless == 1, "its size does not matter");
    struct trial unread = {.value = header, .without_chores = true, .memory = 1};
    cr_assert_eq(run(&shelf, header.bytes, unread).ownerless, 0, "no memory for the header");
    unread = (struct trial){.value = header, .without_chores = true};
    unread.value.bytes.size = VALUE_ID_SIZE;
    cr_assert_eq(run(&shelf, header.bytes, unread).ownerless, 0, "the header is not valid");
    cr_assert_eq(run(&shelf, header.bytes, (struct trial){.value = header}).broken, 1,
        "a header that came back although its pages are about to be removed");
    shelf_deinit(&shelf);
}

Test(check, too_little_memory_is_no_finding)
{
    struct shelf shelf;
    fill(&shelf, TYPE_ZSET, 600);
    for (size_t memory = 1;; memory += 50) {
        struct trial trial = run_with(&shelf, (struct trial){.memory = memory});
        cr_assert(trial.broken == 0 && trial.orphans == 0, "%zu bytes", memory);
        if (!trial.complete) continue;
        cr_assert_gt(memory, 1000);
        break;
    }
    shelf_deinit(&shelf);
}
