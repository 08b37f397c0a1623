#include <stdio.h>

#include "base/check.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/backpressure.h"
#include "exec/call/part_store.h"
#include "modules/pubsub/messages.h"

/* A transaction's messages leave when it is committed, and not otherwise.
 *
 * Messages of PUBLISH and keyspace events are staged in op_host.outbox. A command that fails takes its own back. When
 * the transaction commits they become a parcel, which is published when its ticket is done and its client's earlier
 * parcels have left.
 *
 * Messages of another node's client go back to that node in front of the command's reply, so the dedup record has them:
 *
 *   u8 '@' | text records | reply
 *
 * In a spread bucket only the client's node publishes them. A pipeline runs in many ranges at once there, so the
 * client's order and the order of the commits may contradict each other.
 *
 * In a gathered bucket the leader publishes all parcels of the range in the order of their commits. A message's
 * position counts the bytes staged before it. The client's node publishes only a copy: modules/pubsub/core/order.c.
 *
 * A record is: u8 enum topic_kind, or EVENT | u16 bucket | text channel, or key | text payload, or event
 *
 * A FLUSH record is a line for the log, with the client's address as its name. A COPY record has the position of the
 * next record as its name, and that range as its bucket. A TERM_END record is the last parcel of a leader's term. */

enum { EVENT = TOPIC_KINDS, FLUSH, COPY, TERM_END };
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

/* A position of range 0 makes a plain message. */
static void publish(struct messages *messages, enum order_role role,
    struct pubsub_position position, const struct pubsub_message *message)
{
    if (position.range != 0) {
        pubsub_publish_at(messages->pubsub, role, position, message);
    } else {
        (void)pubsub_publish(messages->pubsub, message->kind, message->channel, message->payload);
    }
}

static void publish_to(struct messages *messages, struct pubsub_position position,
    const char *space, const char *bucket, struct bytes name, struct bytes payload)
{
    struct buffer *channel = &messages->channel;
    char front[16 + NODE_BUCKET_NAME_MAX];
    int size = snprintf(front, sizeof front, "__%s@%s__:", space, bucket);
    buffer_reset(channel, OUTBOX_KEEP);
    if (buffer_append(channel, front, (size_t)size) != OK ||
        buffer_append(channel, name.at, name.size) != OK)
        return;
    struct pubsub_message message = {
        .kind = TOPIC_CHANNEL, .channel = buffer_view(channel), .payload = payload};
    publish(messages, ORDER_ONLY, position, &message);
}

static void publish_event(
    struct op_host *host, struct pubsub_position position, const struct record *event)
{
    const char *bucket = node_bucket_name(host->node, event->bucket);
    if (bucket == NULL) return;
    if ((host->notifies & NOTIFY_KEYSPACE) != 0)
        publish_to(messages_of(host), position, "keyspace", bucket, event->name, event->text);
    position.count++;
    if ((host->notifies & NOTIFY_KEYEVENT) != 0)
        publish_to(messages_of(host), position, "keyevent", bucket, event->text, event->name);
}

static void publish_records(struct op_host *host, const struct parcel *parcel, struct bytes records)
{
    struct messages *messages = messages_of(host);
    struct codec_reader reader = {.rest = records};
    struct pubsub_position position = parcel->position;
    const struct parcel_origin *origin = &parcel->origin;
    enum order_role role = origin->node != 0 ? ORDER_ORIGINAL : ORDER_ONLY;
    if (origin->mark.count != 0) pubsub_await(messages->pubsub, origin->mark);
    if (origin->node != 0) pubsub_name_rpc(messages->pubsub, origin->node, origin->rpc);
    for (struct record record; next_record(&reader, &record);) {
        if (record.what == EVENT) publish_event(host, position, &record);
        if (record.what == FLUSH) flush_log(host->node, record.bucket, record.name, true);
        if (record.what == TOPIC_CHANNEL || record.what == TOPIC_SHARD) {
            struct pubsub_message message = {
                .kind = record.what, .channel = record.name, .payload = record.text};
            publish(messages, role, position, &message);
        }
        position.count += record_size(&record);
        if (record.what == COPY) {
            position = pubsub_get_position(&(struct codec_reader){.rest = record.name});
            role = ORDER_COPY;
        } else if (record.what == TERM_END && parcel->position.range != 0) {
            position.count = PUBSUB_TERM_END;
            pubsub_pass(messages->pubsub, position);
        }
    }
    position.count--;
    if (origin->node != 0) pubsub_pass(messages->pubsub, position);
}

