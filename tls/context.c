#define _GNU_SOURCE
#include "tls/openssl_internal.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"

/* From files to a context. */

enum {
    CLOCK_SKEW_S = 300, /* a certificate that was just issued elsewhere may not be valid here yet */
    CHAIN_MAX = 32 << 10, /* bytes of the certificates that a client shows */
    CHAIN_DEPTH_MAX = 8,
    TICKET_KEYS_SIZE = 80,
    SECURITY_LEVEL = 2, /* 112 bits: RSA of 2048, no SHA-1 */
};

/* Forward secrecy and authenticated encryption only; the fastest first. */
static const char suites_1_3[] =
    "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256";
static const char suites_1_2[] = "ECDHE+AES128+AESGCM:ECDHE+AESGCM:ECDHE+CHACHA20";
/* No finite fields: with those a client could order a tenth of a second of work for nothing. */
#define GROUPS "X25519:P-256:P-384:P-521"
/* OpenSSL 3.5 has these. "?" lets it skip what it lacks; before 3.3 it refuses the whole list instead. */
#define POST_QUANTUM_GROUPS "?X25519MLKEM768:?SecP256r1MLKEM768:?SecP384r1MLKEM1024"

struct loading {
    struct tls_context *context;
    const struct tls_config *config;
    struct input file; /* the one last read */
    char *detail;
    size_t detail_size;
};

#define REFUSE(loading, ...)                                                                       \
    err_explain(ERR_INVALID, (loading)->detail, (loading)->detail_size, __VA_ARGS__)

static enum err refuse_lacking(struct loading *loading, const char *path, const char *what)
{
    return REFUSE(loading,
        "%s holds no %s in PEM form, or a damaged one; name the right file, or make one with "
        "`duramen cert`",
        path, what);
}

static enum err read_file(struct loading *loading, const char *what, const char *path, bool secret)
{
    input_deinit(&loading->file);
    enum err err = pem_read(path, INPUT_REGULAR | (secret ? INPUT_PRIVATE : 0), &loading->file);
    if (err == OK) return OK;
    return err_explain(err, loading->detail, loading->detail_size, "the %s %s %s", what,
        secret ? input_secret_path(path) : path, loading->file.why);
}

static enum err use_certificate(struct loading *loading, X509 *certificate, bool first)
{
    SSL_CTX *ssl = loading->context->ssl;
    struct tls_period period = tls_period_of(certificate),
                      *chain = &loading->context->valid[TLS_CHAIN];
    if (first) loading->context->own = period;
    *chain = tls_period_overlap(*chain, period);
    loading->context->expires_s[TLS_CHAIN] = chain->ends_s;
    long used = first ? SSL_CTX_use_certificate(ssl, certificate)
                      : SSL_CTX_add1_chain_cert(ssl, certificate);
    if (used != 1) {
        return REFUSE(loading, "the certificate %s cannot be used: %s", loading->config->cert,
            tls_take_reason());
    }
    if (first && !tls_certificate_name(certificate, loading->context->name))
        loading->context->name[0] = '\0';
    return OK;
}

static enum err load_chain(struct loading *loading)
{
    const char *path = loading->config->cert;
    TRY(read_file(loading, "certificate", path, false));
    STACK_OF(X509_INFO) *items = pem_items(&loading->file);
    enum err err = OK;
    int count = 0;
    for (int i = 0; i < sk_X509_INFO_num(items) && err == OK; i++) {
        X509 *certificate = sk_X509_INFO_value(items, i)->x509;
        if (certificate != NULL) err = use_certificate(loading, certificate, count++ == 0);
    }
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    if (count > 0) return err;
    return refuse_lacking(loading, path, "certificate");
}

