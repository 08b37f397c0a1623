/* Who rests, and for how long, on clocks that the test moves. */

#include "server/core/share.h"

#include <criterion/criterion.h>
#include <stdlib.h>

#include "server/core/server.h"

#define MILLISECOND UINT64_C(1000000)

static struct server *server;
static struct share heavy, modest;
static uint64_t wall, processor;

static uint64_t wall_ns(void *ctx)
{
    (void)ctx;
    return wall;
}

static uint64_t processor_ns(void)
{
    return processor;
}

static void start(void)
{
    server = calloc(1, sizeof *server);
    wall = server->now_ns = 1000 * MILLISECOND;
    server->io.clock.monotonic_ns = wall_ns;
    server->op.clock = &server->io.clock;
    server->op.processor_ns = processor_ns;
    cr_assert_eq(loop_open(&(struct loop_config){0}, &server->loop), OK);
}

static void finish(void)
{
    loop_close(server->loop);
    free(server);
}

TestSuite(share, .init = start, .fini = finish);

/* A turn with one run. */
static void run(struct share *share, uint64_t took_ns, uint64_t used_ns)
{
    share_begin(server, share);
    wall += took_ns;
    processor += used_ns;
    share_end(server, share, took_ns);
    server->now_ns = wall;
}

/* Returns for how many milliseconds the heavy one rests while the other asks once in each. */
static int rest_ms(void)
{
    int count = 0;
    for (; share_rests(server, &heavy); count++) {
        run(&modest, 1000, 1000);
        server->now_ns = wall += MILLISECOND;
    }
    return count;
}

Test(share, who_keeps_the_loop_again_rests_while_others_ask)
{
    run(&modest, 1000, 1000);
    run(&heavy, 20 * MILLISECOND, 20 * MILLISECOND);
    cr_assert_eq(rest_ms(), 0, "once may happen to anybody");
    run(&modest, 1000, 1000);
    run(&heavy, 20 * MILLISECOND, 20 * MILLISECOND);
    cr_assert_eq(rest_ms(), 60);
    run(&heavy, 900 * MILLISECOND, 900 * MILLISECOND);
    cr_assert_leq(rest_ms(), 1000);
}

Test(share, nobody_rests_for_nobody)
{
    for (int i = 0; i < 3; i++) {
        run(&heavy, 20 * MILLISECOND, 20 * MILLISECOND);
        cr_assert_not(share_rests(server, &heavy));
    }
    run(&modest, 1000, 1000);
    run(&heavy, 20 * MILLISECOND, 20 * MILLISECOND);
    cr_assert(share_rests(server, &heavy));
    server->now_ns = wall += 20 * MILLISECOND;
    cr_assert_not(share_rests(server, &heavy), "the other has gone quiet");
}

Test(share, time_off_the_processor_is_not_the_clients)
{
    for (int i = 0; i < 3; i++) {
        run(&modest, 1000, 1000);
        run(&heavy, 20 * MILLISECOND, 1000);
        cr_assert_not(share_rests(server, &heavy));
    }
}

/* A command of 50,000 arguments, so with a weight of 10 ms. Its reply comes after `reply_ms`. */
static void run_large(uint64_t reply_ms)
{
    share_begin(server, &heavy);
    share_add_command(&heavy, 49999);
    share_end(server, &heavy, 0);
    server->now_ns = wall += reply_ms * MILLISECOND;
    share_note_reply(server, &heavy);
}

Test(share, the_rest_after_a_large_command_starts_with_the_reply)
{
    run_large(30);
    run(&modest, 1000, 1000);
    run_large(30);
    cr_assert_eq(rest_ms(), 90);
    run_large(500);
    cr_assert_eq(rest_ms(), 120, "a slow disk counts for at most four times the weight");
}

Test(share, clients_that_a_large_command_blocks_are_not_idle)
{
    run_large(30);
    run(&modest, 1000, 1000);
    server->now_ns = wall += 100 * MILLISECOND;
    run_large(30);
    server->now_ns = wall += 29 * MILLISECOND;
    cr_assert(share_rests(server, &heavy), "the followers may still be applying it");
    server->now_ns = wall += MILLISECOND;
    cr_assert_not(share_rests(server, &heavy), "the light client has not come back");
}

Test(share, large_commands_run_at_full_speed_without_other_clients)
{
    run(&modest, 1000, 1000);
    run(&heavy, 1000, 1000);
    for (int i = 0; i < 3; i++) {
        run_large(30);
        cr_assert_not(share_rests(server, &heavy));
    }
    run(&modest, 1000, 1000);
    server->now_ns = wall += 2000 * MILLISECOND;
    run_large(30);
    cr_assert_not(share_rests(server, &heavy), "the other client has been idle for seconds");
}
