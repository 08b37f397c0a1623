#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/check.h"
#include "tests/types/shelf.h"
#include "types/collection/stream.h"

/* Streams against a model that is arrays: entries, groups and consumers are known by their places there. */

enum { ENTRIES = 2500, GROUPS = 3, CONSUMERS = 4, NOBODY = CONSUMERS, TEXT_MAX = 400 };

struct model_group {
    bool there, consumers[CONSUMERS];
    uint8_t owners[ENTRIES];
    uint32_t last;
};

struct model {
    struct shelf shelf;
    uint32_t added; /* place 0 is no entry */
    bool there[ENTRIES];
    struct model_group groups[GROUPS];
};

static uint32_t below(struct model *model, uint32_t most)
{
    return (uint32_t)prng_below(&model->shelf.random, most);
}

/* Both of its numbers cross the sizes that a key has for them. */
static struct stream_id id_at(uint32_t place)
{
    static const uint64_t sequences[] = {0, 247, 248, 256, UINT64_MAX};
    uint64_t ms = place / 5;
    return (struct stream_id){ms * ms * ms * ms * ms, sequences[place % 5]};
}

/* In the order of `number`, up to 255; some are parts of their own, and begin alike. */
static struct bytes text_at(uint32_t number, uint32_t size, char at[TEXT_MAX])
{
    memset(at, 'x', size);
    if (size > 0) at[size - 1] = (char)number;
    return bytes_of(at, size);
}

static struct bytes name_at(uint32_t place, char at[TEXT_MAX])
{
    return text_at(place, place < 2 ? place : 300, at);
}

static struct bytes value_at(uint32_t place, char at[TEXT_MAX])
{
    return text_at(place, place % 11 == 0 ? 250 : place % 40, at);
}

static bool same_id(struct stream_id id, uint32_t place)
{
    return stream_id_compare(id, id_at(place)) == 0;
}

static void append(struct collection *stream, uint32_t place)
{
    char at[TEXT_MAX];
    const struct bytes strings[] = {bytes_of_text("field"), value_at(place, at)};
    stream_append(stream, id_at(place), 2, strings);
}

/* ---- comparing ---- */

static void compare_entries(struct model *model, struct collection *stream, uint32_t flags)
{
    uint32_t first = below(model, 2) * below(model, ENTRIES), last = ENTRIES - 1 - below(model, 9);
    struct stream_span span = {id_at(first), id_at(last)};
    struct stream_entry entry;
    char at[TEXT_MAX];
    uint64_t count = 0, before = 0;
    for (uint32_t i = first; i <= last; i++) {
        uint32_t place = flags == WALK_BACK ? first + last - i : i;
        if (!model->there[place]) continue;
        ASSERT(stream_take(stream, &span, flags, &entry) && same_id(entry.id, place));
        ASSERT(
            entry.count == 2 && bytes_equal(stream_entry_string(&entry), bytes_of_text("field")));
        ASSERT(bytes_equal(stream_entry_string(&entry), value_at(place, at)));
    }
    ASSERT(!stream_take(stream, &span, flags, &entry));
    for (uint32_t place = 0; place < ENTRIES; place++) {
        ASSERT_IF(count == 0 && model->there[place], same_id(stream_state(stream)->first, place));
        count += model->there[place];
        before += model->there[place] && place < first;
    }
    ASSERT(collection_count(stream) == count && stream_rank(stream, id_at(first)) == before);
    ASSERT_IF(count == 0, stream_id_is_zero(stream_state(stream)->first));
    ASSERT(stream_state(stream)->added == model->added);
}

/* Those of one consumer; of all with NOBODY. */
static void compare_pending(struct collection *stream, const struct model_group *wanted,
    uint64_t group, uint32_t owner, uint64_t consumer)
{
    struct stream_span span = STREAM_ALL;
    struct stream_pending pending;
    uint64_t count = 0;
    for (uint32_t place = 0; place < ENTRIES; place++) {
        if (wanted->owners[place] == NOBODY || (owner != NOBODY && wanted->owners[place] != owner))
            continue;
        ASSERT(stream_pending_take(stream, group, consumer, &span, 0, &pending));
        ASSERT(same_id(pending.id, place) && pending.deliveries == wanted->owners[place]);
        ASSERT(pending.delivered_ms == place && (owner == NOBODY || pending.consumer == consumer));
        count++;
    }
    ASSERT(!stream_pending_take(stream, group, consumer, &span, 0, &pending));
    ASSERT(stream_pending_count(stream, group, consumer) == count);
}

