#ifndef TYPES_RDB_RDB_INTERNAL_H
#define TYPES_RDB_RDB_INTERNAL_H

#include "base/codec.h"
#include "types/rdb/file.h"

/* The first byte of a payload. Up to 21 Redis and Valkey agree. */
enum {
    FORM_STRING = 0,
    FORM_LIST = 1,
    FORM_SET = 2,
    FORM_ZSET_TEXT = 3,
    FORM_HASH = 4,
    FORM_ZSET = 5,
    FORM_MODULE_OPAQUE = 6,
    FORM_MODULE = 7,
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
    FORM_ARRAY = 28,
    /* Hashes whose field names are a *template*, which they have in front, or refer to by its id in a file. */
    FORM_TEMPLATE_LISTPACK = 29,
    FORM_TEMPLATE_LISTPACK_BY_ID = 30,
    FORM_TEMPLATE = 31,
    FORM_TEMPLATE_BY_ID = 32,
    FORM_LIBRARY = 245,
};

/* In a file, these may stand instead of a form. */
enum {
    OPCODE_TEMPLATE = 242,
    OPCODE_KEY_EXTRAS = 243, /* Redis: a module's data for a key. Valkey: a slot that is imported */
    OPCODE_SLOT_SIZES = 244,
    OPCODE_EARLY_LIBRARY = 246,
    OPCODE_MODULE = 247,
    OPCODE_IDLE = 248,
    OPCODE_ENTERPRISE_IDLE = 107, /* these two are hints in the files of Redis Enterprise */
    OPCODE_ENTERPRISE_SLOT = 121,
    OPCODE_FREQUENCY = 249,
    OPCODE_FIELD = 250,
    OPCODE_SIZES = 251,
    OPCODE_EXPIRY_MS = 252,
    OPCODE_EXPIRY_S = 253,
    OPCODE_DATABASE = 254,
    OPCODE_END = 255,
};

