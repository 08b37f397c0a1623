/* Called as ../tls_clients.py says, which also builds it. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <hiredis/hiredis.h>
#include <hiredis/hiredis_ssl.h>

static void fail(const char *why)
{
    printf("failed: %s\n", why);
    exit(1);
}

static const char *text_of(redisContext *redis, redisReply *reply)
{
    if (reply == NULL) fail(redis->errstr);
    if (reply->type == REDIS_REPLY_ERROR) fail(reply->str);
    return reply->str;
}

int main(int argc, char **argv)
{
    static char value[100001];
    if (argc != 7) fail("six arguments are needed");
    const char *cert = argv[3][0] != '\0' ? argv[3] : NULL, *key = cert != NULL ? argv[4] : NULL;
    redisSSLContextError error = REDIS_SSL_CTX_NONE;
    redisSSLContext *tls = redisCreateSSLContext(argv[2], NULL, cert, key, NULL, &error);
    if (tls == NULL) fail(redisSSLContextGetError(error));
    redisContext *redis = redisConnect("127.0.0.1", atoi(argv[1]));
    if (redis->err != 0 || redisInitiateSSLWithContext(redis, tls) != REDIS_OK) fail(redis->errstr);
    if (argv[5][0] != '\0') text_of(redis, redisCommand(redis, "AUTH %s %s", argv[5], argv[6]));
    memset(value, 'x', sizeof value - 1);
    if (strcmp(text_of(redis, redisCommand(redis, "ECHO %s", value)), value) != 0)
        fail("the value came back changed");
    puts(text_of(redis, redisCommand(redis, "ACL WHOAMI")));
    return 0;
}
