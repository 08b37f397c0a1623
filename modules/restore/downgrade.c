#include "modules/restore/downgrade.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/io.h"
#include "base/units.h"
#include "cluster/map/map.h"
#include "cluster/map/members.h"
#include "cluster/node/backup/whole_values.h"
#include "cluster/node/chore.h"
#include "cluster/node/level.h"
#include "modules/acl/user_record.h"
#include "modules/acl/users.h"
#include "modules/lua/catalog.h"
#include "modules/restore/spool.h"
#include "storage/index_id.h"
#include "types/collection/paged_string.h"
#include "types/collection/stream.h"

/* The first pass refuses data that the older release cannot hold, and collects the few records that change in a
 * memtable. The second pass writes each bucket's live set under its plain numbers, merged with those edits.
 *
 * The log must continue a full backup of 0.8.0's continuous backup. So while its mark is there, the result keeps all
 * records, numbers, indexes and hashes, and only the strings leave their pages.
 * For 0.9.0 nothing changes but the header.
 *
 * The leaders could convert while they send, without a temporary file. But a leader may run the previous release, and
 * a format without gathered buckets needs one leader's keys sorted into the ranges of the others. */

enum { KEEPALIVE_BYTES = 8 }; /* the commands want one byte a second, averaged over six seconds */

struct downgrade {
    struct spool spool; /* first */
    struct downgrade_config config;
    struct backup_header header; /* of the result; `ranges` is 0 before the first bytes */
    bool passes_through, is_refused;
    bool may_have_modules; /* their types, or search indexes */
    bool keeps_log; /* the result is a state of the cluster's log */
    bool writes_staged; /* then the second pass takes a range's plain numbers first */
    struct memtable *edits; /* under plain numbers */
    void *spare_work;
    bool spreads_from[MAP_RANGES_MAX + 1]; /* by range: it has a bucket that is being spread */
    uint32_t once_tags[MAP_RANGES_MAX + 1]; /* by range; 0 if no bucket is being spread */
    /* The output: */
    uint64_t keepalive_at_ns;
    size_t sent_early; /* bytes of the header */
    struct backup_writer writer;
    uint16_t range;
    struct memtable_cursor next_edit;
    struct buffer raw, out;
    uint32_t raw_entries;
};

static void expect_ok(struct downgrade *self, enum err err)
{
    if (err != OK) spool_fail(&self->spool, "the backup cannot be converted: %s", err_text(err));
}

/* Commands of 0.1.0 print 199 bytes of this, up to the first double quote. */
static void refuse(struct downgrade *self, uint16_t owner, const char *what)
{
    bool is_shared = owner == STORED_NO_OWNER;
    self->is_refused = true;
    spool_fail(&self->spool,
        "%s%s has %s, which the release of this command cannot hold; back up with duramen %s",
        is_shared ? "the cluster" : "bucket ",
        is_shared ? "" : self->spool.source.buckets[owner].name, what, release_own.version);
}

static void send(struct downgrade *self, struct bytes bytes)
{
    if (!self->config.write(self->config.ctx, bytes)) expect_ok(self, ERR_CLOSED);
}

static void keep_alive(struct downgrade *self)
{
    uint8_t header[BACKUP_HEADER_SIZE];
    ASSERT(self->writer.footer.blocks == 0);
    if (self->sent_early == sizeof header || clock_now_ns() < self->keepalive_at_ns) return;
    backup_header_encode(header, &self->header);
    send(self, bytes_of(header + self->sent_early, KEEPALIVE_BYTES));
    self->sent_early += KEEPALIVE_BYTES;
    self->keepalive_at_ns = clock_now_ns() + self->config.keepalive_ms * MILLISECOND;
}

/* No result has the state of a regrouping, or other records of BACKUP_FORMAT_LAYOUTS. */
static bool lacks(const struct downgrade *self, uint32_t format)
{
    return self->header.format < format || format >= BACKUP_FORMAT_LAYOUTS;
}

