#ifndef CLI_BACKUP_S3_ACCOUNT_H
#define CLI_BACKUP_S3_ACCOUNT_H

#include "base/buffer.h"

/* Credentials, region and endpoint for S3, from the places where AWS's own tools look: the environment, the shared
 * files, credential_process and web identity. Instance metadata is never asked. */

struct s3_account {
    char key_id[256], secret[256], token[8192];
    char expiration[64]; /* in RFC 3339; empty: none is known */
    char region[64], endpoint[512]; /* the endpoint is empty for AWS */
};

/* Returns a variable of the environment, or `fallback` if it is unset or empty. */
const char *s3_setting(const char *name, const char *fallback);
/* Copies the account, which is renewed before it expires, and at once if S3 `has_refused` it. Any thread may call this.
 * After an error s3_reason() has the message. */
enum err s3_account_get(struct s3_account *account_out, bool has_refused) MUST_CHECK;

/* ---- s3.c, for s3_account.c ---- */

/* Sets s3_reason(), and returns `err`. */
enum err s3_fail(enum err err, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Sets the account's credentials to those that STS gives for a web identity token. */
enum err s3_assume_role(struct s3_account *account, const char *role, const char *session,
    struct bytes token) MUST_CHECK;

#endif
