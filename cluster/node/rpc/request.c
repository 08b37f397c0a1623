#include <stdlib.h>

#include "base/codec.h"
#include "base/units.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/read/prefetch.h"
#include "cluster/node/rpc/offer.h"
#include "cluster/node/rpc/request_internal.h"

/* Requests for any range from any node. Where it started, a request looks for the leader: it waits while there is
 * none, goes to the leader's node, and comes back here when that node says it does not lead. It is sent again
 * if it certainly was not evaluated, only reads, or has a receipt. Where it is evaluated, requests of one node are
 * taken in the order they came, and a reply leaves when its ticket is done.
 *
 * One with a receipt begins a new attempt whenever nobody knows what became of the last, which may still be on its
 * way. So only the newest attempt's reply counts, and every attempt but the first leaves a receipt even if it changes
 * nothing: else an earlier one could pop what the client was told is not there.
 *
 *   REQUEST  u64 id | u8 flags | u24 generation of the numbers of buckets in the body |
 *            u32 lower half of the sender's term, if it vouches for the leader |
 *            with REQUEST_RECEIPT: u32 the sender's start, u16 number of the receipt, u16 attempt |
 *            with REQUEST_LAYOUTS: u32 layout clock by which the range was chosen, u32 0 | body
 *   REPLY    u64 id | u16 how | u16 enum limit | u16 leader, if known | u16 attempt | reply |
 *            with REPLY_HAS_STATS in the limit: statistics | u32 their size
 */

enum {
    HEAD = REQUEST_HEAD,
    RECEIPT_HEAD = HEAD + 8,
    LAYOUTS_SIZE = 8,
    REPLY_HAS_STATS = 0x8000,
    MOVED_SIZE = 5, /* of the reply NOTE_MOVED */
    PASSED_MS = 200,
    OVER_AGAIN_MS = 500, /* a request that is over, and has not been answered, is sent again */
    GENERATION_SHIFT = 8, /* above the flags */
};

/* ---- where a request started ---- */

static void finish(
    struct node *node, struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    ASSERT(request->state != 0 && list_is_linked(&request->link));
    if (request->stays != NULL && outcome != NODE_REPLIED) request_withdraw(node, request);
    struct buffer body = request->body;
    request->body = (struct buffer){0};
    request_release(node, request);
    request->sent = buffer_view(&body);
    request->done(request, outcome, reply);
    buffer_deinit(&body);
}

/* Takes an item that has just come. False: it is freed. */
static bool take_item(struct node *node, struct execution_item *item)
{
    if ((item->flags & REQUEST_MAY_STAY) != 0 && !stay_admit(node, item)) {
        item_free(node, item);
        return false;
    }
    item_enqueue(node, item);
    /* it may be the next command of a client that was just answered */
    if (item->findable) node->requests.woken = true;
    return true;
}

static struct execution_item *execution_new(struct node *node, uint16_t origin, uint16_t range,
    uint64_t id, uint32_t flags, struct bytes body)
{
    bool is_long = body.size > CLIENT_LITTLE;
    struct execution_item *item = malloc(sizeof *item + (is_long ? 0 : body.size));
    if (item == NULL) return NULL;
    ASSERT(origin !=
        node->config.number); /* own ones are of 0: the reply does not go over the network */
    *item = (struct execution_item){.id = id, .origin = origin, .range = range, .flags = flags};
    item->deadline_ns = request_deadline_ns(node);
    if (!is_long) {
        progress_copy(item->short_body, body.at, body.size);
        item->body = bytes_of(item->short_body, body.size);
    } else if (buffer_append(&item->long_body, body.at, body.size) == OK) {
        item->body = buffer_view(&item->long_body);
    } else {
        free(item);
        return NULL;
    }
    return item;
}

static uint32_t flags_of(const struct node_request *request)
{
    return (request->read_only ? REQUEST_READ_ONLY : 0) | (request->admin ? REQUEST_ADMIN : 0) |
        (request->receipt != 0 ? REQUEST_RECEIPT : 0) |
        (request->stays != NULL ? REQUEST_MAY_STAY : 0) | (request->over ? REQUEST_OVER : 0);
}

/* Who asks the leader it follows tells it so, which spares a read the question whether it still leads. */
static uint32_t vouch(
    const struct group *group, const struct node_request *request, uint16_t leader)
{
    return group != NULL && request->read_only ? copy_vouched_term(group, leader) : 0;
}

