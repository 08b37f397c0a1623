#include <stdlib.h>

#include "types/collection/stream.h"
#include "types/rdb/rdb_internal.h"

/* A stream. Each form has all that those before it have, and what is marked with its number:
 *
 *   stream    count | nodes | length | last id | 19: first id, highest deleted id, entries added | count | groups |
 *             26: duration | iids of each producer | count | producers | iids added | duplicates
 *   node      string of a raw id | listpack: entries, deleted ones, count, fields, 0, and for each entry:
 *             flags, two differences from the node's id, (count, fields and values) or values, how many these were
 *   group     name | last id | 19: entries read | count | (raw id, i64 delivered, deliveries)* | count | consumers |
 *             27: count | raw ids of those that a consumer has given back
 *   consumer  name | i64 seen | 21: i64 active | count | raw ids
 *   producer  name | count | (iid, id)*
 *
 * Ids are two lengths, raw ones two big-endian numbers. */

struct reading {
    struct reader reader;
    struct work *work;
    uint8_t form;
    bool plain; /* rdb_payload.plain_streams */
    bool is_piece; /* groups and consumers may be there already */
    uint64_t group, consumer; /* numbers of those that are being read */
    struct stream_dedup dedup;
    struct rdb_string producer;
    struct collection *stream;
    /* Room for the strings of an entry and for the fields of a node; it grows, and the work frees it. */
    struct strings {
        struct bytes *at;
        uint64_t capacity;
    } entry, fields;
};

static bool goes_on(struct reading *reading)
{
    reader_expect(&reading->reader, work_spend(reading->work, 1));
    return reading->reader.err == OK;
}

static struct stream_id read_id(struct reader *reader)
{
    uint64_t ms = reader_length(reader);
    return (struct stream_id){ms, reader_length(reader)};
}

static struct stream_id read_raw_id(struct reader *reader)
{
    uint64_t ms = reader_big(reader, 8);
    return (struct stream_id){ms, reader_big(reader, 8)};
}

/* ---- entries ---- */

static uint64_t packed_number(struct reading *reading, struct packed *packed)
{
    struct rdb_string string;
    int64_t number = 0;
    reader_expect(
        &reading->reader, packed_next(packed, &string) && bytes_integer(string.bytes, &number));
    return (uint64_t)number;
}

/* Bytes that last as long as the work. */
static struct bytes packed_string(struct reading *reading, struct packed *packed)
{
    struct rdb_string string = {0};
    reader_expect(&reading->reader, packed_next(packed, &string));
    if (string.bytes.at != (const uint8_t *)string.digits) return string.bytes;
    void *at = work_take(reading->work, string.bytes.size);
    reader_expect(&reading->reader, at != NULL);
    if (at == NULL) return bytes_of("", 0);
    return bytes_of(memcpy(at, string.digits, string.bytes.size), string.bytes.size);
}

/* Of fields that follow, each of which takes some bytes. */
static uint64_t packed_count(struct reading *reading, struct packed *packed)
{
    uint64_t count = packed_number(reading, packed);
    reader_expect(&reading->reader, count <= packed->reader.rest.size / 2);
    return reading->reader.err == OK ? count : 0;
}

static bool make_room(struct reading *reading, struct strings *strings, uint64_t count)
{
    if (count > strings->capacity) {
        strings->capacity = count + strings->capacity;
        strings->at = work_take(reading->work, strings->capacity * sizeof *strings->at);
    }
    return work_spend(reading->work, count) && goes_on(reading);
}

/* True: it is not marked as deleted. */
static bool read_entry(
    struct reading *reading, struct packed *packed, struct stream_id id, uint64_t node_fields)
{
    uint64_t before = packed->count, flags = packed_number(reading, packed);
    bool same = (flags & ENTRY_SAME_FIELDS) != 0;
    id.ms += packed_number(reading, packed);
    id.sequence += packed_number(reading, packed);
    uint64_t fields = same ? node_fields : packed_count(reading, packed);
    if (!make_room(reading, &reading->entry, 2 * fields)) return false;
    for (uint64_t i = 0; i < fields; i++) {
        reading->entry.at[2 * i] = same ? reading->fields.at[i] : packed_string(reading, packed);
        reading->entry.at[2 * i + 1] = packed_string(reading, packed);
    }
    uint64_t taken = packed->count - before;
    reader_expect(&reading->reader, packed_number(reading, packed) == taken && fields > 0);
    if ((flags & ENTRY_DELETED) != 0) return false;
    reader_expect(&reading->reader, stream_id_compare(id, stream_state(reading->stream)->last) > 0);
    if (goes_on(reading)) stream_append(reading->stream, id, 2 * fields, reading->entry.at);
    return true;
}

