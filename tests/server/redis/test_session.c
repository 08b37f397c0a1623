#define _GNU_SOURCE
#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <errno.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "exec/dispatch/execute.h"
#include "exec/dispatch/forward.h"
#include "server/observe/slowlog.h"
#include "server/observe/verdict.h"
#include "server/redis/batch.h"
#include "server/redis/command.h"
#include "server/redis/session_internal.h"
#include "tests/temp_folder.h"

/* Sessions and dispatcher over a real node, whose log writes stop at a gate: a test decides when what
 * was proposed becomes durable, and looks at what clients have seen before and after. */

static struct fixture {
    char folder[64];
    struct disk real;
    struct disk_op *held; /* submitted, not yet let through */
    bool gate_shut;
    struct clock real_clock;
    uint64_t skipped_ns; /* the fake clock is ahead by this */
    uint64_t stopped_ns; /* or stands here, if not 0 */
    uint64_t step_ns; /* and by this more with each look at it */
    struct server server;
    bool stop_at_turn_end;
} * fixture;

static void gate_submit(void *ctx, struct disk_op *op)
{
    (void)ctx;
    if (!fixture->gate_shut) {
        fixture->real.submit(fixture->real.ctx, op);
        return;
    }
    op->next = fixture->held;
    fixture->held = op;
}

static enum err gate_write_durable(
    void *ctx, disk_file file, uint64_t offset, const void *at, size_t size)
{
    (void)ctx;
    bool witness =
        memcmp(at, "DWWT", 4) == 0; /* it is no part of the log, and nobody waits for it */
    cr_assert(
        witness || !fixture->gate_shut, "the log was written inline though clients take turns");
    return fixture->real.write_durable(fixture->real.ctx, file, offset, at, size);
}

static uint64_t fake_monotonic_ns(void *ctx)
{
    (void)ctx;
    if (fixture->stopped_ns != 0) return fixture->stopped_ns;
    fixture->skipped_ns += fixture->step_ns;
    return fixture->real_clock.monotonic_ns(fixture->real_clock.ctx) + fixture->skipped_ns;
}

static void on_tickets(void *ctx)
{
    sessions_on_tickets(ctx);
}

static lsn_t last_record(void)
{
    struct wal_stats stats;
    wal_stats(engine_wal(node_engine(fixture->server.node)), &stats);
    return stats.last;
}

static void wake(void *ctx)
{
    loop_wake(((struct server *)ctx)->loop);
}

static void on_turn_begin(void *ctx)
{
    struct server *server = ctx;
    server->op.turn++;
    server->now_ns = fake_monotonic_ns(NULL);
    node_turn_begin(server->node);
}

static void on_wake(void *ctx)
{
    struct server *server = ctx;
    cr_assert_eq(node_poll(server->node), OK);
    op_turn(&server->op);
    auth_poll(server);
    sessions_retry(server);
}

static bool on_turn_end(void *ctx)
{
    struct server *server = ctx;
    batch_run(server);
    node_turn_end(server->node, false);
    sessions_turn_end(server);
    loop_stop(server->loop);
    return false;
}

static bool execute(void *ctx, struct node_execution *execution)
{
    struct server *server = ctx;
    return op_execute(&server->op, execution);
}

static void start_as(const struct release *release)
{
    fixture = calloc(1, sizeof *fixture);
    cr_assert(temp_folder(fixture->folder, sizeof fixture->folder, "session"));
    char wal[80], db[80];
    snprintf(wal, sizeof wal, "%s/wal", fixture->folder);
    snprintf(db, sizeof db, "%s/db", fixture->folder);
    cr_assert_eq(disk_posix_open(wal, LOG_IO_POSIX, &fixture->real), OK);

    struct server *server = &fixture->server;
    server->config = (struct server_config){.data = fixture->folder,
        .connections_max = 4,
        .output_limit = 256 << 10,
        .client_memory = 8 << 20,
        .slowlog_us = UINT64_MAX};
    server->io = (struct io){.clock = clock_real(), .disk = fixture->real, .seed = 1};
    fixture->real_clock = server->io.clock;
    server->io.clock.monotonic_ns = fake_monotonic_ns;
    server->io.disk.submit = gate_submit;
    server->io.disk.write_durable = gate_write_durable;
    server->limits[1] = (struct resp_limits){.arguments_max = RESP_ARGUMENTS_MAX,
        .bulk_max = VALUE_SIZE_MAX,
        .inline_max = RESP_INLINE_MAX,
        .command_max = 64 << 20};
    struct loop_config loop_config = {.ctx = server,
        .on_turn_begin = on_turn_begin,
        .on_turn_end = on_turn_end,
        .on_wake = on_wake};
    cr_assert_eq(loop_open(&loop_config, &server->loop), OK);
    fixture->real.set_wake(fixture->real.ctx, wake, server);
    struct node_config config = {.io = &server->io,
        .kv = &kv_lmdb,
        .kv_folder = db,
        .release = release,
        .ranges = 4,
        .memory = 64 << 20,
        .slot_size = 8 << 20,
        .log_bytes_max = 64 << 20,
        .map_size = 64 << 20,
        .create = true,
        .ctx = server,
        .number = 1,
        .starts = {.count = 1, .boots = {1}},
        .on_tickets = on_tickets,
        .execute = execute,
        .wake = wake};
    struct engine_report report = {0};
    enum err err = node_open(&config, &report, &server->node);
    cr_assert_eq(err, OK, "%s: %s", err_name(err), report.detail);
    operations_open(server);
    cr_assert_eq(auth_open(server), OK);
    server->now_ns = fake_monotonic_ns(NULL);
    /* a node alone leads as soon as its vote for itself is written down */
    for (int range = 0; range <= 4 || node_level(server->node) < release->highest;) {
        node_turn_begin(server->node);
        cr_assert_eq(node_poll(server->node), OK);
        node_tick(server->node);
        node_turn_end(server->node, false);
        while (range <= 4 && node_serves(server->node, (uint16_t)range))
            range++;
        usleep(200);
    }
}

