#include <criterion/criterion.h>

#include "exec/call/module.h"
#include "exec/dispatch/execute.h"
#include "exec/dispatch/forward.h"
#include "modules/leaderless/leaderless.h"

/* FLUSHALL in two buckets of mode gossip, each with one key. The test plays the node and the other replicas. */

enum { FIRST = NODE_BUCKETS_NUMBERED, BUCKETS = 2, ID = 100 };

static struct fixture {
    uint32_t generations[BUCKETS]; /* in which they have got their numbers */
    bool gathered;
    bool member_is_absent;
    uint32_t marks[BUCKETS];
    struct bucket_settings settings[BUCKETS];
    bool left; /* no request waits any more */
    enum answer_error error; /* that was answered */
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

uint64_t node_running_ns(const struct node *node)
{
    (void)node;
    return 1;
}

void node_wake(struct node *node, uint64_t awaits)
{
    (void)node, (void)awaits;
}

bool node_awaited(const struct node *node, uint64_t awaits)
{
    (void)node, (void)awaits;
    return !fixture.left;
}

struct module leaderless_module = {.state_at = MODULE_STATE_SIZE};

struct leaderless *op_leaderless(struct op_host *host)
{
    return leaderless_of(host);
}

bool leaderless_concerns(const struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
    return true;
}

const struct bucket_settings *node_bucket_settings(const struct node *node, uint16_t bucket)
{
    (void)node;
    return &fixture.settings[bucket - FIRST];
}

struct bytes flush_mark_key(
    struct leaderless *leaderless, uint16_t range, uint8_t at[FLUSH_MARK_KEY_SIZE])
{
    (void)leaderless;
    store_u16(at, range);
    return bytes_of(at, sizeof range);
}

enum err flush_mark_write(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    (void)request, (void)stored, (void)stamp, (void)out;
    return OK;
}

bool leaderless_gathered_everywhere(
    struct leaderless *leaderless, uint16_t range, uint64_t id, bool *all_out)
{
    (void)leaderless, (void)range, (void)id;
    *all_out = !fixture.member_is_absent;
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
    (request->change == flush_mark_write ? fixture.marks : fixture.deleted)[bucket - FIRST]++;
    fixture.under_way[bucket - FIRST] = request;
    return OK;
}

void leaderless_cancel(struct leaderless *leaderless, struct leaderless_request *request)
{
    (void)leaderless, (void)request;
}

bool execution_fail(struct node_execution *execution, enum answer_error error, const char *text)
{
    (void)execution, (void)text;
    fixture.error = error;
    return true;
}

enum answer_error rpc_outcome_error(enum node_outcome outcome, bool writes, const char **text_out)
{
    (void)writes;
    *text_out = "it has failed";
    return outcome == NODE_UNKNOWN ? ANSWER_UNKNOWN : ANSWER_FAILED;
}

/* ---- */

static uint64_t still_ns(void *ctx)
{
    (void)ctx;
    return 1;
}

static void turn(struct op_host *host)
{
    clear_module.turn(host);
    for (int i = 0; i < BUCKETS; i++) {
        struct leaderless_request *request = fixture.under_way[i];
        fixture.under_way[i] = NULL;
        if (request != NULL) request->done(request, NODE_REPLIED);
    }
}

static struct op_host host_new(void)
{
    struct op_host host = {.turn_ns = still_ns};
    MODULE_STATE(&host, leaderless_module, void *) = &fixture;
    return host;
}

/* What comes of a request, besides enum forward_clear. */
enum { CLEARED = -1, WAITS = -2, FAILED = -3 };

static int ask(struct op_host *host, bool begun)
{
    struct buffer reply = {0};
    struct node_execution execution = {.range = 1, .generation = 3, .reply = &reply};
    bool done;
    if (execution_clear(host, &execution, ID, begun, FIRST, FIRST + BUCKETS - 1, &done))
        return CLEARED;
    if (!done) return WAITS;
    int how = reply.size == 2 ? reply.at[1] : FAILED;
    buffer_deinit(&reply);
    return how;
}

static void pass(struct op_host *host)
{
    for (int i = 0; i < 4; i++)
        turn(host);
}

static void begin_deleting(struct op_host *host)
{
    fixture.gathered = true;
    cr_assert_eq(ask(host, false), WAITS);
    turn(host);
    cr_assert_eq(ask(host, false), FORWARD_CLEAR_BEGUN);
}

Test(clear, a_bucket_that_has_got_its_number_meanwhile_keeps_its_keys)
{
    struct op_host host = host_new();
    cr_assert_eq(ask(&host, false), WAITS);
    turn(&host);
    fixture.generations[0] = 4;
    begin_deleting(&host);
    pass(&host);
    cr_assert_eq(ask(&host, true), CLEARED);
    cr_assert_eq(fixture.deleted[0], 0);
    cr_assert_eq(fixture.deleted[1], 1);
    cr_assert_eq(ask(&host, true), CLEARED, "the rest of the request may have found no room");
    execution_cleared(&host, &(struct node_execution){.range = 1}, ID);
    cr_assert_eq(MODULE_STATE(&host, clear_module, struct list).count, 0);
}

Test(clear, a_former_leader_deletes_nothing_when_the_next_one_has_answered)
{
    struct op_host former = host_new(), next = host_new();
    cr_assert_eq(ask(&former, false), WAITS);
    begin_deleting(&next);
    pass(&next);
    cr_assert_eq(ask(&next, true), CLEARED);
    fixture.deleted[0] = 0; /* the key is written again */
    pass(&former);
    cr_assert_eq(fixture.deleted[0], 0);
    clear_module.close(&former);
    clear_module.close(&next);
}

Test(clear, what_one_leader_has_begun_no_other_calls_done)
{
    struct op_host first = host_new(), earlier = host_new(), next = host_new();
    cr_assert_eq(ask(&earlier, false), WAITS);
    begin_deleting(&first);
    cr_assert_eq(ask(&next, true), FAILED);
    cr_assert_eq(fixture.error, ANSWER_UNKNOWN);
    cr_assert_eq(ask(&earlier, true), FAILED);
    clear_module.close(&first);
    clear_module.close(&earlier);
}

Test(clear, keys_are_deleted_only_while_a_request_waits)
{
    struct op_host host = host_new();
    begin_deleting(&host);
    fixture.left = true;
    pass(&host);
    cr_assert_eq(fixture.deleted[1], 0);
    cr_assert_eq(ask(&host, true), WAITS);
    cr_assert_eq(fixture.deleted[1], 1);
    clear_module.close(&host);
}

Test(clear, nothing_has_begun_where_there_are_no_keys)
{
    struct op_host host = host_new();
    fixture = (struct fixture){.gathered = true, .deleted = {1, 1}};
    cr_assert_eq(ask(&host, false), WAITS);
    turn(&host);
    cr_assert_eq(ask(&host, false), WAITS);
    turn(&host);
    cr_assert_eq(ask(&host, false), CLEARED);
    clear_module.close(&host);
}

Test(clear, a_gossip_bucket_is_marked_first_if_a_member_is_absent)
{
    for (uint32_t absent = 0; absent <= 1; absent++) {
        struct op_host host = host_new();
        fixture = (struct fixture){.member_is_absent = absent,
            .settings = {{.mode = BUCKET_GOSSIP}, {.mode = BUCKET_QUORUM}}};
        begin_deleting(&host);
        cr_assert_eq(fixture.deleted[0], !absent);
        pass(&host);
        cr_assert_eq(ask(&host, true), CLEARED);
        cr_assert(fixture.marks[0] == absent && fixture.marks[1] == 0);
        cr_assert(fixture.deleted[0] == 1 && fixture.deleted[1] == 1);
        clear_module.close(&host);
    }
}
