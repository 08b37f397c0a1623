#include "base/progress.h"
#include "types/rdb/rdb.h"

#define POLYNOMIAL UINT64_C(0x95ac9329ac4bc9b5)

enum { SLICES = 8 };

/* tables[k][byte]: the CRC of that byte followed by k zeros. */
static uint64_t tables[SLICES][256];

__attribute__((constructor)) static void make_tables(void)
{
    for (size_t byte = 0; byte < 256; byte++) {
        uint64_t crc = byte;
        for (size_t bit = 0; bit < (size_t)8 * SLICES; bit++) {
            crc = crc >> 1 ^ ((crc & 1) != 0 ? POLYNOMIAL : 0);
            tables[bit / 8][byte] = crc;
        }
    }
}

uint64_t rdb_crc64_continue(uint64_t crc, struct bytes bytes)
{
    for (; bytes.size >= SLICES; bytes = bytes_skip(bytes, SLICES)) {
        if (bytes.size % PROGRESS_BYTES < SLICES) progress_report();
        uint64_t word = crc ^ load_u64(bytes.at);
        crc = 0;
#pragma GCC unroll 8
        for (size_t k = 0; k < SLICES; k++)
            crc ^= tables[SLICES - 1 - k][word >> 8 * k & 0xff];
    }
    for (size_t i = 0; i < bytes.size; i++)
        crc = crc >> 8 ^ tables[0][(crc ^ bytes.at[i]) & 0xff];
    return crc;
}
