#include "cluster/node/membership/membership_internal.h"

#include "base/codec.h"
#include "base/units.h"
#include "cluster/net/packing.h"

/* Frames of other nodes: who may say what, and who takes it. */

enum {
    FRAMES_PER_POLL = 256,
    POSTPONED_MAX = 32 << 20, /* bytes; further messages are dropped, as by a full queue */
    TRANSFER_MIN = 8 << 20, /* bytes of a message that may take longer than a deadline */
};

static void dispatch(
    struct node *node, struct peer *peer, enum net_lane lane, const struct message *message);

/* An event or a message that has come during a long command; the body follows. */
struct postponed {
    uint64_t boot; /* of the sender */
    uint16_t from;
    enum net_event event; /* if the message has type 0 */
    enum net_lane lane;
    struct message message;
};

static void postpone(struct node *node, struct postponed item)
{
    struct buffer *all = &node->keepalive.postponed;
    if ((all->size > POSTPONED_MAX && item.message.type != 0) ||
        buffer_reserve(all, sizeof item + item.message.body.size) == NULL) {
        wire_dropped(&node->host, NODE_DROP_QUEUE_FULL);
        return;
    }
    codec_put_bytes(all, bytes_of(&item, sizeof item));
    codec_put_bytes(all, item.message.body);
}

/* Its handler touches nothing that an open transaction, or the code around it, relies on. */
static bool is_harmless(const struct message *message)
{
    uint16_t type = message->type;
    return type == WIRE_WORKING || type == WIRE_KILL || type == WIRE_SWIM || type == WIRE_LOAD ||
        type == WIRE_PART || request_is_plain(message) ||
        (type == WIRE_STAY && stay_message_is_keepalive(message));
}

/* Of a message in parts, all that still comes is of no use, and it counts once. */
static void drop_parts(
    struct node *node, struct assembly *assembly, uint64_t id, enum node_drop reason)
{
    if (assembly->dropped != id) wire_dropped(&node->host, reason);
    assembly->dropped = id;
}

static bool take_part(
    struct node *node, struct peer *peer, enum net_lane lane, const struct message *message)
{
    struct codec_reader in = {.rest = message->body};
    uint64_t id = codec_get_u64(&in), total = codec_get_u64(&in);
    uint32_t offset = codec_get_u32(&in), type = codec_get_u32(&in);
    bool known = id != 0 && type != WIRE_PART && type <= UINT16_MAX;
    if (!known || in.rest.size == 0 || total > (uint64_t)NODE_REQUEST_MAX + (8u << 20))
        return false;
    struct assembly *assembly = &peer->assembly[lane];
    if (offset == 0) {
        buffer_reset(&assembly->body, 0);
        assembly->id = id;
        assembly->total = total;
    }
    /* a part before this one was lost: the rest is of no use */
    if (assembly->id != id || assembly->total != total || assembly->body.size != offset) {
        drop_parts(node, assembly, id, NODE_DROP_PART_MISSING);
        return true;
    }
    bool fits = in.rest.size <= total - offset;
    /* a buffer that grows step by step may be copied in one long pause */
    if (offset >= TRANSFER_MIN) (void)buffer_reserve(&assembly->body, total - offset);
    if (!fits || buffer_append(&assembly->body, in.rest.at, in.rest.size) != OK) {
        drop_parts(node, assembly, id, fits ? NODE_DROP_NO_MEMORY : NODE_DROP_MALFORMED);
        assembly->id = 0;
        return true;
    }
    ASSERT(assembly->body.size <= total);
    if (total >= TRANSFER_MIN) keepalive_note_transfer(&node->host);
    if (assembly->body.size < total) return true;
    struct message whole = {
        .type = (uint16_t)type, .group = message->group, .body = buffer_view(&assembly->body)};
    dispatch(node, peer, lane, &whole);
    buffer_reset(&assembly->body, 0);
    assembly->id = 0;
    return true;
}

/* Older releases send no LSN. A later start may have a shorter WAL, if the cluster has accepted an older copy. */
static void note_wal_end(struct peer *peer, struct bytes body)
{
    if (body.size < WIRE_RAFT_SIZE + sizeof(lsn_t)) return;
    lsn_t lsn = load_u64(body.at + WIRE_RAFT_SIZE);
    if (peer->started > peer->wal_end.start || lsn > peer->wal_end.lsn)
        peer->wal_end = (struct wal_end){peer->number, peer->started, lsn};
}

