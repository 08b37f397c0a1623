#ifndef MODULES_SEARCH_CORE_POSTINGS_H
#define MODULES_SEARCH_CORE_POSTINGS_H

#include "base/varint.h"
#include "modules/search/core/extract.h"

/* The two stored forms of text: the words of one document in their order, and the postings of one term. A *term* is a
 * word, or STEM_MARK and the stem of words that differ from it. docs/formats/search.md has the bytes. */

enum { STEM_MARK = 1 };

/* ---- the words of a fresh document ---- */

/* Returns the record of a document's words in search->scratch, with no bytes if it has none. */
struct bytes words_encode(struct index *index, const struct extract *extract, uint32_t *length_out);
/* Returns how often the document has its most frequent word, by the weights of the fields; at least 1. Only TFIDF needs
 * this, so it is not stored, and the document is read. */
double words_highest_frequency(struct index *index, uint64_t number);

struct word_reader {
    struct search *search;
    struct bytes rest;
    uint32_t length; /* of the document */
    /* The word that was read last: */
    struct bytes word;
    uint8_t field; /* its text_number */
    uint32_t position; /* in the document, from 1 */
};

struct word_reader word_reader_of(struct search *search, struct bytes record);
/* Takes what stands between two fields, or two values of one. */
void word_reader_skip_gap(struct word_reader *reader);

/* False: no word is left. */
static inline bool word_reader_next(struct word_reader *reader)
{
    uint64_t size;
    while (varint_take(&reader->rest, &size) && size <= reader->rest.size) {
        if (size == 0) {
            word_reader_skip_gap(reader);
            continue;
        }
        reader->word = bytes_take(&reader->rest, size);
        reader->position++;
        return true;
    }
    return reader->rest.size > 0 && search_fail(reader->search, ERR_CORRUPT);
}

/* Returns the term of a word's stem in the work's memory; no bytes if the word is its own stem, or is too short. */
struct bytes stem_term(
    struct search *search, struct work *work, struct stemmer *stemmer, struct bytes word);

/* ---- postings: for each document with the term, its length and the term's positions ---- */

struct postings {
    struct byte_array bytes;
    uint64_t first, last; /* numbers of documents */
    uint32_t position;
    uint8_t field;
};

/* Adds the word that a reader has just read. Documents and words come in their order. */
void postings_add(struct work *work, struct postings *postings, uint64_t number,
    const struct word_reader *reader);

struct posting {
    uint64_t number; /* before the first posting_next(): the first number of the postings */
    uint32_t length;
    struct bytes body; /* all of it behind the number */
    struct bytes positions;
};

/* Takes the next posting off *rest. False: none is left, or *rest is malformed and not empty. */
static inline bool posting_next(struct bytes *rest, struct posting *posting)
{
    struct bytes at = *rest;
    uint64_t gap, length;
    if (!varint_take(&at, &gap)) return false;
    const uint8_t *body = at.at;
    if (!varint_take(&at, &length)) return false;
    size_t size = 0;
    while (size < at.size && at.at[size] != 0)
        size++;
    if (size == at.size) return false;
    posting->number += gap;
    posting->length = (uint32_t)length;
    posting->positions = bytes_of(at.at, size);
    *rest = bytes_skip(at, size + 1);
    posting->body = bytes_of(body, (size_t)(rest->at - body));
    return true;
}

/* Appends a posting of other postings. */
void postings_copy(struct work *work, struct postings *postings, const struct posting *posting);

/* Begins zeroed. */
struct occurrence {
    uint8_t field;
    uint32_t position;
};

/* Takes the next occurrence off a posting's positions. False: none is left. */
static inline bool occurrence_next(struct bytes *positions, struct occurrence *occurrence)
{
    enum { NEW_FIELD = 1 };
    uint64_t number;
    if (!varint_take(positions, &number)) return false;
    if (number == NEW_FIELD) {
        if (!varint_take(positions, &number)) return false;
        *occurrence = (struct occurrence){.field = (uint8_t)(number % TEXT_FIELDS_MAX)};
        if (!varint_take(positions, &number)) return false;
    }
    occurrence->position += (uint32_t)(number - NEW_FIELD);
    return true;
}

#endif
