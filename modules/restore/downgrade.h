#ifndef MODULES_RESTORE_DOWNGRADE_H
#define MODULES_RESTORE_DOWNGRADE_H

#include <stdatomic.h>

#include "base/bytes.h"
#include "cluster/node/node.h"

/* Converts a backup into an older format, which that format's release can verify and restore
 * (docs/formats/backup.md#older-commands). A backup that needs no change passes through. Any other is first unpacked
 * into a temporary file. The functions block, and use no node. */

struct downgrade_config {
    uint32_t format; /* the newest that the reader knows; below BACKUP_FORMAT */
    const char *folder; /* for the temporary file */
    /* A reader gives up on a silent node, so it gets a few bytes of the header at this interval. */
    uint64_t keepalive_ms;
    bool (*write)(void *ctx, struct bytes bytes);
    void *ctx;
    enum node_lock (*decode_lock)(struct bytes record, uint16_t bucket); /* of a migration */
    const atomic_bool *stop; /* may be NULL */
};

struct downgrade;

/* NULL: no memory. */
struct downgrade *downgrade_open(const struct downgrade_config *config);
void downgrade_close(struct downgrade *self);
/* Takes the next bytes of the backup; the first call must have its whole header. False: the conversion has failed. */
bool downgrade_add(struct downgrade *self, struct bytes backup);
/* Writes the file, after the last bytes or a failure. Returns NULL, or why there is no complete file; the text lasts
 * until downgrade_close(). If bytes were written, the file ends with that reason too, where its format allows. */
const char *downgrade_finish(struct downgrade *self);

#endif