static void start(void)
{
    start_as(&release_own);
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    (void)status;
    (void)type;
    (void)walk;
    return remove(path);
}

static void turn(void)
{
    loop_wake(fixture->server.loop);
    loop_run(fixture->server.loop);
}

/* From now on no write of the log ends. Those before do: else the next one would wait for them, and not here. */
static void shut_gate(void)
{
    struct wal *wal = engine_wal(node_engine(fixture->server.node));
    while (wal_in_flight(wal) || wal_waiting(wal))
        turn();
    fixture->gate_shut = true;
}

static void open_gate(void)
{
    fixture->gate_shut = false;
    while (fixture->held != NULL) {
        struct disk_op *op = fixture->held;
        fixture->held = op->next;
        fixture->real.submit(fixture->real.ctx, op);
    }
}

static void finish(void)
{
    struct server *server = &fixture->server;
    open_gate();
    sessions_close_all(server);
    while (server->sessions.count > 0)
        turn();
    auth_close(server);
    verdict_close(server);
    cr_assert_eq(server->pool.client_bytes, 0, "%llu bytes are still accounted",
        (unsigned long long)server->pool.client_bytes);
    op_close(&server->op);
    node_close(server->node, false);
    disk_posix_close(&fixture->real);
    loop_close(server->loop);
    slowlog_trim(server, 0);
    nftw(fixture->folder, remove_entry, 16, FTW_DEPTH | FTW_PHYS);
    free(fixture);
}

static int dial(void)
{
    int pair[2];
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, pair), 0);
    session_take(&fixture->server, pair[0], NULL);
    return pair[1];
}

static char *long_text(size_t size)
{
    char *text = malloc(size + 1);
    memset(text, 'x', size);
    text[size] = '\0';
    return text;
}

/* Returns what has arrived after the loop has turned a few times, as text. */
static const char *seen_by(int fd)
{
    static char text[1 << 16];
    size_t size = 0;
    for (int i = 0; i < 5; i++) {
        turn();
        ssize_t got = recv(fd, text + size, sizeof text - 1 - size, MSG_DONTWAIT);
        if (got > 0) size += (size_t)got;
    }
    text[size] = '\0';
    return text;
}

static void say(int fd, const char *text)
{
    size_t size = strlen(text);
    cr_assert_eq(send(fd, text, size, MSG_NOSIGNAL), (ssize_t)size);
}

/* Turns until `wanted` has arrived in full. */
static void expect(int fd, const char *wanted)
{
    char text[4096];
    size_t size = 0, length = strlen(wanted);
    uint64_t end = fake_monotonic_ns(NULL) + 10000000000u;
    while (size < length && fake_monotonic_ns(NULL) < end) {
        turn();
        ssize_t got = recv(fd, text + size, length - size, MSG_DONTWAIT);
        if (got == 0) break;
        if (got > 0) size += (size_t)got;
    }
    text[size] = '\0';
    cr_assert_str_eq(text, wanted);
    cr_assert_str_eq(seen_by(fd), "", "more than was expected");
}

static bool is_closed(int fd)
{
    char byte;
    for (int i = 0; i < 20; i++) {
        turn();
        ssize_t got = recv(fd, &byte, 1, MSG_DONTWAIT);
        if (got == 0 || (got < 0 && errno != EAGAIN)) return true;
    }
    return false;
}

TestSuite(session, .init = start, .fini = finish);

Test(session, a_write_is_answered_when_it_is_durable_and_not_before)
{
    int fd = dial();
    shut_gate();
    say(fd, "SET k v\r\n");
    /* it may queue behind a write of the start that was let through */
    while (fixture->held == NULL)
        turn();
    cr_assert_str_eq(seen_by(fd), "");
    open_gate();
    expect(fd, "+OK\r\n");
    close(fd);
}

Test(session, others_see_a_write_only_once_it_is_durable)
{
    int writer = dial(), reader = dial();
    say(writer, "SET k old\r\n");
    expect(writer, "+OK\r\n");
    shut_gate();
    say(writer, "SET k new\r\n");
    cr_assert_str_eq(seen_by(writer), "");
    say(reader, "GET k\r\n");
    expect(reader, "$3\r\nold\r\n");
    open_gate();
    expect(writer, "+OK\r\n");
    say(reader, "GET k\r\n");
    expect(reader, "$3\r\nnew\r\n");
    close(writer);
    close(reader);
}

Test(session, a_read_behind_a_write_of_the_same_client_sees_it_and_waits_with_it)
{
    int fd = dial();
    shut_gate();
    say(fd, "SET k v\r\nGET k\r\n");
    cr_assert_str_eq(seen_by(fd), "");
    say(fd, "STRLEN k\r\nPING\r\nINCR n\r\nINCR n\r\n");
    cr_assert_str_eq(seen_by(fd), "");
    open_gate();
    expect(fd, "+OK\r\n$1\r\nv\r\n:1\r\n+PONG\r\n:1\r\n:2\r\n");
    close(fd);
}