static void compare_group(
    struct collection *stream, const struct model_group *wanted, const struct stream_group *group)
{
    struct stream_consumer consumer = {0};
    char at[TEXT_MAX];
    uint64_t count = 0;
    ASSERT(same_id(group->last, wanted->last) && group->read == STREAM_READ_UNKNOWN);
    compare_pending(stream, wanted, group->number, NOBODY, STREAM_ANY_CONSUMER);
    for (uint32_t owner = 0; owner < CONSUMERS; owner++) {
        if (!wanted->consumers[owner]) continue;
        ASSERT(stream_consumer_next(stream, group->number, &consumer));
        ASSERT(bytes_equal(consumer.name, name_at(owner, at)));
        ASSERT(consumer.seen_ms == owner && consumer.active_ms == -1);
        compare_pending(stream, wanted, group->number, owner, consumer.number);
        count++;
    }
    ASSERT(!stream_consumer_next(stream, group->number, &consumer));
    ASSERT(stream_consumer_count(stream, group->number) == count);
}

static void compare(struct model *model, struct collection *stream)
{
    struct stream_group group = {0};
    char at[TEXT_MAX];
    uint64_t count = 0;
    compare_entries(model, stream, below(model, 2) == 0 ? 0 : WALK_BACK);
    for (uint32_t place = 0; place < GROUPS; place++) {
        if (!model->groups[place].there) continue;
        ASSERT(stream_group_next(stream, &group) && bytes_equal(group.name, name_at(place, at)));
        compare_group(stream, &model->groups[place], &group);
        count++;
    }
    ASSERT(!stream_group_next(stream, &group) && stream_group_count(stream) == count);
}

/* ---- changing ---- */

static uint32_t some_place(struct model *model)
{
    return 1 + below(model, model->added + 1);
}

static void change_entries(struct model *model, struct collection *stream, uint32_t batch)
{
    uint32_t kind = below(model, 40), place = some_place(model);
    uint64_t count = 0;
    for (uint32_t i = 0; kind > 9 && i < batch && model->added + 2 < ENTRIES; i++) {
        append(stream, ++model->added);
        model->there[model->added] = true;
    }
    for (uint32_t i = place; kind > 0 && kind <= 9 && i < place + batch && i < ENTRIES; i++) {
        ASSERT(stream_remove(stream, id_at(i), true) == model->there[i]);
        model->there[i] = false;
    }
    if (kind > 0) return;
    if (below(model, 4) == 0) place = model->added;
    for (uint32_t i = 0; i <= place; i++) {
        count += model->there[i];
        model->there[i] = false;
    }
    stream_cut(stream, count);
}

static void change_consumer(struct model *model, struct collection *stream,
    struct model_group *wanted, uint64_t group, uint32_t batch)
{
    char at[TEXT_MAX];
    uint32_t owner = below(model, CONSUMERS), kind = below(model, 30), first = some_place(model);
    struct stream_consumer consumer;
    bool found = stream_consumer_find(stream, group, name_at(owner, at), &consumer);
    ASSERT(found == wanted->consumers[owner]);
    if (!found)
        consumer = (struct stream_consumer){name_at(owner, at), .seen_ms = owner, .active_ms = -1};
    stream_consumer_put(stream, group, &consumer);
    wanted->consumers[owner] = kind > 0;
    if (kind == 0) stream_consumer_remove(stream, group, &consumer);
    for (uint32_t place = 0; kind == 0 && place < ENTRIES; place++) {
        if (wanted->owners[place] == owner) wanted->owners[place] = NOBODY;
    }
    for (uint32_t place = first; kind > 0 && place < first + 3 * batch && place < ENTRIES;
        place++) {
        struct stream_pending pending = {.id = id_at(place),
            .consumer = consumer.number,
            .delivered_ms = place,
            .deliveries = owner};
        if (kind > 10) stream_pending_put(stream, group, &pending);
        ASSERT(kind > 10 ||
            stream_pending_remove(stream, group, pending.id) == (wanted->owners[place] != NOBODY));
        wanted->owners[place] = (uint8_t)(kind > 10 ? owner : NOBODY);
    }
}

