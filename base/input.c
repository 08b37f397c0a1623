#define _GNU_SOURCE
#include "base/input.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "base/file.h"
#include "base/option.h"
#include "base/output.h"
#include "base/text.h"

#define REFUSE(input, err, ...) err_explain(err, (input)->why, sizeof(input)->why, __VA_ARGS__)

static enum err refuse_unreadable(struct input *input)
{
    int number = errno;
    return REFUSE(input, err_from_errno(number), "cannot be read: %m; %s", output_advice(number));
}

/* A byte at a time, so that the rest of a pipe is left for its next reader. */
static enum err read_line(int fd, uint8_t *at, size_t capacity, size_t *size_out)
{
    size_t size = 0;
    for (size_t got = 1; got > 0 && size < capacity && (size == 0 || at[size - 1] != '\n');) {
        TRY(file_read_all(fd, at + size, 1, &got));
        size += got;
    }
    *size_out = size;
    return OK;
}

static enum err read_content(int fd, size_t size_max, unsigned flags, struct input *input)
{
    struct buffer *content = &input->content;
    /* all the room at once: a buffer that grows leaves copies of a secret behind */
    uint8_t *at = buffer_reserve(content, size_max + 1);
    if (at == NULL) return REFUSE(input, ERR_NOMEM, "cannot be read: %s", err_text(ERR_NOMEM));
    enum err err = (flags & INPUT_FIRST_LINE) != 0
        ? read_line(fd, at, size_max + 1, &content->size)
        : file_read_all(fd, at, size_max + 1, &content->size);
    if (err != OK) return refuse_unreadable(input);
    struct bytes text = buffer_view(content);
    const char *wrong = (flags & INPUT_TEXT) != 0 ? text_open(text, &text) : NULL;
    if (wrong != NULL) return REFUSE(input, ERR_INVALID, "%s", wrong);
    content->head = content->size - text.size;
    if (content->size <= size_max) return OK;
    bool large = size_max >= 1 << 20;
    return REFUSE(input, ERR_TOO_LARGE, "is larger than %zu %s; name the right file",
        size_max >> (large ? 20 : 10), large ? "MiB" : "KiB");
}

/* Judges the descriptor and not the path, so that the file checked is the file read, also behind a changing link. */
static enum err read_checked(
    int fd, const char *path, size_t size_max, unsigned flags, struct input *input)
{
    struct stat status;
    *input = (struct input){0};
    if (fd < 0 || fstat(fd, &status) != 0) return refuse_unreadable(input);
    if ((flags & INPUT_REGULAR) != 0 && !S_ISREG(status.st_mode))
        return REFUSE(input, ERR_INVALID, "is not a regular file; name one");
    if ((flags & INPUT_PRIVATE) != 0 && !S_ISDIR(status.st_mode) && !file_is_private(&status)) {
        return REFUSE(
            input, ERR_INVALID, "can be read by other users; make it private: chmod 600 %s", path);
    }
    return read_content(fd, size_max, flags, input);
}

enum err input_read_fd(int fd, size_t size_max, unsigned flags, struct input *input_out)
{
    return read_checked(fd, "FILE", size_max, flags, input_out);
}

enum err input_read(const char *path, size_t size_max, unsigned flags, struct input *input_out)
{
    int nonblocking = (flags & INPUT_REGULAR) != 0 ? O_NONBLOCK : 0;
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY | nonblocking);
    enum err err = read_checked(fd, path, size_max, flags, input_out);
    if (fd >= 0) close(fd);
    return err;
}

void input_deinit(struct input *input)
{
    if (input->content.at != NULL) explicit_bzero(input->content.at, input->content.size);
    buffer_deinit(&input->content);
}

/* ---- secrets in messages ---- */

/* The length of the text up to the first place from which all the rest may be a secret. */
static size_t harmless_size(const char *text, bool url)
{
    static const char *const names[] = {"pass", "pwd", "secret", "token"};
    const char *at = text;
    for (; *at != '\0' && strncmp(at, "-----BEGIN", 10) != 0; at++) {
        if (url && *at == '?') return (size_t)(at + 1 - text);
        for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
            if (strncasecmp(at, names[i], strlen(names[i])) != 0) continue;
            const char *end = at + strcspn(at, "=: \t/.,");
            if (*end != '\0' && strchr("=: \t", *end) != NULL) return (size_t)(end + 1 - text);
        }
    }
    return (size_t)(at - text);
}

struct input_quote input_quote(const char *typed)
{
    struct input_quote quote;
    const char *scheme_end = strstr(typed, "://"), *host = strrchr(typed, '@');
    const char *end = typed + harmless_size(typed, scheme_end != NULL);
    const char *user =
        scheme_end != NULL && host != NULL && scheme_end < host ? scheme_end + 3 : typed;
    if (host != NULL && host >= end) { /* the password may have any character */
        end = user < end ? user : end;
        host = NULL;
    }
    snprintf(quote.text, sizeof quote.text, "%.*s%s%.*s%s",
        (int)((host != NULL ? user : end) - typed), typed, host != NULL ? "***" : "",
        host != NULL ? (int)(end - host) : 0, host != NULL ? host : "", *end != '\0' ? "***" : "");
    return quote;
}

const char *input_secret_path(const char *path)
{
    char first[PATH_MAX]; /* the first component */
    const char *dot = strrchr(path, '.');
    size_t slashes = strspn(path, "/");
    snprintf(first, sizeof first, "%.*s", (int)(slashes + strcspn(path + slashes, "/")), path);
    bool is_path = access(first, F_OK) == 0 ||
        (dot != NULL && option_word("txt|key|pem|conf|pw|pass|password|secret", dot + 1) >= 0);
    return is_path ? path : "(name hidden: it may be the secret itself)";
}
