#include <stdlib.h>

#include "base/check.h"
#include "base/text.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/chore.h"
#include "cluster/node/txn/marks.h"
#include "exec/call/leaf_hints.h"
#include "exec/call/mode.h"
#include "exec/call/module.h"
#include "exec/call/part_store.h"
#include "exec/call/strings.h"
#include "exec/call/watch.h"
#include "exec/dispatch/execute.h"
#include "exec/dispatch/once.h"
#include "modules/directory/own.h"
#include "modules/leaderless/leaderless.h"
#include "modules/quota/evict.h"
#include "modules/restore/fill.h"
#include "modules/restore/fill_internal.h"
#include "storage/index_id.h"
#include "types/collection/collection.h"

/* The side of a range: what it remembers of a filling, and whether it takes part.
 *
 * The record is u8 1 | u8 ended | u64 done | id, in the hidden bucket, under a key of the range itself. Whether there
 * are keys, whose filling it is, and the puts are one transaction, so no other write comes in between.
 *
 * Any entry may arrive again at any time, and meanwhile eviction, expiry and garbage collection go on. Two rules keep
 * a repeated entry from bringing back half of a large collection:
 *
 * - Headers and chores are sent only when all parts are stored, and they may cause parts to be changed or removed. So
 *   the first of them *seals* the range, which then ignores parts. The seal is a second record, with the id as its
 *   value, because older versions would misread a longer first one.
 * - A header is not put if the removal of its parts has begun.
 *
 * The records of search indexes are parts, and the keys that come with them are not indexed again. So an index is whole
 * once the range is sealed. From then on it follows expiry and eviction, and the keys that are repeated.
 *
 * The restore of one bucket has its own two records, so several can run at once. Their keys have the cluster's id, so
 * they do not count in a cluster that is restored from this one. The first ends with the u32 generation of the bucket's
 * number.
 *
 * A record without an expiry *locks* its buckets against clients. All ranges have it before the first key arrives, and
 * none loses it before the last key is compared, so any one range can answer for the whole bucket. */

enum { RECORD_VERSION = 1, RECORD_HEAD = 10, ENDED_EXPIRY_MS = 3600 * 1000 };
/* A filling that was given up long ago must not be taken up again over what clients have written since. */
#define BROKEN_OFF_EXPIRY_MS (INT64_C(24) * 3600 * 1000)

struct filling {
    struct op_host *host;
    struct node_execution *execution;
    enum fill_step step;
    struct bytes id;
    uint16_t scope; /* fill_scope() */
    uint64_t done;
    int64_t time_ms; /* of the cluster that the entries come from, when it begins; 0: not said */
    uint64_t epoch;
    bool locks; /* by this request, or by the record */
    /* what the range knows: */
    bool own; /* the record is of this filling */
    bool ended;
    uint64_t known; /* done, by the record */
    bool sealed; /* before this request */
    bool seals; /* this request has a header or a chore */
    struct buffer fates; /* for the reply: u32 index and u8 fate of some entries */
};

#define RECORD_NAME "fill"
#define SEAL_NAME "seal"

static struct bytes key_of(struct op_host *host, uint16_t range, const char *name, uint16_t scope,
    uint8_t at[KEY_SIZE_MAX])
{
    char scoped[ONCE_CLIENT_MAX];
    if (scope != ALL_BUCKETS)
        snprintf(scoped, sizeof scoped, "%s/%s/%u", name, node_cluster_id(host->node), scope);
    return bytes_of(
        at, once_key(host, range, 'f', bytes_of_text(scope != ALL_BUCKETS ? scoped : name), at));
}

static size_t tail_size(uint16_t scope)
{
    return scope != ALL_BUCKETS ? sizeof(uint32_t) : 0;
}

/* Returns the record without its generation. ERR_NOT_FOUND also if it is of a dropped bucket with the same number. */
static enum err get_record(
    struct op_host *host, uint16_t range, uint16_t scope, struct value *record_out)
{
    uint8_t at[KEY_SIZE_MAX];
    struct value value;
    TRY(node_get(host->node, NODE_PENDING, ONCE_BUCKET, key_of(host, range, RECORD_NAME, scope, at),
        &value));
    if (value.bytes.size <= RECORD_HEAD + tail_size(scope) || value.bytes.at[0] != RECORD_VERSION)
        return ERR_NOT_FOUND;
    value.bytes.size -= tail_size(scope);
    *record_out = value;
    bool is_stale = scope != ALL_BUCKETS &&
        node_bucket_state(host->node, scope, load_u32(value.bytes.at + value.bytes.size)) ==
            NODE_BUCKET_GONE;
    return is_stale ? ERR_NOT_FOUND : OK;
}