/* Only the lower part goes over the network: those that are alive together are never far apart. */
static uint32_t generation_near(uint32_t present, uint32_t part)
{
    int32_t ahead = (int32_t)((part - present) << GENERATION_SHIFT) >> GENERATION_SHIFT;
    return present + (uint32_t)ahead;
}

/* Who only learns the range may have nothing yet of what is written without a leader. */
static bool answers_as_copy(const struct node *node, const struct node_request *request)
{
    struct node_voters voters;
    return request->copy && node_has(node, request->range) &&
        node_voters(node, request->range, &voters);
}

static uint64_t age_ns(const struct node *node, const struct node_request *request)
{
    return node->host.now_ns -
        (request->deadline_ns - (uint64_t)node->config.deadline_ms * 1000000);
}

/* A node that has just started learns from the member table whether the cluster has receipts. A write waits for the
 * table for a tenth of its deadline, and then goes without a receipt. */
static bool awaits_level(const struct node *node, const struct node_request *request)
{
    return !node_knows_level(node) &&
        age_ns(node, request) <= (uint64_t)node->config.deadline_ms * 1000000 / 10;
}

/* sends the request to whoever leads, or leaves it waiting */
static void route(struct node *node, struct node_request *request)
{
    ASSERT(request->state == REQUEST_WAITING);
    if (request->moved) return;
    if (request->once && request->receipt == 0) {
        if (awaits_level(node, request)) return;
        request->receipt = receipt_take(node, request->range, false);
    }
    struct group *group = group_of(&node->host, request->range);
    struct bytes body = buffer_view(&request->body);
    bool copy = answers_as_copy(node, request);
    if (copy || (group != NULL && group->raft.role == RAFT_LEADER)) {
        if (!copy && !node_serves(node, request->range)) return;
        struct execution_item *item =
            execution_new(node, 0, request->range, request->id, flags_of(request), body);
        if (item == NULL) return;
        item->deadline_ns = request->deadline_ns;
        item->generation = request->generation;
        item->layouts = request->layouts;
        item->copy = copy;
        item->receipt = (struct node_receipt){.id = request->id,
            .start = (uint32_t)node_starts(node),
            .origin = node->config.number,
            .number = request->receipt};
        item->attempt = request->attempt;
        request->is_offered = false;
        if (take_item(node, item)) request->state = REQUEST_HERE;
        return;
    }
    uint16_t leader = routing_leader(node, request->range);
    if (leader == 0 || leader == node->config.number) return;
    uint8_t head[RECEIPT_HEAD + LAYOUTS_SIZE];
    bool has_layouts = request->layouts != 0 && node_level(node) >= LEVEL_REGROUP;
    uint32_t flags =
        flags_of(request) | offer_flags(node, request) | (has_layouts ? REQUEST_LAYOUTS : 0);
    size_t size = request->receipt != 0 ? RECEIPT_HEAD : HEAD;
    store_u64(head, request->id);
    store_u32(head + 8, flags | request->generation << GENERATION_SHIFT);
    store_u32(head + 12, vouch(group, request, leader));
    store_u32(head + HEAD, (uint32_t)node_starts(node));
    store_u16(head + HEAD + 4, request->receipt);
    store_u16(head + HEAD + 6, request->attempt);
    store_u64(head + size, request->layouts);
    struct bytes front = bytes_of(head, size + (has_layouts ? LAYOUTS_SIZE : 0));
    if (!offer_request(node, request, front, leader) &&
        !wire_send_pieces(&node->host, leader, NET_DATA, WIRE_REQUEST, request->range, front, body))
        return;
    request->state = REQUEST_SENT;
    request->sent_to = leader;
    request->sent_ns = node->host.now_ns;
    node->host.stats.forwarded++;
}

size_t node_request_max(const struct node *node)
{
    return node_level(node) >= LEVEL_LARGE ? NODE_REQUEST_MAX : NODE_REQUEST_SHORT;
}

enum err node_request_start(
    struct node *node, struct node_request *request, uint16_t range, struct bytes body)
{
    struct buffer copy = {0};
    if (body.size > node_request_max(node)) return ERR_TOO_LARGE;
    TRY(buffer_append(&copy, body.at, body.size));
    enum err err = node_request_adopt(node, request, range, &copy);
    buffer_deinit(&copy);
    return err;
}

