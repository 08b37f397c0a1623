#include <stdio.h>

#include "cluster/node/membership/membership_internal.h"
#include "cluster/node/rpc/request_internal.h"

/* Buckets: numbered ones exist always, names are keys of range 0.
 *
 *   bucket/NAME   cluster/map/bucket_record.h; also of a numbered one that was ever closed, with its number as NAME
 *   dropped/ID    u64 when, in milliseconds since 1970
 *   bucket/ID     u32 generation of numbers in which it got its name, or was dropped; absent: 0
 *   bucket/       u32 present generation; absent: 0
 *   quota/ID      cluster/map/bucket_record.h; it stays, without limits, when the bucket is dropped
 *   closings      u32 the layout clock (regroup.h, together.c); absent: 0
 *   switched      u64 the time of the last switch, which every node adopts before it serves the moved keys
 *   marked        struct bucket_set: node_mark_bucket()'s
 *
 * What was in a dropped bucket is removed by the leaders of the ranges. numbers.c has what becomes of its id. */

enum { GENERATION_SIZE = 4, NUMBER_KEY_MAX = 16 };

static bool legal_bucket_name(struct bytes name)
{
    if (name.size == 0 || name.size > NODE_BUCKET_NAME_MAX) return false;
    for (size_t i = 0; i < name.size; i++) {
        uint8_t c = name.at[i];
        bool letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
        bool other = (c >= '0' && c <= '9') || c == '_' || c == '.' || c == '-';
        if (!letter && (i == 0 || !other)) return false;
    }
    return true;
}

/* The one of a record; NULL: there is no such id. */
static struct named_bucket *bucket_of_id(struct node *node, uint64_t id)
{
    if (id < NODE_BUCKETS_NUMBERED || id >= NODE_BUCKETS_MAX) return NULL;
    uint32_t index = (uint32_t)id - NODE_BUCKETS_NUMBERED;
    while (node->buckets.count <=
        index) /* a transaction that was given up may have left something there */
        node->buckets.named[node->buckets.count++] = (struct named_bucket){0};
    return &node->buckets.named[index];
}

static void load_dropped(struct node *node, struct bytes id, struct bytes value)
{
    uint64_t number;
    if (value.size != sizeof(uint64_t) || !bytes_decimal(id, NODE_BUCKETS_MAX, &number)) return;
    struct named_bucket *bucket = bucket_of_id(node, number);
    if (bucket == NULL) return;
    *bucket = (struct named_bucket){
        .dropped_ms = (int64_t)load_u64(value.at), .generation = bucket->generation};
}

static void load_generation(struct node *node, struct bytes id, uint32_t generation)
{
    uint64_t number;
    struct named_bucket *bucket = NULL;
    if (id.size == 0)
        node->buckets.generation = generation;
    else if (bytes_decimal(id, NODE_BUCKETS_MAX, &number))
        bucket = bucket_of_id(node, number);
    if (bucket != NULL) bucket->generation = generation;
}

static void note_layout_news(struct node *node)
{
    node->buckets.has_news = true;
    node_wake(node, NODE_AWAITS_OPENING);
}

static void load_marks(struct node *node, struct bytes value)
{
    struct bucket_set *marked = &node->buckets.marked;
    if (value.size != sizeof marked->bits) return;
    for (size_t i = 0; i < value.size; i++)
        marked->bits[i] |= value.at[i];
    bool same = memcmp(marked->bits, value.at, value.size) == 0;
    node->buckets.marks = same ? MARKS_STORED : MARKS_CHANGED;
}

