#define _GNU_SOURCE
#include "cli/backup/s3_endpoint.h"

#include <arpa/inet.h>
#include <strings.h>

#include "base/text.h"
#include "cli/backup/s3.h"

/* tests/blackbox/backups/s3_settings.py compares these choices with botocore's. Where botocore and version 2 of the AWS
 * CLI differ, this file follows the CLI: AWS_REGION counts, and us-east-1 has regional endpoints. */

#define LABEL "abcdefghijklmnopqrstuvwxyz0123456789-"

/* The first one whose prefix the region has. */
static const struct partition {
    const char *prefix, *domain, *dual_stack_domain; /* S3 does not use the last */
} partitions[] = {
    {"cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"},
    {"eusc-", "amazonaws.eu", "api.amazonwebservices.eu"},
    {"us-iso-", "c2s.ic.gov", "api.aws.ic.gov"},
    {"us-isob-", "sc2s.sgov.gov", "api.aws.scloud"},
    {"eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"},
    {"us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"},
    {"", "amazonaws.com", "api.aws"},
};

static bool begins(const char *text, const char *prefix)
{
    return strncasecmp(text, prefix, strlen(prefix)) == 0;
}

static bool is_true(const char *variable, const json_t *section, const char *name)
{
    const char *value = s3_profile_get(section, name);
    return strcasecmp(variable != NULL ? s3_setting(variable, value) : value, "true") == 0;
}

/* Removes the mark from a name such as fips-us-gov-west-1. False: it has none. */
static bool take_fips(char *region)
{
    char *mark = begins(region, "fips-") ? region : strstr(region, "-fips");
    if (mark == NULL) return false;
    const char *rest = mark + strlen("fips-");
    memmove(mark, rest, strlen(rest) + 1);
    return true;
}

static enum err name_aws_endpoint(
    const json_t *settings, enum s3_service service, bool fips, struct s3_endpoint *endpoint)
{
    const json_t *s3 = service == S3_SERVICE_S3 ? json_object_get(settings, "s3") : NULL;
    char *region = endpoint->region, *url = endpoint->url;
    if (region[strspn(region, LABEL)] != '\0')
        return s3_fail(ERR_INVALID, "'%s' is not the name of a region; check AWS_REGION", region);
    fips = fips || is_true("AWS_USE_FIPS_ENDPOINT", settings, "use_fips_endpoint");
    bool dual = is_true(NULL, s3, "use_dualstack_endpoint") ||
        is_true("AWS_USE_DUALSTACK_ENDPOINT", settings, "use_dualstack_endpoint");
    const struct partition *partition = partitions;
    while (!begins(region, partition->prefix))
        partition++;
    if (service == S3_SERVICE_STS) {
        fips = fips && (dual || !begins(region, "us-gov-")); /* the plain one is certified there */
        snprintf(url, S3_URL_SIZE, "https://sts%s.%s.%s", fips ? "-fips" : "", region,
            dual ? partition->dual_stack_domain : partition->domain);
        return OK;
    }
    bool fast = endpoint->is_accelerated = is_true(NULL, s3, "use_accelerate_endpoint");
    if ((fips && fast) || ((fips || fast) && begins(region, "cn-"))) {
        return s3_fail(ERR_INVALID,
            "S3 has no such endpoint in %s; unset use_fips_endpoint or use_accelerate_endpoint",
            region);
    }
    const char *variant = fips ? "-fips" : "";
    snprintf(url, S3_URL_SIZE, "https://s3%s%s%s%s.%s", fast ? "-accelerate" : variant,
        dual ? ".dualstack" : "", fast ? "" : ".", fast ? "" : region, partition->domain);
    return OK;
}

/* Sets *url_out to the endpoint that a setting names, or to "". */
static enum err find_configured(
    const struct s3_profile *profile, enum s3_service service, const char **url_out)
{
    const char *name = service == S3_SERVICE_S3 ? "s3" : "sts";
    const char *url =
        s3_setting(service == S3_SERVICE_S3 ? "AWS_ENDPOINT_URL_S3" : "AWS_ENDPOINT_URL_STS",
            s3_setting("AWS_ENDPOINT_URL", ""));
    const char *nested = s3_profile_get(json_object_get(profile->settings, name), "endpoint_url");
    bool is_flawed = profile->flaw[0] != '\0';
    *url_out = "";
    if (is_true("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", profile->settings,
            "ignore_configured_endpoint_urls"))
        return OK;
    if (url[0] == '\0' && profile->has_endpoint_plugin) url = nested;
    if (url[0] == '\0')
        url = s3_profile_get(json_object_get(profile->services, name), "endpoint_url");
    if (url[0] == '\0' && !(is_flawed && s3_profile_get(profile->settings, "services")[0] != '\0'))
        url = s3_profile_get(profile->settings, "endpoint_url");
    if (url[0] == '\0' && is_flawed && profile->may_have_endpoint)
        return s3_fail(ERR_INVALID, "%s, so the endpoint is unknown; correct that", profile->flaw);
    /* AWS's tools would go to AWS, which the user clearly does not want */
    if (url[0] == '\0' &&
        (s3_profile_get(profile->misnamed, "endpoint_url")[0] != '\0' || nested[0] != '\0')) {
        return s3_fail(ERR_INVALID,
            "AWS's tools ignore the endpoint_url of the profile %s where it is written; put it "
            "directly under [profile %s] in the config file, or set AWS_ENDPOINT_URL",
            profile->name, profile->name);
    }
    if (is_flawed && service == S3_SERVICE_S3) fprintf(stderr, "warning: %s\n", profile->flaw);
    *url_out = url;
    return OK;
}

