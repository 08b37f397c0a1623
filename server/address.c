#define _GNU_SOURCE
#include "server/address.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <unistd.h>

#include "base/dial.h"
#include "base/logger.h"
#include "server/core/tls.h"
#include "server/peer.h"
#include "storage/folder/folder.h"

/* "host:port" or "[v6]:port", with all addresses that a name has. Exit code: a name that is not known may be so later,
 * when the network is there. */
static int resolve(const char *flag, const char *text, struct addrinfo **found_out)
{
    int code = dial_resolve(text, found_out);
    if (code == 0) return 0;
    return SERVER_FAIL(EXIT_FAILED,
        "--%s %s: this name cannot be resolved: %s; check it, or write an IP address", flag, text,
        gai_strerror(code));
}

/* A socket bound to the first of the addresses that this machine has, and that others can reach only if `open`; -1:
 * errno says why there is none. */
static int bind_first(const struct addrinfo *address, bool open)
{
    int fd = -1, one = 1;
    for (; address != NULL; address = address->ai_next) {
        if (!open && !server_is_loopback(address->ai_addr)) continue;
        fd = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
        if (fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one) == 0 &&
            bind(fd, address->ai_addr, address->ai_addrlen) == 0)
            return fd;
        int error = errno;
        if (fd >= 0) close(fd);
        errno = error;
        if (error != EADDRNOTAVAIL && error != EAFNOSUPPORT) break;
    }
    return -1;
}

static bool are_loopback(const struct addrinfo *address)
{
    while (address != NULL && server_is_loopback(address->ai_addr))
        address = address->ai_next;
    return address == NULL;
}

/* For whoever wonders where an address comes from that they did not type. */
static const char *origin_of(const struct server *server, const char *flag)
{
    const struct setting *setting = settings_find(server->config.settings, flag);
    return setting->remembered ? " (where this node last served)" : "";
}

int address_refuse_unbound(
    const struct server *server, const char *flag, const char *text, const char *why)
{
    const char *origin = origin_of(server, flag);
    if (why != NULL) {
        return SERVER_FAIL(EXIT_FAILED, "--%s %s%s cannot be used: %s; give --%s another address",
            flag, text, origin, why, flag);
    }
    return SERVER_FAIL(EXIT_FAILED,
        "--%s %s%s: the port is in use by another process; stop it or choose another with --%s",
        flag, text, origin, flag);
}

bool address_may_repick(const struct server *server, const char *flag, const char *text,
    char any_out[OPTION_ADDRESS_SIZE])
{
    if (!settings_find(server->config.settings, flag)->picked) return false;
    snprintf(any_out, OPTION_ADDRESS_SIZE, "%.*s:0", (int)(strrchr(text, ':') - text), text);
    log_warn("the port that was picked at the last start is in use; another one is picked", "%s=%s",
        flag, text);
    return true;
}

/* As bind_first(), but tries another port where that may be done. */
static int bind_port(const struct server *server, const char *flag, const char *text,
    const struct addrinfo *addresses, bool open)
{
    char any[OPTION_ADDRESS_SIZE];
    struct addrinfo *others;
    int fd = bind_first(addresses, open);
    if (fd >= 0 || errno != EADDRINUSE || !address_may_repick(server, flag, text, any) ||
        resolve(flag, any, &others) != 0)
        return fd;
    fd = bind_first(others, open);
    freeaddrinfo(others);
    return fd;
}

int address_refuse_exposed(const struct server *server, const char *flag, const char *text)
{
    return SERVER_FAIL(EXIT_USAGE,
        "--%s %s%s can be reached from other machines, so it needs a password: set "
        "requirepass or password-file, or listen on 127.0.0.1",
        flag, text, origin_of(server, flag));
}

/* Whether they guard the node is seen when it is open. */
static bool may_have_users(const struct server_config *config)
{
    struct folder_identity identity;
    char detail[512];
    return folder_read_identity(config->data, &identity, detail, sizeof detail) == OK &&
        identity.format >= FOLDER_FORMAT_USERS;
}

