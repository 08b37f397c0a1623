#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "sim/linear.h"
#include "tests/modules/leaderless/played_nodes.h"

/* Clients read and write one key by quorum through any node, while messages are lost, come twice and in any order,
 * nodes crash and lose what was not durable, and the range gets other voters. Whatever they saw has an order that
 * explains it (sim/linear.h), and when all is well again, everybody gets an answer. */

#ifdef __SANITIZE_ADDRESS__
enum { HISTORIES = 300, PLAIN_HISTORIES = 300 }; /* each takes many times as long */
#else
#define HISTORIES (getenv("DURAMEN_LONG") != NULL ? 4000u : 800u)
enum { PLAIN_HISTORIES = 4000 }; /* 800 miss a read of a record that is not durable yet */
#endif
enum { BUCKET = 16, CALLS = 6, STEPS = 400, HEALED_MS = 4000 };

struct call {
    struct leaderless_request request;
    struct node *node; /* NULL: it is free */
    struct history_op op;
};

static struct prng prng;
static struct history history;
static struct call calls[CALLS];
static bool outside; /* clients speak to a node without a vote */
static uint64_t seed, now, values;
static uint64_t answered, reconfigured;

/* ---- clients ---- */

static void note(struct call *call, enum history_outcome outcome)
{
    call->op.outcome = outcome;
    call->op.ret = ++now;
    call->node = NULL;
    cr_assert_eq(history_add(&history, &call->op), OK);
}

static void on_done(struct leaderless_request *request, enum node_outcome outcome)
{
    struct call *call = request->ctx;
    struct record record;
    if (call->op.kind == HISTORY_GET && outcome == NODE_REPLIED) {
        cr_assert_eq(record_get(buffer_view(&request->record), &record), OK);
        call->op.result =
            record.value.size == 0 ? HISTORY_NONE : history_intern(&history, record.value);
    }
    buffer_deinit(&request->record);
    answered += outcome == NODE_REPLIED;
    note(call,
        outcome == NODE_REPLIED       ? HISTORY_OK
            : outcome == NODE_UNKNOWN ? HISTORY_UNKNOWN
                                      : HISTORY_FAILED);
}

static enum err change(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    const struct call *call = request->ctx;
    cr_assert_eq(stored.size, 0);
    if (call->op.argument == HISTORY_NONE) return record_clear(stored, stamp, out);
    return record_write(stored, stamp, history_bytes(&history, call->op.argument), 0, out);
}

static void start(struct node *node, enum leaderless_kind kind)
{
    struct call *call = NULL;
    for (int i = 0; i < CALLS; i++) {
        if (calls[i].node == NULL) call = &calls[i];
    }
    if (call == NULL) return;
    *call = (struct call){.node = node,
        .request = {.done = on_done, .change = change, .ctx = call},
        .op = {.client = (uint32_t)(call - calls), .key = 1, .invoke = ++now}};
    if (kind == LEADERLESS_WRITE) {
        char text[16];
        int size = snprintf(text, sizeof text, "v%llu", (unsigned long long)++values);
        call->op.kind = HISTORY_SET;
        if (prng_chance(&prng, 5, 6))
            call->op.argument = history_intern(&history, bytes_of(text, (size_t)size));
    }
    cr_assert_eq(
        leaderless_start(node->leaderless, &call->request, kind, BUCKET, bytes_of_text("k")), OK);
}

/* ---- what happens ---- */

static void crash(struct node *node)
{
    played_crash(node);
    for (int i = 0; i < CALLS; i++) {
        if (calls[i].node == node) note(&calls[i], HISTORY_UNKNOWN);
    }
}

/* Others than now take over; they do so alone when who leads the range says that this may be. */
static void configure(struct node *leader)
{
    struct node_voters next = played.configs[played.config_count - 1];
    if (played.config_count == PLAYED_CONFIGS) return;
    next.index++;
    if (next.before_count > 0) {
        bool leads = leader->up && leader->config + 1 == played.config_count;
        if (!leads || !leaderless_settled(leader->leaderless, 1)) return;
        next.before_count = 0;
        memset(next.before, 0, sizeof next.before);
    } else {
        next.before_count = next.count;
        memcpy(next.before, next.at, sizeof next.before);
        next.count = (uint8_t)(3 + prng_below(&prng, 3));
        uint16_t first = (uint16_t)prng_below(&prng, PLAYED_NODES);
        memset(next.at, 0, sizeof next.at);
        for (uint16_t i = 0; i < next.count; i++)
            next.at[i] = (uint16_t)(1 + (first + i) % PLAYED_NODES);
    }
    reconfigured++;
    played_configure(&next);
}

static void deliver(uint32_t message, bool stays)
{
    struct node *to = &played.nodes[played.messages[message].to - 1];
    if (to->up) played_turn(to, message, stays);
}

enum event {
    ARRIVES,
    REPEATS,
    LOST,
    PASSES,
    TURN,
    SYNC,
    READ,
    WRITE,
    CRASH,
    CONFIGURE,
    LEARN,
    EVENTS
};

