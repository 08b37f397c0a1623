#include "base/text.h"

/* Unicode's white space, then what has no width: marks of joining, of direction and of byte order. The last stand
 * within texts, too, where files were put together. */
static const char *const blanks[] = {" ", "\t", "\r", "\n", "\v", "\f", "\xc2\x85", "\u00a0",
    "\u1680", "\u2000", "\u2001", "\u2002", "\u2003", "\u2004", "\u2005", "\u2006", "\u2007",
    "\u2008", "\u2009", "\u200a", "\u2028", "\u2029", "\u202f", "\u205f", "\u3000", "\u200b",
    "\u200c", "\u200d", "\u200e", "\u200f", "\u2060", "\ufeff"};
enum { BLANKS = sizeof blanks / sizeof *blanks };

static const char byte_order_mark[] = "\ufeff";

size_t text_blank(struct bytes text)
{
    if (text.size == 0 || (text.at[0] > ' ' && text.at[0] < 0x80)) return 0; /* most */
    for (size_t i = 0; i < BLANKS; i++) {
        if (bytes_have_prefix(text, bytes_of_text(blanks[i]))) return strlen(blanks[i]);
    }
    return 0;
}

/* Bytes of the blank that it ends with, or 0. */
static size_t last_blank(struct bytes text)
{
    for (size_t i = 0; i < BLANKS; i++) {
        size_t size = strlen(blanks[i]);
        if (text.size >= size && memcmp(text.at + text.size - size, blanks[i], size) == 0)
            return size;
    }
    return 0;
}

size_t text_character(struct bytes text)
{
    if (text.size == 0) return 0;
    uint8_t first = text.at[0];
    if (first < 0x80) return 1;
    size_t size = first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : 2;
    if (first < 0xc2 || first > 0xf4 || text.size < size) return 0;
    for (size_t i = 1; i < size; i++) {
        if ((text.at[i] & 0xc0) != 0x80) return 0;
    }
    uint8_t second = text.at[1];
    if (first == 0xe0 && second < 0xa0) return 0;
    if (first == 0xed && second > 0x9f) return 0;
    if (first == 0xf0 && second < 0x90) return 0;
    if (first == 0xf4 && second > 0x8f) return 0;
    return size;
}

bool text_is_utf8(struct bytes text)
{
    while (text.size > 0) {
        size_t size = text_character(text);
        if (size == 0) return false;
        text = bytes_skip(text, size);
    }
    return true;
}

const char *text_open(struct bytes file, struct bytes *text_out)
{
    /* the first character of a text in UTF-16 is a mark, or has a zero byte beside another one */
    bool marked = bytes_have_prefix(file, bytes_of_text("\xff\xfe")) ||
        bytes_have_prefix(file, bytes_of_text("\xfe\xff"));
    bool wide = file.size >= 2 && (file.at[0] == 0) != (file.at[1] == 0);
    if (marked || wide) return "is UTF-16, as some programs save text; save it as UTF-8";
    struct bytes mark = bytes_of_text(byte_order_mark);
    *text_out = bytes_skip(file, bytes_have_prefix(file, mark) ? mark.size : 0);
    return NULL;
}

bool text_line(struct bytes *rest, struct bytes *line_out)
{
    if (rest->size == 0) return false;
    size_t size = 0;
    while (size < rest->size && rest->at[size] != '\n' && rest->at[size] != '\r')
        size++;
    *line_out = bytes_take(rest, size);
    size_t end = bytes_have_prefix(*rest, bytes_of_text("\r\n")) ? 2 : rest->size > 0;
    *rest = bytes_skip(*rest, end);
    return true;
}

struct bytes text_trim(struct bytes text)
{
    for (size_t size; (size = text_blank(text)) > 0;)
        text = bytes_skip(text, size);
    for (size_t size; (size = last_blank(text)) > 0;)
        text.size -= size;
    return text;
}

struct bytes text_without_end(struct bytes text)
{
    while (text.size > 0 && (text.at[text.size - 1] == '\n' || text.at[text.size - 1] == '\r'))
        text.size--;
    return text;
}

struct bytes text_before(struct bytes text, const char *marks)
{
    for (size_t i = 1; i < text.size; i++) {
        if (strchr(marks, text.at[i]) == NULL || text.at[i] == '\0') continue;
        if (last_blank(bytes_of(text.at, i)) > 0) return bytes_of(text.at, i);
    }
    return text;
}

static const char remarks[] = "#;";

/* What stands between its quotes; false: it is not in quotes as a whole. */
static bool unquote(struct bytes text, struct bytes *inner_out)
{
    if (text.size < 2 || (text.at[0] != '"' && text.at[0] != '\'')) return false;
    const uint8_t *end = memchr(text.at + 1, text.at[0], text.size - 1);
    if (end == NULL) return false;
    size_t size = (size_t)(end - text.at) + 1;
    struct bytes rest = text_trim(bytes_skip(text, size));
    if (rest.size > 0 && strchr(remarks, rest.at[0]) == NULL) return false;
    *inner_out = bytes_of(text.at + 1, size - 2);
    return true;
}

struct bytes text_value(struct bytes text)
{
    struct bytes inner;
    if (unquote(text_trim(text), &inner)) return inner;
    return text_trim(text_before(text, remarks));
}

bool text_is_unclear(struct bytes text)
{
    struct bytes inner, rest = bytes_skip(text, text_before(text, remarks).size);
    if (rest.size < 2 || unquote(text_trim(text), &inner)) return false;
    return rest.at[1] != rest.at[0] && text_blank(bytes_skip(rest, 1)) == 0;
}

bool text_cut(struct bytes *rest, uint8_t separator, struct bytes *before_out)
{
    *before_out = *rest;
    if (rest->size == 0) return false;
    const uint8_t *found = memchr(rest->at, separator, rest->size);
    if (found != NULL) before_out->size = (size_t)(found - rest->at);
    *rest = bytes_skip(*rest, before_out->size + (found != NULL));
    return found != NULL;
}

bool text_take_prefix(struct bytes *rest, const char *prefix)
{
    size_t size = strlen(prefix);
    if (rest->size < size || !bytes_is_word(bytes_of(rest->at, size), prefix)) return false;
    *rest = bytes_skip(*rest, size);
    return true;
}

bool text_next_word(struct bytes *rest, const char *separators, struct bytes *word_out)
{
    size_t size = 0;
    while (rest->size > 0 && strchr(separators, rest->at[0]) != NULL)
        *rest = bytes_skip(*rest, 1);
    while (size < rest->size && strchr(separators, rest->at[size]) == NULL)
        size++;
    if (size == 0) return false;
    *word_out = bytes_take(rest, size);
    return true;
}

void text_copy(char *target, size_t size, struct bytes text)
{
    snprintf(target, size, "%.*s", (int)(text.size < size ? text.size : size - 1),
        (const char *)text.at);
}

bool text_refuse(char *target, size_t size, const char *format, ...)
{
    TEXT_FORMAT(target, size, format);
    return false;
}

void text_append(char *text, size_t size, const char *format, ...)
{
    size_t used = strlen(text);
    TEXT_FORMAT(text + used, size - used, format);
}

const char *text_password(struct bytes file, struct bytes *password_out)
{
    struct bytes text, line;
    const char *wrong = text_open(file, &text);
    if (wrong != NULL) return wrong;
    if (!text_line(&text, &line) || text_trim(line).size == 0)
        return "has no password in its first line";
    if (memchr(line.at, '\0', line.size) != NULL) return "has a zero byte; a password is text";
    *password_out = text_trim(line);
    return NULL;
}
