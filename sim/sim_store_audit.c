#include "sim/sim_store_audit.h"

#include "base/codec.h"
#include "base/stored.h"
#include "cluster/node/chore.h"
#include "sim/sim_kv.h"
#include "storage/engine/kv_check.h"
#include "storage/kv/marking.h"
#include "storage/runs/kv_runs.h"

static uint64_t digest_of(struct bytes key, const struct value *value)
{
    return hash64(hash64(value->version, key) + (uint64_t)value->expires_ms, value->bytes);
}

static bool expect_entry(void *ctx, struct bytes key, const struct value *value)
{
    codec_put_u64(ctx, digest_of(key, value));
    return true;
}

void slow_backup_end(struct slow_backup *backup)
{
    if (backup->cursor.image != NULL) image_cursor_close(&backup->cursor);
    if (backup->image != NULL) image_close(backup->image);
    buffer_deinit(&backup->expected);
    *backup = (struct slow_backup){0};
}

static enum err fix_image(struct slow_backup *backup, struct engine *engine, uint16_t range)
{
    TRY(image_state(backup->image));
    image_fix(backup->image);
    enum err err =
        engine_scan(engine, range, bytes_of(NULL, 0), false, expect_entry, &backup->expected);
    engine_read_done(engine);
    return err != OK ? err
                     : image_cursor_open(backup->image, range, bytes_of(NULL, 0), &backup->cursor);
}

static enum err compare_next(struct slow_backup *backup, struct sim_client *client)
{
    struct bytes key, left = buffer_view(&backup->expected);
    struct value value;
    enum err err = image_cursor_next(&backup->cursor, &key, &value);
    undo_log_pause(image_undo_log(backup->image));
    if (err == OK && left.size > 0 && load_u64(left.at) == digest_of(key, &value)) {
        buffer_consume(&backup->expected, sizeof(uint64_t));
    } else if (err == ERR_CORRUPT ? !client->damage_expected
                                  : err != ERR_NOT_FOUND || left.size > 0) {
        sim_violation(client,
            "a slow backup differs from range %u as it was: %s, %zu entries before its end",
            backup->cursor.range, err_name(err), left.size / sizeof(uint64_t));
    }
    return err;
}

void slow_backup_step(
    struct slow_backup *backup, struct sim_client *client, struct engine *engine, uint16_t range)
{
    enum err err = backup->image == NULL ? image_open(engine, &backup->image)
        : backup->cursor.image == NULL   ? fix_image(backup, engine, range)
                                         : compare_next(backup, client);
    if (err != OK && err != ERR_AGAIN) slow_backup_end(backup);
}

static void on_finding(void *ctx, bool missing, const char *sentence)
{
    (void)missing;
    sim_violation(ctx, "the store is inconsistent: %s", sentence);
}

void sim_verify_store(struct sim_client *client, struct engine *engine, uint32_t ranges)
{
    const struct kv_ops *ops = engine_kv_ops(engine);
    struct kv_check check = {.ops = ops,
        .kv = engine_kv(engine),
        .ranges = ranges,
        .expiry = true,
        .ctx = client,
        .found = on_finding};
    if (client->damage_expected || ops->read_begin(check.kv, &check.read) != OK) return;
    (void)!kv_check(&check);
    client->counts->guessed += run_set_totals(runs_of(check.read)).is_guessed;
    ops->read_end(check.read);
    for (uint16_t range = 0; range <= (uint16_t)ranges; range++) {
        const char *problem = sim_audit_runs(engine, range);
        if (problem != NULL) sim_violation(client, "range %u: %s", range, problem);
    }
}

/* Returns the client's key that has pages or a chore because of this record. Its `at` is NULL if there is none. This
 * does not ask storage/kv/marker.h, whose rule it checks. */
static struct bytes owner_of(struct bytes key, const struct value *value)
{
    uint16_t kind = stored_decode_key(key).kind;
    if (kind == NODE_KEY_BUCKETS && (value->flags & VALUE_LARGE) != 0) return bytes_skip(key, 2);
    bool is_for_key = kind == NODE_CHORE_BUCKETS && key.size - 2 != DELETED_KEY_SIZE;
    return is_for_key ? value->bytes : bytes_of(NULL, 0);
}

