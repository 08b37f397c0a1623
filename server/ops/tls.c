#include "server/ops/tls.h"

#include <stdio.h>

bool server_tls_is_untimely(const struct server *server, const struct tls_context *context,
    char detail[SERVER_TLS_DETAIL_MAX])
{
    const struct clock *clock = &server->io.clock;
    char why[TLS_UNTIMELY_MAX];
    if (!tls_context_is_untimely(context, clock->wall_ms(clock->ctx) / 1000, why)) return false;
    snprintf(detail, SERVER_TLS_DETAIL_MAX, "the certificate %s %s", server->config.tls_cert, why);
    return true;
}

bool server_tls_load(
    struct server *server, struct tls_rules rules, bool use, char detail[SERVER_TLS_DETAIL_MAX])
{
    const struct server_config *config = &server->config;
    struct server_tls *tls = server->tls;
    struct tls_config files = {config->tls_cert, config->tls_key, config->tls_ca, rules};
    struct tls_context *context;
    if (tls_context_open(&files, &context, detail, SERVER_TLS_DETAIL_MAX) != OK) return false;
    bool has_valid = tls->context != NULL && !server_tls_is_untimely(server, tls->context, detail);
    bool worse = has_valid && server_tls_is_untimely(server, context, detail);
    if (worse || !use) {
        tls_context_close(context);
        return !worse;
    }
    tls_context_close(tls->context);
    tls->context = context;
    tls->rules = rules;
    tls->warned_ns = 0;
    if (tls->gate != NULL) gate_use(tls->gate, context);
    return true;
}
