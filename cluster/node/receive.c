#include "cluster/node/membership_internal.h"

#include "base/codec.h"

/* Frames of other nodes: who may say what, and who takes it. */

static void dispatch(struct node *node, const struct net_peer *from, enum net_lane lane,
    const struct message *message);

/* Of a message in parts, all that still comes is of no use, and it counts once. */
static void drop_parts(
    struct node *node, struct assembly *assembly, uint64_t id, enum node_drop reason)
{
    if (assembly->dropped != id) wire_dropped(&node->host, reason);
    assembly->dropped = id;
}

static void take_part(struct node *node, const struct net_peer *from, enum net_lane lane,
    const struct message *message)
{
    struct peer *peer = peer_of(node, from->node);
    struct codec_reader in = {.rest = message->body};
    uint64_t id = codec_get_u64(&in), total = codec_get_u64(&in);
    uint32_t offset = codec_get_u32(&in), type = codec_get_u32(&in);
    bool known = peer != NULL && id != 0 && type != WIRE_PART && type <= UINT16_MAX;
    if (!known || in.rest.size == 0 || total > (uint64_t)NODE_REQUEST_MAX + (8u << 20)) {
        wire_dropped(&node->host, NODE_DROP_MALFORMED);
        return;
    }
    struct assembly *assembly = &peer->assembly[lane];
    if (offset == 0) {
        buffer_reset(&assembly->body, 0);
        assembly->id = id;
        assembly->total = total;
    }
    /* a part before this one was lost: the rest is of no use */
    if (assembly->id != id || assembly->total != total || assembly->body.size != offset) {
        drop_parts(node, assembly, id, NODE_DROP_PART_MISSING);
        return;
    }
    bool fits = in.rest.size <= total - offset;
    if (!fits || buffer_append(&assembly->body, in.rest.at, in.rest.size) != OK) {
        drop_parts(node, assembly, id, fits ? NODE_DROP_NO_MEMORY : NODE_DROP_MALFORMED);
        assembly->id = 0;
        return;
    }
    ASSERT(assembly->body.size <= total);
    if (assembly->body.size < total) return;
    struct message whole = {
        .type = (uint16_t)type, .group = message->group, .body = buffer_view(&assembly->body)};
    dispatch(node, from, lane, &whole);
    buffer_reset(&assembly->body, 0);
    assembly->id = 0;
}

