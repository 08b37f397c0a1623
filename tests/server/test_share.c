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
    share_end(server, share, took_ns, 0);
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
