#include "modules/search/store.h"

#include "cluster/node/read/prefetch.h"
#include "exec/call/busy.h"
#include "exec/call/hooks.h"
#include "modules/search/core/hit.h"

enum {
    WATCH_EVERY = 32, /* reads */
    RESTARTS_MAX = 16, /* of one command; after those it waits for the disk itself */
    SEQUENTIAL_FROM = 4,
    READ_AHEAD_MAX = 512,
    WALK_MAX = 256, /* keys of one walk */
};

static uint16_t part_bucket(const struct bucket_store *store)
{
    return (uint16_t)(NODE_PART_BUCKETS + store->bucket);
}

/* ---- reads ---- */

/* Has the disk read a record that is not in memory. ERR_BUSY: the command starts over when it has arrived. */
static enum err fetch(struct bucket_store *store, uint16_t bucket, struct bytes key)
{
    struct node *node = store->host->node;
    struct call *call = store->call;
    if (in_read_phase()) return OK;
    if (++store->reads % WATCH_EVERY == 0) node_watch_faults(node);
    if (!node_is_cold(node)) return OK;
    node_prefetch_add(node, bucket, key, true);
    uint64_t read = node_prefetch(node), ahead = 0;
    if (read == 0) return OK;
    if (bucket == part_bucket(store) && store->in_sequence >= SEQUENTIAL_FROM) {
        struct node_position position = node_position_behind(store->range, key);
        ahead = node_prefetch_walk(node, bucket, &position,
            store->in_sequence < READ_AHEAD_MAX ? store->in_sequence : READ_AHEAD_MAX);
    }
    if (call == NULL) return OK;
    if (!call->may_start_over || call->client->reruns.disk_waits >= RESTARTS_MAX) {
        (void)call_goes_on(call); /* steps do not count the time of the disk */
        return OK;
    }
    call->client->disk_read = ahead > read ? ahead : read;
    return ERR_BUSY;
}

static void note_sequence(struct bucket_store *store, struct bytes key)
{
    enum { NEAR = 8 };
    ASSERT(key.size == PART_KEY_SIZE);
    bool follows = memcmp(store->last_read, key.at, VALUE_ID_SIZE) == 0 &&
        load_u64_be(key.at + VALUE_ID_SIZE) - load_u64_be(store->last_read + VALUE_ID_SIZE) <= NEAR;
    store->in_sequence = follows ? store->in_sequence + 1 : 0;
    memcpy(store->last_read, key.at, PART_KEY_SIZE);
}

static enum err get(struct collection_store *parts, struct bytes key, struct value *record_out)
{
    struct bucket_store *store = (struct bucket_store *)parts;
    if (store->range == 0) return ERR_NOT_FOUND;
    note_sequence(store, key);
    TRY(fetch(store, part_bucket(store), key));
    return node_get_in(
        store->host->node, store->view, store->range, part_bucket(store), key, record_out);
}

static enum err get_key(struct search_store *base, struct bytes key, struct value *value_out)
{
    struct bucket_store *store = (struct bucket_store *)base;
    TRY(fetch(store, store->bucket, key));
    return node_get_in(store->host->node, store->view, store->range, store->bucket, key, value_out);
}

static void prefetch(struct collection_store *parts, const uint8_t *keys, size_t count)
{
    const struct bucket_store *store = (struct bucket_store *)parts;
    if (in_read_phase()) return;
    for (; count > 0; count--, keys += PART_KEY_SIZE) {
        node_prefetch_add(
            store->host->node, part_bucket(store), bytes_of(keys, PART_KEY_SIZE), true);
    }
    (void)node_prefetch(store->host->node);
}

struct key_walk {
    bool (*each)(void *ctx, struct bytes key, uint8_t flags);
    void *ctx;
};

static bool visit_key(void *ctx, struct bytes key, const struct value *value)
{
    const struct key_walk *walk = ctx;
    return walk->each(walk->ctx, key, value->flags);
}

static enum err walk_keys(struct search_store *base, struct bytes after,
    bool (*each)(void *ctx, struct bytes key, uint8_t flags), void *ctx,
    uint8_t room[EFFECT_KEY_MAX], struct bytes *last_out)
{
    const struct bucket_store *store = (struct bucket_store *)base;
    struct node *node = store->host->node;
    struct node_position position = node_position_behind(store->range, after);
    bool done;
    if (after.at == NULL) position.range = 0;
    position.keys_only = true;
    if (node_is_cold(node)) (void)node_prefetch_walk(node, store->bucket, &position, WALK_MAX);
    TRY(node_walk(node, store->view, store->bucket, &position, WALK_MAX, &done, visit_key,
        &(struct key_walk){each, ctx}));
    memcpy(room, position.key, position.key_size);
    *last_out = done ? (struct bytes){0} : bytes_of(room, position.key_size);
    return OK;
}

/* ---- writes ---- */

static uint8_t *put(
    struct collection_store *parts, struct bytes key, size_t size, const struct value *old)
{
    struct bucket_store *store = (struct bucket_store *)parts;
    struct node *node = store->host->node;
    ASSERT(store->range != 0 && store->view == NODE_PENDING);
    store->written += effect_size(key.size, size);
    return old != NULL ? node_rewrite_in(node, store->range, part_bucket(store), key, size, old)
                       : node_put_in(node, store->range, part_bucket(store), key, size, 0);
}

static bool remove_record(struct collection_store *parts, struct bytes key)
{
    const struct bucket_store *store = (struct bucket_store *)parts;
    ASSERT(store->range != 0 && store->view == NODE_PENDING);
    return node_delete_in(store->host->node, store->range, part_bucket(store), key);
}

struct bucket_store bucket_store_of(struct op_host *host, enum node_view view, uint16_t bucket)
{
    struct node *node = host->node;
    uint16_t range = node_bucket_range(node, bucket);
    return (struct bucket_store){
        .store = {.parts = {.get = get, .put = put, .remove = remove_record, .prefetch = prefetch},
            .slot = range != 0 ? node_bucket_settings(node, bucket)->slot : 0,
            .now_ms = node_expiry_ms(node, bucket),
            .values = node_values(node),
            .get_key = get_key,
            .walk_keys = walk_keys},
        .host = host,
        .view = view,
        .range = range,
        .bucket = bucket};
}

bool bucket_search_begin(
    struct search *search, struct bucket_store *store, const struct work_limits *limits)
{
    return search_begin(search, &store->store, limits, host_scratch(store->host)->spare_search);
}

bool bucket_is_stale(struct search *search)
{
    struct value flag;
    return record_read(search, (struct record_key){0, TABLE_META, META_STALE}, &flag);
}

static bool delete_document(void *ctx, struct hit *hit)
{
    struct search *search = hit->index->search;
    const struct bucket_store *store = (struct bucket_store *)search->store;
    struct bytes key = hit_key(hit);
    if (!search_spend(search, STEPS_TO_WRITE)) return false;
    if (!node_delete_in(store->host->node, store->range, store->bucket, key))
        return search_fail(search, ERR_AGAIN);
    if ((store->host->notifies & NOTIFY_GENERIC) != 0)
        exec_hooks.notify(store->host, NOTIFY_GENERIC, "del", store->bucket, key);
    return --*(uint64_t *)ctx > 0;
}

bool bucket_delete_documents(struct index *index, uint64_t most)
{
    struct clause all = {.kind = CLAUSE_ALL, .weight = 1};
    const struct query query = {.options = QUERY_OPTIONS_DEFAULT, .root = &all};
    if (!index_overlay_expired_fields(index)) return false;
    query_each(index, &query, false, delete_document, &most);
    records_drop_overlay(index->search);
    return true;
}
