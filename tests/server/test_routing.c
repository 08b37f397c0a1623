#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "exec/dispatch/bucket_request.h"
#include "exec/dispatch/execute.h"
#include "exec/dispatch/forward.h"
#include "exec/dispatch/once.h"
#include "exec/dispatch/pipeline.h"
#include "resp/reply.h"
#include "tests/server/played_server.h"

/* Where commands run and what their replies wait for, on a node that a test controls. A request to
 * another node is evaluated by this same server when the test says so: its body and reply go through the same
 * code as between two nodes. */

/* The newest one first. */
static void answer_newest(enum node_outcome outcome)
{
    struct node *node = fixture->node;
    struct node_request *newest = node->requests[node->request_count - 1];
    memmove(&node->requests[1], &node->requests[0],
        (node->request_count - 1) * sizeof node->requests[0]);
    node->requests[0] = newest;
    answer(outcome);
}

static void answer_all(void)
{
    while (fixture->node->request_count > 0)
        answer(NODE_REPLIED);
}

TestSuite(routing, .init = start, .fini = finish);

/* Tickets */

Test(routing, each_reply_waits_for_its_own_ticket_and_for_those_before_it)
{
    int fd = dial();
    fixture->node->hold_tickets = true;
    say(fd, "SET a 1\r\nSET b 2\r\nPING\r\nSET c 3\r\n");
    EXPECT(fd, "");
    decide(2, TICKET_DONE);
    EXPECT(fd, "");
    decide(1, TICKET_DONE);
    EXPECT(fd, "+OK\r\n+OK\r\n+PONG\r\n");
    decide(3, TICKET_DONE);
    EXPECT(fd, "+OK\r\n");
    close(fd);
}

Test(routing, an_outcome_that_is_not_known_is_an_error_in_its_place)
{
    int fd = dial();
    fixture->node->hold_tickets = true;
    say(fd, "SET a 1\r\nPING\r\nSET b 2\r\nPING x\r\nSET c 3\r\n");
    decide(2, TICKET_UNKNOWN);
    EXPECT(fd, "");
    decide(1, TICKET_DONE);
    const char *text = heard(fd);
    cr_assert(bytes_have_prefix(bytes_of_text(text),
                  bytes_of_text("+OK\r\n+PONG\r\n-UNKNOWN the outcome is not known")),
        "%s", text);
    cr_assert_not_null(strstr(text, "\r\n$1\r\nx\r\n"));
    cr_assert_null(strstr(text, "$1\r\nx\r\n+OK"));
    decide(3, TICKET_DONE);
    EXPECT(fd, "+OK\r\n");
    close(fd);
}

Test(routing, a_ticket_that_came_to_nothing_before_the_reply_was_written_holds_nothing_up)
{
    int fd = dial();
    fixture->node->alone = false;
    fixture->node->hold_tickets = true;
    fixture->node->tickets[1] = TICKET_WAITING;
    say(fd, "GET a\r\n");
    EXPECT(fd, "");
    decide(1, TICKET_REFUSED);
    cr_assert_not_null(strstr(heard(fd), "-CLUSTERDOWN "));
    ASK(fd, "PING\r\n", "+PONG\r\n");
    close(fd);
}

Test(routing, replies_that_were_switched_off_are_not_made_up_when_a_ticket_fails)
{
    int fd = dial();
    fixture->node->hold_tickets = true;
    say(fd, "CLIENT REPLY OFF\r\nSET a 1\r\nCLIENT REPLY ON\r\n");
    decide(1, TICKET_UNKNOWN);
    EXPECT(fd, "+OK\r\n");
    close(fd);
}

Test(routing, errors_may_be_longer_than_what_they_replace_and_shorter)
{
    int fd = dial();
    say(fd, "SET big 0123456789012345678901234567890123456789012345678901234567890123456789\r\n");
    EXPECT(fd, "+OK\r\n");
    fixture->node->alone = false;
    fixture->node->hold_tickets = true;
    say(fd,
        "MGET {big}x\r\nGETSET big "
        "22222222222222222222222222222222222222222222222222222222222222222222222222222222222222222"
        "22222222222222222222222222222222222222222222222222222222222222222\r\nGET big\r\nPING\r\n");
    decide(2, TICKET_REFUSED);
    decide(3, TICKET_UNKNOWN);
    decide(4, TICKET_UNKNOWN);
    const char *text = heard(fd);
    size_t errors = 0, lines = 0;
    for (const char *at = text; *at != '\0'; at = strchr(at, '\n') + 1) {
        errors += *at == '-';
        lines++;
    }
    cr_assert_eq(errors, 3, "%s", text);
    cr_assert_eq(lines, 4, "%s", text);
    cr_assert(strcmp(text + strlen(text) - 7, "+PONG\r\n") == 0, "%s", text);
    close(fd);
}

/* Where commands run */

Test(routing, a_node_alone_asks_nobody_and_waits_for_nothing_to_read)
{
    int fd = dial();
    ASK(fd, "MSET a 1 b 2 c 3\r\nMGET a b c\r\nDBSIZE\r\n",
        "+OK\r\n*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n:3\r\n");
    cr_assert_eq(fixture->node->started, 0);
    cr_assert_eq(fixture->node->read_tickets, 0);
    close(fd);
}

/* Range 0 is asked first whether the bucket is together. */
static void ask_range_0(int fd, const char *commands)
{
    ASK(fd, commands, "");
    cr_assert_eq(fixture->node->request_count, 1);
    answer(NODE_REPLIED);
}

static void expect_spread(int fd, const char *commands)
{
    ask_range_0(fd, commands);
    EXPECT(fd,
        "-CROSSSLOT Keys in request don't hash to the same slot: bucket 0 has the layout SPREAD; "
        "run BUCKET SET 0 TOGETHER\r\n");
}

Test(routing, a_command_runs_although_its_pages_are_evicted_again_and_again)
{
    int fd = dial();
    fixture->node->thrashes = true;
    for (int i = 0; i < 2; i++) {
        say(fd, "GET a\r\n");
        EXPECT(fd, ""); /* each command may wait anew */
        for (int turns = 0; turns < 100; turns++)
            turn();
        EXPECT(fd, "$-1\r\n");
    }
    close(fd);
}

Test(routing, what_is_all_or_nothing_has_its_keys_in_one_range)
{
    int fd = dial();
    fixture->node->alone = false;
    expect_spread(fd, "MSETNX a 1 b 2\r\n");
    expect_spread(fd, "RENAME a b\r\n");
    ASK(fd, "MSETNX {t}a 1 {t}b 2\r\n", ":1\r\n");
    ASK(fd, "MULTI\r\nSET a 1\r\nSET b 2\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n");
    expect_spread(fd, "EXEC\r\n");
    ASK(fd, "WATCH a\r\nMULTI\r\nSET b 2\r\n", "+OK\r\n+OK\r\n+QUEUED\r\n");
    expect_spread(fd, "EXEC\r\n");
    expect_spread(fd, "DURAMEN.ONCE me 1 MSET a 1 b 2\r\n");
    cr_assert_eq(fixture->node->writes, 1);
    close(fd);
}

