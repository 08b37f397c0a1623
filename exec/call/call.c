#include "exec/call/call.h"

#include "base/check.h"
#include "base/progress.h"
#include "cluster/node/backup/whole_values.h"
#include "cluster/node/level.h"
#include "cluster/node/txn/marks.h"
#include "exec/call/backpressure.h"
#include "exec/call/crossings.h"
#include "exec/call/hooks.h"
#include "exec/call/mode.h"
#include "exec/call/part_store.h"
#include "exec/call/strings.h"
#include "exec/call/watch.h"

/* The keys of a call, in the range that they hash to, or where the mode of their bucket has them. */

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

bool call_spans_ranges(const struct call *call)
{
    return call->range == 0 && node_alone(call->node);
}

/* A command that is bound to one range cannot go on, even if its node has just become a single one. */
static struct plan gather_for_run(struct call *call, uint16_t other)
{
    struct plan plan = plan_gather(call, other, SEVERAL_RANGES_TEXT);
    if (plan.action != PLAN_PASS || call->range == 0) return plan;
    return plan_refuse(ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
}

bool call_passes(struct call *call, struct plan plan)
{
    if (plan.action == PLAN_WAIT) call_retry(call, plan.reason);
    if (plan.action == PLAN_REFUSE) answer_error(&call->answer, plan.error, "%s", plan.text);
    return plan.action == PLAN_PASS;
}

bool call_reaches(struct call *call, struct bytes key)
{
    if (!call_has(call, MODE_UNNAMED_KEYS)) {
        return answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "a command can read keys that it does not name only in a bucket of mode leader");
    }
    /* inside EXEC the call's range is not looked up */
    return node_range_of(call->node, call->bucket, key) == call_range_of(call, call->argv[1]) ||
        call_passes(call, gather_for_run(call, call->bucket));
}

bool call_sorts_across_slots(const struct call *call)
{
    uint32_t at;
    const struct command *command = command_inner(call->command, call->argc, call->argv, &at);
    for (uint32_t i = at + 2; command != NULL && command->kind == KIND_SORT && i < call->argc;
         i++) {
        struct bytes pattern = call->argv[i];
        const uint8_t *star = memchr(pattern.at, '*', pattern.size);
        if (star == NULL) continue;
        /* the text before the star must have the hash tag of the sorted key */
        struct bytes fixed = bytes_of(pattern.at, (size_t)(star - pattern.at));
        uint16_t slot = node_slot_of(call->node, NODE_SPREAD, call->argv[at + 1]);
        if (node_slot_of(call->node, NODE_SPREAD, fixed) != slot ||
            node_slot_of(call->node, NODE_SPREAD, pattern) != slot)
            return true;
    }
    return false;
}

bool call_reaches_bucket(struct call *call, uint16_t bucket, struct bytes key)
{
    struct node *node = call->node;
    /* a single node marks both buckets, because it may gather just one of them before a join */
    bool marks = bucket != call->bucket && call_spans_ranges(call);
    if (bucket != call->bucket) {
        crossings_count_refusal(call, bucket);
        crossings_count_refusal(call, call->bucket);
    }
    return call_passes(call, plan_for_other_bucket(call, bucket)) &&
        ((!marks && node_range_of(node, bucket, key) == node_range_of(node, call->bucket, key)) ||
            call_passes(call, gather_for_run(call, bucket)));
}

void count_lookup(struct call *call, struct bytes key, enum err found)
{
    if (in_read_phase()) {
        ++*(found == OK ? &call->phase_reply->keys_found : &call->phase_reply->keys_missed);
    } else if (found == OK) {
        call->host->keys_found += !call->is_counted;
    } else {
        call->host->keys_missed += !call->is_counted;
        call_notify(call, NOTIFY_MISS, "keymiss", key);
    }
}

enum err call_look(struct call *call, struct bytes key, struct value *value_out)
{
    ASSERT(key.size <= KEY_SIZE_MAX);
    progress_count(host_scratch(call->host)->items++);
    if (call_mode(call)->get != NULL) return call_mode(call)->get(call, key, value_out);
    return node_get_in(
        call->node, call->view, call_range_of(call, key), call->bucket, key, value_out);
}

/* Counts a lookup that came to `err`, and replies if it has failed. */
static enum err end_lookup(struct call *call, struct bytes key, enum err err)
{
    if (command_has(call->command, COMMAND_READ)) count_lookup(call, key, err);
    if (err == OK || err == ERR_NOT_FOUND) return err;
    reply_unreadable(call, err);
    return ERR_REPLIED;
}

