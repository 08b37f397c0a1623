#define _GNU_SOURCE
#include "modules/search/core/functions.h"

#include <limits.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <time.h>

#include "modules/search/core/words.h"
#include "types/geohash.h"

/* As in Redis, an argument of the wrong type gives NaN in a function of numbers, null in one of times, and an error in
 * most functions of texts. But those take a number as its text, since Redis often has a hash's number as
 * a text. All times are in UTC. */

enum { MADE_SIZE_MAX = 32 << 20, TIME_TEXT_MAX = 1024, BYTES_PER_STEP = 32 };

struct function_call {
    struct evaluation *evaluation;
    const struct function *function;
    const struct cell *at;
    size_t count;
};

enum time_part { MINUTE, HOUR, DAY, MONTH, WEEKDAY, MONTH_DAY, YEAR_DAY, YEAR, YEAR_MONTH };

struct function {
    const char *name;
    size_t least, most; /* arguments */
    struct cell (*run)(const struct function_call *call);
    unsigned texts; /* a bit for each argument that must be a text */
    union {
        double (*math)(double number);
        struct bytes (*recase)(struct work *work, struct bytes text);
        enum time_part part;
    };
};

static const struct cell null = {.kind = CELL_NULL};

struct cell evaluation_fail(struct evaluation *evaluation, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    if (evaluation->error[0] == '\0')
        vsnprintf(evaluation->error, SEARCH_ERROR_SIZE, format, arguments);
    va_end(arguments);
    return (struct cell){.kind = CELL_ABSENT};
}

static struct work *scratch_of(const struct function_call *call)
{
    return call->evaluation->search->scratch;
}

/* Counts the bytes of a result. False: they are too many. */
static bool may_make(const struct function_call *call, size_t size)
{
    call->evaluation->made_size += size;
    if (call->evaluation->made_size <= MADE_SIZE_MAX) return true;
    evaluation_fail(call->evaluation, "An expression cannot make more than %d MiB of text",
        MADE_SIZE_MAX >> 20);
    return false;
}

static struct cell copy_text(const struct function_call *call, struct bytes text)
{
    struct cell cell = cell_of_text(text);
    return may_make(call, text.size) ? cell_copy(scratch_of(call), &cell) : null;
}

/* ---- numbers and places ---- */

static struct cell run_math(const struct function_call *call)
{
    double number;
    return cell_of_number(cell_to_number(call->at, &number) ? call->function->math(number) : NAN);
}

static struct cell run_to_number(const struct function_call *call)
{
    double number;
    if (cell_to_number(call->at, &number)) return cell_of_number(number);
    return evaluation_fail(call->evaluation, "to_number: cannot convert the value to a number");
}

/* Takes a text "longitude,latitude" or two numbers, at the argument *next. */
static bool take_place(const struct function_call *call, size_t *next, struct place *place_out)
{
    if (*next == call->count) return false;
    struct cell first = call->at[(*next)++], second = null;
    for (size_t i = 0; first.kind == CELL_TEXT && i < first.text.size; i++) {
        if (first.text.at[i] != ',' && first.text.at[i] != ' ') continue;
        second = cell_of_text(bytes_trim(bytes_skip(first.text, i + 1)));
        first.text.size = i;
    }
    if (second.kind == CELL_NULL && *next < call->count) second = call->at[(*next)++];
    return cell_to_number(&first, &place_out->longitude) &&
        cell_to_number(&second, &place_out->latitude) && place_is_valid(*place_out);
}

static struct cell run_geodistance(const struct function_call *call)
{
    struct place from, to;
    size_t next = 0;
    if (!take_place(call, &next, &from) || !take_place(call, &next, &to) || next < call->count)
        return cell_of_number(NAN);
    return cell_of_number(round(place_distance(from, to) * 100) / 100);
}

/* ---- texts ---- */

static struct cell run_recase(const struct function_call *call)
{
    if (call->at->kind != CELL_TEXT || !may_make(call, call->at->text.size)) return null;
    return cell_of_text(call->function->recase(scratch_of(call), call->at->text));
}

