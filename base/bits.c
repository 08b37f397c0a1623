#include "base/bits.h"

#if defined(__x86_64__)
#include <immintrin.h>
#elif defined(__aarch64__)
#include <arm_neon.h>
#endif

/* The loops are written with the compiler's vectors. Every x86-64 has SSE2 and every arm64 has NEON, so those need no
 * choice. On x86-64 each loop is compiled a second time, for processors with AVX2. */

typedef uint64_t vector __attribute__((vector_size(32)));

#define ALWAYS_INLINE static inline __attribute__((always_inline))
#if defined(__x86_64__)
#define WIDE __attribute__((target("avx2,popcnt")))
#else
#define WIDE
#endif

static bool is_wide;

__attribute__((constructor)) static void bits_prepare(void)
{
#if defined(__x86_64__)
    is_wide = __builtin_cpu_supports("avx2") && __builtin_cpu_supports("popcnt");
#elif defined(__aarch64__)
    is_wide = true;
#endif
}

void bits_use_baseline(void)
{
    is_wide = false;
}

/* ---- counting ---- */

ALWAYS_INLINE uint64_t count_words(struct bytes bytes)
{
    uint64_t count = 0;
    for (; bytes.size >= 8; bytes = bytes_skip(bytes, 8))
        count += (uint64_t)__builtin_popcountll(load_u64(bytes.at));
    for (size_t i = 0; i < bytes.size; i++)
        count += (uint64_t)__builtin_popcount(bytes.at[i]);
    return count;
}

WIDE static uint64_t count_wide(struct bytes bytes)
{
    vector sums = {0};
#if defined(__x86_64__)
    /* a shuffle looks up the counts of 32 half bytes */
    const __m256i counts =
        _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
    const __m256i half = _mm256_set1_epi8(15);
    for (; bytes.size >= 32; bytes = bytes_skip(bytes, 32)) {
        __m256i all = _mm256_loadu_si256((const void *)bytes.at);
        __m256i low = _mm256_shuffle_epi8(counts, all & half);
        __m256i high = _mm256_shuffle_epi8(counts, _mm256_srli_epi16(all, 4) & half);
        sums += (vector)_mm256_sad_epu8(_mm256_add_epi8(low, high), _mm256_setzero_si256());
    }
#elif defined(__aarch64__)
    for (; bytes.size >= 32; bytes = bytes_skip(bytes, 32)) {
        uint8x16_t low = vcntq_u8(vld1q_u8(bytes.at)), high = vcntq_u8(vld1q_u8(bytes.at + 16));
        sums[0] += vaddlvq_u8(vaddq_u8(low, high));
    }
#endif
    return sums[0] + sums[1] + sums[2] + sums[3] + count_words(bytes);
}

uint64_t bits_count(struct bytes bytes)
{
    return is_wide ? count_wide(bytes) : count_words(bytes);
}

/* ---- searching ---- */

ALWAYS_INLINE size_t skip(struct bytes bytes, uint8_t byte)
{
    uint64_t word = byte * UINT64_C(0x0101010101010101);
    size_t offset = 0;
    for (; offset + 2 * sizeof(vector) <= bytes.size; offset += 2 * sizeof(vector)) {
        vector first, second;
        memcpy(&first, bytes.at + offset, sizeof first);
        memcpy(&second, bytes.at + offset + sizeof first, sizeof second);
        vector differs = (first ^ word) | (second ^ word);
        if ((differs[0] | differs[1] | differs[2] | differs[3]) != 0) break;
    }
    while (offset + 8 <= bytes.size && load_u64(bytes.at + offset) == word)
        offset += 8;
    while (offset < bytes.size && bytes.at[offset] == byte)
        offset++;
    return offset;
}

WIDE static size_t skip_wide(struct bytes bytes, uint8_t byte)
{
    return skip(bytes, byte);
}

size_t bits_skip(struct bytes bytes, uint8_t byte)
{
    return is_wide ? skip_wide(bytes, byte) : skip(bytes, byte);
}

/* ---- combining ---- */

/* Each operation is an XOR of some of these terms. So one loop without a branch serves all. */
enum { ONE = 1, RESULT = 2, SOURCE = 4, BOTH = 8 };
static const uint8_t terms_of[] = {
    [BITS_AND] = BOTH,
    [BITS_OR] = RESULT | SOURCE | BOTH,
    [BITS_XOR] = RESULT | SOURCE,
    [BITS_NOT] = ONE | SOURCE,
    [BITS_ONLY_SOURCE] = SOURCE | BOTH,
    [BITS_ONLY_RESULT] = RESULT | BOTH,
};

#define MASK(term) ((terms & (term)) != 0 ? UINT64_MAX : 0)
#define COMBINED(old, new)                                                                         \
    (MASK(ONE) ^ ((new) & MASK(SOURCE)) ^ ((old) & (MASK(RESULT) ^ ((new) & MASK(BOTH)))))

ALWAYS_INLINE void combine(uint8_t terms, uint8_t *result, struct bytes source)
{
    size_t i = 0;
    for (; i + sizeof(vector) <= source.size; i += sizeof(vector)) {
        vector old, new;
        memcpy(&old, result + i, sizeof old);
        memcpy(&new, source.at + i, sizeof new);
        old = COMBINED(old, new);
        memcpy(result + i, &old, sizeof old);
    }
    for (; i < source.size; i++)
        result[i] = (uint8_t)COMBINED(result[i], source.at[i]);
}

WIDE static void combine_wide(uint8_t terms, uint8_t *result, struct bytes source)
{
    combine(terms, result, source);
}

void bits_combine(enum bits_operation operation, uint8_t *result, struct bytes source)
{
    if (is_wide) {
        combine_wide(terms_of[operation], result, source);
    } else {
        combine(terms_of[operation], result, source);
    }
}
