#include <stdatomic.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/thread.h"
#include "storage/engine/range_chunk.h"
#include "storage/engine/snapshot.h"
#include "storage/kv/compression.h"

/* Sinks of snapshots: the range is emptied, then sorted entries are appended in transactions of some megabytes,
 * which leaves full pages and writes each once. The first transaction marks the range as INSTALLING, the last
 * one adds the last entries and removes the mark; so after a crash in between the range is known to be
 * incomplete. Every transaction takes along all installs that are ready, for its syncs cost the same: while it is
 * committed, others become ready. So a small range that was empty costs a part of one transaction.
 *
 * Each key that expires changes a page at a random place in the expiry index, and LMDB never frees the memory that its
 * largest transaction needed. So a transaction removes at most config.chunk_puts such keys, and takes no further chunk
 * once it has added that many.
 *
 * The owner's thread checks every chunk when it arrives (checksum, order of keys, dictionaries) and puts parts of large
 * values together. The worker takes chunks from the queue, and holds the store's write transaction only while there
 * are some, so that the checkpoint can write in between. */

enum {
    BATCH_BYTES = 1 << 20, /* worth a transaction */
    QUEUE_BYTES = 32 << 20, /* of all installs together */
    JOURNAL_WAIT_NS = 10000000,
    LOADS_MAX = 16, /* installs in a transaction */
};

enum phase { PHASE_RESET, PHASE_LOAD, PHASE_ENDED };

struct item {
    struct item *next;
    size_t size; /* with its values decompressed, as the worker may have to store them */
    bool as_stored;
    struct bytes entries; /* of a chunk, which was checked when it came */
    uint32_t expiring; /* the number of entries that expire */
    bool big; /* one entry, whole: key and value are set */
    struct bytes key;
    struct value value;
    uint8_t at[];
};

struct install {
    struct sinks *sinks;
    struct list_link link; /* in sinks->open; under the lock */
    uint16_t range;
    void (*done)(void *ctx, enum err result);
    void *ctx;
    struct importer importer;

    /* the owner's */
    enum err refused; /* a chunk was wrong: nothing more is taken */
    uint16_t last_size;
    uint8_t last[KEY_SIZE_MAX_STORED];
    struct item *part; /* a large value under construction */
    size_t part_filled;
    bool reported;

    /* under the lock */
    enum phase phase;
    struct item *first, *newest;
    size_t queued; /* bytes; the next ones come while the worker writes others */
    bool finishing;
    bool busy; /* the worker is at it */
    bool closing; /* the worker must not begin another transaction */
    enum err result;
    struct range_meta meta; /* the last one, once finishing */
};

/* ---- transactions ---- */

/* A transaction whose meta is noted in the table. */
static enum err in_transaction(const struct streams_config *config,
    enum err (*fill)(void *ctx, struct kv_write *write), void (*committed)(void *ctx), void *ctx)
{
    struct kv_write *write;
    enum err err;
    pthread_mutex_lock(&config->table->order);
    do {
        err = config->ops->write_begin(config->kv, &write);
        if (err != OK) break;
        err = kv_finish(config->ops, write, fill(ctx, write));
        range_table_outcome(config->table, err == OK);
    } while (err == ERR_AGAIN); /* the map has grown, or room was found */
    if (err == OK && committed != NULL) committed(ctx);
    pthread_mutex_unlock(&config->table->order);
    return err;
}

struct reset {
    const struct streams_config *config;
    uint16_t range;
    bool done;
    bool waits; /* for a checkpoint to apply its journal */
};

static enum err fill_reset(void *ctx, struct kv_write *write)
{
    struct reset *reset = ctx;
    const struct kv_ops *ops = reset->config->ops;
    struct range_table *table = reset->config->table;
    reset->waits = table->slots[reset->range].is_journaled;
    if (reset->waits) return OK;
    TRY(ops->range_reset(write, reset->range, reset->config->chunk_puts, &reset->done));
    struct range_meta meta = range_table_wanted(table, reset->range);
    meta.flags |= RANGE_META_INSTALLING;
    return range_table_write_as(table, ops, write, reset->range, &meta);
}