static struct cell run_startswith(const struct function_call *call)
{
    return cell_of_number(bytes_have_prefix(call->at[0].text, call->at[1].text));
}

/* Counts the occurrences, which may overlap. */
static struct cell run_contains(const struct function_call *call)
{
    struct bytes rest = call->at[0].text, sought = call->at[1].text;
    if (sought.size == 0) return cell_of_number((double)rest.size + 1);
    double count = 0;
    while (
        rest.size >= sought.size && search_spend(call->evaluation->search, 1 + sought.size / 8)) {
        const uint8_t *found = memmem(rest.at, rest.size, sought.at, sought.size);
        if (found == NULL) break;
        rest = bytes_skip(rest, (size_t)(found - rest.at) + 1);
        count++;
    }
    return cell_of_number(count);
}

static struct cell run_strlen(const struct function_call *call)
{
    return cell_of_number((double)call->at->text.size);
}

/* A negative offset counts from the end, and a negative length leaves so many bytes out there. */
static struct cell run_substr(const struct function_call *call)
{
    double size = (double)call->at->text.size, offset, length;
    if (!cell_to_number(&call->at[1], &offset) || !cell_to_number(&call->at[2], &length))
        return evaluation_fail(call->evaluation, "substr: the offset and length must be numbers");
    offset = trunc(offset) + (offset <= -1 ? size : 0);
    if (!(offset >= 0 && offset < size)) return cell_of_text(bytes_of("", 0));
    length = trunc(length) + (length <= -1 ? size - offset : 0);
    length = fmin(fmax(length, 0), size - offset);
    return cell_of_text(bytes_of(call->at->text.at + (size_t)offset, (size_t)length));
}

static struct bytes text_of(const struct cell *cell, char room[NUMBER_TEXT_MAX])
{
    if (cell->kind == CELL_NUMBER) return number_text(cell->number, room);
    return cell->kind == CELL_TEXT ? cell->text : bytes_of_text("(null)");
}

static struct cell run_to_str(const struct function_call *call)
{
    char room[NUMBER_TEXT_MAX];
    return call->at->kind == CELL_TEXT ? *call->at : copy_text(call, text_of(call->at, room));
}

static struct cell run_format(const struct function_call *call)
{
    struct byte_array result = {};
    size_t next = 1;
    for (struct bytes rest = call->at->text; rest.size > 0;) {
        char room[NUMBER_TEXT_MAX];
        struct bytes piece = bytes_take(&rest, 1);
        if (piece.at[0] == '%') {
            uint8_t letter = rest.size > 0 ? bytes_take(&rest, 1).at[0] : 0;
            if (letter != 's' && letter != '%')
                return evaluation_fail(call->evaluation, "Unknown format specifier passed");
            if (letter == 's' && next == call->count)
                return evaluation_fail(call->evaluation, "Not enough arguments for format");
            if (letter == 's') piece = text_of(&call->at[next++], room);
        }
        if (!may_make(call, piece.size)) return null;
        append_bytes(scratch_of(call), &result, piece);
    }
    return cell_of_text(byte_array_view(&result));
}

/* Splits at each byte of the second argument, strips the bytes of the third, and leaves out empty parts. */
static struct cell run_split(const struct function_call *call)
{
    enum { SEPARATES = 1, STRIPPED = 2 };
    uint8_t roles[256] = {};
    struct bytes text = call->at->text;
    struct bytes separators = call->count > 1 ? call->at[1].text : bytes_of_text(",");
    struct bytes stripped = call->count > 2 ? call->at[2].text : bytes_of_text(" ");
    for (size_t i = 0; i < separators.size; i++)
        roles[separators.at[i]] |= SEPARATES;
    for (size_t i = 0; i < stripped.size; i++)
        roles[stripped.at[i]] |= STRIPPED;
    ARRAY(struct cell) parts = {};
    for (size_t at = 0; at < text.size; at++) {
        if (roles[text.at[at]] != 0) continue;
        size_t first = at, last = at;
        for (; at < text.size && !(roles[text.at[at]] & SEPARATES); at++)
            if (roles[text.at[at]] == 0) last = at;
        struct cell *part =
            may_make(call, sizeof *part) ? WORK_ADD(scratch_of(call), &parts) : NULL;
        if (part == NULL) return null;
        *part = cell_of_text(bytes_of(text.at + first, last + 1 - first));
    }
    return (struct cell){.kind = CELL_ARRAY, .items = parts.at, .count = parts.count};
}

