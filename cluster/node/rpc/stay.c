#include <stdlib.h>

#include "cluster/node/rpc/request_internal.h"

/* Requests that stay at the leader until a key is written (docs/decisions/0059-waiting-for-keys.md): the leader's side.
 *
 * A stay is only in memory, and good for one term: what other leaders write is not noticed here. Whenever it is in
 * doubt it is dismissed, which tells its origin that it has not run; that sends it again, to whoever leads. So nothing
 * here has to be handed over or recovered.
 *
 * The origin is told that its request stays when the ticket of the first evaluation is done: only then is it certain
 * that there was nothing. From then on it names the request in a roll call, once a second; one that is not named for
 * LEASE_MS is taken for nobody's. */

enum {
    LEASE_MS = 5 * ROLL_MS / 2,
    LOOK_MS = 30000, /* between looks at all, which free the memory of those that are nobody's */
};

/* ---- requests that may stay, by origin and id ---- */

static uint64_t hash_of(uint16_t origin, uint64_t id)
{
    return id + origin * UINT64_C(0x9e3779b97f4a7c15);
}

static struct execution_item *find(const struct node *node, uint16_t origin, uint64_t id)
{
    TABLE_EACH (&node->stays.by_id, hash_of(origin, id), struct execution_item, by_id, item) {
        if (item->origin == origin && item->id == id) return item;
    }
    return NULL;
}

static void stay_free(struct node *node, struct stay *stay)
{
    for (uint32_t i = 0; i < stay->place_count; i++)
        queue_leave(&node->stays.queues, &stay->places[i]);
    if (list_is_linked(&stay->of_range)) node->stays.count--;
    list_remove(&stay->of_range);
    list_remove(&stay->untold);
    buffer_deinit(&stay->body);
    free(stay);
}

static void stop_staying(struct node *node, struct execution_item *item)
{
    if (item->stay != NULL) stay_free(node, item->stay);
    item->stay = NULL;
}

void stay_forget(struct node *node, struct execution_item *item)
{
    stop_staying(node, item);
    if (item->findable) table_remove(&node->stays.by_id, &item->by_id);
    item->findable = false;
}

/* It is not evaluated any more, nor answered, unless that is all that is left to do. */
static void drop(struct node *node, struct execution_item *item)
{
    if (item->link.list == &node->requests.replies) {
        stay_forget(node, item);
    } else {
        item_free(node, item);
    }
}

bool stay_admit(struct node *node, struct execution_item *item)
{
    struct execution_item *other = find(node, item->origin, item->id);
    if (other != NULL && other->attempt > item->attempt) return false;
    if (other != NULL) drop(node, other);
    item->findable =
        table_insert(&node->stays.by_id, &item->by_id, hash_of(item->origin, item->id));
    return item->findable;
}

void stay_withdraw(struct node *node, uint16_t origin, uint64_t id)
{
    struct execution_item *item = find(node, origin, id);
    if (item != NULL) drop(node, item);
}

void stay_end(struct node *node, uint16_t origin, uint64_t id)
{
    struct execution_item *item = find(node, origin, id);
    if (item == NULL) return;
    item->flags |= REQUEST_OVER;
    if (item->stay == NULL || item == node->requests.evaluating) return;
    stop_staying(node, item);
    item->deadline_ns = request_deadline_ns(node);
    item_enqueue(node, item);
    node->requests.woken = true;
}

bool stay_renew(struct node *node, uint16_t origin, uint64_t id)
{
    struct execution_item *item = find(node, origin, id);
    if (item != NULL && item->stay != NULL) item->stay->named_ns = node->host.now_ns;
    return item != NULL;
}

/* ---- beginning ---- */

struct stay_range *stay_range_of(struct node *node, uint16_t range)
{
    struct node_stays *stays = &node->stays;
    if (stays->ranges == NULL)
        stays->ranges = calloc(node->host.group_slots, sizeof *stays->ranges);
    return stays->ranges == NULL ? NULL : &stays->ranges[range];
}

static void dismiss(struct node *node, struct stay *stay)
{
    struct execution_item *item = stay->item;
    item_answer(node, item, node_serves(node, item->range) ? REPLY_REFUSED : REPLY_NOT_LEADER);
}

/* This node has led the range ever since the stay began. */
static bool is_in_term(const struct node *node, const struct stay *stay)
{
    uint16_t range = stay->item->range;
    return node_serves(node, range) && node_term(node, range) == stay->term;
}

