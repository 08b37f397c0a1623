#include "modules/acl/sight.h"

bool selector_has_bucket(const struct acl_selector *selector, struct bytes bucket)
{
    return acl_has_all_buckets(selector) ||
        (bucket.at != NULL && acl_may_use_bucket(selector, bucket));
}

/* Returns the next selector from *next on that counts for the sight; NULL: there is none. */
static const struct acl_selector *next_selector(const struct sight *sight, size_t *next)
{
    const struct acl_user *acl = sight->client->user->acl;
    while (*next < acl->selectors.count) {
        const struct acl_selector *selector = &acl->selectors.at[(*next)++];
        if ((sight->command == NULL ||
                acl_may_run(selector, command_place(sight->command), NULL)) &&
            selector_has_bucket(selector, sight->bucket))
            return selector;
    }
    return NULL;
}

bool sight_is_open(const struct sight *sight)
{
    size_t next = 0;
    return client_may_all(sight->client) || next_selector(sight, &next) != NULL;
}

bool sight_has_key(const struct sight *sight, struct bytes key)
{
    const struct acl_selector *selector;
    if (client_may_all(sight->client)) return true;
    for (size_t next = 0; (selector = next_selector(sight, &next)) != NULL;) {
        if (acl_may_use_key(selector, key, ACL_READ)) return true;
    }
    return false;
}

static bool has_all_keys(const struct sight *sight, enum acl_access access)
{
    const struct acl_selector *selector;
    if (client_may_all(sight->client)) return true;
    for (size_t next = 0; (selector = next_selector(sight, &next)) != NULL;) {
        if (acl_has_all_keys(selector, access)) return true;
    }
    return false;
}

bool sight_has_prefix(const struct sight *sight, struct bytes prefix, enum acl_access access)
{
    const struct acl_selector *selector;
    if (client_may_all(sight->client)) return true;
    for (size_t next = 0; (selector = next_selector(sight, &next)) != NULL;) {
        if (acl_may_use_prefix(selector, prefix, access)) return true;
    }
    return false;
}

bool sight_has_all_keys(const struct sight *sight)
{
    return has_all_keys(sight, ACL_READ);
}

bool sight_resumes(const struct sight *sight, struct bytes key, struct bytes *start_out)
{
    const struct acl_selector *selector;
    struct bytes start;
    bool found = false;
    *start_out = key;
    if (client_may_all(sight->client)) return true;
    for (size_t next = 0; (selector = next_selector(sight, &next)) != NULL;) {
        if (!acl_keys_resume(selector, key, ACL_READ, &start)) continue;
        if (!found || bytes_compare(start, *start_out) < 0) *start_out = start;
        found = true;
    }
    return found;
}

bool client_may_know_key(
    const struct op_client *client, const struct bytes *bucket, struct bytes key)
{
    if (client_may_all(client)) return true;
    const struct acl_user *acl = client->user->acl;
    for (size_t i = 0; i < acl->selectors.count; i++) {
        const struct acl_selector *selector = &acl->selectors.at[i];
        if ((bucket == NULL || selector_has_bucket(selector, *bucket)) &&
            acl_may_use_key(selector, key, ACL_ANY))
            return true;
    }
    return false;
}

bool client_may_use_all(const struct op_client *client, enum acl_access access)
{
    return has_all_keys(&(struct sight){.client = client, .bucket = EVERY_BUCKET}, access);
}

bool client_may_know_bucket(const struct op_client *client, struct bytes bucket)
{
    return sight_is_open(&(struct sight){.client = client, .bucket = bucket});
}

bool client_may_subscribe(const struct op_client *client, enum topic_kind kind, struct bytes topic)
{
    static const char *const commands[TOPIC_KINDS] = {[TOPIC_CHANNEL] = "subscribe",
        [TOPIC_PATTERN] = "psubscribe",
        [TOPIC_SHARD] = "ssubscribe"};
    if (client_may_all(client)) return true;
    const struct acl_user *acl = client->user->acl;
    uint32_t place = command_place(command_find(bytes_of_text(commands[kind])));
    for (size_t i = 0; i < acl->selectors.count; i++) {
        const struct acl_selector *selector = &acl->selectors.at[i];
        if (acl_may_run(selector, place, &topic) &&
            acl_may_use_channel(selector, topic, kind == TOPIC_PATTERN))
            return true;
    }
    return false;
}

/* Takes "__keyspace@BUCKET__:", or so, off a channel. No bucket has a colon in its name. */
static bool take_space(struct bytes *channel, const char *space, struct bytes *bucket_out)
{
    enum { UNDERSCORES = 2 };
    if (!bytes_have_prefix(*channel, bytes_of_text(space))) return false;
    struct bytes rest = bytes_skip(*channel, strlen(space));
    const uint8_t *colon = memchr(rest.at, ':', rest.size);
    if (colon == NULL || colon - rest.at < UNDERSCORES) return false;
    *bucket_out = bytes_of(rest.at, (size_t)(colon - rest.at) - UNDERSCORES);
    *channel = bytes_skip(rest, (size_t)(colon - rest.at) + 1);
    return true;
}

bool client_may_know_channel(const struct op_client *client, struct bytes channel)
{
    struct sight sight = {.client = client};
    return !take_space(&channel, "__keyspace@", &sight.bucket) || sight_has_key(&sight, channel);
}

bool client_may_hear(const struct op_client *client, const struct pubsub_message *message)
{
    struct sight sight = {.client = client};
    struct bytes channel = message->channel;
    if (!take_space(&channel, "__keyevent@", &sight.bucket))
        return client_may_know_channel(client, channel);
    return sight_has_key(&sight, message->payload);
}
