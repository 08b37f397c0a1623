#define _GNU_SOURCE
#include "server/peer.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/input.h"
#include "base/logger.h"
#include "base/text.h"
#include "cluster/net/nng.h"
#include "cluster/node/membership/join.h"
#include "server/address.h"
#include "server/core/tls.h"
#include "server/rejoin.h"
#include "server/security/secret.h"
#include "server/security/secret_file.h"
#include "server/seeds.h"
#include "server/table_file.h"

enum {
    JOIN_POLL_MS = 10,
    JOIN_SAY_MS = 2000, /* a join that works takes less */
    FIRST_NUMBER = 1,
};

struct peers {
    char *text; /* --join, cut at its commas */
    const char *seeds[JOIN_SEEDS_MAX + 1];
    struct peer_addresses announced;
    struct join_result joined;
};

/* Nodes meet in spite of invisible characters (secrets_second()), but a rotation compares the exact bytes. */
static void warn_of_unseen(const char *path, struct bytes secret)
{
    struct bytes text;
    const char *wrong = text_open(secret, &text);
    if (wrong == NULL && bytes_equal(text_trim(secret), secret)) return;
    log_warn("the secret has invisible characters, such as a space at its end or a byte-order "
             "mark; give all nodes an identical file, or `duramen secret rotate` refuses",
        "cluster-secret-file=%s", path);
}

/* Leaves them with server->secret. */
static int read_secrets(struct server *server, struct net_nng_config *net_config)
{
    const char *path = server->config.cluster_secret_file;
    char why[SECRET_WHY_SIZE];
    struct secrets *secrets = secrets_new();
    if (secrets == NULL || !secret_open(server, secrets))
        return SERVER_FAIL(EXIT_FAILED, "out of memory");
    if (!secret_file_read(path, secrets, why))
        return SERVER_FAIL(EXIT_USAGE, "--cluster-secret-file %s %s", input_secret_path(path), why);
    net_config->secret = secret_bytes(&secrets->used);
    net_config->other_secret = secrets_second(secrets);
    warn_of_unseen(path, net_config->secret);
    return 0;
}

static int cut_seeds(struct server *server)
{
    struct peers *peers = server->peers;
    if (server->config.join == NULL) return 0;
    peers->text = strdup(server->config.join);
    if (peers->text == NULL) return EXIT_FAILED;
    char *rest = peers->text;
    size_t count = 0;
    for (char *seed; count < JOIN_SEEDS_MAX && (seed = strsep(&rest, ", ")) != NULL;) {
        if (seed[0] != '\0') peers->seeds[count++] = seed;
    }
    if (rest != NULL) {
        log_warn("--join has too many addresses, and the last ones are ignored; a few are enough",
            "used=%d", JOIN_SEEDS_MAX);
    }
    return 0;
}

/* A password that a process on the same machine gets round by posing as a node would guard nothing. */
static int stay_alone(const struct server_config *config)
{
    log_warn("the peer port is off, because there is a password but no secret for the nodes; set "
             "cluster-secret-file to let other nodes join",
        "peer=%s", config->peer);
    return 0;
}

static int open_net(struct server *server, struct net_nng_config net_config)
{
    const char *text = net_config.listen;
    char detail[256] = "", any[OPTION_ADDRESS_SIZE];
    enum err err = net_nng_open(&net_config, &server->io.net, detail, sizeof detail);
    if (err == ERR_BUSY && address_may_repick(server, "peer", text, any)) {
        net_config.listen = any;
        err = net_nng_open(&net_config, &server->io.net, detail, sizeof detail);
    }
    if (err == OK) return 0;
    const char *why = detail[0] != '\0' ? detail : err_text(err);
    return address_refuse_unbound(server, "peer", text, err == ERR_BUSY ? NULL : why);
}

