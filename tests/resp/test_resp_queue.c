#include <criterion/criterion.h>

#include "resp/resp_queue.h"

#define GET(key) "*2\r\n$3\r\nGET\r\n$1\r\n" key "\r\n"

static struct resp_queue queue;
static struct resp_limits limits;

static void start(void)
{
    limits = (struct resp_limits){
        .arguments_max = 1000, .bulk_max = 8, .inline_max = 100, .command_max = 10000};
    resp_queue_init(&queue);
}

static void finish(void)
{
    resp_queue_deinit(&queue);
}

TestSuite(resp_queue, .init = start, .fini = finish);

/* Feeds `text`, parses a batch if none is queued, and saves it all. */
static void receive(const char *text)
{
    resp_queue_feed(&queue, bytes_of_text(text));
    (void)resp_queue_first(&queue, &limits);
    cr_assert(resp_queue_save(&queue));
}

static void pop_key(const char *key)
{
    const struct resp_command *command = resp_queue_first(&queue, &limits);
    cr_assert(command != NULL && command->result == RESP_COMMAND && command->argc == 2);
    cr_assert(bytes_equal(resp_queue_argv(&queue, command)[1], bytes_of_text(key)));
    resp_queue_pop(&queue);
    cr_assert(resp_queue_save(&queue));
}

Test(resp_queue, later_commands_are_visible_and_arguments_are_not_copied)
{
    const char *text = GET("a") GET("b");
    resp_queue_feed(&queue, bytes_of_text(text));
    cr_assert(resp_queue_fill(&queue, &limits));
    cr_assert_eq(queue.end, 2);
    cr_assert_eq(
        (const char *)resp_queue_argv(&queue, &queue.commands[1])[1].at, strchr(text, 'b'));
    resp_queue_pop(&queue);
    resp_queue_pop(&queue);
    cr_assert(resp_queue_save(&queue));
    cr_assert_eq(queue.saved.capacity, 0);
}

Test(resp_queue, scanned_commands_are_not_parsed_again)
{
    char text[] = GET("a") GET("b") "*2\r\n$3\r\nGET\r\n$1\r\nc\r";
    uint32_t scan[32];
    receive(GET("x"));
    pop_key("x");
    cr_assert_eq(resp_scan(bytes_of_text(text), scan, 11), 6, "only whole commands");
    cr_assert_eq(resp_scan(bytes_of_text(text), scan, 32), 12);
    text[4] = '?'; /* a parse would fail */
    limits.bulk_max = 100;
    resp_queue_feed(&queue, bytes_of_text(text));
    queue.scanned = (struct resp_scanned){(const uint8_t *)text, scan, 12};
    pop_key("a");
    pop_key("b");
    receive("\n");
    pop_key("c");
}

Test(resp_queue, a_waiting_command_is_not_parsed_again_when_its_bytes_move)
{
    receive(GET("a") GET("b") "GET c\r\n");
    queue.saved.at[0] = '?'; /* a second parse would fail */
    for (int i = 0; i < 100; i++)
        receive(GET("d"));
    pop_key("a");
    pop_key("b");
    pop_key("c");
    pop_key("d");
    cr_assert_eq(queue.end, RESP_QUEUE_MAX);
}

Test(resp_queue, an_incomplete_command_outlives_its_batch)
{
    receive(GET("a") "*2\r\n$3\r\nSET\r\n$1");
    cr_assert_not(resp_queue_refuse_incomplete(&queue, "OOM"), "it is not the next one");
    pop_key("a");
    receive("\r\nb\r\n");
    cr_assert(bytes_equal(resp_queue_argv(&queue, &queue.commands[0])[0], bytes_of_text("SET")));
    pop_key("b");
}

Test(resp_queue, errors_keep_their_place_and_refused_bytes_are_dropped)
{
    receive(GET("a") "*1\r\n$9\r\n1234");
    pop_key("a");
    receive("56");
    cr_assert_eq(queue.input.size, 0);
    receive("789\r\n" GET("b") "*x\r\n");
    cr_assert_eq(resp_queue_first(&queue, &limits)->result, RESP_REFUSED);
    const struct resp_name *name = &queue.parser.refused;
    cr_assert(bytes_equal(bytes_of(name->at, name->size), bytes_of_text("123456789")));
    resp_queue_pop(&queue);
    pop_key("b");
    cr_assert_eq(resp_queue_first(&queue, &limits)->result, RESP_ERROR);
}

Test(resp_queue, nothing_is_parsed_ahead_before_authentication)
{
    limits.unauthenticated = true;
    receive(GET("a") "*2\r\n$3\r\nGET\r\n$9\r\n123456789\r\n");
    pop_key("a");
    limits.bulk_max = 9;
    pop_key("123456789");
}
