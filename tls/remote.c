#include "tls/remote.h"

#include <errno.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/dial.h"
#include "base/text.h"
#include "tls/openssl_internal.h"

enum { HOST_SIZE = 256, PROBE_S = 2 };

/* Returns true. */
__attribute__((format(printf, 2, 3))) static bool say(char *sentence, const char *format, ...)
{
    TEXT_FORMAT(sentence, REMOTE_SENTENCE_SIZE, format);
    return true;
}

static const char *reason_of(unsigned long failure)
{
    const char *reason = ERR_SYSTEM_ERROR(failure) ? strerror(ERR_GET_REASON(failure))
                                                   : ERR_reason_error_string(failure);
    return reason != NULL ? reason : "no reason is given";
}

/* ---- addresses ---- */

const char *remote_address(
    struct bytes typed, const char *port, char target[OPTION_ADDRESS_SIZE], bool *tls)
{
    static const struct {
        const char *start, *port;
        bool tls;
    } schemes[] = {{"redis://", REMOTE_RESP_PORT, false}, {"rediss://", REMOTE_RESP_PORT, true},
        {"http://", REMOTE_HTTP_PORT, false}, {"https://", REMOTE_HTTP_PORT, true}};
    typed = text_trim(typed);
    for (size_t i = 0; i < sizeof schemes / sizeof *schemes; i++) {
        if (!bytes_have_prefix(typed, bytes_of_text(schemes[i].start))) continue;
        typed = bytes_skip(typed, strlen(schemes[i].start));
        if (typed.size > 0 && typed.at[typed.size - 1] == '/') typed.size--;
        if (memchr(typed.at, '@', typed.size) != NULL || memchr(typed.at, '/', typed.size) != NULL)
            return "write only host and port in a URL; use --user, DURAMEN_PASSWORD and --bucket";
        port = schemes[i].port;
        *tls = *tls || schemes[i].tls;
        break;
    }
    char text[2 * OPTION_ADDRESS_SIZE];
    snprintf(text, sizeof text, "%.*s", (int)typed.size, (const char *)typed.at);
    size_t size = strlen(text);
    bool host = strspn(text, "0123456789") < size && strcmp(text, "off") != 0 &&
        (strchr(text, ':') == NULL || text[size - 1] == ']');
    if (host) snprintf(text + size, sizeof text - size, ":%s", port);
    if (option_address(bytes_of_text(text), target, OPTION_ADDRESS_SIZE) == OK &&
        strcmp(target, "off") != 0)
        return NULL;
    return "write HOST:PORT, a port or a host alone, or [::1]:PORT, several separated by commas";
}

/* ---- the context ---- */

/* OpenSSL's own writes to sockets raise SIGPIPE. */
static int write_socket(BIO *bio, const char *at, int size)
{
    int fd = (int)(intptr_t)BIO_get_data(bio);
    ssize_t sent = send(fd, at, (size_t)size, MSG_NOSIGNAL);
    BIO_clear_retry_flags(bio);
    if (sent < 0 && (errno == EAGAIN || errno == EINTR)) BIO_set_retry_write(bio);
    return (int)sent;
}

/* Each takes what it needs from a file. False: the file does not have that. */
typedef bool pem_user(SSL_CTX *tls, const struct input *pem);

static bool use_authorities(SSL_CTX *tls, const struct input *pem)
{
    X509_STORE *store = SSL_CTX_get_cert_store(tls);
    STACK_OF(X509_INFO) *items = pem_items(pem);
    bool added = false;
    for (int i = 0; i < sk_X509_INFO_num(items); i++) {
        X509 *certificate = sk_X509_INFO_value(items, i)->x509;
        added |= certificate != NULL && X509_STORE_add_cert(store, certificate) == 1;
    }
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    return added;
}

static bool use_chain(SSL_CTX *tls, const struct input *pem)
{
    STACK_OF(X509_INFO) *items = pem_items(pem);
    bool used = true;
    int count = 0;
    for (int i = 0; i < sk_X509_INFO_num(items) && used; i++) {
        X509 *certificate = sk_X509_INFO_value(items, i)->x509;
        if (certificate == NULL) continue;
        used = count++ == 0 ? SSL_CTX_use_certificate(tls, certificate) == 1
                            : SSL_CTX_add1_chain_cert(tls, certificate) == 1;
    }
    sk_X509_INFO_pop_free(items, X509_INFO_free);
    return used && count > 0;
}

static bool use_key(SSL_CTX *tls, const struct input *pem)
{
    bool encrypted;
    EVP_PKEY *key = pem_key(pem, &encrypted);
    bool fits =
        key != NULL && SSL_CTX_use_PrivateKey(tls, key) == 1 && SSL_CTX_check_private_key(tls) == 1;
    EVP_PKEY_free(key);
    return fits;
}

