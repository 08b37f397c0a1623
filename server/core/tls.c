#define _GNU_SOURCE
#include "server/core/tls.h"

#include <stdio.h>
#include <sys/stat.h>

#include "base/hash.h"
#include "base/units.h"

static_assert((int)TLS_PARTS == NODE_TLS_PARTS, "a member tells the date of each part");

unsigned server_tls_untimely(const struct server_config *config, const struct clock *clock,
    const struct tls_context *context, unsigned parts, char detail[SERVER_TLS_DETAIL_MAX])
{
    int64_t now_s = clock->wall_ms(clock->ctx) / 1000;
    unsigned untimely = 0;
    for (enum tls_part part = 0; part < TLS_PARTS; part++) {
        char why[TLS_UNTIMELY_MAX];
        if ((parts >> part & 1) == 0 || !tls_context_is_untimely(context, part, now_s, why))
            continue;
        if (untimely == 0) {
            snprintf(detail, SERVER_TLS_DETAIL_MAX, "the %s %s %s",
                part == TLS_CHAIN ? "certificate" : "CA file",
                part == TLS_CHAIN ? config->tls_cert : config->tls_ca, why);
        }
        untimely |= 1u << part;
    }
    return untimely;
}

void server_tls_tell(const struct server *server, struct node_load *load)
{
    char detail[SERVER_TLS_DETAIL_MAX];
    if (server->tls == NULL) return;
    const struct tls_context *context = server->tls->context;
    load->troubles |= NODE_TLS_UNTIMELY *
        server_tls_untimely(&server->config, &server->io.clock, context, TLS_ALL_PARTS, detail);
    for (enum tls_part part = 0; part < TLS_PARTS; part++) {
        int64_t expires_s = tls_context_expires_s(context, part);
        if (expires_s < 0) expires_s = 1;
        load->tls_expires_s[part] = expires_s > UINT32_MAX ? UINT32_MAX : (uint32_t)expires_s;
    }
}

const char *server_tls_label(enum tls_part part)
{
    static const char *const labels[] = {"certificate", "ca", "crl"};
    return labels[part];
}

uint64_t server_tls_stamp(const struct server_config *config)
{
    const char *paths[] = {config->tls_cert, config->tls_key, config->tls_ca};
    uint64_t stamp = 0;
    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
        struct stat file;
        if (paths[i] == NULL || stat(paths[i], &file) != 0) file = (struct stat){0};
        uint64_t facts[] = {file.st_dev, file.st_ino, (uint64_t)file.st_size,
            (uint64_t)file.st_ctim.tv_sec, (uint64_t)file.st_ctim.tv_nsec};
        stamp = hash64(stamp, bytes_of(facts, sizeof facts));
    }
    return stamp;
}

bool server_tls_load(
    struct server *server, struct tls_rules rules, bool use, char detail[SERVER_TLS_DETAIL_MAX])
{
    const struct server_config *config = &server->config;
    struct server_tls *tls = server->tls;
    struct tls_config files = {config->tls_cert, config->tls_key, config->tls_ca, rules};
    struct tls_context *context;
    if (use) {
        /* before the files are read, so that no change is missed */
        tls->loaded_stamp = server_tls_stamp(config);
        tls->settled_stamp = 0;
        tls->retry_ns = server->now_ns + SERVER_TLS_RETRY_S * SECOND;
    }
    if (tls_context_open(&files, &context, detail, SERVER_TLS_DETAIL_MAX) != OK) return false;
    const struct clock *clock = &server->io.clock;
    unsigned valid = tls->context == NULL
        ? 0
        : ~server_tls_untimely(config, clock, tls->context, TLS_ALL_PARTS, detail);
    bool worse = server_tls_untimely(config, clock, context, valid, detail) != 0;
    if (worse || !use) {
        tls_context_close(context);
        return !worse;
    }
    tls_context_close(tls->context);
    tls->context = context;
    tls->rules = rules;
    tls->warned_ns = tls->retry_ns = 0;
    if (tls->gate != NULL) gate_use(tls->gate, context);
    return true;
}
