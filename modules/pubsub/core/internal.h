#ifndef MODULES_PUBSUB_CORE_INTERNAL_H
#define MODULES_PUBSUB_CORE_INTERNAL_H

#include "base/array.h"
#include "base/table.h"
#include "exec/wire/wire.h"
#include "modules/pubsub/core/pubsub.h"

/* What this node has with another: a stream of records each way (modules/pubsub/core/link.c). */
struct link {
    uint16_t number;
    uint64_t own_id, peer_id; /* together they name the streams; each only grows */
    bool open; /* both sides have named the same streams */
    bool reached; /* its subscribers count */
    bool connected; /* PEER_REACHED, when that was last asked */
    bool owes, asks, has_gap; /* for the next packet */
    uint64_t heard_ns; /* its last packet, or when it was last connected */
    uint64_t
        waiting_ns; /* since when it owes something and has made no progress; 0: it owes nothing */
    uint64_t asked_ns, rewound_ns;
    struct buffer out; /* from `acked` on */
    uint64_t acked, sent; /* offsets in the stream to it */
    size_t out_max; /* beyond it the streams are given up */
    struct buffer in; /* up to `received` */
    uint64_t received, taken; /* offsets in the stream from it; `taken` is what it is told */
    bool behind; /* whole records wait in `in` */
    uint64_t marked, confirmed; /* pubsub_changes() that are in the stream, and that it has taken */
    uint64_t peer_mark; /* the same of its changes; 0: not all of its interests are here */
    uint64_t wants; /* the number of the last message that it wanted */
};

/* So many subscribers of a topic are on another node. */
struct interest {
    struct link *link;
    uint32_t count;
};

/* It exists while it has subscriptions or interests. */
struct topic {
    struct table_link by_name;
    struct list_link of_kind;
    enum topic_kind kind;
    struct list subscriptions;
    ARRAY(struct interest) interests;
    size_t size;
    uint8_t name[];
};

struct subscription {
    struct table_link by_both;
    struct list_link of_topic, of_subscriber;
    struct topic *topic;
    struct subscriber *subscriber;
};

struct pubsub {
    struct pubsub_config config;
    struct table by_name, by_both;
    struct list topics[TOPIC_KINDS];
    ARRAY(struct link *) links; /* by number - 1 */
    uint64_t changes; /* from 1 */
    uint32_t setting;
    uint64_t setting_version; /* time in ms << 16 | node; 0: nobody has set it */
    uint64_t began_ns, surveyed_ns, flushed_ns;
    uint64_t work; /* of deliveries in this turn */
    bool refused; /* somebody waits until pubsub_is_ready() */
    struct pubsub_stats stats;
};

static inline struct bytes topic_name(const struct topic *topic)
{
    return bytes_of(topic->name, topic->size);
}

/* ---- modules/pubsub/core/topics.c ---- */

/* NULL: there is none. */
struct topic *topic_find(const struct pubsub *pubsub, enum topic_kind kind, struct bytes name);
/* Subscriptions here, and on nodes that are reached. */
uint64_t topic_count(const struct topic *topic);
/* Adds a subscription that is not there yet. NULL: no memory. */
struct subscription *topics_add(
    struct pubsub *pubsub, struct subscriber *subscriber, enum topic_kind kind, struct bytes name);
/* NULL: it has none. */
struct subscription *topics_subscription(const struct pubsub *pubsub,
    const struct subscriber *subscriber, enum topic_kind kind, struct bytes name);
void topics_remove(struct pubsub *pubsub, struct subscription *subscription);
/* False: no memory. */
bool topics_set_interest(struct pubsub *pubsub, struct link *link, enum topic_kind kind,
    struct bytes name, uint32_t count);
void topics_forget(struct pubsub *pubsub, struct link *link);
/* Visits the topics that a message to this channel goes through. */
void topics_match(struct pubsub *pubsub, enum topic_kind kind, struct bytes channel,
    void (*each)(struct pubsub *pubsub, struct topic *topic, void *ctx), void *ctx);
/* Gives a message, a struct pubsub_message, to the subscribers of the topic on this node. */
void topic_deliver(struct pubsub *pubsub, struct topic *topic, void *message);

/* ---- modules/pubsub/core/records.c ---- */

/* Each appends a record to the stream of an open link. Without memory link->out has `failed`. */
void record_put_message(
    struct link *link, enum topic_kind kind, struct bytes channel, struct bytes payload);
void record_put_interest(struct link *link, const struct topic *topic, size_t count);
void record_put_setting(struct link *link, const struct pubsub *pubsub);
void record_put_mark(struct link *link, uint64_t changes);
/* Does what a record from another node says. False: it makes no sense, or there is no memory. */
bool record_take(struct pubsub *pubsub, struct link *link, struct bytes record);

/* ---- modules/pubsub/core/link.c ---- */

/* It is waited for: it is reached, and has not let this node wait for long. */
bool link_is_awaited(const struct pubsub *pubsub, const struct link *link);
/* Something was put into its stream. */
void link_wrote(struct pubsub *pubsub, struct link *link);
void links_free(struct pubsub *pubsub);

#endif
