#include "resp/resp.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/decimal.h"
#include "base/progress.h"

/* The parser.
 *
 * Input is what the connection has received and not yet consumed. Parsed arguments are views into
 * it; nothing is copied. A command that is all there is parsed in one pass. When the end is missing,
 * `scanned` remembers how far the pass came, and argv holds the arguments found so far; the next
 * call goes on from there. Between the calls the caller may have moved the bytes (a buffer that
 * grew): the views are then moved by the same distance, once, which the doubling of buffers makes
 * cheap over a command's life.
 *
 * A command over a limit that is not an attack (a value that is too long) is refused: from then on
 * its bytes are consumed as they arrive, so it costs no memory, and its end yields RESP_REFUSED.
 *
 * Every CRLF is looked at. Redis takes the two bytes behind an argument and behind a header's CR unseen, so a
 * client that counts wrongly (characters for bytes, say) stores a shortened value there and is told OK, and
 * what follows is read out of step. Here that is a protocol error, and nothing of the command happens. */

void resp_parser_init(struct resp_parser *parser)
{
    *parser = (struct resp_parser){.arguments_left = -1, .bulk_left = -1};
}

void resp_parser_deinit(struct resp_parser *parser)
{
    free(parser->argv);
    buffer_deinit(&parser->scratch);
    resp_parser_init(parser);
}

void resp_parser_trim(struct resp_parser *parser)
{
    if (parser->arguments_left >= 0) return;
    resp_parser_deinit(parser);
}

static void begin_refusal(struct resp_parser *parser, const char *text)
{
    parser->refusal = text;
    parser->refused = (struct resp_name){0};
}

bool resp_parser_refuse(struct resp_parser *parser, const char *text)
{
    if (parser->arguments_left < 0) return false;
    if (parser->refusal == NULL) begin_refusal(parser, text);
    return true;
}

void resp_parser_restart(struct resp_parser *parser)
{
    parser->arguments_left = -1;
    parser->bulk_left = -1;
    parser->scanned = 0;
    parser->refusal = NULL;
}

void resp_parser_release(struct resp_parser *parser)
{
    if (parser->arguments_left > 0 && parser->retained > 0)
        memmove(parser->argv, parser->argv + parser->retained, parser->argc * sizeof *parser->argv);
    parser->retained = 0;
}

static bool push_argument(struct resp_parser *parser, const uint8_t *at, size_t size)
{
    if (parser->retained + parser->argc == parser->capacity) {
        uint32_t capacity = parser->capacity == 0 ? 16 : parser->capacity * 2;
        struct bytes *argv = realloc(parser->argv, capacity * sizeof *argv);
        if (argv == NULL) return false;
        parser->argv = argv;
        parser->capacity = capacity;
    }
    parser->argv[parser->retained + parser->argc++] = bytes_of(at, size);
    return true;
}

/* Ends the connection with an error reply. */
static enum resp_result fail(const char **error_out, const char *text)
{
    *error_out = text;
    return RESP_ERROR;
}

static enum resp_result fail_no_memory(struct resp_parser *parser, const char **error_out)
{
    parser->out_of_memory = true;
    return fail(error_out, "ERR out of memory");
}

#define HEADER_NUMBER_LIMIT INT64_C(1000000000000000000) /* a count or size has up to 18 digits */

#define BAD_CRLF "ERR Protocol error: invalid CRLF in request"

enum line { LINE_MORE, LINE_BAD, LINE_BAD_CRLF, LINE_OK };

/* As header_number(), for any line. */
static enum line any_header_number(
    struct bytes input, size_t from, int64_t *value_out, size_t *next_out)
{
    const uint8_t *end = memchr(input.at + from, '\r', input.size - from);
    if (end == NULL) return LINE_MORE;
    size_t at = (size_t)(end - input.at);
    if (at + 1 >= input.size) return LINE_MORE;
    if (input.at[at + 1] != '\n') return LINE_BAD_CRLF;
    struct bytes number = bytes_of(input.at + from + 1, at - from - 1);
    if (!bytes_integer(number, value_out)) return LINE_BAD;
    if (*value_out <= -HEADER_NUMBER_LIMIT || *value_out >= HEADER_NUMBER_LIMIT) return LINE_BAD;
    *next_out = at + 2;
    return LINE_OK;
}

