#define _GNU_SOURCE
#include <arpa/inet.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/logger.h"
#include "server/loop/gate.h"
#include "tls/certificate.h"
#include "tls/remote.h"

/* The gate's thread beside the loop's, for ThreadSanitizer. Clients with TLS, without it, and with half a hello share
 * fewer places than they are, while the loop replaces the context, reads the figures and uses the links that it is
 * given. In the end the gate is closed with visitors in it. */

enum { CLIENTS = 6, ROUNDS = 15, PLACES = 4, RELOAD_EVERY = 5, TIMEOUT_S = 120 };

static const char greeting[] = "taken";

static struct loop *loop;
static struct gate *gate;
static char pem_path[32], address[32];
static struct remote_context with_tls, without_tls;
static atomic_uint finished;
static uint32_t encrypted, plain;

static int make_pem(void)
{
    struct timespec now;
    struct certificate ca = {0}, made = {0};
    clock_gettime(CLOCK_REALTIME, &now);
    struct certificate_order of_ca = {CERTIFICATE_CA, "test", NULL, now.tv_sec, 1};
    struct certificate_order order = {CERTIFICATE_SERVER, "node", "127.0.0.1", now.tv_sec, 1};
    ASSERT(certificate_make(&of_ca, &ca, &ca) == NULL);
    ASSERT(certificate_make(&order, &ca, &made) == NULL);
    int fd = memfd_create("pem", 0);
    ASSERT(fchmod(fd, 0600) == 0 && file_write_all(fd, buffer_view(&made.text)) == OK &&
        file_write_all(fd, buffer_view(&made.key)) == OK);
    snprintf(pem_path, sizeof pem_path, "/proc/self/fd/%d", fd);
    certificate_deinit(&ca);
    certificate_deinit(&made);
    return fd;
}

static struct tls_context *open_context(void)
{
    struct tls_config config = {.cert = pem_path, .key = pem_path};
    struct tls_context *context;
    char detail[512];
    ASSERT(tls_context_open(&config, &context, detail, sizeof detail) == OK);
    return context;
}

static int open_listener(void)
{
    struct sockaddr_in own = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof own;
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    ASSERT(fd >= 0 && bind(fd, (struct sockaddr *)&own, size) == 0 && listen(fd, 64) == 0 &&
        getsockname(fd, (struct sockaddr *)&own, &size) == 0);
    snprintf(address, sizeof address, "127.0.0.1:%u", ntohs(own.sin_port));
    return fd;
}

/* ---- the clients ---- */

static struct remote visit(const struct remote_context *context, const char *first)
{
    struct remote remote;
    char sentence[REMOTE_SENTENCE_SIZE];
    ASSERT(remote_open(&remote, context, address, TIMEOUT_S, sentence) == OK);
    ASSERT(remote_send_all(&remote, bytes_of_text(first)));
    return remote;
}

static void be_greeted(struct remote remote)
{
    char heard[sizeof greeting] = "";
    ASSERT(remote_receive(&remote, heard, sizeof heard - 1) > 0 && strcmp(heard, greeting) == 0);
    remote_close(&remote);
}

static void *run_client(void *unused)
{
    for (int i = 0; i < ROUNDS; i++) {
        struct remote half = visit(&without_tls, "\x16\x03");
        remote_close(&half);
        be_greeted(visit(&without_tls, "x"));
        be_greeted(visit(&with_tls, ""));
    }
    atomic_fetch_add(&finished, 1);
    loop_wake(loop);
    return unused;
}

/* ---- the loop ---- */

static uint32_t source_of(const struct sockaddr_storage *peer)
{
    return ((const struct sockaddr_in *)peer)->sin_port % 3;
}

static void take(void *ctx, int fd, struct loop_tls *tls)
{
    char first;
    (void)ctx;
    if (tls == NULL) ASSERT(read(fd, &first, 1) == 1);
    (*(tls == NULL ? &plain : &encrypted))++;
    loop_turn_away(fd, tls, greeting);
    ASSERT(gate_stats(gate).visitors <= PLACES);
    if ((plain + encrypted) % RELOAD_EVERY != 0) return;
    struct tls_context *context = open_context();
    gate_use(gate, context);
    tls_context_close(context);
}

static void on_wake(void *ctx)
{
    (void)ctx;
    gate_poll(gate);
    if (atomic_load(&finished) == CLIENTS) loop_stop(loop);
}

int main(void)
{
    char sentence[REMOTE_SENTENCE_SIZE];
    logger_setup(LOG_WARN, false);
    int pem = make_pem(), listener = open_listener();
    ASSERT(remote_context_init(&with_tls, &(struct remote_access){.ca = pem_path}, sentence));
    ASSERT(loop_open(&(struct loop_config){.on_wake = on_wake}, &loop) == OK);
    struct gate_config config = {.loop = loop,
        .doors = {{.fd = listener, .plain_too = true, .take = take}, {.fd = -1}, {.fd = -1}},
        .source = source_of,
        .visitors_max = PLACES,
        .deadline_ms = TIMEOUT_S * 1000,
        .patience_ms = TIMEOUT_S * 1000};
    struct tls_context *context = open_context();
    ASSERT(gate_open(&config, context, &gate) == OK);
    tls_context_close(context);

    pthread_t clients[CLIENTS];
    for (int i = 0; i < CLIENTS; i++)
        ASSERT(pthread_create(&clients[i], NULL, run_client, NULL) == 0);
    loop_run(loop);
    for (int i = 0; i < CLIENTS; i++)
        pthread_join(clients[i], NULL);
    ASSERT(encrypted == CLIENTS * ROUNDS && plain == encrypted);
    ASSERT(gate_stats(gate).full == encrypted);

    struct remote left[] = {visit(&without_tls, "\x16\x03"), visit(&with_tls, "")};
    gate_close(gate);
    remote_close(&left[0]);
    remote_close(&left[1]);
    remote_context_deinit(&with_tls);
    loop_close(loop);
    close(listener);
    close(pem);
    return 0;
}
