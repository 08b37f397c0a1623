#include "cluster/node/rpc/offer.h"

#include "base/codec.h"
#include "base/units.h"
#include "cluster/node/keepalive.h"

enum offer_note { OFFER_REQUEST = 1, OFFER_PIECE, OFFER_WAIT, OFFER_SEND, OFFER_DROP };

enum {
    /* Up to this many times `offer_bytes` go without an offer while memory is plenty. A pipeline's batch fits. */
    PLENTY_FACTOR = 8,
    REPEATS = 4, /* of an offer, within a deadline */
    REPLY_IS_HELD = 1, /* in a reply's number: the leader cannot drop it while it waits */
    IDLE_MS = 300, /* for which a reservation without a piece may keep such a reply waiting */
    PIECE_MAX = 128 << 10,
    PIECES_LEAST = 3, /* so that the simulator's small bodies have several */
    QUEUED_MAX = 1 << 20, /* with so many bytes in the connection's queue, the next piece waits, */
    PIECE_MS_MAX = 100, /* but no longer than this */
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

/* Returns the next piece to send now; none if the connection is busy. The caller advances the offset. */
static struct bytes next_piece(
    struct node *node, uint16_t to, struct node_transfer *transfer, struct bytes all)
{
    size_t most = share_within(all.size / PIECES_LEAST + 1, 1, PIECE_MAX);
    struct bytes rest = bytes_skip(all, transfer->offset);
    if (wire_queued(&node->host, to, NET_DATA) >= QUEUED_MAX &&
        node->host.now_ns - transfer->sent_ns < PIECE_MS_MAX * MILLISECOND)
        return bytes_of(NULL, 0);
    transfer->sent_ns = node->host.now_ns;
    return bytes_of(rest.at, rest.size < most ? rest.size : most);
}

/* Appends a piece to a buffer that is to get `size` bytes. False: it is not the next one, or there is no memory. */
static bool take_piece(struct buffer *all, uint64_t size, uint64_t offset, struct bytes piece)
{
    return offset == all->size && offset + piece.size <= size &&
        buffer_reserve(all, size - offset) != NULL &&
        buffer_append(all, piece.at, piece.size) == OK;
}

/* ---- at the origin ---- */

static void send_note(struct node *node, const struct node_request *request, enum offer_note note,
    uint64_t number, struct bytes rest)
{
    struct buffer out = BUFFER_ON_STACK(32);
    codec_put_u64(&out, request->id);
    codec_put_u64(&out, REQUEST_NOTE);
    codec_put_u8(&out, (uint8_t)note);
    codec_put_u16(&out, request->attempt);
    codec_put_u64(&out, number);
    (void)wire_send_pieces(&node->host, request->sent_to, NET_DATA, WIRE_REQUEST, request->range,
        buffer_view(&out), rest);
}

static void answer_offer(struct node *node, const struct node_request *request)
{
    const struct client_pool *pool = node->config.pool;
    bool waits = pool_is_queued(pool, &request->reply_entry);
    send_note(node, request, waits ? OFFER_WAIT : OFFER_SEND, !pool->is_stuck, bytes_of(NULL, 0));
}

uint32_t offer_flags(const struct node *node, const struct node_request *request)
{
    if (!request->is_for_client || node->config.pool == NULL || node_level(node) < LEVEL_OFFERS)
        return 0;
    uint64_t unannounced = node->requests.all.count * little(node) * PLENTY_FACTOR;
    return unannounced <= pool_room(node->config.pool) ? REQUEST_OFFERS_LARGE
                                                       : REQUEST_OFFERS_MEDIUM;
}

bool offer_request(
    struct node *node, struct node_request *request, struct bytes head, uint16_t leader)
{
    size_t size = buffer_view(&request->body).size;
    /* a request that may be parked has messages of its own, which must not overtake it */
    request->is_offered = needs_offer(node, load_u32(head.at + 8), size) && request->stays == NULL;
    if (!request->is_offered) return false;
    request->sent_to = leader;
    request->transfer = (struct node_transfer){0};
    send_note(node, request, OFFER_REQUEST, size, head);
    return true;
}

static void send_body(struct node *node, struct node_request *request)
{
    struct bytes body = buffer_view(&request->body), piece;
    while ((piece = next_piece(node, request->sent_to, &request->transfer, body)).size > 0) {
        send_note(node, request, OFFER_PIECE, request->transfer.offset, piece);
        request->transfer.offset += piece.size;
        request_renew(node, request);
    }
    if (request->transfer.offset < body.size) return;
    request->is_offered = false;
    list_remove(&request->in_sending);
}

void offer_cancel(struct node *node, struct node_request *request)
{
    if (list_is_linked(&request->in_sending)) list_remove(&request->in_sending);
    if (request->reply_size == 0) return;
    request->reply_size = 0;
    pool_leave(node->config.pool, &request->reply_entry);
    buffer_deinit(&request->reply);
}

/* The reservation does not lapse. Each renewal counts as progress of the pool's queue. */
static void reserve(struct node *node, struct node_request *request)
{
    pool_reserve(node->config.pool, &request->reply_entry, request->reply_size,
        node->host.now_ns + UINT32_MAX * SECOND);
}

/* False: the reply has to wait. */
static bool reserve_reply(struct node *node, struct node_request *request)
{
    struct client_pool *pool = node->config.pool;
    size_t own = request->body.capacity, size = request->reply_size;
    /* The reply replaces the request, for which the first in the queue may be waiting. */
    enum pool_answer answer =
        size <= own ? POOL_READY : pool_ask(pool, &request->reply_entry, size, own);
    /* The client's connection refuses the reply to a read that does not fit. Reads go one at a time, or their
     * reservations would leave room for none of them. The reply to a write is never refused. */
    bool may_overdraw = request->read_only ? pool->reserved_bytes == 0
                                           : pool_used(pool) <= pool->shares.total + own;
    if (answer == POOL_WAIT || (answer == POOL_STUCK && !may_overdraw)) return false;
    request->has_reply_memory = answer == POOL_READY;
    reserve(node, request);
    return true;
}

static void take_reply_offer(
    struct node *node, struct node_request *request, uint32_t size, uint32_t number)
{
    struct client_pool *pool = node->config.pool;
    struct pool_entry *entry = &request->reply_entry;
    if (number != request->reply_number) buffer_deinit(&request->reply);
    request->reply_number = number;
    request->reply_size = size; /* a second evaluation may have another */
    if (pool_is_reserved(pool, entry) && size > entry->size + pool_room(pool))
        pool_leave(pool, entry);
    if (pool_is_reserved(pool, entry)) {
        reserve(node, request);
    } else {
        (void)reserve_reply(node, request);
    }
    answer_offer(node, request);
}

bool offer_on_reply(
    struct node *node, struct node_request *request, uint16_t from, const struct message *message)
{
    const uint8_t *head = message->body.at;
    struct codec_reader in = {.rest = bytes_skip(message->body, REQUEST_HEAD)};
    uint32_t number = codec_get_u32(&in), reply_number = codec_get_u32(&in);
    uint16_t how = load_u16(head + 8);
    if (in.failed || node->config.pool == NULL || (how == REPLY_OFFER && number == 0)) {
        wire_dropped(&node->host, NODE_DROP_MALFORMED);
        return false;
    }
    if (request == NULL) {
        const struct node_request gone = {.id = load_u64(head),
            .attempt = load_u16(head + 14),
            .range = (uint16_t)message->group,
            .sent_to = from};
        send_note(node, &gone, OFFER_DROP, 0, bytes_of(NULL, 0));
        return false;
    }
    request_rouse(node, request);
    request_renew(node, request);
    request->sent_ns = node->host.now_ns;
    if (how == REPLY_SEND) {
        if (request->is_offered) list_move_last(&node->requests.sending, &request->in_sending);
    } else if (how == REPLY_OFFER) {
        take_reply_offer(node, request, number, reply_number);
    } else if (request->reply_size != 0 && reply_number == request->reply_number &&
        take_piece(&request->reply, request->reply_size, number, in.rest)) {
        reserve(node, request);
        return how == REPLY_LAST_PIECE && request->reply.size == request->reply_size;
    }
    return false;
}

/* The leader may lack the memory to make a dropped reply again, because it holds one that waits here. */
static void end_idle_reservations(struct node *node)
{
    LIST_EACH (&node->requests.all, struct node_request, link, request) {
        if (pool_is_reserved(node->config.pool, &request->reply_entry) &&
            request->reply.size == 0 &&
            node->host.now_ns - request->sent_ns > IDLE_MS * MILLISECOND)
            pool_leave(node->config.pool, &request->reply_entry);
    }
}

/* Returns whether a large write of this node's clients is on its way. */
static bool pull_replies(struct node *node)
{
    bool has_writes = false, has_held = false;
    LIST_EACH (&node->requests.all, struct node_request, link, request) {
        if (!pool_is_queued(node->config.pool, &request->reply_entry)) {
            has_writes |= !request->read_only && request->body.size > little(node);
            continue;
        }
        bool is_held = request->reply_number % 2 == REPLY_IS_HELD;
        if (is_held) pool_hurry(node->config.pool, &request->reply_entry);
        if (reserve_reply(node, request)) {
            request->sent_ns = node->host.now_ns;
            answer_offer(node, request);
        } else {
            has_held |= is_held;
        }
    }
    if (has_held) end_idle_reservations(node);
    return has_writes;
}

/* ---- at the leader ---- */

void offer_uncount(struct execution_item *item)
{
    if (item->counted_in != NULL) *item->counted_in -= item->counted_bytes;
    item->counted_in = NULL;
}

static void count_in(struct execution_item *item, uint64_t *sum, uint64_t size)
{
    ASSERT(item->counted_in == NULL);
    item->counted_in = sum;
    item->counted_bytes = size;
    *sum += size;
}

void offer_count(struct node *node, struct execution_item *item, size_t request_size)
{
    struct client_pool *pool = node->config.pool;
    size_t size = item->reply.size > request_size ? item->reply.size : request_size;
    if (pool == NULL || size <= little(node)) return;
    /* An offered request waits for those before it. It would wait for ever for a stream of requests without offers. */
    bool is_offered = item->was_offered && size == request_size;
    count_in(item, is_offered ? &pool->offered_bytes : &pool->rpc_bytes, size);
}

/* Offers are items in the list of replies. */
static struct execution_item *find(
    struct node *node, uint16_t origin, uint64_t id, uint16_t attempt, bool of_request)
{
    LIST_EACH (&node->requests.replies, struct execution_item, link, item) {
        bool is_request =
            item->offer == OFFER_REQUEST_WAITS || item->offer == OFFER_REQUEST_AWAITED;
        bool is_reply = item->offer == OFFER_REPLY_WAITS || item->offer == OFFER_REPLY_WANTED;
        if ((of_request ? is_request : is_reply) && item->origin == origin && item->id == id &&
            item->attempt == attempt)
            return item;
    }
    return NULL;
}

static void take_offer(struct node *node, uint16_t from, struct message head, uint64_t size)
{
    struct execution_item *item =
        wire_check(&node->host, &head, REQUEST_HEAD) ? item_decode(node, from, &head) : NULL;
    if (item == NULL) return;
    item->flags &= ~(uint32_t)REQUEST_MAY_STAY;
    item->transfer.size = size;
    item->offer = OFFER_REQUEST_WAITS;
    item->was_offered = true;
    list_append(&node->requests.replies, &item->link);
}

/* The origin has no memory for the reply yet. `moves`: its queue is not stuck. */
static void on_wait(struct node *node, struct execution_item *item, bool moves)
{
    struct client_pool *pool = node->config.pool;
    if (item->is_repeatable && item->offer == OFFER_REPLY_WAITS) {
        offer_uncount(item);
        buffer_deinit(&item->reply);
    } else if (moves && pool != NULL) {
        pool->moved_ns = pool->now_ns;
    }
}

void offer_on_note(struct node *node, uint16_t from, const struct message *message)
{
    struct codec_reader in = {.rest = message->body};
    uint64_t id = codec_get_u64(&in);
    (void)codec_get_u64(&in); /* the rest of a request's head */
    uint8_t note = codec_get_u8(&in);
    uint16_t attempt = codec_get_u16(&in);
    uint64_t number = codec_get_u64(&in);
    if (in.failed || number > NODE_REQUEST_MAX || (note == OFFER_REQUEST && number == 0)) {
        wire_dropped(&node->host, NODE_DROP_MALFORMED);
        return;
    }
    struct execution_item *item = find(node, from, id, attempt, note <= OFFER_PIECE);
    if (note == OFFER_REQUEST) {
        if (item != NULL) item->offer = OFFER_DROPPED;
        take_offer(node, from, (struct message){.group = message->group, .body = in.rest}, number);
    } else if (item != NULL) {
        item->deadline_ns = request_deadline_ns(node);
        if (note == OFFER_PIECE && item->offer == OFFER_REQUEST_AWAITED)
            (void)take_piece(&item->long_body, item->transfer.size, number, in.rest);
        if (note == OFFER_WAIT) on_wait(node, item, number != 0);
        if (note == OFFER_SEND) item->offer = OFFER_REPLY_WANTED;
    } else if (note == OFFER_SEND || note == OFFER_WAIT || (note == OFFER_PIECE && number == 0)) {
        /* the origin was silent for so long that its offer has ended: it sends the request again */
        const struct execution_item gone = {
            .id = id, .origin = from, .range = (uint16_t)message->group, .attempt = attempt};
        item_tell(node, &gone, REPLY_UNKNOWN, bytes_of(NULL, 0));
    }
    if (note != OFFER_DROP) return;
    if (item == NULL) item = find(node, from, id, attempt, true);
    if (item != NULL) item->offer = OFFER_DROPPED;
}

/* True: the last piece is sent. */
static bool send_reply(struct node *node, struct execution_item *item)
{
    struct bytes reply = buffer_view(&item->reply), piece;
    while ((piece = next_piece(node, item->origin, &item->transfer, reply)).size > 0) {
        bool is_last = item->transfer.offset + piece.size == reply.size;
        item_tell(node, item, is_last ? REPLY_LAST_PIECE : REPLY_PIECE, piece);
        item->transfer.offset += piece.size;
        item->deadline_ns = request_deadline_ns(node);
    }
    return item->transfer.offset == reply.size;
}

void offer_reply(struct node *node, struct execution_item *item)
{
    if (!needs_offer(node, item->flags, item->reply.size)) {
        offer_uncount(item); /* a client of this node counts it from now on */
        item_answer(node, item, REPLY_DONE);
        return;
    }
    if (item->findable) stay_forget(node, item);
    /* a read keeps its attempt when it is sent again */
    struct execution_item *older = find(node, item->origin, item->id, item->attempt, false);
    if (older != NULL) older->offer = OFFER_DROPPED;
    item->reply_number =
        2 * ++node->requests.offered_replies + (item->is_repeatable ? 0 : REPLY_IS_HELD);
    item->offer = OFFER_REPLY_WAITS;
    item->transfer.size = item->reply.size;
    item->deadline_ns = request_deadline_ns(node);
}

/* Tells the origin that the item still waits, if it is time for that. */
static void repeat(struct node *node, struct execution_item *item, enum reply_how how)
{
    uint64_t *sent_ns = &item->transfer.sent_ns;
    if (*sent_ns != 0 &&
        node->host.now_ns - *sent_ns < node->config.deadline_ms * MILLISECOND / REPEATS)
        return;
    *sent_ns = node->host.now_ns;
    item_tell(node, item, how, bytes_of(NULL, 0));
}

/* A request waits only briefly for replies: those may wait for the memory that it has at its origin. */
static bool ask_for_request(struct node *node, struct execution_item *item)
{
    struct client_pool *pool = node->config.pool;
    if (pool != NULL) {
        if (pool->offered_bytes > 0 &&
            pool->offered_bytes + item->transfer.size > pool->shares.forwarded)
            return false;
        if (item->paced_ns == 0) item->paced_ns = node->host.now_ns;
        if (pool->rpc_bytes > 0 && item->transfer.size > pool_room(pool) &&
            node->host.now_ns - item->paced_ns < SECOND)
            return false;
        item->paced_ns = 0;
        count_in(item, &pool->offered_bytes, item->transfer.size);
    }
    item->offer = OFFER_REQUEST_AWAITED;
    item->deadline_ns = request_deadline_ns(node);
    item_tell(node, item, REPLY_SEND, bytes_of(NULL, 0));
    return true;
}

void offers_peer_down(struct node *node, uint16_t number)
{
    LIST_EACH (&node->requests.replies, struct execution_item, link, item) {
        if (item->origin == number && item->offer != OFFER_NONE) item->offer = OFFER_DROPPED;
    }
}

/* An origin whose connection has closed sends the request again, or has given up. An origin that has just started may
 * send a request before this node has connected to it, and that origin would not repeat the request. */
static bool is_abandoned(const struct node *node, struct execution_item *item)
{
    const struct peer *peer = peer_find(node, item->origin);
    if (item->offer == OFFER_DROPPED || peer == NULL) return true;
    if (peer->up && (item->offer == OFFER_REQUEST_WAITS || node_is_delayed(node)))
        item->deadline_ns = request_deadline_ns(node);
    return node->host.now_ns >= item->deadline_ns;
}

/* A request has come whole, or its dropped reply is wanted now. */
static void evaluate_soon(struct node *node, struct execution_item *item)
{
    if (item->offer == OFFER_REQUEST_AWAITED) {
        item->body = buffer_view(&item->long_body);
    } else if (node->config.pool != NULL) {
        /* its origin has reserved memory for it */
        (void)pool_ask(node->config.pool, &item->reply_entry, item->transfer.size, 0);
        pool_hurry(node->config.pool, &item->reply_entry);
    }
    item->offer = OFFER_NONE;
    item->transfer.sent_ns = item->ticket = 0;
    list_remove(&item->link);
    item_enqueue(node, item);
    if (node->config.wake != NULL) node->config.wake(node->config.ctx);
}

static void serve_offers(struct node *node)
{
    bool is_first = true; /* of the requests that wait */
    LIST_EACH (&node->requests.replies, struct execution_item, link, item) {
        if (item->offer == OFFER_NONE) continue;
        if (is_abandoned(node, item)) {
            item_free(node, item);
        } else if (item->offer == OFFER_REPLY_WAITS) {
            repeat(node, item, REPLY_OFFER);
        } else if (item->offer == OFFER_REPLY_WANTED && item->reply.size == 0) {
            evaluate_soon(node, item);
        } else if (item->offer == OFFER_REPLY_WANTED) {
            if (send_reply(node, item)) item_free(node, item);
        } else if (item->offer == OFFER_REQUEST_AWAITED) {
            if (item->long_body.size == item->transfer.size) evaluate_soon(node, item);
        } else if (!node_serves(node, item->range)) {
            item_answer(node, item, REPLY_DECLINED);
        } else if (!is_first || !ask_for_request(node, item)) {
            is_first = false;
            repeat(node, item, REPLY_WORKING);
        }
    }
}

void offers_turn(struct node *node)
{
    struct client_pool *pool = node->config.pool;
    serve_offers(node);
    if (pool == NULL) return;
    LIST_EACH (&node->requests.sending, struct node_request, in_sending, request)
        send_body(node, request);
    bool awaits_writes = pool->queue.count > 0 &&
        (pull_replies(node) || pool->reserved_bytes > 0 ||
            node_write_wait(node, 0) != WRITE_WAIT_NONE);
    pool_turn(pool, node->host.now_ns, awaits_writes);
}
