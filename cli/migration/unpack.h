#ifndef CLI_MIGRATION_UNPACK_H
#define CLI_MIGRATION_UNPACK_H

#include "types/rdb/file.h"

/* Decompresses an input that begins as gzip or zstd does, and passes any other on as it is. */

/* The owner sets raw.read and raw.ctx, and zeroes the rest. */
struct unpacker {
    struct rdb_input raw;
    bool has_begun;
    bool is_in_frame; /* the input must not end here */
    bool is_padded; /* only zeros may follow */
    struct z_stream_s *gzip;
    struct ZSTD_DCtx_s *zstd;
    const char *damage; /* after ERR_CORRUPT */
};

/* As rdb_input.read(). */
enum err unpacker_read(
    struct unpacker *self, void *at, size_t capacity, size_t *size_out) MUST_CHECK;
void unpacker_deinit(struct unpacker *self);

#endif
