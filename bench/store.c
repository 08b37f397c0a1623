#define _GNU_SOURCE
#include "bench/store.h"

#include <linux/futex.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/thread.h"
#include "cluster/node/node.h"
#include "cluster/node/read/read.h"
#include "cluster/node/txn/txn.h"
#include "storage/folder/folder.h"

/* One lock around a single node: whoever holds it is the node's one thread. Who puts proposes under it, starts
 * a log write if none is under way, and sleeps. The log's thread, when a write is done, takes the lock, has the node
 * apply what is durable and send off what came meanwhile, and wakes the sleepers of that batch. A thread of the
 * store's own ticks.
 *
 * Wake-ups are what limits blocking threads, not the disk. Sleepers wait on one of two futex words,
 * by the parity of their batch, so that a finished batch does not wake those of the next one. */

enum { SLEEP_MS = 10, TICK_MS = 20, LEAD_WITHIN_MS = 10000, DEFAULT_RANGES = 64, BUCKET = 0 };
#define DEFAULT_MEMORY ((size_t)512 << 20)
#define DEFAULT_LOG_BYTES ((uint64_t)4 << 30)
/* more than a measurement fills */
#define ENDLESS_MEMORY ((size_t)16 << 30)
#define ENDLESS_LOG_BYTES ((uint64_t)1 << 40)
#define ENDLESS_SLOT ((uint64_t)256 << 20)

struct store {
    pthread_mutex_t lock;
    struct node *node;
    struct folder folder;
    struct io io;
    struct thread ticker; /* its own lock is only for its rest: `lock` above is an adaptive one */
    uint64_t open_batch; /* number of the batch that appends go to */
    uint64_t durable_batches;
    ticket_t durable_then; /* at the last tick */
    _Atomic uint64_t durable; /* every ticket up to this one is done */
    _Atomic uint32_t words[2]; /* futexes, by parity of the batch */
    _Atomic uint32_t any; /* futex of store_wait() */
    _Atomic int failed; /* enum err */
    /* changes under the lock: before and after, the node belongs to who opens or closes it */
    _Atomic bool open;
    _Atomic uint32_t putters; /* threads inside a blocking write */
};

static void futex_wait(_Atomic uint32_t *word, uint32_t seen)
{
    struct timespec timeout = {.tv_nsec = SLEEP_MS * 1000000};
    syscall(SYS_futex, word, FUTEX_WAIT_PRIVATE, seen, &timeout, NULL, 0);
}

static void futex_wake_all(_Atomic uint32_t *word)
{
    atomic_fetch_add(word, 1);
    syscall(SYS_futex, word, FUTEX_WAKE_PRIVATE, INT32_MAX, NULL, NULL, 0);
}

/* Tickets of a single node are done in order: its ranges share one log. */
static void on_tickets(void *ctx)
{
    struct store *store = ctx;
    if (store->node == NULL) return;
    ticket_t ticket = atomic_load(&store->durable);
    enum ticket_state state;
    while ((state = node_ticket(store->node, ticket + 1)) == TICKET_DONE)
        ticket++;
    /* nobody else could have taken the lead, and there is no deadline */
    ASSERT(state == TICKET_WAITING);
    atomic_store(&store->durable, ticket);
}

static bool in_flight(const struct store *store)
{
    return wal_in_flight(engine_wal(node_engine(store->node)));
}

/* Lock held: ends a turn, which sends off what was proposed. alone: nobody else wants the store, so the write is done
 * in this thread, which saves two hand-overs; durable on return if the log was idle. */
static void flush_locked(struct store *store, bool alone)
{
    bool busy = in_flight(store);
    node_turn_end(store->node, alone);
    if (!busy && in_flight(store)) store->open_batch++;
}

/* Lock held; returns the words to wake afterwards as a bit set. Unless several threads write, no write is left under
 * way: whoever writes alone makes each in its own thread, and could not go back to that as long as others send off what
 * came meanwhile. */
static unsigned poll_locked(struct store *store, bool tick)
{
    bool busy = in_flight(store), alone = atomic_load(&store->putters) <= 1;
    uint64_t before = atomic_load(&store->durable);
    node_turn_begin(store->node);
    enum err err = node_poll(store->node);
    if (err != OK) {
        atomic_store(&store->failed, (int)err);
        return 3u;
    }
    unsigned wake = busy && !in_flight(store) ? 1u << (store->durable_batches++ & 1) : 0;
    busy = in_flight(store);
    node_turn_end(store->node, alone);
    if (tick) {
        node_tick(store->node);
        /* the log's note for quiet times is a write, which those who write should not wait for */
        uint64_t durable = atomic_load(&store->durable);
        if (durable == store->durable_then) node_idle(store->node);
        store->durable_then = durable;
        node_turn_end(store->node, alone);
    }
    if (!busy && in_flight(store)) store->open_batch++;
    /* what this thread has written itself, others may be waiting for */
    return alone && atomic_load(&store->durable) != before ? 3u : wake;
}

