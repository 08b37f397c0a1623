#include <math.h>
#include <stdlib.h>

#include "modules/search/core/match.h"
#include "modules/search/core/segments.h"

/* A word clause is the union of the terms that it stands for, and is scored as one term. Its postings are a list of
 * chunks from all segments, one chunk for the fresh documents, and one for the long texts. Only chunks that overlap the
 * window are in memory. */

enum { SIZE_CLASSES = 32, POSITION_BITS = 48 };

/* Documents whose words no segment has, by rising number. */
struct unflushed {
    struct unflushed_words {
        uint64_t number;
        struct bytes record;
    } *at;
    size_t count, capacity;
};

struct text_reader {
    struct index *index;
    const struct query_options *options;
    struct segments segments;
    struct unflushed fresh, long_texts;
    void *
        free_copies[SIZE_CLASSES]; /* lists of memory for chunks, by the power of two of its size */
    float weights[TEXT_FIELDS_MAX];
    uint32_t *lengths; /* of the window's documents; NULL: no scores are wanted */
    double documents, mean_length;
};

struct chunk {
    uint64_t first, end; /* its numbers are in between */
    uint64_t record; /* in `table`; 0: `bytes` has it */
    uint32_t table;
    struct bytes bytes;
    text_mask fields; /* in which its term counts */
};

/* A chunk that is being read. */
struct open_chunk {
    const struct chunk *chunk;
    uint8_t *copy; /* NULL: it has none */
    struct bytes rest;
    struct posting next; /* not used yet */
};

struct word_matcher {
    struct text_reader *reader;
    ARRAY(struct chunk) chunks; /* by their first numbers */
    size_t opened; /* so many of them have been begun */
    ARRAY(struct open_chunk) open;
    uint64_t bytes;
    double idf;
    float *frequencies; /* by offset; NULL: no scores are wanted */
    bool wants_positions;
    struct positions positions; /* of the window, each below its document's offset */
};

static bool add_long_text(void *ctx, const struct tree_entry *stored)
{
    struct text_reader *reader = ctx;
    struct search *search = reader->index->search;
    struct unflushed_words *added = WORK_ADD(search->work, &reader->long_texts);
    struct bytes entry;
    return added != NULL && entry_split(search, stored->key, &entry, &added->number);
}

/* A document that is gone, or has no words, gets no bytes. */
static void read_words(struct index *index, uint32_t table, struct unflushed *documents)
{
    for (size_t i = 0; i < documents->count; i++) {
        struct value record;
        (void)record_read(
            index->search, index_record(index, table, documents->at[i].number), &record);
        documents->at[i].record = record.bytes;
    }
}

static void load_unflushed(struct text_reader *reader)
{
    struct index *index = reader->index;
    struct work *work = index->search->work;
    const struct index_state *state = &index->state;
    if (!WORK_ROOM(work, &reader->fresh, state->next_number - state->first_fresh)) return;
    for (uint64_t number = state->first_fresh; number < state->next_number; number++)
        reader->fresh.at[reader->fresh.count++].number = number;
    tree_scan(index->search, &state->values,
        key_range_of_prefix(work, entry_begin(work, CODE_LONG_TEXT, bytes_of("", 0), false)), false,
        add_long_text, reader);
    read_words(index, TABLE_FRESH, &reader->fresh);
    read_words(index, TABLE_LONG_TEXTS, &reader->long_texts);
}

struct text_reader *text_reader_new(struct index *index, const struct query_options *options)
{
    struct search *search = index->search;
    const struct index_state *state = &index->state;
    struct text_reader *reader = work_take_zeroed(search->work, 1, sizeof *reader);
    if (reader == NULL) return NULL;
    reader->index = index;
    reader->options = options;
    reader->segments = segments_load(index);
    load_unflushed(reader);
    for (size_t i = 0; i < index->schema.fields.count; i++) {
        const struct field *field = &index->schema.fields.at[i];
        if (field->type == FIELD_TEXT) reader->weights[field->text_number] = (float)field->weight;
    }
    reader->documents =
        (double)(state->documents - (index->expired != NULL ? index->expired->count : 0));
    reader->mean_length = (double)(state->total_length - index->expired_length) / reader->documents;
    return search_ok(search) ? reader : NULL;
}

