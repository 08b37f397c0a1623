#define _GNU_SOURCE
#include "modules/migration/export.h"

#include <stdlib.h>

#include "base/text.h"
#include "cluster/map/map.h"
#include "modules/leaderless/gossip/record.h"
#include "modules/leaderless/replica/leaderless.h"
#include "modules/lua/catalog.h"
#include "modules/migration/record.h"
#include "modules/restore/fill.h"
#include "modules/restore/spool.h"
#include "modules/search/core/index.h"
#include "resp/resp.h"

/* A first pass over the keys finds the buckets and features in use; a second one writes. */

struct rdb_export {
    struct spool spool; /* first */
    struct export_config config;
    uint16_t range, stored; /* where the backup has the current key */
    void *spare_work;
    struct source_room room;
    bool writes; /* the second pass */
    struct rdb_writer writer;
    uint32_t features;
    uint32_t types; /* a bit for each type that a key has */
    uint64_t keys[NODE_BUCKETS_MAX];
    uint16_t databases[NODE_BUCKETS_MAX];
    struct bucket_set indexed; /* the buckets that have a search index */
    struct buffer commands; /* that create those indexes */
};

__attribute__((format(printf, 2, 3))) static void note(
    const struct rdb_export *self, const char *format, ...)
{
    char text[320];
    TEXT_FORMAT(text, sizeof text, format);
    if (!self->config.is_for_import) self->config.note(self->config.ctx, text);
}

/* ---- libraries ---- */

/* Valkey and Duramen have `server` as a second name for `redis`. Redis does not start from a file with a library that
 * uses this name while it is loaded. */
static bool loads_in_redis(struct rdb_export *self, struct bytes text)
{
    struct clock clock = clock_real();
    const struct script_limits limits = {.clock = &clock,
        .time_ns = UINT64_C(10000000000),
        .steps = UINT32_MAX,
        .memory = 256 << 20,
        .answer_size = 1 << 20};
    struct buffer reply = {0};
    struct answer answer = {.format = resp_format(2), .out = &reply};
    struct interpreter *interpreter = script_open_as_redis(REDIS_COMPATIBLE_VERSION);
    if (interpreter == NULL) {
        spool_fail(&self->spool, "out of memory");
        return false;
    }
    bool loads = script_compile(interpreter, SCRIPT_LIBRARY, text, &limits, &answer) != NULL;
    script_close(interpreter);
    buffer_deinit(&reply);
    return loads;
}

static bool has_text(struct bytes bytes, const char *text)
{
    return memmem(bytes.at, bytes.size, text, strlen(text)) != NULL;
}

static void take_library(struct rdb_export *self, const struct catalog_library *library)
{
    const struct export_config *config = &self->config;
    bool is_suspect = config->target != RDB_FOR_VALKEY && !config->is_for_import &&
        has_text(library->text, "server");
    bool loads = !is_suspect || loads_in_redis(self, library->text);
    if (self->writes) {
        if (loads || !config->skips) rdb_write_library(self->writer.out, library->text);
    } else if (!loads && !config->skips && config->target != RDB_FOR_ANY) {
        spool_fail(&self->spool,
            "Redis cannot load library '%.*s', which uses `server`; load it here with `redis` in "
            "its place, or leave it out with --skip-unsupported",
            QUOTED(library->name));
    } else if (!loads || (is_suspect && has_text(library->text, "server."))) {
        note(self, "library '%.*s' uses `server`, which Redis lacks, so %s", QUOTED(library->name),
            loads               ? "its functions may fail there"
                : config->skips ? "it is left out"
                                : "only Valkey loads this file");
    }
}

/* ---- search indexes ---- */

struct spooled_store {
    struct search_store store; /* first */
    struct spool *spool;
};

static enum err get_record(
    struct collection_store *store, struct bytes key, struct value *value_out)
{
    struct collection_store *pages = &((struct spooled_store *)store)->spool->store;
    return pages->get(pages, key, value_out);
}

static void write_index(struct rdb_export *self, uint16_t database,
    const struct catalog_entry *entry, struct arguments arguments)
{
    struct buffer definition = {0}, *commands = &self->commands;
    codec_put_u32(&definition, (uint32_t)arguments.count);
    resp_array(commands, 2 + arguments.count);
    resp_bulk(commands, bytes_of_text("FT.CREATE"));
    resp_bulk(commands, entry->name);
    for (size_t i = 0; i < arguments.count; i++) {
        codec_put_text(&definition, arguments.at[i]);
        resp_bulk(commands, arguments.at[i]);
    }
    for (size_t i = 0; i < entry->aliases.count; i++) {
        codec_put_text(&definition, entry->aliases.at[i]);
        resp_array(commands, 3);
        resp_bulk(commands, bytes_of_text("FT.ALIASADD"));
        resp_bulk(commands, entry->aliases.at[i]);
        resp_bulk(commands, entry->name);
    }
    rdb_file_index(&self->writer, database, entry->name, buffer_view(&definition));
    if (definition.failed || commands->failed) spool_fail(&self->spool, "out of memory");
    buffer_deinit(&definition);
}

