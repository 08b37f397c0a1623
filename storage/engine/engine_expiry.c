#include "base/check.h"
#include "base/logger.h"
#include "base/stored.h"
#include "storage/engine/engine_internal.h"

/* Where expired keys are found: each layer in memory has a heap of the keys it brought, the store an index, and its
 * runs have lists (expiry_list.h). An entry
 * of a heap leaves it only when its key is seen to be gone or changed; one whose key was handed out comes again
 * later, for the deletion may come to nothing. The index is walked in order, some entries a call; the walk
 * starts over when the store got new entries, and some time after keys were handed out. */

enum {
    EXPIRED_VISITS = 1000, /* keys that one call of engine_expired() looks at */
    READS_AHEAD = 256, /* keys whose pages are requested together */
    BYTES_PER_VISIT = 8 << 10, /* of an expired value, whose checksum is verified */
};

void engine_expiry_restart(struct engine *engine)
{
    engine->expiry.ms = 0;
    engine->expiry_restart_ns = 0;
}

struct expired_walk {
    struct engine *engine;
    int64_t until;
    uint32_t limit; /* keys still to be handed out */
    uint32_t visits; /* entries still to be looked at */
    void (*each)(void *ctx, uint16_t range, struct bytes key);
    void *ctx;
};

static void hand_out_expired(struct expired_walk *walk, uint16_t range, struct bytes key)
{
    uint32_t counts = (uint32_t)((key.size + ENGINE_EXPIRED_KEY - 1) / ENGINE_EXPIRED_KEY);
    walk->limit -= counts < walk->limit ? counts : walk->limit;
    walk->each(walk->ctx, range, key);
}

static void expired_in_memory(struct expired_walk *walk, struct expiry_heap *heap)
{
    struct expiry_entry entry;
    while (walk->limit > 0 && walk->visits > 0 && expiry_heap_take(heap, walk->until, &entry)) {
        struct bytes key = bytes_of(entry.key, entry.key_size);
        struct value value;
        walk->visits--;
        if (engine_find_in_memory(walk->engine, entry.range, key, &value) != MEMTABLE_VALUE)
            continue;
        if (value.expires_ms == 0 || value.expires_ms > walk->until) continue;
        expiry_heap_put_back(heap, &entry, walk->until + EXPIRED_AGAIN_MS);
        hand_out_expired(walk, entry.range, key);
    }
}

static void resume_at(struct engine *engine, struct kv_expiry place)
{
    ASSERT(place.key.size <= sizeof engine->expiry_key);
    place.key.at = memcpy(engine->expiry_key, place.key.at, place.key.size);
    engine->expiry = place;
}

static void plan_restart(struct engine *engine)
{
    if (engine->expiry_restart_ns == 0)
        engine->expiry_restart_ns = engine_now_ns(engine) + (uint64_t)EXPIRED_AGAIN_MS * 1000000u;
}

/* Whether the index is right about a key. An entry may be left over: who replaced a damaged value could not know what
 * entry it had. A damaged value stays, but a record that is due is still reported, since that deletes nothing. */
static bool is_expiry_of(
    struct expired_walk *walk, uint16_t range, struct bytes key, int64_t expires_ms)
{
    struct engine *engine = walk->engine;
    const struct kv_ops *ops = engine->config.kv;
    struct value value = {0};
    if (stored_plain(load_u16_be(key.at)) >= NODE_BUCKETS_DUE) {
        return ops->has(engine->read, range, key, &value.expires_ms) == OK &&
            value.expires_ms == expires_ms;
    }
    engine->decompressor->unpacks = UNPACK_NONE;
    enum err err = ops->get(engine->read, range, key, &value);
    engine->decompressor->unpacks = UNPACK_ALL;
    if (err == ERR_CORRUPT) damage_note(engine->damage, range, key);
    size_t visits = value.bytes.size / BYTES_PER_VISIT;
    walk->visits -= visits < walk->visits ? (uint32_t)visits : walk->visits;
    return err == OK && value.expires_ms == expires_ms;
}

static bool leads(const struct engine *engine, uint16_t range)
{
    return engine->config.leads == NULL || engine->config.leads(engine->config.ctx, range);
}

/* For an entry of the index or of a list. From the first key that is not in memory on, the walk only starts disk reads.
 *
 * An entry stays after its key's deletion has gone to a run. So one that is long overdue has mostly been dealt with if
 * a newer run may have its key, and is not worth a read. */
static enum due_result visit_due(void *ctx, struct kv_expiry entry, uint64_t owner)
{
    struct expired_walk *walk = ctx;
    struct engine *engine = walk->engine;
    struct value value;
    if (walk->limit == 0 || walk->visits == 0) return DUE_STOPS;
    walk->visits--;
    enum memtable_found found = engine_find_in_memory(engine, entry.range, entry.key, &value);
    /* a list may show before its checkpoint ends, which drops the memtable's heap */
    bool is_due_in_memory = found == MEMTABLE_VALUE && owner != 0 && value.expires_ms == entry.ms;
    if (found != MEMTABLE_MISS && !is_due_in_memory) return DUE_STALE;
    if (found == MEMTABLE_MISS) {
        if (entry.ms < walk->until - EXPIRED_AGAIN_MS &&
            runs_may_have(engine->read, entry.range, entry.key, owner))
            return DUE_SKIPPED;
        uint64_t read = engine_prefetch_walk(engine, entry.range, entry.key, 1);
        if (read != 0 && engine->expiry_read == 0) walk->visits = READS_AHEAD;
        if (read > engine->expiry_read) engine->expiry_read = read;
        if (engine->expiry_read != 0) return DUE_WAITS;
        if (!is_expiry_of(walk, entry.range, entry.key, entry.ms)) return DUE_STALE;
    }
    hand_out_expired(walk, entry.range, entry.key);
    return DUE_HANDED_OUT;
}