static void wake_sleepers(struct store *store, unsigned words)
{
    if (words == 0) return;
    if ((words & 1) != 0) futex_wake_all(&store->words[0]);
    if ((words & 2) != 0) futex_wake_all(&store->words[1]);
    futex_wake_all(&store->any);
}

static void take_turn(struct store *store, bool tick)
{
    pthread_mutex_lock(&store->lock);
    unsigned words = store->open ? poll_locked(store, tick) : 0;
    pthread_mutex_unlock(&store->lock);
    wake_sleepers(store, words);
}

/* from the log's and the checkpoint's thread */
static void on_wake(void *ctx)
{
    take_turn(ctx, false);
}

static void set_open(struct store *store, bool open)
{
    pthread_mutex_lock(&store->lock);
    store->open = open;
    pthread_mutex_unlock(&store->lock);
}

static bool tick_and_rest(void *ctx)
{
    struct store *store = ctx;
    thread_unlock(&store->ticker);
    take_turn(store, true);
    thread_lock(&store->ticker);
    (void)thread_rest(&store->ticker, TICK_MS * UINT64_C(1000000));
    return true;
}

/* A single node elects itself, once its vote is durable. */
static enum err lead(struct store *store)
{
    const struct clock *clock = &store->io.clock;
    uint64_t until_ns = clock->monotonic_ns(clock->ctx) + LEAD_WITHIN_MS * UINT64_C(1000000);
    struct timespec pause = {.tv_nsec = 500000};
    for (uint32_t range = 0; range <= node_ranges(store->node);) {
        if (node_serves(store->node, (uint16_t)range)) {
            range++;
            continue;
        }
        if (clock->monotonic_ns(clock->ctx) > until_ns) return ERR_AGAIN;
        (void)poll_locked(store, true);
        if (atomic_load(&store->failed) != OK) return ERR_POISONED;
        nanosleep(&pause, NULL);
    }
    return OK;
}

static bool prepare_folder(void *ctx, uint16_t level)
{
    struct store *store = ctx;
    (void)level;
    return folder_raise_format(&store->folder, FOLDER_FORMAT) == OK;
}

static enum err open_node(struct store *store, const struct store_config *config)
{
    const struct folder_identity *identity = &store->folder.identity;
    struct node_config node_config = {
        .io = &store->io,
        .kv = &kv_lmdb,
        .kv_folder = store->folder.db,
        .name = identity->name,
        .number = identity->node_number,
        .ranges = identity->ranges,
        .memory = config->memory == 0 ? DEFAULT_MEMORY : config->memory,
        .log_bytes_max = config->log_bytes_max == 0 ? DEFAULT_LOG_BYTES : config->log_bytes_max,
        .create = store->folder.new,
        .background = true,
        .deadline_ms = UINT32_MAX,
        .ctx = store,
        .on_tickets = on_tickets,
        .prepare = prepare_folder,
        .wake = on_wake,
    };
    if (config->no_checkpoint) {
        node_config.memory = ENDLESS_MEMORY;
        node_config.log_bytes_max = ENDLESS_LOG_BYTES;
        node_config.slot_size = ENDLESS_SLOT;
    }
    memcpy(node_config.cluster_id, identity->cluster_id, sizeof node_config.cluster_id);
    memcpy(node_config.store_id, identity->node_id, sizeof node_config.store_id);
    TRY(folder_count_start(&store->folder, &node_config.starts));
    struct engine_report report = {0};
    enum err err = node_open(&node_config, &report, &store->node);
    if (err != OK) log_error("cannot open the store", "%s", report.detail);
    if (err == OK) err = folder_set_new(&store->folder, false);
    return err == OK ? lead(store) : err;
}

static enum err start_ticker(struct store *store)
{
    set_open(store, true);
    struct thread_config config = {.name = "ticker", .step = tick_and_rest, .ctx = store};
    if (thread_start(&store->ticker, config) == OK) return OK;
    set_open(store, false);
    return ERR_NOMEM;
}