enum err node_request_adopt(
    struct node *node, struct node_request *request, uint16_t range, struct buffer *body)
{
    ASSERT(range < node->host.group_slots && request->done != NULL);
    if (buffer_view(body).size > node_request_max(node)) return ERR_TOO_LARGE;
    request->id = node->requests.next_id++;
    request->excused_ns = 0;
    request->receipt = request->once ? receipt_take(node, range, true) : 0;
    if (request->stays != NULL && request->once && request->receipt == 0) return ERR_FULL;
    if (!table_insert(&node->requests.by_id, &request->by_id, request->id)) {
        if (request->receipt != 0) receipt_give_back(node, range, request->receipt);
        request->receipt = 0;
        return ERR_NOMEM;
    }
    request->body = *body;
    *body = (struct buffer){0};
    request->range = range;
    request->generation = node->buckets.generation - request->generations_old;
    request->layouts = node->buckets.closings - request->layouts_old;
    request->moved = false;
    request->sent_to = 0;
    request->passed_ns = 0;
    request->attempt = 0;
    request->has_stayed = request->rests = request->over = false;
    request->is_offered = request->has_reply_memory = false;
    request->limit = LIMIT_NONE;
    request->stats = bytes_of(NULL, 0);
    request->reply_entry = (struct pool_entry){0};
    request->in_sending = (struct list_link){0};
    request->reply_size = 0;
    request->reply = (struct buffer){0};
    request->state = REQUEST_WAITING;
    request->deadline_ns = request_deadline_ns(node);
    request->link = (struct list_link){0};
    list_prepend(&node->requests.all, &request->link);
    route(node, request);
    return OK;
}

void node_request_cancel(struct node *node, struct node_request *request)
{
    if (request->stays != NULL) request_withdraw(node, request);
    request_release(node, request);
}

void request_release(struct node *node, struct node_request *request)
{
    if (list_is_linked(&request->link)) table_remove(&node->requests.by_id, &request->by_id);
    list_remove(&request->link);
    if (request->receipt != 0) receipt_give_back(node, request->range, request->receipt);
    request->receipt = 0;
    offer_cancel(node, request);
    buffer_deinit(&request->body);
    request->state = 0;
}

struct node_request *request_find(struct node *node, uint64_t id)
{
    struct table_link *link = table_find(&node->requests.by_id, id); /* no two have the same */
    return CONTAINER_OR_NULL(link, struct node_request, by_id);
}

/* The owner is told once this node knows as much of layouts as the leader, so that it does not choose the same range
 * again. */
static void settle_moved(struct node *node, struct node_request *request, uint32_t layouts)
{
    request_rouse(node, request);
    request->state = REQUEST_WAITING;
    request->sent_to = 0;
    request->moved = true;
    offer_cancel(node, request);
    request->layouts = layouts;
    request->deadline_ns += (uint64_t)NODE_DEADLINE_MS * 1000000; /* to hear of the layout */
    if (node->buckets.closings >= layouts) finish(node, request, NODE_MOVED, bytes_of(NULL, 0));
}

/* Takes the outcome of a request that was sent or evaluated. */
static void settle(
    struct node *node, struct node_request *request, enum reply_how how, struct bytes reply)
{
    ASSERT(request->state == REQUEST_SENT || request->state == REQUEST_HERE);
    if (how == REPLY_DONE && reply.size == MOVED_SIZE && reply.at[0] == NOTE_MOVED) {
        settle_moved(node, request, load_u32(reply.at + 1));
        return;
    }
    if (how == REPLY_DONE) {
        finish(node, request, NODE_REPLIED, reply);
        return;
    }
    if (how == REPLY_WORKING) {
        request_renew(node, request);
        return;
    }
    if (how == REPLY_STAYS) {
        request_rest(node, request, reply);
        return;
    }
    request_rouse(node, request);
    offer_cancel(node, request);
    /* its record may be damaged: the number is not used again */
    if (how == REPLY_FORGOTTEN) request->receipt = 0;
    if ((how == REPLY_UNKNOWN || how == REPLY_FORGOTTEN) && !request->read_only &&
        !request->is_offered) {
        if (request->receipt == 0) {
            node->host.stats.unknown++;
            finish(node, request, NODE_UNKNOWN, bytes_of(NULL, 0));
            return;
        }
        request->attempt = (uint16_t)(request->attempt % UINT16_MAX + 1);
        node->host.stats.resent++;
    }
    /* the next tick looks for the leader anew */
    request->state = REQUEST_WAITING;
    request->sent_to = 0;
}

