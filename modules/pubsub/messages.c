#include "modules/pubsub/messages.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/slices.h"
#include "modules/acl/sight.h"
#include "resp/glob.h"

/* Drives modules/pubsub/core, and makes subscribers of clients.
 *
 * A subscription holds on this node at once, and is answered at once. But nothing leaves for its client until the other
 * nodes have confirmed it: who has read the answer may count on all nodes, and no message comes before the answer. */

enum { ENCODED_KEEP = 16 << 10, PARCEL_BYTES_READY = 32 << 20 };

/* Of a client that has subscriptions, or whose output is withheld. */
struct listener {
    struct waiter waiter;
    struct pubsub *pubsub;
    struct subscriber subscriber;
    struct list_link withheld; /* or among the leavers */
    uint64_t changes; /* that are to be confirmed */
    uint32_t turn; /* since which it is withheld */
};

/* ---- what the core asks ---- */

static uint64_t on_now(void *ctx)
{
    const struct op_host *host = ctx;
    return op_turn_ns(host);
}

static uint16_t on_peers(void *ctx)
{
    const struct op_host *host = ctx;
    return node_level(host->node) < LEVEL_PROGRAMS ? 0 : node_joined(host->node);
}

static uint16_t no_peers(void *ctx)
{
    (void)ctx;
    return 0;
}

static enum peer_state on_peer_state(void *ctx, uint16_t number)
{
    const struct op_host *host = ctx;
    if (node_is_delayed_by(host->node, number)) return PEER_BUSY;
    if (node_reaches(host->node, number)) return PEER_REACHED;
    return node_member_name(host->node, number) != NULL ? PEER_AWAY : PEER_NONE;
}

static void on_tell(void *ctx, uint16_t to, struct bytes head, struct bytes body)
{
    const struct op_host *host = ctx;
    node_tell(host->node, to, head, body);
}

static void encode(struct answer *answer, const struct pubsub_message *message)
{
    static const char *const words[] = {
        [TOPIC_CHANNEL] = "message", [TOPIC_PATTERN] = "pmessage", [TOPIC_SHARD] = "smessage"};
    answer_push(answer, message->kind == TOPIC_PATTERN ? 4 : 3);
    answer_text(answer, words[message->kind]);
    if (message->kind == TOPIC_PATTERN) answer_bytes(answer, message->topic);
    answer_bytes(answer, message->channel);
    answer_bytes(answer, message->payload);
}

static void on_deliver(
    void *ctx, struct subscriber *subscriber, const struct pubsub_message *message)
{
    struct op_host *host = ctx;
    if (message->kind == TOPIC_MONITOR) {
        if (messages_of(host)->show != NULL) messages_of(host)->show(host->ctx, message->payload);
        return;
    }
    struct op_client *client = CONTAINER_OF(subscriber, struct listener, subscriber)->waiter.client;
    if (client == NULL) return; /* it has left */
    struct buffer *both = messages_of(host)->encoded, *encoded = &both[client->dialect > 2];
    if (!message->again) both[0].size = both[1].size = 0;
    if (client->closing || (!client_may_all(client) && !client_may_hear(client, message))) return;
    if (encoded->size == 0)
        encode(&(struct answer){.format = resp_format(client->dialect), .out = encoded}, message);
    if (!encoded->failed) {
        client_push(client, buffer_view(encoded));
        return;
    }
    /* it shall know that it has missed something */
    buffer_deinit(encoded);
    client_disconnect(client);
}

/* The protocol has no other way to tell a subscriber that it has missed a message. */
static void on_gap(void *ctx, struct subscriber *subscriber)
{
    if (subscriber == &messages_of(ctx)->monitor) return;
    struct op_client *client = CONTAINER_OF(subscriber, struct listener, subscriber)->waiter.client;
    if (client == NULL || client->closing) return;
    log_warn("a subscriber was disconnected, because another node had to drop messages for it",
        "client=%s", client->address);
    client_disconnect(client);
}

static void on_setting(void *ctx, uint32_t setting)
{
    messages_take_classes(ctx, setting);
}

static void on_wake(void *ctx)
{
    const struct op_host *host = ctx;
    host->wake(host->ctx);
}

/* ---- the node ---- */

struct messages *op_messages(struct op_host *host)
{
    if (messages_of(host) != NULL) return messages_of(host);
    struct messages *messages = calloc(1, sizeof *messages);
    if (messages == NULL) return NULL;
    struct pubsub_config config = {.ctx = host,
        .self = node_number(host->node),
        .start = node_starts(host->node),
        .seed = op_hash_seed(host),
        .now_ns = on_now,
        .peers = on_peers,
        .peer_state = on_peer_state,
        .tell = on_tell,
        .deliver = on_deliver,
        .on_setting = on_setting,
        .wake = on_wake,
        .on_gap = on_gap};
    messages->pubsub = pubsub_new(&config);
    config.peers = no_peers;
    messages->sentinel = pubsub_new(&config);
    if (messages->pubsub != NULL && messages->sentinel != NULL)
        return MODULE_STATE(host, pubsub_module, struct messages *) = messages;
    pubsub_free(messages->pubsub);
    pubsub_free(messages->sentinel);
    free(messages);
    return NULL;
}

