#ifndef CLUSTER_MAP_MAP_H
#define CLUSTER_MAP_MAP_H

#include "base/bytes.h"

/* Which range a key is in. Pure functions; base only.
 *
 * A key's hash slot is Redis Cluster's: CRC16/XMODEM of the hash tag (the bytes between the first '{' and
 * the next '}', if not empty) or of the whole key, mod 16384. The hash slots are cut into equal ranges, whose
 * number is a power of two; range ids count from 1, range 0 is the system's. */

enum { MAP_SLOTS = 16384, MAP_RANGES_MAX = 16384 };

/* 0 to MAP_SLOTS - 1. */
uint16_t map_slot(struct bytes key);
/* The id of the key's range, from 1. `ranges` is a power of two <= MAP_RANGES_MAX. */
uint16_t map_range(struct bytes key, uint32_t ranges);
/* The same of a hash slot. */
uint16_t map_slot_range(uint16_t slot, uint32_t ranges);
/* True if `ranges` is a legal number of ranges. */
int map_ranges_valid(uint32_t ranges);

#endif
