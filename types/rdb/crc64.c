#include "types/rdb/rdb.h"

/* The tables are made for each call. That of single bytes takes as long as a hundred bytes do; the seven more with
 * which eight go at once are made only where they pay. */

#define POLYNOMIAL UINT64_C(0x95ac9329ac4bc9b5)

enum { SLICES = 8, SLICED_MIN = 2048 };

/* A CRC is linear: that of a byte is the XOR of those of its bits. */
static void make_table(uint64_t table[256])
{
    uint64_t crc = POLYNOMIAL;
    table[0] = 0;
    for (size_t bit = 128; bit > 0; bit /= 2) {
        for (size_t above = 0; above < 256; above += 2 * bit)
            table[above + bit] = table[above] ^ crc;
        crc = crc >> 1 ^ ((crc & 1) != 0 ? POLYNOMIAL : 0);
    }
}

uint64_t rdb_crc64(struct bytes bytes)
{
    uint64_t tables[SLICES][256], crc = 0;
    bool sliced = bytes.size >= SLICED_MIN;
    make_table(tables[0]);
    for (size_t k = 1; sliced && k < SLICES; k++) {
        for (size_t i = 0; i < 256; i++)
            tables[k][i] = tables[k - 1][i] >> 8 ^ tables[0][tables[k - 1][i] & 0xff];
    }
    for (; sliced && bytes.size >= SLICES; bytes = bytes_skip(bytes, SLICES)) {
        uint64_t word = crc ^ load_u64(bytes.at);
        crc = 0;
        for (size_t k = SLICES; k-- > 0; word >>= 8)
            crc ^= tables[k][word & 0xff];
    }
    for (size_t i = 0; i < bytes.size; i++)
        crc = crc >> 8 ^ tables[0][(crc ^ bytes.at[i]) & 0xff];
    return crc;
}