/* Reads the number of a header line whose type byte is at `from`; *next_out is behind its CRLF. */
static inline enum line header_number(
    struct bytes input, size_t from, int64_t *value_out, size_t *next_out)
{
    /* nearly always one to three digits: read them without a search or a check of bounds */
    if (input.size - from < sizeof "$999\r\n" - 1)
        return any_header_number(input, from, value_out, next_out);
    const uint8_t *at = input.at + from + 1;
    uint32_t value = *at++ - (uint32_t)'0';
    if (value - 1 > 8) return any_header_number(input, from, value_out, next_out);
    if (*at - (uint32_t)'0' <= 9) value = value * 10 + *at++ - '0';
    if (*at - (uint32_t)'0' <= 9) value = value * 10 + *at++ - '0';
    if (at[0] != '\r' || at[1] != '\n') return any_header_number(input, from, value_out, next_out);
    *value_out = value;
    *next_out = (size_t)(at + 2 - input.at);
    return LINE_OK;
}

static bool is_space(uint8_t byte)
{
    return byte == ' ' || (byte >= '\t' && byte <= '\r');
}

static uint8_t unescape(uint8_t byte)
{
    static const char letters[] = "nrtba", controls[] = "\n\r\t\b\a";
    const char *found = memchr(letters, byte, sizeof letters - 1);
    return found != NULL ? (uint8_t)controls[found - letters] : byte;
}

/* Copies one word of an inline command from line[*at_in_out] to `target`, quotes and escapes
 * resolved; false: a quote is not closed, or is not followed by a space. */
static bool inline_word(struct bytes line, size_t *position, uint8_t *target, size_t *size_out)
{
    size_t i = *position, used = 0;
    uint8_t quote = 0;
    for (;; i++) {
        uint8_t byte = i < line.size ? line.at[i] : 0; /* a NUL ends the line, too */
        if (byte == 0) {
            if (quote != 0) return false;
            break;
        }
        if (quote == 0) {
            if (is_space(byte)) break;
            if (byte == '"' || byte == '\'') {
                quote = byte;
            } else {
                target[used++] = byte;
            }
        } else if (byte == quote) {
            i++;
            if (i < line.size && line.at[i] != 0 && !is_space(line.at[i])) return false;
            break;
        } else if (byte == '\\' && i + 1 < line.size) {
            if (quote == '\'') {
                if (line.at[i + 1] == '\'') byte = line.at[++i];
                target[used++] = byte;
            } else if (line.at[i + 1] == 'x' && i + 3 < line.size &&
                bytes_hex_digit(line.at[i + 2]) >= 0 && bytes_hex_digit(line.at[i + 3]) >= 0) {
                int high = bytes_hex_digit(line.at[i + 2]);
                target[used++] = (uint8_t)(high * 16 + bytes_hex_digit(line.at[i + 3]));
                i += 3;
            } else {
                target[used++] = unescape(line.at[++i]);
            }
        } else {
            target[used++] = byte;
        }
    }
    *position = i;
    *size_out = used;
    return true;
}

/* A browser or HTTP client was pointed here, perhaps by somebody who wants a request's body run as
 * commands. "POST" and "Host:" are what Redis looks for; any request line says HTTP/ third. */
static bool is_http(uint32_t argc, const struct bytes *argv)
{
    if (argc == 0) return false;
    if (bytes_is_word(argv[0], "post") || bytes_is_word(argv[0], "host:")) return true;
    return argc == 3 && bytes_have_prefix(argv[2], bytes_of("HTTP/", 5));
}

static enum resp_result parse_inline(struct resp_parser *parser, const struct resp_limits *limits,
    struct bytes input, size_t *consumed_out, const char **error_out)
{
    size_t from = parser->scanned;
    const uint8_t *end = memchr(input.at + from, '\n', input.size - from);
    size_t length = end == NULL ? input.size : (size_t)(end - input.at);
    if (length > limits->inline_max)
        return fail(error_out, "ERR Protocol error: too big inline request");
    if (end == NULL) {
        parser->scanned = input.size;
        return RESP_MORE;
    }
    parser->scanned = 0;
    parser->argc = 0;
    *consumed_out = length + 1;
    if (length > 0 && input.at[length - 1] == '\r') length--;

