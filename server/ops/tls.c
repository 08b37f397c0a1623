#include "server/ops/tls.h"

bool server_tls_load(
    struct server *server, struct tls_rules rules, bool use, char detail[SERVER_TLS_DETAIL_MAX])
{
    const struct server_config *config = &server->config;
    struct server_tls *tls = server->tls;
    struct tls_config files = {config->tls_cert, config->tls_key, config->tls_ca, rules};
    struct tls_context *context;
    if (tls_context_open(&files, &context, detail, SERVER_TLS_DETAIL_MAX) != OK) return false;
    if (!use) {
        tls_context_close(context);
        return true;
    }
    tls_context_close(tls->context);
    tls->context = context;
    tls->rules = rules;
    tls->warned_ns = 0;
    if (tls->gate != NULL) gate_use(tls->gate, context);
    return true;
}
