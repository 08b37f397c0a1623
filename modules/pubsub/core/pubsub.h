#ifndef MODULES_PUBSUB_CORE_PUBSUB_H
#define MODULES_PUBSUB_CORE_PUBSUB_H

#include "base/bytes.h"
#include "base/list.h"
#include "base/registry.h"

/* Messages from publishers to subscribers, over all nodes. A core: clock and network are passed in, and nothing is
 * logged or needs a majority.
 *
 * Each node tells all others how many subscribers it has of each topic. So it counts those of the whole cluster without
 * asking, and sends a message only to nodes that want it. A subscriber gets a message at most once, and those that
 * were published on one node in that order. None is lost while both nodes run and hear each other.
 *
 * docs/PUBSUB.md has the promises; docs/formats/wire.md the bytes. */

struct pubsub;

/* A topic is what can be subscribed to: a name of one of these kinds. Patterns match plain channels only.
 * TOPIC_MONITOR carries the lines of MONITOR, and no client can name it. */
enum topic_kind { TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARD, TOPIC_MONITOR, TOPIC_KINDS };

/* Embedded by its owner; zero-initialised it has no subscriptions. */
struct subscriber {
    struct list subscriptions[TOPIC_KINDS];
    size_t bytes; /* of memory, as though it shared no topic */
};

struct pubsub_message {
    enum topic_kind kind; /* of the topic through which it comes */
    struct bytes topic, channel, payload;
    bool again; /* the delivery before this one was of the same, to another subscriber */
};

enum peer_state { PEER_NONE, PEER_AWAY, PEER_REACHED };

struct pubsub_config {
    void *ctx;
    uint16_t self;
    uint64_t start; /* greater at each start of this node */
    uint64_t seed;
    uint64_t (*now_ns)(void *ctx); /* monotonic; the same within a turn */
    uint16_t (*peers)(void *ctx); /* no member has a higher number */
    enum peer_state (*peer_state)(void *ctx, uint16_t number);
    /* As node_tell(): it may be lost, late, or overtaken. */
    void (*tell)(void *ctx, uint16_t to, struct bytes head, struct bytes body);
    /* It must not call back. */
    void (*deliver)(void *ctx, struct subscriber *subscriber, const struct pubsub_message *message);
    /* Another node has set the shared setting. */
    void (*on_setting)(void *ctx, uint32_t setting);
    void (*wake)(void *ctx); /* there is to be another turn soon */
};

/* NULL: no memory. */
struct pubsub *pubsub_new(const struct pubsub_config *config);
/* No subscriber has subscriptions any more. Takes NULL. */
void pubsub_free(struct pubsub *pubsub);
void pubsub_told(struct pubsub *pubsub, uint16_t from, struct bytes packet);
/* Every few milliseconds, and after config.wake(). */
void pubsub_turn(struct pubsub *pubsub);
/* At the end of each turn: sends. */
void pubsub_flush(struct pubsub *pubsub);

/* ---- subscribers ---- */

/* Harmless if it has subscribed already. False: no memory. */
bool pubsub_subscribe(
    struct pubsub *pubsub, struct subscriber *subscriber, enum topic_kind kind, struct bytes name);
/* Harmless if it has not. `name` may be what subscriber_oldest() has given. */
void pubsub_unsubscribe(
    struct pubsub *pubsub, struct subscriber *subscriber, enum topic_kind kind, struct bytes name);
/* The name of its oldest subscription of that kind; false: it has none. */
bool subscriber_oldest(
    const struct subscriber *subscriber, enum topic_kind kind, struct bytes *name_out);
/* is() says yes to each of its subscriptions. */
bool subscriber_has_only(const struct subscriber *subscriber,
    bool (*is)(const void *ctx, enum topic_kind kind, struct bytes name), const void *ctx);
/* One number that all nodes share. Of those that are set, the one with the latest time stays. */
void pubsub_set(struct pubsub *pubsub, uint32_t setting, uint64_t time_ms);

/* Counts this node's changes of subscriptions and of the setting. */
uint64_t pubsub_changes(const struct pubsub *pubsub);
/* So many of them are known to all nodes, but those that are away or have not answered for a second. */
uint64_t pubsub_confirmed(const struct pubsub *pubsub);

/* ---- publishers ---- */

/* False: who can wait, waits. This node has yet to hear what another subscribes to, has much to send there, or has
 * delivered enough for one turn. */
bool pubsub_is_ready(struct pubsub *pubsub);
/* `kind` is not TOPIC_PATTERN. Both return how many subscriptions it matches, on all nodes that are reached. */
uint64_t pubsub_publish(
    struct pubsub *pubsub, enum topic_kind kind, struct bytes channel, struct bytes payload);
uint64_t pubsub_audience(struct pubsub *pubsub, enum topic_kind kind, struct bytes channel);

/* ---- counts: of all nodes that are reached, or only of those `here` ---- */

uint64_t pubsub_count(
    const struct pubsub *pubsub, enum topic_kind kind, struct bytes name, bool here);
/* Visits the topics that have subscribers, until each() returns false. */
void pubsub_each(const struct pubsub *pubsub, enum topic_kind kind, bool here,
    bool (*each)(void *ctx, struct bytes name), void *ctx);
/* Somebody, on any node, subscribes to a channel or pattern. */
bool pubsub_has_audience(const struct pubsub *pubsub);

struct pubsub_stats {
    uint64_t subscribers; /* here */
    uint64_t topics[TOPIC_KINDS]; /* with subscribers here */
    uint64_t published, delivered; /* on this node */
    uint64_t dropped; /* messages that were not sent to a node that wants them */
    uint64_t queued_bytes; /* for other nodes, until they confirm them */
};
struct pubsub_stats pubsub_stats(const struct pubsub *pubsub);

/* Checks the tables, counts and links against each other, for tests. Returns the broken invariant, or NULL. */
const char *pubsub_check(const struct pubsub *pubsub);

#endif