static void load_name(struct node *node, struct bytes name, struct bytes value)
{
    struct bucket_record record;
    struct named_bucket *bucket = NULL;
    uint16_t number;
    if (value.size == GENERATION_SIZE) load_generation(node, name, load_u32(value.at));
    if (!bucket_record_decode(value, &record)) return;
    if (database_of_name(name, &number) && number < NODE_BUCKETS_NUMBERED)
        bucket = &node->buckets.numbered[number];
    else if (legal_bucket_name(name))
        bucket = bucket_of_id(node, record.id);
    if (bucket == NULL) return;
    if (record.settings.together) node->membership.tended_epoch = 0; /* leads may be uneven now */
    record.settings.quota = bucket->settings.quota;
    bool same = bucket->closing == record.closing;
    bool same_failure = bucket->settings.layout.failure == record.settings.layout.failure;
    if (!same) note_layout_news(node);
    *bucket = (struct named_bucket){.settings = record.settings,
        .generation = bucket->generation,
        .closing = record.closing,
        .closed_ns = same ? bucket->closed_ns : node->host.now_ns,
        .failed_ns = same_failure ? bucket->failed_ns : node->host.now_ns};
    name = bucket_shown_name(name);
    memcpy(bucket->name, name.at, name.size);
}

static void load_quota(struct node *node, struct bytes key, struct bytes value)
{
    struct bucket_quota quota;
    uint16_t id;
    if (!quota_decode_entry(key, value, NODE_BUCKETS_MAX, &id, &quota)) return;
    struct named_bucket *bucket =
        id < NODE_BUCKETS_NUMBERED ? &node->buckets.numbered[id] : bucket_of_id(node, id);
    bucket->settings.quota = quota;
}

void bucket_load(struct node *node, struct bytes key, struct bytes value)
{
    load_quota(node, key, value);
    size_t dropped = sizeof META_DROPPED_PREFIX - 1, named = sizeof META_BUCKET_PREFIX - 1;
    if (bytes_have_prefix(key, bytes_of(META_DROPPED_PREFIX, dropped)))
        load_dropped(node, bytes_of(key.at + dropped, key.size - dropped), value);
    if (bytes_have_prefix(key, bytes_of(META_BUCKET_PREFIX, named)))
        load_name(node, bytes_of(key.at + named, key.size - named), value);
    if (bytes_equal(key, bytes_of_text(META_MARKED_KEY))) load_marks(node, value);
    if (bytes_equal(key, bytes_of_text(META_SWITCHED_KEY)) && value.size == sizeof(uint64_t))
        node_hear_time(node, (int64_t)load_u64(value.at));
    if (bytes_equal(key, bytes_of_text(META_CLOSINGS_KEY)) && value.size == sizeof(uint32_t)) {
        node->buckets.closings = load_u32(value.at);
        note_layout_news(node);
    }
}

/* ---- buckets ---- */

static enum err find(struct node *node, struct bytes name, uint32_t databases, uint16_t *bucket_out)
{
    uint16_t database;
    name = bucket_shown_name(name);
    bool is_database = database_of_name(name, &database);
    if (is_database && database < NODE_BUCKETS_NUMBERED) {
        *bucket_out = database;
        return OK;
    }
    if (!is_database && !legal_bucket_name(name)) return ERR_INVALID;
    for (uint32_t i = 0; i < node->buckets.count; i++) {
        if (bytes_equal(bytes_of_text(node->buckets.named[i].name), name)) {
            *bucket_out = (uint16_t)(i + NODE_BUCKETS_NUMBERED);
            return OK;
        }
    }
    if (is_database && database >= databases) return ERR_INVALID;
    table_copy_want(node); /* it may be new */
    return ERR_NOT_FOUND;
}

enum err node_bucket_find(struct node *node, struct bytes name, uint16_t *bucket_out)
{
    return find(node, name, node->config.databases, bucket_out);
}

static struct bytes number_key(uint8_t at[NUMBER_KEY_MAX], const char *prefix, uint16_t bucket)
{
    int size = snprintf((char *)at, NUMBER_KEY_MAX, "%s%u", prefix, bucket);
    ASSERT(size > 0 && size < NUMBER_KEY_MAX);
    return bytes_of(at, (size_t)size);
}

