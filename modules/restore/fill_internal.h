#ifndef MODULES_RESTORE_FILL_INTERNAL_H
#define MODULES_RESTORE_FILL_INTERNAL_H

#include "base/array.h"
#include "exec/call/host.h"
#include "exec/wire/wire.h"

/* What the files of an online restore (modules/restore/fill.h) share: the results for entries, and direct writes. */

/* Returns the value of an entry of FORWARD_FILL, which carries the flags as its version. */
static inline struct value fill_value_of(const struct forward_entry *entry)
{
    return (struct value){
        .bytes = entry->value, .expires_ms = entry->expires_ms, .flags = (uint8_t)entry->version};
}

enum fill_fate {
    FILL_ELSEWHERE = 1, /* the key of a directory bucket is leased to another range than its own */
    FILL_EXPIRED, /* or evicted, or a large collection that was deleted: absent, and no error */
    FILL_MISSING,
    FILL_DIFFERENT,
};

struct fill_found {
    const struct node *node;
    uint64_t keys; /* client keys that are present */
    uint64_t wrong; /* entries that are missing or different */
    char first[160]; /* one of them, for people */
};
/* Counts an entry that is missing, or differs from what was restored. */
void fill_note(struct fill_found *found, uint16_t bucket, struct bytes key, enum fill_fate fate);

/* The entries that the coordinating node writes itself, as it writes a client's keys, because no range can put them in
 * a transaction. Each may be written twice. */
struct fill_direct {
    struct op_host *host;
    bool checks; /* compares, and writes nothing */
    struct fill_found *found;
    ARRAY(struct fill_entry *) entries;
    size_t leaderless; /* entries, from the first, that are for buckets without leaders */
    size_t next, running;
    struct answer_failure failure; /* the first; ANSWER_SOUND: none */
    void (*done)(struct fill_direct *direct);
};

/* Copies an entry for a bucket without leaders: a value, or the record of a key (TYPE_RECORD). An entry that shows
 * nothing any more is only counted as expired. ERR_TOO_LARGE, ERR_CORRUPT, ERR_NOMEM. */
enum err fill_direct_add_leaderless(struct fill_direct *direct, uint16_t bucket, struct bytes key,
    const struct value *value) MUST_CHECK;
/* Copies an entry whose lease has moved (FILL_ELSEWHERE); these are added after all others. ERR_NOMEM. */
enum err fill_direct_add(struct fill_direct *direct, uint16_t bucket, struct bytes key,
    const struct value *value) MUST_CHECK;
/* Writes or compares all entries, and then calls done(): at once, if no entry is in flight. */
void fill_direct_run(struct fill_direct *direct);
/* Cancels what is in flight, and frees the entries. */
void fill_direct_deinit(struct fill_direct *direct);

#endif
