#include "storage/scrub.h"

#include "base/check.h"

enum {
    STEPS_PER_S = 10,
    STEP_BYTES = SCRUB_BYTES_PER_S / STEPS_PER_S,
    VALUE_BYTES = 1024, /* what a value costs beside its bytes */
    RANGE_BYTES = 16 << 10, /* and a range beside its values, or a page that is skipped */
};

void scrub_init(struct scrub *scrub, const struct kv_ops *ops, struct kv *kv, uint32_t ranges,
    struct damage *damage)
{
    *scrub = (struct scrub){.ops = ops, .kv = kv, .ranges = ranges, .damage = damage};
}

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
        if (key.size > sizeof scrub->key)
            return false; /* not one of ours; a check at the start says so */
        if (err == ERR_CORRUPT) damage_note(scrub->damage, (uint16_t)scrub->range, key);
        memcpy(scrub->key, key.at, key.size);
        scrub->key_size = (uint16_t)key.size;
        scrub->visited = true;
        atomic_fetch_add(&scrub->values, 1);
        *bytes += VALUE_BYTES + value.bytes.size;
        if (*bytes >= STEP_BYTES || scrub->thread.stop) return true;
        value = (struct value){0};
        err = ops->cursor_next(cursor, &key, &value);
    }
    return err == ERR_UNREADABLE && skip_page(scrub, read);
}

static void next_range(struct scrub *scrub)
{
    scrub->key_size = 0;
    scrub->visited = false;
    if (++scrub->range < scrub->ranges) return;
    scrub->range = 0;
    atomic_fetch_add(&scrub->rounds, 1);
}

size_t scrub_step(struct scrub *scrub)
{
    struct kv_read *read;
    if (scrub->ops->read_begin(scrub->kv, &read) != OK) return 0;
    size_t bytes = 0;
    while (bytes < STEP_BYTES && !scrub->thread.stop) {
        void *cursor;
        bytes += RANGE_BYTES;
        bool more = false;
        if (scrub->ops->cursor_open(read, (uint16_t)scrub->range, &cursor) == OK) {
            more = visit_range(scrub, read, cursor, &bytes);
            scrub->ops->cursor_close(cursor);
        }
        if (!more) next_range(scrub);
    }
    scrub->ops->read_end(read);
    return bytes;
}

static bool work(void *ctx)
{
    struct scrub *scrub = ctx;
    thread_unlock(&scrub->thread);
    size_t bytes = scrub_step(scrub);
    if (bytes < STEP_BYTES) bytes = STEP_BYTES;
    thread_lock(&scrub->thread);
    (void)thread_rest(&scrub->thread, bytes * UINT64_C(1000000000) / SCRUB_BYTES_PER_S);
    return true;
}

enum err scrub_start(struct scrub *scrub)
{
    scrub->thread.stop = false; /* it may have run before */
    return thread_start(&scrub->thread,
        (struct thread_config){.name = "scrub", .step = work, .ctx = scrub, .nice = 19});
}

void scrub_deinit(struct scrub *scrub)
{
    thread_stop(&scrub->thread);
}
