#include "exec/call/part_store.h"

#include "cluster/node/chore.h"
#include "cluster/node/level.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/build.h"
#include "exec/call/collections.h"
#include "exec/call/disk_wait.h"
#include "exec/call/hooks.h"
#include "exec/call/module.h"
#include "exec/call/waiter.h"
#include "types/collection/paged_string.h"

/* Parts, and the two kinds of chores, which the leader of their range does when they are due, each time in a
 * transaction of its own. So every replica loses the same parts at the same place of the log.
 *
 *   sweeping          key as a part's              value: what collection_sweep() takes
 *   expiring fields   slot | hash of the user's key    value: that key
 *
 * The second kind also purges the stale members of a sorted set. It does not rewrite the set's key for each slice,
 * since WATCH and changefeeds would see a change each time. The leader keeps the cursor in memory, and its successor
 * begins anew.
 *
 * The chore of a hash goes with its key, or with its last expiry. One that 0.7.0 has left removes itself when it is
 * due, or goes when its bucket is counted for a quota. */

enum {
    /* Parts, or fields, for each time a chore is due; fewer when the turn has no time left. */
    SLICE = 128,
    SLICE_LATE = 2,
    SLICE_BYTES = 256 << 10,
    CUT_SHARE = 8, /* of its steps, with which a command removes members of a range one by one */
    PURGE_STEPS_MIN = 1024, /* for each time, beside its share of a slice */
    HELD_MS = 100, /* a chore waits so long for a build that reads its collection */
};
static_assert(
    (int)FIELD_EXPIRY_KEY_SIZE != (int)PART_KEY_SIZE, "chores differ by the sizes of their keys");

static uint16_t part_bucket(const struct part_store *parts)
{
    return (uint16_t)(NODE_PART_BUCKETS + parts->bucket);
}

static uint16_t chore_bucket(const struct part_store *parts)
{
    return (uint16_t)(NODE_CHORE_BUCKETS + parts->bucket);
}

static bool put_chore(const struct part_store *parts, struct bytes key, struct bytes chore,
    int64_t due_ms, uint8_t flags)
{
    struct value value = {.bytes = chore, .expires_ms = due_ms, .flags = flags};
    return node_put_value(parts->host->node, parts->range, chore_bucket(parts), key, &value);
}

/* ---- the store ---- */

static uint64_t number_of(struct bytes key)
{
    return load_u64_be(key.at + VALUE_ID_SIZE);
}

static enum err get(struct collection_store *store, struct bytes key, struct value *part_out)
{
    struct part_store *parts = (struct part_store *)store;
    if (number_of(key) > parts->highest_read) parts->highest_read = number_of(key);
    if (part_must_wait(parts, key)) return ERR_BUSY;
    parts->last_read = number_of(key);
    return node_get_in(
        parts->host->node, parts->view, parts->range, part_bucket(parts), key, part_out);
}

static uint8_t *put(
    struct collection_store *store, struct bytes key, size_t size, const struct value *old)
{
    struct part_store *parts = (struct part_store *)store;
    struct node *node = parts->host->node;
    struct value found;
    parts->written += effect_size(key.size, size);
    /* a chunk of a string is rewritten too */
    if (old == NULL && number_of(key) <= parts->highest_read &&
        node_get_in(node, NODE_PENDING, parts->range, part_bucket(parts), key, &found) == OK)
        old = &found;
    if (old != NULL) return node_rewrite_in(node, parts->range, part_bucket(parts), key, size, old);
    return node_put_in(node, parts->range, part_bucket(parts), key, size, 0);
}

static bool remove_part(struct collection_store *store, struct bytes key)
{
    const struct part_store *parts = (struct part_store *)store;
    return node_delete_in(parts->host->node, parts->range, part_bucket(parts), key);
}

static bool sweep_later(struct collection_store *store, struct bytes key, struct bytes chore)
{
    const struct part_store *parts = (struct part_store *)store;
    if (parts->host->quotas != NULL)
        exec_hooks.quota_note_garbage(parts->host, parts->bucket, parts->range, key);
    return put_chore(parts, key, chore, node_now_ms(parts->host->node), 0);
}

static void new_id(struct collection_store *store, uint8_t id_out[VALUE_ID_SIZE])
{
    const struct part_store *parts = (struct part_store *)store;
    struct node *node = parts->host->node;
    node_new_id(node, parts->range, node_slot_of(node, parts->bucket, parts->key), id_out);
}

static uint64_t random_below(struct collection_store *store, uint64_t most)
{
    const struct part_store *parts = (struct part_store *)store;
    return parts->waiter != NULL ? call_random(parts->waiter, most) : op_random(parts->host, most);
}

static void prefetch(struct collection_store *store, const uint8_t *keys, size_t count)
{
    const struct part_store *parts = (struct part_store *)store;
    struct node *node = parts->host->node;
    if (in_read_phase()) return;
    for (; count > 0; count--, keys += PART_KEY_SIZE)
        node_prefetch_add(node, part_bucket(parts), bytes_of(keys, PART_KEY_SIZE), true);
    node_prefetch(node);
}