static void read_node(struct reading *reading)
{
    struct reader *reader = &reading->reader;
    struct rdb_string key, listpack;
    struct packed packed;
    reader_string(reader, reading->work, &key);
    reader_expect(reader, key.bytes.size == RAW_ID_SIZE);
    struct stream_id id = read_raw_id(&(struct reader){.rest = key.bytes});
    reader_string(reader, reading->work, &listpack);
    packed_open(&packed, PACKED_LISTPACK, listpack.bytes);
    uint64_t live = packed_count(reading, &packed), deleted = packed_count(reading, &packed);
    uint64_t fields = packed_count(reading, &packed), found = 0;
    if (!make_room(reading, &reading->fields, fields)) return;
    for (uint64_t i = 0; i < fields; i++)
        reading->fields.at[i] = packed_string(reading, &packed);
    reader_expect(reader, packed_number(reading, &packed) == 0);
    for (uint64_t i = 0; i < live + deleted && goes_on(reading); i++)
        found += read_entry(reading, &packed, id, fields);
    reader_expect(reader, found == live && !packed_next(&packed, &key) && packed.reader.err == OK);
}

static void read_state(struct reading *reading)
{
    struct reader *reader = &reading->reader;
    struct stream_state state = *stream_state(reading->stream);
    /* files of early Redis 5 may state a wrong length, and Redis 7.0 loads them */
    reader_expect(reader,
        reader_length(reader) == state.added ||
            (reading->is_piece && reading->form < FORM_STREAM_COUNTING));
    struct stream_id last = read_id(reader);
    reader_expect(reader, stream_id_compare(last, state.last) >= 0);
    state.last = last;
    if (reading->form >= FORM_STREAM_COUNTING) {
        (void)read_id(reader); /* the first is known */
        state.deleted = read_id(reader);
        state.added = reader_length(reader);
    }
    stream_set_state(reading->stream, &state);
}

/* ---- groups ---- */

/* Those of a group, in order. They come before their consumers, which then name them. */
struct pending_list {
    struct stream_pending *at;
    uint64_t count;
};

static struct stream_pending read_delivery(struct reader *reader)
{
    struct stream_pending pending = {.id = read_raw_id(reader), .consumer = STREAM_NO_CONSUMER};
    pending.delivered_ms = reader_signed(reader, 8);
    pending.deliveries = reader_length(reader);
    return pending;
}

static struct pending_list read_pending(struct reading *reading)
{
    enum { SIZE_LEAST = RAW_ID_SIZE + 8 + 1 };
    struct reader *reader = &reading->reader;
    uint64_t count = reader_length(reader);
    reader_expect(reader, count <= reader->rest.size / SIZE_LEAST);
    struct stream_pending *at =
        goes_on(reading) ? work_take(reading->work, count * sizeof *at) : NULL;
    for (uint64_t i = 0; at != NULL && i < count && goes_on(reading); i++) {
        at[i] = read_delivery(reader);
        reader_expect(reader, i == 0 || stream_id_compare(at[i - 1].id, at[i].id) < 0);
    }
    return (struct pending_list){at, goes_on(reading) && at != NULL ? count : 0};
}

static int compare_pending(const void *id, const void *pending)
{
    return stream_id_compare(
        *(const struct stream_id *)id, ((const struct stream_pending *)pending)->id);
}

static bool is_named(const struct stream_pending *pending)
{
    return pending->consumer != STREAM_NO_CONSUMER || pending->release_number != 0;
}

/* Reads a raw id, and returns that entry of the list, which nobody has named before. NULL: the reader has failed. */
static struct stream_pending *read_named(struct reader *reader, const struct pending_list *list)
{
    struct stream_id id = read_raw_id(reader);
    struct stream_pending *pending = list->count == 0
        ? NULL
        : bsearch(&id, list->at, list->count, sizeof *list->at, compare_pending);
    reader_expect(reader, pending != NULL && !is_named(pending));
    return reader->err == OK ? pending : NULL;
}

