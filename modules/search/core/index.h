#ifndef MODULES_SEARCH_CORE_INDEX_H
#define MODULES_SEARCH_CORE_INDEX_H

#include "modules/search/core/catalog.h"
#include "modules/search/core/tree.h"

/* One index. Each document in it has a *number*. Numbers rise and are never reused: a document whose text or vectors
 * change gives its number up, and gets a new one. So postings and vectors are only ever appended.
 *
 * index_update() brings the index in line with one key, by comparing the key with what the index has of it. It needs
 * no old value, and a needless call changes nothing. */

/* What every change of a document rewrites. */
struct index_state {
    uint64_t next_number; /* numbers begin at 0 */
    uint64_t first_fresh; /* the words of lower numbers are in segments, or are long texts */
    uint64_t
        fresh_bytes; /* of the words from there on; removed documents count until all are flushed */
    uint64_t documents,
        total_length; /* of the documents that have a number, even if they have expired */
    uint64_t expiring; /* entries for expiries in `values` */
    bool
        is_backfilling; /* keys from before FT.CREATE or FT.ALTER may be missing, so searches must wait */
    struct tree_header values;
};

struct index {
    struct search *search;
    uint32_t number;
    struct schema schema;
    uint64_t seed; /* of hashes and codes */
    uint64_t words_version; /* of the program that has built it */
    bool may_lack_keys; /* SKIPINITIALSCAN was given, to FT.CREATE or to an FT.ALTER */
    struct index_state state;

    /* Only for this folder: */
    bool is_changed;
    struct open_tree *values; /* NULL: unchanged */
    struct filter *filter; /* extract.c's; NULL: not parsed yet */
    struct window_spans *empty_windows; /* numbers.c's; NULL: not read yet */
    struct number_set *expired; /* by index_prepare_query(); NULL: none */
    uint64_t expired_length;
};

static inline struct record_key index_record(
    const struct index *index, uint32_t table, uint64_t number)
{
    return (struct record_key){index->number, table, number};
}

/* Returns the number of fresh documents, or more if they are large. Every query for a word reads them. */
static inline uint64_t index_fresh_weight(const struct index *index)
{
    enum { BYTES_PER_DOCUMENT = 4096 };
    uint64_t count = index->state.next_number - index->state.first_fresh;
    uint64_t by_size = index->state.fresh_bytes / BYTES_PER_DOCUMENT;
    return count > by_size ? count : by_size;
}

/* ---- index.c; NULL: the operation has ended ---- */

struct index *index_open(struct search *search, const struct catalog_entry *entry);
/* Stores what index_update() and the upkeep have changed. The index stays open. */
void index_save(struct index *index);
/* Adds an index to the catalog, which the caller saves. */
struct index *index_create(struct search *search, struct catalog *catalog, struct bytes name,
    const struct schema *schema, uint64_t seed);
/* Adds at least one field, and stores the index. */
void index_alter(struct index *index, struct arguments fields, bool skips_existing);
/* Replaces an index by an empty one with the same definition, which a backfill then fills. The caller saves the
 * catalog. */
void index_rebuild(struct search *search, struct catalog *catalog, struct catalog_entry *entry);
/* Returns whether another tokenizer or stemmer has built the index, so that it must be rebuilt. */
bool index_is_outdated(const struct index *index);

/* ---- update.c ---- */

/* The key must have one of the index's prefixes. `only_expiry`: nothing else of it has changed since the last call. */
void index_update(struct index *index, struct bytes key, bool only_expiry);

/* The documents that were left out because of a bad value. */
struct index_failure {
    uint64_t count;
    struct bytes error, key; /* of the last one */
};
/* Returns one for each field, and then one for the whole index. */
struct index_failure *index_failures(struct index *index);

/* ---- backfill.c ---- */

/* Has the existing keys indexed: those of uncommitted writes at once, and the others by index_backfill(). */
void index_begin_backfill(struct index *index);
/* Indexes the next keys, for about so many steps. */
void index_backfill(struct index *index, uint64_t steps);
/* Returns how many keys the running backfill has visited. */
uint64_t index_backfilled(struct index *index);

/* ---- expiry.c ---- */

enum expiry_kind { EXPIRY_OF_KEY, EXPIRY_OF_FIELD };
/* Updates some of the documents whose keys had expired by then. Returns false if there were none. */
bool index_remove_expired(struct index *index, int64_t until_ms);
/* Updates the documents with expired fields in an overlay; the index must not be saved afterwards. False: they are too
 * many, and the index is unchanged. The caller must then wait for the removal of these fields. */
bool index_overlay_expired_fields(struct index *index);
/* Call before a query. Does the same, and hides the documents that have expired. Sets *latest_ms_out to the latest of
 * all these expiries, or 0. */
bool index_prepare_query(struct index *index, int64_t *latest_ms_out);

/* ---- merge.c ---- */

struct upkeep_limits {
    uint64_t steps; /* of one slice */
    uint32_t fresh_min; /* so many fresh documents become a segment */
    bool is_idle; /* no writes come, so fewer segments are worth more merging */
};
/* Does one slice of the work on segments: a flush, a merge, or garbage collection. Returns false if there was none. */
bool index_tend_segments(struct index *index, const struct upkeep_limits *limits);

/* ---- check.c ---- */

/* Compares the whole index with the keys of its bucket, and calls found() for each difference. `key` may be empty. */
void index_check(struct index *index,
    void (*found)(void *ctx, struct bytes key, const char *problem), void *ctx);

#endif