/* Returns what advertise-resp appends to the host of advertise-peer, such as ".shop.svc.cluster.local"; or nothing. */
static struct bytes domain_of(const struct server_config *config)
{
    const char *peer = config->advertise_peer, *resp = config->advertise_resp;
    size_t size = peer == NULL ? 0 : (size_t)(strrchr(peer, ':') - peer);
    if (peer == NULL || resp == NULL || strncmp(peer, resp, size) != 0 || resp[size] != '.')
        return bytes_of("", 0);
    return bytes_of(resp + size, (size_t)(strrchr(resp, ':') - resp) - size);
}

int peer_check(const struct server_config *config, bool has_password)
{
    const char *text = config->peer;
    bool loopback, wildcard;
    if (config->advertise_resp != NULL && strlen(config->advertise_resp) >= MEMBERS_ADDRESS_MAX &&
        domain_of(config).size == 0)
        return SERVER_FAIL(EXIT_USAGE,
            "--advertise-resp may have over %d characters only if its host is that of "
            "--advertise-peer followed by a domain",
            MEMBERS_ADDRESS_MAX - 1);
    if (address_is_off(text)) {
        if (config->join == NULL) return 0;
        return SERVER_FAIL(EXIT_USAGE,
            "--join %s needs the peer port, which is off; give --peer HOST:PORT, the address other "
            "nodes reach this one by",
            config->join);
    }
    int code = address_check("peer", text, &loopback, &wildcard);
    if (code != 0) return code;
    if (wildcard && config->advertise_peer == NULL)
        return SERVER_FAIL(EXIT_USAGE,
            "--peer %s listens on all addresses, and other nodes need one to connect to; add "
            "--advertise-peer HOST:PORT, or give --peer that address",
            text);
    if (config->cluster_secret_file != NULL) return 0;
    if (!loopback)
        return SERVER_FAIL(EXIT_USAGE,
            "--peer %s can be reached from other machines, so it needs a secret that all "
            "nodes share: set --cluster-secret-file, or use 127.0.0.1",
            text);
    if (has_password && config->join != NULL)
        return SERVER_FAIL(EXIT_USAGE,
            "--join %s: with a password the nodes need a secret that all of them "
            "share: set --cluster-secret-file",
            config->join);
    return 0;
}

int peer_open(struct server *server)
{
    const struct server_config *config = &server->config;
    server->peers = calloc(1, sizeof *server->peers);
    if (server->peers == NULL) return EXIT_FAILED;
    snprintf(server->peer_text, sizeof server->peer_text, "off");
    int code = cut_seeds(server);
    if (code == 0) code = peer_check(config, config->password_hash != NULL);
    if (code != 0 || address_is_off(config->peer)) return code;
    struct net_nng_config net_config = {.listen = config->peer};
    if (config->cluster_secret_file != NULL) {
        code = read_secrets(server, &net_config);
    } else if (config->password_hash != NULL) {
        return stay_alone(config);
    }
    if (code == 0) code = open_net(server, net_config);
    if (code == 0 && config->cluster_secret_file == NULL && config->advertise_peer != NULL) {
        log_warn("anyone who reaches the advertised peer address can pose as a node; set "
                 "cluster-secret-file",
            "advertise-peer=%s", config->advertise_peer);
    }
    if (code == 0)
        snprintf(
            server->peer_text, sizeof server->peer_text, "%s", net_nng_address(&server->io.net));
    if (code == 0)
        code = address_list_ips("peer", config->peer, server->peer_ips, sizeof server->peer_ips);
    return code;
}

void peer_close(struct server *server)
{
    if (server->io.net.ctx != NULL) net_nng_close(&server->io.net);
    server->io.net.ctx = NULL;
    secret_close(server);
    table_file_close(server);
    if (server->peers == NULL) return;
    free(server->peers->text);
    free(server->peers);
    server->peers = NULL;
}

