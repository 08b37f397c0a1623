#include <criterion/criterion.h>

#include "cluster/node/level.h"
#include "commands/families.h"
#include "exec/dispatch/op.h"
#include "exec/wire/versioned.h"
#include "exec/wire/wire.h"
#include "tests/server/fake_node.h"

/* Versioned commands on their three ways: run where they are given, forwarded as commands, and forwarded in the form
 * that nodes below LEVEL_VERSIONED know. */

static struct op_host asker, leader;
static struct op_client client;
static struct buffer out;
static uint16_t level;
static uint8_t kind_sent;

/* NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp): the linker's name */
uint16_t __wrap_node_level(const struct node *node);
uint16_t __wrap_node_level(const struct node *node)
{
    (void)node;
    return level;
}
/* NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */

static uint64_t one(void *ctx)
{
    (void)ctx;
    return 1;
}

static uint64_t little(void *ctx)
{
    (void)ctx;
    return 8; /* less than any answer: the limit of connections is not for these commands */
}

static void on_ran(void *ctx, const struct call *call, size_t before, uint64_t spent_ns)
{
    (void)ctx, (void)call, (void)before, (void)spent_ns;
}

static void on_relayed(
    void *ctx, const struct op_client *whose, const struct buffer *answers, size_t before)
{
    (void)ctx, (void)whose, (void)answers, (void)before;
}