    struct bytes line = bytes_of(input.at, length);
    /* unescaping only shortens */
    parser->scratch.head = parser->scratch.size = 0;
    uint8_t *target = buffer_reserve(&parser->scratch, length + 1);
    if (target == NULL) return fail_no_memory(parser, error_out);
    size_t position = 0;
    for (;;) {
        while (position < line.size && is_space(line.at[position]))
            position++;
        if (position == line.size || line.at[position] == 0) break;
        size_t size;
        if (!inline_word(line, &position, target, &size))
            return fail(error_out, "ERR Protocol error: unbalanced quotes in request");
        if (!push_argument(parser, target, size)) return fail_no_memory(parser, error_out);
        parser->total += size;
        target += size;
    }
    if (is_http(parser->argc, parser->argv + parser->retained)) return RESP_FOREIGN;
    return RESP_COMMAND;
}

void resp_move_arguments(struct bytes *argv, uint32_t argc, const uint8_t *from, const uint8_t *to)
{
    uintptr_t distance = (uintptr_t)to - (uintptr_t)from;
    for (uint32_t i = 0; i < argc; i++)
        argv[i].at = (const uint8_t *)((uintptr_t)argv[i].at + distance);
}

static void add_to_name(struct resp_name *name, struct bytes part, bool is_last)
{
    if (name->is_complete) return;
    for (size_t i = 0; i < part.size && name->size < sizeof name->at; i++)
        name->at[name->size++] = part.at[i];
    name->is_complete = is_last;
}

static void refuse_size(struct resp_parser *parser, const char *what, uint64_t limit)
{
    if (parser->refusal != NULL) return;
    snprintf(parser->error, sizeof parser->error,
        "ERR %s is larger than the limit of %llu bytes; raise client-memory", what,
        (unsigned long long)limit);
    begin_refusal(parser, parser->error);
}

/* Reads the header of the next argument at `position`; result RESP_COMMAND means that it is read. */
static enum resp_result parse_bulk_header(struct resp_parser *parser,
    const struct resp_limits *limits, struct bytes input, size_t *position, const char **error_out)
{
    struct bytes rest = bytes_of(input.at + *position, input.size - *position);
    if (rest.size > 0 && rest.at[0] != '$') {
        /* the end of the line is looked for first, as Redis does */
        const uint8_t *end = memchr(rest.at, '\r', rest.size);
        if (end == rest.at + rest.size - 1) return RESP_MORE;
        if (end == NULL && rest.size <= limits->inline_max) return RESP_MORE;
        if (end == NULL) return fail(error_out, "ERR Protocol error: too big bulk count string");
        snprintf(parser->error, sizeof parser->error, "ERR Protocol error: expected '$', got '%c'",
            rest.at[0] >= ' ' && rest.at[0] < 0x7f ? rest.at[0] : ' ');
        return fail(error_out, parser->error);
    }
    int64_t size = 0;
    enum line line = header_number(input, *position, &size, position);
    if (line == LINE_MORE && rest.size <= limits->inline_max) return RESP_MORE;
    if (line == LINE_MORE) return fail(error_out, "ERR Protocol error: too big bulk count string");
    if (line == LINE_BAD_CRLF) return fail(error_out, BAD_CRLF);
    if (line == LINE_BAD || size < 0 || size > RESP_ANNOUNCED_MAX)
        return fail(error_out, "ERR Protocol error: invalid bulk length");
    if (size > limits->bulk_max) {
        if (limits->unauthenticated)
            return fail(error_out, "ERR Protocol error: unauthenticated bulk length");
        refuse_size(parser, "value", limits->bulk_max);
    }
    parser->total += (uint64_t)size;
    if (parser->total > limits->command_max) refuse_size(parser, "command", limits->command_max);
    parser->bulk_left = size;
    return RESP_COMMAND;
}

