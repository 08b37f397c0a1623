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
static const float DEVIATIONS = 2.3f;
/* The deviation of an estimated cosine, times the root of the bits, at a right angle: sqrt(pi / 2 - 1). */
static const float SIGN_ERROR = 0.7555f;
/* The rounding errors of a product, relative to the squared lengths. */
static const float FLOAT_ERROR = 0x1p-19f;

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
    float step; /* the element of the direction that the weight 1 stands for */
    float rounding; /* the error of a sum of weights, in steps */
    float spread; /* the error of a cosine at a right angle */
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
typedef int32_t quad_bits __attribute__((vector_size(16)));

static void flip_signs(struct prng *prng, float *elements, size_t count)
{
    uint64_t flips = 0;
    for (size_t i = 0; i < count; i += 4, flips >>= 4) {
        if (i % 64 == 0) flips = prng_next(prng);
        quad_bits is_flipped = ((int32_t)(flips & 15) & (quad_bits){1, 2, 4, 8}) != 0;
        quad *four = (quad *)(elements + i);
        *four = (quad)((quad_bits)*four ^ (is_flipped & INT32_MIN));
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

/* Rotates a vector, and divides it by `length`. Returns the one of the two arrays that has the result. */
static float *rotate(uint64_t seed, float *elements, float *spare, size_t count, float length)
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
    float shrink = (float)(1 / (sqrt(growth) * length));
    for (size_t i = 0; i < count; i += 4)
        *(quad *)(elements + i) *= shrink;
    return elements;
}

static float length_of(const float *elements, size_t count)
{
    const uint8_t *bytes = (const uint8_t *)elements;
    return sqrtf(kernel_floats(bytes, bytes, count * sizeof *elements, true));
}

/* Returns the rotated direction of a stored form, in the work's memory. NULL: the work has ended. */
static const float *split(struct work *work, const struct vector_type *type, uint64_t seed,
    const uint8_t *stored, struct code_header *header_out)
{
    size_t bits = code_bits(type), count = type->dimensions;
    float *elements = work_take_zeroed(work, 2 * bits, sizeof(float));
    if (elements == NULL || !work_spend(work, bits / 16)) return NULL;
    float *zeros = elements + bits;
    for (size_t i = 0; i < count; i++)
        elements[i] = (float)vector_at(type, stored, i);
    float length = length_of(elements, bits);
    if (!(length > 1e-15f && length < 1e15f)) {
        *header_out = (struct code_header){.across = length == 0 ? 0 : INFINITY};
        return zeros;
    }
    quad sums = {};
    for (size_t i = 0; i < bits; i += 4)
        sums += *(quad *)(elements + i);
    float mean = (sums[0] + sums[1] + sums[2] + sums[3]) / (float)count;
    for (size_t i = 0; i < count; i++)
        elements[i] -= mean;
    length = length_of(elements, bits);
    *header_out = (struct code_header){.along = mean * sqrtf((float)count), .across = length};
    return length == 0 ? zeros : rotate(seed, elements, zeros, bits, length);
}

void code_encode(struct work *work, const struct vector_type *type, uint64_t seed,
    const uint8_t *stored, uint8_t *code_out)
{
    struct work_mark mark = work_mark(work);
    struct code_header header;
    const float *direction = split(work, type, seed, stored, &header);
    if (direction == NULL) return;
    uint8_t *signs = code_out + sizeof header;
    quad sizes = {};
    for (size_t i = 0; i < code_bits(type) / 8; i += 4) {
        const float *first =
            direction + i / SIGN_BLOCK_SIZE * SIGN_BLOCK_BITS + i % SIGN_BLOCK_SIZE;
        quad_bits bytes = {};
        for (size_t bit = 0; bit < 8; bit++) {
            quad four = *(const quad *)(first + bit * SIGN_BLOCK_SIZE);
            bytes |= (four > 0) & (1 << bit);
            sizes += (quad)((quad_bits)four & INT32_MAX);
        }
        for (size_t j = 0; j < 4; j++)
            signs[i + j] = (uint8_t)bytes[j];
    }
    float size = sizes[0] + sizes[1] + sizes[2] + sizes[3];
    if (size > 0) header.scale = 1 / size;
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
    query->step = largest / INT8_MAX;
    query->rounding = DEVIATIONS * sqrtf((float)bits / 12);
    query->spread = DEVIATIONS * SIGN_ERROR / sqrtf((float)bits);
    for (size_t i = 0; i < bits && largest > 0; i++) {
        query->weights[i] = (int8_t)lrintf(direction[i] / query->step);
        query->total += query->weights[i];
    }
    return query;
}

/* Returns the highest cosine c that may have led to this estimate. The error is spread * sqrt(1 - c * c). */
static float highest_cosine(float estimate, float spread)
{
    float capped = estimate < 1 ? estimate : 1, cosine = capped > -1 ? capped : -1;
    float widened = 1 + spread * spread;
    return (cosine + spread * sqrtf(widened - cosine * cosine)) * (1 / widened);
}

void code_estimate(const struct code_query *query, const uint8_t *codes, size_t stride,
    size_t count, float *distances_out)
{
    enum { BATCH = 32 };
    int32_t weights[BATCH] = {};
    float along[BATCH] = {}, across[BATCH] = {}, scale[BATCH] = {}, distances[BATCH];
    struct code_header own = query->header, header;
    float own_squares = own.along * own.along + own.across * own.across;
    float share = query->metric == METRIC_L2 ? 1 : 0; /* of the squared lengths in a distance */
    for (size_t first = 0; first < count; first += BATCH) {
        size_t batch = count - first < BATCH ? count - first : BATCH;
        kernel_weigh(query->weights, query->blocks, codes + first * stride + sizeof header, stride,
            batch, weights);
        for (size_t i = 0; i < batch; i++) {
            memcpy(&header, codes + (first + i) * stride, sizeof header);
            along[i] = header.along;
            across[i] = header.across;
            scale[i] = header.scale;
        }
        /* The count is fixed so that the compiler vectorises this loop. */
        for (size_t i = 0; i < BATCH; i++) {
            float steps = (float)(2 * weights[i] - query->total) + query->rounding;
            float cosine = highest_cosine(steps * query->step * scale[i], query->spread);
            float squares = along[i] * along[i] + across[i] * across[i] + own_squares;
            float product =
                along[i] * own.along + across[i] * own.across * cosine + squares * FLOAT_ERROR;
            float distance = share * squares + (1 - share) - (1 + share) * product;
            distances[i] = distance > -INFINITY ? distance : -INFINITY; /* also for NaN */
        }
        memcpy(distances_out + first, distances, batch * sizeof *distances);
    }
}