static void take_catalog(struct rdb_export *self, struct search *search, uint16_t bucket)
{
    struct catalog catalog;
    char number[8];
    if (!catalog_load(search, &catalog) || catalog.indexes.count == 0) return;
    bucket_set_add(&self->indexed, bucket);
    if (!self->writes) return;
    (void)snprintf(number, sizeof number, "%u", self->databases[bucket]);
    resp_array(&self->commands, 2);
    resp_bulk(&self->commands, bytes_of_text("SELECT"));
    resp_bulk(&self->commands, bytes_of_text(number));
    for (size_t i = 0; i < catalog.indexes.count; i++) {
        const struct index *index = index_open(search, &catalog.indexes.at[i]);
        if (index == NULL) return;
        write_index(self, self->databases[bucket], &catalog.indexes.at[i], index->schema.arguments);
    }
}

/* They follow the keys, so that an import tells two files apart by their first key. */
static void take_indexes(struct rdb_export *self)
{
    void *spare[2] = {0};
    for (uint16_t id = 0; id < (uint16_t)NODE_BUCKETS_MAX && spool_failure(&self->spool) == NULL;
        id++) {
        const struct source_bucket *bucket = &self->spool.source.buckets[id];
        const char *only = self->config.bucket;
        struct search search;
        struct spooled_store store = {
            {.parts.get = get_record, .slot = bucket->settings.slot}, &self->spool};
        uint16_t range = map_slot_range(bucket->settings.slot, self->spool.check.header.ranges);
        if (!bucket->settings.together || (only != NULL && strcmp(only, bucket->name) != 0) ||
            bucket->generation > self->spool.source.generations[range])
            continue;
        spool_select_pages(
            &self->spool, range, bucket->settings.layout.flipped ? stored_flip(id) : id);
        enum err err = ERR_NOMEM;
        if (search_begin(&search, &store.store, NULL, spare)) {
            take_catalog(self, &search, id);
            err = search_error(&search);
            search_end(&search);
        }
        if (err != OK) {
            spool_fail(&self->spool, "the search indexes of bucket %s cannot be read: %s",
                bucket->name, err_text(err));
        }
    }
    free(spare[0]);
    free(spare[1]);
}

/* ---- the two passes ---- */

static bool begin_key(
    struct rdb_export *self, uint16_t bucket, struct bytes key, const struct value *value)
{
    ASSERT_IF(self->writes, self->databases[bucket] < DATABASES_MAX || self->keys[bucket] == 0);
    if (self->writes) rdb_file_key(&self->writer, self->databases[bucket], key, value->expires_ms);
    self->keys[bucket] += !self->writes;
    return self->writes;
}

static void take_collection(
    struct rdb_export *self, uint16_t bucket, struct bytes key, const struct value *value)
{
    struct work *work = work_begin(self->spool.source.time_ms, &self->spare_work);
    if (work == NULL) {
        spool_fail(&self->spool, "out of memory");
        return;
    }
    struct collection *collection =
        spool_open_collection(&self->spool, work, self->range, self->stored, value);
    if (collection != NULL && value->flags == PAGED_STRING) {
        if (begin_key(self, bucket, key, value)) rdb_file_collection(&self->writer, collection);
    } else if (collection != NULL && collection_exists(collection)) {
        if (begin_key(self, bucket, key, value)) {
            rdb_file_collection(&self->writer, collection);
        } else {
            self->features |= rdb_features(collection);
        }
    }
    if (work_error(work) != OK) {
        spool_fail(&self->spool,
            "key '%.*s' of bucket %s cannot be read: %s; write it anew or delete it", QUOTED(key),
            self->spool.source.buckets[bucket].name, err_text(work_error(work)));
    }
    work_end(work, &self->spare_work);
}