Test(routing, a_command_for_another_leader_is_answered_in_its_place)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "PING a\r\nSET k v\r\nPING b\r\n");
    EXPECT(fd, "$1\r\na\r\n");
    cr_assert_eq(fixture->node->request_count, 1);
    answer(NODE_REPLIED);
    EXPECT(fd, "+OK\r\n$1\r\nb\r\n");
    say(fd, "GET k\r\n");
    answer(NODE_REPLIED);
    EXPECT(fd, "$1\r\nv\r\n");
    say(fd, "GETRANGE k 0\r\n");
    EXPECT(fd, "-ERR wrong number of arguments for 'getrange' command\r\n");
    say(fd, "INCR k\r\n");
    answer(NODE_REPLIED);
    EXPECT(fd, "-ERR value is not an integer or out of range\r\n");
    close(fd);
}

Test(routing, what_became_of_a_forwarded_command_is_told_and_never_tried_again)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "INCR k\r\n");
    answer(NODE_UNKNOWN);
    cr_assert_not_null(strstr(heard(fd), "-UNKNOWN "));
    cr_assert_eq(fixture->node->started, 1, "it was sent again");
    say(fd, "INCR k\r\n");
    answer(NODE_UNAVAILABLE);
    cr_assert_not_null(strstr(heard(fd), "-CLUSTERDOWN "));
    say(fd, "GET k\r\n");
    answer(NODE_UNAVAILABLE);
    cr_assert_not_null(strstr(heard(fd), "-CLUSTERDOWN "));
    close(fd);
}

Test(routing, only_a_readonly_connection_reads_what_this_node_has)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    memset(fixture->node->has, 1, sizeof fixture->node->has);
    say(fd, "GET k\r\n");
    cr_assert_eq(fixture->node->request_count, 1, "a read was answered from what may be old");
    answer(NODE_REPLIED);
    EXPECT(fd, "$-1\r\n");
    ASK(fd, "READONLY\r\nGET k\r\n", "+OK\r\n$-1\r\n");
    say(fd, "SET k v\r\n");
    answer(NODE_REPLIED);
    EXPECT(fd, "+OK\r\n");
    ASK(fd, "GET k\r\n", "$1\r\nv\r\n");
    cr_assert_eq(fixture->node->started, 2);
    say(fd, "READWRITE\r\nGET k\r\n");
    answer(NODE_REPLIED);
    EXPECT(fd, "+OK\r\n$1\r\nv\r\n");
    close(fd);
}

Test(routing, who_has_not_heard_of_all_buckets_asks_the_leader_for_a_readonly_connection)
{
    int fd = dial();
    struct node *node = fixture->node;
    memcpy(node->bucket, "users", 6);
    ASK(fd, "SELECT users\r\nSET k v\r\nREADONLY\r\n", "+OK\r\n+OK\r\n+OK\r\n");
    node->alone = false;
    memset(node->serves, 0, sizeof node->serves);
    ASK(fd, "GET k\r\n", "$1\r\nv\r\n");
    cr_assert_eq(node->started, 0);
    node->behind = true;
    say(fd, "GET k\r\n");
    cr_assert_eq(node->request_count, 1, "its copy may not show what is there");
    answer(NODE_REPLIED);
    EXPECT(fd, "$1\r\nv\r\n");
    close(fd);
}

/* For a moment this node's copy may lack what the leader has taken from the same connection. */
Test(routing, a_readonly_connection_sees_its_own_writes)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    memset(fixture->node->has, 1, sizeof fixture->node->has);
    fixture->node->elsewhere = 2;
    ASK(fd, "READONLY\r\nGET k\r\n", "+OK\r\n$-1\r\n");
    say(fd, "SET k v\r\n");
    answer(NODE_REPLIED);
    EXPECT(fd, "+OK\r\n");
    say(fd, "GET k\r\n");
    cr_assert_eq(fixture->node->request_count, 1, "the copy was read");
    answer(NODE_REPLIED);
    EXPECT(fd, "$1\r\nv\r\n");
    fixture->node->elsewhere = 0;
    ASK(fd, "GET k\r\n", "$1\r\nv\r\n"); /* nobody leads: better this than nothing */
    fixture->node->elsewhere = 2;
    fixture->server.now_ns += UINT64_C(10000000000);
    ASK(fd, "GET k\r\n", "$1\r\nv\r\n");
    cr_assert_eq(fixture->node->started, 2);
    close(fd);
}

/* Clients that ask leaders themselves */

#define MOVED_K "-MOVED 7629 10.0.0.2:7379\r\n"

Test(routing, who_asks_for_slots_is_told_who_leads_them_and_others_are_not)
{
    int fd = dial(), other = dial();
    fake_node_leads_nothing(fixture->node);
    fixture->node->elsewhere = 2;
    ASK(fd, "CLUSTER KEYSLOT k\r\nASKING\r\nGET k\r\nSET k v\r\n",
        ":7629\r\n+OK\r\n" MOVED_K MOVED_K);
    ASK(fd, "DURAMEN.ONCE me 1 INCR k\r\nWATCH k\r\n", MOVED_K MOVED_K);
    cr_assert_eq(fixture->node->started, 0);
    say(other, "GET k\r\n");
    answer(NODE_REPLIED);
    EXPECT(other, "$-1\r\n");
    /* keys of several ranges are nobody's alone */
    say(fd, "MGET a b c\r\n");
    answer_all();
    EXPECT(fd, "*3\r\n$-1\r\n$-1\r\n$-1\r\n");
    ASK(fd, "RESET\r\n", "+RESET\r\n");
    say(fd, "GET k\r\n");
    answer(NODE_REPLIED);
    EXPECT(fd, "$-1\r\n");
    close(fd);
    close(other);
}

Test(routing, who_looks_at_the_cluster_like_a_monitor_is_forwarded)
{
    static const char *const looks[] = {"CLUSTER INFO\r\n", "CLUSTER NODES\r\n", "CLUSTER MYID\r\n",
        "CLUSTER HELP\r\n", "CLUSTER KEYSLOT k\r\n", "CLUSTER REPLICAS x\r\n",
        "CLUSTER MEET a 1\r\n"};
    fake_node_leads_nothing(fixture->node);
    fixture->node->elsewhere = 2;
    for (size_t i = 0; i < sizeof looks / sizeof *looks; i++) {
        int fd = dial();
        say(fd, looks[i]);
        cr_assert_gt(strlen(heard(fd)), 0);
        say(fd, "GET k\r\n");
        answer(NODE_REPLIED);
        EXPECT(fd, "$-1\r\n");
        close(fd);
    }
    int fd = dial();
    say(fd, "CLUSTER SLOTS\r\n");
    cr_assert_gt(strlen(heard(fd)), 0);
    ASK(fd, "GET k\r\n", MOVED_K);
    close(fd);
}