/* The transaction may be committed all the same. Then its RPC is resent, and the copies are the only messages. */
static void leave_to_copies(struct messages *messages, const struct parcel *parcel)
{
    struct pubsub_position last = parcel->position;
    last.node = 0;
    last.count += parcel->records.size - 1;
    pubsub_await(messages->pubsub, last);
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
        if (state == TICKET_WAITING || is_waiting(messages, parcel->after_in_range)) continue;
        if (state == TICKET_DONE) publish_records(host, parcel, buffer_view(&parcel->records));
        if (state != TICKET_DONE && parcel->origin.node != 0) leave_to_copies(messages, parcel);
        messages->parcel_bytes -= parcel->records.size;
        buffer_deinit(&parcel->records);
    }
    while (messages->parcels.count > 0 && RING_FIRST(&messages->parcels)->records.size == 0) {
        RING_DROP(&messages->parcels);
        messages->parcels_gone++;
    }
}

/* `client`: whose order they are to keep; may be NULL. Returns the parcel's number, or 0 if it needs none. Without
 * memory the records are lost. */
static uint64_t post(
    struct op_host *host, struct op_client *client, struct parcel parcel, struct bytes records)
{
    struct messages *messages = messages_of(host);
    parcel.after = client == NULL ? 0 : client->last_parcel;
    if (records.size == 0) return 0;
    if (parcel.ticket == 0 && !is_waiting(messages, parcel.after) &&
        !is_waiting(messages, parcel.after_in_range)) {
        publish_records(host, &parcel, records);
        return 0;
    }
    if (!RING_ROOM(&messages->parcels, 1) ||
        buffer_append(&parcel.records, records.at, records.size) != OK)
        return parcel.after_in_range;
    *RING_AT(&messages->parcels, messages->parcels.count++) = parcel;
    messages->parcel_bytes += records.size;
    uint64_t number = messages->parcels_gone + messages->parcels.count;
    if (client != NULL) client->last_parcel = number;
    if (parcel.ticket != 0 && state_of(host, parcel.ticket) != TICKET_WAITING) outbox_tickets(host);
    return number;
}

/* ---- the order of a range's commits ---- */

/* The position of the first byte that is staged now. */
static struct pubsub_position next_position(const struct op_host *host, uint16_t range)
{
    return (struct pubsub_position){.range = range,
        .node = node_number(host->node),
        .epoch = node_term(host->node, range),
        .count = messages_of(host)->staged + 1};
}

void outbox_end_terms(struct op_host *host)
{
    struct messages *messages = messages_of(host);
    for (size_t i = messages->led.count; i-- > 0;) {
        struct led_range *led = &messages->led.at[i];
        if (node_term(host->node, led->range) == led->term) continue;
        struct buffer records = BUFFER_ON_STACK(16);
        struct parcel parcel = {
            .position = next_position(host, led->range), .after_in_range = led->last_parcel};
        parcel.position.epoch = led->term;
        put_record(&records, &(struct record){.what = TERM_END});
        (void)post(host, NULL, parcel, buffer_view(&records));
        *led = messages->led.at[--messages->led.count];
    }
}

/* NULL: this node has staged nothing for the range in its present term. */
static struct led_range *find_led(const struct messages *messages, uint16_t range)
{
    for (size_t i = 0; i < messages->led.count; i++) {
        if (messages->led.at[i].range == range) return &messages->led.at[i];
    }
    return NULL;
}