static struct bytes name_key(
    uint8_t at[sizeof META_BUCKET_PREFIX + NODE_BUCKET_NAME_MAX], struct bytes name)
{
    struct buffer key = buffer_fixed(at, sizeof META_BUCKET_PREFIX + NODE_BUCKET_NAME_MAX);
    buffer_puts(&key, META_BUCKET_PREFIX);
    buffer_puts(&key, bucket_name_prefix(name));
    codec_put_bytes(&key, name);
    return buffer_view(&key);
}

/* Somebody has made a bucket of this name just now. */
static bool is_proposed(struct node *node, struct bytes name)
{
    uint8_t at[sizeof META_BUCKET_PREFIX + NODE_BUCKET_NAME_MAX];
    struct value value;
    struct bytes key = name_key(at, name);
    return node_get_in(node, NODE_PENDING, META_RANGE, META_BUCKET, key, &value) == OK;
}

/* What a leader has proposed to others may come to nothing, so the table shows it when it is committed. Until then new
 * numbers are counted, so that many buckets can be made at once. But where a used one is given out again, the next
 * change waits for it. What this node makes alone is shown at once. */
static bool is_settled(struct node *node)
{
    const struct group *meta = group_of(&node->host, META_RANGE);
    struct node_buckets *buckets = &node->buckets;
    if (buckets->proposed_term != meta->raft.term) {
        buckets->proposed_term = meta->raft.term;
        buckets->proposed_count = 0;
        buckets->reused_until = buckets->dropped_until = 0;
    }
    return node->membership.alone || meta->applied >= buckets->reused_until;
}

/* A bucket that is still shown when a generation begins is taken to live on in it, and its keys are kept. So who shows
 * that at once must have applied the drops of the generation before; others apply both in the order of the log. */
static bool may_begin_generation(const struct node *node)
{
    const struct group *meta = group_of(&node->host, META_RANGE);
    return !node->membership.alone || meta->applied >= node->buckets.dropped_until ||
        meta->applied == meta->raft.last; /* the drop was given up */
}

static void note_proposed(struct node *node, uint16_t id, bool used)
{
    struct node_buckets *buckets = &node->buckets;
    if (used)
        buckets->reused_until = group_of(&node->host, META_RANGE)->raft.last + 1;
    else
        buckets->proposed_count = id - NODE_BUCKETS_NUMBERED + 1u;
}

static bool put_generation(struct node *node, struct bytes key, uint32_t generation)
{
    return generation == 0 || txn_put_u32(node, META_RANGE, META_BUCKET, key, generation);
}

static enum err put_name(struct node *node, struct bytes name, const struct bucket_record *record)
{
    uint8_t key[sizeof META_BUCKET_PREFIX + NODE_BUCKET_NAME_MAX], at[BUCKET_RECORD_MAX];
    struct value value = {.bytes = bytes_of(at, bucket_record_encode(record, at))};
    return node_put_value(node, META_RANGE, META_BUCKET, name_key(key, name), &value) ? OK
                                                                                      : ERR_NOMEM;
}

enum err bucket_read(struct node *node, uint16_t id, struct bucket_record *record_out)
{
    uint8_t at[sizeof META_BUCKET_PREFIX + NODE_BUCKET_NAME_MAX];
    struct value value;
    const char *name = node_bucket_name(node, id);
    if (name == NULL) return ERR_NOT_FOUND;
    struct bytes key = name_key(at, bytes_of_text(name));
    struct bucket_record record = {.id = id};
    enum err err = node_get_in(node, NODE_PENDING, META_RANGE, META_BUCKET, key, &value);
    if (err != OK && (err != ERR_NOT_FOUND || id >= NODE_BUCKETS_NUMBERED)) return err;
    if (err == OK && !bucket_record_decode(value.bytes, &record)) return ERR_CORRUPT;
    if (record.id != id) return ERR_NOT_FOUND;
    *record_out = record;
    return OK;
}

enum err bucket_write(struct node *node, const struct bucket_record *record)
{
    return put_name(node, bytes_of_text(node_bucket_name(node, record->id)), record);
}

