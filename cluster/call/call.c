#include "cluster/call/call.h"

#include "base/check.h"
#include "cluster/call/messages.h"
#include "cluster/call/part_store.h"
#include "cluster/call/staged.h"
#include "cluster/call/watch.h"
#include "cluster/own/own.h"

/* The keys of a call, in the range that they hash to, in the one that has their right, or staged. */

/* Routing has hashed the keys already; on a node alone the first one is
 * hashed here, once. */
uint16_t call_range_of(struct call *call, struct bytes key)
{
    ASSERT_IF(call->place != 0 && call->range != 0, call->place == call->range);
    if (call->place != 0) return call->place;
    if (call->range != 0) return call->range;
    bool first = call->argc > 1 && key.at == call->argv[1].at && key.size == call->argv[1].size;
    if (!first) return node_range_of(call->node, call->bucket, key);
    if (call->first_range == 0) call->first_range = node_range_of(call->node, call->bucket, key);
    return call->first_range;
}

bool call_reaches(struct call *call, struct bytes key)
{
    if (call->place != 0 || call->staged != NULL) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "a command can read keys that it does not name only in a bucket of mode leader");
        return false;
    }
    if (node_bucket_range(call->node, call->bucket) != 0) return true;
    if (call->range == 0 && node_alone(call->node)) return true;
    /* inside EXEC the call's range is not looked up */
    if (node_range_of(call->node, call->bucket, key) == call_range_of(call, call->argv[1]))
        return true;
    answer_error(&call->answer, ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
    return false;
}

bool call_reaches_bucket(struct call *call, uint16_t bucket, struct bytes key)
{
    struct node *node = call->node;
    if (node_bucket_access(node, bucket) != NODE_ACCESS_OPEN) {
        answer_error(&call->answer, ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
        return false;
    }
    if (node_alone(node) ||
        node_range_of(node, bucket, key) == node_range_of(node, call->bucket, key))
        return true;
    answer_error(&call->answer, ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
    return false;
}

void count_lookup(struct call *call, struct bytes key, enum err found)
{
    if (found == OK) {
        call->host->keys_found++;
    } else {
        call->host->keys_missed++;
        call_notify(call, NOTIFY_MISS, "keymiss", key);
    }
}

enum err call_look(struct call *call, struct bytes key, struct value *value_out)
{
    ASSERT(key.size <= KEY_SIZE_MAX);
    if (call->staged != NULL) return staged_get(call, key, value_out);
    return node_get_in(
        call->node, call->view, call_range_of(call, key), call->bucket, key, value_out);
}

enum err call_get_stored(struct call *call, struct bytes key, struct value *value_out)
{
    enum err err = call_look(call, key, value_out);
    if (command_has(call->command, COMMAND_READ)) count_lookup(call, key, err);
    if (err == OK || err == ERR_NOT_FOUND) return err;
    reply_unreadable(call, err);
    return ERR_CORRUPT;
}

enum err call_get_any(struct call *call, struct bytes key, struct value *value_out)
{
    enum err err = call_get_stored(call, key, value_out);
    if (err != OK || value_type(value_out->flags) != TYPE_HASH) return err;
    struct part_store parts =
        part_store_of(call->host, call->view, call_range_of(call, key), call->bucket, key);
    return hash_has_expired(&parts, value_out) ? ERR_NOT_FOUND : OK;
}

enum err call_get(struct call *call, struct bytes key, struct value *value_out)
{
    enum err err = call_get_any(call, key, value_out);
    if (err != OK || value_out->flags == TYPE_STRING) return err;
    reply_wrong_type(call);
    return ERR_CORRUPT;
}

void call_refuse_no_room(struct call *call, enum err err)
{
    call->abort = true;
    call->retry = err == ERR_AGAIN;
    if (err == ERR_AGAIN) {
        answer_error(&call->answer, ANSWER_AGAIN,
            "the store is catching up with writes; nothing was changed");
    } else if (err == ERR_FULL) {
        answer_error(&call->answer, ANSWER_NO_ROOM,
            "disk full: writes are refused until there is space again");
    } else {
        answer_error(&call->answer, ANSWER_NO_ROOM,
            "no room for this write: it is larger than one log record may be, or memory is "
            "used up; nothing was changed");
    }
}

/* Notes a put at the vertex `place`. ERR_TOO_LARGE, ERR_FULL: the value could not travel with the right, because of its
 * size, or because too many keys share their hash tag. */
static enum err own_puts(struct op_host *host, uint16_t place, uint16_t bucket, struct bytes key,
    size_t size, int64_t expires_ms)
{
    struct own_object object;
    bool shared = own_object_of(bucket, key, &object) && !bytes_equal(object.tag, key);
    if (size > (shared ? OWN_SHARED_VALUE_MAX : OWN_VALUE_MAX)) return ERR_TOO_LARGE;
    if (shared) TRY(own_note_key(host->own, place, &object, key));
    return expires_ms == 0 ? OK : own_note_end(host->own, place, &object, expires_ms);
}

static enum err own_deletes(struct op_host *host, uint16_t place, uint16_t bucket, struct bytes key)
{
    struct own_object object;
    (void)own_object_of(bucket, key, &object);
    return own_note_end(host->own, place, &object, 0);
}

/* Where the right to the key is; NULL: an error is answered. */
static uint8_t *put_owned(struct call *call, struct bytes key, const struct value *value)
{
    enum err err =
        own_puts(call->host, call->place, call->bucket, key, value->bytes.size, value->expires_ms);
    uint8_t *at = err != OK ? NULL : node_put_as(call->node, call->place, call->bucket, key, value);
    if (err == ERR_TOO_LARGE || err == ERR_FULL) {
        call->abort = true;
        answer_error(&call->answer, err == ERR_FULL ? ANSWER_TOO_MANY_KEYS : ANSWER_TOO_LARGE,
            err == ERR_FULL
                ? "no more than %d keys of a directory bucket can share a hash tag"
                : "string exceeds maximum allowed size (%d bytes in a directory bucket, "
                  "64 KiB with a hash tag)",
            err == ERR_FULL ? (int)OWN_KEYS_MAX : (int)OWN_VALUE_MAX);
    } else if (at == NULL) {
        call_refuse_no_room(call, err);
    }
    return at;
}

/* As node_put_as(). */
static uint8_t *put_begin(struct call *call, struct bytes key, const struct value *value)
{
    size_t size = value->bytes.size;
    ASSERT(call->staged != NULL || call->view == NODE_PENDING);
    /* The dispatcher has asked for room for the arguments. A value may be much larger (COPY, SETRANGE,
     * EXPIRE of a big one): it is asked for here. */
    enum { ASKED_FOR = 4096 };
    enum err err = size <= ASKED_FOR ? OK : command_admit(call->node, call->command, size);
    uint8_t *at = NULL;
    if (call->staged != NULL && size > LEADERLESS_VALUE_MAX) {
        answer_error(&call->answer, ANSWER_TOO_LARGE,
            "string exceeds maximum allowed size (%d bytes in a bucket without leaders)",
            (int)LEADERLESS_VALUE_MAX);
        return NULL;
    }
    if (call->staged != NULL) {
        if (err == OK) at = staged_put(call, key, size, value->expires_ms);
        if (at == NULL) call_refuse_no_room(call, err);
        return at;
    }
    if (call->host->notifies != 0) outbox_note_put(call, key, value->flags);
    if (err == OK && call->place != 0) return put_owned(call, key, value);
    watch_touch(call->host, call->bucket, key);
    if (err == OK) at = node_put_as(call->node, call_range_of(call, key), call->bucket, key, value);
    if (at == NULL) call_refuse_no_room(call, err);
    return at;
}

uint8_t *call_put_begin(struct call *call, struct bytes key, size_t size, int64_t expires_ms)
{
    return put_begin(call, key, &(struct value){.bytes.size = size, .expires_ms = expires_ms});
}

bool call_allows_collections(struct call *call)
{
    if (call->staged != NULL) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "a set in a bucket of mode gossip cannot be copied, renamed or given an expiry");
    } else if (!node_knows_level(call->node)) {
        call->abort = call->retry = true;
        answer_error(&call->answer, ANSWER_AGAIN, JUST_STARTED_TEXT);
    } else if (node_level(call->node) < LEVEL_COLLECTIONS) {
        answer_error(&call->answer, ANSWER_WRONG,
            "hashes, lists, sets and sorted sets cannot be used until all members run %s or newer",
            release_with(LEVEL_COLLECTIONS));
    } else {
        return true;
    }
    return false;
}

