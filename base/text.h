#ifndef BASE_TEXT_H
#define BASE_TEXT_H

#include <stdarg.h>
#include <stdio.h>

#include "base/bytes.h"

/* Parses text that people write, with any editor, shell or system, and ignores what they cannot see in it.
 * docs/operations/setup.md has the rules for users. All code that reads such text uses these functions.
 *
 * A blank is white space of any kind, or a zero-width character such as the byte-order mark. */

/* Sets *text_out to the file's text without its byte-order mark. Returns NULL, or why it cannot be read: "is ...". */
const char *text_open(struct bytes file, struct bytes *text_out);
/* Takes the next line off, without its end: LF, CR LF or CR. False: there is none. */
bool text_line(struct bytes *rest, struct bytes *line_out);
/* Returns the text without blanks at either end. */
struct bytes text_trim(struct bytes text);
/* Returns the text without trailing line ends. */
struct bytes text_without_end(struct bytes text);
/* Returns the text before a comment, which begins with one of `marks` after a blank. */
struct bytes text_before(struct bytes text, const char *marks);
/* Returns the value in the text after `name =`, without surrounding blanks and a trailing comment. Inside quotes, "..."
 * or '...', both are part of the value. */
struct bytes text_value(struct bytes text);
/* Returns whether the comment after the value could be a part of it, because no blank follows its mark: `disk #2`. */
bool text_is_unclear(struct bytes text);
/* Return the size of the blank, or of the UTF-8 character, that the text begins with; 0: there is none. */
size_t text_blank(struct bytes text);
size_t text_character(struct bytes text);
bool text_is_utf8(struct bytes text);

/* Splits *rest at its first `separator`: *before_out is the front, and *rest what follows the separator. False: there
 * is no separator, so *before_out is the whole text and *rest is empty. */
bool text_cut(struct bytes *rest, uint8_t separator, struct bytes *before_out);
/* Takes `prefix` off the front of *rest, ignoring the case of ASCII letters. False: *rest does not begin with it. */
bool text_take_prefix(struct bytes *rest, const char *prefix);
/* Takes the next word off *rest. Runs of `separators` and zero bytes divide the words. False: no word is left. */
bool text_next_word(struct bytes *rest, const char *separators, struct bytes *word_out);

/* In a variadic function whose last named parameter is `format`: snprintf() with the arguments that follow it. */
#define TEXT_FORMAT(target, size, format)                                                          \
    do {                                                                                           \
        va_list arguments_;                                                                        \
        va_start(arguments_, format);                                                              \
        vsnprintf(target, size, format, arguments_);                                               \
        va_end(arguments_);                                                                        \
    } while (0)

/* Appends printf-formatted text to the C string in `text`, which has `size` bytes. What does not fit is cut off. */
void text_append(char *text, size_t size, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Stores `text` as a C string in `target`, which has `size` bytes. What does not fit is cut off. */
void text_copy(char *target, size_t size, struct bytes text);
/* Stores the printf-formatted reason for a failure in the same way, and returns false. */
bool text_refuse(char *target, size_t size, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Finds the password in a file or a typed line: the whole first line, whatever it contains. Returns NULL, or why there
 * is none: "has ...". */
const char *text_password(struct bytes file, struct bytes *password_out);

#endif
