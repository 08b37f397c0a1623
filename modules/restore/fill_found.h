#ifndef MODULES_RESTORE_FILL_FOUND_H
#define MODULES_RESTORE_FILL_FOUND_H

#include "exec/call/host.h"

/* What became of the entries of a filling (modules/restore/fill.h), as far as something is to be said of them. */

enum fill_fate {
    FILL_ELSEWHERE = 1, /* the right to the key of a directory bucket is not where it hashes to */
    FILL_EXPIRED, /* or evicted, or a large collection that was deleted: absent, and no error */
    FILL_MISSING,
    FILL_DIFFERENT,
};

struct fill_found {
    const struct node *node;
    uint64_t keys; /* of clients, that are here */
    uint64_t wrong; /* entries that are missing or different */
    char first[160]; /* one of them, for people */
};
/* For people; never NULL. */
const char *fill_bucket_name(const struct node *node, uint16_t bucket);
/* Counts an entry that is not here as it was put. */
void fill_note(struct fill_found *found, uint16_t bucket, struct bytes key, enum fill_fate fate);

#endif
