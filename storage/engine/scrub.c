#include "storage/engine/scrub.h"

#include <stdlib.h>

#include "base/io.h"
#include "base/logger.h"
#include "base/memory_shares.h"
#include "storage/kv/engine_meta.h"

/* The scrub holds a snapshot of the store for one step only, since the file grows while one is held. So a checker sees
 * a range as a mixture of states, and its findings are filtered:
 *
 * - A collection's key is written with every change of the collection. If the key is older than the pass and still has
 *   its version, the checker has seen one state of that collection.
 * - Orphans have no key that could vouch for them. They count only if the whole range has not changed in the pass.
 *   Garbage collection cannot wait for that, and has its own filter (storage/orphans.h). */

enum {
    STEPS_PER_S = 10,
    STEPS_AT_ONCE = 5, /* between two sleeps, so that an idle node seldom wakes up */
    STEP_BYTES = SCRUB_BYTES_PER_S / STEPS_PER_S,
    VALUE_BYTES = 1024, /* what a value costs beside its bytes */
    RANGE_BYTES = 16 << 10, /* and a range beside its values, or a page that is skipped */
    YIELD_TIMES = 8,
};

void scrub_init(struct scrub *scrub, const struct kv_ops *ops, struct kv *kv, uint32_t ranges,
    struct damage *damage)
{
    *scrub = (struct scrub){.ops = ops, .kv = kv, .ranges = ranges, .damage = damage};
}

/* ---- the checker ---- */

static bool is_checked(const struct scrub *scrub)
{
    return scrub->checker != NULL && scrub->range >= 1 && scrub->range <= scrub->data_ranges;
}

/* At the start of each step in a range. */
static void follow_range(struct scrub *scrub, struct kv_read *read, struct orphan_epoch epoch)
{
    struct scrub_pass *pass = &scrub->pass;
    struct range_meta meta = {0};
    if (!is_checked(scrub)) return;
    bool known = meta_get_range(scrub->ops, read, scrub->range, &meta) == OK;
    if (!pass->begun) {
        *pass = (struct scrub_pass){.check = pass->check,
            .index = meta.index,
            .epoch = epoch,
            .begun = true,
            .quiet = true};
    }
    pass->read = read;
    pass->spoiled = pass->spoiled || !known || (meta.flags & RANGE_META_INSTALLING) != 0;
    pass->quiet = pass->quiet && range_meta_is_exact(&meta) && meta.index == pass->index;
}

static bool is_unchanged(struct scrub *scrub, const struct range_finding *finding)
{
    struct scrub_pass *pass = &scrub->pass;
    uint8_t at[KEY_SIZE_MAX_STORED];
    struct range_meta meta;
    struct value value;
    if (finding->version > pass->index) return false;
    if (meta_get_range(scrub->ops, pass->read, scrub->range, &meta) != OK ||
        !range_meta_is_exact(&meta)) {
        pass->spoiled = true;
        return false;
    }
    struct bytes key = effect_stored_key(at, finding->bucket, finding->key);
    return scrub->ops->get(pass->read, (uint16_t)scrub->range, key, &value) == OK &&
        value.version == finding->version;
}

/* Only what exceeds the last pass is logged, or each round would repeat it. */
static void on_found(void *ctx, const struct range_finding *finding)
{
    struct scrub *scrub = ctx;
    struct scrub_pass *pass = &scrub->pass;
    const struct scrub_findings *before = &scrub->findings[scrub->range];
    char key[RANGE_KEY_TEXT_SIZE];
    if (pass->spoiled) return;
    if (finding->orphans > 0) {
        pass->found.orphans += finding->orphans;
        if (pass->quiet && pass->found.orphans > before->orphans)
            log_warn("a bucket has orphaned pages, which belong to no collection and only take "
                     "space; the leader of the range deletes them",
                "range=%u bucket=%u pages=%llu", scrub->range, stored_decode(finding->bucket).owner,
                (unsigned long long)finding->orphans);
    } else if (is_unchanged(scrub, finding) && ++pass->found.broken > before->broken) {
        log_error("a collection is broken and cannot be read completely; delete the key and write "
                  "it again, or restore a backup",
            "range=%u bucket=%u key=%s problem=\"%s\"", scrub->range,
            stored_decode(finding->bucket).owner, range_key_text(finding->key, key),
            finding->problem);
    }
}

static void on_ownerless(void *ctx, uint16_t bucket, const uint8_t id[VALUE_ID_SIZE])
{
    struct scrub *scrub = ctx;
    struct orphan orphan = {
        .epoch = scrub->pass.epoch, .range = (uint16_t)scrub->range, .bucket = bucket};
    memcpy(orphan.id, id, VALUE_ID_SIZE);
    if (!scrub->pass.spoiled) orphans_add(scrub->queue, &orphan);
}

static void end_pass(struct scrub *scrub)
{
    struct scrub_pass *pass = &scrub->pass;
    if (!is_checked(scrub)) return;
    struct scrub_findings *kept = &scrub->findings[scrub->range];
    (void)scrub->checker->end(&pass->check, !pass->spoiled);
    pass->begun = false;
    if (pass->spoiled && pass->found.broken <= kept->broken) return;
    if (pass->spoiled || !pass->quiet) pass->found.orphans = kept->orphans;
    atomic_fetch_add(&scrub->broken, pass->found.broken - kept->broken);
    atomic_fetch_add(&scrub->orphans, pass->found.orphans - kept->orphans);
    *kept = pass->found;
}