static bool load_file(SSL_CTX *tls, const char *flag, const char *path, pem_user *use,
    const char *wanted, char *sentence)
{
    struct input pem;
    bool read = pem_read(path, 0, &pem) == OK, used = read && use(tls, &pem);
    unsigned long failure = ERR_get_error();
    ERR_clear_error();
    input_deinit(&pem);
    if (used) return true;
    /* the file of a certificate may have its key, too */
    if (use == use_key || strstr(path, "PRIVATE KEY") != NULL) path = input_secret_path(path);
    if (!read) return !say(sentence, "--%s %s %s", flag, path, pem.why);
    if (failure == 0)
        return !say(sentence, "--%s %s must have %s; name the right file", flag, path, wanted);
    return !say(sentence, "--%s %s must have %s (%s); name the right file", flag, path, wanted,
        reason_of(failure));
}

static bool load_files(SSL_CTX *tls, const struct remote_access *access, char *sentence)
{
    const char *key = access->key != NULL ? access->key : access->cert;
    if (access->ca == NULL) (void)SSL_CTX_set_default_verify_paths(tls); /* or nobody is trusted */
    ERR_clear_error();
    if (access->ca != NULL &&
        !load_file(tls, "ca", access->ca, use_authorities, "certificates in PEM", sentence))
        return false;
    if (key == NULL) return true;
    if (access->cert == NULL) {
        return !say(sentence,
            "--key is the key of a TLS certificate; add --cert, or for the key of a backup write "
            "--key-file");
    }
    if (!load_file(tls, "cert", access->cert, use_chain, "a certificate in PEM", sentence))
        return false;
    if (load_file(tls, "key", key, use_key, "the key of --cert, in PEM and without a passphrase",
            sentence))
        return true;
    if (access->key == NULL) say(sentence, "--cert needs --key, the certificate's key");
    return false;
}

static void verify_servers(SSL_CTX *tls)
{
    SSL_CTX_set_verify(tls, SSL_VERIFY_PEER, NULL);
    /* whatever --ca names is trusted, be it a root or not */
    X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(tls), X509_V_FLAG_PARTIAL_CHAIN);
}

/* Trusts nobody yet. */
static bool make_context(struct remote_context *context)
{
    context->tls = SSL_CTX_new(TLS_client_method());
    context->socket = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "socket without signals");
    if (context->tls == NULL || context->socket == NULL) return false;
    BIO_meth_set_write(context->socket, write_socket);
    BIO_meth_set_ctrl(context->socket, tls_transport_control);
    verify_servers(context->tls);
    /* RESP and HTTP show by themselves whether an answer is whole */
    SSL_CTX_set_options(context->tls, SSL_OP_IGNORE_UNEXPECTED_EOF | SSL_OP_NO_RENEGOTIATION);
    SSL_CTX_set_mode(
        context->tls, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
    SSL_CTX_set_read_ahead(context->tls, 1); /* one system call a record, not two */
    return SSL_CTX_set_min_proto_version(context->tls, TLS1_2_VERSION) == 1;
}

bool remote_context_init(struct remote_context *context, const struct remote_access *access,
    char sentence[REMOTE_SENTENCE_SIZE])
{
    *context = (struct remote_context){.sni = access->sni};
    if (!remote_encrypts(access)) return true;
    if (!make_context(context)) {
        say(sentence, "TLS cannot be set up: %s", reason_of(ERR_get_error()));
    } else if (load_files(context->tls, access, sentence)) {
        return true;
    }
    remote_context_deinit(context);
    return false;
}

void remote_context_deinit(struct remote_context *context)
{
    SSL_CTX_free(context->tls);
    BIO_meth_free(context->socket);
    *context = (struct remote_context){0};
}

/* ---- why it was refused ---- */

/* Writes the name that the certificate must have. */
static void host_of(const char *address, const char *sni, char host[HOST_SIZE])
{
    if (sni != NULL) {
        snprintf(host, HOST_SIZE, "%s", sni);
        return;
    }
    const char *colon = strrchr(address, ':');
    int bracket = address[0] == '[';
    snprintf(host, HOST_SIZE, "%.*s", (int)(colon - address) - 2 * bracket, address + bracket);
}