/* What one install adds to a transaction. */
struct load {
    struct load *next;
    struct install *install;
    struct item *items;
    bool last;
    struct range_meta meta; /* as it is written */
};

static enum err put_item(struct install *install, struct kv_write *write, const struct item *item)
{
    const struct kv_ops *ops = install->sinks->config.ops;
    if (item->big) return ops->put(write, install->range, item->key, &item->value);
    struct compression *compression = ops->compression(install->sinks->config.kv);
    struct bytes rest = item->entries, key;
    struct value value;
    enum err err;
    while ((err = range_chunk_next(&rest, &key, &value)) == OK) {
        if (value.is_compressed)
            TRY(importer_convert(&install->importer, compression, install->range, &value));
        TRY((item->as_stored ? ops->put_packed : ops->put)(write, install->range, key, &value));
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

static enum err fill_load(struct load *load, struct kv_write *write)
{
    struct install *install = load->install;
    const struct streams_config *config = &install->sinks->config;
    for (const struct item *item = load->items; item != NULL; item = item->next)
        TRY(put_item(install, write, item));
    struct range_meta wanted = range_table_wanted(config->table, install->range);
    if (load->last) {
        load->meta = install->meta;
        /* the group may have voted since the owner said what to write */
        range_meta_merge_hard(&load->meta, &wanted);
        load->meta.flags &= (uint16_t)~RANGE_META_INSTALLING;
        if (load->meta.whole_from <= load->meta.index) load->meta.whole_from = 0;
    } else {
        load->meta = wanted;
        load->meta.flags |= RANGE_META_INSTALLING;
    }
    return range_table_write_as(config->table, config->ops, write, install->range, &load->meta);
}

static enum err fill_loads(void *ctx, struct kv_write *write)
{
    for (struct load *load = ctx; load != NULL; load = load->next)
        TRY(fill_load(load, write));
    return OK;
}

static void loads_committed(void *ctx)
{
    /* what a running checkpoint still writes of the ranges */
    for (struct load *load = ctx; load != NULL; load = load->next) {
        struct range_table *table = load->install->sinks->config.table;
        if (load->last) range_table_want(table, load->install->range, &load->meta);
    }
}

static void items_free(struct item *item)
{
    while (item != NULL) {
        struct item *next = item->next;
        free(item);
        item = next;
    }
}

/* ---- the worker ---- */

static bool ready(const struct install *install)
{
    if (install->closing) return false;
    switch (install->phase) {
    case PHASE_RESET:
        return true;
    case PHASE_LOAD:
        /* when there is no more room, whatever there is has to do */
        return install->finishing || install->queued >= BATCH_BYTES ||
            (install->queued > 0 && install->sinks->queued >= QUEUE_BYTES);
    case PHASE_ENDED:
        return false;
    }
    return false;
}

/* lock held; round robin: who had a turn goes to the end of the list */
static struct install *next_turn(struct sinks *sinks)
{
    LIST_EACH (&sinks->open, struct install, link, install) {
        if (!ready(install)) continue;
        list_move_last(&sinks->open, &install->link);
        return install;
    }
    return NULL;
}

static void end(struct install *install, enum err result)
{
    install->phase = PHASE_ENDED;
    install->result = result;
    if (result != OK)
        log_error("a snapshot cannot be installed; check the disk and its free space",
            "range=%u error=%s", install->range, err_name(result));
}

/* lock held, let go of meanwhile */
static void step_reset(struct sinks *sinks, struct install *install)
{
    struct reset reset = {.config = &sinks->config, .range = install->range};
    thread_unlock(&sinks->thread);
    enum err err = in_transaction(&sinks->config, fill_reset, NULL, &reset);
    thread_lock(&sinks->thread);
    if (err != OK) {
        end(install, err);
    } else if (reset.done) {
        install->phase = PHASE_LOAD;
    } else if (reset.waits && sinks->config.background) {
        thread_wait_for(&sinks->thread, JOURNAL_WAIT_NS);
    }
}

/* Lock held. Takes chunks for the next transaction, and subtracts their expiring keys from *room. */
static void load_take(struct load *load, struct install *install, int64_t *room)
{
    ASSERT(*room > 0 && install->sinks->queued >= install->queued);
    *load = (struct load){.install = install};
    for (struct item **tail = &load->items; install->first != NULL && *room > 0;) {
        struct item *item = *tail = install->first;
        install->first = item->next;
        item->next = NULL;
        tail = &item->next;
        *room -= item->expiring;
        install->queued -= item->size;
        install->sinks->queued -= item->size;
    }
    if (install->first == NULL) install->newest = NULL;
    load->last = install->finishing && install->first == NULL;
    install->busy = true;
}

/* lock held */
static void load_done(struct load *load, enum err err)
{
    struct install *install = load->install;
    if (load->last && err == OK) install->meta = load->meta;
    if (err != OK || load->last) end(install, err);
    install->busy = false;
}

/* A snapshot may not take the room of accepted writes, nor that without which nothing could be removed. */
static enum err leave_room(const struct streams_config *config, const struct load *load)
{
    uint64_t bytes = 0;
    if (config->ops->reserve == NULL) return OK;
    for (; load != NULL; load = load->next) {
        for (const struct item *item = load->items; item != NULL; item = item->next)
            bytes += item->size;
    }
    if (bytes == 0) return OK;
    uint64_t wanted = config->ops->growth(config->kv, 0, bytes) +
        atomic_load_explicit(config->promised, memory_order_relaxed);
    /* a smaller request would shrink the reserve that admission relies on */
    uint64_t kept = atomic_load(config->reserved);
    uint64_t asked = kept > wanted ? kept : wanted, room = config->ops->reserve(config->kv, asked);
    if (room < asked) atomic_store(config->is_short, true);
    return room < wanted ? ERR_FULL : OK;
}

/* lock held, let go of meanwhile: one transaction for all that are ready */
static void step_load(struct sinks *sinks, struct install *first)
{
    struct load loads[LOADS_MAX];
    uint32_t count = 0;
    int64_t room = sinks->config.chunk_puts;
    load_take(&loads[count++], first, &room);
    LIST_EACH (&sinks->open, struct install, link, install) {
        if (count == LOADS_MAX || room <= 0) break;
        if (install->busy || install->phase != PHASE_LOAD || !ready(install)) continue;
        loads[count - 1].next = &loads[count];
        load_take(&loads[count++], install, &room);
    }
    thread_unlock(&sinks->thread);
    if (sinks->config.wake != NULL) sinks->config.wake(sinks->config.wake_ctx); /* there is room */
    enum err err = leave_room(&sinks->config, loads);
    if (err == OK) err = in_transaction(&sinks->config, fill_loads, loads_committed, loads);
    for (uint32_t i = 0; i < count; i++)
        items_free(loads[i].items);
    thread_lock(&sinks->thread);
    for (uint32_t i = 0; i < count; i++)
        load_done(&loads[i], err);
}

bool sinks_step(void *ctx)
{
    struct sinks *sinks = ctx;
    struct install *install = next_turn(sinks);
    if (install == NULL) return false;
    if (install->phase == PHASE_RESET) {
        install->busy = true;
        step_reset(sinks, install);
        install->busy = false;
    } else {
        step_load(sinks, install);
    }
    thread_wake(&sinks->thread);
    if (sinks->config.background)
        thread_notify(&sinks->thread, sinks->config.wake, sinks->config.wake_ctx);
    return true;
}

/* ---- the owner's calls ---- */

void sinks_deinit(struct sinks *sinks)
{
    ASSERT(sinks->open.count == 0);
    thread_stop(&sinks->thread);
}

enum err sinks_begin(struct sinks *sinks, uint16_t range, bool empty,
    const struct range_meta *meta_while, void (*done)(void *ctx, enum err result), void *ctx,
    struct install **install_out)
{
    struct thread_config config = {
        .name = "snapshot in", .step = sinks_step, .ctx = sinks, .nice = 10};
    if (sinks->config.background && !sinks->thread.started)
        TRY(thread_start(&sinks->thread, config));
    struct install *install = calloc(1, sizeof *install);
    if (install == NULL) return ERR_NOMEM;
    install->sinks = sinks;
    install->range = range;
    install->phase = empty ? PHASE_LOAD : PHASE_RESET;
    install->done = done;
    install->ctx = ctx;
    struct range_meta meta = *meta_while;
    meta.flags |= RANGE_META_INSTALLING;
    range_table_want(sinks->config.table, range, &meta);
    thread_lock(&sinks->thread);
    LIST_EACH (&sinks->open, struct install, link, other)
        ASSERT(other->range != range);
    list_prepend(&sinks->open, &install->link);
    thread_wake(&sinks->thread);
    thread_unlock(&sinks->thread);
    *install_out = install;
    return OK;
}

static enum err follows(struct install *install, struct bytes key)
{
    if (bytes_compare(key, bytes_of(install->last, install->last_size)) <= 0) return ERR_INVALID;
    memcpy(install->last, key.at, key.size);
    install->last_size = (uint16_t)key.size;
    return OK;
}

static enum err check_entries(
    struct install *install, struct bytes entries, uint32_t count, struct item *item)
{
    struct bytes key, previous = bytes_of(install->last, install->last_size);
    struct value value;
    enum err err;
    int64_t saved = 0;
    while ((err = range_chunk_next(&entries, &key, &value)) == OK) {
        if (value.is_compressed &&
            (!item->as_stored || !importer_accepts(&install->importer, &value)))
            return ERR_INVALID;
        saved += compression_saving(&value);
        if (bytes_compare(key, previous) <= 0) return ERR_INVALID;
        previous = key;
        count--;
        item->expiring += value.expires_ms != 0;
    }
    if (err != ERR_NOT_FOUND || count != 0 || saved > RANGE_CHUNK_SAVED_MAX) return ERR_INVALID;
    item->size += (size_t)saved;
    return follows(install, previous);
}

static struct item *item_new(size_t size)
{
    struct item *item = malloc(sizeof *item + size);
    if (item != NULL) *item = (struct item){.size = size};
    return item;
}

/* The first part of a value: an item with room for all of it. */
static enum err part_begin(
    struct install *install, struct bytes key, const struct value *value, size_t whole)
{
    TRY(follows(install, key));
    struct item *item = item_new(key.size + whole);
    if (item == NULL) return ERR_NOMEM;
    item->big = true;
    memcpy(item->at, key.at, key.size);
    item->key = bytes_of(item->at, key.size);
    item->value = *value;
    item->value.bytes = bytes_of(item->at + key.size, whole);
    install->part = item;
    install->part_filled = 0;
    return OK;
}

/* *item_out: the whole value, if this was its last part */
static enum err part_add(struct install *install, struct bytes entries, struct item **item_out)
{
    struct bytes key;
    struct value value;
    size_t offset, whole;
    if (range_chunk_part_get(entries, &key, &value, &offset, &whole) != OK) return ERR_INVALID;
    if (install->part == NULL) {
        if (offset != 0) return ERR_INVALID;
        TRY(part_begin(install, key, &value, whole));
    }
    struct item *part = install->part;
    bool same = bytes_equal(key, part->key) && whole == part->value.bytes.size &&
        value.version == part->value.version;
    if (!same || offset != install->part_filled) return ERR_INVALID;
    memcpy(part->at + part->key.size + offset, value.bytes.at, value.bytes.size);
    install->part_filled += value.bytes.size;
    if (install->part_filled < whole) return OK;
    *item_out = part;
    install->part = NULL;
    return OK;
}

/* The importer keeps the dictionary. Its item has no entries, but counts against the queue and the disk. */
static enum err take_dictionary(struct install *install, struct bytes entries)
{
    uint8_t id;
    struct bytes dictionary = range_chunk_dictionary_get(entries, &id);
    if (install->range == 0) return ERR_INVALID; /* a start must not depend on a dictionary */
    return importer_add(&install->importer, id, dictionary);
}

/* *item_out: what to queue, NULL while a large value is incomplete. ERR_CORRUPT, ERR_NOMEM: nothing has changed. */
static enum err take_chunk(struct install *install, struct bytes chunk, struct item **item_out)
{
    struct range_chunk_front front;
    struct bytes entries;
    TRY(range_chunk_open(chunk, &front, &entries));
    if (front.range != install->range) return ERR_INVALID;
    if (front.kind == RANGE_CHUNK_PART) return part_add(install, entries, item_out);
    if (install->part != NULL) return ERR_INVALID;
    struct item *item = item_new(chunk.size);
    if (item == NULL) return ERR_NOMEM;
    bool is_dictionary = front.kind == RANGE_CHUNK_DICTIONARY;
    item->as_stored = front.kind == RANGE_CHUNK_STORED;
    enum err err = is_dictionary ? take_dictionary(install, entries)
                                 : check_entries(install, entries, front.entries, item);
    if (err != OK) {
        free(item);
        return err;
    }
    if (!is_dictionary)
        item->entries = bytes_of(memcpy(item->at, entries.at, entries.size), entries.size);
    *item_out = item;
    return OK;
}

enum err install_add(struct install *install, struct bytes chunk)
{
    struct sinks *sinks = install->sinks;
    ASSERT(!install->finishing);
    if (install->refused != OK) return install->refused;
    thread_lock(&sinks->thread);
    bool full = sinks->queued >= QUEUE_BYTES;
    bool ended = install->phase == PHASE_ENDED;
    enum err result = install->result;
    thread_unlock(&sinks->thread);
    if (ended) return result;
    if (full) return ERR_AGAIN;
    struct item *item = NULL;
    enum err err = take_chunk(install, chunk, &item);
    if (err == ERR_INVALID) install->refused = err;
    if (err != OK) return err;
    if (item == NULL) return OK;
    thread_lock(&sinks->thread);
    if (install->newest != NULL) {
        install->newest->next = item;
    } else {
        install->first = item;
    }
    install->newest = item;
    install->queued += item->size;
    sinks->queued += item->size;
    thread_wake(&sinks->thread);
    thread_unlock(&sinks->thread);
    return OK;
}

void install_finish(struct install *install, const struct range_meta *meta)
{
    struct sinks *sinks = install->sinks;
    ASSERT(!install->finishing);
    enum err refused = install->refused;
    if (refused == OK && install->part != NULL) refused = ERR_INVALID;
    thread_lock(&sinks->thread);
    if (refused == OK) {
        install->meta = *meta;
        install->finishing = true;
    } else {
        /* what was wrong stays wrong: nothing of it may be taken for whole */
        while (install->busy)
            thread_wait(&sinks->thread);
        if (install->phase != PHASE_ENDED) end(install, refused);
    }
    thread_wake(&sinks->thread);
    thread_unlock(&sinks->thread);
}

bool install_stop(struct install *install)
{
    thread_lock(&install->sinks->thread);
    install->closing = true;
    bool is_idle = !install->busy;
    thread_unlock(&install->sinks->thread);
    return is_idle;
}

void install_close(struct install *install)
{
    if (install == NULL) return;
    struct sinks *sinks = install->sinks;
    thread_lock(&sinks->thread);
    install->closing = true;
    while (install->busy)
        thread_wait(&sinks->thread);
    list_remove(&install->link);
    sinks->queued -= install->queued;
    thread_wake(&sinks->thread);
    thread_unlock(&sinks->thread);
    items_free(install->first);
    importer_deinit(&install->importer);
    free(install->part);
    free(install);
}

void sinks_collect(struct sinks *sinks,
    void (*ended)(void *ctx, uint16_t range, enum err result, const struct range_meta *meta),
    void *ctx)
{
    for (;;) {
        thread_lock(&sinks->thread);
        struct install *install = LIST_HEAD_OF(&sinks->open, struct install, link);
        while (install != NULL &&
            (install->phase != PHASE_ENDED || install->reported || install->busy))
            install = LIST_NEXT_OF(install, struct install, link);
        thread_unlock(&sinks->thread);
        if (install == NULL) return;
        install->reported = true;
        ended(ctx, install->range, install->result, &install->meta);
        /* may close it */
        install->done(install->ctx, install->result);
    }
}
