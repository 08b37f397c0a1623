/* How strict, and why.
 *
 * Two programs that disagree on where a request ends can be played against each other (request
 * smuggling), so whatever RFC 9112 lets a server refuse is refused: a line that does not end in CRLF, a field
 * folded over two lines, a space before the colon, more than one Content-Length even if they agree,
 * Transfer-Encoding that is not exactly "chunked", both of these together. The refusal is final: the caller
 * answers, closes, and never looks at what follows.
 *
 * Input is consumed line by line. The target and the fields that the server heeds are copied into buffers that a
 * connection uses again for each request; all other fields are checked and dropped.
 *
 * Work is linear: `searched` remembers how far a line end was looked for, so a line that arrives byte by
 * byte is not scanned again for each of them. */

#include "server/http/parse.h"

#include <ctype.h>

#include "base/check.h"
#include "base/text.h"

#define LIST_SEPARATORS ", \t"

/* RFC 9110 5.6.2: the bytes of methods and field names */
static bool is_token(uint8_t byte)
{
    return isalnum(byte) || (byte != 0 && strchr("-!#$%&'*+.^_`|~", byte) != NULL);
}

bool http_list_has(struct bytes list, struct bytes wanted)
{
    struct bytes element;
    while (text_next_word(&list, LIST_SEPARATORS, &element)) {
        if (bytes_equal_nocase(element, wanted)) return true;
    }
    return false;
}

/* ---- requests ---- */

static const char too_large[] = "the body is larger than the limit";

void http_parser_reset(struct http_parser *parser, uint64_t body_max)
{
    enum { KEEP = 512 };
    memset(parser, 0, offsetof(struct http_parser, kept));
    parser->body_max = body_max;
    for (size_t i = 0; i < HTTP_KEPT_COUNT; i++)
        buffer_reset(&parser->kept[i], KEEP);
}

void http_parser_deinit(struct http_parser *parser)
{
    for (size_t i = 0; i < HTTP_KEPT_COUNT; i++)
        buffer_deinit(&parser->kept[i]);
}

static enum http_event refuse(struct http_parser *parser, unsigned status, const char *reason)
{
    parser->state = HTTP_REFUSED;
    parser->status = status;
    parser->reason = reason;
    return HTTP_ERROR;
}

/* RFC 9110 5.3: lines of the same name are one list. Each is followed by a comma, so that an empty one counts. */
static enum http_event keep(struct http_parser *parser, enum http_kept which, struct bytes value)
{
    struct buffer *kept = &parser->kept[which];
    if (kept->size > 0 && which != HTTP_KEPT_IF_MATCH && which != HTTP_KEPT_IF_NONE_MATCH) {
        parser->head.repeated = true;
    } else if (buffer_append(kept, value.at, value.size) != OK ||
        buffer_append(kept, ",", 1) != OK) {
        return refuse(parser, 503, "too many connections; try again later");
    }
    return HTTP_MORE;
}

static struct bytes kept_value(const struct http_parser *parser, enum http_kept which)
{
    const struct buffer *kept = &parser->kept[which];
    return kept->size == 0 ? (struct bytes){0} : bytes_of(kept->at, kept->size - 1);
}

const char *const http_method_names[] = {"GET", "HEAD", "PUT", "DELETE", "POST", "OTHER"};

static enum http_method method_of(struct bytes name)
{
    enum http_method method = METHOD_GET;
    while (method < METHOD_OTHER && !bytes_equal(name, bytes_of_text(http_method_names[method])))
        method++;
    return method;
}

