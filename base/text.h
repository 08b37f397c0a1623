#ifndef BASE_TEXT_H
#define BASE_TEXT_H

#include <stdarg.h>
#include <stdio.h>

#include "base/bytes.h"

/* Text that people give, whatever editor, shell or system has written it down. What is no part of what they see is no
 * part of it here. docs/operations/setup.md has the rules for users; whoever reads such a text uses these.
 *
 * A blank is white space of any kind, or a mark without width, such as that of byte order. */

/* NULL: *text_out is the file's text, without its byte-order mark. Else why it cannot be read: "is ...". */
const char *text_open(struct bytes file, struct bytes *text_out);
/* Takes the next line off, without its end: LF, CR LF or CR. False: there is none. */
bool text_line(struct bytes *rest, struct bytes *line_out);
/* Without the blanks at either end. */
struct bytes text_trim(struct bytes text);
/* Without the line ends at its end. */
struct bytes text_without_end(struct bytes text);
/* What stands before a remark, which begins with one of `marks` behind a blank. */
struct bytes text_before(struct bytes text, const char *marks);
/* The value in what stands behind `name =`: without blanks around it and a remark behind it, both of which belong to it
 * in quotes, "..." or '...'. */
struct bytes text_value(struct bytes text);
/* The remark behind the value may as well be a part of it, as no blank follows its mark: `disk #2`. */
bool text_is_unclear(struct bytes text);
/* Bytes of the blank, or of the UTF-8 character, that the text begins with; 0: it does not. */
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

/* The password in a file, or in a line that was typed: all of its first line, whatever that has. NULL, or why there is
 * none: "has ...". */
const char *text_password(struct bytes file, struct bytes *password_out);

#endif