static enum err load_key(struct loading *loading)
{
    const char *path = loading->config->key;
    SSL_CTX *ssl = loading->context->ssl;
    TRY(read_file(loading, "key", path, true));
    bool encrypted;
    EVP_PKEY *key = pem_key(&loading->file, &encrypted);
    if (key == NULL && encrypted) {
        return REFUSE(loading,
            "the key %s is encrypted; write it without a passphrase: openssl pkey -in %s -out FILE",
            path, path);
    }
    if (key == NULL) return refuse_lacking(loading, path, "private key");
    bool fits = X509_check_private_key(SSL_CTX_get0_certificate(ssl), key) == 1 &&
        SSL_CTX_use_PrivateKey(ssl, key) == 1;
    EVP_PKEY_free(key);
    if (fits) return OK;
    return REFUSE(loading,
        "the key %s does not belong to the first certificate in %s; name the two files that were "
        "made together",
        path, loading->config->cert);
}

static enum err load_authorities(struct loading *loading)
{
    const char *path = loading->config->ca;
    struct tls_context *context = loading->context;
    X509_STORE *store = SSL_CTX_get_cert_store(context->ssl);
    TRY(read_file(loading, "CA file", path, false));
    STACK_OF(X509_INFO) *items = pem_items(&loading->file);
    context->authorities = sk_X509_new_null();
    context->lists = sk_X509_CRL_new_null();
    bool added = context->authorities != NULL && context->lists != NULL;
    for (int i = 0; i < sk_X509_INFO_num(items) && added; i++) {
        X509_INFO *item = sk_X509_INFO_value(items, i);
        if (item->crl != NULL) {
            added = X509_STORE_add_crl(store, item->crl) == 1 &&
                sk_X509_CRL_push(context->lists, item->crl) > 0;
            if (added) item->crl = NULL; /* the context owns it now */
        }
        if (item->x509 == NULL) continue;
        added = added && X509_STORE_add_cert(store, item->x509) == 1 &&
            SSL_CTX_add_client_CA(context->ssl, item->x509) == 1 &&
            X509_add_cert(context->authorities, item->x509, X509_ADD_FLAG_UP_REF) == 1;
    }
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    if (!added)
        return REFUSE(loading, "the CA file %s cannot be used: %s", path, tls_take_reason());
    if (sk_X509_num(context->authorities) <= 0) return refuse_lacking(loading, path, "certificate");
    if (loading->config->rules.clients != TLS_CLIENTS_UNASKED) tls_trust_clients(context);
    return OK;
}

static bool set_groups(SSL_CTX *ssl)
{
    if (SSL_CTX_set1_groups_list(ssl, POST_QUANTUM_GROUPS ":" GROUPS) == 1) return true;
    ERR_clear_error();
    return SSL_CTX_set1_groups_list(ssl, GROUPS) == 1;
}