static enum err read_quota(struct node *node, uint16_t id, struct bucket_quota *quota_out)
{
    uint8_t at[NUMBER_KEY_MAX];
    struct value value;
    struct bytes key = number_key(at, META_QUOTA_PREFIX, id);
    TRY(node_get_in(node, NODE_PENDING, META_RANGE, META_BUCKET, key, &value));
    return quota_decode(value.bytes, quota_out) ? OK : ERR_CORRUPT;
}

static enum err bucket_write_quota(
    struct node *node, uint16_t id, const struct quota_wish *wish, uint32_t *serial_out)
{
    uint8_t key[NUMBER_KEY_MAX];
    struct bucket_quota quota = {0};
    enum err err = read_quota(node, id, &quota);
    if (err != OK && err != ERR_NOT_FOUND) return err;
    quota_wish_apply(wish, &quota);
    uint8_t *at = node_put_in(node, META_RANGE, META_BUCKET, number_key(key, META_QUOTA_PREFIX, id),
        QUOTA_RECORD_SIZE, 0);
    if (at == NULL) return ERR_NOMEM;
    quota_encode(&quota, at);
    *serial_out = quota.serial;
    return OK;
}

enum err node_quota_change(
    struct node *node, uint16_t bucket, const struct quota_wish *wish, uint32_t *serial_out)
{
    struct bucket_record record;
    TRY(bucket_read(node, bucket, &record));
    if (record.settings.mode != BUCKET_LEADER) return ERR_MISMATCH;
    return bucket_write_quota(node, bucket, wish, serial_out);
}

/* What this node has made alone is there at once: commands behind it in the same turn use it. */
static void show(struct node *node, uint16_t id, struct bytes name,
    const struct bucket_settings *settings, uint32_t generation, bool used)
{
    struct named_bucket *bucket = bucket_of_id(node, id);
    if (used) {
        node->txn.bucket_reused = id - NODE_BUCKETS_NUMBERED + 1u;
        node->txn.bucket_before = *bucket;
    }
    *bucket = (struct named_bucket){.settings = *settings, .generation = generation};
    memcpy(bucket->name, name.at, name.size);
    node->buckets.generation = generation;
}

enum err bucket_version_floor(struct node *node, uint64_t *floor_out)
{
    struct value value;
    enum err err = node_get_in(
        node, NODE_PENDING, META_RANGE, META_BUCKET, bytes_of_text(META_VERSIONS_KEY), &value);
    *floor_out = err == OK && value.bytes.size == sizeof(uint64_t) ? load_u64(value.bytes.at) : 0;
    return err == ERR_NOT_FOUND ? OK : err;
}

/* ERR_AGAIN: empty databases may give up their ids. A round that has found none fails the requests of one turn. */
static enum err ask_for_ids(struct node *node)
{
    struct node_buckets *buckets = &node->buckets;
    if (node_level(node) < LEVEL_RECLAIM) return ERR_FULL;
    if (node->host.now_ns <= buckets->full_until_ns) {
        buckets->full_until_ns = node->host.now_ns;
        return ERR_FULL;
    }
    buckets->lacks_ids = true;
    return ERR_AGAIN;
}