static enum http_event check_request_line(struct http_parser *parser, struct bytes line)
{
    size_t at = 0;
    /* RFC 9112 2.2: one empty line before a request is forgiven */
    if (line.size == 0 && !parser->blank) {
        parser->blank = true;
        return HTTP_MORE;
    }
    while (at < line.size && is_token(line.at[at]))
        at++;
    if (at == 0 || at > 32 || at == line.size || line.at[at] != ' ')
        return refuse(parser, 400, "the request line does not begin with a method and a space");
    struct bytes method = bytes_of(line.at, at);
    size_t start = ++at;
    while (at < line.size && line.at[at] != ' ') {
        if (iscntrl(line.at[at]) || line.at[at] == '#')
            return refuse(parser, 400, "the request target holds a control byte or a fragment");
        at++;
    }
    struct bytes target = bytes_of(line.at + start, at - start);
    if (target.size == 0 || at == line.size)
        return refuse(parser, 400, "the request line has no target or no version");
    struct bytes version = bytes_of(line.at + at + 1, line.size - at - 1);
    if (version.size != 8 || memcmp(version.at, "HTTP/", 5) != 0 || !isdigit(version.at[5]) ||
        version.at[6] != '.' || !isdigit(version.at[7]))
        return refuse(parser, 400, "the request line does not end in an HTTP version");
    if (version.at[5] != '1' || version.at[7] > '1')
        return refuse(parser, 505, "only HTTP/1.0 and HTTP/1.1 are spoken here");
    parser->head.minor = version.at[7] - '0';
    parser->head.method = method_of(method);
    parser->state = HTTP_FIELDS;
    if (bytes_is_word(target, "*") && bytes_equal(method, bytes_of_text("OPTIONS")))
        return HTTP_MORE;
    if (keep(parser, HTTP_KEPT_TARGET, target) != HTTP_MORE) return HTTP_ERROR;
    if (http_target_parse(kept_value(parser, HTTP_KEPT_TARGET), &parser->head.target) != OK)
        return refuse(parser, 400, "the request target must begin with '/'");
    return HTTP_MORE;
}

/* Notes a field of the head that has no part in framing. */
static enum http_event take_field(struct http_parser *parser, struct bytes name, struct bytes value)
{
    struct http_head *head = &parser->head;
    struct bytes coding;
    if (bytes_is_word(name, "origin")) return keep(parser, HTTP_KEPT_ORIGIN, value);
    if (bytes_is_word(name, "authorization")) return keep(parser, HTTP_KEPT_AUTHORIZATION, value);
    if (bytes_is_word(name, "if-match")) return keep(parser, HTTP_KEPT_IF_MATCH, value);
    if (bytes_is_word(name, "if-none-match")) return keep(parser, HTTP_KEPT_IF_NONE_MATCH, value);
    if (bytes_is_word(name, "duramen-client")) return keep(parser, HTTP_KEPT_CLIENT, value);
    if (bytes_is_word(name, "duramen-sequence")) return keep(parser, HTTP_KEPT_SEQUENCE, value);
    if (bytes_is_word(name, "last-event-id")) return keep(parser, HTTP_KEPT_LAST_EVENT, value);
    if (bytes_is_word(name, "user-agent") && text_take_prefix(&value, "duramen/"))
        return keep(parser, HTTP_KEPT_COMMAND, value);
    if (bytes_is_word(name, "connection")) {
        head->close |= http_list_has(value, bytes_of_text("close"));
        parser->keep_alive |= http_list_has(value, bytes_of_text("keep-alive"));
    } else if (bytes_is_word(name, "expect")) {
        head->expects_continue |= head->minor > 0 && bytes_is_word(value, "100-continue");
    } else if (bytes_is_word(name, "sec-fetch-site")) {
        head->cross_origin |=
            bytes_is_word(value, "cross-site") || bytes_is_word(value, "same-site");
    } else if (bytes_is_word(name, "content-range")) {
        head->partial = true;
    } else if (bytes_is_word(name, "content-encoding")) {
        while (text_next_word(&value, LIST_SEPARATORS, &coding))
            head->encoded |= !bytes_is_word(coding, "identity");
    }
    return HTTP_MORE;
}