static bool is_for_0_8(const struct downgrade *self)
{
    return self->header.format == BACKUP_FORMAT_LAYOUTS;
}

static bool is_for_0_9(const struct downgrade *self)
{
    return self->header.format == BACKUP_FORMAT_PAGES;
}

/* Returns the range of a gathered bucket that the result must have spread, or 0. */
static uint16_t spread_from(const struct downgrade *self, uint16_t owner)
{
    const struct bucket_settings *settings = &self->spool.source.buckets[owner].settings;
    return settings->together && lacks(self, BACKUP_FORMAT_COLLECTIONS)
        ? map_slot_range(settings->slot, self->header.ranges)
        : 0;
}

static struct bytes name_of(const struct backup_entry *entry)
{
    return bytes_skip(entry->key, sizeof(uint16_t));
}

static bool has_expired(const struct downgrade *self, const struct backup_entry *entry)
{
    int64_t expires_ms = backup_entry_expires(entry);
    return expires_ms != 0 && expires_ms <= self->spool.source.time_ms;
}

/* ---- edits ---- */

/* `value` NULL leaves the record out. */
static void edit(struct downgrade *self, uint16_t range, uint16_t bucket, struct bytes name,
    const struct value *value)
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    struct bytes key = effect_stored_key(at, stored_plain(bucket), name);
    expect_ok(self,
        value != NULL ? memtable_put(self->edits, range, key, value)
                      : memtable_delete(self->edits, range, key, 0));
}

static void leave_out(struct downgrade *self, const struct backup_entry *entry)
{
    edit(self, entry->range, load_u16_be(entry->key.at), name_of(entry), NULL);
}

static void rewrite(struct downgrade *self, const struct backup_entry *entry, struct bytes bytes)
{
    struct value value = entry->value;
    value.bytes = bytes;
    edit(self, entry->range, load_u16_be(entry->key.at), name_of(entry), &value);
}

/* ---- range 0 ---- */

static void convert_bucket(struct downgrade *self, const struct backup_entry *entry)
{
    uint8_t at[BUCKET_RECORD_MAX];
    struct bucket_record record;
    struct bucket_settings *settings = &record.settings;
    if (!bucket_record_decode(entry->value.bytes, &record) || record.id >= NODE_BUCKETS_MAX) {
        if (lacks(self, BACKUP_FORMAT_STRINGS)) leave_out(self, entry); /* a generation */
        return;
    }
    if (settings->mode != BUCKET_LEADER && lacks(self, BACKUP_FORMAT_STRINGS))
        refuse(self, record.id, "another mode than leader");
    if (spread_from(self, record.id) != 0) settings->together = false;
    settings->layout =
        (struct bucket_layout){.wish = settings->together ? LAYOUT_TOGETHER : LAYOUT_AUTO};
    record.closing = 0;
    if (record.id < NODE_BUCKETS_NUMBERED && !settings->together) {
        leave_out(self, entry);
    } else {
        rewrite(self, entry, bytes_of(at, bucket_record_encode(&record, at)));
    }
}

static void convert_user(
    struct downgrade *self, const struct backup_entry *entry, struct bytes name)
{
    struct user_record record;
    struct acl_user *user;
    struct buffer plain = {0};
    enum err err = user_record_decode(entry->value.bytes, &record)
        ? acl_user_load(users_acl_table(), name, record.rules, &user)
        : ERR_CORRUPT;
    expect_ok(self, err);
    if (err != OK) return;
    if (lacks(self, BACKUP_FORMAT_USERS)) refuse(self, STORED_NO_OWNER, "ACL users");
    if (user->script_ms_max != 0) refuse(self, STORED_NO_OWNER, "an ACL rule with maxscripttime");
    if (user->has_newer_rules && !is_for_0_8(self))
        refuse(self, STORED_NO_OWNER, "an ACL rule with db=, resetdbs or a module's category");
    acl_user_release(user);
    if (!is_for_0_8(self)) record.id = 0;
    user_record_encode(&record, &plain);
    expect_ok(self, plain.failed ? ERR_NOMEM : OK);
    rewrite(self, entry, buffer_view(&plain));
    buffer_deinit(&plain);
}