/* The next call resumes at the first entry that has not been dealt with. */
static bool expired_in_index(void *ctx, uint16_t range, struct bytes key, int64_t expires_ms)
{
    struct expired_walk *walk = ctx;
    struct engine *engine = walk->engine;
    struct kv_expiry entry = {expires_ms, range, key};
    bool has_waited = engine->expiry_read != 0;
    bool is_sound =
        range <= engine->config.ranges && key.size >= 2; /* the index has no checksums */
    if (walk->visits > 0 && (!is_sound || !leads(engine, range))) {
        walk->visits--;
        if (is_sound) plan_restart(engine);
        return true;
    }
    enum due_result result = visit_due(walk, entry, 0);
    if (result == DUE_HANDED_OUT) plan_restart(engine);
    if ((result == DUE_STOPS || result == DUE_WAITS) && !has_waited) resume_at(engine, entry);
    return result != DUE_STOPS;
}

static bool lists_are_due(const struct engine *engine, int64_t until)
{
    const struct run_set *set = runs_of(engine->read);
    for (size_t i = 0; set != NULL && i < set->stacks.count; i++) {
        const struct run_stack *stack = &set->stacks.at[i];
        if (expiry_lists_are_due(stack, until) && leads(engine, stack->range)) return true;
    }
    return false;
}

/* True: there may be more right now. */
static bool expired_in_lists(struct expired_walk *walk)
{
    struct engine *engine = walk->engine;
    const struct run_set *set = runs_of(engine->read);
    if (set == NULL) return false;
    struct kv_gate gate;
    struct due_walk lists = {runs_source(engine->read), walk->until, visit_due, walk};
    lists.source.gate = engine_cold_gate(engine, &gate);
    lists.source.kind = KV_FOR_GET;
    for (size_t i = 0; i < set->stacks.count; i++) {
        const struct run_stack *stack = &set->stacks.at[i];
        if (leads(engine, stack->range) && !expiry_lists_walk(stack, &lists)) break;
    }
    uint64_t read = engine_prefetch(engine);
    if (read > engine->expiry_read) engine->expiry_read = read;
    return lists_are_due(engine, walk->until);
}

static bool note_expiring(void *ctx, uint16_t range, struct bytes key, int64_t expires_ms)
{
    (void)range, (void)key, (void)expires_ms;
    *(bool *)ctx = true;
    return false;
}

bool engine_store_expires(struct engine *engine, int64_t until_ms)
{
    bool expires = false;
    return engine_reading(engine) != OK || lists_are_due(engine, until_ms) ||
        engine->config.kv->expired(
            engine->read, engine->expiry, until_ms, note_expiring, &expires) != OK ||
        expires;
}

/* A walk that has reached the present needs a new page too seldom to look for one. */
static uint64_t prefetch_index(struct engine *engine, struct kv_expiry from)
{
    uint8_t at[KV_KEY_HEAD];
    if (from.key.size == 0) return 0;
    return engine_prefetch_walk(
        engine, KV_EXPIRY_INDEX, expiry_index_place(at, from), EXPIRED_VISITS + READS_AHEAD);
}

bool engine_expired(struct engine *engine, int64_t until, uint32_t limit,
    void (*each)(void *ctx, uint16_t range, struct bytes key), void *ctx)
{
    struct expired_walk walk = {.engine = engine,
        .until = until,
        .limit = limit,
        .visits = EXPIRED_VISITS,
        .each = each,
        .ctx = ctx};
    engine->expired_until = until;
    expired_in_memory(&walk, &engine->active.expiry);
    expired_in_memory(&walk, &engine->sealed.expiry);
    if (walk.limit == 0 || walk.visits == 0) return true;
    if (engine_reading(engine) != OK) return false;
    /* a walk that started over midway would spend its time on the keys that it has just removed */
    bool has_ended = engine->expiry.key.size == 0;
    if (has_ended && engine->expiry_restart_ns != 0 &&
        engine_now_ns(engine) >= engine->expiry_restart_ns)
        engine_expiry_restart(engine);
    struct kv_expiry from = engine->expiry;
    if (!engine_has_read(engine, engine->expiry_read)) return true;
    engine->expiry_read = prefetch_index(engine, from);
    if (engine->expiry_read != 0) return true;
    engine->expiry = (struct kv_expiry){.ms = until + 1};
    enum err err = engine->config.kv->expired(engine->read, from, until, expired_in_index, &walk);
    /* the store itself says once that pages are unreadable */
    if (err != OK && err != ERR_UNREADABLE) {
        log_warn("cannot read the expiry index; stop the node and run `duramen verify`", "error=%s",
            err_name(err));
    }
    return (err == OK && engine->expiry.ms <= until) || expired_in_lists(&walk);
}
