#ifndef TESTS_STORAGE_APPENDED_H
#define TESTS_STORAGE_APPENDED_H

#include <stdlib.h>

#include "base/ring.h"
#include "wal/wal.h"

/* Copies of the entries that a test has appended to the log and not applied yet, as a replica keeps its own.
 * Zero-initialised is empty. */
struct appended {
    RING(struct wal_record) records;
};

static inline void appended_add(
    struct appended *appended, lsn_t lsn, uint16_t range, struct bytes payload)
{
    struct wal_record *record = RING_ADD(&appended->records);
    void *copy = malloc(payload.size);
    ASSERT(record != NULL && copy != NULL);
    memcpy(copy, payload.at, payload.size);
    *record = (struct wal_record){lsn, range, WAL_RECORD_ENTRY, bytes_of(copy, payload.size)};
}

/* Forgets the entries up to `lsn`, and returns the record after it: an entry, or else a MARK. */
static inline struct wal_record appended_after(struct appended *appended, lsn_t lsn)
{
    struct wal_record *first;
    while ((first = RING_FIRST(&appended->records)) != NULL && first->lsn <= lsn) {
        free((void *)first->payload.at);
        RING_DROP(&appended->records);
    }
    if (first != NULL && first->lsn == lsn + 1) return *first;
    return (struct wal_record){.lsn = lsn + 1, .type = WAL_RECORD_MARK};
}

static inline void appended_deinit(struct appended *appended)
{
    (void)appended_after(appended, UINT64_MAX);
    free(appended->records.at);
    *appended = (struct appended){0};
}

#endif
