#include <stdckdint.h>

#include "base/bits.h"
#include "base/check.h"
#include "commands/families.h"
#include "exec/call/collections.h"
#include "exec/call/refuse.h"
#include "exec/call/strings.h"

/* Strings as rows of bits. Bit 0 is the highest of the first byte, and behind its end a string has zeros. A command
 * that changes no bit and no size stores nothing. */

/* Offsets are those that Redis takes. */
#define OFFSET_MAX INT64_C(0xffffffff)

enum { BYTES_PER_STEP = 64 };

/* "#n" is the nth field of `width` bits; not so if that is 0. */
static bool offset_argument(
    struct call *call, struct bytes argument, uint32_t width, uint64_t *offset_out)
{
    int64_t number;
    bool counted = width > 0 && bytes_have_prefix(argument, bytes_of_text("#"));
    int64_t unit = counted ? width : 1;
    if (bytes_integer(counted ? bytes_skip(argument, 1) : argument, &number) && number >= 0 &&
        number <= OFFSET_MAX / unit) {
        *offset_out = (uint64_t)(number * unit);
        return true;
    }
    return refuse(call, "bit offset is not an integer or out of range");
}

static bool bit_at(struct bytes bitmap, uint64_t offset)
{
    return offset / 8 < bitmap.size && (bitmap.at[offset / 8] & 0x80 >> offset % 8) != 0;
}

static void put_bit(uint8_t *at, uint64_t offset, bool bit)
{
    int mask = 0x80 >> offset % 8;
    at[offset / 8] = (uint8_t)(bit ? at[offset / 8] | mask : at[offset / 8] & ~mask);
}

static uint8_t byte_at(const struct string *string, uint64_t index)
{
    uint8_t room;
    struct bytes byte = string_read(string, index, 1, &room);
    return byte.size > 0 ? byte.at[0] : 0;
}

static void run_getbit(struct call *call)
{
    struct string string;
    uint64_t offset;
    if (!offset_argument(call, call->argv[2], 0, &offset)) return;
    if (string_open(call, call->argv[1], &string) == ERR_REPLIED) return;
    uint8_t byte = byte_at(&string, offset / 8);
    answer_integer(&call->answer, bit_at(bytes_of(&byte, 1), offset % 8));
}

static void run_setbit(struct call *call)
{
    struct string string;
    uint64_t offset;
    int64_t bit;
    if (!offset_argument(call, call->argv[2], 0, &offset)) return;
    if (!bounded_argument(call, call->argv[3], 0, 1, "bit is not an integer or out of range", &bit))
        return;
    if (string_open(call, call->argv[1], &string) == ERR_REPLIED) return;
    uint8_t byte = byte_at(&string, offset / 8);
    bool was = bit_at(bytes_of(&byte, 1), offset % 8);
    if (was != (bit == 1) || offset / 8 >= string.size) {
        if (!string_edit(&string, "setbit", offset / 8 + 1)) return;
        put_bit(&byte, offset % 8, bit == 1);
        string_write(&string, offset / 8, bytes_of(&byte, 1));
    }
    answer_integer(&call->answer, was);
}

/* ---- BITCOUNT and BITPOS ---- */

/* [start [end [BYTE | BIT]]]: both ends belong to it, and negative ones count from behind. */
struct span {
    int64_t start, end;
    bool has_end, in_bits;
};

static bool parse_span(struct call *call, uint32_t from, struct span *span_out)
{
    uint32_t count = call->argc - from;
    const struct bytes *argv = call->argv + from;
    *span_out = (struct span){
        .end = -1, .has_end = count >= 2, .in_bits = count == 3 && argument_is(argv[2], "bit")};
    if (count >= 1 && count <= 3 && !integer_argument(call, argv[0], &span_out->start))
        return false;
    if (count > 3 || (count == 3 && !span_out->in_bits && !argument_is(argv[2], "byte"))) {
        return refuse_syntax(call);
    }
    return count < 2 || integer_argument(call, argv[1], &span_out->end);
}

