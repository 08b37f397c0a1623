#include "modules/pubsub/core/pubsub.h"

#include <stdlib.h>

#include "base/check.h"
#include "modules/pubsub/core/internal.h"

/* What is done on this node, and what others are told of it. */

/* Bytes that wait for another node. */
enum {
    BACKLOG_READY = 2 << 20, /* beyond: publishers wait, as long as that node answers */
    BACKLOG_SILENT = 8 << 20, /* beyond: messages are dropped, if it does not */
    BACKLOG_MAX = 64 << 20, /* beyond: they are dropped anyway */
};

/* Of one turn. Beyond it publishers wait until subscribers have been sent what they have. */
enum { WORK_READY = 16 << 20 };

struct pubsub *pubsub_new(const struct pubsub_config *config)
{
    struct pubsub *pubsub = calloc(1, sizeof *pubsub);
    if (pubsub == NULL) return NULL;
    pubsub->config = *config;
    pubsub->changes = 1;
    pubsub->mark = (struct pubsub_position){.node = config->self, .epoch = config->start};
    pubsub->began_ns = config->now_ns(config->ctx);
    pubsub_turn(pubsub);
    return pubsub;
}

void pubsub_free(struct pubsub *pubsub)
{
    if (pubsub == NULL) return;
    links_free(pubsub);
    ASSERT(pubsub->by_name.count == 0 && pubsub->by_both.count == 0);
    table_deinit(&pubsub->by_name);
    table_deinit(&pubsub->by_both);
    free(pubsub->ranges.at);
    free(pubsub);
}

/* ---- subscribers ---- */

static void tell_interest(struct pubsub *pubsub, const struct topic *topic, size_t count)
{
    pubsub->changes++;
    for (size_t i = 0; i < pubsub->links.count; i++) {
        struct link *link = pubsub->links.at[i];
        if (!link->open) continue;
        record_put_interest(link, topic, count);
        link_wrote(pubsub, link);
    }
}

bool pubsub_subscribe(
    struct pubsub *pubsub, struct subscriber *subscriber, enum topic_kind kind, struct bytes name)
{
    if (topics_subscription(pubsub, subscriber, kind, name) != NULL) return true;
    const struct subscription *added = topics_add(pubsub, subscriber, kind, name);
    if (added != NULL) tell_interest(pubsub, added->topic, added->topic->subscriptions.count);
    return added != NULL;
}

void pubsub_unsubscribe(
    struct pubsub *pubsub, struct subscriber *subscriber, enum topic_kind kind, struct bytes name)
{
    struct subscription *found = topics_subscription(pubsub, subscriber, kind, name);
    if (found == NULL) return;
    tell_interest(pubsub, found->topic, found->topic->subscriptions.count - 1);
    topics_remove(pubsub, found);
}

bool subscriber_has_only(const struct subscriber *subscriber,
    bool (*is)(const void *ctx, enum topic_kind kind, struct bytes name), const void *ctx)
{
    for (enum topic_kind kind = 0; kind < TOPIC_KINDS; kind++) {
        LIST_EACH (&subscriber->subscriptions[kind], struct subscription, of_subscriber, each) {
            if (!is(ctx, kind, topic_name(each->topic))) return false;
        }
    }
    return true;
}

bool subscriber_oldest(
    const struct subscriber *subscriber, enum topic_kind kind, struct bytes *name_out)
{
    const struct subscription *oldest =
        LIST_HEAD_OF(&subscriber->subscriptions[kind], struct subscription, of_subscriber);
    if (oldest != NULL) *name_out = topic_name(oldest->topic);
    return oldest != NULL;
}

void pubsub_set(struct pubsub *pubsub, uint32_t setting, uint64_t time_ms)
{
    uint64_t known_ms = pubsub->setting_version >> 16;
    pubsub->setting_version =
        (time_ms > known_ms ? time_ms : known_ms + 1) << 16 | pubsub->config.self;
    pubsub->setting = setting;
    pubsub->changes++;
    for (size_t i = 0; i < pubsub->links.count; i++) {
        struct link *link = pubsub->links.at[i];
        if (!link->open) continue;
        record_put_setting(link, pubsub);
        link_wrote(pubsub, link);
    }
}

uint64_t pubsub_changes(const struct pubsub *pubsub)
{
    return pubsub->changes;
}

uint64_t pubsub_confirmed(const struct pubsub *pubsub)
{
    uint64_t confirmed = pubsub->changes;
    for (size_t i = 0; i < pubsub->links.count; i++) {
        const struct link *link = pubsub->links.at[i];
        if (link->confirmed < confirmed && link_is_awaited(pubsub, link))
            confirmed = link->confirmed;
    }
    return confirmed;
}

