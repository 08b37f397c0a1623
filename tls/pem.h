#ifndef TLS_PEM_H
#define TLS_PEM_H

#include "base/input.h"

/* Reads a PEM file as input_read() does, and puts it into the form that OpenSSL needs. OpenSSL silently skips a block
 * whose first line has a byte-order mark or an indent before it, and a skipped revocation list revokes nothing. A file
 * in DER or PKCS #12 form is refused with the command that converts it. */
enum err pem_read(const char *path, unsigned flags, struct input *pem_out) MUST_CHECK;

#endif
