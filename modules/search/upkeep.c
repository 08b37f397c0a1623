#include "base/logger.h"
#include "base/units.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/txn/marks.h"
#include "exec/call/hooks.h"
#include "exec/call/part_store.h"
#include "exec/call/waiter.h"
#include "modules/search/cursor.h"
#include "modules/search/search.h"
#include "modules/search/store.h"

/* The leader of a bucket does the background work on its indexes in slices, each a transaction of its own. All progress
 * is stored, so the next leader goes on from there. What is kept here only says when to look at a bucket. */

enum {
    FRESH_MIN = 512, /* documents that become a segment */
    SLICES_MAX = 8, /* of one turn, while writes are ahead of the flushes */
    SLICE_BYTES = 256 << 10,
    IDLE_MS = 500, /* without writes */
    BUSY_MS = 5, /* until a range that is behind with its writes is tried again */
    POLL_MS = 100,
    RETRY_MS = 1000, /* after a failure */
    FAILURES_TOLERATED = 2,
    PURGE_MS = 3000, /* a request for a purge lasts so long */
    EXPIRED_MS = 5000, /* a document whose key has expired without a write is removed after that */
    EXPIRED_POLL_MS = 30'000,
};
static const uint64_t never = UINT64_MAX;

struct bucket_upkeep {
    uint64_t due_ns; /* 0: it has no work */
    uint64_t written_ns;
    uint64_t purge_until_ns;
    uint32_t purged; /* the number of an index */
    uint32_t next_job;
    enum err error; /* of the last slices, */
    uint32_t failures; /* which were so many */
    bool has_collected; /* garbage collection goes on behind the following key */
    uint8_t collected[PART_KEY_SIZE];
};

struct upkeep {
    struct waiter waiter; /* sleeps until the first bucket is due */
    struct bucket_upkeep buckets[NODE_BUCKETS_MAX];
};

struct upkeep_state {
    struct upkeep *upkeep; /* NULL: no bucket has had work */
    uint64_t epoch;
};

static struct upkeep_state *state_of(const struct op_host *host)
{
    return &MODULE_STATE(host, search_module, struct upkeep_state);
}

static uint32_t fresh_min(const struct op_host *host)
{
    enum { STEPS_PER_DOCUMENT = 128 };
    return host->slice_steps == 0 ? FRESH_MIN : 2 + host->slice_steps / STEPS_PER_DOCUMENT;
}

/* ---- the jobs of a slice; each returns whether it has done something ---- */

struct slice {
    struct search search;
    struct bucket_store store;
    struct catalog catalog;
    struct bucket_upkeep *upkeep;
    struct upkeep_limits limits;
    bool has_space, is_blocked; /* the second: a job needs space, and has none */
    bool is_behind; /* with flushes */
    uint64_t next_ms; /* if no job has work: when one may have */
};

static bool look_again(struct slice *slice, uint64_t delay_ms)
{
    if (delay_ms < slice->next_ms) slice->next_ms = delay_ms;
    return false;
}

static bool lacks_space(struct slice *slice)
{
    slice->is_blocked = true;
    return look_again(slice, RETRY_MS);
}

static bool rebuild_stale(struct slice *slice)
{
    struct search *search = &slice->search;
    if (!bucket_is_stale(search)) return false;
    if (!slice->has_space) return lacks_space(slice);
    for (size_t i = 0; i < slice->catalog.indexes.count; i++)
        index_rebuild(search, &slice->catalog, &slice->catalog.indexes.at[i]);
    catalog_save(search, &slice->catalog);
    record_remove(search, (struct record_key){0, TABLE_META, META_STALE});
    return true;
}

static bool purge(struct slice *slice, struct index *index)
{
    enum { STEPS_PER_DOCUMENT = 256 };
    const struct bucket_store *store = &slice->store;
    if (slice->upkeep->purged != index->number || index->state.documents == 0 ||
        op_turn_ns(store->host) >= slice->upkeep->purge_until_ns ||
        node_bucket_lock(store->host->node, store->bucket) != NODE_UNLOCKED)
        return false;
    return bucket_delete_documents(index, 1 + slice->limits.steps / STEPS_PER_DOCUMENT);
}

