#include "types/rdb/rdb_internal.h"

/* The forms in which Redis keeps small collections in memory, and dumps them as they are:
 *
 *   zipmap    u8 count of pairs | (length, field, length, u8 spare, value, spare bytes)* | END
 *   ziplist   u32 size | u32 where the last is | u16 count | (size of the one before, entry)* | END
 *   intset    u32 width | u32 count | integers
 *   listpack  u32 size | u16 count | (entry, its size)* | END
 *
 * What they have for walking backwards is of no use here, but is checked, as damage shows there too. */

enum { END = 0xff, LONG_LENGTH = 0xfe };

static uint64_t stated_count(struct reader *reader, size_t size, uint64_t unknown)
{
    uint64_t count = reader_unsigned(reader, size);
    return count >= unknown ? UINT64_MAX : count;
}

void packed_open(struct packed *packed, enum packing packing, struct bytes bytes)
{
    struct reader *reader = &packed->reader;
    *packed = (struct packed){.packing = packing, .reader.rest = bytes};
    if (packing == PACKED_INTSET) {
        packed->width = reader_unsigned(reader, 4);
        packed->stated = reader_unsigned(reader, 4);
        reader_expect(reader, packed->width == 2 || packed->width == 4 || packed->width == 8);
        return;
    }
    reader_expect(reader, bytes.size > 0 && bytes.at[bytes.size - 1] == END);
    if (reader->err == OK) reader->rest.size--;
    if (packing == PACKED_ZIPMAP) {
        packed->stated = stated_count(reader, 1, LONG_LENGTH);
        if (packed->stated != UINT64_MAX) packed->stated *= 2;
        return;
    }
    reader_expect(reader, reader_unsigned(reader, 4) == bytes.size);
    if (packing == PACKED_ZIPLIST) reader_expect(reader, reader_unsigned(reader, 4) < bytes.size);
    packed->stated = stated_count(reader, 2, UINT16_MAX);
}

/* A length in a zipmap, and the size of the entry before in a ziplist. */
static uint64_t zip_length(struct reader *reader)
{
    uint64_t first = reader_unsigned(reader, 1);
    reader_expect(reader, first != END);
    return first == LONG_LENGTH ? reader_unsigned(reader, 4) : first;
}

static void zipmap_entry(struct reader *reader, bool is_value, struct rdb_string *entry_out)
{
    uint64_t size = zip_length(reader);
    uint64_t spare = is_value ? reader_unsigned(reader, 1) : 0;
    entry_out->bytes = reader_bytes(reader, size);
    (void)reader_bytes(reader, spare);
}

static void ziplist_entry(struct reader *reader, struct rdb_string *entry_out)
{
    uint64_t first = reader_unsigned(reader, 1);
    if (first < 0x40) {
        entry_out->bytes = reader_bytes(reader, first);
    } else if (first < 0x80) {
        entry_out->bytes = reader_bytes(reader, (first & 0x3f) << 8 | reader_unsigned(reader, 1));
    } else if (first < 0xc0) {
        entry_out->bytes = reader_bytes(reader, reader_big(reader, 4));
    } else if (first >= 0xf1 && first <= 0xfd) {
        rdb_string_of((int64_t)first - 0xf1, entry_out);
    } else {
        static const uint8_t widths[] = {2, 4, 8, 3}; /* of 0xc0, 0xd0, 0xe0, 0xf0 */
        reader_expect(reader, first == 0xfe || first % 16 == 0);
        rdb_string_of(reader_signed(reader, first == 0xfe ? 1 : widths[first / 16 % 4]), entry_out);
    }
}

static void listpack_entry(struct reader *reader, struct rdb_string *entry_out)
{
    uint64_t first = reader_unsigned(reader, 1);
    if (first < 0x80) {
        rdb_string_of((int64_t)first, entry_out);
    } else if (first < 0xc0) {
        entry_out->bytes = reader_bytes(reader, first & 0x3f);
    } else if (first < 0xe0) {
        uint64_t bits = (first & 0x1f) << 8 | reader_unsigned(reader, 1);
        rdb_string_of((int64_t)(bits ^ 0x1000) - 0x1000, entry_out);
    } else if (first < 0xf0) {
        entry_out->bytes = reader_bytes(reader, (first & 0x0f) << 8 | reader_unsigned(reader, 1));
    } else if (first == 0xf0) {
        entry_out->bytes = reader_bytes(reader, reader_unsigned(reader, 4));
    } else {
        static const uint8_t widths[] = {8, 2, 3, 4}; /* of 0xf4, 0xf1, 0xf2, 0xf3 */
        reader_expect(reader, first <= 0xf4);
        rdb_string_of(reader_signed(reader, widths[first % 4]), entry_out);
    }
}

/* Seven bits a byte, the highest first, and all bytes but the first have their own highest set. For some sizes Redis
 * takes a byte more than is needed. */
static void listpack_size(struct reader *reader, uint64_t size)
{
    enum { BYTES_MAX = 5 };
    uint64_t stated = 0;
    for (size_t i = 0; i < BYTES_MAX && stated < size; i++) {
        uint64_t byte = reader_unsigned(reader, 1);
        reader_expect(reader, (byte >= 0x80) == (i > 0));
        stated = stated << 7 | (byte & 0x7f);
    }
    reader_expect(reader, stated == size);
}

bool packed_next(struct packed *packed, struct rdb_string *entry_out)
{
    struct reader *reader = &packed->reader;
    size_t before = reader->rest.size;
    if (before == 0) {
        reader_expect(reader, packed->stated == UINT64_MAX || packed->stated == packed->count);
        return false;
    }
    if (packed->packing == PACKED_INTSET) {
        rdb_string_of(reader_signed(reader, packed->width), entry_out);
    } else if (packed->packing == PACKED_ZIPMAP) {
        zipmap_entry(reader, packed->count % 2 == 1, entry_out);
    } else if (packed->packing == PACKED_ZIPLIST) {
        reader_expect(reader, zip_length(reader) == packed->width);
        ziplist_entry(reader, entry_out);
        packed->width = before - reader->rest.size;
    } else {
        listpack_entry(reader, entry_out);
        listpack_size(reader, before - reader->rest.size);
    }
    packed->count++;
    return reader->err == OK;
}
