#include <stdio.h>
#include <unistd.h>

#include "exec/dispatch/execute.h"
#include "tests/server/played_server.h"

/* When a message leaves, and where it stands among a subscriber's replies. */

TestSuite(channels, .init = start, .fini = finish);

#define SUBSCRIBED "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"
#define MESSAGE(letter) "3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$1\r\n" letter "\r\n"

static int dial_subscriber(void)
{
    int fd = dial();
    ASK(fd, "SUBSCRIBE c\r\n", SUBSCRIBED);
    return fd;
}

Test(channels, a_message_leaves_when_its_transaction_is_committed_and_in_its_order)
{
    int fd = dial(), subscriber = dial_subscriber();
    ticket_t first = fixture->node->next_ticket;
    fixture->node->hold_tickets = true;
    say(fd,
        "MULTI\r\nSET a 1\r\nPUBLISH c 1\r\nEXEC\r\nMULTI\r\nSET b 1\r\nPUBLISH c 2\r\nEXEC\r\n"
        "MULTI\r\nSET c 1\r\nPUBLISH c 3\r\nEXEC\r\nPUBLISH c 4\r\n");
    decide(first + 2, TICKET_DONE);
    decide(first + 1, TICKET_UNKNOWN);
    EXPECT(subscriber, "");
    decide(first, TICKET_DONE);
    EXPECT(subscriber, "*" MESSAGE("1") "*" MESSAGE("3") "*" MESSAGE("4"));
    close(fd);
    close(subscriber);
}

Test(channels, a_transaction_that_is_aborted_publishes_nothing)
{
    int fd = dial(), subscriber = dial_subscriber();
    ASK(fd, "SETRANGE big 600000 x\r\n", ":600001\r\n");
    say(fd, "MULTI\r\nPUBLISH c 1\r\nGET big\r\nGET big\r\nEXEC\r\n");
    cr_assert_not_null(strstr(heard(fd), "-EXECABORT"));
    ASK(fd, "MULTI\r\nPUBLISH c 2\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n*1\r\n:1\r\n");
    EXPECT(subscriber, "*" MESSAGE("2"));
    close(fd);
    close(subscriber);
}

