#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "modules/pubsub/core/internal.h"
#include "resp/glob.h"

/* Who subscribes to what: on this node by name, on others by number. */

static uint64_t hash_of(const struct pubsub *pubsub, enum topic_kind kind, struct bytes name)
{
    return hash64(pubsub->config.seed + kind, name);
}

struct topic *topic_find(const struct pubsub *pubsub, enum topic_kind kind, struct bytes name)
{
    TABLE_EACH (&pubsub->by_name, hash_of(pubsub, kind, name), struct topic, by_name, topic) {
        if (topic->kind == kind && bytes_equal(topic_name(topic), name)) return topic;
    }
    return NULL;
}

/* Finds or makes it. NULL: no memory. */
static struct topic *topic_open(struct pubsub *pubsub, enum topic_kind kind, struct bytes name)
{
    struct topic *topic = topic_find(pubsub, kind, name);
    if (topic != NULL) return topic;
    topic = malloc(sizeof *topic + name.size);
    if (topic == NULL) return NULL;
    *topic = (struct topic){.kind = kind, .size = name.size};
    if (name.size > 0) memcpy(topic->name, name.at, name.size);
    if (!table_insert(&pubsub->by_name, &topic->by_name, hash_of(pubsub, kind, name))) {
        free(topic);
        return NULL;
    }
    list_append(&pubsub->topics[kind], &topic->of_kind);
    return topic;
}

static void free_if_unused(struct pubsub *pubsub, struct topic *topic)
{
    if (topic->subscriptions.count > 0 || topic->interests.count > 0) return;
    table_remove(&pubsub->by_name, &topic->by_name);
    list_remove(&topic->of_kind);
    free(topic->interests.at);
    free(topic);
}

uint64_t topic_count(const struct topic *topic)
{
    uint64_t count = topic->subscriptions.count;
    for (size_t i = 0; i < topic->interests.count; i++) {
        if (topic->interests.at[i].link->reached) count += topic->interests.at[i].count;
    }
    return count;
}

/* ---- subscriptions ---- */

static uint64_t hash_of_both(const struct topic *topic, const struct subscriber *subscriber)
{
    uintptr_t address = (uintptr_t)subscriber;
    return hash64(topic->by_name.hash, bytes_of(&address, sizeof address));
}

static size_t bytes_of_subscription(const struct topic *topic)
{
    return sizeof(struct subscription) + sizeof *topic + topic->size;
}

struct subscription *topics_subscription(const struct pubsub *pubsub,
    const struct subscriber *subscriber, enum topic_kind kind, struct bytes name)
{
    const struct topic *topic = topic_find(pubsub, kind, name);
    if (topic == NULL) return NULL;
    uint64_t hash = hash_of_both(topic, subscriber);
    TABLE_EACH (&pubsub->by_both, hash, struct subscription, by_both, found) {
        if (found->topic == topic && found->subscriber == subscriber) return found;
    }
    return NULL;
}

struct subscription *topics_add(
    struct pubsub *pubsub, struct subscriber *subscriber, enum topic_kind kind, struct bytes name)
{
    struct topic *topic = topic_open(pubsub, kind, name);
    if (topic == NULL) return NULL;
    struct subscription *added = calloc(1, sizeof *added);
    if (added == NULL ||
        !table_insert(&pubsub->by_both, &added->by_both, hash_of_both(topic, subscriber))) {
        free(added);
        free_if_unused(pubsub, topic);
        return NULL;
    }
    added->topic = topic;
    added->subscriber = subscriber;
    pubsub->stats.topics[kind] += topic->subscriptions.count == 0;
    list_append(&topic->subscriptions, &added->of_topic);
    list_append(&subscriber->subscriptions[kind], &added->of_subscriber);
    pubsub->stats.subscribers += subscriber->bytes == 0;
    subscriber->bytes += bytes_of_subscription(topic);
    return added;
}

