#ifndef TLS_CERTIFICATE_H
#define TLS_CERTIFICATE_H

#include "base/buffer.h"

/* Makes certificates and their keys (ECDSA, P-256) as PEM texts, with the extensions that RFC 5280 asks for, so that
 * strict verifiers take them. Knows no files and no clock. */

enum certificate_use { CERTIFICATE_CA, CERTIFICATE_SERVER, CERTIFICATE_CLIENT };

struct certificate_order {
    enum certificate_use use;
    const char *name; /* the subject's common name; a CA's gets a random end */
    const char *hosts; /* of a server: names and IP addresses, separated by commas */
    int64_t now_s; /* since 1970 */
    uint32_t days;
};

struct certificate {
    struct buffer text, key;
};

/* These return NULL, or what is wrong, as the end of a sentence. */

/* `ca` signs the new certificate. It is ignored when a CA is made. */
const char *certificate_make(const struct certificate_order *order, const struct certificate *ca,
    struct certificate *made_out);
/* Checks that an existing certificate meets the order: signed by the CA, valid now, for that use and those hosts. */
const char *certificate_check(const struct certificate_order *order, const struct certificate *ca,
    const struct certificate *found);

/* An IP address without brackets, or a host name, whose first label may be "*". */
bool certificate_host_valid(struct bytes host);
/* Wipes the key, too. */
void certificate_deinit(struct certificate *certificate);

#endif