/* Posts what is staged behind the earlier commits of its range. */
static void post_in_order(struct op_host *host, struct op_client *client, ticket_t ticket)
{
    struct messages *messages = messages_of(host);
    struct pubsub_position position = next_position(host, messages->gathered_range);
    outbox_end_terms(host);
    struct led_range *led = find_led(messages, position.range);
    if (led == NULL) {
        led = ARRAY_ADD(&messages->led);
        if (led == NULL) return;
        *led = (struct led_range){.range = position.range, .term = position.epoch};
    }
    struct parcel parcel = {.ticket = ticket,
        .position = position,
        .after_in_range = led->last_parcel,
        .origin = messages->origin};
    messages->staged += host->outbox.size;
    led->last_parcel = post(host, client, parcel, buffer_view(&host->outbox));
}

/* If the bucket is gathered, what the open transaction stages gets a position in its range. */
static bool note_gathered(struct op_host *host, uint16_t bucket)
{
    uint16_t range = node_bucket_range(host->node, bucket);
    if (range == 0 || !messages_of(host)->follows || !node_serves(host->node, range) ||
        node_level(host->node) < LEVEL_MESSAGE_ORDER)
        return false;
    messages_of(host)->gathered_range = range;
    return true;
}

bool outbox_would_overtake(const struct call *call)
{
    if (!is_waiting(messages_of(call->host), call->client->last_parcel)) return false;
    uint16_t range = node_bucket_range(call->node, call->bucket);
    return range != 0 && !node_serves(call->node, range);
}

void outbox_put_mark(struct buffer *body, struct op_host *host)
{
    if (messages_of(host) == NULL || node_level(host->node) < LEVEL_MESSAGE_ORDER) return;
    struct pubsub_position mark = pubsub_mark(messages_of(host)->pubsub);
    if (mark.count == 0) return;
    forward_put_head(body, FORWARD_AFTER);
    codec_put_u32(body, PUBSUB_POSITION_SIZE);
    pubsub_put_position(body, mark);
}

void outbox_abandon(struct op_host *host, uint64_t rpc)
{
    if (messages_of(host) != NULL && node_level(host->node) >= LEVEL_MESSAGE_ORDER)
        pubsub_abandon(messages_of(host)->pubsub, rpc);
}

struct bytes outbox_take(struct op_client *client, struct bytes written)
{
    if (written.size == 0 || written.at[0] != NOTE_MESSAGES) return written;
    struct codec_reader reader = {.rest = bytes_skip(written, 1)};
    struct bytes records = codec_get_text(&reader);
    struct messages *messages = op_messages(client->host);
    struct record first;
    struct parcel parcel = {0};
    if (messages == NULL) return reader.rest;
    /* if this node is the leader, the originals may still wait for an earlier read, and the copies must follow them */
    if (next_record(&(struct codec_reader){.rest = records}, &first) && first.what == COPY) {
        const struct led_range *led = find_led(messages, first.bucket);
        if (led != NULL) parcel.after_in_range = led->last_parcel;
    }
    (void)post(client->host, client, parcel, records);
    return reader.rest;
}

/* ---- staging ---- */

