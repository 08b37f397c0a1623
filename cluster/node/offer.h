#ifndef CLUSTER_NODE_OFFER_H
#define CLUSTER_NODE_OFFER_H

#include "cluster/node/request_internal.h"

/* Flow control for clients' RPCs. A large request or reply is first offered with its size, and is sent when the
 * receiver has memory for it. Until then it counts in the sender's client pool, so a follower whose clients read slowly
 * holds up other large replies at the leader, but no small ones. Needs LEVEL_OFFERS.
 *
 *   request   origin: OFFER_REQUEST    leader: REPLY_WORKING ... REPLY_SEND      origin: the request
 *   reply     leader: REPLY_OFFER ...  origin: OFFER_WAIT ... OFFER_SEND         leader: the reply
 *
 * The origin's messages are requests with the flags REQUEST_NOTE, and the body u8 enum offer_note | u16 attempt |
 * u64 size. REPLY_OFFER has the u64 size. Both sides repeat themselves while they wait, which renews the deadlines. */

/* ---- at the origin ---- */

/* Returns the REQUEST_OFFERS bits for a request. */
uint32_t offer_flags(const struct node *node, const struct node_request *request);
/* Offers a large request in place of sending it, unless this leader has asked for it. False: send it now. */
bool offer_request(
    struct node *node, struct node_request *request, uint32_t flags, uint16_t leader);
/* Handles REPLY_OFFER. `request` is NULL if nobody waits for that reply any more. */
void offer_on_reply(struct node *node, struct node_request *request, uint16_t from,
    const struct message *message, uint64_t size);

/* ---- at the leader ---- */

/* Handles a request with the flags REQUEST_NOTE. */
void offer_on_note(struct node *node, uint16_t from, const struct message *message);
/* Counts the item's body, or after its evaluation its reply, in the pool. */
void offer_count(struct node *node, struct execution_item *item);
/* Takes the item out of the pool. Call it before it is freed. */
void offer_uncount(struct node *node, struct execution_item *item);
/* Replaces the offer of a request by the request itself. */
void offer_on_request(struct node *node, struct execution_item *item);
/* Sends the reply of an item whose ticket is done, or offers it. */
void offer_reply(struct node *node, struct execution_item *item);

/* Goes on with all offers of this node, in both roles. */
void offers_turn(struct node *node);

#endif
