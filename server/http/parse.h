#ifndef SERVER_HTTP_PARSE_H
#define SERVER_HTTP_PARSE_H

#include "base/buffer.h"
#include "base/bytes.h"
#include "base/err.h"

/* The pure half of the HTTP side: where a request begins and ends (RFC 9112, read strictly), and the
 * little languages inside it: targets, percent escapes, queries, hosts.
 * Base only, no I/O; everything here takes hostile bytes. */

enum {
    HTTP_REQUEST_LINE_MAX = 20480, /* the longest key with each byte escaped, and a cursor */
    HTTP_HEADERS_MAX = 16384, /* all field lines of a head, and all of a trailer */
    HTTP_FIELDS_MAX = 100,
    HTTP_CHUNK_EXTENSION_MAX = 256,
};

/* A request target. `authority` is empty in origin form; the path is without the query. */
struct http_target {
    struct bytes authority, path, query;
};

enum http_method { METHOD_GET, METHOD_HEAD, METHOD_PUT, METHOD_DELETE, METHOD_POST, METHOD_OTHER };
extern const char *const http_method_names[];

/* The head of a request, as far as the server uses it. Borrows from the parser until its reset. */
struct http_head {
    enum http_method method;
    int minor; /* HTTP/1.minor */
    struct http_target target; /* empty for OPTIONS * */
    /* Values without blanks around them; `at` is NULL if there is no such field. */
    struct bytes host, origin, authorization, client, sequence, last_event;
    struct bytes command; /* what follows "duramen/" in a User-Agent that begins so */
    struct bytes if_match, if_none_match; /* several lines are joined */
    bool repeated; /* a field that must be single came twice */
    bool partial; /* there is a Content-Range */
    bool encoded; /* Content-Encoding names something else than identity */
    bool cross_origin; /* Sec-Fetch-Site says that a page of another origin sent the request */
    bool close; /* the connection closes after the response */
    bool expects_continue;
};

enum http_state {
    HTTP_REQUEST_LINE,
    HTTP_FIELDS,
    HTTP_BODY, /* of Content-Length, or of a chunk */
    HTTP_CHUNK_SIZE,
    HTTP_CHUNK_END, /* the CRLF after a chunk's data */
    HTTP_TRAILER,
    HTTP_DONE,
    HTTP_REFUSED,
};

enum http_kept {
    HTTP_KEPT_TARGET,
    HTTP_KEPT_HOST,
    HTTP_KEPT_ORIGIN,
    HTTP_KEPT_AUTHORIZATION,
    HTTP_KEPT_CLIENT,
    HTTP_KEPT_SEQUENCE,
    HTTP_KEPT_LAST_EVENT,
    HTTP_KEPT_COMMAND,
    HTTP_KEPT_IF_MATCH,
    HTTP_KEPT_IF_NONE_MATCH,
    HTTP_KEPT_COUNT,
};

/* The parser of one connection: zeroed at first, and reset before each request. */
struct http_parser {
    enum http_state state;
    struct http_head head;
    size_t searched; /* bytes of the input known to hold no line end */
    size_t fields_size;
    uint32_t fields;
    bool length, chunked, keep_alive; /* such a field was seen */
    bool blank; /* an empty line before the request was skipped */
    uint64_t left; /* of the body or of the chunk */
    uint64_t body; /* body bytes announced so far */
    uint64_t body_max;
    unsigned status; /* HTTP_REFUSED: the response's status */
    const char *reason; /* HTTP_REFUSED: the reason */
    struct buffer kept[HTTP_KEPT_COUNT]; /* last: outlives a reset */
};

/* `body_max`: bytes; a longer body is an error as soon as that is known. */
void http_parser_reset(struct http_parser *parser, uint64_t body_max);
void http_parser_deinit(struct http_parser *parser);

enum http_event {
    HTTP_MORE, /* the rest of the input is part of a line: pass it again, with more bytes */
    HTTP_HEAD, /* parser->head is complete and well-formed */
    HTTP_DATA, /* *data_out is the next piece of the body, within the input */
    HTTP_END, /* the request is complete; the rest of the input is the next request */
    HTTP_ERROR, /* status and reason are set; nothing that follows may be taken for a request */
};
/* Takes bytes off the front of *input up to the next event. */
enum http_event http_parse(struct http_parser *parser, struct bytes *input, struct bytes *data_out);

/* ERR_INVALID for anything that is neither "/..." nor "http://authority/...". */
enum err http_target_parse(struct bytes target, struct http_target *target_out) MUST_CHECK;
/* Returns whether a list separated by commas or blanks has this element, ignoring case. */
bool http_list_has(struct bytes list, struct bytes wanted);

/* Decodes %XX, once. ERR_INVALID: a bad escape or a raw control byte; ERR_TOO_LARGE: over `capacity`.
 * plus: '+' means a space, as in queries. */
enum err http_percent_decode(
    struct bytes text, bool plus, uint8_t *at, size_t capacity, size_t *size_out) MUST_CHECK;
/* Takes the next name=value pair, still encoded, off the front of *rest; false at the end. */
bool http_query_next(struct bytes *rest, struct bytes *name_out, struct bytes *value_out);

/* Checks "name", "name:port" or "[v6]:port", and returns the name without brackets. */
enum err http_host_parse(struct bytes host, struct bytes *name_out) MUST_CHECK;
/* "http://host:port" of an Origin header; ERR_INVALID for "null" and everything else. */
enum err http_origin_host(struct bytes origin, struct bytes *host_out) MUST_CHECK;

#endif