struct marker_audit sim_audit_markers(struct engine *engine, uint16_t range)
{
    struct marker_audit audit = {0};
    struct kv_read *read;
    struct bytes key;
    struct value value;
    void *cursor;
    enum err err = sim_kv.read_begin(engine_kv(engine), &read);
    if (err == OK) err = sim_kv.cursor_open(read, range, &cursor);
    ASSERT(err == OK);
    bool is_complete = marking_is_complete(&sim_kv, read);
    for (err = sim_kv.cursor_seek(cursor, bytes_of(NULL, 0), &key, &value); err == OK;
        err = sim_kv.cursor_next(cursor, &key, &value)) {
        struct bytes owner = owner_of(key, &value);
        if (owner.at == NULL) continue;
        bool has_marker = sim_kv.has_marker(read, range, key, owner) == OK;
        audit.sound += has_marker;
        if (has_marker) continue;
        bool is_awaited = !is_complete && engine_may_have_marker(engine, range, key, owner);
        audit.awaited += is_awaited;
        audit.missing += !is_awaited;
    }
    if (err == ERR_NOT_FOUND) audit.leaked = sim_kv_markers(read, range) - audit.sound;
    sim_kv.cursor_close(cursor);
    sim_kv.read_end(read);
    engine_read_done(engine);
    return audit;
}

static bool is_listed(struct kv_read *read, uint16_t range, struct bytes key, int64_t expires_ms)
{
    const struct run_stack *stack = run_set_stack(runs_of(read), range, load_u16_be(key.at));
    struct run_source source = runs_source(read);
    uint8_t at[sizeof expires_ms + RUN_KEY_MAX];
    store_u64_be(at, (uint64_t)expires_ms);
    memcpy(at + sizeof expires_ms, key.at, key.size);
    for (size_t i = 0; stack != NULL && i < stack->lists.count; i++) {
        struct bytes entry = bytes_of(at, sizeof expires_ms + key.size), stored;
        if (run_get(&source, stack->lists.at[i], entry, &stored) == OK) return true;
    }
    return false;
}

static const char *audit_key(const struct kv_ops *ops, struct kv_read *read, uint16_t range,
    struct bytes key, const struct value *value)
{
    struct run_source source = runs_source(read);
    struct bytes stored, owner = owner_of(key, value);
    struct value found;
    bool is_in_run = run_set_get(runs_of(read), &source, range, key, UINT64_MAX, &stored) == OK;
    if (ops->get(read, range, key, &found) != OK || found.version != value->version)
        return "a walk and a lookup differ";
    if (value->expires_ms > 0 && (is_in_run || value->is_unindexed) &&
        !is_listed(read, range, key, value->expires_ms))
        return "a key's expiry is in no list";
    if (is_in_run && owner.at != NULL && ops->has_marker(read, range, key, owner) != OK)
        return "a large value in a run seems to have no marker";
    return NULL;
}

const char *sim_audit_runs(struct engine *engine, uint16_t range)
{
    const struct kv_ops *ops = engine_kv_ops(engine);
    const char *problem = NULL;
    struct kv_read *read;
    struct bytes key;
    struct value value;
    uint64_t keys = 0, counted = 0;
    void *cursor;
    enum err err = ops->read_begin(engine_kv(engine), &read);
    if (err == OK) err = ops->counts(read, range, kv_add_count, &counted);
    if (err == OK) err = ops->cursor_open(read, range, &cursor);
    ASSERT(err == OK);
    for (err = ops->cursor_seek(cursor, bytes_of(NULL, 0), &key, &value);
        err == OK && problem == NULL; err = ops->cursor_next(cursor, &key, &value)) {
        problem = audit_key(ops, read, range, key, &value);
        keys++;
    }
    if (problem == NULL && err == ERR_UNREADABLE) problem = "a page of a run is missing";
    if (problem == NULL && err == ERR_NOT_FOUND &&
        (counted < keys || (counted > keys && runs_guesses(read, range) == 0)))
        problem = "the number of keys is wrong";
    ops->cursor_close(cursor);
    ops->read_end(read);
    return problem;
}
