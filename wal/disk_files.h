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

/* Creates the folder (mode 0700) if it is absent, and opens it. */
enum err disk_files_init(struct disk_files *files, const char *folder, bool direct) MUST_CHECK;
/* Closes the folder; files that are open stay open. */
void disk_files_deinit(struct disk_files *files);
/* Fills in the blocking calls, write_durable included; the caller sets ctx. */
void disk_files_table(struct disk *disk);
/* disk_close() of what disk_folder_open() made. */
void disk_folder_close(struct disk *disk);
/* Makes a file, writes a block durably through submit() and poll(), reads it back and removes it. */
enum err disk_probe(const struct disk *disk) MUST_CHECK;

#endif
