#include "server/redis/config_tls.h"

#include "base/logger.h"
#include "base/text.h"
#include "server/core/tls.h"

static const char *const client_words[] = {[TLS_CLIENTS_UNASKED] = "no",
    [TLS_CLIENTS_OPTIONAL] = "optional",
    [TLS_CLIENTS_REQUIRED] = "yes"};

bool config_next_word(struct bytes *rest, struct bytes *word_out)
{
    *rest = text_trim(*rest);
    *word_out = bytes_of(rest->at, 0);
    while (word_out->size < rest->size && rest->at[word_out->size] != ' ')
        word_out->size++;
    *rest = bytes_skip(*rest, word_out->size);
    return word_out->size > 0;
}

static struct tls_rules rules_of(const struct server *server)
{
    return server->tls == NULL ? (struct tls_rules){0} : server->tls->rules;
}

const char *config_tls_clients(const struct server *server)
{
    return client_words[rules_of(server).clients];
}

const char *config_tls_protocols(const struct server *server)
{
    struct tls_rules rules = rules_of(server);
    return rules.no_1_2 ? "TLSv1.3" : rules.no_1_3 ? "TLSv1.2" : "TLSv1.2 TLSv1.3";
}

static const char *load(struct server *server, struct tls_rules rules, bool sets)
{
    char detail[SERVER_TLS_DETAIL_MAX];
    if (server->tls == NULL) return "this node has no port with TLS";
    if (server_tls_load(server, rules, sets, detail)) return NULL;
    log_error("a reload failed", "what=\"%s\"", detail);
    return "Unable to update TLS configuration; the node's log says why";
}

const char *config_tls_take_clients(struct call *call, struct bytes value, bool sets)
{
    struct server *server = call_server(call);
    const struct server_tls *tls = server->tls;
    struct tls_rules rules = rules_of(server);
    rules.clients = TLS_CLIENTS_UNASKED;
    while (!argument_is(value, client_words[rules.clients])) {
        if (rules.clients++ == TLS_CLIENTS_REQUIRED) return "argument must be yes, no or optional";
    }
    if (rules.clients != TLS_CLIENTS_UNASKED && server->config.tls_ca == NULL)
        return "this node was started without tls-ca";
    if (tls == NULL && rules.clients == TLS_CLIENTS_UNASKED) return NULL; /* as it is */
    /* certificates may be all that guards them */
    bool open = tls != NULL && (tls->resp.open || tls->http.open);
    if (open && server->config.tls_clients_required && rules.clients != TLS_CLIENTS_REQUIRED)
        return "tls-clients is required, and other machines can reach this node";
    return load(server, rules, sets);
}

const char *config_tls_take_protocols(struct call *call, struct bytes value, bool sets)
{
    struct tls_rules rules = rules_of(call_server(call));
    rules.no_1_2 = rules.no_1_3 = text_trim(value).size > 0;
    for (struct bytes word; config_next_word(&value, &word);) {
        if (argument_is(word, "tlsv1.2")) {
            rules.no_1_2 = false;
        } else if (argument_is(word, "tlsv1.3")) {
            rules.no_1_3 = false;
        } else {
            return "argument must be TLSv1.2, TLSv1.3 or both";
        }
    }
    return load(call_server(call), rules, sets);
}

const char *config_tls_take_path(
    struct server *server, const char *path, struct bytes value, bool sets)
{
    if (!bytes_equal(value, bytes_of_text(path == NULL ? "" : path))) {
        return "Unable to update TLS configuration: paths are set when a node starts; restart it "
               "with --tls-cert, --tls-key or --tls-ca";
    }
    return path == NULL ? NULL : load(server, rules_of(server), sets);
}
