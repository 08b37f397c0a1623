#include "cluster/node/offer.h"

#include "base/codec.h"
#include "base/units.h"

enum offer_note { OFFER_REQUEST = 1, OFFER_WAIT, OFFER_SEND, OFFER_DROP };

enum {
    /* Up to this many times `offer_bytes` go without an offer while memory is plenty. A pipeline's batch fits. */
    PLENTY_FACTOR = 8,
    REPEATS = 4, /* within a deadline */
};

static size_t little(const struct node *node)
{
    return node->config.offer_bytes != 0 ? node->config.offer_bytes : CLIENT_LITTLE;
}

static bool needs_offer(const struct node *node, uint32_t flags, size_t size)
{
    flags &= REQUEST_OFFERS;
    return flags != 0 && size > little(node) * (flags == REQUEST_OFFERS_LARGE ? PLENTY_FACTOR : 1);
}

/* ---- at the origin ---- */

static void send_note(struct node *node, uint16_t to, uint16_t range, uint64_t id, uint16_t attempt,
    enum offer_note note, uint64_t size)
{
    struct buffer out = BUFFER_ON_STACK(32);
    codec_put_u64(&out, id);
    codec_put_u64(&out, REQUEST_NOTE);
    codec_put_u8(&out, note);
    codec_put_u16(&out, attempt);
    codec_put_u64(&out, size);
    wire_send(&node->host, to, NET_DATA, WIRE_REQUEST, range, buffer_view(&out));
}

static void answer_offer(struct node *node, const struct node_request *request)
{
    send_note(node, request->sent_to, request->range, request->id, request->attempt,
        pool_is_queued(node->config.pool, &request->reply_entry) ? OFFER_WAIT : OFFER_SEND, 0);
}

uint32_t offer_flags(const struct node *node, const struct node_request *request)
{
    if (!request->is_for_client || node->config.pool == NULL || node_level(node) < LEVEL_OFFERS)
        return 0;
    uint64_t unannounced = node->requests.all.count * little(node) * PLENTY_FACTOR;
    return unannounced <= pool_room(node->config.pool) ? REQUEST_OFFERS_LARGE
                                                       : REQUEST_OFFERS_MEDIUM;
}

bool offer_request(struct node *node, struct node_request *request, uint32_t flags, uint16_t leader)
{
    size_t size = buffer_view(&request->body).size;
    bool was_asked_for = request->is_offered && request->sent_to == leader;
    /* a request that may be parked has messages of its own, which must not overtake it */
    request->is_offered =
        needs_offer(node, flags, size) && !was_asked_for && request->stays == NULL;
    if (request->is_offered)
        send_note(node, leader, request->range, request->id, request->attempt, OFFER_REQUEST, size);
    return request->is_offered;
}

/* False: the reply has to wait. */
static bool reserve_reply(struct node *node, struct node_request *request, uint64_t size)
{
    struct client_pool *pool = node->config.pool;
    size_t own = request->body.capacity;
    /* The reply replaces the request, for which the first in the queue may be waiting. */
    enum pool_answer answer =
        size <= own ? POOL_READY : pool_ask(pool, &request->reply_entry, size, own);
    /* The owner refuses the reply to a read that does not fit. It must take that to a write. */
    bool may_overdraw = request->read_only || pool_used(pool) <= pool->shares.total + own;
    if (answer == POOL_WAIT || (answer == POOL_STUCK && !may_overdraw)) return false;
    request->has_reply_memory = answer == POOL_READY;
    pool_reserve(pool, &request->reply_entry, size, UINT64_MAX);
    return true;
}

void offer_on_reply(struct node *node, struct node_request *request, uint16_t from,
    const struct message *message, uint64_t size)
{
    if (request == NULL || node->config.pool == NULL) {
        const uint8_t *head = message->body.at;
        send_note(node, from, (uint16_t)message->group, load_u64(head), load_u16(head + 14),
            OFFER_DROP, 0);
        return;
    }
    request_rouse(node, request);
    request->deadline_ns = request_deadline_ns(node);
    request->sent_ns = node->host.now_ns;
    if (!list_is_linked(&request->reply_entry.link)) (void)reserve_reply(node, request, size);
    answer_offer(node, request);
}

