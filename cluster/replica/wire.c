#include <stdlib.h>

#include "base/codec.h"
#include "base/hash.h"
#include "base/tentative_read.h"
#include "cluster/net/packing.h"
#include "cluster/replica/replica.h"

/* Messages to a peer collect in one buffer per lane and leave as few frames at the end of the turn.
 * Lazy ones (periodic heartbeats and their answers) wait a little longer for company. */

enum {
    FRAME_BYTES = 256 * 1024, /* a frame is sent when it reaches this */
    PART_BYTES = 192 * 1024,
    LAZY_MS = 120,
    PACKED_MEAN_MAX = 512, /* with larger messages, packing saves too little for its two copies */
};

struct lane_buffer {
    struct buffer frame; /* messages that leave at the end of the turn */
    size_t messages; /* in it */
    bool urgent; /* something other than lazy messages is in it */
};

struct outbox {
    uint16_t number; /* of the peer */
    struct lane_buffer lanes[NET_LANES];
    uint64_t lazy_ns; /* since when something lazy waits */
    uint64_t part_id; /* of the last message in parts */
};

const char *node_drop_name(enum node_drop reason)
{
    static const char *const names[NODE_DROP_REASONS] = {
        [NODE_DROP_QUEUE_FULL] = "queue_full",
        [NODE_DROP_NO_ADDRESS] = "no_address",
        [NODE_DROP_STRANGER] = "stranger",
        [NODE_DROP_MALFORMED] = "malformed",
        [NODE_DROP_PART_MISSING] = "part_missing",
        [NODE_DROP_UNCONFIRMED] = "unconfirmed",
        [NODE_DROP_UNKNOWN_RANGE] = "unknown_range",
        [NODE_DROP_NO_MEMORY] = "no_memory",
        [NODE_DROP_NO_ROOM] = "no_room",
        [NODE_DROP_AWAITS_SNAPSHOT] = "awaits_snapshot",
        [NODE_DROP_NOT_LEADER] = "not_leader",
        [NODE_DROP_EXPIRED] = "expired",
        [NODE_DROP_LATE] = "late",
        [NODE_DROP_UNKNOWN_KIND] = "unknown_kind",
    };
    ASSERT(reason < NODE_DROP_REASONS);
    return names[reason];
}

void wire_dropped(struct replica_host *host, enum node_drop reason)
{
    ASSERT(reason < NODE_DROP_REASONS);
    host->stats.dropped[reason]++;
}

bool wire_check(struct replica_host *host, const struct message *message, size_t size_min)
{
    bool known = message->group < host->group_slots;
    if (known && message->body.size >= size_min) return true;
    wire_dropped(host, known ? NODE_DROP_MALFORMED : NODE_DROP_UNKNOWN_RANGE);
    return false;
}

void wire_unknown(struct replica_host *host, uint16_t from, const char *what, uint32_t kind)
{
    struct host_wire *wire = &host->wire;
    uint64_t id = hash64(kind, bytes_of_text(what));
    wire_dropped(host, NODE_DROP_UNKNOWN_KIND);
    for (uint32_t i = 0; i < wire->unknown_count; i++) {
        if (wire->unknown[i] == id) return;
    }
    if (wire->unknown_count == sizeof wire->unknown / sizeof *wire->unknown) return;
    wire->unknown[wire->unknown_count++] = id;
    log_warn("a node of another version sent a message that this one does not know; upgrade all "
             "nodes to the same version",
        "member=%s what=%s kind=%u version=%s", host_label(host, from).text, what, kind,
        host->config.version);
}

/* Makes it if there was none. NULL: no network, no such peer, or no memory. */
static struct outbox *outbox_of(struct replica_host *host, uint16_t number)
{
    struct host_wire *wire = &host->wire;
    ASSERT(!in_read_phase());
    if (host->config.io->net.ctx == NULL || number == host->config.number) return NULL;
    if (number == 0 || number >= NET_BY_ADDRESS) return NULL;
    while (wire->outboxes.count <= number) {
        if (!ARRAY_ROOM(&wire->outboxes, 1)) return NULL;
        wire->outboxes.at[wire->outboxes.count++] = NULL;
    }
    struct outbox **place = &wire->outboxes.at[number];
    if (*place == NULL && (*place = calloc(1, sizeof **place)) != NULL) (*place)->number = number;
    return *place;
}