/* `served` with the host name of `setting` in place of its IP address, if a member's record has `room` for that. */
static void announce(struct server *server, const char *setting, const char *served, size_t room,
    char out[MEMBERS_ADDRESS_MAX])
{
    const char *port = strrchr(served, ':');
    snprintf(out, MEMBERS_ADDRESS_MAX, "%s", served);
    if (port == NULL || address_is_off(setting) || !address_has_name(setting)) return;
    size_t size = (size_t)(strrchr(setting, ':') - setting);
    if (size + strlen(port) < room) {
        snprintf(out, MEMBERS_ADDRESS_MAX, "%.*s%s", (int)size, setting, port);
    } else if (strncmp(setting, peer_addresses(server)->peer, size + 1) == 0) {
        /* this stands for the host of the peer address, which has more room */
        snprintf(out, MEMBERS_ADDRESS_MAX, "0.0.0.0%s", port);
    } else if (setting == server->config.advertise_resp && domain_of(&server->config).size > 0) {
        /* likewise, and this node adds the domain to the peer hosts of all such members */
        snprintf(out, MEMBERS_ADDRESS_MAX, "0.0.0.0%s", port);
        text_copy(server->client_domain, sizeof server->client_domain, domain_of(&server->config));
    } else {
        log_warn("this address is too long, so clients are told its IP address; use a shorter host "
                 "name, or that of --peer",
            "address=%s characters_max=%zu", setting, room - 1);
    }
}

static bool is_certified(const struct server_tls *tls, const char *address)
{
    size_t bracket = address[0] == '[', size = (size_t)(strrchr(address, ':') - address);
    return tls_context_has_name(tls->context, bytes_of(address + bracket, size - 2 * bracket));
}

/* The IP address stays if the certificate is for that and not for the name. */
static void announce_tls(struct server *server, const char *setting, const struct tls_port *port,
    char out[MEMBERS_ADDRESS_MAX])
{
    if (port == NULL || port->fd < 0) return;
    bool by_ip = is_certified(server->tls, port->text) && !is_certified(server->tls, setting);
    announce(server, by_ip ? NULL : setting, port->text, MEMBERS_TLS_MAX, out);
}

/* Puts the advertise-* settings in place of a protocol's addresses. Without `tls`, a TLS port beside a plain one gets
 * the host of `plain` and keeps its number. */
static void advertise(struct server *server, const char *plain, const char *tls,
    const struct tls_port *port, char plain_out[MEMBERS_ADDRESS_MAX],
    char tls_out[MEMBERS_ADDRESS_MAX])
{
    const char *setting = tls != NULL ? tls : plain;
    bool has_plain = !address_is_off(plain_out);
    if (has_plain && plain != NULL) announce(server, plain, plain, MEMBERS_ADDRESS_MAX, plain_out);
    if (setting == NULL || port == NULL || port->fd < 0) return;
    bool keeps_number = tls == NULL && has_plain && !port->shared;
    const char *number = strrchr(keeps_number ? port->text : setting, ':');
    int size = (int)(strrchr(setting, ':') - setting);
    if ((size_t)size + strlen(number) < MEMBERS_TLS_MAX) {
        snprintf(tls_out, MEMBERS_ADDRESS_MAX, "%.*s%s", size, setting, number);
    } else {
        char any[MEMBERS_ADDRESS_MAX];
        snprintf(any, sizeof any, "0.0.0.0%s", number);
        announce(server, setting, any, MEMBERS_TLS_MAX, tls_out);
    }
}

/* Without an advertised address of its own, the Sentinel port keeps its number on the advertised host of RESP. */
static void name_sentinel(struct server *server, char out[MEMBERS_ADDRESS_MAX])
{
    const struct server_config *config = &server->config;
    bool has_tls = config->advertise_tls_resp != NULL && !address_is_off(config->tls_listen);
    const char *resp = has_tls ? config->advertise_tls_resp : config->advertise_resp;
    if (address_is_off(server->sentinel_text)) return;
    if (config->advertise_sentinel != NULL) {
        snprintf(out, MEMBERS_ADDRESS_MAX, "%s", config->advertise_sentinel);
    } else if (resp != NULL && !address_has_name(resp)) {
        snprintf(out, MEMBERS_ADDRESS_MAX, "%.*s%s", (int)(strrchr(resp, ':') - resp), resp,
            strrchr(server->sentinel_text, ':'));
    } else {
        announce(server, resp != NULL ? resp : config->sentinel_listen, server->sentinel_text,
            MEMBERS_ADDRESS_MAX, out);
    }
}

