#include <stdio.h>

#include "base/check.h"
#include "exec/call/backpressure.h"
#include "exec/call/part_store.h"
#include "modules/pubsub/messages.h"

/* What a transaction says leaves when it is committed, and not otherwise.
 *
 * Messages of PUBLISH and keyspace events are staged in op_host.outbox. A command that fails takes its own back. When
 * the transaction commits they become a parcel, which is published when its ticket is done and its client's earlier
 * parcels have left. Tickets of one range are done in order, so the events of a key are in the order of its changes.
 *
 * Messages of another node's client go back to that node in front of the command's answer, and are published there:
 *
 *   u8 '@' | text records | answer
 *
 * So they are in order with all else that this client publishes. And they are remembered with the reply: if the leader
 * dies when the transaction is committed, they come from the next one, once.
 *
 * A record is: u8 enum topic_kind, or EVENT | u16 bucket | text channel, or key | text payload, or event
 *
 * A FLUSH record is a line for the log, with the client's address as its name. */

enum { EVENT = TOPIC_KINDS, FLUSH };
enum { STAGED_LEAST = 32 << 20, OUTBOX_KEEP = 16 << 10 };

struct record {
    uint8_t what;
    uint16_t bucket;
    struct bytes name, text;
};

static void put_record(struct buffer *out, const struct record *record)
{
    codec_put_u8(out, record->what);
    codec_put_u16(out, record->bucket);
    codec_put_text(out, record->name);
    codec_put_text(out, record->text);
}

static size_t record_size(const struct record *record)
{
    return 1 + 2 + 4 + record->name.size + 4 + record->text.size;
}

static bool next_record(struct codec_reader *reader, struct record *record_out)
{
    record_out->what = codec_get_u8(reader);
    record_out->bucket = codec_get_u16(reader);
    record_out->name = codec_get_text(reader);
    record_out->text = codec_get_text(reader);
    return !reader->failed;
}

/* ---- publishing ---- */

static void publish_to(struct messages *messages, const char *space, const char *bucket,
    struct bytes name, struct bytes payload)
{
    struct buffer *channel = &messages->channel;
    char front[16 + NODE_BUCKET_NAME_MAX];
    int size = snprintf(front, sizeof front, "__%s@%s__:", space, bucket);
    buffer_reset(channel, OUTBOX_KEEP);
    if (buffer_append(channel, front, (size_t)size) == OK &&
        buffer_append(channel, name.at, name.size) == OK)
        (void)pubsub_publish(messages->pubsub, TOPIC_CHANNEL, buffer_view(channel), payload);
}

static void publish_event(struct op_host *host, const struct record *event)
{
    const char *bucket = node_bucket_name(host->node, event->bucket);
    if (bucket == NULL) return;
    if ((host->notifies & NOTIFY_KEYSPACE) != 0)
        publish_to(messages_of(host), "keyspace", bucket, event->name, event->text);
    if ((host->notifies & NOTIFY_KEYEVENT) != 0)
        publish_to(messages_of(host), "keyevent", bucket, event->text, event->name);
}

static void publish_records(struct op_host *host, struct bytes records)
{
    struct codec_reader reader = {.rest = records};
    for (struct record record; next_record(&reader, &record);) {
        if (record.what == EVENT) publish_event(host, &record);
        if (record.what == FLUSH) flush_log(host->node, record.bucket, record.name, true);
        if (record.what == TOPIC_CHANNEL || record.what == TOPIC_SHARD)
            (void)pubsub_publish(messages_of(host)->pubsub, record.what, record.name, record.text);
    }
}

/* ---- parcels: numbered from 1 ---- */

static bool is_waiting(const struct messages *messages, uint64_t number)
{
    return number > messages->parcels_gone &&
        RING_AT(&messages->parcels, number - messages->parcels_gone - 1)->records.size > 0;
}

static enum ticket_state state_of(const struct op_host *host, ticket_t ticket)
{
    return ticket == 0 ? TICKET_DONE : node_ticket(host->node, ticket);
}