Test(routing, nobody_is_sent_to_a_leader_that_cannot_be_asked)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    ASK(fd, "ASKING\r\n", "+OK\r\n");
    const uint16_t leaders[] = {0, 3}; /* none is known; it takes no RESP clients */
    for (int i = 0; i < 2; i++) {
        fixture->node->elsewhere = leaders[i];
        say(fd, "INCR k\r\n");
        answer(NODE_REPLIED);
        EXPECT(fd, i == 0 ? ":1\r\n" : ":2\r\n");
    }
    close(fd);
}

Test(routing, what_is_in_flight_is_answered_before_a_client_is_sent_elsewhere)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    ASK(fd, "ASKING\r\n", "+OK\r\n");
    say(fd, "SET k v\r\n");
    fixture->node->elsewhere = 2;
    say(fd, "GET k\r\nPING\r\n");
    cr_assert_eq(
        fixture->node->started, 1, "it was forwarded, and its client will never know better");
    EXPECT(fd, "");
    answer(NODE_REPLIED);
    EXPECT(fd, "+OK\r\n" MOVED_K "+PONG\r\n");
    close(fd);
}

Test(routing, a_transaction_is_sent_elsewhere_at_its_first_key_or_not_at_all)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    fixture->node->elsewhere = 2;
    ASK(fd, "ASKING\r\nMULTI\r\nSET k 1\r\nEXEC\r\n",
        "+OK\r\n+OK\r\n" MOVED_K
        "-EXECABORT Transaction discarded because of previous errors.\r\n");
    fixture->node->serves[4] = true;
    fixture->node->serves[1] = fixture->node->serves[2] = fixture->node->serves[3] = false;
    /* a is of range 4, k of range 2 */
    ASK(fd, "MULTI\r\nSET a 1\r\nSET k 1\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n");
    ask_range_0(fd, "EXEC\r\n"); /* a client of Redis Cluster is told no cure */
    EXPECT(fd, "-CROSSSLOT Keys in request don't hash to the same slot\r\n");
    cr_assert_eq(fixture->node->started, 1);
    close(fd);
}

Test(routing, a_readonly_connection_is_not_sent_away_from_a_replica)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    fixture->node->elsewhere = 2;
    memset(fixture->node->has, 1, sizeof fixture->node->has);
    ASK(fd, "ASKING\r\nREADONLY\r\nGET k\r\nSET k v\r\n", "+OK\r\n+OK\r\n$-1\r\n" MOVED_K);
    close(fd);
}

Test(routing, clients_that_add_up_nodes_are_told_each_share_once)
{
    fixture->server.config.redis_cluster = REDIS_CLUSTER_YES;
    int fd = dial();
    ASK(fd, "MSET a 1 b 2 c 3 k 4\r\nDBSIZE\r\n", "+OK\r\n:4\r\n");
    fixture->node->alone = false;
    fixture->node->elsewhere = 2;
    fixture->node->serves[2] = false;
    say(fd, "DBSIZE\r\n");
    cr_assert_eq(fixture->node->request_count, 3);
    answer_all();
    EXPECT(fd, ":2\r\n"); /* c and k are of range 2 */
    say(fd, "KEYS *\r\n");
    answer_all();
    EXPECT(fd, "*2\r\n$1\r\nb\r\n$1\r\na\r\n");
    memset(fixture->node->serves, 0, sizeof fixture->node->serves);
    ASK(fd, "DBSIZE\r\nKEYS *\r\n", ":0\r\n*0\r\n");
    close(fd);
}

Test(routing, a_closing_client_takes_its_request_back)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "SET k v\r\n");
    cr_assert_eq(fixture->node->request_count, 1);
    sessions_close_all(&fixture->server);
    for (int i = 0; i < 5; i++)
        turn();
    cr_assert_eq(fixture->node->request_count, 0);
    close(fd);
}

Test(routing, an_executed_request_says_what_its_reply_waits_for)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "SET k v\r\n");
    struct node_request *request = fixture->node->requests[0];
    struct buffer reply = {0};
    struct node_execution execution = {
        .range = request->range, .body = buffer_view(&request->body), .reply = &reply};
    fixture->node->admits = ERR_AGAIN;
    cr_assert_not(op_execute(&fixture->server.op, &execution), "no room: to be asked later");
    cr_assert_eq(reply.size, 0);
    fixture->node->admits = OK;
    cr_assert(op_execute(&fixture->server.op, &execution));
    cr_assert_neq(execution.ticket, 0);
    cr_assert_eq(fixture->node->writes, 1);
    buffer_deinit(&execution.stats);
    buffer_deinit(&reply);
    close(fd);
}

/* Transactions */

Test(routing, a_command_that_the_leader_does_not_know_fails_in_its_place)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    ASK(fd, "MULTI\r\nSET k 1\r\nDECR k\r\nINCR k\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
    say(fd, "EXEC\r\n");
    struct buffer *body = &fixture->node->requests[0]->body;
    char *name = memmem(body->at, body->size, "DECR", 4);
    name[3] = 'X';
    answer(NODE_REPLIED);
    EXPECT(
        fd, "*3\r\n+OK\r\n-ERR unknown command 'DECX', with args beginning with: 'k' \r\n:2\r\n");
    close(fd);
}

Test(routing, a_forwarded_transaction_keeps_its_order_and_its_buckets)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    ASK(fd, "MULTI\r\nSET k 1\r\nPING\r\nSELECT 3\r\nGET k\r\nSET k 3\r\nINCR k\r\n",
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
    say(fd, "EXEC\r\n");
    cr_assert_eq(fixture->node->request_count, 1);
    answer(NODE_REPLIED);
    EXPECT(fd, "*6\r\n+OK\r\n+PONG\r\n+OK\r\n$-1\r\n+OK\r\n:4\r\n");
    cr_assert_eq(fixture->node->writes, 1, "not one transaction");
    say(fd, "GET k\r\n");
    answer(NODE_REPLIED);
    EXPECT(fd, "$1\r\n4\r\n");
    ASK(fd, "EXEC\r\n", "-ERR EXEC without MULTI\r\n");
    close(fd);
}

/* Says `change` on another connection between WATCH and EXEC; true: the transaction was given up. */
static bool exec_fails_after(const char *change)
{
    int fd = dial(), other = dial();
    say(fd, "WATCH {w}a {w}b\r\n");
    answer_all();
    EXPECT(fd, "+OK\r\n");
    say(other, change);
    answer_all();
    say(other, "");
    answer_all();
    ASK(fd, "MULTI\r\nSET {w}c 1\r\n", "+OK\r\n+QUEUED\r\n");
    say(fd, "EXEC\r\n");
    answer_all();
    const char *text = heard(fd);
    bool given_up = strcmp(text, "*-1\r\n") == 0;
    cr_assert(given_up || strcmp(text, "*1\r\n+OK\r\n") == 0, "%s", text);
    close(fd);
    close(other);
    return given_up;
}