/* ---- finding the chunks ---- */

struct lookup {
    struct word_matcher *matcher;
    const struct segment *segment;
    const struct pattern *pattern; /* NULL: all terms in the range match */
    text_mask fields;
    struct byte_array term; /* of the last chunk that was added in this segment */
};

static bool add_chunk(void *ctx, const struct tree_entry *entry)
{
    struct lookup *lookup = ctx;
    struct word_matcher *matcher = lookup->matcher;
    struct search *search = matcher->reader->index->search;
    struct chunk chunk = {.end = lookup->segment->end,
        .record = entry->value_record,
        .table = lookup->segment->tree.table,
        .bytes = entry->value,
        .fields = lookup->fields};
    struct bytes term;
    if (!chunk_key_split(search, entry->key, &term, &chunk.first)) return false;
    if (bytes_equal(term, byte_array_view(&lookup->term))) {
        matcher->chunks.at[matcher->chunks.count - 1].end = chunk.first;
    } else if (lookup->pattern == NULL || pattern_matches(search, lookup->pattern, term)) {
        lookup->term.count = 0;
        append_bytes(search->work, &lookup->term, term);
    } else {
        return true;
    }
    if (chunk.record == 0) chunk.bytes = work_copy(search->work, chunk.bytes);
    if (!WORK_ROOM(search->work, &matcher->chunks, 1)) return false;
    matcher->chunks.at[matcher->chunks.count++] = chunk;
    matcher->bytes += chunk.bytes.size;
    return true;
}

static void add_segments(struct word_matcher *matcher, struct key_range range,
    const struct pattern *pattern, text_mask fields)
{
    const struct text_reader *reader = matcher->reader;
    struct lookup lookup = {.matcher = matcher, .pattern = pattern, .fields = fields};
    for (size_t i = 0; i < reader->segments.count && fields != 0; i++) {
        lookup.segment = &reader->segments.at[i];
        lookup.term.count = 0;
        if (lookup.segment->state == SEGMENT_LIVE) {
            tree_scan(
                reader->index->search, &lookup.segment->tree, range, false, add_chunk, &lookup);
        }
    }
}

static void add_term(
    struct word_matcher *matcher, bool is_stem, struct bytes text, text_mask fields)
{
    struct work *work = matcher->reader->index->search->work;
    struct byte_array prefix = {0};
    if (is_stem) append_varint(work, &prefix, STEM_MARK);
    append_bytes(work, &prefix, text);
    append_varint(work, &prefix, 0);
    add_segments(matcher, key_range_of_prefix(work, byte_array_view(&prefix)), NULL, fields);
}

static void add_pattern(struct word_matcher *matcher, const struct clause *clause)
{
    struct bytes prefix = pattern_prefix(&clause->pattern);
    struct key_range range = {.first = bytes_of("\2", 1)}; /* all words, and no stems */
    if (prefix.size > 0 && prefix.at[0] <= STEM_MARK) return;
    if (prefix.size > 0 && prefix.at[0] < UINT8_MAX)
        range = key_range_of_prefix(matcher->reader->index->search->work, prefix);
    add_segments(matcher, range, &clause->pattern, clause->fields);
}

/* How a clause matches other words than its own. */
struct stemming {
    struct stemmer *stemmer; /* for the words of documents; NULL: it matches none */
    struct bytes stem;
    text_mask fields;
    bool is_english;
};

static bool has_stem(struct search *search, const struct stemming *stemming, struct bytes word)
{
    struct bytes stem = stemming->stem;
    if (bytes_equal(word, stem)) return true;
    if (word.size < STEMMED_SIZE_MIN) return false;
    /* an English stem has the first two bytes of its word, but for those of dying, lying and tying */
    if (stemming->is_english &&
        (word.at[0] != stem.at[0] ||
            (stem.size > 1 && word.at[1] != stem.at[1] && word.at[1] != 'y')))
        return false;
    return bytes_equal(stemmer_stem(search, stemming->stemmer, word), stem);
}

