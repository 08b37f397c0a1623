#include "types/rdb/rdb_internal.h"

void writer_length(struct buffer *out, uint64_t length)
{
    if (length < LENGTH_14) {
        writer_number(out, length, 1);
        return;
    }
    size_t size = length < 1 << 14 ? 2 : length <= UINT32_MAX ? 4 : 8;
    if (size == 2) length |= LENGTH_14 << 8;
    if (size > 2) writer_number(out, size == 4 ? LENGTH_32 : LENGTH_64, 1);
    writer_number(out, __builtin_bswap64(length) >> (64 - 8 * size), size);
}

void writer_string(struct buffer *out, struct bytes string)
{
    int64_t number;
    if (bytes_integer(string, &number) && number == (int32_t)number) {
        uint32_t order = number == (int8_t)number ? 0 : number == (int16_t)number ? 1 : 2;
        writer_number(out, STRING_INT8 + order, 1);
        writer_number(out, (uint64_t)number, (size_t)1 << order);
    } else {
        writer_length(out, string.size);
        codec_put_bytes(out, string);
    }
}

void writer_footer(struct buffer *out, uint16_t version)
{
    writer_number(out, version, 2);
    if (!out->failed) writer_number(out, rdb_crc64(buffer_view(out)), 8);
}

void writer_begin_value(struct rdb_writer *writer, uint8_t form)
{
    writer_number(writer->out, form, 1);
    if (writer->write != NULL) writer_string(writer->out, writer->key);
}

bool writer_flush(struct rdb_writer *writer, size_t least)
{
    struct buffer *out = writer->out;
    if (writer->write == NULL) return !out->failed && out->size <= writer->size_max;
    if (out->size >= least && !out->failed) {
        writer->crc = rdb_crc64_continue(writer->crc, buffer_view(out));
        out->failed = !writer->write(writer->ctx, buffer_view(out));
        out->size = 0;
    }
    return !out->failed;
}

void writer_long_bytes(struct rdb_writer *writer, struct bytes bytes)
{
    while (writer->write != NULL && bytes.size > WRITER_CHUNK && writer_goes_on(writer))
        codec_put_bytes(writer->out, bytes_take(&bytes, WRITER_CHUNK));
    if (!writer->out->failed) codec_put_bytes(writer->out, bytes);
}

void writer_long_string(struct rdb_writer *writer, struct bytes string)
{
    if (string.size <= WRITER_CHUNK) {
        writer_string(writer->out, string);
    } else {
        writer_length(writer->out, string.size);
        writer_long_bytes(writer, string);
    }
}
