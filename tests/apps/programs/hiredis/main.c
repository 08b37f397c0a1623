// A post office with hiredis: letters counted with the plain and the pipelined interface, then delivered with the
// asynchronous one on libevent: one connection listens, another publishes.
#include <event2/event.h>
#include <hiredis/adapters/libevent.h>
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static const char *doing = "starting";
static char prefix[64];
static int heard;
static struct event_base *base;

static void fail(const char *text)
{
    printf("failed while %s: %s\n", doing, text);
    exit(1);
}

// Ends the program unless the reply is this text, number or count of elements.
static void expect(redisReply *reply, redisContext *context, const char *text, long long number)
{
    if (!reply) fail(context && context->errstr[0] ? context->errstr : "no reply");
    if (reply->type == REDIS_REPLY_ERROR) fail(reply->str);
    long long got = reply->type == REDIS_REPLY_ARRAY ? (long long)reply->elements : reply->integer;
    if (text ? !reply->str || strcmp(reply->str, text) != 0 : got != number)
        fail("the reply is not the expected one");
}

static void ask(redisContext *office, const char *text, long long number, const char *format,
    const char *a, const char *b)
{
    redisReply *reply = redisCommand(office, format, prefix, a, b);
    expect(reply, office, text, number);
    freeReplyObject(reply);
}

static void on_message(redisAsyncContext *ear, void *data, void *publisher)
{
    redisReply *reply = data;
    if (!reply && heard == 3) { // hiredis's last call, when the connection ends
        event_base_loopbreak(base);
        return;
    }
    if (!reply || reply->type == REDIS_REPLY_ERROR) fail(reply ? reply->str : ear->errstr);
    if (strcmp(reply->element[0]->str, "subscribe") == 0) {
        for (int i = 0; i < 3; i++)
            redisAsyncCommand(publisher, NULL, NULL, "PUBLISH %s:door letter-%d", prefix, i);
        return;
    }
    char wanted[16];
    snprintf(wanted, sizeof wanted, "letter-%d", heard++);
    if (strcmp(reply->element[2]->str, wanted) != 0) fail("the letters came in another order");
    if (heard < 3) return;
    redisAsyncDisconnect(publisher);
    redisAsyncDisconnect(ear);
}

int main(int argc, char **argv)
{
    int port = argc > 1 ? atoi(argv[1]) : 0;
    const char *db = argc > 2 ? argv[2] + (argv[2][0] == '/') : "0";
    if (!port) fail("usage: run PORT [DB]");
    setvbuf(stdout, NULL, _IOLBF, 0);
    snprintf(prefix, sizeof prefix, "app-hiredis:%lx%x", (long)time(NULL), (unsigned)getpid());

    redisContext *office = redisConnectWithTimeout("127.0.0.1", port, (struct timeval){3, 0});
    if (!office || office->err) fail(office ? office->errstr : "no memory");
    redisSetTimeout(office, (struct timeval){5, 0});
    redisReply *reply = redisCommand(office, "SELECT %s", db);
    expect(reply, office, "OK", 0);
    freeReplyObject(reply);

    doing = "sorting letters into boxes";
    ask(office, NULL, 2, "HSET %s:box %s 1 %s 2", "ann", "bob");
    ask(office, "2", 0, "HGET %s:box %s", "bob", "");
    ask(office, NULL, 2, "RPUSH %s:bag %s %s", "first", "second");
    ask(office, NULL, 2, "LRANGE %s:bag 0 -1", "", "");

    doing = "counting in a pipeline";
    for (int i = 0; i < 1000; i++)
        redisAppendCommand(office, "INCR %s:letters", prefix);
    for (int i = 1; i <= 1000; i++) {
        if (redisGetReply(office, (void **)&reply) != REDIS_OK) fail(office->errstr);
        expect(reply, office, NULL, i);
        freeReplyObject(reply);
    }

    doing = "delivering with the asynchronous interface";
    base = event_base_new();
    redisAsyncContext *ear = redisAsyncConnect("127.0.0.1", port),
                      *mouth = redisAsyncConnect("127.0.0.1", port);
    if (ear->err || mouth->err) fail("no connection");
    redisLibeventAttach(ear, base);
    redisLibeventAttach(mouth, base);
    redisAsyncCommand(ear, on_message, mouth, "SUBSCRIBE %s:door", prefix);
    event_base_loopexit(base, &(struct timeval){8, 0});
    event_base_dispatch(base);
    if (heard != 3) fail("not all letters came within 8 s");

    doing = "cleaning up";
    reply = redisCommand(office, "DEL %s:box %s:bag %s:letters", prefix, prefix, prefix);
    expect(reply, office, NULL, 3);
    freeReplyObject(reply);
    redisFree(office);
    puts("ok hiredis: a post office with plain, pipelined and asynchronous commands");
    return 0;
}
