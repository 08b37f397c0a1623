#include "types/json/cbor.h"

#include <math.h>

#include "types/json/narrow.h"
#include "types/json/text.h"
#include "types/rdb/codec.h"

/* An item begins with 3 bits of major type and 5 bits that are its argument, or say how many bytes that has. Redis
 * writes only definite lengths, and its typed arrays are little-endian. */

enum major { UNSIGNED, NEGATIVE, BYTES, TEXT, ARRAY, MAP, TAG, SIMPLE };
enum {
    FALSE_ITEM = 20,
    TRUE_ITEM,
    NULL_ITEM,
    ARGUMENT_8 = 24,
    ARGUMENT_16,
    ARGUMENT_32,
    ARGUMENT_64
};
enum { STEPS_PER_FLOAT = 24, BYTES_PER_STEP = 16 };

static const struct typed_array {
    uint32_t tag;
    uint8_t size;
    bool is_signed;
    struct float_format real; /* zeros for integers */
} typed_arrays[] = {{64, 1, false, {0, 0}}, {69, 2, false, {0, 0}}, {70, 4, false, {0, 0}},
    {71, 8, false, {0, 0}}, {72, 1, true, {0, 0}}, {77, 2, true, {0, 0}}, {78, 4, true, {0, 0}},
    {79, 8, true, {0, 0}}, {84, 2, true, {5, 10}}, {85, 4, true, {8, 23}}, {86, 8, true, {11, 52}},
    {65536, 2, true, {8, 7}}};

/* The first pass finds a bound for the size of the text, and the second writes it. */
struct conversion {
    struct reader reader;
    struct work *work;
    uint8_t *at; /* NULL in the first pass */
    size_t size, bound;
};

static void put(struct conversion *self, struct bytes text)
{
    ASSERT_IF(self->at != NULL, text.size <= self->bound - self->size);
    if (self->at != NULL) (void)bytes_put(self->at + self->size, text);
    self->size += text.size;
}

static void put_word(struct conversion *self, const char *word)
{
    put(self, bytes_of_text(word));
}

static bool goes_on(struct conversion *self, uint64_t steps)
{
    reader_expect(&self->reader, work_spend(self->work, steps));
    return self->reader.err == OK;
}

static void put_number(struct conversion *self, struct json_number number)
{
    uint8_t text[JSON_NUMBER_MAX];
    reader_expect(&self->reader, isfinite(number.real) && number.integer >= INT64_MIN);
    if (self->reader.err == OK) put(self, bytes_of(text, json_number_write(number, text)));
}

static void put_integer(struct conversion *self, json_integer integer)
{
    put_number(self,
        (struct json_number){.is_integer = true, .integer = integer, .real = (double)integer});
}

static double float_of(uint64_t bits, struct float_format format)
{
    uint64_t one = UINT64_C(1) << format.fraction_bits, fraction = bits % one;
    int exponent = (int)(bits >> format.fraction_bits) % (1 << format.exponent_bits);
    if (exponent == (1 << format.exponent_bits) - 1) return NAN;
    double size = ldexp((double)(exponent > 0 ? one + fraction : 2 * fraction),
        exponent - narrow_bias(format) - format.fraction_bits);
    return bits >> format.fraction_bits >> format.exponent_bits != 0 ? -size : size;
}

static void put_typed_item(struct conversion *self, const struct typed_array *type, uint64_t bits)
{
    enum { SHORT_FLOAT_MAX = 20 }; /* -1234567900000000.0 */
    if (type->real.exponent_bits == 0) {
        bool is_negative = type->is_signed && bits >> (8 * type->size - 1) != 0;
        put_integer(self, bits - ((json_integer)is_negative << 8 * type->size));
        return;
    }
    double real = float_of(bits, type->real);
    if (type->size < sizeof real && isfinite(real)) {
        if (self->at == NULL) {
            self->size += SHORT_FLOAT_MAX;
            return;
        }
        real = narrow_shortest(type->real, real);
    }
    put_number(self, (struct json_number){.real = real});
}

static uint64_t read_head(struct reader *reader, enum major *major_out, uint8_t *low_out)
{
    uint8_t first = (uint8_t)reader_unsigned(reader, 1);
    *major_out = first >> 5;
    *low_out = first & 31;
    if (*low_out < ARGUMENT_8) return *low_out;
    reader_expect(reader, *low_out <= ARGUMENT_64);
    return reader->err == OK ? reader_big(reader, (size_t)1 << (*low_out - ARGUMENT_8)) : 0;
}