/* Moves the statistics from the end of a final reply to the request, and returns the rest. */
static struct bytes take_stats(struct node_request *request, struct bytes reply)
{
    if (reply.size < sizeof(uint32_t)) return reply;
    size_t end = reply.size - sizeof(uint32_t), size = load_u32(reply.at + end);
    if (size > end) return reply;
    request->stats = bytes_of(reply.at + end - size, size);
    return bytes_of(reply.at, end - size);
}

void request_lose(struct node *node, struct node_request *request)
{
    settle(node, request, REPLY_UNKNOWN, bytes_of(NULL, 0));
}

/* Lists are newest first: moving all requests to another one turns their order round. */
static void move_request(struct list *list, struct node_request *request)
{
    list_remove(&request->link);
    list_prepend(list, &request->link);
}

/* Nobody knows what became of those in the list. done() may cancel others, also of these, and start new ones. */
static void settle_lost(struct node *node, struct list *list)
{
    while (list->count > 0) {
        struct node_request *request = LIST_HEAD_OF(list, struct node_request, link);
        move_request(&node->requests.all, request);
        request_lose(node, request);
    }
}

/* Routes those that were moved to the list, so the oldest first. */
static void route_all(struct node *node, struct list *list)
{
    LIST_EACH (list, struct node_request, link, request) {
        move_request(&node->requests.all, request);
        route(node, request);
    }
}

void requests_route_again(struct node *node, uint16_t range)
{
    struct list waiting = {0};
    LIST_EACH (&node->requests.all, struct node_request, link, request) {
        if (request->state != REQUEST_WAITING || request->range != range) continue;
        move_request(&waiting, request);
    }
    route_all(node, &waiting);
}

/* ---- where it is evaluated ---- */

static void stop_awaiting(struct node *node, struct execution_item *item)
{
    if (item->awaits) table_remove(&node->requests.by_awaits, &item->by_awaits);
    item->awaits = false;
}

void item_free(struct node *node, struct execution_item *item)
{
    if (item->findable) stay_forget(node, item);
    stop_awaiting(node, item);
    offer_uncount(item);
    pool_leave(node->config.pool, &item->reply_entry);
    list_remove(&item->link);
    buffer_deinit(&item->long_body);
    buffer_deinit(&item->reply);
    free(item);
}

void item_tell(
    struct node *node, const struct execution_item *item, enum reply_how how, struct bytes reply)
{
    if (item->origin == 0) {
        struct node_request *request = request_find(node, item->id);
        if (request == NULL || request->state != REQUEST_HERE || request->attempt != item->attempt)
            return;
        request->has_reply_memory = true; /* the evaluation has seen to that */
        if (how == REPLY_DONE && item->has_stats) reply = take_stats(request, reply);
        settle(node, request, how, reply);
        return;
    }
    uint8_t head[HEAD + sizeof(uint64_t)] = {0};
    store_u64(head, item->id);
    store_u32(head + HEAD, (uint32_t)(how == REPLY_OFFER ? item->transfer.size : item->transfer.offset));
    store_u32(head + HEAD + 4, item->reply_number);
    store_u16(head + 8, (uint16_t)how);
    uint16_t limit = (item->flags & REQUEST_OFFERS) != 0 ? (uint16_t)item->limit : 0;
    store_u16(head + 10, limit | (item->has_stats ? REPLY_HAS_STATS : 0));
    store_u16(head + 12, node_range_leader(node, item->range));
    store_u16(head + 14, item->attempt);
    wire_send_pieces(&node->host, item->origin, NET_DATA, WIRE_REPLY, item->range,
        bytes_of(head, how >= REPLY_OFFER ? sizeof head : HEAD), reply);
}

void item_answer(struct node *node, struct execution_item *item, enum reply_how how)
{
    ASSERT_IF(how == REPLY_DONE, node_ticket(node, item->ticket) == TICKET_DONE);
    if (item->findable) stay_forget(node, item); /* done() may withdraw it */
    item_tell(node, item, how, how == REPLY_DONE ? buffer_view(&item->reply) : bytes_of(NULL, 0));
    item_free(node, item);
}