Test(routing, watched_keys_are_watched_where_they_are_led)
{
    fake_node_leads_nothing(fixture->node);
    cr_assert_not(exec_fails_after("PING\r\n"));
    cr_assert(exec_fails_after("SET {w}a 1\r\n"));
    cr_assert_not(exec_fails_after("GET {w}a\r\n"));
    cr_assert(exec_fails_after("SET {w}a 2\r\n"));
}

Test(routing, a_leader_that_reads_from_disk_runs_a_transaction_without_keys)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    fixture->node->cold = true;
    say(fd, "WATCH a\r\n");
    answer_all();
    say(fd, "MULTI\r\nPING\r\nEXEC\r\n");
    answer_all();
    EXPECT(fd, "+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n+PONG\r\n");
    close(fd);
}

Test(routing, a_watched_absent_key_that_came_and_went_is_a_change)
{
    int fd = dial(), other = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "WATCH {w}a\r\n");
    answer_all();
    say(other, "SET {w}a 1\r\n");
    answer_all();
    say(other, "DEL {w}a\r\n");
    answer_all();
    say(fd, "MULTI\r\nSET {w}c 1\r\nEXEC\r\n");
    answer_all();
    EXPECT(fd, "+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n");
    close(fd);
    close(other);
}

Test(routing, a_new_leader_without_the_log_fails_the_watch_of_an_absent_key)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "WATCH {w}a\r\n");
    answer_all();
    for (int i = 0; i <= FAKE_RANGES; i++)
        fixture->node->terms[i]++;
    say(fd, "MULTI\r\nSET {w}c 1\r\nEXEC\r\n");
    answer_all();
    EXPECT(fd, "+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n");
    /* watched elsewhere, led here now */
    say(fd, "WATCH {w}a\r\n");
    answer_all();
    memset(fixture->node->serves, 1, sizeof fixture->node->serves);
    for (int i = 0; i <= FAKE_RANGES; i++)
        fixture->node->terms[i]++;
    say(fd, "MULTI\r\nSET {w}c 1\r\nEXEC\r\n");
    answer_all();
    EXPECT(fd, "+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n");
    close(fd);
}

Test(routing, a_transaction_of_unknown_outcome_ends)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "MULTI\r\nSET k 1\r\nEXEC\r\n");
    answer(NODE_UNKNOWN);
    cr_assert_not_null(strstr(heard(fd), "-UNKNOWN "));
    ASK(fd, "EXEC\r\n", "-ERR EXEC without MULTI\r\n");
    close(fd);
}

Test(routing, a_transaction_answers_in_the_version_that_was_chosen_in_it)
{
    int fd = dial();
    ASK(fd, "MULTI\r\nGET x\r\nHELLO 3\r\nGET x\r\n", "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
    say(fd, "EXEC\r\n");
    const char *text = heard(fd);
    cr_assert(
        bytes_have_prefix(bytes_of_text(text), bytes_of_text("*3\r\n$-1\r\n%7\r\n")), "%s", text);
    cr_assert_str_eq(text + strlen(text) - 7, "*0\r\n_\r\n");
    close(fd);
}

/* Exactly once */

static void say_answered(int fd, const char *text)
{
    say(fd, text);
    answer_all();
}

Test(routing, a_write_with_a_number_is_run_once)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say_answered(fd, "DURAMEN.ONCE me 1 INCR n\r\n");
    EXPECT(fd, ":1\r\n");
    say_answered(fd, "DURAMEN.ONCE me 1 INCR n\r\n");
    EXPECT(fd, ":1\r\n");
    say_answered(fd, "DURAMEN.ONCE me 2 INCR n\r\n");
    EXPECT(fd, ":2\r\n");
    say_answered(fd, "GET n\r\n");
    EXPECT(fd, "$1\r\n2\r\n");
    say_answered(fd, "DURAMEN.ONCE you 2 INCR n\r\n");
    cr_assert_not_null(strstr(heard(fd), "-SESSIONEXPIRED "));
    for (int i = 3; i <= 20; i++) {
        char text[64];
        snprintf(text, sizeof text, "DURAMEN.ONCE me %d INCR n\r\n", i);
        say_answered(fd, text);
    }
    (void)heard(fd);
    say_answered(fd, "DURAMEN.ONCE me 2 INCR n\r\n");
    cr_assert_not_null(strstr(heard(fd), "-SEQOLD "));
    say_answered(fd, "DURAMEN.ONCE me 5 INCR n\r\n");
    EXPECT(fd, ":5\r\n");
    say_answered(fd, "DURAMEN.ONCE me 21 INCR n\r\n");
    EXPECT(fd, ":21\r\n");
    close(fd);
}

Test(routing, what_is_remembered_of_clients_is_in_the_range_of_the_write_and_nowhere_shown)
{
    int fd = dial();
    fixture->node->alone = false;
    for (int i = 0; i < 8; i++) {
        char text[64];
        snprintf(text, sizeof text, "DURAMEN.ONCE c%d 1 SET key%d v\r\n", i, i);
        ASK(fd, text, "+OK\r\n");
    }
    const struct fake_key *keys = fixture->node->keys;
    for (int i = 0; i < FAKE_KEYS; i++) {
        if (!keys[i].used || keys[i].bucket != ONCE_BUCKET) continue;
        char client[2] = {(char)keys[i].key[keys[i].key_size - 1], '\0'};
        char key[8];
        snprintf(key, sizeof key, "key%s", client);
        cr_assert_eq(keys[i].range, node_range_of(fixture->node, 0, bytes_of_text(key)));
    }
    say_answered(fd, "DBSIZE\r\n");
    EXPECT(fd, ":8\r\n");
    ASK(fd, "DURAMEN.ONCE c 1 GET key1\r\n",
        "-ERR DURAMEN.ONCE is for commands that write keys\r\n");
    ASK(fd, "DURAMEN.ONCE c 0 SET k v\r\n", "-ERR the sequence number counts from 1\r\n");
    close(fd);
}

Test(routing, a_write_with_a_number_that_fails_is_dropped_as_any_other)
{
    int fd = dial();
    ASK(fd, "SET k x\r\nDURAMEN.ONCE me 1 INCR k\r\n",
        "+OK\r\n-ERR value is not an integer or out of range\r\n");
    cr_assert_eq(fixture->node->aborts, 1);
    cr_assert_eq(fixture->node->writes, 1);
    close(fd);
}

/* Several ranges */

