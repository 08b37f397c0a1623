#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

/* The load of scripts/benchmark sweep. It repeats one operation, which is one or more commands, at a port of 127.0.0.1.
 * load.py builds it, and writes a struct plan and its pieces to the standard input.
 *
 * Each client sends a pipeline of operations, and waits for all their replies. What an operation sends depends only on
 * its number and its client. Prints counts as JSON. An error reply ends it. */

enum { CLIENTS_MAX = 50, PIPELINE_MAX = 1024, READ_SIZE = 1 << 18, PATIENCE_MS = 600000 };

struct plan {
    uint64_t port, clients, pipeline;
    uint64_t first, count; /* the operations' numbers */
    uint64_t pid, cpu_ns; /* no pipeline begins once that process has used this time; 0: no limit */
    uint64_t commands, pieces; /* of one operation */
    uint64_t text_size; /* the text follows the pieces */
};

/* load.py has the same order, and says what the placeholders mean. */
enum kind { TEXT, WORD_BEGIN, WORD_END, SLICE, DRAW, ANY, OWN, CLIENT, NUMBER, TURN, CURSOR };

struct piece {
    uint64_t kind, size, from;
};

struct buffer {
    char *at;
    size_t size, room;
};

struct operation {
    uint64_t number;
    uint64_t cursor; /* not 0: it is sent again */
};

struct client {
    struct buffer out, in;
    size_t sent;
    struct operation operations[PIPELINE_MAX];
    uint64_t count; /* of operations in flight */
    uint64_t replies; /* that have begun to arrive */
    int64_t values_left; /* of the last one, at any depth */
    bool wants_cursor;
};

static struct plan plan;
static struct piece *pieces;
static const char *text, *samples;
static size_t samples_size;
static bool has_cursor;
static struct client clients[CLIENTS_MAX];
static struct pollfd sockets[CLIENTS_MAX];
static uint64_t begun, turns, empty_replies, traffic;

[[noreturn]] static void fail(const char *what)
{
    fprintf(stderr, "%s\n", what);
    exit(1);
}

static char *reserve(struct buffer *buffer, size_t size)
{
    if (buffer->at == NULL || buffer->room - buffer->size < size) {
        buffer->room = 2 * (buffer->size + size) + 1;
        char *larger = realloc(buffer->at, buffer->room);
        if (larger == NULL) fail("no memory");
        buffer->at = larger;
    }
    return buffer->at + buffer->size;
}

static void append(struct buffer *buffer, const char *bytes, size_t size)
{
    if (size > 0) memcpy(reserve(buffer, size), bytes, size);
    buffer->size += size;
}