void outbox_tickets(struct op_host *host)
{
    struct messages *messages = messages_of(host);
    if (messages == NULL) return;
    for (size_t i = 0; i < messages->parcels.count; i++) {
        struct parcel *parcel = RING_AT(&messages->parcels, i);
        if (parcel->records.size == 0 || is_waiting(messages, parcel->after)) continue;
        enum ticket_state state = state_of(host, parcel->ticket);
        if (state == TICKET_WAITING) continue;
        if (state == TICKET_DONE) publish_records(host, buffer_view(&parcel->records));
        messages->parcel_bytes -= parcel->records.size;
        buffer_deinit(&parcel->records);
    }
    while (messages->parcels.count > 0 && RING_FIRST(&messages->parcels)->records.size == 0) {
        RING_DROP(&messages->parcels);
        messages->parcels_gone++;
    }
}

/* `client`: whose order they are to keep; may be NULL. Without memory they are lost. */
static void post(
    struct op_host *host, struct op_client *client, ticket_t ticket, struct bytes records)
{
    struct messages *messages = messages_of(host);
    struct parcel parcel = {.ticket = ticket, .after = client == NULL ? 0 : client->last_parcel};
    if (records.size == 0) return;
    if (ticket == 0 && !is_waiting(messages, parcel.after)) {
        publish_records(host, records);
        return;
    }
    if (!RING_ROOM(&messages->parcels, 1) ||
        buffer_append(&parcel.records, records.at, records.size) != OK)
        return;
    *RING_AT(&messages->parcels, messages->parcels.count++) = parcel;
    messages->parcel_bytes += records.size;
    if (client != NULL) client->last_parcel = messages->parcels_gone + messages->parcels.count;
    if (state_of(host, ticket) != TICKET_WAITING) outbox_tickets(host);
}

struct bytes outbox_take(struct op_client *client, struct bytes written)
{
    if (written.size == 0 || written.at[0] != NOTE_MESSAGES) return written;
    struct codec_reader reader = {.rest = bytes_skip(written, 1)};
    struct bytes records = codec_get_text(&reader);
    if (op_messages(client->host) != NULL) post(client->host, client, 0, records);
    return reader.rest;
}

/* ---- staging ---- */

static void on_end(void *ctx, bool committed, ticket_t ticket)
{
    struct op_host *host = ctx;
    struct messages *messages = messages_of(host);
    struct op_client *client = messages->publisher;
    /* it has changed nothing, but may tell of what it has read */
    if (committed && ticket == 0 && client != NULL && host->outbox.size > 0) {
        struct call reader = {.node = host->node, .range = messages->range};
        ticket = call_read_ticket(&reader, NODE_PENDING);
    }
    if (committed) post(host, client, ticket, buffer_view(&host->outbox));
    buffer_reset(&host->outbox, OUTBOX_KEEP);
    messages->follows = false;
    messages->publisher = NULL;
}

/* Puts a record at a place among those that are staged. False: no memory. */
static bool stage(struct op_host *host, size_t place, const struct record *record)
{
    struct buffer *outbox = &host->outbox;
    size_t size = record_size(record), end = outbox->size;
    ASSERT(outbox->head == 0 && place <= end);
    if (buffer_reserve(outbox, size) == NULL) return false;
    memmove(outbox->at + place + size, outbox->at + place, end - place);
    outbox->size = place;
    put_record(outbox, record);
    outbox->size = end + size;
    if (!messages_of(host)->follows)
        messages_of(host)->follows = node_txn_follow(host->node, on_end, host);
    return true;
}