static bool has_ended(struct bytes record)
{
    return record.at[1] != 0;
}

static bool delete_if_there(struct node *node, struct bytes key)
{
    struct value value;
    enum err err = node_get(node, NODE_PENDING, ONCE_BUCKET, key, &value);
    return err == ERR_NOT_FOUND || node_delete(node, ONCE_BUCKET, key);
}

uint16_t fill_scope(struct bytes id)
{
    struct bytes digits;
    uint64_t bucket;
    return text_take_prefix(&id, FILL_SCOPE_PREFIX) && text_cut(&id, '-', &digits) &&
            bytes_decimal(digits, NODE_BUCKETS_MAX - 1, &bucket)
        ? (uint16_t)bucket
        : ALL_BUCKETS;
}

static bool overlap(uint16_t scope, uint16_t bucket)
{
    return scope == bucket || scope == ALL_BUCKETS;
}

static bool forget(struct op_host *host, uint16_t range, uint16_t scope)
{
    uint8_t at[KEY_SIZE_MAX];
    return delete_if_there(host->node, key_of(host, range, RECORD_NAME, scope, at)) &&
        delete_if_there(host->node, key_of(host, range, SEAL_NAME, scope, at));
}

bool fill_forget(struct op_host *host, uint16_t range, uint16_t bucket)
{
    return forget(host, range, ALL_BUCKETS) &&
        (bucket == ALL_BUCKETS || forget(host, range, bucket));
}

bool fill_is_unfinished(struct bytes key, struct bytes record)
{
    const uint8_t *close = key.size == 0 ? NULL : memchr(key.at, '}', key.size);
    return close != NULL &&
        bytes_have_prefix(
            bytes_skip(key, (size_t)(close - key.at)), bytes_of_text("}f" RECORD_NAME)) &&
        record.size > RECORD_HEAD && !has_ended(record);
}

/* ---- the lock ---- */

bool fill_entry_locks(struct bytes key, const struct value *record, const uint8_t cluster_id[16],
    uint16_t *scope_out, uint32_t *generation_out)
{
    char own[33];
    struct bytes name = bytes_skip(key, sizeof(uint16_t)), front;
    if (load_u16_be(key.at) != ONCE_BUCKET || record->expires_ms != 0 ||
        !fill_is_unfinished(name, record->bytes))
        return false;
    *scope_out = fill_scope(bytes_skip(record->bytes, RECORD_HEAD));
    *generation_out = load_u32(record->bytes.at + record->bytes.size - sizeof(uint32_t));
    bytes_hex(bytes_of(cluster_id, 16), own);
    return *scope_out == ALL_BUCKETS ||
        (text_cut(&name, '}', &front) && text_cut(&name, '/', &front) &&
            text_take_prefix(&name, own));
}

/* Every command asks, so a leader remembers which buckets it has found unlocked in its term. */
struct lock_cache {
    uint16_t any_range; /* one that this node has led lately */
    struct unlocked {
        uint64_t term;
        struct bucket_set buckets;
    } ranges[];
};
#define LOCKS(host) MODULE_STATE(host, restore_module, struct lock_cache *)

static bool has_lock(struct op_host *host, uint16_t range, uint16_t scope)
{
    struct value record;
    if (node_count(host->node, NODE_PENDING, range, ONCE_BUCKET) == 0) return false;
    enum err err = get_record(host, range, scope, &record);
    return err == OK ? record.expires_ms == 0 : err != ERR_NOT_FOUND;
}

/* Prefers a range that this node leads, because a follower may be behind. 0: the node has no replica. */
static uint16_t choose_range(const struct node *node)
{
    uint16_t followed = 0;
    for (uint16_t range = 1; range <= node_ranges(node); range++) {
        if (node_serves(node, range)) return range;
        if (followed == 0 && node_has(node, range)) followed = range;
    }
    return followed;
}

bool fill_is_locked(struct op_host *host, uint16_t range, uint16_t bucket)
{
    struct node *node = host->node;
    struct lock_cache *cache = LOCKS(host);
    if (cache == NULL)
        cache = LOCKS(host) =
            calloc(1, sizeof *cache + (node_ranges(node) + 1) * sizeof *cache->ranges);
    bool caches = cache != NULL && bucket < NODE_BUCKETS_MAX;
    if (caches) {
        uint16_t asked = range != 0 ? range : cache->any_range;
        const struct unlocked *known = &cache->ranges[asked];
        if (bucket_set_has(&known->buckets, bucket) && known->term == node_term(node, asked))
            return false;
    }
    if (range == 0) range = choose_range(node);
    if (range == 0) return false;
    if (has_lock(host, range, ALL_BUCKETS) || has_lock(host, range, bucket)) return true;
    if (!caches || !node_serves(node, range)) return false;
    struct unlocked *known = &cache->ranges[cache->any_range = range];
    if (known->term != node_term(node, range))
        *known = (struct unlocked){.term = node_term(node, range)};
    bucket_set_add(&known->buckets, bucket);
    return false;
}