static bool set_rules(SSL_CTX *ssl, const struct tls_rules *rules)
{
    static const unsigned char application[] = "duramen";
    SSL_CTX_set_security_level(ssl, SECURITY_LEVEL);
    SSL_CTX_set_options(ssl,
        SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_CIPHER_SERVER_PREFERENCE |
            SSL_OP_PRIORITIZE_CHACHA);
    SSL_CTX_set_mode(ssl, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    /* sessions are kept by clients alone, in tickets that this context has sealed */
    SSL_CTX_set_session_cache_mode(ssl, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_num_tickets(ssl, 1);
    SSL_CTX_set_max_cert_list(ssl, CHAIN_MAX);
    SSL_CTX_set_verify_depth(ssl, CHAIN_DEPTH_MAX);
    int verify = SSL_VERIFY_NONE;
    if (rules->clients != TLS_CLIENTS_UNASKED) verify |= SSL_VERIFY_PEER;
    if (rules->clients == TLS_CLIENTS_REQUIRED) verify |= SSL_VERIFY_FAIL_IF_NO_PEER_CERT;
    SSL_CTX_set_verify(ssl, verify, NULL);
    int lowest = rules->no_1_2 ? TLS1_3_VERSION : TLS1_2_VERSION;
    int highest = rules->no_1_3 ? TLS1_2_VERSION : TLS1_3_VERSION;
    return SSL_CTX_set_min_proto_version(ssl, lowest) == 1 &&
        SSL_CTX_set_max_proto_version(ssl, highest) == 1 &&
        SSL_CTX_set_ciphersuites(ssl, suites_1_3) == 1 &&
        SSL_CTX_set_cipher_list(ssl, suites_1_2) == 1 && set_groups(ssl) &&
        SSL_CTX_set_session_id_context(ssl, application, sizeof application) == 1;
}

static enum err load(struct loading *loading)
{
    const struct tls_config *config = loading->config;
    struct tls_context *context = loading->context;
    ASSERT(config->cert != NULL && config->key != NULL);
    ASSERT(config->ca != NULL || config->rules.clients == TLS_CLIENTS_UNASKED);
    context->ssl = SSL_CTX_new(TLS_server_method());
    context->transport = tls_transport_open();
    if (context->ssl == NULL || context->transport == NULL ||
        !set_rules(context->ssl, &config->rules))
        return REFUSE(loading, "OpenSSL cannot be set up: %s", tls_take_reason());
    TRY(load_chain(loading));
    TRY(load_key(loading));
    return config->ca == NULL ? OK : load_authorities(loading);
}

enum err tls_context_open(const struct tls_config *config, struct tls_context **context_out,
    char *detail, size_t detail_size)
{
    struct tls_context *context = calloc(1, sizeof *context);
    if (context == NULL) return err_explain(ERR_NOMEM, detail, detail_size, "out of memory");
    atomic_init(&context->references, 1);
    for (int part = 0; part < TLS_PARTS; part++) {
        context->valid[part] = (struct tls_period){INT64_MIN, INT64_MAX};
        context->expires_s[part] = INT64_MAX;
    }
    struct loading loading = {context, config, .detail = detail, .detail_size = detail_size};
    enum err err = load(&loading);
    input_deinit(&loading.file);
    ERR_clear_error();
    if (err != OK) {
        tls_context_close(context);
        return err;
    }
    *context_out = context;
    return OK;
}

void tls_context_close(struct tls_context *context)
{
    if (context == NULL || atomic_fetch_sub(&context->references, 1) > 1) return;
    SSL_CTX_free(context->ssl);
    BIO_meth_free(context->transport);
    sk_X509_pop_free(context->authorities, X509_free);
    sk_X509_CRL_pop_free(context->lists, X509_CRL_free);
    free(context);
}

struct tls_context *tls_context_share(struct tls_context *context)
{
    atomic_fetch_add(&context->references, 1);
    return context;
}

const char *tls_context_name(const struct tls_context *context)
{
    return context->name;
}

int64_t tls_context_expires_s(const struct tls_context *context, enum tls_part part)
{
    return context->expires_s[part] == INT64_MAX ? 0 : context->expires_s[part];
}

bool tls_context_is_untimely(const struct tls_context *context, enum tls_part part, int64_t now_s,
    char why[TLS_UNTIMELY_MAX])
{
    static const char *const subjects[] = {[TLS_CHAIN] = "has one in its chain that ",
        [TLS_CAS] = "has a CA certificate that ",
        [TLS_CRLS] = "has a revocation list that "};
    const struct tls_period *valid = &context->valid[part];
    bool expired = now_s > valid->ends_s;
    if (!expired && now_s + CLOCK_SKEW_S >= valid->begins_s) return false;
    time_t moment = expired ? valid->ends_s : valid->begins_s;
    bool own =
        part == TLS_CHAIN && moment == (expired ? context->own.ends_s : context->own.begins_s);
    struct tm parts = {0};
    char text[32];
    gmtime_r(&moment, &parts);
    strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S UTC", &parts);
    snprintf(why, TLS_UNTIMELY_MAX, "%s%s %s; %s", own ? "" : subjects[part],
        expired ? "expired on" : "is not valid before", text,
        expired ? "get a new one" : "is this machine's clock right?");
    return true;
}

void tls_context_forget_sessions(struct tls_context *context)
{
    unsigned char keys[TICKET_KEYS_SIZE];
    if (RAND_priv_bytes(keys, sizeof keys) == 1)
        SSL_CTX_set_tlsext_ticket_keys(context->ssl, keys, sizeof keys);
    explicit_bzero(keys, sizeof keys);
    ERR_clear_error();
}
