#ifndef MODULES_PUBSUB_MESSAGES_H
#define MODULES_PUBSUB_MESSAGES_H

#include "base/ring.h"
#include "exec/call/call.h"
#include "exec/call/module.h"
#include "modules/pubsub/core/pubsub.h"

/* Clients and transactions as subscribers and publishers of modules/pubsub/core. */

/* The node that has forwarded a command. It gets copies of the messages with the reply. */
struct parcel_origin {
    uint16_t node; /* 0: there is none */
    uint64_t rpc;
    struct pubsub_position mark; /* of that node, when it sent the command; count 0: none */
};

/* A transaction's pending publishes, kept until its ticket is done. */
struct parcel {
    struct buffer records; /* empty: it is gone */
    ticket_t ticket;
    uint64_t after; /* the number of its client's parcel before it; 0: none */
    /* Only for a commit in a gathered bucket: */
    struct pubsub_position position; /* of the first byte of `records`; range 0: there is none */
    uint64_t after_in_range; /* the number of the range's parcel before it */
    struct parcel_origin origin;
};

/* A range for which this node has staged messages in its present term. */
struct led_range {
    uint16_t range;
    uint64_t term, last_parcel;
};

/* Of one node: messages_of(). */
struct messages {
    struct pubsub *pubsub;
    struct pubsub *sentinel; /* for the Sentinel port; it has no peers */
    uint32_t classes; /* notify-keyspace-events */
    struct list withheld; /* listeners whose changes other nodes have yet to confirm */
    struct list leavers; /* whose clients are gone, but not yet all their subscriptions */
    struct buffer encoded[2]; /* the message that is being delivered, in RESP 2 and 3 */
    struct subscriber monitor; /* stands for all monitors of this node */
    /* Set by messages_monitor(). NULL while this node publishes a line, which its own monitors have already. */
    void (*show)(void *ctx, struct bytes line);
    /* modules/pubsub/outbox.c's */
    bool follows; /* what is staged ends with the open transaction, of this client and range: */
    struct op_client *publisher; /* NULL: no client of this node */
    uint16_t range;
    uint16_t gathered_range; /* in whose commit order it is published; 0: none */
    struct parcel_origin origin;
    uint64_t staged; /* bytes of all parcels with a position */
    ARRAY(struct led_range) led;
    RING(struct parcel) parcels;
    uint64_t parcels_gone; /* from the front of the ring */
    size_t parcel_bytes;
    struct buffer channel; /* of an event */
};

/* ---- the node (modules/pubsub/messages.c) ---- */

/* Returns the node's state, which receives from other nodes from the first call on. NULL: no memory. */
struct messages *op_messages(struct op_host *host);
/* The same for a command. NULL: an error is answered. */
struct messages *call_messages(struct call *call);
extern struct module pubsub_module;
/* Returns the node's state; NULL: op_messages() was not called yet. */
static inline struct messages *messages_of(const struct op_host *host)
{
    return MODULE_STATE(host, pubsub_module, struct messages *);
}
struct pubsub_stats messages_stats(const struct op_host *host);
/* False: a command that may publish has to wait. */
bool messages_may_publish(const struct call *call);

/* ---- subscribers: clients that take pushes ---- */

size_t client_subscriptions(const struct op_client *client, enum topic_kind kind);
/* As subscriber_oldest(). */
bool client_oldest_subscription(
    const struct op_client *client, enum topic_kind kind, struct bytes *name_out);
/* False: no memory, or the client has more than its share. */
bool client_subscribe(struct op_client *client, enum topic_kind kind, struct bytes name);
void client_unsubscribe(struct op_client *client, enum topic_kind kind, struct bytes name);
void client_unsubscribe_all(struct op_client *client);
/* After each of these its output is `withheld` until the other nodes know of it. True: that is so since an earlier
 * turn, and further changes would only prolong it. */
bool client_awaits_confirmation(const struct op_client *client);

/* Withholds the client's output likewise, until the other nodes know of all that this node has subscribed to. */
void client_withhold(struct op_client *client);

/* Sends a message to this client alone, once for each of its subscriptions that matches. A pattern that begins with
 * `*` counts only with `to_catch_all`. */
void client_send_event(
    struct op_client *client, const char *channel, const char *payload, bool to_catch_all);

/* ---- MONITOR ---- */

/* Has show() called with op_host.ctx for each line of other nodes; NULL ends that. Does nothing below LEVEL_ANY_NODE or
 * without memory, so call it again in each turn. */
void messages_monitor(struct op_host *host, void (*show)(void *ctx, struct bytes line));
/* Another node has a monitor. */
bool messages_are_monitored(const struct op_host *host);
/* Sends a line to the monitors of other nodes. */
void messages_tell_monitors(struct op_host *host, struct bytes line);

/* ---- notify-keyspace-events (modules/pubsub/classes.c) ---- */

enum { CLASSES_TEXT_SIZE = 24 };
/* Letters to enum notify_class, and back. False: one is of no class. */
bool classes_parse(struct bytes text, uint32_t *classes_out);
void classes_text(uint32_t classes, char text_out[CLASSES_TEXT_SIZE]);
#define CLASSES_REFUSAL "Invalid event class character. Use 'Ag$lshzxeKEtmdn'."
/* Sets them on this node, until it learns that a client has set them anywhere. */
void messages_take_classes(struct op_host *host, uint32_t classes);
/* Sets them for all nodes; the client's output is withheld as for a subscription. */
void client_set_classes(struct op_client *client, uint32_t classes);

/* ---- publishers (modules/pubsub/outbox.c) ---- */

/* Publishes at once, or with the command around the call; answers how many subscriptions that reaches. */
void call_publish(
    struct call *call, enum topic_kind kind, struct bytes channel, struct bytes payload);
/* As call_notify(), in the open transaction of no call. */
void outbox_notify(
    struct op_host *host, uint32_t class, const char *event, uint16_t bucket, struct bytes key);
/* Call these before a key is written with a value that has `flags`, or deleted. They stage "new", and the events of an
 * expiry that the background removal would no longer find. */
void outbox_note_put(struct call *call, struct bytes key, uint8_t flags);
void outbox_note_delete(struct call *call, struct bytes key);
/* A hash needs this in addition, before its pages are written. True: "hexpired" was staged for the old value. */
bool outbox_note_hash(struct call *call, struct bytes key);
/* A collection was removed because it is empty. */
void outbox_note_emptied(struct call *call, struct bytes key);
/* Has flush_log() called when the call's transaction commits. */
void outbox_note_flush(struct call *call, uint16_t bucket);
/* For call_run(): the call has staged something. Its answer begins at `before`. */
void outbox_ran(struct call *call, size_t before);
/* Publishes what comes with an answer from another node, and returns the answer itself. */
struct bytes outbox_take(struct op_client *client, struct bytes written);
/* Call this when a ticket has completed or failed. */
void outbox_tickets(struct op_host *host);
/* Tells the other nodes which of this node's terms have ended. */
void outbox_end_terms(struct op_host *host);
/* Returns whether a command of the call would go to another leader while earlier messages of its client wait here. */
bool outbox_would_overtake(const struct call *call);
/* Writes the FORWARD_AFTER in front of an RPC that may publish. */
void outbox_put_mark(struct buffer *body, struct op_host *host);
/* The outcome of a client's RPC stays unknown. */
void outbox_abandon(struct op_host *host, uint64_t rpc);

#endif