int address_bind(struct server *server, const char *flag, const char *text, bool plain, int *fd_out,
    struct sockaddr_storage *bound, char *shown, size_t shown_size)
{
    *fd_out = -1;
    snprintf(shown, shown_size, "off");
    if (address_is_off(text)) return 0;
    struct addrinfo *addresses;
    int code = resolve(flag, text, &addresses);
    if (code != 0) return code;
    const struct server_config *config = &server->config;
    bool guarded = config->password_hash != NULL || (!plain && config->tls_clients_required);
    bool loopback = server_is_loopback(addresses->ai_addr);
    bool exposed = !guarded && !loopback;
    if (exposed && server->exposed == NULL) {
        server->exposed = flag;
        server->exposed_address = text;
    }
    bool forbidden = plain && config->require_tls;
    if (!loopback && forbidden) {
        code = SERVER_FAIL(EXIT_USAGE,
            "--%s %s can be reached from other machines without TLS, which --require-tls forbids: "
            "set it to off or to 127.0.0.1, and serve others with --tls-%s",
            flag, text, strcmp(flag, "http") == 0 ? flag : "listen");
    } else if (!loopback && config->rescue) {
        code = SERVER_FAIL(EXIT_USAGE,
            "--%s %s can be reached from other machines, which --rescue forbids: set it to off or "
            "to 127.0.0.1 for this start",
            flag, text);
    } else if (exposed && !may_have_users(config)) {
        code = address_refuse_exposed(server, flag, text);
    } else if ((*fd_out = bind_port(server, flag, text, addresses,
                    (guarded || exposed) && !forbidden && !config->rescue)) < 0) {
        code = address_refuse_unbound(
            server, flag, text, errno == EADDRINUSE ? NULL : strerror(errno));
    }
    freeaddrinfo(addresses);
    socklen_t size = sizeof *bound;
    if (code != 0 || getsockname(*fd_out, (struct sockaddr *)bound, &size) != 0) return code;
    server_describe_address(bound, shown, shown_size);
    if (plain && !server_is_loopback((struct sockaddr *)bound)) {
        log_warn("other machines can reach this address without TLS: passwords and data can be "
                 "read in transit; see --tls-listen, --tls-http and --require-tls",
            "%s=%s", flag, shown);
    }
    return 0;
}

static bool is_wildcard(const struct addrinfo *address)
{
    if (address->ai_family == AF_INET) {
        const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)address->ai_addr;
        return in->sin_addr.s_addr == htonl(INADDR_ANY);
    }
    if (address->ai_family != AF_INET6) return false;
    return IN6_IS_ADDR_UNSPECIFIED(
        &((const struct sockaddr_in6 *)(const void *)address->ai_addr)->sin6_addr);
}

int address_check(const char *flag, const char *text, bool *loopback_out, bool *wildcard_out)
{
    struct addrinfo *address;
    int code = resolve(flag, text, &address);
    if (code != 0) return code;
    *loopback_out = are_loopback(address);
    *wildcard_out = is_wildcard(address);
    freeaddrinfo(address);
    return 0;
}

int address_list_ips(const char *flag, const char *text, char *out, size_t size)
{
    struct addrinfo *addresses;
    int code = resolve(flag, text, &addresses);
    if (code != 0) return code;
    snprintf(out, size, " ");
    for (const struct addrinfo *at = addresses; at != NULL; at = at->ai_next) {
        char ip[INET6_ADDRSTRLEN];
        if (getnameinfo(at->ai_addr, at->ai_addrlen, ip, sizeof ip, NULL, 0, NI_NUMERICHOST) == 0)
            snprintf(out + strlen(out), size - strlen(out), "%s ", ip);
    }
    freeaddrinfo(addresses);
    return 0;
}

bool address_has_name(const char *text)
{
    return text[0] != '[' && text[strspn(text, "0123456789.")] != ':';
}

/* The system's default, which our sockets keep. */
static bool ipv6_takes_ipv4(void)
{
    int fd = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0), only = 1;
    socklen_t size = sizeof only;
    if (fd < 0) return false;
    (void)getsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &only, &size);
    close(fd);
    return only == 0;
}

/* A socket that listens on `one` takes the connections to `other`, which has the same port. */
static bool covers(const struct addrinfo *one, const struct addrinfo *other)
{
    if (one->ai_family != other->ai_family)
        return one->ai_family == AF_INET6 && is_wildcard(one) && ipv6_takes_ipv4();
    return is_wildcard(one) || memcmp(one->ai_addr, other->ai_addr, one->ai_addrlen) == 0;
}

/* Two sockets with these addresses cannot both listen. Either may be "off". */
static bool overlap(const char *one, const char *other)
{
    struct addrinfo *first, *second;
    if (address_is_off(one) || address_is_off(other) ||
        strcmp(strrchr(one, ':'), strrchr(other, ':')) != 0 || resolve("listen", one, &first) != 0)
        return false;
    bool overlaps = false;
    if (resolve("peer", other, &second) == 0) {
        overlaps = covers(first, second) || covers(second, first);
        freeaddrinfo(second);
    }
    freeaddrinfo(first);
    return overlaps;
}

/* Until they are listened on, the system lets sockets share a port. */
int address_refuse_same(const struct server *server)
{
    const struct server_tls *tls = server->tls;
    const char *const ports[][2] = {
        {"listen", tls != NULL && tls->resp.shared ? "off" : server->resp_text},
        {"http", tls != NULL && tls->http.shared ? "off" : server->http_text},
        {"tls-listen", tls != NULL ? tls->resp.text : "off"},
        {"tls-http", tls != NULL ? tls->http.text : "off"}, {"peer", server->peer_text},
        {"sentinel-listen", server->sentinel_text}};
    for (size_t i = 0; i < sizeof ports / sizeof *ports; i++) {
        for (size_t j = 0; j < i; j++) {
            if (!overlap(ports[j][1], ports[i][1])) continue;
            return SERVER_FAIL(EXIT_USAGE,
                "--%s %s and --%s %s are the same port; give each a port of its own", ports[j][0],
                ports[j][1], ports[i][0], ports[i][1]);
        }
    }
    return 0;
}