/* With printf() the load would be slower than the servers, and they would get smaller batches. */
static void append_number(struct buffer *buffer, uint64_t number)
{
    char digits[20];
    size_t first = sizeof digits;
    do {
        digits[--first] = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    append(buffer, digits + first, sizeof digits - first);
}

/* The same arguments give the same result. */
static uint64_t random_below(uint64_t bound, uint64_t number, uint64_t salt)
{
    uint64_t bits = number * 0x9e3779b97f4a7c15 + salt;
    for (int i = 0; i < 2; i++)
        bits = (bits ^ bits >> 32) * 0xd6e8feb86659fd93;
    return (bits ^ bits >> 32) % bound;
}

/* ---- requests ---- */

static uint64_t number_of(const struct piece *piece, struct operation operation, uint64_t client)
{
    uint64_t place = UINT8_MAX + (uint64_t)(piece - pieces); /* above the letters of DRAW */
    switch (piece->kind) {
    case DRAW:
        return random_below(piece->size, operation.number, piece->from);
    case ANY:
        return random_below(piece->size, operation.number, place);
    case OWN:
        return client +
            plan.clients * random_below(piece->size / plan.clients, operation.number, 0);
    case CLIENT:
        return client;
    case NUMBER:
        return operation.number / piece->size;
    case TURN:
        return turns++ % piece->size;
    default:
        return operation.cursor;
    }
}

static void append_operation(struct client *client, struct operation operation)
{
    static struct buffer word;
    struct buffer *to = &client->out;
    for (const struct piece *piece = pieces; piece < pieces + plan.pieces; piece++) {
        if (piece->kind == TEXT) {
            append(to, text + piece->from, piece->size);
        } else if (piece->kind == WORD_BEGIN) {
            to = &word;
            word.size = 0;
        } else if (piece->kind == WORD_END) {
            to = &client->out;
            append(to, "$", 1);
            append_number(to, word.size);
            append(to, "\r\n", 2);
            append(to, word.at, word.size);
            append(to, "\r\n", 2);
        } else if (piece->kind == SLICE) { /* of the first or second half of the samples */
            size_t half = samples_size / 2;
            size_t at =
                random_below(half - piece->size, operation.number, (uint64_t)(piece - pieces));
            append(to, samples + piece->from * half + at, piece->size);
        } else {
            append_number(to, number_of(piece, operation, (uint64_t)(client - clients)));
        }
    }
}

static void begin_pipeline(struct client *client, bool takes_new)
{
    uint64_t count = 0;
    for (uint64_t i = 0; i < client->count; i++) {
        if (client->operations[i].cursor != 0) client->operations[count++] = client->operations[i];
    }
    while (takes_new && count < plan.pipeline && begun < plan.count)
        client->operations[count++] = (struct operation){.number = plan.first + begun++};
    client->count = count;
    client->replies = client->sent = client->out.size = 0;
    for (uint64_t i = 0; i < count; i++)
        append_operation(client, client->operations[i]);
    traffic += client->out.size;
}

static void send_more(struct client *client, struct pollfd *socket)
{
    if (client->sent < client->out.size) {
        ssize_t size = send(socket->fd, client->out.at + client->sent,
            client->out.size - client->sent, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (size < 0 && errno != EAGAIN) fail("the server has closed the connection");
        if (size > 0) client->sent += (size_t)size;
    }
    socket->events = client->sent < client->out.size ? POLLIN | POLLOUT : POLLIN;
}

/* ---- replies ---- */

/* Takes a value, or the head of an array. Returns its end, or NULL if it is incomplete. */
static char *take_value(struct client *client, char *at, const char *end)
{
    char *next = memchr(at, '\n', (size_t)(end - at));
    if (next++ == NULL) return NULL;
    if (*at == '-') {
        next[-2] = '\0';
        fail(at);
    }
    int64_t size = *at == '$' || *at == '*' ? strtoll(at + 1, NULL, 10) : 0;
    bool is_string = *at == '$' && size >= 0;
    if (is_string && end - next < size + 2) return NULL;
    if (client->values_left == 0) {
        client->replies++;
        client->values_left = 1;
        client->wants_cursor = has_cursor;
        empty_replies += size < 0 || (*at == '*' && size == 0);
    }
    client->values_left += (*at == '*' && size > 0 ? size : 0) - 1;
    if (!is_string) return next;
    if (client->wants_cursor) {
        client->operations[(client->replies - 1) / plan.commands].cursor = strtoull(next, NULL, 10);
        client->wants_cursor = false;
    }
    return next + size + 2;
}

static void receive(struct client *client, int socket)
{
    struct buffer *in = &client->in;
    ssize_t size = read(socket, reserve(in, READ_SIZE), READ_SIZE);
    if (size <= 0) fail("the server has closed the connection");
    traffic += (uint64_t)size;
    char *at = in->at, *end = in->at + in->size + size;
    for (char *next; (next = take_value(client, at, end)) != NULL;)
        at = next;
    in->size = (size_t)(end - at);
    memmove(in->at, at, in->size);
}

/* ---- the loop ---- */

static uint64_t server_cpu_ns(void)
{
    static clockid_t clock;
    struct timespec used;
    if (plan.cpu_ns == 0) return 0;
    if ((clock == 0 && clock_getcpuclockid((pid_t)plan.pid, &clock) != 0) ||
        clock_gettime(clock, &used) != 0)
        fail("the server has ended");
    return (uint64_t)used.tv_sec * 1000000000 + (uint64_t)used.tv_nsec;
}

static void run(void)
{
    uint64_t end_ns = server_cpu_ns() + plan.cpu_ns;
    for (bool takes_new = true;; takes_new = takes_new && server_cpu_ns() <= end_ns) {
        bool waits = false;
        for (uint64_t i = 0; i < plan.clients; i++) {
            struct client *client = &clients[i];
            if ((sockets[i].revents & ~POLLOUT) != 0) receive(client, sockets[i].fd);
            if (client->replies == client->count * plan.commands && client->values_left == 0)
                begin_pipeline(client, takes_new);
            send_more(client, &sockets[i]);
            waits |= client->count > 0;
        }
        if (!waits) return;
        if (poll(sockets, plan.clients, PATIENCE_MS) <= 0) fail("no reply");
    }
}

static void *read_input(size_t size)
{
    /* NOLINTNEXTLINE(clang-analyzer-optin.taint.TaintedAlloc): the sweep itself writes the plan */
    void *bytes = malloc(size);
    if (bytes == NULL || fread(bytes, 1, size, stdin) != size) fail("the plan is incomplete");
    return bytes;
}

static int connect_to_server(void)
{
    struct sockaddr_in address = {.sin_family = AF_INET,
        .sin_port = htons((uint16_t)plan.port),
        .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int fd = socket(AF_INET, SOCK_STREAM, 0), yes = 1;
    if (fd < 0 || connect(fd, (struct sockaddr *)&address, sizeof address) != 0 ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes) != 0)
        fail("no connection");
    return fd;
}

int main(int argc, char **argv)
{
    int file = argc == 2 ? open(argv[1], O_RDONLY) : -1;
    if (file < 0) fail("give the file of samples");
    samples_size = (size_t)lseek(file, 0, SEEK_END);
    samples = mmap(NULL, samples_size, PROT_READ, MAP_SHARED, file, 0);
    if (samples == MAP_FAILED) fail("cannot map the samples");
    if (fread(&plan, sizeof plan, 1, stdin) != 1) fail("the plan is incomplete");
    if (plan.commands == 0) fail("the plan has no command");
    if (plan.clients > CLIENTS_MAX || plan.pipeline > PIPELINE_MAX) fail("the plan is too large");
    pieces = read_input(plan.pieces * sizeof *pieces);
    text = read_input(plan.text_size);
    for (uint64_t i = 0; i < plan.pieces; i++)
        has_cursor |= pieces[i].kind == CURSOR;
    for (uint64_t i = 0; i < plan.clients; i++)
        sockets[i].fd = connect_to_server();
    run();
    printf("{\"operations\": %llu, \"empty_replies\": %llu, \"traffic\": %llu}\n",
        (unsigned long long)begun, (unsigned long long)empty_replies, (unsigned long long)traffic);
    return 0;
}
