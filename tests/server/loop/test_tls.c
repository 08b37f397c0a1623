#define _GNU_SOURCE
#include <arpa/inet.h>
#include <criterion/criterion.h>
#include <fcntl.h>
#include <openssl/ssl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "server/loop/gate.h"
#include "tls/certificate.h"

/* Encrypted streams on both back ends, and the gate. The peer is OpenSSL's own client at the other end of a pair of
 * sockets; what it writes goes through memory first, so that a test can cut or change it. */

struct world {
    struct loop *loop;
    struct tls_context *context;
    struct loop_stream stream;
    SSL_CTX *client_context;
    SSL *client;
    int client_fd;
    struct buffer received;
    uint32_t sent, ended, closed;
};

static struct world *world_of(struct loop_stream *stream)
{
    return (struct world *)(void *)((char *)stream - offsetof(struct world, stream));
}

static void on_data(struct loop_stream *stream, struct bytes bytes)
{
    cr_assert_eq(buffer_append(&world_of(stream)->received, bytes.at, bytes.size), OK);
}

static void on_end(struct loop_stream *stream)
{
    world_of(stream)->ended++;
}

static void on_sent(struct loop_stream *stream)
{
    world_of(stream)->sent++;
}

static void on_closed(struct loop_stream *stream)
{
    world_of(stream)->closed++;
}

static bool stop_after_turn(void *ctx)
{
    loop_stop(((struct world *)ctx)->loop);
    return false;
}

/* One that does not sleep. */
static void turn(struct world *world)
{
    loop_wake(world->loop);
    loop_run(world->loop);
}

static struct tls_context *open_context(void)
{
    struct timespec now;
    struct certificate made = {0};
    struct tls_context *context;
    char path[32], detail[512];
    clock_gettime(CLOCK_REALTIME, &now);
    struct certificate_order order = {CERTIFICATE_CA, "test", .now_s = now.tv_sec, .days = 1};
    cr_assert_null(certificate_make(&order, &made, &made));
    int fd = memfd_create("pem", 0);
    cr_assert(fchmod(fd, 0600) == 0 && file_write_all(fd, buffer_view(&made.text)) == OK &&
        file_write_all(fd, buffer_view(&made.key)) == OK);
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    struct tls_config config = {.cert = path, .key = path};
    cr_assert_eq(tls_context_open(&config, &context, detail, sizeof detail), OK, "%s", detail);
    close(fd);
    certificate_deinit(&made);
    return context;
}

static bool open_loop(struct world *world, bool uring)
{
    *world = (struct world){0};
    struct loop_config config = {.uring = uring, .ctx = world, .on_turn_end = stop_after_turn};
    if (loop_open(&config, &world->loop) != OK) return false;
    world->context = open_context();
    return true;
}

static void connect_client(struct world *world)
{
    static const struct loop_stream_ops ops = {
        .on_data = on_data, .on_end = on_end, .on_sent = on_sent, .on_closed = on_closed};
    int pair[2];
    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair), 0);
    world->client_fd = pair[1];
    world->client_context = SSL_CTX_new(TLS_client_method());
    world->client = SSL_new(world->client_context);
    SSL_set_fd(world->client, pair[1]);
    struct tls_link *link = tls_link_open(world->context);
    enum tls_step step;
    do {
        SSL_connect(world->client);
    } while ((step = tls_handshake(link, pair[0])) == TLS_WANTS_READ);
    cr_assert_eq(step, TLS_DONE, "%s", tls_failure(link));
    SSL_set0_wbio(world->client, BIO_new(BIO_s_mem()));
    cr_assert_eq(fcntl(pair[0], F_SETFL, 0), 0);
    loop_start_tls(world->loop, &world->stream, &ops, pair[0], loop_tls_open(link));
}

static void on_both(void (*test)(struct world *world))
{
    for (int uring = 0; uring < 2; uring++) {
        struct world world;
        if (!open_loop(&world, uring)) continue;
        connect_client(&world);
        test(&world);
        loop_close_stream(&world.stream);
        while (world.closed == 0)
            turn(&world);
        cr_assert_eq(world.closed, 1);
        SSL_free(world.client);
        SSL_CTX_free(world.client_context);
        close(world.client_fd);
        buffer_deinit(&world.received);
        tls_context_close(world.context);
        loop_close(world.loop);
    }
}

/* Takes what the client has written. */
static size_t take_written(struct world *world, uint8_t *at, int capacity)
{
    int size = BIO_read(SSL_get_wbio(world->client), at, capacity);
    return size > 0 ? (size_t)size : 0;
}

static void send_written(struct world *world, int piece)
{
    uint8_t bytes[8192];
    for (size_t size; (size = take_written(world, bytes, piece)) > 0; turn(world))
        cr_assert_eq(send(world->client_fd, bytes, size, MSG_NOSIGNAL), (ssize_t)size);
}

