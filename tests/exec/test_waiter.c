#include "exec/call/waiter.h"

#include <criterion/criterion.h>

#include "tests/server/fake_node.h"

/* Timers and RPCs of waiters, by a clock that the test sets. */

#define MS UINT64_C(1000000)

struct sleeper {
    struct waiter waiter;
    struct rpc rpc;
    uint64_t woken_ns;
    int replies;
    struct answer_failure failure;
};

static struct op_host host;
static uint64_t now_ns;

static uint64_t on_clock(void *ctx)
{
    (void)ctx;
    return now_ns;
}

static void on_wake(struct waiter *waiter)
{
    ((struct sleeper *)waiter)->woken_ns = now_ns;
}

static const struct waiter_kind sleeps = {.wake = on_wake};

static void setup(void)
{
    now_ns = 1000000 * MS + 1;
    host.node = fake_node_new();
    host.turn_ns = on_clock;
}

static void teardown(void)
{
    waiters_close(&host);
    cr_assert_eq(host.node->request_count, 0);
    fake_node_free(host.node);
}

TestSuite(waiter, .init = setup, .fini = teardown);

Test(waiter, a_timer_fires_in_the_first_turn_that_reaches_its_deadline)
{
    /* within one slot, in the next ones, and one and several revolutions of the wheel ahead */
    static const uint64_t delays_ms[] = {1, 2, 4, 5, 100, 4294, 4295, 4296, 20000};
    enum { COUNT = sizeof delays_ms / sizeof *delays_ms };
    static struct sleeper sleepers[COUNT];
    const uint64_t start_ns = now_ns;
    for (int i = 0; i < COUNT; i++) {
        waiter_add(&sleepers[i].waiter, &sleeps, &host, NULL);
        waiter_sleep(&sleepers[i].waiter, start_ns + delays_ms[i] * MS, AWAITS_NOTHING);
    }
    for (; now_ns < start_ns + 30000 * MS; now_ns += MS) {
        waiters_turn(&host);
    }
    for (int i = 0; i < COUNT; i++) {
        cr_assert_eq(sleepers[i].woken_ns, start_ns + delays_ms[i] * MS);
    }
}

Test(waiter, a_past_deadline_a_long_pause_and_a_new_bucket_each_wake_their_waiter)
{
    static struct sleeper past, paused, table;
    waiter_add(&past.waiter, &sleeps, &host, NULL);
    waiter_add(&paused.waiter, &sleeps, &host, NULL);
    waiter_add(&table.waiter, &sleeps, &host, NULL);
    waiters_turn(&host);
    waiter_sleep(&past.waiter, 0, AWAITS_NOTHING);
    waiter_sleep(&paused.waiter, now_ns + 3000 * MS, AWAITS_NOTHING);
    waiter_sleep(&table.waiter, UINT64_MAX, AWAITS_TABLE);
    waiters_turn(&host);
    cr_assert(past.woken_ns == now_ns && paused.woken_ns == 0);
    now_ns += 60000 * MS;
    waiters_turn(&host);
    cr_assert(paused.woken_ns == now_ns && table.woken_ns == 0);
    host.node->bucket[0] = 'b';
    waiters_turn(&host);
    cr_assert_eq(table.woken_ns, now_ns);
}

static void on_reply(void *ctx, struct rpc_reply *reply)
{
    struct sleeper *sleeper = ctx;
    const struct answer_failure *failure = rpc_failure(reply);
    sleeper->replies++;
    sleeper->failure = failure == NULL ? (struct answer_failure){0} : *failure;
}

static void start(struct sleeper *sleeper, enum rpc_retry retry)
{
    struct rpc_options options = {.range = 1, .retry = retry, .done = on_reply};
    struct buffer body = {0};
    forward_put_head(&body, FORWARD_JOB);
    cr_assert_eq(waiter_rpc(&sleeper->waiter, &sleeper->rpc, options, &body), OK);
}

Test(waiter, an_rpc_reports_each_outcome_and_ends_with_its_waiter)
{
    static struct sleeper caller;
    struct buffer refusal = {0};
    waiter_add(&caller.waiter, &sleeps, &host, NULL);
    start(&caller, RPC_IDEMPOTENT);
    fake_node_reply(host.node, bytes_of(&(uint8_t){FORWARD_DONE}, 1));
    cr_assert_eq(caller.failure.error, ANSWER_SOUND);
    start(&caller, RPC_IDEMPOTENT);
    forward_put_failure(&refusal, ANSWER_WRONG, "refused");
    fake_node_reply(host.node, buffer_view(&refusal));
    buffer_deinit(&refusal);
    cr_assert_str_eq(caller.failure.text, "refused");
    start(&caller, RPC_IDEMPOTENT);
    fake_node_answer(host.node, &host, NODE_UNKNOWN);
    cr_assert_eq(caller.failure.error, ANSWER_UNAVAILABLE);
    start(&caller, RPC_DEDUPLICATED);
    fake_node_answer(host.node, &host, NODE_UNKNOWN);
    cr_assert_eq(caller.failure.error, ANSWER_UNKNOWN);
    start(&caller, RPC_DEDUPLICATED);
    waiter_end(&caller.waiter);
    cr_assert(host.node->request_count == 0 && caller.replies == 4);
}