/* ---- times ---- */

static bool time_of(const struct cell *cell, time_t *seconds_out, struct tm *parts_out)
{
    double number;
    if (!cell_to_number(cell, &number) || !(fabs(number) < 0x1p53)) return false;
    *seconds_out = (time_t)number;
    return gmtime_r(seconds_out, parts_out) != NULL;
}

static struct cell run_time_part(const struct function_call *call)
{
    enum { MINUTE_S = 60, HOUR_S = 3600, DAY_S = 86400 };
    double number;
    time_t seconds;
    struct tm parts;
    if (!cell_to_number(call->at, &number) || number < 0 || !time_of(call->at, &seconds, &parts))
        return null;
    const time_t results[] = {[MINUTE] = seconds - seconds % MINUTE_S,
        [HOUR] = seconds - seconds % HOUR_S,
        [DAY] = seconds - seconds % DAY_S,
        [MONTH] = seconds - seconds % DAY_S - (time_t)(parts.tm_mday - 1) * DAY_S,
        [WEEKDAY] = parts.tm_wday,
        [MONTH_DAY] = parts.tm_mday,
        [YEAR_DAY] = parts.tm_yday,
        [YEAR] = parts.tm_year + 1900,
        [YEAR_MONTH] = parts.tm_mon};
    return cell_of_number((double)results[call->function->part]);
}

/* False: the text is too long. */
static bool terminate(struct bytes text, char text_out[TIME_TEXT_MAX])
{
    if (text.size >= TIME_TEXT_MAX) return false;
    *(char *)bytes_put(text_out, text) = '\0';
    return true;
}

/* Returns the first `%s` of a format and its size with any flags, or NULL. The C library would convert it in the time
 * zone of the process. */
static char *find_seconds(char *format, size_t *size_out)
{
    for (char *at = strchr(format, '%'); at != NULL; at = strchr(at + *size_out, '%')) {
        *size_out = 2 + strspn(at + 1, "_-+^#0123456789EO");
        if (at[*size_out - 1] == 's') return at;
        if (at[*size_out - 1] == '\0') break;
    }
    return NULL;
}

static struct cell run_timefmt(const struct function_call *call)
{
    char format[TIME_TEXT_MAX], text[TIME_TEXT_MAX];
    time_t seconds;
    struct tm parts;
    size_t size;
    if (!time_of(call->at, &seconds, &parts) ||
        !terminate(call->count > 1 ? call->at[1].text : bytes_of_text("%FT%TZ"), format))
        return null;
    for (char *at = format; (at = find_seconds(at, &size)) != NULL;) {
        int written = snprintf(text, sizeof text, "%.*s%lld%s", (int)(at - format), format,
            (long long)seconds, at + size);
        if (!terminate(bytes_of(text, (size_t)written), format)) return null;
    }
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
    size = strftime(text, sizeof text, format, &parts);
#pragma GCC diagnostic pop
    return size > 0 ? copy_text(call, bytes_of(text, size)) : null;
}

static struct cell run_parsetime(const struct function_call *call)
{
    char format[TIME_TEXT_MAX], text[TIME_TEXT_MAX];
    struct tm parts = {};
    size_t size;
    int64_t seconds;
    if (!terminate(call->at[0].text, text) || !terminate(call->at[1].text, format)) return null;
    if (strcmp(format, "%s") == 0 && bytes_integer(call->at->text, &seconds))
        return cell_of_number((double)seconds);
    if (find_seconds(format, &size) != NULL || strptime(text, format, &parts) == NULL) return null;
    long offset = parts.tm_gmtoff;
    return cell_of_number((double)(timegm(&parts) - offset));
}

