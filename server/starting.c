#define _GNU_SOURCE
#include "server/starting.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/json_writer.h"
#include "base/logger.h"
#include "base/progress.h"
#include "base/thread.h"
#include "base/units.h"
#include "server/core/tls.h"
#include "server/http/http.h"
#include "server/http/parse.h"

/* Programs take an open port for a node that serves, and a closed one for a reason to try another node. To keep both
 * kinds working:
 *
 * - The HTTP ports open only when the start has lasted CLOSED_MS, and the RESP ports only when it is over.
 * - A request that is no probe waits, and the HTTP front end answers it when the node runs. If its client gives up
 *   before that, the request is dropped, so that an old write cannot overwrite a newer one.
 * - The `duramen` commands get an error at once, because they try other nodes or retry by themselves.
 *
 * The event loop cannot do this work: its thread is the one that replays the WAL. */

enum {
    CLOSED_MS = 500,
    LOG_MS = 2000,
    POLL_MS = 20,
    HEAD_MS = 10000, /* from accept to the end of the request's head */
    LAST_HANDSHAKES_MS = 250, /* a connection cannot be handed over in the middle of one */
    CONNECTIONS_MAX = 128, /* at most half of them wait, so that probes always get in */
    READ_BYTES = 4096,
    UNREAD_BYTES_MAX = 1 << 20,
    ALERT_BYTES_MAX = 1024,
    PORTS = 2,
};

struct port {
    int fd; /* -1: none */
    bool takes_plain, takes_tls;
};

enum early_state { EARLY_FREE, EARLY_SILENT, EARLY_HANDSHAKE, EARLY_HEAD, EARLY_WAITING };

/* A connection that came during the start. */
struct early {
    enum early_state state;
    int fd;
    short events; /* for poll() */
    uint8_t source; /* a hash of the client's address */
    uint64_t accepted_ns;
    const struct port *port;
    struct tls_link *link; /* NULL: plaintext */
    struct buffer in; /* all that was read, decrypted; the parser's limits bound it */
    size_t parsed;
    struct http_parser parser;
};

struct phase {
    const char *name;
    uint64_t done_bytes, total_bytes;
};

struct starting {
    struct server *server;
    struct thread thread;
    struct phase phase; /* under the thread's lock */
    uint64_t began_ns, logged_ns;
    struct port ports[PORTS];
    struct early connections[CONNECTIONS_MAX];
    uint32_t capacity, waiting;
};

/* ---- progress ---- */

static void on_phase(void *ctx, const char *name, uint64_t done_bytes, uint64_t total_bytes)
{
    struct starting *starting = ctx;
    thread_lock(&starting->thread);
    starting->phase = (struct phase){name, done_bytes, total_bytes};
    thread_unlock(&starting->thread);
}

static struct phase current_phase(struct starting *starting)
{
    thread_lock(&starting->thread);
    struct phase phase = starting->phase;
    thread_unlock(&starting->thread);
    return phase;
}

static void log_progress(struct starting *starting, uint64_t now_ns)
{
    struct phase phase = current_phase(starting);
    if (strcmp(phase.name, STARTING_JOINS) == 0) starting->logged_ns = now_ns;
    if (now_ns - starting->logged_ns < LOG_MS * MILLISECOND) return;
    starting->logged_ns = now_ns;
    unsigned long long elapsed_s = (now_ns - starting->began_ns) / SECOND;
    if (phase.total_bytes == 0) {
        log_info("still starting", "phase=\"%s\" elapsed_s=%llu", phase.name, elapsed_s);
    } else {
        log_info("still starting", "phase=\"%s\" done_bytes=%llu total_bytes=%llu elapsed_s=%llu",
            phase.name, (unsigned long long)phase.done_bytes, (unsigned long long)phase.total_bytes,
            elapsed_s);
    }
}

/* ---- the end of a connection ---- */

