#include "exec/call/strings.h"

#include "base/check.h"
#include "cluster/node/backup/whole_values.h"
#include "cluster/node/level.h"
#include "exec/call/backpressure.h"
#include "exec/call/collections.h"
#include "exec/call/mode.h"
#include "exec/call/part_store.h"
#include "types/collection/paged_string.h"

enum { PLAIN_EDITED_MAX = 4096, READ_PIECE = 1 << 20 };

static bool may_use_pages(const struct call *call)
{
    return call_has(call, MODE_PAGES) && node_level(call->node) >= LEVEL_LARGE;
}

bool value_fits(struct call *call, uint64_t size)
{
    if (size <= VALUE_SIZE_MAX || (size <= STRING_SIZE_MAX && may_use_pages(call))) return true;
    if (size > STRING_SIZE_MAX)
        return reply_error(call, "string exceeds maximum allowed size (proto-max-bulk-len)");
    if (call_has(call, MODE_PAGES) && !node_knows_level(call->node)) {
        call_retry(call, RETRY_METADATA);
        return false;
    }
    return answer_error(&call->answer, ANSWER_TOO_LARGE,
        "string exceeds maximum allowed size (%d bytes)", (int)VALUE_SIZE_MAX);
}

/* ---- parts of a string ---- */

struct string string_new(struct call *call, struct bytes key)
{
    return (struct string){.call = call, .key = key, .at = (const uint8_t *)""};
}

static bool take_value(struct string *string, const struct value *value)
{
    string->expires_ms = value->expires_ms;
    string->version = value->version;
    if (value->flags == TYPE_STRING) {
        string->at = value->bytes.at;
        string->size = value->bytes.size;
        return true;
    }
    if (value->flags != PAGED_STRING) {
        reply_wrong_type(string->call);
        return false;
    }
    string->pages = call_open_value(string->call, string->key, value);
    if (string->pages != NULL) string->size = paged_string_size(string->pages);
    return string->pages != NULL;
}

enum err string_open(struct call *call, struct bytes key, struct string *string_out)
{
    struct value value;
    *string_out = string_new(call, key);
    string_out->pages = call_still_open(call, &value);
    if (string_out->pages != NULL) {
        string_out->expires_ms = value.expires_ms;
        string_out->version = value.version;
        string_out->size = paged_string_size(string_out->pages);
        return OK;
    }
    TRY(call_get_any(call, key, &value));
    return take_value(string_out, &value) ? OK : ERR_REPLIED;
}

bool string_size_of(struct call *call, struct bytes key, uint64_t *size_out)
{
    struct value value;
    struct string string = string_new(call, key);
    enum err found = call_get_header(call, key, &value);
    if (found == ERR_REPLIED || (found == OK && !take_value(&string, &value))) return false;
    *size_out = string.size;
    return true;
}

struct bytes string_read(const struct string *string, uint64_t offset, size_t size, uint8_t *room)
{
    struct call *call = string->call;
    if (offset >= string->size) return bytes_of("", 0);
    if (size > string->size - offset) size = string->size - offset;
    if (string->pages == NULL) return bytes_of(string->at + offset, size);
    if (room == NULL && size > VALUE_SIZE_MAX && size > call->host->answer_max(call->host->ctx)) {
        client_note_long_reply(call->client, size);
        call_refuse_long(call, answer_size(&call->answer));
    } else if (room == NULL) {
        room = work_take(call_work(call), size);
    }
    if (room == NULL) return bytes_of("", 0);
    /* a command that has to wait for the disk does not fill the rest with zeros */
    for (size_t done = 0; done < size; done += READ_PIECE) {
        if (done > 0 && call_has_failed(call)) return bytes_of("", 0);
        size_t piece = size - done < READ_PIECE ? size - done : READ_PIECE;
        paged_string_read(string->pages, offset + done, piece, room + done);
    }
    return bytes_of(room, size);
}

uint64_t string_skip_hole(const struct string *string, uint64_t offset)
{
    return string->pages != NULL ? paged_string_skip_hole(string->pages, offset) : offset;
}

static bool move_to_pages(struct string *string)
{
    string->pages = call_create(string->call, string->key, TYPE_STRING, string->expires_ms);
    if (string->pages == NULL) return false;
    paged_string_extend(string->pages, string->size);
    paged_string_write(string->pages, 0, bytes_of(string->at, string->size));
    return !call_has_failed(string->call);
}

/* The put of the key will leave the pages to the garbage collection. */
static bool move_from_pages(struct string *string)
{
    string->at = paged_string_whole(string->pages).at;
    if (call_has_failed(string->call)) return false;
    call_discard(string->call, string->pages);
    string->pages = NULL;
    return true;
}

static bool must_log_whole(const struct string *string)
{
    struct call *call = string->call;
    return node_must_log_whole(
        call->node, call_range_of(call, string->key), call->bucket, string->version);
}

/* Moves the string into pages or out of them, for an edit that leaves `size` bytes. */
static bool choose_form(struct string *string, uint64_t size)
{
    const struct call *call = string->call;
    uint32_t plain_max =
        call->host->plain_string_max != 0 ? call->host->plain_string_max : PLAIN_EDITED_MAX;
    if (string->pages == NULL && (size <= plain_max || !may_use_pages(call))) return true;
    if (string->size <= VALUE_SIZE_MAX && must_log_whole(string)) {
        if (string->pages != NULL && !move_from_pages(string)) return false;
        if (size <= VALUE_SIZE_MAX) return true;
    }
    return string->pages != NULL || move_to_pages(string);
}

