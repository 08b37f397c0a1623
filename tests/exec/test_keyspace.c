#include <criterion/criterion.h>

#include "cluster/node/level.h"
#include "commands/families.h"
#include "exec/dispatch/bucket_request.h"
#include "exec/dispatch/execute.h"
#include "tests/server/fake_node.h"

/* Emptying and dropping buckets, between nodes that differ in what they have heard of, in their versions, or in room.
 * The client speaks to one node; another one leads all ranges. */

static struct op_host asker, leader;
static struct op_client client;
static struct buffer out;
static uint16_t level = 2;

uint16_t __wrap_node_level(const struct node *node);
uint16_t __wrap_node_level(const struct node *node)
{
    (void)node;
    return level;
}

static uint64_t now_ns = 1;

static uint64_t on_clock(void *ctx)
{
    (void)ctx;
    return now_ns;
}

static void on_refused(void *ctx, const struct op_client *whose, const struct command *command,
    const struct buffer *answers, size_t before)
{
    (void)ctx, (void)whose, (void)command, (void)answers, (void)before;
}

static void on_relayed(
    void *ctx, const struct op_client *whose, const struct buffer *answers, size_t before)
{
    on_refused(ctx, whose, NULL, answers, before);
}

static void on_ran(void *ctx, const struct call *call, size_t before, uint64_t spent_ns)
{
    (void)ctx, (void)call, (void)before, (void)spent_ns;
}

static uint64_t on_answer_max(void *ctx)
{
    (void)ctx;
    return 1 << 20;
}

static void on_answered(struct op_client *whose, size_t before, ticket_t ticket)
{
    (void)whose, (void)before, (void)ticket;
}

static void on_resume(struct op_client *whose)
{
    (void)whose;
}

static void start(void)
{
    static const struct clock clock = {.monotonic_ns = on_clock};
    static const struct op_door door = {.answered = on_answered, .resume = on_resume};
    asker = leader = (struct op_host){.clock = &clock,
        .turn_ns = on_clock,
        .deadline_ns = 100,
        .answer_max = on_answer_max,
        .ran = on_ran,
        .refused = on_refused,
        .relayed = on_relayed};
    commands_register();
    asker.node = fake_node_new();
    leader.node = fake_node_new();
    leader.node->alone = false;
    fake_node_leads_nothing(asker.node);
    client =
        (struct op_client){.host = &asker, .door = &door, .out = &out, .dialect = 2, .known = true};
}

static void stop(void)
{
    op_client_close(&client);
    buffer_deinit(&out);
    op_close(&asker);
    op_close(&leader);
    fake_node_free(asker.node);
    fake_node_free(leader.node);
}

TestSuite(keyspace, .init = start, .fini = stop);

static void hear_of_bucket(struct op_host *host, enum bucket_mode mode)
{
    memcpy(host->node->bucket, "new", 4);
    host->node->bucket_settings.mode = (uint8_t)mode;
}

static void say(const char *command)
{
    struct bytes word = bytes_of_text(command);
    cr_assert(op_submit(&client, 1, &word, word.size));
}

static void answer_all(void)
{
    while (asker.node->request_count > 0)
        fake_node_answer(asker.node, &leader, NODE_REPLIED);
}

static bool was_told(const char *start)
{
    return bytes_have_prefix(buffer_view(&out), bytes_of_text(start));
}

/* False: the leader cannot answer yet. Else `out` has its reply. */
static bool execute(uint16_t range, const struct buffer *body)
{
    struct node_execution execution = {.range = range, .body = buffer_view(body), .reply = &out};
    buffer_reset(&out, SIZE_MAX);
    return op_execute(&leader, &execution);
}

Test(keyspace, a_leader_empties_all_buckets_when_it_has_heard_of_the_newest)
{
    hear_of_bucket(&asker, BUCKET_LEADER);
    say("FLUSHALL");
    fake_node_answer(asker.node, &leader, NODE_REPLIED);
    cr_assert_eq(asker.node->request_count, 1, "range 1 may have a locked bucket");
    const struct node_request *request = asker.node->requests[0];
    cr_assert_not(execute(request->range, &request->body), "it would leave the new bucket's keys");
    hear_of_bucket(&leader, BUCKET_LEADER);
    fake_node_answer(asker.node, &leader, NODE_REPLIED);
    cr_assert_eq(asker.node->request_count, FAKE_RANGES - 1);
    answer_all();
    cr_assert(was_told("+OK"));
}

Test(keyspace, all_buckets_are_those_that_were_made_through_any_node)
{
    hear_of_bucket(&leader, BUCKET_LEADER);
    say("FLUSHALL");
    answer_all();
    waiters_turn(&asker);
    cr_assert(out.size == 0 && asker.node->request_count == 0, "it has not heard of the bucket");
    hear_of_bucket(&asker, BUCKET_LEADER);
    waiters_turn(&asker);
    answer_all();
    cr_assert(was_told("+OK"));
}

Test(keyspace, who_does_not_hear_of_all_buckets_in_time_empties_none)
{
    hear_of_bucket(&leader, BUCKET_LEADER);
    say("FLUSHALL");
    answer_all();
    now_ns += asker.deadline_ns;
    waiters_turn(&asker);
    cr_assert(was_told("-CLUSTERDOWN ") && asker.node->request_count == 0);
}