/* Frees the slot, and returns the TLS state for the socket's next owner. If that fails, the socket is shut down. */
static struct loop_tls *release(struct starting *starting, struct early *early)
{
    bool encrypts = early->link != NULL && early->state != EARLY_HANDSHAKE;
    struct loop_tls *tls = encrypts ? loop_tls_open(early->link) : NULL;
    if (early->link != NULL && tls == NULL) {
        tls_link_close(early->link);
        (void)shutdown(early->fd, SHUT_RDWR);
    }
    starting->waiting -= early->state == EARLY_WAITING;
    early->state = EARLY_FREE;
    buffer_deinit(&early->in);
    http_parser_deinit(&early->parser);
    return tls;
}

static void close_with(struct starting *starting, struct early *early, const char *response)
{
    /* a socket that is closed with unread bytes is reset, and the client may never see the response */
    (void)!recv(early->fd, NULL, UNREAD_BYTES_MAX, MSG_DONTWAIT | MSG_TRUNC);
    loop_turn_away(early->fd, release(starting, early), response);
}

/* Answers 503 with this error code and the phase, or without a code that the process lives. */
static void respond(struct starting *starting, struct early *early, const char *code)
{
    struct phase phase = current_phase(starting);
    struct buffer body = {0};
    char message[128], response[512], percent[16] = "";
    if (phase.total_bytes > 0) {
        snprintf(percent, sizeof percent, ", %u%% done",
            (unsigned)(phase.done_bytes * 100 / phase.total_bytes));
    }
    snprintf(message, sizeof message, "the node is starting: %s%s", phase.name, percent);
    if (code == NULL) buffer_puts(&body, "{\"live\":true}\n");
    if (code != NULL) json_error_document(&body, code, bytes_of_text(message));
    snprintf(response, sizeof response,
        "HTTP/1.1 %s\r\nContent-Type: application/json\r\nX-Content-Type-Options: nosniff\r\n"
        "Cache-Control: no-store\r\nContent-Length: %zu\r\nConnection: close\r\n\r\n%.*s",
        code == NULL ? "200 OK" : "503 Service Unavailable\r\nRetry-After: 1", body.size,
        early->parser.head.method == METHOD_HEAD ? 0 : (int)body.size, (const char *)body.at);
    close_with(starting, early, body.failed ? "" : response);
    buffer_deinit(&body);
}

/* ---- requests ---- */

static bool asks_for(const struct http_head *head, const char *path)
{
    return (head->method == METHOD_GET || head->method == METHOD_HEAD) &&
        bytes_equal(head->target.path, bytes_of_text(path));
}

static void on_head(struct starting *starting, struct early *early)
{
    const struct http_head *head = &early->parser.head;
    /* the commands begin with an unknown method (server/observe/probe.h) */
    if (head->command.at != NULL || head->method == METHOD_OTHER) {
        respond(starting, early, "unreachable");
    } else if (asks_for(head, "/health/live")) {
        respond(starting, early, NULL);
    } else if (asks_for(head, "/health/ready") || asks_for(head, "/health/synced") ||
        starting->waiting >= starting->capacity / 2) {
        respond(starting, early, "not_ready");
    } else {
        early->state = EARLY_WAITING;
        early->events = POLLRDHUP;
        starting->waiting++;
    }
}

/* False: the connection has ended or is broken. */
static bool receive(struct early *early)
{
    uint8_t wire[READ_BYTES], plain[READ_BYTES + 2 * TLS_RECORD_MAX];
    ssize_t got = recv(early->fd, wire, sizeof wire, MSG_DONTWAIT);
    if (got <= 0) return got < 0 && errno == EAGAIN;
    struct bytes bytes = bytes_of(wire, (size_t)got);
    if (early->link != NULL) {
        size_t size;
        if (tls_read(early->link, &bytes, plain, sizeof plain, &size) != OK ||
            tls_output(early->link)->size > ALERT_BYTES_MAX)
            return false;
        bytes = bytes_of(plain, size);
    }
    return buffer_append(&early->in, bytes.at, bytes.size) == OK;
}