/* Its first bit in a string of `size` bytes, and the one behind its last. False: it has none. */
static bool span_bits(const struct span *span, size_t size, uint64_t *first_out, uint64_t *end_out)
{
    uint64_t unit = span->in_bits ? 1 : 8;
    int64_t count = (int64_t)(size * 8 / unit), start = span->start, end = span->end;
    if (start < 0) start = start < -count ? 0 : start + count;
    if (end < 0) end = end < -count ? 0 : end + count;
    if (end >= count) end = count - 1;
    if (start > end) return false;
    *first_out = (uint64_t)start * unit;
    *end_out = (uint64_t)(end + 1) * unit;
    return true;
}

/* Some of the bits of a span; `first` and `end` count from the beginning of `bytes`. */
struct window {
    struct bytes bytes;
    uint64_t first, end;
    uint8_t room[16 << 10];
};

/* Reads the bits from `offset` on. Returns how many it has. */
static uint64_t read_window(
    const struct string *string, uint64_t offset, uint64_t end, struct window *window)
{
    uint64_t left = end - offset / 8 * 8;
    window->first = offset % 8;
    window->end = left < 8 * sizeof window->room ? left : 8 * sizeof window->room;
    window->bytes = string_read(string, offset / 8, (window->end + 7) / 8, window->room);
    return window->end - window->first;
}

/* Returns the first bit from `offset` on that may be set, or `end`. */
static uint64_t skip_hole(const struct string *string, uint64_t offset, uint64_t end)
{
    uint64_t next = 8 * string_skip_hole(string, offset / 8);
    return next <= offset ? offset : next < end ? next : end;
}

static int64_t count_bits(struct bytes bitmap, uint64_t offset, uint64_t end)
{
    /* a string that could not be read gives no bytes */
    if (bitmap.size < (end + 7) / 8) return 0;
    int64_t count = 0;
    while (offset < end && offset % 8 != 0)
        count += bit_at(bitmap, offset++);
    while (offset < end && end % 8 != 0)
        count += bit_at(bitmap, --end);
    return count + (int64_t)bits_count(bytes_of(bitmap.at + offset / 8, (end - offset) / 8));
}

static void run_bitcount(struct call *call)
{
    struct span span;
    struct string string;
    struct window window;
    uint64_t offset = 0, end = 0;
    int64_t count = 0;
    if (!parse_span(call, 2, &span)) return;
    if (string_open(call, call->argv[1], &string) == ERR_REPLIED) return;
    bool backwards = span.start < 0 && span.start > span.end;
    if (!backwards) (void)span_bits(&span, string.size, &offset, &end);
    while (offset < end && !call_has_failed(call)) {
        offset += read_window(&string, offset, end, &window);
        count += count_bits(window.bytes, window.first, window.end);
        offset = skip_hole(&string, offset, end);
    }
    answer_integer(&call->answer, count);
}

/* Returns `end` if there is no such bit before it. */
static uint64_t find_bit(struct bytes bitmap, bool bit, uint64_t offset, uint64_t end)
{
    while (offset < end && bit_at(bitmap, offset) != bit) {
        if (++offset % 8 != 0 || offset / 8 >= bitmap.size) continue;
        offset += 8 * bits_skip(bytes_skip(bitmap, offset / 8), bit ? 0 : UINT8_MAX);
    }
    if (offset > end) return end;
    return offset;
}

static uint64_t find_in_string(const struct string *string, bool bit, uint64_t offset, uint64_t end)
{
    struct window window;
    for (bool found = false; offset < end && !found && !call_has_failed(string->call);) {
        (void)read_window(string, offset, end, &window);
        uint64_t at = find_bit(window.bytes, bit, window.first, window.end);
        offset += at - window.first;
        found = at < window.end;
        if (bit && !found) offset = skip_hole(string, offset, end);
    }
    return offset;
}