Test(routing, each_range_does_its_part_of_a_command)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "MSET a 1 b 2 c 3 d 4 e 5 a 6\r\n");
    cr_assert_gt(fixture->node->request_count, 1);
    while (fixture->node->request_count > 0)
        answer_newest(NODE_REPLIED);
    EXPECT(fd, "+OK\r\n");
    const char *values =
        "*7\r\n$1\r\n5\r\n$1\r\n4\r\n$-1\r\n$1\r\n3\r\n$1\r\n2\r\n$1\r\n6\r\n$1\r\n6\r\n";
    say(fd, "MGET e d no c b a a\r\n");
    while (fixture->node->request_count > 0)
        answer_newest(NODE_REPLIED);
    EXPECT(fd, values);
    say(fd, "EXISTS a b c d e no a\r\nDEL a b c no\r\nTOUCH a b c d e\r\n");
    answer_all();
    EXPECT(fd, ":6\r\n:3\r\n:2\r\n");
    ASK(fd, "MSET a 1 b\r\n", "-ERR wrong number of arguments for 'mset' command\r\n");
    /* the same while this node leads some of them */
    fixture->node->alone = false;
    memset(fixture->node->serves, 1, 3);
    say(fd, "HELLO 3\r\n");
    (void)heard(fd);
    say(fd, "MGET a b c d e\r\n");
    answer_all();
    EXPECT(fd, "*5\r\n_\r\n_\r\n_\r\n$1\r\n4\r\n$1\r\n5\r\n");
    close(fd);
}

Test(routing, a_part_that_failed_is_never_passed_off_as_keys_that_are_not_there)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "MGET a b c d e\r\n");
    answer(NODE_UNAVAILABLE);
    answer_all();
    cr_assert(bytes_have_prefix(bytes_of_text(heard(fd)), bytes_of_text("-CLUSTERDOWN ")));
    say(fd, "MSET a 1 b 2 c 3 d 4 e 5\r\n");
    answer(NODE_REPLIED);
    answer(NODE_UNAVAILABLE);
    answer_all();
    cr_assert(
        bytes_have_prefix(bytes_of_text(heard(fd)), bytes_of_text("-UNKNOWN some of the keys")));
    say(fd, "DEL a b c d e\r\n");
    while (fixture->node->request_count > 0)
        answer(NODE_UNAVAILABLE);
    cr_assert(bytes_have_prefix(bytes_of_text(heard(fd)), bytes_of_text("-CLUSTERDOWN ")),
        "nothing was deleted");
    close(fd);
}

/* In flight together */

Test(routing, commands_for_several_leaders_are_in_flight_together_and_answered_in_order)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd,
        "SET a 1\r\nINCR a\r\nSET b 2\r\nGET a\r\nINCR b\r\nEXISTS a b\r\nINCR a x\r\nPING\r\n");
    cr_assert_gt(fixture->node->request_count, 1, "one waits for the other");
    answer_newest(NODE_REPLIED);
    EXPECT(fd, "");
    answer_all();
    EXPECT(fd,
        "+OK\r\n:2\r\n+OK\r\n$1\r\n2\r\n:3\r\n:2\r\n-ERR wrong number of arguments for 'incr' "
        "command\r\n+PONG\r\n");
    close(fd);
}

Test(routing, a_later_command_does_not_overtake_an_earlier_one_of_the_same_range)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "SET a 1\r\n");
    say(fd, "SET a 2\r\n");
    say(fd, "APPEND a 3\r\n");
    cr_assert_eq(fixture->node->request_count, 1, "two requests to a range may change places");
    answer(NODE_REPLIED);
    cr_assert_eq(fixture->node->request_count, 1);
    answer(NODE_REPLIED);
    cr_assert_eq(fixture->node->request_count, 0, "those that waited go together");
    EXPECT(fd, "+OK\r\n+OK\r\n:2\r\n");
    close(fd);
}

Test(routing, of_a_batch_with_unknown_outcome_only_reads_are_tried_again)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "INCR a\r\nGET a\r\nINCR a\r\nGET a\r\n");
    answer(NODE_UNKNOWN);
    cr_assert_eq(fixture->node->request_count, 1);
    cr_assert(fixture->node->requests[0]->read_only);
    answer_all();
    const char *unknown =
        "-UNKNOWN the outcome is not known: the write may or may not have been applied\r\n";
    char wanted[400];
    /* the first would show what came after it */
    snprintf(wanted, sizeof wanted, "%s%s%s$-1\r\n", unknown,
        "-CLUSTERDOWN no majority of this range's replicas can be reached; nothing was changed\r\n",
        unknown);
    EXPECT(fd, wanted);
    close(fd);
}

Test(routing, a_command_that_fails_in_a_batch_fails_alone)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "SET {a}1 x\r\nINCR {a}1\r\nSET {a}2 1\r\nINCR {a}2\r\n");
    answer_all();
    EXPECT(fd, "+OK\r\n-ERR value is not an integer or out of range\r\n+OK\r\n:2\r\n");
    close(fd);
}

Test(routing, nobody_waits_longer_than_the_deadline_because_others_wait)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "SET k 1\r\n");
    say(fd, "SET k 2\r\nGET k\r\n");
    say(fd, "SET k 3\r\n");
    answer(NODE_UNAVAILABLE);
    cr_assert_eq(fixture->node->request_count, 0, "the next one waits for as long again");
    say(fd, "PING\r\n");
    const char *text = heard(fd);
    size_t errors = 0;
    for (const char *at = text; (at = strstr(at, "-CLUSTERDOWN ")) != NULL; at++)
        errors++;
    cr_assert_eq(errors, 4, "%s", text);
    cr_assert_not_null(strstr(text, "+PONG"));
    close(fd);
}

Test(routing, a_pause_of_this_node_does_not_fail_what_was_not_sent)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "SET k 1\r\n");
    say(fd, "SET k 2\r\n");
    fixture->server.now_ns += fixture->server.config.deadline_ms * UINT64_C(1000000);
    answer(NODE_UNKNOWN);
    answer_all();
    EXPECT(fd,
        "-UNKNOWN the outcome is not known: the write may or may not have been applied\r\n+OK\r\n");
    close(fd);
}

/* A leader that was asked and is silent: only of what it was asked the outcome is not known. */
Test(routing, what_was_not_sent_by_the_deadline_is_certainly_not_written)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "SET k 1\r\n");
    say(fd, "SET k 2\r\n");
    fixture->node->awake_ns += fixture->server.config.deadline_ms * UINT64_C(1000000);
    answer(NODE_UNKNOWN);
    const char *text = heard(fd);
    cr_assert(bytes_have_prefix(bytes_of_text(text), bytes_of_text("-UNKNOWN ")), "%s", text);
    cr_assert_not_null(strstr(text, "\r\n-CLUSTERDOWN "));
    cr_assert_eq(fixture->node->request_count, 0);
    close(fd);
}

static uint64_t slow_ns(void *ctx)
{
    static uint64_t now_ns;
    (void)ctx;
    return now_ns += 1000000;
}

Test(routing, a_batch_leaves_its_leader_time_for_others)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    fixture->server.io.clock.monotonic_ns = slow_ns;
    say(fd, "SET k 1\r\nINCR k\r\nINCR k\r\nINCR k\r\nINCR k\r\nINCR k\r\nINCR k\r\nINCR k\r\n");
    answer_all();
    EXPECT(fd, "+OK\r\n:2\r\n:3\r\n:4\r\n:5\r\n:6\r\n:7\r\n:8\r\n");
    cr_assert_gt(fixture->node->started, 2, "all in one turn");
    close(fd);
}