/* NULL: no memory. */
static struct stay *stay_new(struct node *node, const struct node_stay_terms *terms)
{
    static const struct node_stay_terms of_reply = {.bucket = ONCE_BUCKET, .type = TYPE_STRING};
    uint32_t count = terms->key_count + (terms->reply_key.size > 0);
    struct stay *stay = calloc(1, sizeof *stay + count * sizeof(struct queue_place));
    if (stay == NULL) return NULL;
    stay->bucket = terms->bucket;
    stay->layout = node_bucket_layout(node, terms->bucket);
    stay->place_count = count;
    for (uint32_t i = 0; i < count; i++) {
        bool is_key = i < terms->key_count;
        stay->places[i] = (struct queue_place){.arrival = terms->arrival, .stay = stay};
        if (!queue_enter(&node->stays.queues, is_key ? terms : &of_reply,
                is_key ? terms->keys[i] : terms->reply_key, &stay->places[i])) {
            stay_free(node, stay);
            return NULL;
        }
    }
    return stay;
}

enum err node_stay(
    struct node *node, struct node_execution *execution, const struct node_stay_terms *terms)
{
    ASSERT(execution->may_stay && !execution->over && !execution->remembered);
    if (execution->stay == NULL && stay_range_of(node, execution->range) != NULL)
        execution->stay = stay_new(node, terms);
    execution->stays = execution->stay != NULL;
    uint64_t due_ms = (uint64_t)node->now_ms + (uint64_t)terms->retry_ms;
    for (uint32_t i = 0; execution->stays && terms->retry_ms != 0 && i < terms->key_count; i++)
        queue_wake_at(&node->stays.queues, &execution->stay->places[i], due_ms);
    return execution->stays ? OK : ERR_NOMEM;
}

void stay_begin(struct node *node, struct execution_item *item)
{
    struct stay *stay = item->stay;
    stay->item = item;
    stay->term = node_term(node, item->range);
    stay->named_ns = node->host.now_ns;
    stay->ticket = item->ticket;
    stay->body = item->reply;
    item->ticket = 0;
    item->reply = (struct buffer){0};
    item->vouched = 0; /* that was then */
    list_append(&node->stays.ranges[item->range].here, &stay->of_range);
    list_append(&node->stays.untold, &stay->untold);
    node->stays.count++;
}

void stays_tell(struct node *node)
{
    LIST_EACH (&node->stays.untold, struct stay, untold, stay) {
        enum ticket_state state = stay->ticket == 0 ? TICKET_DONE : node_ticket(node, stay->ticket);
        if (state == TICKET_WAITING) continue;
        list_remove(&stay->untold);
        if (state == TICKET_DONE) {
            stay->named_ns = node->host.now_ns;
            item_tell(node, stay->item, REPLY_STAYS, buffer_view(&stay->body));
        } else {
            dismiss(node, stay);
        }
    }
}

/* ---- serving ---- */

/* Returns when the RPC's origin last said that it runs a long command; 0: never, or the origin is this node. */
static uint64_t origin_busy_ns(const struct node *node, const struct stay *stay)
{
    const struct peer *peer = peer_find(node, stay->item->origin);
    return peer != NULL ? peer->busy_ns : 0;
}

static bool has_origin(const struct node *node, const struct stay *stay)
{
    uint64_t busy_ns = origin_busy_ns(node, stay);
    uint64_t heard_ns = busy_ns > stay->named_ns ? busy_ns : stay->named_ns;
    /* an origin sends keepalives only once it has been told that its RPC is parked */
    return stay->item->origin == 0 || list_is_linked(&stay->untold) ||
        node->host.now_ns - heard_ns < (uint64_t)LEASE_MS * 1000000;
}

/* A busy origin can neither deliver an element nor notice that its client has left. So its pop keeps its place, and
 * waits for the keepalive that follows the long command. */
static bool awaits_origin(const struct node *node, const struct stay *stay)
{
    return (stay->item->flags & REQUEST_READ_ONLY) == 0 &&
        origin_busy_ns(node, stay) > stay->named_ns;
}

/* False: there is no room. */
static bool serve(struct node *node, struct queue_place *place)
{
    struct stay *stay = place->stay;
    struct execution_item *item = stay->item;
    if (!is_in_term(node, stay) || !has_origin(node, stay)) {
        dismiss(node, stay);
        return true;
    }
    if (awaits_origin(node, stay)) {
        queue_postpone(&node->stays.queues, place, (uint64_t)node->now_ms);
        return true;
    }
    uint64_t awaits;
    item->deadline_ns = request_deadline_ns(node);
    enum evaluation evaluation = item_evaluate(node, item, &awaits);
    if (evaluation == EVALUATION_DONE) {
        stop_staying(node, item);
        list_append(&node->requests.replies, &item->link); /* behind the write that has served it */
        node->requests.woken = true;
        return true;
    }
    item->ticket = 0;
    buffer_reset(&item->reply, 0);
    if (evaluation == EVALUATION_STAYS) queue_pass(place);
    if (awaits != 0) {
        dismiss(node, stay);
    } else if ((item->flags & REQUEST_OVER) != 0) { /* by something that the evaluation did */
        stay_end(node, item->origin, item->id);
    }
    return evaluation == EVALUATION_STAYS || awaits != 0;
}

