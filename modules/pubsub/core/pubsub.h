#ifndef MODULES_PUBSUB_CORE_PUBSUB_H
#define MODULES_PUBSUB_CORE_PUBSUB_H

#include "base/bytes.h"
#include "base/codec.h"
#include "base/list.h"
#include "base/registry.h"

/* Pub/sub across all nodes. Clock and network are passed in, and nothing is logged or needs a majority.
 *
 * Each node sends all others its number of subscribers for each topic. So it can count those of the whole cluster
 * without an RPC, and sends a message only to nodes that want it. A subscriber gets a message at most once, and
 * messages that were published on one node in their order. If a message that was counted for a subscriber has to
 * be dropped, that subscriber is told so, unless the publisher's node dies first. Messages with a position are
 * delivered in the order of their positions, whichever nodes publish them.
 *
 * docs/PUBSUB.md has the guarantees; docs/formats/wire.md the bytes. */

struct pubsub;

/* A topic is what can be subscribed to: a name of one of these kinds. Patterns match plain channels only.
 * TOPIC_MONITOR carries the lines of MONITOR, and no client can name it. */
enum topic_kind { TOPIC_CHANNEL, TOPIC_PATTERN, TOPIC_SHARD, TOPIC_MONITOR, TOPIC_KINDS };

/* Embedded in its owner. A zeroed subscriber has no subscriptions. */
struct subscriber {
    struct list subscriptions[TOPIC_KINDS];
    size_t bytes; /* of memory, as though it shared no topic */
};

struct pubsub_message {
    enum topic_kind kind; /* of the topic through which it comes */
    struct bytes topic, channel, payload;
    bool again; /* the previous delivery was the same message, to another subscriber */
};

/* PEER_BUSY: the peer is reachable, but a long command there or here delays its replies. */
enum peer_state { PEER_NONE, PEER_AWAY, PEER_REACHED, PEER_BUSY };

struct pubsub_config {
    void *ctx;
    uint16_t self;
    uint64_t start; /* greater at each start of this node */
    uint64_t seed;
    uint64_t (*now_ns)(void *ctx); /* monotonic; the same within a turn */
    uint16_t (*peers)(void *ctx); /* no member has a higher number */
    enum peer_state (*peer_state)(void *ctx, uint16_t number);
    /* Like node_tell(): the packet may be lost, delayed or reordered. */
    void (*tell)(void *ctx, uint16_t to, struct bytes head, struct bytes body);
    /* It must not call back. */
    void (*deliver)(void *ctx, struct subscriber *subscriber, const struct pubsub_message *message);
    /* Another node has set the shared setting. */
    void (*on_setting)(void *ctx, uint32_t setting);
    void (*wake)(void *ctx); /* requests another turn soon */
    /* The subscriber may have missed a message of another node. It must not call back. */
    void (*on_gap)(void *ctx, struct subscriber *subscriber);
};

/* NULL: no memory. */
struct pubsub *pubsub_new(const struct pubsub_config *config);
/* No subscriber may still have subscriptions. Accepts NULL. */
void pubsub_free(struct pubsub *pubsub);
void pubsub_told(struct pubsub *pubsub, uint16_t from, struct bytes packet);
/* Call every few milliseconds, and after config.wake(). */
void pubsub_turn(struct pubsub *pubsub);
/* Sends the pending packets. Call it at the end of each turn. */
void pubsub_flush(struct pubsub *pubsub);

/* ---- subscribers ---- */

/* Does nothing if the subscription exists. False: no memory. */
bool pubsub_subscribe(
    struct pubsub *pubsub, struct subscriber *subscriber, enum topic_kind kind, struct bytes name);
/* Does nothing if there is no such subscription. `name` may be from subscriber_oldest(). */
void pubsub_unsubscribe(
    struct pubsub *pubsub, struct subscriber *subscriber, enum topic_kind kind, struct bytes name);
/* The name of its oldest subscription of that kind; false: it has none. */
bool subscriber_oldest(
    const struct subscriber *subscriber, enum topic_kind kind, struct bytes *name_out);
/* Returns whether is() is true for each of the subscriptions. */
bool subscriber_has_only(const struct subscriber *subscriber,
    bool (*is)(const void *ctx, enum topic_kind kind, struct bytes name), const void *ctx);