enum err node_bucket_create(struct node *node, struct bytes name,
    const struct bucket_settings *settings, uint16_t *bucket_out)
{
    uint16_t id, database;
    uint32_t generation;
    uint8_t at[NUMBER_KEY_MAX];
    enum err err = find(node, name, DATABASES_MAX, &id);
    if (err != ERR_NOT_FOUND) return err == OK ? ERR_EXISTS : err;
    if (!is_settled(node) || is_proposed(node, name)) return ERR_AGAIN;
    bool used;
    if (!numbers_choose(node, &id, &generation, &used)) return ask_for_ids(node);
    if (generation != node->buckets.generation && !may_begin_generation(node)) return ERR_AGAIN;
    if (used &&
        !node_delete_in(node, META_RANGE, META_BUCKET, number_key(at, META_DROPPED_PREFIX, id)))
        return ERR_NOMEM;
    struct bytes present = bytes_of(META_BUCKET_PREFIX, sizeof META_BUCKET_PREFIX - 1);
    if (generation != node->buckets.generation && !put_generation(node, present, generation))
        return ERR_NOMEM;
    struct bucket_record record = {.id = id, .settings = *settings};
    if (settings->together) record.settings.slot = together_choose(node, id);
    if (settings->together) record.settings.layout.wish = LAYOUT_TOGETHER;
    name = bucket_shown_name(name);
    if (database_of_name(name, &database))
        record.settings = (struct bucket_settings){.together = node->config.begins_gathered};
    if (record.settings.mode == BUCKET_LEADER && node_level(node) >= LEVEL_REGROUP)
        TRY(bucket_version_floor(node, &record.settings.layout.version_base));
    TRY(put_name(node, name, &record));
    struct quota_wish wish = {settings->quota, QUOTA_GIVES_ALL};
    if (quota_is_set(&wish.quota))
        TRY(bucket_write_quota(node, id, &wish, &record.settings.quota.serial));
    if (!put_generation(node, number_key(at, META_BUCKET_PREFIX, id), generation)) return ERR_NOMEM;
    if (node->membership.alone)
        show(node, id, name, &record.settings, generation, used);
    else
        note_proposed(node, id, used);
    *bucket_out = id;
    return OK;
}

enum err node_bucket_make(struct node *node, struct bytes name, uint16_t *bucket_out)
{
    enum err err = node_bucket_find(node, name, bucket_out);
    if (err != ERR_NOT_FOUND) return err;
    return node_bucket_create(node, name, &(struct bucket_settings){0}, bucket_out);
}

enum err node_bucket_find_current(struct node *node, struct bytes name, uint16_t *bucket_out)
{
    enum { RECORD_ROOM = 512 };
    uint16_t database;
    enum err err = find(node, name, DATABASES_MAX, bucket_out); /* the sender's setting counts */
    if (err != ERR_NOT_FOUND || !database_of_name(bucket_shown_name(name), &database)) return err;
    TRY(node_admit_removal(node, RECORD_ROOM));
    node_txn_begin(node);
    err = node_bucket_create(node, name, &(struct bucket_settings){0}, bucket_out);
    (void)node_txn_end(node, err == OK);
    return err == OK && !node->membership.alone ? ERR_AGAIN : err;
}

static enum err drop(struct node *node, uint16_t bucket)
{
    const char *name = node_bucket_name(node, bucket);
    if (name == NULL) return ERR_NOT_FOUND;
    if (!is_settled(node)) return ERR_AGAIN;
    uint8_t key[sizeof META_BUCKET_PREFIX + NODE_BUCKET_NAME_MAX], at[NUMBER_KEY_MAX];
    bool room = node_delete_in(node, META_RANGE, META_BUCKET, name_key(key, bytes_of_text(name)));
    uint8_t *when = !room ? NULL
                          : node_put_in(node, META_RANGE, META_BUCKET,
                                number_key(at, META_DROPPED_PREFIX, bucket), sizeof(uint64_t), 0);
    if (when == NULL) return ERR_NOMEM;
    store_u64(when, (uint64_t)node->now_ms);
    struct quota_wish none = {.given = QUOTA_GIVES_ALL};
    struct bucket_quota quota;
    if (read_quota(node, bucket, &quota) == OK)
        TRY(bucket_write_quota(node, bucket, &none, &quota.serial));
    node->buckets.dropped_until = group_of(&node->host, META_RANGE)->raft.last + 1;
    return put_generation(
               node, number_key(at, META_BUCKET_PREFIX, bucket), node->buckets.generation)
        ? OK
        : ERR_NOMEM;
}

enum err node_bucket_drop(struct node *node, uint16_t bucket)
{
    return node_is_database(node, bucket) ? ERR_NOT_FOUND : drop(node, bucket);
}

