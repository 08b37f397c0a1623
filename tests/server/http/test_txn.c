#define _GNU_SOURCE
#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/prng.h"
#include "exec/dispatch/bucket_request.h"
#include "server/http/http.h"
#include "server/redis/command.h"
#include "tests/server/fake_node.h"

/* POST /txn through the whole of the HTTP server, on a node that a test controls: other nodes answer, tickets are done
 * and room is there when the test says so. */

static struct fixture {
    struct server server;
    struct node *node;
    struct sockaddr_in address;
    uint64_t now_ns;
} * fixture;

static uint64_t still_ns(void *ctx)
{
    (void)ctx;
    return fixture->now_ns;
}

static void on_turn_begin(void *ctx)
{
    struct server *server = ctx;
    server->op.turn++;
    server->now_ns = fixture->now_ns += 1000;
}

static bool on_turn_end(void *ctx)
{
    struct server *server = ctx;
    waiters_turn(&server->op);
    server_run_waiters(server);
    http_turn(server);
    sessions_turn_end(server);
    loop_stop(server->loop);
    return false;
}

static void start(void)
{
    socklen_t size = sizeof fixture->address;
    fixture = calloc(1, sizeof *fixture);
    struct server *server = &fixture->server;
    fixture->now_ns = 1000000000;
    fixture->node = server->node = fake_node_new();
    server->config = (struct server_config){.connections_max = 16,
        .output_limit = 64 << 20,
        .client_memory = 64 << 20,
        .slowlog_us = UINT64_MAX,
        .deadline_ms = 100};
    server->http_connections_max = 16;
    server->io = (struct io){.clock = clock_real(), .seed = 1};
    server->io.clock.monotonic_ns = still_ns;
    struct loop_config loop_config = {
        .ctx = server, .on_turn_begin = on_turn_begin, .on_turn_end = on_turn_end};
    cr_assert_eq(loop_open(&loop_config, &server->loop), OK);
    operations_open(server);
    server->http_fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    fixture->address =
        (struct sockaddr_in){.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    cr_assert_eq(bind(server->http_fd, (struct sockaddr *)&fixture->address, size), 0);
    cr_assert_eq(listen(server->http_fd, 16), 0);
    cr_assert_eq(getsockname(server->http_fd, (struct sockaddr *)&fixture->address, &size), 0);
    cr_assert_eq(http_open(server, server->http_fd), OK);
}

static void turn(void)
{
    loop_wake(fixture->server.loop);
    loop_run(fixture->server.loop);
}

static void turns(int count)
{
    while (count-- > 0)
        turn();
}

static void finish(void)
{
    struct server *server = &fixture->server;
    turns(20);
    cr_assert_eq(fixture->node->request_count, 0, "nobody waits for it any more");
    cr_assert_eq(server->waiters.count, 0);
    cr_assert_eq(server->pool.client_bytes, 0, "%llu bytes are counted for nobody",
        (unsigned long long)server->pool.client_bytes);
    http_close(server);
    close(server->http_fd);
    loop_close(server->loop);
    op_close(&server->op);
    fake_node_free(fixture->node);
    free(fixture);
}

TestSuite(http_txn, .init = start, .fini = finish, .timeout = 600);

/* Sends a request, which may be long, and lets it be read. */
static int post_with(const char *fields, const char *path, const char *body)
{
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    size_t size = strlen(body);
    char *text = malloc(size + 512);
    int head = snprintf(text, 512,
        "POST %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: %zu\r\n%s\r\n",
        path, size, fields);
    cr_assert_eq(connect(fd, (struct sockaddr *)&fixture->address, sizeof fixture->address), 0);
    memcpy(text + head, body, size);
    size += (size_t)head;
    for (const char *at = text; size > 0; turn()) {
        ssize_t sent = send(fd, at, size, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (sent <= 0) continue;
        at += sent;
        size -= (size_t)sent;
    }
    free(text);
    turns(10);
    return fd;
}

static int post(const char *body)
{
    return post_with("", "/txn", body);
}

/* The status, and the body: "503 {...}"; empty: there is no answer yet. */
static const char *heard(int fd)
{
    static char text[4 << 20], answer[4 << 20];
    size_t size = 0;
    for (int quiet = 0; quiet < 10; turn()) {
        ssize_t got = recv(fd, text + size, sizeof text - 1 - size, MSG_DONTWAIT);
        const struct op_host *host = &fixture->server.op;
        bool slices = host->waiters.count > 0 && host->timers.due_ns == 0; /* are being taken */
        quiet = got > 0 || slices ? 0 : quiet + 1;
        if (got > 0) size += (size_t)got;
    }
    text[size] = '\0';
    const char *body = strstr(text, "\r\n\r\n");
    if (body == NULL) return "";
    memcpy(answer, text + 9, 4);
    strcpy(answer + 4, body + 4);
    return answer;
}

static void expect(int fd, const char *wanted)
{
    const char *answer = heard(fd);
    cr_assert(
        strncmp(answer, wanted, strlen(wanted)) == 0, "wanted %s\ngot    %.300s", wanted, answer);
    close(fd);
    turns(5);
}

#define ASK(body, wanted) expect(post(body), wanted)

/* The oldest request to another node is answered there, or comes to this. */
static void answer(enum node_outcome outcome)
{
    cr_assert_gt(fixture->node->request_count, 0, "nobody was asked");
    fake_node_answer(fixture->node, &fixture->server.op, outcome);
    turns(5);
}

static void decide(enum ticket_state state)
{
    fixture->node->tickets[fixture->node->next_ticket - 1] = state;
    turns(5);
}

#define COMPARED                                                                                   \
    "{\"compare\":[{\"key\":\"{a}1\",\"version\":0},{\"key\":\"{a}2\",\"version\":0}],"            \
    "\"then\":[[\"SET\",\"{a}1\",1],[\"INCR\",\"{a}1\"]],\"else\":[[\"GET\",\"{a}1\"]]}"

Test(http_txn, every_kind_of_answer_is_json)
{
    ASK("{\"then\":[[\"SET\",\"k\",\"a\\\"\\\\\\n\\u0000\\u00e4\"],[\"GET\",\"k\"],[\"GET\",\"x\"],"
        "[\"STRLEN\",\"k\"],[\"MGET\",\"k\",\"x\"],[\"INCR\",\"k\"],[\"TYPE\",\"k\"]]}",
        "200 {\"succeeded\":true,\"answers\":[\"OK\",\"a\\\"\\\\\\u000a\\u0000\xc3\xa4\",null,7,"
        "[\"a\\\"\\\\\\u000a\\u0000\xc3\xa4\",null],"
        "{\"error\":\"ERR value is not an integer or out of range\"},\"string\"]}\n");
    ASK("{\"then\":[[\"SET\",\"n\",-9223372036854775807],[\"DECR\",\"n\"],[\"GET\",\"n\"]]}",
        "200 {\"succeeded\":true,\"answers\":[\"OK\",-9223372036854775808,"
        "\"-9223372036854775808\"]}\n");
    ASK("{\"then\":[[\"EXPIRE\",\"k\",1,{\"base64\":\"/w==\"}]]}",
        "400 {\"error\":{\"code\":\"bad_command\",\"message\":\"Unsupported option "
        "\xef\xbf\xbd\"}}\n");
}

Test(http_txn, a_transaction_is_run_where_its_keys_are_led)
{
    fake_node_leads_nothing(fixture->node);
    int fd = post(COMPARED);
    answer(NODE_REPLIED); /* WATCH */
    answer(NODE_REPLIED); /* EXEC */
    expect(fd, "200 {\"succeeded\":true,\"answers\":[\"OK\",2]}\n");
    fd = post(COMPARED);
    answer(NODE_REPLIED);
    answer(NODE_REPLIED);
    expect(fd, "200 {\"succeeded\":false,\"answers\":[\"2\"]}\n");
    cr_assert_eq(fixture->node->writes, 1);
    fd = post("{\"then\":[[\"MSET\",\"a\",1,\"b\",2,\"c\",3]]}");
    cr_assert_gt(fixture->node->request_count, 1);
    while (fixture->node->request_count > 0)
        answer(NODE_REPLIED);
    expect(fd, "200 {\"succeeded\":true,\"answers\":[\"OK\"]}\n");
    fd = post("{\"then\":[[\"SCAN\",0,\"MATCH\",\"none\"]]}");
    while (fixture->node->request_count > 0)
        answer(NODE_REPLIED);
    expect(fd, "200 {\"succeeded\":true,\"answers\":[[\"0\",[]]]}\n");
    fd = post("{\"then\":[[\"SET\",\"a\",1],[\"SET\",\"b\",2]]}");
    answer(NODE_REPLIED); /* the bucket is not together */
    expect(fd, "409 {\"error\":{\"code\":\"several_ranges\"");
}

Test(http_txn, what_is_not_known_is_504_and_what_did_not_happen_503)
{
    const char *unavailable = "503 {\"error\":{\"code\":\"unavailable\"";
    const char *unknown = "504 {\"error\":{\"code\":\"unknown\"";
    const enum node_outcome outcomes[] = {NODE_UNAVAILABLE, NODE_UNKNOWN};
    fake_node_leads_nothing(fixture->node);
    for (int i = 0; i < 2; i++) {
        int fd = post(COMPARED);
        answer(outcomes[i]);
        expect(fd, unavailable); /* only WATCH was sent */
        fd = post(COMPARED);
        answer(NODE_REPLIED);
        answer(outcomes[i]);
        expect(fd, i == 0 ? unavailable : unknown);
        fd = post("{\"then\":[[\"INCR\",\"k\"]]}");
        answer(outcomes[i]);
        expect(fd, i == 0 ? unavailable : unknown);
    }
    int fd = post("{\"then\":[[\"GET\",\"k\"]]}");
    answer(NODE_UNKNOWN);
    answer(NODE_UNAVAILABLE);
    expect(fd, unavailable);
    fd = post_with("", "/buckets/other/txn", COMPARED);
    answer(NODE_REPLIED);
    expect(fd, "404 {\"error\":{\"code\":\"bucket_not_found\"");
}

Test(http_txn, a_bucket_may_have_the_number_of_a_dropped_one)
{
    snprintf(fixture->node->bucket, sizeof fixture->node->bucket, "other");
    fixture->node->generation = 1;
    int fd = post_with("", "/buckets/other/txn", COMPARED);
    expect(fd, "200 {\"succeeded\":true,\"answers\":[\"OK\",2]}\n");
}

Test(http_txn, an_answer_waits_for_its_ticket)
{
    const enum ticket_state states[] = {TICKET_REFUSED, TICKET_UNKNOWN};
    fixture->node->alone = false;
    fixture->node->hold_tickets = true;
    for (int i = 0; i < 2; i++) {
        int fd = post(COMPARED);
        decide(states[i]);
        expect(fd, "503 {\"error\":{\"code\":\"unavailable\"");
        fd = post(COMPARED);
        decide(TICKET_DONE);
        decide(states[i]);
        expect(fd, i == 0 ? "503 {" : "504 {");
        fixture->node->keys[0].used = false;
    }
    int fd = post(COMPARED);
    decide(TICKET_DONE);
    cr_assert_str_eq(heard(fd), "");
    decide(TICKET_DONE);
    expect(fd, "200 {\"succeeded\":true,\"answers\":[\"OK\",2]}\n");
}

/* The client is gone, and does not only send no more. */
static void hang_up(int fd)
{
    struct linger at_once = {.l_onoff = 1};
    (void)setsockopt(fd, SOL_SOCKET, SO_LINGER, &at_once, sizeof at_once);
    close(fd);
    turns(20);
}

/* So far has a transaction come when its client goes. */
static void leave(int fd)
{
    cr_assert_str_eq(heard(fd), "");
    hang_up(fd);
    cr_assert_eq(fixture->node->request_count, 0);
    cr_assert_eq(fixture->server.waiters.count, 0);
    cr_assert_eq(fixture->server.pool.client_bytes, 0);
}

Test(http_txn, a_client_may_leave_at_every_step)
{
    struct node *node = fixture->node;
    node->admits = ERR_AGAIN;
    leave(post(COMPARED));
    node->admits = OK;
    node->alone = false;
    node->hold_tickets = true;
    leave(post(COMPARED));
    int fd = post(COMPARED);
    decide(TICKET_DONE);
    leave(fd);
    node->hold_tickets = false;
    fake_node_leads_nothing(fixture->node);
    leave(post_with("", "/buckets/other/txn", COMPARED));
    leave(post(COMPARED));
    leave(post("{\"then\":[[\"MSET\",\"a\",1,\"b\",2,\"c\",3]]}"));
    leave(post("{\"then\":[[\"FLUSHALL\"]]}"));
    fd = post(COMPARED);
    answer(NODE_REPLIED);
    leave(fd);
}

Test(http_txn, no_room_is_waited_for_and_a_full_log_is_507)
{
    const char *bodies[] = {COMPARED, "{\"then\":[[\"SET\",\"k\",1]]}"};
    struct node *node = fixture->node;
    for (int i = 0; i < 2; i++) {
        node->admits = ERR_FULL;
        ASK(bodies[i], "507 {\"error\":{\"code\":\"full\"");
        node->admits = ERR_AGAIN;
        int fd = post(bodies[i]);
        cr_assert_str_eq(heard(fd), "");
        fixture->now_ns += 29000000000;
        cr_assert_str_eq(heard(fd), "");
        fixture->now_ns += 1100000000;
        expect(fd, "503 {\"error\":{\"code\":\"overloaded\"");
        cr_assert_eq(node->writes, (uint32_t)i);
        fd = post(bodies[i]);
        node->admits = OK;
        expect(fd, "200 {");
        cr_assert_eq(node->writes, (uint32_t)i + 1);
    }
    node->reads = ERR_CORRUPT;
    ASK("{\"then\":[[\"GET\",\"k\"]]}", "500 {\"error\":{\"code\":\"corrupt\"");
}

static void store(const char *key, size_t size)
{
    node_txn_begin(fixture->node);
    memset(node_put(fixture->node, 0, bytes_of_text(key), size, 0), 'x', size);
    (void)node_txn_commit(fixture->node);
}

/* The same budget refuses it to who only reads. */
Test(http_txn, what_was_changed_is_told_whatever_memory_that_takes)
{
    fixture->server.config.client_memory = 1 << 20;
    clients_share_memory(&fixture->server);
    store("k", 600000);
    ASK("{\"then\":[[\"GET\",\"k\"]]}", "503 {\"error\":{\"code\":\"busy\"");
    ASK("{\"then\":[[\"GETDEL\",\"k\"]]}", "200 {\"succeeded\":true,\"answers\":[\"xxxx");
}

/* The response is more than the kernel takes at once. */
Test(http_txn, a_response_on_its_way_is_delivered_before_the_end)
{
    enum { SIZE = 12 << 20 };
    static char got[1 << 20];
    size_t size = 0;
    store("k", SIZE);
    int fd = post("{\"then\":[[\"GET\",\"k\"]]}");
    http_stop(&fixture->server);
    cr_assert(http_busy(&fixture->server), "the server would end now");
    for (ssize_t count = -1; count != 0; turn()) {
        count = recv(fd, got, sizeof got, MSG_DONTWAIT);
        if (count > 0) size += (size_t)count;
    }
    cr_assert_gt(size, SIZE);
    cr_assert_not(http_busy(&fixture->server));
    close(fd);
}

static void add(struct buffer *body, const char *text)
{
    cr_assert_eq(buffer_append(body, text, strlen(text)), OK);
}

/* Ends the body and sends it. */
static int post_long(struct buffer *body, const char *end)
{
    add(body, end);
    cr_assert_eq(buffer_append(body, "", 1), OK);
    int fd = post((const char *)body->at);
    buffer_deinit(body);
    return fd;
}

static int post_many_arguments(int count)
{
    struct buffer body = {0};
    add(&body, "{\"then\":[[\"EXISTS\"");
    while (count-- > 0)
        add(&body, ",\"k\"");
    return post_long(&body, "]]}");
}

Test(http_txn, what_a_body_takes_in_memory_is_counted)
{
    enum { COUNT = 20000 };
    fake_node_leads_nothing(fixture->node);
    int fd = post_many_arguments(COUNT);
    cr_assert_gt(fixture->server.pool.client_bytes, COUNT * 100);
    answer(NODE_REPLIED);
    expect(fd, "200 {\"succeeded\":true,\"answers\":[0]}\n");
    fixture->server.config.client_memory = 1 << 20;
    clients_share_memory(&fixture->server);
    expect(post_many_arguments(COUNT), "503 {\"error\":{\"code\":\"busy\"");
}

Test(http_txn, commas_in_texts_are_no_arguments)
{
    struct buffer body = {0};
    add(&body, "{\"then\":[[\"STRLEN\",\"k\"],[\"SET\",\"k\",\"\\\"");
    for (int i = 0; i < 100000; i++)
        add(&body, ",");
    expect(post_long(&body, "\"],[\"STRLEN\",\"k\"]]}"),
        "200 {\"succeeded\":true,\"answers\":[0,\"OK\",100001]}\n");
}

Test(http_txn, many_comparisons_are_one_look_at_each_key)
{
    struct buffer body = {0};
    store("5", 1);
    add(&body, "{\"compare\":[");
    for (int i = 0; i < 20000; i++) {
        char text[64];
        snprintf(text, sizeof text, "%s{\"key\":%d,\"version\":%d}", i == 0 ? "" : ",", i, i == 5);
        add(&body, text);
    }
    expect(post_long(&body, "],\"then\":[[\"GET\",5]]}"),
        "200 {\"succeeded\":true,\"answers\":[\"x\"]}\n");
    ASK("{\"compare\":[{\"key\":1,\"version\":0},{\"key\":2,\"version\":0},{\"key\":\"1\","
        "\"version\":0}],"
        "\"then\":[]}",
        "400 {\"error\":{\"code\":\"bad_txn\",\"message\":\"\\\"compare\\\" has a key twice\"}}\n");
}

Test(http_txn, what_is_not_heeded_is_refused)
{
    expect(
        post_with("", "/txn?ttl_ms=5", "{\"then\":[]}"), "400 {\"error\":{\"code\":\"bad_query\"");
    expect(post_with("Duramen-Client: me\r\nDuramen-Sequence: 1\r\n", "/txn", "{\"then\":[]}"),
        "400 {\"error\":{\"code\":\"bad_sequence\"");
    expect(post_with("If-None-Match: *\r\n", "/txn", "{\"then\":[]}"),
        "400 {\"error\":{\"code\":\"bad_condition\"");
}

/* ---- anything ---- */

static struct prng chance;

static uint64_t below(uint64_t most)
{
    return prng_below(&chance, most);
}

/* A command about keys with arguments that may suit it. */
static void add_command(struct buffer *body)
{
    static const char *const words[] = {"\"a\"", "\"{a}1\"", "\"{a}2\"", "\"b\"", "5", "0", "-1",
        "\"x\"", "\"\"", "\"*\"", "\"match\"", "\"ex\"", "\"nx\"", "\"get\"", "\"incr\"",
        "{\"base64\":\"/w==\"}"};
    uint32_t count;
    const struct command *table = command_table(&count), *command = NULL;
    /* the fake node cannot walk over all of its ranges at once, nor wait for the leases of functions */
    uint32_t unwanted = fixture->node->alone ? COMMAND_KEYSPACE : 0;
    while (command == NULL || !command_is_of_keys(command) || command->run == NULL ||
        (command->flags & unwanted) != 0 || strncmp(command->name, "function|", 9) == 0)
        command = &table[below(count)];
    char name[64];
    snprintf(name, sizeof name, "[\"%s\"", command->name);
    char *bar = strchr(name, '|');
    if (bar != NULL) memmove(bar + 3, bar + 1, strlen(bar)), memcpy(bar, "\",\"", 3);
    add(body, name);
    int argc = (command->arity < 0 ? -command->arity : command->arity) - (bar != NULL);
    if (command->arity < 0) argc += (int)below(3);
    while (--argc > 0) {
        add(body, ",");
        add(body, words[below(sizeof words / sizeof *words)]);
    }
    add(body, "]");
}

static void add_list(struct buffer *body, const char *name)
{
    add(body, name);
    for (uint64_t i = 0, count = below(4); i < count; i++) {
        if (i > 0) add(body, ",");
        add_command(body);
    }
    add(body, "]");
}

static int post_anything(void)
{
    struct buffer body = {0};
    add_list(&body, "{\"then\":[");
    if (below(2) == 0) add_list(&body, ",\"else\":[");
    if (below(2) == 0)
        add(&body,
            ",\"compare\":[{\"key\":\"{a}1\",\"version\":0},{\"key\":\"{a}2\",\"version\":0}]");
    /* now and then a byte is another one */
    if (below(8) == 0) body.at[below(body.size)] = (uint8_t)(1 + below(255));
    return post_long(&body, "}");
}

static bool go_on(void)
{
    bool waits = fake_node_go_on(fixture->node, &fixture->server.op, &chance);
    turns(5);
    return waits;
}

Test(http_txn, whatever_is_asked_and_becomes_of_it_there_is_one_answer)
{
    static const enum err admissions[] = {OK, OK, OK, ERR_AGAIN, ERR_FULL};
    struct node *node = fixture->node;
    prng_init(&chance, 1);
    for (int round = 0; round < 400; round++) {
        node->alone = below(3) == 0;
        node->hold_tickets = below(2) == 0;
        node->admits = admissions[below(5)];
        for (int range = 0; range <= FAKE_RANGES; range++)
            node->serves[range] = node->alone || below(2) == 0;
        int fd = post_anything();
        for (int steps = (int)below(60); steps > 0 && go_on();)
            steps--;
        if (below(4) > 0) {
            /* who waits for a script asks again after a while */
            for (int pauses = 0; pauses < 4; pauses++) {
                while (go_on())
                    ;
                fixture->now_ns += pauses < 3 ? 600000000 : 0;
            }
            const char *text = heard(fd);
            int status = atoi(text);
            cr_assert(status >= 200 && status <= 507, "round %d: %d", round, status);
            json_t *json = json_loads(text + 4, JSON_ALLOW_NUL, NULL);
            cr_assert_not_null(json, "round %d: %s", round, text);
            json_decref(json);
        }
        hang_up(fd);
        cr_assert_eq(node->request_count, 0, "round %d", round);
        cr_assert_eq(fixture->server.pool.client_bytes, 0, "round %d", round);
        for (ticket_t ticket = 1; ticket < node->next_ticket; ticket++)
            node->tickets[ticket] = TICKET_DONE;
        node->next_ticket = 1;
    }
}
