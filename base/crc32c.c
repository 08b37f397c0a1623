#include "base/crc32c.h"

#include <stdbool.h>
#include <string.h>
#include <sys/auxv.h>

#include "base/bytes.h"

/* The instructions of SSE4.2 or ARMv8 where the processor has them (20 ns for a 132-byte record on x86-64), else
 * slicing by 8 (Kounavis, Berry 2005). */

#if defined(__x86_64__)
#define CRC_TARGET "sse4.2"
#define CRC_OF_8 __builtin_ia32_crc32di
#define CRC_OF_4 __builtin_ia32_crc32si
#define CRC_OF_2 __builtin_ia32_crc32hi
#define CRC_OF_1 __builtin_ia32_crc32qi
#elif defined(__aarch64__) && defined(__clang__)
#define CRC_TARGET "crc"
#define CRC_OF_8(crc, word) __builtin_arm_crc32cd((uint32_t)(crc), word)
#define CRC_OF_4 __builtin_arm_crc32cw
#define CRC_OF_2 __builtin_arm_crc32ch
#define CRC_OF_1 __builtin_arm_crc32cb
#elif defined(__aarch64__)
#define CRC_TARGET "+crc"
#define CRC_OF_8(crc, word) __builtin_aarch64_crc32cx((uint32_t)(crc), word)
#define CRC_OF_4 __builtin_aarch64_crc32cw
#define CRC_OF_2 __builtin_aarch64_crc32ch
#define CRC_OF_1 __builtin_aarch64_crc32cb
#endif

/* An instruction takes three cycles, but one can begin in each. So three stretches of this many bytes are summed at
 * once, and joined with `past_stretch`: what a byte of the sum becomes after a stretch of zeros. */
enum { STRETCH = 128 };

static uint32_t table[8][256], past_stretch[4][256];
static bool has_instruction;

static uint32_t crc_table(uint32_t crc, const uint8_t *at, size_t size);

__attribute__((constructor)) static void crc32c_prepare(void)
{
    for (uint32_t i = 0; i < 256; i++) {
        uint32_t crc = i;
        for (int bit = 0; bit < 8; bit++)
            crc = (crc >> 1) ^ ((crc & 1) != 0 ? 0x82f63b78u : 0);
        table[0][i] = crc;
    }
    for (int slice = 1; slice < 8; slice++) {
        for (int i = 0; i < 256; i++)
            table[slice][i] = (table[slice - 1][i] >> 8) ^ table[0][table[slice - 1][i] & 0xff];
    }
    static const uint8_t zeros[STRETCH];
    for (uint32_t i = 0; i < 4 * 256; i++)
        past_stretch[i / 256][i % 256] = crc_table(i % 256 << i / 256 * 8, zeros, STRETCH);
#if defined(__x86_64__)
    has_instruction = __builtin_cpu_supports("sse4.2");
#elif defined(__aarch64__)
    has_instruction = (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0;
#endif
}

#ifdef CRC_TARGET
static uint32_t pass_stretch(uint64_t crc)
{
    return past_stretch[0][crc & 0xff] ^ past_stretch[1][crc >> 8 & 0xff] ^
        past_stretch[2][crc >> 16 & 0xff] ^ past_stretch[3][crc >> 24 & 0xff];
}

__attribute__((target(CRC_TARGET))) static uint32_t crc_instruction(
    uint32_t crc, const uint8_t *at, size_t size)
{
    uint64_t wide = crc;
    for (; size >= 3 * STRETCH; at += 3 * STRETCH, size -= 3 * STRETCH) {
        uint64_t second = 0, third = 0;
        for (size_t i = 0; i < STRETCH; i += 8) {
            wide = CRC_OF_8(wide, load_u64(at + i));
            second = CRC_OF_8(second, load_u64(at + STRETCH + i));
            third = CRC_OF_8(third, load_u64(at + 2 * STRETCH + i));
        }
        wide = pass_stretch(pass_stretch(wide) ^ second) ^ third;
    }
    while (size >= 8) {
        uint64_t word;
        memcpy(&word, at, 8);
        wide = CRC_OF_8(wide, word);
        at += 8;
        size -= 8;
    }
    crc = (uint32_t)wide;
    /* keys and values are short: a tail byte by byte would cost as much as all before it */
    if ((size & 4) != 0) {
        uint32_t word;
        memcpy(&word, at, 4);
        crc = CRC_OF_4(crc, word);
        at += 4;
    }
    if ((size & 2) != 0) {
        uint16_t word;
        memcpy(&word, at, 2);
        crc = CRC_OF_2(crc, word);
        at += 2;
    }
    if ((size & 1) != 0) crc = CRC_OF_1(crc, *at);
    return crc;
}
#endif

static uint32_t crc_table(uint32_t crc, const uint8_t *at, size_t size)
{
    while (size >= 8) {
        uint64_t word;
        memcpy(&word, at, 8);
        word ^= crc;
        crc = 0;
        for (int i = 0; i < 8; i++)
            crc ^= table[7 - i][(word >> (8 * i)) & 0xff];
        at += 8;
        size -= 8;
    }
    while (size-- > 0)
        crc = (crc >> 8) ^ table[0][(crc ^ *at++) & 0xff];
    return crc;
}

uint32_t crc32c(uint32_t seed, const void *at, size_t size)
{
    uint32_t crc = ~seed;
#ifdef CRC_TARGET
    if (has_instruction) return ~crc_instruction(crc, at, size);
#endif
    return ~crc_table(crc, at, size);
}
