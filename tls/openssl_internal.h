#ifndef TLS_OPENSSL_INTERNAL_H
#define TLS_OPENSSL_INTERNAL_H

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdatomic.h>

#include "tls/tls.h"

/* Where OpenSSL comes in for contexts and links. Every function of theirs leaves the thread's queue of errors empty:
 * OpenSSL would take what is left there for the failure of the next call. */

struct tls_date {
    int64_t s; /* since 1970 */
    bool own; /* of the first certificate */
};

struct tls_context {
    SSL_CTX *ssl;
    BIO_METHOD *transport; /* of its links */
    atomic_uint references;
    struct tls_date begins, ends; /* the latest and the earliest of its chain */
    char name[TLS_NAME_MAX];
};

/* How OpenSSL reads and writes for a link. NULL: no memory. */
BIO_METHOD *tls_transport_open(void);
/* False: it has no name, or one that is ambiguous or has control characters. */
bool tls_certificate_name(const X509 *certificate, char name_out[TLS_NAME_MAX]);
/* OpenSSL's words for the first error in the queue, which is emptied. */
const char *tls_take_reason(void);

#endif
