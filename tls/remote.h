#ifndef TLS_REMOTE_H
#define TLS_REMOTE_H

#include <sys/types.h>

#include "base/option.h"

/* A command's connection to a server, with TLS or without, and the flags that say which. With TLS the server's chain
 * and name are always verified. An error is reported in one sentence that names the flag to change. No call raises
 * SIGPIPE. */

struct remote_access {
    bool tls;
    bool tls_url; /* an address was written as one of TLS */
    const char *ca; /* NULL: the system's CAs */
    const char *cert, *key; /* NULL: none; without `key`, that is in the file of `cert` */
    const char *sni; /* the name that the certificate must have; NULL: the host of the address */
    const char *user; /* NULL: the default user, or the certificate's */
};

/* The rows for a struct remote_access that is the member `access` of `type`. */
/* clang-format off */
/* NOLINTBEGIN(bugprone-macro-parentheses): offsetof() takes no parentheses */
#define REMOTE_OPTIONS(type, access)                                                                \
    {"user", "NAME", OPTION_TEXT, OPTION_FIELD(type, access.user), "",                              \
        "log in as this user; also DURAMEN_USERNAME", .variable = "DURAMEN_USERNAME"},              \
    {"tls", NULL, OPTION_SWITCH, OPTION_FIELD(type, access.tls), "",                                \
        "connect with TLS; also DURAMEN_USE_TLS=yes", .variable = "DURAMEN_USE_TLS"},               \
    {"ca", "FILE", OPTION_PATH, OPTION_FIELD(type, access.ca), "",                                  \
        "TLS, trusting these CAs in place of the system's; also DURAMEN_CA_FILE",                   \
        .variable = "DURAMEN_CA_FILE"},                                                             \
    {"sni", "NAME", OPTION_HOSTS, OPTION_FIELD(type, access.sni), "",                               \
        "TLS, expecting this name in the certificate instead of the host; also DURAMEN_SNI",        \
        .variable = "DURAMEN_SNI"},                                                                 \
    {"cert", "FILE", OPTION_PATH, OPTION_FIELD(type, access.cert), "",                              \
        "TLS, with this client certificate; also DURAMEN_CERT_FILE",                                \
        .variable = "DURAMEN_CERT_FILE"},                                                           \
    {"key", "FILE", OPTION_PATH, OPTION_FIELD(type, access.key), "",                                \
        "the key of that certificate; also DURAMEN_KEY_FILE", .variable = "DURAMEN_KEY_FILE"}
/* NOLINTEND(bugprone-macro-parentheses) */
/* clang-format on */

/* Naming a TLS file implies --tls, so that forgetting that flag does not send a password in the clear. */
static inline bool remote_encrypts(const struct remote_access *access)
{
    return access->tls || access->tls_url || access->ca != NULL || access->cert != NULL ||
        access->key != NULL || access->sni != NULL;
}

#define REMOTE_RESP_PORT "7379"
#define REMOTE_HTTP_PORT "7380"

/* An address as people write it, into "host:port": also a port of this machine, a host, which gets `port`, or a URL of
 * redis, rediss, http or https. Sets *tls if the URL asks for it. Returns NULL, or what to write. */
const char *remote_address(
    struct bytes typed, const char *port, char target[OPTION_ADDRESS_SIZE], bool *tls);

enum { REMOTE_SENTENCE_SIZE = 384 };

/* What the connections of one struct remote_access share, in any threads. */
struct remote_context {
    struct ssl_ctx_st *tls; /* NULL: without TLS */
    struct bio_method_st *socket;
    const char *sni; /* borrowed from the struct remote_access */
};

/* Reads the files. False: `sentence` says which one is wrong. */
bool remote_context_init(struct remote_context *context, const struct remote_access *access,
    char sentence[REMOTE_SENTENCE_SIZE]) MUST_CHECK;
void remote_context_deinit(struct remote_context *context);

/* Makes an OpenSSL context of libcurl trust and show the same certificates as remote_open() does for this "host:port".
 * False: a file is wrong; remote_context_init() says which. */
bool remote_configure(
    struct ssl_ctx_st *tls, const struct remote_access *access, const char *address) MUST_CHECK;

struct remote {
    int fd; /* -1: closed. It blocks, until the caller sets it not to. */
    struct ssl_st *tls;
    bool heard; /* bytes have come, beyond the handshake */
    bool buffered; /* the next remote_receive() may have bytes although the socket has none */
    unsigned long failure; /* OpenSSL's code of the last one; 0: it was not one of TLS */
};

/* Connects to "host:port", with the time-outs of dial(). ERR_CLOSED: not reached; ERR_PERMISSION: one side has refused
 * the other, and will again. `sentence` begins with the address. */
enum err remote_open(struct remote *remote, const struct remote_context *context,
    const char *address, unsigned timeout_s, char sentence[REMOTE_SENTENCE_SIZE]) MUST_CHECK;
void remote_close(struct remote *remote);

/* Like send(2) and recv(2). Bytes that were not taken must be offered again, before any others. */
ssize_t remote_send(struct remote *remote, const void *at, size_t size);
ssize_t remote_receive(struct remote *remote, void *at, size_t capacity);
/* On a socket that blocks. */
bool remote_send_all(struct remote *remote, struct bytes bytes) MUST_CHECK;

/* For a connection that ended before it had an answer: true if TLS is the reason, and then `sentence` says it. In TLS
 * 1.3 a client learns only then that its certificate is refused. Of a connection without TLS, asks whether the port
 * wants it. */
bool remote_refused(
    const struct remote *remote, const char *address, char sentence[REMOTE_SENTENCE_SIZE]);

#endif