static void happens(enum event event)
{
    struct node *node = &played.nodes[prng_below(&prng, PLAYED_NODES)];
    uint32_t message = (uint32_t)prng_below(&prng, played.message_count + 1);
    if (event <= LOST && message == played.message_count) return;
    if (event >= TURN && event <= CRASH && !node->up) {
        played_start(node);
        return;
    }
    switch (event) {
    case ARRIVES:
    case REPEATS:
        deliver(message, event == REPEATS);
        return;
    case LOST:
        played.messages[message] = played.messages[--played.message_count];
        return;
    case PASSES:
        played.now_ns += (1 + prng_below(&prng, prng_chance(&prng, 1, 10) ? 3000 : 60)) * 1000000;
        return;
    case TURN:
        played_turn(node, UINT32_MAX, false);
        return;
    case SYNC:
        played_sync(node);
        return;
    case READ:
    case WRITE:
        if (outside) node = &played.nodes[PLAYED_NODES - 1];
        start(node, event == READ ? LEADERLESS_READ : LEADERLESS_WRITE);
        return;
    case CRASH:
        crash(node);
        return;
    case CONFIGURE:
        configure(node);
        return;
    case LEARN:
        if (node->config + 1 < played.config_count) node->config++;
        return;
    case EVENTS:
        break;
    }
    UNREACHABLE();
}

/* How often each happens is drawn for each history: some need a rare mixture. */
static void chaos(bool moves, bool crashes)
{
    static const uint8_t usual[EVENTS] = {[ARRIVES] = 100,
        [REPEATS] = 8,
        [LOST] = 8,
        [PASSES] = 12,
        [TURN] = 20,
        [SYNC] = 40,
        [READ] = 10,
        [WRITE] = 8,
        [CRASH] = 2,
        [CONFIGURE] = 8,
        [LEARN] = 12};
    uint64_t odds[EVENTS], sum = 0;
    for (int i = 0; i < EVENTS; i++) {
        odds[i] = (uint64_t)usual[i] << prng_below(&prng, 4);
        if ((i >= CONFIGURE && !moves) || (i == CRASH && !crashes)) odds[i] = 0;
        sum += odds[i];
    }
    for (int i = 0; i < STEPS; i++) {
        uint64_t what = prng_below(&prng, sum);
        int event = 0;
        for (; what >= odds[event]; event++)
            what -= odds[event];
        happens((enum event)event);
    }
}

/* A moment in which everybody does what is due. */
static void calm_step(void)
{
    for (int i = 0; i < PLAYED_NODES; i++) {
        struct node *node = &played.nodes[i];
        if (!node->up) played_start(node);
        node->config = played.config_count - 1;
        played_sync(node);
        played_turn(node, UINT32_MAX, false);
    }
    for (uint32_t count = played.message_count; count > 0; count--)
        deliver(0, false);
    played.now_ns += 1000000;
}

static bool idle(void)
{
    for (int i = 0; i < CALLS; i++) {
        if (calls[i].node != NULL) return false;
    }
    return true;
}

static void heal(void)
{
    for (int i = 0; i < HEALED_MS && (i == 0 || !idle()); i++)
        calm_step();
    cr_assert(idle(), "seed %llu: somebody never got an answer", (unsigned long long)seed);
    for (int i = 0; i < PLAYED_NODES; i++) {
        uint64_t before = answered;
        start(&played.nodes[i], LEADERLESS_READ);
        for (int k = 0; k < HEALED_MS && !idle(); k++)
            calm_step();
        cr_assert_eq(answered, before + 1, "seed %llu: a read fails although all is well",
            (unsigned long long)seed);
    }
}

static void check(void)
{
    struct linear_report report = {0};
    struct linear_settings settings = {.steps_max = 100000, .cache_max = 100000};
    if (linear_check(&history, &settings, &report) != NOT_LINEAR) return;
    linear_explain(&history, &report, stdout);
    cr_assert_fail("seed %llu: %s", (unsigned long long)seed, report.reason);
}

/* A replica is there again without its records, in an empty log: it must not say that there never were any. Whom it has
 * told of them say so, if they have not forgotten it in a crash; of what it has written for its own clients it has told
 * nobody. */
static void lose_one(void)
{
    struct node *node = &played.nodes[prng_below(&prng, played.configs[0].count)];
    if (node->up) crash(node);
    node->durable = (struct played_store){0};
    node->tickets = 0;
    played_start(node);
}

static void run(bool moves, bool loses)
{
    logger_setup(LOG_NONE, false);
    prng_init(&prng, seed);
    sim_history_init(&history);
    now = values = 0;
    outside = loses;
    played_begin(3 + 2 * (uint32_t)prng_below(&prng, 2));
    for (int i = 0; i < PLAYED_NODES; i++)
        played.nodes[i].ahead_ms = (int64_t)prng_below(&prng, 200);
    chaos(moves, !loses);
    if (loses) {
        lose_one();
        chaos(false, false);
    }
    heal();
    check();
    played_end();
    history_deinit(&history);
}

Test(quorum_histories, a_key_is_linearizable, .timeout = 600)
{
    for (seed = 1; seed <= PLAIN_HISTORIES; seed++)
        run(false, false);
    cr_assert_gt(answered, PLAIN_HISTORIES);
}

Test(quorum_histories, a_key_is_linearizable_while_its_voters_change, .timeout = 600)
{
    for (seed = 1; seed <= HISTORIES; seed++)
        run(true, false);
    cr_assert_gt(reconfigured, HISTORIES / 2);
}

Test(quorum_histories, a_replica_that_lost_its_records_makes_nobody_forget, .timeout = 600)
{
    for (seed = 1; seed <= HISTORIES; seed++)
        run(false, true);
    cr_assert_gt(answered, HISTORIES);
}
