#ifndef SIM_SEARCH_MODEL_H
#define SIM_SEARCH_MODEL_H

#include "base/buffer.h"

/* The model of search: it answers a query by reading every document. It shares no code with modules/search, and knows
 * only the documents, schemas and queries that sim/search_draw.h makes. */

/* Every document uses these fields, each with one type. */
enum model_field {
    MODEL_TITLE, /* TEXT */
    MODEL_BODY, /* TEXT; in JSON perhaps an array */
    MODEL_COLOUR, /* TAG */
    MODEL_LABELS, /* TAG; in JSON perhaps an array */
    MODEL_PRICE, /* NUMERIC */
    MODEL_SIZES, /* NUMERIC; in JSON perhaps an array */
    MODEL_PLACE, /* GEO */
    MODEL_VECTOR,
    MODEL_PADDING, /* in no schema */
    MODEL_FIELDS,
    MODEL_TEXTS = MODEL_BODY + 1 /* the number of TEXT fields */
};
extern const char *const model_field_names[MODEL_FIELDS];

enum { MODEL_WORDS = 48, MODEL_STOP_WORDS = 3 };
enum { MODEL_DOCUMENTS_MAX = 160, MODEL_TEXT_WORDS_MAX = 32, MODEL_DIMENSIONS_MAX = 66 };

/* The first MODEL_STOP_WORDS are stop words. */
extern const struct model_word {
    const char *text, *stem;
} model_words[MODEL_WORDS];

enum model_metric { MODEL_L2, MODEL_IP, MODEL_COSINE, MODEL_METRICS };

struct model_schema {
    bool is_json, is_hnsw;
    const char *prefixes[2]; /* the second may be NULL */
    uint32_t fields; /* a set */
    uint32_t no_stem, sortable, case_sensitive, index_empty, index_missing; /* sets of fields */
    double weights[MODEL_TEXTS];
    char separator; /* of both tag fields; 0: the default */
    enum model_metric metric;
    uint32_t dimensions;
};

enum model_clause_kind {
    MODEL_ALL,
    MODEL_AND,
    MODEL_OR,
    MODEL_NOT,
    MODEL_OPTIONAL,
    MODEL_PHRASE, /* its children are words */
    MODEL_WORD,
    MODEL_PREFIX,
    MODEL_SUFFIX,
    MODEL_FUZZY,
    MODEL_TAG,
    MODEL_TAG_PREFIX,
    MODEL_EMPTY,
    MODEL_MISSING,
    MODEL_RANGE,
    MODEL_NEAR,
    MODEL_VECTOR_RANGE,
};

struct model_clause {
    enum model_clause_kind kind;
    uint8_t first, count; /* its children, among the query's clauses */
    enum model_field field;
    uint32_t texts; /* the set of fields in which it looks for words; 0: all */
    char text[12];
    uint8_t edits;
    double low, high; /* MODEL_RANGE */
    bool excludes_low, excludes_high;
    double longitude, latitude;
    double radius; /* in km, or a distance of vectors */
};

enum model_command { MODEL_SEARCH, MODEL_GROUP_BY_PRICE, MODEL_TAG_VALUES };
enum { MODEL_CLAUSES_MAX = 24 };

struct model_query {
    enum model_command command;
    struct model_clause clauses[MODEL_CLAUSES_MAX]; /* the first is the root */
    uint8_t clause_count;
    uint32_t dialect;
    bool is_verbatim, has_scores, has_content, is_sorted, is_descending;
    enum model_field field; /* to sort by, or whose tags are listed */
    uint32_t nearest; /* of KNN; 0: none */
    float vector[MODEL_DIMENSIONS_MAX];
    uint32_t offset, limit;
};
/* The name of the distance in the results of KNN. */
#define MODEL_DISTANCE "distance"

struct model_document {
    struct bytes key;
    struct bytes json; /* `at` NULL: it is a hash */
    struct bytes fields[MODEL_FIELDS]; /* a hash's values, or JSON; `at` NULL: absent */
    /* Positions in model_words, without stop words. MODEL_WORDS ends each value. */
    uint8_t words[MODEL_TEXTS][MODEL_TEXT_WORDS_MAX], word_counts[MODEL_TEXTS];
};

/* All that a bucket has at one moment. */
struct census {
    struct bytes indexes; /* the reply to FT._LIST */
    uint32_t count;
    struct model_document documents[MODEL_DOCUMENTS_MAX];
};

/* Reads the reply [FT._LIST, [[key, HGETALL or JSON.GET]...]], and borrows from it. False: it has another form. */
bool census_read(struct bytes reply, struct census *census_out);
/* Returns whether an index with this schema has the document. */
bool model_indexes(const struct model_schema *schema, const struct model_document *document);

enum model_verdict {
    MODEL_AGREES,
    MODEL_DIFFERS,
    MODEL_ABSTAINS, /* rounding or a tie decides which documents match */
};
enum { MODEL_REASON_SIZE = 120 };
/* Compares a reply in RESP2 with the model's answer. */
enum model_verdict model_judge(const struct census *census, const struct model_schema *schema,
    const struct model_query *query, struct bytes reply, char reason_out[MODEL_REASON_SIZE]);

#endif