static void convert_meta(struct downgrade *self, const struct backup_entry *entry)
{
    struct stored_meta meta = stored_decode_meta(entry->key);
    if (meta.kind == IS_META_BUCKET_PREFIX) {
        convert_bucket(self, entry);
    } else if (meta.kind == IS_META_USER_PREFIX) {
        convert_user(self, entry, meta.name);
    } else if (meta.kind == IS_META_CLOSINGS_KEY || lacks(self, meta.format)) {
        leave_out(self, entry);
    } else if (meta.kind == IS_META_LEVEL_KEY) {
        uint8_t at[MEMBERS_VALUE_MAX];
        uint16_t level = backup_format_level(self->header.format);
        rewrite(
            self, entry, bytes_of(at, members_level_encode(level, level, release_with(level), at)));
    }
}

/* ---- collections ---- */

/* A sorted set that loses its stale members. The store's put() only hands out room, which is filled afterwards. */
struct purge {
    struct collection_store store; /* first */
    struct downgrade *self;
    struct work *work;
    const struct backup_entry *entry;
    ARRAY(struct bytes) pages; /* key and content of each that was put */
};

static void edit_hidden(
    const struct purge *purge, uint16_t kind, struct bytes key, struct value *value)
{
    const struct backup_entry *entry = purge->entry;
    if (value != NULL) value->version = entry->value.version;
    edit(purge->self, entry->range, kind + stored_decode_key(entry->key).owner, key, value);
}

static enum err get_page(struct collection_store *store, struct bytes key, struct value *page_out)
{
    struct collection_store *spooled = &((struct purge *)store)->self->spool.store;
    return spooled->get(spooled, key, page_out);
}

static uint8_t *put_page(
    struct collection_store *store, struct bytes key, size_t size, const struct value *old)
{
    (void)old;
    struct purge *purge = (struct purge *)store;
    uint8_t *at =
        ARRAY_ROOM(&purge->pages, 1) ? work_take(purge->work, PART_KEY_SIZE + size) : NULL;
    if (at == NULL) return NULL;
    purge->pages.at[purge->pages.count++] =
        bytes_of(memcpy(at, key.at, PART_KEY_SIZE), PART_KEY_SIZE + size);
    return at + PART_KEY_SIZE;
}

static bool remove_page(struct collection_store *store, struct bytes key)
{
    edit_hidden((struct purge *)store, NODE_PART_BUCKETS, key, NULL);
    return true;
}

static void purge_members(struct downgrade *self, struct work *work, struct backup_entry entry)
{
    struct purge purge = {.store = {.get = get_page, .put = put_page, .remove = remove_page},
        .self = self,
        .work = work,
        .entry = &entry};
    struct collection *zset = collection_open(work, &purge.store, &entry.value);
    if (zset == NULL) return;
    collection_purge(zset, &(struct purge_pass){0}, UINT64_MAX);
    if (collection_save(zset, &entry.value)) rewrite(self, &entry, entry.value.bytes);
    for (size_t i = 0; i < purge.pages.count; i++) {
        struct bytes page = purge.pages.at[i], key = bytes_take(&page, PART_KEY_SIZE);
        edit_hidden(&purge, NODE_PART_BUCKETS, key, &(struct value){.bytes = page});
    }
    free(purge.pages.at);
}

static bool has_claims(struct collection *stream)
{
    for (struct stream_group group = {0}; stream_group_next(stream, &group);) {
        if (group.queued_end.ms != 0 || group.queued_end.sequence != 0 ||
            stream_released_count(stream, group.number) > 0)
            return true;
    }
    return stream_dedup_get(stream).number != 0;
}