static const struct function functions[] = {
    {"log", 1, 1, run_math, .math = log},
    {"log2", 1, 1, run_math, .math = log2},
    {"abs", 1, 1, run_math, .math = fabs},
    {"ceil", 1, 1, run_math, .math = ceil},
    {"floor", 1, 1, run_math, .math = floor},
    {"exp", 1, 1, run_math, .math = exp},
    {"sqrt", 1, 1, run_math, .math = sqrt},
    {"to_number", 1, 1, .run = run_to_number},
    {"geodistance", 2, 4, .run = run_geodistance},
    {"upper", 1, 1, run_recase, .recase = text_upper},
    {"lower", 1, 1, run_recase, .recase = text_lower},
    {"startswith", 2, 2, run_startswith, .texts = 0b11},
    {"contains", 2, 2, run_contains, .texts = 0b11},
    {"strlen", 1, 1, run_strlen, .texts = 0b1},
    {"substr", 3, 3, run_substr, .texts = 0b1},
    {"to_str", 1, 1, .run = run_to_str},
    {"format", 1, SIZE_MAX, run_format, .texts = 0b1},
    {"split", 1, 3, run_split, .texts = 0b111},
    {"timefmt", 1, 2, run_timefmt, .texts = 0b10},
    {"parsetime", 2, 2, run_parsetime, .texts = 0b11},
    {"minute", 1, 1, run_time_part, .part = MINUTE},
    {"hour", 1, 1, run_time_part, .part = HOUR},
    {"day", 1, 1, run_time_part, .part = DAY},
    {"month", 1, 1, run_time_part, .part = MONTH},
    {"dayofweek", 1, 1, run_time_part, .part = WEEKDAY},
    {"dayofmonth", 1, 1, run_time_part, .part = MONTH_DAY},
    {"dayofyear", 1, 1, run_time_part, .part = YEAR_DAY},
    {"year", 1, 1, run_time_part, .part = YEAR},
    {"monthofyear", 1, 1, run_time_part, .part = YEAR_MONTH},
};

const struct function *function_find(struct search *search, struct bytes name, size_t count)
{
    for (size_t i = 0; i < sizeof functions / sizeof *functions; i++) {
        if (!bytes_is_word(name, functions[i].name)) continue;
        if (count >= functions[i].least && count <= functions[i].most) return &functions[i];
        (void)search_refuse(
            search, "Function '%.*s' cannot take %zu arguments", SHOWN(name), count);
        return NULL;
    }
    (void)search_refuse(search, "Unknown function name '%.*s'", SHOWN(name));
    return NULL;
}

struct cell function_call(struct evaluation *evaluation, const struct function *function,
    struct cell *arguments, size_t count)
{
    size_t size = 0;
    for (size_t i = 0; i < count; i++) {
        if (arguments[i].kind == CELL_ABSENT) return arguments[i];
        bool needs_text = i < UINT_WIDTH && (function->texts >> i & 1);
        if (needs_text && arguments[i].kind == CELL_NUMBER) {
            char room[NUMBER_TEXT_MAX];
            struct cell text = cell_of_text(number_text(arguments[i].number, room));
            arguments[i] = cell_copy(evaluation->search->scratch, &text);
        }
        if (arguments[i].kind == CELL_TEXT) {
            size += arguments[i].text.size;
        } else if (needs_text) {
            return evaluation_fail(evaluation,
                "Invalid type for argument %zu in function '%s': it must be a string", i + 1,
                function->name);
        }
    }
    if (!search_spend(evaluation->search, 2 + size / BYTES_PER_STEP)) return null;
    return function->run(&(struct function_call){evaluation, function, arguments, count});
}