static bool say_distrust(SSL *tls, long verdict, const char *address, char *sentence)
{
    char host[HOST_SIZE];
    host_of(address, SSL_get_servername(tls, TLSEXT_NAMETYPE_host_name), host);
    switch (verdict) {
    case X509_V_ERR_HOSTNAME_MISMATCH:
    case X509_V_ERR_IP_ADDRESS_MISMATCH:
        return say(sentence,
            "%s has a certificate that is not for the name %s; use one of its names in --node or "
            "--sni, or give the node a certificate with this one",
            address, host);
    case X509_V_ERR_CERT_HAS_EXPIRED:
    case X509_V_ERR_CERT_NOT_YET_VALID:
        return say(sentence,
            "%s has a certificate that %s; give the node a new one, or set this machine's clock",
            address, verdict == X509_V_ERR_CERT_HAS_EXPIRED ? "has expired" : "is not valid yet");
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT:
    case X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    case X509_V_ERR_UNABLE_TO_VERIFY_LEAF_SIGNATURE:
    case X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT:
    case X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN:
    case X509_V_ERR_CERT_SIGNATURE_FAILURE:
        return say(sentence,
            "%s has a certificate of an unknown CA; name the CA that signed it with --ca FILE",
            address);
    default:
        return say(sentence, "%s has a certificate that cannot be used (%s); give the node another",
            address, X509_verify_cert_error_string(verdict));
    }
}

/* The alert that the server has sent; 0: none. */
static int alert_of(unsigned long failure)
{
    bool alert = ERR_GET_LIB(failure) == ERR_LIB_SSL &&
        ERR_GET_REASON(failure) > SSL_AD_REASON_OFFSET &&
        ERR_GET_REASON(failure) <= SSL_AD_REASON_OFFSET + UINT8_MAX;
    return alert ? ERR_GET_REASON(failure) - SSL_AD_REASON_OFFSET : 0;
}

static bool say_refusal(const struct remote *remote, const char *address, char *sentence)
{
    long verdict = SSL_get_verify_result(remote->tls);
    int alert = alert_of(remote->failure), reason = ERR_GET_REASON(remote->failure);
    /* a server tells its algorithms of signatures only when it asks for a certificate */
    bool asked = SSL_get_sigalgs(remote->tls, -1, NULL, NULL, NULL, NULL, NULL) > 0;
    if (verdict != X509_V_OK) return say_distrust(remote->tls, verdict, address, sentence);
    if (remote->failure == 0) return false;
    if (reason == SSL_R_WRONG_VERSION_NUMBER || reason == SSL_R_PACKET_LENGTH_TOO_LONG) {
        return say(sentence,
            "%s does not speak TLS; name a TLS port with --node, or leave out --tls and --ca",
            address);
    }
    if (alert == 0 || !asked) {
        return say(sentence, "%s does not agree on TLS (%s); see its log", address,
            reason_of(remote->failure));
    }
    if (SSL_get_certificate(remote->tls) == NULL) {
        return say(sentence, "%s wants a client certificate; give one with --cert FILE --key FILE",
            address);
    }
    return say(sentence, "%s refuses the certificate of --cert (%s); give a valid one from its CA",
        address, SSL_alert_desc_string_long(alert));
}

/* ---- connections ---- */

/* Turns what a call of OpenSSL has returned into what a system call would. */
static ssize_t result_of(struct remote *remote, int result)
{
    if (result > 0) return result;
    int number = errno, error = SSL_get_error(remote->tls, result);
    unsigned long failure = ERR_get_error();
    ERR_clear_error();
    if (error == SSL_ERROR_ZERO_RETURN) return 0;
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) {
        errno = EAGAIN;
    } else if (error == SSL_ERROR_SSL && !ERR_SYSTEM_ERROR(failure)) {
        if (remote->failure == 0) remote->failure = failure;
        errno = EPROTO;
    } else {
        errno = number != 0 && number != EAGAIN ? number : ECONNRESET;
    }
    return -1;
}

