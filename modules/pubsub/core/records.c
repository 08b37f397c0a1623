#include "modules/pubsub/core/internal.h"

/* What the stream from one node to another carries. Each record is a u32 size and one of:
 *
 *   MESSAGE   u8 1 | u8 kind | text channel | payload
 *   INTEREST  u8 2 | u8 kind | text name | u32 subscribers      in the place of what was said of that topic before
 *   SETTING   u8 3 | u64 version | u32 setting
 *   MARK      u8 4 | u64 changes                                all of them are before it in the stream
 *   GAP       u8 5 | u8 kind | name                             a message was dropped; kind 255: of any topic
 *   ORDERED   u8 6 | u8 enum order_role | position | if the role is that of a message: as MESSAGE, from its kind on
 *
 * A position is u16 range | u16 node | u64 epoch | u64 count. */

enum { RECORD_MESSAGE = 1, RECORD_INTEREST, RECORD_SETTING, RECORD_MARK, RECORD_GAP };
enum { ANY_TOPIC = 255 };

static void put_head(struct link *link, uint8_t type, size_t size)
{
    codec_put_u32(&link->out, (uint32_t)(1 + size));
    codec_put_u8(&link->out, type);
    if (type == RECORD_MESSAGE || type == RECORD_GAP)
        link->messages_end = link->acked + buffer_view(&link->out).size + size;
}

void record_put_message(
    struct link *link, enum topic_kind kind, struct bytes channel, struct bytes payload)
{
    put_head(link, RECORD_MESSAGE, 1 + 4 + channel.size + payload.size);
    codec_put_u8(&link->out, (uint8_t)kind);
    codec_put_text(&link->out, channel);
    (void)!buffer_append(&link->out, payload.at, payload.size); /* out.failed */
}

void pubsub_put_position(struct buffer *out, struct pubsub_position position)
{
    codec_put_u16(out, position.range);
    codec_put_u16(out, position.node);
    codec_put_u64(out, position.epoch);
    codec_put_u64(out, position.count);
}

struct pubsub_position pubsub_get_position(struct codec_reader *reader)
{
    struct pubsub_position position = {.range = codec_get_u16(reader)};
    position.node = codec_get_u16(reader);
    position.epoch = codec_get_u64(reader);
    position.count = codec_get_u64(reader);
    return position;
}

void record_put_ordered(struct link *link, const struct ordered_record *record)
{
    const struct pubsub_message *message = &record->message;
    bool is_message = record->role < ORDER_PASSED;
    size_t size = is_message ? 1 + 4 + message->channel.size + message->payload.size : 0;
    put_head(link, RECORD_ORDERED, 1 + PUBSUB_POSITION_SIZE + size);
    codec_put_u8(&link->out, (uint8_t)record->role);
    pubsub_put_position(&link->out, record->position);
    if (!is_message) return;
    codec_put_u8(&link->out, (uint8_t)message->kind);
    codec_put_text(&link->out, message->channel);
    codec_put_bytes(&link->out, message->payload);
    link->messages_end = link->acked + buffer_view(&link->out).size;
}

void record_turn_into_wait(uint8_t *record)
{
    record[1] = ORDER_AFTER;
}

void record_put_interest(struct link *link, const struct topic *topic, size_t count)
{
    put_head(link, RECORD_INTEREST, 1 + 4 + topic->size + 4);
    codec_put_u8(&link->out, (uint8_t)topic->kind);
    codec_put_text(&link->out, topic_name(topic));
    codec_put_u32(&link->out, (uint32_t)count);
}

void record_put_setting(struct link *link, const struct pubsub *pubsub)
{
    put_head(link, RECORD_SETTING, 8 + 4);
    codec_put_u64(&link->out, pubsub->setting_version);
    codec_put_u32(&link->out, pubsub->setting);
}

void record_put_mark(struct link *link, uint64_t changes)
{
    put_head(link, RECORD_MARK, 8);
    codec_put_u64(&link->out, changes);
    link->marked = changes;
}

