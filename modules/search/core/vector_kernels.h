#ifndef MODULES_SEARCH_CORE_VECTOR_KERNELS_H
#define MODULES_SEARCH_CORE_VECTOR_KERNELS_H

#include <stddef.h>
#include <stdint.h>

/* The inner loops of vector search. Each gives the same bits on every processor. No input needs to be aligned. */

/* Return the product of two vectors of `size` bytes, or the square of their distance. */
float kernel_floats(const uint8_t *left, const uint8_t *right, size_t size, bool is_product);
double kernel_doubles(const uint8_t *left, const uint8_t *right, size_t size, bool is_product);

/* In a block of signs, bit b of byte i belongs to the dimension b * SIGN_BLOCK_SIZE + i. */
enum { SIGN_BLOCK_SIZE = 16, SIGN_BLOCK_BITS = 8 * SIGN_BLOCK_SIZE };

/* For each of `count` strings of signs, which begin `stride` bytes apart, sums the weights of the bits that are set. */
void kernel_weigh(const int8_t *weights, size_t blocks, const uint8_t *signs, size_t stride,
    size_t count, int32_t *sums_out);

/* For tests: from now on, use neither AVX2 nor the NEON intrinsics. */
void kernel_use_baseline(void);

#endif