/* Returns whether a large write of this node's clients is on its way. */
static bool pull_replies(struct node *node)
{
    bool has_writes = false;
    LIST_EACH (&node->requests.all, struct node_request, link, request) {
        if (!pool_is_queued(node->config.pool, &request->reply_entry)) {
            has_writes |= !request->read_only && request->body.size > little(node);
        } else if (reserve_reply(node, request, request->reply_entry.size)) {
            answer_offer(node, request);
        }
    }
    return has_writes;
}

/* ---- at the leader ---- */

void offer_uncount(struct node *node, struct execution_item *item)
{
    struct client_pool *pool = node->config.pool;
    if (item->counted_in != NULL) *item->counted_in -= item->counted_bytes;
    item->counted_in = NULL;
    if (list_is_linked(&item->reply_entry.link)) pool_leave(pool, &item->reply_entry);
}

static void count_in(struct execution_item *item, uint64_t *sum, uint64_t size)
{
    item->counted_in = sum;
    item->counted_bytes = size;
    *sum += size;
}

void offer_count(struct node *node, struct execution_item *item)
{
    struct client_pool *pool = node->config.pool;
    offer_uncount(node, item);
    if (pool == NULL) return;
    if (item->reply.size > little(node)) {
        count_in(item, &pool->reply_bytes, item->reply.size);
    } else if (item->body.size > little(node)) {
        count_in(item, &pool->request_bytes, item->body.size);
    }
}

/* Offers are items in the list of replies. */
static struct execution_item *find(struct node *node, uint16_t origin, uint64_t id, bool of_request)
{
    LIST_EACH (&node->requests.replies, struct execution_item, link, item) {
        if (item->offer != OFFER_NONE && item->origin == origin && item->id == id &&
            (item->offer <= OFFER_REQUEST_AWAITED) == of_request)
            return item;
    }
    return NULL;
}

void offer_on_note(struct node *node, uint16_t from, const struct message *message)
{
    struct codec_reader in = {.rest = message->body};
    uint64_t id = codec_get_u64(&in);
    (void)codec_get_u64(&in); /* the rest of a request's head */
    uint8_t note = codec_get_u8(&in);
    uint16_t attempt = codec_get_u16(&in);
    uint64_t size = codec_get_u64(&in);
    if (in.failed || size > NODE_REQUEST_MAX) {
        wire_dropped(&node->host, NODE_DROP_MALFORMED);
        return;
    }
    struct execution_item *item = find(node, from, id, note == OFFER_REQUEST);
    if (note == OFFER_REQUEST) {
        if (item != NULL) item_free(node, item);
        item = item_new(node, from, (uint16_t)message->group, id, 0, bytes_of(NULL, 0));
        if (item == NULL) return;
        item->attempt = attempt;
        item->counted_bytes = size;
        item->offer = OFFER_REQUEST_WAITS;
        list_append(&node->requests.replies, &item->link);
    } else if (item != NULL && item->attempt == attempt) {
        item->deadline_ns = request_deadline_ns(node);
        if (note == OFFER_SEND) item->offer = OFFER_REPLY_WANTED;
        if (note == OFFER_DROP) item->offer = OFFER_REPLY_UNWANTED;
    }
}

void offer_on_request(struct node *node, struct execution_item *item)
{
    if (item->body.size <= little(node)) return;
    struct execution_item *offer = find(node, item->origin, item->id, true);
    if (offer != NULL) item_free(node, offer);
    offer_count(node, item);
}