static void change_group(struct model *model, struct collection *stream, uint32_t batch)
{
    char at[TEXT_MAX];
    uint32_t place = below(model, GROUPS);
    struct model_group *wanted = &model->groups[place];
    struct stream_group group;
    ASSERT(stream_group_find(stream, name_at(place, at), &group) == wanted->there);
    if (!wanted->there) {
        *wanted = (struct model_group){.there = true};
        memset(wanted->owners, NOBODY, sizeof wanted->owners);
    }
    wanted->last = some_place(model);
    group.last = id_at(wanted->last);
    group.read = STREAM_READ_UNKNOWN;
    stream_group_put(stream, &group);
    change_consumer(model, stream, wanted, group.number, batch);
    if (below(model, 40) > 0) return;
    stream_group_remove(stream, &group);
    wanted->there = false;
}

static void play(uint64_t seed, uint32_t rounds, uint32_t batch_max)
{
    struct model *model = calloc(1, sizeof *model);
    struct shelf *shelf = &model->shelf;
    shelf_init(shelf, TYPE_STREAM, seed);
    for (uint32_t round = 0; round < rounds; round++) {
        struct collection *stream = shelf_open(shelf);
        for (uint32_t changes = 1 + below(model, 3); changes > 0; changes--) {
            (below(model, 2) == 0 ? change_entries : change_group)(
                model, stream, 1 + below(model, batch_max));
        }
        if (round % 8 == 0) compare(model, stream);
        ASSERT(shelf_close(shelf) == OK);
        if (round % 16 == 0) shelf_sweep(shelf);
    }
    compare(model, shelf_open(shelf));
    ASSERT(shelf_close(shelf) == OK);
    shelf_deinit(shelf);
    free(model);
}

Test(stream, is_as_its_model_while_it_becomes_large)
{
    for (uint64_t seed = 0; seed < 40; seed++)
        play(seed, 12, 2);
}

Test(stream, is_as_its_model_in_trees)
{
    play(1, 400, 25);
    play(2, 100, 150);
    play(3, 200, 20);
}

Test(stream, exists_without_entries_until_it_is_cleared)
{
    struct shelf shelf;
    shelf_init(&shelf, TYPE_STREAM, 1);
    struct collection *stream = shelf_open(&shelf);
    cr_assert_not(collection_exists(stream));
    for (uint32_t place = 1; place <= 1000; place++)
        append(stream, place);
    stream_cut(stream, 1000);
    cr_assert_eq(shelf_close(&shelf), OK);
    shelf_sweep(&shelf);
    stream = shelf_open(&shelf);
    cr_assert(collection_exists(stream) && collection_count(stream) == 0 && shelf.part_count == 0);
    cr_assert(same_id(stream_state(stream)->last, 1000));
    collection_clear(stream);
    cr_assert(shelf_close(&shelf) == OK && shelf.value.bytes.size == 0);
    shelf_deinit(&shelf);
}

/* Checksums keep this from happening; but a restore takes any bytes. */
Test(stream, any_bytes_are_read_or_refused)
{
    struct model *model = calloc(1, sizeof *model);
    struct shelf *shelf = &model->shelf;
    shelf_init(shelf, TYPE_STREAM, 1);
    shelf->store.new_id = NULL;
    for (struct collection *stream = shelf_open(shelf); collection_count(stream) < 8;) {
        change_entries(model, stream, 2);
        change_group(model, stream, 1);
    }
    cr_assert_eq(shelf_close(shelf), OK);
    uint8_t *bytes = (uint8_t *)shelf->value.bytes.at;
    for (size_t i = 0; i < 3 * shelf->value.bytes.size; i++) {
        struct stream_span span = STREAM_ALL;
        struct stream_group group = {0};
        struct stream_entry entry;
        bytes[i / 3] ^= (uint8_t)(1 << i % 3 * 3);
        struct collection *stream = shelf_open(shelf);
        while (stream != NULL && stream_take(stream, &span, 0, &entry))
            (void)stream_remove(stream, entry.id, true);
        while (stream != NULL && stream_group_next(stream, &group)) {
            struct stream_consumer consumer = {0};
            if (stream_consumer_next(stream, group.number, &consumer))
                stream_consumer_remove(stream, group.number, &consumer);
            stream_group_remove(stream, &group);
        }
        (void)work_spend(shelf->work, WORK_STEPS_MAX); /* nothing is stored */
        cr_assert_neq(shelf_close(shelf), OK);
        bytes[i / 3] ^= (uint8_t)(1 << i % 3 * 3);
    }
    shelf_deinit(shelf);
    free(model);
}