static void take_key(struct rdb_export *self, uint16_t bucket, struct bytes key, struct value value)
{
    char number[24];
    struct bytes record = value.bytes;
    bool is_record = value.flags == TYPE_RECORD;
    const char *only = self->config.bucket;
    if ((only != NULL && strcmp(only, self->spool.source.buckets[bucket].name) != 0) ||
        (is_record && !leaderless_value(record, self->spool.source.time_ms, number, &value)) ||
        (value.expires_ms != 0 && value.expires_ms <= self->spool.source.time_ms))
        return;
    if (value_type(value.flags) < TYPE_COUNT) self->types |= 1u << value_type(value.flags);
    if (!rdb_target_loads(self->config.target, value_type(value.flags))) return;
    if (value.flags == TYPE_STRING) {
        if (begin_key(self, bucket, key, &value)) rdb_file_string(&self->writer, value.bytes);
    } else if (is_record) {
        if (begin_key(self, bucket, key, &value))
            rdb_file_set(&self->writer, set_members(record), set_next);
    } else {
        take_collection(self, bucket, key, &value);
    }
}

static void check_output(struct rdb_export *self)
{
    if (self->writer.out->failed) {
        spool_fail(
            &self->spool, "the RDB file cannot be written: %m; check that its disk has free space");
    }
}

static bool is_being_copied(const struct rdb_export *self, struct bytes record)
{
    uint16_t database = NODE_ALL_BUCKETS;
    const char *only = self->config.bucket;
    return (only == NULL || database_of_name(bytes_of_text(only), &database)) &&
        migration_decode_lock(record, database) == NODE_LOADING;
}

static bool is_being_restored(const struct rdb_export *self, const struct backup_entry *entry)
{
    uint16_t scope;
    uint32_t generation;
    if (!fill_entry_locks(
            entry->key, &entry->value, self->spool.check.header.cluster_id, &scope, &generation))
        return false;
    if (scope == NODE_ALL_BUCKETS) return true;
    if (generation < self->spool.source.buckets[scope].generation) return false;
    const char *name = self->spool.source.buckets[scope].name, *only = self->config.bucket;
    return only != NULL ? strcmp(name, only) == 0 : name[0] != '\0';
}

static void take_entry(struct spool *spool, struct backup_entry entry)
{
    struct rdb_export *self = (struct rdb_export *)spool;
    uint16_t stored = load_u16_be(entry.key.at);
    enum on_export rule = stored_rules(stored)->export;
    if (rule == ON_EXPORT_CHECK &&
        bytes_equal(bytes_skip(entry.key, sizeof stored), bytes_of_text(MIGRATION_KEY)) &&
        is_being_copied(self, entry.value.bytes)) {
        spool_fail(&self->spool,
            "some buckets are still being copied from Redis; wait until that has ended");
    }
    if (is_being_restored(self, &entry))
        spool_fail(&self->spool, "some buckets are half restored; finish or abandon that restore");
    if (rule == ON_EXPORT_FUNCTIONS) {
        struct codec_reader in = {.rest = entry.value.bytes};
        (void)codec_get_u64(&in); /* the version */
        for (struct catalog_library library; catalog_next_library(&in.rest, &library);)
            take_library(self, &library);
    }
    enum source_part part = (entry.value.flags & VALUE_LARGE) != 0 ? SOURCE_LARGE : SOURCE_DATA;
    if (rule != ON_EXPORT_KEYS || source_take(&self->spool.source, part, &entry, &self->room) != OK)
        return;
    uint16_t bucket = load_u16_be(entry.key.at);
    ASSERT(bucket < NODE_BUCKETS_MAX);
    self->range = entry.range;
    self->stored = stored;
    take_key(self, bucket, bytes_skip(entry.key, sizeof bucket), entry.value);
    check_output(self);
}

static void run_pass(struct rdb_export *self)
{
    spool_visit_all(&self->spool, take_entry);
    take_indexes(self);
}

static bool is_used(const struct rdb_export *self, size_t bucket)
{
    return self->keys[bucket] > 0 || bucket_set_has(&self->indexed, (uint16_t)bucket);
}

/* Redis has no named buckets, so they get the numbers that are free. */
static void choose_databases(struct rdb_export *self)
{
    ASSERT(!self->writes);
    uint8_t next = 0;
    uint16_t highest = 0;
    for (size_t id = 0; id < NODE_BUCKETS_MAX && self->config.bucket == NULL; id++) {
        const char *name = self->spool.source.buckets[id].name;
        if (!is_used(self, id)) continue;
        if (database_of_name(bytes_of_text(name), &self->databases[id])) {
            if (self->databases[id] > highest) highest = self->databases[id];
            continue;
        }
        while (next < NODE_BUCKETS_NUMBERED && is_used(self, next))
            next++;
        if (next == NODE_BUCKETS_NUMBERED) {
            spool_fail(&self->spool,
                "more buckets have keys than the 16 databases of Redis; export them one by one, "
                "with `duramen export --bucket`");
            return;
        }
        note(self, "bucket %s becomes database %u", name, next);
        self->databases[id] = next++;
    }
    if (highest < NODE_BUCKETS_NUMBERED) return;
    note(self, "the server that loads this file needs `databases %d` or more", highest + 1);
}

