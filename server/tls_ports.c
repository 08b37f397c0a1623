#define _GNU_SOURCE
#include "server/tls_ports.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/cpus.h"
#include "base/logger.h"
#include "base/units.h"
#include "server/address.h"
#include "server/http/http.h"
#include "server/observe/diagnosis.h"
#include "server/peer.h"
#include "server/redis/session.h"

enum {
    HANDSHAKE_MS = 10000,
    PATIENCE_MS = 1000,
    VISITORS_LEAST = 2,
    /* Concurrent handshakes. They also get at most a 16th of the descriptors and half of client-memory. */
    VISITORS_MAX = 2048,
    DESCRIPTORS_PART = 16,
    FEW_PROCESSORS = 2,
    HOUR_S = 60 * 60,
    DAY_S = 24 * HOUR_S,
};

/* Two addresses with port 0 are two ports. */
static bool is_same_address(const char *address, const char *other)
{
    return !address_is_off(address) && other != NULL && strcmp(address, other) == 0 &&
        strcmp(strrchr(address, ':'), ":0") != 0;
}

/* `plain_text_out`: where plain clients are served, if the port is shared. */
static int bind_port(struct server *server, struct tls_port *port, const char *flag,
    const char *address, const char *plain_address, char plain_text_out[sizeof port->text])
{
    struct sockaddr_storage bound;
    port->shared = is_same_address(address, plain_address);
    bool plain = tls_port_takes_plain(server, port);
    int code = address_bind(
        server, flag, address, plain, &port->fd, &bound, port->text, sizeof port->text);
    port->open = code == 0 && port->fd >= 0 && !server_is_loopback((const struct sockaddr *)&bound);
    if (port->shared) snprintf(plain_text_out, sizeof port->text, "%s", plain ? port->text : "off");
    return code;
}

/* The Sentinel port takes plaintext only from those who may use plaintext for RESP too. */
static int bind_sentinel(struct server *server)
{
    const struct server_config *config = &server->config;
    struct server_tls *tls = server->tls;
    struct sockaddr_storage bound;
    bool is_local = false, is_resp_local = false, is_wildcard;
    bool plain = !address_is_off(config->listen) && !config->require_tls;
    if (address_is_off(config->sentinel_listen) || address_is_off(config->tls_listen)) return 0;
    int code = address_check("sentinel-listen", config->sentinel_listen, &is_local, &is_wildcard);
    if (code == 0 && plain)
        code = address_check("listen", config->listen, &is_resp_local, &is_wildcard);
    if (code != 0) return code;
    tls->sentinel_takes_plain = plain && (is_local || !is_resp_local);
    return address_bind(server, "sentinel-listen", config->sentinel_listen,
        tls->sentinel_takes_plain, &tls->sentinel_fd, &bound, server->sentinel_text,
        sizeof server->sentinel_text);
}

int tls_ports_open(struct server *server)
{
    const struct server_config *config = &server->config;
    char detail[SERVER_TLS_DETAIL_MAX];
    if (!server_config_has_tls(config)) return 0;
    struct server_tls *tls = server->tls = calloc(1, sizeof *tls);
    if (tls == NULL) return SERVER_FAIL(EXIT_FAILED, "out of memory");
    tls->resp.fd = tls->http.fd = tls->sentinel_fd = -1;
    struct tls_rules rules = {
        .clients = config->tls_ca == NULL ? TLS_CLIENTS_UNASKED : TLS_CLIENTS_OPTIONAL};
    if (config->tls_clients_required) rules.clients = TLS_CLIENTS_REQUIRED;
    if (!server_tls_load(server, rules, true, detail)) return SERVER_FAIL(EXIT_USAGE, "%s", detail);
    int code = bind_port(
        server, &tls->resp, "tls-listen", config->tls_listen, config->listen, server->resp_text);
    if (code == 0) code = bind_sentinel(server);
    if (code != 0) return code;
    return bind_port(
        server, &tls->http, "tls-http", config->tls_http, config->http, server->http_text);
}

