#ifndef EXEC_CALL_ENCODING_H
#define EXEC_CALL_ENCODING_H

#include "storage/effect.h"

/* The encoding that Valkey would report for a collection with this content. It is unrelated to the storage here. */

/* Valkey's settings of these names. Except where noted, they affect only the reported encoding. */
struct encoding_limits {
    int64_t hash_entries, hash_value;
    int64_t list_size; /* elements; if negative, from -1 for 4 KiB to -5 for 64 KiB */
    int64_t list_compress_depth; /* has no effect at all */
    int64_t set_integers, set_entries, set_value;
    int64_t zset_entries, zset_value;
    int64_t stream_entries; /* trimming with ~ removes so many entries at a time */
    int64_t stream_bytes;
};

extern const struct encoding_limits encoding_defaults;

/* Returns how many entries of a stream are trimmed as one batch. */
uint64_t stream_batch(const struct encoding_limits *limits);

struct collection; /* types/collection/collection.h */

/* Looks at no more elements than the limits let a compact encoding have, and never at more than 65,536. */
const char *encoding_of(struct collection *collection, const struct encoding_limits *limits);

#endif