static void add_unflushed(struct word_matcher *matcher, const struct clause *clause,
    const struct stemming *stemming, const struct unflushed *documents)
{
    enum { BYTES_PER_STEP = 64 };
    const struct pattern *pattern = &clause->pattern;
    struct search *search = matcher->reader->index->search;
    struct postings found = {0};
    for (size_t i = 0; i < documents->count; i++) {
        struct word_reader words = word_reader_of(search, documents->at[i].record);
        if (!search_spend(search, words.rest.size / BYTES_PER_STEP)) return;
        while (word_reader_next(&words)) {
            bool matches = pattern->kind == PATTERN_EXACT
                ? bytes_equal(words.word, pattern->text)
                : pattern_matches(search, pattern, words.word);
            if (matches ? (clause->fields >> words.field & 1) != 0
                        : (stemming->fields >> words.field & 1) != 0 &&
                        has_stem(search, stemming, words.word))
                postings_add(search->work, &found, documents->at[i].number, &words);
        }
    }
    if (found.bytes.count == 0 || !WORK_ROOM(search->work, &matcher->chunks, 1)) return;
    matcher->chunks.at[matcher->chunks.count++] = (struct chunk){.first = found.first,
        .end = found.last + 1,
        .bytes = byte_array_view(&found.bytes),
        .fields = clause->fields};
    matcher->bytes += found.bytes.count;
}

static struct stemming begin_stemming(const struct text_reader *reader, const struct clause *clause)
{
    struct search *search = reader->index->search;
    const struct schema *schema = &reader->index->schema;
    const char *language =
        reader->options->language != NULL ? reader->options->language : schema->language;
    struct stemming stemming = {.is_english = strcmp(schema->language, "english") == 0};
    if (clause->pattern.kind != PATTERN_EXACT || !clause->is_stemmed ||
        (clause->fields & schema->stemmed) == 0)
        return stemming;
    stemming.stemmer = stemmer_open(search, language);
    stemming.stem =
        work_copy(search->work, stemmer_stem(search, stemming.stemmer, clause->pattern.text));
    if (strcmp(language, schema->language) != 0) {
        stemmer_close(stemming.stemmer);
        stemming.stemmer = stemmer_open(search, schema->language);
    }
    if (search_ok(search) && stemming.stem.size > 0)
        stemming.fields = clause->fields & schema->stemmed;
    return stemming;
}

/* No occurrence is under two of the terms, so none counts twice. */
static void add_word(
    struct word_matcher *matcher, const struct clause *clause, const struct stemming *stemming)
{
    struct search *search = matcher->reader->index->search;
    struct bytes word = clause->pattern.text;
    text_mask own_fields = clause->fields;
    if (memchr(word.at, 0, word.size) != NULL || word.size == 0 || word.at[0] == STEM_MARK) return;
    if (stemming->fields != 0) {
        add_term(matcher, true, stemming->stem, stemming->fields);
        if (!bytes_equal(word, stemming->stem)) {
            add_term(matcher, false, stemming->stem, stemming->fields);
            if (has_stem(search, stemming, word)) own_fields &= ~stemming->fields;
        }
    }
    add_term(matcher, false, word, own_fields);
}

static int by_first(const void *left, const void *right)
{
    const struct chunk *a = left, *b = right;
    return (a->first > b->first) - (a->first < b->first);
}

struct word_matcher *word_matcher_new(struct text_reader *reader, const struct clause *clause)
{
    struct search *search = reader->index->search;
    struct word_matcher *matcher = work_take_zeroed(search->work, 1, sizeof *matcher);
    if (matcher == NULL) return NULL;
    matcher->reader = reader;
    struct stemming stemming = begin_stemming(reader, clause);
    if (clause->pattern.kind == PATTERN_EXACT) {
        add_word(matcher, clause, &stemming);
    } else {
        add_pattern(matcher, clause);
    }
    add_unflushed(matcher, clause, &stemming, &reader->fresh);
    add_unflushed(matcher, clause, &stemming, &reader->long_texts);
    stemmer_close(stemming.stemmer);
    if (matcher->chunks.count > 1)
        qsort(matcher->chunks.at, matcher->chunks.count, sizeof *matcher->chunks.at, by_first);
    return search_ok(search) ? matcher : NULL;
}