struct part_store part_store_of(
    struct op_host *host, enum node_view view, uint16_t range, uint16_t bucket, struct bytes key)
{
    uint64_t cut_steps = node_level(host->node) >= LEVEL_BULK ? direct_steps(host) / CUT_SHARE : 0;
    return (struct part_store){
        .store = {get, put, remove_part, sweep_later, new_id, random_below, .cut_steps = cut_steps,
            .prefetch = prefetch, .plain_max = host->plain_string_max},
        .host = host,
        .view = view,
        .range = range,
        .bucket = bucket,
        .key = key,
    };
}

enum err paged_string_show(struct op_host *host, uint16_t bucket, struct bytes key,
    struct value *value, struct buffer *room)
{
    if (value->flags != PAGED_STRING) return OK;
    struct part_store parts =
        part_store_of(host, NODE_COMMITTED, node_range_of(host->node, bucket, key), bucket, key);
    struct work *work = work_begin(0, &host_scratch(host)->spare_work);
    if (work == NULL) return ERR_NOMEM;
    struct collection *string = collection_open(work, &parts.store, value);
    size_t size = string != NULL ? paged_string_size(string) : SIZE_MAX;
    uint8_t *at = size <= VALUE_SIZE_MAX ? buffer_reserve(room, size) : NULL;
    if (at != NULL) paged_string_read(string, 0, size, at);
    enum err err = room->failed ? ERR_NOMEM : work_error(work);
    work_end(work, &host_scratch(host)->spare_work);
    if (err != OK || at == NULL) return err;
    value->bytes = bytes_of(at, size);
    value->flags = TYPE_STRING;
    return OK;
}

bool hash_has_expired(struct part_store *parts, const struct value *value)
{
    struct op_host *host = parts->host;
    struct work *work =
        work_begin(node_expiry_ms(host->node, parts->bucket), &host_scratch(host)->spare_work);
    if (work == NULL) return false;
    struct collection *hash = collection_open(work, &parts->store, value);
    bool gone = hash != NULL && collection_count(hash) == 0 && work_error(work) == OK;
    work_end(work, &host_scratch(host)->spare_work);
    if (gone) node_note_expired(host->node, parts->range, node_now_ms(host->node));
    return gone;
}

/* ---- chores ---- */

bool chore_expire_fields(const struct part_store *parts, int64_t due_ms, uint8_t flags)
{
    struct node *node = parts->host->node;
    uint8_t at[FIELD_EXPIRY_KEY_SIZE];
    struct bytes key = chore_field_expiry_key(node, parts->bucket, parts->key, at);
    struct value chore;
    enum err err = node_get_in(node, NODE_PENDING, parts->range, chore_bucket(parts), key, &chore);
    if (due_ms == 0)
        return err == ERR_NOT_FOUND || node_delete_in(node, parts->range, chore_bucket(parts), key);
    return (err == OK && chore.expires_ms <= due_ms && chore.flags == flags) ||
        put_chore(parts, key, parts->key, due_ms, flags);
}

/* The pass of collection_purge() over one sorted set. */
struct purge {
    struct waiter waiter; /* ends a pass that nobody continues */
    struct list_link link;
    uint64_t name;
    uint64_t surplus;
    struct buffer next;
};

static void purge_end(struct waiter *waiter)
{
    list_remove(&((struct purge *)waiter)->link);
    buffer_deinit(&((struct purge *)waiter)->next);
}

void chore_forget_purges(struct op_host *host)
{
    LIST_EACH (&MODULE_STATE(host, chore_module, struct list), struct purge, link, purge)
        waiter_end(&purge->waiter);
}

/* Returns the set's pass, or a new one. No other leader has had the set since it began. NULL: no memory. */
static struct purge *purge_of(const struct part_store *parts, const uint8_t id[VALUE_ID_SIZE])
{
    static const struct waiter_kind kind = {.end = purge_end, .wake = waiter_end};
    struct op_host *host = parts->host;
    struct list *all = &MODULE_STATE(host, chore_module, struct list);
    uint64_t tenure =
        node_term(host->node, parts->range) << 32 | node_bucket_switched(host->node, parts->bucket);
    uint64_t name = hash64(tenure, bytes_of(id, VALUE_ID_SIZE));
    LIST_EACH (all, struct purge, link, purge) {
        if (purge->name == name) return purge;
    }
    struct purge *purge = waiter_new(&kind, sizeof *purge, host, NULL);
    if (purge == NULL) return NULL;
    purge->name = name;
    list_append(all, &purge->link);
    return purge;
}

/* These return when the chore is due again: 0 never, -1 it has failed. */

static int64_t sweep(struct part_store *parts, struct work *work, struct bytes key,
    struct value *chore, uint32_t most)
{
    chore->bytes = collection_sweep(work, &parts->store, key, chore, most);
    if (work_error(work) != OK) return -1;
    return chore->bytes.size > 0 ? node_now_ms(parts->host->node) + 1 : 0;
}

