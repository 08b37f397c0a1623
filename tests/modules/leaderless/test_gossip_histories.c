#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/prng.h"
#include "modules/leaderless/gossip/record.h"
#include "tests/modules/leaderless/laws.h"

/* Replicas of one key are written to and hear of each other in any order, late, twice or not at all. What each shows is
 * compared with a model that knows which writes it has heard of, and which ones each write had seen. */

enum { REPLICAS_MAX = 5, WRITES_MAX = 64, MESSAGES_MAX = 24, MEMBERS = 4, HISTORIES = 4000 };
enum { NOW_MS = 1000 };

enum kind { PUT, CLEAR, ADD, SET_ADD, SET_REMOVE, KINDS };

struct write {
    enum kind kind;
    struct stamp stamp;
    uint64_t saw; /* writes, a bit each */
    int64_t change;
    int64_t expires_ms;
    uint8_t member;
};

struct state {
    struct buffer record;
    uint64_t heard; /* writes, a bit each */
};

struct world {
    struct prng prng;
    uint32_t replica_count, write_count, message_count;
    bool clocks_hear; /* of the stamps that come with records */
    bool
        forgot; /* somebody has forgotten the record: its bytes are not those of its writes any more */
    struct write writes[WRITES_MAX];
    struct state replicas[REPLICAS_MAX];
    struct state messages[MESSAGES_MAX];
    uint64_t clocks[REPLICAS_MAX];
};

/* ---- the model ---- */

static bool heard(const struct state *state, uint32_t write)
{
    return (state->heard >> write & 1) != 0;
}

/* A counter's or a set's addition that none of the writes heard of has removed. */
static bool remains(const struct world *world, const struct state *state, uint32_t added)
{
    if (!heard(state, added)) return false;
    const struct write *write = &world->writes[added];
    for (uint32_t i = 0; i < world->write_count; i++) {
        const struct write *other = &world->writes[i];
        if (!heard(state, i) || (other->saw >> added & 1) == 0) continue;
        if (other->kind == PUT || other->kind == CLEAR) return false;
        if (other->kind == SET_REMOVE && write->kind == SET_ADD && other->member == write->member)
            return false;
    }
    return true;
}

static int64_t model_counter(const struct world *world, const struct state *state, bool *shown_out)
{
    int64_t sum = 0;
    *shown_out = false;
    for (uint32_t i = 0; i < world->write_count; i++) {
        if (world->writes[i].kind != ADD || !remains(world, state, i)) continue;
        sum += world->writes[i].change;
        *shown_out = true;
    }
    return sum;
}

static bool model_has(const struct world *world, const struct state *state, uint8_t member)
{
    for (uint32_t i = 0; i < world->write_count; i++) {
        const struct write *write = &world->writes[i];
        if (write->kind == SET_ADD && write->member == member && remains(world, state, i))
            return true;
    }
    return false;
}

/* The newest write to the register, or NULL. */
static const struct write *model_register(const struct world *world, const struct state *state)
{
    const struct write *newest = NULL;
    for (uint32_t i = 0; i < world->write_count; i++) {
        const struct write *write = &world->writes[i];
        if ((write->kind != PUT && write->kind != CLEAR) || !heard(state, i)) continue;
        if (newest == NULL || stamp_compare(&write->stamp, &newest->stamp) > 0) newest = write;
    }
    return newest;
}

static enum record_type model_type(const struct world *world, const struct state *state)
{
    const struct write *newest = model_register(world, state);
    bool lives = newest != NULL && newest->kind == PUT;
    if (lives && (newest->expires_ms == 0 || newest->expires_ms > NOW_MS)) return RECORD_VALUE;
    bool counts;
    (void)model_counter(world, state, &counts);
    if (counts) return RECORD_COUNTER;
    for (uint8_t member = 0; member < MEMBERS; member++) {
        if (model_has(world, state, member)) return RECORD_SET;
    }
    return RECORD_NOTHING;
}

static struct stamp model_newest(const struct world *world, const struct state *state)
{
    struct stamp newest = {0};
    for (uint32_t i = 0; i < world->write_count; i++) {
        const struct stamp *stamp = &world->writes[i].stamp;
        if (heard(state, i) && stamp_compare(stamp, &newest) > 0) newest = *stamp;
    }
    return newest;
}