static enum http_event check_field(struct http_parser *parser, struct bytes line, bool trailer)
{
    if (++parser->fields > HTTP_FIELDS_MAX)
        return refuse(parser, 431, "more than 100 header fields");
    if (line.at[0] == ' ' || line.at[0] == '\t')
        return refuse(parser, 400, "a header field is folded over several lines");
    size_t at = 0;
    while (at < line.size && is_token(line.at[at]))
        at++;
    if (at == 0 || at == line.size || line.at[at] != ':')
        return refuse(parser, 400, "a header field is not 'name: value'");
    struct bytes name = bytes_of(line.at, at);
    struct bytes value = bytes_trim(bytes_of(line.at + at + 1, line.size - at - 1));
    for (size_t i = 0; i < value.size; i++) {
        if (iscntrl(value.at[i]) && value.at[i] != '\t')
            return refuse(parser, 400, "a header field holds a control byte");
    }
    bool length = bytes_is_word(name, "content-length");
    bool encoding = bytes_is_word(name, "transfer-encoding");
    bool host = bytes_is_word(name, "host");
    if (!length && !encoding && !host) return trailer ? HTTP_MORE : take_field(parser, name, value);
    if (trailer)
        return refuse(parser, 400, "a trailer holds a field that is allowed only in the header");
    if (host) {
        struct bytes host_name;
        if (parser->kept[HTTP_KEPT_HOST].size > 0) return refuse(parser, 400, "more than one Host");
        if (http_host_parse(value, &host_name) != OK)
            return refuse(parser, 400, "Host is not a host name");
        return keep(parser, HTTP_KEPT_HOST, value);
    }
    if (length) {
        if (parser->length) return refuse(parser, 400, "more than one Content-Length");
        if (!bytes_decimal(value, UINT64_MAX / 2, &parser->left))
            return refuse(parser, 400, "Content-Length is not a number");
        parser->length = true;
    } else {
        if (parser->chunked) return refuse(parser, 400, "more than one Transfer-Encoding");
        if (!bytes_is_word(value, "chunked"))
            return refuse(parser, 400, "Transfer-Encoding is not exactly 'chunked'");
        parser->chunked = true;
    }
    if (parser->length && parser->chunked)
        return refuse(parser, 400, "Content-Length together with Transfer-Encoding");
    return HTTP_MORE;
}

static enum http_event end_of_head(struct http_parser *parser)
{
    struct http_head *head = &parser->head;
    head->host = kept_value(parser, HTTP_KEPT_HOST);
    head->origin = kept_value(parser, HTTP_KEPT_ORIGIN);
    head->authorization = kept_value(parser, HTTP_KEPT_AUTHORIZATION);
    head->if_match = kept_value(parser, HTTP_KEPT_IF_MATCH);
    head->if_none_match = kept_value(parser, HTTP_KEPT_IF_NONE_MATCH);
    head->client = kept_value(parser, HTTP_KEPT_CLIENT);
    head->sequence = kept_value(parser, HTTP_KEPT_SEQUENCE);
    head->last_event = kept_value(parser, HTTP_KEPT_LAST_EVENT);
    head->command = kept_value(parser, HTTP_KEPT_COMMAND);
    head->close |= head->minor == 0 && !parser->keep_alive;
    if (head->minor > 0 && head->host.at == NULL)
        return refuse(parser, 400, "an HTTP/1.1 request needs a Host");
    if (head->minor == 0 && parser->chunked)
        return refuse(parser, 400, "Transfer-Encoding in an HTTP/1.0 request");
    if (parser->left > parser->body_max) return refuse(parser, 413, too_large);
    parser->body = parser->left;
    parser->state = parser->chunked ? HTTP_CHUNK_SIZE : parser->left > 0 ? HTTP_BODY : HTTP_DONE;
    return HTTP_HEAD;
}

/* Size line of a chunk, without its CRLF. */
static enum http_event check_chunk_size(struct http_parser *parser, struct bytes line)
{
    uint64_t size = 0;
    size_t at = 0;
    for (; at < line.size && bytes_hex_digit(line.at[at]) >= 0; at++) {
        if (at == 15) return refuse(parser, 400, "a chunk size has more than 15 digits");
        size = size << 4 | (uint64_t)bytes_hex_digit(line.at[at]);
    }
    if (at == 0 || (at < line.size && line.at[at] != ';'))
        return refuse(parser, 400, "a chunk does not begin with its size in hexadecimal");
    if (line.size - at > HTTP_CHUNK_EXTENSION_MAX)
        return refuse(parser, 400, "a chunk extension is longer than 256 bytes");
    for (size_t i = at; i < line.size; i++) {
        if (iscntrl(line.at[i]) && line.at[i] != '\t')
            return refuse(parser, 400, "a chunk extension holds a control byte");
    }
    if (size > parser->body_max - parser->body) return refuse(parser, 413, too_large);
    parser->body += size;
    parser->left = size;
    parser->fields = 0;
    parser->fields_size = 0;
    parser->state = size > 0 ? HTTP_BODY : HTTP_TRAILER;
    return HTTP_MORE;
}

