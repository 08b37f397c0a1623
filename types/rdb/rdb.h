#ifndef TYPES_RDB_RDB_H
#define TYPES_RDB_RDB_H

#include "base/buffer.h"
#include "types/collection/collection.h"

/* One value as DUMP and RESTORE of Redis and Valkey have it, a *payload*:
 *   u8 form | the value, as in their RDB files | u16 version | u64 CRC-64 of all before it
 * Pure. A payload may be any bytes: no length in it is trusted before the bytes are there.
 *
 * Memory and steps come from a piece of work. If that ends, so do these functions, with one of their errors or none:
 * check work_error() first. */

struct rdb_form;

enum { RDB_REASON_SIZE = 96 };

struct rdb_payload {
    uint8_t type; /* TYPE_STRING, or that of a collection */
    const struct rdb_form *form; /* NULL for the type of a module */
    uint16_t module_version;
    char unsupported[RDB_REASON_SIZE]; /* why rdb_open() has returned ERR_UNSUPPORTED */
    struct bytes body;
    /* Set by the caller: a stream with released entries is refused, and the iids of a stream are left out. */
    bool plain_streams;
    bool is_piece;
};

/* ERR_INVALID: the version or checksum is wrong. ERR_UNSUPPORTED: the payload has a Redis type that Duramen lacks.
 * ERR_CORRUPT: its type is unknown. */
enum err rdb_open(struct bytes bytes, struct rdb_payload *payload_out) MUST_CHECK;
/* Opens a *piece* of rdb_read_file(): u8 form | u16 version | some elements of a collection. rdb_read_collection()
 * adds them to the collection that has the earlier pieces. ERR_CORRUPT. */
enum err rdb_open_piece(struct bytes bytes, struct rdb_payload *payload_out) MUST_CHECK;
/* Both: ERR_CORRUPT, also for a member that occurs twice, a score that is not a number and an empty collection other
 * than a stream; ERR_TOO_LARGE: a compressed string has more than STRING_SIZE_MAX bytes.
 *
 * The string lasts as long as payload and work. The collection is an empty one of the payload's type. */
enum err rdb_read_string(
    struct work *work, const struct rdb_payload *payload, struct bytes *string_out) MUST_CHECK;
enum err rdb_read_collection(
    struct work *work, const struct rdb_payload *payload, struct collection *collection) MUST_CHECK;

/* Both write a payload to an empty buffer, and set out->failed if memory runs out. Every Redis since 5.0 and every
 * Valkey reads it, except for a hash with fields that expire: the two have no such form in common, and it is Valkey
 * 9's. A stream needs Redis 7.0, or 7.2 if a consumer was seen since it was last active, or Valkey 9.1 if it has a
 * string of 16,378 or 2,097,146 bytes; with released entries or deduplication it needs Redis 8.8. False: it would have
 * more than `size_max` bytes. */
void rdb_write_string(struct buffer *out, struct bytes string);
bool rdb_write_collection(struct buffer *out, struct collection *collection, uint64_t size_max);

/* A payload of FUNCTION DUMP has the texts of libraries, each after a marker byte, and then the same footer. */
void rdb_write_library(struct buffer *out, struct bytes text);
void rdb_end_libraries(struct buffer *out);
/* ERR_INVALID, as rdb_open(). */
enum err rdb_open_libraries(struct bytes payload, struct bytes *rest_out) MUST_CHECK;
/* Consumes one library, whose text lasts as long as payload and work. ERR_UNSUPPORTED: the next item is not a library.
 * Other errors as for rdb_read_string(). */
enum err rdb_read_library(struct work *work, struct bytes *rest, struct bytes *text_out) MUST_CHECK;

/* Jones' polynomial, reflected, beginning with 0: "123456789" gives 0xe9c6d914c4b8d9ca. */
uint64_t rdb_crc64_continue(uint64_t crc, struct bytes bytes);
static inline uint64_t rdb_crc64(struct bytes bytes)
{
    return rdb_crc64_continue(0, bytes);
}

#endif
