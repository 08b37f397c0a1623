#ifndef MODULES_RESTORE_SPOOL_H
#define MODULES_RESTORE_SPOOL_H

#include <stdatomic.h>

#include "modules/restore/fill_source.h"
#include "storage/archive/backup.h"
#include "types/collection/collection.h"

/* A backup that is unpacked into a temporary file, for a conversion that reads it in another order: a backup has the
 * pages of a collection far from its key, and may have range 0 last. The file takes about as much disk space as the
 * data. The functions block, and use no node. */

enum { SPOOL_WINDOWS_MAX = 32 };

struct spool {
    struct collection_store store; /* must be first; reads the pages for spool_open_collection() */
    const char *folder, *advice;
    const atomic_bool *stop;
    char failure[400];
    struct backup_check check;
    struct source source;
    /* private to spool.c: */
    uint64_t pages; /* where the open collection's pages are */
    int fd;
    uint8_t *map;
    uint64_t size;
    ARRAY(struct spool_run) runs;
    ARRAY(struct spool_join) joins; /* of the open collection, in the file behind `size` */
    uint64_t windows[SPOOL_WINDOWS_MAX]; /* of the file, that may be resident */
    size_t window_count;
};

/* `spool` must be zeroed. `advice` ends the message about a full disk. `stop` may be NULL. */
void spool_init(
    struct spool *spool, const char *folder, const char *advice, const atomic_bool *stop);
void spool_deinit(struct spool *spool);

/* The first failure counts, and ends all reading. */
void spool_fail(struct spool *spool, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Returns its message, or NULL. */
const char *spool_failure(struct spool *spool);

/* Takes the next bytes of the backup. */
void spool_add(struct spool *spool, struct bytes backup);
/* After the last bytes: completes `source`, in which each bucket keeps its id, and allows the calls below. */
void spool_seal(struct spool *spool);

/* The entry borrows until spool_deinit(). */
typedef void spool_visitor(struct spool *spool, struct backup_entry entry);
/* Visits a range's entries whose stored_plain() number is from `first` to `last`. They come in the order of that
 * number, the staged ones after the plain ones, and then in the order of their keys. */
void spool_visit(
    struct spool *spool, uint16_t range, uint16_t first, uint16_t last, spool_visitor *visit);
void spool_visit_all(struct spool *spool, spool_visitor *visit);
/* Has spool->store read the pages of the bucket with this range and stored number. */
void spool_select_pages(struct spool *spool, uint16_t range, uint16_t bucket);
/* As collection_open(), for the value of a key with this range and stored number. Lifts the limits of the work. */
struct collection *spool_open_collection(struct spool *spool, struct work *work, uint16_t range,
    uint16_t bucket, const struct value *value);

#endif
