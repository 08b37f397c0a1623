#ifndef BASE_OPTION_H
#define BASE_OPTION_H

#include "base/bytes.h"
#include "base/err.h"

/* Options as rows of a table. A row says how a value is written, what its bounds and its default are, and which field
 * of a struct takes it; flags, help and completions are made of the same rows (base/subcommand.h). Pure. */

enum option_kind {
    /* the field points to the text */
    OPTION_TEXT,
    OPTION_PATH,
    OPTION_SECRET, /* never shown */
    OPTION_NAME, /* a letter or digit, then letters, digits, '_', '.', '-' */
    OPTION_HOSTS, /* host names, separated by commas */
    OPTION_ADDRESS, /* "host:port" or "off" */
    OPTION_DESTINATION, /* "host:port" that can be connected to; `most` may be OPTION_LONG_ADDRESS_SIZE */
    OPTION_ADDRESSES, /* separated by commas, never "off" */
    OPTION_LETTERS, /* any of those in `words` */
    OPTION_MODE, /* file permissions in octal */
    OPTION_VERSION, /* X.Y.Z, each up to 255 */
    OPTION_WORD, /* one of `words` */
    /* the field is a bool, an enum or an unsigned number of any width */
    OPTION_SWITCH, /* yes or no; the flag alone is yes */
    OPTION_CHOICE, /* the index of one of `words` */
    OPTION_NUMBER,
    OPTION_LITERAL, /* a number as C writes it: 0x2a */
    OPTION_AMOUNT, /* 64, 4KiB, 10M; k, M and G are powers of 1000 */
    OPTION_SIZE, /* bytes: 64MiB, 1.5Gi, 1GB; k, M and G are powers of 1024 */
    OPTION_HUNDREDTHS, /* 1.25 is 125 */
    OPTION_MICROS, /* 250, 10ms; "off" is UINT64_MAX */
    OPTION_MILLIS, /* 500ms, 10s; a plain number counts seconds */
    OPTION_SECONDS, /* 10, 5m; "off" is 0 */
    /* the field is a double */
    OPTION_REAL,
};

/* A table ends with a row without help. A row with nothing but help is a heading. */
struct option_spec {
    const char *name;
    const char *argument; /* the value's name in the help; NULL: the flag takes none */
    enum option_kind kind;
    char letter; /* of a short flag */
    bool or_off; /* OPTION_SECONDS: "off" is legal whatever `least` is */
    bool or_auto; /* OPTION_NUMBER: "auto" is UINT64_MAX */
    bool not_in_file, only_flag; /* settings: not in a config file; nor in a variable either */
    size_t offset, size; /* of the field: OPTION_FIELD() */
    const char *fallback; /* the default, as it would be typed; "": none */
    const char *help;
    uint64_t least, most; /* in the field's unit */
    double above, up_to; /* the bounds of OPTION_REAL */
    const char *words; /* separated by '|' */
    const char *implied; /* the value of a flag that takes none; NULL: "yes" */
    const char *variable; /* of the environment, read if the flag is absent */
    /* Parses and stores a value with its own syntax, instead of kind and field. Returns NULL, or advice on what to
     * write. */
    const char *(*take)(void *values, const char *text);
};

#define OPTION_FIELD(type, member) .offset = offsetof(type, member), sizeof(((type *)0)->member)

enum { OPTION_TEXT_MAX = 4095, OPTION_ADDRESS_SIZE = 96, OPTION_LONG_ADDRESS_SIZE = 176 };

struct option_value {
    char text[OPTION_TEXT_MAX + 1]; /* addresses in their full form */
    uint64_t number;
    double real;
    char advice[128]; /* for a text that is refused: "write ..." */
};

/* Checks a text against kind and bounds of the row. */
bool option_parse(const struct option_spec *spec, const char *text, struct option_value *value);
/* Sets the row's field in `values`: to `text`, which it borrows, or to the value's number. */
void option_store(const struct option_spec *spec, const struct option_value *value,
    const char *text, void *values);
/* Returns the index of the row with that name, or -1. */
int option_find(const struct option_spec *specs, const char *name);
/* Returns the index of `text` among words separated by '|', or -1. */
int option_word(const char *words, const char *text);

/* Read one value of the kind. ERR_INVALID. */
enum err option_size(const char *text, uint64_t *bytes_out) MUST_CHECK;
/* With the units of redis.conf: 1mb is 2^20 bytes, and 1m a million. */
enum err option_redis_size(const char *text, uint64_t *bytes_out) MUST_CHECK;
/* A plain number counts units of `unit_us` microseconds. */
enum err option_duration(const char *text, uint64_t unit_us, uint64_t *us_out) MUST_CHECK;
/* host:port, port, [::1]:port or off, with or without blanks around it, into "host:port" or "off". */
enum err option_address(struct bytes typed, char *target, size_t capacity) MUST_CHECK;

#endif