Test(routing, what_cannot_be_answered_for_lack_of_memory_is_not_written)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "SET k 1\r\nINCR k\r\n");
    const struct node_request *request = fixture->node->requests[0];
    struct buffer reply = {.failed = true};
    struct node_execution execution = {
        .range = request->range, .body = buffer_view(&request->body), .reply = &reply};
    cr_assert(op_execute(&fixture->server.op, &execution));
    cr_assert_eq(fixture->node->writes, 0, "it is asked for again, and run twice");
    buffer_deinit(&execution.stats);
    buffer_deinit(&reply);
    answer_all();
    EXPECT(fd, "+OK\r\n:2\r\n");
    close(fd);
}

/* The oldest request gets these bytes for an answer. */
static void answer_with(const char *text, size_t size)
{
    fake_node_reply(fixture->node, bytes_of(text, size));
    turn();
}

Test(routing, a_part_without_an_answer_is_not_taken_for_a_good_one)
{
    static const char nothing[] = "\1\1\0\0\0\0\0\0\0", much[] = ":9223372036854775807\r\n";
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "MSET a 1 b 2 c 3 d 4 e 5\r\n");
    answer(NODE_REPLIED);
    while (fixture->node->request_count > 0)
        answer_with(nothing, sizeof nothing - 1);
    cr_assert(bytes_have_prefix(bytes_of_text(heard(fd)), bytes_of_text("-UNKNOWN ")));
    say(fd, "EXISTS a b c d e\r\n");
    while (fixture->node->request_count > 0)
        answer_with(much, sizeof much - 1);
    cr_assert(bytes_have_prefix(bytes_of_text(heard(fd)), bytes_of_text("-ERR ")));
    close(fd);
}

/* SET {k}`number`: `size` bytes */
static void store_long(int fd, int number, size_t size)
{
    char *text = malloc(size + 64);
    int head = snprintf(text, 64, "*3\r\n$3\r\nSET\r\n$4\r\n{k}%d\r\n$%zu\r\n", number, size);
    memset(text + head, 'a' + number, size);
    memcpy(text + head + size, "\r\n", 2);
    size_t left = (size_t)head + size + 2;
    for (const char *at = text; left > 0; turn()) {
        ssize_t sent = send(fd, at, left, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (sent <= 0) continue;
        at += sent;
        left -= (size_t)sent;
    }
    for (int turns = 0; turns < 20; turns++)
        turn();
    free(text);
}

Test(routing, who_does_not_take_replies_gets_no_more_of_them)
{
    enum { SIZE = 300000, COUNT = 40 };
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    store_long(fd, 0, SIZE);
    answer_all();
    EXPECT(fd, "+OK\r\n");
    for (int i = 0; i < COUNT; i++)
        say(fd, "GET {k}0\r\n");
    uint64_t most = 0;
    for (int i = 0; i < 4 * COUNT && fixture->node->request_count > 0; i++) {
        answer(NODE_REPLIED);
        if (fixture->server.pool.client_bytes > most) most = fixture->server.pool.client_bytes;
    }
    cr_assert_lt(most, 5 * fixture->server.config.output_limit, "%llu bytes wait for nobody",
        (unsigned long long)most);
    /* it takes them after all, and gets all of them */
    static char text[1 << 16];
    size_t got = 0, wanted = COUNT * (sizeof "$300000\r\n" - 1 + SIZE + 2);
    for (int i = 0; i < 100000 && got < wanted; i++) {
        ssize_t size = recv(fd, text, sizeof text, MSG_DONTWAIT);
        if (size > 0) got += (size_t)size;
        turn();
        answer_all();
    }
    cr_assert_eq(got, wanted);
    close(fd);
}

Test(routing, a_long_command_that_is_answered_takes_no_memory)
{
    enum { SIZE = 1 << 20 };
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    store_long(fd, 0, SIZE);
    cr_assert_gt(
        op_client_bytes(&LIST_HEAD_OF(&fixture->server.sessions, struct session, link)->client),
        SIZE);
    answer_all();
    EXPECT(fd, "+OK\r\n");
    cr_assert_lt(
        op_client_bytes(&LIST_HEAD_OF(&fixture->server.sessions, struct session, link)->client),
        64 << 10);
    close(fd);
}

Test(routing, few_commands_are_in_flight_when_clients_use_too_much_memory)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    store_long(fd, 0, 40000);
    fixture->server.config.client_memory = 1;
    clients_share_memory(&fixture->server);
    store_long(fd, 1, 40000);
    store_long(fd, 2, 40000);
    cr_assert_lt(
        op_client_bytes(&LIST_HEAD_OF(&fixture->server.sessions, struct session, link)->client),
        120000);
    answer_all();
    EXPECT(fd, "+OK\r\n+OK\r\n+OK\r\n");
    close(fd);
}

/* Long replies wait for their turn where they are, not here. */
Test(routing, replies_that_cannot_be_given_yet_are_not_heaped_up)
{
    enum { SIZE = 100000 };
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    char *text = malloc(SIZE + 64);
    for (int i = 0; i < 8; i++) {
        int size = snprintf(text, 64, "*3\r\n$3\r\nSET\r\n$4\r\n{k}%d\r\n$%d\r\n", i, (int)SIZE);
        memset(text + size, 'a' + i, SIZE);
        memcpy(text + size + SIZE, "\r\n", 3);
        (void)!write(fd, text, (size_t)size + SIZE + 2);
        for (int turns = 0; turns < 20; turns++)
            turn();
        answer_all();
    }
    (void)heard(fd);
    /* a key of another range, which is asked last */
    char first_key[] = "a";
    while (node_range_of(fixture->node, 0, bytes_of_text(first_key)) ==
        node_range_of(fixture->node, 0, bytes_of_text("k")))
        first_key[0]++;
    snprintf(text, SIZE,
        "GET %s\r\nGET {k}0\r\nGET {k}1\r\nGETSET {k}2 x\r\nGET {k}3\r\nGET {k}4\r\nGETDEL {k}5\r\n"
        "GET {k}6\r\nGET {k}5\r\n",
        first_key);
    say(fd, text);
    uint64_t most = 0;
    while (fixture->node->request_count > 0) {
        answer(NODE_REPLIED);
        uint64_t held =
            op_client_bytes(&LIST_HEAD_OF(&fixture->server.sessions, struct session, link)->client);
        if (held > most) most = held;
    }
    cr_assert_lt(most, 6 * SIZE, "%llu bytes wait", (unsigned long long)most);
    size_t got = 0;
    char first[7] = "";
    while (got < 7 * SIZE) {
        ssize_t size = recv(fd, text, SIZE, MSG_DONTWAIT);
        if (size <= 0) {
            turn();
            continue;
        }
        if (got == 0) memcpy(first, text, 6);
        got += (size_t)size;
    }
    cr_assert_str_eq(first, "$-1\r\n$");
    free(text);
    close(fd);
}

