#define _GNU_SOURCE
#include "tls/openssl_internal.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>

#include "base/check.h"

/* One connection. OpenSSL reads and writes through a transport of ours: the socket during the handshake, afterwards
 * the caller's received bytes and the link's output. A pair of memory BIOs would copy everything once more in each
 * direction. OpenSSL does not read ahead, so it never holds a whole record that it has not given out; reading ahead is
 * what the caller's receive does. */

enum {
    HANDSHAKE_BYTES_MAX = 48 << 10, /* that are read */
    KEY_UPDATES_MAX = 4, /* in one read: each costs as much as a hundred small records */
    RECORD_EXTRA = 32, /* header, nonce and tag */
    /* estimates of what OpenSSL 3.0 holds */
    STATE_BYTES = 14 << 10,
    CERTIFICATE_BYTES = 4 << 10,
    HALF_RECORD_BYTES = 17 << 10,
};

struct tls_link {
    SSL *ssl;
    struct tls_context *context;
    int fd; /* -1 outside tls_handshake() */
    size_t handshake_bytes;
    struct bytes *received; /* NULL outside tls_read() */
    struct buffer output;
    uint64_t records;
    uint32_t key_updates;
    bool inside_record, ended;
    const char *failure; /* NULL: it is not broken */
    char *peer_name, *requested_name;
};

/* ---- the transport ---- */

static int read_socket(BIO *bio, struct tls_link *link, char *at, size_t capacity, size_t *size_out)
{
    if (link->handshake_bytes > HANDSHAKE_BYTES_MAX) {
        link->failure = "the handshake is too long";
        return 0;
    }
    ssize_t size = recv(link->fd, at, capacity, 0);
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) BIO_set_retry_read(bio);
    if (size <= 0) return 0;
    link->handshake_bytes += (size_t)size;
    *size_out = (size_t)size;
    return 1;
}

static int transport_read(BIO *bio, char *at, size_t capacity, size_t *size_out)
{
    struct tls_link *link = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (link->fd >= 0) return read_socket(bio, link, at, capacity, size_out);
    if (link->key_updates > KEY_UPDATES_MAX) {
        link->failure = "too many key updates";
        return 0;
    }
    if (link->received == NULL || link->received->size == 0) {
        BIO_set_retry_read(bio);
        return 0;
    }
    *size_out = capacity < link->received->size ? capacity : link->received->size;
    memcpy(at, link->received->at, *size_out);
    *link->received = bytes_skip(*link->received, *size_out);
    return 1;
}

static int transport_write(BIO *bio, const char *at, size_t size, size_t *size_out)
{
    struct tls_link *link = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    if (link->fd < 0) {
        *size_out = size;
        return buffer_append(&link->output, at, size) == OK;
    }
    ssize_t sent = send(link->fd, at, size, MSG_NOSIGNAL);
    if (sent < 0 && (errno == EAGAIN || errno == EINTR)) BIO_set_retry_write(bio);
    if (sent <= 0) return 0;
    *size_out = (size_t)sent;
    return 1;
}

BIO_METHOD *tls_transport_open(void)
{
    BIO_METHOD *method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "link");
    if (method == NULL) return NULL;
    BIO_meth_set_read_ex(method, transport_read);
    BIO_meth_set_write_ex(method, transport_write);
    BIO_meth_set_ctrl(method, tls_transport_control);
    return method;
}

static void on_message(
    int writing, int version, int type, const void *at, size_t size, SSL *ssl, void *ctx)
{
    struct tls_link *link = ctx;
    (void)version, (void)ssl;
    if (writing) return;
    link->records += type == SSL3_RT_HEADER;
    link->key_updates +=
        type == SSL3_RT_HANDSHAKE && size > 0 && *(const uint8_t *)at == SSL3_MT_KEY_UPDATE;
}

/* ---- names ---- */