Test(keyspace, a_bucket_is_dropped_on_a_full_disk)
{
    struct buffer body = {0};
    hear_of_bucket(&leader, BUCKET_DIRECTORY);
    leader.node->admits = ERR_FULL;
    forward_put_head(&body, FORWARD_BUCKET);
    codec_put_u8(&body, BUCKET_DROP);
    codec_put_text(&body, bytes_of_text("new"));
    cr_assert(execute(0, &body));
    buffer_deinit(&body);
    cr_assert_null(node_bucket_name(leader.node, NODE_BUCKETS_NUMBERED));
}

Test(keyspace, an_older_node_is_not_told_that_a_bucket_without_leaders_is_empty)
{
    struct buffer body = {0};
    struct answer_failure failure;
    hear_of_bucket(&leader, BUCKET_QUORUM);
    forward_put_head(&body, FORWARD_CLEAR);
    codec_put_u16(&body, NODE_BUCKETS_NUMBERED);
    cr_assert(execute(1, &body));
    buffer_deinit(&body);
    struct codec_reader reader = {.rest = buffer_view(&out)};
    cr_assert_eq(codec_get_u8(&reader), FORWARD_FAILED);
    cr_assert(forward_get_failure(&reader, &failure));
    cr_assert_eq(failure.error, ANSWER_NOT_IN_MODE);
}

Test(keyspace, who_was_told_that_keys_are_being_deleted_says_so_to_the_next_leader)
{
    static const uint8_t begun[] = {FORWARD_DONE, FORWARD_CLEAR_BEGUN};
    hear_of_bucket(&asker, BUCKET_QUORUM);
    hear_of_bucket(&leader, BUCKET_QUORUM);
    client.bucket = NODE_BUCKETS_NUMBERED;
    say("FLUSHDB");
    struct node_request *request = asker.node->requests[0];
    node_request_cancel(asker.node, request);
    request->done(request, NODE_REPLIED, bytes_of(begun, sizeof begun));
    cr_assert(execute(request->range, &request->body));
    struct codec_reader reader = {.rest = buffer_view(&out)};
    struct answer_failure failure;
    cr_assert_eq(codec_get_u8(&reader), FORWARD_FAILED);
    cr_assert(forward_get_failure(&reader, &failure));
    cr_assert_eq(failure.error, ANSWER_UNKNOWN);
}

Test(keyspace, older_leaders_are_not_asked_to_empty_a_bucket_without_leaders)
{
    level = 1;
    hear_of_bucket(&asker, BUCKET_GOSSIP);
    client.bucket = NODE_BUCKETS_NUMBERED;
    say("FLUSHDB");
    cr_assert(was_told("-ERR NOTINMODE ") && asker.node->request_count == 0);
}

Test(keyspace, a_collection_waits_for_a_leader_that_has_yet_to_hear_of_the_level)
{
    const struct bytes words[] = {bytes_of_text("SADD"), bytes_of_text("s"), bytes_of_text("m")};
    client.host = &leader;
    leader.node->just_started = true;
    level = RELEASE_FIRST;
    cr_assert_not(op_submit(&client, 3, words, 6), "it was refused as if members were older");
    cr_assert_eq(leader.node->writes, 0);
    leader.node->just_started = false;
    level = LEVEL_COLLECTIONS;
    cr_assert(op_submit(&client, 3, words, 6));
    cr_assert(was_told(":1"));
}

Test(keyspace, a_long_key_waits_for_a_node_that_has_yet_to_hear_of_the_level)
{
    static const uint8_t key[KEY_SIZE_SHORT + 1];
    const struct bytes words[] = {bytes_of_text("EXISTS"), bytes_of(key, sizeof key)};
    client.host = &leader;
    leader.node->just_started = true;
    cr_assert_not(op_submit(&client, 2, words, sizeof key), "it was refused as too long");
    now_ns += leader.deadline_ns;
    cr_assert(op_submit(&client, 2, words, sizeof key) && was_told("-TRYAGAIN "));
    leader.node->just_started = false;
    buffer_reset(&out, 0);
    cr_assert(op_submit(&client, 2, words, sizeof key) && was_told(":0"));
}

Test(keyspace, a_regrouping_does_not_overwrite_an_unreadable_reply)
{
    enum { ATTEMPT = 7, SOURCE = 2 };
    struct effect reply = {
        .kind = EFFECT_PUT, .range = 1, .bucket = ONCE_BUCKET, .key = bytes_of_text("{0}rclient")};
    uint8_t encoded[128] = {0};
    struct buffer body = {0};
    hear_of_bucket(&leader, BUCKET_LEADER);
    leader.node->bucket_settings.layout.attempt = ATTEMPT;
    (void)effect_encode(encoded, &reply, 1);
    forward_put_head(&body, FORWARD_STAGE);
    codec_put_u16(&body, NODE_BUCKETS_NUMBERED);
    codec_put_u16(&body, SOURCE);
    codec_put_u32(&body, ATTEMPT);
    codec_put_u64(&body, 0);
    codec_put_bytes(&body, bytes_of(encoded, effect_size(reply.key.size, 1)));
    leader.node->reads = ERR_CORRUPT;
    cr_assert(execute(1, &body) && leader.node->writes == 0, "the unreadable one may be newer");
    leader.node->reads = OK;
    cr_assert(execute(1, &body) && leader.node->writes == 1);
    buffer_deinit(&body);
}