static void compare(const struct world *world, const struct state *state)
{
    struct bytes stored = buffer_view(&state->record);
    struct stamp newest_stamp = record_newest(stored), expected = model_newest(world, state);
    cr_assert(world->forgot || stamp_compare(&newest_stamp, &expected) == 0);
    cr_assert_eq(record_type(stored, NOW_MS), model_type(world, state));
    bool counts;
    cr_assert_eq(counter_value(stored), model_counter(world, state, &counts));
    uint64_t count = 0;
    for (uint8_t member = 0; member < MEMBERS; member++) {
        bool has = model_has(world, state, member);
        cr_assert_eq(set_has(stored, bytes_of(&member, 1)), has);
        count += has;
    }
    cr_assert_eq(set_count(stored), count);
    const struct write *newest = model_register(world, state);
    struct record record;
    cr_assert_eq(record_get(stored, &record), OK);
    if (newest != NULL && newest->kind == PUT) {
        cr_assert(!record.gone && stamp_compare(&record.stamp, &newest->stamp) == 0);
        cr_assert(bytes_equal(record.value, bytes_of(&newest->change, sizeof newest->change)));
        cr_assert_eq(record.expires_ms, newest->expires_ms);
    }
}

/* ---- what happens ---- */

static enum err apply(
    struct bytes stored, const struct write *write, bool *changed, struct buffer *out)
{
    struct bytes member = bytes_of(&write->member, 1);
    struct bytes value = bytes_of(&write->change, sizeof write->change);
    bool added;
    *changed = true;
    switch (write->kind) {
    case PUT:
        return record_write(stored, &write->stamp, value, write->expires_ms, out);
    case CLEAR:
        return record_clear(stored, &write->stamp, out);
    case ADD:
        return counter_add(stored, NOW_MS, &write->stamp, write->change, out);
    case SET_ADD:
        return set_change(stored, NOW_MS, &write->stamp, SET_ADDS, member, &added, out);
    case SET_REMOVE:
        return set_change(stored, NOW_MS, &write->stamp, SET_REMOVES, member, changed, out);
    case KINDS:
        break;
    }
    return ERR_INVALID;
}

static void write_somewhere(struct world *world)
{
    static const enum record_type natures[KINDS] = {
        [ADD] = RECORD_COUNTER, [SET_ADD] = RECORD_SET, [SET_REMOVE] = RECORD_SET};
    uint32_t replica = (uint32_t)prng_below(&world->prng, world->replica_count);
    struct state *state = &world->replicas[replica];
    struct bytes stored = buffer_view(&state->record);
    enum record_type type = model_type(world, state);
    uint64_t *clock = &world->clocks[replica];
    if (world->clocks_hear && *clock < record_newest(stored).time)
        *clock = record_newest(stored).time;
    *clock += 1 + prng_below(&world->prng, 3);
    struct write write = {
        .kind = (enum kind)prng_below(&world->prng, KINDS),
        .stamp = {.time = *clock, .node = (uint16_t)(replica + 1), .start = 1},
        .saw = state->heard,
        .change = (int64_t)prng_below(&world->prng, 2001) - 1000,
        .expires_ms = (int64_t)prng_below(&world->prng, 3) * 900, /* never, over, not yet */
        .member = (uint8_t)prng_below(&world->prng, MEMBERS),
    };
    struct buffer changed = {0};
    bool happened;
    enum err err = apply(stored, &write, &happened, &changed);
    bool fits = natures[write.kind] == RECORD_NOTHING || type == RECORD_NOTHING ||
        type == natures[write.kind];
    cr_assert_eq(err, fits ? OK : ERR_INVALID);
    if (err != OK || !happened) {
        cr_assert(err == OK ? bytes_equal(buffer_view(&changed), stored) : changed.size == 0);
        buffer_deinit(&changed);
        return;
    }
    struct stamp before = record_newest(stored);
    write.stamp = record_newest(buffer_view(&changed));
    cr_assert_gt(stamp_compare(&write.stamp, &before), 0);
    cr_assert_eq(write.stamp.node, replica + 1);
    buffer_deinit(&state->record);
    state->record = changed;
    state->heard |= UINT64_C(1) << world->write_count;
    world->writes[world->write_count++] = write;
    compare(world, state);
}

static void send(struct world *world)
{
    uint32_t place = (uint32_t)prng_below(&world->prng, MESSAGES_MAX);
    if (place >= world->message_count) place = world->message_count++;
    const struct state *from = &world->replicas[prng_below(&world->prng, world->replica_count)];
    struct state *message = &world->messages[place];
    buffer_reset(&message->record, SIZE_MAX);
    message->heard = from->heard;
    cr_assert_eq(buffer_append(&message->record, from->record.at, from->record.size), OK);
}

static void take(struct world *world, struct state *state, const struct state *message)
{
    laws_join(&state->record, buffer_view(&message->record));
    state->heard |= message->heard;
    compare(world, state);
}

/* A message stays, so that it arrives again. */
static void deliver(struct world *world)
{
    if (world->message_count == 0) return;
    const struct state *message = &world->messages[prng_below(&world->prng, world->message_count)];
    take(world, &world->replicas[prng_below(&world->prng, world->replica_count)], message);
}