uint64_t word_matcher_estimate(const struct word_matcher *matcher)
{
    enum { POSTING_BYTES = 4 }; /* at least */
    return (matcher->bytes + POSTING_BYTES - 1) / POSTING_BYTES;
}

/* ---- reading the chunks ---- */

static void **free_copies_for(struct text_reader *reader, size_t size)
{
    return &reader->free_copies[64 - __builtin_clzll(size | sizeof(void *))];
}

/* Returns a copy of a chunk's record, which outlasts the window's scratch memory. NULL: the operation has ended. */
static uint8_t *copy_chunk(struct text_reader *reader, const struct chunk *chunk)
{
    struct search *search = reader->index->search;
    struct bytes bytes =
        record_must_get(search, index_record(reader->index, chunk->table, chunk->record));
    if (!search_expect(search, bytes.size == chunk->bytes.size)) return NULL;
    void **list = free_copies_for(reader, bytes.size), *copy = *list;
    if (copy != NULL) *list = *(void **)copy;
    if (copy == NULL) copy = work_take(search->work, (size_t)1 << (list - reader->free_copies));
    return copy != NULL ? memcpy(copy, bytes.at, bytes.size) : NULL;
}

static void close_chunk(struct word_matcher *matcher, struct open_chunk *open)
{
    if (open->copy != NULL) {
        void **list = free_copies_for(matcher->reader, open->chunk->bytes.size);
        *(void **)(void *)open->copy = *list;
        *list = open->copy;
    }
    *open = matcher->open.at[--matcher->open.count];
}

/* Begins the chunks that have numbers in the window, and passes those that end before it. */
static void open_chunks(struct word_matcher *matcher, uint64_t window)
{
    struct search *search = matcher->reader->index->search;
    for (; matcher->opened < matcher->chunks.count &&
        matcher->chunks.at[matcher->opened].first / WINDOW <= window;
        matcher->opened++) {
        const struct chunk *chunk = &matcher->chunks.at[matcher->opened];
        if (chunk->end <= window * WINDOW) continue;
        struct open_chunk open = {
            .chunk = chunk, .rest = chunk->bytes, .next.number = chunk->first};
        if (chunk->record != 0) open.rest.at = open.copy = copy_chunk(matcher->reader, chunk);
        if (open.rest.at == NULL || !search_expect(search, posting_next(&open.rest, &open.next)) ||
            !WORK_ROOM(search->work, &matcher->open, 1))
            return;
        matcher->open.at[matcher->open.count++] = open;
    }
}

uint64_t word_matcher_next_window(const struct word_matcher *matcher, uint64_t window)
{
    uint64_t least = matcher->opened < matcher->chunks.count
        ? matcher->chunks.at[matcher->opened].first
        : NO_NUMBER;
    for (size_t i = 0; i < matcher->open.count && least / WINDOW > window; i++) {
        if (matcher->open.at[i].next.number < least) least = matcher->open.at[i].next.number;
    }
    if (least == NO_NUMBER) return NO_WINDOW;
    return least / WINDOW > window ? least / WINDOW : window;
}

static void take_posting(
    struct word_matcher *matcher, const struct open_chunk *open, struct bitmap *matches)
{
    struct text_reader *reader = matcher->reader;
    uint64_t offset = open->next.number % WINDOW;
    struct occurrence occurrence = {0};
    float frequency = 0;
    bool counts = false;
    for (struct bytes rest = open->next.positions; occurrence_next(&rest, &occurrence);) {
        if ((open->chunk->fields >> occurrence.field & 1) == 0) continue;
        counts = true;
        frequency += reader->weights[occurrence.field];
        if (matcher->wants_positions &&
            WORK_ROOM(reader->index->search->scratch, &matcher->positions, 1)) {
            matcher->positions.at[matcher->positions.count++] =
                offset << POSITION_BITS | occurrence.position;
        }
    }
    if (!counts) return;
    if (matcher->frequencies != NULL) {
        matcher->frequencies[offset] =
            frequency + (bitmap_has(matches, offset) ? matcher->frequencies[offset] : 0);
        reader->lengths[offset] = open->next.length;
    }
    bitmap_set(matches, offset);
}