static void on_end(void *ctx, bool committed, ticket_t ticket)
{
    struct op_host *host = ctx;
    struct messages *messages = messages_of(host);
    struct op_client *client = messages->publisher;
    bool publishes = committed && host->outbox.size > 0;
    /* it has changed nothing, but may tell of what it has read */
    if (publishes && ticket == 0 && (client != NULL || messages->origin.node != 0)) {
        struct call reader = {.node = host->node, .range = messages->range};
        ticket = call_read_ticket(&reader, NODE_PENDING);
    }
    if (publishes && messages->gathered_range != 0) {
        post_in_order(host, client, ticket);
    } else if (publishes) {
        (void)post(host, client, (struct parcel){.ticket = ticket}, buffer_view(&host->outbox));
    }
    buffer_reset(&host->outbox, OUTBOX_KEEP);
    messages->follows = false;
    messages->gathered_range = 0;
    messages->origin = (struct parcel_origin){};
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
    if (messages == NULL) return;
    if (host->depth == 1 && call->client->door != NULL &&
        !is_waiting(messages, call->client->last_parcel)) {
        answer_integer(
            &call->answer, (int64_t)pubsub_publish(messages->pubsub, kind, channel, payload));
        return;
    }
    size_t most =
        node_txn_limit(host->node) > STAGED_LEAST ? node_txn_limit(host->node) : STAGED_LEAST;
    if (host->outbox.size + record_size(&record) > most) {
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

/* Says that the next record is a copy of the one that is staged at `place`. */
static void put_copy_record(struct buffer *out, const struct op_host *host, size_t place)
{
    struct buffer name = BUFFER_ON_STACK(PUBSUB_POSITION_SIZE);
    struct pubsub_position position = next_position(host, messages_of(host)->gathered_range);
    position.count += place;
    pubsub_put_position(&name, position);
    put_record(
        out, &(struct record){.what = COPY, .bucket = position.range, .name = buffer_view(&name)});
}

/* Puts the call's messages in front of its answer. Its events stay staged, and so do its messages if it `is_ordered`.
 * Returns whether any of those did. */
static bool send_back(struct call *call, size_t before, bool is_ordered)
{
    bool has_copies = false;
    struct buffer *outbox = &call->host->outbox, front = {0};
    struct codec_reader reader = {.rest = bytes_skip(buffer_view(outbox), call->outbox_before)};
    outbox->size = call->outbox_before;
    const uint8_t *at = reader.rest.at;
    for (struct record record; next_record(&reader, &record); at = reader.rest.at) {
        bool is_copied = is_ordered && record.what < EVENT;
        if (record.what != EVENT) {
            if (front.size == 0)
                (void)!buffer_append(&front, (uint8_t[5]){NOTE_MESSAGES}, 5); /* failed */
            if (is_copied) put_copy_record(&front, call->host, outbox->size);
            put_record(&front, &record);
        }
        has_copies |= is_copied;
        if (record.what != EVENT && !is_copied) continue;
        memmove(outbox->at + outbox->size, at, record_size(&record));
        outbox->size += record_size(&record);
    }
    if (front.size > 0 && !front.failed) store_u32(front.at + 1, (uint32_t)(front.size - 5));
    if (front.failed ||
        (front.size > 0 && !answer_insert(&call->answer, before, buffer_view(&front))))
        call->answer.out->failed = true;
    buffer_deinit(&front);
    return has_copies;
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
    /* a transaction may have selected another bucket */
    bool is_ordered = call->range != 0 && call->place == 0 &&
        (client != NULL || call->execution != NULL) &&
        (note_gathered(host, call->bucket) ||
            (client != NULL && note_gathered(host, client->bucket)));
    if (client == NULL && send_back(call, before, is_ordered)) {
        struct node_execution *execution = call->execution;
        execution->publishes = true;
        messages->origin.node =
            execution->origin != 0 ? execution->origin : node_number(host->node);
        messages->origin.rpc = execution->id;
        if (execution->origin != 0) {
            messages->origin.mark =
                pubsub_get_position(&(struct codec_reader){.rest = execution->mark});
        }
    }
    if (messages->follows) {
        messages->publisher = client;
        messages->range = call->range;
        return;
    }
    (void)post(host, client, (struct parcel){0}, buffer_view(&host->outbox));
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
    if (!node_alone(host->node)) (void)note_gathered(host, bucket);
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
    struct work *work = work_begin(node_now_ms(host->node), &host_scratch(host)->spare_work);
    if (work == NULL) return FIELDS_NONE;
    struct collection *hash = collection_open(work, &parts.store, &value);
    int64_t due_ms = hash == NULL ? 0 : collection_next_expiry(hash);
    work_end(work, &host_scratch(host)->spare_work);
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
