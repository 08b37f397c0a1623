#ifndef MODULES_RESTORE_FILL_RECORDS_H
#define MODULES_RESTORE_FILL_RECORDS_H

#include "base/array.h"
#include "modules/leaderless/leaderless.h"
#include "modules/restore/fill_found.h"

/* Entries of a filling (modules/restore/fill.h) that are for buckets without leaders: the node that takes them writes
 * them as it writes what its clients do. Each may be written twice. */

struct fill_record;

/* Zeroed, with a host; then fill_records_free(). */
struct fill_records {
    struct op_host *host;
    bool checks; /* compares, and writes nothing */
    struct fill_found *found;
    ARRAY(struct fill_record *) all;
    size_t next, running;
    bool failed;
    void (*done)(struct fill_records *records); /* failed: not all are written, or could be read */
};

/* Copies the entry, a value or the record of a key (TYPE_RECORD). What shows nothing any more is left out, and noted.
 * ERR_TOO_LARGE, ERR_CORRUPT, ERR_NOMEM. */
enum err fill_records_add(struct fill_records *records, uint16_t bucket, struct bytes key,
    const struct value *value) MUST_CHECK;
/* False: nothing is under way, and done() will not come. Else it comes later, never from within. */
bool fill_records_start(struct fill_records *records);
void fill_records_free(struct fill_records *records);

#endif
