/* One-bit codes, after RaBitQ (Gao and Long, 2024). A vector is split into the mean of its elements, and the length and
 * the direction of the rest. The first two are kept. The direction is rotated at random, and only its signs are kept.
 * They estimate the cosine with a query without bias, and with an error whose spread is known for any data.
 *
 * RaBitQ first subtracts a trained centre, which would make a code depend on other documents. Without it, the error is
 * large for data far from the origin, and no fixed number of candidates is enough. So an estimate includes its error,
 * and such data costs time instead of recall. For the same reason a query has eight bits a dimension, not four.
 *
 * Codes are stored, so the rotation must never change. It uses only operations that IEEE 754 rounds exactly. */
#include <math.h>

#include "base/prng.h"
#include "modules/search/core/vector.h"
#include "modules/search/core/vector_kernels.h"

/* An estimate is lowered by so many standard deviations of its error. */
static const double DEVIATIONS = 2.3;
/* The deviation of an estimated cosine, times the root of the bits, at a right angle: sqrt(pi / 2 - 1). */
static const double SIGN_ERROR = 0.7555;

/* The signs follow this. */
struct code_header {
    /* The vector's parts along the diagonal, and across it. The second is infinite if floats cannot describe them. */
    float along, across;
    float scale; /* 1 by the sum of the sizes of the direction's elements; 0 without a direction */
};

struct code_query {
    enum vector_metric metric;
    size_t blocks;
    struct code_header header;
    double step; /* the element of the direction that the weight 1 stands for */
    double rounding; /* the error of a sum of weights, in steps */
    double spread; /* the error of a cosine at a right angle */
    int32_t total; /* of the weights */
    int8_t weights[];
};

/* Vectors are padded with zeros to whole blocks. */
static size_t code_bits(const struct vector_type *type)
{
    return round_up(type->dimensions, SIGN_BLOCK_BITS);
}

size_t code_size(const struct vector_type *type)
{
    return sizeof(struct code_header) + code_bits(type) / 8;
}

/* ---- the rotation ---- */

typedef float quad __attribute__((vector_size(16), aligned(4), may_alias));

static void flip_signs(struct prng *prng, float *elements, size_t count)
{
    static const float factors[2] = {1, -1};
    for (size_t i = 0; i < count; i += 64) {
        uint64_t flips = prng_next(prng);
        for (size_t j = 0; j < 64; j++)
            elements[i + j] *= factors[flips >> j & 1];
    }
}

/* Writes the sums of neighbours, and then their differences. That is a rotation times sqrt(2) for any even count. For a
 * power of two, log2(count) of these passes are the Hadamard transform. */
static void mix(const float *elements, size_t count, float *mixed_out)
{
    for (size_t i = 0; i < count; i += 8) {
        quad low = *(const quad *)(elements + i), high = *(const quad *)(elements + i + 4);
        quad even = __builtin_shufflevector(low, high, 0, 2, 4, 6);
        quad odd = __builtin_shufflevector(low, high, 1, 3, 5, 7);
        *(quad *)(mixed_out + i / 2) = even + odd;
        *(quad *)(mixed_out + (count + i) / 2) = even - odd;
    }
}

/* Rotates a direction, whose length stays 1. Returns the one of the two arrays that has the result. */
static float *rotate(uint64_t seed, float *elements, float *spare, size_t count)
{
    enum { ROUNDS = 3 }; /* fewer leave sparse vectors uneven */
    struct prng prng;
    double growth = 1;
    prng_init(&prng, seed);
    for (int round = 0; round < ROUNDS; round++) {
        flip_signs(&prng, elements, count);
        for (size_t reach = 1; reach < count; reach *= 2, growth *= 2) {
            float *mixed = spare;
            mix(elements, count, mixed);
            spare = elements;
            elements = mixed;
        }
    }
    float shrink = (float)(1 / sqrt(growth));
    for (size_t i = 0; i < count; i += 4)
        *(quad *)(elements + i) *= shrink;
    return elements;
}