static void hand_over(
    struct replica_host *host, const struct outbox *outbox, enum net_lane lane, struct bytes frame)
{
    ASSERT(outbox->number != host->config.number);
    const struct net *net = &host->config.io->net;
    enum err err = net->send(net->ctx, outbox->number, lane, frame);
    /* a full queue or a peer without a connection: what was in it is lost, which every protocol expects */
    if (err == OK) {
        host->stats.frames_sent++;
        host->stats.frame_bytes_sent += frame.size;
    } else {
        host->stats.frames_dropped++;
        wire_dropped(host, err == ERR_NOT_FOUND ? NODE_DROP_NO_ADDRESS : NODE_DROP_QUEUE_FULL);
    }
}

/* Replaces several small messages by one WIRE_PACKED, if that is shorter. */
static void pack_frame(struct replica_host *host, struct lane_buffer *buffer)
{
    struct bytes frame = buffer_view(&buffer->frame);
    struct buffer *packed = &host->wire.packed;
    if (buffer->messages < 2 || frame.size > PACKING_FRAME_MAX ||
        frame.size > buffer->messages * PACKED_MEAN_MAX || !host->config.hooks->may_pack(host))
        return;
    buffer_reset(packed, SIZE_MAX);
    if (!packing_pack(frame, packed) || message_size(packed->size) >= frame.size) return;
    buffer_reset(&buffer->frame, SIZE_MAX);
    bool fits = message_put(&buffer->frame, WIRE_PACKED, 0, buffer_view(packed), bytes_of(NULL, 0));
    ASSERT(fits);
}

static void send_frame(struct replica_host *host, struct outbox *outbox, enum net_lane lane)
{
    struct lane_buffer *buffer = &outbox->lanes[lane];
    if (buffer->frame.size == 0) return;
    pack_frame(host, buffer);
    hand_over(host, outbox, lane, buffer_view(&buffer->frame));
    buffer_reset(&buffer->frame, 2 * FRAME_BYTES);
    buffer->messages = 0;
    buffer->urgent = false;
    if (lane == NET_CONTROL) outbox->lazy_ns = 0;
}

uint8_t *wire_reserve(struct replica_host *host, uint16_t to, enum net_lane lane,
    enum wire_type type, uint32_t group, size_t size)
{
    ASSERT(message_size(size) <= NET_FRAME_MAX);
    struct outbox *outbox = outbox_of(host, to);
    if (outbox == NULL) return NULL;
    struct lane_buffer *buffer = &outbox->lanes[lane];
    size_t used = buffer_view(&buffer->frame).size;
    if (used > 0 && used + message_size(size) > FRAME_BYTES) send_frame(host, outbox, lane);
    buffer->messages++;
    buffer->urgent = true;
    uint8_t *at = message_reserve(&buffer->frame, (uint16_t)type, group, size);
    if (at == NULL) wire_dropped(host, NODE_DROP_NO_MEMORY);
    return at;
}

uint8_t *wire_add(struct replica_host *host, uint16_t to, enum net_lane lane, enum wire_type type,
    uint32_t group, size_t size)
{
    uint8_t *at = wire_reserve(host, to, lane, type, group, size);
    if (at != NULL) memset(at, 0, size);
    return at;
}

uint8_t *wire_add_lazy(
    struct replica_host *host, uint16_t to, enum wire_type type, uint32_t group, size_t size)
{
    struct outbox *outbox = outbox_of(host, to);
    if (outbox == NULL) return NULL;
    bool urgent = outbox->lanes[NET_CONTROL].urgent;
    uint8_t *at = wire_add(host, to, NET_CONTROL, type, group, size);
    if (at == NULL) return NULL;
    outbox->lanes[NET_CONTROL].urgent = urgent;
    if (outbox->lazy_ns == 0) outbox->lazy_ns = host->now_ns == 0 ? 1 : host->now_ns;
    return at;
}

