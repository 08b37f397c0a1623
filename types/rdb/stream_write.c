#include "types/collection/stream.h"
#include "types/rdb/rdb_internal.h"

/* A stream in the form that stream_read.c describes. Redis has no plain one: entries have to be in listpacks. */

enum { NODE_ENTRIES = 100, NODE_BYTES = 4096, LISTPACK_HEADER = 6, LISTPACK_END = 0xff };

struct node {
    struct buffer bytes; /* the listpack's entries behind the counts of the node's */
    uint64_t strings; /* how many these are */
    uint64_t count;
    struct stream_entry first;
    bool disputed; /* some string has a size for which is_disputed() holds */
    bool for_redis_7; /* such a string is encoded as Redis 7 expects it */
};

/* ---- listpacks ---- */

/* A listpack entry ends with its size. For the last size of each width Redis 7 expects one byte more than Valkey 9.1
 * and Redis 8.8 do. RESTORE does not check that, and the server crashes when it reads the entry. No encoding suits
 * both, so such a payload gets a version that Redis refuses. */
static bool is_disputed(struct bytes string)
{
    uint64_t size = 1 + sizeof(uint32_t) + string.size;
    return size == (1 << 14) - 1 || size == (1 << 21) - 1;
}

static void pack(
    struct buffer *out, const uint8_t *head, size_t head_size, struct bytes string, bool padded)
{
    uint64_t size = head_size + string.size;
    size_t back = size < 1 << 7 ? 1 : size < 1 << 14 ? 2 : size < 1 << 21 ? 3 : 4;
    back += padded;
    codec_put_bytes(out, bytes_of(head, head_size));
    codec_put_bytes(out, string);
    for (size_t i = 0; i < back; i++)
        writer_number(out, (size >> 7 * (back - 1 - i) & 0x7f) | (i > 0 ? 0x80 : 0), 1);
}

static void pack_number(struct buffer *out, uint64_t number)
{
    uint8_t head[9] = {number < 0x80 ? (uint8_t)number : number <= INT16_MAX ? 0xf1 : 0xf4};
    store_u64(head + 1, number);
    pack(out, head, number < 0x80 ? 1 : number <= INT16_MAX ? 3 : 9, bytes_of("", 0), false);
}

static void add_number(struct node *node, uint64_t number)
{
    pack_number(&node->bytes, number);
    node->strings++;
}

static void add_string(struct node *node, struct bytes string)
{
    uint8_t head[5] = {0xf0};
    size_t head_size = string.size < 1 << 6 ? 1 : string.size < 1 << 12 ? 2 : 5;
    store_u32(head + 1, (uint32_t)string.size);
    if (head_size == 1) head[0] = (uint8_t)(0x80 | string.size);
    if (head_size == 2) store_u16_be(head, (uint16_t)(0xe000 | string.size));
    pack(&node->bytes, head, head_size, string, node->for_redis_7 && is_disputed(string));
    node->disputed = node->disputed || is_disputed(string);
    node->strings++;
}

/* ---- entries ---- */

static bool have_same_fields(struct stream_entry one, struct stream_entry other)
{
    if (one.count != other.count) return false;
    while (one.count > 0) {
        bool is_field = one.count % 2 == 0;
        struct bytes string = stream_entry_string(&one), others = stream_entry_string(&other);
        if (is_field && !bytes_equal(string, others)) return false;
    }
    return true;
}

static void begin_node(struct node *node, struct stream_entry entry)
{
    node->first = entry;
    add_number(node, entry.count / 2);
    while (entry.count > 0) {
        add_string(node, stream_entry_string(&entry));
        (void)stream_entry_string(&entry);
    }
    add_number(node, 0);
}

static void add_entry(struct node *node, struct stream_entry entry)
{
    if (node->count++ == 0) begin_node(node, entry);
    bool same = have_same_fields(entry, node->first);
    uint64_t before = node->strings;
    add_number(node, same ? ENTRY_SAME_FIELDS : 0);
    add_number(node, entry.id.ms - node->first.id.ms);
    add_number(node, entry.id.sequence - node->first.id.sequence);
    if (!same) add_number(node, entry.count / 2);
    while (entry.count > 0) {
        struct bytes field = stream_entry_string(&entry);
        if (!same) add_string(node, field);
        add_string(node, stream_entry_string(&entry));
    }
    add_number(node, node->strings - before);
}

static void put_raw_id(struct buffer *out, struct stream_id id)
{
    writer_number(out, __builtin_bswap64(id.ms), 8);
    writer_number(out, __builtin_bswap64(id.sequence), 8);
}