/* Passes the message to the handler of its type. False: the message is malformed. */
static bool handle(
    struct node *node, struct peer *peer, enum net_lane lane, const struct message *message)
{
    uint16_t from = peer->number;
    switch (message->type) {
    case WIRE_RAFT:
        note_wal_end(peer, message->body);
        group_on_message(&node->host, from, message);
        return true;
    case WIRE_APPEND:
        group_on_append(&node->host, from, message);
        return true;
    case WIRE_PART:
        return take_part(node, peer, lane, message);
    case WIRE_PACKED:
        return false; /* it is valid only as a whole frame */
    case WIRE_REQUEST:
    case WIRE_REPLY:
        return requests_on_message(node, from, message);
    case WIRE_READ_INDEX:
    case WIRE_READ_INDEX_REPLY:
        return read_index_on_message(node, from, message);
    case WIRE_WORKING:
    case WIRE_KILL:
        return keepalive_on_message(node, peer, message);
    case WIRE_STAY:
        return stays_on_message(node, from, message);
    case WIRE_SWIM:
        /* the message is padded to 8; the failure detector's codec knows its own end */
        table_copy_on_hint(node, from, message->group);
        swim_step(&node->membership.swim, from, message->body, node->host.now_ns / MILLISECOND);
        detector_send(node);
        return true;
    case WIRE_JOIN:
        return announce_on_join(node, message);
    case WIRE_ANNOUNCE:
        return announce_on_message(node, peer, message);
    case WIRE_CONFIRMED:
        return starts_on_confirmed(node, peer, message->body, own_boot(node));
    case WIRE_REPORT:
        return reports_on_message(node, from, message);
    case WIRE_ADDRESS:
        return reports_on_address(node, peer, message->body);
    case WIRE_LOAD:
        return loads_take(node, from, message->body);
    case WIRE_TABLE_WANTED:
        table_copy_on_wanted(node, from, message->body, message->group != 0);
        return true;
    case WIRE_TABLE:
        return table_copy_on_table(node, message->body, message->group != 0);
    case WIRE_DIGEST_WANTED:
        digest_on_wanted(node, from);
        return true;
    case WIRE_DIGEST:
        return digest_on_message(node, message->body);
    case WIRE_MOVES:
        return moving_take(node, from, message->body);
    case WIRE_RING:
        return routing_on_message(node, from, message, requests_route_again);
    case WIRE_STOPPING:
        peer->stopping = true;
        return true;
    case WIRE_JOIN_REPLY:
    case WIRE_MOVED:
    case WIRE_MOVED_REPLY:
        wire_dropped(&node->host, NODE_DROP_LATE); /* an answer to an earlier question */
        return true;
    case WIRE_BACKUP:
        return backup_on_message(node, from, message);
    case WIRE_TOLD:
        if (node->config.told != NULL) node->config.told(node->config.ctx, from, message->body);
        return true;
    case WIRE_MEND:
        if (!wire_check(&node->host, message, 0) || node->host.groups[message->group] == NULL)
            return true;
        return mend_on_message(node->host.groups[message->group], from, message);
    default:
        catchup_on_message(&node->host, from, message);
        return true;
    }
}

static void dispatch(
    struct node *node, struct peer *peer, enum net_lane lane, const struct message *message)
{
    ASSERT(peer->number != node->config.number); /* on_frame() took care of strangers */
    bool raft = message->type == WIRE_RAFT || message->type == WIRE_APPEND ||
        message->type == WIRE_READ_INDEX || message->type == WIRE_READ_INDEX_REPLY;
    if (node->keepalive.postpones && !is_harmless(message))
        postpone(
            node, (struct postponed){peer->boot, peer->number, .lane = lane, .message = *message});
    else if (raft && !peer->confirms)
        wire_dropped(&node->host, NODE_DROP_UNCONFIRMED);
    else if (message->type >= WIRE_TYPES)
        wire_unknown(&node->host, peer->number, "message", message->type);
    else if (!handle(node, peer, lane, message))
        wire_dropped(&node->host, NODE_DROP_MALFORMED);
}