static void begin_consumer(struct reading *reading)
{
    struct reader *reader = &reading->reader;
    struct stream_consumer consumer, other;
    struct rdb_string name;
    reader_string(reader, reading->work, &name);
    consumer = (struct stream_consumer){.name = name.bytes, .seen_ms = reader_signed(reader, 8)};
    consumer.active_ms =
        reading->form >= FORM_STREAM_ACTIVE ? reader_signed(reader, 8) : consumer.seen_ms;
    bool known = stream_consumer_find(reading->stream, reading->group, name.bytes, &other);
    reader_expect(reader, !known || reading->is_piece);
    if (!known && goes_on(reading)) stream_consumer_put(reading->stream, reading->group, &consumer);
    reading->consumer = known ? other.number : consumer.number;
}

static void read_consumer(struct reading *reading, const struct pending_list *list)
{
    struct reader *reader = &reading->reader;
    begin_consumer(reading);
    for (uint64_t count = reader_length(reader); count > 0 && goes_on(reading); count--) {
        struct stream_pending *pending = read_named(reader, list);
        if (pending != NULL) pending->consumer = reading->consumer;
    }
}

static void begin_group(struct reading *reading)
{
    struct reader *reader = &reading->reader;
    struct stream_group group, other;
    struct rdb_string name;
    reader_string(reader, reading->work, &name);
    group = (struct stream_group){.name = name.bytes, .last = read_id(reader)};
    group.read = reading->form >= FORM_STREAM_COUNTING
        ? (int64_t)reader_length(reader)
        : stream_read_up_to(reading->stream, group.last);
    bool known = stream_group_find(reading->stream, name.bytes, &other);
    reader_expect(reader, !known || reading->is_piece);
    if (!known && goes_on(reading)) stream_group_put(reading->stream, &group);
    reading->group = known ? other.number : group.number;
    reading->consumer = STREAM_NO_CONSUMER;
}

static void read_group(struct reading *reading)
{
    struct reader *reader = &reading->reader;
    begin_group(reading);
    struct pending_list list = read_pending(reading);
    for (uint64_t count = reader_length(reader); count > 0 && goes_on(reading); count--)
        read_consumer(reading, &list);
    uint64_t released = reading->form >= FORM_STREAM_GIVEN_BACK ? reader_length(reader) : 0;
    reader_expect(reader, released == 0 || !reading->plain);
    for (; released > 0 && goes_on(reading); released--) {
        struct stream_pending *pending = read_named(reader, &list);
        if (pending != NULL) stream_pending_release(reading->stream, reading->group, pending);
    }
    for (uint64_t i = 0; i < list.count && goes_on(reading); i++) {
        reader_expect(reader, is_named(&list.at[i]));
        stream_pending_put(reading->stream, reading->group, &list.at[i]);
    }
}

/* ---- deduplication ---- */

static void begin_dedup(struct reading *reading)
{
    struct reader *reader = &reading->reader;
    struct stream_dedup *dedup = &reading->dedup;
    *dedup = stream_dedup_get(reading->stream);
    dedup->duration_s = reader_length(reader);
    dedup->iids_max = reader_length(reader);
    reader_expect(reader, dedup->duration_s >= 1 && dedup->duration_s <= DEDUP_DURATION_MAX_S);
    reader_expect(reader, dedup->iids_max >= 1 && dedup->iids_max <= DEDUP_IIDS_MAX);
}

static void begin_producer(struct reading *reading)
{
    reader_string(&reading->reader, reading->work, &reading->producer);
}

static void read_iid(struct reading *reading)
{
    struct rdb_string iid;
    reader_string(&reading->reader, reading->work, &iid);
    struct stream_id id = read_id(&reading->reader);
    (void)stream_dedup_add(
        reading->stream, &reading->dedup, reading->producer.bytes, iid.bytes, &id);
}