static void end_node(struct rdb_writer *writer, struct node *node)
{
    struct buffer *out = writer->out;
    enum { COUNTS_SIZE = 4 };
    static_assert(NODE_ENTRIES < 0x80, "each count is a byte, and one for the way back");
    struct bytes bytes = buffer_view(&node->bytes);
    uint64_t size = LISTPACK_HEADER + COUNTS_SIZE + bytes.size + 1, strings = 2 + node->strings;
    writer_length(out, RAW_ID_SIZE);
    put_raw_id(out, node->first.id);
    writer_length(out, size);
    writer_number(out, size, 4);
    writer_number(out, strings < UINT16_MAX ? strings : UINT16_MAX, 2);
    pack_number(out, node->count);
    pack_number(out, 0);
    writer_long_bytes(writer, bytes);
    writer_number(out, LISTPACK_END, 1);
    out->failed = out->failed || node->bytes.failed;
    buffer_deinit(&node->bytes);
    *node = (struct node){.disputed = node->disputed, .for_redis_7 = node->for_redis_7};
}

/* Counts the nodes that entries fill. */
struct filling {
    uint32_t nodes;
    size_t entries, bytes; /* of the last one */
};

static bool begins_node(struct filling *filling, const struct stream_entry *entry)
{
    if (filling->nodes == 0 || filling->entries == NODE_ENTRIES || filling->bytes >= NODE_BYTES)
        *filling = (struct filling){.nodes = filling->nodes + 1};
    filling->bytes += entry->packed.size;
    return filling->entries++ == 0;
}

/* The count of nodes comes first, and a file cannot go back to it. True: a string has a disputed size. */
static bool put_entries(struct rdb_writer *writer, struct collection *stream)
{
    struct buffer *out = writer->out;
    struct stream_span ahead = STREAM_ALL, span = STREAM_ALL;
    struct filling counted = {0}, filled = {0};
    struct stream_entry entry;
    struct node node = {.for_redis_7 = writer->version < VERSION_REDIS};
    while (writer->write != NULL && stream_take(stream, &ahead, 0, &entry))
        (void)begins_node(&counted, &entry);
    writer_number(out, LENGTH_32, 1);
    size_t place = out->size;
    writer_number(out, __builtin_bswap32(counted.nodes), sizeof counted.nodes);
    while (writer_goes_on(writer) && stream_take(stream, &span, 0, &entry)) {
        if (begins_node(&filled, &entry) && node.count > 0) end_node(writer, &node);
        add_entry(&node, entry);
    }
    if (node.count > 0) end_node(writer, &node);
    if (writer->write == NULL && !out->failed)
        store_u32(out->at + place, __builtin_bswap32(filled.nodes));
    return node.disputed;
}

/* ---- groups ---- */

static void put_id(struct buffer *out, struct stream_id id)
{
    writer_length(out, id.ms);
    writer_length(out, id.sequence);
}

static void put_pending(
    struct rdb_writer *writer, struct collection *stream, uint64_t group, uint64_t consumer)
{
    struct stream_span span = STREAM_ALL;
    struct stream_pending pending;
    while (writer_goes_on(writer) &&
        stream_pending_take(stream, group, consumer, &span, 0, &pending)) {
        put_raw_id(writer->out, pending.id);
        if (consumer != STREAM_ANY_CONSUMER) continue;
        writer_number(writer->out, (uint64_t)pending.delivered_ms, 8);
        writer_length(writer->out, pending.deliveries);
    }
}

/* Writes the ids of a consumer's entries, followed by those of so many released ones. */
static void put_ids(struct rdb_writer *writer, struct collection *stream, uint64_t group,
    uint64_t consumer, uint64_t released)
{
    struct stream_pending pending = {0};
    bool exists = consumer != STREAM_NO_CONSUMER;
    writer_length(
        writer->out, (exists ? stream_pending_count(stream, group, consumer) : 0) + released);
    if (exists) put_pending(writer, stream, group, consumer);
    for (; released > 0 && writer_goes_on(writer) && stream_queue_next(stream, group, &pending);
        released--)
        put_raw_id(writer->out, pending.id);
}

