#define _GNU_SOURCE
#include <hiredis/hiredis.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

/* The load of scripts/benchmark programs, which builds it: what programs do beyond single keys, for any server of RESP.
 *
 *     program_load WORK SECONDS RATE DATABASE PORT...
 *
 * 50 clients, spread over the ports of 127.0.0.1, each do one operation after the other: together RATE a second, or
 * with 0 as many as they can. Prints the rate and latencies as JSON. An error of the server ends it. */

enum { CLIENTS = 50, LISTENERS_MAX = 100, LATENCIES_MAX = 1 << 22, KEYS = 100000 };

#define PAYLOAD "0123456789012345678901234567890123456789012345678901234567890123"
#define MESSAGE "*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$64\r\n" PAYLOAD "\r\n"
#define LIMITER                                                                                    \
    "local used = tonumber(redis.call('GET', KEYS[1]) or 0) "                                      \
    "if used >= tonumber(ARGV[1]) then return 0 end "                                              \
    "redis.call('INCR', KEYS[1]) redis.call('PEXPIRE', KEYS[1], ARGV[2]) return 1"

struct client {
    redisContext *redis;
    bool listens;
    int step; /* of its operation: so many commands were sent */
    uint64_t began_ns; /* or when it will */
};

struct work {
    const char *name;
    /* Appends the client's next command; false: the operation is done. `reply` is to the one before. */
    bool (*next)(struct client *client, const redisReply *reply);
    int subscribers, poppers;
};

static char limiter_sha[41];
static uint64_t latencies[LATENCIES_MAX], done, received;

[[noreturn]] static void fail(const char *what)
{
    fprintf(stderr, "program_load: %s\n", what);
    exit(1);
}

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

/* ---- the kinds of work ---- */

static bool next_limiter(struct client *client, const redisReply *reply)
{
    if (reply != NULL) return false;
    redisAppendCommand(client->redis, "EVALSHA %s 1 limit:%ld 1000000 60000", limiter_sha,
        (long)(now_ns() % KEYS));
    return true;
}

static bool next_xadd(struct client *client, const redisReply *reply)
{
    if (reply == NULL) redisAppendCommand(client->redis, "XADD events * data " PAYLOAD);
    return reply == NULL;
}

/* Reads one entry, and acknowledges it. */
static bool read_group(struct client *client, const redisReply *reply, int step)
{
    if (step == 0) {
        redisAppendCommand(
            client->redis, "XREADGROUP GROUP all c%d COUNT 1 STREAMS events >", client->redis->fd);
        return true;
    }
    if (step > 1) return false;
    if (reply->type != REDIS_REPLY_ARRAY) fail("the stream has run out of entries");
    const redisReply *entry = reply->element[0]->element[1]->element[0];
    redisAppendCommand(client->redis, "XACK events all %s", entry->element[0]->str);
    return true;
}

static bool next_group(struct client *client, const redisReply *reply)
{
    return read_group(client, reply, client->step);
}

static bool next_stream(struct client *client, const redisReply *reply)
{
    if (reply != NULL) return read_group(client, reply, client->step - 1);
    redisAppendCommand(client->redis, "XADD events MAXLEN ~ 10000 * data " PAYLOAD);
    return true;
}

static bool next_publish(struct client *client, const redisReply *reply)
{
    if (reply == NULL) redisAppendCommand(client->redis, "PUBLISH news " PAYLOAD);
    return reply == NULL;
}

static bool next_push(struct client *client, const redisReply *reply)
{
    if (reply == NULL) redisAppendCommand(client->redis, "LPUSH jobs " PAYLOAD);
    return reply == NULL;
}

/* A sorted set as a queue. */
static bool next_sorted(struct client *client, const redisReply *reply)
{
    unsigned long long time = now_ns();
    if (reply == NULL) redisAppendCommand(client->redis, "ZADD due %llu job:%llu", time, time);
    if (client->step == 1) redisAppendCommand(client->redis, "ZREMRANGEBYRANK due 0 -10001");
    return client->step < 2;
}

static const struct work works[] = {
    {"limiter", next_limiter, 0, 0},
    {"xadd", next_xadd, 0, 0},
    {"group", next_group, 0, 0},
    {"stream", next_stream, 0, 0},
    {"publish", next_publish, LISTENERS_MAX, 0},
    {"queue", next_push, 0, CLIENTS},
    {"sorted", next_sorted, 0, 0},
};

/* ---- the loop ---- */

static void flush(struct client *client)
{
    for (int whole = 0; whole == 0;) {
        if (redisBufferWrite(client->redis, &whole) != REDIS_OK) fail(client->redis->errstr);
    }
}

static void go_on(
    const struct work *work, struct client *client, const redisReply *reply, uint64_t spacing_ns)
{
    if (reply == NULL) client->began_ns = now_ns();
    if (!work->next(client, reply)) {
        latencies[done++ % LATENCIES_MAX] = now_ns() - client->began_ns;
        client->step = 0;
        client->began_ns += spacing_ns;
        return;
    }
    client->step++;
    flush(client);
}

