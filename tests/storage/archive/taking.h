#ifndef TESTS_STORAGE_ARCHIVE_TAKING_H
#define TESTS_STORAGE_ARCHIVE_TAKING_H

#include "storage/archive/backup.h"
#include "storage/archive/part.h"

/* The backup of one engine, step by step and in one thread, as a node alone takes it. */

struct taking {
    struct engine *engine;
    struct image *image;
    struct backup_part *part;
    struct backup_writer writer;
    struct buffer out; /* the file so far */
    bool background; /* a thread makes the blocks; set it before taking_fix() */
};

void taking_begin(struct taking *taking, struct engine *engine);
/* The moment may be chosen. Until then: turns of the engine. */
bool taking_is_ready(const struct taking *taking);
/* Runs the engine until taking_is_ready(). */
void taking_wait(struct taking *taking);
/* This is the moment, at which the ranges 0 to `ranges` are where `metas` says. ERR_CLOSED: a range is not there. */
enum err taking_fix(
    struct taking *taking, const struct range_meta *metas, uint32_t ranges, lsn_t lsn) MUST_CHECK;
/* ERR_NOT_FOUND: the file is complete. */
enum err taking_next(struct taking *taking) MUST_CHECK;
/* Also before its end. */
void taking_end(struct taking *taking);

#endif
