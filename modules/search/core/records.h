#ifndef MODULES_SEARCH_CORE_RECORDS_H
#define MODULES_SEARCH_CORE_RECORDS_H

#include "modules/search/core/search.h"
#include "storage/index_id.h"

/* The records of indexes are stored as the pages of collections are, under reserved ids (storage/index_id.h). So
 * replication, backups, quotas, patches and FLUSHDB need nothing for them. Each id is a *table* of one index, in which
 * a number finds a record. */

/* The tables of an index. The index number 0 has those of the whole bucket. */
enum {
    TABLE_META,
    TABLE_KEYS, /* by the hash of a key: the numbers of its documents */
    TABLE_DOCUMENTS, /* by the number of a document */
    TABLE_DELETED, /* by window: a bitmap of the numbers that were given up */
    TABLE_FRESH, /* by the number of a document: its words, until a segment has them */
    TABLE_VALUES, /* the pages of the tree of tags, numbers, places and expiries */
    TABLE_CURSORS, /* the rows that FT.CURSOR READ has yet to return */
    TABLE_LONG_TEXTS, /* by the number of a document: its words, if they are too many for a segment */
    TABLE_VECTORS = 1 << 12, /* plus the number of the field */
    TABLE_CODES = 2 << 12, /* likewise */
    TABLE_SEGMENTS = 1 << 16, /* and all higher ones: the pages of a segment */
};

/* The records of an index's TABLE_META. storage/index_id.h has those of the bucket. */
enum {
    META_SCHEMA = 1,
    META_STATE,
    META_SEGMENTS,
    META_EMPTY_WINDOWS,
    META_FAILURES,
    META_BACKFILL
};

struct record_key {
    uint32_t index, table;
    uint64_t number;
};

/* Writes the key of the record in the bucket of pages. */
struct bytes record_key_bytes(uint16_t slot, struct record_key key, uint8_t at[PART_KEY_SIZE]);

/* False: there is no such record, or the operation has ended; *record_out then has no bytes. The bytes are valid until
 * the scratch_release() of an earlier mark. */
bool record_read(struct search *search, struct record_key key, struct value *record_out);
/* Returns the bytes of a record that must exist. */
struct bytes record_must_get(struct search *search, struct record_key key);
/* `old` is what record_read() has returned for the key, so that the WAL may get a patch; or NULL. */
void record_put(
    struct search *search, struct record_key key, struct bytes bytes, const struct value *old);
void record_remove(struct search *search, struct record_key key);
/* Says that these records of the table in `key` will be read soon. */
void records_prefetch(
    struct search *search, struct record_key key, const uint64_t *numbers, size_t count);

/* From now on, writes stay in the operation's memory, where only its own reads find them. */
void records_use_overlay(struct search *search);
/* Forgets those writes, if there were any. Later ones are stored again. */
void records_drop_overlay(struct search *search);
/* Returns the store for the pages of a tree, which respects the overlay. */
struct collection_store *records_store(struct search *search);

#endif