void call_publish(
    struct call *call, enum topic_kind kind, struct bytes channel, struct bytes payload)
{
    struct op_host *host = call->host;
    struct messages *messages = call_messages(call);
    struct record record = {.what = (uint8_t)kind, .name = channel, .text = payload};
    size_t most =
        node_txn_limit(host->node) > STAGED_LEAST ? node_txn_limit(host->node) : STAGED_LEAST;
    if (messages == NULL) return;
    if (host->depth == 1 && call->client->door != NULL &&
        !is_waiting(messages, call->client->last_parcel)) {
        answer_integer(
            &call->answer, (int64_t)pubsub_publish(messages->pubsub, kind, channel, payload));
    } else if (host->outbox.size + record_size(&record) > most) {
        answer_error(&call->answer, ANSWER_TOO_LARGE,
            "a transaction or script can publish no more than %zu bytes: %s", most,
            call_txn_refusal(call));
    } else if (!stage(host, host->outbox.size, &record)) {
        reply_no_memory(call);
    } else {
        answer_integer(&call->answer, (int64_t)pubsub_audience(messages->pubsub, kind, channel));
    }
}

void outbox_note_flush(struct call *call, uint16_t bucket)
{
    struct op_host *host = call->host;
    struct record record = {.what = FLUSH, .bucket = bucket, .name = client_address(call->client)};
    if (op_messages(host) != NULL) (void)stage(host, host->outbox.size, &record);
}

/* Moves the call's messages in front of its answer. Its events stay. */
static void send_back(struct call *call, size_t before)
{
    struct buffer *outbox = &call->host->outbox, front = {0};
    struct codec_reader reader = {.rest = bytes_skip(buffer_view(outbox), call->outbox_before)};
    outbox->size = call->outbox_before;
    const uint8_t *at = reader.rest.at;
    for (struct record record; next_record(&reader, &record); at = reader.rest.at) {
        if (record.what == EVENT) {
            memmove(outbox->at + outbox->size, at, record_size(&record));
            outbox->size += record_size(&record);
            continue;
        }
        if (front.size == 0)
            (void)!buffer_append(&front, (uint8_t[5]){NOTE_MESSAGES}, 5); /* failed */
        put_record(&front, &record);
    }
    if (front.size > 0 && !front.failed) store_u32(front.at + 1, (uint32_t)(front.size - 5));
    if (front.failed ||
        (front.size > 0 && !answer_insert(&call->answer, before, buffer_view(&front))))
        call->answer.out->failed = true;
    buffer_deinit(&front);
}

void outbox_ran(struct call *call, size_t before)
{
    struct op_host *host = call->host;
    struct messages *messages = messages_of(host);
    struct op_client *client = call->client->door != NULL ? call->client : NULL;
    if (call->abort || call->retry != RETRY_NONE || call->answer.error != ANSWER_SOUND) {
        host->outbox.size = call->outbox_before;
        return;
    }
    if (host->depth > 0) return;
    if (client == NULL) send_back(call, before);
    if (messages->follows) {
        messages->publisher = client;
        messages->range = call->range;
        return;
    }
    post(host, client, 0, buffer_view(&host->outbox));
    buffer_reset(&host->outbox, OUTBOX_KEEP);
}

/* ---- events ---- */

static bool is_wanted(const struct op_host *host, uint32_t class)
{
    return (host->notifies & class) != 0 && pubsub_has_audience(messages_of(host)->pubsub);
}

/* Without memory it is lost. */
static void stage_event(
    struct op_host *host, size_t place, const char *event, uint16_t bucket, struct bytes key)
{
    (void)stage(host, place,
        &(struct record){
            .what = EVENT, .bucket = bucket, .name = key, .text = bytes_of_text(event)});
}

void outbox_notify(
    struct op_host *host, uint32_t class, const char *event, uint16_t bucket, struct bytes key)
{
    if (is_wanted(host, class)) stage_event(host, host->outbox.size, event, bucket, key);
}

/* Where the call's first event of the key begins, or its last one ends; behind all if it has none. A collection is
 * stored after its command has told what it does. */
static size_t place_of(const struct call *call, struct bytes key, bool first)
{
    struct bytes staged = buffer_view(&call->host->outbox);
    struct codec_reader reader = {.rest = bytes_skip(staged, call->outbox_before)};
    size_t place = staged.size;
    for (struct record record; next_record(&reader, &record);) {
        if (record.what != EVENT || record.bucket != call->bucket || !bytes_equal(record.name, key))
            continue;
        place = staged.size - reader.rest.size;
        if (first) return place - record_size(&record);
    }
    return place;
}