enum err call_get_stored(struct call *call, struct bytes key, struct value *value_out)
{
    return end_lookup(call, key, call_look(call, key, value_out));
}

static enum err check_fields(struct call *call, struct bytes key, const struct value *value)
{
    if (value_type(value->flags) != TYPE_HASH) return OK;
    struct part_store parts =
        part_store_of(call->host, call->view, call_range_of(call, key), call->bucket, key);
    return hash_has_expired(&parts, value) ? ERR_NOT_FOUND : OK;
}

enum err call_get_any(struct call *call, struct bytes key, struct value *value_out)
{
    TRY(call_get_stored(call, key, value_out));
    return check_fields(call, key, value_out);
}

enum err call_get_header(struct call *call, struct bytes key, struct value *value_out)
{
    if (call_mode(call)->get != NULL) return call_get_any(call, key, value_out);
    progress_count(host_scratch(call->host)->items++);
    uint16_t range = call_range_of(call, key);
    TRY(end_lookup(
        call, key, node_get_header(call->node, call->view, range, call->bucket, key, value_out)));
    return check_fields(call, key, value_out);
}

bool call_add_bytes(struct call *call, struct bytes key, struct value *value)
{
    enum err err = value->bytes.at != NULL ? OK : call_look(call, key, value);
    if (err != OK) reply_unreadable(call, err);
    return err == OK;
}

void call_retry(struct call *call, enum retry_reason reason)
{
    ASSERT(reason != RETRY_NONE);
    call->abort = true;
    call->retry = reason;
    answer_error(
        &call->answer, ANSWER_AGAIN, "the store is catching up with writes; nothing was changed");
}

void call_refuse_no_room(struct call *call, enum err err)
{
    call->abort = true;
    call->retry = RETRY_NONE;
    if (err == ERR_AGAIN) {
        call_retry(call, call_write_wait(call));
    } else if (err == ERR_FULL) {
        answer_error(&call->answer, ANSWER_NO_ROOM,
            "disk full: writes are refused until there is space again");
    } else {
        answer_error(&call->answer, ANSWER_NO_ROOM,
            "no space for this write: %s; nothing was changed", call_txn_refusal(call));
    }
}

void call_notify_now(struct call *call, uint32_t class, const char *event, struct bytes key)
{
    ASSERT(!in_read_phase());
    if (call_has(call, MODE_LEADERS) && !command_has(call->command, COMMAND_NAMES))
        exec_hooks.notify(call->host, class, event, call->bucket, key);
}

static void announce_put(struct call *call, struct bytes key, const struct value *value)
{
    ASSERT(call->view == NODE_PENDING);
    if (call->host->notifies != 0) exec_hooks.notify_put(call, key, value->flags);
    /* a rollback would leave other clients' watches marked */
    if (watch_touch(call->host, call->bucket, key)) call->may_start_over = false;
}

/* `old` as in call_rewrite(). */
static uint8_t *put_in_range(
    struct call *call, struct bytes key, const struct value *value, const struct value *old)
{
    announce_put(call, key, value);
    uint16_t range = call_range_of(call, key);
    bool may_patch = old != NULL && old->bytes.size > 0 &&
        node_may_patch_key(call->node, range, call->bucket, key, value);
    uint8_t *at = may_patch ? node_rewrite_as(call->node, range, call->bucket, key, value, old)
                            : node_put_as(call->node, range, call->bucket, key, value);
    if (at == NULL) call_refuse_no_room(call, ERR_TOO_LARGE);
    return at;
}

uint8_t *call_put_in_range(struct call *call, struct bytes key, const struct value *value)
{
    return put_in_range(call, key, value, NULL);
}

/* The dispatcher has reserved room for the arguments only. This function reserves room for a value that is much
 * larger, as with COPY, SETRANGE or EXPIRE. */
static bool admit_value(struct call *call, size_t size)
{
    enum { ASKED_FOR = 4096 };
    enum err err = size <= ASKED_FOR ? OK : command_admit(call->node, call->command, size);
    if (err == ERR_AGAIN) call->client->reruns.write_size = size;
    if (err != OK) call_refuse_no_room(call, err);
    return err == OK;
}

uint8_t *call_put_begin(
    struct call *call, struct bytes key, const struct value *value, const struct value *old)
{
    if (!admit_value(call, value->bytes.size)) return NULL;
    const struct mode *mode = call_mode(call);
    return mode->put != NULL ? mode->put(call, key, value) : put_in_range(call, key, value, old);
}