/* Reads to the end; true: the server has said that it is one. */
static bool read_to_end(struct world *world, struct buffer *out)
{
    for (;; turn(world)) {
        int size = SSL_read(world->client, buffer_reserve(out, TLS_RECORD_MAX), TLS_RECORD_MAX);
        int error = SSL_get_error(world->client, size);
        if (size > 0) buffer_wrote(out, (size_t)size);
        if (size <= 0 && error != SSL_ERROR_WANT_READ) return error == SSL_ERROR_ZERO_RETURN;
    }
}

static void await_text(struct world *world, const char *text)
{
    while (world->received.size < strlen(text))
        turn(world);
    cr_assert(bytes_equal(buffer_view(&world->received), bytes_of_text(text)));
}

static void records_in_pieces(struct world *world)
{
    for (int piece = 1; piece < 100; piece *= 7) {
        SSL_write(world->client, "ab", 2);
        SSL_write(world->client, "c", 1);
        send_written(world, piece);
    }
    await_text(world, "abcabcabc");
}

Test(tls, records_may_come_in_any_pieces)
{
    on_both(records_in_pieces);
}

static void long_send(struct world *world)
{
    enum { SIZE = (3 << 20) + 5 };
    uint8_t *bytes = malloc(SIZE), *got = malloc(SIZE);
    for (size_t i = 0; i < SIZE; i++)
        bytes[i] = (uint8_t)(i % 251);
    cr_assert_not(loop_send(&world->stream, bytes, SIZE));
    for (size_t have = 0; have < SIZE; turn(world)) {
        cr_assert_eq(loop_sending(&world->stream), world->sent == 0);
        cr_assert_eq(world->stream.send_left > 0, world->sent == 0);
        cr_assert_leq(world->stream.send_left, SIZE - have + (256 << 10), "progress is seen");
        cr_assert_lt(loop_stream_bytes(&world->stream), 1 << 20);
        int size = SSL_read(world->client, got + have, (int)(SIZE - have));
        cr_assert(size > 0 || SSL_get_error(world->client, size) == SSL_ERROR_WANT_READ);
        if (size > 0) have += (size_t)size;
    }
    while (world->sent == 0)
        turn(world);
    cr_assert(world->sent == 1 && memcmp(bytes, got, SIZE) == 0);
    cr_assert_lt(loop_stream_bytes(&world->stream), 32 << 10);
    free(bytes);
    free(got);
}

Test(tls, a_long_send_goes_piece_by_piece)
{
    on_both(long_send);
}

static void half_closed_by_client(struct world *world)
{
    struct buffer answer = {0};
    SSL_write(world->client, "question", 8);
    SSL_shutdown(world->client);
    send_written(world, 8192);
    await_text(world, "question");
    cr_assert_eq(world->ended, 1);
    shutdown(world->client_fd, SHUT_WR);
    (void)loop_send(&world->stream, "answer", 6);
    while (loop_sending(&world->stream))
        turn(world);
    loop_close_stream(&world->stream);
    cr_assert(read_to_end(world, &answer));
    cr_assert(bytes_equal(buffer_view(&answer), bytes_of_text("answer")) && world->ended == 1);
    buffer_deinit(&answer);
}

Test(tls, who_has_ended_is_still_answered)
{
    on_both(half_closed_by_client);
}

static void half_closed_by_server(struct world *world)
{
    struct buffer nothing = {0};
    loop_end_sending(&world->stream);
    cr_assert(read_to_end(world, &nothing) && nothing.size == 0);
    SSL_write(world->client, "more", 4);
    send_written(world, 8192);
    await_text(world, "more");
    shutdown(world->client_fd, SHUT_WR);
    while (world->ended == 0)
        turn(world);
    buffer_deinit(&nothing);
}

Test(tls, receiving_goes_on_after_the_end_of_sending)
{
    on_both(half_closed_by_server);
}

static void paused(struct world *world)
{
    loop_pause(&world->stream);
    turn(world);
    SSL_write(world->client, "later", 5);
    send_written(world, 8);
    turn(world);
    cr_assert_eq(world->received.size, 0);
    loop_resume(&world->stream);
    await_text(world, "later");
}

Test(tls, a_pause_reaches_the_socket)
{
    on_both(paused);
}

static void changed_byte(struct world *world)
{
    uint8_t bytes[256];
    SSL_write(world->client, "good", 4);
    SSL_write(world->client, "bad", 3);
    size_t size = take_written(world, bytes, sizeof bytes);
    bytes[size - 1] ^= 1;
    cr_assert_eq(write(world->client_fd, bytes, size), (ssize_t)size);
    await_text(world, "good");
    for (int i = 0; i < 1000 && world->closed == 0; i++)
        turn(world);
    cr_assert(world->closed == 1 && world->ended == 0 && world->received.size == 4);
}

Test(tls, a_changed_byte_ends_the_connection)
{
    on_both(changed_byte);
}

static void update_keys(struct world *world, int times, const char *text)
{
    for (int i = 0; i < times; i++) {
        SSL_key_update(world->client, SSL_KEY_UPDATE_NOT_REQUESTED);
        SSL_do_handshake(world->client);
    }
    SSL_write(world->client, text, (int)strlen(text));
    send_written(world, 8192);
}