static void run_bitpos(struct call *call)
{
    struct span span;
    struct string string;
    uint64_t first, end;
    int64_t bit, position = -1;
    if (!integer_argument(call, call->argv[2], &bit)) return;
    if (!bounded_argument(call, call->argv[2], 0, 1, "The bit argument must be 1 or 0.", &bit))
        return;
    if (!parse_span(call, 3, &span)) return;
    enum err found = string_open(call, call->argv[1], &string);
    if (found == ERR_REPLIED) return;
    if (found == ERR_NOT_FOUND && bit == 0) position = 0;
    if (span_bits(&span, string.size, &first, &end)) {
        uint64_t offset = find_in_string(&string, bit == 1, first, end);
        /* if no end is given, the zeros behind the string count */
        if (offset < end || (bit == 0 && !span.has_end)) position = (int64_t)offset;
    }
    answer_integer(&call->answer, position);
}

/* ---- BITOP ---- */

enum bitop { BIT_AND, BIT_OR, BIT_XOR, BIT_NOT, BIT_DIFF, BIT_DIFF1, BIT_ANDOR, BIT_ONE };

static bool parse_bitop(struct call *call, enum bitop *bitop_out)
{
    static const char *const names[] = {
        "AND", "OR", "XOR", "NOT", "DIFF", "DIFF1", "ANDOR", "ONE", NULL};
    int index = argument_index(call->argv[1], names);
    if (index < 0) return refuse_syntax(call);
    enum bitop bitop = *bitop_out = (enum bitop)index;
    bool compares = bitop == BIT_DIFF || bitop == BIT_DIFF1 || bitop == BIT_ANDOR;
    if (bitop == BIT_NOT ? call->argc == 4 : !compares || call->argc > 4) return true;
    return reply_error(call, "BITOP %s must be called with %s.", names[bitop],
        compares ? "at least two source keys" : "a single source key");
}

/* How the first source enters the result of the others. For the three that compare, that result is their OR. */
static const enum bits_operation operations[] = {
    [BIT_AND] = BITS_AND,
    [BIT_OR] = BITS_OR,
    [BIT_XOR] = BITS_XOR,
    [BIT_NOT] = BITS_NOT,
    [BIT_DIFF] = BITS_ONLY_SOURCE,
    [BIT_DIFF1] = BITS_ONLY_RESULT,
    [BIT_ANDOR] = BITS_AND,
    [BIT_ONE] = BITS_XOR,
};

struct sources {
    struct string *at;
    uint32_t count;
    uint64_t shortest, longest;
    size_t slice; /* bytes that are computed at a time, and that each of these has: */
    uint8_t *result, *read, *repeated;
};

/* Computes `size` bytes of the result. No source costs more than its own size, however long the others are. */
static void compute(struct work *work, enum bitop bitop, const struct sources *sources,
    uint64_t offset, size_t size)
{
    uint8_t *result = sources->result;
    uint64_t end = bitop == BIT_AND               ? sources->shortest
        : bitop == BIT_DIFF || bitop == BIT_ANDOR ? sources->at[0].size
                                                  : sources->longest;
    size_t used = end > offset ? end - offset : 0;
    memset(result, bitop == BIT_AND ? 0xff : 0, size);
    if (bitop == BIT_ONE) memset(sources->repeated, 0, size);
    for (uint32_t i = sources->count; i-- > 0;) {
        struct bytes source = string_read(&sources->at[i], offset, size, sources->read);
        if (!work_spend(work, 1 + source.size / BYTES_PER_STEP)) return;
        bool is_own = i == 0 || bitop <= BIT_NOT || bitop == BIT_ONE;
        bits_combine(is_own ? operations[bitop] : BITS_OR, result, source);
        if (bitop != BIT_ONE) continue;
        /* a bit of the source that the XOR has cleared was seen before */
        memmove(sources->read, source.at, source.size);
        bits_combine(BITS_ONLY_RESULT, sources->read, bytes_of(result, source.size));
        bits_combine(BITS_OR, sources->repeated, bytes_of(sources->read, source.size));
    }
    if (bitop == BIT_ONE) bits_combine(BITS_ONLY_RESULT, result, bytes_of(sources->repeated, size));
    if (used < size) memset(result + used, 0, size - used);
}

