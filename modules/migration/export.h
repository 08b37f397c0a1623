#ifndef MODULES_MIGRATION_EXPORT_H
#define MODULES_MIGRATION_EXPORT_H

#include <stdatomic.h>

#include "types/rdb/file.h"

/* Converts a backup, which is a consistent point, into an RDB file. The functions block, and use no node.
 *
 * A backup has the pages of a large collection far from its key. So the backup is first unpacked into a temporary file,
 * which takes about as much disk space as the data. */

struct export_config {
    const char *folder; /* for the temporary file */
    enum rdb_target target;
    const char *bucket; /* only this one, as database 0; NULL: all */
    bool skips; /* leaves out the libraries that the target cannot load */
    bool
        is_for_import; /* Duramen loads the file, so it gets all libraries, and there are no notes */
    bool (*write)(void *ctx, struct bytes bytes); /* takes the RDB file */
    void (*note)(void *ctx, const char *text); /* takes what the user should know about it */
    void *ctx;
    const atomic_bool *stop; /* may be NULL */
};

struct rdb_export;

/* NULL: no memory. */
struct rdb_export *export_open(const struct export_config *config);
void export_close(struct rdb_export *self);
/* These return NULL, or an error message that lasts as long as the export.
 *
 * Takes the next bytes of the backup. */
const char *export_add(struct rdb_export *self, struct bytes backup);
/* Call after the last bytes: writes the file. Data that the target cannot load is refused before the first byte. */
const char *export_finish(struct rdb_export *self, uint64_t *keys_out);
/* After that: the commands in RESP that create the search indexes, which only Duramen finds in the file. Empty if there
 * are none. */
struct bytes export_index_commands(const struct rdb_export *self);

#endif
