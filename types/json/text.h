#ifndef TYPES_JSON_TEXT_H
#define TYPES_JSON_TEXT_H

#include "types/collection/collection.h"

/* *Canonical text* is JSON without white space, with one spelling for each string and number, and with unique names in
 * each object. Members keep their order. Documents store it, so JSON.GET only copies it.
 *
 * A string escapes only `"`, `\` and control characters. An integer is exact from -2^63 to 2^64 - 1. Any other number
 * is a double in its shortest form, which always has a `.` or an `e`. */

enum { JSON_DEPTH_MAX = 128 }; /* arrays and objects inside each other */

enum json_kind {
    JSON_IS_NULL,
    JSON_IS_BOOLEAN,
    JSON_IS_INTEGER,
    JSON_IS_FLOAT,
    JSON_IS_STRING,
    JSON_IS_ARRAY,
    JSON_IS_OBJECT,
};

/* ---- parse.c ---- */

struct json_parsed {
    struct bytes text; /* canonical; it is a part of the input, or in the work's memory */
    uint32_t depth; /* of the input; 0 for a scalar */
    char error[96]; /* with line and column; empty if only the work has ended */
};

/* Checks a client's JSON, and makes it canonical. False: it is invalid, or the work has ended. */
bool json_parse(struct work *work, struct bytes input, struct json_parsed *out);

/* ---- text.c ----
 * These expect canonical text. On other bytes their results are meaningless, but they stay within those bytes. */

enum json_kind json_text_kind(struct bytes value);
/* Returns the size of the value that `text` begins with: at least 1, unless `text` is empty. */
size_t json_text_size(struct bytes text);
/* Returns the children of an array or object, for json_text_next(). */
struct bytes json_text_children(struct bytes container);
/* Takes a child and its comma off the front. `name_out` is NULL for an array; a name keeps its quotes. False: none is
 * left. */
bool json_text_next(struct bytes *children, struct bytes *name_out, struct bytes *value_out);
/* Convert between UTF-8 and a canonical string with its quotes. The result is empty if the work has ended. */
struct bytes json_quote(struct work *work, struct bytes string);
struct bytes json_unquote(struct work *work, struct bytes quoted);
/* Compares values. The order of members does not matter. With `by_value`, 3 equals 3.0. */
bool json_text_equal(struct work *work, struct bytes left, struct bytes right, bool by_value);

/* ---- number.c ---- */

enum { JSON_NUMBER_MAX = 32 }; /* bytes of canonical text */

__extension__ typedef __int128 json_integer;

struct json_number {
    bool is_integer;
    json_integer integer; /* from -2^63 to 2^64 - 1 */
    double real; /* always set, and finite */
};

/* Reads a number in JSON's syntax. False: it has another syntax, or is too large for a double. */
bool json_number_read(struct bytes text, struct json_number *out);
/* Writes canonical text, and returns its size. */
size_t json_number_write(struct json_number number, uint8_t at[JSON_NUMBER_MAX]);
/* Returns a number below, at or above 0. */
int json_number_compare(struct json_number left, struct json_number right);

#endif
