#define _GNU_SOURCE
#include "base/output.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>
#include <wchar.h>

#include "base/json_writer.h"
#include "base/text.h"

enum { SENTENCE_MAX = 2048, CODE_SIZE = 40, ESCAPE_SIZE = 4 };

static struct {
    bool json, stream;
    FILE *diverted; /* what was standard output */
    pid_t process; /* that has asked for JSON: its children are not to write the error, too */
    struct buffer *collected; /* gets the sentences instead of standard error; or NULL */
    char code[CODE_SIZE];
    char message[ESCAPE_SIZE * SENTENCE_MAX]; /* UTF-8 without control characters */
} output;

static void write_error(int exit_code, void *ctx)
{
    static const char *const codes[] = {
        NULL, "failed", "usage", "corrupt", "durability_lost", "not_found"};
    (void)ctx;
    if (!output.json || exit_code == 0 || getpid() != output.process) return;
    FILE *out = output_results();
    /* a stream of C has no orientation until something is written to it */
    bool printed = fwide(out, 0) != 0, complained = output.message[0] != '\0';
    if (printed && !(output.stream && complained)) return;
    bool named = exit_code > 0 && (size_t)exit_code < sizeof codes / sizeof *codes;
    /* The process may be out of memory. JSON at most doubles the message, so it fits. */
    static uint8_t memory[3 * sizeof output.message];
    struct buffer line = buffer_fixed(memory, sizeof memory);
    json_error_document(&line, output.code[0] != '\0' ? output.code : codes[named ? exit_code : 1],
        bytes_of_text(complained ? output.message : "the command failed; see standard error"));
    (void)fwrite(line.at, 1, line.size, out); /* there is no other place to report a failure */
}

void output_exit_now(int exit_code)
{
    write_error(exit_code, NULL);
    fflush(output_results());
    _exit(exit_code);
}

void output_set_json(bool json)
{
    output.json = json;
    if (json && output.process == 0 && on_exit(write_error, NULL) == 0) output.process = getpid();
}

bool output_json(void)
{
    return output.json;
}

void output_begin_stream(void)
{
    output.stream = true;
}

void output_error_line(void)
{
    write_error(EXIT_FAILURE, NULL);
    fflush(stdout);
}

bool output_divert(void)
{
    if (!output.json) return true;
    int fd = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
    output.diverted = fd < 0 ? NULL : fdopen(fd, "w");
    if (output.diverted == NULL || dup2(STDERR_FILENO, STDOUT_FILENO) < 0)
        return output_unwritable(NULL, "standard output");
    setvbuf(stdout, NULL, _IOLBF, 0); /* in order with complaints */
    return true;
}

FILE *output_results(void)
{
    return output.diverted != NULL ? output.diverted : stdout;
}

FILE *output_open(const char *path)
{
    return strcmp(path, "-") == 0 ? output_results() : fopen(path, "we");
}

bool output_close(FILE *file)
{
    bool written = ferror(file) == 0;
    return (file == output_results() ? fflush(file) : fclose(file)) == 0 && written;
}

bool output_save(const char *path, struct buffer *text)
{
    struct bytes bytes = buffer_view(text);
    FILE *file = text->failed ? NULL : output_open(path);
    bool written = file != NULL && fwrite(bytes.at, 1, bytes.size, file) == bytes.size;
    if (file != NULL && !output_close(file)) written = false;
    buffer_deinit(text);
    return written;
}

bool output_unwritable(const char *command, const char *path)
{
    output_complain(command, NULL, "%s cannot be written: %m; %s", path, output_advice(errno));
    return false;
}

bool output_may_write(const char *command, const char *path)
{
    char copy[PATH_MAX];
    struct stat status;
    if (path == NULL || strcmp(path, "-") == 0) return true;
    snprintf(copy, sizeof copy, "%s", path);
    bool there = stat(path, &status) == 0, folder = there && S_ISDIR(status.st_mode);
    if (folder) errno = EISDIR;
    return (!folder && access(there ? path : dirname(copy), W_OK) == 0) ||
        output_unwritable(command, path);
}

const char *output_advice(int number)
{
    if (number == EACCES || number == EPERM) return "check its permissions, or run as its owner";
    if (number == ENOSPC || number == EDQUOT) return "free some space, or choose another disk";
    if (number == EROFS) return "choose a place that is not read-only";
    if (number == EISDIR) return "name a file, not a directory";
    if (number == EEXIST) return "choose another name, or remove it first";
    return number == EIO ? "check the disk" : "check the path";
}

/* `target` has room for ESCAPE_SIZE bytes for each of the text's, and the NUL. */
static void escape(struct bytes text, char *target)
{
    while (text.size > 0) {
        size_t size = text_character(text);
        bool control = text.at[0] < 0x20 || text.at[0] == 0x7f ||
            (size == 2 && text.at[0] == 0xc2 && text.at[1] < 0xa0);
        if (size == 0 || control) {
            size = 1;
            target += snprintf(target, ESCAPE_SIZE + 1, "\\x%02x", text.at[0]);
        } else {
            target = mempcpy(target, text.at, size);
        }
        text = bytes_of(text.at + size, text.size - size);
    }
    *target = '\0';
}

/* Overwrites the user and password of each URL with asterisks. */
static void mask_urls(char *message)
{
    for (char *at = message; (at = strstr(at, "://")) != NULL;) {
        at += 3;
        char *host = memrchr(at, '@', strcspn(at, " "));
        if (host != NULL) memset(at, '*', (size_t)(host - at));
    }
}

void output_vcomplain(const char *command, const char *code, const char *format, va_list arguments)
{
    char sentence[SENTENCE_MAX];
    vsnprintf(sentence, sizeof sentence, format, arguments);
    mask_urls(sentence);
    /* a code may come from the network */
    if (code == NULL || code[strspn(code, "abcdefghijklmnopqrstuvwxyz0123456789_")] != '\0')
        code = "";
    flockfile(stderr);
    snprintf(output.code, sizeof output.code, "%s", code);
    escape(bytes_of_text(sentence), output.message);
    if (output.collected == NULL || buffer_printf(output.collected, "%s\n", output.message) != OK) {
        fprintf(stderr, "duramen%s%s: %s\n", command != NULL ? " " : "",
            command != NULL ? command : "", output.message);
    }
    funlockfile(stderr);
}

void output_collect_complaints(struct buffer *lines)
{
    output.collected = lines;
}

void output_complain(const char *command, const char *code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    output_vcomplain(command, code, format, arguments);
    va_end(arguments);
}
