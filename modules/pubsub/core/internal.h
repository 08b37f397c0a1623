#ifndef MODULES_PUBSUB_CORE_INTERNAL_H
#define MODULES_PUBSUB_CORE_INTERNAL_H

#include "base/array.h"
#include "base/ring.h"
#include "base/table.h"
#include "exec/wire/wire.h"
#include "modules/pubsub/core/pubsub.h"

enum { BUFFER_KEEP = 64 << 10 };

/* How far this node has delivered the messages of a range, or of a node. */
struct sequence {
    struct pubsub_position passed;
    struct pubsub_position given_up; /* up to here, messages that still come are too late */
    struct pubsub_position delivered; /* the last message of a range */
    struct pubsub_position next_copy; /* that a node which gives up will deliver; count 0: none */
    struct pubsub_position published; /* this node's last pubsub_pass() in a range */
    struct pubsub_position copied; /* this node's last copy in a range, */
    uint64_t copied_ns; /* and when it was published */
};

/* `message` has a kind, channel and payload if the role is that of a message. */
struct ordered_record {
    enum order_role role;
    struct pubsub_position position;
    struct pubsub_message message;
};

/* The last RPCs that a node has abandoned since its start. */
struct abandoned {
    RING(uint64_t) ids;
    uint64_t highest; /* ids rise, so this spares most searches */
};

/* The link to another node: a stream of records in each direction (modules/pubsub/core/link.c). */
/* NOLINTNEXTLINE(clang-analyzer-optin.performance.Padding): a node has few links */
struct link {
    uint16_t number;
    uint64_t own_id, peer_id; /* together they name the streams; each only grows */
    bool open; /* both sides have named the same streams */
    bool reached; /* the peer's subscribers count */
    bool connected; /* the peer was PEER_REACHED at the last check */
    bool owes, asks, has_gap; /* for the next packet: an ack is due; request one; report a gap */
    uint64_t heard_ns; /* time of the peer's last packet, or of the last connect */
    uint64_t waiting_ns; /* since when the peer owes a reply without progress; 0: it owes none */
    uint64_t busy_ns; /* when the peer last was PEER_BUSY; 0: never */
    uint64_t asked_ns, rewound_ns;
    struct buffer out; /* from `acked` on */
    uint64_t acked, sent; /* offsets in the outgoing stream */
    uint64_t messages_end; /* the offset behind the last message or notice of a gap */
    bool has_dropped; /* earlier streams ended with messages that the peer had not confirmed */
    size_t out_max; /* beyond this size the streams are abandoned */
    struct buffer in; /* up to `received` */
    uint64_t received, taken; /* offsets in the incoming stream; `taken` is acknowledged */
    uint64_t scanned; /* up to this offset, the records that overtake have been applied */
    bool behind; /* complete records wait in `in` */
    uint64_t marked, confirmed; /* pubsub_changes() written to the stream, and acknowledged */
    uint64_t peer_mark; /* the same for the peer's changes; 0: not all its interests are here */
    uint64_t wants; /* the number of the last message that the peer wanted */
    bool drops; /* that message was dropped */
    struct sequence marks; /* the peer's pubsub_mark() */
    uint64_t stalled_ns; /* since when the first record of `in` waits; 0: it does not */
    struct pubsub_position awaited; /* by that record */
    bool awaits_original; /* that record is a copy */
    bool gives_up; /* waiting is of no use */
    struct pubsub_position rpc; /* that the peer's next originals are for */
    struct abandoned abandoned; /* by the peer; it outlasts the streams */
};

/* The number of a topic's subscribers on another node. */
struct interest {
    struct link *link;
    uint32_t count;
    bool has_gap; /* these subscribers are being told that a message was dropped */
};

/* A topic exists while it has subscriptions or interests. */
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
    uint64_t setting_version; /* time in ms << 16 | node; 0: never set */
    uint64_t began_ns, surveyed_ns, flushed_ns;
    uint64_t work; /* of deliveries in this turn */
    bool refused; /* a publisher waits for pubsub_is_ready() */
    uint64_t sent; /* counts messages, including copies */
    /* modules/pubsub/core/order.c's */
    struct link *own; /* to this node itself; NULL until the first ordered record */
    ARRAY(struct sequence) ranges; /* by range - 1 */
    struct pubsub_position mark;
    bool is_unmarked; /* a message was put into a link since `mark` */
    bool is_in_turn, is_giving_up;
    bool has_moved; /* an ordered record was taken, so a stall may be over */
    struct pubsub_stats stats;
};

static inline struct bytes topic_name(const struct topic *topic)
{
    return bytes_of(topic->name, topic->size);
}