static enum resp_result parse_multibulk_header(struct resp_parser *parser,
    const struct resp_limits *limits, struct bytes input, size_t *position, const char **error_out)
{
    int64_t count = 0;
    enum line line = header_number(input, *position, &count, position);
    if (line == LINE_MORE && input.size <= limits->inline_max) return RESP_MORE;
    if (line == LINE_MORE) return fail(error_out, "ERR Protocol error: too big mbulk count string");
    if (line == LINE_BAD_CRLF) return fail(error_out, BAD_CRLF);
    if (line == LINE_BAD) return fail(error_out, "ERR Protocol error: invalid multibulk length");
    if (count > limits->arguments_max && count <= RESP_ARGUMENTS_MAX && !limits->unauthenticated) {
        snprintf(parser->error, sizeof parser->error,
            "ERR command exceeds maximum allowed number of arguments (%u); raise client-memory",
            limits->arguments_max);
        begin_refusal(parser, parser->error);
    } else if (count > limits->arguments_max) {
        *error_out = limits->unauthenticated && count <= RESP_ARGUMENTS_MAX
            ? "ERR Protocol error: unauthenticated multibulk length"
            : "ERR Protocol error: invalid multibulk length";
        return RESP_ERROR;
    }
    parser->argc = 0;
    parser->arguments_left = count < 0 ? 0 : count;
    parser->bulk_left = -1;
    return RESP_COMMAND;
}

/* The two bytes behind an argument's own. */
static enum resp_result parse_bulk_end(struct bytes input, size_t *position, const char **error_out)
{
    const uint8_t *at = input.at + *position;
    size_t there = input.size - *position;
    if ((there > 0 && at[0] != '\r') || (there > 1 && at[1] != '\n')) {
        *error_out = BAD_CRLF ": expected CRLF after a bulk string of that length";
        return RESP_ERROR;
    }
    if (there < 2) return RESP_MORE;
    *position += 2;
    return RESP_COMMAND;
}

/* Arguments of a refused command: takes what is there and forgets it. True at the command's end. */
static enum resp_result skip_arguments(struct resp_parser *parser, const struct resp_limits *limits,
    struct bytes input, size_t *position, const char **error_out)
{
    if (parser->argc > 0) add_to_name(&parser->refused, parser->argv[parser->retained], true);
    parser->argc = 0;
    while (parser->arguments_left > 0) {
        if (parser->bulk_left < 0) {
            enum resp_result result = parse_bulk_header(parser, limits, input, position, error_out);
            if (result != RESP_COMMAND) return result;
        }
        size_t there = input.size - *position;
        size_t take = there < (size_t)parser->bulk_left ? there : (size_t)parser->bulk_left;
        add_to_name(&parser->refused, bytes_of(input.at + *position, take),
            take == (size_t)parser->bulk_left);
        *position += take;
        parser->bulk_left -= (int64_t)take;
        if (parser->bulk_left > 0) return RESP_MORE;
        enum resp_result result = parse_bulk_end(input, position, error_out);
        if (result != RESP_COMMAND) return result;
        parser->bulk_left = -1;
        parser->arguments_left--;
    }
    return RESP_COMMAND;
}

/* The fast path: takes arguments while they are complete, valid and within the limits, and argv has room. Returns the
 * position of the first other one, which parse_arguments() handles. */
static size_t take_plain_arguments(
    struct resp_parser *parser, const struct resp_limits *limits, struct bytes input, size_t from)
{
    int64_t size;
    size_t body;
    while (parser->arguments_left > 0 && from < input.size && input.at[from] == '$' &&
        header_number(input, from, &size, &body) == LINE_OK && (uint64_t)size <= limits->bulk_max) {
        size_t end = body + (size_t)size;
        uint32_t index = parser->retained + parser->argc;
        if (end + 2 > input.size || input.at[end] != '\r' || input.at[end + 1] != '\n') break;
        if (parser->total + (uint64_t)size > limits->command_max || index == parser->capacity)
            break;
        parser->argv[index] = bytes_of(input.at + body, (size_t)size);
        parser->total += (uint64_t)size;
        parser->argc++;
        parser->arguments_left--;
        from = end + 2;
    }
    return from;
}