enum err scrub_set_checker(struct scrub *scrub, const struct range_checker *checker,
    uint32_t data_ranges, struct orphans *queue)
{
    scrub->findings = calloc((size_t)data_ranges + 1, sizeof *scrub->findings);
    if (scrub->findings == NULL) return ERR_NOMEM;
    scrub->checker = checker;
    scrub->data_ranges = data_ranges;
    scrub->queue = queue;
    scrub->memory = SCRUB_CHECK_MEMORY;
    scrub->pass.check = (struct range_check){
        .memory = &scrub->memory, .ctx = scrub, .found = on_found, .ownerless = on_ownerless};
    return OK;
}

/* ---- reading ---- */

/* Past a page that cannot be read. false: nothing is left of the range. */
static bool skip_page(struct scrub *scrub, struct kv_read *read)
{
    struct bytes key = bytes_of(scrub->key, scrub->key_size);
    size_t size = 0;
    if (scrub->ops->behind == NULL) return false;
    if (scrub->ops->behind(read, (uint16_t)scrub->range, key, scrub->key, &size) != OK)
        return false;
    scrub->key_size = (uint16_t)size;
    scrub->visited = false;
    return true;
}

/* Goes on in the range; false: it is done. */
static bool visit_range(struct scrub *scrub, struct kv_read *read, void *cursor, size_t *bytes)
{
    const struct kv_ops *ops = scrub->ops;
    struct bytes from = bytes_of(scrub->key, scrub->key_size), key = {0};
    struct value value = {0};
    enum err err = ops->cursor_seek(cursor, from, &key, &value);
    if ((err == OK || err == ERR_CORRUPT) && scrub->visited && bytes_equal(key, from))
        err = ops->cursor_next(cursor, &key, &value);
    while (err == OK || err == ERR_CORRUPT) {
        if (key.size > sizeof scrub->key || err == ERR_CORRUPT) scrub->pass.spoiled = true;
        if (key.size > sizeof scrub->key)
            return false; /* not one of ours; a check at the start says so */
        if (err == ERR_CORRUPT) damage_note(scrub->damage, (uint16_t)scrub->range, key);
        if (is_checked(scrub) && !scrub->pass.spoiled)
            scrub->checker->add(&scrub->pass.check, key, &value);
        memcpy(scrub->key, key.at, key.size);
        scrub->key_size = (uint16_t)key.size;
        scrub->visited = true;
        atomic_fetch_add(&scrub->values, 1);
        *bytes += VALUE_BYTES + value.bytes.size;
        if (*bytes >= STEP_BYTES || scrub->thread.stop) return true;
        value = (struct value){0};
        err = ops->cursor_next(cursor, &key, &value);
    }
    if (err != ERR_NOT_FOUND) scrub->pass.spoiled = true;
    return err == ERR_UNREADABLE && skip_page(scrub, read);
}

static void next_range(struct scrub *scrub)
{
    end_pass(scrub);
    scrub->key_size = 0;
    scrub->visited = false;
    if (++scrub->range < scrub->ranges) return;
    scrub->range = 0;
    atomic_fetch_add(&scrub->rounds, 1);
}

size_t scrub_step(struct scrub *scrub)
{
    struct kv_read *read;
    struct orphan_epoch epoch = {0};
    if (scrub->checker != NULL) epoch = orphans_epoch(scrub->queue); /* before the snapshot */
    if (scrub->ops->read_begin(scrub->kv, &read) != OK) return 0;
    size_t bytes = 0;
    while (bytes < STEP_BYTES && !scrub->thread.stop) {
        void *cursor;
        bytes += RANGE_BYTES;
        bool more = false;
        follow_range(scrub, read, epoch);
        if (scrub->ops->cursor_open(read, (uint16_t)scrub->range, &cursor) == OK) {
            more = visit_range(scrub, read, cursor, &bytes);
            scrub->ops->cursor_close(cursor);
        } else {
            scrub->pass.spoiled = true;
        }
        if (!more) next_range(scrub);
    }
    scrub->ops->read_end(read);
    return bytes;
}

/* Slow steps beside clients' reads mean that both queue for the disk. The scrub then rests longer, but never stops. */
uint64_t scrub_rest_ns(size_t bytes, uint64_t took_ns, bool have_clients_read)
{
    uint64_t least = bytes * UINT64_C(1000000000) / SCRUB_BYTES_PER_S;
    return have_clients_read ? share_within(YIELD_TIMES * took_ns, least, YIELD_TIMES * least) : least;
}

static uint64_t client_reads(const struct scrub *scrub)
{
    return scrub->client_reads == NULL ? 0 : atomic_load(scrub->client_reads);
}

static bool work(void *ctx)
{
    struct scrub *scrub = ctx;
    thread_unlock(&scrub->thread);
    uint64_t began_ns = clock_now_ns(), reads = client_reads(scrub);
    size_t bytes = 0;
    while (bytes < STEPS_AT_ONCE * (size_t)STEP_BYTES) {
        size_t read = scrub_step(scrub);
        bytes += read < STEP_BYTES ? STEP_BYTES : read;
    }
    uint64_t rest_ns = scrub_rest_ns(bytes, clock_now_ns() - began_ns, client_reads(scrub) != reads);
    thread_lock(&scrub->thread);
    (void)thread_rest(&scrub->thread, rest_ns);
    return true;
}

enum err scrub_set_running(struct scrub *scrub, bool on)
{
    thread_stop(&scrub->thread);
    scrub->thread.stop = false; /* steps without a thread read the flag, too */
    if (!on) return OK;
    return thread_start(&scrub->thread,
        (struct thread_config){.name = "scrub", .step = work, .ctx = scrub, .nice = 19});
}

void scrub_deinit(struct scrub *scrub)
{
    thread_stop(&scrub->thread);
    if (scrub->checker != NULL) (void)scrub->checker->end(&scrub->pass.check, false);
    free(scrub->findings);
    scrub->findings = NULL;
    scrub->checker = NULL;
}