/* The certificate must be for this host. *named_out: the host is a name, not an IP address. */
static bool expect_host(X509_VERIFY_PARAM *rules, const char *host, bool *named_out)
{
    *named_out = X509_VERIFY_PARAM_set1_ip_asc(rules, host) != 1;
    X509_VERIFY_PARAM_set_hostflags(rules, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return !*named_out || (host[0] != '\0' && X509_VERIFY_PARAM_set1_host(rules, host, 0) == 1);
}

bool remote_configure(SSL_CTX *tls, const struct remote_access *access, const char *address)
{
    char host[HOST_SIZE], sentence[REMOTE_SENTENCE_SIZE];
    bool named;
    X509_STORE *store = X509_STORE_new();
    if (store == NULL) return false;
    SSL_CTX_set_cert_store(tls, store);
    host_of(address, access->sni, host);
    verify_servers(tls);
    /* libcurl may replace the context's store after this call, but not these two */
    return load_files(tls, access, sentence) && SSL_CTX_set1_verify_cert_store(tls, store) == 1 &&
        SSL_CTX_set1_chain_cert_store(tls, store) == 1 &&
        expect_host(SSL_CTX_get0_param(tls), host, &named);
}

static bool prepare(
    struct remote *remote, const struct remote_context *context, const char *address)
{
    char host[HOST_SIZE];
    host_of(address, context->sni, host);
    ERR_clear_error();
    SSL *tls = remote->tls = SSL_new(context->tls);
    BIO *out = tls == NULL ? NULL : BIO_new(context->socket);
    if (out == NULL) return false;
    BIO_set_data(out, (void *)(intptr_t)remote->fd); /* NOLINT(performance-no-int-to-ptr) */
    SSL_set0_wbio(tls, out);
    if (SSL_set_rfd(tls, remote->fd) != 1) return false;
    bool named;
    return expect_host(SSL_get0_param(tls), host, &named) &&
        (!named || SSL_set_tlsext_host_name(tls, host) == 1);
}

/* Leaves it open whatever happens, to be asked why. */
static enum err reach(struct remote *remote, const struct remote_context *context,
    const char *address, unsigned timeout_s, char *sentence)
{
    const char *reason;
    *remote = (struct remote){.fd = dial(address, timeout_s, &reason)};
    if (remote->fd >= 0 && context->tls == NULL) return OK;
    if (remote->fd < 0 || !prepare(remote, context, address)) {
        say(sentence, "%s cannot be reached: %s", address,
            remote->fd < 0 ? reason : err_text(ERR_NOMEM));
        return ERR_CLOSED;
    }
    ssize_t result = result_of(remote, SSL_connect(remote->tls));
    if (result > 0) return OK;
    reason =
        result == 0 ? "it closed the connection" : strerror(errno == EAGAIN ? ETIMEDOUT : errno);
    if (say_refusal(remote, address, sentence)) return ERR_PERMISSION;
    say(sentence, "%s does not answer TLS (%s), as a port without TLS might", address, reason);
    return ERR_CLOSED;
}

enum err remote_open(struct remote *remote, const struct remote_context *context,
    const char *address, unsigned timeout_s, char sentence[REMOTE_SENTENCE_SIZE])
{
    enum err err = reach(remote, context, address, timeout_s, sentence);
    if (err != OK) remote_close(remote);
    return err;
}

void remote_close(struct remote *remote)
{
    if (remote->tls != NULL && remote->failure == 0) (void)SSL_shutdown(remote->tls);
    if (remote->tls != NULL) ERR_clear_error();
    SSL_free(remote->tls);
    if (remote->fd >= 0) close(remote->fd);
    *remote = (struct remote){.fd = -1};
}

static int at_most_int(size_t size)
{
    return size < INT32_MAX ? (int)size : INT32_MAX;
}

ssize_t remote_send(struct remote *remote, const void *at, size_t size)
{
    if (remote->tls == NULL) return send(remote->fd, at, size, MSG_NOSIGNAL);
    size_t sent = 0;
    while (sent < size) { /* a record at a time */
        ssize_t count = result_of(
            remote, SSL_write(remote->tls, (const uint8_t *)at + sent, at_most_int(size - sent)));
        if (count == 0) errno = EPIPE;
        if (count <= 0) return sent > 0 && errno == EAGAIN ? (ssize_t)sent : -1;
        sent += (size_t)count;
    }
    return (ssize_t)sent;
}

ssize_t remote_receive(struct remote *remote, void *at, size_t capacity)
{
    ssize_t got = remote->tls == NULL
        ? recv(remote->fd, at, capacity, 0)
        : result_of(remote, SSL_read(remote->tls, at, at_most_int(capacity)));
    remote->heard = remote->heard || got > 0;
    remote->buffered = got > 0 && remote->tls != NULL && SSL_has_pending(remote->tls) == 1;
    return got;
}

bool remote_send_all(struct remote *remote, struct bytes bytes)
{
    while (bytes.size > 0) {
        ssize_t sent = remote_send(remote, bytes.at, bytes.size);
        if (sent < 0) return false;
        bytes = bytes_of(bytes.at + sent, bytes.size - (size_t)sent);
    }
    return true;
}

/* Who trusts nobody gets as far as the server's certificate, or an alert. */
static bool speaks_tls(const char *address, char *sentence)
{
    struct remote_context context = {0};
    struct remote remote = {.fd = -1};
    bool speaks = make_context(&context) &&
        reach(&remote, &context, address, PROBE_S, sentence) == ERR_PERMISSION &&
        (SSL_get_verify_result(remote.tls) != X509_V_OK || alert_of(remote.failure) != 0);
    remote_close(&remote);
    remote_context_deinit(&context);
    return speaks;
}

bool remote_refused(
    const struct remote *remote, const char *address, char sentence[REMOTE_SENTENCE_SIZE])
{
    if (remote->tls != NULL) return !remote->heard && say_refusal(remote, address, sentence);
    return speaks_tls(address, sentence) &&
        say(sentence, "%s speaks TLS; add --tls, and --ca FILE with the CA of its certificate",
            address);
}
