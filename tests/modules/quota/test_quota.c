#include <criterion/criterion.h>

#include "modules/quota/ledger/heat.h"
#include "modules/quota/ledger/ledger.h"

/* Ledgers of several nodes over a network that loses, doubles and reorders, while leaders change. */

enum { NODES = 4, RANGES = 12, LETTERS = 64 };

struct letter {
    struct buffer bytes;
    uint16_t from, to; /* nodes count from 1; to 0: the place is free */
};

struct world {
    struct prng prng;
    int64_t quota;
    struct ledger ledgers[NODES + 1];
    int64_t keys[RANGES + 1], total;
    uint16_t leaders[RANGES + 1];
    uint64_t terms[RANGES + 1];
    struct letter letters[LETTERS];
    uint64_t now_ns;
    uint16_t dead;
};

static uint32_t below(struct world *world, uint32_t most)
{
    return (uint32_t)prng_below(&world->prng, most);
}

static struct ledger *stock(struct world *world, uint16_t node)
{
    struct ledger *ledger = &world->ledgers[node];
    for (uint16_t range = 1; range <= (uint16_t)RANGES; range++) {
        ledger_lead(ledger, range, world->leaders[range] == node ? world->terms[range] : 0,
            (struct quota_amount){{world->keys[range]}}, true);
    }
    ledger_add_up(ledger);
    return ledger;
}

static void world_begin(struct world *world, uint64_t seed, int64_t quota)
{
    *world = (struct world){.quota = quota};
    prng_init(&world->prng, seed);
    for (uint16_t node = 1; node <= (uint16_t)NODES; node++) {
        cr_assert_eq(ledger_init(&world->ledgers[node], 1, RANGES, 0), OK);
        ledger_set_quota(&world->ledgers[node], &(struct bucket_quota){{{quota}}, .serial = 1});
    }
    for (uint16_t range = 1; range <= (uint16_t)RANGES; range++) {
        world->leaders[range] = range % NODES + 1;
        world->terms[range] = 1;
    }
}

static void world_end(struct world *world)
{
    for (int node = 1; node <= NODES; node++)
        ledger_deinit(&world->ledgers[node]);
    for (int i = 0; i < LETTERS; i++)
        buffer_deinit(&world->letters[i].bytes);
}

/* It takes the place of any other, which is lost. */
static void post(struct world *world, uint16_t from, uint16_t to, struct ledger_note note)
{
    struct letter *letter = &world->letters[below(world, LETTERS)];
    buffer_reset(&letter->bytes, SIZE_MAX);
    letter->from = from;
    letter->to = to;
    ledger_write(&world->ledgers[from], &note, &letter->bytes);
}

static void deliver(struct world *world)
{
    struct letter *letter = &world->letters[below(world, LETTERS)];
    struct codec_reader reader = {.rest = buffer_view(&letter->bytes)};
    struct ledger_note note;
    uint16_t to = letter->to, from = letter->from;
    if (to == 0 || to == world->dead) return;
    if (below(world, 4) != 0) letter->to = 0; /* else it comes again */
    if (!ledger_read(stock(world, to), from, &reader, &note)) cr_assert_fail("it makes no sense");
    if (note.asks) post(world, to, from, (struct ledger_note){.round = note.round});
}

static void tend(struct world *world, uint16_t node)
{
    struct ledger *ledger = stock(world, node);
    if (node == world->dead) return;
    ledger_settle(ledger, world->now_ns);
    bool begins = ledger_wants_round(ledger);
    if (begins) ledger_begin_round(ledger, NODES - 1, world->now_ns);
    if (!begins && (!ledger->asking || below(world, 16) != 0)) return;
    for (uint16_t to = 1; to <= (uint16_t)NODES; to++) {
        if (to != node) post(world, node, to, (struct ledger_note){true, ledger->round, 0, {{0}}});
    }
}

static void add(struct world *world, uint16_t range, int64_t keys)
{
    world->keys[range] += keys;
    world->total += keys;
}

static void try_write(struct world *world, uint16_t range)
{
    struct ledger *ledger = stock(world, world->leaders[range]);
    if (world->leaders[range] != world->dead && ledger_is_open(ledger, (struct quota_amount){0}) &&
        ledger_total(ledger).of[QUOTA_KEYS] < world->quota)
        add(world, range, 1);
}

/* Writers are much faster than the network. */
static void step(struct world *world, bool writes, bool upsets)
{
    uint16_t range = (uint16_t)(below(world, RANGES) + 1);
    for (uint32_t left = writes ? below(world, 8) : 0; left > 0; left--)
        try_write(world, range);
    deliver(world);
    tend(world, (uint16_t)(below(world, NODES) + 1));
    if (upsets && below(world, 200) == 0) add(world, range, -world->keys[range] / 2);
    if (upsets && below(world, 500) == 0) {
        world->leaders[range] = (uint16_t)(below(world, NODES) + 1);
        world->terms[range]++;
    }
}