/* ---- those that wait for something else than room ---- */

/* False: no memory. */
static bool await(struct node *node, struct execution_item *item, uint64_t awaits)
{
    if (!table_insert(&node->requests.by_awaits, &item->by_awaits, awaits)) return false;
    item->awaits = item->again = true;
    item->paced_ns = 0;
    item->awaits_layout = awaits == NODE_AWAITS_OPENING && node_level(node) >= LEVEL_REGROUP;
    item->awaits_build = awaits == NODE_AWAITS_BUILD;
    list_prepend(&node->requests.awaiting, &item->link);
    return true;
}

/* Whose time is nearly over is answered; who waits for a range that is led elsewhere now is sent there. */
static void awaiting_tick(struct node *node)
{
    LIST_EACH (&node->requests.awaiting, struct execution_item, link, item) {
        if (node->host.now_ns >= item_late_ns(node, item) ||
            (!item->copy && !node_serves(node, item->range)))
            item_wake(node, item);
    }
}

void requests_peer_down(struct node *node, uint16_t number)
{
    struct list lost = {0};
    LIST_EACH (&node->requests.all, struct node_request, link, request) {
        if (request->state == REQUEST_SENT && request->sent_to == number)
            move_request(&lost, request);
    }
    settle_lost(node, &lost);
    resting_peer_down(node, number);
    stays_peer_down(node, number);
    offers_peer_down(node, number);
    /* a reply would not arrive: if the member lives it asks again */
    LIST_EACH (&node->requests.awaiting, struct execution_item, link, item) {
        if (item->origin == number) item_free(node, item);
    }
}

/* ---- */

/* The deadline bounds the wait for a majority, not that for this node's own disk. */
static void extend_deadline(struct node *node, struct execution_item *item)
{
    /* DBSIZE may read a page for each key of both memtables, and the pool's queue may be long. */
    enum { EXTENDED_MS_MAX = 600000 };
    uint64_t renewed_ns = request_deadline_ns(node);
    if (renewed_ns < item->deadline_ns + (uint64_t)node->config.deadline_ms * 1000000 / 4 ||
        node->host.now_ns >= item->deadline_ns || item->extended_ns >= EXTENDED_MS_MAX * MILLISECOND ||
        node_level(node) < LEVEL_BULK)
        return;
    item->extended_ns += renewed_ns - item->deadline_ns;
    item->deadline_ns = renewed_ns;
    item_tell(node, item, REPLY_WORKING, bytes_of(NULL, 0));
}

/* False: there is no room for it now. */
static bool run_execution(struct node *node, struct execution_item *item)
{
    uint64_t awaits;
    uint32_t disk_waits = item->reruns.disk_waits;
    enum evaluation evaluation = item_evaluate(node, item, &awaits);
    if (evaluation == EVALUATION_LATER) {
        buffer_reset(&item->reply, 0);
        if (awaits == NODE_AWAITS_BUILD) {
            item->deadline_ns = request_deadline_ns(node);
            item_tell(node, item, REPLY_WORKING, bytes_of(NULL, 0));
        }
        bool awaits_memory = list_is_linked(&item->reply_entry.link);
        if (awaits_memory && awaits == 0) awaits = NODE_AWAITS_TURN;
        if (awaits_memory || item->reruns.disk_waits > disk_waits || awaits == item_awaits_count(node))
            extend_deadline(node, item);
        return awaits != 0 && await(node, item, awaits);
    }
    node->host.stats.executed++;
    if (evaluation == EVALUATION_STAYS) {
        stay_begin(node, item);
    } else {
        list_prepend(&node->requests.replies, &item->link);
        node->requests.reply_bytes += item->reply.size;
    }
    node_serve_stays(node);
    return true;
}

/* Short replies are in no pool, so they must leave before further ones are made. */
static bool awaits_replies(struct node *node, const struct execution_item *item)
{
    enum { REPLY_BYTES_MAX = 32 << 20 };
    size_t queued = item->origin == 0 ? 0 : wire_queued(&node->host, item->origin, NET_DATA);
    return queued > REPLY_BYTES_MAX || node->requests.reply_bytes > REPLY_BYTES_MAX;
}

/* A write does not overtake an earlier RPC of its origin that waits for room. Reads and an operator's changes do. So
 * does an RPC in the pool's queue, because that queue would stand still. */