static int64_t purge_members(
    struct part_store *parts, struct work *work, const struct value *stored, uint32_t most)
{
    const uint64_t keep_ns = UINT64_C(600) * 1000000000;
    struct op_host *host = parts->host;
    struct collection *zset = collection_open(work, &parts->store, stored);
    if (zset == NULL || !collection_has_stale(zset)) return zset == NULL ? -1 : 0;
    struct purge *purge = parts->purge = purge_of(parts, stored->bytes.at);
    if (purge == NULL) return -1;
    struct purge_pass pass = {purge->surplus, buffer_view(&purge->next)};
    struct value value = *stored;
    collection_purge(zset, &pass, PURGE_STEPS_MIN + slice_steps(host) * most / SLICE);
    bool has_stale = collection_has_stale(zset);
    if (!collection_save(zset, &value)) return -1;
    if (!bytes_equal(value.bytes, stored->bytes) &&
        !node_put_value(host->node, parts->range, parts->bucket, parts->key, &value))
        return -1;
    purge->surplus = pass.surplus;
    buffer_reset(&purge->next, 0);
    if (pass.surplus != 0 && buffer_append(&purge->next, pass.next.at, pass.next.size) != OK)
        return -1;
    waiter_sleep(
        &purge->waiter, has_stale ? host->turn_ns(host->ctx) + keep_ns : 0, AWAITS_NOTHING);
    return has_stale ? node_now_ms(host->node) + 1 : 0;
}

static int64_t expire_fields(struct part_store *parts, struct work *work, uint32_t most)
{
    struct node *node = parts->host->node;
    struct value value;
    if (parts->key.size > KEY_SIZE_MAX) return 0;
    /* a purge changes pages without a new version, so a build would not notice it */
    if (builds_hold(parts->host, parts->bucket, parts->key)) return node_now_ms(node) + HELD_MS;
    enum err err = node_get_in(node, NODE_PENDING, parts->range, parts->bucket, parts->key, &value);
    if (err != OK) return err == ERR_NOT_FOUND ? 0 : -1;
    if (value_type(value.flags) == TYPE_ZSET) return purge_members(parts, work, &value, most);
    if (value_type(value.flags) != TYPE_HASH) return 0;
    if (node_bucket_lock(node, parts->bucket) != NODE_UNLOCKED) return -1;
    struct collection *hash = collection_open(work, &parts->store, &value);
    if (hash == NULL) return -1;
    parts->host->fields_expired += collection_expire(hash, most);
    int64_t due_ms = collection_next_expiry(hash);
    bool room = true, notifies = parts->host->notifies != 0;
    if (notifies && collection_is_changed(hash))
        exec_hooks.notify(parts->host, NOTIFY_HASH, "hexpired", parts->bucket, parts->key);
    if (collection_is_changed(hash) && collection_save(hash, &value)) {
        room = node_put_value(node, parts->range, parts->bucket, parts->key, &value);
    } else if (collection_is_changed(hash) && work_error(work) == OK) {
        room = node_delete_in(node, parts->range, parts->bucket, parts->key);
        if (notifies)
            exec_hooks.notify(parts->host, NOTIFY_GENERIC, "del", parts->bucket, parts->key);
        due_ms = 0;
    }
    if (!room || work_error(work) != OK) return -1;
    return due_ms != 0 && due_ms <= node_now_ms(node) ? node_now_ms(node) + 1 : due_ms;
}

bool chore_run(
    struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key, uint32_t most)
{
    struct node *node = host->node;
    struct value chore;
    if (node_get_in(node, NODE_PENDING, range, bucket, key, &chore) != OK) return false;
    struct work *work = work_begin(node_now_ms(node), &host_scratch(host)->spare_work);
    if (work == NULL) return false;
    struct part_store parts =
        part_store_of(host, NODE_PENDING, range, stored_decode(bucket).owner, chore.bytes);
    int64_t due_ms = key.size == FIELD_EXPIRY_KEY_SIZE ? expire_fields(&parts, work, most)
                                                       : sweep(&parts, work, key, &chore, most);
    uint8_t flags = chore.flags == CHORE_PURGES ? CHORE_PURGES : 0;
    bool done = due_ms > 0 ? put_chore(&parts, key, chore.bytes, due_ms, flags)
                           : due_ms == 0 && node_delete_in(node, range, bucket, key);
    /* the cursor must not pass members whose removal is aborted */
    if (!done && parts.purge != NULL) waiter_end(&parts.purge->waiter);
    work_end(work, &host_scratch(host)->spare_work);
    return done;
}

/* What is not done now is due again in some seconds. */
void chore_due(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key)
{
    if (node_admit_removal(host->node, SLICE_BYTES) != OK) return;
    uint32_t most = op_in_time(host) ? SLICE : SLICE_LATE;
    node_txn_begin(host->node);
    (void)node_txn_end(host->node, chore_run(host, range, bucket, key, most));
}

struct module chore_module = {.due = chore_due,
    .due_first = NODE_CHORE_BUCKETS,
    .due_last = NODE_CHORE_BUCKETS + NODE_BUCKETS_MAX - 1};
