#include "modules/search/core/postings.h"

#include <math.h>
#include <stdlib.h>

#include "base/check.h"

/* Unused positions between two values of a field, and between two fields. No phrase spans either. As in Redis, a slop
 * reaches from one field into the next. */
enum { VALUE_GAP = 100, FIELD_GAP = 1 };

/* Writes the words of a text, each behind its size. Returns their end. */
static uint8_t *put_words(
    const struct schema *schema, struct bytes text, uint8_t *at, uint64_t *count_out)
{
    *count_out = 0;
    for (size_t size; (size = word_next(&text, at + 1)) > 0;) {
        if (is_stop_word(&schema->stop_words, bytes_of(at + 1, size))) continue;
        if (varint_size(size) > 1) memmove(at + varint_size(size), at + 1, size);
        at += varint_put(at, size) + size;
        ++*count_out;
    }
    return at;
}

struct bytes words_encode(struct index *index, const struct extract *extract, uint32_t *length_out)
{
    enum { GAP_SIZE = 2, BYTES_PER_STEP = 8 };
    struct work *work = index->search->scratch;
    size_t most = 0;
    double length = 0;
    *length_out = 0;
    for (size_t i = 0; i < extract->contents.count; i++) {
        const struct field_content *content = &extract->contents.at[i];
        if (content->field->type == FIELD_TEXT)
            most += GAP_SIZE + VARINT_MAX + 2 * content->bytes.size;
    }
    uint8_t *first = most > 0 && work_spend(work, most / 2 / BYTES_PER_STEP)
        ? work_take(work, VARINT_MAX + most)
        : NULL;
    if (first == NULL) return bytes_of("", 0);
    first += VARINT_MAX;
    uint8_t *at = first;
    for (size_t i = 0; i < extract->contents.count; i++) {
        const struct field_content *content = &extract->contents.at[i];
        uint64_t count;
        if (content->field->type != FIELD_TEXT) continue;
        if (at != first || content->field->text_number != 0) {
            *at++ = 0;
            *at++ = content->field->text_number;
        }
        at = put_words(&index->schema, content->bytes, at, &count);
        length += fmax(1, floor(content->field->weight)) * (double)count;
    }
    ASSERT(at <= first + most);
    if (length == 0) return bytes_of("", 0);
    *length_out = (uint32_t)fmin(length, UINT32_MAX);
    first -= varint_size(*length_out);
    (void)varint_put(first, *length_out);
    return bytes_of(first, (size_t)(at - first));
}

struct word_reader word_reader_of(struct search *search, struct bytes record)
{
    struct word_reader reader = {.search = search, .rest = record};
    if (record.size > 0) reader.length = (uint32_t)take_varint(search, &reader.rest);
    return reader;
}

void word_reader_skip_gap(struct word_reader *reader)
{
    uint64_t field = take_varint(reader->search, &reader->rest);
    if (!search_expect(reader->search, field >= reader->field && field < TEXT_FIELDS_MAX)) {
        reader->rest.size = 0;
        return;
    }
    reader->position += field == reader->field ? VALUE_GAP : FIELD_GAP;
    reader->field = (uint8_t)field;
}

struct weighted_word {
    struct bytes word;
    double weight;
};

static int by_word(const void *left, const void *right)
{
    return bytes_compare(
        ((const struct weighted_word *)left)->word, ((const struct weighted_word *)right)->word);
}

double words_highest_frequency(struct index *index, uint64_t number)
{
    struct search *search = index->search;
    struct scratch_mark mark = scratch_mark(search);
    struct document_record record;
    struct extract extract = {};
    ARRAY(struct weighted_word) words = {};
    double weights[TEXT_FIELDS_MAX], highest = 1, frequency = 0;
    uint32_t length;
    if (index->schema.text_fields > 0 && document_record_get(index, number, &record))
        extract = extract_document(index, record.key);
    for (size_t i = 0; i < extract.contents.count; i++) {
        const struct field *field = extract.contents.at[i].field;
        if (field->type == FIELD_TEXT) weights[field->text_number] = field->weight;
    }
    struct word_reader reader = word_reader_of(search, words_encode(index, &extract, &length));
    while (word_reader_next(&reader) && search_spend(search, 2) &&
        WORK_ROOM(search->scratch, &words, 1))
        words.at[words.count++] = (struct weighted_word){reader.word, weights[reader.field]};
    if (words.count > 0) qsort(words.at, words.count, sizeof *words.at, by_word);
    for (size_t i = 0; i < words.count; i++) {
        if (i > 0 && !bytes_equal(words.at[i - 1].word, words.at[i].word)) frequency = 0;
        frequency += words.at[i].weight;
        highest = fmax(highest, frequency);
    }
    scratch_release(search, mark);
    return highest;
}

struct bytes stem_term(
    struct search *search, struct work *work, struct stemmer *stemmer, struct bytes word)
{
    struct bytes stem = word.size < STEMMED_SIZE_MIN ? word : stemmer_stem(search, stemmer, word);
    uint8_t *at = bytes_equal(stem, word) ? NULL : work_take(work, 1 + stem.size);
    if (at == NULL) return bytes_of("", 0);
    at[0] = STEM_MARK;
    memcpy(at + 1, stem.at, stem.size);
    return bytes_of(at, 1 + stem.size);
}

/* Writes a posting's number, as its distance from the one before. */
static uint8_t *put_number(struct postings *postings, uint64_t number)
{
    uint8_t *at = postings->bytes.at + postings->bytes.count;
    if (postings->bytes.count == 0) postings->first = postings->last = number;
    at += varint_put(at, number - postings->last);
    postings->last = number;
    return at;
}

void postings_add(
    struct work *work, struct postings *postings, uint64_t number, const struct word_reader *reader)
{
    enum { ADDED_MAX = 7 + 5 + 2 + 5 + 1 }; /* number, length, field, position, end */
    if (!WORK_ROOM(work, &postings->bytes, ADDED_MAX)) return;
    uint8_t *at;
    if (postings->bytes.count > 0 && postings->last == number) {
        at = postings->bytes.at + postings->bytes.count - 1;
    } else {
        at = put_number(postings, number);
        at += varint_put(at, reader->length);
        postings->field = 0;
        postings->position = 0;
    }
    if (reader->field != postings->field) {
        *at++ = 1;
        *at++ = postings->field = reader->field;
        postings->position = 0;
    }
    ASSERT(reader->position > postings->position);
    at += varint_put(at, 1 + (uint64_t)reader->position - postings->position);
    *at++ = 0;
    postings->position = reader->position;
    postings->bytes.count = (size_t)(at - postings->bytes.at);
}

void postings_copy(struct work *work, struct postings *postings, const struct posting *posting)
{
    if (!WORK_ROOM(work, &postings->bytes, VARINT_MAX + posting->body.size)) return;
    const uint8_t *end = bytes_put(put_number(postings, posting->number), posting->body);
    postings->bytes.count = (size_t)(end - postings->bytes.at);
}
