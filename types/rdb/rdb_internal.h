#ifndef TYPES_RDB_RDB_INTERNAL_H
#define TYPES_RDB_RDB_INTERNAL_H

#include "base/codec.h"
#include "types/rdb/rdb.h"

/* The first byte of a payload. Up to 21 Redis and Valkey agree. */
enum {
    FORM_STRING = 0,
    FORM_LIST = 1,
    FORM_SET = 2,
    FORM_ZSET_TEXT = 3,
    FORM_HASH = 4,
    FORM_ZSET = 5,
    FORM_HASH_ZIPMAP = 9,
    FORM_LIST_ZIPLIST = 10,
    FORM_SET_INTSET = 11,
    FORM_ZSET_ZIPLIST = 12,
    FORM_HASH_ZIPLIST = 13,
    FORM_LIST_ZIPLISTS = 14,
    FORM_STREAM = 15,
    FORM_HASH_LISTPACK = 16,
    FORM_ZSET_LISTPACK = 17,
    FORM_LIST_LISTPACKS = 18,
    FORM_STREAM_COUNTING = 19,
    FORM_SET_LISTPACK = 20,
    FORM_STREAM_ACTIVE = 21,
    FORM_VALKEY_EXPIRING = 22,
    FORM_EXPIRING_EARLY = 22, /* of the release candidates of Redis 7.4, as is the next */
    FORM_EXPIRING_LISTPACK_EARLY = 23,
    FORM_EXPIRING = 24,
    FORM_EXPIRING_LISTPACK = 25,
    FORM_STREAM_IDEMPOTENT = 26,
    FORM_STREAM_GIVEN_BACK = 27,
    FORM_LIBRARY = 245,
};

enum {
    VERSION_COMMON = 9, /* Redis 5.0 */
    VERSION_LIBRARIES = 10, /* 7.0 */
    VERSION_STREAM_COUNTING = 10, /* 7.0 */
    VERSION_STREAM_ACTIVE = 11, /* 7.2 */
    VERSION_REDIS = 14, /* 8.8 */
    VERSION_VALKEY = 80, /* 9; before, it counted as Redis does */
    FOOTER_SIZE = 10,
    VALKEY_NEVER = -1, /* as the expiry of a field */
};

/* The first byte of a length, or of a string: up to LENGTH_14 it is the length. */
enum {
    LENGTH_14 = 0x40, /* and its upper bits; like the next two it is big-endian */
    LENGTH_32 = 0x80,
    LENGTH_64 = 0x81,
    STRING_INT8 = 0xc0,
    STRING_INT16 = 0xc1,
    STRING_INT32 = 0xc2,
    STRING_LZF = 0xc3,
};

/* ---- reading bytes (types/rdb/reader.c) ---- */

/* The first error stays, and leaves nothing to be read: from then on all is 0 or empty. */
struct reader {
    struct bytes rest;
    enum err err;
};

/* A string that was read. If it was written as an integer, `bytes` are the digits here. */
struct rdb_string {
    struct bytes bytes;
    char digits[24];
};

/* ERR_CORRUPT if it is not so. */
void reader_expect(struct reader *reader, bool so);
struct bytes reader_bytes(struct reader *reader, uint64_t size);
/* A number of up to 8 bytes: little-endian; the same with a sign; big-endian. */
uint64_t reader_unsigned(struct reader *reader, size_t size);
int64_t reader_signed(struct reader *reader, size_t size);
uint64_t reader_big(struct reader *reader, size_t size);
uint64_t reader_length(struct reader *reader);
void reader_string(struct reader *reader, struct work *work, struct rdb_string *string_out);
void rdb_string_of(int64_t number, struct rdb_string *string_out);

/* ---- writing bytes (types/rdb/writer.c); the buffer remembers if there was no memory ---- */

/* The lowest `size` bytes, little-endian. */
void writer_number(struct buffer *out, uint64_t number, size_t size);
void writer_length(struct buffer *out, uint64_t length);
void writer_string(struct buffer *out, struct bytes string);
void writer_footer(struct buffer *out, uint16_t version);

/* ---- strings that are packed into one (types/rdb/packed.c) ---- */

enum packing { PACKED_NOT, PACKED_ZIPMAP, PACKED_ZIPLIST, PACKED_INTSET, PACKED_LISTPACK };

struct packed {
    enum packing packing;
    struct reader reader;
    uint64_t count, stated; /* entries so far, and as the header says; UINT64_MAX: it does not */
    size_t width; /* of an intset's entries; of a ziplist's last one */
};

void packed_open(struct packed *packed, enum packing packing, struct bytes bytes);
/* False: there is no more, or packed->reader has an error. */
bool packed_next(struct packed *packed, struct rdb_string *entry_out);

/* ---- streams (types/rdb/stream_read.c, stream_write.c): as rdb_read_collection() and rdb_write_collection() ---- */

enum { RAW_ID_SIZE = 16 };
enum { ENTRY_DELETED = 1, ENTRY_SAME_FIELDS = 2 }; /* its fields are those of its node */

enum err rdb_read_stream(struct work *work, uint8_t form, struct bytes body, bool plain,
    struct collection *stream) MUST_CHECK;
bool rdb_write_stream(struct buffer *out, struct collection *stream, uint64_t size_max);

#endif
