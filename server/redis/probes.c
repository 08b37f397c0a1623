#include "server/redis/probes.h"

#include "cluster/node/buckets/bucket.h"
#include "resp/glob.h"

static const struct prober {
    const char *name, *lib_name; /* patterns; either one identifies the client */
    uint32_t probes;
} probers[] = {
    /* a program may replace the name, and versions before 2.7 send no lib-name */
    {"*(SE.Redis-v*", "SE.Redis*", PROBE_CLUSTER},
    {"redisinsight*", "redisinsight*", PROBE_CLUSTER | PROBE_SENTINEL},
};

static bool matches(const char *pattern, const char *text)
{
    uint64_t work = 0;
    return glob_match(bytes_of_text(pattern), bytes_of_text(text), true, &work);
}

bool probe_is_refused(const struct session *session, enum probe probe)
{
    const struct server *server = session->server;
    /* a spread bucket refuses commands of several slots, as a Redis Cluster does */
    if (session->client.is_sentinel || server->config.redis_cluster != REDIS_CLUSTER_AUTO ||
        node_bucket_range(server->node, 0) == 0)
        return false;
    for (size_t i = 0; i < sizeof probers / sizeof *probers; i++) {
        if (matches(probers[i].name, session->name) ||
            matches(probers[i].lib_name, session->lib_name))
            return (probers[i].probes & probe) != 0;
    }
    return false;
}
