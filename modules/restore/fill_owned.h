#ifndef MODULES_RESTORE_FILL_OWNED_H
#define MODULES_RESTORE_FILL_OWNED_H

#include "base/array.h"
#include "exec/wire/wire.h"
#include "modules/restore/fill_found.h"

/* Entries of a filling (modules/restore/fill.h) for keys of directory buckets that clients use already: they are where
 * the right to them is. So they are written, and compared, by commands that fetch the right, as clients' commands
 * do. */

struct fill_owned_key;

/* Zeroed, with a host; then fill_owned_free(). */
struct fill_owned {
    struct op_host *host;
    bool checks; /* compares, and writes nothing */
    struct fill_found *found;
    ARRAY(struct fill_owned_key *) all;
    size_t next, running;
    struct answer_failure failure; /* ANSWER_SOUND: none */
    void (*done)(struct fill_owned *owned);
};

/* Copies the entry. ERR_NOMEM. */
enum err fill_owned_add(
    struct fill_owned *owned, uint16_t bucket, const struct forward_entry *entry) MUST_CHECK;
/* False: nothing is under way, and done() will not come. Else it comes later, never from within. */
bool fill_owned_start(struct fill_owned *owned);
void fill_owned_free(struct fill_owned *owned);

#endif