/* Leaves out the pages of a string. The second pass writes it as one value. */
static void drop_pages(struct downgrade *self, struct work *work, const struct backup_entry *entry,
    struct collection *string)
{
    struct purge purge = {.store = {.get = get_page, .remove = remove_page},
        .self = self,
        .work = work,
        .entry = entry};
    if (has_expired(self, entry)) {
        leave_out(self, entry);
    } else if (paged_string_size(string) > VALUE_SIZE_MAX) {
        refuse(self, stored_decode_key(entry->key).owner, "a string of over 16 MiB");
    }
    (void)collection_sweep(work, &purge.store, entry->value.bytes, &entry->value, UINT32_MAX);
}

static void convert_collection(struct downgrade *self, struct work *work,
    const struct backup_entry *entry, struct collection *collection)
{
    if (collection_type(collection) == TYPE_STREAM && !is_for_0_8(self) && has_claims(collection)) {
        refuse(
            self, stored_decode_key(entry->key).owner, "a stream that uses XNACK, CLAIM or IDMP");
    }
    if (collection_has_stale(collection)) purge_members(self, work, *entry);
}

static void with_collection(struct downgrade *self, const struct backup_entry *entry,
    void (*use)(
        struct downgrade *, struct work *, const struct backup_entry *, struct collection *))
{
    struct work *work = work_begin(self->spool.source.time_ms, &self->spare_work);
    expect_ok(self, work == NULL ? ERR_NOMEM : OK);
    if (work == NULL) return;
    struct collection *collection = spool_open_collection(
        &self->spool, work, entry->range, load_u16_be(entry->key.at), &entry->value);
    if (collection != NULL) use(self, work, entry, collection);
    expect_ok(self, work_error(work));
    work_end(work, &self->spare_work);
}

/* ---- the first pass ---- */

static void convert_key(struct downgrade *self, const struct backup_entry *entry)
{
    uint8_t type = value_type(entry->value.flags);
    if (entry->value.flags == PAGED_STRING) with_collection(self, entry, drop_pages);
    if (has_expired(self, entry)) return;
    if (!lacks(self, BACKUP_FORMAT_COLLECTIONS)) {
        if (type == TYPE_STREAM || entry->value.flags == (TYPE_ZSET | VALUE_LARGE))
            with_collection(self, entry, convert_collection);
    } else if (type_is_collection(type) || name_of(entry).size > KEY_SIZE_SHORT) {
        refuse(self, stored_decode_key(entry->key).owner,
            type_is_collection(type) ? "a hash, list, set, sorted set or stream"
                                     : "a key of over 400 bytes");
    }
}

/* As in a regrouping, each range gets the newest replies of the clients whose keys it may now have. */
static void share_reply(struct downgrade *self, const struct backup_entry *entry)
{
    struct bytes client;
    char front = once_front(name_of(entry), &client);
    for (uint16_t range = 1; range <= (uint16_t)self->header.ranges && front != '\0'; range++) {
        uint8_t name_at[KEY_SIZE_MAX], at[KEY_SIZE_MAX_STORED];
        struct value known;
        if (range != entry->range && !self->spreads_from[entry->range]) continue;
        struct bytes name =
            bytes_of(name_at, once_tagged_key(self->once_tags[range], front, client, name_at));
        if (memtable_get(self->edits, range, effect_stored_key(at, ONCE_BUCKET, name), &known) !=
                MEMTABLE_VALUE ||
            once_newest(known.bytes) < once_newest(entry->value.bytes))
            edit(self, range, ONCE_BUCKET, name, &entry->value);
    }
}

