#ifndef TLS_TLS_H
#define TLS_TLS_H

#include "base/buffer.h"

/* TLS 1.2 and 1.3, by OpenSSL: a server's side. A client's is tls/remote.h.
 *
 * A context holds what the files configure: a certificate with its key, and the trusted CAs. A link is one connection.
 * Its handshake is made on the socket, and reads no byte beyond its own. After that the link does no I/O: bytes that
 * were received go in, and bytes to be sent come out, so that it fits under any event loop.
 *
 * A context may be shared by threads. A link belongs to one thread at a time. There is no renegotiation and no early
 * data. A session is resumed only with the context that made it, and only while the client's chain is valid. */

struct tls_context;
struct tls_link;

enum {
    TLS_NAME_MAX = 256, /* with the final NUL */
    TLS_UNTIMELY_MAX = 160,
    TLS_RECORD_MAX = 16 << 10, /* plain bytes */
    TLS_FIRST_BYTE = 0x16, /* the first byte of every TLS client */
    TLS_HANDSHAKE_MEMORY = 64 << 10, /* what a link holds until its handshake is done */
};

/* Client certificates: not requested; verified if one is sent; required. */
enum tls_clients { TLS_CLIENTS_UNASKED, TLS_CLIENTS_OPTIONAL, TLS_CLIENTS_REQUIRED };

struct tls_rules {
    enum tls_clients clients; /* any but the first needs a CA */
    bool no_1_2, no_1_3; /* at most one of them */
};

/* Paths of PEM files. */
struct tls_config {
    const char *cert; /* the certificate, then those that lead to its CA */
    const char *key;
    const char *ca; /* the CAs of clients, and lists of revoked certificates; NULL: none */
    struct tls_rules rules;
};

/* Reads the files, whatever their dates. After an error `detail` has a message that names the file and says what to
 * do. */
enum err tls_context_open(const struct tls_config *config, struct tls_context **context_out,
    char *detail, size_t detail_size) MUST_CHECK;
/* Gives up one reference; each link has its own. NULL is allowed. */
void tls_context_close(struct tls_context *context);
/* Takes another reference. */
struct tls_context *tls_context_share(struct tls_context *context);
/* The name of its certificate, as tls_peer_name() finds it, or "". */
const char *tls_context_name(const struct tls_context *context);
/* Returns whether the context's certificate is for this host name or IP address. */
bool tls_context_has_name(const struct tls_context *context, struct bytes name);

/* The parts that expire: the node's certificate with its chain; the clients' CAs; their revocation lists. The last two
 * count only if client certificates are requested. */
enum tls_part { TLS_CHAIN, TLS_CAS, TLS_CRLS, TLS_PARTS };
enum { TLS_ALL_PARTS = (1 << TLS_PARTS) - 1 };

/* When the first item of the part expires, in seconds since 1970; 0: there is none. A CA or a list does not count if
 * the file also has its successor. */
int64_t tls_context_expires_s(const struct tls_context *context, enum tls_part part);
/* True: the part is not valid at that time, and `why` has words that follow the name of its file. The CAs are valid
 * while a root and an intermediate CA are, as far as the file has such: a retired CA may stay beside the new one. */
bool tls_context_is_untimely(const struct tls_context *context, enum tls_part part, int64_t now_s,
    char why[TLS_UNTIMELY_MAX]);
/* Prevents the resumption of earlier sessions, and discards their ticket key. Not during a tls_handshake() of its
 * links. */
void tls_context_forget_sessions(struct tls_context *context);

/* NULL: no memory. */
struct tls_link *tls_link_open(struct tls_context *context);
/* Sends nothing. NULL is allowed. */
void tls_link_close(struct tls_link *link);

enum tls_step { TLS_DONE, TLS_WANTS_READ, TLS_WANTS_WRITE, TLS_FAILED };
/* Continues the handshake as far as the non-blocking socket allows. */
enum tls_step tls_handshake(struct tls_link *link, int fd);
/* Why a call has failed, in a few words. */
const char *tls_failure(const struct tls_link *link);

/* ---- after the handshake ---- */

/* Decrypts from `received`, and consumes what it uses: all, unless less than TLS_RECORD_MAX of `capacity` is left.
 * `capacity` must be at least that. *size_out is always set. ERR_CLOSED: the peer has sent close_notify. ERR_CORRUPT:
 * the link is broken. May leave output. */
enum err tls_read(struct tls_link *link, struct bytes *received, uint8_t *at, size_t capacity,
    size_t *size_out) MUST_CHECK;
/* Encrypts all of it into the output, in as few records as can be. After an error the link is broken. */
enum err tls_write(struct tls_link *link, struct bytes bytes) MUST_CHECK;
/* Adds close_notify to the output, unless that was done before or the link is broken. */
void tls_end(struct tls_link *link);
/* What is to be sent. The caller consumes it, or swaps it for an empty buffer. */
struct buffer *tls_output(struct tls_link *link);

/* Any thread may call the next three, also while another one reads or writes. */
/* The name in the peer's verified certificate: its common name, else its first DNS name. NULL: there is none. */
const char *tls_peer_name(const struct tls_link *link);
/* Returns whether the link's own certificate is for this name or address. */
bool tls_has_name(const struct tls_link *link, struct bytes name);
/* The host name that the client has asked for (SNI), unchecked; NULL: none. */
const char *tls_requested_name(const struct tls_link *link);
/* Returns whether the link has resumed an earlier session. */
bool tls_is_resumed(const struct tls_link *link);
/* Records read so far. */
uint64_t tls_records(const struct tls_link *link);
/* Returns the link's memory; OpenSSL's share is an estimate. */
size_t tls_link_bytes(const struct tls_link *link);

#endif