enum err bucket_take_name(struct node *node, const struct bucket_record *record, uint16_t from)
{
    uint8_t key[sizeof META_BUCKET_PREFIX + NODE_BUCKET_NAME_MAX];
    struct bucket_record old;
    TRY(bucket_read(node, from, &old));
    TRY(node_bucket_drop(node, from));
    struct bytes own = name_key(key, bytes_of_text(node_bucket_name(node, record->id)));
    if (!node_delete_in(node, META_RANGE, META_BUCKET, own)) return ERR_NOMEM;
    /* until it is applied, other changes would use the old names */
    note_proposed(node, record->id, true);
    return put_name(node, bytes_of_text(node_bucket_name(node, from)), record);
}

const char *node_bucket_name(const struct node *node, uint16_t bucket)
{
    const struct named_bucket *known = bucket_known(node, bucket);
    return known != NULL && known->name[0] != '\0' ? known->name : NULL;
}

const struct bucket_settings *node_bucket_settings(const struct node *node, uint16_t bucket)
{
    const struct named_bucket *known = bucket_known(node, bucket);
    return known != NULL ? &known->settings : NULL;
}

uint16_t node_bucket_count(const struct node *node)
{
    return (uint16_t)(node->buckets.count + NODE_BUCKETS_NUMBERED);
}

uint32_t node_databases(const struct node *node)
{
    return node->config.databases;
}

/* ---- taking ids back from empty databases ---- */

bool node_lacks_ids(const struct node *node)
{
    return node->buckets.lacks_ids;
}

void node_end_reclaim(struct node *node, bool may_have_ids)
{
    const uint64_t retry_ns = 100 * UINT64_C(1000000); /* waiting requests are retried sooner */
    node->buckets.lacks_ids = false;
    if (!may_have_ids) node->buckets.full_until_ns = node->host.now_ns + retry_ns;
}

/* A new record would be the same. In another layout the versions of its keys could repeat. */
static bool has_defaults(const struct bucket_settings *settings)
{
    return settings->layout.wish == LAYOUT_AUTO && settings->layout.switched <= 1 &&
        settings->layout.attempt == 0 && !quota_is_set(&settings->quota);
}

bool node_database_may_lose_id(const struct node *node, uint16_t bucket)
{
    return bucket >= NODE_BUCKETS_NUMBERED && node_is_database(node, bucket) &&
        has_defaults(node_bucket_settings(node, bucket));
}

enum err node_databases_close(
    struct node *node, const struct bucket_set *databases, uint32_t *closing_out)
{
    TRY(together_advance_clock(node, closing_out));
    for (uint16_t id = NODE_BUCKETS_NUMBERED; id < node_bucket_count(node); id++) {
        struct bucket_record record;
        if (!bucket_set_has(databases, id) || !node_is_database(node, id) ||
            bucket_read(node, id, &record) != OK || !has_defaults(&record.settings))
            continue;
        record.closing = *closing_out;
        TRY(bucket_write(node, &record));
    }
    return OK;
}

enum err node_databases_drop(struct node *node, uint32_t closing, const struct bucket_set *kept)
{
    for (uint16_t id = NODE_BUCKETS_NUMBERED; id < node_bucket_count(node); id++) {
        struct bucket_record record;
        if (bucket_read(node, id, &record) != OK || record.closing != closing) continue;
        enum err err = read_quota(node, id, &record.settings.quota);
        bool stays = bucket_set_has(kept, id) || (err != OK && err != ERR_NOT_FOUND) ||
            !node_is_database(node, id) || !has_defaults(&record.settings);
        record.closing = 0;
        TRY(stays ? bucket_write(node, &record) : drop(node, id));
    }
    /* this wakes the requests that wait for the opening */
    return together_advance_clock(node, &(uint32_t){0});
}

void node_stays_add_buckets(const struct node *node, uint16_t range, struct bucket_set *set)
{
    if (node->stays.count == 0) return;
    LIST_EACH (&node->stays.ranges[range].here, struct stay, of_range, stay) {
        if (stay->bucket < NODE_BUCKETS_MAX) bucket_set_add(set, stay->bucket);
    }
}
