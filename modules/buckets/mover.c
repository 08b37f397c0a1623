#include "modules/buckets/mover.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/logger.h"
#include "base/units.h"
#include "cluster/map/map.h"
#include "cluster/node/backup/past.h"
#include "cluster/node/chore.h"
#include "cluster/node/txn/txn.h"
#include "exec/call/rpc.h"
#include "storage/index_id.h"
#include "storage/patch.h"

/* A mover works in rounds, and begins the next one when all targets have committed the last. A round first takes the
 * effects that the range has applied since. Only if these are all does it read further records, so the targets get
 * everything in the order of the source's log. Effects are absolute, so the copy converges as a snapshot does. While
 * a round cannot take all, the range's writers are held, or they could outrun the mover for good.
 *
 * The parts and chores of a large collection begin with its id, which has the slot of its key, and they do not name
 * that key. So the mover *adopts* an id when it meets the header: from then on it passes on effects with that id, and
 * it reads the records that have the id already. Records of other ids are garbage, and stay behind.
 *
 * The records of search indexes have no header. They all go to the new slot, in a pass of their own. A bucket is spread
 * only without an index (regroup_range.c), so then they are garbage.
 *
 * A range keeps the replies of DURAMEN.ONCE for all its buckets together, so every target gets all of them. */

enum {
    SLICE_BYTES = 256 << 10, /* that a round reads from the store */
    LOG_BYTES = 1 << 20, /* that it takes from the log, and at least one entry */
    IN_FLIGHT_MAX = 1 << 20, /* of all movers of a node; beyond this they only follow their logs */
    VISITS = 4096, /* of records in a round, expired ones included */
    REPORT_MS = 200,
};

struct adopted {
    struct table_link link;
    uint16_t slot; /* in the new place */
    uint8_t id[VALUE_ID_SIZE];
};

struct target {
    struct rpc rpc;
    struct buffer body; /* of the round that is being built */
    uint64_t offset; /* bytes of all effects for it so far */
};

enum pass { PASS_INDEXES, PASS_KEYS, PASS_REPLIES, PASS_DONE };

struct mover {
    struct list_link link;
    struct op_host *host;
    uint16_t range, bucket, to_slot;
    uint16_t source; /* the bucket that is read */
    uint32_t attempt;
    uint64_t term;
    enum range_state failure; /* RANGE_BUSY: none */

    uint64_t start, version_base; /* what was written after entry `start` comes through the log */
    uint64_t next; /* the entry of the log that is taken next */
    bool is_behind; /* the last round has left entries in the log, */
    uint64_t taken_ns; /* and has taken some at this time */
    uint64_t flushed; /* the targets have committed the whole state as of this entry; 0: not yet */
    uint32_t closing; /* of the last fence, */
    uint64_t fence; /* and its index */
    uint64_t copied, report_ns;

    enum pass pass;
    struct node_position position;
    uint8_t index_prefix[INDEX_ID_PREFIX_SIZE]; /* in the old place */
    bool has_field_expiry; /* some chore for expiring fields was sent */

    struct table ids; /* of struct adopted */
    ARRAY(struct adopted *) adopted; /* the same; the records of the first `read` have been read */
    size_t read;
    size_t kind; /* in stored_owned_kinds: the next one has been read up to this kind */
    struct node_position id_position; /* range 0: at the start */

    size_t round_bytes;
    bool round_completes; /* nothing is left to read behind it */
    uint32_t waiting; /* targets that have not answered */
    uint16_t first_target, target_count;
    struct target targets[];
};

static struct list *movers_of(const struct op_host *host)
{
    return &MODULE_STATE(host, mover_module, struct list);
}

static void fail(struct mover *mover, enum range_state failure, const char *why)
{
    ASSERT(failure == RANGE_LOST || failure == RANGE_NO_ROOM);
    if (mover->failure != RANGE_BUSY) return;
    mover->failure = failure;
    log_info("a range cannot continue its part of a layout change", "bucket=%s range=%u why=\"%s\"",
        node_bucket_name(mover->host->node, mover->bucket), mover->range, why);
}

/* ---- building a round ---- */

static uint16_t slot_for(const struct mover *mover, struct bytes key)
{
    return mover->to_slot != SLOT_SPREAD ? mover->to_slot : map_slot(key);
}

