#ifndef CLI_BACKUP_S3_ACCOUNT_H
#define CLI_BACKUP_S3_ACCOUNT_H

#include <limits.h>

#include "cli/backup/s3_endpoint.h"

/* Credentials and endpoints for S3, from the places where AWS's own tools look: the environment, the shared files,
 * credential_process, web identity and the container's agent. Instance metadata is never asked. */

struct s3_keys {
    char key_id[256], secret[256], token[8192];
    char expiration[64]; /* in RFC 3339; empty: none is known */
};

struct s3_account {
    struct s3_keys keys;
    /* These stay for the life of the process, so an edit of the shared files cannot redirect a running backup. */
    struct s3_endpoint s3, sts; /* `sts` is set when it is first needed */
    char ca_bundle[PATH_MAX]; /* empty: the system's CAs */
};

/* Copies the account, whose keys are renewed before they expire, and at once if S3 `has_refused` them. Any thread may
 * call this. After an error s3_reason() has the message. */
enum err s3_account_get(struct s3_account *account_out, bool has_refused) MUST_CHECK;

/* ---- s3.c, for s3_account.c ---- */

/* Both try for about 13 s if `is_patient`, and else for about 1 s. */

/* Sets the account's keys to those that STS gives for a web identity token. */
enum err s3_assume_role(struct s3_account *account, const char *role, const char *session,
    struct bytes token, bool is_patient) MUST_CHECK;
/* Fetches the JSON with a container's credentials. `token` may be empty. The caller frees *answer_out, also after an
 * error. */
enum err s3_ask_agent(const struct s3_account *account, const char *url, const char *token,
    bool is_patient, struct buffer *answer_out) MUST_CHECK;

#endif