Test(session, a_write_without_effect_waits_for_what_it_has_seen)
{
    int first = dial(), second = dial();
    shut_gate();
    say(first, "SET k v\r\n");
    cr_assert_str_eq(seen_by(first), "");
    say(second, "SETNX k w\r\n");
    cr_assert_str_eq(seen_by(second), "");
    say(second, "PING\r\n");
    cr_assert_str_eq(seen_by(second), "");
    open_gate();
    expect(first, "+OK\r\n");
    expect(second, ":0\r\n+PONG\r\n");
    close(first);
    close(second);
}

Test(session, what_stands_before_a_held_reply_leaves_at_once)
{
    int fd = dial();
    shut_gate();
    say(fd, "PING\r\nPING a\r\nSET k v\r\nPING b\r\n");
    cr_assert_str_eq(seen_by(fd), "+PONG\r\n$1\r\na\r\n");
    open_gate();
    expect(fd, "+OK\r\n$1\r\nb\r\n");
    close(fd);
}

Test(session, a_transaction_is_one_record_and_answers_when_it_is_durable)
{
    int fd = dial();
    say(fd, "MULTI\r\nSET a 1\r\nINCR a\r\nGET a\r\n");
    expect(fd, "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
    lsn_t before = last_record();
    shut_gate();
    say(fd, "EXEC\r\n");
    cr_assert_str_eq(seen_by(fd), "");
    open_gate();
    expect(fd, "*3\r\n+OK\r\n:2\r\n$1\r\n2\r\n");
    cr_assert_eq(last_record(), before + 1);
    close(fd);
}

Test(session, the_replies_of_a_transaction_leave_together)
{
    int fd = dial();
    shut_gate();
    fixture->step_ns = 5000000; /* each command uses up a slice */
    say(fd, "PING\r\nMULTI\r\nSET k v\r\nEXEC\r\n");
    cr_assert_str_eq(seen_by(fd), "+PONG\r\n");
    fixture->step_ns = 0;
    say(fd, "PING\r\nMULTI\r\nSET k w\r\nEXEC\r\n");
    cr_assert_str_eq(seen_by(fd), "");
    /* what comes before the second one does not wait for it */
    open_gate();
    fixture->gate_shut = true;
    expect(fd, "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n+PONG\r\n");
    open_gate();
    expect(fd, "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n");
    close(fd);
}

Test(session, a_client_that_sends_no_more_gets_its_replies_and_is_closed)
{
    int fd = dial();
    shut_gate();
    say(fd, "SET k v\r\nGET k\r\n");
    shutdown(fd, SHUT_WR);
    cr_assert_str_eq(seen_by(fd), "");
    cr_assert_eq(fixture->server.sessions.count, 1);
    open_gate();
    expect(fd, "+OK\r\n$1\r\nv\r\n");
    cr_assert(is_closed(fd));
    close(fd);
}

Test(session, commands_that_wait_for_a_batch_run_once_also_if_their_clients_leave)
{
    enum { CLIENTS = 40 };
    fixture->server.config.connections_max = CLIENTS + 1;
    int fds[CLIENTS], reader = dial();
    for (int i = 0; i < CLIENTS; i++) {
        fds[i] = dial();
        say(fds[i], "PING\r\n");
    }
    for (int i = 0; i < 3; i++)
        turn();
    /* with the PONG unread, close() resets the connection */
    for (int i = 0; i < CLIENTS; i++) {
        say(fds[i], i % 2 == 0 ? "INCR n\r\n" : "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n");
        if (i % 4 < 2) close(fds[i]);
    }
    for (int i = 0; i < 3; i++)
        turn();
    say(reader, "INCRBY n 0\r\n");
    expect(reader, ":40\r\n");
    for (int i = 0; i < CLIENTS; i++) {
        if (i % 4 >= 2) close(fds[i]);
    }
    close(reader);
}

Test(session, quit_answers_what_came_before_it_and_nothing_after)
{
    int fd = dial();
    shut_gate();
    say(fd, "SET k v\r\nQUIT\r\nPING\r\n");
    cr_assert_str_eq(seen_by(fd), "");
    open_gate();
    expect(fd, "+OK\r\n+OK\r\n");
    cr_assert(is_closed(fd));
    close(fd);
}

Test(session, a_command_may_come_in_bytes)
{
    int fd = dial();
    const char *text =
        "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\nhello\r\n*2\r\n$3\r\nGET\r\n$1\r\nk\r\n";
    for (const char *at = text; *at != '\0'; at++) {
        cr_assert_eq(send(fd, at, 1, MSG_NOSIGNAL), 1);
        turn();
    }
    expect(fd, "+OK\r\n$5\r\nhello\r\n");
    close(fd);
}

Test(session, switched_off_replies_do_not_come)
{
    int fd = dial();
    say(fd, "CLIENT REPLY SKIP\r\nSET a 1\r\nGET a\r\n");
    expect(fd, "$1\r\n1\r\n");
    say(fd, "CLIENT REPLY OFF\r\nSET a 2\r\nGET a\r\nCLIENT REPLY ON\r\nGET a\r\n");
    expect(fd, "+OK\r\n$1\r\n2\r\n");
    close(fd);
}

Test(session, switched_off_replies_do_not_come_whatever_they_say)
{
    int fd = dial();
    char *block = long_text(20);
    fixture->server.limits[1].bulk_max = 10;
    say(fd, "CLIENT REPLY SKIP\r\n*2\r\n$4\r\nECHO\r\n$20\r\n");
    say(fd, block);
    say(fd, "\r\nPING\r\n");
    expect(fd, "+PONG\r\n");
    say(fd, "CLIENT REPLY OFF\r\nNOPE\r\nMULTI\r\nGET\r\nEXEC\r\nCLIENT REPLY ON\r\nPING\r\n");
    expect(fd, "+OK\r\n+PONG\r\n");
    free(block);
    close(fd);
}

Test(session, a_transaction_has_a_reply_for_each_of_its_commands)
{
    int fd = dial();
    say(fd, "MULTI\r\nCLIENT REPLY SKIP\r\nPING\r\nEXEC\r\nECHO a\r\nECHO b\r\n");
    expect(fd,
        "+OK\r\n-ERR Command 'client|reply' not allowed inside a transaction\r\n+QUEUED\r\n"
        "-EXECABORT Transaction discarded because of previous errors.\r\n$1\r\na\r\n$1\r\nb\r\n");
    say(fd, "CLIENT REPLY SKIP\r\nMULTI\r\nPING\r\nCLIENT REPLY ON\r\nEXEC\r\nPING\r\n");
    expect(fd,
        "+QUEUED\r\n-ERR Command 'client|reply' not allowed inside a transaction\r\n"
        "-EXECABORT Transaction discarded because of previous errors.\r\n+PONG\r\n");
    close(fd);
}

/* Passwords */

#define WRONG "-WRONGPASS invalid username-password pair or user is disabled.\r\n"

static void want_password(const char *password)
{
    static char hash[128];
    cr_assert_eq(auth_hash(password, hash, sizeof hash), OK);
    fixture->server.config.password_hash = hash;
    fixture->server.op.has_password = true;
    fixture->server.limits[0] = fixture->server.limits[1];
    auth_close(&fixture->server);
    cr_assert_eq(auth_open(&fixture->server), OK);
}

Test(session, every_command_behind_a_password_is_answered)
{
    want_password("right");
    int fd = dial();
    say(fd, "AUTH bad\r\nAUTH bad\r\nPING\r\n");
    expect(fd, WRONG WRONG "-NOAUTH Authentication required.\r\n");
    say(fd, "HELLO 3 AUTH default bad\r\nAUTH bad\r\nAUTH default bad\r\nAUTH right\r\nPING\r\n");
    expect(fd, WRONG WRONG WRONG "+OK\r\n+PONG\r\n");
    close(fd);
}

Test(session, a_pipeline_has_the_limits_that_hold_when_each_command_runs)
{
    want_password("right");
    fixture->server.limits[0].unauthenticated = true;
    fixture->server.limits[0].bulk_max = 5;
    int fd = dial();
    say(fd,
        "*2\r\n$4\r\nAUTH\r\n$5\r\nright\r\n*2\r\n$4\r\nECHO\r\n$6\r\nlonger\r\n"
        "*1\r\n$5\r\nRESET\r\n*2\r\n$4\r\nECHO\r\n$6\r\nlonger\r\n");
    expect(fd,
        "+OK\r\n$6\r\nlonger\r\n+RESET\r\n-ERR Protocol error: unauthenticated bulk length\r\n");
    cr_assert(is_closed(fd));
    close(fd);
}

Test(session, who_logs_in_or_leaves_gives_the_budget_of_strangers_back)
{
    want_password("right");
    int fd = dial(), other = dial();
    say(other, "*2\r\n$4\r\nAUTH\r\n$100\r\nhalf");
    say(fd, "AUTH right\r\n");
    expect(fd, "+OK\r\n");
    cr_assert_gt(fixture->server.stranger_bytes, 0);
    close(other);
    while (fixture->server.sessions.count > 1)
        turn();
    cr_assert_eq(fixture->server.stranger_bytes, 0);
    close(fd);
}

Test(session, a_stranger_that_is_disconnected_frees_its_input_before_its_socket_is_closed)
{
    enum { SENT = 60000 };
    struct server *server = &fixture->server;
    want_password("right");
    int fds[] = {dial(), dial(), dial()};
    char *text = long_text(SENT);
    for (int i = 0; i < 3; i++) {
        say(fds[i], "*2\r\n$4\r\nAUTH\r\n$100000\r\n");
        say(fds[i], text);
    }
    while (server->counters.net_in < 3 * SENT)
        turn();
    uint64_t before = server->stranger_bytes;
    server->pool.shares.strangers = SENT;
    session_limit_strangers(LIST_HEAD_OF(&server->strangers, struct session, in_strangers));
    cr_assert_eq(server->closing_sessions, 2);
    cr_assert_leq(server->stranger_bytes, before - 2 * (SENT - 100));
    for (int i = 0; i < 3; i++)
        close(fds[i]);
    free(text);
}

Test(session, the_reply_to_a_password_can_be_switched_off)
{
    want_password("right");
    int fd = dial();
    say(fd, "AUTH right\r\n");
    expect(fd, "+OK\r\n");
    want_password("other"); /* the node has not seen this password yet, so each AUTH has to wait */
    say(fd, "CLIENT REPLY SKIP\r\nAUTH bad\r\nPING\r\n");
    expect(fd, "+PONG\r\n");
    say(fd, "CLIENT REPLY OFF\r\nAUTH bad2\r\nCLIENT REPLY ON\r\nPING\r\n");
    expect(fd, "+OK\r\n+PONG\r\n");
    close(fd);
}

Test(session, the_time_a_check_takes_is_not_the_clients)
{
    want_password("right");
    int fd = dial();
    say(fd, "AUTH right\r\n");
    turn();
    fixture->skipped_ns += 11000000000;
    turn();
    sessions_tick(&fixture->server);
    expect(fd, "+OK\r\n");
    close(fd);
}

Test(session, an_ipv4_client_is_itself_also_at_a_listener_for_both)
{
    struct sockaddr_storage four = {0}, six = {0}, other = {0};
    struct sockaddr_in *in = (struct sockaddr_in *)&four;
    struct sockaddr_in6 *in6 = (struct sockaddr_in6 *)&six;
    *in = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(0x0a000001)};
    in6->sin6_family = AF_INET6;
    cr_assert_eq(inet_pton(AF_INET6, "::ffff:10.0.0.1", &in6->sin6_addr), 1);
    cr_assert_eq(server_source(&four), server_source(&six));
    other = six;
    cr_assert_eq(
        inet_pton(AF_INET6, "::ffff:10.0.0.2", &((struct sockaddr_in6 *)&other)->sin6_addr), 1);
    cr_assert_neq(server_source(&six), server_source(&other));
}

