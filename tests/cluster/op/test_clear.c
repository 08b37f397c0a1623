#include <criterion/criterion.h>

#include "cluster/op/execute.h"
#include "cluster/op/forward.h"
#include "cluster/op/leaderless.h"

/* FLUSHALL in two buckets of mode gossip, each with one key. The test plays the node and the other replicas. */

enum { FIRST = NODE_BUCKETS_NUMBERED, BUCKETS = 2, ID = 100 };

static struct fixture {
    uint32_t generations[BUCKETS]; /* in which they have got their numbers */
    bool gathered;
    uint32_t deleted[BUCKETS]; /* keys */
    struct leaderless_request *under_way[BUCKETS];
} fixture;

/* ---- what is asked of others ---- */

enum node_bucket_state node_bucket_state(
    const struct node *node, uint16_t bucket, uint32_t generation)
{
    (void)node;
    return fixture.generations[bucket - FIRST] <= generation ? NODE_BUCKET_THERE : NODE_BUCKET_GONE;
}

void node_wake(struct node *node, uint64_t awaits)
{
    (void)node, (void)awaits;
}

struct leaderless *op_leaderless(struct op_host *host)
{
    return host->leaderless;
}

bool leaderless_concerns(const struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
    return true;
}

bool leaderless_gathered(struct leaderless *leaderless, uint16_t range, uint64_t backup)
{
    (void)leaderless, (void)range, (void)backup;
    return fixture.gathered;
}

enum err leaderless_walk(struct leaderless *leaderless, uint16_t bucket,
    struct node_position *position, uint64_t limit, bool *done_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    (void)leaderless, (void)position, (void)limit;
    *done_out = true;
    if (fixture.deleted[bucket - FIRST] == 0) (void)each(ctx, bytes_of_text("k"), NULL);
    return OK;
}

enum err leaderless_start(struct leaderless *leaderless, struct leaderless_request *request,
    enum leaderless_kind kind, uint16_t bucket, struct bytes key)
{
    (void)leaderless, (void)key;
    cr_assert_eq(kind, LEADERLESS_WRITE);
    fixture.deleted[bucket - FIRST]++;
    fixture.under_way[bucket - FIRST] = request;
    return OK;
}

void leaderless_cancel(struct leaderless *leaderless, struct leaderless_request *request)
{
    (void)leaderless, (void)request;
}

bool execution_fail(struct node_execution *execution, enum answer_error error, const char *text)
{
    (void)execution, (void)error;
    cr_assert_fail("%s", text);
    return true;
}

enum answer_error forward_outcome_error(
    enum node_outcome outcome, bool writes, const char **text_out)
{
    (void)outcome, (void)writes;
    *text_out = "it has failed";
    return ANSWER_FAILED;
}

/* ---- */

static uint64_t still_ns(void *ctx)
{
    (void)ctx;
    return 1;
}

static void turn(struct op_host *host)
{
    clearings_turn(host);
    for (int i = 0; i < BUCKETS; i++) {
        struct leaderless_request *request = fixture.under_way[i];
        fixture.under_way[i] = NULL;
        if (request != NULL) request->done(request, NODE_REPLIED);
    }
}

Test(clear, a_bucket_that_has_got_its_number_meanwhile_keeps_its_keys)
{
    struct op_host host = {.leaderless = (void *)&fixture, .turn_ns = still_ns};
    struct node_execution execution = {.range = 1, .generation = 3};
    bool done;
    cr_assert_not(execution_clear(&host, &execution, ID, FIRST, FIRST + BUCKETS - 1, &done));
    turn(&host);
    fixture.generations[0] = 4;
    fixture.gathered = true;
    for (int i = 0; i < 4; i++)
        turn(&host);
    cr_assert(execution_clear(&host, &execution, ID, FIRST, FIRST + BUCKETS - 1, &done));
    cr_assert_eq(fixture.deleted[0], 0);
    cr_assert_eq(fixture.deleted[1], 1);
    cr_assert_eq(host.clearings.count, 0);
}
