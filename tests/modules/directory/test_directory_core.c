#include <criterion/criterion.h>
#include <stdlib.h>
#include <string.h>

#include "base/ring.h"
#include "modules/directory/trees/directory.h"

/* What a directory tree promises, one case each. Clients and grants are texts with a vertex for each: "12" is a client
 * at vertex 1, then one at vertex 2. tests/sim/test_directory.c has the faults. */

enum { VERTICES = 5, HOME, ENDS, GRANTS_MAX = 31 };

struct world {
    struct directory_settings settings;
    struct directory_home home;
    struct directory_member members[VERTICES];
    struct directory_vertex vertices[HOME]; /* by number; 0 is nobody */
    RING(struct directory_message) ways[ENDS][ENDS]; /* from each to each, in order */
    uint32_t silent; /* what this vertex sends does not arrive yet */
    uint32_t needed; /* this one has what would be lost with it */
    uint64_t fence; /* of the last grant */
    char served[GRANTS_MAX + 1];
};

static void on_send(void *ctx, const struct directory_message *message)
{
    struct world *world = ctx;
    struct directory_message *place = RING_ADD(&world->ways[message->from][message->to]);
    cr_assert_not_null(place);
    *place = *message;
}

static void on_granted(void *ctx, uint32_t vertex, uint64_t fence)
{
    struct world *world = ctx;
    size_t count = strlen(world->served);
    cr_assert_lt(count, GRANTS_MAX);
    cr_assert_gt(fence, world->fence, "a fence that is not higher than the one before");
    world->served[count] = (char)('0' + vertex);
    world->fence = fence;
}

static struct directory_out out_of(struct world *world)
{
    return (struct directory_out){.ctx = world, .send = on_send, .granted = on_granted};
}

static uint32_t distance(void *ctx, uint32_t from, uint32_t to)
{
    (void)ctx;
    return from < to ? to - from : from - to;
}

static uint32_t distance_from_hub(void *ctx, uint32_t vertex)
{
    return distance(ctx, vertex, 3);
}

static struct world *plant(enum directory_policy policy)
{
    struct world *world = calloc(1, sizeof *world);
    world->settings = (struct directory_settings){
        .policy = policy, .cost = distance, .hub_cost = distance_from_hub};
    directory_home_init(&world->home, HOME, 1, world->members);
    for (uint32_t i = 1; i <= VERTICES; i++)
        directory_vertex_init(&world->vertices[i], i, HOME);
    return world;
}

static void uproot(struct world *world)
{
    for (uint32_t from = 1; from < ENDS; from++) {
        for (uint32_t to = 1; to < ENDS; to++)
            free(world->ways[from][to].at);
    }
    free(world);
}

/* ---- what happens ---- */

static bool deliver(struct world *world, uint32_t from, uint32_t to)
{
    if (from == world->silent || world->ways[from][to].count == 0) return false;
    struct directory_out out = out_of(world);
    struct directory_message message = *RING_FIRST(&world->ways[from][to]);
    RING_DROP(&world->ways[from][to]);
    world->settings.needed = to == world->needed;
    if (to == HOME)
        directory_home_step(&world->home, &message, &out);
    else
        directory_step(&world->vertices[to], &world->settings, &message, &out);
    return true;
}

/* Until nothing is under way but what a silent vertex has sent. */
static void run(struct world *world)
{
    bool moved = true;
    for (uint32_t rounds = 0; moved; rounds++) {
        cr_assert_lt(rounds, 1000, "it does not end");
        moved = false;
        for (uint32_t from = 1; from < ENDS; from++) {
            for (uint32_t to = 1; to < ENDS; to++)
                moved |= deliver(world, from, to);
        }
    }
}

/* Each request has found its place before the next is made. */
static void ask(struct world *world, const char *clients)
{
    struct directory_out out = out_of(world);
    for (; *clients != '\0'; clients++) {
        directory_ask(&world->vertices[*clients - '0'], &world->settings, &out);
        run(world);
    }
}

/* Everybody who gets the right gives it back, until nobody has it. */
static void release_all(struct world *world)
{
    struct directory_out out = out_of(world);
    for (uint32_t i = 1; i <= VERTICES; i++) {
        if (!world->vertices[i].held) continue;
        directory_release(&world->vertices[i], &world->settings, &out);
        run(world);
        i = 0;
    }
}

/* When nothing is under way, one vertex has the right, and all links lead to the end of one queue. */
static void check_tree(const struct world *world)
{
    uint32_t rights = 0, end = 0;
    for (uint32_t i = 1; i <= VERTICES; i++) {
        rights += world->vertices[i].owns;
        if (world->vertices[i].phase == DIRECTORY_OUT) continue;
        uint32_t at = i;
        for (uint32_t steps = 0; world->vertices[at].parent != at; steps++) {
            cr_assert_lt(steps, VERTICES, "a circle");
            at = world->vertices[at].parent;
        }
        cr_assert(end == 0 || end == at, "links lead to %u and to %u", end, at);
        end = at;
    }
    cr_assert_eq(rights, 1);
}

static void expect_served(struct world *world, const char *clients)
{
    release_all(world);
    cr_assert_str_eq(world->served, clients);
    check_tree(world);
}

/* ---- the queue ---- */

Test(directory_core, everybody_is_served_in_the_order_of_the_requests)
{
    for (uint32_t policy = 0; directory_policy_name(policy) != NULL; policy++) {
        struct world *world = plant((enum directory_policy)policy);
        ask(world, "13255241312");
        check_tree(world);
        cr_assert_str_eq(world->served, "1", "%s", directory_policy_name(policy));
        release_all(world);
        ask(world, "4253");
        expect_served(world, "132552413124253");
        uproot(world);
    }
}