/* Appends an effect for a target. Returns the copy of its key, which the value follows; NULL: no memory. */
static uint8_t *add(struct mover *mover, uint16_t range, const struct effect *effect)
{
    ASSERT(mover->waiting == 0); /* rounds do not overlap */
    ASSERT(range >= mover->first_target && range - mover->first_target < mover->target_count);
    struct target *target = &mover->targets[range - mover->first_target];
    struct buffer *body = &target->body;
    size_t size = effect_size(effect->key.size, effect->value.size);
    if (body->size == 0) {
        forward_put_head(body, FORWARD_STAGE);
        codec_put_u16(body, mover->bucket);
        codec_put_u16(body, mover->range);
        codec_put_u32(body, mover->attempt);
        codec_put_u64(body, target->offset);
    }
    uint8_t *at = buffer_reserve(body, size);
    if (at == NULL) {
        fail(mover, RANGE_LOST, "out of memory");
        return NULL;
    }
    uint8_t *value = effect_encode(at, effect, effect->value.size);
    if (effect->value.size > 0) memcpy(value, effect->value.at, effect->value.size);
    buffer_wrote(body, size);
    target->offset += size;
    mover->round_bytes += size;
    return at + EFFECT_HEADER;
}

static bool has_header(const struct effect *effect)
{
    return effect->kind == EFFECT_PUT && (effect->flags & VALUE_LARGE) != 0 &&
        effect->value.size >= VALUE_ID_SIZE;
}

/* As add(), for the range of a slot. The id in a header gets that slot. */
static uint8_t *add_at(struct mover *mover, uint16_t slot, const struct effect *effect)
{
    struct effect copy = *effect;
    copy.bucket = stored_decode(effect->bucket).kind + mover->bucket;
    uint8_t *key = add(mover, map_slot_range(slot, node_ranges(mover->host->node)), &copy);
    if (key != NULL && has_header(effect)) node_move_id(key + effect->key.size, slot);
    return key;
}

static struct effect effect_of(uint16_t bucket, struct bytes key, const struct value *value)
{
    return (struct effect){.kind = EFFECT_PUT,
        .flags = value->flags,
        .bucket = bucket,
        .expires_ms = value->expires_ms,
        .key = key,
        .value = value->bytes};
}

static uint64_t hash_of(const uint8_t id[VALUE_ID_SIZE])
{
    return hash64(0, bytes_of(id, VALUE_ID_SIZE));
}

static const struct adopted *find_adopted(const struct mover *mover, const uint8_t *id)
{
    TABLE_EACH (&mover->ids, hash_of(id), struct adopted, link, adopted) {
        if (memcmp(adopted->id, id, VALUE_ID_SIZE) == 0) return adopted;
    }
    return NULL;
}

static void adopt(struct mover *mover, const uint8_t *id, uint16_t slot)
{
    const struct adopted *known = find_adopted(mover, id);
    if (known != NULL && known->slot != slot)
        fail(mover, RANGE_LOST, "a large collection was renamed to another hash slot");
    if (known != NULL) return;
    struct adopted *adopted = ARRAY_ROOM(&mover->adopted, 1) ? malloc(sizeof *adopted) : NULL;
    if (adopted == NULL || !table_insert(&mover->ids, &adopted->link, hash_of(id))) {
        free(adopted);
        fail(mover, RANGE_LOST, "out of memory");
        return;
    }
    adopted->slot = slot;
    memcpy(adopted->id, id, VALUE_ID_SIZE);
    mover->adopted.at[mover->adopted.count++] = adopted;
}

/* The chore for a hash's expiring fields goes along with the key, because its deletion does not name the key. */
static void add_field_expiry(struct mover *mover, struct bytes key, uint16_t slot)
{
    struct node *node = mover->host->node;
    uint8_t at[FIELD_EXPIRY_KEY_SIZE];
    uint16_t chores = NODE_CHORE_BUCKETS + mover->source;
    struct bytes name = chore_field_expiry_key(node, mover->source, key, at);
    struct value chore = {0};
    enum err err = node_get_in(node, NODE_COMMITTED, mover->range, chores, name, &chore);
    if (err != OK && err != ERR_NOT_FOUND) fail(mover, RANGE_LOST, err_text(err));
    if (err != OK && !mover->has_field_expiry) return;
    struct effect effect = effect_of(chores, name, &chore);
    if (err != OK) effect.kind = EFFECT_DELETE;
    store_u16_be(at, slot);
    mover->has_field_expiry = true;
    (void)add_at(mover, slot, &effect);
}

