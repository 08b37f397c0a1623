#define _GNU_SOURCE
#include "base/dial.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

int dial_resolve(const char *address, struct addrinfo **list_out)
{
    char host[256];
    const char *colon = strrchr(address, ':');
    int bracket = address[0] == '[' && colon[-1] == ']';
    snprintf(host, sizeof host, "%.*s", (int)(colon - address) - 2 * bracket, address + bracket);
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    return getaddrinfo(host, colon + 1, &hints, list_out);
}

bool dial_is_unknown(const char *address)
{
    struct addrinfo *list;
    int failed = dial_resolve(address, &list);
    if (failed == 0) freeaddrinfo(list);
    return failed == EAI_NONAME;
}

int dial(const char *address, unsigned timeout_s, const char **reason_out)
{
    const char *colon = strrchr(address, ':');
    *reason_out = "it is not HOST:PORT";
    if (colon == NULL || colon == address || colon[1] == '\0') return -1;
    struct addrinfo *list;
    int failed = dial_resolve(address, &list);
    *reason_out = gai_strerror(failed);
    if (failed != 0) return -1;
    int fd = -1, on = 1;
    struct timeval timeout = {.tv_sec = timeout_s};
    for (struct addrinfo *each = list; each != NULL && fd < 0; each = each->ai_next) {
        fd = socket(each->ai_family, each->ai_socktype | SOCK_CLOEXEC, each->ai_protocol);
        if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) == 0 &&
            setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) == 0 &&
            setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) == 0 &&
            connect(fd, each->ai_addr, each->ai_addrlen) == 0)
            break;
        *reason_out = strerror(errno == EINPROGRESS ? ETIMEDOUT : errno);
        if (fd >= 0) close(fd);
        fd = -1;
    }
    freeaddrinfo(list);
    return fd;
}
