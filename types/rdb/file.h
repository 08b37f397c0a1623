#ifndef TYPES_RDB_FILE_H
#define TYPES_RDB_FILE_H

#include "types/rdb/rdb.h"

/* RDB files of Redis and Valkey, read and written as streams. Pure: all I/O goes through callbacks. */

/* ---- reading ---- */

/* A buffered stream of bytes. */
struct rdb_input {
    /* Reads some bytes; none only at the end. */
    enum err (*read)(void *ctx, void *at, size_t capacity, size_t *size_out);
    void *ctx;
    struct buffer buffer; /* read and not yet consumed; the owner frees it */
    uint64_t offset; /* bytes consumed */
    /* If this is above VALUE_SIZE_MAX, it limits elements, and strings may have STRING_SIZE_MAX. */
    uint64_t value_max;
};

/* Reads until the buffer has `size` bytes. ERR_TRUNCATED at the end, ERR_NOMEM, or the error of read(). */
enum err rdb_input_need(struct rdb_input *input, size_t size) MUST_CHECK;
void rdb_input_consume(struct rdb_input *input, size_t size);
/* Returns whether the bytes begin as an RDB file does. That needs RDB_HEADER_SIZE bytes. */
enum { RDB_HEADER_SIZE = 9 };
bool rdb_is_file(struct bytes start);

struct rdb_item {
    enum {
        RDB_FIELD, /* metadata, such as "redis-ver" */
        RDB_LIBRARY, /* `value` is its source */
        RDB_STRING,
        RDB_PIECE, /* `value` is a piece of a collection, for rdb_open_piece() */
        /* A search index with the name `key`. `value` is its definition: u32 count | so many texts, which follow the
         * name in FT.CREATE | a text for each alias. That may be malformed. */
        RDB_INDEX,
        RDB_UNSUPPORTED, /* `value` says why; earlier pieces of the key get no last one */
    } kind;
    struct bytes key, value;
    bool has_key, is_index; /* these also say what an RDB_UNSUPPORTED is */
    uint64_t database;
    int64_t expires_ms; /* 0: never */
    int64_t empty_ms; /* of the last piece of a hash: when its last field expires; 0: never */
    bool
        begins_slot; /* Redis 7.4 and later mark the first key of each hash slot in a shard's file */
    uint64_t piece; /* counts from 0 for each key */
    bool is_last; /* the last item of its key */
};

enum { RDB_DETAIL_SIZE = 160 };

/* Gives each item to visit(), and leaves the input at the end of the file. The checksum is verified last. Memory is
 * bounded by a few times the limit of a value and 256 MiB of hash templates, whatever the file claims.
 *
 * ERR_CORRUPT, and ERR_UNSUPPORTED for a format that cannot even be skipped: `detail` says more. ERR_CLOSED: visit()
 * has returned false. Other errors are those of rdb_input_need(). */
enum err rdb_read_file(struct rdb_input *input,
    bool (*visit)(void *ctx, const struct rdb_item *item), void *ctx,
    char detail[RDB_DETAIL_SIZE]) MUST_CHECK;

/* ---- writing ---- */

/* Features of a collection that not every server can load. */
enum rdb_feature {
    RDB_FIELD_EXPIRY = 1,
    RDB_STREAM_CLAIMS = 2, /* entries that XNACK has released, or ids of XADD IDMP */
    RDB_DISPUTED_SIZE = 4, /* a string in a stream that Redis 7 encodes unlike later servers */
};
uint32_t rdb_features(struct collection *collection);

enum rdb_target {
    RDB_FOR_ANY,
    RDB_FOR_REDIS_7,
    RDB_FOR_REDIS_8,
    RDB_FOR_VALKEY,
    RDB_FOR_REDIS_8_0
};

/* False: the target cannot load values of this type, even with its modules. */
bool rdb_target_loads(enum rdb_target target, uint8_t type);

/* The owner sets the first three fields. After a failure out->failed is set, and nothing more is written. */
struct rdb_writer {
    struct buffer *out;
    bool (*write)(void *ctx, struct bytes bytes); /* NULL: `out` collects a DUMP payload */
    void *ctx;
    uint64_t size_max; /* of a DUMP payload */
    uint16_t version;
    uint64_t database, crc;
    struct bytes key;
};

/* Begins a file in the oldest format of the target that has the features. Returns those that it has no form for:
 * fields then lose their expiry, released entries go to a consumer without a name, and idempotent ids are dropped. */
uint32_t rdb_file_begin(struct rdb_writer *writer, enum rdb_target target, uint32_t features);
/* Returns the oldest server that loads the file, if that is not the first version of its target; else NULL. */
const char *rdb_file_needs(const struct rdb_writer *writer);
/* Begins a key; one of the next three must follow. Libraries go between keys, by rdb_write_library(). */
void rdb_file_key(
    struct rdb_writer *writer, uint64_t database, struct bytes key, int64_t expires_ms);
void rdb_file_string(struct rdb_writer *writer, struct bytes string);
void rdb_file_collection(struct rdb_writer *writer, struct collection *collection);
/* A set of the members that next() takes off `members`. */
void rdb_file_set(struct rdb_writer *writer, struct bytes members,
    bool (*next)(struct bytes *members, struct bytes *member_out));
/* Writes an RDB_INDEX between keys, as metadata that Redis and Valkey ignore. */
void rdb_file_index(
    struct rdb_writer *writer, uint32_t database, struct bytes name, struct bytes definition);
void rdb_file_end(struct rdb_writer *writer);

#endif