bool fill_unlock(struct op_host *host, uint16_t range, uint16_t bucket)
{
    for (uint16_t each = 0; each < node_bucket_count(host->node); each++) {
        if (overlap(bucket, each) && has_lock(host, range, each) && !forget(host, range, each))
            return false;
    }
    return true;
}

static void on_close(struct op_host *host)
{
    free(LOCKS(host));
    LOCKS(host) = NULL;
}

/* ---- the record of a request's restore ---- */

static enum err read_record(struct filling *filling)
{
    struct op_host *host = filling->host;
    struct value value;
    struct value record;
    enum err err = get_record(host, filling->execution->range, filling->scope, &record);
    if (err == ERR_NOT_FOUND) return OK;
    TRY(err);
    filling->own = bytes_equal(bytes_skip(record.bytes, RECORD_HEAD), filling->id);
    filling->ended = filling->own && has_ended(record.bytes);
    if (filling->own && record.expires_ms == 0) filling->locks = true;
    filling->known = filling->own ? load_u64(record.bytes.at + 2) : 0;
    uint8_t at[KEY_SIZE_MAX];
    struct bytes seal = key_of(host, filling->execution->range, SEAL_NAME, filling->scope, at);
    err = node_get(host->node, NODE_PENDING, ONCE_BUCKET, seal, &value);
    filling->sealed = err == OK && filling->own && bytes_equal(value.bytes, filling->id);
    return err == ERR_NOT_FOUND ? OK : err;
}

/* In the open transaction; false: no room. */
static bool write_record(struct filling *filling, bool ended, uint64_t done)
{
    struct node *node = filling->host->node;
    uint16_t range = filling->execution->range, scope = filling->scope;
    uint8_t key_at[KEY_SIZE_MAX];
    size_t size = RECORD_HEAD + filling->id.size;
    ASSERT(filling->id.size > 0);
    /* after the end it matters only as long as a batch may still be under way, or a replacement */
    int64_t left_ms = ended && scope == ALL_BUCKETS ? ENDED_EXPIRY_MS : BROKEN_OFF_EXPIRY_MS;
    int64_t expires_ms = filling->locks && !ended ? 0 : node_now_ms(node) + left_ms;
    if (LOCKS(filling->host) != NULL) LOCKS(filling->host)->ranges[range] = (struct unlocked){0};
    uint8_t *at =
        node_put(node, ONCE_BUCKET, key_of(filling->host, range, RECORD_NAME, scope, key_at),
            size + tail_size(scope), expires_ms);
    if (at == NULL) return false;
    at[0] = RECORD_VERSION;
    at[1] = ended;
    store_u64(at + 2, done);
    memcpy(at + RECORD_HEAD, filling->id.at, filling->id.size);
    if (scope != ALL_BUCKETS) store_u32(at + size, filling->execution->generation);
    struct bytes key = key_of(filling->host, range, SEAL_NAME, scope, key_at);
    if (ended || !(filling->sealed || filling->seals)) return delete_if_there(node, key);
    struct value seal = {.bytes = filling->id, .expires_ms = expires_ms};
    return node_put_value(node, range, ONCE_BUCKET, key, &seal);
}

static bool has_keys(const struct filling *filling)
{
    struct node *node = filling->host->node;
    /* also buckets whose names this node has not heard of yet */
    uint16_t range = filling->execution->range;
    for (uint16_t bucket = 0; bucket < NODE_BUCKETS_MAX; bucket++) {
        if (!overlap(filling->scope, bucket)) continue;
        if (node_bucket_lock(node, bucket) != NODE_UNLOCKED) return true;
        if (mode_of(node, bucket)->store->count(filling->host, NODE_PENDING, range, bucket) > 0)
            return true;
    }
    return false;
}

/* It has put parts here, and perhaps none of their keys yet. */
static bool has_parts(const struct filling *filling)
{
    for (uint16_t bucket = 0; bucket < NODE_BUCKETS_MAX && filling->own && !filling->ended;
        bucket++) {
        if (!overlap(filling->scope, bucket)) continue;
        if (op_has_data(filling->host->node, filling->execution->range, bucket)) return true;
    }
    return false;
}

