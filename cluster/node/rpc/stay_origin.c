#include "cluster/node/rpc/request_internal.h"

#include "base/codec.h"

/* Requests that stay at the leader: the side where they started.
 *
 * One that is known to stay rests: it is in no list that a tick walks, and has no deadline. It is roused when it is
 * answered or dismissed, when its owner ends it, and when its leader is in doubt: the link broke, it is silent while
 * another leads, or it does not answer the roll call. That also finds what was lost on the way, a reply or a
 * withdrawal: the leader names those that it does not have, and forgets those that are not named.
 *
 *   STAY  u32 enum stay_word | u32 n | n * u64 id
 */

enum stay_word { STAY_END = 1, STAY_WITHDRAW, STAY_ROLL, STAY_MISSING };

enum { STAY_HEAD = 8, UNANSWERED_MAX = 2 };

static void say(
    struct node *node, uint16_t to, uint16_t range, enum stay_word word, struct bytes ids)
{
    struct buffer head = BUFFER_ON_STACK(STAY_HEAD);
    codec_put_u32(&head, word);
    codec_put_u32(&head, (uint32_t)(ids.size / 8));
    (void)wire_send_pieces(&node->host, to, NET_DATA, WIRE_STAY, range, buffer_view(&head), ids);
}

static void say_of(struct node *node, const struct node_request *request, enum stay_word word)
{
    uint8_t id[8];
    store_u64(id, request->id);
    say(node, request->sent_to, request->range, word, bytes_of(id, sizeof id));
}

/* ---- resting ---- */

void request_rouse(struct node *node, struct node_request *request)
{
    if (!request->rests) return;
    request->rests = false;
    request->deadline_ns = request_deadline_ns(node);
    list_remove(&request->link);
    list_prepend(&node->requests.all, &request->link);
}

/* Nobody knows what became of those that rest there. */
static void lose_all(struct node *node, struct stay_range *range)
{
    while (range->away.count > 0)
        request_lose(node, LIST_HEAD_OF(&range->away, struct node_request, link));
}

void request_rest(struct node *node, struct node_request *request, struct bytes body)
{
    struct stay_range *range = stay_range_of(node, request->range);
    struct buffer copy = {0};
    if (request->stays == NULL || request->over || request->rests) return;
    if (range == NULL || buffer_append(&copy, body.at, body.size) != OK) {
        request_lose(node, request);
        return;
    }
    buffer_deinit(&request->body);
    request->body = copy;
    bool first = !request->has_stayed;
    request->has_stayed = request->rests = true;
    list_remove(&request->link);
    if (range->leader != request->sent_to) lose_all(node, range);
    if (range->away.count == 0) {
        range->leader = request->sent_to;
        range->unanswered = 0;
        if (range->roll_ns < node->host.now_ns)
            range->roll_ns = node->host.now_ns + (uint64_t)ROLL_MS * 1000000;
    }
    list_append(&range->away, &request->link);
    if (first) request->stays(request);
}

void node_request_end(struct node *node, struct node_request *request)
{
    ASSERT(request->stays != NULL && !request->over);
    request_rouse(node, request);
    request->over = true;
    request->deadline_ns = request_deadline_ns(node);
    request->sent_ns = node->host.now_ns;
    if (request->state == REQUEST_SENT) say_of(node, request, STAY_END);
    if (request->state == REQUEST_HERE) stay_end(node, 0, request->id);
}

void request_withdraw(struct node *node, const struct node_request *request)
{
    if (request->state == REQUEST_SENT) say_of(node, request, STAY_WITHDRAW);
    if (request->state == REQUEST_HERE) stay_withdraw(node, 0, request->id);
}

/* ---- doubts ---- */

static void call_roll(struct node *node, uint16_t id, struct stay_range *range)
{
    struct buffer ids = {0};
    LIST_EACH (&range->away, struct node_request, link, request)
        codec_put_u64(&ids, request->id);
    if (!ids.failed) say(node, range->leader, id, STAY_ROLL, buffer_view(&ids));
    buffer_deinit(&ids);
    range->roll_ns = node->host.now_ns + (uint64_t)ROLL_MS * 1000000;
}

void stays_send_keepalives(struct node *node)
{
    for (uint16_t id = 0; node->stays.ranges != NULL && id < node->host.group_slots; id++) {
        struct stay_range *range = &node->stays.ranges[id];
        if (range->away.count > 0 && range->leader != 0) call_roll(node, id, range);
    }
}

void resting_tick(struct node *node)
{
    if (node_is_draining(node)) return; /* a keepalive would vouch for clients that have left */
    for (uint16_t id = 0; node->stays.ranges != NULL && id < node->host.group_slots; id++) {
        struct stay_range *range = &node->stays.ranges[id];
        if (range->away.count == 0 || range->leader == 0) continue;
        bool due = node->host.now_ns >= range->roll_ns;
        if (leader_hangs(node, id, range->leader) || (due && range->unanswered == UNANSWERED_MAX)) {
            lose_all(node, range);
        } else if (due) {
            call_roll(node, id, range);
            bool is_busy = node_long_command(node, range->leader) != NULL;
            if (!is_busy && range->unanswered++ > 0) routing_doubt(node, id);
        }
    }
}

void resting_peer_down(struct node *node, uint16_t number)
{
    for (uint32_t id = 0; node->stays.ranges != NULL && id < node->host.group_slots; id++) {
        if (node->stays.ranges[id].leader == number) lose_all(node, &node->stays.ranges[id]);
    }
}

/* ---- messages ---- */

static void take_missing(struct node *node, uint16_t from, uint64_t id)
{
    struct node_request *request = request_find(node, id);
    if (request != NULL && request->rests && request->sent_to == from) request_lose(node, request);
}

bool stay_message_is_keepalive(const struct message *message)
{
    return message->body.size >= STAY_HEAD && load_u32(message->body.at) == STAY_ROLL;
}

bool stays_on_message(struct node *node, uint16_t from, const struct message *message)
{
    if (!wire_check(&node->host, message, STAY_HEAD)) return true;
    struct codec_reader in = {.rest = message->body};
    uint32_t word = codec_get_u32(&in), count = codec_get_u32(&in);
    uint16_t range = (uint16_t)message->group;
    if (word < STAY_END || word > STAY_MISSING || count > in.rest.size / 8) return false;
    struct buffer missing = {0};
    for (size_t i = 0; i < count; i++) {
        uint64_t id = codec_get_u64(&in);
        if (word == STAY_END) stay_end(node, from, id);
        if (word == STAY_WITHDRAW) stay_withdraw(node, from, id);
        if (word == STAY_ROLL && !stay_renew(node, from, id)) codec_put_u64(&missing, id);
        if (word == STAY_MISSING) take_missing(node, from, id);
    }
    if (word == STAY_ROLL && !missing.failed)
        say(node, from, range, STAY_MISSING, buffer_view(&missing));
    buffer_deinit(&missing);
    if (word == STAY_MISSING && node->stays.ranges != NULL &&
        node->stays.ranges[range].leader == from)
        node->stays.ranges[range].unanswered = 0;
    return true;
}