static bool keeps_order(const struct execution_item *item)
{
    return (item->flags & (REQUEST_READ_ONLY | REQUEST_ADMIN)) == 0 &&
        !list_is_linked(&item->reply_entry.link);
}

static void run_executions(struct node *node)
{
    struct list *queue = &node->requests.executions;
    uint16_t origins[NODE_MEMBERS_MAX]; /* whose earlier request found no room */
    uint32_t origin_count = 0;
    bool is_paced = false;
    for (size_t left = queue->count; left > 0 && queue->count > 0 && !node_is_draining(node);
        left--) {
        struct execution_item *item = LIST_HEAD_OF(queue, struct execution_item, link);
        list_remove(&item->link);
        stop_awaiting(node, item);
        bool is_behind = array_has_u16(origins, origin_count, item->origin);
        if (is_behind && keeps_order(item)) {
            item_enqueue(node, item);
        } else if (node->host.now_ns >= item->deadline_ns) {
            if (item->origin != 0) wire_dropped(&node->host, NODE_DROP_EXPIRED);
            item_answer(node, item, REPLY_REFUSED);
        } else if (!item->copy && !node_serves(node, item->range)) {
            if (item->origin != 0) wire_dropped(&node->host, NODE_DROP_NOT_LEADER);
            item_answer(node, item, REPLY_NOT_LEADER);
        } else if (awaits_replies(node, item) || !run_execution(node, item)) {
            /* an operator's change keeps no data waiting */
            if ((item->flags & REQUEST_ADMIN) == 0 && !is_behind && origin_count < NODE_MEMBERS_MAX)
                origins[origin_count++] = item->origin;
            is_paced |= item->write_wait != WRITE_WAIT_NONE || awaits_replies(node, item);
            item_enqueue(node, item);
        }
    }
    if (origin_count == 0) return;
    is_paced = is_paced ? !wal_is_starved(engine_wal(node->host.engine))
                        : engine_awaits_checkpoint(node->host.engine);
    if (!is_paced) return;
    LIST_EACH (queue, struct execution_item, link, item) {
        if (item->paced_ns == 0) item->paced_ns = node->host.now_ns;
        /* the last deadline is for the refusal */
        if (!item_is_paced_too_long(node, item)) extend_deadline(node, item);
    }
}

void node_refuse_queued(struct node *node, bool (*refuse)(struct bytes body, struct buffer *reply))
{
    LIST_EACH (&node->requests.executions, struct execution_item, link, item) {
        if (item->origin != 0 && item->attempt == 0 && !item->again && !item->findable &&
            (item->flags & REQUEST_ADMIN) == 0 &&
            refuse(item->body, &item->reply))
            item_answer(node, item, REPLY_DONE);
    }
    peers_flush(node, false);
}

static void send_replies(struct node *node)
{
    node->requests.reply_bytes = 0;
    LIST_EACH (&node->requests.replies, struct execution_item, link, item) {
        if (item->offer != OFFER_NONE) continue;
        enum ticket_state state = item->ticket == 0 ? TICKET_DONE : node_ticket(node, item->ticket);
        if (state == TICKET_WAITING) {
            node->requests.reply_bytes += item->reply.size;
        } else if (state == TICKET_DONE && !item->forgotten) {
            offer_reply(node, item);
        } else {
            item_answer(node, item,
                item->forgotten               ? REPLY_FORGOTTEN
                    : state == TICKET_UNKNOWN ? REPLY_UNKNOWN
                                              : REPLY_REFUSED);
        }
    }
    offers_turn(node);
}

void requests_turn(struct node *node)
{
    enum { ROUNDS = 8 }; /* those that are woken by others are evaluated in the same turn */
    node_wake(node, NODE_AWAITS_TURN);
    while (node_has_read(node, node->requests.reads_ended + 1))
        node_wake(node, node_awaits_read(++node->requests.reads_ended));
    node_serve_stays(node);
    node->requests.woken = true;
    for (int round = 0; round < ROUNDS && node->requests.woken; round++) {
        node->requests.woken = false;
        if (node->requests.executions.count > 0) run_executions(node);
    }
    send_replies(node);
    if (node->stays.by_id.count == 0) return;
    stays_tell(node);
    node_serve_stays(node);
    bool goes_on = node->requests.woken || node->stays.tries == STAY_TRIES_MAX;
    if (goes_on && node->config.wake != NULL) node->config.wake(node->config.ctx);
}