/* Takes a whole line off the input, without its CRLF. False: it is not all there, or was refused. */
static bool next_line(struct http_parser *parser, struct bytes *input, size_t limit,
    unsigned status, const char *reason, struct bytes *line_out)
{
    ASSERT(parser->searched <= input->size);
    const uint8_t *end = memchr(input->at + parser->searched, '\n', input->size - parser->searched);
    size_t size = end == NULL ? input->size : (size_t)(end - input->at);
    parser->searched = end == NULL ? size : 0;
    if (size > limit + 1) { /* the CR is not counted */
        refuse(parser, status, reason);
    } else if (end != NULL && (size == 0 || end[-1] != '\r')) {
        refuse(parser, 400, "a line does not end in CRLF");
    } else if (end != NULL) {
        *line_out = bytes_of(input->at, size - 1);
        *input = bytes_skip(*input, size + 1);
        return true;
    }
    return false;
}

/* A line of the head or of the trailer. */
static enum http_event next_field(struct http_parser *parser, struct bytes *input)
{
    bool trailer = parser->state == HTTP_TRAILER;
    const char *reason = trailer ? "the trailer is longer than 16384 bytes"
                                 : "the header fields are longer than 16384 bytes";
    struct bytes line;
    if (!next_line(parser, input, HTTP_HEADERS_MAX - parser->fields_size, 431, reason, &line))
        return HTTP_MORE;
    parser->fields_size += line.size + 2;
    if (parser->fields_size > HTTP_HEADERS_MAX) return refuse(parser, 431, reason);
    if (line.size > 0) return check_field(parser, line, trailer);
    if (!trailer) return end_of_head(parser);
    parser->state = HTTP_DONE;
    return HTTP_END;
}

/* Consumes one line, or one piece of the body, of an input that is not empty. */
static enum http_event step(struct http_parser *parser, struct bytes *input, struct bytes *data_out)
{
    struct bytes line;
    switch (parser->state) {
    case HTTP_REQUEST_LINE:
        /* another protocol's greeting need not wait for a line end that never comes */
        if (!is_token(input->at[0]) && input->at[0] != '\r' && input->at[0] != '\n')
            return refuse(parser, 400, "the request line does not begin with a method");
        if (!next_line(parser, input, HTTP_REQUEST_LINE_MAX, 414,
                "the request line is longer than 20480 bytes", &line))
            return HTTP_MORE;
        return check_request_line(parser, line);
    case HTTP_FIELDS:
    case HTTP_TRAILER:
        return next_field(parser, input);
    case HTTP_BODY:
        *data_out = bytes_take(input, input->size < parser->left ? input->size : parser->left);
        parser->left -= data_out->size;
        if (parser->left == 0) parser->state = parser->chunked ? HTTP_CHUNK_END : HTTP_DONE;
        return HTTP_DATA;
    case HTTP_CHUNK_END:
        if (input->at[0] != '\r' || (input->size > 1 && input->at[1] != '\n'))
            return refuse(parser, 400, "a chunk is longer than its size says");
        if (input->size == 1) return HTTP_MORE;
        *input = bytes_skip(*input, 2);
        parser->state = HTTP_CHUNK_SIZE;
        return HTTP_MORE;
    case HTTP_CHUNK_SIZE:
        if (!next_line(parser, input, 16 + HTTP_CHUNK_EXTENSION_MAX, 400,
                "a chunk extension is longer than 256 bytes", &line))
            return HTTP_MORE;
        return check_chunk_size(parser, line);
    case HTTP_DONE:
    case HTTP_REFUSED:
        break;
    }
    UNREACHABLE();
}

