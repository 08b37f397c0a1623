#ifndef TYPES_COLLECTION_PAGED_STRING_H
#define TYPES_COLLECTION_PAGED_STRING_H

#include "types/collection/collection.h"

/* A string in pages: a collection of TYPE_STRING, which is always large. Reads and writes cost what they touch, and
 * zeros take no space. It is opened, saved, copied and swept like any other. A large Bloom filter has one too. */

#define PAGED_STRING_MAX (UINT64_C(14) << 30) /* a client's string has at most STRING_SIZE_MAX */

uint64_t paged_string_size(const struct collection *string);
/* Pads it with zeros to at least `size` bytes, up to PAGED_STRING_MAX. It counts as changed in any case. */
void paged_string_extend(struct collection *string, uint64_t size);
/* For both read and write, the bytes must be within the string. After the work has ended, a read gives zeros. */
void paged_string_read(struct collection *string, uint64_t offset, size_t size, uint8_t *out);
/* Reads single bytes from scattered places, and prefetches their chunks together. */
enum { PAGED_STRING_PICK_MAX = 16 };
void paged_string_pick(
    struct collection *string, const uint64_t *offsets, size_t count, uint8_t *out);
/* Unlike other changes, this one may write to the store before collection_save(). */
void paged_string_write(struct collection *string, uint64_t offset, struct bytes bytes);
/* Returns the first offset from this one on at which a byte may be other than zero, or its size. */
uint64_t paged_string_skip_hole(struct collection *string, uint64_t offset);
/* Returns all of it, in the work's memory; no bytes if the work has ended. */
struct bytes paged_string_whole(struct collection *string);

#endif
