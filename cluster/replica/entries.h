#ifndef CLUSTER_REPLICA_ENTRIES_H
#define CLUSTER_REPLICA_ENTRIES_H

#include "base/bytes.h"
#include "base/err.h"
#include "base/ring.h"
#include "wal/wal.h"

/* The entries of one group that are in memory: a gapless run of indexes, newest at the end. Older ones are on disk
 * only; samples say where in the log to start reading for them. */

struct entry {
    uint64_t index, term;
    lsn_t lsn;
    uint64_t author; /* as past_entry has it */
    /* The same effects with whole pages in the place of patches, or NULL. The leader that has proposed the entry keeps
     * them until it has applied them, and its pending view points there. */
    struct entry *whole;
    uint32_t size;
    uint16_t spare; /* bytes allocated behind `size` */
    uint8_t kind;
    bool shared; /* further writes may join it until it is logged */
    uint8_t data[];
};

struct entry_sample {
    uint64_t index;
    lsn_t lsn; /* no entry from `index` on is in the log before this */
};

struct entries {
    RING(struct entry *) ring;
    uint64_t first; /* index of the oldest in memory; first + ring.count is the next to come */
    RING(struct entry_sample) samples; /* ascending in both */
    size_t bytes;
};

void entries_deinit(struct entries *entries);
/* Forgets everything, samples too; the next to come is `next`. Also initialises a zeroed struct. */
void entries_reset(struct entries *entries, uint64_t next);
/* A new entry with room for `size` bytes, to be filled and given to entries_add(). NULL: no memory. */
struct entry *entry_new(uint64_t index, uint64_t term, uint8_t kind, size_t size);
/* The same, with a copy of `data`. */
struct entry *entry_copy(uint64_t index, uint64_t term, uint8_t kind, struct bytes data);
/* The bytes that it takes, with `whole`. */
size_t entry_memory(const struct entry *entry);
/* Frees `whole` too. */
void entry_free(struct entry *entry);
/* Takes ownership; index must be the next to come. ERR_NOMEM: the caller keeps it. */
enum err entries_add(struct entries *entries, struct entry *entry) MUST_CHECK;
/* NULL if not in memory. */
struct entry *entries_get(const struct entries *entries, uint64_t index);
/* Drops entries from `index` on (they are void). */
void entries_truncate(struct entries *entries, uint64_t index);
/* Takes the `whole` from an entry that is in memory, and gives it to the caller. */
struct entry *entries_take_whole(struct entries *entries, struct entry *entry);
/* Drops the oldest, and gives it to the caller. */
struct entry *entries_take_oldest(struct entries *entries);
/* Notes that entry `index` is logged at lsn. */
void entries_logged(struct entries *entries, uint64_t index, lsn_t lsn);
/* Adds a sample: entry `index`, which may be the next to come, is not in the log before lsn. */
void entries_mark(struct entries *entries, uint64_t index, lsn_t lsn);
/* Entry `index` and those after it are logged anew, from lsn on. */
void entries_moved(struct entries *entries, uint64_t index, lsn_t lsn);
/* Where to read from to find entry `index`; 0: the log may not have it any more. */
lsn_t entries_lsn(const struct entries *entries, uint64_t index);
/* The log has lost what is at or before `lsn`; returns the lowest index that can be read (from disk or memory). */
uint64_t entries_trimmed(struct entries *entries, lsn_t lsn);

#endif