Test(directory_core, whoever_leaves_the_queue_holds_up_nobody)
{
    struct world *world = plant(DIRECTORY_ARROW);
    ask(world, "12322425");
    directory_leave(&world->vertices[2], 3); /* its last one */
    directory_leave(&world->vertices[2], 0); /* its first one */
    directory_leave(&world->vertices[5], 0); /* the end of the queue */
    ask(world, "3");
    expect_served(world, "132243");
    uproot(world);
}

Test(directory_core, a_client_can_leave_before_its_vertex_takes_part)
{
    struct world *world = plant(DIRECTORY_ARROW);
    ask(world, "1");
    world->silent = 2;
    ask(world, "2");
    directory_leave(&world->vertices[2], 0);
    world->silent = 0;
    ask(world, "3");
    expect_served(world, "13");
    uproot(world);
}

/* ---- fences ---- */

/* on_granted() looks at every other grant. */
Test(directory_core, fences_begin_where_they_are_told_to)
{
    struct world *world = plant(DIRECTORY_ARROW);
    world->settings.fence_least = 1000;
    ask(world, "1");
    cr_assert_eq(world->fence, 1000);
    world->settings.fence_least = 500;
    ask(world, "12");
    expect_served(world, "112");
    cr_assert_lt(world->fence, 1010, "%lu", (unsigned long)world->fence);
    uproot(world);
}

/* ---- vertices that come, do not answer, and go ---- */

Test(directory_core, a_vertex_that_comes_in_a_repair_gets_its_turn)
{
    struct world *world = plant(DIRECTORY_ARROW);
    struct directory_out out = out_of(world);
    ask(world, "12");
    directory_home_repair(&world->home, &out);
    ask(world, "3");
    cr_assert_eq(world->home.count, 3);
    expect_served(world, "123");
    uproot(world);
}

Test(directory_core, nobody_guesses_where_the_right_is)
{
    struct world *world = plant(DIRECTORY_ARROW);
    struct directory_out out = out_of(world);
    ask(world, "123");
    world->silent = 1;
    release_all(world); /* the token for 2 is under way */
    directory_home_repair(&world->home, &out);
    run(world);
    directory_home_hurry(&world->home, &out);
    run(world);
    cr_assert_eq(world->home.phase, DIRECTORY_FREEZING);
    world->silent = 0;
    run(world);
    expect_served(world, "123");
    uproot(world);
}

Test(directory_core, who_does_not_answer_holds_up_nobody_without_the_right)
{
    struct world *world = plant(DIRECTORY_ARROW);
    struct directory_out out = out_of(world);
    ask(world, "123");
    world->silent = 2;
    directory_home_repair(&world->home, &out);
    run(world);
    directory_home_hurry(&world->home, &out);
    run(world);
    release_all(world);
    cr_assert_str_eq(world->served, "13");
    world->silent = 0;
    run(world);
    expect_served(world, "132");
    uproot(world);
}

Test(directory_core, a_key_that_nobody_needs_is_forgotten)
{
    struct world *world = plant(DIRECTORY_ARROW);
    struct directory_out out = out_of(world);
    ask(world, "123");
    release_all(world);
    directory_home_retire(&world->home, &out);
    run(world);
    cr_assert_eq(world->home.count, 0);
    for (uint32_t i = 1; i <= VERTICES; i++) {
        cr_assert_eq(world->vertices[i].phase, DIRECTORY_OUT);
        cr_assert_not(world->vertices[i].owns);
    }
    world->settings.fence_least = world->fence + 1; /* the vertices have forgotten it */
    ask(world, "21");
    expect_served(world, "12321");
    uproot(world);
}

Test(directory_core, a_key_that_one_vertex_needs_is_kept)
{
    struct world *world = plant(DIRECTORY_ARROW);
    struct directory_out out = out_of(world);
    ask(world, "123");
    release_all(world);
    world->needed = 3;
    directory_home_retire(&world->home, &out);
    run(world);
    cr_assert_eq(world->home.count, 3);
    cr_assert(world->vertices[3].owns);
    ask(world, "2");
    expect_served(world, "1232");
    uproot(world);
}

Test(directory_core, a_client_that_comes_while_its_key_is_forgotten_gets_the_right_after_it)
{
    struct world *world = plant(DIRECTORY_ARROW);
    struct directory_out out = out_of(world);
    ask(world, "12");
    release_all(world);
    world->silent = 1;
    directory_home_retire(&world->home, &out);
    run(world);
    ask(world, "2"); /* which has the right, but has said that it does not need it */
    cr_assert_str_eq(world->served, "12");
    world->silent = 0;
    world->settings.fence_least = world->fence + 1;
    run(world);
    expect_served(world, "122");
    uproot(world);
}

Test(directory_core, what_no_sound_vertex_sends_is_not_expected)
{
    struct world *world = plant(DIRECTORY_ARROW);
    const struct directory_vertex *owner = &world->vertices[1], *other = &world->vertices[2];
    ask(world, "12");
    uint32_t epoch = world->home.epoch;
    struct directory_message token = {.type = DIRECTORY_TOKEN, .epoch = epoch, .fence = 100};
    cr_expect(directory_expects(other, &token));
    cr_expect_not(directory_expects(owner, &token), "a second one");
    struct directory_message drop = {.type = DIRECTORY_DROP, .epoch = epoch};
    cr_expect_not(directory_expects(owner, &drop), "somebody has the right");
    struct directory_message state = {
        .type = DIRECTORY_STATE, .from = 2, .epoch = epoch, .role = DIRECTORY_OWNS};
    cr_expect_not(directory_home_expects(&world->home, &state), "nobody has asked");
    state.role = DIRECTORY_WAITS;
    cr_expect(directory_home_expects(&world->home, &state));
    uproot(world);
}