/* ---- publishers ---- */

bool pubsub_is_ready(struct pubsub *pubsub)
{
    if (pubsub->work > WORK_READY) {
        pubsub->config.wake(pubsub->config.ctx);
        return false;
    }
    for (size_t i = 0; i < pubsub->links.count; i++) {
        const struct link *link = pubsub->links.at[i];
        if (link->peer_mark != 0 && buffer_view(&link->out).size <= BACKLOG_READY) continue;
        if (link == pubsub->own ? buffer_view(&link->in).size <= BACKLOG_READY
                                : !link_holds_publishers(pubsub, link))
            continue;
        pubsub->refused = true;
        return false;
    }
    return true;
}

bool pubsub_is_flushed(const struct pubsub *pubsub)
{
    for (size_t i = 0; i < pubsub->links.count; i++) {
        const struct link *link = pubsub->links.at[i];
        if (link->messages_end > link->acked && link_is_awaited(pubsub, link)) return false;
    }
    return true;
}

struct publication {
    enum topic_kind kind;
    struct pubsub_message message;
    const struct ordered_record *ordered; /* NULL: a plain message */
    bool loops_back; /* this node's subscribers get it through pubsub.own */
    uint64_t count;
};

/* A node gets a message once, however many of its topics match. False: the message is dropped. */
static bool send_message(struct pubsub *pubsub, struct link *link, const struct publication *one)
{
    size_t backlog = buffer_view(&link->out).size;
    if (link->wants == pubsub->sent) return !link->drops;
    link->wants = pubsub->sent;
    link->drops =
        backlog > BACKLOG_SILENT && (backlog > BACKLOG_MAX || !link_holds_publishers(pubsub, link));
    pubsub->stats.dropped += link->drops;
    if (link->drops) return false;
    if (one->ordered != NULL) {
        record_put_ordered(link, one->ordered);
    } else {
        record_put_message(link, one->kind, one->message.channel, one->message.payload);
    }
    pubsub->is_unmarked = true;
    if (link->open) link_wrote(pubsub, link);
    return true;
}

static void publish_through(struct pubsub *pubsub, struct topic *topic, void *ctx)
{
    struct publication *publication = ctx;
    publication->count += topic_count(topic);
    if (!publication->loops_back) {
        topic_deliver(pubsub, topic, &publication->message);
    } else if (topic->subscriptions.count > 0) {
        (void)send_message(pubsub, pubsub->own, publication); /* its `out` is never full */
    }
    for (size_t i = 0; i < topic->interests.count; i++) {
        struct interest *interest = &topic->interests.at[i];
        /* one notice is enough until the topic's subscribers change, which makes a new interest */
        if (send_message(pubsub, interest->link, publication) || interest->has_gap) continue;
        interest->has_gap = true;
        record_put_gap(interest->link, topic);
    }
}

static inline uint64_t publish(struct pubsub *pubsub, struct publication *one)
{
    pubsub->sent++;
    topics_match(pubsub, one->kind, one->message.channel, publish_through, one);
    if (one->loops_back) order_loop_back(pubsub);
    return one->count;
}

uint64_t pubsub_publish(
    struct pubsub *pubsub, enum topic_kind kind, struct bytes channel, struct bytes payload)
{
    struct publication publication = {.kind = kind,
        .message = {.channel = channel, .payload = payload},
        .loops_back = pubsub->own != NULL && pubsub->own->behind};
    pubsub->stats.published++;
    return publish(pubsub, &publication);
}

void pubsub_publish_at(struct pubsub *pubsub, enum order_role role, struct pubsub_position position,
    const struct pubsub_message *message)
{
    ASSERT(role < ORDER_PASSED && position.range != 0);
    if (!order_open(pubsub)) {
        topics_report_gap(pubsub);
        return;
    }
    struct ordered_record record = {.role = role, .position = position, .message = *message};
    struct publication publication = {
        .kind = message->kind, .message = *message, .ordered = &record, .loops_back = true};
    pubsub->stats.published += role != ORDER_COPY;
    (void)publish(pubsub, &publication);
    if (role != ORDER_COPY) return;
    /* nodes without the copy wait for the original too: the leader may know of a new subscriber there */
    pubsub->is_unmarked = true;
    order_note_copy(pubsub, position);
    order_tell(pubsub, ORDER_AFTER, position, true);
}

static void add_count(struct pubsub *pubsub, struct topic *topic, void *ctx)
{
    uint64_t *count = ctx;
    (void)pubsub;
    *count += topic_count(topic);
}

