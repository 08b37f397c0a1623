#ifndef TLS_OPENSSL_INTERNAL_H
#define TLS_OPENSSL_INTERNAL_H

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdatomic.h>

#include "tls/pem.h"
#include "tls/tls.h"

/* The OpenSSL side of contexts and links. Each of their functions leaves the thread's error queue empty, because
 * OpenSSL would report a leftover error as the failure of the next call. */

/* In seconds since 1970. */
struct tls_period {
    int64_t begins_s, ends_s;
};

struct tls_context {
    SSL_CTX *ssl;
    BIO_METHOD *transport; /* of its links */
    atomic_uint references;
    STACK_OF(X509) * authorities; /* of the CA file */
    STACK_OF(X509_CRL) * lists; /* of the CA file, without those that a newer one replaces */
    struct tls_period own; /* of the first certificate */
    struct tls_period valid[TLS_PARTS];
    int64_t expires_s[TLS_PARTS]; /* INT64_MAX: never */
    char name[TLS_NAME_MAX];
};

struct tls_period tls_period_of(const X509 *certificate);
/* Returns the intersection of both periods. */
struct tls_period tls_period_overlap(struct tls_period one, struct tls_period other);
/* Makes the context check clients against its `authorities` and `lists`, and notes their dates. */
void tls_trust_clients(struct tls_context *context);
/* How OpenSSL reads and writes for a link. NULL: no memory. */
BIO_METHOD *tls_transport_open(void);
/* The control function of an unbuffered BIO: only BIO_CTRL_FLUSH succeeds. */
static inline long tls_transport_control(BIO *bio, int command, long number, void *argument)
{
    (void)bio, (void)number, (void)argument;
    return command == BIO_CTRL_FLUSH;
}
/* False: it has no name, or one that is ambiguous or has control characters. */
bool tls_certificate_name(const X509 *certificate, char name_out[TLS_NAME_MAX]);
/* The certificates and revocation lists in a file of pem_read(). NULL: one of them is damaged. */
STACK_OF(X509_INFO) * pem_items(const struct input *pem);
/* The first private key in such a file. NULL: there is none, or it needs a passphrase. */
EVP_PKEY *pem_key(const struct input *pem, bool *encrypted_out);
/* OpenSSL's words for the first error in the queue, which is emptied. */
const char *tls_take_reason(void);

#endif