static void send_reply(struct node *node, struct execution_item *item)
{
    if (item->counted_in != NULL && item->origin != 0)
        node->config.pool->sending_bytes += item->counted_bytes;
    offer_uncount(node, item); /* a client of this node counts it from now on */
    item_tell(node, item, REPLY_DONE, buffer_view(&item->reply));
    item_free(node, item);
}

void offer_reply(struct node *node, struct execution_item *item)
{
    if (item->findable) stay_forget(node, item); /* done() may withdraw it */
    if (!needs_offer(node, item->flags, item->reply.size)) {
        send_reply(node, item);
        return;
    }
    item->offer = OFFER_REPLY_WAITS;
    item->deadline_ns = request_deadline_ns(node);
    item->told_ns = 0;
}

/* Tells the origin that the item still waits, if it is time for that. */
static void repeat(
    struct node *node, struct execution_item *item, enum reply_how how, struct bytes body)
{
    if (item->told_ns != 0 &&
        node->host.now_ns - item->told_ns < node->config.deadline_ms * MILLISECOND / REPEATS)
        return;
    item->told_ns = node->host.now_ns;
    item_tell(node, item, how, body);
}

/* Requests do not wait for replies: those may wait for the memory that the request has at its origin. */
static bool ask_for_request(struct node *node, struct execution_item *item)
{
    struct client_pool *pool = node->config.pool;
    if (pool != NULL) {
        if (pool->request_bytes > 0 &&
            pool->request_bytes + item->counted_bytes > pool->shares.forwarded)
            return false;
        count_in(item, &pool->request_bytes, item->counted_bytes);
    }
    item->offer = OFFER_REQUEST_AWAITED;
    item->deadline_ns = request_deadline_ns(node);
    item_tell(node, item, REPLY_SEND, bytes_of(NULL, 0));
    return true;
}

/* An origin that has stopped answering sends the request again, or has given up. */
static bool is_abandoned(const struct node *node, const struct execution_item *item)
{
    const struct peer *peer = peer_find(node, item->origin);
    if (item->offer == OFFER_REPLY_UNWANTED || peer == NULL || !peer->up) return true;
    /* it had no chance to answer during a long command of either node */
    uint64_t asked_ns = item->offer == OFFER_REPLY_WAITS ? item->told_ns : node->host.now_ns;
    return item->offer != OFFER_REQUEST_WAITS && asked_ns >= item->deadline_ns &&
        node_long_command(node, item->origin) == NULL;
}

static void serve_offers(struct node *node)
{
    bool is_first = true; /* of the requests that wait */
    LIST_EACH (&node->requests.replies, struct execution_item, link, item) {
        uint64_t size = item->reply.size;
        if (item->offer == OFFER_NONE) continue;
        if (item->offer == OFFER_REPLY_WANTED) {
            send_reply(node, item);
        } else if (is_abandoned(node, item)) {
            item_free(node, item);
        } else if (item->offer == OFFER_REPLY_WAITS) {
            repeat(node, item, REPLY_OFFER, bytes_of(&size, sizeof size));
        } else if (item->offer == OFFER_REQUEST_AWAITED) {
            continue;
        } else if (!node_serves(node, item->range)) {
            item_answer(node, item, REPLY_NOT_LEADER);
        } else if (!is_first || !ask_for_request(node, item)) {
            is_first = false;
            repeat(node, item, REPLY_WORKING, bytes_of(NULL, 0));
        }
    }
}

void offers_turn(struct node *node)
{
    struct client_pool *pool = node->config.pool;
    serve_offers(node);
    if (pool == NULL) return;
    if (pool->sending_bytes > 0) {
        uint64_t queued = 0;
        PEER_EACH (node, peer)
            queued += peer->up ? wire_queued(&node->host, peer->number, NET_DATA) : 0;
        if (queued < pool->sending_bytes) pool->sending_bytes = queued;
    }
    bool awaits_writes = pool->queue.count > 0 &&
        (pull_replies(node) || node_write_wait(node, 0) != WRITE_WAIT_NONE);
    pool_turn(pool, node->host.now_ns, awaits_writes);
}
