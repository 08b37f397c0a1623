#ifndef CLI_COMMON_RESULT_H
#define CLI_COMMON_RESULT_H

#include <jansson.h>

struct backup_info;

/* What a command prints with --json. docs/schemas has the shapes. */

/* A JSON string of any bytes: those that are not UTF-8 become U+FFFD. NULL is null. For "o" of json_pack(). */
json_t *result_text(const char *text);
/* Writes the value as one line; `digits` is the precision of real numbers, 0 for all. Errors are in `out`. */
void result_dump(const json_t *value, int digits, FILE *out);
/* Prints the value as one line, and releases it; NULL means out of memory. Returns the exit code. */
int result_print(json_t *value);
/* Prints what a change has done, as a line or as {"done":...}. Returns the exit code. */
int result_done(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Returns the result of restore or verify for the backup at `place`; `what` says what was done with it. */
json_t *result_backup(const char *place, const struct backup_info *info, const char *what);

#endif