static void on_refused(void *ctx, const struct op_client *whose, const struct command *command,
    const struct buffer *answers, size_t before)
{
    (void)command;
    on_relayed(ctx, whose, answers, before);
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
    static const struct clock clock = {.monotonic_ns = one};
    static const struct op_door door = {.answered = on_answered, .resume = on_resume};
    commands_register();
    asker = leader = (struct op_host){.clock = &clock,
        .turn_ns = one,
        .answer_max = little,
        .ran = on_ran,
        .refused = on_refused,
        .relayed = on_relayed};
    asker.node = fake_node_new();
    leader.node = fake_node_new();
    leader.node->alone = false;
    fake_node_leads_nothing(asker.node);
    client = (struct op_client){
        .host = &asker, .door = &door, .out = &out, .dialect = RESP_VERSIONED, .known = true};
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

TestSuite(versioned, .init = start, .fini = stop);

static struct versioned_answer ask(struct versioned_request request)
{
    struct versioned_arguments arguments;
    request.key = bytes_of_text("k");
    versioned_put_request(&request, &arguments);
    buffer_reset(&out, 0);
    cr_assert(op_submit(&client, arguments.argc, arguments.argv, 0));
    if (asker.node->request_count > 0) {
        kind_sent = buffer_view(&asker.node->requests[0]->body).at[1];
        fake_node_answer(asker.node, &leader, NODE_REPLIED);
    }
    return versioned_get_answer(buffer_view(&out));
}

#define ASK(...) ask((struct versioned_request){__VA_ARGS__})
#define TEXT bytes_of_text

static bool is(struct versioned_answer answer, enum versioned_result result, uint64_t version)
{
    /* the first form has one number for both conditions */
    bool unmet = result > VERSIONED_ABSENT && kind_sent == FORWARD_KEY;
    return answer.error == ANSWER_SOUND && answer.result == (unmet ? VERSIONED_UNMET : result) &&
        answer.version == version;
}

static void check_conditions(void)
{
    cr_assert(is(ASK(.method = VERSIONED_GET), VERSIONED_ABSENT, 0));
    cr_assert(is(ASK(.method = VERSIONED_PUT, .if_match = TEXT("*")), VERSIONED_OTHER_VERSION, 0));
    struct versioned_answer answer = ASK(.method = VERSIONED_PUT, .value = TEXT("value"));
    uint64_t version = answer.version;
    cr_assert(version != 0 && is(answer, VERSIONED_CREATED, version));
    answer = ASK(.method = VERSIONED_GET);
    cr_assert(is(answer, VERSIONED_FOUND, version) && bytes_equal(answer.text, TEXT("value")));
    answer = ASK(.method = VERSIONED_GET, .if_none_match = TEXT("*"));
    cr_assert(is(answer, VERSIONED_UNCHANGED, version) && answer.size == 5);
    cr_assert(
        is(ASK(.method = VERSIONED_PUT, .if_none_match = TEXT("*")), VERSIONED_EXISTS, version));
    answer = ASK(.method = VERSIONED_PUT, .if_match = versioned_condition(true, TEXT("")));
    cr_assert_eq(answer.error, ANSWER_BAD_CONDITION);
    leader.node->admits = ERR_FULL;
    cr_assert_eq(ASK(.method = VERSIONED_PUT).error, ANSWER_NO_ROOM);
    leader.node->admits = OK;
    cr_assert(is(ASK(.method = VERSIONED_DELETE, .if_match = TEXT("*")), VERSIONED_DONE, 0));
    cr_assert(is(ASK(.method = VERSIONED_DELETE), VERSIONED_ABSENT, 0));
}

static void check_once(void)
{
    struct versioned_request put = {.method = VERSIONED_PUT, .client = TEXT("me"), .sequence = 2};
    struct versioned_request drop = {
        .method = VERSIONED_DELETE, .client = put.client, .sequence = 1};
    cr_assert_eq(ask(put).error, ANSWER_CLIENT_EXPIRED);
    cr_assert(is(ask(drop), VERSIONED_ABSENT, 0));
    cr_assert(is(ask(put), VERSIONED_CREATED, 0));
    cr_assert(is(ask(put), VERSIONED_CREATED, 0));
    /* that nothing was there is remembered, too */
    cr_assert(is(ask(drop), VERSIONED_ABSENT, 0));
    cr_assert_eq(ASK(.method = VERSIONED_GET).result, VERSIONED_FOUND);
}

Test(versioned, where_the_key_is_led)
{
    client.host = &leader;
    check_conditions();
    check_once();
    cr_assert_eq(kind_sent, 0);
}

Test(versioned, through_another_node)
{
    level = LEVEL_VERSIONED;
    check_conditions();
    check_once();
    cr_assert_eq(kind_sent, FORWARD_COMMAND);
}

Test(versioned, between_nodes_that_may_be_older)
{
    level = LEVEL_VERSIONED - 1;
    check_conditions();
    check_once();
    cr_assert_eq(kind_sent, FORWARD_KEY);
}

Test(versioned, the_first_release_gets_no_size_behind_an_answer)
{
    level = 1;
    (void)ASK(.method = VERSIONED_PUT, .value = TEXT("value"));
    struct versioned_answer answer = ASK(.method = VERSIONED_GET, .if_none_match = TEXT("*"));
    cr_assert(answer.result == VERSIONED_UNCHANGED && answer.size == 0);
}

Test(versioned, a_connection_does_not_have_them)
{
    client.dialect = 2;
    (void)ASK(.method = VERSIONED_PUT);
    cr_assert(bytes_have_prefix(buffer_view(&out), TEXT("-ERR unknown command 'kv|put'")));
    (void)ASK(.method = VERSIONED_PUT, .client = TEXT("me"), .sequence = 1);
    cr_assert(bytes_have_prefix(buffer_view(&out), TEXT("-ERR unknown command")));
    cr_assert_eq(kind_sent, 0);
}

Test(versioned, a_damaged_value_is_not_absent)
{
    level = LEVEL_VERSIONED;
    leader.node->reads = ERR_CORRUPT;
    cr_assert_eq(ASK(.method = VERSIONED_PUT, .if_none_match = TEXT("*")).error, ANSWER_DAMAGED);
    cr_assert_eq(ASK(.method = VERSIONED_DELETE, .if_match = TEXT("*")).error, ANSWER_DAMAGED);
    cr_assert_eq(leader.node->writes, 0);
}