static void add_key(struct mover *mover, const struct effect *effect, bool may_have_been_hash)
{
    uint16_t slot = slot_for(mover, effect->key);
    (void)add_at(mover, slot, effect);
    if (has_header(effect)) adopt(mover, effect->value.at, slot);
    if (may_have_been_hash || (effect->kind == EFFECT_PUT && chore_may_follow(effect->flags)))
        add_field_expiry(mover, effect->key, slot);
}

/* A restore puts the chore for a hash's expiring fields without writing the key. The chore's value is that key. */
static void add_part_or_chore(struct mover *mover, const struct effect *effect)
{
    if (effect->key.size == FIELD_EXPIRY_KEY_SIZE && effect->kind == EFFECT_PUT)
        add_field_expiry(mover, effect->value, slot_for(mover, effect->value));
    if (effect->key.size <= VALUE_ID_SIZE) return;
    const struct adopted *adopted = find_adopted(mover, effect->key.at);
    uint16_t slot = adopted != NULL ? adopted->slot : SLOT_SPREAD;
    if (is_index_record(effect->key)) slot = mover->to_slot;
    uint8_t *key = slot != SLOT_SPREAD ? add_at(mover, slot, effect) : NULL;
    if (key != NULL) node_move_id(key, slot);
}

/* The target's values have other versions, so it gets whole ones, as they are now. If a value is newer than the entry,
 * or a page is gone, a later entry follows for it. A key that has expired is deleted in the target, where it may have
 * an older expiry. */
static void add_patched(struct mover *mover, const struct effect *effect)
{
    struct bytes rest = effect->value;
    struct patch patch;
    uint8_t at[EFFECT_KEY_MAX];
    while (patch_next(&rest, &patch) == OK) {
        struct bytes key = patch_put(effect, &patch, at).key;
        struct value value = {0};
        enum err err = node_get_in(
            mover->host->node, NODE_COMMITTED, mover->range, effect->bucket, key, &value);
        struct effect current = effect_of(effect->bucket, key, &value);
        if (err == ERR_NOT_FOUND) current.kind = EFFECT_DELETE;
        if (err != OK && err != ERR_NOT_FOUND) {
            fail(mover, RANGE_LOST, err_text(err));
        } else if (effect->kind == EFFECT_PATCH_KEY) {
            add_key(mover, &current, mover->has_field_expiry);
        } else if (err == OK) {
            add_part_or_chore(mover, &current);
        }
    }
}

static void add_reply(struct mover *mover, const struct effect *effect)
{
    const struct bucket_settings *settings = node_bucket_settings(mover->host->node, mover->bucket);
    if (mover->to_slot == (settings->together ? settings->slot : SLOT_SPREAD))
        return; /* no key changes its range */
    for (uint16_t i = 0; i < mover->target_count && effect->kind == EFFECT_PUT; i++) {
        uint16_t range = mover->first_target + i;
        if (range != mover->range) (void)add(mover, range, effect);
    }
}

/* ---- following the log ---- */

static bool take_entry(void *ctx, const struct past_entry *entry)
{
    struct mover *mover = ctx;
    struct bytes rest = entry->effects;
    struct effect effect;
    ASSERT(entry->index == mover->next);
    mover->next++;
    while (effect_next(&rest, &effect) == OK) {
        effect.bucket = node_stored_bucket(mover->host->node, mover->range, effect.bucket);
        struct stored_bucket stored = stored_decode(effect.bucket);
        enum on_regroup rule = stored_rules(effect.bucket)->regroup;
        if (rule == ON_REGROUP_SHARE) add_reply(mover, &effect);
        if (rule != ON_REGROUP_MOVE || stored.staged || stored.owner != mover->source) continue;
        if (effect.kind == EFFECT_CLEAR_BUCKET) {
            fail(mover, RANGE_LOST, "the bucket was flushed");
        } else if (effect_is_patch(&effect)) {
            add_patched(mover, &effect);
        } else if (stored.kind != NODE_KEY_BUCKETS) {
            add_part_or_chore(mover, &effect);
        } else {
            add_key(mover, &effect, mover->has_field_expiry);
        }
    }
    return mover->round_bytes < LOG_BYTES;
}

