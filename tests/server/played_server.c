#define _GNU_SOURCE
#include "tests/server/played_server.h"

#include <stdlib.h>
#include <sys/socket.h>

#include "server/redis/batch.h"

struct fixture *fixture;

static void on_turn_begin(void *ctx)
{
    struct server *server = ctx;
    server->op.turn++;
    server->now_ns += 1000000;
}

static bool on_turn_end(void *ctx)
{
    struct server *server = ctx;
    batch_run(server);
    if (fixture->ends_turns) sessions_turn_end(server);
    loop_stop(server->loop);
    return false;
}

static void on_wake(void *ctx)
{
    sessions_retry(ctx);
}

static uint64_t still_ns(void *ctx)
{
    (void)ctx;
    return fixture->server.now_ns;
}

void start(void)
{
    fixture = calloc(1, sizeof *fixture);
    struct server *server = &fixture->server;
    fixture->ends_turns = true;
    fixture->node = server->node = fake_node_new();
    server->config = (struct server_config){.connections_max = 16,
        .output_limit = 1 << 20,
        .client_memory = 64 << 20,
        .slowlog_us = UINT64_MAX,
        .deadline_ms = 100};
    server->io = (struct io){.clock = clock_real(), .seed = 1};
    server->io.clock.monotonic_ns = still_ns;
    server->now_ns = 1000000000;
    server->limits[1] = (struct resp_limits){.arguments_max = RESP_ARGUMENTS_MAX,
        .bulk_max = VALUE_SIZE_MAX,
        .inline_max = RESP_INLINE_MAX,
        .command_max = 64 << 20};
    struct loop_config loop_config = {.ctx = server,
        .on_turn_begin = on_turn_begin,
        .on_turn_end = on_turn_end,
        .on_wake = on_wake};
    cr_assert_eq(loop_open(&loop_config, &server->loop), OK);
    operations_open(server);
}

void turn(void)
{
    loop_wake(fixture->server.loop);
    loop_run(fixture->server.loop);
}

void finish(void)
{
    struct server *server = &fixture->server;
    sessions_close_all(server);
    while (server->sessions.count > 0)
        turn();
    cr_assert_eq(fixture->node->request_count, 0, "a closed session's request goes on");
    cr_assert_eq(server->pool.client_bytes, 0);
    loop_close(server->loop);
    op_close(&server->op);
    fake_node_free(fixture->node);
    free(fixture);
}

int dial(void)
{
    int pair[2];
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, pair), 0);
    session_take(&fixture->server, pair[0], NULL);
    return pair[1];
}

void say(int fd, const char *text)
{
    size_t size = strlen(text);
    cr_assert_eq(send(fd, text, size, MSG_NOSIGNAL), (ssize_t)size);
    for (int i = 0; i < 3; i++)
        turn();
}

const char *heard(int fd)
{
    static char text[1 << 16];
    size_t size = 0;
    for (int i = 0; i < 3; i++) {
        turn();
        ssize_t got = recv(fd, text + size, sizeof text - 1 - size, MSG_DONTWAIT);
        if (got > 0) size += (size_t)got;
    }
    text[size] = '\0';
    return text;
}

void answer(enum node_outcome outcome)
{
    cr_assert_gt(fixture->node->request_count, 0, "nobody was asked");
    fake_node_answer(fixture->node, &fixture->server.op, outcome);
    turn();
}

void decide(ticket_t ticket, enum ticket_state state)
{
    fixture->node->tickets[ticket] = state;
    op_tickets(&fixture->server.op);
    sessions_on_tickets(&fixture->server);
    turn();
}