/* Limits */

Test(session, a_key_over_the_limit_is_refused_by_name)
{
    int fd = dial();
    char text[4200], key[4098] = {0};
    memset(key, 'k', 4097);
    snprintf(text, sizeof text, "GET %s\r\nSET k v\r\n", key);
    say(fd, text);
    expect(fd, "-ERR key is longer than 4096 bytes\r\n+OK\r\n");
    snprintf(text, sizeof text, "MSET a 1 %s 2\r\nEXISTS a\r\n", key);
    say(fd, text);
    expect(fd, "-ERR key is longer than 4096 bytes\r\n:0\r\n");
    close(fd);
}

Test(session, long_keys_wait_for_the_level)
{
    static const struct release older = {.lowest = 1, .highest = LEVEL_COLLECTIONS - 1};
    finish();
    start_as(&older);
    int fd = dial();
    char text[1000], key[402] = {0};
    memset(key, 'k', 401);
    snprintf(text, sizeof text, "SET %s v\r\nSET %s v\r\n", key, key + 1);
    say(fd, text);
    expect(fd, "-ERR key is longer than 400 bytes\r\n+OK\r\n");
    close(fd);
}

Test(session, programs_for_collections_wait_for_the_level)
{
    static const struct release older = {.lowest = 1, .highest = LEVEL_COLLECTIONS - 1};
    finish();
    start_as(&older);
    int fd = dial();
    say(fd, "JOB DEFINE a \"return type(KEY[1])\"\r\nJOB DEFINE a \"type = 1\"\r\n");
    expect(fd,
        "-ERR hashes, lists, sets and sorted sets cannot be used until all members run 0.5.0 or "
        "newer\r\n"
        "+OK\r\n");
    close(fd);
}