static void follow_log(struct mover *mover)
{
    struct op_host *host = mover->host;
    uint64_t applied = node_applied(host->node, mover->range), first = mover->next;
    enum err err = OK;
    while (err == OK && mover->next <= applied && mover->round_bytes < LOG_BYTES) {
        err = node_past(host->node, mover->range, mover->next, false, take_entry, mover);
        if (err == ERR_AGAIN && op_in_time(host))
            err = node_past(host->node, mover->range, mover->next, true, take_entry, mover);
    }
    if (err == ERR_AGAIN) host->wake(host->ctx);
    if (err != OK && err != ERR_AGAIN) fail(mover, RANGE_LOST, "the copy fell behind the WAL");
    mover->is_behind = mover->next <= applied;
    if (mover->next != first) mover->taken_ns = op_turn_ns(host);
}

/* ---- reading the store ---- */

struct reading {
    struct mover *mover;
    uint16_t bucket;
    struct bytes prefix;
    size_t stop_at; /* of round_bytes */
    bool is_late; /* the turn's time is used up; on cold data each page is a read from disk */
    bool ended; /* a key without the prefix was met */
};

static bool take_record(void *ctx, struct bytes key, const struct value *value)
{
    struct reading *reading = ctx;
    struct mover *mover = reading->mover;
    struct effect effect = effect_of(reading->bucket, key, value);
    reading->ended = !bytes_have_prefix(key, reading->prefix);
    if (reading->ended) return false;
    if (reading->bucket == ONCE_BUCKET) {
        if (value->version <= mover->start) add_reply(mover, &effect);
    } else if (reading->bucket == mover->source) {
        if (value->version <= mover->start + mover->version_base) add_key(mover, &effect, false);
    } else {
        add_part_or_chore(mover, &effect);
    }
    if (reading->bucket != ONCE_BUCKET && mover->pass <= PASS_KEYS)
        mover->copied += regroup_weight(key, value);
    reading->is_late = mover->pass != PASS_DONE && !op_in_time(mover->host);
    return mover->round_bytes < reading->stop_at && !reading->is_late;
}

/* Returns whether the bucket, or its keys with the prefix, have ended. */
static bool read_records(struct reading *reading, uint16_t bucket, struct node_position *position)
{
    bool done = false;
    reading->bucket = bucket;
    reading->ended = false;
    enum err err = node_walk(reading->mover->host->node, NODE_COMMITTED, bucket, position, VISITS,
        &done, take_record, reading);
    if (err != OK) fail(reading->mover, RANGE_LOST, err_text(err));
    return done || reading->ended;
}

static bool read_adopted(struct reading *reading)
{
    struct mover *mover = reading->mover;
    reading->prefix = bytes_of(mover->adopted.at[mover->read]->id, VALUE_ID_SIZE);
    for (; mover->kind < STORED_OWNED_KINDS; mover->kind++) {
        uint16_t kind = stored_owned_kinds[mover->kind];
        if (kind == NODE_KEY_BUCKETS || !stored_is_moved(kind)) continue;
        if (mover->id_position.range == 0)
            mover->id_position = node_position_behind(mover->range, reading->prefix);
        if (!read_records(reading, kind + mover->source, &mover->id_position)) return false;
        mover->id_position.range = 0;
    }
    mover->kind = 0;
    mover->read++;
    return true;
}

static bool read_pass(struct reading *reading)
{
    struct mover *mover = reading->mover;
    ASSERT(mover->pass != PASS_DONE && mover->read == mover->adopted.count);
    bool of_indexes = mover->pass == PASS_INDEXES;
    reading->prefix = bytes_of(mover->index_prefix, of_indexes ? INDEX_ID_PREFIX_SIZE : 0);
    uint16_t bucket = mover->pass == PASS_KEYS ? mover->source : ONCE_BUCKET;
    if (of_indexes) bucket = NODE_PART_BUCKETS + mover->source;
    if (!read_records(reading, bucket, &mover->position)) return false;
    mover->position.range = 0;
    mover->pass++;
    return true;
}

static bool has_more_to_read(const struct mover *mover)
{
    return mover->pass != PASS_DONE || mover->read < mover->adopted.count;
}

static size_t bytes_in_flight(const struct op_host *host)
{
    size_t bytes = 0;
    LIST_EACH (movers_of(host), struct mover, link, mover)
        bytes += mover->waiting > 0 ? mover->round_bytes : 0;
    return bytes;
}

/* Commands wait for a gather with a limit, and for the end of any other, so these do not go at the pace of moves.
 * Returns whether the round should go on in the next turn. */