static void read_head(struct starting *starting, struct early *early)
{
    if (!receive(early)) {
        close_with(starting, early, "");
        return;
    }
    if (early->in.size == 0) return;
    struct bytes rest = bytes_skip(buffer_view(&early->in), early->parsed), data;
    enum http_event event = http_parse(&early->parser, &rest, &data);
    early->parsed = early->in.size - rest.size;
    if (event == HTTP_HEAD) on_head(starting, early);
    if (event == HTTP_ERROR) respond(starting, early, "not_ready");
}

static void shake_hands(struct starting *starting, struct early *early)
{
    if (early->link == NULL) early->link = tls_link_open(starting->server->tls->context);
    enum tls_step step = early->link == NULL ? TLS_FAILED : tls_handshake(early->link, early->fd);
    early->events = step == TLS_WANTS_WRITE ? POLLOUT : POLLIN;
    if (step == TLS_DONE) early->state = EARLY_HEAD;
    if (step == TLS_FAILED) close_with(starting, early, "");
}

static void on_ready(struct starting *starting, struct early *early)
{
    if (early->state == EARLY_SILENT) {
        uint8_t first = 0;
        (void)!recv(early->fd, &first, 1, MSG_PEEK); /* the next read fails in the same way */
        bool is_plain = early->port->takes_plain && first != TLS_FIRST_BYTE;
        early->state = is_plain ? EARLY_HEAD : EARLY_HANDSHAKE;
    }
    if (early->state == EARLY_HANDSHAKE) {
        shake_hands(starting, early);
    } else if (early->state == EARLY_HEAD) {
        read_head(starting, early);
    } else {
        respond(starting, early, "not_ready"); /* its client has closed */
    }
}

/* ---- the thread ---- */

/* Without a free slot, the address that has the most incomplete requests loses its oldest. */
static struct early *find_slot(struct starting *starting)
{
    int counts[UINT8_MAX + 1] = {0};
    struct early *end = starting->connections + starting->capacity, *victim = NULL;
    for (struct early *early = starting->connections; early < end; early++) {
        if (early->state == EARLY_FREE) return early;
        counts[early->source] += early->state != EARLY_WAITING;
    }
    for (struct early *early = starting->connections; early < end; early++) {
        if (early->state == EARLY_WAITING) continue;
        int more = victim == NULL ? 1 : counts[early->source] - counts[victim->source];
        if (more > 0 || (more == 0 && early->accepted_ns < victim->accepted_ns)) victim = early;
    }
    ASSERT(victim != NULL); /* at most half of the slots wait */
    close_with(starting, victim, "");
    return victim;
}

static void accept_one(struct starting *starting, const struct port *port)
{
    struct sockaddr_storage peer = {0};
    socklen_t size = sizeof peer;
    int fd = accept4(port->fd, (struct sockaddr *)&peer, &size, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) {
        if (errno != EAGAIN && errno != ECONNABORTED)
            (void)poll(NULL, 0, POLL_MS); /* no descriptor */
        return;
    }
    struct early *early = find_slot(starting);
    *early = (struct early){.state = port->takes_tls ? EARLY_SILENT : EARLY_HEAD,
        .fd = fd,
        .events = POLLIN,
        .source = (uint8_t)(server_source(&peer) * UINT32_C(0x9e3779b1) >> 24),
        .accepted_ns = clock_now_ns(),
        .port = port};
    http_parser_reset(&early->parser, UINT64_MAX);
}

/* Waits for events once, and handles them. Returns whether some connection may have a handshake to finish. */
static bool serve_once(struct starting *starting, bool accepts)
{
    struct pollfd files[CONNECTIONS_MAX + PORTS], *ports = files + starting->capacity;
    bool has_handshakes = false;
    for (uint32_t i = 0; i < starting->capacity; i++) {
        const struct early *early = &starting->connections[i];
        files[i] = (struct pollfd){early->state == EARLY_FREE ? -1 : early->fd, early->events, 0};
    }
    for (size_t i = 0; i < PORTS; i++)
        ports[i] = (struct pollfd){accepts ? starting->ports[i].fd : -1, POLLIN, 0};
    (void)poll(files, starting->capacity + PORTS, POLL_MS);
    uint64_t now_ns = clock_now_ns();
    for (uint32_t i = 0; i < starting->capacity; i++) {
        struct early *early = &starting->connections[i];
        if (files[i].revents != 0) on_ready(starting, early);
        if (early->state == EARLY_FREE || early->state == EARLY_WAITING) continue;
        if (now_ns - early->accepted_ns > HEAD_MS * MILLISECOND) close_with(starting, early, "");
        has_handshakes |= early->state == EARLY_SILENT || early->state == EARLY_HANDSHAKE;
    }
    for (size_t i = 0; i < PORTS; i++) {
        if (ports[i].revents != 0) accept_one(starting, &starting->ports[i]);
    }
    return has_handshakes;
}