/* Where events go that precede what the call does to the key. */
static size_t place_before(const struct call *call, struct bytes key)
{
    return call->collections != NULL ? place_of(call, key, true) : call->host->outbox.size;
}

/* Stages an event at *place if it is wanted, and moves *place behind it. */
static void note_at(
    struct call *call, size_t *place, uint32_t class, const char *event, struct bytes key)
{
    size_t size = call->host->outbox.size;
    if (is_wanted(call->host, class)) stage_event(call->host, *place, event, call->bucket, key);
    *place += call->host->outbox.size - size;
}

enum expired_fields { FIELDS_NONE, FIELDS_SOME, FIELDS_ALL };

/* How many fields of the hash that is stored under the key have expired; FIELDS_NONE for other types. */
static enum expired_fields expired_fields(struct call *call, struct bytes key)
{
    struct op_host *host = call->host;
    struct value value;
    if (!is_wanted(host, NOTIFY_HASH | NOTIFY_GENERIC | NOTIFY_NEW) ||
        call_look(call, key, &value) != OK || value_type(value.flags) != TYPE_HASH)
        return FIELDS_NONE;
    struct part_store parts =
        part_store_of(host, call->view, call_range_of(call, key), call->bucket, key);
    struct work *work = work_begin(node_now_ms(host->node), &host->spare_work);
    if (work == NULL) return FIELDS_NONE;
    struct collection *hash = collection_open(work, &parts.store, &value);
    int64_t due_ms = hash == NULL ? 0 : collection_next_expiry(hash);
    work_end(work, &host->spare_work);
    if (due_ms == 0 || due_ms > call_expiry_ms(call)) return FIELDS_NONE;
    return hash_has_expired(&parts, &value) ? FIELDS_ALL : FIELDS_SOME;
}

bool outbox_note_hash(struct call *call, struct bytes key)
{
    enum expired_fields expired = expired_fields(call, key);
    if (expired == FIELDS_NONE) return false;
    size_t place = place_before(call, key);
    note_at(call, &place, NOTIFY_HASH, "hexpired", key);
    if (expired == FIELDS_SOME) return true;
    note_at(call, &place, NOTIFY_GENERIC, "del", key);
    note_at(call, &place, NOTIFY_NEW, "new", key);
    return true;
}

static bool has_expired(struct call *call, struct bytes key)
{
    return is_wanted(call->host, NOTIFY_EXPIRED) &&
        node_has_expired(call->node, call_range_of(call, key), call->bucket, key);
}

void outbox_note_put(struct call *call, struct bytes key, uint8_t flags)
{
    struct value value;
    if (command_has(call->command, COMMAND_NAMES)) return;
    if (value_type(flags) != TYPE_HASH && outbox_note_hash(call, key)) return;
    bool expired = has_expired(call, key);
    bool is_new =
        is_wanted(call->host, NOTIFY_NEW) && call_look(call, key, &value) == ERR_NOT_FOUND;
    if (!expired && !is_new) return;
    size_t place = place_before(call, key);
    if (expired) note_at(call, &place, NOTIFY_EXPIRED, "expired", key);
    if (is_new) note_at(call, &place, NOTIFY_NEW, "new", key);
}

void outbox_note_delete(struct call *call, struct bytes key)
{
    if (command_has(call->command, COMMAND_NAMES)) return;
    bool expired = has_expired(call, key);
    if (!expired && expired_fields(call, key) == FIELDS_NONE) return;
    size_t place = place_before(call, key);
    note_at(call, &place, expired ? NOTIFY_EXPIRED : NOTIFY_HASH, expired ? "expired" : "hexpired",
        key);
}

void outbox_note_emptied(struct call *call, struct bytes key)
{
    if (is_wanted(call->host, NOTIFY_GENERIC))
        stage_event(call->host, place_of(call, key, false), "del", call->bucket, key);
}
