#include "cluster/map/map.h"

#include "base/check.h"

enum { STRIDE = 4 };

/* Row n: of a byte that n zeros follow. With these, the look-ups of several bytes do not wait for each other. */
static uint16_t crc16_table[STRIDE][256];

static unsigned crc16_step(unsigned crc, uint8_t byte)
{
    return ((crc << 8) & 0xffffu) ^ crc16_table[0][((crc >> 8) ^ byte) & 0xffu];
}

__attribute__((constructor)) static void crc16_prepare(void)
{
    for (unsigned i = 0; i < 256; i++) {
        unsigned crc = i << 8;
        for (int bit = 0; bit < 8; bit++)
            crc = (crc << 1) ^ ((crc & 0x8000u) != 0 ? 0x1021u : 0);
        crc16_table[0][i] = (uint16_t)crc;
    }
    for (unsigned row = 1; row < STRIDE; row++) {
        for (unsigned i = 0; i < 256; i++)
            crc16_table[row][i] = (uint16_t)crc16_step(crc16_table[row - 1][i], 0);
    }
}

/* CRC16/XMODEM: the Redis Cluster specification, appendix A; "123456789" gives 0x31c3. */
static uint16_t crc16(struct bytes bytes)
{
    unsigned crc = 0;
    size_t i = 0;
    for (; i + STRIDE <= bytes.size; i += STRIDE) {
        const uint8_t *at = bytes.at + i;
        crc = crc16_table[3][(crc >> 8) ^ at[0]] ^ crc16_table[2][(crc & 0xffu) ^ at[1]] ^
            crc16_table[1][at[2]] ^ crc16_table[0][at[3]];
    }
    for (; i < bytes.size; i++)
        crc = crc16_step(crc, bytes.at[i]);
    return (uint16_t)crc;
}

uint16_t map_slot(struct bytes key)
{
    return crc16(bytes_hash_tag(key)) & (MAP_SLOTS - 1);
}

int map_ranges_valid(uint32_t ranges)
{
    return ranges >= 1 && ranges <= MAP_RANGES_MAX && (ranges & (ranges - 1)) == 0;
}

uint16_t map_slot_range(uint16_t slot, uint32_t ranges)
{
    ASSERT(slot < MAP_SLOTS && map_ranges_valid(ranges));
    return (uint16_t)(slot * ranges / MAP_SLOTS + 1);
}

uint16_t map_range(struct bytes key, uint32_t ranges)
{
    return map_slot_range(map_slot(key), ranges);
}
