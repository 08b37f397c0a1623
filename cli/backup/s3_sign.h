#ifndef CLI_BACKUP_S3_SIGN_H
#define CLI_BACKUP_S3_SIGN_H

#include "base/buffer.h"

/* AWS Signature Version 4, for S3. libcurl has it too, but version 8.14 (Debian 13) signs %2B in a query as %20, and
 * S3's continuation tokens contain that character. */

enum { S3_HASH_SIZE = 65, S3_MD5_SIZE = 25 };

/* Writes the SHA-256 of `bytes` in hexadecimal, and a NUL. */
void s3_hash(struct bytes bytes, char hash_out[S3_HASH_SIZE]);
/* Writes the value of Content-MD5, which a bucket with Object Lock demands, and a NUL. */
void s3_md5(struct bytes bytes, char md5_out[S3_MD5_SIZE]);

struct s3_signing {
    const char *key_id, *secret, *region;
    const char *time; /* as in x-amz-date */
    const char *method;
    const char *target; /* the path, and perhaps `?` and the query; both in canonical form */
    struct bytes headers; /* lines "name:value\n", sorted by their lower-case names */
    const char *body_hash;
};

/* Appends the value of the Authorization header, and a NUL. */
enum err s3_sign(const struct s3_signing *signing, struct buffer *out) MUST_CHECK;

#endif