bool string_edit(struct string *string, const char *event, uint64_t least)
{
    struct call *call = string->call;
    uint64_t size = least > string->size ? least : string->size;
    ASSERT(string->copy == NULL);
    if (call_has_failed(call) || (size > string->size && !value_fits(call, size))) return false;
    bool was_paged = string->pages != NULL;
    if (!choose_form(string, size)) return false;
    if (string->pages != NULL) {
        paged_string_extend(string->pages, size);
    } else {
        struct value old = {
            .bytes = bytes_of(string->at, string->size), .version = string->version};
        string->copy = call_put_begin(call, string->key,
            &(struct value){.bytes.size = size, .expires_ms = string->expires_ms},
            was_paged ? NULL : &old);
        if (string->copy == NULL) return false;
        if (string->size > 0) memcpy(string->copy, string->at, string->size);
        memset(string->copy + string->size, 0, size - string->size);
        string->at = string->copy;
    }
    string->size = size;
    call_notify(call, NOTIFY_STRING, event, string->key);
    return true;
}

void string_write(const struct string *string, uint64_t offset, struct bytes bytes)
{
    ASSERT(offset + bytes.size <= string->size);
    if (string->pages != NULL) {
        paged_string_write(string->pages, offset, bytes);
    } else if (bytes.size > 0) {
        memcpy(string->copy + offset, bytes.at, bytes.size);
    }
}

/* ---- whole strings ---- */

uint64_t string_size_in_header(struct op_host *host, struct bytes header)
{
    struct work *work = work_begin(0, &host_scratch(host)->spare_work);
    if (work == NULL) return 0;
    const struct collection *string =
        collection_open(work, NULL, &(struct value){.bytes = header, .flags = PAGED_STRING});
    uint64_t size = string != NULL ? paged_string_size(string) : 0;
    work_end(work, &host_scratch(host)->spare_work);
    return size;
}

static bool needs_copy(
    struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key, struct bytes header)
{
    return node_is_watched(host->node, range, bucket, key) &&
        string_size_in_header(host, header) <= VALUE_SIZE_MAX;
}

static bool copy_for_feeds(void *ctx, const struct effect *put)
{
    struct op_host *host = ctx;
    if (!needs_copy(host, put->range, put->bucket, put->key, put->value)) return false;
    struct part_store parts = part_store_of(host, NODE_PENDING, put->range, put->bucket, put->key);
    struct work *work = work_begin(0, &host_scratch(host)->spare_work);
    if (work == NULL) return false;
    struct collection *string = collection_open(
        work, &parts.store, &(struct value){.bytes = put->value, .flags = PAGED_STRING});
    uint8_t *at =
        string != NULL ? node_put_copy(host->node, *put, paged_string_size(string)) : NULL;
    if (at != NULL) paged_string_read(string, 0, paged_string_size(string), at);
    bool is_copied = at != NULL && work_error(work) == OK;
    work_end(work, &host_scratch(host)->spare_work);
    return is_copied;
}

enum err string_log_whole(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *header)
{
    ASSERT(header->flags == PAGED_STRING);
    if (needs_copy(host, range, bucket, key, header->bytes))
        node_txn_want_copies(host->node, copy_for_feeds, host);
    if (!node_must_log_whole(host->node, range, bucket, header->version) ||
        string_size_in_header(host, header->bytes) > VALUE_SIZE_MAX)
        return OK;
    struct part_store parts = part_store_of(host, NODE_PENDING, range, bucket, key);
    struct work *work = work_begin(0, &host_scratch(host)->spare_work);
    if (work == NULL) return ERR_NOMEM;
    struct collection *string = collection_open(work, &parts.store, header);
    struct value plain = {.expires_ms = header->expires_ms};
    if (string != NULL) plain.bytes = paged_string_whole(string);
    enum err err = work_error(work);
    if (err == OK) err = node_admit(host->node, plain.bytes.size);
    if (err == OK && !node_put_instead(host->node, range, bucket, key, &plain)) err = ERR_TOO_LARGE;
    work_end(work, &host_scratch(host)->spare_work);
    return err;
}

bool call_read_whole(struct call *call, struct bytes key, struct value *value)
{
    if (value->flags != PAGED_STRING) return true;
    struct string string = string_new(call, key);
    if (!take_value(&string, value)) return false;
    value->bytes = string_read(&string, 0, string.size, NULL);
    value->flags = TYPE_STRING;
    return !call_has_failed(call);
}

enum err call_get(struct call *call, struct bytes key, struct value *value_out)
{
    TRY(call_get_any(call, key, value_out));
    if (value_out->flags == TYPE_STRING) return OK;
    if (value_out->flags == PAGED_STRING)
        return call_read_whole(call, key, value_out) ? OK : ERR_REPLIED;
    reply_wrong_type(call);
    return ERR_REPLIED;
}

enum err call_get_or_empty(struct call *call, struct bytes key, struct value *value_out)
{
    enum err found = call_get(call, key, value_out);
    if (found == ERR_NOT_FOUND) *value_out = (struct value){.bytes = bytes_of("", 0)};
    return found;
}

bool call_put(struct call *call, struct bytes key, struct bytes value, int64_t expires_ms)
{
    if (value.size <= VALUE_SIZE_MAX)
        return call_put_value(call, key, &(struct value){.bytes = value, .expires_ms = expires_ms});
    struct string string = {
        .call = call, .key = key, .size = value.size, .expires_ms = expires_ms, .at = value.at};
    return value_fits(call, value.size) && move_to_pages(&string) && call_store(call, string.pages);
}
