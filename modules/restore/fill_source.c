#include "modules/restore/fill_source.h"

#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/chore.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/users.h"
#include "exec/dispatch/once.h"
#include "modules/directory/own/record.h"
#include "modules/jobs/job.h"
#include "storage/index_id.h"

void source_deinit(struct source *source)
{
    free(source->lanes.at);
    source->lanes.at = NULL;
    buffer_deinit(&source->users);
}

static struct bytes user_key(const struct backup_entry *entry)
{
    return bytes_of(entry->key.at + 2, entry->key.size - 2);
}

/* The number that the entry has when its bucket is not flipped. */
static uint16_t bucket_of(const struct backup_entry *entry)
{
    return stored_plain(load_u16_be(entry->key.at));
}

static enum source_part part_of(const struct backup_entry *entry)
{
    if (stored_rules(bucket_of(entry))->online == ON_ONLINE_LAST) return SOURCE_JOBS;
    return (entry->value.flags & VALUE_LARGE) != 0 ? SOURCE_LARGE : SOURCE_DATA;
}

/* ---- learning what there is ---- */

static void learn_bucket(struct source *source, struct bytes name, struct bytes record)
{
    struct bucket_record kind;
    uint64_t id;
    if (record.size == sizeof(uint32_t) && bytes_decimal(name, NODE_BUCKETS_MAX - 1, &id))
        source->buckets[id].generation = load_u32(record.at);
    if (!bucket_record_decode(record, &kind) || name.size > NODE_BUCKET_NAME_MAX ||
        kind.id >= NODE_BUCKETS_MAX)
        return;
    struct source_bucket *bucket = &source->buckets[kind.id];
    name = bucket_shown_name(name);
    memcpy(bucket->name, name.at, name.size);
    bucket->settings = kind.settings;
    source->collections = source->collections || kind.settings.together;
}

static void learn_quota(struct source *source, const struct backup_entry *entry)
{
    struct bucket_quota quota;
    uint16_t id;
    if (quota_decode_entry(user_key(entry), entry->value.bytes, NODE_BUCKETS_MAX, &id, &quota))
        source->buckets[id].quota = quota;
}

static enum err learn_lane(struct source *source, const struct backup_entry *entry)
{
    uint16_t from;
    uint64_t number;
    struct bytes key = user_key(entry), value = entry->value.bytes;
    if (value.size != sizeof number) return OK;
    if (bytes_equal(key, bytes_of_text(OWN_LEAD_KEY)) && load_u64(value.at) > source->lead)
        source->lead = load_u64(value.at);
    if (own_lane_key_kind(key, &from, &number) != OWN_LANE_TAKEN) return OK;
    struct source_lane *lane = ARRAY_ADD(&source->lanes);
    if (lane == NULL) return ERR_NOMEM;
    *lane = (struct source_lane){.from = from, .to = entry->range, .number = load_u64(value.at)};
    return OK;
}

static void learn_fence(struct source *source, const struct backup_entry *entry)
{
    struct own_glance glance;
    if (own_get_glance(entry->value.bytes, &glance) == OK && glance.fence > source->fence)
        source->fence = glance.fence;
}

static enum err learn_meta(struct source *source, const struct backup_entry *entry)
{
    struct stored_meta meta = stored_decode_meta(entry->key);
    struct bytes value = entry->value.bytes;
    if (meta.online == ON_ONLINE_SKIP) return OK;
    switch (meta.kind) {
    case IS_META_USER_PREFIX:
        codec_put_text(&source->users, meta.name);
        codec_put_text(&source->users, value);
        if (source->users.failed) return ERR_NOMEM;
        return source->users.size > 2 * (size_t)USERS_BYTES_MAX ? ERR_CORRUPT : OK;
    case IS_META_BUCKET_PREFIX:
        learn_bucket(source, meta.name, value);
        return OK;
    case IS_META_QUOTA_PREFIX:
        learn_quota(source, entry);
        return OK;
    case IS_META_MARKED_KEY:
        if (value.size == sizeof source->marked) memcpy(&source->marked, value.at, value.size);
        return OK;
    default:
        UNREACHABLE(); /* a row that says COPY needs a case here */
    }
}

enum err source_look(struct source *source, const struct backup_entry *entry)
{
    uint16_t bucket = bucket_of(entry);
    if (entry->range == META_RANGE) return learn_meta(source, entry);
    if (bucket == NUMBERS_BUCKET && entry->value.bytes.size == sizeof(uint32_t) &&
        bytes_equal(user_key(entry), bytes_of_text(NUMBERS_GENERATION_KEY)))
        source->generations[entry->range] = load_u32(entry->value.bytes.at);
    source->parts[part_of(entry)]++;
    if (fill_is_of_collections(bucket, entry->value.flags) || bucket == LIBRARY_BUCKET ||
        user_key(entry).size > KEY_SIZE_SHORT)
        source->collections = true;
    if ((bucket < NODE_BUCKETS_MAX && value_type(entry->value.flags) == TYPE_STREAM) ||
        (node_is_of_collections(bucket) && entry->value.flags == CHORE_PURGES))
        source->streams = true;
    if (bucket < NODE_BUCKETS_MAX && value_type_row(entry->value.flags)->level > source->type_level)
        source->type_level = value_type_row(entry->value.flags)->level;
    if (stored_decode(bucket).kind == NODE_PART_BUCKETS && is_index_record(user_key(entry))) {
        source->buckets[stored_decode(bucket).owner].has_index_records = true;
        if (source->type_level < LEVEL_SEARCH) source->type_level = LEVEL_SEARCH;
    }
    if (stored_decode(bucket).kind == NODE_VERTEX_BUCKETS) learn_fence(source, entry);
    return bucket == OWN_LANE_BUCKET ? learn_lane(source, entry) : OK;
}

