#ifndef CLUSTER_NET_SECRETS_H
#define CLUSTER_NET_SECRETS_H

#include "base/bytes.h"
#include "base/err.h"

/* The secrets of a node, one or two, and the text of the file that holds them (docs/formats/wire.md). No I/O. */

enum {
    SECRET_MIN = 16,
    SECRET_MAX = 4096,
    SECRETS_TEXT_MAX = 4 * SECRET_MAX + 1024,
    SECRET_WRAPPED_MAX = SECRET_MAX + 40,
    SECRET_NAME_SIZE = 17, /* of a fingerprint as text */
};

/* One node's stage in a rotation of the secret. The numbers are sent to other nodes. */
enum secrets_stage {
    SECRETS_ONE = 1,
    SECRETS_NEW, /* the other one is accepted, and will be used */
    SECRETS_OLD, /* the other one was used, and is still accepted */
};

struct secret {
    uint64_t fingerprint; /* may be shown; 0: there is no secret */
    size_t size;
    uint8_t at[SECRET_MAX];
};

struct secrets {
    enum secrets_stage stage;
    struct secret used, other;
};

/* Returns empty secrets, in locked memory that is left out of core dumps. NULL: no memory. */
struct secrets *secrets_new(void);
/* Wipes them. May be NULL. */
void secrets_free(struct secrets *secrets);

static inline struct bytes secret_bytes(const struct secret *secret)
{
    return bytes_of(secret->at, secret->size);
}

/* Returns the secret that a node accepts besides `used`: the other one during a rotation, else `used` without a
 * byte-order mark and surrounding blanks, if it has any. So nodes can connect if their files differ only in invisible
 * characters. Empty: there is none. */
struct bytes secrets_second(const struct secrets *secrets);

/* False: too short or too long. */
bool secret_set(struct secret *secret, struct bytes bytes) MUST_CHECK;
/* Generates a secret of 256 random bits, as a line of text. */
void secret_draw(struct secret *secret);
/* Returns target. */
const char *secret_name(uint64_t fingerprint, char target[SECRET_NAME_SIZE]);

/* Returns NULL, or an error message that follows the file's name and reveals none of its content. */
const char *secrets_parse(struct bytes file, struct secrets *out);
/* Returns the size. One secret is written as programs of all versions read it. */
size_t secrets_format(const struct secrets *secrets, uint8_t out[SECRETS_TEXT_MAX]);

/* Encrypts a secret with another, so that no buffer on its way to a member has it in the clear. Returns the size. */
size_t secret_wrap(
    const struct secret *secret, const struct secret *with, uint8_t out[SECRET_WRAPPED_MAX]);
/* False: the secret was not encrypted with `with`. */
bool secret_unwrap(struct bytes wrapped, const struct secret *with, struct secret *out) MUST_CHECK;

#endif