static bool get_sources(struct call *call, struct sources *sources)
{
    enum { SLICE_MAX = 1 << 20 };
    struct work *work = call_work(call);
    *sources = (struct sources){.count = call->argc - 3, .shortest = UINT64_MAX};
    sources->at = work == NULL ? NULL : work_take(work, sources->count * sizeof *sources->at);
    if (sources->at == NULL) return false;
    for (uint32_t i = 0; i < sources->count; i++) {
        struct string *source = &sources->at[i];
        if (string_open(call, call->argv[3 + i], source) == ERR_REPLIED) return false;
        if (source->size < sources->shortest) sources->shortest = source->size;
        if (source->size > sources->longest) sources->longest = source->size;
    }
    sources->slice = sources->longest < SLICE_MAX ? sources->longest : SLICE_MAX;
    sources->result = work_take(work, sources->slice);
    sources->read = work_take(work, sources->slice);
    sources->repeated = work_take(work, sources->slice);
    return work_error(work) == OK;
}

/* Pages take far longer to write and to collect than one value. They pay if most would be holes, or if the checksum of
 * the whole would slow down each GETBIT. */
static bool is_better_plain(uint64_t size, struct bytes first_slice)
{
    enum { PLAIN_MAX = 256 << 10, BYTES_PER_BIT_MAX = 128 };
    return size <= PLAIN_MAX && bits_count(first_slice) >= size / BYTES_PER_BIT_MAX;
}

static void run_bitop(struct call *call)
{
    enum bitop bitop;
    struct sources sources;
    struct value old;
    struct string target = string_new(call, call->argv[2]);
    if (!parse_bitop(call, &bitop) || !get_sources(call, &sources)) return;
    struct bytes result = bytes_of(sources.result, sources.slice);
    if (sources.longest > 0) {
        compute(call_work(call), bitop, &sources, 0, sources.slice);
        if (call_has_failed(call)) return;
        if (is_better_plain(sources.longest, result)) {
            if (!call_put(call, target.key, result, 0)) return;
            call_notify(call, NOTIFY_STRING, "set", target.key);
        } else if (!string_edit(&target, "set", sources.longest)) {
            return;
        }
    } else if (call_look(call, target.key, &old) != ERR_NOT_FOUND) {
        if (!call_delete(call, target.key)) return;
        call_notify(call, NOTIFY_GENERIC, "del", target.key);
    }
    for (uint64_t offset = 0; offset < target.size && !call_has_failed(call);
        offset += sources.slice) {
        size_t size = target.size - offset < sources.slice ? target.size - offset : sources.slice;
        if (offset > 0) compute(call_work(call), bitop, &sources, offset, size);
        string_write(&target, offset, bytes_of(sources.result, size));
    }
    answer_integer(&call->answer, (int64_t)sources.longest);
}

/* ---- BITFIELD ---- */

enum field_verb { FIELD_GET, FIELD_SET, FIELD_INCRBY };
enum overflow { OVERFLOW_WRAP, OVERFLOW_SAT, OVERFLOW_FAIL };

/* An integer among the bits, and what is done with it. Unsigned ones have at most 63 bits, so all fit an int64_t. */
struct field {
    enum field_verb verb;
    enum overflow overflow;
    bool is_signed;
    uint32_t width;
    uint64_t offset;
    int64_t amount;
};

struct fields {
    struct field *at;
    uint32_t count;
    uint64_t written_size; /* of the shortest string that has all that are written; 0: none is */
};

static bool type_argument(struct call *call, struct bytes argument, struct field *field)
{
    int64_t width;
    field->is_signed = bytes_have_prefix(argument, bytes_of_text("i"));
    if ((field->is_signed || bytes_have_prefix(argument, bytes_of_text("u"))) &&
        bytes_integer(bytes_skip(argument, 1), &width) && width >= 1 &&
        width <= 63 + field->is_signed) {
        field->width = (uint32_t)width;
        return true;
    }
    return refuse(call,
        "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 "
        "is.");
}

