#ifndef RESP_RESP_H
#define RESP_RESP_H

#include "base/buffer.h"
#include "base/bytes.h"

/* RESP2 and RESP3: a pure parser of requests and writers of replies. Base only, no I/O.
 * Errors and limits are Redis 7's, word for word, where Redis has them. Nothing is allocated by an
 * announced size: memory grows with the bytes and arguments that have arrived. */

/* Above this an announced argument is a protocol error; between a connection's bulk_max and this the
 * command is refused, its bytes are skipped as they come, and the connection lives on. */
enum { RESP_ANNOUNCED_MAX = 512 << 20, RESP_ARGUMENTS_MAX = 16 << 20, RESP_INLINE_MAX = 64 << 10 };

struct resp_limits {
    uint32_t arguments_max; /* of one command, up to RESP_ARGUMENTS_MAX; 10 before authentication */
    uint32_t bulk_max; /* of one argument, default VALUE_SIZE_MAX; 16 KiB before authentication */
    uint32_t inline_max; /* RESP_INLINE_MAX */
    uint64_t command_max; /* all arguments together */
    bool unauthenticated; /* more arguments or a longer one than allowed end the connection */
};

/* State across calls, so that a command that arrives in pieces is not scanned again from its start. */
struct resp_parser {
    const uint8_t *base; /* where the input was at the last call: argv points into it */
    int64_t arguments_left; /* of the multibulk being read; -1: between commands */
    int64_t bulk_left; /* size of the bulk being read; -1: its header is next */
    size_t scanned; /* bytes of the command that are parsed */
    uint64_t total; /* sum of the arguments' sizes; of the last command after RESP_COMMAND */
    const char *refusal; /* the command is refused with this error once its bytes are skipped */
    uint32_t retained; /* arguments of earlier commands in argv; the caller may add `argc` to it */
    uint32_t argc; /* of the current command, behind the retained ones */
    uint32_t capacity;
    bool out_of_memory; /* the cause of RESP_ERROR was a failed allocation, not the input */
    struct bytes *argv;
    struct buffer scratch; /* arguments of an inline command, unescaped */
    char error[96];
    struct resp_name {
        uint8_t at[30], size; /* a longer name is cut */
        bool is_complete;
    } refused; /* the name of the command that is skipped; valid after RESP_REFUSED */
};

/* For one connection; deinit frees what it has collected. */
void resp_parser_init(struct resp_parser *parser);
void resp_parser_deinit(struct resp_parser *parser);
/* Frees the memory that a big command left; only between commands. */
void resp_parser_trim(struct resp_parser *parser);
/* Forgets an incomplete command: the next input begins with a command. */
void resp_parser_restart(struct resp_parser *parser);
/* Forgets the retained arguments. */
void resp_parser_release(struct resp_parser *parser);
/* Adjusts arguments that point into bytes which were moved from `from` to `to`. */
void resp_move_arguments(struct bytes *argv, uint32_t argc, const uint8_t *from, const uint8_t *to);
/* Refuses the command that is half here: its bytes are dropped from now on, and the next results are
 * RESP_MORE and, at its end, RESP_REFUSED with `text` (a constant, e.g. "OOM ..."). False: no multibulk
 * command is half here. */
bool resp_parser_refuse(struct resp_parser *parser, const char *text);

enum resp_result {
    RESP_MORE, /* incomplete: drop *consumed_out bytes (0, unless a command is being skipped), and
                   * call again with the rest and more behind it */
    RESP_COMMAND, /* *argc_out, *argv_out (borrowing from input or parser) and *consumed_out are set;
                   * argc 0: nothing to do */
    RESP_REFUSED, /* a command over a limit was skipped: *error_out is its reply without "-" and CRLF */
    RESP_ERROR, /* *error_out likewise; the connection must be closed after it */
    RESP_FOREIGN, /* HTTP on the RESP port: close silently, and log it */
};
enum resp_result resp_parse(struct resp_parser *parser, const struct resp_limits *limits,
    struct bytes input, size_t *consumed_out, uint32_t *argc_out, const struct bytes **argv_out,
    const char **error_out);

/* Parsing ahead, without state, for a thread that does not know where the connection's last command has ended. It
 * assumes that `input` begins with a command, and describes the complete, valid multibulk commands from there on: for
 * each its argc and its size on the wire, then offset and size of each argument. Returns the count of numbers. */
size_t resp_scan(struct bytes input, uint32_t *scan_out, size_t capacity);

/* What is left of the result of resp_scan(). */
struct resp_scanned {
    const uint8_t *command; /* the one that is described next */
    const uint32_t *at;
    size_t count;
};
/* Does what resp_parse() does for RESP_COMMAND, if the input at `at` is the command that `scanned` describes next.
 * False: nothing has changed, and the caller must parse. */
bool resp_take_scanned(struct resp_parser *parser, const struct resp_limits *limits,
    struct resp_scanned *scanned, const uint8_t *at, size_t *consumed_out, uint32_t *argc_out);

/* Reply writers append to `out`. `version` is 2 or 3 where the two differ. Without memory the reply
 * is cut and out->failed is set: the connection cannot go on and its owner closes it. */
void resp_simple(struct buffer *out, const char *text);
/* "-" text CRLF; CR, LF and other control bytes in text become spaces. */
void resp_error(struct buffer *out, const char *format, ...) __attribute__((format(printf, 2, 3)));
void resp_integer(struct buffer *out, int64_t value);
void resp_bulk(struct buffer *out, struct bytes value);
void resp_null(struct buffer *out, int version);
void resp_null_array(struct buffer *out, int version);
void resp_array(struct buffer *out, uint64_t count);
/* The header of an aggregate of RESP3: '%' a map, '~' a set, '>' a push. */
void resp_aggregate(struct buffer *out, char type, uint64_t count);
void resp_verbatim(struct buffer *out, int version, struct bytes text);

#endif