struct messages *call_messages(struct call *call)
{
    if (!node_knows_level(call->node)) {
        answer_error(&call->answer, ANSWER_AGAIN, JUST_STARTED_TEXT);
    } else if (node_level(call->node) < LEVEL_PROGRAMS) {
        reply_error(call, "channels cannot be used until all members run %s or newer",
            release_with(LEVEL_PROGRAMS));
    } else if (op_messages(call->host) == NULL) {
        reply_no_memory(call);
    } else {
        return messages_of(call->host);
    }
    return NULL;
}

struct pubsub_stats messages_stats(const struct op_host *host)
{
    if (messages_of(host) == NULL) return (struct pubsub_stats){0};
    struct pubsub_stats stats = pubsub_stats(messages_of(host)->pubsub);
    stats.subscribers -= stats.topics[TOPIC_MONITOR]; /* that is no client */
    return stats;
}

bool messages_may_publish(const struct call *call)
{
    struct messages *messages = messages_of(call->host);
    if (messages == NULL) return true;
    if (messages->parcel_bytes > 0 &&
        (messages->parcel_bytes > PARCEL_BYTES_READY || outbox_would_overtake(call)))
        return false;
    return pubsub_is_ready(messages->pubsub);
}

static void release(struct listener *listener)
{
    struct op_client *client = listener->waiter.client;
    list_remove(&listener->withheld);
    client->withheld = false;
    client_push(client, bytes_of("", 0));
    if (client->subscriptions == 0) waiter_end(&listener->waiter);
}

static void messages_turn(struct op_host *host)
{
    struct messages *messages = messages_of(host);
    if (messages == NULL) return;
    if (messages->led.count > 0) outbox_end_terms(host);
    pubsub_turn(messages->pubsub);
    for (int i = 0; i < 2; i++)
        buffer_reset(&messages->encoded[i], ENCODED_KEEP);
    if (messages->withheld.count == 0) return;
    uint64_t confirmed = pubsub_confirmed(messages->pubsub);
    LIST_EACH (&messages->withheld, struct listener, withheld, listener) {
        if (listener->changes > confirmed) break;
        release(listener);
        host->wake(host->ctx); /* its next subscription may have waited for that */
    }
}

static void messages_close(struct op_host *host)
{
    struct messages *messages = messages_of(host);
    buffer_deinit(&host->outbox);
    host->notifies = 0;
    if (messages == NULL) return;
    ASSERT(messages->withheld.count == 0);
    messages_monitor(host, NULL);
    pubsub_free(messages->pubsub);
    pubsub_free(messages->sentinel);
    for (size_t i = 0; i < messages->parcels.count; i++)
        buffer_deinit(&RING_AT(&messages->parcels, i)->records);
    free(messages->parcels.at);
    free(messages->led.at);
    buffer_deinit(&messages->encoded[0]);
    buffer_deinit(&messages->encoded[1]);
    buffer_deinit(&messages->channel);
    free(messages);
    MODULE_STATE(host, pubsub_module, struct messages *) = NULL;
}

/* ---- subscribers ---- */

static void recount(struct listener *listener)
{
    struct op_client *client = listener->waiter.client;
    size_t count = 0;
    for (int kind = 0; kind < TOPIC_KINDS; kind++)
        count += listener->subscriber.subscriptions[kind].count;
    int change = (count > 0) - (client->subscriptions > 0);
    client->listens += (uint32_t)change;
    client->subscriptions = (uint32_t)count;
}

/* Ends up to so many subscriptions; true: those were all. */
static bool unsubscribe_some(struct listener *listener, size_t most)
{
    struct bytes name;
    for (enum topic_kind kind = 0; kind < TOPIC_KINDS; kind++) {
        for (; subscriber_oldest(&listener->subscriber, kind, &name); most--) {
            if (most == 0) return false;
            pubsub_unsubscribe(listener->pubsub, &listener->subscriber, kind, name);
        }
    }
    return true;
}

/* A listener with very many subscriptions outlives its client, as a waiter of the node's, and ends them in slices. */
static void leaver_wake(struct waiter *waiter)
{
    if (unsubscribe_some((struct listener *)waiter, SLICE_ARGUMENTS)) {
        waiter_end(waiter);
    } else {
        slices_go_on(waiter);
    }
}