static void run(void *ctx)
{
    struct starting *starting = ctx;
    uint64_t opens_ns = starting->began_ns + CLOSED_MS * MILLISECOND, now_ns = clock_now_ns();
    thread_lock(&starting->thread);
    bool is_long = thread_rest(&starting->thread, opens_ns > now_ns ? opens_ns - now_ns : 0);
    thread_unlock(&starting->thread);
    if (!is_long) return;
    for (struct port *port = starting->ports; port < starting->ports + PORTS; port++) {
        /* the main thread reports a failure, when it listens itself */
        if (port->fd >= 0 && listen(port->fd, SOMAXCONN) != 0) port->fd = -1;
    }
    while (!atomic_load(&starting->thread.stop)) {
        (void)serve_once(starting, true);
        log_progress(starting, clock_now_ns());
    }
    uint64_t until_ns = clock_now_ns() + LAST_HANDSHAKES_MS * MILLISECOND;
    while (serve_once(starting, false) && clock_now_ns() < until_ns) {
    }
}

/* ---- the main thread ---- */

enum err starting_open(struct server *server, uint64_t began_ns, struct starting **starting_out)
{
    const struct server_tls *tls = server->tls;
    struct starting *starting = calloc(1, sizeof *starting);
    if (starting == NULL) return ERR_NOMEM;
    starting->server = server;
    starting->phase.name = "opening the data directory";
    starting->began_ns = began_ns;
    starting->logged_ns = clock_now_ns();
    starting->capacity = server->http_connections_max < CONNECTIONS_MAX
        ? server->http_connections_max
        : CONNECTIONS_MAX;
    starting->ports[0] = (struct port){.fd = server->http_fd, .takes_plain = true};
    starting->ports[1] = (struct port){.fd = tls != NULL ? tls->http.fd : -1,
        .takes_plain = tls != NULL && tls_port_takes_plain(server, &tls->http),
        .takes_tls = true};
    enum err err = thread_start(
        &starting->thread, (struct thread_config){.name = "starting", .run = run, .ctx = starting});
    if (err != OK) {
        free(starting);
        return err;
    }
    progress_follow_phases(on_phase, starting);
    *starting_out = starting;
    return OK;
}

void starting_stop(struct starting *starting)
{
    progress_follow_phases(NULL, NULL);
    thread_stop(&starting->thread);
}

void starting_hand_over(struct starting *starting)
{
    for (uint32_t i = 0; i < starting->capacity; i++) {
        struct early *early = &starting->connections[i];
        if (early->state == EARLY_SILENT && early->port->takes_plain) early->state = EARLY_HEAD;
        if (early->state < EARLY_HEAD || fcntl(early->fd, F_SETFL, 0) != 0) continue;
        struct buffer in = early->in;
        early->in = (struct buffer){0};
        http_take_over(starting->server, early->fd, release(starting, early), buffer_view(&in));
        buffer_deinit(&in);
    }
}

void starting_close(struct starting *starting)
{
    if (starting == NULL) return;
    starting_stop(starting);
    for (uint32_t i = 0; i < starting->capacity; i++) {
        struct early *early = &starting->connections[i];
        if (early->state == EARLY_WAITING) respond(starting, early, "not_ready");
        if (early->state != EARLY_FREE) close_with(starting, early, "");
    }
    free(starting);
}