static bool read_slice(struct mover *mover, bool was_behind)
{
    struct op_host *host = mover->host;
    struct node *node = host->node;
    /* an older effect from the log must not follow a record from the store */
    ASSERT(mover->next > node_applied(node, mover->range));
    bool is_bulk = mover->pass != PASS_DONE;
    bool is_paced = is_bulk && node_bucket_settings(node, mover->bucket)->layout.limit == 0;
    if ((is_paced && !node_move_may_send(node, was_behind)) ||
        (is_bulk && (bytes_in_flight(host) >= IN_FLIGHT_MAX || !op_in_time(host))))
        return false;
    size_t before = mover->round_bytes;
    size_t slice = host->regroup_slice != 0 ? host->regroup_slice : SLICE_BYTES;
    if (was_behind) slice = LOG_BYTES; /* writers leave it few rounds for this */
    struct reading reading = {.mover = mover, .stop_at = before + slice};
    bool goes_on = true;
    while (goes_on && has_more_to_read(mover) && mover->round_bytes < reading.stop_at)
        goes_on = mover->read < mover->adopted.count ? read_adopted(&reading) : read_pass(&reading);
    if (is_paced) node_move_sent(node, mover->round_bytes - before);
    if (mover->round_bytes == 0) host->wake(host->ctx); /* all that it met had expired */
    /* sources that take turns fill the target's B-tree from left to right */
    list_remove(&mover->link);
    list_append(movers_of(host), &mover->link);
    return reading.is_late && mover->round_bytes < SLICE_BYTES;
}

/* ---- sending ---- */

static void end_round(struct mover *mover)
{
    ASSERT(mover->waiting == 0 && mover->flushed < mover->next);
    ASSERT_IF(mover->round_completes, !has_more_to_read(mover));
    mover->flushed = mover->round_completes ? mover->next - 1 : 0;
    mover->round_bytes = 0;
}

static void on_staged(void *ctx, struct rpc_reply *reply);

static void send(struct mover *mover, struct target *target)
{
    struct rpc_options options = {.done = on_staged, .ctx = mover};
    options.range = (uint16_t)(mover->first_target + (target - mover->targets));
    enum err err = rpc_start(&target->rpc, mover->host, options, &target->body);
    if (err != OK) fail(mover, RANGE_LOST, err_text(err));
    mover->waiting += err == OK;
}

static void on_staged(void *ctx, struct rpc_reply *reply)
{
    struct mover *mover = ctx;
    struct target *target = CONTAINER_OF(reply->rpc, struct target, rpc);
    const struct answer_failure *failure = rpc_failure(reply);
    ASSERT(mover->waiting > 0 && target->body.size == 0);
    mover->waiting--;
    if (reply->outcome != NODE_REPLIED) {
        codec_put_bytes(&target->body, target->rpc.request.sent);
        send(mover, target);
    } else if (failure != NULL) {
        fail(mover, failure->error == ANSWER_NO_ROOM ? RANGE_NO_ROOM : RANGE_LOST, failure->text);
    }
    if (mover->waiting == 0) end_round(mover);
    mover->host->wake(mover->host->ctx);
}

static void run_round(struct mover *mover)
{
    /* a later leader must find that the range has entered, before any target has a batch of this term */
    if (node_applied(mover->host->node, mover->range) < mover->next - 1) return;
    bool was_behind = mover->is_behind;
    follow_log(mover);
    if (!mover->is_behind && has_more_to_read(mover) && read_slice(mover, was_behind)) return;
    mover->round_completes = !has_more_to_read(mover);
    for (uint16_t i = 0; i < mover->target_count && mover->failure == RANGE_BUSY; i++) {
        if (mover->targets[i].body.size > 0) send(mover, &mover->targets[i]);
    }
    if (mover->waiting == 0) end_round(mover);
}

/* ---- its life ---- */