void topics_remove(struct pubsub *pubsub, struct subscription *subscription)
{
    struct topic *topic = subscription->topic;
    subscription->subscriber->bytes -= bytes_of_subscription(topic);
    pubsub->stats.subscribers -= subscription->subscriber->bytes == 0;
    table_remove(&pubsub->by_both, &subscription->by_both);
    list_remove(&subscription->of_topic);
    list_remove(&subscription->of_subscriber);
    free(subscription);
    pubsub->stats.topics[topic->kind] -= topic->subscriptions.count == 0;
    free_if_unused(pubsub, topic);
}

/* ---- interests ---- */

static void remove_interest(struct topic *topic, const struct link *link)
{
    for (size_t i = 0; i < topic->interests.count; i++) {
        if (topic->interests.at[i].link != link) continue;
        topic->interests.at[i] = topic->interests.at[--topic->interests.count];
        return;
    }
}

bool topics_set_interest(struct pubsub *pubsub, struct link *link, enum topic_kind kind,
    struct bytes name, uint32_t count)
{
    struct topic *topic = topic_open(pubsub, kind, name);
    if (topic == NULL) return false;
    remove_interest(topic, link);
    struct interest *interest = count == 0 ? NULL : ARRAY_ADD(&topic->interests);
    if (interest != NULL) *interest = (struct interest){.link = link, .count = count};
    free_if_unused(pubsub, topic);
    return count == 0 || interest != NULL;
}

void topics_forget(struct pubsub *pubsub, struct link *link)
{
    for (int kind = 0; kind < TOPIC_KINDS; kind++) {
        LIST_EACH (&pubsub->topics[kind], struct topic, of_kind, topic) {
            remove_interest(topic, link);
            free_if_unused(pubsub, topic);
        }
    }
}

/* ---- messages ---- */

/* Comparisons for one message, less than costs a leader its lead. The newest patterns are left out then. */
enum { MATCH_WORK_MAX = 16 * GLOB_WORK_MAX };

void topics_match(struct pubsub *pubsub, enum topic_kind kind, struct bytes channel,
    void (*each)(struct pubsub *pubsub, struct topic *topic, void *ctx), void *ctx)
{
    ASSERT(kind != TOPIC_PATTERN);
    struct topic *named = topic_find(pubsub, kind, channel);
    if (named != NULL) each(pubsub, named, ctx);
    if (kind != TOPIC_CHANNEL) return;
    uint64_t work = 0;
    LIST_EACH (&pubsub->topics[TOPIC_PATTERN], struct topic, of_kind, pattern) {
        if (work > MATCH_WORK_MAX) break;
        if (glob_match(topic_name(pattern), channel, false, &work)) each(pubsub, pattern, ctx);
    }
    pubsub->work += work;
}

void topic_report_gap(struct pubsub *pubsub, const struct topic *topic)
{
    LIST_EACH (&topic->subscriptions, struct subscription, of_topic, subscription)
        pubsub->config.on_gap(pubsub->config.ctx, subscription->subscriber);
}

void topics_report_gap(struct pubsub *pubsub)
{
    for (int kind = 0; kind < TOPIC_KINDS; kind++) {
        LIST_EACH (&pubsub->topics[kind], struct topic, of_kind, topic)
            topic_report_gap(pubsub, topic);
    }
}

static void report_late(struct pubsub *pubsub, struct topic *topic, void *message)
{
    (void)message;
    topic_report_gap(pubsub, topic);
}

void topics_deliver(struct pubsub *pubsub, const struct pubsub_message *message, bool is_late)
{
    struct pubsub_message delivered = *message;
    topics_match(
        pubsub, message->kind, message->channel, is_late ? report_late : topic_deliver, &delivered);
}

void topic_deliver(struct pubsub *pubsub, struct topic *topic, void *message)
{
    enum { EACH_BYTES = 32 }; /* as much work as to copy so many */
    struct pubsub_message *delivered = message;
    delivered->kind = topic->kind;
    delivered->topic = topic_name(topic);
    delivered->again = false;
    LIST_EACH (&topic->subscriptions, struct subscription, of_topic, subscription) {
        pubsub->config.deliver(pubsub->config.ctx, subscription->subscriber, delivered);
        delivered->again = true;
    }
    pubsub->stats.delivered += topic->subscriptions.count;
    pubsub->work += topic->subscriptions.count *
        (EACH_BYTES + delivered->channel.size + delivered->payload.size);
}