static void run(struct world *world, uint32_t steps, bool writes, bool upsets)
{
    int64_t bound = world->quota + world->quota / 100 + NODES - 1;
    for (; steps > 0 && world->total <= bound; steps--)
        step(world, writes, upsets);
    cr_assert_leq(world->total, bound);
}

Test(ledger, the_bound_holds_and_the_quota_is_reached)
{
    static const int64_t quotas[] = {1, 10, 100, 2000};
    for (uint64_t seed = 0; seed < 8; seed++) {
        struct world world;
        world_begin(&world, seed, quotas[seed % 4]);
        run(&world, 15000, true, true);
        run(&world, 60000, true, false);
        cr_assert_geq(world.total, world.quota, "seed %d", (int)seed);
        world_end(&world);
    }
}

Test(ledger, room_is_told_unasked)
{
    struct world world;
    world_begin(&world, 1, 100);
    run(&world, 20000, true, false);
    cr_assert_geq(world.total, 100);
    for (uint16_t range = 1; range <= (uint16_t)RANGES; range++) {
        if (world.leaders[range] == 1) add(&world, range, -world.keys[range]);
    }
    run(&world, 5000, false, false);
    cr_assert_eq(ledger_total(stock(&world, 2)).of[QUOTA_KEYS], world.total);
    world_end(&world);
}

Test(ledger, a_silent_leader_is_waited_for_once)
{
    struct world world;
    world_begin(&world, 1, 100);
    world.dead = 1;
    run(&world, 5000, true, false);
    cr_assert_eq(world.total, 0);
    world.now_ns += LEDGER_PATIENCE_NS;
    run(&world, 25000, true, false);
    cr_assert_geq(world.total, 100);
    world_end(&world);
}

Test(ledger, a_message_that_is_cut_changes_nothing)
{
    struct world world;
    struct buffer message = {0};
    struct ledger_note note = {0};
    world_begin(&world, 1, 100);
    add(&world, NODES, 7);
    ledger_write(stock(&world, 1), &note, &message);
    for (size_t size = 0; size <= message.size; size++) {
        struct codec_reader reader = {.rest = bytes_of(message.at, size)};
        bool whole = size == message.size;
        cr_assert_eq(ledger_read(stock(&world, 2), 1, &reader, &note), whole);
        cr_assert_eq(world.ledgers[2].others.of[QUOTA_KEYS], whole ? 7 : 0);
    }
    buffer_deinit(&message);
    world_end(&world);
}

/* ---- uses of keys ---- */

#define SECOND UINT64_C(1000000000)

static uint64_t hash(uint64_t key)
{
    return key * UINT64_C(0x9e3779b97f4a7c15);
}

Test(heat, it_forgets_the_coldest)
{
    struct heat heat;
    cr_assert_eq(heat_init(&heat, 8, 1), OK);
    for (uint64_t key = 2; key < 100; key++) {
        (void)heat_touch(&heat, hash(key), false, key * SECOND);
        if (key % 4 == 0) (void)heat_touch(&heat, hash(1), false, key * SECOND);
    }
    cr_assert_lt(heat_of(&heat, hash(1), 0, 100 * SECOND).idle_ns, 5 * SECOND);
    cr_assert_gt(heat_of(&heat, hash(50), 0, 100 * SECOND).idle_ns, 99 * SECOND);
    cr_assert_lt(heat_of(&heat, hash(50), 99 * SECOND, 100 * SECOND).idle_ns, 2 * SECOND);
    heat_deinit(&heat);
}

Test(heat, frequencies_grow_slowly_are_passed_on_and_fade)
{
    struct heat here, there;
    cr_assert(heat_init(&here, 8, 1) == OK && heat_init(&there, 8, 2) == OK);
    for (int i = 0; i < 1000; i++) {
        uint8_t risen = heat_touch(&here, hash(1), true, SECOND);
        if (risen != 0) heat_learn(&there, hash(1), risen, SECOND);
    }
    for (uint64_t key = 2; key < 100; key++)
        (void)heat_touch(&there, hash(key), true, 2 * SECOND);
    uint8_t frequency = heat_of(&here, hash(1), 0, SECOND).frequency;
    cr_assert(frequency > 12 && frequency < 30);
    cr_assert_eq(heat_of(&there, hash(1), 0, 2 * SECOND).frequency, frequency);
    cr_assert_eq(heat_of(&there, hash(1), 0, 182 * SECOND).frequency, frequency - 3);
    heat_deinit(&here);
    heat_deinit(&there);
}
