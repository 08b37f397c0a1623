#ifndef MODULES_SEARCH_CORE_ENTRIES_H
#define MODULES_SEARCH_CORE_ENTRIES_H

#include "modules/search/core/numbers.h"

/* What an index has of a document, apart from its words and vectors.
 *
 * An *entry* is one tag, number, place or expiry: a u16 code that says which field it is of, and a value whose bytes
 * sort as the values do. The tree of values has each entry, followed by the document's number. The document's record
 * has them too, so that an update knows what to remove, and a query can test a few documents without the tree. */

enum { CODE_SIZE = 2, NUMBER_SIZE = 6 };
enum {
    /* The document's words are in TABLE_LONG_TEXTS. The entry has no value. */
    CODE_LONG_TEXT = 0xefff,
    /* Plus an enum expiry_kind. The value is a u64 time, and the document's u32 length. */
    CODE_EXPIRY = 0xf000,
};
enum { EXPIRY_ENTRY_SIZE = CODE_SIZE + 8 + 4 };

/* The value is a tag and a zero byte, or a sortable_real() of a number or of a place's score. */
static inline uint16_t code_of_values(const struct field *field)
{
    return 2 * field->number;
}

/* The entry has no value. */
static inline uint16_t code_of_missing(const struct field *field)
{
    return (uint16_t)(2 * field->number + 1);
}

static inline uint64_t sortable_real(double real)
{
    real += 0.0; /* turns -0 into 0 */
    uint64_t bits = load_u64(&real);
    return bits >> 63 != 0 ? ~bits : bits | UINT64_C(1) << 63;
}

static inline double real_of_sortable(uint64_t sortable)
{
    double real;
    store_u64(&real, sortable >> 63 != 0 ? sortable & ~(UINT64_C(1) << 63) : ~sortable);
    return real;
}

/* Returns an entry in the work's memory. For a tag, `terminates` adds the zero byte. */
struct bytes entry_begin(struct work *work, uint16_t code, struct bytes value, bool terminates);
struct bytes entry_of_number(struct work *work, uint16_t code, uint64_t number);
/* Returns the key of an entry in the tree of values. */
struct bytes entry_key(struct work *work, struct bytes entry, uint64_t number);
/* Takes such a key apart. False: it is malformed, and the operation has ended. */
bool entry_split(
    struct search *search, struct bytes key, struct bytes *entry_out, uint64_t *number_out);

struct document_record {
    uint64_t number;
    /* The document is not in the index, and its number is given up. It has a record only because that may change when
     * one of its fields expires. */
    bool is_left_out;
    struct bytes key;
    uint32_t length; /* its words, each counted by the weight of its field */
    uint64_t content; /* a hash of its text and its vectors */
    struct bytes entries; /* sorted, each as append_sized() writes it */
};

/* The record must exist. False: the operation has ended. */
bool document_record_get(struct index *index, uint64_t number, struct document_record *record_out);
/* Prefetches the records of the next few documents of a window, from this offset on. Returns the offset behind them. */
uint32_t document_records_prefetch(
    struct index *index, uint64_t window, const struct bitmap *documents, uint32_t offset);
void document_record_put(struct index *index, const struct document_record *record);
/* Finds the record of a key. False: it has none. */
bool document_record_find(
    struct index *index, struct bytes key, struct document_record *record_out);
/* Changes the number under which the key is found. NO_NUMBER as `from` adds the key, and as `to` removes it. */
#define NO_NUMBER UINT64_MAX
void document_record_renumber(struct index *index, struct bytes key, uint64_t from, uint64_t to);
/* Takes the next entry off a record's list. False: none is left. */
bool entry_next(struct search *search, struct bytes *entries, struct bytes *entry_out);

#endif