static bool take_name(const ASN1_STRING *text, char name_out[TLS_NAME_MAX])
{
    unsigned char *utf8 = NULL;
    int size = ASN1_STRING_to_UTF8(&utf8, text);
    bool good = size > 0 && size < TLS_NAME_MAX;
    for (int i = 0; i < size && good; i++)
        good = utf8[i] >= ' ' && utf8[i] != 0x7f;
    if (good) {
        memcpy(name_out, utf8, (size_t)size);
        name_out[size] = '\0';
    }
    OPENSSL_free(utf8);
    return good;
}

bool tls_certificate_name(const X509 *certificate, char name_out[TLS_NAME_MAX])
{
    const X509_NAME *subject = X509_get_subject_name(certificate);
    int index = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);
    if (index >= 0) {
        return X509_NAME_get_index_by_NID(subject, NID_commonName, index) < 0 &&
            take_name(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index)), name_out);
    }
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    bool found = false;
    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);
        if (name->type != GEN_DNS) continue;
        found = take_name(name->d.dNSName, name_out);
        break;
    }
    GENERAL_NAMES_free(names);
    return found;
}

const char *tls_peer_name(const struct tls_link *link)
{
    return link->peer_name;
}

bool tls_has_name(const struct tls_link *link, struct bytes name)
{
    return tls_context_has_name(link->context, name);
}

bool tls_context_has_name(const struct tls_context *context, struct bytes name)
{
    X509 *certificate = SSL_CTX_get0_certificate(context->ssl);
    char text[TLS_NAME_MAX];
    /* to OpenSSL a name that begins with a dot stands for all names under it */
    if (certificate == NULL || name.size == 0 || name.size >= sizeof text || name.at[0] == '.')
        return false;
    memcpy(text, name.at, name.size);
    text[name.size] = '\0';
    bool has = X509_check_ip_asc(certificate, text, 0) == 1 ||
        X509_check_host(certificate, text, name.size, 0, NULL) == 1;
    ERR_clear_error();
    return has;
}

const char *tls_requested_name(const struct tls_link *link)
{
    return link->requested_name;
}

/* ---- life ---- */

struct tls_link *tls_link_open(struct tls_context *context)
{
    struct tls_link *link = calloc(1, sizeof *link);
    if (link == NULL) return NULL;
    link->context = tls_context_share(context);
    link->fd = -1;
    link->ssl = SSL_new(context->ssl);
    BIO *bio = link->ssl == NULL ? NULL : BIO_new(context->transport);
    if (bio == NULL) {
        ERR_clear_error();
        tls_link_close(link);
        return NULL;
    }
    BIO_set_data(bio, link);
    BIO_set_init(bio, 1);
    SSL_set_bio(link->ssl, bio, bio);
    SSL_set_msg_callback(link->ssl, on_message);
    SSL_set_msg_callback_arg(link->ssl, link);
    SSL_set_accept_state(link->ssl);
    return link;
}

void tls_link_close(struct tls_link *link)
{
    if (link == NULL) return;
    SSL_free(link->ssl);
    tls_context_close(link->context);
    buffer_deinit(&link->output);
    free(link->peer_name);
    free(link->requested_name);
    free(link);
}

const char *tls_take_reason(void)
{
    unsigned long error = ERR_peek_error();
    const char *reason = error == 0 ? "the connection has ended" : ERR_reason_error_string(error);
    ERR_clear_error();
    return reason != NULL ? reason : "an unknown error";
}

static void note_failure(struct tls_link *link)
{
    const char *reason = tls_take_reason();
    long verdict = SSL_get_verify_result(link->ssl);
    if (verdict != X509_V_OK) reason = X509_verify_cert_error_string(verdict);
    if (link->failure == NULL) link->failure = reason;
}

const char *tls_failure(const struct tls_link *link)
{
    return link->failure != NULL ? link->failure : "none";
}