void mover_start(struct op_host *host, uint16_t range, uint16_t bucket)
{
    struct node *node = host->node;
    const struct bucket_layout *layout = &node_bucket_settings(node, bucket)->layout;
    ASSERT(layout->attempt != 0);
    bool spreads = layout->to_slot == SLOT_SPREAD;
    uint16_t count = spreads ? (uint16_t)node_ranges(node) : 1;
    struct mover *mover = calloc(1, sizeof *mover + count * sizeof *mover->targets);
    if (mover == NULL) return;
    mover->host = host;
    mover->range = mover->position.only_range = range;
    mover->bucket = bucket;
    mover->to_slot = layout->to_slot;
    mover->attempt = layout->attempt;
    mover->term = node_term(node, range);
    mover->start = node_proposed(node, range);
    mover->source = node_regroup_source(node, bucket);
    const struct bucket_settings *source = node_bucket_settings(node, mover->source);
    mover->version_base = source->layout.version_base;
    mover->pass = source->together && !spreads ? PASS_INDEXES : PASS_KEYS;
    if (mover->pass == PASS_INDEXES) {
        mover->position =
            node_position_behind(range, index_id_prefix(source->slot, mover->index_prefix));
    }
    mover->next = mover->start + 1;
    mover->first_target = spreads ? 1 : map_slot_range(layout->to_slot, node_ranges(node));
    mover->target_count = count;
    list_append(movers_of(host), &mover->link);
}

static void mover_free(struct mover *mover)
{
    for (uint16_t i = 0; i < mover->target_count; i++) {
        rpc_cancel(&mover->targets[i].rpc);
        buffer_deinit(&mover->targets[i].body);
    }
    for (size_t i = 0; i < mover->adopted.count; i++)
        free(mover->adopted.at[i]);
    free(mover->adopted.at);
    table_deinit(&mover->ids);
    list_remove(&mover->link);
    free(mover);
}

static bool is_current(const struct mover *mover)
{
    const struct node *node = mover->host->node;
    return node_bucket_settings(node, mover->bucket)->layout.attempt == mover->attempt &&
        node_term(node, mover->range) == mover->term && node_has(node, mover->range);
}

struct mover *mover_find(struct op_host *host, uint16_t range, uint16_t bucket)
{
    LIST_EACH (movers_of(host), struct mover, link, mover) {
        if (mover->range == range && mover->bucket == bucket && is_current(mover)) return mover;
    }
    return NULL;
}

void mover_fence(struct mover *mover, uint32_t closing)
{
    ASSERT(closing != 0 && is_current(mover));
    if (mover->closing == closing) return;
    mover->closing = closing;
    mover->fence = node_proposed(mover->host->node, mover->range);
    ASSERT(mover->fence >= mover->start);
    mover->host->wake(mover->host->ctx);
}

enum range_state mover_state(const struct mover *mover, uint32_t closing, uint64_t *copied_out)
{
    *copied_out = mover->copied;
    if (mover->failure != RANGE_BUSY) return mover->failure;
    bool is_fenced = closing == 0 || (mover->closing == closing && mover->flushed >= mover->fence);
    return mover->flushed != 0 && is_fenced ? RANGE_READY : RANGE_BUSY;
}

static void report(struct mover *mover, uint64_t now_ns)
{
    struct node *node = mover->host->node;
    uint64_t copied;
    if (mover_state(mover, node_bucket_closing(node, mover->bucket), &copied) == RANGE_BUSY &&
        now_ns < mover->report_ns)
        return;
    mover->report_ns = now_ns + REPORT_MS * MILLISECOND;
    node_wake(node, mover_awaits(mover->range, mover->bucket));
}

static void movers_turn(struct op_host *host)
{
    struct list *movers = movers_of(host);
    struct list_link *link = movers->first;
    LIST_EACH (movers, struct mover, link, mover)
        node_keep_past(host->node, mover->range, 0);
    for (size_t left = movers->count; left > 0; left--) {
        struct mover *mover = CONTAINER_OF(link, struct mover, link);
        link = link->next;
        if (!is_current(mover)) {
            node_wake(host->node, mover_awaits(mover->range, mover->bucket));
            mover_free(mover);
            continue;
        }
        if (mover->waiting == 0 && mover->failure == RANGE_BUSY) run_round(mover);
        node_keep_past(host->node, mover->range, mover->next);
        if (mover->is_behind) node_hold_writes(host->node, mover->range, mover->taken_ns);
        report(mover, op_turn_ns(host));
    }
}

/* Entries may be applied at the end of a turn, when no event follows. */
static void on_tickets(struct op_host *host)
{
    if (movers_of(host)->count > 0) host->wake(host->ctx);
}

static void movers_close(struct op_host *host)
{
    LIST_EACH (movers_of(host), struct mover, link, mover)
        mover_free(mover);
}

struct module mover_module = {.turn = movers_turn, .tickets = on_tickets, .close = movers_close};
