#include <stdio.h>

#include "cli/backup/s3.h"
#include "cli/backup/s3_endpoint.h"

/* For s3_settings.py. Prints the URLs that the environment gives for a bucket, for STS and for a container's agent, or
 * the refusals. It connects to none of them. */

static void print_line(enum err err, struct bytes url)
{
    if (err == OK) printf("%.*s\n", (int)url.size, url.at);
    if (err != OK) printf("refused: %s\n", s3_reason());
}

int main(int argc, char **argv)
{
    char agent[S3_URL_SIZE];
    struct s3_profile profile;
    struct s3_endpoint endpoint = {0};
    struct buffer bucket = {0};
    if (argc != 2) return 2;
    enum err read = s3_profile_read(&profile);
    enum err err = read == OK ? s3_endpoint_resolve(&profile, S3_SERVICE_S3, &endpoint) : read;
    if (err == OK) err = s3_endpoint_put_bucket(&endpoint, bytes_of_text(argv[1]), &bucket);
    print_line(err, buffer_view(&bucket));
    print_line(err, bytes_of_text(endpoint.region));
    err = read == OK ? s3_endpoint_resolve(&profile, S3_SERVICE_STS, &endpoint) : read;
    print_line(err, bytes_of_text(endpoint.url));
    err = s3_endpoint_of_container(agent);
    print_line(err, bytes_of_text(agent));
    buffer_deinit(&bucket);
    s3_profile_deinit(&profile);
    return 0;
}
