#ifndef BASE_INPUT_H
#define BASE_INPUT_H

#include "base/buffer.h"

/* The one reader of files that people give the program: settings, passwords, secrets, keys, certificates, values. It
 * blocks, bounds the size, leaves no copy of the content in memory, and has a message for each failure. base/text.h has
 * the rules for what is in a text file. The functions at the end keep secrets out of error messages. */

enum {
    INPUT_TEXT = 1, /* drops a byte-order mark, and refuses UTF-16 */
    INPUT_FIRST_LINE = 2, /* reads no further: the writer of a pipe may keep it open */
    INPUT_PRIVATE = 4, /* refuses a file that other users can read */
    INPUT_REGULAR = 8, /* refuses pipes and devices, and never waits for them */
};

enum { INPUT_WHY_SIZE = 512, INPUT_QUOTE_SIZE = 121 };

struct input {
    struct buffer content;
    char why[INPUT_WHY_SIZE]; /* after a failure: the message, to follow the file's name */
};

/* Call input_deinit() afterwards, whatever the result. ERR_NOT_FOUND: there is no such file. ERR_TOO_LARGE: `content`
 * has the first size_max + 1 bytes. */
enum err input_read(
    const char *path, size_t size_max, unsigned flags, struct input *input_out) MUST_CHECK;
/* The same for an open file, which stays open. */
enum err input_read_fd(int fd, size_t size_max, unsigned flags, struct input *input_out) MUST_CHECK;
/* Wipes and frees the content; `why` stays. */
void input_deinit(struct input *input);

struct input_quote {
    char text[INPUT_QUOTE_SIZE];
};

/* The start of a rejected value or argument, for an error message. Asterisks replace what may be a secret: the user and
 * password of an address, the query of a URL, what follows `password=`, a PEM block. */
struct input_quote input_quote(const char *typed);
/* The path of a file that holds a secret, for an error message. People give the secret itself in place of its file, so
 * the result is a placeholder unless the path exists or clearly is one. */
const char *input_secret_path(const char *path);

#endif