Test(channels, a_push_comes_neither_within_an_answer_nor_before_those_that_are_held_back)
{
    int fd = dial(), other = dial();
    say(fd, "HELLO 3\r\nSUBSCRIBE c\r\n");
    (void)heard(fd);
    ASK(fd, "MULTI\r\nPUBLISH c 1\r\nPING\r\nEXEC\r\nPING\r\n",
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n+PONG\r\n>" MESSAGE("1") "+PONG\r\n");
    ticket_t ticket = fixture->node->next_ticket;
    fixture->node->hold_tickets = true;
    say(fd, "SET a 1\r\n");
    ASK(other, "PUBLISH c 2\r\n", ":1\r\n");
    EXPECT(fd, "");
    decide(ticket, TICKET_UNKNOWN);
    EXPECT(fd,
        "-UNKNOWN the outcome is not known: the write may or may not have been applied\r\n"
        ">" MESSAGE("2"));
    close(fd);
    close(other);
}

Test(channels, nothing_is_pushed_after_reset)
{
    int fd = dial(), subscriber = dial_subscriber();
    ASK(subscriber, "PING\r\nRESET\r\nPING\r\n",
        "*2\r\n$4\r\npong\r\n$0\r\n\r\n+RESET\r\n+PONG\r\n");
    ASK(fd, "PUBLISH c 1\r\n", ":0\r\n");
    EXPECT(subscriber, "");
    close(fd);
    close(subscriber);
}

Test(channels, a_subscriber_that_does_not_read_is_disconnected_and_others_are_served)
{
    static char command[8192];
    int fd = dial(), slow = dial_subscriber(), quick = dial_subscriber();
    ASK(fd, "CONFIG SET client-output-buffer-limit \"pubsub 64kb 0 0\"\r\n", "+OK\r\n");
    snprintf(command, sizeof command, "PUBLISH c %08000d\r\n", 0);
    for (int i = 0; i < 1000 && fixture->server.counters.slow_readers == 0; i++) {
        ASK(fd, command, ":2\r\n");
        cr_assert_gt(strlen(heard(quick)), 8000);
    }
    ASK(fd, "PUBLISH c 1\r\n", ":1\r\n");
    EXPECT(quick, "*" MESSAGE("1"));
    close(fd);
    close(slow);
    close(quick);
}

/* The loop closes it, since what it was sent is not read. */
Test(channels, a_subscriber_whose_connection_breaks_is_in_no_list)
{
    int fd = dial(), subscriber = dial_subscriber();
    ASK(fd, "PUBLISH c 1\r\n", ":1\r\n");
    close(subscriber);
    fixture->ends_turns = false;
    while (fixture->server.sessions.count > 1)
        turn();
    cr_assert_eq(fixture->server.dirty.count, 0);
    fixture->ends_turns = true;
    ASK(fd, "PUBLISH c 2\r\n", ":0\r\n");
    close(fd);
}

Test(channels, replies_that_wait_do_not_make_a_subscriber_slow)
{
    int fd = dial(), subscriber = dial();
    ASK(fd, "CONFIG SET client-output-buffer-limit \"pubsub 64kb 0 0\"\r\n", "+OK\r\n");
    ASK(fd, "SETRANGE big 900000 x\r\n", ":900001\r\n");
    say(subscriber, "HELLO 3\r\nSUBSCRIBE c\r\nGET big\r\n");
    ASK(fd, "PUBLISH c 1\r\nPUBLISH c 2\r\n", ":1\r\n:1\r\n");
    cr_assert_eq(fixture->server.counters.slow_readers, 0);
    close(fd);
    close(subscriber);
}

Test(channels, events_are_those_of_what_is_committed)
{
    int fd = dial(), subscriber = dial();
    ASK(fd, "CONFIG SET notify-keyspace-events KA\r\n", "+OK\r\n");
    say(subscriber, "SUBSCRIBE __keyspace@0__:k\r\n");
    (void)heard(subscriber);
    ticket_t first = fixture->node->next_ticket;
    fixture->node->hold_tickets = true;
    say(fd, "SET k 1\r\nINCR k\r\n");
    EXPECT(subscriber, "");
    decide(first, TICKET_DONE);
    decide(first + 1, TICKET_UNKNOWN);
    EXPECT(subscriber, "*3\r\n$7\r\nmessage\r\n$16\r\n__keyspace@0__:k\r\n$3\r\nset\r\n");
    close(fd);
    close(subscriber);
}

Test(channels, a_leader_leaves_a_script_s_messages_to_the_node_of_its_client)
{
    int fd = dial(), subscriber = dial_subscriber();
    struct node *node = fixture->node;
    struct buffer reply = {0};
    fake_node_leads_nothing(node);
    fixture->server.op.script_timeout_ms = 400;
    fixture->server.op.script_memory = 1 << 20;
    say(fd, "EVAL \"return redis.call('PUBLISH', 'c', 1)\" 1 a\r\n");
    while (node->request_count > 0) {
        struct node_execution execution = {.range = node->requests[0]->range,
            .body = buffer_view(&node->requests[0]->body),
            .reply = &reply};
        node->serves[execution.range] = true;
        cr_assert(op_execute(&fixture->server.op, &execution));
        node->serves[execution.range] = false;
        buffer_deinit(&execution.stats);
        turn();
        EXPECT(subscriber, "");
        fake_node_reply(node, buffer_view(&reply));
        buffer_deinit(&reply);
        turn();
    }
    EXPECT(subscriber, "*" MESSAGE("1"));
    close(fd);
    close(subscriber);
}

Test(channels, what_a_script_publishes_elsewhere_comes_back_with_its_answer)
{
    int fd = dial(), subscriber = dial_subscriber();
    fake_node_leads_nothing(fixture->node);
    fixture->server.op.script_timeout_ms = 400;
    fixture->server.op.script_memory = 1 << 20;
    say(fd,
        "EVAL \"return redis.call('PUBLISH', 'c', 1)\" 1 a\r\n"
        "EVAL \"redis.call('PUBLISH', 'c', 2) error('no')\" 1 a\r\n"
        "EVAL \"return redis.call('PUBLISH', 'c', 3)\" 1 c\r\nPUBLISH c 4\r\n");
    /* the last one is evaluated first */
    for (struct node *node = fixture->node; node->request_count > 0; answer(NODE_REPLIED)) {
        struct node_request *oldest = node->requests[0];
        node->requests[0] = node->requests[node->request_count - 1];
        node->requests[node->request_count - 1] = oldest;
    }
    EXPECT(subscriber, "*" MESSAGE("1") "*" MESSAGE("3") "*" MESSAGE("4"));
    cr_assert(bytes_have_prefix(bytes_of_text(heard(fd)), bytes_of_text(":1\r\n-ERR ")));
    close(fd);
    close(subscriber);
}
