#ifndef TESTS_TYPES_SHELF_H
#define TESTS_TYPES_SHELF_H

#include "base/array.h"
#include "base/prng.h"
#include "types/collection/collection.h"

/* A store in memory with one key, which is treated as a node treats it: a large value that is lost is swept. */

struct shelf_chore {
    uint8_t key[PART_KEY_SIZE];
    struct value value;
};

struct shelf {
    struct collection_store store; /* first */
    struct value value; /* no bytes: the key is absent */
    ARRAY(struct bytes) parts; /* by id and number, which are small here; no bytes: none */
    ARRAY(struct shelf_chore) chores;
    ARRAY(void *) old; /* memory that the open work may still point to */
    uint64_t part_count, ids;
    uint64_t reads, writes, bytes; /* of parts, by the last work */
    int64_t now_ms;
    struct prng random;
    struct work *work;
    struct collection *collection;
    void *spare;
    struct hints *hints; /* NULL unless a test makes them */
};

void shelf_init(struct shelf *shelf, uint8_t type, uint64_t seed);
/* Deletes the key, sweeps, and expects that nothing is left. */
void shelf_deinit(struct shelf *shelf);
/* Begins a piece of work, and ends it: what has changed is stored, unless it returns an error. */
struct collection *shelf_open(struct shelf *shelf);
enum err shelf_close(struct shelf *shelf);
/* Does all chores. Returns in how many slices. */
uint32_t shelf_sweep(struct shelf *shelf);

#endif