void record_put_gap(struct link *link, const struct topic *topic)
{
    struct bytes name = topic != NULL ? topic_name(topic) : bytes_of("", 0);
    put_head(link, RECORD_GAP, 1 + name.size);
    codec_put_u8(&link->out, topic != NULL ? (uint8_t)topic->kind : ANY_TOPIC);
    codec_put_bytes(&link->out, name);
}

static bool take_gap(struct pubsub *pubsub, struct codec_reader *reader)
{
    uint8_t kind = codec_get_u8(reader);
    if (reader->failed) return false;
    const struct topic *named =
        kind < TOPIC_KINDS ? topic_find(pubsub, (enum topic_kind)kind, reader->rest) : NULL;
    if (named != NULL) topic_report_gap(pubsub, named);
    if (kind == ANY_TOPIC) topics_report_gap(pubsub);
    return true;
}

static inline bool get_message(struct codec_reader *reader, struct pubsub_message *message_out)
{
    uint8_t kind = codec_get_u8(reader);
    struct bytes channel = codec_get_text(reader);
    if (reader->failed || kind == TOPIC_PATTERN || kind >= TOPIC_KINDS) return false;
    *message_out = (struct pubsub_message){
        .kind = (enum topic_kind)kind, .channel = channel, .payload = reader->rest};
    return true;
}

static bool take_message(
    struct pubsub *pubsub, const struct link *link, struct codec_reader *reader)
{
    struct pubsub_message message;
    if (!get_message(reader, &message)) return false;
    topics_deliver(pubsub, &message, order_is_late(link));
    return true;
}

bool record_get_ordered(struct bytes record, struct ordered_record *record_out)
{
    if (record.size == 0 || record.at[0] != RECORD_ORDERED) return false;
    struct codec_reader reader = {.rest = bytes_skip(record, 1)};
    uint8_t role = codec_get_u8(&reader);
    record_out->position = pubsub_get_position(&reader);
    if (reader.failed || role > ORDER_ABANDONED || record_out->position.count == 0) return false;
    record_out->role = (enum order_role)role;
    return role >= ORDER_PASSED || get_message(&reader, &record_out->message);
}

static bool take_interest(struct pubsub *pubsub, struct link *link, struct codec_reader *reader)
{
    uint8_t kind = codec_get_u8(reader);
    struct bytes name = codec_get_text(reader);
    uint32_t count = codec_get_u32(reader);
    return !reader->failed && kind < TOPIC_KINDS &&
        topics_set_interest(pubsub, link, (enum topic_kind)kind, name, count);
}

static bool take_setting(struct pubsub *pubsub, struct codec_reader *reader)
{
    uint64_t version = codec_get_u64(reader);
    uint32_t setting = codec_get_u32(reader);
    if (reader->failed || version <= pubsub->setting_version) return !reader->failed;
    pubsub->setting_version = version;
    pubsub->setting = setting;
    /* the node that has set it may have died before all had heard of it */
    for (size_t i = 0; i < pubsub->links.count; i++) {
        if (pubsub->links.at[i]->open) record_put_setting(pubsub->links.at[i], pubsub);
    }
    pubsub->config.on_setting(pubsub->config.ctx, setting);
    return true;
}

bool record_overtakes(struct bytes record)
{
    uint8_t type = record.size > 0 ? record.at[0] : 0;
    return type == RECORD_INTEREST || type == RECORD_SETTING || type == RECORD_MARK;
}

bool record_take(struct pubsub *pubsub, struct link *link, struct bytes record)
{
    struct codec_reader reader = {.rest = record};
    switch (codec_get_u8(&reader)) {
    case RECORD_MESSAGE:
        return take_message(pubsub, link, &reader);
    case RECORD_INTEREST:
        return take_interest(pubsub, link, &reader);
    case RECORD_SETTING:
        return take_setting(pubsub, &reader);
    case RECORD_MARK:
        if (link->peer_mark == 0) order_peer_known(pubsub, link);
        link->peer_mark = codec_get_u64(&reader);
        return !reader.failed;
    case RECORD_GAP:
        return take_gap(pubsub, &reader);
    case RECORD_ORDERED:
        return false; /* record_get_ordered() has refused it */
    default:
        return !reader.failed; /* of a newer program */
    }
}