bool call_put_value(struct call *call, struct bytes key, const struct value *value)
{
    if (value->flags != TYPE_STRING && !call_allows_collections(call)) return false;
    if (call->staged != NULL && staged_put_argument(call, key, value->bytes, value->expires_ms))
        return true;
    uint8_t *at = put_begin(call, key, value);
    if (at == NULL) return false;
    if (value->bytes.size > 0) memcpy(at, value->bytes.at, value->bytes.size);
    return true;
}

bool call_put(struct call *call, struct bytes key, struct bytes value, int64_t expires_ms)
{
    return call_put_value(call, key, &(struct value){.bytes = value, .expires_ms = expires_ms});
}

bool call_delete(struct call *call, struct bytes key)
{
    ASSERT(command_has(call->command, COMMAND_WRITE));
    if (call->staged != NULL) return staged_delete(call, key);
    if (call->host->notifies != 0) outbox_note_delete(call, key);
    bool done = node_delete_in(call->node, call_range_of(call, key), call->bucket, key) &&
        (call->place == 0 || own_deletes(call->host, call->place, call->bucket, key) == OK);
    if (done) return true;
    call_refuse_no_room(call, ERR_TOO_LARGE);
    return false;
}

bool call_put_hidden(
    struct call *call, uint16_t bucket, struct bytes key, struct bytes value, int64_t expires_ms)
{
    ASSERT(bucket >= NODE_BUCKETS_MAX && call->staged == NULL);
    uint8_t *at = node_put(call->node, bucket, key, value.size, expires_ms);
    if (at == NULL) call_refuse_no_room(call, ERR_TOO_LARGE);
    if (at != NULL && value.size > 0) memcpy(at, value.at, value.size);
    return at != NULL;
}

bool call_delete_hidden(struct call *call, uint16_t bucket, struct bytes key)
{
    ASSERT(bucket >= NODE_BUCKETS_MAX && call->staged == NULL);
    if (node_delete(call->node, bucket, key)) return true;
    call_refuse_no_room(call, ERR_TOO_LARGE);
    return false;
}

bool value_fits(struct call *call, uint64_t size)
{
    if (size <= VALUE_SIZE_MAX) return true;
    answer_error(&call->answer, ANSWER_TOO_LARGE, "string exceeds maximum allowed size (%d bytes)",
        (int)VALUE_SIZE_MAX);
    return false;
}
