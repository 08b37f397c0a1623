/* Sums of floats are written with the compiler's vectors, which fix the order of the additions. They become NEON on
 * arm64, and on x86-64 both SSE2 and AVX2. No multiplication is fused, since replicas must agree on distances.
 * A flag chooses the loop, since the resolvers of target_clones would run before the sanitizers are ready. */
#include "modules/search/core/vector_kernels.h"

#include <string.h>
#if defined(__x86_64__)
#include <immintrin.h>
#elif defined(__aarch64__)
#include <arm_neon.h>
#endif

#define ALWAYS_INLINE static inline __attribute__((always_inline))
#if defined(__x86_64__)
#define WIDE __attribute__((target("avx2")))
#else
#define WIDE
#endif

static bool is_wide;

__attribute__((constructor)) static void kernel_prepare(void)
{
#if defined(__x86_64__)
    is_wide = __builtin_cpu_supports("avx2");
#elif defined(__aarch64__)
    is_wide = true;
#endif
}

void kernel_use_baseline(void)
{
    is_wide = false;
}

/* ---- distances ---- */

/* Defines the kernel for one type. Four sums side by side hide the latency of an addition. */
#define DEFINE_DISTANCE(name, real)                                                                \
    typedef real name##_lanes __attribute__((vector_size(32)));                                    \
                                                                                                   \
    ALWAYS_INLINE void name##_add(                                                                 \
        name##_lanes *sum, const uint8_t *left, const uint8_t *right, bool is_product)             \
    {                                                                                              \
        name##_lanes one, other;                                                                   \
        memcpy(&one, left, sizeof one);                                                            \
        memcpy(&other, right, sizeof other);                                                       \
        *sum += is_product ? one * other : (one - other) * (one - other);                          \
    }                                                                                              \
                                                                                                   \
    ALWAYS_INLINE real name##_sum(                                                                 \
        const uint8_t *left, const uint8_t *right, size_t size, bool is_product)                   \
    {                                                                                              \
        name##_lanes first = {}, second = {}, third = {}, fourth = {};                             \
        size_t at = 0;                                                                             \
        for (; at + 128 <= size; at += 128) {                                                      \
            name##_add(&first, left + at, right + at, is_product);                                 \
            name##_add(&second, left + at + 32, right + at + 32, is_product);                      \
            name##_add(&third, left + at + 64, right + at + 64, is_product);                       \
            name##_add(&fourth, left + at + 96, right + at + 96, is_product);                      \
        }                                                                                          \
        for (; at + 32 <= size; at += 32)                                                          \
            name##_add(&first, left + at, right + at, is_product);                                 \
        first = (first + second) + (third + fourth);                                               \
        real sum = 0, one, other;                                                                  \
        for (size_t i = 0; i < 32 / sizeof sum; i += 2)                                            \
            sum += first[i] + first[i + 1];                                                        \
        for (; at < size; at += sizeof sum) {                                                      \
            memcpy(&one, left + at, sizeof one);                                                   \
            memcpy(&other, right + at, sizeof other);                                              \
            sum += is_product ? one * other : (one - other) * (one - other);                       \
        }                                                                                          \
        return sum;                                                                                \
    }                                                                                              \
                                                                                                   \
    WIDE static real name##_wide(                                                                  \
        const uint8_t *left, const uint8_t *right, size_t size, bool is_product)                   \
    {                                                                                              \
        return is_product ? name##_sum(left, right, size, true)                                    \
                          : name##_sum(left, right, size, false);                                  \
    }                                                                                              \
                                                                                                   \
    real kernel_##name(const uint8_t *left, const uint8_t *right, size_t size, bool is_product)    \
    {                                                                                              \
        return is_wide ? name##_wide(left, right, size, is_product)                                \
                       : name##_sum(left, right, size, is_product);                                \
    }

DEFINE_DISTANCE(floats, float)
DEFINE_DISTANCE(doubles, double)

/* ---- signs ---- */

static int32_t weigh_baseline(const int8_t *weights, size_t blocks, const uint8_t *signs)
{
    int32_t sum = 0;
    for (; blocks > 0; blocks--, signs += SIGN_BLOCK_SIZE) {
        for (int bit = 0; bit < 8; bit++, weights += SIGN_BLOCK_SIZE) {
            for (int i = 0; i < SIGN_BLOCK_SIZE; i++)
                sum += (signs[i] >> bit & 1) * weights[i];
        }
    }
    return sum;
}

WIDE ALWAYS_INLINE int32_t weigh_wide(const int8_t *weights, size_t blocks, const uint8_t *signs)
{
#if defined(__x86_64__)
    __m256i sums = _mm256_setzero_si256();
    for (; blocks > 0; blocks--, signs += SIGN_BLOCK_SIZE) {
        /* the lower half takes the even bits, and the upper half the odd ones */
        __m256i bits =
            _mm256_srlv_epi64(_mm256_broadcastsi128_si256(_mm_loadu_si128((const void *)signs)),
                _mm256_setr_epi64x(0, 0, 1, 1));
        __m256i block = _mm256_setzero_si256();
#pragma GCC unroll 4
        for (int bit = 0; bit < 8; bit += 2, weights += sizeof bits) {
            __m256i chosen = _mm256_srli_epi16(bits, bit) & _mm256_set1_epi8(1);
            block = _mm256_add_epi16(
                block, _mm256_maddubs_epi16(chosen, _mm256_loadu_si256((const void *)weights)));
        }
        sums = _mm256_add_epi32(sums, _mm256_madd_epi16(block, _mm256_set1_epi16(1)));
    }
    __m128i half = _mm_add_epi32(_mm256_castsi256_si128(sums), _mm256_extracti128_si256(sums, 1));
    half = _mm_add_epi32(half, _mm_srli_si128(half, 8));
    return _mm_cvtsi128_si32(_mm_add_epi32(half, _mm_srli_si128(half, 4)));
#elif defined(__aarch64__)
    int32x4_t sums = vdupq_n_s32(0);
    for (; blocks > 0; blocks--, signs += SIGN_BLOCK_SIZE) {
        uint8x16_t bits = vld1q_u8(signs);
        int16x8_t block = vdupq_n_s16(0);
#pragma GCC unroll 8
        for (int bit = 0; bit < 8; bit++, weights += SIGN_BLOCK_SIZE) {
            uint8x16_t chosen = vtstq_u8(bits, vdupq_n_u8((uint8_t)(1 << bit)));
            block = vpadalq_s8(block, vreinterpretq_s8_u8(chosen) & vld1q_s8(weights));
        }
        sums = vpadalq_s16(sums, block);
    }
    return vaddvq_s32(sums);
#else
    return weigh_baseline(weights, blocks, signs);
#endif
}

WIDE static void weigh_all_wide(const int8_t *weights, size_t blocks, const uint8_t *signs,
    size_t stride, size_t count, int32_t *sums_out)
{
    for (size_t i = 0; i < count; i++)
        sums_out[i] = weigh_wide(weights, blocks, signs + i * stride);
}

void kernel_weigh(const int8_t *weights, size_t blocks, const uint8_t *signs, size_t stride,
    size_t count, int32_t *sums_out)
{
    if (is_wide) {
        weigh_all_wide(weights, blocks, signs, stride, count, sums_out);
        return;
    }
    for (size_t i = 0; i < count; i++)
        sums_out[i] = weigh_baseline(weights, blocks, signs + i * stride);
}
