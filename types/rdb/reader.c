#include "base/decimal.h"
#include "base/progress.h"
#include "types/rdb/rdb_internal.h"

enum {
    LZF_LITERALS = 32, /* a first byte below this is followed by that many bytes and one more */
    LZF_LONG = 7,
    LZF_GAIN_MAX = 88, /* three bytes stand for up to 264 */
    BYTES_PER_STEP = 32,
};

int64_t reader_signed(struct reader *reader, size_t size)
{
    uint64_t sign = UINT64_C(1) << (8 * size - 1);
    return (int64_t)((reader_unsigned(reader, size) ^ sign) - sign);
}

uint64_t reader_big(struct reader *reader, size_t size)
{
    return __builtin_bswap64(reader_unsigned(reader, size)) >> (64 - 8 * size);
}

uint64_t reader_length_behind(struct reader *reader, uint64_t first)
{
    if (first < LENGTH_14) return first;
    if (first < LENGTH_32) return (first - LENGTH_14) << 8 | reader_unsigned(reader, 1);
    reader_expect(reader, first <= LENGTH_64);
    return reader_big(reader, first == LENGTH_32 ? 4 : 8);
}

uint64_t reader_length(struct reader *reader)
{
    return reader_length_behind(reader, reader_unsigned(reader, 1));
}

/* Lehmann's LZF: bytes as they are, and repetitions of what was before, lllddddd [llllllll] dddddddd. */
size_t lzf_run_size(uint8_t first)
{
    return first < LZF_LITERALS ? first + 1u : first >> 5 == LZF_LONG ? 2 : 1;
}

bool lzf_run(uint8_t first, struct bytes more, uint8_t *at, size_t *done, size_t size)
{
    if (more.size != lzf_run_size(first)) return false;
    if (first < LZF_LITERALS) {
        if (more.size > size - *done) return false;
        memcpy(at + *done, more.at, more.size);
        *done += more.size;
        return true;
    }
    size_t count = 2u + (first >> 5) + (first >> 5 == LZF_LONG ? more.at[0] : 0);
    size_t distance = ((first & 31u) << 8 | more.at[more.size - 1]) + 1;
    if (distance > *done || count > size - *done) return false;
    /* a repetition may overlap itself; each copy doubles what the next can take */
    for (size_t part; count > 0; count -= part, *done += part, distance += part) {
        part = count < distance ? count : distance;
        memcpy(at + *done, at + *done - distance, part);
    }
    return true;
}

bool lzf_expand(struct bytes compressed, uint8_t *at, size_t size)
{
    struct reader reader = {.rest = compressed};
    size_t done = 0;
    for (size_t runs = 0; reader.rest.size > 0; progress_count(runs++)) {
        uint8_t first = (uint8_t)reader_unsigned(&reader, 1);
        if (!lzf_run(first, reader_bytes(&reader, lzf_run_size(first)), at, &done, size))
            return false;
    }
    return done == size;
}

static struct bytes read_compressed(struct reader *reader, struct work *work)
{
    uint64_t compressed_size = reader_length(reader);
    uint64_t size = reader_length(reader);
    struct bytes compressed = reader_bytes(reader, compressed_size);
    reader_expect(reader, size > 0 && size <= (uint64_t)compressed.size * LZF_GAIN_MAX);
    if (size > STRING_SIZE_MAX) reader_fail(reader, ERR_TOO_LARGE);
    uint8_t *at =
        reader->err == OK && work_spend(work, size / BYTES_PER_STEP) ? work_take(work, size) : NULL;
    reader_expect(reader, at != NULL && lzf_expand(compressed, at, size));
    return reader->err == OK ? bytes_of(at, size) : bytes_of("", 0);
}

void rdb_string_of(int64_t number, struct rdb_string *string_out)
{
    string_out->bytes = bytes_of(string_out->digits, decimal_signed(number, string_out->digits));
}

void reader_string(struct reader *reader, struct work *work, struct rdb_string *string_out)
{
    uint64_t first = reader_unsigned(reader, 1);
    if (first >= STRING_INT8 && first <= STRING_INT32) {
        rdb_string_of(reader_signed(reader, (size_t)1 << (first - STRING_INT8)), string_out);
    } else if (first == STRING_LZF) {
        string_out->bytes = read_compressed(reader, work);
    } else {
        string_out->bytes = reader_bytes(reader, reader_length_behind(reader, first));
    }
}