static void exchange(struct world *world)
{
    for (uint32_t round = 0; round < 2; round++) {
        for (uint32_t i = 0; i < world->replica_count; i++)
            take(world, &world->replicas[(i + 1) % world->replica_count], &world->replicas[i]);
    }
    for (uint32_t i = 1; i < world->replica_count; i++) {
        cr_assert_eq(world->replicas[i].heard, world->replicas[0].heard);
        cr_assert(bytes_equal(
            buffer_view(&world->replicas[i].record), buffer_view(&world->replicas[0].record)));
    }
}

/* All know that there is nothing, and nothing older is under way: some forget even that. */
static void forget(struct world *world)
{
    exchange(world);
    if (!world->clocks_hear || model_type(world, &world->replicas[0]) != RECORD_NOTHING) return;
    struct record record;
    cr_assert_eq(record_get(buffer_view(&world->replicas[0].record), &record), OK);
    if (!record.gone && record.value.size > 0) return; /* compare() looks for it */
    for (uint32_t i = 0; i < world->message_count; i++)
        buffer_deinit(&world->messages[i].record);
    world->message_count = 0;
    for (uint32_t i = 0; i < world->replica_count; i++) {
        uint64_t newest = record_newest(buffer_view(&world->replicas[i].record)).time;
        if (world->clocks[i] < newest) world->clocks[i] = newest;
        if (prng_chance(&world->prng, 1, 2)) buffer_reset(&world->replicas[i].record, SIZE_MAX);
    }
    world->forgot = true;
}

/* ---- what holds ---- */

static const struct state *any(struct world *world)
{
    if (world->message_count == 0) return &world->replicas[0];
    return &world->messages[prng_below(&world->prng, world->message_count)];
}

static void check_same_bytes(const struct world *world)
{
    for (uint32_t i = 0; i < world->replica_count && !world->forgot; i++) {
        for (uint32_t k = 0; k < world->message_count; k++) {
            if (world->messages[k].heard != world->replicas[i].heard) continue;
            cr_assert(bytes_equal(
                buffer_view(&world->messages[k].record), buffer_view(&world->replicas[i].record)));
        }
    }
}

/* Whatever a peer makes up is refused, or merged by the same laws. */
static uint32_t check_damaged(struct world *world)
{
    struct bytes whole = buffer_view(&any(world)->record);
    if (whole.size == 0) return 0;
    size_t size =
        prng_chance(&world->prng, 1, 4) ? prng_below(&world->prng, whole.size) : whole.size;
    uint8_t *copy = malloc(size + 1);
    cr_assert_not_null(copy);
    memcpy(copy, whole.at, size);
    if (size > 0)
        copy[prng_below(&world->prng, size)] ^= (uint8_t)(1 << prng_below(&world->prng, 8));
    struct record record;
    bool sound = record_get(bytes_of(copy, size), &record) == OK;
    if (sound) {
        const char *broken = laws_broken(bytes_of(copy, size), buffer_view(&any(world)->record),
            buffer_view(&any(world)->record));
        cr_assert_null(broken, "%s", broken);
    }
    free(copy);
    return sound;
}

static void check_laws(struct world *world)
{
    const char *broken = laws_broken(buffer_view(&any(world)->record),
        buffer_view(&any(world)->record), buffer_view(&any(world)->record));
    cr_assert_null(broken, "%s", broken);
    check_same_bytes(world);
}

static void world_deinit(struct world *world)
{
    for (uint32_t i = 0; i < REPLICAS_MAX; i++)
        buffer_deinit(&world->replicas[i].record);
    for (uint32_t i = 0; i < MESSAGES_MAX; i++)
        buffer_deinit(&world->messages[i].record);
}

Test(gossip_histories, replicas_show_what_they_have_heard_and_end_with_the_same_bytes)
{
    uint32_t made_up = 0, forgotten = 0;
    for (uint64_t seed = 1; seed <= HISTORIES; seed++) {
        struct world world = {0};
        prng_init(&world.prng, seed);
        world.replica_count = 3 + (uint32_t)prng_below(&world.prng, 3);
        world.clocks_hear = prng_chance(&world.prng, 1, 2);
        while (world.write_count < WRITES_MAX && !prng_chance(&world.prng, 1, 200)) {
            uint64_t what = prng_below(&world.prng, 40);
            if (what < 12) write_somewhere(&world);
            if (what >= 12 && what < 24) send(&world);
            if (what >= 24 && what < 38) deliver(&world);
            if (what == 38) check_laws(&world);
            if (what == 39) forget(&world);
            made_up += check_damaged(&world);
        }
        forgotten += world.forgot;
        exchange(&world);
        world_deinit(&world);
    }
    cr_assert(made_up > HISTORIES && forgotten > HISTORIES / 100, "%u, %u", made_up, forgotten);
}