uint64_t pubsub_audience(struct pubsub *pubsub, enum topic_kind kind, struct bytes channel)
{
    uint64_t count = 0;
    topics_match(pubsub, kind, channel, add_count, &count);
    return count;
}

/* ---- counts ---- */

static uint64_t count_of(const struct topic *topic, bool here)
{
    return here ? topic->subscriptions.count : topic_count(topic);
}

uint64_t pubsub_count(
    const struct pubsub *pubsub, enum topic_kind kind, struct bytes name, bool here)
{
    const struct topic *topic = topic_find(pubsub, kind, name);
    return topic == NULL ? 0 : count_of(topic, here);
}

void pubsub_each(const struct pubsub *pubsub, enum topic_kind kind, bool here,
    bool (*each)(void *ctx, struct bytes name), void *ctx)
{
    LIST_EACH (&pubsub->topics[kind], struct topic, of_kind, topic) {
        if (count_of(topic, here) > 0 && !each(ctx, topic_name(topic))) return;
    }
}

bool pubsub_has_audience(const struct pubsub *pubsub)
{
    return pubsub->topics[TOPIC_CHANNEL].count + pubsub->topics[TOPIC_PATTERN].count > 0;
}

struct pubsub_stats pubsub_stats(const struct pubsub *pubsub)
{
    struct pubsub_stats stats = pubsub->stats;
    for (size_t i = 0; i < pubsub->links.count; i++)
        stats.queued_bytes += buffer_view(&pubsub->links.at[i]->out).size;
    return stats;
}

/* ---- invariants ---- */

static const char *check_link(const struct pubsub *pubsub, const struct link *link)
{
    size_t queued = buffer_view(&link->out).size;
    if (link->sent < link->acked || link->sent - link->acked > queued)
        return "a link has sent bytes that it does not have";
    if (link->taken > link->received) return "a link has confirmed more than it has received";
    if (link->confirmed > link->marked || link->marked > pubsub->changes)
        return "a peer has confirmed changes that it was not sent";
    if (!link->open && link != pubsub->own && (queued > 0 || link->received > 0))
        return "a closed link has bytes";
    if (link->stalled_ns != 0 && !link->behind) return "a link is stalled, but has no record";
    return NULL;
}

/* Counts a subscriber at the oldest subscription of its first kind. */
static bool is_first_of_subscriber(const struct subscription *subscription)
{
    const struct list *lists = subscription->subscriber->subscriptions;
    while (lists->count == 0)
        lists++;
    return lists->first == &subscription->of_subscriber;
}

static const char *check_topic(
    const struct pubsub *pubsub, const struct topic *topic, uint64_t *subscribers)
{
    struct bytes name = topic_name(topic);
    if (topic_find(pubsub, topic->kind, name) != topic) return "a topic is not found by its name";
    if (topic->subscriptions.count + topic->interests.count == 0) return "a topic is unused";
    LIST_EACH (&topic->subscriptions, struct subscription, of_topic, each) {
        if (topics_subscription(pubsub, each->subscriber, topic->kind, name) != each ||
            each->of_subscriber.list != &each->subscriber->subscriptions[topic->kind])
            return "a subscription is not found by its subscriber";
        *subscribers += is_first_of_subscriber(each);
    }
    for (size_t i = 0; i < topic->interests.count; i++) {
        const struct interest *interest = &topic->interests.at[i];
        if (interest->count == 0 || !interest->link->open)
            return "a topic has an interest that no peer has stated";
        for (size_t k = 0; k < i; k++) {
            if (topic->interests.at[k].link == interest->link) return "a topic has a peer twice";
        }
    }
    return NULL;
}

const char *pubsub_check(const struct pubsub *pubsub)
{
    uint64_t topics = 0, subscriptions = 0, subscribers = 0;
    const char *broken = NULL;
    for (size_t i = 0; i < pubsub->links.count && broken == NULL; i++)
        broken = check_link(pubsub, pubsub->links.at[i]);
    for (enum topic_kind kind = 0; kind < TOPIC_KINDS; kind++) {
        uint64_t subscribed = 0;
        LIST_EACH (&pubsub->topics[kind], struct topic, of_kind, topic) {
            if (broken == NULL) broken = check_topic(pubsub, topic, &subscribers);
            subscribed += topic->subscriptions.count > 0;
            subscriptions += topic->subscriptions.count;
            topics++;
        }
        if (subscribed != pubsub->stats.topics[kind]) return "the count of topics is wrong";
    }
    if (broken != NULL) return broken;
    if (topics != pubsub->by_name.count || subscriptions != pubsub->by_both.count)
        return "a table has an entry that is in no list";
    return subscribers == pubsub->stats.subscribers ? NULL : "the count of subscribers is wrong";
}
