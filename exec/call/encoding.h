#ifndef EXEC_CALL_ENCODING_H
#define EXEC_CALL_ENCODING_H

#include "storage/effect.h"

/* What Valkey would call the encoding of a collection with this content. It says nothing of how that is stored here. */

/* Valkey's settings of these names, which decide nothing else. */
struct encoding_limits {
    int64_t hash_entries, hash_value;
    int64_t list_size; /* elements; if negative, from -1 for 4 KiB to -5 for 64 KiB */
    int64_t list_compress_depth; /* not even that */
    int64_t set_integers, set_entries, set_value;
    int64_t zset_entries, zset_value;
    int64_t stream_entries; /* but this: trimming with ~ takes so many at a time */
    int64_t stream_bytes;
};

extern const struct encoding_limits encoding_defaults;

/* How many entries of a stream go together. */
uint64_t stream_batch(const struct encoding_limits *limits);

struct collection; /* types/collection/collection.h */

/* Looks at no more elements than the limits let a compact encoding have, and never at more than 65,536. */
const char *encoding_of(struct collection *collection, const struct encoding_limits *limits);

#endif
