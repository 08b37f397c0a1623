#include "cluster/node/backup_internal.h"

/* Messages about backups, and when they are looked at. What a node says to itself waits in `own` until the turn ends,
 * so that nobody is answered while he still speaks. */

void backup_tell(struct node *node, uint16_t to, uint64_t id, enum backup_step step,
    uint32_t attempt, struct bytes content)
{
    enum { SHORT = 64 << 10 };
    uint8_t head[BACKUP_HEAD];
    store_u64(head, id);
    store_u32(head + 8, step);
    store_u32(head + 12, attempt);
    if (to != node->config.number) {
        enum net_lane lane = content.size > SHORT ? NET_DATA : NET_CONTROL;
        (void)wire_send_pieces(
            &node->host, to, lane, WIRE_BACKUP, 0, bytes_of(head, sizeof head), content);
        return;
    }
    uint8_t *at = message_add(&node->backups.own, WIRE_BACKUP, 0, sizeof head + content.size);
    if (at == NULL) return; /* as if it had got lost */
    memcpy(at, head, sizeof head);
    if (content.size > 0) memcpy(at + sizeof head, content.at, content.size);
}

void backup_on_message(struct node *node, uint16_t from, const struct message *message)
{
    if (message->body.size < BACKUP_HEAD) {
        wire_dropped(&node->host, NODE_DROP_MALFORMED);
        return;
    }
    const uint8_t *at = message->body.at;
    struct bytes content = bytes_of(at + BACKUP_HEAD, message->body.size - BACKUP_HEAD);
    uint32_t step = load_u32(at + 8);
    bool answers = step >= BACKUP_PREPARING;
    (answers ? backup_on_answer : backup_share_on_message)(
        node, from, load_u64(at), (enum backup_step)step, load_u32(at + 12), content);
}

/* False: nothing was said. */
static bool listen_to_itself(struct node *node)
{
    struct buffer said = node->backups.own;
    struct bytes rest = buffer_view(&said);
    struct message message;
    node->backups.own = (struct buffer){0};
    while (message_next(&rest, &message) == OK)
        backup_on_message(node, node->config.number, &message);
    bool any = said.size > 0;
    buffer_deinit(&said);
    return any;
}

void backup_turn(struct node *node)
{
    do {
        backup_share_turn(node);
        backup_asked_turn(node);
    } while (listen_to_itself(node));
}

void backup_tick(struct node *node)
{
    backup_share_tick(node);
    backup_asked_tick(node);
    backup_turn(node);
}

void backup_lose_patience(const struct node *node, uint64_t *heard_ns)
{
    uint64_t until_ns = node->host.now_ns + BACKUP_LOST_MS * UINT64_C(1000000);
    uint64_t patience_ns = BACKUP_SILENCE_MS * UINT64_C(1000000);
    uint64_t last_ns = until_ns > patience_ns ? until_ns - patience_ns : 0;
    if (*heard_ns > last_ns) *heard_ns = last_ns;
}

void backup_peer_down(struct node *node, uint16_t number)
{
    backup_asked_peer_down(node, number);
    backup_share_peer_down(node, number);
}

void backup_free(struct node *node)
{
    ASSERT(node->backups.asked == NULL);
    backup_share_free(node);
    buffer_deinit(&node->backups.own);
}
