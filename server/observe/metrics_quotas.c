#include "modules/acl/users.h"
#include "modules/quota/quota.h"
#include "server/observe/report_internal.h"

/* Series of /metrics for the buckets and users that have quotas. */

struct series {
    const char *name, *type, *help;
};

static void about(struct buffer *out, const struct series *series)
{
    buffer_printf(out, "# HELP duramen_%s %s\n# TYPE duramen_%s %s\n", series->name, series->help,
        series->name, series->type);
}

static void of_buckets(struct buffer *out, struct server *server)
{
    static const struct series all[] = {
        {"bucket_quota_keys", "gauge", "Keys that a bucket may have; 0: no limit."},
        {"bucket_quota_bytes", "gauge", "Bytes that a bucket may have; 0: no limit."},
        {"bucket_quota_used_keys", "gauge", "Keys of a bucket with a quota, in the cluster."},
        {"bucket_quota_used_bytes", "gauge", "Bytes of a bucket with a quota, in the cluster."},
        {"bucket_quota_refusals_total", "counter",
            "Writes that this node has refused because of a bucket's quota."},
        {"bucket_evicted_keys_total", "counter",
            "Keys that this node has evicted because of a bucket's quota."},
    };
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        about(out, &all[i]);
        for (uint32_t id = 0; server->op.quotas != NULL && id < node_bucket_count(server->node);
             id++) {
            struct quota_figures figures = quota_figures(&server->op, (uint16_t)id);
            const char *name = node_bucket_name(server->node, (uint16_t)id);
            if (name == NULL || !quota_limits(&figures.quota)) continue;
            const uint64_t values[] = {U(figures.quota.most.of[QUOTA_KEYS]),
                U(figures.quota.most.of[QUOTA_BYTES]), U(figures.use.of[QUOTA_KEYS]),
                U(figures.use.of[QUOTA_BYTES]), figures.refusals, figures.evictions};
            buffer_printf(out, "duramen_%s{bucket=\"%s\"} %llu\n", all[i].name, name, U(values[i]));
        }
    }
}

/* A name may have any bytes, and a label may not: these are written as in a URL. */
static void put_label(struct buffer *out, const char *name)
{
    for (const uint8_t *at = (const uint8_t *)name; *at != '\0'; at++) {
        bool plain = *at > ' ' && *at <= '~' && *at != '"' && *at != '\\' && *at != '%';
        buffer_printf(out, plain ? "%c" : "%%%02X", *at);
    }
}

static void of_users(struct buffer *out, const struct users *users)
{
    static const struct series all[] = {
        {"user_quota_rate", "gauge",
            "Requests a second that a user may send to this node; 0: no limit."},
        {"user_quota_connections", "gauge",
            "Connections that a user may have to this node; 0: no limit."},
        {"user_connections", "gauge", "Connections of a user with a quota to this node."},
        {"user_quota_refused_requests_total", "counter", "Requests over a user's rate."},
        {"user_quota_refused_connections_total", "counter",
            "Refusals because a user was at its limit of connections."},
    };
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        about(out, &all[i]);
        LIST_EACH (&users->all, struct user, link, user) {
            const uint64_t values[] = {user->acl->rate_max, user->acl->connections_max,
                user->connections, user->requests_refused, user->connections_refused};
            if (user->acl->rate_max == 0 && user->acl->connections_max == 0) continue;
            buffer_printf(out, "duramen_%s{user=\"", all[i].name);
            put_label(out, user->name);
            buffer_printf(out, "\"} %llu\n", U(values[i]));
        }
    }
}

void metrics_quotas(struct buffer *out, struct server *server)
{
    of_buckets(out, server);
    if (server->op.users != NULL) of_users(out, server->op.users);
}