static void answer_look(const struct filling *filling)
{
    struct buffer *reply = filling->execution->reply;
    codec_put_u8(reply, FORWARD_DONE);
    codec_put_u8(reply, has_keys(filling) || has_parts(filling));
    codec_put_u8(reply, filling->own);
    codec_put_u8(reply, filling->ended);
    codec_put_u64(reply, filling->known);
}

/* ---- entries ---- */

enum { FATE_SIZE = sizeof(uint32_t) + sizeof(uint8_t) };

static void say(struct filling *filling, uint32_t index, enum fill_fate fate)
{
    codec_put_u32(&filling->fates, index);
    codec_put_u8(&filling->fates, (uint8_t)fate);
}

/* Somebody has had the right to the key of a directory bucket since the filling began: what is put here now would not
 * be found. */
static bool is_used(struct op_host *host, uint16_t bucket, struct bytes key)
{
    struct own_object object;
    const struct own *own = op_own(host);
    return own != NULL && own_object_of(bucket, key, &object) && own_is_known(own, &object);
}

static bool is_chore(uint16_t bucket)
{
    return stored_decode(bucket).kind == NODE_CHORE_BUCKETS;
}

/* What the range has learnt since the filling began is newer: of a client that went on with its numbers, and of a job,
 * which is not to run twice; a chore that has been begun, and a large value whose parts may have changed. */
static bool is_known(
    struct op_host *host, uint16_t bucket, const struct forward_entry *entry, struct value *value)
{
    bool large = (entry->version & VALUE_LARGE) != 0;
    if (!is_chore(bucket) && bucket != ONCE_BUCKET && bucket != JOB_WAITING_BUCKET && !large)
        return false;
    bool found = node_get(host->node, NODE_PENDING, bucket, entry->key, value) == OK;
    if (is_chore(bucket)) return found;
    /* put_entry() may have put it as one value */
    if (found && entry->version == PAGED_STRING && value->flags == TYPE_STRING) return true;
    if (large)
        return found && value->flags == entry->version &&
            bytes_have_prefix(value->bytes, bytes_of(entry->value.at, VALUE_ID_SIZE));
    if (bucket == ONCE_BUCKET)
        return found && once_newest(value->bytes) >= once_newest(entry->value);
    return found || node_get(host->node, NODE_PENDING, JOB_ENDED_BUCKET, entry->key, value) == OK;
}

/* Keys may arrive before the catalog of their indexes, so nothing has noted those that were evicted until then. */
static bool is_late_catalog(const struct node *node, uint16_t bucket, struct bytes key)
{
    struct stored_bucket stored = stored_decode(bucket);
    if (stored.kind != NODE_PART_BUCKETS || !is_catalog_or_stale_flag(key)) return false;
    const struct bucket_settings *settings = node_bucket_settings(node, stored.owner);
    return settings != NULL && settings->together && quota_evicts(&settings->quota);
}

/* In the open transaction; false: no room. */
static bool put_entry(struct filling *filling, uint16_t bucket, const struct forward_entry *entry)
{
    struct op_host *host = filling->host;
    struct value value;
    ASSERT(filling->own && !filling->ended);
    if (is_known(host, bucket, entry, &value)) return true;
    watch_touch(host, bucket, entry->key);
    if (node_is_of_collections(bucket)) {
        leaf_hints_clear(host);
        chore_forget_purges(host);
    }
    value = fill_value_of(entry);
    uint16_t range = filling->execution->range;
    if (!node_put_value(host->node, range, bucket, entry->key, &value)) return false;
    if (is_late_catalog(host->node, bucket, entry->key))
        return node_txn_flag_stale(host->node, stored_decode(bucket).owner);
    if (bucket >= NODE_BUCKETS_MAX || value.flags != PAGED_STRING) return true;
    /* A batch of headers may stand for more than a transaction can log. That must not fail the restore. */
    struct node_savepoint before = node_txn_savepoint(host->node);
    if (string_log_whole(host, range, bucket, entry->key, &value) != OK)
        node_txn_rollback(host->node, &before);
    return true;
}

/* OK: the entry is the header of a large collection that was put before and has been removed since, so that its parts
 * are gone or going. ERR_NOT_FOUND: it is not. Other errors: that cannot be read. */