static void convert_number(struct downgrade *self, const struct backup_entry *entry)
{
    uint8_t level[sizeof(uint32_t)];
    store_u32(level,
        backup_format_level(is_for_0_8(self) ? BACKUP_FORMAT_LAYOUTS : BACKUP_FORMAT_COLLECTIONS));
    if (bytes_is_word(name_of(entry), NUMBERS_LEVEL_KEY) &&
        !lacks(self, BACKUP_FORMAT_COLLECTIONS)) {
        rewrite(self, entry, bytes_of(level, sizeof level));
    } else if (!bytes_is_word(name_of(entry), NUMBERS_GENERATION_KEY)) {
        leave_out(self, entry);
    }
}

/* An online restore takes what clients would miss, and all other kinds can be left out. Pages and chores are judged
 * by their keys. */
static void check_newer_kind(
    struct downgrade *self, struct stored_bucket stored, const struct backup_entry *entry)
{
    if (stored.kind == LIBRARY_BUCKET) {
        struct codec_reader in = {.rest = entry->value.bytes};
        (void)codec_get_u64(&in); /* the version */
        if (catalog_next_library(&in.rest, &(struct catalog_library){0}))
            refuse(self, stored.owner, "Lua functions");
    } else if (stored.kind == MIGRATION_BUCKET) {
        if (bytes_is_word(name_of(entry), MIGRATION_KEY) &&
            self->config.decode_lock(entry->value.bytes, NODE_ALL_BUCKETS) == NODE_LOADING)
            refuse(self, stored.owner, "an unfinished copy from Redis");
    } else if (fill_takes(stored.kind) && !stored_is_moved(stored.kind)) {
        refuse(self, stored.owner, "jobs");
    }
}

static void convert_entry(struct spool *spool, struct backup_entry entry)
{
    struct downgrade *self = (struct downgrade *)spool;
    struct stored_bucket stored = stored_decode_key(entry.key);
    keep_alive(self);
    if (entry.range == META_RANGE) {
        convert_meta(self, &entry);
    } else if (!source_is_live(&spool->source, &entry)) {
        return;
    } else if (lacks(self, stored_rules(stored.kind)->format)) {
        check_newer_kind(self, stored, &entry);
    } else if (stored.kind == NODE_KEY_BUCKETS) {
        convert_key(self, &entry);
    } else if (stored.kind == NUMBERS_BUCKET) {
        convert_number(self, &entry);
    } else if (stored.kind == ONCE_BUCKET && self->once_tags[entry.range] != 0) {
        share_reply(self, &entry);
    } else if (stored.kind == NODE_PART_BUCKETS && entry.value.bytes.size == VALUE_SIZE_MAX) {
        refuse(self, stored.owner, "an element of 16 MiB or more");
    } else if (stored.kind == NODE_CHORE_BUCKETS && entry.value.flags == PAGED_STRING) {
        entry.value.flags = TYPE_HASH | VALUE_LARGE; /* which is swept in the same way */
        rewrite(self, &entry, entry.value.bytes);
    } else if (stored.kind == NODE_CHORE_BUCKETS && entry.value.flags == CHORE_PURGES) {
        entry.value.flags = 0; /* it finds no field to expire, and ends */
        rewrite(self, &entry, entry.value.bytes);
    }
}

/* No conversion removes a value of a newer type, so even one that has expired or is being moved counts. Likewise the
 * records of a dropped index count until garbage collection has removed them. */
static void find_newer_type(struct spool *spool, struct backup_entry entry)
{
    struct downgrade *self = (struct downgrade *)spool;
    struct stored_bucket stored = stored_decode_key(entry.key);
    const struct value_type *type = value_type_row(entry.value.flags);
    char what[64];
    keep_alive(self);
    if (entry.range == META_RANGE) return;
    if (stored.kind == NODE_PART_BUCKETS && is_index_record(name_of(&entry)))
        refuse(self, stored.owner, "a search index");
    if (stored.kind != NODE_KEY_BUCKETS || type->level <= LEVEL_LARGE) return;
    (void)snprintf(what, sizeof what, "a key of type %s", type->name);
    refuse(self, stored.owner, what);
}