/* In a form without released entries, the consumer with the empty name gets them. */
static void put_group(struct rdb_writer *writer, struct collection *stream,
    const struct stream_group *group, uint8_t form)
{
    struct buffer *out = writer->out;
    struct stream_consumer consumer = {.name = bytes_of("", 0)}, found;
    uint64_t released = stream_released_count(stream, group->number);
    uint64_t orphans = form < FORM_STREAM_GIVEN_BACK ? released : 0;
    bool adds = orphans > 0 && !stream_consumer_find(stream, group->number, consumer.name, &found);
    writer_string(out, group->name);
    put_id(out, group->last);
    writer_length(out, (uint64_t)group->read);
    writer_length(out, stream_pending_count(stream, group->number, STREAM_ANY_CONSUMER));
    put_pending(writer, stream, group->number, STREAM_ANY_CONSUMER);
    writer_length(out, stream_consumer_count(stream, group->number) + adds);
    for (; adds || stream_consumer_next(stream, group->number, &consumer); adds = false) {
        writer_string(out, consumer.name);
        writer_number(out, (uint64_t)consumer.seen_ms, 8);
        if (form >= FORM_STREAM_ACTIVE) writer_number(out, (uint64_t)consumer.active_ms, 8);
        put_ids(
            writer, stream, group->number, consumer.number, consumer.name.size == 0 ? orphans : 0);
    }
    if (form >= FORM_STREAM_GIVEN_BACK)
        put_ids(writer, stream, group->number, STREAM_NO_CONSUMER, released);
}

static void put_dedup(struct rdb_writer *writer, struct collection *stream)
{
    struct buffer *out = writer->out;
    struct stream_dedup dedup = stream_dedup_get(stream);
    struct stream_consumer producer = {0};
    writer_length(out, dedup.duration_s);
    writer_length(out, dedup.iids_max);
    writer_length(out, stream_producer_count(stream, &dedup));
    while (writer_goes_on(writer) && stream_producer_next(stream, &dedup, &producer)) {
        struct stream_span span = STREAM_ALL;
        struct stream_id id;
        struct bytes iid;
        writer_string(out, producer.name);
        writer_length(out, stream_pending_count(stream, dedup.number, producer.number));
        while (writer_goes_on(writer) &&
            stream_iid_take(stream, &dedup, producer.number, &span, &iid, &id)) {
            writer_string(out, iid);
            put_id(out, id);
        }
    }
    writer_length(out, dedup.added);
    writer_length(out, dedup.duplicates);
}

/* Returns the oldest form that loses nothing. That of Redis 7.0 takes each consumer for active when it was last
 * seen. */
static uint8_t choose_form(struct collection *stream)
{
    struct stream_group group = {0};
    uint8_t form = FORM_STREAM_COUNTING;
    if (stream_dedup_get(stream).number != 0) return FORM_STREAM_GIVEN_BACK;
    while (stream_group_next(stream, &group)) {
        struct stream_consumer consumer = {0};
        if (stream_released_count(stream, group.number) > 0) return FORM_STREAM_GIVEN_BACK;
        while (
            form != FORM_STREAM_ACTIVE && stream_consumer_next(stream, group.number, &consumer)) {
            if (consumer.active_ms != consumer.seen_ms) form = FORM_STREAM_ACTIVE;
        }
    }
    return form;
}

uint32_t rdb_stream_features(struct collection *stream)
{
    uint32_t features = choose_form(stream) == FORM_STREAM_GIVEN_BACK ? RDB_STREAM_CLAIMS : 0;
    struct stream_span span = STREAM_ALL;
    for (struct stream_entry entry; stream_take(stream, &span, 0, &entry);) {
        while (entry.count > 0)
            features |= is_disputed(stream_entry_string(&entry)) ? RDB_DISPUTED_SIZE : 0;
    }
    return features;
}

uint16_t rdb_write_stream(struct rdb_writer *writer, struct collection *stream)
{
    struct buffer *out = writer->out;
    const struct stream_state *state = stream_state(stream);
    struct stream_group group = {0};
    uint8_t form = choose_form(stream);
    if (writer->write != NULL && writer->version != VERSION_REDIS)
        form = writer->version < VERSION_STREAM_ACTIVE ? FORM_STREAM_COUNTING : FORM_STREAM_ACTIVE;
    writer_begin_value(writer, form);
    uint16_t version = form == FORM_STREAM_ACTIVE ? VERSION_STREAM_ACTIVE : VERSION_STREAM_COUNTING;
    if (put_entries(writer, stream)) version = VERSION_VALKEY;
    writer_length(out, collection_count(stream));
    put_id(out, state->last);
    put_id(out, state->first);
    put_id(out, state->deleted);
    writer_length(out, state->added);
    writer_length(out, stream_group_count(stream));
    while (writer_goes_on(writer) && stream_group_next(stream, &group))
        put_group(writer, stream, &group, form);
    if (form == FORM_STREAM_GIVEN_BACK) {
        put_dedup(writer, stream);
        version = VERSION_REDIS;
    }
    return version;
}
