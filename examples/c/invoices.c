#define _GNU_SOURCE
#include <hiredis/hiredis.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

/* Gives out invoice numbers without gaps or repeats, with hiredis. Reads a customer a line, and prints its number.
 *
 * The answer to a write can be lost, and a second INCR would skip a number. So the command is wrapped in DURAMEN.ONCE,
 * with an id of this process and a sequence number: sent again, through any node, it gets the first answer. */

enum { NODES_MAX = 16, PATIENCE_SECONDS = 30, PAUSE_US = 100000 };

struct store {
    char *nodes[NODES_MAX]; /* "host:port" or "port" */
    size_t node_count, connections;
    const char *password; /* NULL: none */
    redisContext *context; /* NULL: not connected */
    unsigned long long id, sequence;
    char error[256]; /* the last one */
    bool final; /* another try would end the same way */
};

static bool begins(const char *text, const char *word)
{
    return strncmp(text, word, strlen(word)) == 0;
}

/* Frees the reply, and keeps its number. False: it was an error, or none came. */
static bool take(struct store *store, redisReply *reply, long long *number_out)
{
    bool good = reply != NULL && reply->type != REDIS_REPLY_ERROR;
    if (good) {
        *number_out = reply->integer;
    } else {
        const char *error = reply != NULL ? reply->str : store->context->errstr;
        snprintf(store->error, sizeof store->error, "%s", error);
        store->final = reply != NULL && !begins(error, "UNKNOWN") &&
            !begins(error, "CLUSTERDOWN") && !begins(error, "TRYAGAIN");
    }
    freeReplyObject(reply);
    return good;
}

static bool connect_next(struct store *store)
{
    const char *node = store->nodes[store->connections++ % store->node_count];
    const char *colon = strrchr(node, ':');
    char host[256] = "127.0.0.1";
    if (colon != NULL) snprintf(host, sizeof host, "%.*s", (int)(colon - node), node);
    int port = (int)strtol(colon != NULL ? colon + 1 : node, NULL, 10);
    /* a node answers within two seconds, if only with an error; one that takes longer hangs */
    struct timeval timeout = {.tv_sec = 3};
    long long unused;
    store->context = redisConnectWithTimeout(host, port, timeout);
    if (store->context == NULL) abort(); /* out of memory */
    if (store->context->err != 0 || redisSetTimeout(store->context, timeout) != REDIS_OK)
        return take(store, NULL, &unused);
    return store->password == NULL ||
        take(store, redisCommand(store->context, "AUTH %s", store->password), &unused);
}

/* Tries one node after the other, always with the same sequence number. */
static bool next_number(struct store *store, long long *number_out)
{
    store->sequence++;
    for (time_t until = time(NULL) + PATIENCE_SECONDS; !store->final && time(NULL) <= until;
        usleep(PAUSE_US)) {
        if (store->context != NULL || connect_next(store)) {
            redisReply *reply = redisCommand(store->context,
                "DURAMEN.ONCE %llu %llu INCR invoice:number", store->id, store->sequence);
            if (take(store, reply, number_out)) return true;
        }
        redisFree(store->context);
        store->context = NULL;
    }
    return false;
}

int main(void)
{
    static char fallback[] = "127.0.0.1:7379";
    struct store store = {.password = getenv("DURAMEN_PASSWORD")};
    char *nodes = getenv("DURAMEN_NODE"), customer[256];
    if (nodes == NULL) nodes = fallback;
    while (nodes != NULL && store.node_count < NODES_MAX)
        store.nodes[store.node_count++] = strsep(&nodes, ",");
    if (getrandom(&store.id, sizeof store.id, 0) != sizeof store.id) return 1;
    store.id >>= 1;
    signal(SIGPIPE, SIG_IGN); /* a broken connection is an error, not the end */

    while (scanf(" %255[^\n]", customer) == 1) {
        long long number;
        if (!next_number(&store, &number)) {
            fprintf(stderr, "no number is confirmed for %s: %s\n", customer, store.error);
            return 1;
        }
        printf("%06lld %s\n", number, customer);
        fflush(stdout);
    }
    redisFree(store.context);
    return 0;
}