static void store_free(struct store *store, bool checkpoint)
{
    if (store->node != NULL) node_close(store->node, checkpoint);
    disk_close(&store->io.disk);
    disk_close(&store->io.home);
    folder_close(&store->folder);
    pthread_mutex_destroy(&store->lock);
    free(store);
}

enum err store_open(const struct store_config *config, struct store **store_out)
{
    struct store *store = calloc(1, sizeof *store);
    if (store == NULL) return ERR_NOMEM;
    struct folder_identity wanted = {
        .ranges = config->ranges == 0 ? DEFAULT_RANGES : config->ranges, .node_number = 1};
    char detail[512];
    enum err err =
        folder_open(config->folder, false, &wanted, &store->folder, detail, sizeof detail);
    if (err != OK) {
        log_error("cannot open the directory", "%s", detail);
        free(store);
        return err;
    }
    /* the lock is held for less than a hand-over takes: waiters try for a moment before they sleep */
    pthread_mutexattr_t attributes;
    pthread_mutexattr_init(&attributes);
    pthread_mutexattr_settype(&attributes, PTHREAD_MUTEX_ADAPTIVE_NP);
    pthread_mutex_init(&store->lock, &attributes);
    pthread_mutexattr_destroy(&attributes);
    store->io.clock = clock_real();
    store->io.seed = store->io.clock.monotonic_ns(NULL) ^ (uint64_t)getpid() << 32;
    enum log_io mode;
    err = disk_folder_open(store->folder.path, &store->io.home);
    if (err == OK) err = disk_open(store->folder.wal, config->log_io, &store->io.disk, &mode);
    if (err == OK) {
        store->io.disk.set_wake(store->io.disk.ctx, on_wake, store);
        err = open_node(store, config);
    }
    if (err == OK) err = start_ticker(store);
    if (err != OK) {
        store_free(store, false);
        return err;
    }
    *store_out = store;
    return OK;
}

void store_close(struct store *store)
{
    while (atomic_load(&store->failed) == OK) {
        take_turn(store, false);
        pthread_mutex_lock(&store->lock);
        bool busy = in_flight(store);
        pthread_mutex_unlock(&store->lock);
        if (!busy) break;
        futex_wait(&store->any, atomic_load(&store->any));
    }
    set_open(store, false);
    thread_stop(&store->ticker);
    store_free(store, atomic_load(&store->failed) == OK);
}

/* lock held; a transaction of one effect. NULL value: a delete */
static enum err propose_locked(
    struct store *store, struct bytes key, const struct bytes *value, ticket_t *ticket_out)
{
    if (atomic_load(&store->failed) != OK) return ERR_POISONED;
    struct node *node = store->node;
    size_t size = value == NULL ? 0 : value->size;
    TRY(node_admit(node, key.size + size));
    node_txn_begin(node);
    uint8_t *at = value == NULL ? NULL : node_put(node, BUCKET, key, size, 0);
    if (value == NULL ? !node_delete(node, BUCKET, key) : at == NULL) {
        node_txn_abort(node);
        return ERR_NOMEM;
    }
    if (size > 0) memcpy(at, value->at, size);
    *ticket_out = node_txn_commit(node);
    return *ticket_out == UINT64_MAX ? ERR_POISONED : OK;
}

static enum err write_and_wait(struct store *store, struct bytes key, const struct bytes *value)
{
    if (key.size > KEY_SIZE_MAX || (value != NULL && value->size > VALUE_SIZE_MAX))
        return ERR_TOO_LARGE;
    ticket_t ticket;
    uint64_t batch;
    for (;;) {
        uint32_t seen = atomic_load(&store->any);
        pthread_mutex_lock(&store->lock);
        enum err err = propose_locked(store, key, value, &ticket);
        batch = store->open_batch;
        if (err == OK) flush_locked(store, atomic_load(&store->putters) == 1);
        pthread_mutex_unlock(&store->lock);
        if (err == OK) break;
        if (err != ERR_AGAIN) return err;
        futex_wait(&store->any, seen);
    }
    _Atomic uint32_t *word = &store->words[batch & 1];
    for (;;) {
        uint32_t seen = atomic_load(word);
        if (atomic_load(&store->durable) >= ticket) return OK;
        if (atomic_load(&store->failed) != OK) return ERR_POISONED;
        futex_wait(word, seen);
    }
}

static enum err write_blocking(struct store *store, struct bytes key, const struct bytes *value)
{
    atomic_fetch_add(&store->putters, 1);
    enum err err = write_and_wait(store, key, value);
    atomic_fetch_sub(&store->putters, 1);
    return err;
}