void word_matcher_match(struct word_matcher *matcher, uint64_t window,
    const struct bitmap *candidates, struct bitmap *matches_out)
{
    enum { POSTINGS_PER_STEP = 4 };
    struct search *search = matcher->reader->index->search;
    uint64_t postings = 0;
    *matches_out = (struct bitmap){0};
    matcher->positions = (struct positions){0};
    open_chunks(matcher, window);
    for (size_t i = matcher->open.count; i-- > 0; postings++) {
        struct open_chunk *open = &matcher->open.at[i];
        bool goes_on = open->chunk->end > window * WINDOW;
        for (; goes_on && open->next.number / WINDOW <= window; postings++) {
            if (open->next.number / WINDOW == window &&
                bitmap_has(candidates, open->next.number % WINDOW))
                take_posting(matcher, open, matches_out);
            goes_on = posting_next(&open->rest, &open->next);
            if (!goes_on && open->rest.size > 0) (void)search_fail(search, ERR_CORRUPT);
        }
        if (!goes_on) close_chunk(matcher, open);
    }
    sort_numbers(matcher->positions.at, matcher->positions.count);
    (void)search_spend(search, postings / POSTINGS_PER_STEP + matcher->positions.count);
}

void word_matcher_want_positions(struct word_matcher *matcher)
{
    matcher->wants_positions = true;
}

struct positions word_matcher_positions(struct word_matcher *matcher, uint32_t offset)
{
    const struct positions *all = &matcher->positions;
    size_t first = lower_bound(all->at, all->count, (uint64_t)offset << POSITION_BITS), end = first;
    while (end < all->count && all->at[end] >> POSITION_BITS == offset)
        end++;
    return (struct positions){.at = all->at + first, .count = end - first};
}

/* ---- scores ---- */

/* Reads all postings once, since segments also count the documents that are gone. */
static double count_documents(struct word_matcher *matcher)
{
    struct index *index = matcher->reader->index;
    struct bitmap in_use, matches;
    bool wants_positions = matcher->wants_positions;
    uint64_t count = 0;
    matcher->wants_positions = false;
    for (uint64_t window = 0; (window = numbers_next_window(
                                   index, word_matcher_next_window(matcher, window))) != NO_WINDOW;
        window++) {
        struct scratch_mark mark = scratch_mark(index->search);
        numbers_in_use(index, window, &in_use);
        word_matcher_match(matcher, window, &in_use, &matches);
        count += bitmap_count(&matches);
        scratch_release(index->search, mark);
    }
    while (matcher->open.count > 0)
        close_chunk(matcher, matcher->open.at);
    matcher->opened = 0;
    matcher->wants_positions = wants_positions;
    return (double)count;
}

void word_matcher_want_scores(struct word_matcher *matcher)
{
    struct text_reader *reader = matcher->reader;
    struct work *work = reader->index->search->work;
    double count = count_documents(matcher);
    if (count == 0) {
        matcher->chunks.count = 0;
        return;
    }
    matcher->idf = reader->options->scorer != SCORER_BM25
        ? log2(1 + reader->documents / count)
        : log(1 + (reader->documents - count + 0.5) / (count + 0.5));
    if (reader->lengths == NULL)
        reader->lengths = work_take(work, WINDOW * sizeof *reader->lengths);
    matcher->frequencies = work_take(work, WINDOW * sizeof *matcher->frequencies);
}

double word_matcher_score(const struct word_matcher *matcher, uint32_t offset)
{
    const double k1 = 1.2, b = 0.75;
    const struct text_reader *reader = matcher->reader;
    double frequency = matcher->frequencies[offset], length = reader->lengths[offset];
    if (reader->options->scorer == SCORER_DISMAX) return frequency;
    if (reader->options->scorer ==
        SCORER_OLD_BM25) { /* Redis' first one: no length, and k1 as a float */
        return matcher->idf * frequency /
            (frequency + (double)(float)k1 * (0.5 + 0.5 * reader->mean_length));
    }
    if (reader->options->scorer == SCORER_TFIDF) return matcher->idf * frequency;
    if (reader->options->scorer == SCORER_TFIDF_DOCNORM) return matcher->idf * frequency / length;
    return matcher->idf * frequency * (k1 + 1) /
        (frequency + k1 * (1 - b + b * length / reader->mean_length));
}
