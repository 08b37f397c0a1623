#include "cluster/node/backup/backup_internal.h"

#include "base/codec.h"

/* Messages about backups, and when they are looked at. What a node says to itself waits in `own` until the turn ends,
 * so that nobody is answered while he still speaks. */

void backup_tell(struct node *node, uint16_t to, uint64_t id, enum backup_step step,
    uint32_t attempt, struct bytes content)
{
    enum { SHORT = 64 << 10 };
    struct buffer head = BUFFER_ON_STACK(BACKUP_HEAD);
    codec_put_u64(&head, id);
    codec_put_u32(&head, step);
    codec_put_u32(&head, attempt);
    if (to == node->config.number) { /* a failure is like a lost message */
        (void)!message_put(&node->backups.own, WIRE_BACKUP, 0, buffer_view(&head), content);
    } else {
        enum net_lane lane = content.size > SHORT ? NET_DATA : NET_CONTROL;
        (void)wire_send_pieces(&node->host, to, lane, WIRE_BACKUP, 0, buffer_view(&head), content);
    }
}

bool backup_on_message(struct node *node, uint16_t from, const struct message *message)
{
    struct codec_reader in = {.rest = message->body};
    uint64_t id = codec_get_u64(&in);
    uint32_t step = codec_get_u32(&in), attempt = codec_get_u32(&in);
    if (in.failed) return false;
    if (step >= BACKUP_PREPARING) {
        backup_on_answer(node, from, id, (enum backup_step)step, attempt, in.rest);
    } else {
        backup_share_on_message(node, from, id, (enum backup_step)step, attempt, in.rest);
    }
    return true;
}

/* False: nothing was said. */
static bool listen_to_itself(struct node *node)
{
    struct buffer said = node->backups.own;
    struct bytes rest = buffer_view(&said);
    struct message message;
    node->backups.own = (struct buffer){0};
    while (message_next(&rest, &message) == OK)
        (void)backup_on_message(node, node->config.number, &message);
    bool any = said.size > 0;
    buffer_deinit(&said);
    return any;
}

void backup_turn(struct node *node)
{
    do {
        for (int i = 0; i < BACKUPS_AT_ONCE; i++) {
            backup_share_turn(node, node->backups.shares[i]);
            backup_asked_turn(node->backups.asked[i]);
        }
    } while (listen_to_itself(node));
}

void backup_tick(struct node *node)
{
    for (int i = 0; i < BACKUPS_AT_ONCE; i++) {
        backup_share_tick(node, node->backups.shares[i]);
        backup_asked_tick(node, node->backups.asked[i]);
    }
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
    for (int i = 0; i < BACKUPS_AT_ONCE; i++) {
        backup_asked_peer_down(node, node->backups.asked[i], number);
        backup_share_peer_down(node, node->backups.shares[i], number);
    }
}

void node_backups_postpone(struct node *node, uint16_t member, uint64_t ns)
{
    for (int i = 0; i < BACKUPS_AT_ONCE; i++) {
        backup_asked_postpone(node->backups.asked[i], member, ns);
        backup_share_postpone(node, node->backups.shares[i], member, ns);
    }
}

void backup_free(struct node *node)
{
    for (int i = 0; i < BACKUPS_AT_ONCE; i++) {
        ASSERT(node->backups.asked[i] == NULL);
        backup_share_free(node, node->backups.shares[i]);
    }
    buffer_deinit(&node->backups.own);
}

bool backup_is_running(const struct node *node)
{
    for (int i = 0; i < BACKUPS_AT_ONCE; i++) {
        if (node->backups.asked[i] != NULL || node->backups.shares[i] != NULL) return true;
    }
    return false;
}
