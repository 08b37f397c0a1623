#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "modules/directory/own/record.h"
#include "modules/restore/fill_source.h"

/* What of a backup goes into another cluster. */

TestSuite(fill_source, .timeout = 30);

enum { RANGES = 8, FIRST = NODE_BUCKETS_NUMBERED };

struct made {
    struct backup_entry entry;
    uint8_t key[64], value[128];
};

static struct backup_entry *make(struct made *made, uint16_t range, uint16_t bucket,
    const char *key, const void *value, size_t size)
{
    size_t length = strlen(key);
    store_u16_be(made->key, bucket);
    memcpy(made->key + 2, key, length);
    memcpy(made->value, value, size);
    made->entry = (struct backup_entry){.range = range,
        .key = bytes_of(made->key, length + 2),
        .value = {.bytes = bytes_of(made->value, size), .flags = TYPE_STRING}};
    return &made->entry;
}

static void look(struct source *source, uint16_t range, uint16_t bucket, const char *key,
    const void *value, size_t size)
{
    struct made made;
    cr_assert_eq(source_look(source, make(&made, range, bucket, key, value, size)), OK);
}

static void name(struct source *source, const char *key, uint16_t id)
{
    uint8_t record[2];
    store_u16(record, id);
    look(source, 0, 0, key, record, sizeof record);
}

static void generation(
    struct source *source, uint16_t range, uint16_t bucket, const char *key, uint32_t number)
{
    uint8_t record[4];
    store_u32(record, number);
    look(source, range, bucket, key, record, sizeof record);
}

/* The bucket that the entry has there; -1: it does not go over. */
static int taken(const struct source *source, enum source_part part, uint16_t range,
    uint16_t bucket, const char *key)
{
    struct made made;
    struct source_room room = {0};
    struct backup_entry *entry = make(&made, range, bucket, key, "value", 5);
    enum err err = source_take(source, part, entry, &room);
    int there = err == OK ? load_u16_be(entry->key.at) : -1;
    cr_assert(err == OK || err == ERR_NOT_FOUND);
    buffer_deinit(&room.value);
    return there;
}

static struct source *source_new(void)
{
    struct source *source = calloc(1, sizeof *source);
    cr_assert_not_null(source);
    source->ranges = RANGES;
    return source;
}

static void source_free(struct source *source)
{
    source_deinit(source);
    free(source);
}

Test(fill_source, keys_go_to_the_bucket_of_their_name)
{
    struct source *source = source_new();
    name(source, "bucket/orders", FIRST + 3);
    cr_assert_str_eq(source->buckets[FIRST + 3].name, "orders");
    source->buckets[FIRST + 3].there = FIRST;
    cr_assert_eq(taken(source, SOURCE_DATA, 2, FIRST + 3, "k"), FIRST);
    cr_assert_eq(taken(source, SOURCE_DATA, 2, 3, "k"), 3, "numbered ones are the same everywhere");
    cr_assert_eq(taken(source, SOURCE_JOBS, 2, 3, "k"), -1, "a key is no job");
    cr_assert_eq(taken(source, SOURCE_DATA, 0, 0, "bucket/orders"), -1, "what the system knows");
    source_free(source);
}

Test(fill_source, parts_follow_their_bucket_before_their_key_and_chores_behind_it)
{
    struct source *source = source_new();
    struct source_room room = {0};
    struct made made;
    name(source, "bucket/orders", FIRST + 3);
    source->buckets[FIRST + 3].there = FIRST;
    uint16_t parts = NODE_PART_BUCKETS + FIRST, chores = NODE_CHORE_BUCKETS + FIRST;
    cr_assert_eq(taken(source, SOURCE_DATA, 2, parts + 3, "id"), parts);
    cr_assert_eq(taken(source, SOURCE_DATA, 2, parts, "id"), -1, "of a bucket that was dropped");
    cr_assert_eq(taken(source, SOURCE_DATA, 2, chores + 3, "id"), -1);
    cr_assert_eq(taken(source, SOURCE_JOBS, 2, chores + 3, "id"), chores);
    struct backup_entry *entry = make(&made, 2, 0, "k", "header", 6);
    entry->value.flags = TYPE_LIST | VALUE_LARGE;
    cr_assert_eq(source_take(source, SOURCE_DATA, entry, &room), ERR_NOT_FOUND);
    cr_assert_eq(source_take(source, SOURCE_LARGE, entry, &room), OK);
    source_free(source);
}

Test(fill_source, what_dropped_buckets_have_left_stays_behind)
{
    struct source *source = source_new();
    cr_assert_eq(taken(source, SOURCE_DATA, 2, FIRST, "k"), -1, "its number has no name");
    name(source, "bucket/new", FIRST);
    generation(source, 0, 0, "bucket/16", 2);
    generation(source, 3, NUMBERS_BUCKET, "generation", 2);
    generation(source, 4, NUMBERS_BUCKET, "generation", 1);
    cr_assert_eq(taken(source, SOURCE_DATA, 3, FIRST, "k"), 0, "of the new bucket");
    cr_assert_eq(taken(source, SOURCE_DATA, 4, FIRST, "k"), -1, "of the one before");
    cr_assert_eq(taken(source, SOURCE_DATA, 5, FIRST, "k"), -1, "of the first one");
    source_free(source);
}

Test(fill_source, other_numbers_of_a_range_are_not_its_generation)
{
    struct source *source = source_new();
    name(source, "bucket/new", FIRST);
    generation(source, 0, 0, "bucket/16", 5);
    generation(source, 3, NUMBERS_BUCKET, "generation", 5);
    generation(source, 3, NUMBERS_BUCKET, "level", 4);
    generation(source, 4, NUMBERS_BUCKET, "closings", 9);
    cr_assert_eq(taken(source, SOURCE_DATA, 3, FIRST, "k"), 0, "of the new bucket");
    cr_assert_eq(taken(source, SOURCE_DATA, 4, FIRST, "k"), -1, "of the first one");
    source_free(source);
}

Test(fill_source, clients_with_numbered_writes_go_over_and_notes_of_ranges_do_not)
{
    struct source *source = source_new();
    cr_assert_eq(taken(source, SOURCE_DATA, 1, ONCE_BUCKET, "{7}rtill-7"), ONCE_BUCKET);
    cr_assert_eq(taken(source, SOURCE_DATA, 1, ONCE_BUCKET, "{7}htill-7"), ONCE_BUCKET);
    cr_assert_eq(taken(source, SOURCE_DATA, 1, ONCE_BUCKET, "{7}ffill"), -1);
    cr_assert_eq(taken(source, SOURCE_DATA, 1, ONCE_BUCKET, "no such key"), -1);
    cr_assert_eq(taken(source, SOURCE_DATA, 1, NUMBERS_BUCKET, "generation"), -1);
    cr_assert_eq(taken(source, SOURCE_DATA, 1, JOB_TEXT_BUCKET, "transfer"), JOB_TEXT_BUCKET);
    source_free(source);
}

Test(fill_source, no_epoch_of_the_old_cluster_is_higher)
{
    struct source *source = source_new();
    uint8_t lead[8];
    source->time_ms = INT64_C(1800000000000);
    uint64_t highest = own_fence_at(source->time_ms) * RANGES + RANGES - 1;
    cr_assert_geq(source_epoch(source), highest);
    store_u64(lead, 5000);
    look(source, 3, OWN_LANE_BUCKET, OWN_LEAD_KEY, lead, sizeof lead);
    cr_assert_geq(source_epoch(source), highest + UINT64_C(5000) * RANGES, "it had a lead itself");
    source_free(source);
}