enum err s3_endpoint_resolve(
    const struct s3_profile *profile, enum s3_service service, struct s3_endpoint *endpoint_out)
{
    const char *url = "";
    TRY(find_configured(profile, service, &url));
    const char *region = s3_setting("AWS_REGION",
        s3_setting("AWS_DEFAULT_REGION", s3_profile_get(profile->settings, "region")));
    if (region[0] == '\0' || strcmp(region, "aws-global") == 0) region = "us-east-1";
    struct s3_endpoint endpoint = {.is_aws = url[0] == '\0'};
    const char *scheme = begins(url, "http://") || begins(url, "https://") ? "" : "https://";
    int size = (int)strlen(url);
    if (service == S3_SERVICE_S3 && size > 0 && url[size - 1] == '/') size--;
    if (snprintf(endpoint.url, S3_URL_SIZE, "%s%.*s", scheme, size, url) >= S3_URL_SIZE ||
        snprintf(endpoint.region, sizeof endpoint.region, "%s", region) >=
            (int)sizeof endpoint.region)
        return s3_fail(ERR_INVALID, "the endpoint or the region of S3 is too long; check them");
    bool fips = take_fips(endpoint.region);
    if (endpoint.is_aws) TRY(name_aws_endpoint(profile->settings, service, fips, &endpoint));
    const char *style =
        s3_profile_get(json_object_get(profile->settings, "s3"), "addressing_style");
    endpoint.prefers_host = endpoint.is_accelerated ||
        (endpoint.is_aws ? strcmp(style, "path") != 0 : strcmp(style, "virtual") == 0);
    *endpoint_out = endpoint;
    return OK;
}

/* Returns AF_INET or AF_INET6 if the URL's host is an IP address, and else 0. The host is empty unless only a port and
 * a path follow it, so libcurl cannot find another host in the URL. */
static int read_host(const char *url, char host_out[S3_URL_SIZE])
{
    struct in6_addr address;
    const char *host = strstr(url, "//") + 2;
    size_t size = host[0] == '[' ? strcspn(host, "]") : strcspn(host, ":/?");
    if (host[size] == ']') size++;
    const char *rest = host + size;
    if (rest[0] == ':') rest += 1 + strspn(rest + 1, "0123456789");
    text_copy(host_out, S3_URL_SIZE, bytes_of(host, strchr("/?", rest[0]) != NULL ? size : 0));
    if (host_out[0] == '[') return AF_INET6;
    return inet_pton(AF_INET, host_out, &address) == 1 ? AF_INET : 0;
}

/* A certificate for *.HOST does not match a name with dots. */
static bool fits_host(const char *bucket, const char *url)
{
    char host[S3_URL_SIZE];
    size_t size = strlen(bucket);
    return size >= 3 && size <= 63 && bucket[0] != '-' && bucket[size - 1] != '-' &&
        strspn(bucket, begins(url, "http://") ? LABEL "." : LABEL) == size &&
        read_host(url, host) == 0;
}

enum err s3_endpoint_put_bucket(
    const struct s3_endpoint *endpoint, struct bytes bucket, struct buffer *out)
{
    char name[S3_URL_SIZE];
    text_copy(name, sizeof name, bucket);
    const char *url = endpoint->url, *host = strstr(url, "//") + 2;
    const char *usual = endpoint->prefers_host && fits_host(name, url) ? "virtual" : "path";
    bool in_host = strcmp(s3_setting("DURAMEN_S3_ADDRESSING", usual), "virtual") == 0;
    const char *suffix = strstr(name + (bucket.size > 7 ? bucket.size - 7 : 0), "--");
    if (endpoint->is_aws && suffix != NULL &&
        (strcmp(suffix, "--x-s3") == 0 || strcmp(suffix, "--xa-s3") == 0 ||
            strcmp(suffix, "--op-s3") == 0)) {
        return s3_fail(ERR_INVALID,
            "directory buckets and Outposts are not supported; use a general purpose bucket");
    }
    if (endpoint->is_accelerated && !in_host) {
        return s3_fail(ERR_INVALID,
            "this bucket's name cannot be a part of the host's; unset use_accelerate_endpoint");
    }
    if (in_host) buffer_printf(out, "%.*s%s.%s/", (int)(host - url), url, name, host);
    if (!in_host) buffer_printf(out, "%s/%s", url, name);
    return OK;
}

/* The request has a secret token, so without TLS it must stay on this machine. */
static bool is_local_agent(const char *url)
{
    static const char *const hosts[] = {
        "localhost", "[::1]", "169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"};
    char host[S3_URL_SIZE];
    if (!begins(url, "http://")) return false;
    if (read_host(url, host) == AF_INET && begins(host, "127.")) return true;
    for (size_t i = 0; i < sizeof hosts / sizeof *hosts; i++) {
        if (strcasecmp(host, hosts[i]) == 0) return true;
    }
    return false;
}

enum err s3_endpoint_of_container(char url_out[S3_URL_SIZE])
{
    const char *path = s3_setting("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", NULL);
    int size = snprintf(url_out, S3_URL_SIZE, "%s%s", path != NULL ? "http://169.254.170.2" : "",
        path != NULL ? path : s3_setting("AWS_CONTAINER_CREDENTIALS_FULL_URI", ""));
    if (path != NULL && path[0] != '/')
        return s3_fail(ERR_INVALID, "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must begin with /");
    if (size >= S3_URL_SIZE)
        return s3_fail(ERR_INVALID, "the URI of the container's credentials is too long; check it");
    if (size == 0 || begins(url_out, "https://") || is_local_agent(url_out)) return OK;
    return s3_fail(ERR_INVALID,
        "AWS_CONTAINER_CREDENTIALS_FULL_URI must use https, or name a loopback address or the "
        "agent of ECS or EKS");
}