uint32_t tls_ports_visitors(const struct server_config *config, uint64_t descriptors)
{
    if (!server_config_has_tls(config)) return 0;
    uint64_t most = client_shares_of(config->client_memory, 0).tls / TLS_HANDSHAKE_MEMORY;
    if (most > descriptors / DESCRIPTORS_PART) most = descriptors / DESCRIPTORS_PART;
    if (most > VISITORS_MAX) most = VISITORS_MAX;
    return most < VISITORS_LEAST ? VISITORS_LEAST : (uint32_t)most;
}

/* Polls, because inotify misses a swapped link further up the path, and changes on network file systems. It has a
 * thread because stat() may wait for the disk. */
static void watch_files(void *ctx)
{
    struct server *server = ctx;
    struct server_tls *tls = server->tls;
    uint64_t before = 0;
    for (bool goes_on = true; goes_on;) {
        uint64_t stamp = server_tls_stamp(&server->config);
        tls->settled_stamp = stamp == before ? stamp : 0;
        before = stamp;
        thread_lock(&tls->watcher);
        goes_on = thread_rest(&tls->watcher, SECOND);
        thread_unlock(&tls->watcher);
    }
}

static enum err start_watcher(struct server *server)
{
    struct server_tls *tls = server->tls;
    char detail[SERVER_TLS_DETAIL_MAX];
    /* files that only root could see have not changed by going out of sight */
    if (server->config.user != NULL && !server_tls_load(server, tls->rules, false, detail))
        tls->loaded_stamp = server_tls_stamp(&server->config);
    return thread_start(&tls->watcher,
        (struct thread_config){.name = "tls-files", .run = watch_files, .ctx = server});
}

bool tls_ports_need_reload(struct server *server)
{
    struct server_tls *tls = server->tls;
    char detail[SERVER_TLS_DETAIL_MAX];
    uint64_t stamp = tls != NULL ? tls->settled_stamp : 0;
    if (stamp == 0) return false;
    if (stamp != tls->loaded_stamp) return true;
    /* the same files may load later: a certificate becomes valid, or a read error passes */
    if (tls->retry_ns == 0 || server->now_ns < tls->retry_ns) return false;
    tls->retry_ns = server->now_ns + SERVER_TLS_RETRY_S * SECOND;
    return server_tls_load(server, tls->rules, false, detail);
}

int tls_ports_listen(struct server *server)
{
    static const char http_refusal[] = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\n"
                                       "Content-Length: 27\r\nConnection: close\r\n\r\n"
                                       "this port takes HTTPS only\n";
    struct server_tls *tls = server->tls;
    if (tls == NULL) return 0;
    if (tls->resp.fd >= 0 && listen(tls->resp.fd, SOMAXCONN) != 0) {
        return SERVER_FAIL(
            EXIT_FAILED, "--tls-listen %s cannot be listened on: %m", tls->resp.text);
    }
    if (tls->sentinel_fd >= 0 && listen(tls->sentinel_fd, SOMAXCONN) != 0) {
        return SERVER_FAIL(
            EXIT_FAILED, "--sentinel-listen %s cannot be listened on: %m", server->sentinel_text);
    }
    if (tls->http.fd >= 0 &&
        (listen(tls->http.fd, SOMAXCONN) != 0 ||
            (server->http == NULL && http_open(server, -1) != OK)))
        return SERVER_FAIL(EXIT_FAILED, "--tls-http %s cannot be served: %m", tls->http.text);
    struct gate_config config = {
        .loop = server->loop,
        .doors =
            {
                {tls->resp.fd, tls_port_takes_plain(server, &tls->resp), NULL, session_take,
                    server},
                {tls->http.fd, tls_port_takes_plain(server, &tls->http), http_refusal, http_take,
                    server},
                {tls->sentinel_fd, tls->sentinel_takes_plain, NULL, session_take_for_sentinel,
                    server},
            },
        .source = server_source,
        .visitors_max = server->handshakes_max,
        .deadline_ms = HANDSHAKE_MS,
        .patience_ms = PATIENCE_MS,
        .frugal = cpus_allowed() <= FEW_PROCESSORS,
    };
    tls_ports_tick(server);
    enum err err = gate_open(&config, tls->context, &tls->gate);
    if (err == OK) err = start_watcher(server);
    return err == OK ? 0 : SERVER_FAIL(EXIT_FAILED, "TLS cannot be served: %s", err_text(err));
}