static void note_peer(struct tls_link *link)
{
    const X509 *certificate = SSL_get0_peer_certificate(link->ssl);
    const char *requested = SSL_get_servername(link->ssl, TLSEXT_NAMETYPE_host_name);
    char name[TLS_NAME_MAX];
    if (requested != NULL && (link->requested_name = strdup(requested)) == NULL)
        link->failure = err_text(ERR_NOMEM);
    if (certificate == NULL) return;
    if (tls_certificate_name(certificate, name)) {
        link->peer_name = strdup(name);
        if (link->peer_name == NULL) link->failure = err_text(ERR_NOMEM);
    }
    ERR_clear_error();
}

enum tls_step tls_handshake(struct tls_link *link, int fd)
{
    ASSERT(fd >= 0 && link->failure == NULL);
    link->fd = fd;
    int error = SSL_get_error(link->ssl, SSL_do_handshake(link->ssl));
    link->fd = -1;
    if (error == SSL_ERROR_WANT_WRITE) return TLS_WANTS_WRITE;
    if (error == SSL_ERROR_NONE) {
        note_peer(link);
    } else if (error != SSL_ERROR_WANT_READ) {
        note_failure(link);
    } else if (SSL_get_state(link->ssl) == TLS_ST_SR_CLNT_HELLO) {
        /* OpenSSL has allocated what nine bytes announced, up to 170 KiB. The records of a hello
         * come together, and nearly always there is only one. */
        link->failure = "a hello in pieces";
    } else {
        return TLS_WANTS_READ;
    }
    return link->failure == NULL ? TLS_DONE : TLS_FAILED;
}

/* ---- data ---- */

enum err tls_read(
    struct tls_link *link, struct bytes *received, uint8_t *at, size_t capacity, size_t *size_out)
{
    ASSERT(capacity >= TLS_RECORD_MAX);
    enum err err = link->failure == NULL ? OK : ERR_CORRUPT;
    size_t filled = 0, size;
    link->received = received;
    link->key_updates = 0;
    while (err == OK && received->size > 0 && capacity - filled >= TLS_RECORD_MAX) {
        bool whole = SSL_read_ex(link->ssl, at + filled, capacity - filled, &size) == 1;
        link->inside_record = !whole;
        if (whole) {
            filled += size;
            continue;
        }
        int error = SSL_get_error(link->ssl, 0);
        if (error == SSL_ERROR_ZERO_RETURN) {
            err = ERR_CLOSED;
        } else if (error != SSL_ERROR_WANT_READ) {
            note_failure(link);
            err = ERR_CORRUPT;
        }
    }
    link->received = NULL;
    *size_out = filled;
    return err;
}

enum err tls_write(struct tls_link *link, struct bytes bytes)
{
    size_t written, room = bytes.size + (bytes.size / TLS_RECORD_MAX + 1) * RECORD_EXTRA;
    if (link->failure != NULL || link->ended) return ERR_CLOSED;
    if (bytes.size == 0) return OK;
    if (buffer_reserve(&link->output, room) == NULL) {
        link->failure = err_text(ERR_NOMEM);
        return ERR_NOMEM;
    }
    if (SSL_write_ex(link->ssl, bytes.at, bytes.size, &written) == 1) return OK;
    note_failure(link);
    return ERR_IO;
}

void tls_end(struct tls_link *link)
{
    if (link->failure != NULL || link->ended) return;
    link->ended = true;
    if (SSL_shutdown(link->ssl) < 0) note_failure(link);
}

struct buffer *tls_output(struct tls_link *link)
{
    return &link->output;
}

bool tls_is_resumed(const struct tls_link *link)
{
    return SSL_session_reused(link->ssl) == 1;
}

uint64_t tls_records(const struct tls_link *link)
{
    return link->records;
}

size_t tls_link_bytes(const struct tls_link *link)
{
    return sizeof *link + STATE_BYTES + link->output.capacity +
        (link->peer_name != NULL ? CERTIFICATE_BYTES : 0) +
        (link->inside_record ? HALF_RECORD_BYTES : 0);
}