static enum resp_result parse_arguments(struct resp_parser *parser,
    const struct resp_limits *limits, struct bytes input, size_t *position, const char **error_out)
{
    while (parser->arguments_left > 0) {
        if (parser->bulk_left < 0) {
            enum resp_result result = parse_bulk_header(parser, limits, input, position, error_out);
            if (result != RESP_COMMAND) return result;
            if (parser->refusal != NULL) return RESP_COMMAND;
        }
        size_t size = (size_t)parser->bulk_left;
        if (input.size - *position < size) return RESP_MORE;
        size_t end = *position + size;
        enum resp_result result = parse_bulk_end(input, &end, error_out);
        if (result != RESP_COMMAND) return result;
        if (!push_argument(parser, input.at + *position, size))
            return fail_no_memory(parser, error_out);
        *position = end;
        parser->bulk_left = -1;
        parser->arguments_left--;
    }
    return RESP_COMMAND;
}

/* Reads a header line that begins with `type`, and whose number is at most the size of the input. */
static bool scan_header(struct bytes input, uint8_t type, size_t *position, uint32_t *number_out)
{
    int64_t number;
    if (*position >= input.size || input.at[*position] != type ||
        header_number(input, *position, &number, position) != LINE_OK)
        return false;
    *number_out = (uint32_t)number;
    return (uint64_t)number <= input.size;
}

size_t resp_scan(struct bytes input, uint32_t *scan_out, size_t capacity)
{
    for (size_t count = 0;;) {
        size_t position = 0;
        uint32_t argc, *command = scan_out + count;
        if (!scan_header(input, '*', &position, &argc) || 2 + 2 * (size_t)argc > capacity - count)
            return count;
        for (uint32_t *argument = command + 2; argument < command + 2 + 2 * (size_t)argc;
             argument += 2) {
            if (!scan_header(input, '$', &position, &argument[1])) return count;
            argument[0] = (uint32_t)position;
            position += (size_t)argument[1] + 2;
            if (position > input.size || memcmp(input.at + position - 2, "\r\n", 2) != 0)
                return count;
        }
        command[0] = argc;
        command[1] = (uint32_t)position;
        count += 2 + 2 * (size_t)argc;
        input = bytes_skip(input, position);
    }
}

bool resp_take_scanned(struct resp_parser *parser, const struct resp_limits *limits,
    struct resp_scanned *scanned, const uint8_t *at, size_t *consumed_out, uint32_t *argc_out)
{
    if (scanned->count == 0 || scanned->command != at || parser->arguments_left >= 0) return false;
    uint32_t argc = scanned->at[0], wire_size = scanned->at[1];
    if (argc > limits->arguments_max || wire_size > limits->bulk_max ||
        wire_size > limits->command_max || argc > parser->capacity - parser->retained)
        return false;
    const uint32_t *argument = scanned->at + 2;
    parser->total = 0;
    for (parser->argc = 0; parser->argc < argc; parser->argc++, argument += 2) {
        parser->argv[parser->retained + parser->argc] = bytes_of(at + argument[0], argument[1]);
        parser->total += argument[1];
    }
    *consumed_out = wire_size;
    *argc_out = argc;
    *scanned = (struct resp_scanned){
        .command = at + wire_size, .at = argument, .count = scanned->count - 2 - 2 * (size_t)argc};
    return true;
}