static enum err find_removal(
    const struct filling *filling, uint16_t bucket, const struct forward_entry *entry)
{
    struct node *node = filling->host->node;
    uint16_t range = filling->execution->range;
    uint8_t chore[DELETED_KEY_SIZE], root[PART_KEY_SIZE];
    struct value value;
    if (bucket >= NODE_BUCKETS_MAX || (entry->version & VALUE_LARGE) == 0 ||
        is_known(filling->host, bucket, entry, &value))
        return ERR_NOT_FOUND;
    struct bytes key = chore_deleted_key(entry->value.at, chore);
    enum err err = node_get_in(node, NODE_PENDING, range, NODE_CHORE_BUCKETS + bucket, key, &value);
    if (err != ERR_NOT_FOUND || !collection_root_key(entry->value, root)) return err;
    key = bytes_of(root, sizeof root);
    err = node_get_in(node, NODE_PENDING, range, NODE_PART_BUCKETS + bucket, key, &value);
    return err == OK ? ERR_NOT_FOUND : err == ERR_NOT_FOUND ? OK : err;
}

/* The entry is the chore for the expiring fields of a hash that is gone. It would count for the bucket's quota until
 * those fields expire, and nothing could evict it. Chores are sent after all keys. */
static bool has_lost_its_hash(
    const struct filling *filling, uint16_t bucket, const struct forward_entry *entry)
{
    struct value value;
    if (!is_chore(bucket) || entry->key.size != FIELD_EXPIRY_KEY_SIZE) return false;
    if (entry->value.size > KEY_SIZE_MAX) return true;
    enum err err = node_get_in(filling->host->node, NODE_PENDING, filling->execution->range,
        stored_decode(bucket).owner, entry->value, &value);
    return err == ERR_NOT_FOUND || (err == OK && !chore_may_follow(value.flags));
}

static bool may_be_evicted(
    const struct node *node, uint16_t bucket, const struct forward_entry *entry)
{
    const struct bucket_settings *settings =
        bucket < NODE_BUCKETS_MAX ? node_bucket_settings(node, bucket) : NULL;
    return settings != NULL && quota_evicts(&settings->quota) &&
        (entry->expires_ms != 0 || !policy_is_volatile(settings->quota.policy));
}

/* False: the value cannot be read. */
static bool check_entry(
    struct filling *filling, uint16_t bucket, const struct forward_entry *entry, uint32_t index)
{
    struct op_host *host = filling->host;
    struct value value;
    ASSERT(filling->own && !filling->ended);
    enum err err = node_get(host->node, NODE_PENDING, bucket, entry->key, &value);
    if (err != OK && err != ERR_NOT_FOUND) return false;
    if (is_known(host, bucket, entry, &value)) return true;
    if (err == ERR_NOT_FOUND)
        say(filling, index,
            may_be_evicted(host->node, bucket, entry) ? FILL_EXPIRED : FILL_MISSING);
    else if (!bytes_equal(value.bytes, entry->value) || value.expires_ms != entry->expires_ms ||
        value.flags != entry->version)
        say(filling, index, FILL_DIFFERENT);
    return true;
}

static bool is_sound(
    const struct filling *filling, uint16_t bucket, const struct forward_entry *entry)
{
    bool large = (entry->version & VALUE_LARGE) != 0;
    if (entry->version > UINT8_MAX || (large && entry->value.size < VALUE_ID_SIZE)) return false;
    uint16_t owner = stored_decode(bucket).owner;
    if (!overlap(filling->scope, owner)) return false;
    return fill_takes(bucket) && entry->key.size <= KEY_SIZE_MAX &&
        entry->value.size <= VALUE_SIZE_MAX && entry->expires_ms >= 0 &&
        node_range_of(filling->host->node, bucket, entry->key) == filling->execution->range;
}

enum taken { TAKEN, TAKEN_NO_ROOM, TAKEN_NO_SENSE, TAKEN_DAMAGED };

