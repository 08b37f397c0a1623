#ifndef STORAGE_CHECKPOINT_UNDO_LOG_H
#define STORAGE_CHECKPOINT_UNDO_LOG_H

#include "storage/kv/kv.h"

/* Keeps the store readable as of one checkpoint, without holding a snapshot. LMDB reuses no page while one is held, so
 * its file would grow by several pages for each key that is written during a backup.
 *
 * Before a later checkpoint first changes a key, it appends the old value to a temporary file. A reader takes short
 * snapshots, skips the values with newer versions, and merges the file in. Where that cannot work (a flush, an
 * installed snapshot, a full disk), the log pins a snapshot after all. */

struct undo_log;
struct undo_cursor;

/* ---- for the engine's owner ---- */

/* No checkpoint may be running. Without a `folder` the file is in memory. */
enum err undo_log_open(const struct kv_ops *ops, struct kv *kv, uint32_t ranges, const char *folder,
    struct undo_log **log_out) MUST_CHECK;
/* Call when the log has no more readers. It is freed once checkpoints have released it, too. */
void undo_log_close(struct undo_log *log);
/* A checkpoint borrows the log. Both accept NULL. */
struct undo_log *undo_log_hold(struct undo_log *log);
void undo_log_release(struct undo_log *log);
/* Returns at least the number of keys that the range had. */
uint64_t undo_log_keys(const struct undo_log *log, uint16_t range);

/* ---- for writers ---- */

/* Call before these sorted keys are changed. `read` is a snapshot of the present store. */
void undo_log_save(struct undo_log *log, struct kv_read *read, uint16_t range,
    const struct kv_ahead *keys, size_t count);
/* Call before any other change, from any thread. */
void undo_log_pin(struct undo_log *log);

/* ---- for one reader at a time ---- */

/* Begins with the first key that is not before `first`. */
enum err undo_cursor_open(struct undo_log *log, uint16_t range, struct bytes first,
    struct undo_cursor **cursor_out) MUST_CHECK;
/* As kv_ops.cursor_next(). ERR_UNREADABLE also if a walk of the whole range has not found all of its keys. */
enum err undo_cursor_next(
    struct undo_cursor *cursor, struct bytes *key_out, struct value *value_out) MUST_CHECK;
/* Frees the cursor's copy of a large value. The value that it has last returned becomes invalid. */
void undo_cursor_drop_value(struct undo_cursor *cursor);
void undo_cursor_close(struct undo_cursor *cursor);
/* Ends the reader's snapshot until a cursor moves again. What the cursors have returned stays valid. */
void undo_log_pause(struct undo_log *log);
/* Call when the reader has all that it needs. Checkpoints then save no more values. */
void undo_log_finish(struct undo_log *log);

#endif