/* Returns how many of the `count` arguments it has taken; 0: an error is answered. */
static uint32_t parse_field(
    struct call *call, const struct bytes *argv, uint32_t count, struct field *field)
{
    static const char *const verbs[] = {"get", "set", "incrby", NULL};
    int verb = argument_index(argv[0], verbs);
    if (verb < 0 || count < (verb == FIELD_GET ? 3 : 4)) {
        reply_syntax_error(call);
        return 0;
    }
    field->verb = (enum field_verb)verb;
    if (!type_argument(call, argv[1], field)) return 0;
    if (!offset_argument(call, argv[2], field->width, &field->offset)) return 0;
    if (field->verb == FIELD_GET) return 3;
    return integer_argument(call, argv[3], &field->amount) ? 4 : 0;
}

static bool parse_fields(struct call *call, struct fields *fields)
{
    static const char *const overflows[] = {"wrap", "sat", "fail", NULL};
    struct work *work = call_work(call);
    enum overflow overflow = OVERFLOW_WRAP;
    *fields = (struct fields){
        .at = work == NULL ? NULL : work_take(work, call->argc / 3 * sizeof *fields->at)};
    if (fields->at == NULL) return false;
    for (uint32_t i = 2; i < call->argc;) {
        if (i + 1 < call->argc && argument_is(call->argv[i], "overflow")) {
            int index = argument_index(call->argv[i + 1], overflows);
            if (index < 0) return refuse(call, "Invalid OVERFLOW type specified");
            overflow = (enum overflow)index;
            i += 2;
            continue;
        }
        struct field field = {.overflow = overflow};
        uint32_t taken = parse_field(call, call->argv + i, call->argc - i, &field);
        if (taken == 0) return false;
        uint64_t size = (field.offset + field.width + 7) / 8;
        if (field.verb != FIELD_GET && size > fields->written_size) fields->written_size = size;
        fields->at[fields->count++] = field;
        i += taken;
    }
    return true;
}

/* The number that the field has if it is given the lowest of these bits. */
static int64_t wrapped(const struct field *field, uint64_t bits)
{
    ASSERT(field->width >= 1 && field->width <= 64);
    uint64_t all = UINT64_MAX >> (64 - field->width);
    bool negative = field->is_signed && (bits & (all ^ all >> 1)) != 0;
    return (int64_t)(negative ? bits | ~all : bits & all);
}

enum { FIELD_BYTES_MAX = 9 };

static struct bytes field_bytes(
    const struct field *field, const struct string *string, uint8_t room[FIELD_BYTES_MAX])
{
    return string_read(string, field->offset / 8, (field->offset % 8 + field->width + 7) / 8, room);
}

static int64_t field_get(const struct field *field, const struct string *string)
{
    uint8_t room[FIELD_BYTES_MAX];
    struct bytes bytes = field_bytes(field, string, room);
    uint64_t bits = 0;
    for (uint32_t i = 0; i < field->width; i++)
        bits = bits << 1 | bit_at(bytes, field->offset % 8 + i);
    return wrapped(field, bits);
}

static void field_put(const struct field *field, const struct string *string, int64_t number)
{
    uint8_t room[FIELD_BYTES_MAX];
    struct bytes bytes = field_bytes(field, string, room);
    memmove(room, bytes.at, bytes.size);
    for (uint32_t i = 0; i < field->width; i++)
        put_bit(room, field->offset % 8 + i, ((uint64_t)number >> (field->width - 1 - i) & 1) != 0);
    string_write(string, field->offset / 8, bytes_of(room, bytes.size));
}

/* What becomes of a field that has `old`. False: it stays, because that does not fit. */
static bool field_next(const struct field *field, int64_t old, int64_t *next_out)
{
    int64_t most = INT64_MAX >> (63 + field->is_signed - field->width);
    int64_t least = field->is_signed ? -most - 1 : 0;
    int64_t next;
    bool beyond = ckd_add(&next, field->verb == FIELD_SET ? 0 : old, field->amount);
    bool fits = !beyond && next >= least && next <= most;
    *next_out = old;
    if (!fits && field->overflow == OVERFLOW_FAIL) return false;
    /* As in Redis, where a number that is set is too large if it has no sign to go to, or if its distance from the
     * largest overflows. */
    bool high = field->amount > 0 ||
        (field->verb == FIELD_SET && (!field->is_signed || next < most - INT64_MAX));
    bool saturates = !fits && field->overflow == OVERFLOW_SAT;
    *next_out = !saturates ? wrapped(field, (uint64_t)next) : high ? most : least;
    return true;
}