static void dispatch(struct node *node, const struct net_peer *from, enum net_lane lane,
    const struct message *message)
{
    ASSERT(from->node != 0 &&
        from->node != node->config.number); /* on_frame() took care of strangers */
    struct peer *peer = peer_of(node, from->node);
    bool raft = message->type == WIRE_RAFT || message->type == WIRE_APPEND;
    if (raft && (peer == NULL || !peer->confirms)) {
        wire_dropped(&node->host, NODE_DROP_UNCONFIRMED);
        return;
    }
    if (message->type >= WIRE_TYPES) {
        wire_unknown(&node->host, from->node, "message", message->type);
        return;
    }
    switch (message->type) {
    case WIRE_RAFT:
        group_on_message(&node->host, from->node, message);
        break;
    case WIRE_APPEND:
        group_on_append(&node->host, from->node, message);
        break;
    case WIRE_PART:
        take_part(node, from, lane, message);
        break;
    case WIRE_REQUEST:
    case WIRE_REPLY:
        requests_on_message(node, from->node, message);
        break;
    case WIRE_STAY:
        stays_on_message(node, from->node, message);
        break;
    case WIRE_SWIM:
        /* the message is padded to 8; the failure detector's codec knows its own end */
        table_copy_on_hint(node, from->node, message->group);
        swim_step(&node->membership.swim, from->node, message->body, node->host.now_ns / 1000000);
        detector_send(node);
        break;
    case WIRE_JOIN:
        announce_on_join(node, message);
        break;
    case WIRE_ANNOUNCE:
        announce_on_message(node, from->node, message);
        break;
    case WIRE_CONFIRMED:
        starts_on_confirmed(node, from->node, message->body, own_boot(node));
        break;
    case WIRE_REPORT:
        reports_on_message(node, from->node, message);
        break;
    case WIRE_ADDRESS:
        reports_on_address(node, from->node, message->body);
        break;
    case WIRE_LOAD:
        if (!loads_take(node, from->node, message->body))
            wire_dropped(&node->host, NODE_DROP_MALFORMED);
        break;
    case WIRE_TABLE_WANTED:
        table_copy_on_wanted(node, from->node, message->body);
        break;
    case WIRE_TABLE:
        table_copy_on_table(node, message->body);
        break;
    case WIRE_DIGEST_WANTED:
        digest_on_wanted(node, from->node);
        break;
    case WIRE_DIGEST:
        digest_on_message(node, message->body);
        break;
    case WIRE_MOVES:
        if (!moving_take(node, from->node, message->body))
            wire_dropped(&node->host, NODE_DROP_MALFORMED);
        break;
    case WIRE_RING:
        routing_on_message(node, from->node, message);
        break;
    case WIRE_STOPPING:
        if (peer != NULL) peer->stopping = true;
        break;
    case WIRE_JOIN_REPLY:
        wire_dropped(&node->host, NODE_DROP_LATE); /* an answer to an earlier question */
        break;
    case WIRE_BACKUP:
        backup_on_message(node, from->node, message);
        break;
    case WIRE_TOLD:
        if (node->config.told != NULL)
            node->config.told(node->config.ctx, from->node, message->body);
        break;
    case WIRE_MEND:
        if (wire_check(&node->host, message, 0) && node->host.groups[message->group] != NULL)
            mend_on_message(node->host.groups[message->group], from->node, message);
        break;
    default:
        catchup_on_message(&node->host, from->node, message);
        break;
    }
}

static void on_frame(
    void *receiver, const struct net_peer *from, enum net_lane lane, struct bytes frame)
{
    struct node *node = receiver;
    if (node->host.failed || node->host.opening) return;
    node->host.stats.frames_received++;
    struct message message;
    if (from->node == 0) {
        /* a stranger may ask to join and nothing else */
        if (message_next(&frame, &message) == OK && message.type == WIRE_JOIN)
            announce_on_join(node, &message);
        else
            wire_dropped(&node->host, NODE_DROP_STRANGER);
        return;
    }
    struct peer *peer = peer_of(node, from->node);
    if (peer == NULL || from->node == node->config.number) {
        wire_dropped(&node->host, NODE_DROP_STRANGER);
        return;
    }
    if (peer->boot != from->boot) {
        for (int i = 0; i < NET_LANES; i++)
            peer->assembly[i].id = peer->assembly[i].dropped = 0;
        peer->boot = from->boot;
        peer->stopping = false;
    }
    peer->heard_ns = node->host.now_ns;
    if (node->membership.table.count > 0 && from->node >= node->membership.table.next_number &&
        node_serves(node, META_RANGE))
        membership_outdated(node, from->node);
    enum err err;
    while ((err = message_next(&frame, &message)) == OK)
        dispatch(node, from, lane, &message);
    if (err != ERR_NOT_FOUND) wire_dropped(&node->host, NODE_DROP_MALFORMED);
}

static void on_event(void *receiver, uint16_t number, enum net_event event)
{
    struct node *node = receiver;
    if (!node->host.failed && !node->host.opening) membership_event(node, number, event);
}

void receive_start(struct node *node)
{
    const struct net *net = &node->config.io->net;
    if (net->ctx == NULL) return;
    struct net_identity identity = {
        .node = node->config.number, .incarnation = node->config.starts.count};
    memcpy(identity.cluster_id, node->config.cluster_id, sizeof identity.cluster_id);
    memcpy(identity.store_id, node->config.store_id, sizeof identity.store_id);
    net->start(net->ctx, &identity, node, on_frame, on_event);
    net->set_identity(net->ctx, &identity);
}