void node_serve_stays(struct node *node)
{
    struct node_stays *stays = &node->stays;
    if (node->requests.evaluating != NULL) return;
    while (stays->queues.ready.count > 0 && stays->tries < STAY_TRIES_MAX && !node->host.failed &&
        !node_is_draining(node)) {
        struct queue_place *place = queues_next(&stays->queues, node);
        if (place == NULL || !serve(node, place)) return;
        stays->tries++;
    }
}

bool node_key_is_awaited(const struct node *node, uint16_t bucket, struct bytes key)
{
    return node->stays.count > 0 && queues_have_key(&node->stays.queues, bucket, key);
}

bool node_txn_wakes(const struct node *node, size_t first)
{
    for (size_t i = first; node->stays.count > 0 && i < node->txn.effects.count; i++) {
        const struct pending_entry *entry = node->txn.effects.at[i].entry;
        if (entry == NULL) continue;
        uint16_t bucket = node_stored_bucket(node, entry->effect.range, entry->effect.bucket);
        if (!node_is_of_collections(bucket) && node_key_is_awaited(node, bucket, entry->effect.key))
            return true;
    }
    return false;
}

bool node_serve_stays_within(struct node *node, struct node_execution *execution)
{
    const struct execution_item *item = node->requests.evaluating;
    ASSERT(item != NULL && !node->host.drafting && !execution->may_stay);
    if (!execution->remembered) return false;
    node->requests.evaluating = NULL;
    node->requests.vouched = false;
    node_serve_stays(node);
    node->requests.evaluating = item;
    if (node->stays.queues.ready.count > 0 || node->host.failed) return false;
    node->txn.spare = RECEIPT_ROOM;
    execution->remembered = false;
    /* so the evaluation ends with a receipt, whose ticket covers the earlier transactions too */
    execution->resent = true;
    return true;
}

/* ---- doubts ---- */

/* Its keys are where they were, and can be used. */
static bool is_in_place(const struct node *node, const struct stay *stay)
{
    return node_bucket_state(node, stay->bucket, stay->item->generation) == NODE_BUCKET_THERE &&
        node_bucket_access(node, stay->bucket) == NODE_ACCESS_OPEN &&
        node_bucket_layout(node, stay->bucket) == stay->layout;
}

void stays_tick(struct node *node)
{
    struct node_stays *stays = &node->stays;
    if (stays->count == 0) return;
    queues_note_time(&stays->queues, (uint64_t)node->now_ms);
    bool all = node->host.now_ns >= stays->look_ns || node_table_version(node) != stays->table_seen;
    if (all) stays->look_ns = node->host.now_ns + (uint64_t)LOOK_MS * 1000000;
    stays->table_seen = node_table_version(node);
    for (uint32_t range = 0; range < node->host.group_slots; range++) {
        /* those of earlier terms are first */
        LIST_EACH (&stays->ranges[range].here, struct stay, of_range, stay) {
            bool in_term = is_in_term(node, stay);
            if (in_term && !all) break;
            if (!in_term || !has_origin(node, stay) || !is_in_place(node, stay))
                dismiss(node, stay);
        }
    }
}

void stays_peer_down(struct node *node, uint16_t number)
{
    for (uint32_t range = 0; node->stays.count > 0 && range < node->host.group_slots; range++) {
        LIST_EACH (&node->stays.ranges[range].here, struct stay, of_range, stay) {
            if (stay->item->origin == number) dismiss(node, stay);
        }
    }
    /* and those that would come to stay */
    LIST_EACH (&node->requests.executions, struct execution_item, link, item) {
        if (item->origin == number && item->findable) item_answer(node, item, REPLY_REFUSED);
    }
}

void stays_free(struct node *node)
{
    struct node_stays *stays = &node->stays;
    for (uint32_t range = 0; stays->ranges != NULL && range < node->host.group_slots; range++) {
        LIST_EACH (&stays->ranges[range].here, struct stay, of_range, stay)
            item_free(node, stay->item);
        LIST_EACH (&stays->ranges[range].away, struct node_request, link, request)
            request_release(node, request);
    }
    ASSERT(stays->count == 0 && stays->by_id.count == 0 && stays->queues.by_key.count == 0);
    free(stays->ranges);
    table_deinit(&stays->by_id);
    table_deinit(&stays->queues.by_key);
}

void node_stay_stats(const struct node *node, struct node_stay_stats *out)
{
    *out = (struct node_stay_stats){
        .requests = node->stays.count, .queues = node->stays.queues.by_key.count};
}
