#include "storage/kv/marking.h"

#include "base/check.h"
#include "base/codec.h"
#include "base/logger.h"
#include "base/stored.h"
#include "base/units.h"
#include "storage/kv/engine_meta.h"
#include "storage/kv/marker.h"

/* A step lists keys in a snapshot, and marks them in a later transaction. Whatever is written in between has its
 * marker kept by that write, and kv_ops.mark() goes by the record as it is then. */

enum {
    STEP_MS = 20, /* a checkpoint may be waiting for the thread */
    CLOCK_EVERY = 16, /* records */
    STEPS_UNSAVED = 64, /* steps that find nothing are repeated after a restart, up to so many */
    VALUE_MAX = 2 * KEY_SIZE_MAX, /* no record with a marker has a larger one */
};

struct step {
    const struct marking *marking;
    struct marking_position next;
    struct buffer found; /* u16 range and key, for each record that needs a marker */
    uint32_t visits;
    uint64_t until_ns;
};

bool marking_is_complete(const struct kv_ops *ops, struct kv_read *read)
{
    struct bytes position;
    return ops->meta_get(read, META_MARKERS, &position) == OK && position.size == 0;
}

static uint64_t now_ns(const struct marking *marking)
{
    return marking->clock->monotonic_ns(marking->clock->ctx);
}

/* Stores the markers of `found`, and the position. */
static enum err commit(
    const struct marking *marking, struct bytes found, const struct marking_position *next)
{
    const struct kv_ops *ops = marking->ops;
    uint8_t at[sizeof(uint16_t) + sizeof next->key];
    store_u16(at, (uint16_t)next->range);
    memcpy(at + sizeof(uint16_t), next->key, next->key_size);
    size_t size = next->range < marking->ranges ? sizeof(uint16_t) + next->key_size : 0;
    struct kv_write *write;
    TRY(ops->write_begin(marking->kv, &write));
    enum err err = ops->meta_put(write, META_MARKERS, bytes_of(at, size));
    while (err == OK && found.size > 0) {
        struct bytes key = bytes_of(found.at + 4, load_u16(found.at + 2));
        err = ops->mark(write, load_u16(found.at), key);
        found = bytes_skip(found, 4 + key.size);
    }
    return kv_finish(ops, write, err);
}

/* Resumes at the stored position, or else begins at the start. */
static enum err begin(struct marking *marking)
{
    struct marking_position *next = &marking->next;
    struct kv_read *read;
    struct bytes stored;
    TRY(marking->ops->read_begin(marking->kv, &read));
    marking->is_done = marking_is_complete(marking->ops, read);
    bool resumes = marking->ops->meta_get(read, META_MARKERS, &stored) == OK &&
        stored.size >= sizeof(uint16_t) && stored.size - sizeof(uint16_t) <= sizeof next->key;
    if (resumes) {
        next->range = load_u16(stored.at);
        next->key_size = (uint16_t)(stored.size - sizeof(uint16_t));
        memcpy(next->key, stored.at + sizeof(uint16_t), next->key_size);
    }
    marking->ops->read_end(read);
    if (!resumes && !marking->is_done) TRY(commit(marking, bytes_of(NULL, 0), next));
    marking->has_begun = true;
    return OK;
}

static bool is_over(struct step *step)
{
    const struct marking *marking = step->marking;
    return ++step->visits > marking->visits ||
        (step->visits % CLOCK_EVERY == 0 && now_ns(marking) >= step->until_ns);
}

/* ERR_NOT_FOUND: the range has ended. OK: the step has. */
static enum err list_range(struct step *step, void *cursor)
{
    const struct kv_ops *ops = step->marking->ops;
    struct marking_position *next = &step->next;
    struct bytes key;
    struct value value;
    enum err err = ops->cursor_seek(cursor, bytes_of(next->key, next->key_size), &key, &value);
    while (err == OK || err == ERR_CORRUPT) {
        if (key.size < 2) return ERR_CORRUPT;
        if (is_over(step)) break;
        uint16_t kind = stored_decode_key(key).kind;
        if (kind != NODE_KEY_BUCKETS && kind != NODE_CHORE_BUCKETS) {
            uint8_t behind[2];
            store_u16_be(behind, (uint16_t)(load_u16_be(key.at) + 1));
            if (load_u16_be(behind) == 0) return ERR_NOT_FOUND;
            err = ops->cursor_seek(cursor, bytes_of(behind, sizeof behind), &key, &value);
            continue;
        }
        if (err != OK) return err;
        if (marker_is_needed(key, value.flags)) {
            codec_put_u16(&step->found, (uint16_t)next->range);
            codec_put_u16(&step->found, (uint16_t)key.size);
            codec_put_bytes(&step->found, key);
        }
        err = ops->cursor_next(cursor, &key, &value);
    }
    if (err != OK && err != ERR_CORRUPT) return err;
    ASSERT(key.size <= sizeof next->key);
    memcpy(next->key, key.at, key.size);
    next->key_size = (uint16_t)key.size;
    return OK;
}

static enum err walk(struct step *step)
{
    const struct marking *marking = step->marking;
    const struct kv_ops *ops = marking->ops;
    struct kv_read *read;
    TRY(ops->read_begin(marking->kv, &read));
    ops->decompressor(read)->unpacks = UNPACK_NONE;
    enum err err = ERR_NOT_FOUND;
    while (err == ERR_NOT_FOUND && step->next.range < marking->ranges) {
        void *cursor;
        err = ops->cursor_open(read, (uint16_t)step->next.range, &cursor);
        if (err != OK) break;
        ops->cursor_skim(cursor, (struct kv_skim){.size = VALUE_MAX});
        err = list_range(step, cursor);
        ops->cursor_close(cursor);
        step->next.range += err == ERR_NOT_FOUND;
        if (err == ERR_NOT_FOUND) step->next.key_size = 0;
    }
    ops->read_end(read);
    return step->found.failed ? ERR_NOMEM : err == ERR_NOT_FOUND ? OK : err;
}

enum err marking_step(struct marking *marking)
{
    if (!marking->has_begun) TRY(begin(marking));
    if (marking->is_done) return OK;
    struct step step = {.marking = marking,
        .next = marking->next,
        .until_ns = now_ns(marking) + STEP_MS * MILLISECOND};
    enum err err = walk(&step);
    bool ends = step.next.range >= marking->ranges;
    if (err == OK && (ends || step.found.size > 0 || (marking->steps + 1) % STEPS_UNSAVED == 0))
        err = commit(marking, buffer_view(&step.found), &step.next);
    buffer_deinit(&step.found);
    TRY(err);
    marking->next = step.next;
    marking->is_done = ends;
    if (++marking->steps > 1 && ends) {
        log_info("the store's index of large values is complete", "steps=%llu",
            (unsigned long long)marking->steps);
    }
    return OK;
}