/* Takes the first IPv4 address of --peer, because a RESP port on 0.0.0.0 accepts no other kind, or else the first. */
static void name_peer_ip(const struct server *server, char out[MEMBERS_ADDRESS_MAX])
{
    const struct server_config *config = &server->config;
    if (config->advertise_peer != NULL || config->advertise_resp != NULL ||
        address_is_off(server->peer_text) || !address_has_name(server->peer_text))
        return;
    const char *port = strrchr(server->peer_text, ':');
    for (const char *at = server->peer_ips + 1; *at != '\0'; at += strspn(at, " ")) {
        int size = (int)strcspn(at, " ");
        bool is_ipv4 = memchr(at, ':', (size_t)size) == NULL;
        if (is_ipv4 || out[0] == '\0')
            snprintf(out, MEMBERS_ADDRESS_MAX, is_ipv4 ? "%.*s%s" : "[%.*s]%s", size, at, port);
        if (is_ipv4) return;
        at += size;
    }
}

void peer_name_addresses(struct server *server)
{
    const struct server_config *config = &server->config;
    const struct server_tls *tls = server->tls;
    struct peer_addresses *out = &server->peers->announced;
    bool is_advertised = config->advertise_peer != NULL && !address_is_off(server->peer_text);
    snprintf(out->peer, sizeof out->peer, "%s",
        is_advertised ? config->advertise_peer : server->peer_text);
    announce(server, config->listen, server->resp_text, MEMBERS_ADDRESS_MAX, out->resp);
    announce(server, config->http, server->http_text, MEMBERS_ADDRESS_MAX, out->http);
    const struct tls_port *resp = tls != NULL ? &tls->resp : NULL;
    const struct tls_port *http = tls != NULL ? &tls->http : NULL;
    announce_tls(server, config->tls_listen, resp, out->tls_resp);
    announce_tls(server, config->tls_http, http, out->tls_http);
    advertise(
        server, config->advertise_resp, config->advertise_tls_resp, resp, out->resp, out->tls_resp);
    advertise(
        server, config->advertise_http, config->advertise_tls_http, http, out->http, out->tls_http);
    name_sentinel(server, out->sentinel);
    name_peer_ip(server, out->peer_ip);
}

const struct peer_addresses *peer_addresses(const struct server *server)
{
    return &server->peers->announced;
}

static const char *plain_or_tls(const char *plain, const char *tls)
{
    return address_is_off(plain) && tls[0] != '\0' ? tls : plain;
}

void peer_log_advertised(const struct server *server)
{
    const struct server_config *config = &server->config;
    const struct peer_addresses *own = peer_addresses(server);
    if (config->advertise_peer == NULL && config->advertise_resp == NULL &&
        config->advertise_http == NULL && config->advertise_tls_resp == NULL &&
        config->advertise_tls_http == NULL)
        return;
    log_info("other nodes and clients must reach this node at its advertised addresses",
        "peer=%s resp=%s http=%s tls_resp=%s tls_http=%s", own->peer,
        plain_or_tls(own->resp, own->tls_resp), plain_or_tls(own->http, own->tls_http),
        plain_or_tls("off", own->tls_resp), plain_or_tls("off", own->tls_http));
}

/* What --join names, NULL-terminated; NULL: nothing. */
static const char *const *peer_seeds(struct server *server)
{
    return server->peers->seeds[0] == NULL ? NULL : server->peers->seeds;
}

void peer_known(struct server *server, struct node_config *config)
{
    config->peers = server->peers->joined.peers;
    config->peer_count = server->peers->joined.peer_count;
    config->table_copy = table_file_open(server);
    config->level = server->peers->joined.level;
    /* to a member --join is a hint where the others may be */
    if (config->peer_count == 0) config->hints = peer_seeds(server);
}

