#ifndef TYPES_RDB_CODEC_H
#define TYPES_RDB_CODEC_H

#include "types/rdb/rdb_internal.h"

/* How a type of value is written in RDB files and DUMP payloads. Each row of REGISTRY_VALUE_TYPES has one, such
 * as `bloom_rdb` (docs/ADDING-A-TYPE.md). */

struct rdb_codec {
    /* As rdb_read_collection(). Strings have rdb_read_string() instead. */
    enum err (*read)(
        struct work *work, const struct rdb_payload *payload, struct collection *collection);
    /* Writes the value from writer_begin_value() on. Returns the version that a DUMP payload needs. */
    uint16_t (*write)(struct rdb_writer *writer, struct collection *collection);
    /* As rdb_features(). May be NULL. */
    uint32_t (*features)(struct collection *collection);

    /* Only for the type of a module: */
    uint16_t oldest, newest; /* versions that read() knows */
    bool has_slices; /* pieces have its strings in slices, so they may have any size */
    bool is_in_valkey; /* Valkey's module for this type loads what write() writes */
};

#define CODEC_DECLARATION(constant, number, stem, ...) extern const struct rdb_codec stem##_rdb;
REGISTRY_VALUE_TYPES(CODEC_DECLARATION, CODEC_DECLARATION)

const struct rdb_codec *rdb_codec_of(uint8_t type);

/* ---- values of modules (types/rdb/module.c) ----
 *
 * FORM_MODULE | id | fields, each behind its tag | FIELD_END. The id has the type's name in nine digits of base 64, and
 * 10 bits of version.
 *
 * With `has_slices`, a string in a piece is: size | (offset + 1, string)* | 0, and slices of zeros are left out. Such a
 * piece may end after any slice. The next one repeats all earlier fields, but not their slices. */

enum module_field {
    FIELD_END,
    FIELD_SIGNED,
    FIELD_UNSIGNED,
    FIELD_FLOAT,
    FIELD_DOUBLE,
    FIELD_STRING
};
enum { MODULE_NAME_SIZE = 10, MODULE_VERSION_BITS = 10 };

void module_name(uint64_t id, char name_out[MODULE_NAME_SIZE]);
/* Returns the type with this name and version. TYPE_COUNT: there is none, as `why_out` says. */
uint8_t module_type(uint64_t id, char why_out[RDB_REASON_SIZE]);

/* Each of these reads one field, and fails the reader if it has another tag. */
uint64_t module_read_unsigned(struct reader *reader);
double module_read_double(struct reader *reader);
/* The bytes last as long as payload and work. */
struct bytes module_read_string(struct reader *reader, struct work *work);
void module_read_end(struct reader *reader);

/* A string of a type with `has_slices`. In a DUMP payload it is one slice. */
struct module_slices {
    struct reader *reader;
    struct work *work;
    bool is_piece;
    uint64_t size;
    struct bytes whole;
};
struct module_slices module_read_slices(struct reader *reader, struct work *work, bool is_piece);
/* The slice is within the string's size. False: there are no more. */
bool module_next_slice(struct module_slices *slices, uint64_t *offset_out, struct bytes *slice_out);

void module_write_begin(struct rdb_writer *writer, uint8_t type, uint16_t version);
void module_write_unsigned(struct rdb_writer *writer, uint64_t number);
void module_write_double(struct rdb_writer *writer, double number);
/* Begins a string, whose bytes the caller appends. False: it must not, as in writer_flush(). */
bool module_write_string(struct rdb_writer *writer, uint64_t size);
/* Returns the result of rdb_codec.write(). */
uint16_t module_write_end(struct rdb_writer *writer);

/* ---- search indexes (types/rdb/index_read.c) ---- */

#define INDEX_MODULE_NAME "ft_index0"
enum { INDEX_VERSION_OLDEST = 23, INDEX_VERSION_NEWEST = 27 };
/* The metadata field of rdb_file_index(). Its value is: u32 database | text name | definition. */
#define INDEX_FIELD_NAME "duramen-index"

/* Reads one index of that module's record, and appends the key and the value of its RDB_INDEX. Returns NULL, or why it
 * has none. After an error of the reader no further index can be read. */
const char *module_read_index(struct reader *reader, struct work *work, uint16_t version,
    struct buffer *name_out, struct buffer *definition_out);

#endif
