#define _GNU_SOURCE
#include "tls/openssl_internal.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/output.h"

/* From files to a context. Each file is opened once and judged by its descriptor, so that what is checked is what is
 * read, also behind links that are being replaced. */

enum {
    FILE_MAX = 4 << 20,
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
static const char groups[] = "X25519:P-256:P-384:P-521";

struct loading {
    struct tls_context *context;
    const struct tls_config *config;
    struct buffer file; /* the one last read */
    char *detail;
    size_t detail_size;
};

#define REFUSE(loading, ...)                                                                       \
    err_explain(ERR_INVALID, (loading)->detail, (loading)->detail_size, __VA_ARGS__)

static void forget_file(struct loading *loading)
{
    if (loading->file.at != NULL) explicit_bzero(loading->file.at, loading->file.size);
    buffer_deinit(&loading->file);
}

static enum err read_file(struct loading *loading, const char *what, const char *path, bool secret)
{
    struct stat status;
    enum err err = OK;
    forget_file(loading);
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a pipe would wait for its writer */
    if (fd < 0 || fstat(fd, &status) != 0) {
        err = REFUSE(loading, "the %s %s cannot be read: %m; %s", what, path, output_advice(errno));
    } else if (!S_ISREG(status.st_mode) || status.st_size > FILE_MAX) {
        err = REFUSE(loading, "the %s %s is not a regular file of at most 4 MiB", what, path);
    } else if (secret && !file_is_private(&status)) {
        err = REFUSE(loading, "the %s %s can be read by other users; make it private: chmod 600 %s",
            what, path, path);
    } else {
        size_t size = (size_t)status.st_size;
        void *at = buffer_reserve(&loading->file, size + 1);
        if (at == NULL || file_read_all(fd, at, size, &loading->file.size) != OK) {
            err = REFUSE(
                loading, "the %s %s cannot be read: %m; %s", what, path, output_advice(errno));
        }
    }
    if (fd >= 0) close(fd);
    return err;
}

static BIO *open_text(const struct loading *loading)
{
    return BIO_new_mem_buf(loading->file.at, (int)loading->file.size);
}

/* Without this OpenSSL would ask at the terminal. */
static int refuse_passphrase(char *at, int capacity, int writing, void *asked)
{
    (void)capacity, (void)writing;
    at[0] = '\0';
    *(bool *)asked = true;
    return -1;
}

/* The certificates and lists of the file last read. NULL: one of them is damaged. */
static STACK_OF(X509_INFO) * read_items(const struct loading *loading)
{
    bool asked = false;
    BIO *text = open_text(loading);
    STACK_OF(X509_INFO) *items =
        text == NULL ? NULL : PEM_X509_INFO_read_bio(text, NULL, refuse_passphrase, &asked);
    BIO_free(text);
    ERR_clear_error();
    return items;
}

static struct tls_date date_of(const ASN1_TIME *moment, bool own)
{
    struct tm parts = {0};
    ASN1_TIME_to_tm(moment, &parts);
    return (struct tls_date){timegm(&parts), own};
}

static void note_dates(struct tls_context *context, const X509 *certificate, bool first)
{
    struct tls_date begins = date_of(X509_get0_notBefore(certificate), first);
    struct tls_date ends = date_of(X509_get0_notAfter(certificate), first);
    if (first || begins.s > context->begins.s) context->begins = begins;
    if (first || ends.s < context->ends.s) context->ends = ends;
}

static enum err use_certificate(struct loading *loading, X509 *certificate, bool first)
{
    SSL_CTX *ssl = loading->context->ssl;
    note_dates(loading->context, certificate, first);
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
    STACK_OF(X509_INFO) *items = read_items(loading);
    enum err err = OK;
    int count = 0;
    for (int i = 0; i < sk_X509_INFO_num(items) && err == OK; i++) {
        X509 *certificate = sk_X509_INFO_value(items, i)->x509;
        if (certificate != NULL) err = use_certificate(loading, certificate, count++ == 0);
    }
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    if (count > 0) return err;
    return REFUSE(loading,
        "%s holds no certificate in PEM form, or a damaged one; name the right file, or make one "
        "with `duramen cert`",
        path);
}

static enum err load_key(struct loading *loading)
{
    const char *path = loading->config->key;
    SSL_CTX *ssl = loading->context->ssl;
    TRY(read_file(loading, "key", path, true));
    bool asked = false;
    BIO *text = open_text(loading);
    EVP_PKEY *key =
        text == NULL ? NULL : PEM_read_bio_PrivateKey(text, NULL, refuse_passphrase, &asked);
    BIO_free(text);
    if (key == NULL && asked) {
        return REFUSE(loading,
            "the key %s is encrypted; write it without a passphrase: openssl pkey -in %s -out FILE",
            path, path);
    }
    if (key == NULL) {
        return REFUSE(loading,
            "%s holds no private key in PEM form, or a damaged one; name the right file, or make "
            "one with `duramen cert`",
            path);
    }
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
    SSL_CTX *ssl = loading->context->ssl;
    X509_STORE *store = SSL_CTX_get_cert_store(ssl);
    TRY(read_file(loading, "CA file", path, false));
    STACK_OF(X509_INFO) *items = read_items(loading);
    unsigned long flags = X509_V_FLAG_PARTIAL_CHAIN; /* what is named is trusted, root or not */
    bool added = true;
    int count = 0;
    for (int i = 0; i < sk_X509_INFO_num(items) && added; i++) {
        const X509_INFO *item = sk_X509_INFO_value(items, i);
        if (item->crl != NULL) {
            flags |= X509_V_FLAG_CRL_CHECK;
            added = X509_STORE_add_crl(store, item->crl) == 1;
        }
        if (item->x509 == NULL) continue;
        count++;
        added = added && X509_STORE_add_cert(store, item->x509) == 1 &&
            SSL_CTX_add_client_CA(ssl, item->x509) == 1;
    }
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    X509_STORE_set_flags(store, flags);
    if (!added)
        return REFUSE(loading, "the CA file %s cannot be used: %s", path, tls_take_reason());
    if (count > 0) return OK;
    return REFUSE(loading,
        "%s holds no certificate in PEM form, or a damaged one; name the right file, or make one "
        "with `duramen cert`",
        path);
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
        SSL_CTX_set_cipher_list(ssl, suites_1_2) == 1 &&
        SSL_CTX_set1_groups_list(ssl, groups) == 1 &&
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
    struct loading loading = {context, config, .detail = detail, .detail_size = detail_size};
    enum err err = load(&loading);
    forget_file(&loading);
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

int64_t tls_context_expires_s(const struct tls_context *context)
{
    return context->ends.s;
}

bool tls_context_is_untimely(
    const struct tls_context *context, int64_t now_s, char why[TLS_UNTIMELY_MAX])
{
    bool expired = now_s > context->ends.s;
    if (!expired && now_s + CLOCK_SKEW_S >= context->begins.s) return false;
    const struct tls_date *date = expired ? &context->ends : &context->begins;
    time_t moment = date->s;
    struct tm parts = {0};
    char text[32];
    gmtime_r(&moment, &parts);
    strftime(text, sizeof text, "%Y-%m-%d %H:%M:%S UTC", &parts);
    snprintf(why, TLS_UNTIMELY_MAX, "%s%s %s; %s", date->own ? "" : "has one in its chain that ",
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
