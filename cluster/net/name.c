#define _GNU_SOURCE
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

#include "base/thread.h"
#include "cluster/net/transport.h"

/* Where a peer is, by its name. NNG would try the first address that a name has, and no other. So names are looked up
 * here, and NNG gets numbers. A lookup may take many seconds, so a thread makes it. */

enum { FRESH_MS = 1000 }; /* a lookup is not repeated sooner */

struct name {
    char address[ADDRESS_SIZE];
    bool number; /* nobody has to be asked */
    struct thread thread; /* its lock is that of the rest */
    int users; /* a peer, and the thread */
    bool asked; /* there is a thread */
    uint64_t told_ms; /* when it ended; 0: never yet */
    struct name_urls urls; /* the last that were found */
};

/* ---- lookups ---- */

int name_look_up(const char *address, bool number, struct name_urls *urls_out)
{
    char host[ADDRESS_SIZE];
    const char *port = strrchr(address, ':') + 1;
    bool brackets = address[0] == '[';
    snprintf(
        host, sizeof host, "%.*s", (int)(port - 1 - address) - 2 * brackets, address + brackets);
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    if (number) hints.ai_flags |= AI_NUMERICHOST;
    struct addrinfo *found;
    int code = getaddrinfo(host, port, &hints, &found);
    if (code != 0) return code;
    urls_out->count = 0;
    for (const struct addrinfo *each = found; each != NULL; each = each->ai_next) {
        char *url = urls_out->urls[urls_out->count];
        if (urls_out->count == NAME_URLS_MAX ||
            getnameinfo(
                each->ai_addr, each->ai_addrlen, host, sizeof host, NULL, 0, NI_NUMERICHOST) != 0)
            continue;
        const char *form = each->ai_family == AF_INET6 ? "tcp://[%s]:%s" : "tcp://%s:%s";
        snprintf(url, ADDRESS_SIZE, form, host, port);
        urls_out->count++;
    }
    freeaddrinfo(found);
    return urls_out->count == 0 ? EAI_NONAME : 0;
}

static void look_up(void *ctx)
{
    struct name *name = ctx;
    struct name_urls urls;
    int code = name_look_up(name->address, false, &urls);
    thread_lock(&name->thread);
    if (code == 0) name->urls = urls; /* else it may still be where it was */
    name->told_ms = now_ms();
    name->asked = false;
    thread_unlock(&name->thread);
    name_leave(name);
}

/* Under the lock. */
static void ask(struct name *name)
{
    struct thread_config config = {.name = "name", .run = look_up, .ctx = name};
    if (name->asked || thread_start(&name->thread, config) != OK) return;
    thread_detach(&name->thread);
    name->asked = true;
    name->users++;
}

bool name_url(struct name *name, unsigned attempt, char url_out[ADDRESS_SIZE])
{
    thread_lock(&name->thread);
    bool fresh = name->number || (name->told_ms != 0 && now_ms() - name->told_ms < FRESH_MS);
    bool known = fresh && name->urls.count > 0;
    if (known) memcpy(url_out, name->urls.urls[attempt % name->urls.count], ADDRESS_SIZE);
    if (!fresh) ask(name);
    thread_unlock(&name->thread);
    return known;
}

bool name_is_tried(struct name *name, unsigned attempt)
{
    thread_lock(&name->thread);
    size_t count = name->urls.count;
    bool tried = count > 0 ? attempt >= count : name->told_ms != 0;
    thread_unlock(&name->thread);
    return tried;
}

/* ---- life ---- */

struct name *name_new(const char *address)
{
    struct name *name = calloc(1, sizeof *name);
    if (name == NULL) return NULL;
    snprintf(name->address, sizeof name->address, "%s", address);
    name->users = 1;
    name->number = name_look_up(address, true, &name->urls) == 0;
    return name;
}

const char *name_text(const struct name *name)
{
    return name->address;
}

void name_leave(struct name *name)
{
    thread_lock(&name->thread);
    bool last = --name->users == 0;
    thread_unlock(&name->thread);
    if (last) free(name);
}