static bool tend_index(struct slice *slice, struct catalog_entry *entry)
{
    struct search *search = &slice->search;
    struct index *index = index_open(search, entry);
    if (index == NULL || purge(slice, index)) return true;
    if (!slice->has_space) return lacks_space(slice);
    if (index_is_outdated(index)) {
        index_rebuild(search, &slice->catalog, entry);
        catalog_save(search, &slice->catalog);
        return true;
    }
    const struct index_state *state = &index->state;
    struct upkeep_limits limits = slice->limits;
    limits.is_idle &= !state->is_backfilling;
    bool has_worked = index_tend_segments(index, &limits);
    slice->is_behind = index_fresh_weight(index) >= UINT64_C(2) * limits.fresh_min;
    if (state->is_backfilling && !slice->is_behind) {
        index_backfill(index, limits.steps);
        has_worked = true;
    }
    has_worked = has_worked || index_remove_expired(index, search->store->now_ms - EXPIRED_MS);
    index_save(index);
    if (!limits.is_idle) (void)look_again(slice, IDLE_MS);
    if (state->expiring > 0) (void)look_again(slice, EXPIRED_POLL_MS);
    return has_worked;
}

struct garbage {
    struct work *work;
    struct bytes prefix;
    struct name_list keys;
    bool has_ended;
};

static bool add_garbage(void *ctx, struct bytes key, const struct value *value)
{
    struct garbage *garbage = ctx;
    (void)value;
    garbage->has_ended |= !bytes_have_prefix(key, garbage->prefix);
    if (garbage->has_ended || !WORK_ROOM(garbage->work, &garbage->keys, 1)) return false;
    garbage->keys.at[garbage->keys.count++] = work_copy(garbage->work, key);
    return true;
}

/* A walk meets only committed records, so it begins when the drop is committed. */
static bool is_catalog_committed(const struct slice *slice)
{
    const struct bucket_store *store = &slice->store;
    uint8_t at[INDEX_RECORD_KEY_SIZE];
    struct value committed;
    return node_get_in(store->host->node, NODE_COMMITTED, store->range,
               NODE_PART_BUCKETS + store->bucket,
               index_meta_key(store->store.slot, META_CATALOG, at), &committed) == OK &&
        bytes_equal(committed.bytes, slice->catalog.stored.bytes);
}

/* Deletes the next records of the last dropped index. */
static bool collect_garbage(struct slice *slice)
{
    const struct bucket_store *store = &slice->store;
    struct bucket_upkeep *upkeep = slice->upkeep;
    struct catalog *catalog = &slice->catalog;
    struct node *node = store->host->node;
    uint16_t bucket = NODE_PART_BUCKETS + store->bucket;
    if (catalog->dropped.count == 0) return false;
    if (!is_catalog_committed(slice)) return look_again(slice, BUSY_MS);
    uint8_t at[PART_KEY_SIZE];
    struct record_key first = {.index = catalog->dropped.at[catalog->dropped.count - 1]};
    struct garbage garbage = {.work = slice->search.work,
        .prefix = bytes_of(record_key_bytes(store->store.slot, first, at).at,
            INDEX_ID_PREFIX_SIZE + sizeof first.index)};
    struct bytes last = bytes_of(upkeep->collected, PART_KEY_SIZE);
    bool done, resumes = upkeep->has_collected && bytes_have_prefix(last, garbage.prefix);
    struct node_position position =
        node_position_behind(store->range, resumes ? last : garbage.prefix);
    position.keys_only = true;
    enum err err = node_walk(node, NODE_PENDING, bucket, &position,
        1 + slice->limits.steps / STEPS_TO_WRITE, &done, add_garbage, &garbage);
    for (size_t i = 0; i < garbage.keys.count && err == OK && search_ok(&slice->search); i++)
        err = node_delete_in(node, store->range, bucket, garbage.keys.at[i]) ? OK : ERR_AGAIN;
    if (err != OK) (void)search_fail(&slice->search, err);
    upkeep->has_collected = !done && !garbage.has_ended;
    if (upkeep->has_collected) {
        memcpy(upkeep->collected, position.key, PART_KEY_SIZE);
    } else {
        catalog->dropped.count--;
        catalog_save(&slice->search, catalog);
    }
    return true;
}

static void tend_cursors(struct slice *slice)
{
    int64_t now_ms = node_now_ms(slice->store.host->node);
    int64_t due_ms = cursors_tend(&slice->search, &slice->catalog, now_ms);
    if (due_ms != 0) (void)look_again(slice, due_ms > now_ms ? (uint64_t)(due_ms - now_ms) : 0);
}

