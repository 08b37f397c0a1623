#ifndef MODULES_SEARCH_CORE_VECTOR_H
#define MODULES_SEARCH_CORE_VECTOR_H

#include "modules/search/core/arguments.h"

/* Vectors: their types, their distances, and the one-bit codes that estimate those. Nothing here reads the store.
 *
 * An index keeps a vector in its *stored form*: doubles for FLOAT64, floats for every other type, and with the length 1
 * for COSINE. Stored bytes need not be aligned. */

enum vector_element {
    VECTOR_FLOAT32,
    VECTOR_FLOAT64,
    VECTOR_BFLOAT16,
    VECTOR_FLOAT16,
    VECTOR_INT8,
    VECTOR_UINT8,
    VECTOR_ELEMENTS
};
enum vector_metric { METRIC_L2, METRIC_IP, METRIC_COSINE, VECTOR_METRICS };
/* In upper case. */
extern const char *const vector_element_names[VECTOR_ELEMENTS],
    *const vector_metric_names[VECTOR_METRICS];

enum { DIMENSIONS_MAX = 32768 };

struct vector_type {
    bool is_hnsw; /* else FLAT */
    bool has_codes; /* HNSW, unless a vector is so short that a code would save nothing */
    enum vector_element element;
    enum vector_metric metric;
    uint32_t dimensions;
    uint32_t m, ef_construction; /* only reported */
    uint32_t ef_runtime;
};

/* Parses what follows VECTOR in a schema: the algorithm, and its counted options. */
bool vector_type_parse(struct arguments *arguments, struct vector_type *type_out);
/* Return the bytes of a vector as a client sends it, and in its stored form. */
size_t vector_blob_size(const struct vector_type *type);
size_t vector_stored_size(const struct vector_type *type);
/* These write the stored form of a client's blob, or of the numbers of a JSON array. False: an element is not finite,
 * or does not fit the type. */
bool vector_from_blob(const struct vector_type *type, const uint8_t *blob, uint8_t *stored_out);
bool vector_from_numbers(
    const struct vector_type *type, const double *numbers, uint8_t *stored_out);
/* Returns the distance of two stored forms, never NaN: squared for L2, and 1 less the product for the others. */
double vector_distance(const struct vector_type *type, const uint8_t *left, const uint8_t *right);

/* Returns an element of a stored form. */
static inline double vector_at(const struct vector_type *type, const uint8_t *stored, size_t index)
{
    double wide;
    float narrow;
    if (type->element == VECTOR_FLOAT64) {
        memcpy(&wide, stored + index * sizeof wide, sizeof wide);
        return wide;
    }
    memcpy(&narrow, stored + index * sizeof narrow, sizeof narrow);
    return narrow;
}

/* ---- codes (vector_code.c) ----
 * A code depends only on the vector and the seed, on every machine. */

size_t code_size(const struct vector_type *type);
/* Writes code_size() bytes, unless the work ends. */
void code_encode(struct work *work, const struct vector_type *type, uint64_t seed,
    const uint8_t *stored, uint8_t *code_out);

struct code_query;
/* Prepares the comparison of a stored form with codes of this seed. NULL: the work has ended. */
const struct code_query *code_query_new(
    struct work *work, const struct vector_type *type, uint64_t seed, const uint8_t *stored);
/* Estimates lower bounds of the distances to `count` codes, which begin `stride` bytes apart. About 1 % of the true
 * distances are lower. So to find the nearest k, compute the distance of each vector whose estimate is below the k-th
 * distance so far. The worse the codes suit the data, the more those are. No estimate is NaN. */
void code_estimate(const struct code_query *query, const uint8_t *codes, size_t stride,
    size_t count, float *distances_out);

#endif