static void leaver_end(struct waiter *waiter)
{
    (void)unsubscribe_some((struct listener *)waiter, SIZE_MAX);
    list_remove(&((struct listener *)waiter)->withheld);
    waiter->allocated = true; /* waiter_add() has kept it from being freed the first time */
}

static void listener_end(struct waiter *waiter)
{
    struct listener *listener = (struct listener *)waiter;
    static const struct waiter_kind leaves = {.end = leaver_end, .wake = leaver_wake};
    struct op_client *client = waiter->client;
    struct op_host *host = waiter->host;
    list_remove(&listener->withheld);
    client->withheld = false;
    client->listens -= client->subscriptions > 0;
    client->subscriptions = 0;
    if (unsubscribe_some(listener, SLICE_ARGUMENTS)) return;
    waiter_add(waiter, &leaves, host, NULL);
    list_append(&messages_of(host)->leavers, &listener->withheld);
    slices_go_on(waiter);
}

static size_t listener_bytes(const struct waiter *waiter)
{
    return sizeof(struct listener) + ((const struct listener *)waiter)->subscriber.bytes;
}

static bool is_allowed(const void *client, enum topic_kind kind, struct bytes name)
{
    return client_may_subscribe(client, kind, name);
}

/* There is no other way to tell a subscriber that it will hear nothing more. */
static void listener_review(struct waiter *waiter, const struct acl_user *before)
{
    (void)before;
    if (client_may_all(waiter->client)) return;
    if (!subscriber_has_only(&((struct listener *)waiter)->subscriber, is_allowed, waiter->client))
        client_disconnect(waiter->client);
}

static const struct waiter_kind listens = {
    .end = listener_end, .review = listener_review, .bytes = listener_bytes};

/* Returns the client's, or a new one; NULL: no memory. */
static struct listener *listener_of(struct op_client *client)
{
    struct listener *listener = waiter_find(client, &listens);
    const struct messages *messages = messages_of(client->host);
    ASSERT(client_takes_pushes(client) && messages != NULL);
    if (listener != NULL) return listener;
    listener = waiter_new(&listens, sizeof *listener, client->host, client);
    if (listener != NULL)
        listener->pubsub = client->is_sentinel ? messages->sentinel : messages->pubsub;
    return listener;
}

/* After a change. The list stays in the order of the changes. */
static void withhold(struct listener *listener)
{
    struct op_client *client = listener->waiter.client;
    struct messages *messages = messages_of(client->host);
    recount(listener);
    listener->changes = pubsub_changes(listener->pubsub);
    if (pubsub_confirmed(listener->pubsub) == listener->changes) {
        release(listener);
        return;
    }
    if (!client->withheld) listener->turn = client->host->turn;
    client->withheld = true;
    list_move_last(&messages->withheld, &listener->withheld);
}

size_t client_subscriptions(const struct op_client *client, enum topic_kind kind)
{
    const struct listener *listener = waiter_find(client, &listens);
    return listener == NULL ? 0 : listener->subscriber.subscriptions[kind].count;
}

bool client_oldest_subscription(
    const struct op_client *client, enum topic_kind kind, struct bytes *name_out)
{
    const struct listener *listener = waiter_find(client, &listens);
    return listener != NULL && subscriber_oldest(&listener->subscriber, kind, name_out);
}

bool client_subscribe(struct op_client *client, enum topic_kind kind, struct bytes name)
{
    struct listener *listener = listener_of(client);
    if (listener == NULL) return false;
    struct subscriber *subscriber = &listener->subscriber;
    size_t bytes = subscriber->bytes;
    /* memory that counts for nobody any more is freed at least as fast as new is taken */
    struct listener *leaver =
        LIST_HEAD_OF(&messages_of(client->host)->leavers, struct listener, withheld);
    if (leaver != NULL && unsubscribe_some(leaver, 1)) waiter_end(&leaver->waiter);
    bool done = !client_is_greedy(client, bytes + name.size) &&
        pubsub_subscribe(listener->pubsub, subscriber, kind, name);
    if (client->door->keeps != NULL) client->door->keeps(client, subscriber->bytes - bytes);
    withhold(listener);
    return done;
}

void client_unsubscribe(struct op_client *client, enum topic_kind kind, struct bytes name)
{
    struct listener *listener = waiter_find(client, &listens);
    if (listener == NULL) return;
    pubsub_unsubscribe(listener->pubsub, &listener->subscriber, kind, name);
    withhold(listener);
}

void client_unsubscribe_all(struct op_client *client)
{
    struct listener *listener = waiter_find(client, &listens);
    if (listener == NULL) return;
    if (client->subscriptions > SLICE_ARGUMENTS) {
        waiter_end(&listener->waiter);
        client_push(client, bytes_of("", 0));
        return;
    }
    (void)unsubscribe_some(listener, SIZE_MAX);
    withhold(listener);
}