static void find_mark(struct spool *spool, struct backup_entry entry)
{
    if (bytes_is_word(name_of(&entry), ALL_KEYS_MARK))
        ((struct downgrade *)spool)->keeps_log = true;
}

/* The first pass calls this instead of convert_entry() when the result must continue the cluster's log. */
static void convert_for_log(struct spool *spool, struct backup_entry entry)
{
    struct downgrade *self = (struct downgrade *)spool;
    struct stored_bucket stored = stored_decode_key(entry.key);
    keep_alive(self);
    if (entry.range == META_RANGE) {
        if (stored_decode_meta(entry.key).kind == IS_META_USER_PREFIX) convert_meta(self, &entry);
    } else if (node_needs_large(load_u16_be(entry.key.at), &entry.value)) {
        if (!source_is_live(&spool->source, &entry))
            refuse(self, stored.owner, "large values that are being moved or removed");
        convert_entry(spool, entry);
    }
}

/* Versions get their bucket's base, and keys may change their range. So every index rises above all of them. The
 * result is no state of the cluster's log, which the missing hashes say: point_is_converted(). */
static void convert_ranges(struct downgrade *self)
{
    struct backup_range *ranges = self->spool.check.ranges;
    uint64_t base = 0, index = 0;
    bool spreads = false;
    for (uint16_t id = 0; id < (uint16_t)NODE_BUCKETS_MAX; id++) {
        const struct source_bucket *bucket = &self->spool.source.buckets[id];
        if (bucket->settings.layout.version_base > base)
            base = bucket->settings.layout.version_base;
        if (quota_is_set(&bucket->quota) && lacks(self, BACKUP_FORMAT_USERS))
            refuse(self, id, "a quota");
        if (spread_from(self, id) != 0) spreads = self->spreads_from[spread_from(self, id)] = true;
    }
    for (uint32_t id = 0; id <= self->header.ranges; id++) {
        if (ranges[id].index > index) index = ranges[id].index;
        ranges[id].hash = 0;
    }
    for (uint16_t id = 1; id <= (uint16_t)self->header.ranges; id++) {
        ranges[id].index = index + base;
        if (spreads) self->once_tags[id] = once_tag(id, self->header.ranges);
    }
}

/* ---- the second pass ---- */

/* Sends what the writer has put into `out` with the result `err`. */
static void send_out(struct downgrade *self, enum err err)
{
    expect_ok(self, err);
    if (err == OK) send(self, bytes_skip(buffer_view(&self->out), self->sent_early));
    self->out.size = self->sent_early = 0;
}

static void end_block(struct downgrade *self)
{
    if (self->raw_entries == 0) return;
    uint32_t stated = self->header.format == BACKUP_FORMAT_LEAST ? 0 : self->raw_entries;
    enum err err =
        backup_pack_unplaced(BACKUP_ENTRIES, stated, buffer_view(&self->raw), &self->out);
    if (err == OK) backup_writer_add(&self->writer, self->out.at, self->out.size);
    self->writer.footer.entries += self->raw_entries - stated;
    send_out(self, err);
    self->raw.size = self->raw_entries = 0;
}

static void append(struct downgrade *self, struct bytes key, struct value value)
{
    struct stored_bucket stored = stored_decode_key(key);
    ASSERT_IF(self->range != META_RANGE, stored.staged == self->writes_staged);
    if (self->range != META_RANGE && stored.kind == NODE_KEY_BUCKETS && !self->keeps_log)
        value.version += self->spool.source.buckets[stored.owner].settings.layout.version_base;
    expect_ok(
        self, backup_entry_append(&self->raw, &(struct backup_entry){self->range, key, value}));
    self->raw_entries++;
    if (self->raw.size >= BACKUP_RAW_TARGET) end_block(self);
}