static bool send_parts(struct replica_host *host, uint16_t to, enum net_lane lane,
    enum wire_type type, uint32_t group, struct bytes head, struct bytes body)
{
    struct outbox *outbox = outbox_of(host, to);
    if (outbox == NULL) return false;
    ASSERT(head.size <= PART_BYTES);
    uint64_t id = ++outbox->part_id;
    size_t total = head.size + body.size;
    const struct net *net = &host->config.io->net;
    if (net->expect != NULL && (type == WIRE_REQUEST || type == WIRE_REPLY))
        net->expect(net->ctx, to, lane, total);
    for (size_t offset = 0; offset < total;) {
        progress_report();
        size_t size = total - offset < PART_BYTES ? total - offset : PART_BYTES;
        uint8_t *at = wire_add(host, to, lane, WIRE_PART, group, WIRE_PART_HEADER + size);
        if (at == NULL) return false;
        struct buffer out = buffer_fixed(at, WIRE_PART_HEADER + size);
        codec_put_u64(&out, id);
        codec_put_u64(&out, total);
        codec_put_u32(&out, (uint32_t)offset);
        codec_put_u32(&out, type);
        size_t of_head = offset == 0 ? head.size : 0;
        codec_put_bytes(&out, bytes_of(head.at, of_head));
        codec_put_bytes(&out, bytes_of(body.at + (offset + of_head - head.size), size - of_head));
        offset += size;
    }
    return true;
}

bool wire_send_pieces(struct replica_host *host, uint16_t to, enum net_lane lane,
    enum wire_type type, uint32_t group, struct bytes head, struct bytes body)
{
    if (head.size + body.size > PART_BYTES)
        return send_parts(host, to, lane, type, group, head, body);
    uint8_t *at = wire_reserve(host, to, lane, type, group, head.size + body.size);
    if (at == NULL) return false;
    if (head.size > 0) memcpy(at, head.at, head.size);
    if (body.size > 0) memcpy(at + head.size, body.at, body.size);
    return true;
}

void wire_send(struct replica_host *host, uint16_t to, enum net_lane lane, enum wire_type type,
    uint32_t group, struct bytes body)
{
    (void)wire_send_pieces(host, to, lane, type, group, bytes_of(NULL, 0), body);
}

void wire_send_words(struct replica_host *host, uint16_t to, enum net_lane lane,
    enum wire_type type, uint32_t group, const uint64_t *words, size_t count)
{
    uint8_t *at = wire_add(host, to, lane, type, group, count * 8);
    for (size_t i = 0; at != NULL && i < count; i++)
        store_u64(at + i * 8, words[i]);
}

void wire_encode_raft(uint8_t *at, const struct raft_message *message)
{
    ASSERT(message->type >= RAFT_PREVOTE && message->type <= RAFT_TIMEOUT_NOW);
    store_u64(at,
        (uint64_t)message->type | (message->reject ? 1u << 8 : 0) |
            (message->forced ? 1u << 9 : 0) | (message->lazy ? 1u << 10 : 0) |
            (message->whole ? 1u << 11 : 0));
    store_u64(at + 8, message->term);
    store_u64(at + 16, message->index);
    store_u64(at + 24, message->log_term);
    store_u64(at + 32, message->hint);
    store_u64(at + 40, message->commit);
    store_u64(at + 48, message->round);
}