void source_narrow(struct source *source, uint16_t bucket)
{
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++) {
        if (id != bucket) source->buckets[id] = (struct source_bucket){0};
    }
    buffer_deinit(&source->users);
    source->is_narrowed = true;
}

uint64_t source_epoch(const struct source *source)
{
    uint64_t fence = own_fence_at(source->time_ms) + source->lead;
    return ((fence > source->fence ? fence : source->fence) + 1) * source->ranges - 1;
}

/* ---- what goes over ---- */

/* What is left of a dropped bucket was not removed yet: its number has no name, or has got another in a later
 * generation than that of whatever has the number. */
static bool exists(const struct source *source, uint16_t bucket, uint32_t generation)
{
    return (bucket < NODE_BUCKETS_NUMBERED && !source->is_narrowed) ||
        (bucket < NODE_BUCKETS_MAX && source->buckets[bucket].name[0] != '\0' &&
            source->buckets[bucket].generation <= generation);
}

static uint16_t number_there(const struct source *source, uint16_t bucket)
{
    ASSERT_IF(bucket >= NODE_BUCKETS_NUMBERED, source->buckets[bucket].name[0] != '\0');
    return bucket < NODE_BUCKETS_NUMBERED && !source->is_narrowed ? bucket
                                                                  : source->buckets[bucket].there;
}

/* A range has sent the value of a directory bucket to another, which does not have it yet. */
static enum err take_on_its_way(
    const struct source *source, struct backup_entry *entry, struct source_room *room)
{
    uint16_t to;
    uint64_t number;
    struct own_message message;
    if (own_lane_key_kind(user_key(entry), &to, &number) != OWN_LANE_MESSAGE ||
        own_get_message(entry->value.bytes, &message) != OK || message.kind != OWN_MESSAGE_VALUE ||
        !exists(source, message.bucket, message.generation) || message.name.size > KEY_SIZE_MAX)
        return ERR_NOT_FOUND;
    for (size_t i = 0; i < source->lanes.count; i++) {
        const struct source_lane *lane = &source->lanes.at[i];
        if (lane->from == entry->range && lane->to == to && lane->number >= number)
            return ERR_NOT_FOUND;
    }
    entry->key = effect_stored_key(room->key, number_there(source, message.bucket), message.name);
    entry->value = (struct value){
        .bytes = message.value, .expires_ms = message.expires_ms, .flags = message.type};
    return OK;
}

/* Its record names its bucket, and the generation of its number. The node that takes it adds its own. */
static enum err take_job(
    const struct source *source, struct backup_entry *entry, struct source_room *room)
{
    struct bytes record = entry->value.bytes;
    uint32_t generation;
    if (!job_take_generation(&record, &generation)) return ERR_NOT_FOUND;
    uint16_t bucket = load_u16(record.at + JOB_BUCKET_AT);
    if (!exists(source, bucket, generation)) return ERR_NOT_FOUND;
    buffer_reset(&room->value, SIZE_MAX);
    TRY(job_put_record(&room->value, record, 0));
    store_u16(room->value.at + room->value.head + JOB_BUCKET_AT, number_there(source, bucket));
    entry->value.bytes = buffer_view(&room->value);
    return OK;
}

bool source_is_live(const struct source *source, const struct backup_entry *entry)
{
    struct stored_bucket stored = stored_decode_key(entry->key);
    if (stored.owner == STORED_NO_OWNER) return !source->is_narrowed;
    if (stored_is_moved(stored.kind) &&
        stored.staged != source->buckets[stored.owner].settings.layout.flipped)
        return false;
    /* records of keys without a leader are of the present generation */
    uint32_t generation =
        entry->value.flags == TYPE_RECORD ? UINT32_MAX : source->generations[entry->range];
    return exists(source, stored.owner, generation);
}

enum err source_take(const struct source *source, enum source_part part, struct backup_entry *entry,
    struct source_room *room)
{
    struct bytes client, key = user_key(entry);
    struct stored_bucket stored = stored_decode_key(entry->key);
    enum on_online_restore rule = stored_rules(stored.kind)->online;
    if (entry->range == META_RANGE || rule == ON_ONLINE_SKIP || part_of(entry) != part)
        return ERR_NOT_FOUND;
    if (rule == ON_ONLINE_UNWRAP) return take_on_its_way(source, entry, room);
    if (!source_is_live(source, entry)) return ERR_NOT_FOUND;
    if (stored.kind == JOB_WAITING_BUCKET) return take_job(source, entry, room);
    /* beside what is known of clients, ranges note there which restore filled them */
    if (stored.kind == ONCE_BUCKET) return once_front(key, &client) != '\0' ? OK : ERR_NOT_FOUND;
    if (stored.owner == STORED_NO_OWNER) return OK;
    uint16_t bucket = stored.kind + number_there(source, stored.owner);
    if (source->buckets[stored.owner].is_gathered) bucket += FILL_GATHERED;
    entry->key = effect_stored_key(room->key, bucket, key);
    return OK;
}