/* All ranges */

static void fill(int fd, int count)
{
    for (int i = 0; i < count; i++) {
        char text[64];
        snprintf(text, sizeof text, "SET key:%d v\r\n", i);
        say(fd, text);
    }
    (void)heard(fd);
}

Test(routing, what_is_about_all_keys_asks_all_ranges)
{
    int fd = dial();
    fixture->node->alone = false;
    fill(fd, 100);
    fake_node_leads_nothing(fixture->node);
    say(fd, "DBSIZE\r\n");
    cr_assert_eq(fixture->node->request_count, FAKE_RANGES);
    answer_all();
    EXPECT(fd, ":100\r\n");
    say_answered(fd, "KEYS key:1*\r\n");
    cr_assert(bytes_have_prefix(bytes_of_text(heard(fd)), bytes_of_text("*11\r\n")));
    say_answered(fd, "RANDOMKEY\r\n");
    cr_assert_not_null(strstr(heard(fd), "key:"));
    say_answered(fd, "FLUSHALL\r\n");
    EXPECT(fd, "+OK\r\n");
    say_answered(fd, "DBSIZE\r\n");
    EXPECT(fd, ":0\r\n");
    say_answered(fd, "RANDOMKEY\r\n");
    EXPECT(fd, "$-1\r\n");
    close(fd);
}

/* Ranges say what is committed there, and what this node has just written is not. */
Test(routing, what_asks_other_ranges_waits_for_its_own_connections_writes)
{
    static const char *const asks[] = {"DBSIZE", "KEYS *", "SCAN 0", "RANDOMKEY", "FLUSHDB",
        "JOB NAMES", "JOB LIST", "CLUSTER COUNTKEYSINSLOT 1", "BUCKET INFO users"};
    fixture->node->alone = false;
    for (size_t i = 0; i < sizeof asks / sizeof asks[0]; i++) {
        char text[64];
        int fd = dial();
        fixture->node->hold_tickets = true;
        ticket_t write = fixture->node->next_ticket;
        snprintf(text, sizeof text, "SET k 1\r\n%s\r\n", asks[i]);
        say(fd, text);
        cr_expect_eq(fixture->node->request_count, 0, "%s overtakes the write", asks[i]);
        fixture->node->hold_tickets = false;
        decide(write, TICKET_DONE);
        cr_expect_gt(fixture->node->request_count, 0, "%s waits on", asks[i]);
        close(fd);
        turn();
        turn();
    }
}

/* Its text is asked for by itself: not before it is sure which one it is. */
Test(routing, a_job_waits_until_it_is_defined)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "JOB DEFINE p \"return 7\"\r\nJOB RUN p KEYS 1 k\r\n");
    cr_assert_eq(fixture->node->request_count, 1, "the text was asked for");
    answer(NODE_REPLIED);
    cr_assert_eq(fixture->node->request_count, 1);
    answer_all();
    EXPECT(fd, "+OK\r\n:7\r\n");
    /* one that was defined before does not wait for other writes */
    say(fd, "SET a 1\r\nJOB RUN p KEYS 1 k\r\n");
    cr_assert_eq(fixture->node->request_count, 2);
    answer_all();
    EXPECT(fd, "+OK\r\n:7\r\n");
    close(fd);
}

Test(routing, a_part_of_the_keys_is_never_taken_for_all)
{
    int fd = dial();
    fixture->node->alone = false;
    fill(fd, 20);
    fake_node_leads_nothing(fixture->node);
    say(fd, "DBSIZE\r\n");
    answer(NODE_REPLIED);
    answer(NODE_UNAVAILABLE);
    answer_all();
    cr_assert_not_null(strstr(heard(fd), "-CLUSTERDOWN "));
    say(fd, "FLUSHDB\r\n");
    answer(NODE_REPLIED);
    answer(NODE_UNAVAILABLE);
    answer_all();
    cr_assert_not_null(strstr(heard(fd), "-UNKNOWN "), "some ranges were emptied");
    close(fd);
}

Test(routing, a_scan_meets_each_key_once)
{
    int fd = dial();
    fixture->node->alone = false;
    fill(fd, 57);
    fake_node_leads_nothing(fixture->node);
    char cursor[32] = "0";
    int met[57] = {0}, calls = 0;
    do {
        char text[64];
        snprintf(text, sizeof text, "SCAN %s COUNT 5\r\n", cursor);
        say_answered(fd, text);
        const char *reply = heard(fd);
        cr_assert_eq(sscanf(reply, "*2\r\n$%*d\r\n%31[0-9]", cursor), 1, "%s", reply);
        for (const char *at = strstr(reply, "key:"); at != NULL; at = strstr(at + 1, "key:"))
            met[atoi(at + 4)]++;
        cr_assert_lt(++calls, 100);
    } while (strcmp(cursor, "0") != 0);
    for (int i = 0; i < 57; i++)
        cr_assert_eq(met[i], 1, "key:%d was met %d times", i, met[i]);
    close(fd);
}

Test(routing, selecting_a_new_bucket_waits_until_it_is_known_here)
{
    int fd = dial();
    fake_node_leads_nothing(fixture->node);
    say(fd, "SELECT users\r\n");
    cr_assert_eq(fixture->node->request_count, 1);
    cr_assert_eq(fixture->node->requests[0]->range, 0);
    answer(NODE_REPLIED);
    EXPECT(fd, "");
    answer(NODE_REPLIED); /* that it can be found */
    EXPECT(fd, "");
    waiters_turn(&fixture->server.op);
    EXPECT(fd, "+OK\r\n");
    say_answered(fd, "SET k v\r\n");
    EXPECT(fd, "+OK\r\n");
    const struct fake_key *key = fixture->node->keys;
    while (!key->used)
        key++;
    cr_assert_eq(key->bucket, NODE_BUCKETS_NUMBERED);
    close(fd);
}

Test(routing, a_command_that_is_sent_on_is_about_the_bucket_that_was_selected)
{
    int fd = dial();
    struct node *node = fixture->node;
    memcpy(node->bucket, "own", 4);
    node->bucket_settings.mode = BUCKET_DIRECTORY;
    ASK(fd, "SELECT own\r\n", "+OK\r\n");
    node->alone = false;
    node->serves[node_range_of(node, 0, bytes_of_text("k"))] = false;
    say(fd, "SET k v\r\n");
    cr_assert_eq(node->request_count, 1);
    node->generation++; /* another bucket has its number now */
    fake_node_reply(node, bytes_of("", 0)); /* the key is not new */
    cr_assert_eq(node->request_count, 1);
    cr_assert_eq(node->requests[0]->generations_old, 1);
    close(fd);
}