enum {
    VERSION_COMMON = 9, /* Redis 5.0 */
    VERSION_LIBRARIES = 10, /* 7.0 */
    VERSION_STREAM_COUNTING = 10, /* 7.0 */
    VERSION_STREAM_ACTIVE = 11, /* 7.2 */
    VERSION_FIELD_EXPIRY = 12, /* 7.4 */
    VERSION_REDIS = 14, /* 8.8; the newest that we write */
    VERSION_TEMPLATES = 15, /* 8.10 */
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

/* The first error is sticky and ends the input: all later reads return 0 or empty. */
struct reader {
    struct bytes rest;
    enum err err;
};

/* A string that was read. If it was written as an integer, `bytes` are the digits here. */
struct rdb_string {
    struct bytes bytes;
    char digits[24];
};

static inline void reader_fail(struct reader *reader, enum err err)
{
    if (reader->err == OK) reader->err = err;
    reader->rest.size = 0;
}

/* Fails the reader with ERR_CORRUPT unless `so` is true. */
static inline void reader_expect(struct reader *reader, bool so)
{
    if (!so) reader_fail(reader, ERR_CORRUPT);
}

static inline struct bytes reader_bytes(struct reader *reader, uint64_t size)
{
    reader_expect(reader, size <= reader->rest.size);
    return bytes_take(&reader->rest, reader->err == OK ? size : 0);
}

/* A number of up to 8 bytes: little-endian; the same with a sign; big-endian. */
static inline uint64_t reader_unsigned(struct reader *reader, size_t size)
{
    struct bytes bytes = reader_bytes(reader, size);
    uint64_t number = 0;
    for (size_t i = 0; i < bytes.size; i++)
        number |= (uint64_t)bytes.at[i] << 8 * i;
    return number;
}

int64_t reader_signed(struct reader *reader, size_t size);
uint64_t reader_big(struct reader *reader, size_t size);
uint64_t reader_length(struct reader *reader);
/* Like reader_length(), if the first byte was read already. */
uint64_t reader_length_behind(struct reader *reader, uint64_t first);
/* A *run* of LZF: its first byte, and as many more as this returns. It expands to at most LZF_RUN_MAX bytes, and
 * repeats only what is among the last LZF_WINDOW. */
enum { LZF_RUN_MAX = 264, LZF_WINDOW = 8 << 10 };
size_t lzf_run_size(uint8_t first);
/* Appends a run to the `*done` bytes that are at `at`. False: it is malformed, or the result would exceed `size`. */
bool lzf_run(uint8_t first, struct bytes more, uint8_t *at, size_t *done, size_t size);
/* True: the result is exactly `size` bytes. */
bool lzf_expand(struct bytes compressed, uint8_t *at, size_t size);
void reader_string(struct reader *reader, struct work *work, struct rdb_string *string_out);
void rdb_string_of(int64_t number, struct rdb_string *string_out);

/* ---- writing bytes (types/rdb/writer.c); out of memory sets out->failed ---- */

/* The lowest `size` bytes, little-endian. */
static inline void writer_number(struct buffer *out, uint64_t number, size_t size)
{
    codec_put_bytes(out, bytes_of(&number, size));
}

void writer_length(struct buffer *out, uint64_t length);
void writer_string(struct buffer *out, struct bytes string);
void writer_footer(struct buffer *out, uint16_t version);
/* Writes the form, and in a file the key. */
void writer_begin_value(struct rdb_writer *writer, uint8_t form);
enum { WRITER_CHUNK = 256 << 10 };
/* Hands a file's bytes over if there are `least`. False: a write has failed, or a payload is too large. */
bool writer_flush(struct rdb_writer *writer, size_t least);
static inline bool writer_goes_on(struct rdb_writer *writer)
{
    return writer_flush(writer, WRITER_CHUNK);
}
/* Like codec_put_bytes() and writer_string(), but a file gets long bytes in chunks. */
void writer_long_bytes(struct rdb_writer *writer, struct bytes bytes);
void writer_long_string(struct rdb_writer *writer, struct bytes string);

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

/* ---- forms (types/rdb/read.c) ---- */

/* What an element has besides its strings. In a packed string that is one more entry, after them. */
enum number {
    NUMBER_NONE,
    SCORE_TEXT,
    SCORE_BINARY,
    EXPIRY, /* a length before the field; 0: never */
    EXPIRY_FROM_FIRST, /* the same, 1 for the time that the payload begins with; packed: as EXPIRY */
    EXPIRY_VALKEY, /* i64 after the value */
};

struct rdb_form {
    uint8_t code, type;
    enum packing packing;
    enum number number;
};

enum { TEXT_NAN = 253, TEXT_INFINITY = 254, TEXT_MINUS_INFINITY = 255 }; /* instead of a size */
#define REDIS_EXPIRY_MAX ((UINT64_C(1) << 48) - 1)

#define ARRAY_TEXT "it is an array of Redis 8"

/* NULL: there is no such form, or it is of a module, or of a type that only Redis has. */
const struct rdb_form *rdb_form_of(uint8_t code, uint16_t version);

/* A template in front of a hash is NAMES_PACKED and a listpack, or NAMES_COUNTED, a count and so many strings. The
 * values follow as strings, or as a listpack that begins with the template's id. */
enum { NAMES_PACKED, NAMES_COUNTED };

static inline bool form_has_template(uint8_t code, uint16_t version)
{
    return version == VERSION_TEMPLATES && code >= FORM_TEMPLATE_LISTPACK &&
        code <= FORM_TEMPLATE_BY_ID;
}

static inline bool form_is_counted(const struct rdb_form *form)
{
    return form->packing == PACKED_NOT || form->code == FORM_LIST_ZIPLISTS ||
        form->code == FORM_LIST_LISTPACKS;
}

/* ---- the functions of codecs (types/rdb/codec.h) for strings, and for types with elements ---- */

uint16_t rdb_write_paged_string(struct rdb_writer *writer, struct collection *string);
enum err rdb_read_elements(
    struct work *work, const struct rdb_payload *payload, struct collection *collection) MUST_CHECK;
uint16_t rdb_write_elements(struct rdb_writer *writer, struct collection *collection);
uint32_t rdb_hash_features(struct collection *hash);

/* ---- streams (types/rdb/stream_read.c, stream_write.c): as rdb_read_collection() and rdb_write_collection() ---- */

enum { RAW_ID_SIZE = 16 };
enum { ENTRY_DELETED = 1, ENTRY_SAME_FIELDS = 2 }; /* its fields are those of its node */

/* A piece of a stream has a tag before each part, and no counts. It first repeats the group, consumer or producer in
 * which the piece before has ended. */
enum piece_tag {
    PIECE_UNTAGGED,
    PIECE_NODE,
    PIECE_STATE,
    PIECE_GROUP,
    PIECE_PENDING,
    PIECE_CONSUMER,
    PIECE_OWNED,
    PIECE_RELEASED,
    PIECE_GROUP_END,
    PIECE_DEDUP,
    PIECE_PRODUCER,
    PIECE_IID,
    PIECE_DEDUP_END
};

enum err rdb_read_stream(
    struct work *work, const struct rdb_payload *payload, struct collection *stream) MUST_CHECK;
/* Returns the version that a DUMP payload needs. */
uint16_t rdb_write_stream(struct rdb_writer *writer, struct collection *stream);
uint32_t rdb_stream_features(struct collection *stream);

#endif