/* Reads a string of BYTES or TEXT. */
static struct bytes read_string(struct reader *reader, enum major wanted)
{
    enum major major;
    uint8_t low;
    uint64_t size = read_head(reader, &major, &low);
    reader_expect(reader, major == wanted);
    return reader_bytes(reader, size);
}

static void put_typed_array(struct conversion *self, uint64_t tag)
{
    const struct typed_array *type = typed_arrays;
    while (type->tag != tag && type + 1 < typed_arrays + sizeof typed_arrays / sizeof *type)
        type++;
    struct reader items = {.rest = read_string(&self->reader, BYTES)};
    reader_expect(&self->reader, type->tag == tag && items.rest.size % type->size == 0);
    put_word(self, "[");
    while (items.rest.size > 0 && goes_on(self, STEPS_PER_FLOAT)) {
        put_typed_item(self, type, reader_unsigned(&items, type->size));
        if (items.rest.size > 0) put_word(self, ",");
    }
    put_word(self, "]");
}

static void put_string(struct conversion *self, struct bytes string)
{
    put_word(self, "\"");
    while (string.size > 0) {
        size_t plain = 0;
        while (plain < string.size && string.at[plain] >= ' ' && string.at[plain] != '"' &&
            string.at[plain] != '\\')
            plain++;
        put(self, bytes_take(&string, plain));
        if (!goes_on(self, 1 + plain / BYTES_PER_STEP) || string.size == 0) break;
        char escape[] = "\\u00XX";
        bytes_hex(bytes_take(&string, 1), escape + strlen("\\u00"));
        put_word(self, escape);
    }
    put_word(self, "\"");
}

static void put_simple(struct conversion *self, uint8_t low, uint64_t argument)
{
    static const char *const words[] = {"false", "true", "null"};
    static const struct float_format formats[] = {{5, 10}, {8, 23}, {11, 52}};
    if (low >= FALSE_ITEM && low <= NULL_ITEM) {
        put_word(self, words[low - FALSE_ITEM]);
    } else if (low >= ARGUMENT_16 && low <= ARGUMENT_64) {
        put_number(
            self, (struct json_number){.real = float_of(argument, formats[low - ARGUMENT_16])});
    } else {
        reader_fail(&self->reader, ERR_CORRUPT);
    }
}

/* NOLINTNEXTLINE(misc-no-recursion): at most JSON_DEPTH_MAX deep */
static void put_item(struct conversion *self, uint32_t depth)
{
    enum major major;
    uint8_t low;
    uint64_t argument = read_head(&self->reader, &major, &low);
    if (major == UNSIGNED || major == NEGATIVE) {
        put_integer(self, major == UNSIGNED ? argument : -1 - (json_integer)argument);
    } else if (major == TEXT) {
        put_string(self, reader_bytes(&self->reader, argument));
    } else if (major == SIMPLE) {
        put_simple(self, low, argument);
    } else if (major == BYTES || depth == JSON_DEPTH_MAX) {
        reader_fail(&self->reader, ERR_CORRUPT);
    } else if (major == TAG) {
        put_typed_array(self, argument);
    } else {
        put_word(self, major == MAP ? "{" : "[");
        for (uint64_t i = 0; i < argument && goes_on(self, 2); i++) {
            if (i > 0) put_word(self, ",");
            if (major == MAP) put_string(self, read_string(&self->reader, TEXT));
            if (major == MAP) put_word(self, ":");
            put_item(self, depth + 1);
        }
        put_word(self, major == MAP ? "}" : "]");
    }
}

struct bytes json_from_cbor(struct work *work, struct bytes cbor)
{
    struct conversion counted = {.reader.rest = cbor, .work = work}, written = counted;
    put_item(&counted, 0);
    reader_expect(&counted.reader, counted.reader.rest.size == 0);
    if (counted.reader.err == OK) written.at = work_take(work, counted.size);
    if (written.at == NULL) return bytes_of("", 0);
    written.bound = counted.size;
    put_item(&written, 0);
    return bytes_of(written.at, written.reader.err == OK ? written.size : 0);
}