/* Up to the first change all fields see the old string, so that can be found without making it. */
static bool fields_change(const struct fields *fields, const struct string *string)
{
    bool change = fields->written_size > string->size;
    for (uint32_t i = 0; i < fields->count && !change; i++) {
        if (fields->at[i].verb == FIELD_GET) continue;
        int64_t old = field_get(&fields->at[i], string), next;
        change = field_next(&fields->at[i], old, &next) && next != old;
    }
    return change;
}

static void run_bitfield(struct call *call)
{
    struct fields fields;
    struct string string;
    if (!parse_fields(call, &fields)) return;
    if (fields.written_size > 0 && !command_has(call->command, COMMAND_WRITE)) {
        reply_error(call, "BITFIELD_RO only supports the GET subcommand");
        return;
    }
    if (string_open(call, call->argv[1], &string) == ERR_REPLIED) return;
    bool changes = fields_change(&fields, &string);
    if (changes && !string_edit(&string, "setbit", fields.written_size)) return;
    answer_array(&call->answer, fields.count);
    for (const struct field *field = fields.at; field < fields.at + fields.count; field++) {
        int64_t old = field_get(field, &string), next;
        if (field_next(field, old, &next)) {
            if (changes && next != old) field_put(field, &string, next);
            answer_integer(&call->answer, field->verb == FIELD_INCRBY ? next : old);
        } else {
            answer_null(&call->answer);
        }
    }
}

/* BITFIELD writes only with SET or INCRBY. */
static bool find_bitfield_key(const struct command *command, struct key_list *keys)
{
    (void)command;
    if (!arguments_have(keys->argc, keys->argv, 2, "set") &&
        !arguments_have(keys->argc, keys->argv, 2, "incrby"))
        keys->runs[0].access = ACCESS_READ;
    return true;
}

const struct command commands_bitmap[] = {
    {"bitcount", -2, COMMAND_READ, ONE_KEY(READ), run_bitcount, "key [first last [BYTE|BIT]]",
        "2.6.0", "O(size of the part)", "Count the bits that are set in a string"},
    {"bitfield", -2, COMMAND_WRITE | COMMAND_MANY, ONE_KEY(READ_WRITE), run_bitfield,
        "key [GET type offset|SET type offset value|INCRBY type offset amount|OVERFLOW "
        "(WRAP|SAT|FAIL)]...",
        "3.2.0", "O(log N) for each integer",
        "Get, set and increment integers among the bits of a string",
        .find_keys = find_bitfield_key},
    {"bitfield_ro", -2, COMMAND_READ | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ), run_bitfield,
        "key [GET type offset|OVERFLOW (WRAP|SAT|FAIL)]...", "6.0.0", "O(1) for each integer",
        "Get integers among the bits of a string"},
    {"bitop", -4, COMMAND_WRITE, SPECS(KEY_AT(2, OVERWRITE), KEY_RANGE(3, -1, READ)), run_bitop,
        "(AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE) target key...", "2.6.0", "O(size of all sources)",
        "Combine strings bit by bit and store the result"},
    {"bitpos", -3, COMMAND_READ, ONE_KEY(READ), run_bitpos, "key bit [first [last [BYTE|BIT]]]",
        "2.8.7", "O(size of the part)", "Find the first bit of a string that is set, or clear"},
    {"getbit", 3, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_getbit, "key offset", "2.2.0",
        "O(1)", "Get one bit of a string"},
    {"setbit", 4, COMMAND_WRITE, ONE_KEY(READ_WRITE), run_setbit, "key offset bit", "2.2.0",
        "O(log N)", "Set or clear one bit of a string", .kind = KIND_EDIT},
    {.name = NULL},
};