/* Puts the entries in the open transaction, or compares them. */
static enum taken take_entries(struct filling *filling, struct codec_reader *reader)
{
    struct op_host *host = filling->host;
    uint32_t count = codec_get_u32(reader);
    for (uint32_t i = 0; i < count; i++) {
        struct forward_entry entry;
        uint16_t bucket = codec_get_u16(reader);
        forward_get_entry(reader, &entry);
        if (reader->failed || !is_sound(filling, bucket, &entry)) return TAKEN_NO_SENSE;
        if (filling->sealed && stored_decode(bucket).kind == NODE_PART_BUCKETS) continue;
        if (has_lost_its_hash(filling, bucket, &entry)) continue;
        if ((entry.version & VALUE_LARGE) != 0 || is_chore(bucket)) filling->seals = true;
        enum err removal = find_removal(filling, bucket, &entry);
        if (removal != OK && removal != ERR_NOT_FOUND) return TAKEN_DAMAGED;
        /* The time of a job or a chore is when the node looks at it. A large value is put whatever its time: its
         * parts go when the node removes it. */
        bool stays = (entry.version & VALUE_LARGE) != 0 && filling->step == FILL_PUT;
        bool expires = entry.expires_ms != 0 && bucket < NODE_BUCKETS_DUE && !stays;
        if (removal == OK || (expires && entry.expires_ms <= node_now_ms(host->node))) {
            say(filling, i, FILL_EXPIRED);
        } else if (bucket_has(host->node, bucket, MODE_LEASES) &&
            is_used(host, bucket, entry.key)) {
            say(filling, i, FILL_ELSEWHERE);
        } else if (filling->step == FILL_CHECK) {
            if (!check_entry(filling, bucket, &entry, i)) return TAKEN_DAMAGED;
        } else if (!put_entry(filling, bucket, &entry)) {
            return TAKEN_NO_ROOM;
        }
    }
    return reader->failed ? TAKEN_NO_SENSE : TAKEN;
}

/* False: this node has not heard of some bucket yet, and would not know whose keys may have moved. Or the sender has
 * not heard of a regrouping, and has given collections the wrong slots, or stored replies the wrong ranges. */
static bool knows_buckets(const struct filling *filling, struct codec_reader reader)
{
    struct forward_entry entry;
    for (uint32_t left = codec_get_u32(&reader); left > 0 && !reader.failed; left--) {
        uint16_t bucket = codec_get_u16(&reader);
        forward_get_entry(&reader, &entry);
        if (node_is_of_collections(bucket)) bucket = stored_decode(bucket).owner;
        if (bucket == ONCE_BUCKET) bucket = NODE_ALL_BUCKETS;
        if (node_bucket_access(filling->host->node, bucket) != NODE_ACCESS_OPEN) return false;
        filling->execution->moved =
            filling->execution->layouts < node_bucket_switched(filling->host->node, bucket);
        if (filling->execution->moved) return false;
        if (bucket < NODE_BUCKETS_MAX &&
            node_bucket_state(filling->host->node, bucket, filling->execution->generation) !=
                NODE_BUCKET_THERE)
            return false;
    }
    return true;
}

/* ---- steps ---- */

/* Why the step cannot be done; NULL: it can. */
static const char *refusal(const struct filling *filling)
{
    const char *holds_keys =
        filling->scope == ALL_BUCKETS ? FILL_HOLDS_KEYS : FILL_BUCKET_HOLDS_KEYS;
    if (filling->step == FILL_CANCEL) return NULL;
    if (filling->scope != ALL_BUCKETS &&
        has_lock(filling->host, filling->execution->range, ALL_BUCKETS))
        return "a restore of the whole cluster is unfinished; run it again, or abandon it with "
               "FLUSHALL";
    if (filling->step == FILL_BEGIN) return filling->own || !has_keys(filling) ? NULL : holds_keys;
    if (!filling->own) return "another restore has begun here, or this one was over long ago";
    if (filling->step != FILL_END && filling->ended)
        return "this restore is over, and takes no more data";
    return NULL;
}

/* Replies with the fates of the entries, or with the error. Returns true: the RPC is done. */
static bool reply_taken(const struct filling *filling, enum taken taken)
{
    struct node_execution *execution = filling->execution;
    if (taken == TAKEN_NO_SENSE) return execution_malformed(execution);
    if (taken == TAKEN_DAMAGED)
        return execution_fail(execution, ANSWER_DAMAGED, "a value that was restored is damaged");
    if (taken == TAKEN_NO_ROOM)
        return execution_fail(
            execution, ANSWER_NO_ROOM, "no space for this write; nothing was changed");
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u32(execution->reply, (uint32_t)(filling->fates.size / FATE_SIZE));
    codec_put_bytes(execution->reply, buffer_view(&filling->fates));
    if (filling->fates.failed) execution->reply->failed = true;
    return true;
}

static bool check(struct filling *filling, struct codec_reader *reader)
{
    const char *why = refusal(filling);
    if (why != NULL) return execution_fail(filling->execution, ANSWER_WRONG, why);
    return reply_taken(filling, take_entries(filling, reader));
}

/* In the open transaction: what this cluster numbers by the time goes on from where the other one was. */
static bool go_on_from(const struct filling *filling)
{
    struct op_host *host = filling->host;
    return filling->epoch == 0 ||
        (op_own(host) != NULL &&
            own_raise_epochs(own_of(host), filling->execution->range, filling->epoch) == OK);
}

