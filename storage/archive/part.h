#ifndef STORAGE_ARCHIVE_PART_H
#define STORAGE_ARCHIVE_PART_H

#include "base/buffer.h"
#include "storage/engine/image.h"

/* What one node has to give to a backup: some ranges of an image, as compressed blocks that lack only their place in
 * the file (storage/archive/backup_format.h). A thread of its own makes a few blocks ahead, so that the pace of who
 * takes them reaches the disk; without `background` they are made when they are asked for. */

struct backup_part;

struct backup_part_config {
    struct image *image; /* fixed, and not closed before the part is */
    const uint16_t *ranges; /* copied */
    uint32_t count;
    /* The node's own range, and what a backup has of what is in it (docs/formats/backup.md): record() appends that, or
     * nothing, also from the thread. Its keys begin with the number of the range they belong to, which `key` lacks.
     * NULL: there is no such range. ERR_CORRUPT, ERR_NOMEM. */
    uint16_t local;
    enum err (*record)(struct bytes key, struct bytes stored, struct buffer *out);
    /* What stands in the place of range 0's record of the level; size 0: nothing does. */
    uint8_t level[64];
    size_t level_size;
    bool background;
    void *wake_ctx;
    void (*wake)(
        void *wake_ctx); /* from the thread: backup_part_next() has something. May be NULL */
};

enum err backup_part_open(
    const struct backup_part_config *config, struct backup_part **part_out) MUST_CHECK;
/* The next block: `block_out`, which is empty, gets it and its memory. ERR_AGAIN: not yet, wake() follows;
 * ERR_NOT_FOUND: there are no more; else why it failed (ERR_CORRUPT: a damaged value). */
enum err backup_part_next(struct backup_part *part, struct buffer *block_out) MUST_CHECK;
/* Frees the part if the thread has ended, or `wait`s for that. False: it has not. */
bool backup_part_close(struct backup_part *part, bool wait) MUST_CHECK;

#endif
