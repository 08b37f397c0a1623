#ifndef CLI_BACKUP_S3_ENDPOINT_H
#define CLI_BACKUP_S3_ENDPOINT_H

#include "cli/backup/s3_profile.h"

/* Chooses the URLs of S3, of STS and of a container's credentials as AWS's own tools do, or refuses and names the
 * setting. Nothing here opens a connection. After an error s3_reason() has the message. */

enum { S3_URL_SIZE = 1024 };

struct s3_endpoint {
    char url[S3_URL_SIZE]; /* with its scheme, and for S3 without a slash at the end */
    char region[64];
    bool is_aws; /* no setting names the URL */
    bool is_accelerated;
    bool prefers_host; /* a bucket's name goes into the host's, if it can */
};

enum s3_service { S3_SERVICE_S3, S3_SERVICE_STS };

enum err s3_endpoint_resolve(const struct s3_profile *profile, enum s3_service service,
    struct s3_endpoint *endpoint_out) MUST_CHECK;
/* Appends the URL of a bucket. It ends in a slash if the bucket's name is in the host's. */
enum err s3_endpoint_put_bucket(
    const struct s3_endpoint *endpoint, struct bytes bucket, struct buffer *out) MUST_CHECK;
/* Sets the URL at which ECS or EKS Pod Identity serves credentials; "" if the environment names none. */
enum err s3_endpoint_of_container(char url_out[S3_URL_SIZE]) MUST_CHECK;

#endif
