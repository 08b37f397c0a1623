#include "server/seeds.h"

#include <poll.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/dial.h"
#include "base/logger.h"
#include "base/text.h"
#include "cluster/net/nng.h"
#include "cluster/node/membership/join.h"
#include "server/peer.h"
#include "server/rejoin.h"
#include "server/wal_ends.h"

enum {
    /* whoever is there may be slow to answer; who is alone is the one that may be meant to join others */
    ALONE_WAIT_MS = 3000,
    WAIT_MS = 500,
    POLL_MS = 10,
};

/* One of several may be an address that a machine of another cluster has taken over. */
struct asked {
    bool known; /* one is of this cluster */
    uint64_t strangers; /* a bit for each that is of another one */
};

/* Whoever knows this number, or takes it, is of the same cluster. */
static void on_event(void *receiver, uint16_t number, enum net_event event)
{
    struct asked *asked = receiver;
    if (number < NET_BY_ADDRESS) return;
    if (event == NET_REFUSED_CLUSTER) asked->strangers |= UINT64_C(1) << (number - NET_BY_ADDRESS);
    if (event == NET_PEER_UP || event == NET_REFUSED_CLONE) asked->known = true;
}

/* Nobody else will say anything: the others are strangers, or not there. */
static bool have_spoken(const struct net *net, const struct asked *asked, uint16_t count)
{
    uint16_t i = 0;
    while (i < count &&
        ((asked->strangers >> i & 1) != 0 ||
            net_nng_finds_nobody(net, (uint16_t)(NET_BY_ADDRESS + i))))
        i++;
    return i == count;
}

static void on_frame(
    void *receiver, const struct net_peer *from, enum net_lane lane, struct bytes frame)
{
    (void)receiver;
    (void)from;
    (void)lane;
    (void)frame;
}

bool seeds_fit(
    struct server *server, struct folder *folder, uint16_t number, const char *const *seeds)
{
    const struct net *net = &server->io.net;
    struct start_history starts;
    struct asked asked = {0};
    uint16_t count = 0;
    /* damage is found, and told, when the data is opened */
    if (folder_count_start(folder, &starts) != OK) return true;
    /* a peer must not take this start for the newest while the folder may be a copy */
    struct net_identity identity = {
        .node = number, .incarnation = wal_ends_has_moved(server) ? 0 : starts.count};
    memcpy(identity.cluster_id, folder->identity.cluster_id, sizeof identity.cluster_id);
    memcpy(identity.store_id, folder->identity.node_id, sizeof identity.store_id);
    net->start(net->ctx, &identity, &asked, on_frame, on_event);
    for (; count < JOIN_SEEDS_MAX && *seeds != NULL; seeds++) {
        if (strcmp(*seeds, peer_addresses(server)->peer) == 0)
            continue; /* one file for all nodes names each */
        (void)net->set_peer(net->ctx, (uint16_t)(NET_BY_ADDRESS + count++), *seeds);
    }
    uint64_t all = count == JOIN_SEEDS_MAX ? UINT64_MAX : (UINT64_C(1) << count) - 1;
    bool alone = !rejoin_has_others(folder);
    uint64_t wait_ms = alone ? ALONE_WAIT_MS : WAIT_MS;
    uint64_t until_ns = server_clock_ns(server) + wait_ms * 1000000;
    while (!asked.known && !have_spoken(net, &asked, count) && server_clock_ns(server) < until_ns) {
        struct pollfd ready = {.fd = net->ready, .events = POLLIN};
        (void)poll(&ready, 1, POLL_MS);
        (void)net->poll(net->ctx, 64);
    }
    for (uint16_t i = 0; i < count; i++)
        (void)net->set_peer(net->ctx, (uint16_t)(NET_BY_ADDRESS + i), NULL);
    if (asked.known || count == 0) return true;
    if (asked.strangers == all || (alone && asked.strangers != 0)) return false;
    if (alone || asked.strangers != 0) {
        log_warn("no node at --join answers as a member of this node's cluster, so --join is "
                 "ignored; to join another cluster, the node needs an empty data directory and "
                 "that cluster's secret",
            "join=%s data=%s", server->config.join, folder->path);
    }
    return true;
}

enum port { PORT_CLOSED, PORT_RESP, PORT_HTTP, PORT_SILENT };

/* RESP and HTTP each refuse this line in their own way. It is shorter than a packet, so a peer port ignores it. */
static enum port look_at(const char *address, const char **reason_out)
{
    enum { CONNECT_S = 1, ANSWER_MS = 500 };
    static const char probe[] = "'PROBE /' HTTP/1.0\r\n\r\n";
    struct pollfd port = {.fd = dial(address, CONNECT_S, reason_out), .events = POLLIN};
    char first = '\0';
    if (port.fd < 0) return PORT_CLOSED;
    if (send(port.fd, probe, sizeof probe - 1, MSG_NOSIGNAL) > 0 && poll(&port, 1, ANSWER_MS) > 0)
        (void)!recv(port.fd, &first, 1, 0); /* nothing is silence */
    close(port.fd);
    return first == '-' ? PORT_RESP : first == 'H' ? PORT_HTTP : PORT_SILENT;
}

bool seeds_diagnose(const char *const *seeds, const char *own, char why_out[SEEDS_WHY_SIZE])
{
    enum { LOOKS_MAX = 3 };
    size_t i = 0, for_clients = 0;
    snprintf(why_out, SEEDS_WHY_SIZE,
        "that is this node's own address; give --join the --peer address of another node");
    for (; seeds[i] != NULL && i < LOOKS_MAX; i++) {
        const char *reason;
        if (strcmp(seeds[i], own) == 0) continue;
        enum port port = look_at(seeds[i], &reason);
        if (port == PORT_SILENT) {
            return text_refuse(why_out, SEEDS_WHY_SIZE,
                "%s does not answer; check that both nodes have the same secret "
                "(--cluster-secret-file), and that a majority of the cluster runs",
                seeds[i]);
        }
        if (port != PORT_CLOSED) {
            for_clients++;
            snprintf(why_out, SEEDS_WHY_SIZE,
                "%s is a port for %s clients; give --join that node's --peer address (port 7381 by "
                "default)",
                seeds[i], port == PORT_RESP ? "Redis" : "HTTP");
        } else if (for_clients == 0) {
            snprintf(why_out, SEEDS_WHY_SIZE,
                "%s cannot be reached (%s); start that node, or give --join the --peer address of "
                "one that runs",
                seeds[i], reason);
        }
    }
    return seeds[i] == NULL && for_clients == i;
}
