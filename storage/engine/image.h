#ifndef STORAGE_ENGINE_IMAGE_H
#define STORAGE_ENGINE_IMAGE_H

#include "storage/checkpoint/undo_log.h"
#include "storage/engine/engine.h"

/* The data of all ranges as of one moment that the owner chooses, kept while the node goes on.
 *
 * The store alone knows no such moment: a checkpoint brings it to where the memtable was sealed, some time later. So an
 * image is the store as of one checkpoint, and beside it, in memory, what was applied from that seal up to the moment.
 * No write has to wait for this. An undo log keeps the values that later checkpoints replace.
 *
 * Calls belong to the engine's owner unless said otherwise. */

struct image;

/* Asks for a checkpoint, from whose seal on the image follows what is applied. ERR_BUSY: there is an image already, or
 * too many wait for a checkpoint; ERR_NOMEM. To be closed before the engine. */
enum err image_open(struct engine *engine, struct image **image_out) MUST_CHECK;
/* OK: the moment may be chosen. ERR_AGAIN: the checkpoint is not done (the engine's wake() follows). Else it has
 * failed: ERR_FULL, more was written meanwhile than the memtables may have of memory; ERR_NOMEM; as kv_ops. */
enum err image_state(const struct image *image) MUST_CHECK;
/* This is the moment: what is applied from now on is not in the image. image_state() is OK. */
void image_fix(struct image *image);
/* Applies an entry to a fixed image alone, before anybody reads it. `may_be_ahead`: the store may have later versions
 * of pages. ERR_CORRUPT, ERR_NOMEM; after an error the range is of no use. */
enum err image_add_entry(
    struct image *image, uint64_t index, struct bytes effects, bool may_be_ahead) MUST_CHECK;
/* The range's data is in the image. False: a snapshot was being installed, or has been, since it was opened. */
bool image_has(const struct image *image, uint16_t range);
/* About how many keys the range has in it; for showing progress. */
uint64_t image_estimate(const struct image *image, uint16_t range);
/* NULL without an image, or until its checkpoint is done. A reader pauses the log before it waits. */
struct undo_log *image_undo_log(const struct image *image);
/* At any time, while nobody reads it. */
void image_close(struct image *image);

/* Walks a range of an image that is fixed, in key order. All cursors of an image belong to one thread at a time, which
 * may be another than the owner's. */
struct image_cursor {
    struct image *image;
    struct undo_cursor *store;
    struct memtable_cursor later;
    struct bytes key; /* the store's entry, if there is one */
    struct value value;
    enum err found; /* how it was found: OK, ERR_CORRUPT; ERR_NOT_FOUND: the store has no more */
    bool taken; /* it was given: the next one is due */
    uint16_t range;
};
/* Begins with the first key that is not before `first`. */
enum err image_cursor_open(struct image *image, uint16_t range, struct bytes first,
    struct image_cursor *cursor_out) MUST_CHECK;
/* Key and value borrow until the next call. ERR_NOT_FOUND at the end; ERR_CORRUPT: this value is damaged. */
enum err image_cursor_next(
    struct image_cursor *cursor, struct bytes *key_out, struct value *value_out) MUST_CHECK;
/* As undo_cursor_drop_value(). */
void image_cursor_drop_value(struct image_cursor *cursor);
void image_cursor_close(struct image_cursor *cursor);

/* ---- for the engine ---- */

/* A memtable was sealed. */
void image_on_seal(struct image *image);
/* Returns whether image_on_effect() needs whole values now. `image` may be NULL. */
bool image_takes_effects(const struct image *image);
/* The effect of entry `version` was applied. */
void image_on_effect(struct image *image, const struct effect *effect, uint64_t version);
/* The range's data is about to be replaced. */
void image_on_install(struct image *image, uint16_t range);
/* Until its moment, an image keeps a copy of every write. Large ones wait for that moment, for some seconds. */
bool image_delays_write(const struct image *image, size_t size);

#endif
