#ifndef CLUSTER_NODE_RPC_OFFER_H
#define CLUSTER_NODE_RPC_OFFER_H

#include "cluster/node/rpc/request_internal.h"

/* Flow control for clients' RPCs. A large request or reply is first offered with its size. When the receiver has memory
 * for it, it is sent in pieces, as fast as the connection takes them: so no queue holds a second copy, and Raft and
 * small RPCs pass between the pieces. Until then it counts in the sender's client pool; but a reply that has changed
 * nothing is dropped, and made again when it is wanted. Needs LEVEL_OFFERS.
 *
 *   request   origin: OFFER_REQUEST    leader: REPLY_WORKING ... REPLY_SEND    origin: OFFER_PIECE ...
 *   reply     leader: REPLY_OFFER ...  origin: OFFER_WAIT ... OFFER_SEND       leader: REPLY_PIECE ...
 *
 * The origin's messages are requests with the flags REQUEST_NOTE, and the body u8 enum offer_note | u16 attempt |
 * u64 size or offset | the request's head, or a piece. The leader's have the body u32 size or offset |
 * u32 number of the reply | a piece. Every message renews the receiver's deadline.
 * A lost piece has the effect of a lost request or reply. */

/* ---- at the origin ---- */

/* Returns the REQUEST_OFFERS bits for a request. */
uint32_t offer_flags(const struct node *node, const struct node_request *request);
/* Offers a large request, whose message begins with `head`. False: send it as it is. */
bool offer_request(
    struct node *node, struct node_request *request, struct bytes head, uint16_t leader);
/* Handles a reply from REPLY_OFFER on. `request` is NULL if nobody waits for that attempt any more. True: the
 * request's `reply` is complete. */
bool offer_on_reply(
    struct node *node, struct node_request *request, uint16_t from, const struct message *message);
/* Ends the transfers of the request's attempt, and frees their memory. */
void offer_cancel(struct node *node, struct node_request *request);

/* ---- at the leader ---- */

/* Handles a request with the flags REQUEST_NOTE. */
void offer_on_note(struct node *node, uint16_t from, const struct message *message);
/* Counts the item's request or its reply in the pool, whichever is larger, until offer_uncount(). */
void offer_count(struct node *node, struct execution_item *item, size_t request_size);
void offer_uncount(struct execution_item *item);
/* Sends the reply of an item whose ticket is done, or offers it. */
void offer_reply(struct node *node, struct execution_item *item);
/* Ends the offers of an origin whose connection has closed. */
void offers_peer_down(struct node *node, uint16_t number);

/* Goes on with all offers of this node, in both roles. */
void offers_turn(struct node *node);

#endif