void requests_flushed(struct node *node)
{
    bool waits = node->requests.replies.count > 0 || node->stays.untold.count > 0;
    if (node->stays.by_id.count > 0 && waits && node->config.wake != NULL)
        node->config.wake(node->config.ctx);
}

/* One that speaks will answer, too, if only that it does not know: what is said of another leader may be old. */
static bool is_silent(const struct node *node, uint16_t number)
{
    const struct peer *peer = peer_find(node, number);
    return peer == NULL || node->host.now_ns - peer->heard_ns > (uint64_t)PASSED_MS * 1000000;
}

bool leader_hangs(const struct node *node, uint16_t range, uint16_t asked)
{
    uint16_t leader = is_silent(node, asked) ? routing_known(node, range) : 0;
    return leader != 0 && leader != asked;
}

/* No reply is waited for any longer from the one that was asked. */
static bool passed_over(struct node *node, struct node_request *request)
{
    if (age_ns(node, request) > (uint64_t)PASSED_MS * 1000000) routing_doubt(node, request->range);
    if (request->over && node->host.now_ns - request->sent_ns > (uint64_t)OVER_AGAIN_MS * 1000000)
        return true;
    if (!leader_hangs(node, request->range, request->sent_to)) {
        request->passed_ns = 0;
        return false;
    }
    if (request->receipt != 0) return true; /* to ask both does no harm */
    if (request->passed_ns == 0) request->passed_ns = node->host.now_ns;
    return node->host.now_ns - request->passed_ns > (uint64_t)PASSED_MS * 1000000;
}

/* It has certainly changed nothing. */
static bool is_unapplied(const struct node_request *request)
{
    bool is_here = request->state == REQUEST_WAITING || request->is_offered;
    return (is_here && request->attempt == 0) || request->read_only || request->moved;
}

static bool is_late(const struct node *node, const struct node_request *request)
{
    if (request->moved && node->buckets.closings >= request->layouts) return true;
    /* that there was nothing is known since it stayed */
    if (request->over && request->state == REQUEST_WAITING && is_unapplied(request)) return true;
    /* its execution here will report the outcome, and needs no other node for that */
    if (request->state == REQUEST_HERE && !request->admin &&
        host_is_sole_voter(&node->host, request->range))
        return false;
    return node->host.now_ns >= request->deadline_ns;
}

static void end_late(struct node *node)
{
    struct list late = {0};
    LIST_EACH (&node->requests.all, struct node_request, link, request) {
        if (is_late(node, request)) move_request(&late, request);
    }
    /* done() may cancel others, also of these, and start new ones */
    while (late.count > 0) {
        struct node_request *request = LIST_HEAD_OF(&late, struct node_request, link);
        if (!is_late(node, request)) { /* it was ended meanwhile */
            move_request(&node->requests.all, request);
            continue;
        }
        if (request->moved && node->buckets.closings >= request->layouts) {
            finish(node, request, NODE_MOVED, bytes_of(NULL, 0));
            continue;
        }
        if (request->has_stayed && !request->over) {
            move_request(&node->requests.all, request);
            request->deadline_ns = request_deadline_ns(node);
            if (request->state != REQUEST_WAITING) request_lose(node, request);
            continue;
        }
        bool sure = is_unapplied(request);
        if (!sure) node->host.stats.unknown++;
        finish(node, request, sure ? NODE_UNAVAILABLE : NODE_UNKNOWN, bytes_of(NULL, 0));
    }
}

void requests_tick(struct node *node)
{
    awaiting_tick(node);
    stays_tick(node);
    resting_tick(node);
    end_late(node);
    struct list lost = {0}, astray = {0};
    LIST_EACH (&node->requests.all, struct node_request, link, request) {
        if (request->moved) {
            node_want_layouts(node);
        } else if (request->state == REQUEST_WAITING && request->has_stayed) {
            move_request(&astray, request);
        } else if (request->state == REQUEST_WAITING) {
            route(node, request);
        } else if (request->state == REQUEST_SENT && passed_over(node, request)) {
            move_request(&lost, request);
        }
    }
    route_all(node, &astray);
    settle_lost(node, &lost);
}

bool request_is_plain(const struct message *message)
{
    if (message->body.size < HEAD) return false;
    uint16_t word = load_u16(message->body.at + 8);
    return message->type == WIRE_REQUEST ? (word & REQUEST_MAY_STAY) == 0
                                         : message->type == WIRE_REPLY && word == REPLY_PIECE;
}