/* The indexes and garbage collection take turns. */
static bool run_next_job(struct slice *slice)
{
    if (!catalog_load(&slice->search, &slice->catalog) || rebuild_stale(slice)) return true;
    size_t indexes = slice->catalog.indexes.count;
    tend_cursors(slice);
    for (size_t tried = 0; tried <= indexes; tried++) {
        size_t job = slice->upkeep->next_job++ % (indexes + 1);
        if (job == indexes ? collect_garbage(slice)
                           : tend_index(slice, &slice->catalog.indexes.at[job]))
            return true;
    }
    return false;
}

/* ---- slices ---- */

static bool has_records(struct node *node, uint16_t range, uint16_t bucket)
{
    uint8_t at[INDEX_RECORD_KEY_SIZE];
    struct value value;
    for (uint64_t number = META_CATALOG; number <= META_CURSORS; number++) {
        struct bytes key = index_meta_key(node_bucket_settings(node, bucket)->slot, number, at);
        if (node_get_in(node, NODE_PENDING, range, NODE_PART_BUCKETS + bucket, key, &value) !=
            ERR_NOT_FOUND)
            return true;
    }
    return false;
}

/* Returns the milliseconds until the bucket can have a slice. */
static uint64_t obstacle_ms(struct op_host *host, uint16_t bucket)
{
    struct node *node = host->node;
    uint16_t range = node_bucket_range(node, bucket);
    if (range == 0 || !node_leads(node, range)) return never;
    if (!node_serves(node, range) || node_bucket_access(node, bucket) != NODE_ACCESS_OPEN ||
        exec_hooks.is_filling(host, range, bucket))
        return POLL_MS;
    if (!has_records(node, range, bucket)) return never; /* an admission reserves disk space */
    return node_admit_removal(node, SLICE_BYTES) != OK || node_is_congested(node, range) ||
            node_holds_writes(node, range)
        ? BUSY_MS
        : 0;
}

/* One large document can make a slice long. */
static bool keep_alive(void *node)
{
    node_keep_alive(node);
    return true;
}

static void note_outcome(struct bucket_upkeep *upkeep, const char *bucket, enum err err)
{
    upkeep->error = err;
    upkeep->failures = err == OK ? 0 : upkeep->failures + 1;
    if (upkeep->failures == FAILURES_TOLERATED + 1) {
        log_warn("the background work on search indexes fails", "bucket=%s error=\"%s\"", bucket,
            err_text(err));
    }
}

/* Returns the milliseconds until the next slice. */
static uint64_t run_slice(struct op_host *host, uint16_t bucket, bool *is_behind_out)
{
    struct node *node = host->node;
    struct bucket_upkeep *upkeep = &state_of(host)->upkeep->buckets[bucket];
    uint64_t delay_ms = obstacle_ms(host, bucket);
    *is_behind_out = false;
    if (delay_ms != 0) return delay_ms;
    struct slice slice = {.store = bucket_store_of(host, NODE_PENDING, bucket),
        .upkeep = upkeep,
        .limits = {slice_steps(host) / 2, fresh_min(host),
            op_turn_ns(host) >= upkeep->written_ns + IDLE_MS * MILLISECOND},
        .has_space = node_admit(node, SLICE_BYTES) != ERR_FULL,
        .next_ms = never};
    const struct work_limits limits = {INT64_MAX, SIZE_MAX / 2, STRING_SIZE_MAX, keep_alive, node};
    if (!bucket_search_begin(&slice.search, &slice.store, &limits)) return RETRY_MS;
    struct scratch_mark mark = scratch_mark(&slice.search);
    size_t outbox = host->outbox.size;
    node_txn_begin(node);
    node_txn_allow_large(node);
    bool has_worked = run_next_job(&slice), is_complete = search_ok(&slice.search);
    note_outcome(upkeep, node_bucket_name(node, bucket),
        is_complete && slice.is_blocked ? ERR_FULL : search_error(&slice.search));
    scratch_release(&slice.search, mark);
    search_end(&slice.search);
    if (!is_complete) host->outbox.size = outbox;
    (void)node_txn_end(node, is_complete);
    upkeep->has_collected &= is_complete;
    if (upkeep->error != OK) node_wake(node, NODE_AWAITS_BUILD);
    if (!is_complete) return RETRY_MS;
    if (!has_worked) return slice.next_ms;
    host_end_transaction(host);
    node_wake(node, NODE_AWAITS_BUILD);
    *is_behind_out = slice.is_behind;
    return 0;
}