enum resp_result resp_parse(struct resp_parser *parser, const struct resp_limits *limits,
    struct bytes input, size_t *consumed_out, uint32_t *argc_out, const struct bytes **argv_out,
    const char **error_out)
{
    *consumed_out = 0;
    enum resp_result result = RESP_COMMAND;
    size_t position = parser->scanned;
    if (parser->arguments_left < 0) {
        if (input.size == 0) return RESP_MORE;
        parser->total = 0;
        if (input.at[0] != '*') {
            result = parse_inline(parser, limits, input, consumed_out, error_out);
            *argc_out = parser->argc;
            *argv_out = parser->argv + parser->retained;
            return result;
        }
        result = parse_multibulk_header(parser, limits, input, &position, error_out);
        if (result != RESP_COMMAND) return result;
    } else if (parser->argc > 0 && parser->base != input.at) {
        resp_move_arguments(parser->argv + parser->retained, parser->argc, parser->base, input.at);
    }
    parser->base = input.at;

    bool skipping = parser->refusal != NULL;
    if (!skipping && parser->bulk_left < 0)
        position = take_plain_arguments(parser, limits, input, position);
    if (!skipping && parser->arguments_left > 0) {
        result = parse_arguments(parser, limits, input, &position, error_out);
        skipping = parser->refusal != NULL;
    }
    if (skipping && result == RESP_COMMAND)
        result = skip_arguments(parser, limits, input, &position, error_out);

    if (result == RESP_ERROR) return result;
    if (result == RESP_MORE) {
        parser->scanned = skipping ? 0 : position;
        if (skipping) *consumed_out = position;
        return result;
    }
    *consumed_out = position;
    *argc_out = parser->argc;
    *argv_out = parser->argv + parser->retained;
    if (skipping) {
        *error_out = parser->refusal;
        result = RESP_REFUSED;
    }
    resp_parser_restart(parser);
    return result;
}

/* Appends type, number, CRLF; leaves room for `more` bytes behind them. NULL: no memory. */
static inline uint8_t *header(
    struct buffer *out, char type, bool negative, uint64_t value, size_t more)
{
    uint8_t *at = buffer_reserve(out, DECIMAL_MAX + 4 + more);
    if (at == NULL) return NULL;
    uint8_t *start = at;
    *at++ = (uint8_t)type;
    if (negative) *at++ = '-';
    at += decimal_unsigned(value, (char *)at);
    memcpy(at, "\r\n", 2);
    at += 2;
    buffer_wrote(out, (size_t)(at - start));
    return at;
}

void resp_simple(struct buffer *out, const char *text)
{
    size_t size = strlen(text);
    uint8_t *at = buffer_reserve(out, size + 3);
    if (at == NULL) return;
    at[0] = '+';
    memcpy(at + 1, text, size);
    memcpy(at + 1 + size, "\r\n", 2);
    buffer_wrote(out, size + 3);
}

void resp_error(struct buffer *out, const char *format, ...)
{
    size_t before = out->size - out->head;
    codec_put_u8(out, '-');
    va_list arguments;
    va_start(arguments, format);
    enum err err = buffer_vprintf(out, format, arguments);
    va_end(arguments);
    if (err != OK) {
        out->failed = true;
        return;
    }
    for (size_t i = out->head + before; i < out->size; i++) {
        if (out->at[i] < ' ' || out->at[i] == 0x7f) out->at[i] = ' ';
    }
    codec_put_bytes(out, bytes_of_text("\r\n"));
}

void resp_integer(struct buffer *out, int64_t value)
{
    uint64_t magnitude = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
    header(out, ':', value < 0, magnitude, 0);
}

void resp_bulk(struct buffer *out, struct bytes value)
{
    uint8_t *at = header(out, '$', false, value.size, value.size + 2);
    if (at == NULL) return;
    progress_copy(at, value.at, value.size);
    memcpy(at + value.size, "\r\n", 2);
    buffer_wrote(out, value.size + 2);
}

void resp_null(struct buffer *out, int version)
{
    codec_put_bytes(out, version >= 3 ? bytes_of_text("_\r\n") : bytes_of_text("$-1\r\n"));
}

void resp_null_array(struct buffer *out, int version)
{
    codec_put_bytes(out, version >= 3 ? bytes_of_text("_\r\n") : bytes_of_text("*-1\r\n"));
}

void resp_array(struct buffer *out, uint64_t count)
{
    header(out, '*', false, count, 0);
}

void resp_aggregate(struct buffer *out, char type, uint64_t count)
{
    header(out, type, false, count, 0);
}

void resp_verbatim(struct buffer *out, int version, struct bytes text)
{
    if (version < 3) {
        resp_bulk(out, text);
        return;
    }
    uint8_t *at = header(out, '=', false, text.size + 4, text.size + 6);
    if (at == NULL) return;
    memcpy(at, "txt:", 4);
    if (text.size > 0) memcpy(at + 4, text.at, text.size);
    memcpy(at + 4 + text.size, "\r\n", 2);
    buffer_wrote(out, text.size + 6);
}