/* Appends the range's edits up to `key`, or all for NULL. Returns whether one of them has that key. */
static bool append_edits(struct downgrade *self, const struct bytes *key)
{
    struct memtable_entry next;
    int order = -1;
    while (order < 0 && memtable_cursor_get(&self->next_edit, &next)) {
        order = key != NULL ? bytes_compare(next.key, *key) : -1;
        if (order > 0) break;
        if (!next.tombstone) append(self, next.key, next.value);
        memtable_cursor_next(&self->next_edit);
    }
    return order == 0;
}

static bool belongs_here(const struct downgrade *self, const struct backup_entry *entry)
{
    struct stored_bucket stored = stored_decode_key(entry->key);
    if (!source_is_live(&self->spool.source, entry) ||
        lacks(self, stored_rules(stored.kind)->format))
        return false;
    if (stored.kind != NODE_KEY_BUCKETS || !lacks(self, BACKUP_FORMAT_COLLECTIONS)) return true;
    return !has_expired(self, entry) &&
        (spread_from(self, stored.owner) == 0 ||
            map_range(name_of(entry), self->header.ranges) == self->range);
}

static void append_string(struct downgrade *self, struct work *work,
    const struct backup_entry *entry, struct collection *string)
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    struct value value = entry->value;
    value.bytes = paged_string_whole(string);
    value.flags = TYPE_STRING;
    if (work_error(work) != OK) return;
    struct bytes plain =
        effect_stored_key(at, stored_plain(load_u16_be(entry->key.at)), name_of(entry));
    append(self, self->keeps_log ? entry->key : plain, value);
}

static void write_entry(struct spool *spool, struct backup_entry entry)
{
    struct downgrade *self = (struct downgrade *)spool;
    uint8_t at[KEY_SIZE_MAX_STORED];
    if (entry.range != META_RANGE && !belongs_here(self, &entry)) return;
    struct bytes key =
        effect_stored_key(at, stored_plain(load_u16_be(entry.key.at)), name_of(&entry));
    if (append_edits(self, &key)) return;
    if (entry.value.flags == PAGED_STRING) {
        with_collection(self, &entry, append_string);
    } else {
        append(self, key, entry.value);
    }
}

/* The second pass calls this instead of write_entry() when the result must continue the cluster's log. Each edit then
 * changes a live record. */
static void write_for_log(struct spool *spool, struct backup_entry entry)
{
    struct downgrade *self = (struct downgrade *)spool;
    uint8_t at[KEY_SIZE_MAX_STORED];
    struct bytes key =
        effect_stored_key(at, stored_plain(load_u16_be(entry.key.at)), name_of(&entry));
    if (stored_decode_key(entry.key).staged != self->writes_staged ||
        (source_is_live(&spool->source, &entry) &&
            memtable_get(self->edits, entry.range, key, &entry.value) == MEMTABLE_GONE))
        return;
    if (entry.value.flags == PAGED_STRING && !is_for_0_9(self)) {
        with_collection(self, &entry, append_string);
    } else {
        append(self, entry.key, entry.value);
    }
}

/* A bucket that is being spread is read once for each range, which keeps its keys in order without a sort. */
static void write_range(struct downgrade *self, uint16_t range)
{
    self->range = range;
    if (self->keeps_log) {
        for (int staged = 0; staged < 2; staged++) {
            self->writes_staged = staged;
            spool_visit(&self->spool, range, 0, UINT16_MAX, write_for_log);
        }
        return;
    }
    memtable_seek(self->edits, range, bytes_of("", 0), &self->next_edit);
    for (uint16_t id = 0; id < (uint16_t)NODE_BUCKETS_MAX; id++) {
        uint16_t from = range != META_RANGE ? spread_from(self, id) : 0;
        spool_visit(&self->spool, from != 0 ? from : range, id, id, write_entry);
    }
    spool_visit(&self->spool, range, NODE_BUCKETS_MAX, UINT16_MAX, write_entry);
    (void)append_edits(self, NULL);
}