struct execution_item *item_decode(struct node *node, uint16_t from, const struct message *message)
{
    const uint8_t *at = message->body.at;
    uint64_t id = load_u64(at);
    uint32_t flags = load_u32(at + 8);
    size_t layouts_at = (flags & REQUEST_RECEIPT) != 0 ? RECEIPT_HEAD : HEAD;
    size_t head = layouts_at + ((flags & REQUEST_LAYOUTS) != 0 ? LAYOUTS_SIZE : 0);
    if (!wire_check(&node->host, message, head)) return NULL;
    struct bytes body = bytes_skip(message->body, head);
    struct execution_item *item =
        execution_new(node, from, (uint16_t)message->group, id, flags & 0xff, body);
    if (item == NULL) {
        wire_dropped(&node->host, NODE_DROP_NO_MEMORY);
        return NULL;
    }
    item->generation = generation_near(node->buckets.generation, flags >> GENERATION_SHIFT);
    item->vouched = load_u32(at + 12);
    if (head > layouts_at) item->layouts = load_u32(at + layouts_at);
    if ((flags & REQUEST_RECEIPT) != 0) {
        item->receipt = (struct node_receipt){.id = id,
            .start = load_u32(at + HEAD),
            .origin = from,
            .number = load_u16(at + HEAD + 4)};
        item->attempt = load_u16(at + HEAD + 6);
    }
    return item;
}

bool requests_on_message(struct node *node, uint16_t from, const struct message *message)
{
    if (!wire_check(&node->host, message, HEAD)) return true;
    const uint8_t *at = message->body.at;
    struct bytes body = bytes_of(at + HEAD, message->body.size - HEAD);
    uint64_t id = load_u64(at);
    if (message->type == WIRE_REQUEST) {
        uint32_t flags = load_u32(at + 8);
        if ((flags & REQUEST_OFFERS) == REQUEST_NOTE) {
            offer_on_note(node, from, message);
            return true;
        }
        struct execution_item *item = item_decode(node, from, message);
        if (item == NULL) return true;
        offer_count(node, item, item->body.size);
        (void)take_item(node, item);
        return true;
    }
    uint16_t how = load_u16(at + 8), limit = load_u16(at + 10) % REPLY_HAS_STATS;
    struct node_request *request = request_find(node, id);
    bool is_late = request == NULL || request->state != REQUEST_SENT || request->sent_to != from ||
        request->attempt != load_u16(at + 14);
    if (how == REPLY_DECLINED) {
        how = REPLY_NOT_LEADER;
        is_late = is_late || !request->is_offered;
    } else if (how >= REPLY_OFFER && how <= REPLY_LAST_PIECE) {
        if (!offer_on_reply(node, is_late ? NULL : request, from, message)) return true;
        how = REPLY_DONE;
    }
    if (is_late) {
        wire_dropped(&node->host, NODE_DROP_LATE);
        return true;
    }
    if (how < REPLY_DONE || how > REPLY_WORKING) return false;
    request->limit = limit < LIMITS ? (enum limit)limit : LIMIT_NONE;
    if (how == REPLY_NOT_LEADER) routing_denied(node, request->range, from, load_u16(at + 12));
    struct buffer pieces = {0};
    if (load_u16(at + 8) == REPLY_LAST_PIECE) {
        pieces = request->reply;
        request->reply = (struct buffer){0};
        body = buffer_view(&pieces);
    }
    if (how == REPLY_DONE && load_u16(at + 10) >= REPLY_HAS_STATS) body = take_stats(request, body);
    settle(node, request, (enum reply_how)how, body);
    if (pieces.at != NULL) buffer_deinit(&pieces);
    return true;
}

void requests_free(struct node *node)
{
    struct node_requests *requests = &node->requests;
    struct list *lists[] = {&requests->executions, &requests->replies, &requests->awaiting};
    for (int i = 0; i < 3; i++) {
        LIST_EACH (lists[i], struct execution_item, link, item)
            item_free(node, item);
    }
    LIST_EACH (&requests->all, struct node_request, link, request)
        request_release(node, request);
    stays_free(node);
    receipts_free(node);
    table_deinit(&requests->by_awaits);
    table_deinit(&requests->by_id);
}
