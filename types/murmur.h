#ifndef TYPES_MURMUR_H
#define TYPES_MURMUR_H

#include "base/bytes.h"

/* Austin Appleby's hashes, on which the layouts of Redis' HyperLogLogs and Bloom filters depend. */

/* MurmurHash64A */
static inline uint64_t murmur64(uint64_t seed, struct bytes bytes)
{
    const uint64_t factor = UINT64_C(0xc6a4a7935bd1e995);
    uint64_t hash = seed ^ bytes.size * factor, tail = 0;
    for (; bytes.size >= 8; bytes = bytes_skip(bytes, 8)) {
        uint64_t word = load_u64(bytes.at) * factor;
        hash = (hash ^ (word ^ word >> 47) * factor) * factor;
    }
    if (bytes.size > 0) {
        memcpy(&tail, bytes.at, bytes.size);
        hash = (hash ^ tail) * factor;
    }
    hash = (hash ^ hash >> 47) * factor;
    return hash ^ hash >> 47;
}

/* MurmurHash2 */
static inline uint32_t murmur32(uint32_t seed, struct bytes bytes)
{
    const uint32_t factor = 0x5bd1e995;
    uint32_t hash = seed ^ (uint32_t)bytes.size, tail = 0;
    for (; bytes.size >= 4; bytes = bytes_skip(bytes, 4)) {
        uint32_t word = load_u32(bytes.at) * factor;
        hash = hash * factor ^ (word ^ word >> 24) * factor;
    }
    if (bytes.size > 0) {
        memcpy(&tail, bytes.at, bytes.size);
        hash = (hash ^ tail) * factor;
    }
    hash = (hash ^ hash >> 13) * factor;
    return hash ^ hash >> 15;
}

#endif