static void key_updates(struct world *world)
{
    update_keys(world, 2, "few");
    await_text(world, "few");
    update_keys(world, 100, "many");
    while (world->closed == 0 && world->received.size == 3)
        turn(world);
    cr_assert_eq(world->received.size, 3);
}

Test(tls, keys_may_be_updated_but_not_in_heaps)
{
    on_both(key_updates);
}

static void tiny_records(struct world *world)
{
    enum { COUNT = 2000 };
    for (int i = 0; i < COUNT; i++)
        SSL_write(world->client, "x", 1);
    send_written(world, 8192);
    while (world->received.size < COUNT)
        turn(world);
    cr_assert(world->received.size == COUNT && world->closed == 0);
}

Test(tls, heaps_of_tiny_records_all_arrive)
{
    on_both(tiny_records);
}

/* ---- the gate ---- */

static uint32_t one_source(const struct sockaddr_storage *peer)
{
    (void)peer;
    return 1;
}

static void take(void *ctx, int fd, struct loop_tls *tls)
{
    (*(uint32_t *)ctx)++;
    loop_turn_away(fd, tls, "taken");
}

/* Each client sends `hello` and no more. The first of them is ended; returns the gate's figures then. */
static struct gate_stats first_is_ended(struct gate_config config, int clients, struct bytes hello)
{
    struct world world;
    struct gate *gate;
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof address;
    uint32_t taken = 0;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0), fds[8];
    ASSERT(fd >= 0);
    cr_assert(open_loop(&world, false) && bind(fd, (struct sockaddr *)&address, size) == 0 &&
        listen(fd, 8) == 0 && getsockname(fd, (struct sockaddr *)&address, &size) == 0);
    config.loop = world.loop;
    if (config.source == NULL) config.source = one_source;
    config.doors[0] = (struct gate_door){fd, config.doors[0].plain_too, NULL, take, &taken};
    config.doors[1].fd = config.doors[2].fd = -1;
    for (int i = 0; i < clients; i++) {
        fds[i] = socket(AF_INET, SOCK_STREAM, 0);
        ASSERT(fds[i] >= 0);
        cr_assert(connect(fds[i], (struct sockaddr *)&address, size) == 0 &&
            file_write_all(fds[i], hello) == OK);
    }
    cr_assert_eq(gate_open(&config, world.context, &gate), OK);
    for (; config.doors[0].plain_too && taken == 0; gate_poll(gate))
        loop_run(world.loop);
    char said[16];
    cr_assert_eq(read(fds[0], said, sizeof said), config.doors[0].plain_too ? 5 : 0);
    struct gate_stats stats = gate_stats(gate);
    gate_close(gate);
    for (int i = 0; i < clients; i++)
        close(fds[i]);
    close(fd);
    tls_context_close(world.context);
    loop_close(world.loop);
    return stats;
}

enum { LONG_MS = 100000 };

Test(gate, a_handshake_has_a_deadline)
{
    struct gate_config config = {.visitors_max = 4, .deadline_ms = 20, .patience_ms = LONG_MS};
    struct gate_stats stats = first_is_ended(config, 1, bytes_of_text("\x16\x03"));
    cr_assert(stats.timed_out == 1 && stats.visitors == 0 && stats.bytes == 0);
}

/* Keeps the thread busy for longer than the deadline. */
static uint32_t slow_source(const struct sockaddr_storage *peer)
{
    usleep(30 * 1000);
    return one_source(peer);
}

Test(gate, who_waits_for_his_turn_is_not_late)
{
    static const uint8_t hello[] = {0x16, 3, 1, 0, 4, 1, 2, 0, 0};
    struct gate_config config = {
        .source = slow_source, .visitors_max = 4, .deadline_ms = 20, .patience_ms = LONG_MS};
    struct gate_stats stats = first_is_ended(config, 1, bytes_of(hello, sizeof hello));
    cr_assert(stats.timed_out == 0 && stats.failed == 1, "its hello was read");
}

Test(gate, the_longest_silent_makes_room)
{
    struct gate_config config = {.visitors_max = 2, .deadline_ms = LONG_MS, .patience_ms = 20};
    struct gate_stats stats = first_is_ended(config, 3, bytes_of_text(""));
    cr_assert(stats.pushed_out == 1 && stats.visitors <= 2);
}

Test(gate, a_silent_client_of_a_shared_port_is_a_plain_one)
{
    struct gate_config config = {.doors = {{.plain_too = true}},
        .visitors_max = 4,
        .deadline_ms = 20,
        .patience_ms = LONG_MS};
    cr_assert_eq(first_is_ended(config, 1, bytes_of_text("")).timed_out, 0);
}

Test(gate, no_memory_is_held_for_a_hello_that_is_only_announced)
{
    static const uint8_t hello[] = {0x16, 3, 1, 0, 4, 1, 2, 0, 0};
    struct gate_config config = {.visitors_max = 4, .deadline_ms = LONG_MS, .patience_ms = LONG_MS};
    struct gate_stats stats = first_is_ended(config, 1, bytes_of(hello, sizeof hello));
    cr_assert(stats.failed == 1 && stats.bytes == 0);
}