enum err store_put(struct store *store, struct bytes key, struct bytes value)
{
    return write_blocking(store, key, &value);
}

enum err store_delete(struct store *store, struct bytes key)
{
    return write_blocking(store, key, NULL);
}

enum err store_submit(
    struct store *store, struct bytes key, struct bytes value, ticket_t *ticket_out)
{
    if (key.size > KEY_SIZE_MAX || value.size > VALUE_SIZE_MAX) return ERR_TOO_LARGE;
    pthread_mutex_lock(&store->lock);
    enum err err = propose_locked(store, key, &value, ticket_out);
    pthread_mutex_unlock(&store->lock);
    return err;
}

void store_flush(struct store *store)
{
    pthread_mutex_lock(&store->lock);
    flush_locked(store, false);
    pthread_mutex_unlock(&store->lock);
}

enum err store_commit(struct store *store, ticket_t ticket)
{
    pthread_mutex_lock(&store->lock);
    flush_locked(store, true);
    pthread_mutex_unlock(&store->lock);
    enum err err = OK;
    while (err == OK && store_durable(store) < ticket)
        store_wait(store, ticket - 1, &err);
    return err;
}

ticket_t store_durable(struct store *store)
{
    return atomic_load(&store->durable);
}

ticket_t store_wait(struct store *store, ticket_t after, enum err *err_out)
{
    for (;;) {
        uint32_t seen = atomic_load(&store->any);
        ticket_t durable = atomic_load(&store->durable);
        *err_out = atomic_load(&store->failed) == OK ? OK : ERR_POISONED;
        if (durable > after || *err_out != OK) return durable;
        futex_wait(&store->any, seen);
    }
}

enum err store_get(
    struct store *store, struct bytes key, void *at, size_t capacity, size_t *size_out)
{
    if (key.size > KEY_SIZE_MAX) return ERR_NOT_FOUND;
    struct value value;
    pthread_mutex_lock(&store->lock);
    enum err err = node_get(store->node, NODE_COMMITTED, BUCKET, key, &value);
    if (err == OK) {
        size_t size = value.bytes.size < capacity ? value.bytes.size : capacity;
        if (size > 0) memcpy(at, value.bytes.at, size);
        *size_out = value.bytes.size;
    }
    /* the snapshot stays for the next reader; every turn lets go of it */
    pthread_mutex_unlock(&store->lock);
    return err;
}

struct scan {
    bool (*each)(void *ctx, struct bytes key, struct bytes value);
    void *ctx;
    bool stopped;
};

static bool scan_entry(void *ctx, struct bytes key, const struct value *value)
{
    struct scan *scan = ctx;
    struct bytes user_key = bytes_of(key.at + 2, key.size - 2);
    scan->stopped = !scan->each(scan->ctx, user_key, value->bytes);
    return !scan->stopped;
}

enum err store_scan(
    struct store *store, bool (*each)(void *ctx, struct bytes key, struct bytes value), void *ctx)
{
    struct scan scan = {.each = each, .ctx = ctx};
    enum err result = OK;
    pthread_mutex_lock(&store->lock);
    struct engine *engine = node_engine(store->node);
    for (uint32_t range = 1; range <= node_ranges(store->node) && !scan.stopped; range++) {
        enum err err =
            engine_scan(engine, (uint16_t)range, bytes_of(NULL, 0), false, scan_entry, &scan);
        if (err != OK) result = err;
        if (err != OK && err != ERR_CORRUPT) break;
    }
    engine_read_done(engine);
    pthread_mutex_unlock(&store->lock);
    return result;
}

struct checkpoint_wait {
    struct store *store;
    _Atomic bool done;
    enum err err;
};

static void on_checkpoint(void *ctx, enum err err)
{
    struct checkpoint_wait *wait = ctx;
    wait->err = err;
    atomic_store(&wait->done, true);
}

enum err store_checkpoint(struct store *store)
{
    struct checkpoint_wait wait = {.store = store};
    pthread_mutex_lock(&store->lock);
    engine_checkpoint(node_engine(store->node), on_checkpoint, &wait);
    pthread_mutex_unlock(&store->lock);
    while (!atomic_load(&wait.done)) {
        on_wake(store);
        futex_wait(&store->any, atomic_load(&store->any));
    }
    return wait.err;
}

void store_stats(struct store *store, struct engine_stats *stats_out)
{
    pthread_mutex_lock(&store->lock);
    engine_stats(node_engine(store->node), stats_out);
    pthread_mutex_unlock(&store->lock);
}
