#ifndef BASE_ERR_H
#define BASE_ERR_H

#include <stddef.h>

/* The only list of errors: things that go wrong outside the program. A bug is not among them: bugs ASSERT.
 * Add new numbers at the end and never change one, because they are stored and sent. */

#define ERR_MAP(X)                                                                                 \
    X(ERR_NOMEM, -1, "out of memory")                                                              \
    X(ERR_IO, -2, "the operating system reported an input/output error")                           \
    X(ERR_CORRUPT, -3, "stored data fails its checksum")                                           \
    X(ERR_FULL, -4, "no space left on the device")                                                 \
    X(ERR_NOT_FOUND, -5, "not found")                                                              \
    X(ERR_EXISTS, -6, "exists already")                                                            \
    X(ERR_TOO_LARGE, -7, "larger than the limit")                                                  \
    X(ERR_INVALID, -8, "invalid argument")                                                         \
    X(ERR_BUSY, -9, "in use by another process")                                                   \
    X(ERR_MISMATCH, -10, "belongs to another store or a newer version")                            \
    X(ERR_PERMISSION, -11, "permission denied")                                                    \
    X(ERR_CLOSED, -12, "closed")                                                                   \
    X(ERR_UNSUPPORTED, -13, "not supported here")                                                  \
    X(ERR_POISONED, -14, "the WAL failed; durability is lost")                                     \
    X(ERR_AGAIN, -15, "not now; try again")                                                        \
    X(ERR_TRUNCATED, -16, "ends too early")                                                        \
    X(ERR_GAP, -17, "a part of the WAL is missing")                                                \
    X(ERR_UNREADABLE, -18, "a page of the store is damaged or cannot be read")                     \
    X(ERR_REPLIED, -19, "the command has already replied with an error")

#define ERR_ENUM(name, number, text) name = number,

enum err { OK = 0, ERR_MAP(ERR_ENUM) };

/* Put on every function whose error must not be ignored. To ignore one on purpose write (void)!call(), with
 * the reason beside it. */
#define MUST_CHECK __attribute__((warn_unused_result))

/* Returns the sentence for code; never NULL. */
const char *err_text(enum err code);
/* Returns the symbolic name, e.g. "ERR_FULL"; never NULL. */
const char *err_name(enum err code);
/* Maps a positive errno value to the closest code (ENOSPC, EDQUOT, EFBIG: ERR_FULL, ...; else ERR_IO). */
enum err err_from_errno(int number);

/* Returns from the function if the call fails; only where nothing has to be released. */
#define TRY(call)                                                                                  \
    do {                                                                                           \
        enum err try_err_ = (call);                                                                \
        if (try_err_ != OK) return try_err_;                                                       \
    } while (0)

/* Writes the sentence that explains `err` to the operator, and returns `err`. */
enum err err_explain(enum err err, char *detail, size_t detail_size, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

#endif
