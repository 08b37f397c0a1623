#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>

/* NNG looks up numbers, too, and only those of a kind that the machine's network has (AI_ADDRCONFIG). So a machine with
 * IPv6 alone would not find its own 127.0.0.1, nor one with IPv4 alone its ::1. NNG calls this one instead of the
 * system's, because it is the program's. */
int getaddrinfo(const char *restrict name, const char *restrict service,
    const struct addrinfo *restrict req, struct addrinfo **restrict pai)
{
    int (*system_one)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
    void *symbol = dlsym(RTLD_NEXT, "getaddrinfo");
    memcpy(&system_one, &symbol, sizeof system_one);
    struct addrinfo all = req == NULL ? (struct addrinfo){0} : *req;
    all.ai_flags &= ~AI_ADDRCONFIG;
    return system_one(name, service, req == NULL ? NULL : &all, pai);
}