static inline bool is_before(struct pubsub_position a, struct pubsub_position b)
{
    return a.epoch != b.epoch ? a.epoch < b.epoch : a.count < b.count;
}

/* Returns whether messages that had to follow the link's next one were delivered without it. */
static inline bool order_is_late(const struct link *link)
{
    return is_before(link->marks.passed, link->marks.given_up);
}

/* ---- modules/pubsub/core/topics.c ---- */

/* NULL: there is none. */
struct topic *topic_find(const struct pubsub *pubsub, enum topic_kind kind, struct bytes name);
/* Returns the number of subscriptions on this node and on reachable ones. */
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
/* Calls on_gap() for the topic's subscribers on this node. */
void topic_report_gap(struct pubsub *pubsub, const struct topic *topic);
/* The same for all topics. */
void topics_report_gap(struct pubsub *pubsub);
/* Delivers a message that has come through a link. If it `is_late`, its subscribers are told of a gap instead. */
void topics_deliver(struct pubsub *pubsub, const struct pubsub_message *message, bool is_late);
/* Gives a message, a struct pubsub_message, to the subscribers of the topic on this node. */
void topic_deliver(struct pubsub *pubsub, struct topic *topic, void *message);

/* ---- modules/pubsub/core/records.c ---- */

/* Each appends a record to the stream of an open link. Without memory link->out has `failed`. */
void record_put_message(
    struct link *link, enum topic_kind kind, struct bytes channel, struct bytes payload);
void record_put_ordered(struct link *link, const struct ordered_record *record);
void record_put_interest(struct link *link, const struct topic *topic, size_t count);
void record_put_setting(struct link *link, const struct pubsub *pubsub);
void record_put_mark(struct link *link, uint64_t changes);
/* `topic` NULL: any topic may have lost a message. */
void record_put_gap(struct link *link, const struct topic *topic);
enum { RECORD_ORDERED = 6 }; /* the first byte of such a record */
/* False: the record is of another type, or malformed. */
bool record_get_ordered(struct bytes record, struct ordered_record *record_out);
/* Changes the role of an ordered record to ORDER_AFTER, in place. */
void record_turn_into_wait(uint8_t *record);
/* Returns whether the record is about subscriptions or the setting. It is applied when it arrives, even if earlier
 * records wait. */
bool record_overtakes(struct bytes record);
/* Applies a record from another node. False: it is malformed, or there is no memory. */
bool record_take(struct pubsub *pubsub, struct link *link, struct bytes record);

/* ---- modules/pubsub/core/link.c ---- */

/* Returns whether this node has just started. It then waits for all members, also for those that it has not reached. */
bool link_is_node_new(const struct pubsub *pubsub);
/* Returns whether this node waits for the peer: it is reachable, and has not timed out. */
bool link_is_awaited(const struct pubsub *pubsub, const struct link *link);
/* Like link_is_awaited(), for publishers, which also wait as long as the peer is busy. */
bool link_holds_publishers(const struct pubsub *pubsub, const struct link *link);
/* Call after appending to the link's stream. */
void link_wrote(struct pubsub *pubsub, struct link *link);
/* Returns the link to that node, or a new one. NULL: no memory. */
struct link *link_get(struct pubsub *pubsub, uint16_t number);
/* Takes complete records, until one has to wait or the turn's time is over. */
void link_take_records(struct pubsub *pubsub, struct link *link);
void links_free(struct pubsub *pubsub);

/* ---- modules/pubsub/core/order.c ---- */

/* Returns whether the link's first record has to wait, and notes for what. */
bool order_stalls(struct pubsub *pubsub, struct link *link, const struct ordered_record *record);
void order_receive(struct pubsub *pubsub, struct link *link, const struct ordered_record *record);
/* Takes the records that have waited, and gives up the waits that are overdue. */
void order_turn(struct pubsub *pubsub);
void order_peer_restarted(struct pubsub *pubsub, uint16_t number);
/* Writes the RPCs that this node has abandoned to a new stream. */
void order_put_abandoned(const struct pubsub *pubsub, struct link *link);
/* All interests of the peer have arrived. It was sent no originals so far, so it is told to use the copies. */
void order_peer_known(struct pubsub *pubsub, struct link *link);
/* This node has published a copy, which order_peer_known() must make up for. */
void order_note_copy(struct pubsub *pubsub, struct pubsub_position position);
/* Writes a record without a message to all links. `skips_receivers`: not to those that got the last message. */
void order_tell(struct pubsub *pubsub, enum order_role role, struct pubsub_position position,
    bool skips_receivers);
/* Makes pubsub.own. False: no memory. */
bool order_open(struct pubsub *pubsub);
/* Receives what was written to pubsub.own. */
void order_loop_back(struct pubsub *pubsub);

#endif