/* Returns the messages of a frame, packed or not; none if they cannot be unpacked. */
static struct bytes unpack(struct replica_host *host, struct bytes frame)
{
    struct buffer *unpacked = &host->wire.unpacked;
    struct bytes rest = frame;
    struct message first;
    if (message_next(&rest, &first) != OK || first.type != WIRE_PACKED || rest.size > 0)
        return frame;
    buffer_reset(unpacked, SIZE_MAX);
    enum err err = packing_unpack(first.body, unpacked);
    if (err == OK) return buffer_view(unpacked);
    wire_dropped(host, err == ERR_NOMEM ? NODE_DROP_NO_MEMORY : NODE_DROP_MALFORMED);
    return rest;
}

/* A node without a number may only ask to join, or about its move. */
static void on_stranger(struct node *node, struct bytes frame)
{
    struct message message;
    bool is_valid = message_next(&frame, &message) == OK;
    if (is_valid && (node->moved.checking || message.type == WIRE_MOVED)) {
        if (!moved_on_message(node, &message)) wire_dropped(&node->host, NODE_DROP_MALFORMED);
    } else if (!is_valid || message.type != WIRE_JOIN) {
        wire_dropped(&node->host, NODE_DROP_STRANGER);
    } else if (!announce_on_join(node, &message)) {
        wire_dropped(&node->host, NODE_DROP_MALFORMED);
    }
}

static void on_frame(
    void *receiver, const struct net_peer *from, enum net_lane lane, struct bytes frame)
{
    struct node *node = receiver;
    if (node->host.failed || node->host.opening) return;
    node->host.stats.frames_received++;
    struct message message;
    if (from->node == 0 || node->moved.checking) {
        if (!node->keepalive.postpones) on_stranger(node, frame); /* else it asks again */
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
    frame = unpack(&node->host, frame);
    enum err err;
    while ((err = message_next(&frame, &message)) == OK)
        dispatch(node, peer, lane, &message);
    if (err != ERR_NOT_FOUND) wire_dropped(&node->host, NODE_DROP_MALFORMED);
    if (!node->keepalive.postpones) detector_after_frame(node, peer);
}

static void on_event(void *receiver, uint16_t number, enum net_event event)
{
    struct node *node = receiver;
    if (node->host.failed || node->host.opening) return;
    if (node->keepalive.postpones)
        postpone(node, (struct postponed){.from = number, .event = event});
    else if (!node->moved.checking)
        membership_event(node, number, event);
    else if (event == NET_PEER_UP && node->moved.connected_ns == 0)
        node->moved.connected_ns = node->host.now_ns;
}

static void take_postponed(struct node *node)
{
    struct bytes rest = buffer_view(&node->keepalive.postponed);
    for (size_t count = 0; rest.size > 0 && !node->host.failed; count++) {
        struct postponed item;
        memcpy(&item, bytes_take(&rest, sizeof item).at, sizeof item);
        item.message.body = bytes_take(&rest, item.message.body.size);
        struct peer *peer = peer_of(node, item.from);
        if (item.message.type == 0) {
            on_event(node, item.from, item.event);
        } else if (peer != NULL && peer->boot == item.boot) {
            dispatch(node, peer, item.lane, &item.message);
        }
        progress_count(count);
    }
    buffer_deinit(&node->keepalive.postponed);
}

void receive_poll(struct node *node)
{
    const struct net *net = &node->config.io->net;
    if (node->keepalive.postponed.size > 0 && !node->keepalive.postpones) take_postponed(node);
    if (net->ctx != NULL) (void)net->poll(net->ctx, FRAMES_PER_POLL);
}

void node_poll_while_busy(struct node *node)
{
    node->keepalive.postpones = true;
    receive_poll(node);
    node->keepalive.postpones = false;
    peers_flush(node, false);
}

void receive_start(struct node *node)
{
    const struct net *net = &node->config.io->net;
    if (net->ctx == NULL) return;
    struct net_identity identity = {
        .node = node->config.number, .incarnation = node->config.starts.count};
    memcpy(identity.cluster_id, node->config.cluster_id, sizeof identity.cluster_id);
    if (node->moved.checking) identity = (struct net_identity){0};
    memcpy(identity.store_id, node->config.store_id, sizeof identity.store_id);
    net->start(net->ctx, &identity, node, on_frame, on_event);
    net->set_identity(net->ctx, &identity);
}
