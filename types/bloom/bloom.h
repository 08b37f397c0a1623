#ifndef TYPES_BLOOM_BLOOM_H
#define TYPES_BLOOM_BLOOM_H

#include "types/collection/collection.h"

/* A scalable Bloom filter: a collection of TYPE_BLOOM, with the hashes and bit positions of Redis. Items go into the
 * last layer, and a new one is added when that is full. The layers' bytes, one after another, are the filter's *array*.
 * Only the functions that create a filter take one that does not exist yet. */

enum {
    BLOOM_EXACT_BITS = 1, /* Redis' numbers for the options; we only carry this one, and 2 */
    BLOOM_HASH_64 = 4, /* else MurmurHash2 of 32 bits */
    BLOOM_NONSCALING = 8,
};
/* Each layer has half the error of the one before, and one more hash. A double allows 1,074 halvings. */
enum { BLOOM_LAYERS_MAX = 1100, BLOOM_HASHES_MAX = 1100 };

struct bloom_layer {
    uint64_t capacity, items;
    double error, bits_per_item;
    uint64_t bits, bytes;
    uint64_t hashes;
    uint64_t log2_bits; /* unless 0, positions are taken modulo 2 to this power instead of `bits` */
};

struct bloom_shape {
    uint64_t items;
    uint64_t options, expansion;
    uint64_t layer_count;
    const struct bloom_layer *layers;
};

/* These two build a filter from untrusted numbers. The first takes all of the shape but its layers, and the second
 * appends a layer of zeros; the filter exists once it has one. The layers' items must add up to those of the shape.
 * False, and the work goes on: the numbers are not valid, or the array would be larger than PAGED_STRING_MAX. */
bool bloom_begin(struct collection *filter, const struct bloom_shape *shape);
bool bloom_append_layer(struct collection *filter, const struct bloom_layer *layer);
/* Sets a layer's number of items, and adjusts that of the shape. False: it is too large. */
bool bloom_set_items(struct collection *filter, size_t layer, uint64_t items);
/* Creates an empty filter as BF.RESERVE does. An expansion of 0 implies `nonscaling`. False: as above. */
bool bloom_reserve(struct collection *filter, double error, uint64_t capacity, uint32_t expansion,
    bool nonscaling);
/* The result is valid until the filter changes. */
const struct bloom_shape *bloom_shape(const struct collection *filter);

enum bloom_added {
    BLOOM_PRESENT, /* or the work has ended */
    BLOOM_ADDED,
    BLOOM_FULL, /* and it does not scale */
    BLOOM_CANNOT_GROW, /* the next layer would be too large, or have an error of 0 */
};
#define BLOOM_FULL_TEXT "non scaling filter is full"
enum bloom_added bloom_add(struct collection *filter, struct bytes item);
bool bloom_has(struct collection *filter, struct bytes item);

/* These take bytes within one layer, and must not follow bloom_add() before the filter is saved. After the work has
 * ended, a read gives zeros. Like paged_string_write(), a write may reach the store before collection_save(). */
void bloom_read(
    struct collection *filter, size_t layer, uint64_t offset, size_t size, uint8_t *out);
void bloom_write(struct collection *filter, size_t layer, uint64_t offset, struct bytes bytes);

/* The shape, as in the first reply of BF.SCANDUMP. No bytes: the work has ended. */
struct bytes bloom_header(struct collection *filter);
/* Creates a filter of zeros from such bytes. False: as for bloom_begin(). */
bool bloom_load_header(struct collection *filter, struct bytes header);

#endif