enum http_event http_parse(struct http_parser *parser, struct bytes *input, struct bytes *data_out)
{
    for (size_t before = SIZE_MAX;;) {
        if (parser->state == HTTP_DONE) return HTTP_END;
        if (parser->state == HTTP_REFUSED) return HTTP_ERROR;
        if (input->size == 0 || input->size == before) return HTTP_MORE;
        before = input->size;
        enum http_event event = step(parser, input, data_out);
        if (event != HTTP_MORE) return event;
    }
}

/* ---- targets, queries, tags, hosts ---- */

enum err http_target_parse(struct bytes target, struct http_target *target_out)
{
    struct http_target parts = {0};
    struct bytes rest = target;
    if (text_take_prefix(&rest, "http://")) {
        size_t end = 0;
        while (end < rest.size && rest.at[end] != '/' && rest.at[end] != '?')
            end++;
        struct bytes name;
        parts.authority = bytes_take(&rest, end);
        TRY(http_host_parse(parts.authority, &name));
        if (rest.size == 0) rest = bytes_of("/", 1);
    }
    if (rest.size == 0 || rest.at[0] != '/') return ERR_INVALID;
    if (text_cut(&rest, '?', &parts.path)) parts.query = rest;
    *target_out = parts;
    return OK;
}

enum err http_percent_decode(
    struct bytes text, bool plus, uint8_t *at, size_t capacity, size_t *size_out)
{
    size_t size = 0;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.at[i];
        if (iscntrl(byte)) return ERR_INVALID;
        if (byte == '%') {
            if (text.size - i < 3) return ERR_INVALID;
            int high = bytes_hex_digit(text.at[i + 1]);
            int low = bytes_hex_digit(text.at[i + 2]);
            if (high < 0 || low < 0) return ERR_INVALID;
            byte = (uint8_t)(high << 4 | low);
            i += 2;
        } else if (byte == '+' && plus) {
            byte = ' ';
        }
        if (size == capacity) return ERR_TOO_LARGE;
        at[size++] = byte;
    }
    *size_out = size;
    return OK;
}

bool http_query_next(struct bytes *rest, struct bytes *name_out, struct bytes *value_out)
{
    while (rest->size > 0) {
        struct bytes pair;
        (void)text_cut(rest, '&', &pair);
        if (pair.size == 0) continue;
        (void)text_cut(&pair, '=', name_out);
        *value_out = pair;
        return true;
    }
    return false;
}

enum err http_host_parse(struct bytes host, struct bytes *name_out)
{
    struct bytes name, port = host;
    if (host.size > 0 && host.at[0] == '[') {
        struct bytes between;
        port = bytes_skip(host, 1);
        if (!text_cut(&port, ']', &name)) return ERR_INVALID;
        (void)text_cut(&port, ':', &between);
        if (between.size > 0) return ERR_INVALID;
        for (size_t i = 0; i < name.size; i++) {
            if (bytes_hex_digit(name.at[i]) < 0 && name.at[i] != ':' && name.at[i] != '.')
                return ERR_INVALID;
        }
    } else {
        (void)text_cut(&port, ':', &name);
        for (size_t i = 0; i < name.size; i++) {
            uint8_t byte = name.at[i];
            if (!isalnum(byte) && byte != '-' && byte != '.' && byte != '_') return ERR_INVALID;
        }
    }
    uint64_t number;
    if (name.size == 0 || name.size > 255) return ERR_INVALID;
    if (port.size > 0 && !bytes_decimal(port, 65535, &number)) return ERR_INVALID;
    *name_out = name;
    return OK;
}

enum err http_origin_host(struct bytes origin, struct bytes *host_out)
{
    struct bytes name;
    if (!text_take_prefix(&origin, "http://") && !text_take_prefix(&origin, "https://"))
        return ERR_INVALID;
    TRY(http_host_parse(origin, &name));
    *host_out = origin;
    return OK;
}