/* ---- the interface ---- */

struct downgrade *downgrade_open(const struct downgrade_config *config)
{
    ASSERT(config->format < BACKUP_FORMAT);
    struct downgrade *self = calloc(1, sizeof *self);
    if (self == NULL) return NULL;
    spool_init(&self->spool, config->folder,
        "`duramen backup` of the nodes' release needs no such file", config->stop);
    self->config = *config;
    self->keepalive_at_ns = clock_now_ns() + config->keepalive_ms * MILLISECOND;
    return self;
}

void downgrade_close(struct downgrade *self)
{
    if (self == NULL) return;
    spool_deinit(&self->spool);
    if (self->edits != NULL) memtable_free(self->edits);
    buffer_deinit(&self->raw);
    buffer_deinit(&self->out);
    free(self->spare_work);
    free(self);
}

/* Nodes write BACKUP_FORMAT_USERS with their own level and records, which only 0.8.0 and later read. */
static enum err take_header(struct downgrade *self, struct bytes backup)
{
    uint32_t given, wanted = self->config.format;
    ASSERT(backup.size >= BACKUP_HEADER_SIZE);
    TRY(backup_header_decode(backup.at, &self->header, &given));
    if (!map_ranges_valid(self->header.ranges)) return ERR_CORRUPT;
    self->passes_through = given <= wanted && (given != BACKUP_FORMAT_USERS || wanted > given);
    self->may_have_modules = given > BACKUP_FORMAT_PAGES;
    self->header.format = wanted < BACKUP_FORMAT_STRINGS ? BACKUP_FORMAT_LEAST : wanted;
    self->edits = memtable_new(self->header.ranges + 1, (uintptr_t)self);
    return self->edits != NULL ? OK : ERR_NOMEM;
}

bool downgrade_add(struct downgrade *self, struct bytes backup)
{
    if (self->header.ranges == 0) expect_ok(self, take_header(self, backup));
    if (spool_failure(&self->spool) != NULL) return false;
    if (self->passes_through) {
        send(self, backup);
    } else {
        spool_add(&self->spool, backup);
        keep_alive(self);
    }
    return spool_failure(&self->spool) == NULL;
}

const char *downgrade_finish(struct downgrade *self)
{
    struct spool *spool = &self->spool;
    if (self->passes_through) return spool_failure(spool);
    spool_seal(spool);
    self->keeps_log = is_for_0_9(self);
    if (self->may_have_modules) spool_visit_all(spool, find_newer_type);
    for (uint16_t range = 1; range <= (uint16_t)self->header.ranges && is_for_0_8(self); range++)
        spool_visit(spool, range, NUMBERS_BUCKET, NUMBERS_BUCKET, find_mark);
    if (spool_failure(spool) == NULL && !self->keeps_log) convert_ranges(self);
    if (!is_for_0_9(self))
        spool_visit_all(spool, self->keeps_log ? convert_for_log : convert_entry);
    /* A command starts over when a file ends with a failure, which is of no use after a refusal. */
    bool can_explain = self->header.format != BACKUP_FORMAT_LEAST && spool->check.ranges != NULL;
    if (spool_failure(spool) != NULL &&
        (!can_explain || (self->is_refused && self->sent_early == 0)))
        return spool->failure;
    send_out(
        self, backup_writer_begin(&self->writer, &self->header, spool->check.ranges, &self->out));
    for (uint32_t range = 0; range <= self->header.ranges && spool_failure(spool) == NULL; range++)
        write_range(self, (uint16_t)range);
    if (spool_failure(spool) == NULL) end_block(self);
    if (spool_failure(spool) == NULL) {
        send_out(self, backup_writer_end(&self->writer, &self->out));
    } else if (can_explain) {
        send_out(self, backup_writer_give_up(&self->writer, spool->failure, &self->out));
    }
    return spool_failure(spool);
}
