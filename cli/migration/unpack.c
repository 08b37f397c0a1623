#define ZLIB_CONST
#include "cli/migration/unpack.h"

#include <stdlib.h>
#include <zlib.h>
#include <zstd.h>

static enum err begin(struct unpacker *self)
{
    enum { GZIP_ONLY = 16, ZSTD_WINDOW_LOG = 31 /* zstd --long=31 */ };
    enum err err = rdb_input_need(&self->raw, sizeof(uint32_t));
    self->has_begun = true;
    if (err != OK) return err == ERR_TRUNCATED ? OK : err;
    struct bytes start = buffer_view(&self->raw.buffer);
    uint32_t magic = load_u32(start.at);
    if (bytes_have_prefix(start, bytes_of_text("\x1f\x8b\x08"))) {
        self->gzip = calloc(1, sizeof *self->gzip);
        if (self->gzip == NULL || inflateInit2(self->gzip, GZIP_ONLY + MAX_WBITS) != Z_OK)
            return ERR_NOMEM;
    } else if (magic == ZSTD_MAGICNUMBER ||
        (magic & ZSTD_MAGIC_SKIPPABLE_MASK) == ZSTD_MAGIC_SKIPPABLE_START) {
        if ((self->zstd = ZSTD_createDCtx()) == NULL) return ERR_NOMEM;
        (void)ZSTD_DCtx_setParameter(self->zstd, ZSTD_d_windowLogMax, ZSTD_WINDOW_LOG);
    }
    return OK;
}

/* Converts some of the bytes that have been read. Both formats may have several frames. */
static size_t convert(struct unpacker *self, void *at, size_t capacity)
{
    struct bytes raw = buffer_view(&self->raw.buffer);
    ZSTD_inBuffer in = {raw.at, raw.size, 0};
    ZSTD_outBuffer out = {at, capacity, 0};
    z_stream *gzip = self->gzip;
    if (self->zstd != NULL) {
        size_t result = ZSTD_decompressStream(self->zstd, &out, &in);
        if (ZSTD_isError(result)) self->damage = "zstd cannot decompress it";
        self->is_in_frame = result != 0;
    } else if (gzip != NULL && !self->is_in_frame && (self->is_padded || raw.at[0] == 0)) {
        /* as gzip does, ignore zeros from the last member to the end */
        self->is_padded = true;
        while (in.pos < raw.size && raw.at[in.pos] == 0)
            in.pos++;
        if (in.pos < raw.size) self->damage = "other bytes follow its compressed data";
    } else if (gzip != NULL) {
        if (!self->is_in_frame) (void)inflateReset(gzip);
        gzip->next_in = raw.at;
        gzip->avail_in = (uInt)raw.size;
        gzip->next_out = at;
        gzip->avail_out = (uInt)capacity;
        int result = inflate(gzip, Z_NO_FLUSH);
        self->is_in_frame = result == Z_OK || result == Z_BUF_ERROR;
        if (!self->is_in_frame && result != Z_STREAM_END)
            self->damage = "gzip cannot decompress it";
        in.pos = raw.size - gzip->avail_in;
        out.pos = capacity - gzip->avail_out;
    } else {
        in.pos = out.pos = raw.size < capacity ? raw.size : capacity;
        memcpy(at, raw.at, out.pos);
    }
    rdb_input_consume(&self->raw, in.pos);
    return out.pos;
}

enum err unpacker_read(struct unpacker *self, void *at, size_t capacity, size_t *size_out)
{
    if (!self->has_begun) TRY(begin(self));
    for (*size_out = 0; *size_out == 0 && self->damage == NULL;) {
        enum err err = rdb_input_need(&self->raw, 1);
        if (err != ERR_TRUNCATED) TRY(err);
        if (err != OK && !self->is_in_frame) return OK;
        *size_out = convert(self, at, capacity);
        if (err != OK && *size_out == 0 && self->is_in_frame)
            self->damage = "its compressed data is cut off";
    }
    return self->damage == NULL ? OK : ERR_CORRUPT;
}

void unpacker_deinit(struct unpacker *self)
{
    if (self->gzip != NULL) (void)inflateEnd(self->gzip);
    free(self->gzip);
    (void)ZSTD_freeDCtx(self->zstd);
    buffer_deinit(&self->raw.buffer);
}
