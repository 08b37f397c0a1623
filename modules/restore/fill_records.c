#include "modules/restore/fill_records.h"

#include <stdlib.h>

#include "base/check.h"
#include "exec/call/mode.h"
#include "modules/leaderless/leaderless.h"

enum { IN_FLIGHT_MAX = 256 };

struct fill_record {
    struct leaderless_request request;
    struct fill_records *records;
    uint16_t bucket;
    bool gossips;
    enum leaderless_kind kind; /* of the request */
    struct value value; /* flags: TYPE_RECORD or none; what it borrows stands behind it */
    struct bytes key;
    uint8_t at[];
};

enum err fill_records_add(
    struct fill_records *records, uint16_t bucket, struct bytes key, const struct value *value)
{
    struct node *node = records->host->node;
    struct record parts;
    int64_t now_ms = node_now_ms(node);
    if (op_leaderless(records->host) == NULL) return ERR_NOMEM;
    if (value->flags == TYPE_RECORD) TRY(record_get(value->bytes, &parts));
    bool gone = value->flags == TYPE_RECORD ? record_type(value->bytes, now_ms) == RECORD_NOTHING
                                            : value->expires_ms != 0 && value->expires_ms <= now_ms;
    size_t size = value->bytes.size;
    if (gone) fill_note(records->found, bucket, key, FILL_EXPIRED);
    if (gone) return OK;
    if (value->flags != TYPE_RECORD && size > LEADERLESS_VALUE_MAX) return ERR_TOO_LARGE;
    struct fill_record *record = malloc(sizeof *record + key.size + size);
    struct fill_record **place = record == NULL ? NULL : ARRAY_ADD(&records->all);
    if (place == NULL) {
        free(record);
        return ERR_NOMEM;
    }
    *record = (struct fill_record){.records = records, .bucket = bucket, .value = *value};
    record->gossips = bucket_has(node, bucket, MODE_MERGES);
    if (key.size > 0) memcpy(record->at, key.at, key.size);
    if (size > 0) memcpy(record->at + key.size, value->bytes.at, size);
    record->key = bytes_of(record->at, key.size);
    record->value.bytes = bytes_of(record->at + key.size, size);
    *place = record;
    return OK;
}

/* A client may have counted on already. */
static enum err merge(const struct fill_record *record, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    struct buffer carried = {0};
    struct stamp nobody = {.time = stamp->time, .node = RECORD_NOBODY};
    size_t before = out->size;
    enum err err = record_carry(record->value.bytes, &nobody, &carried);
    if (err == OK) err = record_merge(stored, buffer_view(&carried), out);
    if (err == OK && out->size == before) err = buffer_append(out, stored.at, stored.size);
    buffer_deinit(&carried);
    return err;
}

static enum err change(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    const struct fill_record *record = request->ctx;
    const struct value *value = &record->value;
    ASSERT(!record->records->checks);
    if (value->flags != TYPE_RECORD)
        return record_write(stored, stamp, value->bytes, value->expires_ms, out);
    return record->gossips ? merge(record, stored, stamp, out)
                           : record_carry(value->bytes, stamp, out);
}

static void on_done(struct leaderless_request *request, enum node_outcome outcome);

static bool start(struct fill_record *record, enum leaderless_kind kind)
{
    ASSERT_IF(kind == LEADERLESS_READ_ALL, record->gossips);
    buffer_deinit(&record->request.record);
    record->kind = kind;
    record->request = (struct leaderless_request){.done = on_done,
        .ctx = record,
        .change = change,
        .adds = record->gossips && record->value.flags == TYPE_RECORD};
    return leaderless_start(leaderless_of(record->records->host), &record->request, kind,
               record->bucket, record->key) == OK;
}

static void start_some(struct fill_records *records)
{
    while (records->running < IN_FLIGHT_MAX && records->next < records->all.count) {
        struct fill_record *record = records->all.at[records->next++];
        if (start(record, records->checks ? LEADERLESS_READ : LEADERLESS_WRITE))
            records->running++;
        else
            records->failed = true;
    }
}

/* ---- comparing ---- */

struct members {
    struct bytes found;
    bool all;
};

static bool find_member(void *ctx, struct bytes member)
{
    struct members *members = ctx;
    members->all = set_has(members->found, member);
    return members->all;
}

static bool shows_same(const struct fill_record *record, struct bytes found, int64_t now_ms)
{
    char numbers[2][24];
    struct value here, given = record->value;
    if (!leaderless_value(found, now_ms, numbers[0], &here)) return false;
    if (record->value.flags == TYPE_RECORD &&
        !leaderless_value(record->value.bytes, now_ms, numbers[1], &given))
        return true; /* it has expired */
    /* clients may have counted on, and added members */
    bool counter = record->value.flags == TYPE_RECORD &&
        record_type(record->value.bytes, now_ms) == RECORD_COUNTER;
    if (counter && record_has_part(found, RECORD_NOBODY)) return true;
    struct members members = {.found = found, .all = true};
    if (given.flags == TYPE_SET && here.flags == TYPE_SET)
        set_each(record->value.bytes, find_member, &members);
    return members.all && given.flags == here.flags && given.expires_ms == here.expires_ms &&
        (given.flags == TYPE_SET || bytes_equal(given.bytes, here.bytes));
}

/* False: it is asked for again. */
static bool compare(struct fill_record *record)
{
    struct fill_records *records = record->records;
    const struct node *node = records->host->node;
    ASSERT(record->kind != LEADERLESS_WRITE);
    int64_t now_ms = node_now_ms(node);
    struct bytes found = buffer_view(&record->request.record);
    if (shows_same(record, found, now_ms)) return true;
    /* one replica may not have heard of it yet */
    if (record->gossips && record->kind == LEADERLESS_READ && start(record, LEADERLESS_READ_ALL))
        return false;
    bool there = found.size > 0 && record_type(found, now_ms) != RECORD_NOTHING;
    fill_note(records->found, record->bucket, record->key, there ? FILL_DIFFERENT : FILL_MISSING);
    return true;
}

static void on_done(struct leaderless_request *request, enum node_outcome outcome)
{
    struct fill_record *record = request->ctx;
    struct fill_records *records = record->records;
    ASSERT(records->running > 0);
    if (outcome != NODE_REPLIED || request->err != OK)
        records->failed = true;
    else if (records->checks && !compare(record))
        return;
    records->running--;
    if (!records->failed) start_some(records);
    if (records->running == 0) records->done(records);
}

bool fill_records_start(struct fill_records *records)
{
    ASSERT(records->next == 0 && records->running == 0);
    start_some(records);
    return records->running > 0;
}

void fill_records_free(struct fill_records *records)
{
    for (size_t i = 0; i < records->all.count; i++) {
        struct fill_record *record = records->all.at[i];
        if (i < records->next) leaderless_cancel(leaderless_of(records->host), &record->request);
        buffer_deinit(&record->request.record);
        free(record);
    }
    free(records->all.at);
    records->all.at = NULL;
}