static void sleep_until_due(struct upkeep *upkeep, uint64_t due_ns)
{
    struct waiter *waiter = &upkeep->waiter;
    if (list_is_linked(&waiter->asleep) && waiter->deadline_ns <= due_ns) return;
    waiter_sleep(waiter, due_ns, AWAITS_NOTHING);
    if (due_ns <= op_turn_ns(waiter->host)) waiter->host->wake(waiter->host->ctx);
}

static void on_due(struct waiter *waiter)
{
    struct upkeep *upkeep = (struct upkeep *)waiter;
    struct op_host *host = waiter->host;
    for (uint16_t id = 0; id < node_bucket_count(host->node); id++) {
        struct bucket_upkeep *bucket = &upkeep->buckets[id];
        if (bucket->due_ns != 0 && bucket->due_ns <= op_turn_ns(host)) {
            uint64_t delay_ms = 0;
            bool is_behind = true;
            bucket->due_ns = 0;
            for (int slices = 0; is_behind && slices < SLICES_MAX; slices++)
                delay_ms = run_slice(host, id, &is_behind);
            if (delay_ms != never) search_schedule(host, id, delay_ms);
        }
        if (bucket->due_ns != 0) sleep_until_due(upkeep, bucket->due_ns);
    }
}

static void on_end(struct waiter *waiter)
{
    state_of(waiter->host)->upkeep = NULL;
}

/* Returns NULL without memory. The next turn then looks at all buckets again. */
static struct bucket_upkeep *schedule(struct op_host *host, uint16_t id, uint64_t delay_ms)
{
    static const struct waiter_kind kind = {.end = on_end, .wake = on_due};
    struct upkeep_state *state = state_of(host);
    ASSERT(!in_read_phase());
    if (state->upkeep == NULL) state->upkeep = waiter_new(&kind, sizeof *state->upkeep, host, NULL);
    if (state->upkeep == NULL) {
        state->epoch = 0;
        return NULL;
    }
    struct bucket_upkeep *bucket = &state->upkeep->buckets[id];
    uint64_t due_ns = op_turn_ns(host) + delay_ms * MILLISECOND + (op_turn_ns(host) == 0);
    if (bucket->due_ns == 0 || due_ns < bucket->due_ns) bucket->due_ns = due_ns;
    sleep_until_due(state->upkeep, bucket->due_ns);
    return bucket;
}

void search_schedule(struct op_host *host, uint16_t bucket, uint64_t delay_ms)
{
    (void)schedule(host, bucket, delay_ms);
}

enum err search_upkeep_error(const struct op_host *host, uint16_t bucket)
{
    const struct upkeep *upkeep = state_of(host)->upkeep;
    return upkeep != NULL && upkeep->buckets[bucket].failures > FAILURES_TOLERATED
        ? upkeep->buckets[bucket].error
        : OK;
}

void search_note_write(struct op_host *host, uint16_t bucket, uint64_t fresh)
{
    struct bucket_upkeep *upkeep = schedule(host, bucket, fresh >= fresh_min(host) ? 0 : IDLE_MS);
    if (upkeep != NULL) upkeep->written_ns = op_turn_ns(host);
}

void search_request_purge(struct op_host *host, uint16_t bucket, uint32_t index)
{
    struct bucket_upkeep *upkeep = schedule(host, bucket, 0);
    if (upkeep == NULL) return;
    upkeep->purged = index;
    upkeep->purge_until_ns = op_turn_ns(host) + PURGE_MS * MILLISECOND;
}

static void on_turn(struct op_host *host)
{
    struct upkeep_state *state = state_of(host);
    struct node *node = host->node;
    if (state->epoch == node_catalog_epoch(node)) return;
    state->epoch = node_catalog_epoch(node);
    for (uint16_t id = 0; id < node_bucket_count(node); id++) {
        uint16_t range = node_bucket_range(node, id);
        struct bucket_upkeep *upkeep =
            range != 0 && node_leads(node, range) ? schedule(host, id, 0) : NULL;
        if (upkeep == NULL) continue;
        upkeep->has_collected = false;
        upkeep->failures = 0;
    }
}

struct module search_module = {.turn = on_turn};