static void begin_file(struct rdb_export *self)
{
    const struct export_config *config = &self->config;
    uint32_t lost = rdb_file_begin(&self->writer, config->target, self->features);
    if (config->target == RDB_FOR_ANY && (lost & ~(uint32_t)RDB_STREAM_CLAIMS) != 0) {
        spool_fail(&self->spool,
            "%s, for which the servers have no common format; run `duramen export` with --for "
            "redis-8, --for valkey or --for redis-7",
            (lost & RDB_FIELD_EXPIRY) != 0 ? "some hash fields expire"
                                           : "a stream has a string of 16378 or 2097146 bytes");
        return;
    }
    const char *needed = rdb_file_needs(&self->writer);
    if (needed != NULL) {
        note(self, "the file needs %s or later for its %s; --for %s writes one for older versions",
            needed, config->target == RDB_FOR_VALKEY ? "hashes or streams" : "streams",
            config->target == RDB_FOR_VALKEY ? "redis-7" : "redis-8.0");
    }
    if ((lost & RDB_FIELD_EXPIRY) != 0)
        note(self, "Redis 7.0 has no hash fields that expire, so they lose their expiry");
    if ((lost & RDB_STREAM_CLAIMS) != 0) {
        note(self,
            "entries that XNACK has released go to a consumer with an empty name, and the ids of "
            "XADD IDMP are left out; --for redis-8 keeps both");
    }
}

static void check_types(struct rdb_export *self)
{
    for (uint8_t type = 0; type < (uint8_t)TYPE_COUNT; type++) {
        const struct value_type *row = value_type_row(type);
        if ((self->types >> type & 1) == 0 || row->module == NULL) continue;
        if (rdb_target_loads(self->config.target, type)) {
            note(self, "the server that loads this file needs a module for keys of type %s (%s)",
                row->name, row->module);
        } else if (self->config.skips) {
            note(self, "Valkey cannot load keys of type %s, so they are left out", row->name);
        } else {
            spool_fail(&self->spool,
                "Valkey cannot load keys of type %s; leave them out with --skip-unsupported",
                row->name);
        }
    }
}

static void check_bucket(struct rdb_export *self)
{
    bool found = self->config.bucket == NULL;
    for (uint16_t id = 0; id < (uint16_t)NODE_BUCKETS_MAX; id++)
        found = found || strcmp(self->spool.source.buckets[id].name, self->config.bucket) == 0;
    if (!found) {
        spool_fail(&self->spool, "there is no bucket '%s'; `duramen bucket ls` lists them",
            self->config.bucket);
    }
}

/* ---- the interface ---- */

struct rdb_export *export_open(const struct export_config *config)
{
    struct rdb_export *self = calloc(1, sizeof *self);
    if (self == NULL) return NULL;
    spool_init(&self->spool, config->folder,
        "run `duramen export` with TMPDIR set to a directory that has free space", config->stop);
    self->config = *config;
    return self;
}

void export_close(struct rdb_export *self)
{
    if (self == NULL) return;
    spool_deinit(&self->spool);
    buffer_deinit(&self->commands);
    free(self->spare_work);
    free(self);
}

const char *export_add(struct rdb_export *self, struct bytes backup)
{
    spool_add(&self->spool, backup);
    return spool_failure(&self->spool);
}

const char *export_finish(struct rdb_export *self, uint64_t *keys_out)
{
    static void (*const steps[])(struct rdb_export *) = {
        check_bucket, run_pass, check_types, begin_file, choose_databases};
    struct buffer out = {0};
    self->writer =
        (struct rdb_writer){.out = &out, .write = self->config.write, .ctx = self->config.ctx};
    spool_seal(&self->spool);
    for (size_t i = 0; i < sizeof steps / sizeof *steps && spool_failure(&self->spool) == NULL; i++)
        steps[i](self);
    self->writes = true;
    run_pass(self);
    if (spool_failure(&self->spool) == NULL) rdb_file_end(&self->writer);
    check_output(self);
    buffer_deinit(&out);
    self->writer.out = NULL;
    *keys_out = 0;
    for (size_t id = 0; id < NODE_BUCKETS_MAX; id++)
        *keys_out += self->keys[id];
    return spool_failure(&self->spool);
}

struct bytes export_index_commands(const struct rdb_export *self)
{
    return buffer_view(&self->commands);
}