/* Returns the rotated direction of a stored form, in the work's memory. NULL: the work has ended. */
static const float *split(struct work *work, const struct vector_type *type, uint64_t seed,
    const uint8_t *stored, struct code_header *header_out)
{
    size_t bits = code_bits(type);
    float *direction = work_take_zeroed(work, 2 * bits, sizeof(float));
    if (direction == NULL || !work_spend(work, bits / 8)) return NULL;
    double sum = 0, squares = 0;
    for (size_t i = 0; i < type->dimensions; i++)
        sum += vector_at(type, stored, i);
    double mean = sum / type->dimensions, along = sum / sqrt(type->dimensions);
    for (size_t i = 0; i < type->dimensions; i++) {
        double rest = vector_at(type, stored, i) - mean;
        squares += rest * rest;
    }
    double across = sqrt(squares), size = fabs(along) + across;
    if (size != 0 && !(size > 1e-15 && size < 1e15)) {
        *header_out = (struct code_header){.across = INFINITY};
        return direction;
    }
    *header_out = (struct code_header){.along = (float)along, .across = (float)across};
    if (across == 0) return direction;
    double shrink = 1 / across;
    for (size_t i = 0; i < type->dimensions; i++)
        direction[i] = (float)((vector_at(type, stored, i) - mean) * shrink);
    return rotate(seed, direction, direction + bits, bits);
}

void code_encode(struct work *work, const struct vector_type *type, uint64_t seed,
    const uint8_t *stored, uint8_t *code_out)
{
    struct work_mark mark = work_mark(work);
    struct code_header header;
    const float *direction = split(work, type, seed, stored, &header);
    if (direction == NULL) return;
    uint8_t *signs = code_out + sizeof header;
    double sizes = 0;
    for (size_t i = 0; i < code_bits(type) / 8; i++) {
        const float *first =
            direction + i / SIGN_BLOCK_SIZE * SIGN_BLOCK_BITS + i % SIGN_BLOCK_SIZE;
        unsigned byte = 0;
        for (size_t bit = 0; bit < 8; bit++) {
            byte |= (unsigned)(first[bit * SIGN_BLOCK_SIZE] > 0) << bit;
            sizes += fabsf(first[bit * SIGN_BLOCK_SIZE]);
        }
        signs[i] = (uint8_t)byte;
    }
    if (sizes > 0) header.scale = (float)(1 / sizes);
    memcpy(code_out, &header, sizeof header);
    work_release(work, mark);
}

/* ---- queries ---- */

const struct code_query *code_query_new(
    struct work *work, const struct vector_type *type, uint64_t seed, const uint8_t *stored)
{
    size_t bits = code_bits(type);
    struct code_query *query = work_take_zeroed(work, 1, sizeof *query + bits);
    if (query == NULL) return NULL;
    const float *direction = split(work, type, seed, stored, &query->header);
    if (direction == NULL) return NULL;
    float largest = 0;
    for (size_t i = 0; i < bits; i++) {
        if (fabsf(direction[i]) > largest) largest = fabsf(direction[i]);
    }
    query->metric = type->metric;
    query->blocks = bits / SIGN_BLOCK_BITS;
    query->step = (double)largest / INT8_MAX;
    query->rounding = DEVIATIONS * sqrt((double)bits / 12);
    query->spread = DEVIATIONS * SIGN_ERROR / sqrt((double)bits);
    for (size_t i = 0; i < bits && largest > 0; i++) {
        query->weights[i] = (int8_t)lrint(direction[i] / query->step);
        query->total += query->weights[i];
    }
    return query;
}

/* Returns the highest cosine c that may have led to this estimate. The error is spread * sqrt(1 - c * c). */
static double highest_cosine(double estimate, double spread)
{
    double cosine = estimate < -1 ? -1 : estimate < 1 ? estimate : 1, widened = 1 + spread * spread;
    return (cosine + spread * sqrt(widened - cosine * cosine)) / widened;
}

static float lowest_distance(const struct code_query *query, const uint8_t *code, int32_t weight)
{
    struct code_header header;
    memcpy(&header, code, sizeof header);
    double estimate = (2 * weight - query->total + query->rounding) * query->step * header.scale;
    double along = header.along, across = header.across;
    double query_along = query->header.along, query_across = query->header.across;
    double product =
        along * query_along + across * query_across * highest_cosine(estimate, query->spread);
    double squares =
        along * along + across * across + (query_along * query_along + query_across * query_across);
    product += squares * 0x1p-22; /* for the rounding of the headers, and of the true distance */
    double distance = query->metric == METRIC_L2 ? squares - 2 * product : 1 - product;
    return isnan(distance) ? -INFINITY : (float)distance;
}

void code_estimate(const struct code_query *query, const uint8_t *codes, size_t stride,
    size_t count, float *distances_out)
{
    enum { BATCH = 64 };
    int32_t weights[BATCH];
    for (size_t first = 0; first < count; first += BATCH) {
        size_t batch = count - first < BATCH ? count - first : BATCH;
        kernel_weigh(query->weights, query->blocks,
            codes + first * stride + sizeof(struct code_header), stride, batch, weights);
        for (size_t i = 0; i < batch; i++) {
            distances_out[first + i] =
                lowest_distance(query, codes + (first + i) * stride, weights[i]);
        }
    }
}
