#ifndef WAL_DISK_FILES_H
#define WAL_DISK_FILES_H

#include <stdatomic.h>

#include "base/io.h"
#include "wal/wal.h"

/* All blocking calls of a disk on a real folder; both back ends share them. It is the first
 * member of their contexts, so that its functions take either. */
struct disk_files {
    int folder;
    bool direct; /* DISK_DIRECT means O_DIRECT */
    atomic_bool sync_by_write; /* RWF_DSYNC works; else fdatasync after the write */
};

/* Creates the folder (mode 0700) if it is absent, and opens it as a disk that has only the blocking calls. Its ctx has
 * `ctx_size` bytes: a struct disk_files, then zeros for the back end. */
enum err disk_files_open(const char *folder, const char *name, bool direct, size_t ctx_size,
    struct disk *disk_out) MUST_CHECK;
/* Closes the folder and frees ctx; files that are open stay open. */
void disk_files_close(struct disk *disk);
/* Makes a file, writes a block durably through submit() and poll(), reads it back and removes it. */
enum err disk_probe(const struct disk *disk) MUST_CHECK;

#endif