/* Waits a moment, or until something comes from the network; true: the operator wants to stop. */
static bool interrupted(struct server *server)
{
    struct pollfd files[] = {{.fd = server->signal_fd, .events = POLLIN},
        {.fd = server->io.net.ready, .events = POLLIN}};
    return poll(files, 2, JOIN_POLL_MS) > 0 && files[0].revents != 0;
}

/* Asks until it is answered, or is to found the cluster: then the result has no number. The exit code. */
static int ask_to_join(struct server *server, struct join *join)
{
    const struct server_config *config = &server->config;
    uint64_t began_ns = server_clock_ns(server);
    char why[SEEDS_WHY_SIZE] = "";
    char said[sizeof join->result.detail] = "";
    const char *founding = join->founders != 0
        ? "; a new cluster starts only when all nodes of --join run, each with the same list of "
          "the addresses that they advertise"
        : "";
    for (;;) {
        enum err err = join_poll(join);
        if (err == OK || err == ERR_NOT_FOUND) return 0;
        if (err != ERR_AGAIN)
            return SERVER_FAIL(EXIT_FAILED, "--join %s was refused: %s",
                config->join != NULL ? config->join : join->request.seeds[0],
                join->result.detail[0] != '\0' ? join->result.detail : err_text(err));
        if (join->put_off_ns > began_ns) {
            if (strcmp(said, join->result.detail) != 0)
                log_warn("waiting to join", "reason=\"%s\"", join->result.detail);
            memcpy(said, join->result.detail, sizeof said);
            began_ns = join->put_off_ns;
        }
        uint64_t waited_ms = (server_clock_ns(server) - began_ns) / 1000000;
        uint64_t limit_ms = config->join_timeout_s * UINT64_C(1000);
        bool late = waited_ms > limit_ms;
        if (late || (waited_ms > JOIN_SAY_MS && why[0] == '\0')) {
            const char *own = join->request.peer;
            if (join_is_unreachable(join)) {
                snprintf(why, sizeof why,
                    "this node reaches the cluster, but the cluster cannot reach it back at %s, "
                    "the "
                    "address that it advertises; check --%s, port forwarding and firewalls",
                    own, config->advertise_peer != NULL ? "advertise-peer" : "peer");
            } else if (seeds_diagnose(join->request.seeds, own, why)) {
                return SERVER_FAIL(EXIT_FAILED, "this node cannot join: %s", why);
            }
            if (late) {
                output_complain(NULL, "unreachable",
                    "no member has admitted this node within %u seconds (--join-timeout): %s%s",
                    config->join_timeout_s, why, founding);
                return EXIT_FAILED;
            }
            if (limit_ms > 2 * JOIN_SAY_MS)
                log_warn("still trying to join", "timeout_s=%u reason=\"%s%s\"",
                    config->join_timeout_s, why, founding);
        }
        if (interrupted(server))
            return SERVER_FAIL(PEER_STOPPED, "stopped before this node was a member");
    }
}

static int write_identity(struct folder *folder, const struct folder_identity *identity)
{
    enum err err = folder_rewrite_identity(folder, identity);
    if (err == OK) return 0;
    return SERVER_FAIL(EXIT_FAILED,
        "%s/identity cannot be written: %s; check its disk and permissions", folder->path,
        err_text(err));
}

static bool has_data(const struct folder *folder)
{
    char path[sizeof folder->db + 16];
    snprintf(path, sizeof path, "%s/data.mdb", folder->db);
    return access(path, F_OK) == 0;
}

static int found_cluster(struct server *server, struct folder *folder)
{
    struct folder_identity identity = folder->identity;
    identity.node_number = FIRST_NUMBER;
    /* a restored folder has the name of the node that sent the backup */
    if (server->config.name != NULL)
        snprintf(identity.name, sizeof identity.name, "%s", server->config.name);
    return write_identity(folder, &identity);
}