/* sends without blocking while the loop takes it */
static void pour(int fd, const char *pattern, size_t size)
{
    size_t length = strlen(pattern), sent = 0;
    while (sent < size) {
        size_t at = sent % length;
        size_t left = size - sent < length - at ? size - sent : length - at;
        ssize_t done = send(fd, pattern + at, left, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (done > 0) sent += (size_t)done;
        if (done < 0) {
            cr_assert_eq(errno, EAGAIN);
            turn();
        }
    }
}

Test(session, a_value_over_the_limit_costs_no_memory_and_not_the_connection)
{
    int fd = dial();
    char *block = long_text(65536);
    uint64_t most = 0;
    say(fd, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$17825792\r\n");
    for (int i = 0; i < 17 * 16; i++) {
        pour(fd, block, 65536);
        turn();
        if (fixture->server.pool.client_bytes > most) most = fixture->server.pool.client_bytes;
    }
    say(fd, "\r\nGET k\r\n");
    expect(fd,
        "-ERR value is larger than the limit of 16777216 bytes; raise client-memory\r\n$-1\r\n");
    cr_assert_lt(most, 256 << 10);
    free(block);
    close(fd);
}

Test(session, over_the_budget_of_all_clients_big_commands_are_refused)
{
    int fd = dial(), other = dial();
    char *block = long_text(65536);
    fixture->server.config.client_memory = 1 << 20;
    clients_share_memory(&fixture->server);
    uint64_t most = 0;
    say(fd, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$8388608\r\n");
    for (int i = 0; i < 8 * 16; i++) {
        pour(fd, block, 65536);
        turn();
        if (fixture->server.pool.client_bytes > most) most = fixture->server.pool.client_bytes;
        if (i == 64) {
            say(other, "SET small v\r\n");
            expect(other, "+OK\r\n");
        }
    }
    say(fd, "\r\nPING\r\n");
    expect(fd, "-OOM " OVER_BUDGET "\r\n+PONG\r\n");
    cr_assert_lt(most, 3 << 20);
    free(block);
    close(fd);
    close(other);
}

Test(session, a_refusal_for_memory_keeps_the_input_behind_the_command)
{
    int fd = dial();
    say(fd, "*2\r\n$4\r\nECHO\r\n$100000\r\n");
    pour(fd, "xxxxxxxxxx", 100000);
    cr_assert_str_eq(seen_by(fd), "");
    fixture->server.config.client_memory = 1;
    clients_share_memory(&fixture->server);
    say(fd, "\r\nECHO hal");
    expect(fd, "-OOM " OVER_BUDGET "\r\n");
    say(fd, "ves\r\n");
    expect(fd, "$6\r\nhalves\r\n");
    close(fd);
}

static void store_value(int fd, size_t size)
{
    char head[64];
    char *block = long_text(size);
    snprintf(head, sizeof head, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%zu\r\n", size);
    say(fd, head);
    pour(fd, block, size);
    say(fd, "\r\n");
    expect(fd, "+OK\r\n");
    free(block);
}

#define TOO_LONG                                                                                   \
    "-ERR the reply is longer than the limit of 262144 bytes: " RAISE_REPLY_LIMIT                  \
    ", or ask for less at "                                                                        \
    "a time; nothing was changed\r\n"

Test(session, a_reply_over_the_output_limit_is_an_error_in_its_place)
{
    int fd = dial();
    store_value(fd, 1 << 20);
    say(fd, "GET k\r\nMGET a k k a\r\nPING\r\n");
    expect(fd, TOO_LONG TOO_LONG "+PONG\r\n");
    say(fd, "GETDEL k\r\nGETSET k v\r\nSET k v GET\r\nSTRLEN k\r\n");
    expect(fd, TOO_LONG TOO_LONG TOO_LONG ":1048576\r\n");
    cr_assert_eq(fixture->server.counters.slow_readers, 0);
    close(fd);
}

enum { ENTRY_SIZE = 1000 };

static void add_entry(int fd, int id, int size)
{
    char text[ENTRY_SIZE + 64];
    snprintf(text, sizeof text, "XADD s %d-0 f %0*d\r\n", id, size, 0);
    say(fd, text);
    snprintf(text, sizeof text, "$6\r\n%d-0\r\n", id);
    expect(fd, text);
}

/* An array gets its header last, which makes the reply some bytes shorter. */
Test(session, a_reply_that_stopped_at_the_limit_is_refused_even_if_it_fits_then)
{
    int fd = dial(), id = 1000;
    while (id < 1300)
        add_entry(fd, id++, ENTRY_SIZE - 64);
    for (int size = 1; size < ENTRY_SIZE; size += 4) {
        char text[64];
        add_entry(fd, id, size);
        say(fd, "XREVRANGE s + -\r\n");
        expect(fd, TOO_LONG);
        snprintf(text, sizeof text, "XDEL s %d-0\r\n", id++);
        say(fd, text);
        expect(fd, ":1\r\n");
    }
    close(fd);
}

Test(session, a_transaction_whose_replies_are_too_long_changes_nothing)
{
    int fd = dial();
    store_value(fd, 100 << 10);
    say(fd,
        "MULTI\r\nINCR n\r\nGET k\r\nGET k\r\nGET k\r\nSET k v\r\nEXEC\r\nGET n\r\nSTRLEN k\r\n");
    expect(fd,
        "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n"
        "-EXECABORT Transaction discarded: its replies are longer than the "
        "limit; " RAISE_REPLY_LIMIT "\r\n"
        "$-1\r\n:102400\r\n");
    close(fd);
}

/* The number of keys of 200 bytes that it has. */
static int scan_page(int fd, unsigned long long *cursor, int most)
{
    static char page[1 << 18];
    char text[64];
    size_t size = 0;
    snprintf(text, sizeof text, "SCAN %llu COUNT %d\r\n", *cursor, most);
    say(fd, text);
    for (int idle = 0; idle < 20; idle++) {
        turn();
        ssize_t got = recv(fd, page + size, sizeof page - 1 - size, MSG_DONTWAIT);
        if (got > 0) idle = 0;
        if (got > 0) size += (size_t)got;
    }
    page[size] = '\0';
    int digits, count;
    cr_assert_eq(sscanf(page, "*2 $%d %llu *%d", &digits, cursor, &count), 3, "%.99s", page);
    cr_assert_gt(size, (size_t)count * 200);
    return count;
}

Test(session, keys_are_all_there_or_an_error_and_a_page_of_scan_ends_in_time)
{
    int fd = dial();
    char text[256], name[201] = {0};
    memset(name, 'n', 200);
    for (int i = 0; i < 2000; i++) {
        if (i % 100 == 0) say(fd, "MSET");
        snprintf(text, sizeof text, " %s%d v", name, i);
        say(fd, text);
        if (i % 100 < 99) continue;
        say(fd, "\r\n");
        expect(fd, "+OK\r\n");
    }
    say(fd, "KEYS *\r\nDBSIZE\r\n");
    expect(fd, TOO_LONG ":2000\r\n");
    fixture->step_ns = 100000; /* a slow machine: the walk takes many turns */
    say(fd, "KEYS *\r\nDBSIZE\r\n");
    expect(fd, TOO_LONG ":2000\r\n");
    unsigned long long cursor = 0;
    fixture->step_ns = 1000000;
    cr_assert_lt(scan_page(fd, &cursor, 400), 400, "it has taken long enough");
    fixture->step_ns = 0;
    cursor = 0;
    int found = 0;
    do {
        found += scan_page(fd, &cursor, 100000);
    } while (cursor != 0);
    cr_assert_eq(found, 2000);
    close(fd);
}

Test(session, a_client_that_does_not_read_is_dropped_and_costs_little_until_then)
{
    int fd = dial();
    store_value(fd, 16 << 10);
    uint64_t most = 0;
    for (int i = 0; i < 1000; i++) {
        say(fd, "GET k\r\n");
        turn();
        if (fixture->server.pool.client_bytes > most) most = fixture->server.pool.client_bytes;
    }
    cr_assert_eq(fixture->server.counters.slow_readers, 0);
    cr_assert_lt(most, 2 * fixture->server.config.output_limit);
    uint64_t run = fixture->server.counters.commands;
    cr_assert_lt(run, 100, "%llu commands were run for it", (unsigned long long)run);
    for (int i = 0; i < 8; i++) {
        turn();
        sessions_tick(&fixture->server);
        fixture->skipped_ns += 1000000000;
    }
    turn();
    cr_assert_eq(fixture->server.counters.slow_readers, 1);
    cr_assert_eq(fixture->server.sessions.count, 0);
    close(fd);
}

Test(session, a_client_that_reads_late_gets_everything)
{
    int fd = dial();
    store_value(fd, 16 << 10);
    for (int i = 0; i < 1000; i++) {
        say(fd, "GET k\r\n");
        turn();
    }
    static char text[1 << 16];
    size_t wanted = 1000 * ((16 << 10) + 10), size = 0;
    for (int idle = 0; size < wanted && idle < 1000; idle++) {
        ssize_t got = recv(fd, text, sizeof text, MSG_DONTWAIT);
        if (got > 0) {
            size += (size_t)got;
            idle = 0;
        }
        turn();
    }
    cr_assert_eq(size, wanted);
    cr_assert_eq(fixture->server.counters.slow_readers, 0);
    close(fd);
}

Test(session, one_connection_too_many_is_told_so)
{
    int fds[5];
    for (int i = 0; i < 5; i++)
        fds[i] = dial();
    expect(fds[4], "-ERR max number of clients reached\r\n");
    cr_assert(is_closed(fds[4]));
    say(fds[0], "PING\r\n");
    expect(fds[0], "+PONG\r\n");
    for (int i = 0; i < 5; i++)
        close(fds[i]);
}

Test(session, idle_connections_are_closed_after_their_time)
{
    turn(); /* the start may have taken more than a second since the last turn */
    int fd = dial();
    fixture->server.config.idle_timeout_s = 60;
    fixture->skipped_ns += 59000000000;
    turn();
    sessions_tick(&fixture->server);
    say(fd, "PING\r\n");
    expect(fd, "+PONG\r\n");
    fixture->skipped_ns += 61000000000;
    turn();
    sessions_tick(&fixture->server);
    cr_assert(is_closed(fd));
    close(fd);
}

Test(session, an_idle_connection_gives_its_buffers_back)
{
    int fd = dial();
    store_value(fd, 10 << 10);
    say(fd, "GET k\r\n");
    say(fd, "MGET k k k\r\n");
    cr_assert_gt(strlen(seen_by(fd)), 10 << 10);
    fixture->skipped_ns += 5000000000;
    while (recv(fd, (char[65536]){0}, 65536, MSG_DONTWAIT) > 0)
        turn();
    fixture->skipped_ns += 5000000000;
    turn();
    sessions_tick(&fixture->server);
    cr_assert_eq(fixture->server.pool.client_bytes, sizeof(struct session));
    close(fd);
}

Test(session, protocol_errors_are_answered_and_end_the_connection)
{
    int fd = dial();
    say(fd, "SET k v\r\n*1\r\n$-5\r\nPING\r\n");
    expect(fd, "+OK\r\n-ERR Protocol error: invalid bulk length\r\n");
    cr_assert(is_closed(fd));
    cr_assert_eq(fixture->server.counters.protocol_errors, 1);
    int http = dial();
    say(http, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
    cr_assert(is_closed(http));
    close(fd);
    close(http);
}

Test(session, a_long_pipeline_lets_others_go_first)
{
    int busy = dial(), other = dial();
    say(busy, "PING\r\nPING\r\nPING\r\nPING\r\n");
    say(other, "PING b\r\n");
    fixture->step_ns = 5000000; /* each command takes so long */
    char text[64] = {0};
    for (int i = 0; i < 20 && recv(other, text, sizeof text, MSG_DONTWAIT) < 0; i++)
        turn();
    cr_assert_str_eq(text, "$1\r\nb\r\n");
    ssize_t got = recv(busy, text, sizeof text, MSG_DONTWAIT);
    cr_assert_lt(got, 28, "all of it ran in one go");
    got = got < 0 ? 0 : got;
    expect(busy, &"+PONG\r\n+PONG\r\n+PONG\r\n+PONG\r\n"[got]);
    close(busy);
    close(other);
}

/* `name` and then so many times `word`, as one command; `numbered`: each with its number behind it. */
static void say_many(int fd, const char *name, const char *word, uint32_t count, bool numbered)
{
    struct buffer text = {0};
    cr_assert_eq(buffer_printf(&text, "*%u\r\n$%zu\r\n%s\r\n", count + 1, strlen(name), name), OK);
    for (uint32_t i = 0; i < count; i++) {
        char argument[64];
        int size =
            snprintf(argument, sizeof argument, "%s%.*u", word, numbered ? 8 : 0, numbered * i);
        cr_assert_eq(buffer_printf(&text, "$%d\r\n%s\r\n", size, argument), OK);
    }
    struct bytes rest = buffer_view(&text);
    while (rest.size > 0) {
        ssize_t sent = send(fd, rest.at, rest.size, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (sent > 0) rest = bytes_of(rest.at + sent, rest.size - (size_t)sent);
        turn();
    }
    buffer_deinit(&text);
}

static uint64_t no_cpu_time(void)
{
    return 0;
}

/* Sends a large MSET twice, with a command of another client between. The WAL stalls before the second. */
static void start_throttled_write(int fd, const char *before, const char *replies)
{
    struct server *server = &fixture->server;
    int other = dial();
    server->op.processor_ns = no_cpu_time;
    fixture->stopped_ns = fake_monotonic_ns(NULL);
    say_many(fd, "MSET", "k", 16000, true);
    expect(fd, "+OK\r\n");
    say(other, "PING\r\n");
    expect(other, "+PONG\r\n");
    close(other);
    shut_gate();
    say(fd, before);
    expect(fd, replies);
    uint64_t asked = server->counters.asked;
    say_many(fd, "MSET", "v", 16000, true);
    while (server->counters.asked == asked)
        turn();
    fixture->stopped_ns += 100000000;
}

Test(session, a_throttled_client_waits_for_its_large_command_and_then_rests)
{
    int fd = dial();
    start_throttled_write(fd, "", "");
    uint64_t asked = fixture->server.counters.asked;
    say(fd, "PING\r\n");
    cr_assert_str_eq(seen_by(fd), "");
    cr_assert_eq(fixture->server.counters.asked, asked);
    open_gate();
    expect(fd, "+OK\r\n");
    cr_assert_eq(fixture->server.counters.asked, asked, "it does not rest");
    fixture->stopped_ns += 100000000;
    expect(fd, "+PONG\r\n");
    close(fd);
}

Test(session, the_rest_after_a_large_transaction_starts_with_the_reply_to_exec)
{
    int fd = dial();
    start_throttled_write(fd, "MULTI\r\n", "+OK\r\n");
    expect(fd, "+QUEUED\r\n");
    fixture->stopped_ns += 100000000;
    say(fd, "EXEC\r\n");
    cr_assert_str_eq(seen_by(fd), "");
    fixture->stopped_ns += 5000000;
    open_gate();
    expect(fd, "*1\r\n+OK\r\n");
    say(fd, "PING\r\n");
    cr_assert_str_eq(seen_by(fd), "");
    fixture->stopped_ns += 5000000; /* the time before EXEC is no cost */
    cr_assert_str_eq(seen_by(fd), "+PONG\r\n");
    close(fd);
}

Test(session, a_client_that_is_idle_after_its_large_command_has_rested)
{
    int fd = dial();
    start_throttled_write(fd, "", "");
    open_gate();
    expect(fd, "+OK\r\n");
    fixture->stopped_ns += 100000000;
    say(fd, "PING\r\n");
    cr_assert_str_eq(seen_by(fd), "+PONG\r\n");
    close(fd);
}

Test(session, watched_keys_count_against_the_memory_of_clients)
{
    int fd = dial();
    uint64_t before = fixture->server.pool.client_bytes;
    say_many(fd, "WATCH", "k", 1000, true);
    expect(fd, "+OK\r\n");
    uint64_t some =
        LIST_HEAD_OF(&fixture->server.sessions, struct session, link)->client.watched_bytes;
    cr_assert_gt(some, 100 * 1000);
    cr_assert_geq(fixture->server.pool.client_bytes, before + some);
    say_many(fd, "WATCH", "k", 1000, true); /* the same ones */
    expect(fd, "+OK\r\n");
    cr_assert_eq(
        LIST_HEAD_OF(&fixture->server.sessions, struct session, link)->client.watched_bytes, some);
    fixture->server.config.client_memory = fixture->server.pool.client_bytes + (1 << 20);
    clients_share_memory(&fixture->server);
    say_many(fd, "WATCH", "other", 20000, true);
    expect(fd, "-OOM " OVER_BUDGET "\r\n");
    /* a failed WATCH watches nothing, so its transaction must not run */
    say(fd, "SET other00000001 v\r\nMULTI\r\nPING\r\nEXEC\r\n");
    expect(fd, "+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n");
    close(fd);
}

Test(session, a_split_multi_is_not_refused_for_the_input_behind_it)
{
    static char rest[2 * CLIENT_LITTLE];
    int fd = dial();
    struct loop_stream *stream =
        &LIST_HEAD_OF(&fixture->server.sessions, struct session, link)->conn.stream;
    fixture->server.config.client_memory = 1;
    clients_share_memory(&fixture->server);
    snprintf(rest, sizeof rest, "TI\r\n*2\r\n$3\r\nGET\r\n$%zu\r\n", sizeof rest);
    stream->ops->on_data(stream, bytes_of_text("*1\r\n$5\r\nMUL"));
    stream->ops->on_data(stream, bytes_of(rest, sizeof rest));
    expect(fd, "+OK\r\n");
    close(fd);
}

Test(session, very_many_keys_are_watched_a_slice_in_each_turn)
{
    int fd = dial();
    const struct op_client *client =
        &LIST_HEAD_OF(&fixture->server.sessions, struct session, link)->client;
    say_many(fd, "WATCH", "k", 3000, true);
    while (client->watched == NULL)
        turn();
    uint64_t first = client->watched_bytes;
    expect(fd, "+OK\r\n");
    cr_assert_gt(client->watched_bytes, 5 * first);
    close(fd);
}

Test(session, a_pipeline_has_one_slice_in_a_turn_however_it_is_delivered)
{
    int fd = dial();
    struct session *session = LIST_HEAD_OF(&fixture->server.sessions, struct session, link);
    turn();
    fixture->step_ns = 5000000; /* each command takes so long */
    for (int i = 0; i < 3; i++)
        session->conn.stream.ops->on_data(&session->conn.stream, bytes_of_text("PING\r\n"));
    cr_assert_eq(fixture->server.counters.commands, 1);
    expect(fd, "+PONG\r\n+PONG\r\n+PONG\r\n");
    close(fd);
}

static size_t count_in(const char *text, const char *word)
{
    size_t count = 0;
    while ((text = strstr(text, word)) != NULL) {
        text += strlen(word);
        count++;
    }
    return count;
}

Test(session, info_writes_a_section_once_however_often_it_is_named)
{
    int fd = dial();
    say(fd, "INFO clients everything stats CLIENTS all\r\n");
    const char *text = seen_by(fd);
    cr_assert_eq(count_in(text, "# Clients"), 1);
    cr_assert_eq(count_in(text, "# Stats"), 1);
    cr_assert_eq(count_in(text, "# Server"), 1);
    close(fd);
}

Test(session, only_commands_of_many_keys_take_many_arguments)
{
    int fd = dial();
    say_many(fd, "AUTH", "all", 300, false);
    expect(fd, "-ERR too many arguments for 'auth' command: it takes up to 256\r\n");
    say_many(fd, "EXISTS", "k", 300, false);
    expect(fd, ":0\r\n");
    close(fd);
}