/* Redis writes this for every stream; it is stored only for one that has used it. */
static void end_dedup(struct reading *reading)
{
    struct stream_dedup *dedup = &reading->dedup;
    dedup->added = reader_length(&reading->reader);
    dedup->duplicates = reader_length(&reading->reader);
    if (dedup->added > 0 || dedup->duration_s != DEDUP_DURATION_USUAL_S ||
        dedup->iids_max != DEDUP_IIDS_USUAL)
        stream_dedup_put(reading->stream, dedup);
}

static void read_dedup(struct reading *reading)
{
    struct reader *reader = &reading->reader;
    begin_dedup(reading);
    for (uint64_t producers = reader_length(reader); producers > 0 && goes_on(reading);
        producers--) {
        begin_producer(reading);
        for (uint64_t count = reader_length(reader); count > 0 && goes_on(reading); count--)
            read_iid(reading);
    }
    end_dedup(reading);
}

/* ---- pieces ---- */

/* The entry's consumer may be many pieces away. Until then it has its group's number, which no consumer has. */
static void park_pending(struct reading *reading)
{
    struct stream_pending pending = read_delivery(&reading->reader);
    pending.consumer = reading->group;
    stream_pending_put(reading->stream, reading->group, &pending);
}

/* Gives a parked entry to the current consumer; without one, releases it. */
static void assign_pending(struct reading *reading)
{
    struct stream_pending pending = {.id = read_raw_id(&reading->reader)};
    bool found = stream_pending_find(reading->stream, reading->group, pending.id, &pending);
    reader_expect(&reading->reader, found && pending.consumer == reading->group);
    pending.consumer = reading->consumer;
    if (pending.consumer == STREAM_NO_CONSUMER) {
        stream_pending_release(reading->stream, reading->group, &pending);
    } else {
        stream_pending_put(reading->stream, reading->group, &pending);
    }
}

static void end_group(struct reading *reading)
{
    uint64_t parked = stream_pending_count(reading->stream, reading->group, reading->group);
    reader_expect(&reading->reader, parked == 0);
    reading->group = 0;
}

static void read_tagged(struct reading *reading)
{
    static void (*const readers[])(struct reading *) = {[PIECE_NODE] = read_node,
        [PIECE_STATE] = read_state,
        [PIECE_GROUP] = begin_group,
        [PIECE_PENDING] = park_pending,
        [PIECE_CONSUMER] = begin_consumer,
        [PIECE_OWNED] = assign_pending,
        [PIECE_RELEASED] = assign_pending,
        [PIECE_GROUP_END] = end_group,
        [PIECE_DEDUP] = begin_dedup,
        [PIECE_PRODUCER] = begin_producer,
        [PIECE_IID] = read_iid,
        [PIECE_DEDUP_END] = end_dedup};
    uint64_t tag = reader_unsigned(&reading->reader, 1);
    bool in_group = tag > PIECE_GROUP && tag <= PIECE_GROUP_END;
    bool fits = tag >= PIECE_NODE && tag <= PIECE_DEDUP_END && in_group == (reading->group != 0) &&
        (tag <= PIECE_DEDUP || reading->dedup.iids_max != 0);
    reader_expect(&reading->reader, fits);
    if (tag == PIECE_RELEASED) reading->consumer = STREAM_NO_CONSUMER;
    if (fits) readers[tag](reading);
}

enum err rdb_read_stream(
    struct work *work, const struct rdb_payload *payload, struct collection *stream)
{
    struct reading reading = {.reader.rest = payload->body,
        .work = work,
        .form = payload->form->code,
        .plain = payload->plain_streams,
        .is_piece = payload->is_piece,
        .producer.bytes = bytes_of("", 0),
        .stream = stream};
    struct reader *reader = &reading.reader;
    while (reading.is_piece && goes_on(&reading) && reader->rest.size > 0)
        read_tagged(&reading);
    if (reading.is_piece) return reader->err;
    for (uint64_t count = reader_length(reader); count > 0 && goes_on(&reading); count--)
        read_node(&reading);
    if (goes_on(&reading)) read_state(&reading);
    for (uint64_t count = reader_length(reader); count > 0 && goes_on(&reading); count--)
        read_group(&reading);
    if (reading.form >= FORM_STREAM_IDEMPOTENT && !reading.plain && goes_on(&reading))
        read_dedup(&reading);
    return reader->err;
}