static int refuse_other_cluster(const struct server *server, const struct folder *folder)
{
    return SERVER_FAIL(EXIT_USAGE,
        "--join %s is another cluster, not the one that %s belongs to; leave the setting "
        "out, or join with an empty data directory",
        text_or_empty(server->config.join), folder->path);
}

int peer_join(struct server *server, struct folder *folder)
{
    const struct server_config *config = &server->config;
    struct rejoin_seeds known;
    const char *const *seeds = peer_seeds(server);
    if (seeds == NULL && !rejoin_find_seeds(folder, &known)) return 0;
    const char *name = folder->identity.node_number != 0 ? folder->identity.name : "";
    struct join *join = calloc(1, sizeof *join);
    if (join == NULL) return EXIT_FAILED;
    struct join_request request = {.seeds = seeds != NULL ? seeds : known.addresses,
        .name = config->name != NULL ? config->name : name,
        .zone = config->zone != NULL ? config->zone : "",
        .weight = (uint16_t)config->weight,
        .blank = folder->identity.node_number == 0 && !has_data(folder),
        .peer = peer_addresses(server)->peer,
        .resp = peer_addresses(server)->resp,
        .http = peer_addresses(server)->http};
    memcpy(request.store_id, folder->identity.node_id, sizeof request.store_id);
    join_start(join, &server->io, &request);
    int code = ask_to_join(server, join);
    struct join_result *joined = &server->peers->joined;
    *joined = join->result;
    free(join);
    if (code != 0) return code;
    if (joined->number == 0) {
        log_info(
            "all nodes of --join have empty data directories, so this one starts a new cluster",
            "join=%s", config->join);
        return found_cluster(server, folder);
    }
    struct folder_identity identity = folder->identity;
    if (identity.node_number != 0 && has_data(folder) &&
        memcmp(identity.cluster_id, joined->cluster_id, sizeof identity.cluster_id) != 0)
        return refuse_other_cluster(server, folder);
    (void)rejoin_save_peers(folder, joined->peers, joined->peer_count); /* --join will do too */
    memcpy(identity.cluster_id, joined->cluster_id, sizeof identity.cluster_id);
    snprintf(identity.name, sizeof identity.name, "%s", joined->name);
    identity.ranges = joined->ranges;
    identity.node_number = joined->number;
    if (write_identity(folder, &identity) != 0) return EXIT_FAILED;
    char cluster[9];
    bytes_hex(bytes_of(identity.cluster_id, 4), cluster);
    log_info("joined", "cluster=%s number=%u name=%s", cluster, joined->number, identity.name);
    return 0;
}

int peer_settle(struct server *server, struct folder *folder)
{
    struct folder_identity identity = folder->identity;
    if (server->io.net.ctx == NULL && rejoin_has_others(folder))
        return SERVER_FAIL(EXIT_USAGE,
            "%s belongs to a cluster of several nodes, which this node cannot reach: its peer port "
            "is off; set --peer and, with a password, --cluster-secret-file",
            folder->path);
    if (identity.node_number != 0) {
        /* a member that never heard from the others asks again: they answer who asks twice the same */
        bool early = identity.node_number != FIRST_NUMBER && !has_data(folder);
        if (peer_seeds(server) == NULL) return 0;
        if (early) return peer_join(server, folder);
        if (seeds_fit(server, folder, identity.node_number, peer_seeds(server))) return 0;
        return refuse_other_cluster(server, folder);
    }
    if (peer_seeds(server) == NULL) return found_cluster(server, folder);
    if (!folder_is_restored(&identity)) return peer_join(server, folder);
    if (seeds_fit(server, folder, FIRST_NUMBER, peer_seeds(server)))
        return found_cluster(server, folder);
    return SERVER_FAIL(EXIT_FAILED,
        "%s was restored from a backup and cannot join another cluster, and one runs at %s; stop "
        "that cluster or start without --join, then let empty nodes join this one",
        folder->path, server->config.join);
}