enum err wire_decode_raft(struct bytes bytes, struct raft_message *message_out)
{
    if (bytes.size < WIRE_RAFT_SIZE) return ERR_CORRUPT;
    uint64_t word = load_u64(bytes.at);
    *message_out = (struct raft_message){
        .type = (uint8_t)word,
        .reject = (word >> 8 & 1) != 0,
        .forced = (word >> 9 & 1) != 0,
        .lazy = (word >> 10 & 1) != 0,
        .whole = (word >> 11 & 1) != 0,
        .term = load_u64(bytes.at + 8),
        .index = load_u64(bytes.at + 16),
        .log_term = load_u64(bytes.at + 24),
        .hint = load_u64(bytes.at + 32),
        .commit = load_u64(bytes.at + 40),
        .round = load_u64(bytes.at + 48),
    };
    bool known = message_out->type >= RAFT_PREVOTE && message_out->type <= RAFT_TIMEOUT_NOW;
    /* No elections get there. Taken over, it would leave no term for the next one. */
    bool reached = message_out->term <= UINT64_MAX / 2;
    return known && reached && word >> 12 == 0 ? OK : ERR_CORRUPT;
}

/* what elections hang on has a lane of its own; what every operation needs shares frames with the data */
static enum net_lane lane_of(const struct raft_message *message)
{
    switch (message->type) {
    case RAFT_APPEND_REPLY:
        return NET_DATA;
    case RAFT_HEARTBEAT:
    case RAFT_HEARTBEAT_REPLY:
        return message->lazy ? NET_CONTROL : NET_DATA;
    default:
        return NET_CONTROL;
    }
}

void wire_send_raft(struct replica_host *host, uint16_t group, const struct raft_message *message)
{
    ASSERT(message->type != RAFT_APPEND); /* it has entries: group_send_run() */
    enum net_lane lane = lane_of(message);
    bool lazy = message->lazy && lane == NET_CONTROL;
    size_t size = WIRE_RAFT_SIZE + sizeof(lsn_t);
    uint8_t *at = lazy ? wire_add_lazy(host, message->to, WIRE_RAFT, group, size)
                       : wire_add(host, message->to, lane, WIRE_RAFT, group, size);
    if (at == NULL) return;
    wire_encode_raft(at, message);
    store_u64(at + WIRE_RAFT_SIZE, host->log.durable); /* for cluster/node/membership/moved.h */
}

void wire_hurry(struct replica_host *host)
{
    for (size_t to = 0; to < host->wire.outboxes.count; to++) {
        struct outbox *outbox = host->wire.outboxes.at[to];
        if (outbox != NULL && outbox->lazy_ns != 0) outbox->lanes[NET_CONTROL].urgent = true;
    }
}

void wire_flush(struct replica_host *host, uint16_t to, bool lazy_too)
{
    struct outbox *outbox = to < host->wire.outboxes.count ? host->wire.outboxes.at[to] : NULL;
    if (outbox == NULL) return;
    bool lazy_due = lazy_too && outbox->lazy_ns != 0 &&
        host->now_ns - outbox->lazy_ns >= (uint64_t)LAZY_MS * 1000000;
    for (int lane = 0; lane < NET_LANES; lane++) {
        if (outbox->lanes[lane].urgent || (lane == NET_CONTROL && lazy_due))
            send_frame(host, outbox, (enum net_lane)lane);
    }
}

void wire_send_frame(struct replica_host *host, uint16_t to, enum net_lane lane, struct bytes frame)
{
    struct outbox *outbox = outbox_of(host, to);
    if (outbox == NULL) return;
    send_frame(host, outbox, lane); /* what was said before it goes first */
    hand_over(host, outbox, lane, frame);
}

size_t wire_queued(struct replica_host *host, uint16_t to, enum net_lane lane)
{
    const struct net *net = &host->config.io->net;
    struct outbox *outbox = outbox_of(host, to);
    if (outbox == NULL) return SIZE_MAX;
    return net->queued(net->ctx, to, lane) + buffer_view(&outbox->lanes[lane].frame).size;
}

void wire_free(struct replica_host *host)
{
    for (size_t i = 0; i < host->wire.outboxes.count; i++) {
        struct outbox *outbox = host->wire.outboxes.at[i];
        for (int lane = 0; outbox != NULL && lane < NET_LANES; lane++)
            buffer_deinit(&outbox->lanes[lane].frame);
        free(outbox);
    }
    free(host->wire.outboxes.at);
    buffer_deinit(&host->wire.packed);
    buffer_deinit(&host->wire.unpacked);
}
