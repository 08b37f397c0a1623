#ifndef BASE_OUTPUT_H
#define BASE_OUTPUT_H

#include <stdarg.h>
#include <stdio.h>

#include "base/buffer.h"

/* How a command reports a failure: as a message on standard error, and with --json also as
 *
 *     {"error":{"code":"unreachable","message":"..."}}
 *
 * on standard output. The object is written when the process exits with a code other than 0, and has the last error
 * message. It is left out if a result has gone through output_results(), unless that is a stream. So a command only has
 * to call output_complain() and return its exit code. Like the standard streams, this is state of the process. */

/* Whether results and failures are to be JSON. */
void output_set_json(bool json);
bool output_json(void);
/* From here on standard output has one JSON value a line, of which an error may be the last. */
void output_begin_stream(void);
/* With --json: whatever this process and its children write to descriptor 1 from here on goes to standard error, and
 * only output_results() leads to standard output. False: an error was printed. */
bool output_divert(void);
/* Where results go: `stdout`, until that is diverted. */
FILE *output_results(void);

/* As _exit(), but the error object is written, and results are flushed. */
[[noreturn]] void output_exit_now(int exit_code);

/* Opens the file of a report, or output_results() for "-"; NULL and errno if it cannot. */
FILE *output_open(const char *path);
/* Closes what output_open() gave. False: not all of it was written. */
bool output_close(FILE *file);
/* Writes a whole report with these two, and frees `text`. False, with errno: not all of it was written. */
bool output_save(const char *path, struct buffer *text);
/* Prints the error that the file cannot be written, with the reason from errno. Returns false. */
bool output_unwritable(const char *command, const char *path);
/* Checks before a long run that its report can be written to `path`, and prints an error if not. NULL means no file. */
bool output_may_write(const char *command, const char *path);
/* Returns advice for a file error with this errno, as the end of a sentence. */
const char *output_advice(int number);
/* For a stream that goes on after a failure: writes the error object of the last error message now. */
void output_error_line(void);

/* Writes "duramen COMMAND: SENTENCE" as one line, with control characters and what is not UTF-8 as \xNN. `command` may
 * be NULL. `code` is that of the error object, for example from a node's reply (docs/JSON.md); NULL or "": the name of
 * the exit code. Thread-safe. */
void output_complain(const char *command, const char *code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void output_vcomplain(const char *command, const char *code, const char *format, va_list arguments)
    __attribute__((format(printf, 3, 0)));
/* Makes output_complain() append each sentence as a line to `lines` instead of printing it. NULL ends that. */
void output_collect_complaints(struct buffer *lines);

#endif
