#include "cluster/node/membership/moved.h"

#include <stdio.h>

#include "base/units.h"
#include "cluster/node/membership/join.h"
#include "cluster/node/membership/membership_internal.h"

/* WIRE_MOVED:       cluster id | u64 member | u64 start | u64 LSN | the asker's announcement
 * WIRE_MOVED_REPLY: u64 boot of the asker | why it is refused, or nothing
 *
 * In both, `group` is the member whose known address was asked; 0 for any other address. */

enum {
    ASK_AGAIN_MS = 250,
    /* From the first connection on: members that are down or run an older release never reply. */
    PATIENCE_MS = 2000,
    QUESTION_MAX = 40 + JOIN_MESSAGE_MAX,
};

struct wal_end node_next_wal_end(const struct node *node, uint16_t after)
{
    const struct peer *peer = peer_after(node, after);
    while (peer != NULL && peer->wal_end.start == 0)
        peer = peer_after(node, peer->number);
    return peer != NULL ? peer->wal_end : (struct wal_end){0};
}

void node_set_wal_end(struct node *node, struct wal_end end)
{
    if (end.member == node->config.number) {
        node->moved.own_end = end;
    } else if (peer_of(node, end.member) != NULL) {
        peer_of(node, end.member)->wal_end = end;
    }
}

bool node_is_checking_move(const struct node *node)
{
    return node->moved.checking;
}

/* ---- the member that is asked ---- */

static bool is_current(const struct node *node, const struct peer *peer, struct wal_end has,
    const struct members_identity *identity, struct members_decision *decision_out)
{
    const struct member *member = members_by_number(&node->membership.table, peer->number);
    if (member != NULL && member->dropped) return true; /* it is told so when it announces itself */
    if (!start_is_new(node, peer, identity, decision_out)) return false;
    /* a later start that the cluster has accepted may have been that of an older copy */
    if (member != NULL && member->incarnation > peer->wal_end.start) return true;
    if (peer->wal_end.start > has.start || peer->wal_end.lsn <= has.lsn) return true;
    snprintf(decision_out->detail, sizeof decision_out->detail,
        "this data directory is an older copy that lacks what %s has acknowledged since; start the "
        "original, or if that is lost for good, start this one once with --accept-older-copy",
        identity->name);
    return false;
}

static bool on_question(struct node *node, const struct message *message)
{
    struct codec_reader in = {.rest = message->body};
    struct bytes cluster = codec_get_bytes(&in, sizeof node->config.cluster_id);
    struct wal_end has = {.member = (uint16_t)codec_get_u64(&in)};
    has.start = codec_get_u64(&in);
    has.lsn = codec_get_u64(&in);
    struct join_question question;
    if (in.failed || join_question_decode(in.rest, &question) != OK) return false;
    if (memcmp(cluster.at, node->config.cluster_id, cluster.size) != 0) return true;
    const struct members_identity *identity = &question.identity;
    const struct peer *peer = peer_find(node, has.member);
    struct members_decision decision = {0};
    struct buffer reply = BUFFER_ON_STACK(8 + MEMBERS_DETAIL_MAX);
    codec_put_u64(&reply, identity->starts.boots[0]);
    if (peer != NULL && !is_current(node, peer, has, identity, &decision)) {
        log_warn("a node at a new address is refused", "name=%s peer=%s why=\"%s\"", identity->name,
            identity->peer, decision.detail);
        codec_put_bytes(&reply, bytes_of_text(decision.detail));
    }
    send_to_address(node, identity->peer,
        (struct message){WIRE_MOVED_REPLY, 0, message->group, buffer_view(&reply)});
    return true;
}

/* ---- the node that has moved ---- */

static struct message question_for(const struct node *node, uint16_t member, uint8_t *at)
{
    struct buffer out = buffer_fixed(at, QUESTION_MAX);
    codec_put_bytes(&out, bytes_of(node->config.cluster_id, sizeof node->config.cluster_id));
    codec_put_u64(&out, node->config.number);
    codec_put_u64(&out, node->moved.own_end.start);
    codec_put_u64(&out, node->moved.own_end.lsn);
    struct join_question own = {.identity = own_identity(node)};
    size_t size = out.size + join_question_encode(at + out.size, &own);
    return (struct message){.type = WIRE_MOVED, .group = member, .body = bytes_of(at, size)};
}

static void ask(struct node *node, uint16_t slot, uint16_t member, const char *address)
{
    const struct net *net = &node->config.io->net;
    uint8_t bytes[QUESTION_MAX];
    uint16_t number = NET_BY_ADDRESS + slot;
    if (slot >= JOIN_SEEDS_MAX || net->set_peer(net->ctx, number, address) != OK) return;
    struct message question = question_for(node, member, bytes);
    if (net->queued(net->ctx, number, NET_CONTROL) == 0) message_send(net, number, &question);
}

static void ask_all(struct node *node)
{
    uint16_t slot = 0;
    PEER_EACH (node, peer) {
        if (peer->address[0] != '\0') ask(node, slot++, peer->number, peer->address);
    }
    for (const char *const *hint = node->config.hints; hint != NULL && *hint != NULL; hint++)
        ask(node, slot++, 0, *hint);
}

bool moved_tick(struct node *node)
{
    struct node_moved *moved = &node->moved;
    const struct net *net = &node->config.io->net;
    uint64_t now_ns = node->host.now_ns;
    ASSERT(moved->checking);
    if (node->membership.refused || moved->own_end.member == 0) return false;
    bool all_agree = node->membership.alone || moved->connected_ns != 0;
    PEER_EACH (node, peer) {
        ASSERT(!peer->addressed);
        all_agree &= peer->address[0] == '\0' || peer->accepts_move;
    }
    if (all_agree ||
        (moved->connected_ns != 0 && now_ns - moved->connected_ns > PATIENCE_MS * MILLISECOND)) {
        for (uint32_t slot = 0; slot < JOIN_SEEDS_MAX; slot++)
            (void)net->set_peer(net->ctx, (uint16_t)(NET_BY_ADDRESS + slot), NULL);
        return true;
    }
    if (now_ns < moved->ask_ns) return false;
    moved->ask_ns = now_ns + ASK_AGAIN_MS * MILLISECOND;
    ask_all(node);
    return false;
}

static void on_reply(struct node *node, const struct message *message)
{
    struct codec_reader in = {.rest = message->body};
    if (codec_get_u64(&in) != own_boot(node)) return;
    if (in.rest.size > 0) {
        announce_refuse_self(node, "%.*s", (int)in.rest.size, (const char *)in.rest.at);
    } else if (peer_find(node, message->group) != NULL) {
        peer_of(node, (uint16_t)message->group)->accepts_move = true;
    }
}

bool moved_on_message(struct node *node, const struct message *message)
{
    uint8_t bytes[QUESTION_MAX];
    struct join_question other;
    if (message->type == WIRE_MOVED) return on_question(node, message);
    ASSERT(node->moved.checking);
    if (message->type == WIRE_MOVED_REPLY) on_reply(node, message);
    /* if all members have moved, this may be the only way to find one */
    if (message->type == WIRE_ANNOUNCE && join_question_decode(message->body, &other) == OK)
        send_to_address(node, other.identity.peer, question_for(node, 0, bytes));
    return true;
}