bool call_allows_collections(struct call *call)
{
    if (!call_has(call, MODE_COLLECTIONS)) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "a set in a bucket of mode gossip cannot be copied, renamed or given an expiry");
    } else if (!node_knows_level(call->node)) {
        call->abort = true;
        call->retry = RETRY_METADATA;
        answer_error(&call->answer, ANSWER_AGAIN, JUST_STARTED_TEXT);
    } else if (node_level(call->node) < LEVEL_COLLECTIONS) {
        reply_error(call,
            "hashes, lists, sets and sorted sets cannot be used until all members run %s or newer",
            release_with(LEVEL_COLLECTIONS));
    } else {
        return true;
    }
    return false;
}

static bool allows_type(struct call *call, uint8_t flags)
{
    const struct value_type *type = value_type_row(flags);
    if (!call_allows_collections(call)) return false;
    return node_level(call->node) >= type->level ||
        reply_error(call, "the type %s cannot be used until all members run %s or newer",
            type->name, release_with(type->level));
}

bool call_rewrite(
    struct call *call, struct bytes key, const struct value *value, const struct value *old)
{
    if (value->flags != TYPE_STRING && !allows_type(call, value->flags)) return false;
    const struct mode *mode = call_mode(call);
    if (mode->put_borrowed != NULL && mode->put_borrowed(call, key, value)) return true;
    uint8_t *at = call_put_begin(call, key, value, old);
    if (at == NULL) return false;
    if (value->bytes.size > 0) memcpy(at, value->bytes.at, value->bytes.size);
    if (value->flags != PAGED_STRING) return true;
    enum err err = string_log_whole(call->host, call_range_of(call, key), call->bucket, key, value);
    if (err == OK) return true;
    call->abort = true;
    if (err == ERR_AGAIN)
        call->client->reruns.write_size = string_size_in_header(call->host, value->bytes);
    if (err == ERR_AGAIN || err == ERR_FULL || err == ERR_TOO_LARGE) {
        call_refuse_no_room(call, err);
    } else {
        reply_unreadable(call, err);
    }
    return false;
}

bool call_put_value(struct call *call, struct bytes key, const struct value *value)
{
    return call_rewrite(call, key, value, NULL);
}

bool call_set_expiry(
    struct call *call, struct bytes key, const struct value *old, int64_t expires_ms)
{
    struct value value = *old;
    uint16_t range = call_mode(call)->put == NULL ? call_range_of(call, key) : 0;
    if (range != 0 && node_may_patch_key(call->node, range, call->bucket, key, old) &&
        node_admit_renewal(call->node, range, call->bucket, key, old)) {
        value.expires_ms = expires_ms;
        if (!admit_value(call, value.bytes.size)) return false;
        announce_put(call, key, &value);
        if (!node_renew(call->node, range, call->bucket, key, &value)) {
            call_refuse_no_room(call, ERR_TOO_LARGE);
            return false;
        }
    } else {
        if (!call_add_bytes(call, key, &value)) return false;
        const struct value whole = value;
        value.expires_ms = expires_ms;
        if (!call_rewrite(call, key, &value, &whole)) return false;
    }
    node_txn_mark_only_expiry(call->node, key);
    return true;
}

bool call_delete_in_range(struct call *call, struct bytes key)
{
    if (call->host->notifies != 0) exec_hooks.notify_delete(call, key);
    if (node_delete_in(call->node, call_range_of(call, key), call->bucket, key)) return true;
    call_refuse_no_room(call, ERR_TOO_LARGE);
    return false;
}

bool call_delete(struct call *call, struct bytes key)
{
    const struct mode *mode = call_mode(call);
    ASSERT(command_has(call->command, COMMAND_WRITE));
    return mode->remove != NULL ? mode->remove(call, key) : call_delete_in_range(call, key);
}

bool call_put_hidden(
    struct call *call, uint16_t bucket, struct bytes key, struct bytes value, int64_t expires_ms)
{
    ASSERT(bucket >= NODE_BUCKETS_MAX && call_has(call, MODE_LEADERS));
    uint8_t *at = node_put(call->node, bucket, key, value.size, expires_ms);
    if (at == NULL) call_refuse_no_room(call, ERR_TOO_LARGE);
    if (at != NULL && value.size > 0) memcpy(at, value.at, value.size);
    return at != NULL;
}

bool call_delete_hidden(struct call *call, uint16_t bucket, struct bytes key)
{
    ASSERT(bucket >= NODE_BUCKETS_MAX && call_has(call, MODE_LEADERS));
    if (node_delete(call->node, bucket, key)) return true;
    call_refuse_no_room(call, ERR_TOO_LARGE);
    return false;
}