/* It does not go on with what it has put here before. A beginning that merely comes twice does. */
static bool begins_anew(const struct filling *filling)
{
    return !filling->own || (filling->ended && filling->done == 0 && !has_keys(filling));
}

/* In the open transaction: the range has no keys, so what numbered writes and jobs did here is gone, and they must not
 * pass for done. Nor may the sweeping of a deleted collection meet the parts that come with the same id. False: no
 * room. */
static bool forget_done(const struct filling *filling)
{
    ASSERT(filling->step == FILL_BEGIN);
    static const uint16_t buckets[] = {ONCE_BUCKET, JOB_ENDED_BUCKET};
    struct node *node = filling->host->node;
    uint16_t range = filling->execution->range;
    bool room = true;
    if (filling->scope != ALL_BUCKETS)
        return !op_has_data(node, range, filling->scope) || node_clear(node, filling->scope, range);
    for (size_t i = 0; i < sizeof buckets / sizeof *buckets && room; i++) {
        if (node_count(node, NODE_PENDING, range, buckets[i]) > 0)
            room = node_clear(node, buckets[i], range);
    }
    for (uint16_t bucket = 0; bucket < NODE_BUCKETS_MAX && room; bucket++) {
        uint16_t charges = NODE_CHARGE_BUCKETS + bucket; /* of those replies and results */
        if (op_has_data(node, range, bucket)) room = node_clear(node, bucket, range);
        if (room && node_count(node, NODE_PENDING, range, charges) > 0)
            room = node_clear(node, charges, range);
    }
    return room;
}

static bool write(struct filling *filling, struct codec_reader *reader)
{
    struct node_execution *execution = filling->execution;
    struct node *node = filling->host->node;
    enum { RECORD_SIZE = 512 };
    enum err err = node_admit(node, execution->body.size + RECORD_SIZE);
    if (err != OK) return execution_refuse(execution, err);
    const char *why = refusal(filling);
    if (why != NULL) return execution_fail(execution, ANSWER_WRONG, why);
    if (filling->step == FILL_CANCEL && !filling->own) return reply_taken(filling, TAKEN);
    bool begin = filling->step == FILL_BEGIN;
    uint64_t done = filling->done > filling->known || begin ? filling->done : filling->known;
    ASSERT_IF(!begin, filling->own && done >= filling->known);
    /* a restore that starts over in an empty range needs its parts again */
    if (begin && done == 0 && !has_parts(filling)) filling->sealed = false;
    node_hear_time(node, filling->time_ms);
    node_txn_begin(node);
    enum taken taken = filling->step == FILL_PUT ? take_entries(filling, reader) : TAKEN;
    if (!filling->sealed || filling->seals) node_txn_drop_marks(node);
    if (begin && begins_anew(filling) && !forget_done(filling)) taken = TAKEN_NO_ROOM;
    if (taken == TAKEN && begin && !go_on_from(filling)) taken = TAKEN_NO_ROOM;
    if (filling->step == FILL_CANCEL) {
        if (!forget(filling->host, execution->range, filling->scope)) taken = TAKEN_NO_ROOM;
    } else if (taken == TAKEN && !write_record(filling, filling->step == FILL_END, done)) {
        taken = TAKEN_NO_ROOM;
    }
    if (taken == TAKEN)
        execution->ticket = node_txn_commit(node);
    else
        node_txn_abort(node);
    return reply_taken(filling, taken);
}

