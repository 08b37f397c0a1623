#ifndef BASE_LOGGER_H
#define BASE_LOGGER_H

#include <stdbool.h>

/* Structured log lines to stderr, logfmt by default ("level=warn at=... msg=\"...\" key=value"), JSON on
 * request, with the "<N>" priority prefix when stderr is the journal (JOURNAL_STREAM). A
 * line is one write(2). Repeats of one place beyond 10 a second are counted, not written. Never
 * pass values or secrets; each value is quoted and escaped here (base/escape.h). Thread-safe. */
/* LOG_NONE is only for logger_setup(): nothing is written. */
enum log_level { LOG_DEBUG, LOG_INFO, LOG_WARN, LOG_ERROR, LOG_NONE };
#define LOG_LEVELS "debug|info|warn|error" /* as settings name them */

/* From now on lines below the level `least` are dropped; json: lines are JSON objects. */
void logger_setup(enum log_level least, bool json);
/* Logs this version of the program at level info, just before the next line. The delay lets a start that fails before
 * it logs anything print only its error. */
void logger_announce(const char *version);
/* Writes one line. `message` is a constant sentence; `format` gives the key=value details, "" for none. `always`:
 * neither the log level nor the limit on repeats drops the line. */
void logger_line(enum log_level level, bool always, const char *message, const char *format, ...)
    __attribute__((format(printf, 4, 5)));

#define log_debug(...) logger_line(LOG_DEBUG, false, __VA_ARGS__)
#define log_info(...) logger_line(LOG_INFO, false, __VA_ARGS__)
#define log_warn(...) logger_line(LOG_WARN, false, __VA_ARGS__)
#define log_error(...) logger_line(LOG_ERROR, false, __VA_ARGS__)

#endif