void tls_ports_poll(struct server *server)
{
    if (server->tls != NULL && server->tls->gate != NULL) gate_poll(server->tls->gate);
}

static int64_t seconds_left(const struct server *server, enum tls_part part)
{
    const struct clock *clock = &server->io.clock;
    int64_t expires_s = tls_context_expires_s(server->tls->context, part);
    return expires_s == 0 ? INT64_MAX : expires_s - clock->wall_ms(clock->ctx) / 1000;
}

static unsigned untimely_parts(const struct server *server, char detail[SERVER_TLS_DETAIL_MAX])
{
    return server_tls_untimely(
        &server->config, &server->io.clock, server->tls->context, TLS_ALL_PARTS, detail);
}

void tls_ports_tick(struct server *server)
{
    static const char *const warnings[] = {[TLS_CHAIN] = "the certificate must be renewed",
        [TLS_CAS] = "a CA certificate must be renewed or removed",
        [TLS_CRLS] = "a revocation list must be renewed"};
    struct server_tls *tls = server->tls;
    if (tls == NULL) return;
    char detail[SERVER_TLS_DETAIL_MAX];
    unsigned untimely = untimely_parts(server, detail);
    uint64_t since_s = (server->now_ns - tls->warned_ns) / 1000000000;
    if (tls->warned_ns != 0 && since_s < (untimely != 0 ? HOUR_S : DAY_S)) return;
    if (untimely != 0) {
        tls->warned_ns = server->now_ns;
        log_error((untimely & 1u << TLS_CHAIN) != 0
                ? "clients refuse this node's certificate; replace it"
                : "clients' certificates may be refused; update tls-ca",
            "why=\"%s\"", detail);
        return;
    }
    for (enum tls_part part = 0; part < TLS_PARTS; part++) {
        if (seconds_left(server, part) > diagnosis_tls_notice_s(part)) continue;
        tls->warned_ns = server->now_ns;
        log_warn(warnings[part], "%s=%s hours_left=%lld", part == TLS_CHAIN ? "tls-cert" : "tls-ca",
            part == TLS_CHAIN ? server->config.tls_cert : server->config.tls_ca,
            (long long)(seconds_left(server, part) / HOUR_S));
    }
}

bool tls_ports_reload(struct server *server, struct buffer *said)
{
    struct server_tls *tls = server->tls;
    char detail[SERVER_TLS_DETAIL_MAX];
    if (tls == NULL) return true;
    if (!server_tls_load(server, tls->rules, true, detail)) {
        buffer_printf(said, "the old certificate stays in use: %s", detail);
        return false;
    }
    if (untimely_parts(server, detail) != 0) {
        buffer_printf(said, "the TLS files were read again, but %s", detail);
        return false;
    }
    long long days = seconds_left(server, TLS_CHAIN) / DAY_S;
    buffer_printf(said, "the certificate was read again, and is valid for %lld more day%s", days,
        days == 1 ? "" : "s");
    return true;
}

void tls_ports_stop(struct server *server)
{
    struct server_tls *tls = server->tls;
    if (tls == NULL) return;
    if (tls->gate != NULL) gate_close(tls->gate);
    if (tls->resp.fd >= 0) close(tls->resp.fd);
    if (tls->http.fd >= 0) close(tls->http.fd);
    if (tls->sentinel_fd >= 0) close(tls->sentinel_fd);
    tls->gate = NULL;
    tls->resp.fd = tls->http.fd = tls->sentinel_fd = -1;
}

void tls_ports_close(struct server *server)
{
    if (server->tls == NULL) return;
    tls_ports_stop(server);
    thread_stop(&server->tls->watcher);
    tls_context_close(server->tls->context);
    free(server->tls);
    server->tls = NULL;
}