/* Sets one number that all nodes share. The value with the latest time wins. */
void pubsub_set(struct pubsub *pubsub, uint32_t setting, uint64_t time_ms);

/* Counts this node's changes of subscriptions and of the setting. */
uint64_t pubsub_changes(const struct pubsub *pubsub);
/* Returns how many of those changes all nodes know, except nodes that are unreachable or silent for a second. */
uint64_t pubsub_confirmed(const struct pubsub *pubsub);

/* ---- publishers ---- */

/* False: a publisher that can wait should do so. This node does not know a peer's subscriptions yet, has much to send
 * to a peer, or has delivered enough for one turn. */
bool pubsub_is_ready(struct pubsub *pubsub);
/* `kind` is not TOPIC_PATTERN. Both return how many subscriptions the message matches, on all reachable nodes. */
uint64_t pubsub_publish(
    struct pubsub *pubsub, enum topic_kind kind, struct bytes channel, struct bytes payload);
uint64_t pubsub_audience(struct pubsub *pubsub, enum topic_kind kind, struct bytes channel);
/* Returns whether the other nodes have all messages for them, except nodes that are unreachable or silent. */
bool pubsub_is_flushed(const struct pubsub *pubsub);

/* ---- the order between nodes (modules/pubsub/core/order.c) ---- */

/* A place among the messages of a range's commits: `node` is the leader, and `epoch` its term. With range 0 it is a
 * place among all that `node` publishes, and `epoch` is its start. Counts begin at 1, and may have holes. */
struct pubsub_position {
    uint16_t range, node;
    uint64_t epoch, count;
};
#define PUBSUB_TERM_END UINT64_MAX /* the count that follows all messages of a term */
enum { PUBSUB_POSITION_SIZE = 20 };
void pubsub_put_position(struct buffer *out, struct pubsub_position position);
struct pubsub_position pubsub_get_position(struct codec_reader *reader);

/* These numbers are on the wire. */
enum order_role {
    ORDER_ONLY, /* a leader's message that has no copy */
    ORDER_ORIGINAL, /* a leader's message for a forwarded command */
    ORDER_COPY, /* the same message from the client's node; delivered only if the original is lost */
    ORDER_PASSED, /* no message: pubsub_pass() */
    ORDER_AFTER, /* no message: pubsub_await() */
    ORDER_SKIPPED, /* the same, for originals from before the leader knew the receiver's topics */
    /* These two have no message, and name an RPC by `node` and `count`: */
    ORDER_FOR_RPC, /* pubsub_name_rpc() */
    ORDER_ABANDONED, /* pubsub_abandon() */
};

/* As pubsub_publish(), at a position of a range. A leader publishes in the order of the positions. */
void pubsub_publish_at(struct pubsub *pubsub, enum order_role role, struct pubsub_position position,
    const struct pubsub_message *message);
/* The leader has published all up to this position. Call it after originals, and at the end of a term. */
void pubsub_pass(struct pubsub *pubsub, struct pubsub_position position);
/* Returns a position behind all that this node has published; its count is 0 if there was nothing. */
struct pubsub_position pubsub_mark(struct pubsub *pubsub);
/* What this node publishes from now on is delivered after that position. With `node` 0, no node will pass the position,
 * and only copies are waited for. */
void pubsub_await(struct pubsub *pubsub, struct pubsub_position position);
/* The originals that this node publishes next are for this RPC of that node. */
void pubsub_name_rpc(struct pubsub *pubsub, uint16_t node, uint64_t id);
/* This node has stopped waiting for its RPC, whose client may now publish again. Originals of that RPC that have not
 * been delivered by then are dropped. */
void pubsub_abandon(struct pubsub *pubsub, uint64_t id);

/* ---- counts: on all reachable nodes, or only `here` ---- */

uint64_t pubsub_count(
    const struct pubsub *pubsub, enum topic_kind kind, struct bytes name, bool here);
/* Visits the topics that have subscribers, until each() returns false. */
void pubsub_each(const struct pubsub *pubsub, enum topic_kind kind, bool here,
    bool (*each)(void *ctx, struct bytes name), void *ctx);
/* Returns whether any client, on any node, subscribes to a channel or pattern. */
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