bool client_awaits_confirmation(const struct op_client *client)
{
    const struct listener *listener = waiter_find(client, &listens);
    return listener != NULL && client->withheld && listener->turn != client->host->turn;
}

void client_withhold(struct op_client *client)
{
    struct listener *listener = messages_of(client->host) == NULL ? NULL : listener_of(client);
    if (listener != NULL) withhold(listener); /* else it is answered a moment too early */
}

struct event {
    struct listener *listener;
    struct bytes channel, payload;
    bool to_catch_all;
};

static bool deliver_event(const void *ctx, enum topic_kind kind, struct bytes name)
{
    const struct event *event = ctx;
    uint64_t work = 0;
    if (!event->to_catch_all && bytes_have_prefix(name, bytes_of_text("*"))) return true;
    bool matches = kind == TOPIC_PATTERN
        ? glob_match(name, event->channel, false, &work)
        : kind == TOPIC_CHANNEL && bytes_equal(name, event->channel);
    struct pubsub_message message = {
        .kind = kind, .topic = name, .channel = event->channel, .payload = event->payload};
    if (matches) on_deliver(event->listener->waiter.host, &event->listener->subscriber, &message);
    return true;
}

void client_send_event(
    struct op_client *client, const char *channel, const char *payload, bool to_catch_all)
{
    struct event event = {waiter_find(client, &listens), bytes_of_text(channel),
        bytes_of_text(payload), to_catch_all};
    if (event.listener != NULL)
        (void)subscriber_has_only(&event.listener->subscriber, deliver_event, &event);
}

/* ---- MONITOR ---- */

void messages_monitor(struct op_host *host, void (*show)(void *ctx, struct bytes line))
{
    if (show != NULL && node_level(host->node) < LEVEL_ANY_NODE) return;
    struct messages *messages = show != NULL ? op_messages(host) : messages_of(host);
    if (messages == NULL || messages->show == show) return;
    if (show == NULL) {
        pubsub_unsubscribe(messages->pubsub, &messages->monitor, TOPIC_MONITOR, bytes_of("", 0));
    } else if (!pubsub_subscribe(
                   messages->pubsub, &messages->monitor, TOPIC_MONITOR, bytes_of("", 0))) {
        return;
    }
    messages->show = show;
}

bool messages_are_monitored(const struct op_host *host)
{
    const struct messages *messages = messages_of(host);
    return messages != NULL &&
        pubsub_count(messages->pubsub, TOPIC_MONITOR, bytes_of("", 0), false) >
        messages->monitor.subscriptions[TOPIC_MONITOR].count;
}

void messages_tell_monitors(struct op_host *host, struct bytes line)
{
    if (!messages_are_monitored(host)) return;
    struct messages *messages = messages_of(host);
    void (*show)(void *, struct bytes) = messages->show;
    messages->show = NULL;
    (void)pubsub_publish(messages->pubsub, TOPIC_MONITOR, bytes_of("", 0), line);
    messages->show = show;
}

/* ---- notify-keyspace-events ---- */

void messages_take_classes(struct op_host *host, uint32_t classes)
{
    messages_of(host)->classes = classes;
    host->notifies = (classes & (NOTIFY_KEYSPACE | NOTIFY_KEYEVENT)) != 0 ? classes : 0;
}

void client_set_classes(struct op_client *client, uint32_t classes)
{
    struct op_host *host = client->host;
    messages_take_classes(host, classes);
    pubsub_set(messages_of(host)->pubsub, classes, (uint64_t)node_now_ms(host->node));
    client_withhold(client);
}

/* ---- the module ---- */

static void on_ending(struct op_host *host)
{
    if (messages_of(host) != NULL) pubsub_flush(messages_of(host)->pubsub);
}

static bool is_flushed(const struct op_host *host)
{
    return messages_of(host) == NULL || pubsub_is_flushed(messages_of(host)->pubsub);
}

static void on_message(struct op_host *host, uint16_t from, struct bytes message)
{
    if (op_messages(host) != NULL) pubsub_told(messages_of(host)->pubsub, from, message);
}

static void on_expired(struct op_host *host, uint16_t bucket, struct bytes key)
{
    outbox_notify(host, NOTIFY_EXPIRED, "expired", bucket, key);
}

struct module pubsub_module = {.turn = messages_turn,
    .tickets = outbox_tickets,
    .ending = on_ending,
    .close = messages_close,
    .has_spread = is_flushed,
    .message = on_message,
    .message_first = PUBSUB_WORD,
    .message_last = PUBSUB_WORD,
    .expired = on_expired};