static bool fill_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    struct filling filling = {.host = host, .execution = execution};
    filling.step = (enum fill_step)codec_get_u8(reader);
    filling.id = codec_get_text(reader);
    filling.scope = fill_scope(filling.id);
    filling.done = codec_get_u64(reader);
    bool entries = filling.step == FILL_PUT || filling.step == FILL_CHECK;
    if (filling.step == FILL_BEGIN && !codec_at_end(reader)) { /* older nodes do not say it */
        filling.time_ms = (int64_t)codec_get_u64(reader);
        filling.epoch = codec_get_u64(reader);
        filling.locks = !codec_at_end(reader) && codec_get_u8(reader) != 0;
    }
    if (reader->failed || execution->range == 0 || filling.step < FILL_LOOK ||
        filling.step > FILL_CANCEL || filling.id.size == 0 || filling.id.size > FILL_ID_MAX)
        return execution_malformed(execution);
    if (entries && !knows_buckets(&filling, *reader))
        return execution->late &&
            execution_fail(execution, ANSWER_UNAVAILABLE, "a bucket is not known here yet");
    if (filling.step == FILL_END && execution->layouts > node_layout_clock(host->node)) {
        node_want_layouts(host->node); /* clients must see the raised versions */
        return false;
    }
    bool counts = filling.step == FILL_LOOK || filling.step == FILL_BEGIN;
    bool done;
    if (counts && !node_counted_keys(host->node, filling.scope)) return false;
    const struct mode *leaderless = counts ? mode_any_leaderless(host->node) : NULL;
    if (leaderless != NULL && !leaderless->coordinator->sync(host, execution, true, &done))
        return done;
    if (read_record(&filling) != OK)
        return execution_fail(
            execution, ANSWER_DAMAGED, "the stored state of the restore cannot be read");
    if (filling.step == FILL_LOOK)
        answer_look(&filling);
    else if (!(filling.step == FILL_CHECK ? check : write)(&filling, reader))
        return false;
    buffer_deinit(&filling.fates);
    if (execution->ticket == 0)
        execution->ticket = node_read_ticket(host->node, execution->range, NODE_PENDING);
    return true;
}

/* A flush deletes the keys of a leaderless bucket before this hook runs, so such a bucket always counts. */
static bool loses_keys(struct node *node, uint16_t range, uint16_t bucket)
{
    return op_has_data(node, range, bucket) || !bucket_has(node, bucket, MODE_LEADERS);
}

/* A flush that removes keys makes the range forget its restore. */
static bool on_flushing(struct op_host *host, uint16_t range, uint16_t bucket)
{
    if (!fill_unlock(host, range, bucket)) return false;
    if (bucket != ALL_BUCKETS)
        return !loses_keys(host->node, range, bucket) || fill_forget(host, range, bucket);
    for (uint16_t each = 0; each < NODE_BUCKETS_MAX; each++) {
        if (loses_keys(host->node, range, each) && !forget(host, range, each)) return false;
    }
    return forget(host, range, ALL_BUCKETS);
}

static bool may_be_running(struct op_host *host, uint16_t range, uint16_t scope)
{
    struct value record;
    enum err err = get_record(host, range, scope, &record);
    return err == OK ? !has_ended(record.bytes) : err != ERR_NOT_FOUND;
}

bool fill_is_filling(struct op_host *host, uint16_t range, uint16_t bucket)
{
    const char *name = node_bucket_name(host->node, bucket);
    return fill_is_locked(host, range, bucket) ||
        (name != NULL && bytes_have_prefix(bytes_of_text(name), bytes_of_text(FILL_SPARE_PREFIX)) &&
            may_be_running(host, range, bucket));
}

static bool is_sealed(struct op_host *host, uint16_t range, uint16_t scope)
{
    uint8_t at[KEY_SIZE_MAX];
    struct value record, seal;
    return get_record(host, range, scope, &record) == OK &&
        node_get(host->node, NODE_PENDING, ONCE_BUCKET, key_of(host, range, SEAL_NAME, scope, at),
            &seal) == OK &&
        bytes_equal(seal.bytes, bytes_skip(record.bytes, RECORD_HEAD));
}

bool fill_lacks_pages(struct op_host *host, uint16_t range, uint16_t bucket)
{
    return fill_is_filling(host, range, bucket) &&
        !is_sealed(host, range, has_lock(host, range, ALL_BUCKETS) ? ALL_BUCKETS : bucket);
}

/* A restore brings the parts of a collection before its key, and a regrouping would leave them behind as garbage. A
 * spread also waits for other keys, because it would make the restore fail (FILL_GATHERED). */
static bool may_regroup(struct op_host *host, uint16_t range, uint16_t bucket)
{
    if (node_regroup_source(host->node, bucket) != bucket) return true;
    bool spreads = node_bucket_settings(host->node, bucket)->layout.to_slot == SLOT_SPREAD;
    if (spreads ? !op_has_data(host->node, range, bucket)
                : node_count(host->node, NODE_PENDING, range, NODE_PART_BUCKETS + bucket) == 0)
        return true;
    return !may_be_running(host, range, ALL_BUCKETS) && !may_be_running(host, range, bucket);
}

static bool is_restored(struct op_host *host, uint16_t range, uint16_t bucket)
{
    struct value record;
    return get_record(host, range, bucket, &record) == OK && has_ended(record.bytes);
}

struct module restore_module = {.requests = {[FORWARD_FILL] = fill_execute},
    .close = on_close,
    .emptying = fill_forget,
    .flushing = on_flushing,
    .may_regroup = may_regroup,
    .is_restored = is_restored};