static void pop(struct client *client)
{
    redisAppendCommand(client->redis, "BRPOP jobs 0");
    flush(client);
}

static void take(const struct work *work, struct client *client, uint64_t spacing_ns)
{
    static char messages[1 << 16];
    void *reply = NULL;
    if (client->listens && work->subscribers > 0) {
        ssize_t size = read(client->redis->fd, messages, sizeof messages);
        if (size <= 0) fail("a subscriber was disconnected");
        received += (uint64_t)size;
        return;
    }
    if (redisBufferRead(client->redis) != REDIS_OK ||
        redisGetReplyFromReader(client->redis, &reply) != REDIS_OK)
        fail(client->redis->errstr);
    if (reply == NULL) return;
    if (((redisReply *)reply)->type == REDIS_REPLY_ERROR) fail(((redisReply *)reply)->str);
    if (client->listens) {
        pop(client);
    } else {
        go_on(work, client, reply, spacing_ns);
    }
    freeReplyObject(reply);
}

static redisReply *ask(struct client *client, const char *command, const char *argument)
{
    redisReply *reply = redisCommand(client->redis, command, argument);
    if (reply == NULL) fail(client->redis->errstr);
    if (reply->type == REDIS_REPLY_ERROR && strncmp(reply->str, "BUSYGROUP", 9) != 0)
        fail(reply->str);
    return reply;
}

static void begin(const struct work *work, struct client *client, const char *database, int port)
{
    client->redis = redisConnect("127.0.0.1", port);
    if (client->redis == NULL || client->redis->err != 0) fail("no connection");
    freeReplyObject(ask(client, "SELECT %s", database));
    if (client->listens && work->subscribers > 0)
        freeReplyObject(ask(client, "SUBSCRIBE %s", "news"));
    if (client->listens && work->poppers > 0) pop(client);
}

static void prepare(struct client *client)
{
    redisReply *sha = ask(client, "SCRIPT LOAD %s", LIMITER);
    snprintf(limiter_sha, sizeof limiter_sha, "%s", sha->str);
    freeReplyObject(sha);
    freeReplyObject(ask(client, "XGROUP CREATE events %s 0 MKSTREAM", "all"));
}

static int compare(const void *a, const void *b)
{
    uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;
    return (left > right) - (left < right);
}

/* A message counts when all subscribers have it. */
static void report(const struct work *work, double seconds)
{
    size_t count = done < LATENCIES_MAX ? done : LATENCIES_MAX;
    if (work->subscribers > 0) done = received / strlen(MESSAGE) / (uint64_t)work->subscribers;
    qsort(latencies, count, sizeof *latencies, compare);
    printf("{\"operations_per_second\": %.0f, \"latency_ns\": {\"p50\": %llu, \"p99\": %llu}}\n",
        (double)done / seconds, (unsigned long long)latencies[count / 2],
        (unsigned long long)latencies[count * 99 / 100]);
}

int main(int argc, char **argv)
{
    static struct client clients[CLIENTS + LISTENERS_MAX];
    const struct work *work = NULL;
    for (size_t i = 0; argc > 5 && i < sizeof works / sizeof *works; i++) {
        if (strcmp(argv[1], works[i].name) == 0) work = &works[i];
    }
    if (work == NULL) fail("write WORK SECONDS RATE DATABASE PORT...");
    double seconds = strtod(argv[2], NULL), rate = strtod(argv[3], NULL);
    uint64_t spacing_ns = rate > 0 ? (uint64_t)(1e9 * CLIENTS / rate) : 0;
    int poller = epoll_create1(0);
    for (int i = 0; i < CLIENTS + work->subscribers + work->poppers; i++) {
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = &clients[i]};
        clients[i].listens = i >= CLIENTS;
        begin(work, &clients[i], argv[4], (int)strtol(argv[5 + i % (argc - 5)], NULL, 10));
        if (epoll_ctl(poller, EPOLL_CTL_ADD, clients[i].redis->fd, &event) != 0) fail("no epoll");
    }
    prepare(&clients[0]);
    uint64_t now = now_ns(), end_ns = now + (uint64_t)(seconds * 1e9);
    for (uint64_t i = 0; i < CLIENTS; i++)
        clients[i].began_ns = now + spacing_ns * i / CLIENTS;
    for (; now < end_ns; now = now_ns()) {
        struct epoll_event events[CLIENTS + LISTENERS_MAX];
        for (int i = 0; i < CLIENTS; i++) {
            if (clients[i].step == 0 && clients[i].began_ns <= now)
                go_on(work, &clients[i], NULL, spacing_ns);
        }
        int count = epoll_wait(poller, events, CLIENTS + LISTENERS_MAX, 1);
        for (int i = 0; i < count; i++)
            take(work, events[i].data.ptr, spacing_ns);
    }
    report(work, seconds);
    return 0;
}