static bool execute_flushall(uint32_t generation)
{
    struct buffer body = {0}, reply = {0};
    forward_put_head(&body, FORWARD_CLEAR);
    codec_put_u16(&body, 0xffff);
    struct node_execution execution = {
        .range = 1, .generation = generation, .body = buffer_view(&body), .reply = &reply};
    bool done = op_execute(&fixture->server.op, &execution);
    buffer_deinit(&body);
    buffer_deinit(&reply);
    return done;
}

Test(routing, who_has_not_heard_of_all_buckets_does_not_say_that_they_are_empty)
{
    cr_assert_not(execute_flushall(1));
    fixture->node->generation = 1;
    cr_assert(execute_flushall(1));
}

/* Another door than that of connections, which ends its clients when it comes to it. */

static int other_answers, other_ends;

static void on_other_answered(struct op_client *client, size_t before, ticket_t ticket)
{
    (void)client, (void)before, (void)ticket;
    other_answers++;
}

static void on_other_end(struct op_client *client)
{
    (void)client;
    other_ends++;
}

Test(routing, without_memory_for_a_command_nothing_more_is_sent_or_answered)
{
    static const struct op_door door = {
        .answered = on_other_answered, .resume = on_other_end, .give_up = on_other_end};
    struct buffer out = {0};
    struct op_client client = {.host = &fixture->server.op,
        .door = &door,
        .out = &out,
        .dialect = 2,
        .address = "",
        .name = "",
        .known = true};
    /* no memory has room for the second one's value */
    struct bytes argv[] = {bytes_of_text("SET"), bytes_of_text("k"), bytes_of_text("v")};
    fake_node_leads_nothing(fixture->node);
    cr_assert(op_submit(&client, 3, argv, 5));
    op_client_flush(&client);
    argv[2].size = SIZE_MAX / 2;
    cr_assert(op_submit(&client, 3, argv, 5));
    cr_assert_eq(other_ends, 1);
    op_client_flush(&client);
    answer(NODE_REPLIED);
    cr_assert_eq(fixture->node->request_count, 0, "half a command was sent");
    cr_assert_eq(other_answers, 0);
    op_client_close(&client);
    buffer_deinit(&out);
}

/* Anything */

static struct prng chance;

static bool go_on(void)
{
    struct op_host *host = &fixture->server.op;
    bool waits = fake_node_go_on(fixture->node, host, &chance);
    LIST_EACH (&host->waiters, struct waiter, of_host, waiter) {
        waits = waits || list_is_linked(&waiter->asleep);
    }
    waiters_turn(host);
    sessions_on_tickets(&fixture->server);
    turn();
    return waits;
}

static const char *any_of(const char *const *texts, size_t count)
{
    return texts[prng_below(&chance, count)];
}

/* Appends commands; returns how many replies they have. */
static int add_commands(char *text, size_t size)
{
    static const char *const commands[] = {"SET a 1", "SET a x", "GET a", "GET b", "INCR a",
        "INCR b", "MSET a 1 b 2 c 3 d 4", "MGET a b c d e", "DEL a b c", "EXISTS a b c",
        "MSETNX a 1 b 2", "RENAME a b", "DURAMEN.ONCE me 1 INCR a", "NOPE", "GET", "EXPIRE a 100",
        "WATCH a", "WATCH {a}1 a", "UNWATCH", "DBSIZE", "KEYS *", "SCAN 0", "RANDOMKEY", "FLUSHALL",
        "SELECT own", "SELECT 0", "READONLY", "READWRITE", "PING", "EXEC", "DISCARD"};
    enum { COMMANDS = sizeof commands / sizeof *commands, QUEUED = 16 }; /* those may be in MULTI */
    int replies = 1;
    size_t used = strlen(text);
    if (prng_below(&chance, 8) == 0) {
        snprintf(
            text + used, size - used, "CLIENT REPLY SKIP\r\n%s\r\n", any_of(commands, COMMANDS));
        return 0;
    }
    if (prng_below(&chance, 8) > 0) {
        snprintf(text + used, size - used, "%s\r\n", any_of(commands, COMMANDS));
        return 1;
    }
    used += (size_t)snprintf(text + used, size - used, "MULTI\r\n");
    for (uint64_t count = prng_below(&chance, 4); count > 0; count--, replies++)
        used += (size_t)snprintf(text + used, size - used, "%s\r\n", any_of(commands, QUEUED));
    snprintf(text + used, size - used, "EXEC\r\n");
    return replies + 1;
}

/* Takes a whole reply off the front. */
static bool skip_reply(struct bytes *rest)
{
    struct answer_piece piece;
    if (!reply_take(rest, &piece)) return false;
    for (int64_t i = 0; piece.type == ANSWER_ARRAY && i < piece.number; i++) {
        if (!skip_reply(rest)) return false;
    }
    return true;
}

/* Sends commands with a mark behind each, some at a time, and checks what comes back. */
static void converse(int round)
{
    enum { COMMANDS = 12 };
    char text[8192] = "";
    int replies[COMMANDS], fd = dial();
    size_t sent = 0;
    for (int i = 0; i < COMMANDS; i++) {
        replies[i] = add_commands(text, sizeof text);
        size_t used = strlen(text);
        snprintf(text + used, sizeof text - used, "ECHO mark%d\r\n", i);
        if (i + 1 < COMMANDS && prng_below(&chance, 3) > 0) continue;
        say(fd, text + sent);
        sent = strlen(text);
        for (uint64_t steps = prng_below(&chance, 4); steps > 0; steps--)
            (void)go_on();
    }
    while (go_on())
        ;
    struct bytes rest = bytes_of_text(heard(fd));
    for (int i = 0; i < COMMANDS; i++) {
        char mark[32];
        snprintf(mark, sizeof mark, "$%d\r\nmark%d\r\n", i < 10 ? 5 : 6, i);
        while (replies[i]-- > 0)
            cr_assert(skip_reply(&rest), "round %d, command %d of:\n%s", round, i, text);
        cr_assert(bytes_have_prefix(rest, bytes_of_text(mark)),
            "round %d, command %d of:\n%s\n%.*s", round, i, text, (int)rest.size,
            (const char *)rest.at);
        (void)skip_reply(&rest);
    }
    cr_assert_eq(rest.size, 0, "round %d: more than there was to answer", round);
    close(fd);
}

/* Whoever leads the ranges, and whatever becomes of requests and tickets. */
Test(routing, every_command_has_one_reply_in_its_place, .timeout = 600)
{
    struct node *node = fixture->node;
    prng_init(&chance, 1);
    for (int round = 0; round < 300; round++) {
        node->alone = false;
        node->hold_tickets = prng_below(&chance, 2) == 0;
        node->admits = prng_below(&chance, 4) == 0 ? ERR_AGAIN : OK;
        for (int range = 0; range <= FAKE_RANGES; range++)
            node->serves[range] = node->has[range] = prng_below(&chance, 2) == 0;
        converse(round);
        for (int i = 0; i < 5; i++)
            turn();
        node->next_ticket = 1;
    }
}