/* ---- costs ---- */

struct cost {
    uint64_t writes, bytes;
};

static void close_counting(struct shelf *shelf, struct cost *cost)
{
    ASSERT(shelf_close(shelf) == OK);
    cost->writes += shelf->writes;
    cost->bytes += shelf->bytes + shelf->value.bytes.size;
}

static struct stream_id id_in_time(uint64_t place)
{
    return (struct stream_id){1800000000000 + place / 50, place % 50};
}

static void append_in_time(struct collection *stream, uint64_t place)
{
    const struct bytes strings[] = {bytes_of_text("event"), bytes_of_text("completed, in time")};
    stream_append(stream, id_in_time(place), 2, strings);
}

static void deliver(struct collection *stream, uint64_t place, struct bytes name)
{
    struct stream_group group;
    struct stream_consumer consumer = {.name = name};
    (void)stream_group_find(stream, bytes_of_text("workers"), &group);
    group.last = id_in_time(place);
    stream_group_put(stream, &group);
    (void)stream_consumer_find(stream, group.number, name, &consumer);
    consumer.seen_ms = consumer.active_ms = (int64_t)group.last.ms;
    stream_consumer_put(stream, group.number, &consumer);
    stream_pending_put(stream, group.number,
        &(struct stream_pending){.id = group.last,
            .consumer = consumer.number,
            .delivered_ms = consumer.seen_ms,
            .deliveries = 1});
}

Test(stream_cost, a_queue_at_a_steady_rate_writes_little_and_does_not_grow)
{
    enum { KEPT = 2000, ROUNDS = 8000, WORKERS = 50, GROUP = 1 };
    struct cost adding = {0}, reading = {0}, acknowledging = {0};
    struct shelf shelf;
    uint64_t parts_when_full = 0;
    shelf_init(&shelf, TYPE_STREAM, 1);
    for (uint64_t place = 1; place <= ROUNDS; place++) {
        char at[TEXT_MAX];
        struct collection *stream = shelf_open(&shelf);
        append_in_time(stream, place);
        if (place > KEPT && place % 100 == 0) stream_cut(stream, 100);
        close_counting(&shelf, &adding);
        deliver(shelf_open(&shelf), place, text_at((uint32_t)(place % WORKERS), 10, at));
        close_counting(&shelf, &reading);
        if (place <= WORKERS) continue;
        ASSERT(stream_pending_remove(shelf_open(&shelf), GROUP, id_in_time(place - WORKERS)));
        close_counting(&shelf, &acknowledging);
        shelf_sweep(&shelf);
        if (place == KEPT) parts_when_full = shelf.part_count;
    }
    cr_assert_leq(shelf.part_count, parts_when_full + 8);
    cr_assert(adding.writes < ROUNDS * 13ul / 10 && adding.bytes < ROUNDS * 700ul);
    cr_assert(reading.writes < ROUNDS * 7ul / 2 && reading.bytes < ROUNDS * 1000ul);
    cr_assert(acknowledging.writes < ROUNDS * 7ul / 2 && acknowledging.bytes < ROUNDS * 1000ul);
    shelf_deinit(&shelf);
}

Test(stream_cost, trimming_and_removing_a_group_do_not_read_what_goes)
{
    enum { MANY = 30000 };
    struct stream_group group;
    struct shelf shelf;
    shelf_init(&shelf, TYPE_STREAM, 1);
    struct collection *stream = shelf_open(&shelf);
    for (uint64_t place = 1; place <= MANY; place++) {
        append_in_time(stream, place);
        deliver(stream, place, bytes_of_text("one"));
    }
    cr_assert_eq(shelf_close(&shelf), OK);
    cr_assert_gt(shelf.part_count, 3000);
    stream = shelf_open(&shelf);
    stream_cut(stream, MANY - 1);
    cr_assert(stream_group_find(stream, bytes_of_text("workers"), &group));
    cr_assert_eq(stream_pending_count(stream, group.number, STREAM_ANY_CONSUMER), MANY);
    stream_group_remove(stream, &group);
    cr_assert_eq(shelf_close(&shelf), OK);
    cr_assert_lt(shelf.reads, 400);
    shelf_sweep(&shelf);
    cr_assert_eq(shelf.part_count, 1);
    shelf_deinit(&shelf);
}
